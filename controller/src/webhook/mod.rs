//! Admission and conversion webhooks. The API server calls them to validate a configuration object before storing it, and to
//! convert an object between versions.
//!
//! [`admission`] and [`conversion`] answer reviews, bytes in and bytes out; [`Webhooks`] routes requests by path; [`certificate`]
//! maintains the certificate that the API server trusts.

pub mod admission;
pub mod certificate;
mod config_map;
pub mod conversion;
pub mod handler;
mod lost_addresses;
mod review;
mod server;
mod verdict;

pub use handler::Webhooks;
pub use server::{WebhookArgs, WebhookError, WebhookMode, serve_webhooks};

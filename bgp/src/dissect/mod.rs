//! Diagnostics: messages as a line or a tree of text, and MRT files (RFC 6396) with recorded messages or RIB dumps.
//!
//! bgpkit-parser builds the trees and splits a file into records. The line of a message comes from [`crate::wire`], as a session decodes
//! it. No session depends on this module.

mod mrt;
mod tables;
mod text;

pub use mrt::{MrtError, Record, Records, parameters};
pub use tables::{TablePeer, Tables};
pub use text::{line, summary, tree};

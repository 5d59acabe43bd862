//! The controller: gives every Service of type `LoadBalancer` its addresses and writes them into its status.
//!
//! | Noun | What it is | From |
//! | --- | --- | --- |
//! | [`Allocator`] | the pools: which address is free, which Services hold the others | MetalLB |
//! | [`Assignments`] | the assignments of all Services, and the progress of writing each status (`WriteState`) | Kubernetes: desired and observed state |
//! | `Reconciler` | the configuration in force and the `Assignments`; says which status is written next, and which events are published | controller-runtime |
//! | [`Candidate`](lease::Candidate), [`Tenure`](lease::Tenure) | a process that competes for the Lease, and until when it is the leader | client-go: leader election |
//! | `Leadership` | whether this process may assign addresses: it holds the Lease and has read everything since | client-go |
//! | [`Quorum`](failure::Quorum) | decides by the reports of most speakers that a node has failed | SWIM, node lifecycle controller |
//! | [`Webhooks`](webhook::Webhooks) | admission and conversion of configuration objects | Kubernetes: dynamic admission control |
//! | [`CertRotator`](webhook::certificate::CertRotator) | keeps the certificate of the webhooks in a Secret | cert-controller |
//!
//! [`allocator`], [`assignments`] and the state machines of [`lease`] and [`failure`] are pure: time is passed in, nothing
//! is read or written. [`run`] connects them to the source, the clock and the API server.

pub mod allocator;
pub mod assignments;
mod call;
mod clock;
pub mod failure;
pub mod gossip_key;
pub mod lease;
pub mod metrics;
pub mod run;
pub mod secure_serving;
mod watch;
pub mod webhook;
mod write_state;

pub use allocator::Allocator;
pub use assignments::Assignments;

/// `source` of events, and the field manager of written statuses.
pub(crate) const COMPONENT: &str = ferrolb_api::CONTROLLER;

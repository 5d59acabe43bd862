//! `ferrolb`: checks and plans offline, and asks the speaker of a node or all speakers of a cluster.
//!
//! | noun | what it is |
//! | --- | --- |
//! | [`Speakers`] | the speakers that a command asks: the one at the admin socket, or those of a cluster |
//! | `Answers` | the answers of the speakers, and the errors of the nodes that did not answer |
//! | [`Printer`], [`Format`] | output as a table, JSON or YAML |
//! | [`Failure`] | why a command failed, with its exit code: 1 failed, 2 bad input or refused configuration |
//! | [`bundle`] | support bundle: one file without secrets |
//! | [`web`] | the live page, rendered from the same answers as the tables |
//! | [`migrate`] | replacement of another load balancer |
//!
//! Each command is a module of the same name. One view serves both a node and a cluster; the tables of a cluster name the node of each row.

mod admin_socket;
mod api_server;
pub mod bgp;
pub mod bundle;
mod checks;
pub mod completions;
mod connections;
pub mod control_plane;
mod controllers;
pub mod convert;
mod earlier_moves;
pub mod examples;
pub mod explain;
mod external_ips;
mod fault_view;
mod faults;
pub mod layer2;
pub mod members;
pub mod metrics;
pub mod migrate;
pub mod moves;
mod network_policies;
mod node_state;
pub mod offline;
mod output;
mod overwrites;
mod paused;
mod pending;
pub mod plan;
pub mod pools;
pub mod relay;
pub mod remove_routes;
pub mod replay;
pub mod routes;
pub mod speakers;
pub mod status;
mod unannounced;
pub mod values;
pub mod wait;
pub mod web;

pub use api_server::ApiServerArgs;
pub use output::{Failure, Format, Output, OutputParser, Printer, remark};
pub use speakers::{Invocation, SpeakerArgs, Speakers};

//! The checks by which a speaker judges its own node and the others. None uses a clock or a socket. `docs/develop/architecture.md` has
//! the table of all checks, and follows a result to a move.
//!
//! | check | question |
//! |---|---|
//! | [`dry_run`] | Would this node's kube-proxy and firewall serve a client? |
//! | `routes` | Does this node have the routes to pods and to distant clients that other nodes have? |
//! | `pod_network` | Do packets from this node reach the pods of other nodes? |
//! | `routed_pods` | Do the routers have routes to the pods of the nodes behind them? |
//! | `sick_nodes`, `unrouted_pods` | Do the pods of an impaired member, and those without a route, still answer? |
//! | `links` | Do neighbours answer on each link that this node depends on? |
//! | [`reachability`] | Does the machine of a node that has left gossip still run? |
//!
//! The first five run on the thread `checks`. [`Rounds`] schedules them, and collects their results in a [`CheckReport`].

pub mod dry_run;
mod inputs;
pub(crate) mod links;
mod ping_series;
mod pod_network;
mod pods;
pub mod reachability;
mod report;
mod rounds;
mod route_samples;
mod routed_pods;
mod routes;
mod sick_nodes;
mod unrouted_pods;

pub use self::inputs::{ROUND_INTERVAL, RoundInputs};
pub use self::pods::Echoes;
pub use self::report::{CheckReport, FailedRun, Failure, Loss, PodsByNode};
pub use self::rounds::Rounds;

//! The checks.

pub mod dry_run;
mod inputs;
pub(crate) mod links;
mod pod_network;
mod pods;
pub mod reachability;
mod report;
mod rounds;
mod routes;
mod sick_nodes;

pub use self::inputs::RoundInputs;
pub use self::pod_network::Echoes;
pub use self::report::{FailedRun, Failure, Report};
pub use self::rounds::Rounds;

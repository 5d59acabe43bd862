//! Tables of the kernel, followed by rtnetlink (`rtnetlink(7)`). Each has a socket of its own: a flood of notifications
//! about one does not delay another.

mod competing_routes;
mod fib;
mod follow;
mod gateways;
mod kernel_routes;
mod links;
mod loop_prevention;
mod netlink;
mod other_routes;
mod route_filter;
mod route_message;

use std::collections::BTreeSet;
use std::sync::Arc;

use tokio::sync::watch;
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;

pub use self::competing_routes::CompetingRoutes;
pub use self::fib::Fib;
pub use self::kernel_routes::KernelRoutes;
pub use self::loop_prevention::LoopPrevention;
pub use self::other_routes::{BIRD, PROTOCOL};

use crate::links::Links;
use crate::routes::{Gateway, OtherRoute};

/// Links of the network namespace of the thread that runs the task, until `cancel`. Empty before the first dump.
///
/// The task lives on `tracker` and owns the netlink socket. It may be dropped at any point: nothing but the socket is
/// lost then.
pub fn follow_links(tracker: &TaskTracker, cancel: CancellationToken) -> watch::Receiver<Arc<Links>> {
    follow::follow(tracker, cancel)
}

/// Gateways of the default routes in all routing tables, by interface and address, each once. Otherwise like
/// [`follow_links`].
pub fn follow_gateways(tracker: &TaskTracker, cancel: CancellationToken) -> watch::Receiver<Arc<Vec<Gateway>>> {
    follow::follow(tracker, cancel)
}

/// Unicast routes of the main table that are neither of the protocol number [`PROTOCOL`] nor of [`BIRD`]. Otherwise like [`follow_links`].
pub fn follow_other_routes(
    tracker: &TaskTracker,
    cancel: CancellationToken,
) -> watch::Receiver<Arc<BTreeSet<OtherRoute>>> {
    follow::follow(tracker, cancel)
}

//! Tables of the kernel, followed by rtnetlink (`rtnetlink(7)`). Each has a socket of its own: a flood of notifications
//! about one does not delay another.

mod bridge;
mod competing_routes;
mod follow;
mod gateways;
mod kernel;
mod link_attributes;
mod links;
mod listing;
mod local_route;
mod lookup;
mod neighbours;
mod netlink;
mod notifications;
mod other_routes;
mod redirects;
mod route_filter;
mod route_message;
mod sockets;
mod tunnel;
mod veth;

use std::collections::BTreeSet;
use std::sync::Arc;

use tokio::sync::watch;
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;

pub use self::bridge::{create_bridge, remove_bridge, remove_bridge_address, set_bridge_mac};
pub use self::competing_routes::CompetingRoutes;
pub use self::kernel::{NetlinkKernel, read_fib, read_return_gateways, remove_preferred_source};
pub use self::link_attributes::{alias, received_packets, set_alias};
pub use self::listing::{list_routes, list_rules};
pub use self::local_route::LocalRoutes;
pub use self::neighbours::{neighbour_mac, secondary_macs};
pub use self::redirects::{Redirect, Redirects};
pub use self::sockets::{TcpSocket, other_sockets, tcp_listeners};
pub use self::tunnel::TunnelWriter;
pub use self::veth::{create_veth_pair, has_veth_settings, remove_veth_pair, route_to_veth};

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

/// Unicast routes of the main table that are neither this program's nor BIRD's. Otherwise like [`follow_links`].
pub fn follow_other_routes(
    tracker: &TaskTracker,
    cancel: CancellationToken,
) -> watch::Receiver<Arc<BTreeSet<OtherRoute>>> {
    follow::follow(tracker, cancel)
}

//! The routes to pods that this node installs by itself (`routeDistribution`).

use std::collections::BTreeMap;
use std::net::IpAddr;

use ferrolb_config::RouteMode;
use ipnet::IpNet;

use super::{PodNetworks, Snapshot};

/// Metric of the routes in the kernel. Connected networks, and routes that were added by hand, have a lower one.
pub const ROUTE_METRIC: u32 = 1790;

/// A route that this node installs in its kernel whatever others advertise.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum StaticRoute {
    /// Packets to a pod that is not there are dropped, and do not leave the node again by its default route.
    Blackhole,
    /// Packets go to the node at this address.
    Via(IpAddr),
}

/// The routes that this node installs by itself.
pub(super) fn static_routes(snapshot: &Snapshot, mode: RouteMode, pods: &PodNetworks) -> BTreeMap<IpNet, StaticRoute> {
    let mut routes: BTreeMap<_, _> = pods.own().iter().map(|network| (*network, StaticRoute::Blackhole)).collect();
    for (name, node) in pods.others() {
        // As with Flannel, the routes of host-gw to a dead node stay.
        if mode == RouteMode::Mesh && snapshot.is_dead(name) {
            continue;
        }
        for network in &node.networks {
            if let Some(address) = node.next_hop(network) {
                routes.insert(*network, StaticRoute::Via(address));
            }
        }
    }
    routes
}

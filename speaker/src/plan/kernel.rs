//! What the kernel of this node should hold.

use std::collections::BTreeMap;

use ferrolb_config::{Config, RouteMode};
use ferrolb_fib::plan::{KernelPlan, NodeAddress, Owner, StaticRoute};
use ipnet::IpNet;

use super::{PodNetworks, Snapshot, calico};

/// Makes the plan for the kernel.
pub(super) fn plan(snapshot: &Snapshot, config: &Config, pods: &PodNetworks) -> KernelPlan {
    if let Some(calico) = &config.calico {
        return calico::kernel_plan(snapshot, calico);
    }

    match &config.route_distribution {
        Some(distribution) => KernelPlan {
            owner: Owner::Ferrolb,
            static_routes: pod_routes(snapshot, distribution.mode, pods),
            ..KernelPlan::default()
        },
        None if config.routes_disabled => KernelPlan { owner: Owner::Nobody, ..KernelPlan::default() },
        None => KernelPlan::default(),
    }
}

/// A route for the pod networks of each Node.
fn pod_routes(snapshot: &Snapshot, mode: RouteMode, pods: &PodNetworks) -> BTreeMap<IpNet, StaticRoute> {
    let mut routes: BTreeMap<_, _> = pods.own().iter().map(|network| (*network, StaticRoute::Blackhole)).collect();
    for (name, node) in pods.others() {
        // As with Flannel, the routes of host-gw to a dead node stay.
        if mode == RouteMode::Mesh && snapshot.is_dead(name) {
            continue;
        }
        for network in &node.networks {
            let address = match (node.next_hop(network), mode) {
                (Some(address), RouteMode::Mesh) => NodeAddress::Routed(address),
                (Some(address), RouteMode::HostGateway) => NodeAddress::OnLink(address),
                (None, _) => NodeAddress::Unknown,
            };
            routes.insert(*network, StaticRoute::Node(address));
        }
    }
    routes
}

//! What this node must not attract while a part of Felix's work is missing.
//!
//! The sessions open regardless: that makes peers drop the routes from before a reboot, and a route reflector's clients keep theirs.

use std::collections::BTreeSet;
use std::sync::Arc;

use ferrolb_bgp::policy::{Condition, PrefixRange, Rule};
use ferrolb_config::calico::{CalicoPool, Encapsulation};
use ferrolb_fib::plan::IPIP_INTERFACE;
use ipnet::IpNet;

use super::{Local, address, all_blocks};
use crate::plan::{ForeignRoute, Reason, Snapshot, Wait};

const VXLAN_INTERFACE: &str = "vxlan.calico";
const VXLAN_V6_INTERFACE: &str = "vxlan-v6.calico";
/// The devices that Felix sets up for encapsulated pools.
pub(crate) const TUNNELS: [&str; 3] = [IPIP_INTERFACE, VXLAN_INTERFACE, VXLAN_V6_INTERFACE];

/// Whether this node speaks BGP for Calico, and Felix has not programmed it since it booted.
pub(crate) fn awaits_felix(snapshot: &Snapshot) -> bool {
    let calico = snapshot.routing().and_then(|config| config.calico.as_deref());
    snapshot.host.lacks_felix_rules && calico.is_some_and(|calico| Local::new(snapshot, calico).is_some())
}

/// The waits for Felix. A tunnel to no block is not missed.
pub(super) fn waits(local: &Local<'_>) -> BTreeSet<Wait> {
    if awaits_felix(local.snapshot) {
        return [Wait::Felix].into();
    }

    let mut waits = BTreeSet::new();
    for (pool, tunnel) in pools_without_tunnel(local) {
        if all_blocks(local.snapshot).iter().any(|(node, block)| *node != local.name() && pool.contains(block)) {
            waits.insert(Wait::Tunnel(tunnel));
        }
    }
    waits
}

/// The export rules for peers that get this node as the next hop of learned routes. They come before any BGPFilter.
pub(super) fn transit_rules(local: &Local<'_>) -> Arc<[Rule]> {
    if awaits_felix(local.snapshot) {
        return [Rule::reject([Condition::Learned], Reason::WaitingForFelix.to_string())].into();
    }

    let mut rules = Vec::new();
    for (pool, tunnel) in pools_without_tunnel(local) {
        let conditions = [Condition::Learned, Condition::Prefix(PrefixRange::within(pool))];
        rules.push(Rule::reject(conditions, format!("its IPPool needs {tunnel}, which is missing or down")));
    }
    rules.into()
}

/// The pools whose tunnel is missing or down on this node, each with the name of that device.
pub(super) fn pools_without_tunnel(local: &Local<'_>) -> Vec<(IpNet, &'static str)> {
    let mut pools = Vec::new();
    for pool in &local.calico.pools {
        if let Some(tunnel) = tunnel(local, pool)
            && local.snapshot.host.missing_tunnels.contains(tunnel)
        {
            pools.push((pool.network, tunnel));
        }
    }
    pools
}

/// The device that this node needs to reach a pool's pods on other nodes.
fn tunnel(local: &Local<'_>, pool: &CalicoPool) -> Option<&'static str> {
    match pool.encapsulation {
        Encapsulation::None => None,
        Encapsulation::Ipip { cross_subnet } => (!cross_subnet || has_other_subnets(local)).then_some(IPIP_INTERFACE),
        Encapsulation::Vxlan if pool.network.addr().is_ipv4() => Some(VXLAN_INTERFACE),
        Encapsulation::Vxlan => {
            // In eBPF mode, one device may serve both families (`NewIntDataplaneDriver`). Felix's routes show that it does.
            let links = &local.snapshot.host;
            let is_remote =
                |route: &ForeignRoute| pool.network.contains(&route.prefix) && !route.interface.starts_with("cali");
            let is_shared =
                links.missing_tunnels.contains(VXLAN_V6_INTERFACE) && links.foreign_routes.iter().any(is_remote);
            Some(if is_shared { VXLAN_INTERFACE } else { VXLAN_V6_INTERFACE })
        }
    }
}

/// Whether a node is outside the IPv4 subnet of this one.
fn has_other_subnets(local: &Local<'_>) -> bool {
    let mut addresses = local.snapshot.cluster.nodes.values().filter_map(|node| address(node.calico.as_deref()?, true));
    local.bgp.ipv4.is_some_and(|subnet| addresses.any(|address| !subnet.contains(&address)))
}

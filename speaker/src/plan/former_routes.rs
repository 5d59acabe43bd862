//! The addresses that another node has advertised to routers, derived from its last facts.

use std::net::IpAddr;

use ferrolb_source::{ObjectKey, TrafficPolicy};

use super::sources::OtherNodes;
use super::{AddressFamilies, BgpPlan, Snapshot};

/// Each address that the node of a snapshot advertises, with its Service, once for each peer. `plan` is that of any node, since all have
/// the same service ranges.
pub(crate) fn former_routes<'a>(snapshot: &'a Snapshot, plan: &BgpPlan) -> Vec<(&'a ObjectKey, IpAddr, &'a str)> {
    let Snapshot { me, options, cluster, view, .. } = snapshot;
    let (Some(config), Some(facts)) = (&snapshot.config, view.facts.get(me)) else { return Vec::new() };
    let mut other_nodes = OtherNodes::new(snapshot, config);

    let mut routes = Vec::new();
    for (key, service) in cluster.services.iter().filter(|(_, service)| service.is_ours(options.class.as_deref())) {
        let mut usable = cluster.endpoints_of(key).iter().filter(|endpoint| endpoint.usable);
        let is_local = service.traffic_policy == TrafficPolicy::Local;
        if !usable.any(|endpoint| !is_local || endpoint.node.as_deref() == Some(me.as_str())) {
            continue;
        }

        for &address in &service.ingress {
            let mut receivers = Vec::new();
            if plan.networks.is_in_range(address) {
                for (peer, on) in &facts.established {
                    receivers.push((peer.as_str(), AddressFamilies { ipv4: on.ipv4, ipv6: on.ipv6 }));
                }
            } else if let Some(pool) = config.pool_of(&[address]) {
                receivers = other_nodes.own_receivers(&pool.name, key, service);
            }
            receivers.retain(|(_, families)| families.contains(address));
            routes.extend(receivers.into_iter().map(|(peer, _)| (key, address, peer)));
        }
    }
    routes
}

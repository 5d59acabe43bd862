//! The blocks of other nodes that this node should learn routes to, and Nodes that share a BGP address.

use std::cmp::Reverse;
use std::collections::BTreeMap;

use ferrolb_config::calico::Calico;

use super::felix::pools_without_tunnel;
use super::install::is_ours;
use super::{Local, addresses, all_blocks, peering};
use crate::plan::{NodeFault, PodNetworks, PodNode, Snapshot};

/// The Nodes that speak BGP, each with the blocks that are routed by BGP.
pub(in crate::plan) fn pod_networks(snapshot: &Snapshot, calico: &Calico) -> PodNetworks {
    let Some(local) = Local::new(snapshot, calico) else { return PodNetworks::default() };
    let cluster = &snapshot.cluster;

    let mut by_liveness: Vec<_> = cluster.nodes.iter().collect();
    by_liveness.sort_by_key(|(name, _)| (*name != local.name(), Reverse(snapshot.liveness(name))));
    let mut owners = BTreeMap::new();
    let mut nodes = BTreeMap::new();
    for (name, node) in by_liveness {
        let Some(bgp) = node.calico.as_deref() else { continue };
        let mut pods = PodNode::default();
        for address in addresses(bgp) {
            let owner = *owners.entry(address).or_insert(name);
            if owner != name {
                pods.faults.push(NodeFault::SharedBgpAddress { address, other: owner.clone() });
            }
        }
        pods.is_peer = pods.faults.is_empty();
        nodes.insert(name.clone(), pods);
    }

    // A node that peers only with routers may reach all pods by its default route.
    if !calico.is_mesh_enabled() && !peering::peerings(&local).iter().any(peering::Peering::is_node) {
        return PodNetworks::of(local.name(), nodes);
    }

    // A missing tunnel is a fault of this node, not of those behind it.
    let without_tunnel = pools_without_tunnel(&local);
    for (name, block) in all_blocks(snapshot) {
        let is_exported = calico.pools.iter().any(|pool| pool.exported && pool.network.contains(&block));
        let bgp = cluster.nodes.get(name).and_then(|node| node.calico.as_deref());
        let is_tunneled =
            bgp.is_some_and(|bgp| bgp.wireguard.iter().any(|family| local.bgp.wireguard.contains(family)));
        // A block of one address has a route only while it has a pod.
        let has_route = block.prefix_len() < block.max_prefix_len();
        if let Some(node) = nodes.get_mut(name)
            && is_exported
            && has_route
            && !is_tunneled
            && !without_tunnel.iter().any(|(pool, _)| pool.contains(&block))
            && is_ours(&calico.pools, calico.installs, &block)
        {
            node.networks.push(block);
        }
    }
    PodNetworks::of(local.name(), nodes)
}

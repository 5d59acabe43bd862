//! The faults of a node that has links to several routers, where a packet may arrive at one link and its reply leave by another.

use std::sync::Arc;

use ferrolb_fib::links::Link;
use ferrolb_l2::SysctlKind;
use ferrolb_source::{KernelSetting, TrafficPolicy};

use super::{DriverState, Sysctls};
use crate::admin::{Fault, FaultCode};
use crate::node::Node;
use crate::plan::Session;

/// The links to BGP peers on which `rp_filter` drops clients.
///
/// On a link without an IPv4 address, Linux filters strictly with the value 2 too (`__fib_validate_source`).
pub(super) fn reverse_path(node: &Node, sysctls: &Sysctls) -> Vec<KernelSetting> {
    let has_ipv4 = routers(node).any(|session| session.routes.iter().any(|(prefix, _)| prefix.addr().is_ipv4()));
    if !has_ipv4 || node.network().uplinks.to_routers.len() < 2 {
        return Vec::new();
    }

    let mut settings = Vec::new();
    for link in to_peers(node) {
        let name = &link.name;
        let is_unnumbered = link.addresses.iter().all(|address| address.addr().is_ipv6());
        let (cause, remedy) = match sysctls.greater(name, "rp_filter") {
            1.. if is_unnumbered => {
                let remedy = format!("set net.ipv4.conf.all.rp_filter=0 and net.ipv4.conf.{name}.rp_filter=0");
                ("rp_filter is on, and is always strict on a link without an IPv4 address", remedy)
            }
            1 if learns_routes(node) => ("rp_filter is strict", format!("set net.ipv4.conf.{name}.rp_filter=2")),
            _ => continue,
        };
        let message =
            format!("{cause}: packets that arrive here are dropped while the node prefers another router; {remedy}");
        settings.push(KernelSetting { interface: name.clone(), kind: SysctlKind::ReversePath.to_string(), message });
    }
    settings
}

/// The remark on a node whose masqueraded connections to other nodes can change their link.
pub(super) fn masquerading(node: &Node, drivers: &DriverState) -> Option<Fault> {
    let snapshot = node.snapshot();
    let has_own_address = !node.plan().kernel.preferred_source.addresses.is_empty();
    // A tunnel of the network plugin is one link, whichever uplink carries it.
    if has_own_address && drivers.has_net_admin || !snapshot.host.tunnel_addresses.is_empty() {
        return None;
    }

    let learns_routes = learns_routes(node);
    let uplinks = to_peers(node).filter(|link| learns_routes || link.default_metric().is_some());
    let names: Vec<&str> = uplinks.map(|link| link.name.as_str()).collect();
    let [_, _, ..] = names[..] else { return None };

    let others = snapshot.cluster.nodes.iter().filter(|(name, _)| *name != snapshot.me.as_str());
    let mut addresses = others.filter_map(|(_, other)| other.internal_ips.first());
    let has_routed_node = addresses.any(|address| node.links().all().to_neighbour(*address).is_none());
    let mut services = node.plan().bgp.services.keys().filter_map(|key| snapshot.cluster.services.get(key));
    if !has_routed_node || !services.any(|service| service.traffic_policy == TrafficPolicy::Cluster) {
        return None;
    }

    let remedy = if has_own_address {
        "give the speaker NET_ADMIN"
    } else {
        "set advertiseNodeAddress: true in the BGPPeerOptions of their routers"
    };
    let message = format!(
        "connections that kube-proxy masquerades to other nodes break when their route changes between {}, as in a router's \
         maintenance; {remedy}",
        names.join(" and ")
    );
    Some(Fault::new(FaultCode::Masquerading, "Node", &snapshot.me, message))
}

/// The fault of a node that advertises its address, and reaches none of the other Nodes that are ready.
pub(super) fn unanswered_address(node: &Node) -> Option<Fault> {
    let snapshot = node.snapshot();
    let address = node.plan().kernel.preferred_source.addresses.first()?;
    let is_ready = |(name, other): (&String, &Arc<ferrolb_source::Node>)| {
        name != snapshot.me.as_str() && other.ready == Some(true)
    };
    if snapshot.view.members.len() > 1 || node.established().is_empty() || !snapshot.cluster.nodes.iter().any(is_ready)
    {
        return None;
    }
    let message = format!(
        "it has sessions with routers, but reaches no other speaker; if those run, check that the routers' import filters accept \
         the host routes of all nodes, such as that to {address}"
    );
    Some(Fault::new(FaultCode::GossipBlocked, "Node", &snapshot.me, message))
}

fn routers(node: &Node) -> impl Iterator<Item = &Session> {
    node.plan().bgp.sessions.values().filter(|session| session.node.is_none())
}

fn learns_routes(node: &Node) -> bool {
    routers(node).any(|session| session.policy.import.is_open())
}

/// The links to BGP peers, outside of VRFs.
fn to_peers(node: &Node) -> impl Iterator<Item = &Link> {
    let uplinks = &node.network().uplinks;
    let links = uplinks.to_peers.iter().filter_map(|index| node.links().all().get(*index));
    links.filter(|link| uplinks.to_routers.contains(&link.name))
}

//! `routeDistribution` as a source: the pod networks of the Node objects, and the sessions between nodes.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::sync::Arc;

use ferrolb_bgp::rib::{Import, OwnedPrefixes, Policy};
use ferrolb_bgp::wire::{Family, PerFamily};
use ferrolb_config::{Config, Peer, RouteDistribution, RouteMode};
use ferrolb_fib::plan::{NodeAddress, StaticRoute};
use ipnet::IpNet;

use crate::plan::AvoidanceScope;
use crate::plan::router::{Exports, Neighbor, Origin, OriginCause, PodNetwork, Router};
use crate::plan::{PeerType, PodNetworks, PodNode, RouterId, Snapshot, Wait, other_daemon};

/// Adds the pod networks of all Nodes, and originates those of this one.
pub(super) fn add_networks<'a>(router: &mut Router<'a>, pods: &'a PodNetworks) {
    router.installs_routes = true;
    for (name, node) in pods.all() {
        for network in &node.networks {
            router.pod_networks.push(PodNetwork { network: *network, node: Some(name) });
        }
    }
    for network in pods.own() {
        router.origins.push(Origin { prefix: *network, cause: OriginCause::PodNetwork });
    }
}

/// Whether packets between some Nodes pass a router, which then needs the routes to their pods.
///
/// Only the network of this node's InternalIP counts. A node with a link in each subnet reaches all others directly, but those in the
/// other subnet reach its pods through the router. The other way round, a node with a longer prefix does.
pub(super) fn has_node_behind_router(snapshot: &Snapshot, pods: &PodNetworks) -> bool {
    let links = &snapshot.host;
    // An offline plan knows no links, and a node that has lost its address has lost its network too.
    let are_links_known = links.interfaces.is_some() || !links.networks.is_empty();
    let Some(me) = pods.me().filter(|_| are_links_known && !links.gossip_address_gone) else { return false };

    for family in Family::ALL {
        let Some(own) = *me.addresses.get(family) else { continue };
        let on_link: Vec<&IpNet> = links.networks.iter().filter(|network| network.contains(&own)).collect();
        for (name, node) in pods.others() {
            let Some(address) = *node.addresses.get(family) else { continue };
            if !on_link.iter().any(|network| network.contains(&address)) {
                return true;
            }

            let lost = snapshot.view.lost.get(name).map(|lost| &lost.facts);
            let subnets = snapshot.view.facts.get(name).or(lost).and_then(|facts| facts.subnets.as_ref());
            let has = |address: IpAddr| subnets.into_iter().flatten().any(|subnet| subnet.contains(&address));
            if has(address) && !has(own) {
                return true;
            }
        }
    }
    false
}

/// Adds the other nodes as neighbours: all of them, or, once there are route reflectors, only these.
pub(super) fn add_neighbors(
    router: &mut Router<'_>,
    snapshot: &Snapshot,
    distribution: &RouteDistribution,
    pods: &PodNetworks,
) {
    // Two nodes with one identifier have no session, and nothing shows that the address of a link is this node's alone.
    if distribution.mode == RouteMode::Mesh
        && let RouterId::Fallback(hash) = router.identity.router_id
    {
        router.identity.router_id = RouterId::Derived(hash);
    }
    if !distribution.has_mesh() {
        return;
    }
    router.identity.listen_port = Some(distribution.port());
    if other_daemon::has_port(snapshot, distribution.port(), &[]) {
        router.waits.insert(Wait::Mesh(distribution.port()));
        return;
    }

    let Some(me) = pods.me() else { return };
    let with_reflectors = pods.all().any(|(name, node)| node.is_peer && is_reflector(snapshot, distribution, name));
    let node_reflects = is_reflector(snapshot, distribution, snapshot.me.as_str());
    let mut has_pods = PerFamily::<bool>::default();
    for network in pods.all().flat_map(|(_, node)| &node.networks) {
        *has_pods.get_mut(Family::of(network)) = true;
    }
    // One value for all sessions, whatever the number of nodes.
    let of_all = with_reflectors.then(|| Arc::new(owned_by_all(pods, snapshot.me.as_str())));

    for (name, node) in pods.others() {
        let peer_reflects = is_reflector(snapshot, distribution, name);
        if !node.is_peer || (with_reflectors && !node_reflects && !peer_reflects) {
            continue;
        }
        let Some(peer) = peer(distribution, me, node, has_pods) else { continue };

        let import = match &of_all {
            None => Import::Within(node.networks.clone().into()),
            // A route reflector passes on the routes of all nodes. Where the next hop of a client is not known, those of all others are.
            Some(of_all) if peer_reflects || node.networks.iter().any(|network| node.next_hop(network).is_none()) => {
                Import::Owned(Arc::clone(of_all))
            }
            Some(_) => {
                let mut owned = OwnedPrefixes::default();
                owned.add(&node.networks, &addresses(node));
                Import::Owned(Arc::new(owned))
            }
        };
        let policy = Policy {
            import,
            reflector_client: node_reflects && !peer_reflects,
            readvertise: node_reflects,
            ..Policy::default()
        };
        let exports = Exports { pod_networks: true, ..Exports::default() };
        router.add_neighbor(Neighbor::new(Arc::new(peer), Some(name), PeerType::NodeMesh, policy, exports));
    }
}

/// The pod networks of all other nodes, each with the next hops that it may have.
fn owned_by_all(pods: &PodNetworks, me: &str) -> OwnedPrefixes {
    let mut owned = OwnedPrefixes::default();
    for (name, node) in pods.all() {
        let networks = if name == me { &[] } else { node.networks.as_slice() };
        owned.add(networks, &addresses(node));
    }
    owned
}

fn addresses(node: &PodNode) -> Vec<IpAddr> {
    node.addresses.iter().filter_map(|(_, address)| *address).collect()
}

/// The names of the route reflectors; `None`: there is no mesh.
pub(in crate::plan) fn reflectors(snapshot: &Snapshot, config: &Config) -> Option<BTreeSet<String>> {
    let distribution = config.route_distribution.as_ref().filter(|it| it.mode == RouteMode::Mesh)?;
    Some(snapshot.cluster.nodes.keys().filter(|name| is_reflector(snapshot, distribution, name)).cloned().collect())
}

fn is_reflector(snapshot: &Snapshot, distribution: &RouteDistribution, name: &str) -> bool {
    snapshot.cluster.nodes.get(name).is_some_and(|node| distribution.is_reflector(&node.labels))
}

/// The session with another node; `None`: the two have no address family in common.
fn peer(distribution: &RouteDistribution, me: &PodNode, node: &PodNode, has_pods: PerFamily<bool>) -> Option<Peer> {
    let both = PerFamily::from_fn(|family| me.addresses.get(family).zip(*node.addresses.get(family)));
    // One session carries both families, over IPv4 where both nodes have it.
    let (source, address) = both.ipv4.or(both.ipv6)?;
    // Without `--node-ip` a kubelet reports one InternalIP. The next hop of the other family is an address of the interface.
    let other_family = if address.is_ipv4() { has_pods.ipv6 } else { has_pods.ipv4 };
    Some(distribution.peer(address, source, other_family || (both.ipv4.is_some() && both.ipv6.is_some())))
}

/// A route for the pod networks of each Node.
pub(super) fn static_routes(snapshot: &Snapshot, mode: RouteMode, pods: &PodNetworks) -> BTreeMap<IpNet, StaticRoute> {
    let mut routes: BTreeMap<_, _> = pods.own().iter().map(|network| (*network, StaticRoute::Blackhole)).collect();
    // As with Flannel, the routes of host-gw to a dead node stay. A node that is alone may be the one that is cut off, and its speaker may
    // be gone when the cut ends.
    let removes_dead = mode == RouteMode::Mesh && snapshot.view.members.len() > 1;
    for (name, node) in pods.others() {
        for network in &node.networks {
            if removes_dead && snapshot.is_dead(name) && !needs_route(snapshot, network) {
                continue;
            }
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

/// Whether the network of a dead node needs its route. Without any, a packet is refused before kube-proxy can choose again.
fn needs_route(snapshot: &Snapshot, network: &IpNet) -> bool {
    let has_default = snapshot.host.gateways.iter().any(|gateway| gateway.is_ipv4() == network.addr().is_ipv4());
    snapshot.options.avoid_endpoints != AvoidanceScope::None && !has_default
}

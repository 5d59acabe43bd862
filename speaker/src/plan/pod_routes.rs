//! Routes between the pods of all nodes (`routeDistribution`): the networks that this node advertises, the nodes that it has BGP sessions with,
//! and the routes that it installs by itself.

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::sync::Arc;

use ferrolb_bgp::policy::{Action, Condition, Filter, PrefixRange, Rule};
use ferrolb_bgp::rib::{Import, Policy, Route, RouteSet};
use ferrolb_config::addresses::AddressRange;
use ferrolb_config::{Config, Peer, RouteDistribution, RouteMode};
use ferrolb_source::Node;
use ipnet::IpNet;

use super::Snapshot;
use super::session::{PeerType, Session};

/// Label of the nodes that are route reflectors.
const REFLECTOR_LABEL: &str = "ferrolb.io/route-reflector";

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

/// The networks of this node's pods; empty while routes are not distributed.
pub(super) fn own_networks<'a>(snapshot: &'a Snapshot, config: &Config) -> &'a [IpNet] {
    let me = config.route_distribution.as_ref().and(snapshot.node(&snapshot.me));
    me.map(|me| &*me.pod_cidrs).unwrap_or_default()
}

/// The other nodes, by name.
fn others(snapshot: &Snapshot) -> impl Iterator<Item = (&String, &Arc<Node>)> {
    snapshot.cluster.nodes.iter().filter(|(name, _)| **name != *snapshot.me.as_str())
}

/// Whether a node is a route reflector (RFC 4456): the label counts, whatever its value.
fn is_reflector(node: &Node) -> bool {
    node.labels.get(REFLECTOR_LABEL).is_some()
}

/// Policy towards a router. Where routes are distributed, the router's routes are used as far as its options allow. The node's own routes
/// win: none is accepted to an address of a pool or to `own`, the networks of the node's pods.
pub(super) fn policy_of_router(peer: &Peer, config: &Config, own: &[IpNet]) -> Policy {
    let allowed = &peer.options.allowed_prefixes;
    let policy = Policy { allowed_local_asns: peer.options.allowed_local_asns, ..Policy::default() };
    if config.route_distribution.is_none() || allowed.is_empty() {
        return policy;
    }
    let within = |network: IpNet| [Condition::Prefix(PrefixRange::within(network))];
    let overlaps = |own: &IpNet| allowed.iter().any(|network| network.contains(own) || own.contains(network));
    let pools = config.pools.values().flat_map(|pool| &pool.ranges).flat_map(AddressRange::cidrs);
    let reject = |network| Rule::reject(within(network), "it is within a pool, or a network of this node's pods");
    let rejected = pools.chain(own.iter().copied()).filter(overlaps).map(reject);
    let accepted = allowed.iter().map(|network| Rule::new(within(*network), Action::Accept));
    let import = Import::Filtered(Filter(vec![rejected.chain(accepted).collect()]));
    // The clients of a route reflector accept only routes to pods, but all others would count towards their prefix limit.
    Policy { import, no_advertise: config.calico.is_none(), ..policy }
}

/// The BGP sessions with other nodes, by name of the peer: with all of them, or, once there are route reflectors, with these.
pub(super) fn mesh(snapshot: &Snapshot, config: &Config) -> BTreeMap<Arc<str>, Session> {
    let (Some(routes), Some(me)) = (&config.route_distribution, snapshot.node(&snapshot.me)) else {
        return BTreeMap::new();
    };
    if !routes.has_mesh() {
        return BTreeMap::new();
    }
    let (own, family) = (own_networks(snapshot, config), |ipv4: bool| move |ip: &&IpAddr| ip.is_ipv4() == ipv4);
    let advertised: RouteSet = own.iter().map(|network| (*network, Arc::<Route>::default())).collect();
    let advertised = Arc::new(advertised);
    let with_reflectors = snapshot.cluster.nodes.values().any(|node| is_reflector(node));
    let node_reflects = is_reflector(me);
    let all_networks = || others(snapshot).flat_map(|(_, node)| node.pod_cidrs.iter().copied()).collect();
    let pod_networks = || snapshot.cluster.nodes.values().flat_map(|node| &node.pod_cidrs);
    let [pods_v4, pods_v6] = [true, false].map(|ipv4| pod_networks().any(|network| network.addr().is_ipv4() == ipv4));
    let session = |(name, node): (&String, &Arc<Node>)| {
        let both = [true, false].map(|ipv4| {
            let (here, there) =
                (me.internal_ips.iter().find(family(ipv4)), node.internal_ips.iter().find(family(ipv4)));
            Some((*here?, *there?))
        });
        // One session carries both families, over IPv4 where both nodes have it.
        let (source, address) = both[0].or(both[1])?;
        // Without `--node-ip` a kubelet reports one InternalIP. The next hop of the other family is an address of the interface.
        let dual_stack = both.iter().all(Option::is_some) || if address.is_ipv4() { pods_v6 } else { pods_v4 };
        let peer = routes.peer(address, source, dual_stack);
        let peer_reflects = is_reflector(node);
        let policy = Policy {
            // A node may advertise the networks of its own pods only, a route reflector those of all nodes.
            import: Import::Within(if peer_reflects { all_networks() } else { node.pod_cidrs.clone().into() }),
            reflector_client: node_reflects && !peer_reflects,
            readvertise: node_reflects,
            ..Policy::default()
        };
        let session = Session {
            peer: Arc::new(peer),
            routes: Arc::clone(&advertised),
            node: Some(Arc::from(name.as_str())),
            peer_type: PeerType::NodeMesh,
            policy,
        };
        Some((Arc::from(session.peer.name.as_str()), session))
    };
    others(snapshot)
        .filter(|(_, node)| !with_reflectors || node_reflects || is_reflector(node))
        .filter_map(session)
        .collect()
}

/// The routes that this node installs by itself.
pub(super) fn static_routes(snapshot: &Snapshot, config: &Config) -> BTreeMap<IpNet, StaticRoute> {
    let blackholes = own_networks(snapshot, config).iter().map(|network| (*network, StaticRoute::Blackhole));
    let by_node = |(_, node): (&String, &Arc<Node>)| {
        let via = |network: &IpNet| {
            let address = node.internal_ips.iter().find(|ip| ip.is_ipv4() == network.addr().is_ipv4());
            Some((*network, StaticRoute::Via(*address?)))
        };
        node.pod_cidrs.iter().filter_map(via).collect::<Vec<_>>()
    };
    let from_nodes = |routes: &RouteDistribution| routes.mode == RouteMode::HostGateway;
    let nodes = config.route_distribution.as_ref().filter(|routes| from_nodes(routes)).map(|_| others(snapshot));
    nodes.into_iter().flatten().flat_map(by_node).chain(blackholes).collect()
}

//! Routes between the pods of all nodes (`routeDistribution`): the networks that this node advertises, and the nodes that it has BGP sessions with.

use std::collections::BTreeMap;
use std::sync::Arc;

use ferrolb_bgp::policy::{Action, Condition, Filter, PrefixRange, Rule};
use ferrolb_bgp::rib::{Import, Policy, Route, RouteSet};
use ferrolb_bgp::wire::{Family, PerFamily};
use ferrolb_config::addresses::AddressRange;
use ferrolb_config::{Config, Peer};
use ferrolb_source::Node;
use ipnet::IpNet;

use super::session::{PeerType, Session};
use super::{PodNetworks, PodNode, Snapshot};

/// Label of the nodes that are route reflectors.
const REFLECTOR_LABEL: &str = "ferrolb.io/route-reflector";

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
pub(super) fn mesh(snapshot: &Snapshot, config: &Config, pods: &PodNetworks) -> BTreeMap<Arc<str>, Session> {
    let (Some(routes), Some(me)) = (&config.route_distribution, pods.me()) else { return BTreeMap::new() };
    if !routes.has_mesh() {
        return BTreeMap::new();
    }
    let advertised: RouteSet = me.networks.iter().map(|network| (*network, Arc::<Route>::default())).collect();
    let advertised = Arc::new(advertised);
    let reflects = |name: &str| snapshot.cluster.nodes.get(name).is_some_and(|node| is_reflector(node));
    let with_reflectors = pods.all().any(|(name, node)| node.is_peer && reflects(name));
    let node_reflects = reflects(snapshot.me.as_str());
    let all_networks = || pods.others().flat_map(|(_, node)| node.networks.iter().copied()).collect();
    let pod_networks = || pods.all().flat_map(|(_, node)| &node.networks);
    let has_pods = PerFamily::from_fn(|family| pod_networks().any(|network| Family::of(network) == family));
    let session = |(name, node): (&str, &PodNode)| {
        let both = PerFamily::from_fn(|family| me.addresses.get(family).zip(*node.addresses.get(family)));
        // One session carries both families, over IPv4 where both nodes have it.
        let (source, address) = both.ipv4.or(both.ipv6)?;
        // Without `--node-ip` a kubelet reports one InternalIP. The next hop of the other family is an address of the interface.
        let other_family = if address.is_ipv4() { has_pods.ipv6 } else { has_pods.ipv4 };
        let peer = routes.peer(address, source, other_family || (both.ipv4.is_some() && both.ipv6.is_some()));
        let peer_reflects = reflects(name);
        let policy = Policy {
            // A node may advertise the networks of its own pods only, a route reflector those of all nodes.
            import: Import::Within(if peer_reflects { all_networks() } else { node.networks.clone().into() }),
            reflector_client: node_reflects && !peer_reflects,
            readvertise: node_reflects,
            ..Policy::default()
        };
        let session = Session {
            peer: Arc::new(peer),
            routes: Arc::clone(&advertised),
            node: Some(Arc::from(name)),
            peer_type: PeerType::NodeMesh,
            policy,
        };
        Some((Arc::from(session.peer.name.as_str()), session))
    };
    pods.others()
        .filter(|(name, node)| node.is_peer && (!with_reflectors || node_reflects || reflects(name)))
        .filter_map(session)
        .collect()
}

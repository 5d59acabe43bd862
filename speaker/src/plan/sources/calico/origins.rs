//! The routes that this node originates according to Calico's resources: its blocks, the networks and addresses of Services, and kernel
//! routes.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;

use ferrolb_api::EXCLUDE_LABEL;
use ferrolb_bgp::policy::InterfacePattern;
use ferrolb_config::calico::ServiceNetworks;
use ferrolb_source::{Endpoint, Family, Node, ObjectKey, Service, TrafficPolicy};
use ipnet::IpNet;

use super::Local;
use super::peering::Peering;
use crate::plan::router::{Network, NetworkKind, Origin, OriginCause, Router};
use crate::plan::snapshot::{ForeignOrigin, ForeignRoute};

/// Interfaces whose networks are never advertised: those of Pods, and that of kube-proxy's IPVS.
const NEVER_ADVERTISED: [&str; 2] = ["cali*", "kube-ipvs*"];

/// Adds one origin for each prefix. Precedence: connected networks, then routes from resources, then other kernel routes.
pub(super) fn add<'a>(
    router: &mut Router<'a>,
    local: &Local<'a>,
    services: &BTreeSet<IpNet>,
    peerings: &[Peering<'a>],
) {
    let foreign = &local.snapshot.host.foreign_routes;
    let mut all = BTreeMap::new();
    for route in foreign {
        if route.origin == ForeignOrigin::Connected && is_advertised(local, route) {
            all.insert(route.prefix, (NetworkKind::Connected, Some(route.interface.as_str()), 0));
        }
    }
    for (block, _) in blocks(local) {
        all.entry(block).or_insert((NetworkKind::PodBlock, None, 0));
    }
    for prefix in services {
        all.entry(*prefix).or_insert((NetworkKind::ServiceRange, None, 0));
    }
    for (peer, _) in peerings.iter().filter_map(Peering::gateway) {
        all.entry(IpNet::from(peer)).or_insert((NetworkKind::Peer, None, 0));
    }
    for route in foreign {
        if let ForeignOrigin::Kernel { metric } = route.origin {
            all.entry(route.prefix).or_insert((NetworkKind::Kernel, Some(route.interface.as_str()), metric));
        }
    }

    for (prefix, (kind, interface, metric)) in all {
        let network = Network { kind, local_pref: local.calico.local_pref(&prefix, metric), interface };
        router.origins.push(Origin { prefix, cause: OriginCause::Network(network) });
    }
}

/// Whether the network of an interface may be advertised.
fn is_advertised(local: &Local<'_>, route: &ForeignRoute) -> bool {
    let ignored = &local.calico.ignored_interfaces;
    let never = NEVER_ADVERTISED.iter().any(|pattern| InterfacePattern((*pattern).into()).matches(&route.interface));
    !never && !ignored.iter().any(|pattern| pattern.matches(&route.interface))
}

/// The IPAM blocks of this node, and whether it keeps each. Blocks of a single address have no route of their own. If there is no
/// `BlockAffinity` at all, the podCIDRs of the Node are the blocks.
pub(super) fn blocks<'a>(local: &Local<'a>) -> impl Iterator<Item = (IpNet, bool)> + use<'a> {
    let (all, me) = (&local.snapshot.cluster.blocks, local.name());
    let by_node = local.node.pod_cidrs.iter().filter(|_| all.is_empty()).map(|network| (*network, true));
    let blocks = all.iter().filter(move |block| block.node == me).map(|block| (block.network, block.kept));
    blocks.chain(by_node).filter(|(network, _)| network.prefix_len() < network.max_prefix_len())
}

/// The prefixes that this node advertises for Services.
pub(super) fn services(local: &Local<'_>) -> BTreeSet<IpNet> {
    if is_excluded(local.node) {
        return BTreeSet::new();
    }
    let ServiceNetworks { cluster, external, load_balancer, aggregated } = &local.calico.services;
    let is_wide = |network: &&IpNet| network.prefix_len() < network.max_prefix_len();
    let ranges = external.iter().chain(load_balancer.iter().filter(|_| *aggregated)).filter(is_wide);
    let mut prefixes: BTreeSet<IpNet> = cluster.iter().chain(ranges).copied().collect();
    for (key, service) in local.snapshot.cluster.services.iter() {
        let addresses = addresses(local, service);
        prefixes.extend(
            addresses.filter(|address| is_host_route(local, local.name(), key, service, *address)).map(IpNet::from),
        );
    }
    prefixes
}

/// Whether a node advertises nothing for Services.
pub(super) fn is_excluded(node: &Node) -> bool {
    node.labels.get(EXCLUDE_LABEL) == Some("true")
}

/// The addresses of a Service that may be advertised as host routes.
fn addresses<'a>(local: &Local<'a>, service: &'a Service) -> impl Iterator<Item = IpAddr> + use<'a> {
    let ServiceNetworks { cluster, external, load_balancer, .. } = &local.calico.services;
    let within = |networks: &'a [IpNet]| move |address: &&IpAddr| networks.iter().any(|net| net.contains(*address));
    let of_cluster = service.cluster_ips.iter().filter(|_| !cluster.is_empty());
    let external = service.external_ips.iter().filter(within(external));
    let of_balancer = service.ingress.iter().filter(within(load_balancer));
    // A Service without cluster IP has no traffic of its own.
    let has_cluster_ip = !service.cluster_ips.is_empty();
    of_cluster.chain(external).chain(of_balancer).filter(move |_| has_cluster_ip).copied()
}

/// Whether a node advertises an address of a Service as a host route.
pub(super) fn is_host_route(
    local: &Local<'_>,
    node: &str,
    key: &ObjectKey,
    service: &Service,
    address: IpAddr,
) -> bool {
    let ServiceNetworks { external, load_balancer, aggregated, .. } = &local.calico.services;
    let mut ready = local.snapshot.cluster.endpoints_of(key).iter().filter(|endpoint| is_ready(endpoint));
    if service.traffic_policy == TrafficPolicy::Local {
        let family = Some(Family::of(address));
        return ready.any(|endpoint| endpoint.node.as_deref() == Some(node) && endpoint.family == family);
    }
    let is_entry = |address: &IpAddr| {
        let entry = IpNet::from(*address);
        external.contains(&entry) || load_balancer.contains(&entry)
    };
    let requested = service.requested_ip.as_deref().and_then(|ip| ip.parse().ok());
    let single = service.external_ips.iter().chain(&service.ingress).chain(&requested).any(is_entry);
    single || (!aggregated && ready.next().is_some())
}

fn is_ready(endpoint: &Endpoint) -> bool {
    endpoint.usable && !endpoint.terminating
}

//! The routes that this node originates according to Calico's resources: its blocks, the networks and addresses of Services, and kernel
//! routes.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;

use ferrolb_api::EXCLUDE_LABEL;
use ferrolb_bgp::policy::InterfacePattern;
use ferrolb_config::calico::ServiceNetworks;
use ferrolb_source::{Endpoint, Family, ObjectKey, Service, TrafficPolicy};
use ipnet::IpNet;

use super::{Local, peering};
use crate::plan::snapshot::{ForeignOrigin, ForeignRoute};

/// Interfaces whose networks are never advertised: those of Pods, and that of kube-proxy's IPVS.
const NEVER_ADVERTISED: [&str; 2] = ["cali*", "kube-ipvs*"];

/// A route that this node originates.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Origin<'a> {
    /// Outgoing interface; `None`: there is none.
    pub(super) interface: Option<&'a str>,
    /// Priority: the metric in the kernel.
    pub(super) priority: u32,
}

/// All routes that this node originates, by prefix. Precedence: connected networks, then routes from resources, then other kernel routes.
pub(super) fn all<'a>(local: &Local<'a>) -> BTreeMap<IpNet, Origin<'a>> {
    let normal = |prefix: &IpNet| local.calico.normal_priority(prefix.addr().is_ipv4());
    let mut all = BTreeMap::new();
    let (connected, kernel): (Vec<_>, Vec<_>) =
        local.snapshot.links.foreign_routes.iter().partition(|route| route.origin == ForeignOrigin::Connected);
    for ForeignRoute { prefix, interface, .. } in connected.into_iter().filter(|route| is_advertised(local, route)) {
        all.insert(*prefix, Origin { interface: Some(interface), priority: normal(prefix) });
    }
    let gateways = peering::gateways(local).map(|(peer, _)| IpNet::from(peer));
    for prefix in blocks(local).map(|(network, _)| network).chain(services(local)).chain(gateways) {
        all.entry(prefix).or_insert(Origin { interface: None, priority: normal(&prefix) });
    }
    for ForeignRoute { prefix, interface, origin } in kernel {
        let ForeignOrigin::Kernel { metric } = origin else { continue };
        // A route without a metric has the normal priority.
        let priority = if *metric == 0 { normal(prefix) } else { *metric };
        all.entry(*prefix).or_insert(Origin { interface: Some(interface), priority });
    }
    all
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
    if local.node.labels.get(EXCLUDE_LABEL) == Some("true") {
        return BTreeSet::new();
    }
    let ServiceNetworks { cluster, external, load_balancer, aggregated } = &local.calico.services;
    let is_wide = |network: &&IpNet| network.prefix_len() < network.max_prefix_len();
    let ranges = external.iter().chain(load_balancer.iter().filter(|_| *aggregated)).filter(is_wide);
    let mut prefixes: BTreeSet<IpNet> = cluster.iter().chain(ranges).copied().collect();
    for (key, service) in local.snapshot.cluster.services.iter() {
        let addresses = addresses(local, service);
        prefixes.extend(addresses.filter(|address| is_host_route(local, key, service, *address)).map(IpNet::from));
    }
    prefixes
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

/// Whether this node advertises an address of a Service as a host route.
fn is_host_route(local: &Local<'_>, key: &ObjectKey, service: &Service, address: IpAddr) -> bool {
    let ServiceNetworks { external, load_balancer, aggregated, .. } = &local.calico.services;
    let mut ready = local.snapshot.cluster.endpoints_of(key).iter().filter(|endpoint| is_ready(endpoint));
    if service.traffic_policy == TrafficPolicy::Local {
        let (me, family) = (local.name(), Some(Family::of(address)));
        return ready.any(|endpoint| endpoint.node.as_deref() == Some(me) && endpoint.family == family);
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

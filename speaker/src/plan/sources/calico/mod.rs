//! Calico's resources as a source: this node's BGP sessions, the routes that it advertises, and the routes that it installs.
//!
//! Applies only with `--compat calico`. Unlike ferrolb's own route distribution, each address family has its own session, every route that
//! no filter rejects is accepted and re-advertised, and LOCAL_PREF and metrics are those of Calico's version.

mod bird;
mod blocks;
mod felix;
mod filter;
mod install;
mod origins;
mod peering;
mod pods;
mod withdrawals;

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::net::{IpAddr, Ipv4Addr};

use ferrolb_bgp::rib::Interfaces;
use ferrolb_config::calico::{Calico, Remote};
use ferrolb_source::{CalicoNode, Node};
use ring::digest::{SHA256, digest};

use self::bird::has_bird;
use crate::plan::other_daemon;
use crate::plan::router::{PodNetwork, Router, ServiceRanges};
use crate::plan::{ForeignOrigin, ForeignRoute, Identity, RouterId, Snapshot, Wait};

pub(super) use bird::is_peer_of_bird;
pub(crate) use bird::{is_given_to_speaker, is_taking_over, lacks_daemon, without_bird};
pub(crate) use blocks::all_blocks;
pub(crate) use felix::{TUNNELS, awaits_felix};
pub(super) use install::kernel_plan;
pub(super) use pods::pod_networks;

/// Another product whose BGP resources are in force.
#[derive(Debug, Clone, Copy, PartialEq, Eq, clap::ValueEnum)]
pub enum Compat {
    /// Calico.
    Calico,
}

/// This node together with its Calico configuration.
#[derive(Debug, Clone, Copy)]
struct Local<'a> {
    snapshot: &'a Snapshot,
    calico: &'a Calico,
    node: &'a Node,
    bgp: &'a CalicoNode,
}

// === impl Local ===

impl<'a> Local<'a> {
    /// Returns `None` if Calico has given the node no address, or if BIRD runs its BGP.
    fn new(snapshot: &'a Snapshot, calico: &'a Calico) -> Option<Self> {
        Self::with_any_daemon(snapshot, calico).filter(|_| !has_bird(snapshot, calico))
    }

    fn with_any_daemon(snapshot: &'a Snapshot, calico: &'a Calico) -> Option<Self> {
        let node = snapshot.node(&snapshot.me)?;
        let bgp = node.calico.as_deref()?;
        Some(Self { snapshot, calico, node, bgp })
    }

    fn name(&self) -> &'a str {
        self.snapshot.me.as_str()
    }

    /// The addresses to listen on; empty: all.
    fn listen_addresses(&self) -> Vec<IpAddr> {
        addresses(self.bgp).filter(|_| self.calico.binds_to_node_address).collect()
    }

    fn asn(&self) -> u32 {
        self.bgp.asn.unwrap_or(self.calico.asn)
    }
}

/// The address of a node in a family.
fn address(node: &CalicoNode, ipv4: bool) -> Option<IpAddr> {
    if ipv4 { node.ipv4 } else { node.ipv6 }.map(|network| network.addr())
}

/// The addresses of a node, IPv4 first.
pub(super) fn addresses(node: &CalicoNode) -> impl Iterator<Item = IpAddr> + use<> {
    node.ipv4.into_iter().chain(node.ipv6).map(|network| network.addr())
}

/// Adds the identity, the neighbours and the origins of this node, unless it speaks no BGP.
pub(super) fn add<'a>(router: &mut Router<'a>, snapshot: &'a Snapshot, calico: &'a Calico) {
    router.service_ranges = service_ranges(snapshot, calico);
    router.waits.extend(bird::wait(snapshot, calico));
    let Some(local) = Local::new(snapshot, calico) else { return };
    router.identity = identity(&local);
    router.installs_routes = true;
    router.next_hop_interfaces = next_hop_interfaces(snapshot);
    add_pod_networks(router, &local);

    let mut services = origins::services(&local);
    router.service_ranges.withdrawn = withdrawals::withdrawals(&local, &services);
    services.retain(|prefix| !router.service_ranges.withdrawn.contains_key(prefix));

    let peerings = peering::peerings(&local);
    router.waits.extend(felix::waits(&local));
    if !awaits_felix(snapshot) {
        origins::add(router, &local, &services, &peerings);
    }

    let exports = filter::rules(&local, &services);
    let transit = felix::transit_rules(&local);
    for peering in &peerings {
        let neighbor = peering.neighbor(&local, &transit, &exports);
        if !peering.is_node() && other_daemon::has_session(snapshot, &neighbor.peer) {
            router.waits.insert(Wait::Router(peering.address));
        } else {
            router.add_neighbor(neighbor);
        }
    }
}

/// The ranges of LoadBalancer addresses, which count even where this node speaks no BGP.
fn service_ranges(snapshot: &Snapshot, calico: &Calico) -> ServiceRanges {
    let local = Local::new(snapshot, calico);
    // Nodes with BIRD report no sessions, and a node that waits for Felix has no route of its own to judge by.
    let mut has_other_routers =
        snapshot.options.labelled_nodes_only || has_bird(snapshot, calico) || awaits_felix(snapshot);
    for peer in calico.peers.iter().filter(|peer| matches!(peer.remote, Remote::Address { .. })) {
        if has_other_routers || local.is_some_and(|local| peer.covers(local.name(), &local.node.labels)) {
            continue;
        }
        has_other_routers = snapshot.cluster.nodes.iter().any(|(name, node)| peer.covers(name, &node.labels));
    }
    ServiceRanges {
        networks: calico.services.load_balancer.clone(),
        has_other_routers,
        has_bird: has_bird(snapshot, calico),
        withdrawn: BTreeMap::new(),
    }
}

/// Adds the IPPools and the blocks of all nodes.
fn add_pod_networks<'a>(router: &mut Router<'a>, local: &Local<'a>) {
    let services = &local.calico.services;
    for pool in &local.calico.pools {
        // An IPPool may exist only for the addresses of Services.
        let mut ranges = services.load_balancer.iter().chain(&services.external).chain(&services.cluster);
        if !ranges.any(|range| range.contains(&pool.network) || pool.network.contains(range)) {
            router.pod_networks.push(PodNetwork { network: pool.network, node: None });
        }
    }

    for (node, network) in all_blocks(local.snapshot) {
        router.pod_networks.push(PodNetwork { network, node: Some(node) });
    }
}

/// The interfaces that lead to next hops, according to the kernel's routes. Routes to Pods are left out, because each change filters all
/// learned routes again.
fn next_hop_interfaces(snapshot: &Snapshot) -> Interfaces {
    let routes = snapshot.host.foreign_routes.iter();
    let mut routes: Vec<_> = routes.filter(|route| !route.interface.starts_with("cali")).collect();
    // Of several routes to a prefix, the last one wins.
    routes.sort_by_key(|route| match route.origin {
        ForeignOrigin::Connected => Reverse(0),
        ForeignOrigin::Kernel { metric } => Reverse(metric),
    });
    routes.into_iter().map(|route| (route.prefix, route.interface.as_str().into())).collect()
}

/// Whether a learned route with this LOCAL_PREF takes the place of a kernel route. Traffic follows a migrating Pod, whose route has a better
/// than normal priority.
pub fn is_superseded(snapshot: &Snapshot, route: &ForeignRoute, learned: Option<u32>) -> bool {
    let Some(calico) = snapshot.config.as_ref().and_then(|config| config.calico.as_deref()) else { return false };
    let usual = calico.local_pref(&route.prefix, 0);
    calico.release().has_priorities
        && route.origin != ForeignOrigin::Connected
        && learned.is_some_and(|learned| learned > usual)
}

fn identity(local: &Local<'_>) -> Identity {
    let ipv4 = address(local.bgp, true);
    let router_id = match ipv4 {
        Some(IpAddr::V4(address)) => address,
        // As `CALICO_ROUTER_ID=hash`, for nodes without an IPv4 address: the first octets of the SHA-256 of the node's name, below 224.
        Some(IpAddr::V6(_)) | None => {
            let digest = digest(&SHA256, local.name().as_bytes());
            let [first, second, third, fourth] = digest.as_ref().first_chunk().copied().unwrap_or_default();
            Ipv4Addr::new(if first > 223 { first - 32 } else { first }, second, third, fourth)
        }
    };

    Identity {
        asn: Some(local.asn()),
        router_id: RouterId::Assigned(router_id),
        listen_addresses: local.listen_addresses(),
        listen_port: Some(local.calico.port(local.name())),
    }
}

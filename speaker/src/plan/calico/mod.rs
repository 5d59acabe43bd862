//! The plan of this node according to Calico's resources: its BGP sessions, the routes that it advertises, and the routes that it installs.
//!
//! Applies only with `--compat calico`. Unlike ferrolb's own route distribution, each address family has its own session, every route that
//! no filter rejects is accepted and re-advertised, and LOCAL_PREF is 2147483647 minus the metric of the route.

mod export;
mod install;
mod origins;
mod peering;

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::net::{IpAddr, Ipv4Addr};
use std::sync::Arc;

use ferrolb_api::labels::{BGP_DAEMON, DAEMON_FERROLB};
use ferrolb_bgp::rib::{Interfaces, Route};
use ferrolb_config::calico::Calico;
use ferrolb_config::{Password, Peer};
use ferrolb_source::{CalicoNode, Node};
use ipnet::IpNet;
use ring::digest::{SHA256, digest};

use super::{ForeignOrigin, Identity, Session, Snapshot};

pub(super) use install::kernel_plan;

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
        if has_bird(snapshot) {
            return None;
        }
        let node = snapshot.node(&snapshot.me)?;
        let bgp = node.calico.as_deref()?;
        Some(Self { snapshot, calico, node, bgp })
    }

    fn name(&self) -> &'a str {
        self.snapshot.me.as_str()
    }

    fn asn(&self) -> u32 {
        self.bgp.asn.unwrap_or(self.calico.asn)
    }
}

/// Whether BIRD speaks BGP on this node.
pub(super) fn has_bird(snapshot: &Snapshot) -> bool {
    let daemon = snapshot.node(&snapshot.me).and_then(|node| node.labels.get(BGP_DAEMON));
    snapshot.options.labelled_nodes_only && daemon != Some(DAEMON_FERROLB)
}

/// The address of a node in a family.
fn address(node: &CalicoNode, ipv4: bool) -> Option<IpAddr> {
    if ipv4 { node.ipv4 } else { node.ipv6 }.map(|network| network.addr())
}

/// The BGP sessions of this node, with the routes that it advertises, by name of the peer.
pub(super) fn sessions(snapshot: &Snapshot, calico: &Calico) -> BTreeMap<Arc<str>, Session> {
    let Some(local) = Local::new(snapshot, calico) else { return BTreeMap::new() };
    let (filter, origins) = (export::rules(&local), origins::all(&local));
    let mut sessions = peering::sessions(&local, &filter);
    for session in sessions.values_mut() {
        session.routes = Arc::new(export::routes(&origins, session));
    }
    sessions
}

/// Merges the sessions with a router that both MetalLB's `BGPPeer` and Calico's resources name. The result has the name and timers of the
/// MetalLB session, and the routes of both.
pub(super) fn unite(metallb: &Session, calico: &Session) -> Session {
    let (mut peer, other) = (Peer::clone(&metallb.peer), &calico.peer);
    if peer.password == Password::None {
        peer.password.clone_from(&other.password);
    }
    peer.source_address = peer.source_address.or(other.source_address);
    peer.ebgp_multi_hop |= other.ebgp_multi_hop;
    // The routes to pods outlive the speaker.
    peer.graceful_restart = true;
    peer.options.connection_mode = other.options.connection_mode;
    peer.options.add_path_receive = other.options.add_path_receive;
    peer.options.maximum_prefixes = peer.options.maximum_prefixes.or(other.options.maximum_prefixes);
    peer.options.ttl_security_hops = peer.options.ttl_security_hops.or(other.options.ttl_security_hops);
    peer.options.graceful_restart_time = peer.options.graceful_restart_time.or(other.options.graceful_restart_time);
    let routes = calico.routes.iter().chain(metallb.routes.iter());
    let routes: BTreeMap<IpNet, Arc<Route>> = routes.map(|(prefix, route)| (prefix, Arc::clone(route))).collect();
    Session {
        peer: Arc::new(peer),
        routes: Arc::new(routes.into_iter().collect()),
        node: calico.node.clone(),
        peer_type: metallb.peer_type,
        policy: calico.policy.clone(),
    }
}

/// The addresses that this node listens on (`bindMode: NodeIP`); empty: all.
pub(crate) fn listen_addresses(snapshot: &Snapshot, calico: &Calico) -> Vec<IpAddr> {
    let local = Local::new(snapshot, calico).filter(|_| calico.binds_to_node_address);
    let own = |local: Local<'_>| [true, false].into_iter().filter_map(|ipv4| address(local.bgp, ipv4)).collect();
    local.map(own).unwrap_or_default()
}

/// The interfaces that lead to next hops, according to the kernel's routes. Routes to Pods are left out, because each change filters all
/// learned routes again.
pub(crate) fn next_hop_interfaces(snapshot: &Snapshot) -> Interfaces {
    let routes = snapshot.links.foreign_routes.iter();
    let mut routes: Vec<_> = routes.filter(|route| !route.interface.starts_with("cali")).collect();
    // Of several routes to a prefix, the last one wins.
    routes.sort_by_key(|route| match route.origin {
        ForeignOrigin::Connected => Reverse(0),
        ForeignOrigin::Kernel { metric } => Reverse(metric),
    });
    routes.into_iter().map(|route| (route.prefix, route.interface.as_str().into())).collect()
}

/// The routes that this node originates and an export filter rejects: name of the peer and prefix, with the reason.
pub fn rejected_routes<'a>(
    snapshot: &Snapshot,
    sessions: &'a BTreeMap<Arc<str>, Session>,
) -> BTreeMap<(&'a str, IpNet), String> {
    let calico = snapshot.config.as_ref().and_then(|config| config.calico.as_deref());
    let Some(local) = calico.and_then(|calico| Local::new(snapshot, calico)) else { return BTreeMap::new() };
    let (origins, mut rejected) = (origins::all(&local), BTreeMap::new());
    for (name, session) in sessions {
        for (prefix, origin) in &origins {
            let (subject, attributes) = export::unfiltered(prefix, origin, session);
            let reason = session.policy.export.as_ref().and_then(|filter| filter.rejection(&subject, &attributes));
            rejected.extend(reason.map(|reason| ((&**name, *prefix), reason.to_owned())));
        }
    }
    rejected
}

/// The identity of this node; `None`: it speaks no BGP.
pub(super) fn identity(snapshot: &Snapshot, calico: &Calico) -> Option<Identity> {
    let local = Local::new(snapshot, calico)?;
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
    Some(Identity {
        asn: Some(local.asn()),
        router_id,
        listen_address: ipv4.filter(|_| calico.binds_to_node_address),
        listen_port: Some(calico.port(local.name())),
    })
}

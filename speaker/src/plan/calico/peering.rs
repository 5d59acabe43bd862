//! The BGP peers of this node: Calico's mesh, its `BGPPeer`s, and their reverse peerings on selected nodes.

use std::collections::BTreeMap;
use std::collections::btree_map::Entry;
use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

use ferrolb_api::v1alpha1::ConnectionMode;
use ferrolb_bgp::policy::{Action, Filter, Rule};
use ferrolb_bgp::rib::{Import, NextHopMode, Policy, RouteSet};
use ferrolb_bgp::wire::{Family, PerFamily};
use ferrolb_config::calico::{CalicoFilter, CalicoPeer, CalicoSelector, DEFAULT_PORT, Nodes, Remote, SessionOptions};
use ferrolb_config::{Bfd, Peer, PeerEndpoint, PeerOptions, RemoteAsn, Timers};
use ferrolb_source::{CalicoNode, Node};

use super::{Local, address};
use crate::plan::{PeerType, Session};

/// Hold time of BIRD.
const HOLD_TIME: Duration = Duration::from_secs(240);

/// The other side of a session.
#[derive(Debug, Clone)]
struct Neighbor<'a> {
    address: IpAddr,
    port: u16,
    asn: u32,
    /// The peer's node, if a selector or the mesh chose it.
    node: Option<(&'a str, &'a CalicoNode)>,
    peer_type: PeerType,
    options: &'a SessionOptions,
    filters: &'a [Arc<CalicoFilter>],
}

/// The sessions of this node, by name of the peer, without routes. `exports` are the rules that apply after the filters.
pub(super) fn sessions(local: &Local<'_>, exports: &Arc<[Rule]>) -> BTreeMap<Arc<str>, Session> {
    let named = |neighbor: Neighbor<'_>| {
        let session = session(local, &neighbor, exports);
        (Arc::from(session.peer.name.as_str()), session)
    };
    neighbors(local).into_values().map(named).collect()
}

/// The peers that are reached through a gateway, each with its gateway.
pub(super) fn gateways<'a>(local: &Local<'a>) -> impl Iterator<Item = (IpAddr, IpAddr)> + use<'a> {
    neighbors(local).into_values().filter_map(|neighbor| Some((neighbor.address, neighbor.options.gateway?)))
}

/// The neighbours, one for each address and port; the first resource wins. Order: global peers, node-specific peers, reverse peerings, the
/// mesh.
fn neighbors<'a>(local: &Local<'a>) -> BTreeMap<(IpAddr, u16), Neighbor<'a>> {
    let mut found = BTreeMap::new();
    let mut add = |neighbor: Neighbor<'a>| {
        let is_me = [true, false].iter().any(|ipv4| address(local.bgp, *ipv4) == Some(neighbor.address));
        if !is_me && let Entry::Vacant(entry) = found.entry((neighbor.address, neighbor.port)) {
            entry.insert(neighbor);
        }
    };
    let peers = &local.calico.peers;
    let applies = |peer: &&CalicoPeer| peer.covers(local.name(), &local.node.labels);
    for global in [true, false] {
        for peer in peers.iter().filter(|peer| (peer.nodes == Nodes::All) == global).filter(applies) {
            remote(local, peer).into_iter().for_each(&mut add);
        }
    }
    for peer in peers.iter().filter(|peer| peer.reverse) {
        reverse_peers(local, peer).into_iter().for_each(&mut add);
    }
    if let Some(options) = local.calico.mesh.as_ref().filter(|_| local.bgp.cluster_id.is_none()) {
        // A route reflector is not part of the mesh.
        let members = others(local).filter(|(_, _, bgp)| bgp.cluster_id.is_none());
        members
            .flat_map(|(name, _, bgp)| of_node(local, (name, bgp), (PeerType::NodeMesh, options, &[]), [true, false]))
            .for_each(&mut add);
    }
    found
}

/// The other nodes that speak BGP.
fn others<'a>(local: &Local<'a>) -> impl Iterator<Item = (&'a str, &'a Node, &'a CalicoNode)> + use<'a> {
    let me = local.name();
    let nodes = local.snapshot.cluster.nodes.iter().filter(move |(name, _)| *name != me);
    nodes.filter_map(|(name, node)| Some((name.as_str(), &**node, node.calico.as_deref()?)))
}

/// A node as neighbour, in each of `families` that both sides have.
fn of_node<'a>(
    local: &Local<'a>,
    (name, bgp): (&'a str, &'a CalicoNode),
    (peer_type, options, filters): (PeerType, &'a SessionOptions, &'a [Arc<CalicoFilter>]),
    families: impl IntoIterator<Item = bool>,
) -> Vec<Neighbor<'a>> {
    let (port, asn) = (local.calico.port(name), bgp.asn.unwrap_or(local.calico.asn));
    let neighbor = |ipv4: bool| {
        address(local.bgp, ipv4)?;
        Some(Neighbor { address: address(bgp, ipv4)?, port, asn, node: Some((name, bgp)), peer_type, options, filters })
    };
    families.into_iter().filter_map(neighbor).collect()
}

/// The nodes that a selector chooses.
fn selected<'a>(
    local: &Local<'a>,
    selector: &'a CalicoSelector,
) -> impl Iterator<Item = (&'a str, &'a CalicoNode)> + use<'a> {
    others(local).filter(|(_, node, _)| selector.matches(&node.labels)).map(|(name, _, bgp)| (name, bgp))
}

/// The neighbours that a `BGPPeer` of this node names.
fn remote<'a>(local: &Local<'a>, peer: &'a CalicoPeer) -> Vec<Neighbor<'a>> {
    let (options, filters) = (&peer.options, peer.filters.as_slice());
    let peer_type = if peer.nodes == Nodes::All { PeerType::GlobalPeer } else { PeerType::NodePeer };
    match &peer.remote {
        Remote::Selected(selector) => selected(local, selector)
            .flat_map(|node| of_node(local, node, (peer_type, options, filters), [true, false]))
            .collect(),
        Remote::Address { address: remote, port, asn } => {
            if address(local.bgp, remote.is_ipv4()).is_none() {
                return Vec::new();
            }
            let asn = asn.unwrap_or(local.calico.asn);
            // With another AS number the peer is another daemon on the machine of that node.
            let is_peer = |bgp: &CalicoNode| {
                address(bgp, remote.is_ipv4()) == Some(*remote) && bgp.asn.unwrap_or(local.calico.asn) == asn
            };
            let port_of_node =
                || others(local).find(|(.., bgp)| is_peer(bgp)).map(|(name, ..)| local.calico.port(name));
            let port = port.or_else(port_of_node).unwrap_or(DEFAULT_PORT);
            vec![Neighbor { address: *remote, port, asn, node: None, peer_type, options, filters }]
        }
    }
}

/// The reverse peerings: nodes whose `BGPPeer` names this node.
fn reverse_peers<'a>(local: &Local<'a>, peer: &'a CalicoPeer) -> Vec<Neighbor<'a>> {
    let families: &[bool] = match &peer.remote {
        Remote::Selected(selector) if selector.matches(&local.node.labels) => &[true, false],
        Remote::Address { address: remote, port, asn }
            if address(local.bgp, remote.is_ipv4()) == Some(*remote)
                && port.is_none_or(|port| port == local.calico.port(local.name()))
                && asn.unwrap_or(local.calico.asn) == local.asn() =>
        {
            if remote.is_ipv4() {
                &[true]
            } else {
                &[false]
            }
        }
        Remote::Selected(_) | Remote::Address { .. } => return Vec::new(),
    };
    let covered = others(local).filter(|(name, node, _)| peer.covers(name, &node.labels));
    let of_node = |(name, _, bgp)| {
        of_node(local, (name, bgp), (PeerType::NodePeer, &peer.options, &peer.filters), families.iter().copied())
    };
    covered.flat_map(of_node).collect()
}

fn session(local: &Local<'_>, neighbor: &Neighbor<'_>, exports: &Arc<[Rule]>) -> Session {
    let Neighbor { address: remote, port, asn, node, peer_type, options, filters } = neighbor;
    let name = match (*port, remote) {
        (DEFAULT_PORT, _) => remote.to_string(),
        (port, IpAddr::V4(_)) => format!("{remote}:{port}"),
        (port, IpAddr::V6(_)) => format!("[{remote}]:{port}"),
    };
    let my_asn = options.local_asn.unwrap_or(local.asn());
    let keepalive = options.keepalive.unwrap_or(HOLD_TIME / 3);
    let peer = Peer {
        name,
        my_asn,
        remote_asn: RemoteAsn::Fixed(*asn),
        local_asn: None,
        endpoint: PeerEndpoint::Address(*remote),
        port: *port,
        source_address: address(local.bgp, remote.is_ipv4()).filter(|_| options.from_node_address),
        timers: Timers { hold: HOLD_TIME.max(keepalive), keepalive },
        connect_retry: None,
        router_id: None,
        node_selectors: Vec::new(),
        password: options.password.clone(),
        bfd: Bfd::Off,
        graceful_restart: true,
        ebgp_multi_hop: true,
        vrf: None,
        dual_stack: false,
        options: PeerOptions {
            connection_mode: ConnectionMode::Both,
            ttl_security_hops: options.ttl_security,
            graceful_restart_time: options.restart_time,
            add_path_receive: true,
            // Calico has no prefix limit.
            maximum_prefixes: Some(u32::MAX),
            ..PeerOptions::default()
        },
    };
    let family = if remote.is_ipv4() { Family::Ipv4 } else { Family::Ipv6 };
    let rules = |of: fn(&CalicoFilter) -> &PerFamily<Arc<[Rule]>>| {
        filters.iter().map(move |filter| Arc::clone(of(filter).get(family))).collect::<Vec<_>>()
    };
    let (mut import, mut export) = (rules(|filter| &filter.import), rules(|filter| &filter.export));
    export.push(Arc::clone(exports));
    let import = if import.is_empty() {
        Import::Everything
    } else {
        import.push([Rule::new([], Action::Accept)].into());
        Import::Filtered(Filter(import))
    };
    // Route reflectors with the same cluster ID are ordinary peers of each other.
    let cluster_id = local.bgp.cluster_id;
    let same_cluster = node.is_some_and(|(_, bgp)| bgp.cluster_id == cluster_id);
    let policy = Policy {
        import,
        reflector_client: *asn == my_asn && cluster_id.is_some() && !same_cluster,
        cluster_id,
        readvertise: true,
        export: Some(Filter(export)),
        next_hop: if options.keeps_external_next_hop && *asn != my_asn { NextHopMode::Keep } else { options.next_hop },
        allowed_local_asns: options.allowed_local_asns,
        any_first_as: true,
        ..Policy::default()
    };
    let node = node.map(|(name, _)| Arc::from(name));
    Session { peer: Arc::new(peer), routes: Arc::new(RouteSet::default()), node, peer_type: *peer_type, policy }
}

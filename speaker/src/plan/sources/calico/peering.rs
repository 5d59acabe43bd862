//! The BGP peers of this node: Calico's mesh, its `BGPPeer`s, and their reverse peerings on selected nodes.

use std::collections::BTreeMap;
use std::collections::btree_map::Entry;
use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

use ferrolb_bgp::policy::{Action, Filter, Rule};
use ferrolb_bgp::rib::{Import, NextHopMode, Policy};
use ferrolb_bgp::wire::Family;
use ferrolb_config::calico::{CalicoFilter, CalicoPeer, CalicoSelector, DEFAULT_PORT, Nodes, Remote, SessionOptions};
use ferrolb_config::{Peer, Timers};
use ferrolb_source::{CalicoNode, Node};

use super::{Local, address, addresses};
use crate::plan::PeerType;
use crate::plan::router::{AddressFamilies, Exports, Neighbor};

/// Hold time of BIRD.
const HOLD_TIME: Duration = Duration::from_secs(240);
/// `connect retry time` of Calico's `bird.cfg.template`. A longer pause could outlast the time for which a router keeps the routes.
const CONNECT_RETRY: Duration = Duration::from_secs(5);

/// The other side of a session.
#[derive(Debug, Clone)]
pub(super) struct Peering<'a> {
    pub(super) address: IpAddr,
    pub(super) port: u16,
    asn: u32,
    /// The peer's node, if a selector or the mesh chose it.
    node: Option<(&'a str, &'a CalicoNode)>,
    /// Whether the address is that of a node, however it was chosen.
    is_node: bool,
    peer_type: PeerType,
    options: &'a SessionOptions,
    filters: &'a [Arc<CalicoFilter>],
}

/// Another node that speaks BGP, with its name.
type OtherNode<'a> = (&'a str, &'a Node, &'a CalicoNode);

/// The peers that are reached through a gateway, each with its gateway.
pub(super) fn gateways<'a>(local: &Local<'a>) -> impl Iterator<Item = (IpAddr, IpAddr)> + use<'a> {
    peerings(local).into_iter().filter_map(|peering| peering.gateway())
}

/// The neighbours, one for each address and port; the first resource wins. Order: global peers, node-specific peers, reverse peerings, the
/// mesh.
pub(super) fn peerings<'a>(local: &Local<'a>) -> Vec<Peering<'a>> {
    let others = others(local);
    let mut found = BTreeMap::new();
    let mut add = |neighbor: Peering<'a>| {
        let is_me = [true, false].iter().any(|ipv4| address(local.bgp, *ipv4) == Some(neighbor.address));
        if !is_me && let Entry::Vacant(entry) = found.entry((neighbor.address, neighbor.port)) {
            entry.insert(neighbor);
        }
    };
    let peers = &local.calico.peers;
    let applies = |peer: &&CalicoPeer| peer.covers(local.name(), &local.node.labels);
    for global in [true, false] {
        for peer in peers.iter().filter(|peer| (peer.nodes == Nodes::All) == global).filter(applies) {
            remote(local, &others, peer).into_iter().for_each(&mut add);
        }
    }
    for peer in peers.iter().filter(|peer| peer.reverse) {
        reverse_peers(local, &others, peer).into_iter().for_each(&mut add);
    }
    if let Some(options) = local.calico.mesh.as_ref().filter(|_| local.bgp.cluster_id.is_none()) {
        // A route reflector is not part of the mesh.
        let members = others.iter().copied().filter(|(_, _, bgp)| bgp.cluster_id.is_none());
        members
            .flat_map(|(name, _, bgp)| of_node(local, (name, bgp), (PeerType::NodeMesh, options, &[]), [true, false]))
            .for_each(&mut add);
    }
    found.into_values().collect()
}

/// The other nodes that speak BGP. Of several Nodes with one address only the live one counts: the machine was installed again under
/// another name.
fn others<'a>(local: &Local<'a>) -> Vec<OtherNode<'a>> {
    let snapshot = local.snapshot;
    let mut others = Vec::new();
    let mut owners: BTreeMap<IpAddr, &str> = BTreeMap::new();
    for (name, node) in &snapshot.cluster.nodes {
        let Some(bgp) = node.calico.as_deref() else { continue };
        for address in addresses(bgp) {
            let owner = owners.entry(address).or_insert(name);
            if *owner != name && snapshot.liveness(name) > snapshot.liveness(owner) {
                *owner = name;
            }
        }
        if name != local.name() {
            others.push((name.as_str(), &**node, bgp));
        }
    }

    others.retain(|(name, _, bgp)| addresses(bgp).any(|address| owners.get(&address) == Some(name)));
    others
}

/// A node as neighbour, in each of `families` that both sides have.
fn of_node<'a>(
    local: &Local<'a>,
    (name, bgp): (&'a str, &'a CalicoNode),
    (peer_type, options, filters): (PeerType, &'a SessionOptions, &'a [Arc<CalicoFilter>]),
    families: impl IntoIterator<Item = bool>,
) -> Vec<Peering<'a>> {
    let (port, asn) = (local.calico.port(name), bgp.asn.unwrap_or(local.calico.asn));
    let neighbor = |ipv4: bool| {
        address(local.bgp, ipv4)?;
        Some(Peering {
            address: address(bgp, ipv4)?,
            port,
            asn,
            node: Some((name, bgp)),
            is_node: true,
            peer_type,
            options,
            filters,
        })
    };
    families.into_iter().filter_map(neighbor).collect()
}

/// The nodes that a selector chooses.
fn selected<'a>(
    others: &[OtherNode<'a>],
    selector: &CalicoSelector,
) -> impl Iterator<Item = (&'a str, &'a CalicoNode)> {
    others.iter().filter(|(_, node, _)| selector.matches(&node.labels)).map(|(name, _, bgp)| (*name, *bgp))
}

/// The neighbours that a `BGPPeer` of this node names.
fn remote<'a>(local: &Local<'a>, others: &[OtherNode<'a>], peer: &'a CalicoPeer) -> Vec<Peering<'a>> {
    let (options, filters) = (&peer.options, peer.filters.as_slice());
    let peer_type = if peer.nodes == Nodes::All { PeerType::GlobalPeer } else { PeerType::NodePeer };
    match &peer.remote {
        Remote::Selected(selector) => selected(others, selector)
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
            let port_of_node = others.iter().find(|(.., bgp)| is_peer(bgp)).map(|(name, ..)| local.calico.port(name));
            let is_node = port_of_node.is_some();
            let port = port.or(port_of_node).unwrap_or(DEFAULT_PORT);
            vec![Peering { address: *remote, port, asn, node: None, is_node, peer_type, options, filters }]
        }
    }
}

/// The reverse peerings: nodes whose `BGPPeer` names this node.
fn reverse_peers<'a>(local: &Local<'a>, others: &[OtherNode<'a>], peer: &'a CalicoPeer) -> Vec<Peering<'a>> {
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
    let covered = others.iter().copied().filter(|(name, node, _)| peer.covers(name, &node.labels));
    let of_node = |(name, _, bgp)| {
        of_node(local, (name, bgp), (PeerType::NodePeer, &peer.options, &peer.filters), families.iter().copied())
    };
    covered.flat_map(of_node).collect()
}

// === impl Peering ===

impl Peering<'_> {
    /// Whether the peer is a node of the cluster.
    pub(super) const fn is_node(&self) -> bool {
        self.is_node
    }

    /// The address of the peer and its gateway, if it is reached through one.
    pub(super) fn gateway(&self) -> Option<(IpAddr, IpAddr)> {
        Some((self.address, self.options.gateway?))
    }

    /// The neighbour. `transit` applies before its BGPFilters if it gets this node as the next hop, and `exports` after them.
    pub(super) fn neighbor(&self, local: &Local<'_>, transit: &Arc<[Rule]>, exports: &Arc<[Rule]>) -> Neighbor {
        let peer = self.peer(local);
        let policy = self.policy(local, peer.is_internal(), transit, exports);
        let exports = Exports { networks: AddressFamilies::of(&[self.address]), ..Exports::default() };
        Neighbor::new(Arc::new(peer), self.node.map(|(name, _)| name), self.peer_type, policy, exports)
    }

    fn peer(&self, local: &Local<'_>) -> Peer {
        let options = self.options;
        let mut peer =
            Peer::for_pod_routes(self.address, self.port, options.local_asn.unwrap_or(local.asn()), self.asn);
        if options.from_node_address {
            peer.source_address = address(local.bgp, self.address.is_ipv4());
        }
        peer.connect_retry = Some(if self.is_node { Peer::NODE_CONNECT_RETRY } else { CONNECT_RETRY });

        let keepalive = options.keepalive.unwrap_or(HOLD_TIME / 3);
        peer.timers = Timers { hold: HOLD_TIME.max(keepalive), keepalive };
        peer.password = options.password.clone();
        peer.ebgp_multi_hop = true;
        peer.options.ttl_security_hops = options.ttl_security;
        peer.options.graceful_restart_time = options.restart_time;
        peer.options.add_path_receive = true;
        // Calico has no prefix limit.
        peer.options.maximum_prefixes = Some(u32::MAX);
        peer
    }

    fn policy(&self, local: &Local<'_>, is_internal: bool, transit: &Arc<[Rule]>, exports: &Arc<[Rule]>) -> Policy {
        let keeps_next_hop = self.options.keeps_external_next_hop && !is_internal;
        let next_hop = if keeps_next_hop { NextHopMode::Keep } else { self.options.next_hop };
        let is_transit = next_hop == NextHopMode::Own || (next_hop == NextHopMode::Auto && !is_internal);

        let family = if self.address.is_ipv4() { Family::Ipv4 } else { Family::Ipv6 };
        let mut import = Vec::new();
        let mut export = Vec::new();
        if is_transit && !transit.is_empty() {
            export.push(Arc::clone(transit));
        }
        for filter in self.filters {
            import.push(Arc::clone(filter.import.get(family)));
            export.push(Arc::clone(filter.export.get(family)));
        }
        export.push(Arc::clone(exports));
        let import = if import.is_empty() {
            Import::Everything
        } else {
            import.push([Rule::new([], Action::Accept)].into());
            Import::Filtered(Filter(import))
        };

        // Route reflectors with the same cluster ID are ordinary peers of each other.
        let cluster_id = local.bgp.cluster_id;
        let same_cluster = self.node.is_some_and(|(_, bgp)| bgp.cluster_id == cluster_id);
        Policy {
            import,
            reflector_client: is_internal && cluster_id.is_some() && !same_cluster,
            cluster_id,
            readvertise: true,
            export: Some(Filter(export)),
            next_hop,
            allowed_local_asns: self.options.allowed_local_asns,
            any_first_as: true,
            ..Policy::default()
        }
    }
}

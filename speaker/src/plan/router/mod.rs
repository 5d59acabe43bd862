//! The BGP router of this node as plain data: what `show running-config` would print. The [sources](super::sources) add to it, and
//! [`export`](super::bgp::export) reads from it what each neighbour receives.

mod filters;
mod identity;
mod neighbor;
mod origin;

use std::collections::btree_map::Entry;
use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::sync::Arc;

use ferrolb_bgp::rib::Interfaces;
use ferrolb_config::{BgpAdvertisement, Peer};
use ferrolb_gossip::ImpairmentCause;
use ferrolb_source::{Addresses, ObjectKey};
use ipnet::IpNet;

pub(super) use self::filters::{NO_NODE_ADDRESS, NOT_REQUESTED, WITHHELD};
pub(super) use self::identity::choose_router_id;
pub use self::identity::{Identity, RouterId};
pub(crate) use self::neighbor::AddressFamilies;
use self::neighbor::NeighborKey;
pub(super) use self::neighbor::{Advertisements, Exports, Neighbor};
pub use self::origin::NetworkKind;
pub(super) use self::origin::{Network, Origin, OriginCause, ServiceRoute};
use super::Wait;

/// The identity, the neighbours and the origins of this node.
#[derive(Debug, Default)]
pub(super) struct Router<'a> {
    pub(super) identity: Identity,
    neighbors: BTreeMap<NeighborKey, Neighbor>,
    /// The names of all neighbours.
    names: BTreeSet<String>,
    /// The BGPPeers that this node has no session with.
    pub(super) inactive: Vec<InactivePeer<'a>>,
    /// The sessions and routes that wait for another program on this node.
    pub(super) waits: BTreeSet<Wait>,
    /// The routes that this node originates; sorted by [`finish`](Self::finish).
    pub(super) origins: Vec<Origin<'a>>,
    /// The BGPAdvertisements that neighbours and origins refer to by index.
    pub(super) advertisements: &'a [BgpAdvertisement],
    /// The Services that origins refer to by index.
    pub(super) services: Vec<RoutedService<'a>>,
    /// The ranges whose addresses nodes advertise without a BGPAdvertisement.
    pub(super) service_ranges: ServiceRanges,
    /// Whether this node installs learned routes in its kernel. Otherwise `allowedPrefixes` has no effect.
    pub(super) installs_routes: bool,
    /// The pools, and the connected networks of this node.
    pub(super) local_networks: Vec<IpNet>,
    /// The networks of all pods.
    pub(super) pod_networks: Vec<PodNetwork<'a>>,
    /// The interfaces that lead to next hops, for filters that match on them.
    pub(super) next_hop_interfaces: Interfaces,
}

/// A BGPPeer without a session on this node.
#[derive(Debug, Clone, Copy)]
pub(super) struct InactivePeer<'a> {
    pub(super) peer: &'a Peer,
    pub(super) cause: Inactivity,
}

/// Reason why a BGPPeer has no session on this node.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Inactivity {
    /// This node has no Node object.
    NodeUnknown,
    /// The nodeSelectors of the peer select other nodes.
    OtherNodes,
    /// The BGPPeerOptions of the peer disable it.
    Disabled,
    /// The Secret or the BFDProfile of the peer is missing.
    Incomplete,
    /// The plan is for a node that is down.
    NotAMember,
    /// Another daemon on this node has the session with this address.
    OtherDaemon(IpAddr),
}

/// A Service that BGPAdvertisements advertise from this node.
#[derive(Debug, Clone)]
pub(super) struct RoutedService<'a> {
    pub(super) key: &'a ObjectKey,
    pub(super) addresses: &'a Addresses,
    pub(super) advertisements: Advertisements,
}

/// Progress of a draining node that withdraws a Service, which other nodes advertise too.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum DrainPhase {
    /// Advertised with GRACEFUL_SHUTDOWN, so that routers prefer other nodes (RFC 8326).
    GracefulShutdown,
    /// Withdrawn.
    Withdrawn,
}

/// Ranges of Service addresses that all nodes advertise, as a whole or address by address.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(super) struct ServiceRanges {
    pub(super) networks: Vec<IpNet>,
    /// Whether other nodes advertise them to routers that are no neighbours of this one.
    pub(super) has_other_routers: bool,
    /// Whether BIRD advertises them from this node.
    pub(super) has_bird: bool,
    /// The prefixes that this node leaves to others, with the check that it fails.
    pub(super) withdrawn: BTreeMap<IpNet, ImpairmentCause>,
}

/// A network of pods.
#[derive(Debug, Clone, Copy)]
pub(super) struct PodNetwork<'a> {
    pub(super) network: IpNet,
    /// The node of the pods; `None`: a pool from which nodes get their networks.
    pub(super) node: Option<&'a str>,
}

// === impl Router ===

impl Router<'_> {
    /// The neighbours, in order of address.
    pub(super) fn neighbors(&self) -> impl Iterator<Item = &Neighbor> {
        self.neighbors.values()
    }

    /// Adds a neighbour, or merges it into the one with its address, port and VRF.
    pub(super) fn add_neighbor(&mut self, mut neighbor: Neighbor) {
        let entry = match self.neighbors.entry(NeighborKey::of(&neighbor.peer)) {
            Entry::Occupied(known) => return known.into_mut().merge(neighbor),
            Entry::Vacant(entry) => entry,
        };

        // The limits of a BGPPeer hold while its Secret is missing, too: another resource must not open what it has closed.
        for InactivePeer { peer, cause } in &self.inactive {
            if *cause == Inactivity::Incomplete && NeighborKey::of(peer) == *entry.key() {
                neighbor.limit_by(&peer.options);
            } else if *cause == Inactivity::Disabled && NeighborKey::of(peer) == *entry.key() {
                return;
            }
        }

        // A BGPPeer for another neighbour may be named like an address, such as `192.0.2.1`. No BGPPeer can have a colon in its name.
        if self.names.contains(&neighbor.peer.name) {
            let peer = Arc::make_mut(&mut neighbor.peer);
            peer.name = format!("{}:{}", peer.name, peer.port);
        }
        self.names.insert(neighbor.peer.name.clone());
        entry.insert(neighbor);
    }

    /// Completes the router of node `me` after all sources have added to it.
    pub(super) fn finish(&mut self, me: &str) {
        self.origins.sort_unstable();

        if self.identity.asn.is_none() {
            let asns: BTreeSet<u32> = self.neighbors().map(|neighbor| neighbor.peer.my_asn).collect();
            if asns.len() == 1 {
                self.identity.asn = asns.first().copied();
            }
        }

        self.limit_imports(me);
        self.withhold_pod_networks();
    }
}

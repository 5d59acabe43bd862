//! Update groups: peers that receive the same routes, which are computed once for the group.

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::sync::Arc;

use ferrolb_config::{Config, Peer};
use smallvec::SmallVec;

use super::super::Snapshot;

/// Indices in [`Config::bgp_advertisements`], ascending.
pub(super) type Advertisements = SmallVec<[usize; 4]>;

/// Properties that all peers of an update group share.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct UpdateGroup {
    /// The BGPAdvertisements for these peers.
    pub(super) advertisements: Advertisements,
    /// The address families that the sessions carry.
    pub(super) families: AddressFamilies,
}

/// The peers that this node has sessions with, by update group.
#[derive(Debug)]
pub(super) struct UpdateGroups(pub(super) BTreeMap<UpdateGroup, Vec<Arc<Peer>>>);

/// A set of address families: those of a Service's addresses, or those that a session carries.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct AddressFamilies {
    pub(super) ipv4: bool,
    pub(super) ipv6: bool,
}

// === impl UpdateGroups ===

impl UpdateGroups {
    pub(super) fn new(snapshot: &Snapshot, config: &Config) -> Self {
        let me = snapshot.node(&snapshot.me).filter(|_| snapshot.view.members.contains_key(&snapshot.me));
        let here = |peer: &Peer| me.is_some_and(|me| peer.covers_node(&me.labels)) && peer.is_complete();
        let mut groups: BTreeMap<UpdateGroup, Vec<Arc<Peer>>> = BTreeMap::new();
        for peer in config.peers.values().filter(|peer| here(peer)) {
            let all = config.bgp_advertisements.iter().enumerate();
            let advertisements = all.filter(|(_, ad)| ad.peers.contains(&peer.name)).map(|(index, _)| index).collect();
            let group = UpdateGroup { advertisements, families: AddressFamilies::of_session(peer) };
            groups.entry(group).or_default().push(Arc::clone(peer));
        }
        Self(groups)
    }

    /// The address families in which peers receive a Service with these advertisements.
    pub(super) fn families(&self, advertisements: &Advertisements) -> AddressFamilies {
        let groups = self.0.keys().filter(|group| group.has_any(advertisements));
        groups.fold(AddressFamilies::default(), |all, group| all.union(group.families))
    }

    /// The names of the peers that receive a Service with these advertisements and address families, in order.
    pub(super) fn peers(&self, advertisements: &Advertisements, families: AddressFamilies) -> Arc<[Arc<str>]> {
        let receives = |group: &UpdateGroup| group.families.intersects(families) && group.has_any(advertisements);
        let peers = self.0.iter().filter(|(group, _)| receives(group)).flat_map(|(_, peers)| peers);
        let mut names: Vec<Arc<str>> = peers.map(|peer| Arc::from(peer.name.as_str())).collect();
        names.sort_unstable();
        names.into()
    }
}

// === impl UpdateGroup ===

impl UpdateGroup {
    fn has_any(&self, advertisements: &Advertisements) -> bool {
        advertisements.iter().any(|advertisement| self.advertisements.contains(advertisement))
    }
}

// === impl AddressFamilies ===

impl AddressFamilies {
    pub(super) const ALL: Self = Self { ipv4: true, ipv6: true };

    pub(super) fn of(addresses: &[IpAddr]) -> Self {
        Self { ipv4: addresses.iter().any(IpAddr::is_ipv4), ipv6: addresses.iter().any(IpAddr::is_ipv6) }
    }

    pub(super) fn of_session(peer: &Peer) -> Self {
        Self { ipv4: peer.carries_ipv4(), ipv6: peer.carries_ipv6() }
    }

    pub(super) fn union(self, other: Self) -> Self {
        Self { ipv4: self.ipv4 || other.ipv4, ipv6: self.ipv6 || other.ipv6 }
    }

    pub(super) fn intersection(self, other: Self) -> Self {
        Self { ipv4: self.ipv4 && other.ipv4, ipv6: self.ipv6 && other.ipv6 }
    }

    pub(super) fn intersects(self, other: Self) -> bool {
        self.intersection(other) != Self::default()
    }

    pub(super) fn is_superset(self, other: Self) -> bool {
        self.union(other) == self
    }

    pub(super) fn contains(self, address: IpAddr) -> bool {
        if address.is_ipv4() { self.ipv4 } else { self.ipv6 }
    }
}

//! Learned routes that are passed on (Adj-RIB-Out): by a route reflector (RFC 4456), or to another AS. Own routes are sets, which peers share;
//! these follow changes by prefix, so that one that flaps among 1,000,000 costs no more than among ten.

use std::collections::hash_map::Entry;
use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;

use bytes::BytesMut;
use ferrolb_table::{PrefixSet, Table};
use ipnet::IpNet;

use super::export::OWN_PATH_ID;
use super::transition::pack;
use super::{AdvertisedRoute, PeerId, Session};
use crate::wire::{
    Attributes, Family, Packer, Parameters, PerFamily, RefreshKind, RouteRefresh, Template, encode_end_of_rib,
};

/// Prefixes that are looked at in one pull. With different attributes each they take some 30 KiB.
const PREFIXES: usize = 256;

/// The learned routes that are passed on to each peer with a session.
#[derive(Debug, Default)]
pub(super) struct LearnedOut {
    peers: BTreeMap<PeerId, Peer>,
}

/// The learned routes that are passed on to one peer.
#[derive(Debug)]
struct Peer {
    parameters: Parameters,
    /// Prefixes whose route may be another than the one that the peer has.
    dirty: PrefixSet,
    /// The routes that the peer has been sent.
    sent: Table<Arc<Attributes>>,
    counts: PerFamily<usize>,
    /// Prefixes whose route is sent even if the peer has it: it asked for it.
    again: PrefixSet,
    enhanced_refresh: bool,
    /// Families whose End-of-RIB is due.
    end_of_rib: PerFamily<bool>,
    /// Families whose EoRR (RFC 7313) is due.
    end_of_refresh: PerFamily<bool>,
    updates: u64,
}

// === impl LearnedOut ===

impl LearnedOut {
    /// Begins to pass on the routes of these prefixes to a peer; `end_of_rib`: families whose End-of-RIB follows them.
    pub(super) fn begin(
        &mut self,
        peer: PeerId,
        session: &Session,
        prefixes: impl Iterator<Item = IpNet>,
        end_of_rib: PerFamily<bool>,
    ) {
        let mut state = Peer {
            parameters: session.parameters.clone(),
            dirty: PrefixSet::default(),
            sent: Table::default(),
            counts: PerFamily::default(),
            again: PrefixSet::default(),
            enhanced_refresh: session.enhanced_refresh,
            end_of_rib,
            end_of_refresh: PerFamily::default(),
            updates: 0,
        };
        state.dirty.extend(prefixes);
        self.peers.insert(peer, state);
    }

    /// Whether routes are passed on to a peer, or were in its present session.
    pub(super) fn contains(&self, peer: PeerId) -> bool {
        self.peers.contains_key(&peer)
    }

    pub(super) fn down(&mut self, peer: PeerId) {
        self.peers.remove(&peer);
    }

    /// The peers to which routes are passed on.
    pub(super) fn peers(&self) -> impl Iterator<Item = PeerId> {
        self.peers.keys().copied()
    }

    /// Takes note of prefixes whose route may have changed for all peers.
    pub(super) fn changed(&mut self, prefixes: &[IpNet]) {
        for peer in self.peers.values_mut() {
            peer.dirty.extend(prefixes.iter().copied());
        }
    }

    /// Takes note of prefixes whose route a peer lost, or has from this router itself.
    pub(super) fn replaced(&mut self, peer: PeerId, prefixes: Vec<IpNet>) {
        if let Some(peer) = self.peers.get_mut(&peer) {
            for prefix in &prefixes {
                peer.forget(prefix);
            }
            peer.dirty.extend(prefixes);
        }
    }

    /// Sends a peer all routes of a family again.
    pub(super) fn refresh(&mut self, peer: PeerId, family: Family) {
        if let Some(peer) = self.peers.get_mut(&peer).filter(|peer| *peer.parameters.families.get(family)) {
            let due = if peer.enhanced_refresh { &mut peer.end_of_refresh } else { &mut peer.end_of_rib };
            *due.get_mut(family) = true;
            peer.again.extend(peer.sent.prefixes().filter(|prefix| Family::of(prefix) == family));
            peer.dirty.extend(peer.again.iter());
        }
    }

    /// Whether [`pull`](Self::pull) would write something; `may_end`: the marks of the end may be sent.
    pub(super) fn pending(&self, peer: PeerId, may_end: bool) -> bool {
        let ends = |peer: &Peer| [peer.end_of_rib, peer.end_of_refresh] != [PerFamily::default(); 2];
        let pending = |peer: &Peer| !peer.dirty.is_empty() || (may_end && ends(peer));
        self.peers.get(&peer).is_some_and(pending)
    }

    /// Writes the next changes for a peer, towards the `desired` route of each prefix, and the marks of the end where it `may_end`. Returns
    /// whether there are more.
    pub(super) fn pull(
        &mut self,
        id: PeerId,
        out: &mut BytesMut,
        may_end: bool,
        mut desired: impl FnMut(&IpNet) -> Option<Arc<Attributes>>,
    ) -> bool {
        let Some(peer) = self.peers.get_mut(&id) else { return false };
        let mut withdrawn = PerFamily::<Vec<IpNet>>::default();
        let mut announced = HashMap::<_, (Template, Vec<IpNet>), foldhash::fast::RandomState>::default();
        for prefix in peer.dirty.take(PREFIXES) {
            let (family, again) = (Family::of(&prefix), peer.again.remove(&prefix));
            let attributes = desired(&prefix);
            if !again && attributes.is_some() && peer.sent.get(&prefix) == attributes.as_ref() {
                continue;
            }
            // A route whose attributes do not fit into a message is none, also in place of one that the peer has.
            let together = attributes.and_then(|attributes| match announced.entry((family, Arc::clone(&attributes))) {
                Entry::Occupied(entry) => Some((attributes, entry.into_mut())),
                Entry::Vacant(entry) => {
                    let template = Template::new(&attributes, family, &peer.parameters).ok()?;
                    Some((attributes, entry.insert((template, Vec::new()))))
                }
            });
            if let Some((attributes, (_, prefixes))) = together {
                let new = peer.sent.set(prefix, Some(attributes)).is_none();
                let count = peer.counts.get_mut(family);
                *count = count.saturating_add(usize::from(new));
                prefixes.push(prefix);
            } else if peer.forget(&prefix) {
                withdrawn.get_mut(family).push(prefix);
            }
        }
        for family in Family::ALL {
            let mut rest = withdrawn.get(family).as_slice();
            while !rest.is_empty() {
                let packer = Packer::withdraw(family, &peer.parameters, out);
                let count = pack(packer, peer.path_id(family), rest.iter().copied());
                rest = rest.get(count..).unwrap_or_default();
                peer.updates = peer.updates.saturating_add(1);
            }
        }
        for ((family, _), (template, prefixes)) in announced {
            let mut rest = prefixes.as_slice();
            while !rest.is_empty() {
                let packer = Packer::announce(&template, &peer.parameters, out);
                let count = pack(packer, peer.path_id(family), rest.iter().copied());
                rest = rest.get(count..).unwrap_or_default();
                peer.updates = peer.updates.saturating_add(1);
            }
        }
        if peer.dirty.is_empty() && may_end {
            for family in Family::ALL {
                if std::mem::take(peer.end_of_refresh.get_mut(family)) {
                    RouteRefresh { family: family.afi_safi(), kind: RefreshKind::End }.encode(out);
                }
                if std::mem::take(peer.end_of_rib.get_mut(family)) {
                    encode_end_of_rib(family, out);
                }
            }
        }
        self.pending(id, may_end)
    }

    /// Numbers of routes that the peer has been sent, and of UPDATE messages.
    pub(super) fn sent(&self, peer: PeerId) -> (PerFamily<usize>, u64) {
        let Some(peer) = self.peers.get(&peer) else { return <_>::default() };
        (peer.counts, peer.updates)
    }

    /// The routes that a peer has been sent, by prefix.
    pub(super) fn advertised(&self, peer: PeerId) -> impl Iterator<Item = AdvertisedRoute> {
        self.peers.get(&peer).into_iter().flat_map(|peer| {
            peer.sent.iter().map(|(prefix, attributes)| AdvertisedRoute {
                prefix,
                path_id: peer.path_id(Family::of(&prefix)),
                attributes: Arc::clone(attributes),
            })
        })
    }
}

// === impl Peer ===

impl Peer {
    /// Takes note that the peer has no route to a prefix any more; `false`: it had none.
    fn forget(&mut self, prefix: &IpNet) -> bool {
        let had = self.sent.set(*prefix, None).is_some();
        let count = self.counts.get_mut(Family::of(prefix));
        *count = count.saturating_sub(usize::from(had));
        had
    }

    /// Path identifier of what is sent: each prefix has one path.
    fn path_id(&self, family: Family) -> u32 {
        if self.parameters.add_path.get(family).send { OWN_PATH_ID } else { 0 }
    }
}

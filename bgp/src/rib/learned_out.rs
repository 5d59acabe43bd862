//! Adj-RIB-Out of learned routes, which are re-advertised by a route reflector (RFC 4456) or to another AS. Local routes are sets that
//! peers share. Learned routes are tracked by prefix instead, so that a flap among 1,000,000 routes costs no more than among ten.

use std::collections::hash_map::Entry;
use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;

use bytes::BytesMut;
use ferrolb_table::{PrefixSet, Table};
use ipnet::IpNet;

use super::export::PATH_ID;
use super::transition::pack;
use super::{AdvertisedRoute, PeerId, Session};
use crate::wire::{
    Attributes, Family, Packer, Parameters, PerFamily, RefreshKind, RouteRefresh, Template, encode_end_of_rib,
};

/// Number of prefixes that one pull processes. With different attributes each they take some 30 KiB.
const PREFIXES_PER_PULL: usize = 256;

/// The learned routes that are re-advertised to each peer with a session.
#[derive(Debug, Default)]
pub(super) struct LearnedRibsOut {
    peers: BTreeMap<PeerId, LearnedRibOut>,
}

/// The learned routes that are re-advertised to one peer.
#[derive(Debug)]
struct LearnedRibOut {
    parameters: Parameters,
    /// Prefixes whose route may differ from the advertised one.
    dirty: PrefixSet,
    /// The routes that were advertised to the peer.
    sent: Table<Arc<Attributes>>,
    counts: PerFamily<usize>,
    /// Prefixes whose route is sent even if the peer has it, for a route refresh.
    resend: PrefixSet,
    enhanced_refresh: bool,
    /// Families whose End-of-RIB is due.
    end_of_rib: PerFamily<bool>,
    /// Families whose EoRR (RFC 7313) is due.
    end_of_refresh: PerFamily<bool>,
}

// === impl LearnedRibsOut ===

impl LearnedRibsOut {
    /// Begins to re-advertise the routes of these prefixes to a peer; `end_of_rib`: families whose End-of-RIB follows them.
    pub(super) fn begin(
        &mut self,
        peer: PeerId,
        session: &Session,
        prefixes: impl Iterator<Item = IpNet>,
        end_of_rib: PerFamily<bool>,
    ) {
        let mut state = LearnedRibOut {
            parameters: session.parameters.clone(),
            dirty: PrefixSet::default(),
            sent: Table::default(),
            counts: PerFamily::default(),
            resend: PrefixSet::default(),
            enhanced_refresh: session.enhanced_refresh,
            end_of_rib,
            end_of_refresh: PerFamily::default(),
        };
        state.dirty.extend(prefixes);
        self.peers.insert(peer, state);
    }

    /// Whether routes are re-advertised to a peer, or were in its current session.
    pub(super) fn contains(&self, peer: PeerId) -> bool {
        self.peers.contains_key(&peer)
    }

    pub(super) fn down(&mut self, peer: PeerId) {
        self.peers.remove(&peer);
    }

    /// The peers to which routes are re-advertised.
    pub(super) fn peers(&self) -> impl Iterator<Item = PeerId> {
        self.peers.keys().copied()
    }

    /// Marks prefixes as dirty for all peers.
    pub(super) fn changed(&mut self, prefixes: &[IpNet]) {
        for peer in self.peers.values_mut() {
            peer.dirty.extend(prefixes.iter().copied());
        }
    }

    /// Marks prefixes whose local route was advertised or withdrawn: either way the peer no longer has the learned route.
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
            peer.resend.extend(peer.sent.prefixes().filter(|prefix| Family::of(prefix) == family));
            peer.dirty.extend(peer.resend.iter());
        }
    }

    /// Whether [`pull`](Self::pull) would write something; `may_end`: End-of-RIB and EoRR may be sent.
    pub(super) fn pending(&self, peer: PeerId, may_end: bool) -> bool {
        let ends = |peer: &LearnedRibOut| [peer.end_of_rib, peer.end_of_refresh] != [PerFamily::default(); 2];
        let pending = |peer: &LearnedRibOut| !peer.dirty.is_empty() || (may_end && ends(peer));
        self.peers.get(&peer).is_some_and(pending)
    }

    /// Writes the next changes for a peer, towards the `desired` route of each prefix, and End-of-RIB or EoRR if `may_end`. Adds the UPDATE
    /// messages to `updates`. Returns whether there are more.
    pub(super) fn pull(
        &mut self,
        id: PeerId,
        out: &mut BytesMut,
        updates: &mut u64,
        may_end: bool,
        mut desired: impl FnMut(&IpNet) -> Option<Arc<Attributes>>,
    ) -> bool {
        let Some(peer) = self.peers.get_mut(&id) else { return false };
        let mut withdrawn = PerFamily::<Vec<IpNet>>::default();
        let mut announced = HashMap::<_, (Template, Vec<IpNet>), foldhash::fast::RandomState>::default();
        for prefix in peer.dirty.take(PREFIXES_PER_PULL) {
            let (family, resend) = (Family::of(&prefix), peer.resend.remove(&prefix));
            let attributes = desired(&prefix);
            if !resend && attributes.is_some() && peer.sent.get(&prefix) == attributes.as_ref() {
                continue;
            }
            // A route whose attributes do not fit into a message counts as absent, so an advertised one is withdrawn.
            let batch = attributes.and_then(|attributes| match announced.entry((family, Arc::clone(&attributes))) {
                Entry::Occupied(entry) => Some((attributes, entry.into_mut())),
                Entry::Vacant(entry) => {
                    let template = Template::new(&attributes, family, &peer.parameters).ok()?;
                    Some((attributes, entry.insert((template, Vec::new()))))
                }
            });
            if let Some((attributes, (_, prefixes))) = batch {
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
                *updates = updates.saturating_add(1);
            }
        }
        for ((family, _), (template, prefixes)) in announced {
            let mut rest = prefixes.as_slice();
            while !rest.is_empty() {
                let packer = Packer::announce(&template, &peer.parameters, out);
                let count = pack(packer, peer.path_id(family), rest.iter().copied());
                rest = rest.get(count..).unwrap_or_default();
                *updates = updates.saturating_add(1);
            }
        }
        if peer.dirty.is_empty() && may_end {
            for family in Family::ALL {
                if std::mem::take(peer.end_of_refresh.get_mut(family)) {
                    RouteRefresh { family: family.afi_safi(), kind: RefreshKind::End }.encode(out);
                }
                if std::mem::take(peer.end_of_rib.get_mut(family)) {
                    encode_end_of_rib(family, out);
                    *updates = updates.saturating_add(1);
                }
            }
        }
        self.pending(id, may_end)
    }

    /// Numbers of advertised routes.
    pub(super) fn sent(&self, peer: PeerId) -> PerFamily<usize> {
        self.peers.get(&peer).map_or_default(|peer| peer.counts)
    }

    /// The routes that were advertised to a peer, by prefix.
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

// === impl LearnedRibOut ===

impl LearnedRibOut {
    /// Removes a prefix from the advertised routes. Returns whether it was advertised.
    fn forget(&mut self, prefix: &IpNet) -> bool {
        let had = self.sent.set(*prefix, None).is_some();
        let count = self.counts.get_mut(Family::of(prefix));
        *count = count.saturating_sub(usize::from(had));
        had
    }

    /// Path identifier of advertised routes: each prefix has one path.
    fn path_id(&self, family: Family) -> u32 {
        if self.parameters.add_path.get(family).send { PATH_ID } else { 0 }
    }
}

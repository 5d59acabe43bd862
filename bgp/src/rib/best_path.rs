//! The best of several paths to a prefix (RFC 4271 section 9.1.2, with RFC 4456 section 9 and RFC 9494 section 4.3).
//!
//! Each step eliminates paths until one is left. Pairwise comparison would not work: MULTI_EXIT_DISC makes it intransitive, and the best
//! path must not depend on the order of arrival.

use std::cmp::Reverse;
use std::net::{IpAddr, Ipv4Addr};
use std::sync::Arc;

use super::{PeerId, Route, Session};
use crate::wire::{Attributes, Community};

/// The best path to a prefix.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub struct BestPath {
    /// The peer that advertises the path.
    pub peer: PeerId,
    /// Path identifier, 0 without ADD-PATH.
    pub path_id: u32,
    /// The attributes as they are in the peer's Adj-RIB-In.
    pub attributes: Arc<Attributes>,
    /// Equal-cost paths that carry traffic as well. Their own `multipath` is empty.
    pub multipath: Box<[Self]>,
}

/// A path that takes part in the selection.
#[derive(Debug, Clone, Copy)]
pub(super) struct CandidatePath<'a> {
    pub(super) peer: PeerId,
    pub(super) path_id: u32,
    pub(super) attributes: &'a Arc<Attributes>,
    pub(super) session: &'a Session,
    /// Whether the kernel has a route to the next hop.
    pub(super) resolvable: bool,
    /// Whether the peer has a [`PeerFailure`](super::PeerFailure).
    pub(super) failed: bool,
    /// Whether the session is [drained](super::Policy::graceful_shutdown).
    pub(super) drained: bool,
}

/// A step of the selection: its name, and a function that keeps the paths that are best by it.
type Step = (&'static str, fn(&mut Vec<CandidatePath<'_>>));

/// The steps up to e) of RFC 4271 section 9.1.2.2. Step e), the interior cost, is skipped: this speaker has no interior routing.
const PREFERENCES: [Step; 9] = [
    // Deviation: section 9.1.2 excludes unresolvable routes. Here they are the last choice, as in BIRD (`bgp_rte_better`), so that a route
    // reflector that briefly loses its address withdraws nothing from its clients.
    ("unresolvable next hop", |paths| keep_lowest(paths, |path| !path.resolvable)),
    // Deviation: RFC 4724 section 4.2 ranks stale paths like others, and RFC 5882 section 4.3.2 keeps them after a BFD failure without
    // the C bit, which leaves a dead router in use for its restart time. BIRD (`bgp_bfd_notify`) and FRR (`bgpd/bgp_bfd.c`) by default
    // treat every BFD failure as one of the path. The last choice is right both for a dead router and for one that restarts.
    ("failed peer", |paths| keep_lowest(paths, |path| path.failed)),
    // RFC 9494 section 4.3.
    ("LLGR_STALE", |paths| keep_lowest(paths, |path| path.attributes.communities.contains(&Community::LLGR_STALE))),
    // RFC 8326 section 4.2: the side that drains a session gives its routes the lowest preference too.
    ("drained peer", |paths| keep_lowest(paths, |path| path.drained)),
    // Section 9.1.1: the degree of preference.
    ("LOCAL_PREF", |paths| keep_lowest(paths, |path| Reverse(path.attributes.local_pref.unwrap_or(Route::LOCAL_PREF)))),
    ("AS_PATH length", |paths| keep_lowest(paths, |path| path.attributes.as_path.hops())),
    ("ORIGIN", |paths| keep_lowest(paths, |path| path.attributes.origin)),
    ("MED", keep_lowest_med),
    ("eBGP over iBGP", |paths| keep_lowest(paths, |path| !path.session.parameters.external)),
];

/// The best path, and the others that are as good by all [`PREFERENCES`] (multipath).
pub(super) fn select(mut candidates: Vec<CandidatePath<'_>>) -> Option<(CandidatePath<'_>, Vec<CandidatePath<'_>>)> {
    for (_, step) in PREFERENCES {
        step(&mut candidates);
    }
    let mut multipath = if candidates.len() > 1 { candidates.clone() } else { Vec::new() };
    keep_lowest(&mut candidates, CandidatePath::router_id);
    // RFC 4456 section 9: between f) and g).
    keep_lowest(&mut candidates, |path| path.attributes.cluster_list.len());
    keep_lowest(&mut candidates, CandidatePath::address);
    // Several paths of one peer (RFC 7911), which the RFC leaves open.
    keep_lowest(&mut candidates, |path| (path.path_id, path.peer));
    let best = candidates.first().copied()?;
    multipath.retain(|path| (path.peer, path.path_id) != (best.peer, best.path_id));
    Some((best, multipath))
}

/// Name of the step that eliminates a candidate; `None`: it is the best path or a multipath.
pub(super) fn lost_by(mut candidates: Vec<CandidatePath<'_>>, peer: PeerId, path_id: u32) -> Option<&'static str> {
    PREFERENCES.into_iter().find_map(|(name, step)| {
        step(&mut candidates);
        candidates.iter().all(|path| (path.peer, path.path_id) != (peer, path_id)).then_some(name)
    })
}

fn keep_lowest<'a, K: Ord>(candidates: &mut Vec<CandidatePath<'a>>, key: impl Fn(&CandidatePath<'a>) -> K) {
    if candidates.len() > 1
        && let Some(lowest) = candidates.iter().map(&key).min()
    {
        candidates.retain(|candidate| key(candidate) == lowest);
    }
}

/// Step c): only paths through the same neighbouring AS are compared; a path without MED has 0.
fn keep_lowest_med(candidates: &mut Vec<CandidatePath<'_>>) {
    if candidates.len() < 2 {
        return;
    }
    let known = candidates.iter().map(|path| (path.neighbor_as(), path.med())).collect::<Vec<_>>();
    candidates.retain(|path| !known.iter().any(|(neighbor, med)| *neighbor == path.neighbor_as() && *med < path.med()));
}

// === impl CandidatePath ===

impl CandidatePath<'_> {
    /// The AS that the path was learned from: the first of AS_PATH; `None` for a path that originates in this router's AS.
    fn neighbor_as(&self) -> Option<u32> {
        self.attributes.as_path.first()
    }

    fn med(&self) -> u32 {
        self.attributes.med.unwrap_or_default()
    }

    /// RFC 4456 section 9: ORIGINATOR_ID replaces the BGP Identifier.
    fn router_id(&self) -> Ipv4Addr {
        self.attributes.originator_id.unwrap_or(self.session.peer_router_id)
    }

    fn address(&self) -> IpAddr {
        self.session.peer_address
    }
}

impl From<CandidatePath<'_>> for BestPath {
    fn from(path: CandidatePath<'_>) -> Self {
        let CandidatePath { peer, path_id, attributes, .. } = path;
        Self { peer, path_id, attributes: Arc::clone(attributes), multipath: Box::default() }
    }
}

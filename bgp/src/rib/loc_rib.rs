//! Loc-RIB: the best path to each prefix among the routes of all peers (RFC 4271 section 3.2).

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;

use ferrolb_table::{PrefixSet, Table};
use ipnet::IpNet;

use super::PeerId;
use super::adj_in::AdjRibIn;
use super::best_path::{self, BestPath, CandidatePath};
use super::peer;

/// Loc-RIB: the best path of each prefix.
#[derive(Debug, Default)]
pub(super) struct LocRib {
    paths: Table<BestPath>,
    /// Prefixes whose best path the kernel may not have yet.
    pub(super) changed: PrefixSet,
    /// Next hops to which the kernel has no route.
    pub(super) unresolvable: BTreeSet<IpAddr>,
}

// === impl LocRib ===

impl LocRib {
    pub(super) fn get(&self, prefix: &IpNet) -> Option<&BestPath> {
        self.paths.get(prefix)
    }

    /// The accepted paths to a prefix.
    pub(super) fn candidates<'a>(
        &self,
        prefix: &IpNet,
        adj_in: &'a BTreeMap<PeerId, AdjRibIn>,
    ) -> Vec<CandidatePath<'a>> {
        let mut candidates = Vec::new();
        for (peer, adj_in) in adj_in {
            let Some(session) = adj_in.session.as_deref() else { continue };
            let accepted = adj_in.paths_to(prefix).iter().filter(|path| path.rejected.is_none());
            candidates.extend(accepted.map(|path| CandidatePath {
                peer: *peer,
                path_id: path.id,
                attributes: &path.attributes,
                session,
                resolvable: !self.unresolvable.contains(&peer::next_hop(&path.attributes, Some(session)).0),
                failed: adj_in.failure.is_some(),
                drained: adj_in.policy.graceful_shutdown,
            }));
        }
        candidates
    }

    /// Selects the best path again for prefixes with a changed path. Returns the prefixes whose best path changed.
    pub(super) fn select(&mut self, mut prefixes: Vec<IpNet>, adj_in: &BTreeMap<PeerId, AdjRibIn>) -> Vec<IpNet> {
        prefixes.retain(|prefix| {
            let candidates = self.candidates(prefix, adj_in);
            let best = best_path::select(candidates).map(|(best, multipath)| BestPath {
                multipath: multipath.into_iter().map(BestPath::from).collect(),
                ..BestPath::from(best)
            });
            let changes = self.paths.get(prefix) != best.as_ref();
            if changes {
                self.paths.set(*prefix, best);
                self.changed.insert(*prefix);
            }
            changes
        });
        prefixes
    }

    /// All prefixes with a best path.
    pub(super) fn prefixes(&self) -> impl Iterator<Item = IpNet> {
        self.paths.prefixes()
    }

    /// Marks all prefixes as changed.
    pub(super) fn mark_all_changed(&mut self) {
        self.changed.extend(self.paths.prefixes());
    }
}

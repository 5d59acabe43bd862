//! Succession: the order in which nodes may claim an address.

use std::borrow::Cow;
use std::collections::BTreeMap;
use std::net::IpAddr;
use std::sync::Arc;

use ferrolb_gossip::{NodeName, ranks};

use super::eligibility::{EligibleNodes, Priority};

/// A node may own this many times the mean number of addresses, in percent, before others are preferred.
const LOAD_BOUND_PERCENT: usize = 110;

/// Number of successors that are listed for an address. The others follow when these do not claim in time.
const LISTED: usize = 8;

/// Number of best ranked nodes that are kept for each address. One of them almost always owns less than its share.
const KEPT: usize = 16;

/// The best ranked nodes of addresses, kept from one plan to the next: with 1,000 nodes, ranking costs more than all the rest.
#[derive(Debug, Default)]
pub struct Ranks(BTreeMap<IpAddr, Ranking>);

/// The best ranked of some nodes for one address.
#[derive(Debug)]
struct Ranking {
    nodes: Arc<[NodeName]>,
    /// The first [`KEPT`] of the nodes by rank.
    best: Vec<NodeName>,
    /// Whether the last plan needed the ranking.
    used: bool,
}

/// The nodes that may claim an address.
#[derive(Debug)]
pub(super) struct Candidates {
    /// All of them, in order of name.
    pub(super) all: Arc<[NodeName]>,
    /// The nodes of each priority, in order of name; never empty.
    by_priority: BTreeMap<Priority, Arc<[NodeName]>>,
}

/// The nodes during an election, with the number of addresses that each owns so far.
#[derive(Debug)]
pub(super) struct Succession<'a> {
    ranks: &'a mut Ranks,
    /// Number of all addresses.
    addresses: usize,
    load: BTreeMap<NodeName, usize>,
    /// Candidates by the location of the eligible nodes, which most addresses share, with and without draining nodes.
    candidates: BTreeMap<(usize, bool), Arc<Candidates>>,
}

// === impl Ranks ===

impl Ranks {
    /// The first [`KEPT`] of `nodes` by their rank for an address.
    fn best(&mut self, vip: IpAddr, nodes: &Arc<[NodeName]>) -> Cow<'_, [NodeName]> {
        // Few nodes are ranked quickly, and thousands of rankings take megabytes.
        if nodes.len() <= KEPT {
            return ranked(vip, nodes, KEPT).into();
        }
        let new = || Ranking { nodes: Arc::clone(nodes), best: ranked(vip, nodes, KEPT), used: true };
        let ranking = self.0.entry(vip).or_insert_with(new);
        if ranking.nodes != *nodes {
            *ranking = new();
        }
        ranking.used = true;
        Cow::Borrowed(&ranking.best)
    }
}

/// The first `most` of `nodes` by their rank for an address.
fn ranked(vip: IpAddr, nodes: &[NodeName], most: usize) -> Vec<NodeName> {
    let rank = ranks(vip);
    let mut ranked: Vec<([u8; 32], &NodeName)> = nodes.iter().map(|node| (rank(node), node)).collect();
    if most < ranked.len() {
        ranked.select_nth_unstable(most);
        ranked.truncate(most);
    }
    ranked.sort_unstable();
    ranked.into_iter().map(|(_, node)| node.clone()).collect()
}

// === impl Candidates ===

impl Candidates {
    fn new(eligible: &EligibleNodes, draining: bool) -> Self {
        let mut by_priority: BTreeMap<Priority, Vec<NodeName>> = BTreeMap::new();
        for (node, priority) in eligible.iter().filter(|(_, priority)| draining || !priority.draining) {
            by_priority.entry(*priority).or_default().push(node.clone());
        }
        let mut all: Vec<NodeName> = by_priority.values().flatten().cloned().collect();
        all.sort_unstable();
        let by_priority = by_priority.into_iter().map(|(priority, nodes)| (priority, nodes.into())).collect();
        Self { all: all.into(), by_priority }
    }

    /// The best priority.
    pub(super) fn best(&self) -> Option<Priority> {
        self.by_priority.keys().next().copied()
    }

    /// The nodes of a priority.
    pub(super) fn of(&self, priority: Priority) -> &[NodeName] {
        self.by_priority.get(&priority).map_or(&[], |nodes| nodes)
    }
}

// === impl Succession ===

impl<'a> Succession<'a> {
    pub(super) const fn new(ranks: &'a mut Ranks, addresses: usize) -> Self {
        Self { ranks, addresses, load: BTreeMap::new(), candidates: BTreeMap::new() }
    }

    /// The candidates among the eligible nodes of an address; `draining`: with the draining ones.
    pub(super) fn candidates(&mut self, eligible: &Arc<EligibleNodes>, draining: bool) -> Arc<Candidates> {
        let new = || Arc::new(Candidates::new(eligible, draining));
        Arc::clone(self.candidates.entry((Arc::as_ptr(eligible).addr(), draining)).or_insert_with(new))
    }

    /// Number of addresses that a node owns.
    pub(super) fn load(&self, node: &NodeName) -> usize {
        self.load.get(node).copied().unwrap_or(0)
    }

    /// Adds an address to those of a node.
    pub(super) fn add(&mut self, node: &NodeName) {
        match self.load.get_mut(node) {
            Some(load) => *load += 1,
            None => drop(self.load.insert(node.clone(), 1)),
        }
    }

    /// Takes an address from those of a node.
    pub(super) fn remove(&mut self, node: &NodeName) {
        if let Some(load) = self.load.get_mut(node) {
            *load = load.saturating_sub(1);
        }
    }

    /// Number of addresses that each of `nodes` nodes owns if all own the same, rounded up.
    pub(super) fn share(&self, nodes: usize) -> usize {
        self.addresses.div_ceil(nodes.max(1))
    }

    /// Number of addresses that each of `nodes` nodes may own before the others are preferred.
    pub(super) fn bound(&self, nodes: usize) -> usize {
        (self.addresses * LOAD_BOUND_PERCENT).div_ceil(nodes.max(1) * 100)
    }

    /// The best ranked candidate of the best priority.
    pub(super) fn best(&mut self, vip: IpAddr, candidates: &Candidates) -> Option<NodeName> {
        self.ranks.best(vip, candidates.by_priority.values().next()?).first().cloned()
    }

    /// The candidates for an address, best first: by priority; then those that own less than `bound` addresses by rank, and the
    /// others by the number that they own. The first `skipped` come last. Of many candidates only the first ones are listed.
    pub(super) fn successors(
        &mut self,
        vip: IpAddr,
        candidates: &Candidates,
        bound: usize,
        skipped: usize,
    ) -> Vec<NodeName> {
        let count = candidates.all.len();
        let skipped = skipped.checked_rem(count).unwrap_or(0);
        let Self { ranks, load, .. } = self;
        let load = |node: &NodeName| load.get(node).copied().unwrap_or(0);
        let by_load = |ranked: &[NodeName]| -> (Vec<NodeName>, Vec<NodeName>) {
            ranked.iter().cloned().partition(|node| load(node) < bound)
        };
        let mut successors = Vec::new();
        for nodes in candidates.by_priority.values() {
            if count > LISTED && successors.len() > skipped {
                break;
            }
            let best = ranks.best(vip, nodes);
            let (mut below, mut others) = by_load(&best);
            if best.len() < nodes.len() {
                if successors.len() + below.len() > skipped {
                    others.clear();
                } else {
                    (below, others) = by_load(&ranked(vip, nodes, nodes.len()));
                }
            }
            others.sort_by_key(load);
            successors.append(&mut below);
            successors.append(&mut others);
        }
        successors.rotate_left(skipped);
        successors.truncate(LISTED);
        successors
    }
}

impl Drop for Succession<'_> {
    /// Forgets the ranks that the election did not need.
    fn drop(&mut self) {
        self.ranks.0.retain(|_, ranking| std::mem::take(&mut ranking.used));
    }
}

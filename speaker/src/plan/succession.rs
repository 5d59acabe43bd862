//! Succession: the order in which nodes may claim an address.

use std::borrow::Cow;
use std::collections::BTreeMap;
use std::net::IpAddr;
use std::sync::Arc;

use ferrolb_gossip::{NodeName, ranks};

use super::eligibility::EligibleNodes;
use super::priority::Priority;

/// A node may own this many times the mean number of addresses, in percent, before others are preferred.
const LOAD_BOUND_PERCENT: usize = 110;

/// Number of successors that are listed for an address. The others follow when these do not claim in time.
const MAX_SUCCESSORS: usize = 8;

/// Number of best ranked nodes that are cached for each address. One of them almost always owns less than its share.
const CACHED_NODES: usize = 16;

/// The best ranked nodes of each address, cached between plans: with 1,000 nodes, ranking costs more than the rest of a plan.
#[derive(Debug, Default)]
pub struct Ranks(BTreeMap<IpAddr, Ranking>);

/// The ranking of a set of nodes for one address.
#[derive(Debug)]
struct Ranking {
    nodes: Arc<[NodeName]>,
    /// The first [`CACHED_NODES`] of the nodes by rank.
    best: Vec<NodeName>,
    /// Whether the last plan needed the ranking.
    used: bool,
}

/// The nodes that may claim an address.
#[derive(Debug)]
pub(super) struct Candidates {
    /// All candidates, sorted by name.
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
    /// Cache of candidates, keyed by the pointer to the eligible nodes (which most addresses share) and by the priority to beat.
    candidates: BTreeMap<(usize, Option<Priority>), Arc<Candidates>>,
}

// === impl Ranks ===

impl Ranks {
    /// The first [`CACHED_NODES`] of `nodes` by their rank for an address.
    fn best(&mut self, vip: IpAddr, nodes: &Arc<[NodeName]>) -> Cow<'_, [NodeName]> {
        // Few nodes are ranked quickly, and thousands of rankings take megabytes.
        if nodes.len() <= CACHED_NODES {
            return ranked(vip, nodes, CACHED_NODES).into();
        }
        let new = || Ranking { nodes: Arc::clone(nodes), best: ranked(vip, nodes, CACHED_NODES), used: true };
        let ranking = self.0.entry(vip).or_insert_with(new);
        if ranking.nodes != *nodes {
            *ranking = new();
        }
        ranking.used = true;
        Cow::Borrowed(&ranking.best)
    }
}

/// The first `limit` of `nodes` by their rank for an address.
fn ranked(vip: IpAddr, nodes: &[NodeName], limit: usize) -> Vec<NodeName> {
    let rank = ranks(vip);
    let mut ranked: Vec<([u8; 32], &NodeName)> = nodes.iter().map(|node| (rank(node), node)).collect();
    if limit < ranked.len() {
        ranked.select_nth_unstable(limit);
        ranked.truncate(limit);
    }
    ranked.sort_unstable();
    // Not `into_iter`: the result would reuse the allocation, which has room for all nodes, and it is cached for each address.
    ranked.iter().map(|(_, node)| (*node).clone()).collect()
}

// === impl Candidates ===

impl Candidates {
    fn new(eligible: &EligibleNodes, to_beat: Option<Priority>) -> Self {
        let mut by_priority: BTreeMap<Priority, Vec<NodeName>> = BTreeMap::new();
        for (node, priority) in
            eligible.iter().filter(|(_, priority)| to_beat.is_none_or(|owner| owner.is_replaced_by(**priority)))
        {
            by_priority.entry(priority.ranking()).or_default().push(node.clone());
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
        self.by_priority.get(&priority.ranking()).map_or(&[], |nodes| nodes)
    }
}

// === impl Succession ===

impl<'a> Succession<'a> {
    pub(super) const fn new(ranks: &'a mut Ranks, addresses: usize) -> Self {
        Self { ranks, addresses, load: BTreeMap::new(), candidates: BTreeMap::new() }
    }

    /// The candidates among the eligible nodes of an address; `to_beat`: only those to which an owner of this priority yields.
    pub(super) fn candidates(&mut self, eligible: &Arc<EligibleNodes>, to_beat: Option<Priority>) -> Arc<Candidates> {
        let new = || Arc::new(Candidates::new(eligible, to_beat));
        Arc::clone(self.candidates.entry((Arc::as_ptr(eligible).addr(), to_beat)).or_insert_with(new))
    }

    /// Number of addresses that a node owns.
    pub(super) fn load(&self, node: &NodeName) -> usize {
        self.load.get(node).copied().unwrap_or(0)
    }

    /// Increments the load of a node.
    pub(super) fn add(&mut self, node: &NodeName) {
        match self.load.get_mut(node) {
            Some(load) => *load += 1,
            None => drop(self.load.insert(node.clone(), 1)),
        }
    }

    /// Decrements the load of a node.
    pub(super) fn remove(&mut self, node: &NodeName) {
        if let Some(load) = self.load.get_mut(node) {
            *load = load.saturating_sub(1);
        }
    }

    /// The number of addresses per node in an even distribution over `nodes` nodes, rounded up.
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
            if count > MAX_SUCCESSORS && successors.len() > skipped {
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
        successors.truncate(MAX_SUCCESSORS);
        // The plan keeps the list, which may have had room for all nodes.
        successors.shrink_to_fit();
        successors
    }
}

impl Drop for Succession<'_> {
    /// Evicts the rankings that the election did not use.
    fn drop(&mut self) {
        self.ranks.0.retain(|_, ranking| std::mem::take(&mut ranking.used));
    }
}

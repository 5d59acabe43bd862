//! The facts of all nodes, and the fragments in which they travel.
//!
//! Nodes store and forward facts as bytes, so facts of a later version pass through nodes of an earlier one unchanged.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Instant;

use serde::{Deserialize, Serialize};

use crate::crypto;
use crate::facts::Facts;
use crate::identity::{Identity, NodeName};
use crate::view::LostMember;

/// Bytes of facts in one fragment: with the longest name it fits a datagram.
const FRAGMENT_LEN: usize = 800;

/// Maximum number of fragments of one node's facts.
const MAX_FRAGMENTS: u8 = 5;

/// Maximum size of one node's facts in bytes.
#[cfg(test)]
pub(crate) const MAX_LEN: usize = FRAGMENT_LEN * MAX_FRAGMENTS as usize;

/// Maximum number of nodes whose facts are stored; more than a cluster has. Facts of further nodes are ignored.
pub(crate) const CAPACITY: usize = 4_096;

/// Maximum number of lost nodes whose facts are kept; the one that was lost first is evicted.
const MAX_LOST: usize = 256;

/// Fragment of a node's encoded facts. The order of the fields is the wire format.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct FactsFragment {
    /// The node that published the facts.
    pub(crate) node: NodeName,
    /// Boot stamp of the node when it published the facts.
    pub(crate) boot: u64,
    /// Number that rises with each change since that boot.
    pub(crate) number: u64,
    /// Index of this fragment, from 0.
    pub(crate) index: u8,
    /// Number of fragments, at least 1.
    pub(crate) count: u8,
    /// Encoded facts.
    pub(crate) bytes: Vec<u8>,
}

/// The facts of all nodes, as far as they are known.
#[derive(Debug, Default)]
pub(crate) struct FactsTable {
    nodes: BTreeMap<NodeName, Entry>,
    lost: BTreeMap<NodeName, LostNode>,
}

/// A lost node: one that was declared down, and has neither come back nor left since.
#[derive(Debug)]
struct LostNode {
    since: Instant,
    member: LostMember,
    /// The node's last facts, encoded.
    fragments: Vec<FactsFragment>,
}

/// Result of inserting a fragment.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Insertion {
    /// The fragment is known, outdated or invalid, or the table is full.
    Ignored,
    /// The fragment is new; others are still missing.
    Incomplete,
    /// The fragment completed new facts.
    Complete,
}

/// Facts of one node.
#[derive(Debug, Default)]
struct Entry {
    /// Fragments of the latest complete facts, in order. Empty when there are none.
    fragments: Vec<FactsFragment>,
    facts: Arc<Facts>,
    hash: u64,
    /// Fragments of newer facts that are not complete, all of one version.
    incoming: Vec<FactsFragment>,
}

// === impl FactsFragment ===

impl FactsFragment {
    /// Splits a node's facts into fragments; none when the facts are too long.
    pub(crate) fn split(node: &NodeName, boot: u64, number: u64, facts: &Facts) -> Vec<Self> {
        let bytes = facts.encode();
        let chunks: Vec<&[u8]> = if bytes.is_empty() { vec![&bytes] } else { bytes.chunks(FRAGMENT_LEN).collect() };
        let Some(count) = u8::try_from(chunks.len()).ok().filter(|count| *count <= MAX_FRAGMENTS) else {
            return Vec::new();
        };
        let fragment = |(index, bytes): (u8, &&[u8])| {
            let (node, bytes) = (node.clone(), bytes.to_vec());
            Self { node, boot, number, index, count, bytes }
        };
        (0..count).zip(&chunks).map(fragment).collect()
    }

    const fn version(&self) -> (u64, u64) {
        (self.boot, self.number)
    }

    const fn is_valid(&self) -> bool {
        self.count <= MAX_FRAGMENTS && self.index < self.count && self.bytes.len() <= FRAGMENT_LEN
    }
}

// === impl FactsTable ===

impl FactsTable {
    /// Inserts a fragment. `is_alive` returns whether a node is alive with a boot stamp; facts of such a boot replace
    /// all others.
    pub(crate) fn insert(&mut self, fragment: FactsFragment, is_alive: impl Fn(&NodeName, u64) -> bool) -> Insertion {
        let full = self.nodes.len() >= CAPACITY && !self.nodes.contains_key(&fragment.node);
        if full || !fragment.is_valid() {
            return Insertion::Ignored;
        }
        let node = fragment.node.clone();
        let precedence = |fragment: &FactsFragment| (is_alive(&node, fragment.boot), fragment.version());
        let entry = self.nodes.entry(node.clone()).or_default();
        if entry.fragments.first().is_some_and(|known| precedence(known) >= precedence(&fragment)) {
            return Insertion::Ignored;
        }
        if entry.incoming.first().is_some_and(|known| precedence(&fragment) > precedence(known)) {
            entry.incoming.clear();
        }
        let excludes = |known: &FactsFragment| {
            (known.version(), known.count) != (fragment.version(), fragment.count) || known.index == fragment.index
        };
        if entry.incoming.iter().any(excludes) {
            return Insertion::Ignored;
        }
        let count = usize::from(fragment.count);
        entry.incoming.push(fragment);
        if entry.incoming.len() < count {
            return Insertion::Incomplete;
        }
        entry.complete();
        Insertion::Complete
    }

    #[cfg(test)]
    pub(crate) fn len(&self) -> usize {
        self.nodes.len()
    }

    /// Facts that a node published since `boot`.
    pub(crate) fn facts(&self, node: &NodeName, boot: u64) -> Option<&Arc<Facts>> {
        self.entry(node, boot).map(|entry| &entry.facts)
    }

    /// Each member whose facts are known, with them and the hash of their version. Both maps are walked once.
    pub(crate) fn of_members<'a>(
        &'a self,
        members: &'a BTreeMap<NodeName, Identity>,
    ) -> impl Iterator<Item = (&'a Identity, &'a Arc<Facts>, u64)> {
        let mut entries = self.nodes.iter().peekable();
        members.values().filter_map(move |member| {
            while entries.next_if(|(node, _)| **node < member.name).is_some() {}
            let (_, entry) = entries.next_if(|(node, _)| **node == member.name)?;
            (entry.fragments.first()?.boot == member.boot).then_some((member, &entry.facts, entry.hash))
        })
    }

    /// Fragments of the facts that a node published since `boot`.
    pub(crate) fn fragments(&self, node: &NodeName, boot: u64) -> Vec<FactsFragment> {
        self.entry(node, boot).map_or_default(|entry| entry.fragments.clone())
    }

    /// Fragments of the last facts of a node, of whichever boot.
    pub(crate) fn last_fragments(&self, node: &NodeName) -> Vec<FactsFragment> {
        self.nodes.get(node).map_or_default(|entry| entry.fragments.clone())
    }

    /// Removes all nodes but those for which `keep` holds.
    pub(crate) fn retain(&mut self, keep: impl Fn(&NodeName) -> bool) {
        self.nodes.retain(|node, _| keep(node));
    }

    /// Keeps the last facts of a node that was declared down, if there are any. Facts of an earlier boot are good
    /// enough: it is the same machine.
    pub(crate) fn node_lost(&mut self, now: Instant, node: &NodeName, boot: u64) {
        let known = self.nodes.get(node).filter(|entry| !entry.fragments.is_empty());
        let Some(Entry { fragments, facts, .. }) = known else { return };
        let member = LostMember { boot, facts: Arc::clone(facts) };
        let lost = LostNode { since: now, member, fragments: fragments.clone() };
        self.lost.insert(node.clone(), lost);
        if self.lost.len() > MAX_LOST {
            let first = self.lost.iter().min_by_key(|(_, lost)| lost.since).map(|(node, _)| node.clone());
            first.and_then(|first| self.lost.remove(&first));
        }
    }

    /// The nodes that were declared down.
    pub(crate) fn lost(&self) -> BTreeMap<NodeName, LostMember> {
        self.lost.iter().map(|(node, lost)| (node.clone(), lost.member.clone())).collect()
    }

    /// The same, each with the time since which it is listed, and its last facts.
    pub(crate) fn lost_since(&self) -> impl Iterator<Item = (&NodeName, Instant, &Facts)> {
        self.lost.iter().map(|(node, lost)| (node, lost.since, &*lost.member.facts))
    }

    /// Number of nodes that were declared down.
    pub(crate) fn lost_count(&self) -> u16 {
        u16::try_from(self.lost.len()).unwrap_or(u16::MAX)
    }

    /// Fragments of the last facts of the nodes that were declared down.
    pub(crate) fn lost_fragments(&self) -> Vec<FactsFragment> {
        self.lost.values().flat_map(|lost| &lost.fragments).cloned().collect()
    }

    /// Removes the lost nodes for which `keep` does not hold. Returns whether there were any. Their facts stay known
    /// until there are newer ones: such a node may be lost again at once.
    pub(crate) fn retain_lost(&mut self, keep: impl Fn(&NodeName) -> bool) -> bool {
        let removed: BTreeMap<NodeName, LostNode>;
        (self.lost, removed) = std::mem::take(&mut self.lost).into_iter().partition(|(node, _)| keep(node));
        let any = !removed.is_empty();
        for (node, LostNode { fragments, .. }) in removed {
            let entry = self.nodes.entry(node).or_default();
            if entry.fragments.is_empty() && entry.incoming.is_empty() {
                entry.incoming = fragments;
                entry.complete();
            }
        }
        any
    }

    fn entry(&self, node: &NodeName, boot: u64) -> Option<&Entry> {
        self.nodes.get(node).filter(|entry| entry.fragments.first().is_some_and(|first| first.boot == boot))
    }
}

// === impl Entry ===

impl Entry {
    /// Replaces the current facts with the incoming ones. All fragments must have arrived.
    fn complete(&mut self) {
        self.fragments = std::mem::take(&mut self.incoming);
        self.fragments.sort_unstable_by_key(|fragment| fragment.index);
        let bytes: Vec<u8> = self.fragments.iter().flat_map(|fragment| &fragment.bytes).copied().collect();
        self.facts = Arc::new(Facts::decode(&bytes));
        self.hash = self.fragments.first().map_or(0, |FactsFragment { node, boot, number, .. }| {
            crypto::hash64(&[&boot.to_be_bytes(), &number.to_be_bytes(), node.as_str().as_bytes()])
        });
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;
    use crate::wire::Message;

    fn name() -> NodeName {
        NodeName::from("n".repeat(NodeName::MAX_LEN))
    }

    fn facts(interfaces: u8) -> Facts {
        let named = |number: u8| (format!("interface-{number:04}"), [2, 0, 0, 0, 0, number]);
        Facts { interfaces: (0..interfaces).map(named).collect(), version: "0.1.0".to_owned(), ..Facts::default() }
    }

    fn fragments(number: u64, facts: &Facts) -> Vec<FactsFragment> {
        FactsFragment::split(&name(), 7, number, facts)
    }

    fn none_alive(_: &NodeName, _: u64) -> bool {
        false
    }

    #[test]
    fn facts_in_several_fragments_are_complete_in_any_order_and_are_forwarded_unchanged() {
        let facts = facts(64);
        let mut incoming = fragments(1, &facts);
        assert!(incoming.len() > 1);
        for fragment in &incoming {
            assert!(Message::Facts(vec![fragment.clone()]).encode().is_some(), "it fits a datagram");
        }
        let sent = incoming.clone();
        incoming.reverse();
        let mut table = FactsTable::default();
        let last = incoming.pop().unwrap();
        for fragment in incoming {
            assert_eq!(table.insert(fragment.clone(), none_alive), Insertion::Incomplete);
            assert_eq!(table.insert(fragment, none_alive), Insertion::Ignored);
        }
        assert_eq!(table.facts(&name(), 7), None);
        assert_eq!(table.insert(last, none_alive), Insertion::Complete);
        assert_eq!(table.facts(&name(), 7).map(|facts| (**facts).clone()), Some(facts));
        assert_eq!(table.fragments(&name(), 7), sent);
    }

    #[test]
    fn the_last_number_wins_and_older_facts_stay_until_newer_ones_are_complete() {
        let mut table = FactsTable::default();
        table.insert(fragments(2, &facts(1))[0].clone(), none_alive);
        assert_eq!(table.insert(fragments(1, &facts(3))[0].clone(), none_alive), Insertion::Ignored);
        let large = fragments(3, &facts(64));
        table.insert(large[0].clone(), none_alive);
        assert_eq!(table.facts(&name(), 7).unwrap().interfaces.len(), 1);
        assert_eq!(table.insert(fragments(4, &facts(2))[0].clone(), none_alive), Insertion::Complete);
        for fragment in large {
            assert_eq!(table.insert(fragment, none_alive), Insertion::Ignored, "overtaken");
        }
        assert_eq!(table.facts(&name(), 7).unwrap().interfaces.len(), 2);
    }

    #[test]
    fn facts_of_the_current_boot_replace_those_of_any_other() {
        let mut table = FactsTable::default();
        let other = FactsFragment { boot: u64::MAX, ..fragments(9, &facts(1))[0].clone() };
        assert_eq!(table.insert(other.clone(), none_alive), Insertion::Complete);
        assert_eq!(table.facts(&name(), 7), None, "another boot");
        let alive = |_: &NodeName, boot: u64| boot == 7;
        assert_eq!(table.insert(fragments(1, &facts(2))[0].clone(), alive), Insertion::Complete);
        assert_eq!(table.insert(other, alive), Insertion::Ignored);
        assert!(table.facts(&name(), 7).is_some());
    }

    #[test]
    fn a_node_that_returns_and_is_lost_before_it_publishes_facts_keeps_its_earlier_facts() {
        let now = crate::testing::origin();
        let mut table = FactsTable::default();
        table.insert(fragments(1, &facts(2))[0].clone(), none_alive);
        table.node_lost(now, &name(), 7);
        table.retain(|_| false);
        assert!(table.retain_lost(|_| false) && table.lost().is_empty(), "it is a member again");
        assert_eq!(table.facts(&name(), 8), None, "these are not those of its present boot");
        table.node_lost(now, &name(), 8);
        assert_eq!(table.lost(), [(name(), LostMember { boot: 8, facts: Arc::new(facts(2)) })].into());
    }

    #[test]
    fn the_last_facts_of_lost_nodes_are_kept_until_there_are_too_many() {
        let now = crate::testing::origin();
        let mut table = FactsTable::default();
        table.node_lost(now, &name(), 7);
        assert!(table.lost().is_empty(), "nothing is known of it");
        table.insert(fragments(1, &facts(2))[0].clone(), none_alive);
        table.node_lost(now, &name(), 7);
        table.retain(|_| false);
        assert_eq!(table.lost(), [(name(), LostMember { boot: 7, facts: Arc::new(facts(2)) })].into());
        assert_eq!(table.lost_fragments(), fragments(1, &facts(2)));
        for later in 1..=MAX_LOST {
            let node = NodeName::from(later.to_string());
            table.insert(FactsFragment::split(&node, 1, 1, &facts(1))[0].clone(), none_alive);
            table.node_lost(now + Duration::from_secs(1), &node, 1);
            assert_eq!(table.lost().contains_key(&name()), later < MAX_LOST);
        }
        assert!(table.retain_lost(|_| false));
        assert!(table.lost().is_empty());
    }

    #[test]
    fn invalid_fragments_are_ignored() {
        let good = fragments(1, &facts(1))[0].clone();
        let mut table = FactsTable::default();
        for bad in [
            FactsFragment { count: 0, ..good.clone() },
            FactsFragment { index: 1, ..good.clone() },
            FactsFragment { count: MAX_FRAGMENTS + 1, ..good.clone() },
            FactsFragment { bytes: vec![0; FRAGMENT_LEN + 1], ..good.clone() },
        ] {
            assert_eq!(table.insert(bad, none_alive), Insertion::Ignored);
        }
        assert_eq!(table.len(), 0);
    }

    #[test]
    fn a_full_table_ignores_new_nodes_only() {
        let mut table = FactsTable::default();
        let fragment = |node: usize| FactsFragment::split(&node.to_string().into(), 1, 1, &Facts::default())[0].clone();
        for node in 0..CAPACITY {
            assert_eq!(table.insert(fragment(node), none_alive), Insertion::Complete);
        }
        assert_eq!(table.insert(fragment(CAPACITY), none_alive), Insertion::Ignored);
        assert_eq!(table.insert(FactsFragment { number: 2, ..fragment(0) }, none_alive), Insertion::Complete);
        table.retain(|node| node.as_str() == "0");
        assert_eq!(table.insert(fragment(CAPACITY), none_alive), Insertion::Complete);
    }
}

//! Facts of this node and of others.
//!
//! New facts go to all members directly and as broadcasts; a node that introduces itself sends its own. Digests reveal
//! any that were lost nevertheless: then the two members exchange inventories, and each sends what the other lacks.
//!
//! A node that has just started also learns the last facts of the nodes that were declared down before. Such a node may
//! still be running and announcing its addresses.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::ops::RangeBounds;
use std::sync::Arc;
use std::time::Instant;

use super::{Gossip, is_alive};
use crate::crypto;
use crate::facts::Facts;
use crate::facts_table::{FactsFragment, Insertion};
use crate::identity::{Identity, NodeName};
use crate::swim::Broadcast;
use crate::wire::{FactsInventory, Message, batches};

/// Maximum number of hashes in one inventory, so that the inventory fits a datagram.
const MAX_HASHES: usize = 140;

/// Maximum number of datagrams in answer to one inventory. The rest follows with the next digest.
const MAX_ANSWERS: usize = 32;

impl Gossip {
    /// Publishes new facts about this node.
    pub(super) fn publish(&mut self, now: Instant, facts: Facts) {
        let facts = facts.bounded();
        if self.left || self.own_facts.as_ref() == Some(&facts) {
            return;
        }
        self.own_facts = Some(facts);
        self.publish_own_facts();
        self.send_own_facts(&self.other_members());
        for fragment in self.own_fragments() {
            self.broadcast(&Broadcast::Facts(fragment));
        }
        self.apply_effects(now);
    }

    /// Puts this node's facts into the table under its present boot stamp.
    pub(super) fn publish_own_facts(&mut self) {
        let Some(facts) = &self.own_facts else { return };
        self.own_facts_number = self.own_facts_number.saturating_add(1);
        for fragment in FactsFragment::split(&self.me.name, self.me.boot, self.own_facts_number, facts) {
            self.facts.insert(fragment, |node, boot| *node == self.me.name && boot == self.me.boot);
        }
        self.facts_changed();
    }

    fn own_fragments(&self) -> Vec<FactsFragment> {
        self.facts.fragments(&self.me.name, self.me.boot)
    }

    /// Sends this node's facts to the given members.
    pub(super) fn send_own_facts(&mut self, to: &[SocketAddr]) {
        for fragment in self.own_fragments() {
            self.send_to_each(to, &Message::Facts(vec![fragment]));
        }
    }

    /// Handles a received fragment of a node's facts.
    pub(super) fn receive_facts(&mut self, fragment: FactsFragment) {
        if fragment.node == self.me.name {
            return;
        }
        let insertion = self.facts.insert(fragment.clone(), |node, boot| is_alive(&self.members, node, boot));
        if insertion == Insertion::Complete {
            self.facts_changed();
        }
        if insertion != Insertion::Ignored {
            self.broadcast(&Broadcast::Facts(fragment));
        }
    }

    /// The facts of the members that are alive.
    pub(super) fn member_facts(&self) -> BTreeMap<NodeName, Arc<Facts>> {
        self.facts
            .of_members(&self.members)
            .map(|(member, facts, _)| (member.name.clone(), Arc::clone(facts)))
            .collect()
    }

    /// Hash of the facts of all members that are alive.
    pub(super) fn facts_digest(&mut self) -> u64 {
        if let Some(digest) = self.facts_digest {
            return digest;
        }
        let bytes: Vec<u8> = self.facts_by_hash(..).into_keys().flat_map(u64::to_be_bytes).collect();
        *self.facts_digest.insert(crypto::hash64(&[&bytes]))
    }

    /// Sends a member the hashes of the facts that this node knows.
    pub(super) fn send_inventory(&mut self, to: SocketAddr) {
        let hashes: Vec<u64> = self.facts_by_hash(..).into_keys().collect();
        for inventory in inventories(&hashes) {
            self.send(to, &Message::FactsInventory(inventory));
        }
    }

    pub(super) fn receive_inventory(&mut self, from: SocketAddr, theirs: &FactsInventory) {
        let FactsInventory { first, last, .. } = *theirs;
        if first > last {
            return;
        }
        let ours = self.facts_by_hash(first..=last);
        let known: Vec<u64> = theirs.hashes.iter().copied().map(u64::from_be_bytes).collect();
        let missing: Vec<FactsFragment> = ours
            .iter()
            .filter(|(hash, _)| !known.contains(hash))
            .flat_map(|(_, member)| self.facts.fragments(&member.name, member.boot))
            .collect();
        let lacking = known.iter().any(|hash| !ours.contains_key(hash));
        let hashes: Vec<[u8; 8]> = ours.keys().map(|hash| hash.to_be_bytes()).collect();
        for batch in batches(&missing).into_iter().take(MAX_ANSWERS) {
            self.send(from, &Message::Facts(batch));
        }
        if lacking && theirs.answer && hashes.len() <= MAX_HASHES {
            self.send(from, &Message::FactsInventory(FactsInventory { first, last, hashes, answer: false }));
        }
    }

    /// Sends a member the last facts of the nodes that were declared down, and of members that have published none
    /// since their start. A lost node that can send but not receive returns for a moment with each fresh start.
    pub(super) fn send_lost_nodes(&mut self, to: SocketAddr) {
        let mut fragments = self.facts.lost_fragments();
        for member in self.members.values() {
            if self.facts.facts(&member.name, member.boot).is_none() {
                fragments.extend(self.facts.last_fragments(&member.name));
            }
        }

        for batch in batches(&fragments) {
            self.send(to, &Message::LostNodes(batch));
        }
    }

    /// Stores the last facts of nodes that were declared down before this node started. Ignored once this node has
    /// received a member's state: from then on it tracks lost nodes itself.
    pub(super) fn receive_lost_nodes(&mut self, now: Instant, fragments: Vec<FactsFragment>) {
        if !self.readiness.needs_state() {
            return;
        }
        for fragment in fragments.into_iter().filter(|fragment| fragment.node != self.me.name) {
            let (node, boot) = (fragment.node.clone(), fragment.boot);
            self.facts.insert(fragment, |node, boot| is_alive(&self.members, node, boot));
            if !self.members.contains_key(&node) {
                self.facts.node_lost(now, &node, boot);
            }
        }
        self.facts_digest = None;
        self.view_changed = true;
        self.forget_former_members(now);
    }

    /// The members that are alive and have published facts, by the hash of their facts.
    fn facts_by_hash(&self, range: impl RangeBounds<u64>) -> BTreeMap<u64, &Identity> {
        let by_hash = self.facts.of_members(&self.members).map(|(member, _, hash)| (hash, member));
        by_hash.filter(|(hash, _)| range.contains(hash)).collect()
    }

    const fn facts_changed(&mut self) {
        self.facts_digest = None;
        self.view_changed = true;
    }
}

/// Splits sorted hashes into inventories, whose ranges together cover all possible hashes.
fn inventories(hashes: &[u64]) -> Vec<FactsInventory> {
    let mut first = 0;
    let mut inventories: Vec<FactsInventory> = hashes
        .chunks(MAX_HASHES)
        .map(|chunk| {
            let last = chunk.last().copied().unwrap_or(u64::MAX);
            let hashes = chunk.iter().map(|hash| hash.to_be_bytes()).collect();
            let inventory = FactsInventory { first, last, hashes, answer: true };
            first = last.saturating_add(1);
            inventory
        })
        .collect();
    match inventories.last_mut() {
        Some(inventory) => inventory.last = u64::MAX,
        None => inventories.push(FactsInventory { first: 0, last: u64::MAX, hashes: Vec::new(), answer: true }),
    }
    inventories
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn inventories_cover_every_hash_once_and_fit_datagrams() {
        for count in [0_u64, 1, 140, 141, 1000] {
            let hashes: Vec<u64> = (0..count).map(|hash| hash << 50).collect();
            let inventories = inventories(&hashes);
            assert_eq!(inventories.first().map(|inventory| inventory.first), Some(0));
            assert_eq!(inventories.last().map(|inventory| inventory.last), Some(u64::MAX));
            for pair in inventories.windows(2) {
                assert_eq!(pair[0].last + 1, pair[1].first);
            }
            let listed: Vec<u64> = inventories
                .iter()
                .flat_map(|inventory| inventory.hashes.iter().copied().map(u64::from_be_bytes))
                .collect();
            assert_eq!(listed, hashes);
            for inventory in inventories {
                assert!(Message::FactsInventory(inventory).encode().is_some());
            }
        }
    }
}

//! The claim table: the winning claim for each address.
//!
//! [`merge`](crate::merge) decides between claims whose owners are both alive or both not. A claim whose owner is alive
//! wins against one whose owner is not, whatever their epochs: claims that a node made while it was cut off must not
//! take addresses from others once it comes back and voids them. Nodes that agree on who is alive thus agree on the
//! table.

use std::collections::{BTreeMap, VecDeque};
use std::net::IpAddr;
use std::ops::Bound;
use std::sync::Arc;
use std::time::{Duration, Instant};

use crate::claim::{Claim, WinningClaim, precedence};
use crate::identity::NodeName;

/// Maximum number of addresses in the table. Claims to further ones are refused and counted.
pub(crate) const CAPACITY: usize = 32_768;

/// Time after which an address without a living owner is removed.
pub(crate) const REMOVE_AFTER: Duration = Duration::from_secs(600);

/// Losing claims remembered for each address, to distinguish a new conflict from a repeat of an old one.
const MAX_LOSERS: usize = 4;

/// The winning claims, by address.
#[derive(Debug, Default)]
pub(crate) struct ClaimTable {
    entries: BTreeMap<IpAddr, Entry>,
}

/// Result of offering a claim to the table.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Offer {
    /// The claim changes nothing: it wins already, is older than another one of its owner, or its address has been
    /// without owner for too long.
    Ignored,
    /// The claim wins from now on. Holds the previous winner, if any.
    Won(Option<Claim>),
    /// Another node's claim wins.
    Lost {
        /// The winning claim.
        to: Claim,
        /// The losing claim is a new conflict: its owner is alive, and the claim was not seen before.
        is_new: bool,
    },
    /// The table is full.
    Full,
}

/// The winning claim to an address, and the last claims that lost.
#[derive(Debug)]
struct Entry {
    /// The winning claim. Shared with the published views, since there may be thousands of claims.
    winner: Arc<WinningClaim>,
    /// Highest epoch of any claim to this address.
    highest_epoch: u64,
    /// Owner, epoch and boot of the claims that lost last.
    losers: VecDeque<(NodeName, u64, u64)>,
    /// Time at which the winning claim won.
    won_at: Instant,
    /// Last claim that was replaced because its owner was down. Boxed, since most addresses have none.
    taken_over: Option<Box<Claim>>,
    /// Time since which the address has had no living owner.
    unowned_since: Option<Instant>,
}

// === impl ClaimTable ===

impl ClaimTable {
    /// Offers a claim whose address has had no living owner for `unowned`, according to the sender. `is_alive` returns
    /// whether the owner of a claim is alive and has not restarted since.
    pub(crate) fn offer(
        &mut self,
        now: Instant,
        claim: Claim,
        unowned: Duration,
        is_alive: impl Fn(&Claim) -> bool,
    ) -> Offer {
        let alive = is_alive(&claim);
        let unowned_since = (!alive || claim.released).then(|| now.checked_sub(unowned).unwrap_or(now));
        if unowned_since.is_some_and(|since| now.saturating_duration_since(since) >= REMOVE_AFTER) {
            return Offer::Ignored;
        }
        let Some(entry) = self.entries.get_mut(&claim.vip) else {
            if self.entries.len() >= CAPACITY {
                return Offer::Full;
            }
            let (highest_epoch, vip) = (claim.epoch, claim.vip);
            let winner = Arc::new(WinningClaim { claim, reasserted: 0 });
            let (won_at, losers) = (now, VecDeque::new());
            self.entries.insert(vip, Entry { winner, highest_epoch, losers, won_at, taken_over: None, unowned_since });
            return Offer::Won(None);
        };
        entry.highest_epoch = entry.highest_epoch.max(claim.epoch);
        let winner = &entry.winner.claim;
        if claim == *winner {
            return Offer::Ignored;
        }
        let winner_alive = is_alive(winner);
        if alive.cmp(&winner_alive).then_with(|| precedence(&claim, winner)).is_gt() {
            entry.won_at = now;
            entry.unowned_since = unowned_since;
            let previous = std::mem::replace(&mut Arc::make_mut(&mut entry.winner).claim, claim);
            entry.remember_loser(&previous);
            if !winner_alive && !previous.released {
                entry.taken_over = Some(Box::new(previous.clone()));
            }
            return Offer::Won(Some(previous));
        }
        if claim.owner == winner.owner {
            return Offer::Ignored;
        }
        let to = winner.clone();
        // The claim of a node that is down is no conflict; it becomes one if the node turns out to be alive.
        let is_new = alive && entry.remember_loser(&claim);
        Offer::Lost { to, is_new }
    }

    /// Frees unused memory after many claims at once: sorted insertion leaves the nodes of a B-tree half empty.
    pub(crate) fn pack(&mut self) {
        self.entries = std::mem::take(&mut self.entries).into_iter().collect();
    }

    /// Epoch that a new claim to `vip` needs to win against all claims seen.
    pub(crate) fn next_epoch(&self, vip: IpAddr) -> u64 {
        self.entries.get(&vip).map_or(1, |entry| entry.highest_epoch.saturating_add(1))
    }

    /// The winning claim for `vip`.
    pub(crate) fn get(&self, vip: IpAddr) -> Option<&Claim> {
        self.entries.get(&vip).map(|entry| &entry.winner.claim)
    }

    /// Time at which the winning claim for `vip` won.
    pub(crate) fn won_at(&self, vip: IpAddr) -> Option<Instant> {
        self.entries.get(&vip).map(|entry| entry.won_at)
    }

    /// The last claim for `vip` that was replaced because its owner was down.
    pub(crate) fn taken_over(&self, vip: IpAddr) -> Option<&Claim> {
        self.entries.get(&vip)?.taken_over.as_deref()
    }

    /// All winning claims.
    pub(crate) fn claims(&self) -> impl Iterator<Item = &Claim> {
        self.entries.values().map(|entry| &entry.winner.claim)
    }

    /// The winning claims for the addresses greater than `after`, in order, each with the seconds for which its address
    /// has had no living owner.
    pub(crate) fn claims_after(&self, now: Instant, after: Option<IpAddr>) -> impl Iterator<Item = (Claim, u32)> {
        let start = after.map_or(Bound::Unbounded, Bound::Excluded);
        self.entries.range((start, Bound::Unbounded)).map(move |(_, entry)| {
            let unowned = entry.unowned_since.map_or(0, |since| now.saturating_duration_since(since).as_secs());
            (entry.winner.claim.clone(), u32::try_from(unowned).unwrap_or(u32::MAX))
        })
    }

    /// Makes the owner of `vip` repeat its announcement, after a conflict for example.
    pub(crate) fn reassert(&mut self, vip: IpAddr) {
        if let Some(entry) = self.entries.get_mut(&vip) {
            let winner = Arc::make_mut(&mut entry.winner);
            winner.reasserted = winner.reasserted.wrapping_add(1);
        }
    }

    /// Puts the claims that `owner` has taken over back in place of its own. Those of its own that other members have
    /// received return from there.
    pub(crate) fn undo_takeovers(&mut self, owner: &NodeName) {
        for entry in self.entries.values_mut().filter(|entry| entry.winner.claim.owner == *owner) {
            if let Some(before) = entry.taken_over.take_if(|before| before.owner != *owner) {
                Arc::make_mut(&mut entry.winner).claim = *before;
            }
        }
    }

    /// Updates which addresses have a living owner, after members changed.
    pub(crate) fn update_owners(&mut self, now: Instant, is_alive: impl Fn(&Claim) -> bool) {
        for entry in self.entries.values_mut() {
            if is_alive(&entry.winner.claim) && !entry.winner.claim.released {
                entry.unowned_since = None;
            } else {
                entry.unowned_since.get_or_insert(now);
            }
        }
    }

    /// Removes addresses that have had no living owner for [`REMOVE_AFTER`]; returns whether there were any.
    pub(crate) fn remove_unowned(&mut self, now: Instant) -> bool {
        let before = self.entries.len();
        let expired = |since| now.saturating_duration_since(since) >= REMOVE_AFTER;
        self.entries.retain(|_, entry| !entry.unowned_since.is_some_and(expired));
        self.entries.len() < before
    }

    /// The table as a [`View`](crate::View) shows it.
    pub(crate) fn snapshot(&self) -> BTreeMap<IpAddr, Arc<WinningClaim>> {
        self.entries.iter().map(|(vip, entry)| (*vip, Arc::clone(&entry.winner))).collect()
    }
}

// === impl Entry ===

impl Entry {
    /// Remembers a claim that lost; `false` when it was remembered already.
    fn remember_loser(&mut self, claim: &Claim) -> bool {
        let loser = (claim.owner.clone(), claim.epoch, claim.boot);
        if self.losers.contains(&loser) {
            return false;
        }
        if self.losers.len() >= MAX_LOSERS {
            self.losers.pop_front();
        }
        self.losers.push_back(loser);
        true
    }
}

#[cfg(test)]
#[path = "claim_table_tests.rs"]
mod tests;

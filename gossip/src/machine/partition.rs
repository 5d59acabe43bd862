//! Partitions: which part of the cluster this node is in, and from which members it was cut off.
//!
//! * In the **larger part**, nodes keep their addresses and take over those of the others.
//! * A node from the **smaller part** gives up all its addresses when the partition heals.
//! * Of **two halves**, neither can decide by its size which one served the clients. A node whose own network was down
//!   is the one that was cut off, and gives up all its addresses. Otherwise each address stays with, or goes back to,
//!   the owner from before the partition: see [`claims`](super::claims).

use std::cmp::Ordering;
use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;
use std::time::{Duration, Instant};

use super::readiness;
use crate::identity::Identity;

/// Time for which a partition still matters after it has healed. By then all members have found each other again. Also
/// the time after an outage of its own network in which a node attributes lost members to that outage.
pub(super) const HEALING_TIME: Duration = Duration::from_secs(10);

/// Time after which a node in the larger part no longer counts the members that it has lost.
const FORGET_AFTER: Duration = Duration::from_secs(60);

/// Part of the cluster that a node is in contact with, itself included.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
enum Part {
    #[default]
    Larger,
    /// Exactly half of the members.
    Half,
    Smaller,
}

/// When contact with a member was lost and regained, if ever. A member that restarted in the meantime has no absence:
/// it has no state from the partition, so it does not count as cut off.
#[derive(Clone, Copy, Debug, Default)]
struct Absence {
    /// Boot stamp of the member when it was last alive.
    boot: u64,
    lost: Option<Instant>,
    back: Option<Instant>,
}

/// Detects partitions by comparing the live members with all members seen so far.
#[derive(Clone, Debug, Default)]
pub(super) struct PartitionDetector {
    /// Addresses of the members so far that did not leave. Nodes without a speaker do not count.
    seen: BTreeMap<SocketAddr, Absence>,
    /// Addresses of members that are alive although their nodes were removed from the cluster.
    removed: BTreeSet<SocketAddr>,
    alive: usize,
    part: Part,
    /// The part that this node was in before the last partition healed, and when that was.
    healed: Option<(Part, Instant)>,
    /// This node's own network is down.
    network_down: bool,
    /// Time at which this node's own network came back up.
    network_back: Option<Instant>,
    /// Like `network_back`, but cleared by a fresh start.
    waiting_since: Option<Instant>,
}

// === impl PartitionDetector ===

impl PartitionDetector {
    /// Updates the set of live members.
    pub(super) fn update_members<'a>(&mut self, now: Instant, alive: impl Iterator<Item = &'a Identity>) {
        let alive: BTreeMap<SocketAddr, u64> = alive.map(|member| (member.addr, member.boot)).collect();
        let in_larger_part = self.part == Part::Larger;
        self.seen.retain(|addr, absence| {
            let forgotten = in_larger_part && absence.lost.is_some_and(|lost| !is_recent(now, lost, FORGET_AFTER));
            alive.contains_key(addr) || !(forgotten || self.removed.contains(addr))
        });
        self.removed.retain(|addr| alive.contains_key(addr));
        let mut healed = false;
        for (addr, boot) in &alive {
            let absence = self.seen.entry(*addr).or_default();
            if absence.boot != *boot {
                *absence = Absence { boot: *boot, ..Absence::default() };
            } else if absence.lost.is_some() && absence.back.is_none() {
                absence.back = Some(now);
                healed = true;
            }
        }
        for (_, absence) in self.seen.iter_mut().filter(|(addr, _)| !alive.contains_key(addr)) {
            if absence.lost.is_none() || absence.back.is_some() {
                *absence = Absence { lost: Some(now), back: None, ..*absence };
            }
        }
        // While a cluster forms or grows, few members are alive as well, but none was lost.
        let lost_members = self.part != Part::Larger || alive.len() < self.alive;
        self.alive = alive.len();
        let part = match alive.len().saturating_mul(2).cmp(&self.seen.len()) {
            Ordering::Less if lost_members => Part::Smaller,
            Ordering::Equal if lost_members && (self.part == Part::Smaller || self.network_failed(now)) => {
                Part::Smaller
            }
            Ordering::Equal if lost_members => Part::Half,
            Ordering::Less | Ordering::Equal | Ordering::Greater => Part::Larger,
        };
        if self.part != Part::Larger && part == Part::Larger {
            self.healed = healed.then_some((self.part, now));
        }
        self.part = part;
    }

    /// Adds a member that was never seen, unless members are missing. Returns whether it did.
    pub(super) fn add_newcomer(&mut self, member: &Identity) -> bool {
        let is_whole = self.part == Part::Larger && self.alive > 0 && self.alive == self.seen.len();
        if !is_whole || self.seen.contains_key(&member.addr) {
            return false;
        }

        self.seen.insert(member.addr, Absence { boot: member.boot, ..Absence::default() });
        self.alive = self.seen.len();
        true
    }

    /// Records which nodes were removed from the cluster, given the addresses of its nodes before and after a change.
    pub(super) fn update_nodes(&mut self, before: &BTreeSet<SocketAddr>, after: &BTreeSet<SocketAddr>) {
        self.removed.extend(before);
        self.removed.retain(|addr| !after.contains(addr));
    }

    /// Notes that a member leaves on purpose.
    pub(super) fn member_left(&mut self, addr: SocketAddr) {
        self.seen.remove(&addr);
    }

    /// Notes that this node's own network went down or came up. Returns whether it is back.
    pub(super) fn update_network(&mut self, now: Instant, up: bool) -> bool {
        if !up && self.part == Part::Half {
            self.part = Part::Smaller;
        }
        let returns = up && self.network_down;
        if returns {
            self.network_back = Some(now);
            self.waiting_since = Some(now);
        }
        self.network_down = !up;
        returns
    }

    /// Whether this node's own network is down, or was a moment ago.
    pub(super) fn network_failed(&self, now: Instant) -> bool {
        self.network_down || self.network_back.is_some_and(|back| is_recent(now, back, HEALING_TIME))
    }

    /// Forgets all members, but not the state of this node's own network.
    pub(super) fn reset(&mut self) {
        let Self { network_down, network_back, .. } = *self;
        *self = Self { network_down, network_back, ..Self::default() };
    }

    /// Whether this node is in the smaller part of the cluster, or was until a moment ago. Of two halves, the one whose
    /// own network was down is the smaller part.
    pub(super) fn is_cut_off(&self, now: Instant) -> bool {
        self.was_in(now, Part::Smaller)
    }

    /// Whether this node is in contact with exactly half of the members, and cannot tell which half has failed.
    pub(super) fn is_in_half(&self) -> bool {
        self.part == Part::Half
    }

    /// Whether this node was cut off by its own network, and is still waiting for other members. Any member that it
    /// then meets has newer state, even one that has just started.
    pub(super) fn is_returning(&self, now: Instant) -> bool {
        // A member's datagram may arrive before the news that the network is back.
        let is_waiting = self.waiting_since.is_some_and(|since| is_recent(now, since, readiness::ALONE_TIMEOUT));
        self.part == Part::Smaller && (self.network_down || is_waiting)
    }

    fn was_in(&self, now: Instant, part: Part) -> bool {
        self.part == part || self.healed.is_some_and(|(was, since)| was == part && is_recent(now, since, HEALING_TIME))
    }

    /// Time at which the cluster was split into two halves and this node lost contact with a member of the other one.
    /// `None` once the member has been back for a while.
    pub(super) fn lost_at(&self, now: Instant, member: SocketAddr) -> Option<Instant> {
        let absence = self.seen.get(&member).filter(|_| self.was_in(now, Part::Half))?;
        absence.lost.filter(|_| absence.back.is_none_or(|back| is_recent(now, back, HEALING_TIME)))
    }

    /// Whether this node has had `member` down since a split into halves that also put `receiver` in the other half. The
    /// receiver knows better whether the member is alive, and would take over its addresses if it accepted this node's
    /// update.
    pub(super) fn lost_together(&self, now: Instant, member: SocketAddr, receiver: SocketAddr) -> bool {
        let back = |addr| self.seen.get(&addr).and_then(|absence| absence.back);
        let both = self.lost_at(now, member).filter(|_| member != receiver && self.lost_at(now, receiver).is_some());
        back(member).is_none() && both.is_some_and(|lost| back(receiver).is_none_or(|back| lost <= back))
    }

    /// Whether there was no contact with a member at that time.
    pub(super) fn was_lost(&self, member: SocketAddr, at: Instant) -> bool {
        let absence = self.seen.get(&member).copied().unwrap_or_default();
        absence.lost.is_some_and(|lost| lost <= at) && absence.back.is_none_or(|back| at <= back)
    }
}

/// Whether `since` was less than `time` ago.
fn is_recent(now: Instant, since: Instant, time: Duration) -> bool {
    now.saturating_duration_since(since) < time
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::origin;

    fn nodes(numbers: std::ops::Range<u8>) -> Vec<Identity> {
        numbers
            .map(|number| Identity::new(format!("n{number}"), SocketAddr::from(([192, 0, 2, number], 7946)), 1))
            .collect()
    }

    #[test]
    fn half_of_the_cluster_is_no_minority_but_less_is() {
        let now = origin();
        let mut partition = PartitionDetector::default();
        partition.update_members(now, nodes(0..1).iter());
        assert!(!partition.is_cut_off(now), "at the start");
        partition.update_members(now, nodes(0..4).iter());
        partition.update_members(now, nodes(0..2).iter());
        assert!(!partition.is_cut_off(now), "2 of 4");
        partition.update_members(now, nodes(0..1).iter());
        assert!(partition.is_cut_off(now), "1 of 4");
    }

    #[test]
    fn nodes_without_a_speaker_and_those_that_left_are_not_missed() {
        let now = origin();
        let mut partition = PartitionDetector::default();
        partition.update_members(now, nodes(0..3).iter());
        partition.update_members(now, nodes(0..2).iter());
        assert!(!partition.is_cut_off(now), "2 of 3, and 5 that never were members");
        partition.update_members(now, nodes(0..5).iter());
        for node in nodes(2..5) {
            partition.member_left(node.addr);
        }
        partition.update_members(now, nodes(0..2).iter());
        assert!(!partition.is_cut_off(now), "the others left");
        partition.update_members(now, nodes(0..5).iter());
        let seeds = |nodes: Vec<Identity>| nodes.into_iter().map(|node| node.addr).collect();
        partition.update_nodes(&seeds(nodes(1..8)), &seeds(nodes(1..2)));
        partition.update_members(now, nodes(0..5).iter());
        partition.update_members(now, nodes(0..2).iter());
        assert!(!partition.is_cut_off(now), "their nodes were deleted before they were switched off");
    }

    #[test]
    fn a_node_counts_as_cut_off_for_ten_seconds_after_the_partition_healed() {
        let now = origin();
        let mut partition = PartitionDetector::default();
        partition.update_members(now, nodes(0..4).iter());
        partition.update_members(now, nodes(0..1).iter());
        partition.update_members(now + Duration::from_secs(60), nodes(0..4).iter());
        assert!(partition.is_cut_off(now + Duration::from_secs(69)));
        assert!(!partition.is_cut_off(now + Duration::from_secs(70)));
    }

    #[test]
    fn a_node_whose_lost_members_restart_was_not_cut_off() {
        let now = origin();
        let at = |secs| now + Duration::from_secs(secs);
        let mut partition = PartitionDetector::default();
        partition.update_members(now, nodes(0..3).iter());
        partition.update_members(at(1), nodes(0..1).iter());
        assert!(partition.is_cut_off(at(1)), "1 of 3");
        let restarted: Vec<Identity> = nodes(1..2).into_iter().map(|node| Identity { boot: 2, ..node }).collect();
        let alive = || nodes(0..1).into_iter().chain(restarted.clone()).collect::<Vec<_>>();
        partition.update_members(at(2), alive().iter());
        assert!(!partition.is_cut_off(at(2)), "2 of 3, and no member has newer state");
        assert!(!partition.is_returning(at(2)));

        partition.update_members(at(3), nodes(0..1).iter());
        partition.update_network(at(3), false);
        assert!(partition.is_returning(at(3)), "a member may be the first sign that the network is back");
        partition.update_network(at(4), true);
        assert!(partition.is_returning(at(4)), "it was its own network");
        assert!(!partition.is_returning(at(7)), "it has found no member, and announces again");
        partition.update_members(at(5), alive().iter());
        assert!(!partition.is_returning(at(5)));
    }

    #[test]
    fn of_two_halves_the_one_whose_own_network_was_down_is_the_smaller_part() {
        let now = origin();
        let at = |secs| now + Duration::from_secs(secs);
        let mut whole = PartitionDetector::default();
        whole.update_members(now, nodes(0..2).iter());
        whole.update_network(at(1), false);
        whole.update_network(at(2), true);

        let mut just_after = whole.clone();
        just_after.update_members(at(11), nodes(0..1).iter());
        assert!(just_after.is_cut_off(at(11)));
        assert!(just_after.is_cut_off(at(100)), "as long as the partition lasts");
        assert_eq!(just_after.lost_at(at(11), nodes(1..2)[0].addr), None);

        let mut long_after = whole;
        long_after.update_members(at(12), nodes(0..1).iter());
        assert!(!long_after.is_cut_off(at(12)));
        long_after.update_network(at(13), false);
        assert!(long_after.is_cut_off(at(13)), "its network fails while the other half is gone");
    }

    #[test]
    fn the_time_of_a_loss_is_known_until_ten_seconds_after_two_halves_are_one_again() {
        let now = origin();
        let at = |secs| now + Duration::from_secs(secs);
        let mut partition = PartitionDetector::default();
        let lost = nodes(3..4)[0].addr;
        partition.update_members(now, nodes(0..4).iter());
        partition.update_members(at(1), nodes(0..3).iter());
        assert_eq!(partition.lost_at(at(1), lost), None, "3 of 4");
        partition.update_members(at(2), nodes(0..2).iter());
        assert_eq!(partition.lost_at(at(2), lost), Some(at(1)));
        assert_eq!(partition.lost_at(at(2), nodes(1..2)[0].addr), None, "still there");
        partition.update_members(at(60), nodes(0..4).iter());
        assert_eq!(partition.lost_at(at(69), lost), Some(at(1)));
        assert_eq!(partition.lost_at(at(70), lost), None);
    }

    #[test]
    fn a_node_that_has_been_down_for_a_minute_does_not_count() {
        let now = origin();
        let mut partition = PartitionDetector::default();
        partition.update_members(now, nodes(0..3).iter());
        partition.update_members(now, nodes(0..2).iter());
        let mut soon = partition.clone();
        soon.update_members(now + Duration::from_secs(59), nodes(0..1).iter());
        assert!(soon.is_cut_off(now + Duration::from_secs(59)), "1 of 3");
        partition.update_members(now + FORGET_AFTER, nodes(0..1).iter());
        assert!(!partition.is_cut_off(now + FORGET_AFTER), "1 of 2");
    }
}

//! Readiness: whether this node knows enough to claim addresses. A node is ready once it has received the state of a
//! member, or has found no member.

use std::time::{Duration, Instant};

/// Time without any member after which a node is ready.
pub(super) const ALONE_TIMEOUT: Duration = Duration::from_secs(3);

/// Time after the first member for which a node waits for the other seeds.
pub(super) const SEED_TIMEOUT: Duration = Duration::from_millis(500);

/// Knowledge about the other members since the start or fresh start of this node.
#[derive(Clone, Copy, Debug)]
pub(super) struct Readiness {
    ready: bool,
    /// The whole state of a member was received.
    has_state: bool,
    first_member: Option<Instant>,
    alone_since: Option<Instant>,
    /// Time without any member after which this node is ready.
    alone_for: Duration,
    /// Earliest time of readiness: until then a member may report that it declared this node down.
    not_before: Instant,
}

// === impl Readiness ===

impl Readiness {
    /// Readiness at the start.
    pub(super) const fn new(now: Instant) -> Self {
        Self {
            ready: false,
            has_state: false,
            first_member: None,
            alone_since: Some(now),
            alone_for: ALONE_TIMEOUT,
            not_before: now,
        }
    }

    /// Readiness at the fresh start of a node that had no members: a node that started meanwhile answers at once.
    pub(super) const fn alone_before(now: Instant) -> Self {
        Self { alone_for: SEED_TIMEOUT, ..Self::new(now) }
    }

    /// Readiness after a stall of a node that has members: within a round trip they report whether they declared it
    /// down.
    pub(super) fn after_stall(now: Instant, round_trip: Duration) -> Self {
        let not_before = now.checked_add(round_trip).unwrap_or(now);
        Self { first_member: Some(now), alone_since: None, not_before, ..Self::new(now) }
    }

    pub(super) const fn is_ready(&self) -> bool {
        self.ready
    }

    pub(super) const fn needs_state(&self) -> bool {
        !self.has_state
    }

    /// Notes that there is a member.
    pub(super) fn member_joined(&mut self, now: Instant) {
        self.alone_since = None;
        self.first_member.get_or_insert(now);
    }

    /// Notes that there is no member any more.
    pub(super) fn all_members_gone(&mut self, now: Instant) {
        self.alone_since.get_or_insert(now);
    }

    /// Notes that the whole state of a member was received.
    pub(super) const fn state_received(&mut self) {
        self.has_state = true;
    }

    /// Returns whether this node has just become ready. `complete`: all seeds are members.
    pub(super) fn update(&mut self, now: Instant, complete: bool) -> bool {
        let passed =
            |since: Option<Instant>, time| since.is_some_and(|since| now.saturating_duration_since(since) >= time);
        let informed =
            self.has_state && now >= self.not_before && (complete || passed(self.first_member, SEED_TIMEOUT));
        let became_ready = !self.ready && (informed || passed(self.alone_since, self.alone_for));
        self.ready |= became_ready;
        became_ready
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::origin;

    #[test]
    fn a_node_without_members_is_ready_after_three_seconds() {
        let now = origin();
        let mut readiness = Readiness::new(now);
        assert!(!readiness.update(now + Duration::from_millis(2999), true));
        assert!(readiness.update(now + ALONE_TIMEOUT, true));
        assert!(readiness.is_ready());
    }

    #[test]
    fn a_node_that_was_alone_before_waits_half_a_second() {
        let now = origin();
        let mut readiness = Readiness::alone_before(now);
        assert!(!readiness.update(now + Duration::from_millis(499), false));
        assert!(readiness.update(now + SEED_TIMEOUT, false));
    }

    #[test]
    fn a_node_that_stalled_waits_for_a_state_and_for_a_round_trip() {
        let now = origin();
        let round_trip = Duration::from_millis(40);
        let mut readiness = Readiness::after_stall(now, round_trip);
        assert!(!readiness.update(now + ALONE_TIMEOUT, true), "no state yet");
        readiness.state_received();
        assert!(!readiness.update(now + round_trip / 2, true));
        assert!(readiness.update(now + round_trip, true));
    }

    #[test]
    fn with_all_seeds_the_state_of_one_member_is_enough() {
        let now = origin();
        let mut readiness = Readiness::new(now);
        readiness.member_joined(now);
        assert!(!readiness.update(now + ALONE_TIMEOUT, true), "no state yet");
        readiness.state_received();
        assert!(readiness.update(now, true));
    }

    #[test]
    fn a_node_waits_half_a_second_for_missing_seeds() {
        let now = origin();
        let mut readiness = Readiness::new(now);
        readiness.member_joined(now);
        readiness.state_received();
        assert!(!readiness.update(now + Duration::from_millis(499), false));
        assert!(readiness.update(now + SEED_TIMEOUT, false));
    }

    #[test]
    fn a_node_that_loses_its_only_member_before_it_has_its_state_waits_three_seconds() {
        let now = origin();
        let mut readiness = Readiness::new(now);
        readiness.member_joined(now + Duration::from_secs(2));
        readiness.all_members_gone(now + Duration::from_secs(4));
        assert!(!readiness.update(now + Duration::from_secs(6), false));
        assert!(readiness.update(now + Duration::from_secs(7), false));
    }
}

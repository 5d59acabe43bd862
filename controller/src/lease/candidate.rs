//! State machine of a candidate in a leader election by a Lease.

use std::hash::{DefaultHasher, Hash, Hasher};
use std::time::{Duration, Instant};

use jiff::Timestamp;
use k8s_openapi::api::coordination::v1::LeaseSpec;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::MicroTime;

use super::{LEASE_DURATION, RENEW_DEADLINE, RETRY_PERIOD, Tenure};

/// Longest `leaseDurationSeconds` that candidates respect. A longer one counts as [`LEASE_DURATION`], so that no value in a Lease
/// prevents elections for ever.
const DURATION_MAX: Duration = Duration::from_secs(600);

/// Time without a change of the Lease after which its holder has missed a renewal.
const OVERDUE_AFTER: Duration = Duration::from_secs(3);

/// Next action of a candidate.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Step {
    /// Create the Lease: there is none.
    Create,
    /// Renew the Lease: this candidate holds it.
    Renew,
    /// Take over the Lease, which was released or has expired, with the `resourceVersion` that was read.
    TakeOver,
    /// Wait at least this long: another candidate holds the Lease.
    Wait(Duration),
}

/// Process that competes for a Lease, as in client-go's leader election.
#[derive(Debug, Clone)]
pub struct Candidate {
    identity: String,
    /// The Lease as last read or written.
    seen: Option<LeaseSpec>,
    /// Whether the Lease existed when it was last read or written.
    exists: bool,
    /// Time of the last change of `seen`, by the monotonic clock of this process.
    changed_at: Instant,
    /// End of the tenure; `None`: this candidate is not the leader.
    held_until: Option<Instant>,
    /// Number of calls of [`retry_delay`](Self::retry_delay), for jitter.
    rounds: u64,
}

// === impl Candidate ===

impl Candidate {
    /// A candidate that has not read the Lease yet. `identity` must be unique: two processes with the same identity would both be
    /// the leader.
    pub fn new(identity: impl Into<String>, now: Instant) -> Self {
        let identity = identity.into();
        Self { identity, seen: None, exists: false, changed_at: now, held_until: None, rounds: 0 }
    }

    /// `holderIdentity` of this candidate.
    pub fn identity(&self) -> &str {
        &self.identity
    }

    /// `holderIdentity` of the Lease as last read or written; `None`: no candidate holds it.
    pub fn holder(&self) -> Option<&str> {
        self.seen.as_ref()?.holder_identity.as_deref().filter(|holder| !holder.is_empty())
    }

    /// Records the Lease as read at `now`; `None`: the Lease does not exist.
    pub fn observe(&mut self, lease: Option<LeaseSpec>, now: Instant) {
        self.exists = lease.is_some();
        let Some(lease) = lease else {
            // Another holder may not have noticed the deletion yet: its Lease is respected until it would have expired.
            if self.seen.as_ref().is_some_and(|seen| self.is_mine(seen)) {
                self.seen = None;
                self.held_until = None;
            }
            return;
        };
        if !self.is_mine(&lease) {
            self.held_until = None;
        }
        if self.seen.as_ref() != Some(&lease) {
            self.seen = Some(lease);
            self.changed_at = now;
        }
    }

    fn is_mine(&self, lease: &LeaseSpec) -> bool {
        lease.holder_identity.as_ref() == Some(&self.identity)
    }

    /// The other candidate that holds the Lease and has missed a renewal.
    pub fn overdue_holder(&self, now: Instant) -> Option<&str> {
        let is_overdue = matches!(self.step(now), Step::Wait(_)) && self.changed_at + OVERDUE_AFTER <= now;
        self.holder().filter(|_| is_overdue)
    }

    /// Records that the holder no longer exists, which counts as a release.
    pub fn holder_is_gone(&mut self) {
        if let Some(seen) = &mut self.seen {
            seen.holder_identity = None;
        }
    }

    /// The next action, by the Lease as last read or written.
    pub fn step(&self, now: Instant) -> Step {
        let take = if self.exists { Step::TakeOver } else { Step::Create };
        match &self.seen {
            Some(seen) if self.is_mine(seen) => Step::Renew,
            Some(seen) if self.holder().is_some() => {
                let seconds = seen.lease_duration_seconds.and_then(|seconds| u64::try_from(seconds).ok());
                let duration = seconds.map(Duration::from_secs).filter(|duration| *duration <= DURATION_MAX);
                let duration = duration.unwrap_or_default().max(LEASE_DURATION);
                let left = duration.saturating_sub(now.saturating_duration_since(self.changed_at));
                if left.is_zero() { take } else { Step::Wait(left) }
            }
            Some(_) | None => take,
        }
    }

    /// The Lease to write for [`Step::Create`], [`Step::Renew`] and [`Step::TakeOver`]. `wall` is the wall-clock time for `acquireTime`
    /// and `renewTime`, which no candidate compares with a clock.
    pub fn proposal(&self, wall: Timestamp) -> LeaseSpec {
        let mut lease = self.seen.clone().unwrap_or_default();
        if !self.is_mine(&lease) {
            let transitions = lease.lease_transitions.unwrap_or(0);
            lease.lease_transitions = Some(transitions.saturating_add(i32::from(self.seen.is_some())));
            lease.acquire_time = Some(MicroTime(wall));
            lease.holder_identity = Some(self.identity.clone());
        }
        lease.renew_time = Some(MicroTime(wall));
        lease.lease_duration_seconds = i32::try_from(LEASE_DURATION.as_secs()).ok();
        lease
    }

    /// Ends the tenure. Returns whether this candidate holds the Lease and has to release it.
    pub fn release(&mut self) -> bool {
        self.held_until = None;
        self.exists && self.seen.as_ref().is_some_and(|seen| self.is_mine(seen))
    }

    /// Records that `lease` was written by a call that began at `began` and returned at `now`.
    pub fn written(&mut self, lease: LeaseSpec, began: Instant, now: Instant) {
        if self.is_mine(&lease) {
            self.held_until = began.checked_add(RENEW_DEADLINE);
        }
        self.seen = Some(lease);
        self.exists = true;
        self.changed_at = now;
    }

    /// The tenure of this candidate at `now`.
    pub fn tenure(&self, now: Instant) -> Tenure {
        self.held_until.filter(|until| now < *until).map_or(Tenure::none(), Tenure::until)
    }

    /// Delay before the next attempt: [`RETRY_PERIOD`], or less if the Lease of another holder expires sooner, plus a jitter of up to
    /// a fifth of `RETRY_PERIOD`, so that candidates do not all try at the same time.
    pub fn retry_delay(&mut self, now: Instant) -> Duration {
        self.rounds = self.rounds.wrapping_add(1);
        let mut hasher = DefaultHasher::new();
        (&self.identity, self.rounds).hash(&mut hasher);
        let sixteenth = u32::try_from(hasher.finish() % 16).unwrap_or(0);
        let jitter = RETRY_PERIOD / 80 * sixteenth;
        let delay = match self.step(now) {
            Step::Wait(left) => left.min(RETRY_PERIOD),
            Step::Create | Step::Renew | Step::TakeOver => RETRY_PERIOD,
        };
        delay + jitter
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const SECOND: Duration = Duration::from_secs(1);

    fn start() -> Instant {
        crate::clock::now()
    }

    fn lease(holder: &str, renew_time: i64) -> LeaseSpec {
        LeaseSpec {
            holder_identity: Some(holder.to_owned()),
            renew_time: Some(MicroTime(Timestamp::from_second(renew_time).unwrap())),
            lease_duration_seconds: Some(15),
            ..LeaseSpec::default()
        }
    }

    fn candidate(start: Instant) -> Candidate {
        Candidate::new("me", start)
    }

    #[test]
    fn a_lease_that_is_not_there_is_created_and_one_that_was_released_is_taken() {
        let start = start();
        let mut me = candidate(start);
        assert_eq!(me.step(start), Step::Create);
        me.observe(Some(lease("", 0)), start);
        assert_eq!(me.step(start), Step::TakeOver);
        assert_eq!(me.tenure(start), Tenure::none(), "a candidate is no leader");
    }

    #[test]
    fn a_lease_is_taken_over_after_a_whole_duration_without_renewal_by_the_own_clock() {
        let start = start();
        let mut me = candidate(start);
        me.observe(Some(lease("other", 0)), start);
        me.observe(Some(lease("other", 10)), start + 10 * SECOND);
        me.observe(Some(lease("other", 10)), start + 24 * SECOND);
        assert_eq!(me.step(start + 24 * SECOND), Step::Wait(SECOND));
        assert_eq!(me.step(start + 25 * SECOND), Step::TakeOver);
    }

    #[test]
    fn the_renew_time_in_the_lease_does_not_count() {
        let start = start();
        let mut me = candidate(start);
        me.observe(Some(lease("other", i64::from(i32::MIN))), start);
        assert_eq!(me.step(start), Step::Wait(15 * SECOND));
    }

    #[test]
    fn a_holder_that_asks_for_more_time_gets_it_and_invalid_durations_count_as_the_default() {
        let start = start();
        for (seconds, expected) in [(60, 60), (3, 15), (0, 15), (-4, 15), (i32::MAX, 15)] {
            let mut me = candidate(start);
            me.observe(Some(LeaseSpec { lease_duration_seconds: Some(seconds), ..lease("other", 0) }), start);
            assert_eq!(me.step(start), Step::Wait(expected * SECOND), "{seconds}");
        }
    }

    #[test]
    fn the_tenure_counts_from_the_beginning_of_the_write() {
        let start = start();
        let mut me = candidate(start);
        me.written(me.proposal(Timestamp::UNIX_EPOCH), start, start + 4 * SECOND);
        assert_eq!(me.tenure(start + 4 * SECOND), Tenure::until(start + 10 * SECOND));
        assert_eq!(me.step(start + 4 * SECOND), Step::Renew);
        assert_eq!(me.tenure(start + 10 * SECOND), Tenure::none());
    }

    #[test]
    fn another_holder_ends_the_tenure_at_once() {
        let start = start();
        let mut me = candidate(start);
        me.written(me.proposal(Timestamp::UNIX_EPOCH), start, start);
        me.observe(Some(lease("other", 1)), start + SECOND);
        assert_eq!(me.tenure(start + SECOND), Tenure::none());
        assert!(!me.release(), "the Lease of another holder is not released");
    }

    #[test]
    fn a_deleted_lease_goes_on_counting_for_candidates_that_saw_its_holder() {
        let start = start();
        let mut me = candidate(start);
        me.observe(Some(lease("other", 0)), start);
        me.observe(None, start + SECOND);
        assert_eq!(me.step(start + 2 * SECOND), Step::Wait(13 * SECOND));
        assert_eq!(me.step(start + 15 * SECOND), Step::Create);
        let mut holder = candidate(start);
        holder.written(holder.proposal(Timestamp::UNIX_EPOCH), start, start);
        holder.observe(None, start + SECOND);
        assert_eq!((holder.tenure(start + SECOND), holder.step(start + SECOND)), (Tenure::none(), Step::Create));
    }

    #[test]
    fn a_new_holder_is_counted_as_a_transition_and_a_renewal_is_not() {
        let start = start();
        let mut me = candidate(start);
        let wall = |second| Timestamp::from_second(second).unwrap();
        assert_eq!(me.proposal(wall(1)).lease_transitions, Some(0));
        me.observe(Some(LeaseSpec { lease_transitions: Some(4), ..lease("", 0) }), start);
        let first = me.proposal(wall(1));
        me.written(first.clone(), start, start);
        let second = me.proposal(wall(3));
        assert_eq!((first.lease_transitions, second.lease_transitions), (Some(5), Some(5)));
        assert_eq!((second.acquire_time, second.renew_time), (Some(MicroTime(wall(1))), Some(MicroTime(wall(3)))));
        assert!(me.release());
        assert_eq!(me.tenure(start), Tenure::none());
    }

    #[test]
    fn retry_delays_have_jitter_and_end_when_the_lease_expires() {
        let start = start();
        let mut me = candidate(start);
        let delays: std::collections::BTreeSet<Duration> = (0..32).map(|_| me.retry_delay(start)).collect();
        assert!(delays.len() > 4, "{delays:?}");
        assert!(delays.iter().all(|delay| (2 * SECOND..=2 * SECOND * 6 / 5).contains(delay)), "{delays:?}");
        me.observe(Some(lease("other", 0)), start);
        assert!(me.retry_delay(start + 14 * SECOND) < 2 * SECOND);
    }
}

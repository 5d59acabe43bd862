//! Timers of the state machine: tasks in order of their deadlines.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::time::{Duration, Instant};

use foca::Timer;

use crate::identity::Identity;

/// Task that runs at a deadline.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Task {
    /// Returns an expired timer to foca, the SWIM implementation.
    Swim(Timer<Identity>),
    /// Reminds a member that this node suspects it, so that it can refute the suspicion.
    RemindSuspect {
        /// The suspect.
        suspect: Identity,
        /// Number of reminders that follow.
        left: u8,
    },
    /// Sends a heartbeat to a predecessor in the heartbeat ring.
    Heartbeat,
    /// Pings the target of a probe again, or declares it down, unless it has answered.
    Ping {
        /// The target.
        member: Identity,
        /// Time of the first ping.
        since: Instant,
        /// Number of pings so far.
        sent: u32,
    },
    /// Gossips out of turn, after another member has declared one down.
    SpreadVerdict,
    /// Takes the next step of a rotation of keys.
    RotateKeys,
    /// Sends the digest of this node's state to a random member (push-pull).
    CompareDigests,
    /// Asks seeds that are not members to let this node join.
    AnnounceToSeeds,
    /// Requests a page of a push-pull transfer again if it did not arrive.
    RetryPull {
        /// The member that sends its state.
        peer: SocketAddr,
        /// Serial number of the request.
        serial: u64,
    },
    /// Checks whether this node knows the cluster well enough to claim addresses.
    CheckReadiness,
    /// Removes old claims and facts.
    Cleanup,
    /// Reports claims of this node that lost to the members whose claims won.
    ReportLostClaims {
        /// Pause until the next report.
        pause: Duration,
    },
    /// Checks which members still go down and come back repeatedly.
    CheckFlapping,
    /// Forgets the former members that are gone for good.
    ForgetFormerMembers,
    /// Requests the state of a member after this node has left, to learn of the claims of its addresses' new owners.
    FollowClaims,
}

/// Tasks in order of their deadlines. Tasks with the same deadline run in the order that foca requires, then in the
/// order in which they were added.
#[derive(Debug, Default)]
pub(super) struct Timers {
    queue: BTreeMap<(Instant, u8, u64), Task>,
    added: u64,
}

// === impl Timers ===

impl Timers {
    pub(super) fn add(&mut self, at: Instant, task: Task) {
        self.added = self.added.wrapping_add(1);
        self.queue.insert((at, task.order(), self.added), task);
    }

    pub(super) fn next_deadline(&self) -> Option<Instant> {
        self.queue.first_key_value().map(|((at, ..), _)| *at)
    }

    #[cfg(test)]
    pub(super) fn len(&self) -> usize {
        self.queue.len()
    }

    /// Removes and returns the first task that is due.
    pub(super) fn pop(&mut self, now: Instant) -> Option<Task> {
        let first = self.queue.first_entry().filter(|entry| entry.key().0 <= now)?;
        Some(first.remove())
    }

    /// Cancels foca's timers and all tasks of probes and suspicions, before foca is restarted.
    pub(super) fn cancel_swim(&mut self) {
        self.queue.retain(|_, task| !matches!(task, Task::Swim(_) | Task::RemindSuspect { .. } | Task::Ping { .. }));
    }

    /// Postpones the end of all suspicions by `extra`, the time in which this node did not run and could not receive
    /// refutations.
    pub(super) fn postpone_suspicions(&mut self, extra: Duration) {
        for ((at, order, added), task) in std::mem::take(&mut self.queue) {
            let suspicion = matches!(task, Task::Swim(Timer::ChangeSuspectToDown { .. }));
            let at = if suspicion { at.checked_add(extra).unwrap_or(at) } else { at };
            self.queue.insert((at, order, added), task);
        }
    }
}

// === impl Task ===

impl Task {
    /// Rank among tasks with the same deadline: foca requires indirect probes before the next probe, and both before
    /// the end of suspicions.
    const fn order(&self) -> u8 {
        if matches!(self, Self::Swim(Timer::SendIndirectProbe { .. })) {
            0
        } else if matches!(self, Self::Swim(Timer::ProbeRandomMember(_))) {
            1
        } else if matches!(self, Self::Swim(Timer::ChangeSuspectToDown { .. })) {
            2
        } else {
            3
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::origin;

    #[test]
    fn tasks_of_one_moment_run_in_focas_order() {
        let now = origin();
        let mut timers = Timers::default();
        let member = Identity::new("a", "192.0.2.1:7946".parse().unwrap(), 1);
        let suspicion = Timer::ChangeSuspectToDown { member_id: member.clone(), incarnation: 0, token: 0 };
        timers.add(now, Task::CompareDigests);
        timers.add(now, Task::Swim(suspicion.clone()));
        timers.add(now, Task::Swim(Timer::ProbeRandomMember(0)));
        timers.add(now, Task::Swim(Timer::SendIndirectProbe { probed_id: member, token: 0 }));
        let order: Vec<Task> = std::iter::from_fn(|| timers.pop(now)).collect();
        assert!(matches!(order[0], Task::Swim(Timer::SendIndirectProbe { .. })));
        assert!(matches!(order[1], Task::Swim(Timer::ProbeRandomMember(_))));
        assert_eq!(order[2], Task::Swim(suspicion));
        assert_eq!(order[3], Task::CompareDigests);
    }

    #[test]
    fn only_suspicions_are_postponed() {
        let now = origin();
        let mut timers = Timers::default();
        let member = Identity::new("a", "192.0.2.1:7946".parse().unwrap(), 1);
        timers.add(now, Task::Swim(Timer::ChangeSuspectToDown { member_id: member, incarnation: 0, token: 0 }));
        timers.add(now + Duration::from_millis(1), Task::CompareDigests);
        timers.postpone_suspicions(Duration::from_millis(150));
        assert_eq!(timers.pop(now), None);
        assert_eq!(timers.pop(now + Duration::from_millis(149)), Some(Task::CompareDigests));
        assert!(timers.pop(now + Duration::from_millis(150)).is_some());
    }
}

//! Rejoin, fresh start and leave.
//!
//! The state "down" is final for an identity of SWIM. After a partition both sides have declared each other down, so
//! each node that the other side knew renews its identity and rejoins. That does not affect its claims: in the larger
//! part no other node took over its addresses. But a node from the smaller part has lost its addresses, and took over
//! those of others that are alive: it makes a fresh start. Its new boot stamp voids its claims, as that of a restarted
//! process would.
//!
//! A node that stalled for longer than the others tolerate may have been declared down as well, and stops announcing.
//! It asks all members, and keeps its claims if none of them has declared it down. Otherwise it makes a fresh start.

use std::time::{Duration, Instant};

use foca::{AccumulatingRuntime, Identity as _, Member, State};
use rand::RngExt;

use super::Gossip;
use super::heartbeat::HeartbeatRing;
use super::readiness::{self, Readiness};
use super::timers::Task;
use crate::identity::Identity;
use crate::swim::new_swim;
use crate::wire::Message;

/// Rounds of gossip that spread this node's departure, in addition to the messages to all members.
const LEAVE_ROUNDS: u8 = 3;

/// Multiple of the tolerated stall after which the others have declared a node down: two probe periods, a round trip and
/// the suspicion have passed.
pub(super) const CERTAINLY_DOWN: u32 = 2;

/// Interval at which a node that left requests the state of a member.
const FOLLOW_INTERVAL: Duration = Duration::from_millis(200);

impl Gossip {
    /// Detects that this node did not run when it should have.
    pub(super) fn detect_stall(&mut self, now: Instant) {
        let due = self.next_deadline().map_or(now, |due| due.max(self.last_run));
        let late = now.saturating_duration_since(due);
        self.last_run = self.last_run.max(now);
        self.stalled(now, late);
    }

    /// Reacts to a stall: this node did not run for `late`, while the others may have kept running.
    pub(super) fn stalled(&mut self, now: Instant, late: Duration) {
        if late > self.profile.probe_period {
            // Refutations may wait in the socket, or were never sent because this node's probes were not.
            self.timers.postpone_suspicions(late);
            self.last_contact = self.last_contact.checked_add(late).unwrap_or(self.last_contact);
            self.ring.stalled(late);
        }
        let tolerance = self.profile.stall_tolerance();
        if late < tolerance || self.left || self.is_only_node() {
            return;
        }
        if late < tolerance.saturating_mul(CERTAINLY_DOWN) {
            self.confirm_claims(now);
        } else {
            self.fresh_start(now, self.me.boot);
        }
    }

    /// Handles [`Input::Confirm`](super::Input::Confirm).
    pub(super) fn confirm(&mut self, now: Instant, number: u64) {
        self.confirm = number;
        if self.is_only_node() {
            self.confirmed = number;
            self.view_changed = true;
        } else if self.readiness.is_ready() && !self.left {
            self.confirm_claims(now);
        }
    }

    /// Handles [`Input::Network`](super::Input::Network). Without members, the time to wait for them begins when the network is up.
    pub(super) fn update_network(&mut self, now: Instant, up: bool) {
        let returns = self.partition.update_network(now, up);
        self.review_downs(now);
        if returns && self.other_members().is_empty() && !self.is_only_node() {
            self.readiness = Readiness::new(now);
            self.view_changed = true;
            self.schedule(now, readiness::ALONE_TIMEOUT, Task::CheckReadiness);
        }
    }

    /// Whether this node knows of no other.
    fn is_only_node(&self) -> bool {
        self.seeds.is_empty() && self.swim.iter_membership_state().len() == 0
    }

    /// Makes this node unready until the others have confirmed that it is alive, and it has received their claims. A
    /// member that has declared it down reports that in its answer to the announcement.
    fn confirm_claims(&mut self, now: Instant) {
        let members = self.other_members();
        self.pulls.clear();
        let (readiness, wait) = if members.is_empty() {
            (Readiness::alone_before(now), readiness::SEED_TIMEOUT)
        } else {
            (Readiness::after_stall(now, self.profile.probe_rtt), self.profile.probe_rtt)
        };
        self.readiness = readiness;
        self.view_changed = true;
        self.schedule(now, wait, Task::CheckReadiness);
        self.schedule(now, readiness::SEED_TIMEOUT, Task::CheckReadiness);
        let asked = if members.is_empty() { self.seeds.iter().copied().collect() } else { members };
        self.announce_to_each(now, &asked);
        self.pull_from_any(now);
    }

    /// Introduces this node's renewed identity after it was declared down. Its claims stay valid.
    pub(super) fn rejoined(&mut self, now: Instant) {
        // A renewed identity leaves foca disconnected until the next datagram; the members are known, so reconnect it
        // now.
        self.call_swim(|swim, effects| swim.apply_many(std::iter::empty(), false, effects));
        let members = self.other_members();
        self.introduce_self(&members);
        // If this node was cut off, others own its addresses by now.
        self.pull_from_any(now);
    }

    /// Replaces this node's identity when a newer one is known at its address: its clock was set back before the start.
    pub(super) fn replace_stale_identity(&mut self, now: Instant, newest: &Identity) {
        if newest.addr == self.me.addr && newest.win_addr_conflict(&self.me) {
            self.fresh_start(now, newest.boot);
        }
    }

    /// Takes a new boot stamp, later than `after`, as a restart of the process would: this node's claims are void, and
    /// it waits for the state of others. Forgets what SWIM knew, above all which members are down: that may have been a
    /// mistake of this node, and is final for members that learn of it.
    pub(super) fn fresh_start(&mut self, now: Instant, after: u64) {
        self.counters.fresh_starts += 1;
        let known = self.other_members();
        // A member that does not come back may still be running and announcing its addresses.
        for member in self.members.values().filter(|member| member.name != self.me.name) {
            self.facts.node_lost(now, &member.name, member.boot);
        }
        let elapsed = u64::try_from(now.saturating_duration_since(self.started).as_millis()).unwrap_or(u64::MAX);
        let boot = self.started_ms.saturating_add(elapsed).max(after.saturating_add(1));
        let me = Identity { boot, rejoins: 0, ..self.me.clone() };
        (self.swim, self.broadcasts) = new_swim(me, &self.profile, self.rng.random());
        self.effects = AccumulatingRuntime::new();
        self.timers.cancel_swim();
        self.recently_down.clear();
        self.down.clear();
        self.unconfirmed_down.clear();
        self.lost_claims.clear();
        self.pulls.clear();
        // What this node took over without a network reached no client, so it must not count as the former owner.
        if self.partition.network_failed(now) {
            self.claims.undo_takeovers(&self.me.name);
            self.state_changed();
        }
        self.partition.reset();
        self.last_contact = now;
        self.ring = HeartbeatRing::new();
        let (readiness, wait) = if known.is_empty() {
            (Readiness::alone_before(now), readiness::SEED_TIMEOUT)
        } else {
            (Readiness::new(now), readiness::ALONE_TIMEOUT)
        };
        self.readiness = readiness;
        self.schedule(now, wait, Task::CheckReadiness);
        self.update_members(now);
        self.publish_own_facts();
        // The members answer by introducing themselves, which adds them again.
        self.introduce_self(&known);
        if known.is_empty() {
            for seed in self.seeds.clone() {
                self.announce(now, seed);
            }
        }
    }

    /// Leaves the cluster and notifies all members.
    pub(super) fn leave(&mut self, now: Instant) {
        if self.left {
            return;
        }
        let members = self.other_members();
        self.call_swim(|swim, effects| swim.leave_cluster(effects));
        for _ in 0..LEAVE_ROUNDS {
            self.call_swim(|swim, effects| swim.gossip(effects));
        }
        self.apply_effects(now);
        self.send_to_each(&members, &Message::Members(vec![Member::new(self.me.clone(), 0, State::Down)], None));
        self.left = true;
        self.pulls.clear();
        self.update_members(now);
        self.schedule(now, FOLLOW_INTERVAL, Task::FollowClaims);
    }

    /// Requests the state of a member after leaving: the claim of a successor may have been lost on its way to this
    /// node.
    pub(super) fn follow_claims(&mut self, now: Instant) {
        self.schedule(now, FOLLOW_INTERVAL, Task::FollowClaims);
        self.pull_from_any(now);
    }
}

//! The heartbeat ring: each member is monitored by two others, so that a crash is detected at once.
//!
//! SWIM probes random members, and by chance no member may probe one that is down for half a second. So all members
//! form a ring, and each sends heartbeats to its two predecessors alternately. A missed heartbeat is no more than a
//! reason to probe: the predecessor pings its successor again and again, and asks another member each time to do so
//! too. Any contact with the successor ends the probe.
//!
//! **Evidence.** Silence has three causes other than a crash: loss, a fault on this node's side, and a stall of the
//! successor. The number of pings rules out loss, whatever the time they take. Helpers rule out a fault of this node:
//! they are members that it asked to probe, and count once it has received something from them. With two such helpers the
//! successor is down after [`PINGS`] pings, otherwise after 50 % more. The duration of those pings is the longest
//! tolerated stall ([`Profile::stall_tolerance`](crate::Profile::stall_tolerance)).
//!
//! **Beats.** Heartbeats leave at the multiples of their interval on the wall clock, and the periodic tasks run then too. At
//! rest, most of the processor time goes into caches that have cooled during a sleep. Where the clocks of the nodes agree,
//! datagrams arrive just after the node's own, while its caches are warm. Nothing else depends on the clocks.
//!
//! SWIM keeps probing in addition and finds what the ring misses: a member that goes down together with both of its
//! predecessors, until the ring has closed. [Push-pull](super::push_pull) uses the same probe for a member that another
//! one no longer lists.

use std::collections::BTreeMap;
use std::collections::btree_map::Entry;
use std::net::{IpAddr, SocketAddr};
use std::time::{Duration, Instant};

use foca::Member;

use super::Gossip;
use super::timers::Task;
use crate::identity::Identity;
use crate::profile::Profile;
use crate::wire::{Message, Probe};

/// Number of members that monitor each member.
const MONITORS: usize = 2;

/// Pings that a member has to leave unanswered before it is declared down. At 20 % loss a running member misses them
/// all, and those of the other members, less than once in 10^10 probes.
const PINGS: u32 = 24;

/// Replaces [`PINGS`] when too few helpers confirm that this node's own network works.
const PINGS_UNCONFIRMED: u32 = PINGS + PINGS / 2;

/// Number of helpers that must answer, if the cluster has that many other members.
const ANSWERING_HELPERS: usize = 2;

/// The neighbours of this node in the heartbeat ring.
#[derive(Debug)]
pub(super) struct HeartbeatRing {
    /// Members that this node monitors.
    successors: Vec<Successor>,
    /// Members that monitor this node; the first one gets the next heartbeat.
    predecessors: Vec<SocketAddr>,
    /// Probes under way, by the address of their target.
    probes: BTreeMap<SocketAddr, MemberProbe>,
}

/// A member whose heartbeats this node expects.
#[derive(Debug)]
struct Successor {
    member: Identity,
    /// Deadline of the successor's next heartbeat.
    due: Instant,
}

/// Probe of a member that may be down.
#[derive(Debug)]
struct MemberProbe {
    member: Identity,
    since: Instant,
    /// Members that were asked to ping the member, and whether this node has received anything from them since.
    helpers: BTreeMap<SocketAddr, bool>,
}

// === impl HeartbeatRing ===

impl HeartbeatRing {
    /// The ring of a node without members.
    pub(super) const fn new() -> Self {
        Self { successors: Vec::new(), predecessors: Vec::new(), probes: BTreeMap::new() }
    }

    /// Time after which a heartbeat counts as missed. With two predecessors, each gets every other heartbeat.
    fn timeout(&self, profile: &Profile) -> Duration {
        let interval = if self.successors.len() < MONITORS { profile.probe_period / 2 } else { profile.probe_period };
        interval.saturating_add(profile.probe_period / 10)
    }

    /// Records contact with a member, directly or through another one: it ends a probe of that member, and confirms
    /// probes of others.
    pub(super) fn record_contact(&mut self, now: Instant, member: SocketAddr, profile: &Profile) {
        if self.probes.remove(&member).is_some() {
            self.expect_heartbeat(now, member, profile);
        }
        for answered in self.probes.values_mut().filter_map(|probe| probe.helpers.get_mut(&member)) {
            *answered = true;
        }
    }

    /// Sets the deadline of a successor's next heartbeat, after a heartbeat or a probe. Other traffic does not reset the
    /// deadline: it arrives at any time, and would delay the detection of a missed heartbeat.
    fn expect_heartbeat(&mut self, now: Instant, from: SocketAddr, profile: &Profile) {
        let timeout = self.timeout(profile);
        if let Some(successor) = self.successors.iter_mut().find(|successor| successor.member.addr == from) {
            successor.due = now.checked_add(timeout).unwrap_or(now);
        }
    }

    /// The probe of this member that began at `since`, unless it is over.
    fn probe(&mut self, member: &Identity, since: Instant) -> Option<&mut MemberProbe> {
        self.probes.get_mut(&member.addr).filter(|probe| probe.member == *member && probe.since == since)
    }

    /// Successors that are not being probed.
    fn unprobed(&self) -> impl Iterator<Item = &Successor> {
        self.successors.iter().filter(|successor| !self.probes.contains_key(&successor.member.addr))
    }

    /// Begins a probe of a member; `false` when one is under way.
    fn begin_probe(&mut self, now: Instant, member: &Identity) -> bool {
        let Entry::Vacant(entry) = self.probes.entry(member.addr) else { return false };
        entry.insert(MemberProbe { member: member.clone(), since: now, helpers: BTreeMap::new() });
        true
    }

    /// Successors that missed a heartbeat and are not being probed.
    fn overdue(&self, now: Instant) -> Vec<Identity> {
        self.unprobed().filter(|successor| successor.due <= now).map(|successor| successor.member.clone()).collect()
    }

    /// Time at which the next heartbeat may be missed.
    pub(super) fn next_due(&self) -> Option<Instant> {
        self.unprobed().map(|successor| successor.due).min()
    }

    /// Notes that this node did not run for `late`. Answers to its pings of that time may have been lost.
    pub(super) fn stalled(&mut self, late: Duration) {
        for successor in &mut self.successors {
            successor.due = successor.due.checked_add(late).unwrap_or(successor.due);
        }
        self.probes.clear();
    }

    /// Finds the neighbours of this node among the other members. A new successor is probed at once: it may have gone
    /// down together with its former predecessors.
    fn update(&mut self, now: Instant, me: SocketAddr, others: &[&Identity]) {
        self.probes.retain(|_, probe| others.contains(&&probe.member));

        let me = ring_position(me);
        let mut nearest = Vec::new();
        for &other in others {
            let position = ring_position(other.addr);
            let distance = (position < me, position);
            nearest.insert(nearest.partition_point(|(known, _)| *known < distance), (distance, other));
            // Only both ends matter.
            if nearest.len() > 2 * MONITORS {
                nearest.remove(MONITORS);
            }
        }

        self.predecessors = nearest.iter().rev().take(MONITORS).map(|(_, member)| member.addr).collect();
        let mut known = std::mem::take(&mut self.successors);
        let successor = |member| {
            let index = known.iter().position(|successor| successor.member == member);
            index.map_or(Successor { member, due: now }, |index| known.swap_remove(index))
        };
        self.successors = nearest.into_iter().take(MONITORS).map(|(_, member)| member.clone()).map(successor).collect();
    }
}

/// Position of an address in the ring. Addresses that differ in their last bits, which may share a rack or a switch,
/// are far from each other.
const fn ring_position(addr: SocketAddr) -> (u128, u16) {
    let bits = match addr.ip() {
        IpAddr::V4(ip) => ip.to_ipv6_mapped().to_bits(),
        IpAddr::V6(ip) => ip.to_bits(),
    };
    (bits.reverse_bits(), addr.port())
}

// === impl Gossip ===

impl Gossip {
    /// Sends a heartbeat to one of the predecessors. The predecessors take turns, so that one of them misses the next
    /// heartbeat soon after a crash.
    pub(super) fn send_heartbeat(&mut self, now: Instant) {
        if let Some(predecessor) = self.ring.predecessors.first().copied() {
            self.ring.predecessors.rotate_left(1);
            self.send(predecessor, &Message::Probe(Probe::Heartbeat));
        }
        self.timers.add(self.next_beat(now), Task::Heartbeat);
    }

    /// The first beat after an instant.
    pub(super) fn next_beat(&self, after: Instant) -> Instant {
        let interval = self.profile.probe_period / 2;
        let clock =
            Duration::from_millis(self.started_ms).saturating_add(after.saturating_duration_since(self.started));
        let past = Duration::from_nanos_u128(clock.as_nanos() % interval.as_nanos());
        after.checked_add(interval.saturating_sub(past)).unwrap_or(after)
    }

    /// The beat that is nearest to an instant. A periodic task that runs then needs no wake-up of its own.
    pub(super) fn nearest_beat(&self, at: Instant) -> Instant {
        self.next_beat(at.checked_sub(self.profile.probe_period / 4).unwrap_or(at))
    }

    /// Probes the successors that missed a heartbeat.
    pub(super) fn probe_overdue(&mut self, now: Instant) {
        for member in self.ring.overdue(now) {
            self.probe(now, member);
        }
    }

    /// Probes a member, unless a probe of it is under way.
    pub(super) fn probe(&mut self, now: Instant, member: Identity) {
        if self.ring.begin_probe(now, &member) {
            self.counters.checks += 1;
            self.ping(now, member, now, 0);
        }
    }

    /// Pings the target of a probe, until it answers or is down. `sent` pings remained without an answer.
    pub(super) fn ping(&mut self, now: Instant, member: Identity, since: Instant, sent: u32) {
        let mut helpers = self.other_members();
        helpers.retain(|helper| *helper != member.addr);
        let Some(probe) = self.ring.probe(&member, since) else { return };
        let answering = probe.helpers.values().filter(|answered| **answered).count();
        let confirmed = answering >= helpers.len().min(ANSWERING_HELPERS);
        if sent >= if confirmed { PINGS } else { PINGS_UNCONFIRMED } {
            self.counters.checks_failed += 1;
            self.declare_down(now, member);
            return;
        }
        self.send(member.addr, &Message::Probe(Probe::Ping { origin: None }));
        // No indirect probe with the first ping: most missed heartbeats are packet loss, and the first ack ends the
        // probe.
        if sent > 0
            && let Some(helper) = self.pick(&helpers)
        {
            if let Some(probe) = self.ring.probe(&member, since) {
                probe.helpers.entry(helper).or_default();
            }
            self.send(helper, &Message::Probe(Probe::PingReq { target: member.addr }));
        }
        // Counted from the start of the probe, so that late timers do not add up; but each ping has time for its
        // answer.
        let (sent, pause) = (sent.saturating_add(1), self.profile.suspect / PINGS);
        let next = since.checked_add(pause.saturating_mul(sent)).unwrap_or(now);
        let next = next.max(now.checked_add(pause / 2).unwrap_or(now));
        self.timers.add(next, Task::Ping { member, since, sent });
    }

    fn declare_down(&mut self, now: Instant, member: Identity) {
        let addr = member.addr;
        let down = Member::down(member);
        let disseminate = !self.is_isolated(now);
        self.call_swim(|swim, effects| swim.apply_many(std::iter::once(down.clone()), disseminate, effects));
        if disseminate {
            // The member itself gets the update too: if it is alive, it renews its identity.
            let recipients: Vec<SocketAddr> = self.other_members().into_iter().chain([addr]).collect();
            self.send_to_each(&recipients, &Message::Members(vec![down], self.contacts.age_ms(now, addr)));
        }
        self.apply_effects(now);
    }

    /// Asks a random other member to probe `target` in place of this node.
    pub(super) fn request_probe(&mut self, target: SocketAddr) {
        let mut helpers = self.other_members();
        helpers.retain(|helper| *helper != target);
        if let Some(helper) = self.pick(&helpers) {
            self.send(helper, &Message::Probe(Probe::PingReq { target }));
        }
    }

    pub(super) fn receive_probe(&mut self, now: Instant, from: SocketAddr, probe: Probe) {
        match probe {
            Probe::Heartbeat => self.ring.expect_heartbeat(now, from, &self.profile),
            Probe::Ping { origin } => {
                self.send(from, &Message::Probe(Probe::Ack { member: self.me.addr, origin }));
            }
            Probe::PingReq { target } => {
                // Whether or not the ping succeeds, the sender learns that this node works and can reach it.
                self.send(from, &Message::Probe(Probe::Heartbeat));
                if self.is_member(target) {
                    self.send(target, &Message::Probe(Probe::Ping { origin: Some(from) }));
                }
            }
            Probe::Ack { member, origin: None } => self.record_contact(now, member),
            Probe::Ack { origin: Some(origin), .. } => {
                if self.is_member(origin) {
                    self.send(origin, &Message::Probe(Probe::Ack { member: from, origin: None }));
                }
            }
        }
    }

    /// Updates the ring after members changed.
    pub(super) fn update_ring(&mut self, now: Instant) {
        let others = if self.left { Vec::new() } else { self.swim.iter_members().map(Member::id).collect() };
        self.ring.update(now, self.me.addr, &others);
        self.probe_overdue(now);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::origin;

    fn members(count: u8) -> Vec<Identity> {
        (0..count)
            .map(|last| Identity::new(format!("n{last}"), SocketAddr::from(([10, 0, 0, last], 7946)), 1))
            .collect()
    }

    fn ring_of(me: &Identity, all: &[Identity]) -> HeartbeatRing {
        let others: Vec<&Identity> = all.iter().filter(|other| *other != me).collect();
        let mut ring = HeartbeatRing::new();
        ring.update(origin(), me.addr, &others);
        ring
    }

    #[test]
    fn each_member_is_monitored_by_exactly_those_it_sends_heartbeats_to() {
        for count in 1..20 {
            let all = members(count);
            for me in &all {
                let mut predecessors = ring_of(me, &all).predecessors;
                predecessors.sort_unstable();
                let monitors: Vec<SocketAddr> = all
                    .iter()
                    .filter(|other| ring_of(other, &all).successors.iter().any(|successor| successor.member == *me))
                    .map(|other| other.addr)
                    .collect();
                assert_eq!(monitors, predecessors, "{count} members");
                assert_eq!(monitors.len(), MONITORS.min(usize::from(count) - 1));
            }
        }
    }

    #[test]
    fn a_successor_is_probed_at_once_and_after_each_missed_heartbeat() {
        let (all, profile) = (members(2), Profile::default());
        let mut ring = ring_of(&all[0], &all);
        let at = |ms| origin() + Duration::from_millis(ms);
        assert_eq!(ring.overdue(at(0)), [all[1].clone()]);
        assert!(ring.begin_probe(at(0), &all[1]));
        assert_eq!(ring.overdue(at(5)), [], "the probe is under way");
        assert!(!ring.begin_probe(at(5), &all[1]), "one at a time");
        ring.record_contact(at(5), all[1].addr, &profile);
        assert!(ring.probe(&all[1], at(0)).is_none(), "any contact ends it");
        ring.expect_heartbeat(at(50), all[1].addr, &profile);
        ring.record_contact(at(90), all[1].addr, &profile);
        assert_eq!(ring.overdue(at(109)), []);
        assert_eq!(ring.overdue(at(110)), [all[1].clone()], "only heartbeats count as such");
    }

    #[test]
    fn neighbours_by_address_do_not_monitor_each_other() {
        let all = members(16);
        for (me, next) in all.iter().zip(&all[1..]) {
            assert!(ring_of(me, &all).successors.iter().all(|successor| successor.member != *next));
        }
    }
}

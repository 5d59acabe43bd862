//! The addresses that this node no longer announces, and may still have connections to.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::time::{Duration, Instant};

use ferrolb_gossip::UdpFlows;

use super::spec::Spec;

/// Time after the end of an announcement in which routers and clients may still send new connections to the node.
pub(super) const LINGER: Duration = Duration::from_secs(60);
/// The same for what an earlier process may have announced.
const LINGER_AT_START: Duration = Duration::from_secs(10);
/// Least pause between two readings of conntrack, and its least ratio to their duration.
const PAUSE: Duration = Duration::from_secs(5);
const PAUSE_RATIO: u32 = 50;

/// The number of entries that conntrack has for an address.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Entries {
    /// Those of TCP connections.
    pub tcp: u64,
    /// Those of UDP flows.
    pub udp: u64,
}

/// The former addresses, and the schedule of the readings of conntrack.
#[derive(Debug)]
pub(super) struct Holdings {
    former: BTreeMap<IpAddr, Holding>,
    reading: Reading,
    /// Time of a reading out of turn.
    extra_reading: Option<Instant>,
    /// Time at which the pauses of all past readings would have ended. Readings out of turn may bring it up to [`LINGER`] ahead.
    rested: Instant,
}

#[derive(Debug)]
struct Holding {
    /// Time at which the announcement ended.
    since: Instant,
    /// Whether this process has announced the address. Otherwise only connections show that an earlier one did.
    was_announced: bool,
    /// `None`: not counted yet.
    connections: Option<u64>,
    /// Whether BGP has advertised the address. In layer 2, the other nodes remember a former owner by themselves.
    was_routed: bool,
    /// Whether UDP flows are among them, or may still come.
    may_have_flows: bool,
}

#[derive(Debug, Clone, Copy)]
enum Reading {
    NotBefore(Instant),
    RunningSince(Instant),
}

impl Holding {
    const fn new(since: Instant, was_announced: bool) -> Self {
        Self { since, was_announced, connections: None, was_routed: false, may_have_flows: true }
    }
}

impl Holdings {
    pub(super) fn new(now: Instant, spec: &Spec) -> Self {
        let unknown = |address: &IpAddr| (*address, Holding::new(now, false));
        let former = spec.kept_connections.addresses.iter().map(unknown).collect();
        Self { former, reading: Reading::NotBefore(now), extra_reading: None, rested: now }
    }

    pub(super) fn follow(&mut self, now: Instant, before: &Spec, after: &Spec) {
        for address in before.announced.difference(&after.announced) {
            let holding = Holding { was_routed: before.routed.contains(address), ..Holding::new(now, true) };
            self.former.insert(*address, holding);
            // Datagrams visit this node until it has counted. It may have taken the address only while it was cut off.
            if self.rested < now + LINGER {
                self.extra_reading = Some(now);
            }
        }
        let addresses = &after.kept_connections.addresses;
        self.former.retain(|address, _| addresses.contains(address) && !after.announced.contains(address));
    }

    /// The time of the next reading. A node without former addresses reads nothing.
    pub(super) fn next_deadline(&self) -> Option<Instant> {
        match self.reading {
            Reading::NotBefore(at) if !self.former.is_empty() => Some(self.extra_reading.unwrap_or(at).min(at)),
            Reading::NotBefore(_) | Reading::RunningSince(_) => None,
        }
    }

    /// Returns whether a reading is due, which then counts as running.
    pub(super) fn start_reading(&mut self, now: Instant) -> bool {
        let is_due = self.next_deadline().is_some_and(|at| at <= now);
        if is_due {
            self.reading = Reading::RunningSince(now);
            self.extra_reading = None;
        }
        is_due
    }

    /// Handles the result of a reading. Returns whether anything has changed.
    pub(super) fn counted(&mut self, now: Instant, counts: &BTreeMap<IpAddr, Entries>, took: Duration) -> bool {
        let Reading::RunningSince(began) = self.reading else { return false };
        self.reading = Reading::NotBefore(now + (took * PAUSE_RATIO).clamp(PAUSE, LINGER));
        self.rested = (self.rested.max(began) + took * PAUSE_RATIO).min(now + 2 * LINGER);

        let mut is_changed = false;
        for (address, holding) in self.former.iter_mut().filter(|(_, holding)| holding.since <= began) {
            let Entries { tcp, udp } = counts.get(address).copied().unwrap_or_default();
            let may_have_flows = udp > 0 || holding.was_routed && began < holding.since + LINGER;
            is_changed |= holding.connections.replace(tcp + udp) != Some(tcp + udp);
            is_changed |= std::mem::replace(&mut holding.may_have_flows, may_have_flows) != may_have_flows;
        }

        let before = self.former.len();
        self.former.retain(|_, holding| {
            let linger = if holding.was_announced { LINGER } else { LINGER_AT_START };
            holding.connections != Some(0) || began < holding.since + linger
        });
        is_changed || self.former.len() < before
    }

    /// The addresses of this node's rings that the claims of gossip do not show.
    pub(super) fn published(&self, spec: &Spec) -> BTreeSet<IpAddr> {
        let former = self.former.iter().filter(|(_, holding)| holding.was_announced || holding.connections > Some(0));
        former.map(|(address, _)| address).chain(&spec.routed).copied().collect()
    }

    /// What the other nodes need to know besides [`Holdings::published`] to pass datagrams.
    pub(super) fn udp_flows(&self, spec: &Spec) -> UdpFlows {
        let has_udp_port = |address: &IpAddr| spec.kept_connections.has_udp_port(*address);
        let mut flows = if spec.routed.iter().any(has_udp_port) { UdpFlows::InRanges } else { UdpFlows::None };
        for (_, holding) in self.former.iter().filter(|(address, it)| it.may_have_flows && has_udp_port(address)) {
            if !holding.was_announced && holding.connections.is_none() {
                return UdpFlows::Uncounted;
            }
            flows = UdpFlows::InRanges;
        }
        flows
    }

    /// The former addresses that have connections; `None`: some are not counted yet.
    pub(super) fn held(&self) -> Option<BTreeMap<IpAddr, u64>> {
        let mut held = BTreeMap::new();
        for (address, holding) in &self.former {
            if let count @ 1.. = holding.connections? {
                held.insert(*address, count);
            }
        }
        Some(held)
    }
}

//! The verdict on the machine of each other node. Uses no clock and no sockets.
//!
//! Gossip knows only whether a speaker runs. When a member is gone, a *burst* of probes shows whether its kernel still answers. Silence
//! means death only if the node answered while it was a member, since a firewall may drop all probes. So each member is probed when it
//! joins, and afterwards in turn with the others, at a rate that does not depend on their number.
//!
//! A node that is cut off cannot tell that from the death of all others. Whatever acts on a verdict needs its own guard against that case.
//!
//! The node's Lease cannot replace the probes: it is renewed only every 10 s, and until then a failed speaker and a failed node look alike.

mod boots;
mod burst;
mod members;

use std::collections::BTreeMap;
use std::net::{IpAddr, SocketAddr};
use std::time::{Duration, Instant};

use ferrolb_gossip::{NodeName, View};

use self::boots::Boots;
use self::burst::{ARP_PAUSE, Bursts};
pub use self::burst::{Probe, ProbeResult};
use self::members::Members;
use crate::plan::Outage;

/// Interval of bursts to a node that has left gossip, and of changes to [`Unreachable::checked`].
const GONE_INTERVAL: Duration = Duration::from_secs(5);
/// Interval of bursts to a dead node, since the routes to its pods return with the first answer. It is longer than the interval of the
/// rings' probes, so a node that answers those gets no burst.
const SHORT_INTERVAL: Duration = Duration::from_secs(1);
/// How long a node that has left gossip is probed, unless it is [kept](Prober::keep); by then Kubernetes has noticed a failure by itself.
const FORGET_AFTER: Duration = Duration::from_secs(60);

/// The verdict on another node.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum MachineState {
    /// The node's speaker is a member of gossip.
    Member,
    /// The speaker is gone, and the kernel answers or sends.
    WithoutSpeaker,
    /// The speaker is gone, and the kernel has stopped answering.
    Dead(Unreachable),
    /// The node is no member, and nothing more is known: it is silent as it was before, its first burst has not ended, or it has been
    /// gone for over a minute.
    Unverifiable,
}

/// The silence of a dead node.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Unreachable {
    /// The address that is silent: the one that the node had in gossip.
    pub address: IpAddr,
    /// End of the first silent burst.
    pub since: Instant,
    /// End of a recent silent burst. It changes every 5 s, since each change is written to the API server.
    pub checked: Instant,
}

/// The state machine that schedules probes and evaluates their results.
#[derive(Debug, Clone, Default)]
pub struct Prober {
    members: Members,
    former: BTreeMap<NodeName, FormerMember>,
    boots: Boots,
    bursts: Bursts,
}

/// A node that has left gossip, perhaps before this speaker started.
#[derive(Debug, Clone)]
struct FormerMember {
    address: SocketAddr,
    /// Whether the node answered as a member. Later answers promise nothing: they may be ICMP errors, whose rate Linux limits.
    answers: bool,
    /// Time of the last sign of life since the node left gossip.
    last_answer: Option<Instant>,
    state: MachineState,
    /// `None`: a burst is running.
    next_burst: Option<Instant>,
    /// Time until which a death is reported; `None`: that time is over, or the node was never a member.
    reported_until: Option<Instant>,
    forget_at: Instant,
    outage: Option<Outage>,
    /// The time for which bursts have found the node dead, and the end of the last one.
    dead_for: Option<(Downtime, Instant)>,
}

/// The time for which a node has been dead without interruption, while this node was in a position to judge.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Downtime {
    /// The whole time.
    pub total: Duration,
    /// Its last part, in which this node has not reached the API server.
    pub without_api_server: Duration,
}

// === impl Prober ===

impl Prober {
    /// Follows the members of gossip.
    pub fn members(&mut self, now: Instant, view: &View) {
        let others = view.members.iter().filter(|(name, _)| **name != view.me.name);
        // Most views differ only in claims and facts.
        if !others.clone().map(|(name, identity)| (name, identity.addr)).eq(self.members.addresses()) {
            self.follow_membership(now, view);
        }
        for (name, identity) in others {
            if let Some(facts) = view.facts.get(name) {
                self.boots.read(now, name, identity.addr.ip(), facts);
            }
        }
    }

    fn follow_membership(&mut self, now: Instant, view: &View) {
        for (name, member) in self.members.remove_missing(view) {
            self.bursts.cancel(&name);
            let suspicion = view.lost.contains_key(&name).then_some(Outage::Suspected);
            let former = FormerMember {
                answers: member.answers,
                reported_until: Some(now + FORGET_AFTER),
                outage: if self.boots.left(&name) { Some(Outage::Booting) } else { suspicion },
                ..FormerMember::new(now, member.address)
            };
            self.former.insert(name, former);
        }

        for (name, identity) in &view.members {
            let address = identity.addr;
            if *name != view.me.name && !self.members.contains(name.as_str()) {
                let former = self.former.remove(name);
                if former.as_ref().is_some_and(|node| node.outage.is_some()) {
                    self.boots.returned(now, name, address.ip());
                }

                // The restart of a speaker changes no firewall.
                let answers = former.is_some_and(|node| node.answers && node.address == address);
                self.bursts.cancel(name);
                self.members.add(now, name, address, answers);
            }
        }
    }

    /// Adds nodes that are no members when gossip becomes ready. Each is probed until it answers.
    pub fn add_unknown(&mut self, now: Instant, nodes: impl IntoIterator<Item = (NodeName, SocketAddr)>) {
        let mut at = now;
        for (name, address) in nodes {
            self.former.entry(name).or_insert_with(|| FormerMember::new(at, address));
            at += ARP_PAUSE;
        }
    }

    /// Probes a former member for another minute.
    pub fn keep(&mut self, now: Instant, name: &NodeName) {
        if let Some(node) = self.former.get_mut(name) {
            node.forget_at = now + FORGET_AFTER;
        }
    }

    /// Discards the time for which nodes have been dead, since this node may be the one that is cut off.
    pub fn doubt_deaths(&mut self) {
        for node in self.former.values_mut() {
            node.dead_for = None;
        }
    }

    /// Notes that the API server is reached, so that Kubernetes can give a dead node up.
    pub fn api_server_answered(&mut self) {
        for (downtime, _) in self.former.values_mut().filter_map(|node| node.dead_for.as_mut()) {
            downtime.without_api_server = Duration::ZERO;
        }
    }

    /// The downtime of a node; `None`: it is not dead, or that is in doubt.
    pub fn downtime(&self, node: &str) -> Option<Downtime> {
        let (downtime, _) = self.former.get(node)?.dead_for?;
        Some(downtime)
    }

    /// Notes that an address has just answered a probe of the rings.
    ///
    /// That proves life. It does not prove that this machine's probes are answered, since it may have taken the tunnel.
    pub fn ring_answered(&mut self, now: Instant, address: IpAddr) {
        for (name, node) in self.former.iter_mut().filter(|(_, node)| node.address.ip() == address) {
            self.bursts.cancel(name);
            node.answered(now);
            node.dead_for = None;
            node.next_burst = Some(now + SHORT_INTERVAL);
        }
    }

    /// The next probe to send. The result of each must be passed to [`result`](Self::result).
    pub fn poll(&mut self, now: Instant) -> Option<Probe> {
        self.boots.expire(now);
        self.former.retain(|name, node| {
            let expired = node.forget_at <= now;
            if expired {
                self.boots.forget(name);
            }
            !expired
        });
        for node in self.former.values_mut() {
            node.reported_until.take_if(|until| *until <= now);
        }

        // Nodes that are known to be dead must not delay the verdict on another.
        let due = self.former.iter_mut().filter(|(_, node)| node.next_burst.is_some_and(|at| at <= now));
        if self.bursts.has_room()
            && let Some((name, node)) = due.min_by_key(|(_, node)| (node.silence().is_some(), node.next_burst))
        {
            node.next_burst = None;
            self.bursts.start(now, name.clone(), node.address, false);
        } else if let Some((name, address)) = self.members.take_due(now) {
            self.bursts.start(now, name, address, true);
        }

        self.bursts.poll(now)
    }

    /// Handles the result of a probe.
    pub fn result(&mut self, now: Instant, probe: &Probe, result: ProbeResult) {
        let Some(result) = self.bursts.result(probe, result) else { return };
        match self.former.get_mut(&probe.node) {
            Some(node) => node.end_burst(now, result),
            None => self.members.end_burst(now, &probe.node, result),
        }
    }

    /// Time at which to call [`poll`](Self::poll) again if nothing happens before; `None`: never.
    pub fn next_deadline(&self) -> Option<Instant> {
        let has_room = self.bursts.has_room();
        let due = self.former.values().filter_map(|node| node.next_burst.filter(|_| has_room));
        let ends = self.former.values().map(|node| node.reported_until.unwrap_or(node.forget_at));
        let booted = self.boots.next_deadline();
        due.chain(ends).chain(booted).chain(self.members.next_deadline()).chain(self.bursts.next_deadline()).min()
    }

    /// The verdict on another node.
    pub fn state(&self, node: &str) -> MachineState {
        if self.members.contains(node) {
            return MachineState::Member;
        }
        self.former.get(node).map_or(MachineState::Unverifiable, |node| node.state)
    }

    /// Time of a node's last sign of life since it left gossip; `None`: it has given none, or is no longer probed.
    pub fn last_answer(&self, node: &str) -> Option<Instant> {
        self.former.get(node)?.last_answer
    }

    /// The dead nodes that have left gossip within the last minute.
    pub fn unreachable(&self) -> BTreeMap<NodeName, Unreachable> {
        let reported = self.former.iter().filter(|(_, node)| node.reported_until.is_some());
        reported.filter_map(|(name, node)| Some((name.clone(), node.silence()?))).collect()
    }

    /// The outages, each with its node and the address that is probed.
    pub fn outages(&self) -> impl Iterator<Item = (&NodeName, IpAddr, Outage)> {
        let booting =
            self.boots.booting().filter(|(name, _)| self.former.get(*name).is_none_or(|node| node.outage.is_none()));
        let booting = booting.map(|(name, address)| (name, address, Outage::Booting));
        let former =
            self.former.iter().filter_map(|(name, node)| Some((name, node.address.ip(), node.outage.clone()?)));
        former.chain(booting)
    }

    /// The members that have answered no probe for half a minute or more. After a crash they would be unverifiable.
    pub fn silent_members(&self) -> impl Iterator<Item = &NodeName> {
        self.members.silent()
    }
}

// === impl FormerMember ===

impl FormerMember {
    fn new(first_burst: Instant, address: SocketAddr) -> Self {
        Self {
            address,
            answers: false,
            last_answer: None,
            state: MachineState::Unverifiable,
            next_burst: Some(first_burst),
            reported_until: None,
            forget_at: first_burst + FORGET_AFTER,
            outage: None,
            dead_for: None,
        }
    }

    const fn silence(&self) -> Option<Unreachable> {
        if let MachineState::Dead(silence) = self.state { Some(silence) } else { None }
    }

    /// Handles an answer. A node that was silent counts as booting, until its speaker shows by the boot ID whether it has rebooted.
    fn answered(&mut self, now: Instant) {
        self.last_answer = Some(now);
        self.state = MachineState::WithoutSpeaker;
        self.outage = match self.outage {
            None | Some(Outage::Suspected) => None,
            Some(_) => Some(Outage::Booting),
        };
    }

    fn end_burst(&mut self, now: Instant, result: ProbeResult) {
        let dead_before = self.dead_for.take();
        let mut interval = GONE_INTERVAL;
        match result {
            ProbeResult::Answered => {
                self.answered(now);
                if self.outage.is_none() && self.reported_until.is_none() {
                    self.forget_at = now;
                }
            }
            // The node sends, but does not answer. A new firewall rule may cause that and leave the pods reachable, so the node is not
            // dead: its pods are avoided, and their routes and connections stay.
            ProbeResult::OneWay => {
                self.last_answer = Some(now);
                self.state = MachineState::WithoutSpeaker;
                self.outage = Some(Outage::Silent);
            }
            ProbeResult::Silent if self.answers => {
                let first = Unreachable { address: self.address.ip(), since: now, checked: now };
                let mut silence = self.silence().unwrap_or(first);
                if silence.checked + GONE_INTERVAL <= now {
                    silence.checked = now;
                }
                self.state = MachineState::Dead(silence);
                self.outage = Some(Outage::Silent);
                interval = SHORT_INTERVAL;

                // A long gap between two bursts means that this node has stalled, and does not count as time for which the other was dead.
                let (mut downtime, last) = dead_before.unwrap_or((Downtime::default(), now));
                let step = (now - last).min(2 * SHORT_INTERVAL);
                downtime.total += step;
                downtime.without_api_server += step;
                self.dead_for = Some((downtime, now));
            }
            ProbeResult::Silent => {
                self.state = MachineState::Unverifiable;
                self.outage = Some(Outage::Silent);
            }
            ProbeResult::Failed => interval = SHORT_INTERVAL,
        }
        self.next_burst = Some(now + interval);
    }
}

#[cfg(test)]
mod tests;

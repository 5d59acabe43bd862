//! The members of gossip: whether each answers probes, and when it is probed next.

use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;
use std::time::{Duration, Instant};

use ferrolb_gossip::{NodeName, View};

use super::burst::{ARP_PAUSE, ProbeResult};

/// Least time between two bursts of a member at rest.
const INTERVAL: Duration = Duration::from_secs(60);
/// The pauses after unanswered bursts, before a member counts as silent. Their sum is longer than the time for which a crashed node stays
/// a member with the slowest profile of gossip.
const RETRIES: [Duration; 3] = [Duration::from_secs(1), Duration::from_secs(5), Duration::from_secs(25)];
/// Least time between two bursts from one queue at rest.
const PAUSE: Duration = Duration::from_secs(5);
/// The same for members in doubt. Gossip sends facts to a new member directly, so its burst needs no further ARP request.
const SHORT_PAUSE: Duration = Duration::from_millis(20);

/// The other members. Each is in one queue, unless its burst is running.
#[derive(Debug, Clone, Default)]
pub(super) struct Members {
    nodes: BTreeMap<NodeName, Member>,
    /// New members, and those that have just missed a burst.
    in_doubt: Queue,
    answering: Queue,
    silent: Queue,
}

#[derive(Debug, Clone)]
pub(super) struct Member {
    pub(super) address: SocketAddr,
    /// Whether the node has answered, and has not counted as silent since.
    pub(super) answers: bool,
    /// Number of bursts since the last answer.
    unanswered: usize,
    /// Its time in its queue.
    due: Instant,
}

/// Members by the earliest time of their next burst.
#[derive(Debug, Clone, Default)]
struct Queue {
    waiting: BTreeSet<(Instant, NodeName)>,
    paused_until: Option<Instant>,
}

// === impl Members ===

impl Members {
    pub(super) fn contains(&self, name: &str) -> bool {
        self.nodes.contains_key(name)
    }

    pub(super) fn addresses(&self) -> impl Iterator<Item = (&NodeName, SocketAddr)> {
        self.nodes.iter().map(|(name, member)| (name, member.address))
    }

    pub(super) fn silent(&self) -> impl Iterator<Item = &NodeName> {
        self.nodes.iter().filter(|(_, member)| member.is_silent()).map(|(name, _)| name)
    }

    pub(super) fn add(&mut self, now: Instant, name: &NodeName, address: SocketAddr, answers: bool) {
        self.nodes.insert(name.clone(), Member { address, answers, unanswered: 0, due: now });
        self.in_doubt.waiting.insert((now, name.clone()));
    }

    /// Removes and returns the members that a view lacks, or has at another address.
    pub(super) fn remove_missing(&mut self, view: &View) -> Vec<(NodeName, Member)> {
        let mut missing = Vec::new();
        for (name, member) in &self.nodes {
            if view.members.get(name).is_none_or(|identity| identity.addr != member.address) {
                missing.push((name.clone(), member.clone()));
            }
        }

        for (name, member) in &missing {
            self.nodes.remove(name);
            for queue in [&mut self.in_doubt, &mut self.answering, &mut self.silent] {
                queue.waiting.remove(&(member.due, name.clone()));
            }
        }
        missing
    }

    /// The next member to probe.
    pub(super) fn take_due(&mut self, now: Instant) -> Option<(NodeName, SocketAddr)> {
        for (queue, pause) in
            [(&mut self.in_doubt, SHORT_PAUSE), (&mut self.answering, PAUSE), (&mut self.silent, PAUSE)]
        {
            if queue.next_deadline().is_some_and(|at| at <= now) {
                queue.paused_until = Some(now + pause);
                let (_, name) = queue.waiting.pop_first()?;
                let address = self.nodes.get(&name)?.address;
                return Some((name, address));
            }
        }
        None
    }

    /// Handles the result of a burst.
    ///
    /// Firewalls tend to change on all nodes at once. So a member that leaves its queue shortens the pause before the next one.
    pub(super) fn end_burst(&mut self, now: Instant, name: &NodeName, result: ProbeResult) {
        let Some(member) = self.nodes.get_mut(name) else { return };
        if result == ProbeResult::Answered {
            if member.is_silent() {
                self.silent.paused_until = Some(now + ARP_PAUSE);
            }
            member.answers = true;
            member.unanswered = 0;
            member.due = now + INTERVAL;
            self.answering.waiting.insert((member.due, name.clone()));
            return;
        }

        if member.answers && member.unanswered == 0 {
            self.answering.paused_until = Some(now + ARP_PAUSE);
        }
        if let Some(pause) = RETRIES.get(member.unanswered) {
            member.due = now + *pause;
            self.in_doubt.waiting.insert((member.due, name.clone()));
        } else {
            member.answers = false;
            member.due = now + INTERVAL;
            self.silent.waiting.insert((member.due, name.clone()));
        }
        member.unanswered = member.unanswered.saturating_add(1);
    }

    pub(super) fn next_deadline(&self) -> Option<Instant> {
        [&self.in_doubt, &self.answering, &self.silent].into_iter().filter_map(Queue::next_deadline).min()
    }
}

// === impl Member ===

impl Member {
    const fn is_silent(&self) -> bool {
        self.unanswered > RETRIES.len()
    }
}

// === impl Queue ===

impl Queue {
    fn next_deadline(&self) -> Option<Instant> {
        let (due, _) = self.waiting.first()?;
        self.paused_until.max(Some(*due))
    }
}

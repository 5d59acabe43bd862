//! Finds nodes whose machine is down, and not only their speaker: for `--fail-endpoints`.
//!
//! A member that has left gossip has no speaker. A TCP connection to one of its ports shows whether its machine is down too: a running
//! kernel accepts or refuses it at once, with or without a listener. A timeout counts only for a node that answered while it was a member;
//! for other nodes a firewall may be dropping the connection.

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::time::{Duration, Instant};

use ferrolb_gossip::{NodeName, View};

/// Interval of probes to a member, which show whether it answers at all.
const MEMBER_INTERVAL: Duration = Duration::from_secs(60);
/// Interval of probes to a node that has left gossip.
const GONE_INTERVAL: Duration = Duration::from_secs(5);
/// How long a node that has left gossip is probed; by then Kubernetes has noticed a failure by itself.
const FORGET_AFTER: Duration = Duration::from_secs(60);
/// Maximum number of concurrent probes; each takes up to three sockets.
const MAX_CONCURRENT: usize = 16;

/// The result of a probe.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ProbeResult {
    /// The kernel accepted or refused: the machine is up.
    Answered,
    /// No answer in time, or the neighbours report the host as unreachable.
    Silent,
    /// The probe could not be sent.
    Failed,
}

/// A node that does not answer.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Unreachable {
    /// Time of the first silent probe.
    pub since: Instant,
    /// Time of the last silent probe.
    pub checked: Instant,
}

/// Schedules probes and evaluates their results. Uses no clock and no sockets.
#[derive(Debug, Default)]
pub struct Prober {
    nodes: BTreeMap<NodeName, Target>,
    running: usize,
}

/// A node that is or was a member.
#[derive(Debug)]
struct Target {
    ip: IpAddr,
    /// Whether the last probe as a member was answered.
    answers: bool,
    /// Time at which the node left gossip.
    gone: Option<Instant>,
    unreachable: Option<Unreachable>,
    /// Time of the next probe; `None`: one is running.
    next: Option<Instant>,
    /// Incremented when the node leaves or joins, so that results of earlier probes are ignored.
    generation: u32,
}

/// A node to probe.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Probe {
    /// Name of the node.
    pub node: NodeName,
    /// Its gossip address.
    pub ip: IpAddr,
    generation: u32,
}

// === impl Prober ===

impl Prober {
    /// Updates the targets from the members of gossip.
    pub fn members(&mut self, now: Instant, view: &View) {
        for (name, identity) in view.members.iter().filter(|(name, _)| **name != view.me.name) {
            let ip = identity.addr.ip();
            match self.nodes.get_mut(name) {
                Some(node) if node.gone.is_none() && node.ip == ip => {}
                known => {
                    let generation = known.map_or(0, |node| node.generation.wrapping_add(1));
                    let new = Target { ip, answers: false, gone: None, unreachable: None, next: Some(now), generation };
                    self.nodes.insert(name.clone(), new);
                }
            }
        }
        let left =
            self.nodes.iter_mut().filter(|(name, node)| node.gone.is_none() && !view.members.contains_key(*name));
        for (_, node) in left {
            node.gone = Some(now);
            node.next = Some(now);
            node.generation = node.generation.wrapping_add(1);
        }
    }

    /// The next due probe; nodes that have left come first. Pass its result to [`result`](Self::result).
    pub fn poll(&mut self, now: Instant) -> Option<Probe> {
        self.nodes.retain(|_, node| node.gone.is_none_or(|gone| now.duration_since(gone) < FORGET_AFTER));
        if self.running >= MAX_CONCURRENT {
            return None;
        }
        let due = self.nodes.iter_mut().filter(|(_, node)| node.next.is_some_and(|next| next <= now));
        let (name, node) = due.min_by_key(|(_, node)| node.gone.is_none())?;
        node.next = None;
        self.running += 1;
        Some(Probe { node: name.clone(), ip: node.ip, generation: node.generation })
    }

    /// Handles the result of a probe.
    pub fn result(&mut self, now: Instant, probe: &Probe, result: ProbeResult) {
        self.running = self.running.saturating_sub(1);
        let Some(node) = self.nodes.get_mut(&probe.node).filter(|node| node.generation == probe.generation) else {
            return;
        };
        if node.gone.is_none() {
            node.answers = result == ProbeResult::Answered;
            node.next = Some(now + MEMBER_INTERVAL);
            return;
        }
        node.next = Some(now + GONE_INTERVAL);
        match result {
            ProbeResult::Silent if node.answers => {
                let since = node.unreachable.map_or(now, |unreachable| unreachable.since);
                node.unreachable = Some(Unreachable { since, checked: now });
            }
            ProbeResult::Silent | ProbeResult::Failed => {}
            ProbeResult::Answered => node.unreachable = None,
        }
    }

    /// Time at which to call [`poll`](Self::poll) again if nothing happens before; `None`: never.
    pub fn next_deadline(&self) -> Option<Instant> {
        let due = self.nodes.values().filter_map(|node| node.next);
        let due = due.filter(|_| self.running < MAX_CONCURRENT);
        due.chain(self.nodes.values().filter_map(|node| Some(node.gone? + FORGET_AFTER))).min()
    }

    /// The nodes that are gone and do not answer.
    pub fn unreachable(&self) -> BTreeMap<NodeName, Unreachable> {
        self.nodes.iter().filter_map(|(name, node)| Some((name.clone(), node.unreachable?))).collect()
    }
}

#[cfg(test)]
mod tests;

//! Finds nodes whose machine is down, and not only their speaker: for `--fail-endpoints`.
//!
//! A member that has left gossip has no speaker. A TCP connection to one of its ports shows whether its machine is down too: a running
//! kernel accepts or refuses it at once, with or without a listener. A timeout counts only for a node that answered while it was a member;
//! for other nodes a firewall may be dropping the connection. A firewall may also have changed since, so the ports of the speaker itself
//! are tried too, which it has used until it left, and a ping.

use std::collections::BTreeMap;
use std::net::{IpAddr, SocketAddr};
use std::time::{Duration, Instant};

use ferrolb_gossip::{NodeName, View};

/// The kubelet's port, which firewalls are the most likely to allow. Nothing is sent, and no listener is needed.
const KUBELET_PORT: u16 = 10250;
/// Interval of probes to a member, which show whether it answers at all.
const MEMBER_INTERVAL: Duration = Duration::from_secs(60);
/// Interval of probes to a node that has left gossip.
const GONE_INTERVAL: Duration = Duration::from_secs(5);
/// Interval of probes to an unreachable node: the routes to its pods return with the first answer.
const SILENT_INTERVAL: Duration = Duration::from_secs(1);
/// How long a node that has left gossip is probed; by then Kubernetes has noticed a failure by itself.
const FORGET_AFTER: Duration = Duration::from_secs(60);
/// Maximum number of concurrent probes; each takes up to nine sockets.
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
    /// The address that is silent: the one that the node had in gossip.
    pub address: IpAddr,
    /// Time of the first silent probe.
    pub since: Instant,
    /// Time of a recent silent probe. It changes every 5 s, since each change is written to the API server.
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
    address: SocketAddr,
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
    pub address: SocketAddr,
    is_gone: bool,
    generation: u32,
}

// === impl Probe ===

impl Probe {
    /// The TCP ports to connect to. An answer from any of them counts.
    pub const fn tcp_ports(&self) -> &'static [u16] {
        if self.is_gone { &[KUBELET_PORT, ferrolb_bgp::driver::PORT] } else { &[KUBELET_PORT] }
    }

    /// The UDP port to send an empty datagram to, which a kernel without a speaker refuses by ICMP; `None`: a speaker runs.
    pub const fn udp_port(&self) -> Option<u16> {
        if self.is_gone { Some(self.address.port()) } else { None }
    }
}

// === impl Prober ===

impl Prober {
    /// Updates the targets from the members of gossip.
    pub fn members(&mut self, now: Instant, view: &View) {
        for (name, identity) in view.members.iter().filter(|(name, _)| **name != view.me.name) {
            let address = identity.addr;
            match self.nodes.get_mut(name) {
                Some(node) if node.gone.is_none() && node.address == address => {}
                known => {
                    let generation = known.map_or(0, |node| node.generation.wrapping_add(1));
                    let new =
                        Target { address, answers: false, gone: None, unreachable: None, next: Some(now), generation };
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
        Some(Probe {
            node: name.clone(),
            address: node.address,
            is_gone: node.gone.is_some(),
            generation: node.generation,
        })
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
                node.next = Some(now + SILENT_INTERVAL);
                let unreachable = node.unreachable.get_or_insert(Unreachable {
                    address: node.address.ip(),
                    since: now,
                    checked: now,
                });
                if now >= unreachable.checked + GONE_INTERVAL {
                    unreachable.checked = now;
                }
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

//! The real prober of a speaker, with the packets that its driver sends.

use std::collections::BTreeSet;
use std::time::{Duration, Instant};

use ferrolb_gossip::{NodeName, View};
use ferrolb_speaker::reachability::{Probe, ProbeResult, Prober};

use super::Node;

/// Connections per probe, and the time from one to the next.
const ATTEMPTS: u32 = 3;
const TIMEOUT: Duration = Duration::from_millis(100);

/// Time that an answer takes.
const ROUND_TRIP: Duration = Duration::from_micros(600);

/// The prober and its running probes.
#[derive(Default)]
pub(crate) struct Probes {
    prober: Prober,
    running: Vec<RunningProbe>,
    /// The nodes that were reported as unreachable last.
    unreachable: BTreeSet<NodeName>,
}

struct RunningProbe {
    probe: Probe,
    attempts: u32,
    /// Time at which the next connection is answered or not.
    due: Instant,
}

// === impl Probes ===

impl Probes {
    /// Takes a new view.
    pub(crate) fn members(&mut self, now: Instant, view: &View) {
        self.prober.members(now, view);
    }

    /// Lets time pass; `answering` are the ports that answer now. Returns the unreachable nodes if they have changed.
    pub(crate) fn run(&mut self, now: Instant, answering: &BTreeSet<(Node, u16)>) -> Option<BTreeSet<NodeName>> {
        for mut running in std::mem::take(&mut self.running) {
            if running.due > now {
                self.running.push(running);
            } else if running.attempts == ATTEMPTS {
                self.prober.result(now, &running.probe, ProbeResult::Silent);
            } else if running.is_answered(answering) {
                self.prober.result(now, &running.probe, ProbeResult::Answered);
            } else {
                running.attempts += 1;
                running.due = now + TIMEOUT;
                self.running.push(running);
            }
        }
        while let Some(probe) = self.prober.poll(now) {
            self.running.push(RunningProbe { probe, attempts: 0, due: now + ROUND_TRIP });
        }

        let unreachable: BTreeSet<NodeName> = self.prober.unreachable().into_keys().collect();
        if unreachable == self.unreachable {
            return None;
        }
        self.unreachable.clone_from(&unreachable);
        Some(unreachable)
    }

    /// Time at which to call [`run`](Self::run).
    pub(crate) fn next_deadline(&self) -> Option<Instant> {
        self.running.iter().map(|running| running.due).chain(self.prober.next_deadline()).min()
    }

    /// Whether a probe waits for its answer.
    pub(crate) const fn is_probing(&self) -> bool {
        !self.running.is_empty()
    }

    /// The nodes that count as dead.
    pub(crate) fn unreachable(&self) -> BTreeSet<Node> {
        self.unreachable.iter().filter_map(Node::named).collect()
    }
}

// === impl RunningProbe ===

impl RunningProbe {
    /// Whether the next attempt is answered. The first one tries one port only.
    fn is_answered(&self, answering: &BTreeSet<(Node, u16)>) -> bool {
        let Some(node) = Node::at(self.probe.address.ip()) else { return false };
        let ports = self.probe.tcp_ports().iter().copied().chain(self.probe.udp_port());
        let tried = if self.attempts == 0 { 1 } else { usize::MAX };
        ports.take(tried).any(|port| answering.contains(&(node, port)))
    }
}

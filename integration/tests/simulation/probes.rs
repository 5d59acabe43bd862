//! The real prober of a speaker, with the packets that its driver sends.

use std::collections::BTreeSet;
use std::time::{Duration, Instant};

use ferrolb_gossip::{NodeName, View};
use ferrolb_speaker::reachability::{Probe, ProbeResult, Prober};

use super::Node;
use crate::network::KUBELET_PORT;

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
    is_lost: bool,
    /// Time at which the answer arrives, or at which the wait for a lost one ends.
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
            } else if running.is_lost {
                self.prober.result(now, &running.probe, ProbeResult::Silent);
            } else if running.is_answered(answering) {
                self.prober.result(now, &running.probe, ProbeResult::Answered);
            } else {
                running.is_lost = true;
                running.due = now + running.probe.timeout();
                self.running.push(running);
            }
        }
        while let Some(probe) = self.prober.poll(now) {
            self.running.push(RunningProbe { probe, is_lost: false, due: now + ROUND_TRIP });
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
    /// Whether the probe is answered. A simulated firewall that closes the kubelet's port drops pings too.
    fn is_answered(&self, answering: &BTreeSet<(Node, u16)>) -> bool {
        let Some(node) = Node::at(self.probe.address.ip()) else { return false };
        let ports = self.probe.tcp_ports().iter().copied().chain(self.probe.udp_port());
        ports.chain([KUBELET_PORT]).any(|port| answering.contains(&(node, port)))
    }
}

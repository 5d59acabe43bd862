//! The thread of the rings, on the model of a kernel.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::{Duration, Instant};

use ferrolb_gossip::{RingFacts, View};
use ferrolb_netfilter::probe::Answer;
use ferrolb_netfilter::ring::NextHop;
use ferrolb_source::Cluster;
use ferrolb_speaker::NodePlan;
use ferrolb_speaker::network::Network;
use ferrolb_speaker::node::{Observation, Phase};
use ferrolb_speaker::rings::{Entries, Input, Output, Rings, Spec, StaleEntries};

use super::Process;
use crate::Node;
use crate::machine::Machine;

/// What a spec is made of.
type Inputs = (Arc<View>, Arc<Cluster>, Arc<NodePlan>, Arc<Network>);

#[derive(Default)]
pub(crate) struct RingThread {
    /// The rings and their last inputs; `None`: the speaker does not know its link or the cluster yet.
    running: Option<(Rings, Inputs)>,
    facts: Option<RingFacts>,
}

// === impl RingThread ===

impl RingThread {
    pub(super) fn next_deadline(&self) -> Option<Instant> {
        self.running.as_ref()?.0.next_deadline()
    }

    /// Passes on what the speaker knows, if that has changed.
    fn follow(&mut self, now: Instant, node: &ferrolb_speaker::Node, has_rules: bool) {
        let (snapshot, plan, network) = (node.snapshot(), node.plan(), node.network());
        let is_same = self.running.as_ref().is_some_and(|(_, last)| {
            Arc::ptr_eq(&last.0, &snapshot.view)
                && Arc::ptr_eq(&last.1, &snapshot.cluster)
                && Arc::ptr_eq(&last.2, plan)
                && Arc::ptr_eq(&last.3, network)
        });
        let Some(local) = network.local.as_ref().filter(|_| !is_same && !snapshot.cluster.nodes.is_empty()) else {
            return;
        };

        let spec = Spec::new(Arc::clone(&snapshot.view), &snapshot.cluster, plan, local.clone());
        let rings = match self.running.take() {
            Some((mut rings, _)) => {
                rings.handle(now, Input::Spec(Box::new(spec)));
                rings
            }
            None => Rings::new(now, spec, has_rules),
        };
        let inputs = (Arc::clone(&snapshot.view), Arc::clone(&snapshot.cluster), Arc::clone(plan), Arc::clone(network));
        self.running = Some((rings, inputs));
    }
}

// === impl Process ===

impl Process {
    /// Runs the thread of the rings. Returns its probes.
    pub(crate) fn run_rings(&mut self, now: Instant, machine: &mut Machine) -> Vec<NextHop> {
        let mut probes = Vec::new();
        let Some(thread) = self.ring_thread.as_mut().filter(|_| self.node.phase() == Phase::Working) else {
            return probes;
        };
        thread.follow(now, &self.node, machine.ring_rules.is_some());
        let Some((rings, _)) = &mut thread.running else { return probes };
        if rings.next_deadline().is_some_and(|at| at <= now) {
            rings.handle_deadline(now);
        }

        while let Some(output) = rings.poll() {
            match output {
                Output::Kernel(rules, _) => machine.ring_rules = Some(rules),
                Output::Probe(_, next_hop) => probes.push(next_hop),
                Output::ReadConntrack => {
                    let stale = StaleEntries::new(rings.spec(), &self.node.snapshot().cluster);
                    machine.conntrack.retain(|_, it| !(rings.spec().counts(it) && stale.contains(it)));

                    let mut counts: BTreeMap<_, Entries> = BTreeMap::new();
                    for connection in machine.conntrack.values().filter(|it| rings.spec().counts(it)) {
                        let entries = counts.entry(connection.destination.ip()).or_default();
                        entries.tcp += u64::from(connection.is_tcp);
                        entries.udp += u64::from(!connection.is_tcp);
                    }
                    rings.handle(now, Input::Connections(counts, Duration::ZERO));
                }
                Output::Status(status) => {
                    if thread.facts.as_ref() != Some(&status.facts) {
                        thread.facts = Some(status.facts.clone());
                        self.checks.push(Observation::Rings(thread.facts.clone()));
                    }
                }
            }
        }
        probes
    }

    /// Handles the answer of a node to a probe of the rings.
    pub(crate) fn ring_answered(&mut self, now: Instant, next_hop: NextHop, from: Node, answer: Answer) {
        let Some((rings, _)) = self.ring_thread.as_mut().and_then(|thread| thread.running.as_mut()) else { return };
        if !rings.spec().view.members.contains_key(&from.name()) {
            self.node.ring_answered(now, next_hop.address);
        }
        rings.handle(now, Input::Answer(next_hop, answer));
        rings.handle(now, Input::Neighbour(next_hop, from.mac().octets()));
    }

    /// Whether the task has not seen the last facts of the rings.
    pub(crate) fn has_new_ring_facts(&self) -> bool {
        self.checks.iter().any(|observation| matches!(observation, Observation::Rings(_)))
    }
}

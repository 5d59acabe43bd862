//! The probes of the rings, between a speaker and the kernels of other nodes. Their round trip takes no time.

use ferrolb_netfilter::probe::Answer;

use super::Simulation;
use crate::Node;

impl Simulation {
    /// Runs the rings of a node until they have no more probes.
    pub(super) fn run_rings(&mut self, node: Node) {
        let now = self.now;
        let mut is_answered = false;
        loop {
            let process = self.processes.get_mut(&node).unwrap();
            let probes = process.run_rings(now, self.machines.get_mut(&node).unwrap());
            if probes.is_empty() {
                if is_answered || process.has_new_ring_facts() {
                    self.wake_task(node);
                }
                return;
            }

            for next_hop in probes {
                let other = Node::at(next_hop.address).unwrap();
                if let Some(answer) = self.answer(node, other) {
                    self.processes.get_mut(&node).unwrap().ring_answered(now, next_hop, other, answer);
                    is_answered = true;
                }
            }
        }
    }

    /// The answer of a kernel to a probe; `None`: it has no rules, or a frame is lost.
    fn answer(&mut self, from: Node, to: Node) -> Option<Answer> {
        self.network.carry_frame(&mut self.rng, from, to)?;
        self.network.carry_frame(&mut self.rng, to, from)?;
        let machine = self.machines.get(&to).filter(|machine| machine.ring_rules.is_some())?;
        Some(if machine.returns_packets_of(from) { Answer::TwoWay } else { Answer::OneWay })
    }
}

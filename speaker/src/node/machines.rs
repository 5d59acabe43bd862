//! The verdicts on the machines of other nodes. Probes have a deadline of their own, since most of them change no plan.

use std::collections::BTreeSet;
use std::net::IpAddr;
use std::time::Instant;

use ferrolb_gossip::NodeName;

use super::{Node, Phase};
use crate::reachability::{Probe, ProbeResult, Prober};

impl Node {
    /// Makes the node report dead machines to the controller.
    #[must_use]
    pub fn with_health_reports(mut self) -> Self {
        self.reports.enable_health();
        self
    }

    /// Whether the node reports dead machines to the controller.
    pub const fn reports_health(&self) -> bool {
        self.reports.has_health()
    }

    /// The verdicts.
    pub const fn machines(&self) -> &Prober {
        &self.prober
    }

    /// Time at which to call [`Node::poll_probes`].
    pub fn next_probe(&self) -> Option<Instant> {
        self.prober.next_deadline().filter(|_| self.phase == Phase::Working)
    }

    /// The probes to send. The result of each must be passed to [`Node::probed`].
    pub fn poll_probes(&mut self, now: Instant) -> Vec<Probe> {
        let probes = std::iter::from_fn(|| self.prober.poll(now)).collect();
        self.follow_verdicts();
        probes
    }

    /// Handles the result of a probe.
    pub fn probed(&mut self, now: Instant, probe: &Probe, result: ProbeResult) {
        self.prober.result(now, probe, result);
        self.follow_verdicts();
    }

    /// Handles an answer to a probe of the rings, which proves life.
    pub fn ring_answered(&mut self, now: Instant, address: IpAddr) {
        self.prober.ring_answered(now, address);
        self.follow_verdicts();
    }

    /// Passes the dead nodes to the plan, the sessions and the controller.
    pub(super) fn follow_verdicts(&mut self) {
        // Silence at an address that a Node no longer has shows only that it was renumbered.
        let mut dead = self.prober.unreachable();
        dead.retain(|name, silence| {
            let object = self.snapshot.cluster.nodes.get(name.as_str());
            object.is_none_or(|object| object.addresses().any(|address| address == silence.address))
        });

        let names: BTreeSet<NodeName> = dead.keys().cloned().collect();
        if names != self.links.dead_nodes {
            self.sessions.set_unreachable(&names);
            self.links.dead_nodes = names;
            self.follow_links();
            self.outputs.extend(self.sessions.take_outputs());
        }
        // The controller has the Node's Lease as its guard.
        self.reports.health(self.prober.unreachable());
    }
}

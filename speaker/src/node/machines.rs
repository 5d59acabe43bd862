//! The verdicts on the machines of other nodes. Probes have a deadline of their own, since most of them change no plan.

use std::collections::BTreeSet;
use std::net::IpAddr;
use std::time::Instant;

use ferrolb_gossip::NodeName;

use super::{Node, Phase};
use crate::checks::reachability::{MachineState, Probe, ProbeResult, Prober};
use crate::network::is_outnumbered;
use crate::plan::Avoidance;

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

    /// The nodes that are down, each with the time of its last contact. Only reports use them.
    pub fn down_nodes(&self) -> impl Iterator<Item = (&NodeName, Instant)> {
        let down = self.deaths.iter().filter(|(name, _)| !self.snapshot.host.is_isolated && self.is_still_down(name));
        down.map(|(name, since)| (name, *since))
    }

    /// Whether a node that was dead has shown no sign of life. Once probes have ended, its kubelet gives that sign.
    fn is_still_down(&self, name: &NodeName) -> bool {
        match (self.prober.state(name.as_str()), self.snapshot.node(name)) {
            (MachineState::Dead(_), _) => true,
            (MachineState::Member | MachineState::WithoutSpeaker, _) => false,
            (MachineState::Unverifiable, Some(object)) => object.ready != Some(true),
            (MachineState::Unverifiable, None) => self.snapshot.view.lost.contains_key(name),
        }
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
        // Probes go on while a dead node has endpoints. Without the API server, that may be for any time.
        if matches!(self.prober.state(probe.node.as_str()), MachineState::Dead(_))
            && self.nodes_with_endpoints().any(|name| name == probe.node.as_str())
        {
            self.prober.keep(now, &probe.node);
        }
        self.follow_verdicts();
    }

    /// Handles an answer to a probe of the rings, which proves life.
    pub fn ring_answered(&mut self, now: Instant, address: IpAddr) {
        self.prober.ring_answered(now, address);
        self.follow_verdicts();
    }

    /// Probes the nodes that have endpoints and no speaker, once. They may have died before this speaker started.
    pub(super) fn probe_unknown_nodes(&mut self, now: Instant) {
        let view = &self.snapshot.view;
        if self.has_probed_unknown || !view.ready || self.snapshot.cluster.nodes.is_empty() {
            return;
        }

        let names: BTreeSet<&str> =
            self.nodes_with_endpoints().filter(|name| !view.members.contains_key(*name)).collect();
        let mut unknown = Vec::new();
        for name in names {
            let Some(node) = self.snapshot.cluster.nodes.get(name) else { continue };
            if let Some(address) = node.addresses().find(|address| address.is_ipv4() == view.me.addr.is_ipv4()) {
                unknown.push((name.into(), (address, view.me.addr.port()).into()));
            }
        }
        self.prober.add_unknown(now, unknown);
        self.has_probed_unknown = true;
    }

    /// Passes the dead nodes to the plan, the sessions and the controller.
    pub(super) fn follow_verdicts(&mut self) {
        let mut dead = self.prober.unreachable();
        dead.retain(|name, silence| self.has_address(name, silence.address));

        let mut deaths = std::mem::take(&mut self.deaths);
        deaths.retain(|name, _| self.is_still_down(name));
        for (name, silence) in &dead {
            let in_gossip = self.snapshot.view.departures.get(name).and_then(|departure| departure.last_contact);
            deaths.insert(name.clone(), self.prober.last_answer(name.as_str()).or(in_gossip).unwrap_or(silence.since));
        }
        self.deaths = deaths;
        self.follow_closed_sessions();

        let names: BTreeSet<NodeName> = dead.keys().cloned().collect();
        let lost_pods = self.find_lost_pods();
        if names != self.links.dead_nodes || lost_pods != self.lost_pods {
            self.sessions.set_unreachable(&names);
            self.links.dead_nodes = names;
            self.lost_pods = lost_pods;
            self.follow_links();
            self.outputs.extend(self.sessions.take_outputs());
        }
        // The report needs no majority here, since the controller also checks the Node's Lease.
        self.reports.health(self.prober.unreachable());

        if self.is_cut_off() || !self.has_majority() {
            self.prober.doubt_deaths();
        }
        if self.checks.api_server_failure.is_none() {
            self.prober.api_server_answered();
        }
    }

    /// Whether this node has no carrier or sees no member. An API server that it still reaches may be cut off with it.
    fn is_cut_off(&self) -> bool {
        self.snapshot.view.members.len() <= 1 || self.network.local.as_ref().is_some_and(|local| local.has_lost_link)
    }

    /// Whether a node still has an address. Silence at a former one shows only that the node was renumbered.
    pub(super) fn has_address(&self, name: &NodeName, address: IpAddr) -> bool {
        let object = self.snapshot.cluster.nodes.get(name.as_str());
        object.is_none_or(|object| object.addresses().any(|own| own == address))
    }

    /// Whether the members outnumber the missing nodes. A node does not count if it answers.
    fn has_majority(&self) -> bool {
        let view = &self.snapshot.view;
        let mut missing: BTreeSet<&NodeName> = view.lost.keys().collect();
        missing.extend(self.prober.outages().map(|(name, ..)| name));
        missing.retain(|name| {
            !matches!(self.prober.state(name.as_str()), MachineState::Member | MachineState::WithoutSpeaker)
        });
        !is_outnumbered(view, &self.snapshot.cluster, missing.into_iter())
    }

    /// The node of each usable endpoint that would be avoided.
    fn nodes_with_endpoints(&self) -> impl Iterator<Item = &str> {
        let services = Avoidance::services(&self.snapshot.options, &self.snapshot.cluster);
        let endpoints = services.flat_map(|(_, _, endpoints)| endpoints).filter(|endpoint| endpoint.usable);
        endpoints.filter_map(|endpoint| endpoint.node.as_deref())
    }
}

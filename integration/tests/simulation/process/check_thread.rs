//! The thread of the checks, on the model of a data plane.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Instant;

use ferrolb_gossip::View;
use ferrolb_netfilter::echo::{Echo, EchoResult};
use ferrolb_source::Cluster;
use ferrolb_speaker::checks::dry_run::targets::Targets;
use ferrolb_speaker::checks::{CheckReport, Echoes, ROUND_INTERVAL, RoundInputs, Rounds};
use ferrolb_speaker::network::Obstacle;
use ferrolb_speaker::plan::Options;
use rand::SeedableRng as _;
use rand::rngs::StdRng;
use rand::seq::IndexedRandom as _;

use crate::machine::Machine;
use crate::{Network, Node};

pub(crate) struct CheckThread {
    rounds: Rounds,
    /// The source of kube-proxy's choices.
    rng: StdRng,
    /// Time of the next round. The first one comes as soon as gossip is ready.
    pub(super) due: Instant,
    pub(super) report: Option<Arc<CheckReport>>,
    pub(super) lacks_api_server: bool,
    cluster: Arc<Cluster>,
    has_found_proxy: bool,
    /// The echo requests that are under way, and the results of the others.
    requests: Vec<Echo>,
    echoes: Echoes,
}

impl CheckThread {
    pub(crate) fn new(now: Instant, seed: u64) -> Self {
        Self {
            rounds: Rounds::default(),
            rng: StdRng::seed_from_u64(seed),
            due: now + ROUND_INTERVAL,
            report: None,
            lacks_api_server: false,
            cluster: Arc::default(),
            has_found_proxy: false,
            requests: Vec::new(),
            echoes: Echoes::new(),
        }
    }

    /// Carries the echo requests of the node `me`.
    pub(crate) fn exchange_echoes(&mut self, me: Node, machines: &BTreeMap<Node, Machine>, network: &Network) {
        for echo in self.requests.drain(..) {
            let host = Node::of_pod(echo.destination).or(Node::at(echo.destination)).unwrap();
            let machine = machines.get(&host).filter(|_| network.passes_frames(me, host));
            let result = machine.map(|to| machines[&me].data_plane.echo(&to.data_plane, echo));
            self.echoes.insert(echo, result.unwrap_or(EchoResult::Timeout));
        }
    }

    /// Runs a round if one is due. Returns the report if it has changed.
    pub(super) fn run(
        &mut self,
        now: Instant,
        machine: &Machine,
        cluster: &Arc<Cluster>,
        view: &View,
    ) -> Option<Arc<CheckReport>> {
        if now < self.due && (self.report.is_some() || !view.ready) {
            return None;
        }
        self.due = now + ROUND_INTERVAL;

        let plane = &machine.data_plane;
        let node = RoundInputs {
            cluster,
            links: &machine.links_for_checks(Node::named(&view.me.name).unwrap()),
            view,
            look_up: &|address| plane.route(address),
            received_packets: &|_| Some(plane.received.get()),
        };
        self.rounds.handle_echoes(now, node, &std::mem::take(&mut self.echoes));
        if !Arc::ptr_eq(&self.cluster, cluster) || plane.has_rules && !self.has_found_proxy {
            self.cluster = Arc::clone(cluster);
            self.has_found_proxy |= plane.has_rules;
            self.rounds.set_targets(now, &Options::default(), node, self.has_found_proxy, Targets::new());
        }

        self.rounds.begin(now, view, self.lacks_api_server);
        while let Some(packets) = self.rounds.batch(plane.has_policies) {
            let mut traces = Vec::new();
            for packet in packets {
                let destination = plane.choices(now, packet).choose(&mut self.rng).copied();
                traces.push((packet, Some(plane.trace(packet, destination.unwrap_or(packet.destination)))));
            }
            self.rounds.handle(now, &traces, plane.has_policies);
        }

        let data_plane = if self.has_found_proxy { Ok(()) } else { Err(Obstacle::UnknownDataPlane) };
        let report = Some(Arc::new(self.rounds.report(now, node, data_plane, None)));
        self.requests = self.rounds.echoes(now, node);
        if report == self.report {
            return None;
        }
        self.report.clone_from(&report);
        report
    }
}

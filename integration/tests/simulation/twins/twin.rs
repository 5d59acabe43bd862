//! One of the two runs, and what clients get from it in the end. The shares are exact: each choice of router and kube-proxy counts once.

use std::collections::BTreeSet;
use std::net::IpAddr;
use std::time::Duration;

use ferrolb_netfilter::connection::Connection;
use ferrolb_netfilter::control_plane::Port;
use ferrolb_netfilter::dry_run::Packet;

use super::scenario::{Condition, Scenario, Step};
use crate::data_plane::CLIENT;
use crate::log::Log;
use crate::recovery::pass;
use crate::service::LoadBalancer;
use crate::{Change, Node, Simulation};

/// Time in which a defect is found and confirmed, a hold-down or a drain ends, and connections to dead pods are reset.
const SETTLES_IN: Duration = Duration::from_secs(28);

pub(super) struct Twin {
    pub(super) simulation: Simulation,
    /// The addresses that have left an owner for a reason that both twins have. The nodes' loads have chosen the next one.
    pub(super) reelected: BTreeSet<IpAddr>,
}

impl Twin {
    pub(super) fn run(seed: u64, scenario: &Scenario, reacts: bool, log: Log) -> Self {
        let mut simulation = Simulation::new(seed, log, |_| scenario.kubernetes.clone());
        for &node in scenario.kubernetes.nodes() {
            simulation.boot(node, Duration::from_secs(3_600));
            simulation.kubernetes.outdated.extend((!reacts).then_some(node));
        }

        let mut twin = Self { simulation, reelected: BTreeSet::new() };
        for step in scenario.steps.iter().chain([&Step::Wait(SETTLES_IN)]) {
            twin.take(*step);
        }
        twin
    }

    fn take(&mut self, step: Step) {
        let simulation = &mut self.simulation;
        simulation.say(|| format!("{step:?}"));
        if let Step::Stop(node) | Step::Kill(node) | Step::Begin(Condition::Crashed | Condition::Drained, node) = step {
            self.reelected.extend(simulation.answered_by(node));
        }

        match step {
            Step::Start(node) => simulation.start_process(node, 0),
            Step::Stop(node) => simulation.leave(node),
            Step::Kill(node) => simulation.kill(node),
            Step::Begin(condition, node) => condition.begin(simulation, node),
            Step::RollingUpdate => {
                simulation.kubernetes.revision += 1;
                simulation.publish();
            }
            Step::Wait(time) => {
                for change in pass(simulation, time) {
                    if let Change::Released(_, addresses) = change {
                        self.reelected.extend(addresses);
                    }
                }
            }
        }
    }

    /// The share of a source's new connections that a Service answers, if they are spread over these nodes.
    pub(super) fn served(&self, service: &LoadBalancer, source: IpAddr, paths: &BTreeSet<Node>) -> f64 {
        let packet = Packet { source, ..packet(service) };
        mean(paths.iter().map(|&node| {
            let choices = self.choices(node, packet).into_iter();
            mean(choices.map(|endpoint| self.answers(service, node, packet, endpoint).into()))
        }))
    }

    /// An endpoint that answers through a node, which resets the connections to it all the same.
    pub(super) fn needless_reset(&self, service: &LoadBalancer, node: Node) -> Option<IpAddr> {
        let packet = packet(service);
        for endpoint in self.simulation.machines[&node].data_plane.choices(self.simulation.now(), packet) {
            let connection = Connection {
                is_tcp: true,
                source: (CLIENT, 40_000).into(),
                destination: (packet.destination, service.port()).into(),
                endpoint: Some(endpoint),
                masqueraded: None,
                has_reply: true,
                timeout: Duration::MAX,
                mark: 0,
            };
            if self.simulation.processes[&node].avoidance.ends_if_sending(&connection)
                && self.answers(service, node, packet, endpoint)
            {
                return Some(endpoint);
            }
        }
        None
    }

    /// The endpoints that answer through a node, which avoids them all the same.
    pub(super) fn needlessly_avoided(&self, service: &LoadBalancer, node: Node) -> Vec<IpAddr> {
        let packet = packet(service);
        let standing = self.choices(node, packet);
        let mut all = self.simulation.machines[&node].data_plane.choices(self.simulation.now(), packet);
        all.retain(|endpoint| !standing.contains(endpoint) && self.answers(service, node, packet, *endpoint));
        all
    }

    /// kube-proxy's choices that the speaker lets stand.
    fn choices(&self, node: Node, packet: Packet) -> Vec<IpAddr> {
        let all = self.simulation.machines[&node].data_plane.choices(self.simulation.now(), packet);
        let avoidance = &self.simulation.processes[&node].avoidance;
        let mut standing = all.clone();
        if avoidance.addresses.as_ref().is_none_or(|covered| covered.contains(&packet.destination)) {
            standing
                .retain(|it| !avoidance.avoided.contains(it) || avoidance.spared.contains(&(packet.destination, *it)));
        }
        if standing.is_empty() { all } else { standing }
    }

    fn answers(&self, service: &LoadBalancer, node: Node, packet: Packet, endpoint: IpAddr) -> bool {
        let Simulation { machines, kubernetes, .. } = &self.simulation;
        let exists = service.endpoint_objects(kubernetes.revision).iter().any(|it| it.address == Some(endpoint));
        if !exists || !machines[&node].data_plane.delivers(packet, endpoint) {
            return false;
        }

        let host = Node::of_pod(endpoint).or(Node::at(endpoint)).unwrap();
        if [node, host].iter().any(|end| self.simulation.network.loss_at.contains_key(end)) {
            return false;
        }
        match machines.get(&host) {
            // The first node has masqueraded the packet, and filters admit nodes as they admit the client.
            Some(machine) => {
                machine.data_plane.delivers(Packet { source: CLIENT, ..packet }, endpoint)
                    && !machines[&node].data_plane.loses(&machine.data_plane, endpoint, true)
            }
            None => !kubernetes.nodes().contains(&host),
        }
    }
}

fn packet(service: &LoadBalancer) -> Packet {
    Packet { source: CLIENT, ..Packet::of_client(service.addresses[0], Port::Tcp(service.port())) }
}

fn mean(values: impl ExactSizeIterator<Item = f64>) -> f64 {
    let count = u32::try_from(values.len().max(1)).unwrap();
    values.sum::<f64>() / f64::from(count)
}

//! The run of both twins through a scenario, and what new connections get from each in the end. The shares are exact: each choice of router
//! and kube-proxy counts once.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::time::Duration;

use ferrolb_netfilter::connection::Connection;
use ferrolb_netfilter::control_plane::Port;
use ferrolb_netfilter::dry_run::Packet;

use super::clients::{Clients, connection};
use super::metallb::MetalLb;
use super::scenario::{Condition, Scenario, Step};
use super::world::{answers, choices, packet};
use crate::kubernetes::Defect;
use crate::log::Log;
use crate::recovery::pass;
use crate::service::LoadBalancer;
use crate::{Change, Node, Simulation};

/// Time in which a defect is found and confirmed, a hold-down or a drain ends, and connections to dead pods are reset.
const SETTLES_IN: Duration = Duration::from_secs(28);
/// Time between two packets of a client that is not idle: TCP's least retransmission timeout.
pub(super) const TICK: Duration = Duration::from_millis(200);

/// One of the two products.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Twin {
    Ferrolb,
    MetalLb,
}

pub(super) struct Run {
    /// ferrolb's speakers, and the machines that both twins share.
    pub(super) simulation: Simulation,
    pub(super) metallb: MetalLb,
    pub(super) clients: Clients,
    /// ferrolb's owner of each address when the first clients came.
    pub(super) first_owners: BTreeMap<IpAddr, Node>,
    /// The addresses that have left an owner for another reason than a check. The nodes' loads have chosen the next one.
    pub(super) reelected: BTreeSet<IpAddr>,
}

impl Run {
    pub(super) fn new(seed: u64, scenario: &Scenario, log: Log) -> Self {
        let mut simulation = Simulation::new(seed, log, |_| scenario.kubernetes.clone());
        for &node in scenario.kubernetes.nodes() {
            simulation.boot(node, Duration::from_secs(3_600));
        }

        let mut run = Self {
            simulation,
            metallb: MetalLb::default(),
            clients: Clients::default(),
            first_owners: BTreeMap::new(),
            reelected: BTreeSet::new(),
        };
        for step in scenario.steps.iter().chain([&Step::Wait(SETTLES_IN)]) {
            run.take(*step);
        }
        run.clients.send(&mut run.simulation, &run.metallb, Duration::ZERO, true);
        run
    }

    fn take(&mut self, step: Step) {
        let simulation = &mut self.simulation;
        simulation.say(|| format!("{step:?}"));
        if let Step::Stop(node)
        | Step::Kill(node)
        | Step::Stall(node, _)
        | Step::Disconnect(node)
        | Step::Begin(Condition::Crashed | Condition::Drained, node) = step
        {
            self.reelected.extend(simulation.answered_by(node));
        }
        // An address that a check has taken from its first owner would have left that node now.
        if let Step::Stop(node) | Step::Kill(node) = step {
            self.reelected.extend(self.first_owners.iter().filter(|(_, owner)| **owner == node).map(|(it, _)| *it));
        }

        self.metallb.take(step);
        match step {
            Step::Start(node) => simulation.start_process(node, 0),
            Step::Stop(node) => simulation.leave(node),
            Step::Kill(node) => simulation.kill(node),
            Step::Begin(condition, node) => condition.begin(simulation, node),
            Step::RollingUpdate => {
                self.clients.close(simulation);
                simulation.kubernetes.revision += 1;
                simulation.publish();
            }
            Step::Open => {
                self.clients.open(simulation, &mut self.metallb);
                if self.first_owners.is_empty() {
                    self.first_owners.clone_from(&simulation.neighbours);
                }
            }
            Step::Stall(node, time) => simulation.pause(node, time),
            Step::Disconnect(node) => {
                simulation.network.split(&[node].into());
                simulation.without_api.insert(node);
            }
            Step::Reconnect(node) => {
                simulation.network.rejoin(node);
                simulation.without_api.remove(&node);
                simulation.kubernetes.not_ready.remove(&node);
                simulation.set_defect(node, None);
                simulation.publish();
            }
            Step::Carrier(node, has_carrier) => simulation.set_carrier(node, has_carrier),
            Step::ApiServerTimeout(node) => simulation.set_defect(node, Some(Defect::ApiServerUnreachable)),
            Step::NotReady { node, api_server } => {
                simulation.without_api.remove(&api_server);
                simulation.kubernetes.not_ready.insert(node);
                simulation.publish();
            }
            Step::Uncordon(node) => {
                simulation.kubernetes.drain(node, false);
                simulation.publish();
            }
            Step::Wait(time) => self.wait(time),
        }
    }

    fn wait(&mut self, mut rest: Duration) {
        while !rest.is_zero() {
            let time = rest.min(TICK);
            rest = rest.saturating_sub(time);
            for change in pass(&mut self.simulation, time) {
                if let Change::Released(_, addresses) = change {
                    self.reelected.extend(addresses);
                }
            }
            self.metallb.pass(&self.simulation, time);
            self.clients.send(&mut self.simulation, &self.metallb, time, false);
        }
    }

    /// The share of a source's new connections that a Service answers, if they are spread over these nodes.
    pub(super) fn served(&self, twin: Twin, service: &LoadBalancer, source: IpAddr, paths: &BTreeSet<Node>) -> f64 {
        let packet = Packet { source, ..syn(service) };
        mean(paths.iter().map(|&node| {
            let endpoints = match twin {
                Twin::Ferrolb => self.standing(node, packet),
                Twin::MetalLb => choices(&self.simulation, node, packet),
            };
            mean(endpoints.into_iter().map(|it| answers(&self.simulation, service, node, packet, it).into()))
        }))
    }

    /// An endpoint that answers through a node, which resets the connections to it all the same.
    pub(super) fn needless_reset(&self, service: &LoadBalancer, node: Node) -> Option<IpAddr> {
        let packet = syn(service);
        choices(&self.simulation, node, packet).into_iter().find(|&endpoint| {
            let connection = Connection { endpoint: Some(endpoint), ..connection(packet, 0) };
            self.simulation.processes[&node].avoidance.ends_if_sending(&connection)
                && answers(&self.simulation, service, node, packet, endpoint)
        })
    }

    /// The endpoints that answer through a node, which avoids them all the same.
    pub(super) fn needlessly_avoided(&self, service: &LoadBalancer, node: Node) -> Vec<IpAddr> {
        let packet = syn(service);
        let standing = self.standing(node, packet);
        let mut all = choices(&self.simulation, node, packet);
        all.retain(|it| !standing.contains(it) && answers(&self.simulation, service, node, packet, *it));
        all
    }

    /// kube-proxy's choices that ferrolb's speaker lets stand.
    fn standing(&self, node: Node, packet: Packet) -> Vec<IpAddr> {
        let all = choices(&self.simulation, node, packet);
        let avoidance = &self.simulation.processes[&node].avoidance;
        let mut standing = all.clone();
        if avoidance.addresses.as_ref().is_none_or(|covered| covered.contains(&packet.destination)) {
            standing
                .retain(|it| !avoidance.avoided.contains(it) || avoidance.spared.contains(&(packet.destination, *it)));
        }
        if standing.is_empty() { all } else { standing }
    }
}

fn syn(service: &LoadBalancer) -> Packet {
    packet(service, Port::Tcp(service.port()))
}

fn mean(values: impl ExactSizeIterator<Item = f64>) -> f64 {
    let count = u32::try_from(values.len().max(1)).unwrap();
    values.sum::<f64>() / f64::from(count)
}

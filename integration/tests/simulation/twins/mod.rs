//! Twin runs: ferrolb's speakers and a model of MetalLB's serve the same clients on the same machines. An even seed draws conditions of
//! nodes, and an odd one events of the site.
//!
//! No open connection or UDP session may end that MetalLB keeps, except for the [`prices`]. When the cluster has settled, ferrolb's
//! reactions must also have made nothing worse for new connections, to any Service in layer 2 and with BGP:
//!
//! * no more connections are lost, and none that works is reset;
//! * no client that a filter refuses gets through;
//! * no pod that answers is avoided, unless its node is impaired or has no route, and a policy drops pings;
//! * a node loses an address only for a condition of its own, or because it can choose no pod that answers;
//! * a condition that all nodes have moves no Service that works, unless its clients gain;
//! * hints leave at least half of the paths.
//!
//! [`Twins::is_gamble`] and [`Twins::drains_to_common_hint`] have the exceptions. So that doing nothing does not pass, a lone
//! defect must also be mended.

mod clients;
mod kernel;
mod metallb;
mod prices;
mod run;
mod scenario;
mod site;
mod world;

use std::collections::BTreeSet;
use std::net::{IpAddr, Ipv4Addr};

use ferrolb_source::TrafficPolicy;

use self::clients::Kind;
use self::run::{Run, Twin};
use self::scenario::{Condition, Scenario, Step, TENANT};
use crate::data_plane::{CLIENT, DataPlane};
use crate::kubernetes::LAYER2_POOL;
use crate::log::Log;
use crate::service::{Backends, LoadBalancer};
use crate::{Node, from_environment, on_all_cores};

const STRANGER: IpAddr = IpAddr::V4(Ipv4Addr::new(10, 0, 0, 101));
/// The conditions that give a hint whenever they begin.
const HINTS: [Condition; 8] = [
    Condition::Lossy,
    Condition::ClosedOverlay,
    Condition::SmallMtu,
    Condition::NoDefaultRoute,
    Condition::SilentGateway,
    Condition::PodsBehindRouter,
    Condition::NoPodRoutes,
    Condition::NoApiServer,
];
/// All nodes fail a hint, and some have no result (114, 372). A tenant's Services fail on some nodes (142). Some firewalls have never passed
/// a dry run (792). The one node with routes to pods has a silent gateway (2178). A tenant misleads the probe (1050).
/// The switch is off (41). The owner's port is late (43, 47). A rack returns (51), and its second node meets its first (159),
/// or all nodes make a fresh start (375). A returning owner's claim overtakes it (675).
/// A silence ends when the node has lost one member (893).
/// An unrouted block has a borrowed address (130). A node's own block has one (1630). The only node that reaches the pod is cordoned (1894).
/// A tenant lists the pods of other nodes on one that has lost its session (852).
const TELLING_SEEDS: [u64; 18] =
    [41, 43, 47, 51, 114, 130, 142, 159, 372, 375, 675, 792, 852, 893, 1050, 1630, 1894, 2178];
const ROUNDING: f64 = 1e-9;

/// A scenario, and what has come of it.
struct Twins {
    scenario: Scenario,
    run: Run,
}

/// The nodes that get a Service's clients: with ferrolb's reactions, and with MetalLB.
#[derive(Debug)]
struct Paths {
    on: BTreeSet<Node>,
    off: BTreeSet<Node>,
}

impl Twins {
    fn judge(&self) -> Result<(), String> {
        let Run { simulation, metallb, first_owners, reelected, .. } = &self.run;
        simulation.check_speakers().map_err(|violation| violation.to_string())?;
        self.judge_clients()?;

        for (key, service) in self.scenario.kubernetes.services.iter().filter(|(key, _)| &*key.namespace != TENANT) {
            let address = service.addresses[0];
            let candidates = metallb.candidates(simulation, service);
            if !LAYER2_POOL.contains(&address) {
                let routes =
                    Paths { on: simulation.next_hops(address), off: &candidates - &simulation.without_session };
                self.judge_routes(service, &routes).map_err(|what| format!("{key} with BGP, {routes:?}: {what}"))?;
            }

            let owner = first_owners.get(&address).map(|first| metallb.neighbour(address, *first));
            let off = owner.into_iter().filter(|node| candidates.contains(node)).collect();
            let mut owners = Paths { on: simulation.answering(address), off };
            if reelected.contains(&address) && owners.on.len() == 1 && owners.on.is_subset(&candidates) {
                // MetalLB's hash could have chosen the same node.
                owners.off.clone_from(&owners.on);
            }
            self.judge_paths(service, &owners).map_err(|what| format!("{key} in layer 2, {owners:?}: {what}"))?;
        }
        Ok(())
    }

    fn judge_routes(&self, service: &LoadBalancer, routes: &Paths) -> Result<(), String> {
        let left_for_hints = routes
            .off
            .difference(&routes.on)
            .filter(|node| {
                !self.has_proof(**node) && !self.departs(service, **node) && !self.lacks_choice(service, **node)
            })
            .count();
        if left_for_hints * 2 > routes.off.len() {
            return Err("hints leave less than half of the paths".into());
        }
        self.judge_paths(service, routes)
    }

    fn judge_paths(&self, service: &LoadBalancer, paths: &Paths) -> Result<(), String> {
        let with = self.run.served(Twin::Ferrolb, service, CLIENT, &paths.on);
        let without = self.run.served(Twin::MetalLb, service, CLIENT, &paths.off);
        if with + ROUNDING < without && !self.is_gamble(service, paths) && !self.drains_to_common_hint(paths) {
            return Err(format!("{with:.2} of the connections are served, and {without:.2} with MetalLB"));
        }
        if let Some(endpoint) = paths.on.iter().find_map(|node| self.run.needless_reset(service, *node)) {
            return Err(format!("working connections to {endpoint} are reset"));
        }
        for endpoint in paths.on.iter().flat_map(|node| self.run.needlessly_avoided(service, *node)) {
            if !Node::of_pod(endpoint).is_some_and(|it| self.is_in_doubt(it)) {
                return Err(format!("{endpoint} answers, and is avoided"));
            }
        }

        // A move for a reason reaches the nodes with other filters, as any failover does.
        let has_reason = |node: &Node| {
            self.has_proof(*node)
                || self.has_hint(*node)
                || self.departs(service, *node)
                || self.lacks_choice(service, *node)
        };
        let is_refused = without > 0.0 && self.run.served(Twin::MetalLb, service, STRANGER, &paths.off) < ROUNDING;
        if is_refused
            && !paths.off.iter().any(has_reason)
            && self.run.served(Twin::Ferrolb, service, STRANGER, &paths.on) > 0.0
        {
            return Err("a refused client gets through".into());
        }
        if let Some(node) = paths.off.difference(&paths.on).find(|node| !has_reason(node)) {
            return Err(format!("{node} has lost the address without a reason"));
        }
        let is_needless = without > 0.0 && with < without + ROUNDING && !paths.off.is_subset(&paths.on);
        // An address leaves the first node that departs at once.
        if is_needless && self.scenario.are_nodes_alike() && !self.departs(service, Node(0)) {
            return Err("the address has moved for a condition that all nodes have".into());
        }
        self.judge_benefit(service, paths, with)
    }

    /// Whether nodes that yield for one condition may do better than those with a second one, and no check can tell. That is so if all nodes
    /// have a defect and one of them still serves its own pods, if a stuck kube-proxy gets a Service that no dry run tries,
    /// if a closed firewall is beside Calico, whose policies keep it from being judged, and if a node yields whose pods a router filters.
    fn is_gamble(&self, service: &LoadBalancer, paths: &Paths) -> bool {
        let scenario = &self.scenario;
        let are_all_sick = scenario.kubernetes.nodes().iter().all(|node| scenario.has_defect(*node));
        let leaves_pods = paths.off.difference(&paths.on).any(|node| service.endpoints.contains(node));
        let is_untried =
            service.has_source_ranges && paths.on.iter().any(|node| scenario.has(*node, Condition::StuckProxy));
        let is_unjudged = scenario.kubernetes.has_blocks
            && paths.on.iter().any(|node| scenario.has(*node, Condition::ClosedFirewall));
        let leaves_filtered_pods = paths
            .off
            .difference(&paths.on)
            .any(|node| scenario.has(*node, Condition::RejectedPods) || scenario.has(*node, Condition::BlackholedPods));
        scenario.has_two_conditions()
            && (are_all_sick && leaves_pods || is_untried || is_unjudged || leaves_filtered_pods)
    }

    /// Whether cordons leave only nodes with a hint, which the ranking ignores since most nodes have one. A drain must end then too.
    fn drains_to_common_hint(&self, paths: &Paths) -> bool {
        let nodes = self.scenario.kubernetes.nodes();
        let drained = self.run.simulation.kubernetes.drained();
        nodes.iter().filter(|node| self.has_hint(**node)).count() * 2 > nodes.len()
            && nodes.iter().all(|node| self.has_hint(*node) || drained.contains(node))
            && !paths.on.is_empty()
            && paths.off.difference(&paths.on).all(|node| drained.contains(node))
    }

    /// With one defect on one node and nothing else, the Service with pods everywhere does as well as the manual says.
    fn judge_benefit(&self, service: &LoadBalancer, paths: &Paths, served: f64) -> Result<(), String> {
        let mut events = self.scenario.steps.iter().filter(|step| matches!(step, Step::Begin(..) | Step::Kill(_)));
        let (Some(&Step::Begin(condition, node)), None) = (events.next(), events.next()) else { return Ok(()) };
        let is_concerned = if condition == Condition::MissingBlock {
            service.backends == Backends::SecondBlock
        } else {
            service.number == 0
                || condition == Condition::Crashed && service.prefers_zone && !self.move_ends_sessions(service)
        };
        if !is_concerned {
            return Ok(());
        }

        // Only a proof is worth the sessions.
        let is_avoided = matches!(
            condition,
            Condition::Crashed | Condition::MissingBlock | Condition::UnroutedPods | Condition::LostSession
        );
        // With a tunnel, a node to which there is no route gets no answers either.
        let needs_move = !is_avoided || condition == Condition::UnroutedPods && self.scenario.kubernetes.has_blocks;
        if self.move_ends_sessions(service) && !self.has_proof(node) && needs_move {
            return Ok(());
        }

        // An address stays with a pod that may be out of the other nodes' reach.
        let mut sharing = self.scenario.kubernetes.services.values().filter(|it| it.addresses == service.addresses);
        let is_of_overlay = matches!(condition, Condition::ClosedOverlay | Condition::SmallMtu);
        if (condition == Condition::NoPodRoutes || is_of_overlay) && sharing.any(|it| it.endpoints == [node].into()) {
            return Ok(());
        }

        if is_avoided
            || matches!(condition, Condition::StuckProxy | Condition::ForwardingOff | Condition::ClosedFirewall)
            || is_of_overlay && self.scenario.kubernetes.nodes().len() > 2
        {
            if served + ROUNDING < 1.0 {
                return Err(format!("only {served:.2} of the connections are served"));
            }
        } else if paths.on.contains(&node)
            && (self.has_proof(node) || matches!(condition, Condition::NoPodRoutes | Condition::NoApiServer))
        {
            return Err(format!("{node} keeps the address"));
        }
        Ok(())
    }

    /// Whether pings cannot show that a node's pods answer, although it is impaired or a route to it is missing.
    fn is_in_doubt(&self, node: Node) -> bool {
        let scenario = &self.scenario;
        let lacks_route = |plane: &DataPlane| plane.unrouted.contains(&node) || plane.unrouted_block == Some(node);
        (scenario.kubernetes.has_blocks || scenario.has(node, Condition::PodsDropPings))
            && (self.has_hint(node) || self.run.simulation.machines.values().any(|it| lacks_route(&it.data_plane)))
    }

    /// Whether a node serves no client of a Service with the address of this one, and has pods to choose from.
    fn lacks_choice(&self, service: &LoadBalancer, node: Node) -> bool {
        let mut sharing = self.scenario.kubernetes.services.values().filter(|it| it.addresses == service.addresses);
        sharing
            .any(|it| !it.endpoints.is_empty() && self.run.served(Twin::MetalLb, it, CLIENT, &[node].into()) < ROUNDING)
    }

    /// Whether a node is cordoned, or its pods terminate.
    fn departs(&self, service: &LoadBalancer, node: Node) -> bool {
        self.run.simulation.kubernetes.drained().contains(&node)
            || service.policy == TrafficPolicy::Local && self.scenario.has(node, Condition::Terminating)
    }

    fn has_proof(&self, node: Node) -> bool {
        [Condition::FlushedProxy, Condition::StuckProxy, Condition::ForwardingOff]
            .into_iter()
            .any(|condition| self.scenario.has(node, condition))
    }

    fn has_hint(&self, node: Node) -> bool {
        let scenario = &self.scenario;
        HINTS.into_iter().any(|it| scenario.has(node, it))
            || scenario.kubernetes.has_blocks && scenario.has(node, Condition::UnroutedPods)
            || [Condition::FirewallBySource, Condition::ClosedFirewall]
                .into_iter()
                .any(|it| scenario.has_changed(node, it))
            || scenario
                .kubernetes
                .nodes()
                .iter()
                .all(|other| *other == node || scenario.has(*other, Condition::UnroutedPods))
    }
}

#[test]
fn no_client_is_worse_off_than_with_metallb() {
    let seeds: Vec<u64> = match from_environment("TWIN_SEED") {
        Some(seed) => vec![seed],
        None => (0..from_environment("TWIN_SEEDS").unwrap_or(36)).chain(TELLING_SEEDS).collect(),
    };
    let is_replay = seeds.len() == 1;

    let results = on_all_cores(seeds.len() as u64, |index| {
        let seed = seeds[usize::try_from(index).unwrap()];
        let scenario =
            if seed.is_multiple_of(2) { Scenario::of_conditions(seed / 2) } else { Scenario::of_site(seed / 2) };
        let twins = Twins { run: Run::new(seed / 2, &scenario, Log::new(is_replay)), scenario };

        let steps: Vec<&Step> = twins.scenario.steps.iter().filter(|step| !matches!(step, Step::Wait(_))).collect();
        let connections = twins.scenario.kubernetes.connections;
        let failure = twins.judge().err().map(|what| format!("TWIN_SEED={seed}: {what}\n  {connections:?}, {steps:?}"));
        (failure, twins.run.clients.all, twins.run.simulation.log)
    });

    for line in results.iter().flat_map(|(.., log)| log.lines()) {
        println!("{line}");
    }
    for kind in [Kind::Busy, Kind::Idle, Kind::Session] {
        let clients = results.iter().flat_map(|(_, clients, _)| clients).filter(|client| client.kind == kind);
        let with_ferrolb = clients.clone().filter(|client| client.end.is_some()).count();
        let with_metallb = clients.clone().filter(|client| client.ends_with_metallb).count();
        let count = clients.count();
        println!("{kind:?}: of {count}, {with_ferrolb} end with ferrolb and {with_metallb} with MetalLB");
        assert!(is_replay || count > with_metallb, "MetalLB keeps no client, so nothing is compared");
    }
    let failures: Vec<&str> = results.iter().filter_map(|(failure, ..)| failure.as_deref()).collect();
    assert!(failures.is_empty(), "{} of {} seeds:\n{}", failures.len(), seeds.len(), failures.join("\n"));
}

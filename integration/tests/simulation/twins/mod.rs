//! Twin runs: each seed runs once with the checks and the avoidance of endpoints, and once without. When both have settled, the
//! reactions must have made nothing worse, for any Service in layer 2 and with BGP:
//!
//! * no more connections are lost, and none that works is reset;
//! * no client that a filter refuses gets through;
//! * no pod that answers is avoided, unless its node is impaired and a policy drops pings;
//! * a node loses an address only for a condition of its own;
//! * a condition that all nodes have moves no Service that works, unless its clients gain;
//! * hints leave at least half of the paths.
//!
//! [`Twins::is_gamble`] has the one exception. So that doing nothing does not pass, a lone defect must also be mended.

mod scenario;
mod twin;

use std::collections::BTreeSet;
use std::net::{IpAddr, Ipv4Addr};

use ferrolb_source::TrafficPolicy;

use self::scenario::{Condition, Scenario, Step, TENANT};
use self::twin::Twin;
use crate::data_plane::CLIENT;
use crate::log::Log;
use crate::service::LoadBalancer;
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
/// All nodes fail a hint, and some have no result (57, 186). A tenant's Services fail on some nodes (71). Some firewalls have never passed
/// a dry run (396). The one node with routes to pods has a silent gateway (1089). A tenant misleads the probe (525).
const TELLING_SEEDS: [u64; 6] = [57, 71, 186, 396, 525, 1089];
const ROUNDING: f64 = 1e-9;

/// Both runs of a seed.
struct Twins {
    scenario: Scenario,
    on: Twin,
    off: Twin,
}

/// The nodes that get a Service's clients, in each run.
#[derive(Debug)]
struct Paths {
    on: BTreeSet<Node>,
    off: BTreeSet<Node>,
}

impl Twins {
    fn run(seed: u64, keeps_log: bool) -> Self {
        let scenario = Scenario::draw(seed);
        let on = Twin::run(seed, &scenario, true, Log::new(keeps_log));
        let off = Twin::run(seed, &scenario, false, Log::default());
        Self { scenario, on, off }
    }

    fn judge(&self) -> Result<(), String> {
        self.on.simulation.check_speakers().map_err(|violation| violation.to_string())?;
        for (key, service) in self.scenario.kubernetes.services.iter().filter(|(key, _)| &*key.namespace != TENANT) {
            let address = service.addresses[0];
            let routes =
                Paths { on: self.on.simulation.next_hops(address), off: self.off.simulation.next_hops(address) };
            self.judge_routes(service, &routes).map_err(|what| format!("{key} with BGP, {routes:?}: {what}"))?;

            let mut owners =
                Paths { on: self.on.simulation.answering(address), off: self.off.simulation.answering(address) };
            let is_chance = self.has_hint_at_boot()
                || self.on.reelected.contains(&address)
                || self.off.reelected.contains(&address);
            if is_chance && owners.on.len() == 1 && owners.on.is_subset(&routes.off) {
                // Without reactions, the same node could have been elected.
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
            .filter(|node| !self.has_proof(**node) && !self.terminates(service, **node))
            .count();
        if left_for_hints * 2 > routes.off.len() {
            return Err("hints leave less than half of the paths".into());
        }
        self.judge_paths(service, routes)
    }

    fn judge_paths(&self, service: &LoadBalancer, paths: &Paths) -> Result<(), String> {
        let with = self.on.served(service, CLIENT, &paths.on);
        let without = self.off.served(service, CLIENT, &paths.off);
        if with + ROUNDING < without && !self.is_gamble(service, paths) {
            return Err(format!("{with:.2} of the connections are served, and {without:.2} without reactions"));
        }
        if let Some(endpoint) = paths.on.iter().find_map(|node| self.on.needless_reset(service, *node)) {
            return Err(format!("working connections to {endpoint} are reset"));
        }
        for endpoint in paths.on.iter().flat_map(|node| self.on.needlessly_avoided(service, *node)) {
            if !Node::of_pod(endpoint)
                .is_some_and(|it| self.has_hint(it) && self.scenario.has(it, Condition::PodsDropPings))
            {
                return Err(format!("{endpoint} answers, and is avoided"));
            }
        }

        // A move for a reason reaches the nodes with other filters, as any failover does.
        let has_reason = |node: &Node| self.has_proof(*node) || self.has_hint(*node) || self.terminates(service, *node);
        let is_refused = without > 0.0 && self.off.served(service, STRANGER, &paths.off) < ROUNDING;
        if is_refused && !paths.off.iter().any(has_reason) && self.on.served(service, STRANGER, &paths.on) > 0.0 {
            return Err("a refused client gets through".into());
        }
        if let Some(node) = paths.off.difference(&paths.on).find(|node| !has_reason(node)) {
            return Err(format!("{node} has lost the address without a reason"));
        }
        let is_needless = without > 0.0 && with < without + ROUNDING && !paths.off.is_subset(&paths.on);
        // An address leaves the first pod that terminates at once.
        if is_needless && self.scenario.are_nodes_alike() && !self.terminates(service, Node(0)) {
            return Err("the address has moved for a condition that all nodes have".into());
        }
        self.judge_benefit(service, paths, with)
    }

    /// Whether nodes that yield for one condition may do better than those with a second one, and no check can tell. That is so if all nodes
    /// have a defect and one of them still serves its own pods, and if a stuck kube-proxy gets a Service that no dry run tries.
    fn is_gamble(&self, service: &LoadBalancer, paths: &Paths) -> bool {
        let scenario = &self.scenario;
        let are_all_sick = scenario.kubernetes.nodes().iter().all(|node| scenario.has_defect(*node));
        let leaves_pods = paths.off.difference(&paths.on).any(|node| service.endpoints.contains(node));
        let is_untried =
            service.has_source_ranges && paths.on.iter().any(|node| scenario.has(*node, Condition::StuckProxy));
        scenario.has_two_conditions() && (are_all_sick && leaves_pods || is_untried)
    }

    /// With one defect on one node and nothing else, the Service with pods everywhere does as well as the manual says.
    fn judge_benefit(&self, service: &LoadBalancer, paths: &Paths, served: f64) -> Result<(), String> {
        let mut events = self.scenario.steps.iter().filter(|step| matches!(step, Step::Begin(..) | Step::Kill(_)));
        let (Some(&Step::Begin(condition, node)), None, 0) = (events.next(), events.next(), service.number) else {
            return Ok(());
        };

        // An address stays with a pod that may be out of the other nodes' reach.
        let mut sharing = self.scenario.kubernetes.services.values().filter(|it| it.addresses == service.addresses);
        let is_of_overlay = matches!(condition, Condition::ClosedOverlay | Condition::SmallMtu);
        if (condition == Condition::NoPodRoutes || is_of_overlay) && sharing.any(|it| it.endpoints == [node].into()) {
            return Ok(());
        }

        if matches!(
            condition,
            Condition::Crashed | Condition::StuckProxy | Condition::ForwardingOff | Condition::ClosedFirewall
        ) || is_of_overlay && self.scenario.kubernetes.nodes().len() > 2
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

    /// Whether the nodes' loads differ between the twins from the first election on.
    fn has_hint_at_boot(&self) -> bool {
        let mut at_boot = self.scenario.steps.iter().take_while(|step| !matches!(step, Step::Start(_)));
        at_boot.any(|step| matches!(step, Step::Begin(condition, _) if HINTS.contains(condition)))
    }

    fn terminates(&self, service: &LoadBalancer, node: Node) -> bool {
        service.policy == TrafficPolicy::Local && self.scenario.has(node, Condition::Terminating)
    }

    fn has_proof(&self, node: Node) -> bool {
        [Condition::FlushedProxy, Condition::StuckProxy, Condition::ForwardingOff]
            .into_iter()
            .any(|condition| self.scenario.has(node, condition))
    }

    fn has_hint(&self, node: Node) -> bool {
        let scenario = &self.scenario;
        HINTS.into_iter().any(|it| scenario.has(node, it))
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
fn reactions_make_nothing_worse() {
    let seeds: Vec<u64> = match from_environment("TWIN_SEED") {
        Some(seed) => vec![seed],
        None => (0..from_environment("TWIN_SEEDS").unwrap_or(25)).chain(TELLING_SEEDS).collect(),
    };

    let results = on_all_cores(seeds.len() as u64, |index| {
        let seed = seeds[usize::try_from(index).unwrap()];
        let twins = Twins::run(seed, seeds.len() == 1);
        for line in twins.on.simulation.log.lines() {
            println!("{line}");
        }

        let steps: Vec<&Step> = twins.scenario.steps.iter().filter(|step| !matches!(step, Step::Wait(_))).collect();
        twins.judge().map_err(|what| format!("TWIN_SEED={seed}: {what}\n  {steps:?}"))
    });
    let failures: Vec<String> = results.into_iter().filter_map(Result::err).collect();
    assert!(failures.is_empty(), "{} of {} seeds:\n{}", failures.len(), seeds.len(), failures.join("\n"));
}

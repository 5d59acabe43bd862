//! Measurement of recovery times in many runs: until the addresses of a lost node answer again, and until all nodes agree.

use std::collections::BTreeSet;
use std::net::IpAddr;
use std::time::Duration;

use rand::RngExt;

use super::checker::agreement;
use super::fault::{ms, pick};
use super::log::Log;
use super::{Change, KubernetesState, Node, Simulation};

/// Addresses in the measured cluster.
const ADDRESSES: u8 = 8;

/// Longest recovery time that is measured; longer ones are reported as this.
const MAX_RECOVERY: Duration = Duration::from_secs(60);

/// Kind of recovery that is measured.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Recovery {
    /// An owner dies: until all its addresses are answered for, by one node each.
    Crash,
    /// Two owners die within 100 ms: from the first crash until all their addresses are answered for.
    TwoCrashes,
    /// An owner is stopped for 3 s: until all its addresses are answered for, by one node each.
    Stop,
    /// An owner leaves: the time in which no node answers for one of its addresses.
    Leave,
    /// A node starts: until all agree, and it is ready.
    Start,
    /// A partition of 3 s heals: until all agree, and one node answers for each address.
    Heal,
}

// === impl Recovery ===

impl Recovery {
    /// All kinds.
    pub(crate) const ALL: [Self; 6] = [Self::Crash, Self::TwoCrashes, Self::Stop, Self::Leave, Self::Start, Self::Heal];

    /// Injects the event `rounds` times in a cluster of `nodes`, and returns each recovery time.
    pub(crate) fn measure(self, nodes: u8, loss: f64, seed: u64, rounds: u32) -> Vec<Duration> {
        let mut simulation = Simulation::new(seed, Log::default(), |rng| KubernetesState::plain(rng, nodes, ADDRESSES));
        simulation.network.loss = loss;
        for node in simulation.kubernetes.nodes().clone() {
            simulation.start_process(node, 0);
        }
        let mut times = Vec::new();
        for _ in 0..rounds {
            rest(&mut simulation);
            times.push(self.once(&mut simulation));
            simulation.network.heal();
            for node in simulation.kubernetes.nodes().clone() {
                simulation.start_process(node, 0);
            }
        }
        times
    }

    fn once(self, simulation: &mut Simulation) -> Duration {
        let Some(victim) = some_owner(simulation) else { return MAX_RECOVERY };
        let mut lost = simulation.answered_by(victim);
        match self {
            Self::Crash => simulation.crash(victim),
            Self::TwoCrashes => {
                simulation.crash(victim);
                let gap = ms(simulation.rng(), 0..100);
                pass(simulation, gap);
                if let Some(second) = some_owner(simulation).filter(|_| simulation.working().len() > 1) {
                    lost.extend(simulation.answered_by(second));
                    simulation.crash(second);
                }
                return gap.saturating_add(until(simulation, |simulation| answered(simulation, &lost)));
            }
            Self::Stop => simulation.pause(victim, Duration::from_secs(3)),
            Self::Leave => return leave(simulation, victim, &lost),
            Self::Start => {
                simulation.crash(victim);
                pass(simulation, Duration::from_secs(3));
                simulation.start_process(victim, 0);
                return until(simulation, at_rest);
            }
            Self::Heal => {
                let apart = some_nodes(simulation);
                simulation.network.split(&apart);
                pass(simulation, Duration::from_secs(3));
                simulation.network.heal();
                return until(simulation, at_rest);
            }
        }
        let time = until(simulation, |simulation| answered(simulation, &lost));
        if self == Self::Stop {
            pass(simulation, Duration::from_secs(3));
        }
        time
    }
}

/// Lets a node leave; the longest time in which no node answered for one of its addresses.
fn leave(simulation: &mut Simulation, node: Node, addresses: &BTreeSet<IpAddr>) -> Duration {
    simulation.leave(node);
    let mut gap = Duration::ZERO;
    let mut silent_since = None;
    until(simulation, |simulation| {
        let silent = addresses.iter().any(|address| simulation.answering(*address).is_empty());
        match (silent, silent_since) {
            (true, None) => silent_since = Some(simulation.now()),
            (false, Some(since)) => {
                gap = gap.max(simulation.now().saturating_duration_since(since));
                silent_since = None;
            }
            (true, Some(_)) | (false, None) => {}
        }
        !silent && !simulation.processes().contains(&node)
    });
    gap
}

/// Whether exactly one node answers for each of the addresses.
pub(crate) fn answered(simulation: &Simulation, addresses: &BTreeSet<IpAddr>) -> bool {
    addresses.iter().all(|address| simulation.answering(*address).len() == 1)
}

/// Whether all nodes run and agree, and exactly one answers for each address.
fn at_rest(simulation: &Simulation) -> bool {
    let addresses: BTreeSet<IpAddr> = simulation.kubernetes.addresses().map(|(address, _)| address).collect();
    simulation.processes() == *simulation.kubernetes.nodes()
        && agreement(simulation).is_ok()
        && answered(simulation, &addresses)
}

/// Some of the nodes, at least one and not all.
pub(crate) fn some_nodes(simulation: &mut Simulation) -> BTreeSet<Node> {
    let all = simulation.kubernetes.nodes().clone();
    let size = simulation.rng().random_range(1..all.len().max(2));
    let mut some = BTreeSet::new();
    while some.len() < size {
        some.extend(pick(simulation.rng(), &all));
    }
    some
}

/// Waits until the cluster has converged, and for a random time after that, so that the next event comes at any moment of a
/// probe.
pub(crate) fn rest(simulation: &mut Simulation) {
    until(simulation, at_rest);
    let more = ms(simulation.rng(), 500..1_500);
    pass(simulation, more);
    until(simulation, at_rest);
}

/// Lets time pass.
pub(crate) fn pass(simulation: &mut Simulation, time: Duration) -> Vec<Change> {
    let end = simulation.now().checked_add(time).unwrap_or(simulation.now());
    while simulation.next().is_some_and(|at| at <= end) {
        simulation.step();
    }
    simulation.wait_until(end);
    simulation.changes()
}

/// Lets time pass until the condition holds; how long that took.
pub(crate) fn until(simulation: &mut Simulation, mut condition: impl FnMut(&Simulation) -> bool) -> Duration {
    let start = simulation.now();
    let mut done = condition(simulation);
    while !done && simulation.now().saturating_duration_since(start) < MAX_RECOVERY {
        simulation.step();
        done = !simulation.changes().is_empty() && condition(simulation);
    }
    simulation.now().saturating_duration_since(start)
}

pub(crate) fn some_owner(simulation: &mut Simulation) -> Option<Node> {
    let working = simulation.working();
    let owners: BTreeSet<Node> = working.into_iter().filter(|node| !simulation.answered_by(*node).is_empty()).collect();
    pick(simulation.rng(), &owners)
}

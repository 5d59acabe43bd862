//! Interruptions after which every address is with its owner from before: a split into two halves that heals, and a stall for which no
//! node was declared down.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::time::Duration;

use rand::RngExt;

use super::fault::{ms, pick};
use super::log::Log;
use super::recovery::{pass, rest};
use super::{Change, KubernetesState, Limits, Node, Simulation};

/// Time after the start by which addresses are balanced.
const LEVELLED: Duration = Duration::from_secs(15);

/// Splits a random cluster of two to eight nodes into halves for a random time.
///
/// # Errors
/// An address has another owner afterwards.
pub(crate) fn split_in_halves(seed: u64) -> Result<(), String> {
    let mut simulation = start(seed, u8::try_from(2 + seed % 4 * 2).unwrap_or(2));
    let (all, before) = (simulation.working(), owners(&simulation));
    let mut apart = BTreeSet::new();
    while apart.len() < all.len() / 2 {
        apart.extend(pick(simulation.rng(), &all));
    }
    let time = ms(simulation.rng(), 700..8_000);
    simulation.network.split(&apart);
    pass(&mut simulation, time);
    simulation.network.heal();
    compare(&mut simulation, &before).map_err(|moved| format!("{apart:?} apart for {time:?}: {moved}"))
}

/// Stops a node of a random cluster for a little longer than gossip tolerates for certain. Returns whether it stayed a member.
///
/// # Errors
/// The node stayed a member, and an address has another owner afterwards.
pub(crate) fn stall(seed: u64) -> Result<bool, String> {
    let mut simulation = start(seed, u8::try_from(2 + seed % 4).unwrap_or(2));
    let (all, before) = (simulation.working(), owners(&simulation));
    let node = pick(simulation.rng(), &all).ok_or("no node works")?;
    let time = ms(simulation.rng(), 250..350);
    simulation.pause(node, time);
    // Suspicions end within a round trip after the stall.
    let end = simulation.now() + time + Duration::from_millis(2);
    while simulation.next().is_some_and(|at| at <= end) {
        simulation.step();
    }
    if simulation.changes().iter().any(|change| matches!(change, Change::Lost { lost, .. } if *lost == node)) {
        return Ok(false);
    }
    compare(&mut simulation, &before).map(|()| true).map_err(|moved| format!("{node} stalled for {time:?}: {moved}"))
}

/// Starts a cluster and lets it converge.
fn start(seed: u64, nodes: u8) -> Simulation {
    let mut simulation = Simulation::new(seed, Log::default(), |rng| {
        let services = rng.random_range(1..=12);
        KubernetesState::plain(rng, nodes, services)
    });
    for node in simulation.kubernetes.nodes().clone() {
        simulation.start_process(node, 0);
    }
    pass(&mut simulation, LEVELLED);
    // An idle node would win addresses in any new election.
    if simulation.rng().random_bool(0.5) {
        for drained in [true, false] {
            simulation.kubernetes.drain(Node(0), drained);
            simulation.publish();
            pass(&mut simulation, Duration::from_secs(1));
        }
    }
    rest(&mut simulation);
    simulation
}

fn owners(simulation: &Simulation) -> BTreeMap<IpAddr, BTreeSet<Node>> {
    simulation.kubernetes.addresses().map(|(address, _)| (address, simulation.answering(address))).collect()
}

/// Compares the owners with those from before, once the cluster has had its time to converge.
fn compare(simulation: &mut Simulation, before: &BTreeMap<IpAddr, BTreeSet<Node>>) -> Result<(), String> {
    pass(simulation, Limits::at(0.0).repair);
    let after = owners(simulation);
    if after == *before { Ok(()) } else { Err(format!("owners were {before:?}, and are {after:?}")) }
}

//! Shares of a cluster whose speakers start one after the other: how many addresses each node owns.

use std::time::Duration;

use rand::RngExt;

use super::log::Log;
use super::recovery::pass;
use super::{KubernetesState, Simulation};

/// Starts the speakers of a random cluster with `gap` between them, and lets time pass until `end` after the first start.
///
/// # Errors
/// A node owns more than its share, or an address does not have one owner.
pub(crate) fn shares_after_start(seed: u64, gap: Duration, end: Duration) -> Result<(), String> {
    let mut simulation = Simulation::new(seed, Log::default(), |rng| {
        let nodes = rng.random_range(2..=9);
        let services = rng.random_range(nodes..=40);
        KubernetesState::plain(rng, nodes, services)
    });
    let nodes = simulation.kubernetes.nodes().clone();
    for node in &nodes {
        simulation.start_process(*node, 0);
        pass(&mut simulation, gap);
    }
    let rest = end.saturating_sub(simulation.elapsed());
    pass(&mut simulation, rest);
    let addresses = simulation.kubernetes.addresses().map(|(address, _)| address);
    for address in addresses.collect::<Vec<_>>() {
        let answering = simulation.answering(address);
        if answering.len() != 1 {
            return Err(format!("{answering:?} answer for {address}"));
        }
    }
    let owned: Vec<usize> = nodes.iter().map(|node| simulation.answered_by(*node).len()).collect();
    let share = owned.iter().sum::<usize>().div_ceil(nodes.len());
    if owned.iter().any(|owned| *owned > share) { Err(format!("the nodes own {owned:?}")) } else { Ok(()) }
}

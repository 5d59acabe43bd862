//! A cluster that falls into two parts while its pool asks for a quorum: only one of them may announce.

use std::collections::BTreeSet;
use std::time::Duration;

use rand::RngExt;

use super::log::Log;
use super::recovery::{pass, rest, some_nodes};
use super::{KubernetesState, Limits, Node, Simulation};

/// Addresses in the cluster.
const ADDRESSES: u8 = 4;

/// Duration of the partition.
const SPLIT: Duration = Duration::from_secs(5);

/// Splits a random cluster at a random place. Once both parts have had the time to notice, the part with the quorum, and no
/// other, has to answer for each address at every moment.
///
/// # Errors
/// The first violation: the nodes that answered for an address, and the time.
pub(crate) fn split_with_quorum(seed: u64) -> Result<(), String> {
    let mut simulation = Simulation::new(seed, Log::default(), |rng| {
        let nodes = rng.random_range(2..=9);
        KubernetesState::plain(rng, nodes, ADDRESSES).with_quorum()
    });
    let all = simulation.kubernetes.nodes().clone();
    for node in &all {
        simulation.start_process(*node, 0);
    }
    rest(&mut simulation);
    let apart = some_nodes(&mut simulation);
    let others: BTreeSet<Node> = all.difference(&apart).copied().collect();
    let has_quorum = |part: &BTreeSet<Node>| {
        part.len().saturating_mul(2) > all.len()
            || part.len().saturating_mul(2) == all.len() && part.first() == all.first()
    };
    let entitled = if has_quorum(&apart) { &apart } else { &others };
    simulation.network.split(&apart);
    pass(&mut simulation, Limits::at(0.0).detection);
    let end = simulation.now().checked_add(SPLIT).unwrap_or(simulation.now());
    while simulation.next().is_some_and(|at| at <= end) {
        for (address, _) in simulation.kubernetes.addresses() {
            let answering = simulation.answering(address);
            if answering.len() != 1 || !answering.is_subset(entitled) {
                let after = simulation.elapsed().as_millis();
                return Err(format!("after {after} ms {answering:?} answer for {address}, of {entitled:?}"));
            }
        }
        simulation.step();
    }
    Ok(())
}

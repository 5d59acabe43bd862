//! Nodes that half-die, judged by the gateway: where it sends each address, and whether it has a route.
//!
//! An impaired owner must hand over to a healthy node, no address may lose its last owner or path, and a fault of all nodes must move
//! nothing.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::time::Duration;

use ferrolb_source::Family;
use rand::RngExt as _;

use super::kubernetes::Defect;
use super::log::Log;
use super::machine::GATEWAY;
use super::recovery::pass;
use super::{KubernetesState, Node, Simulation, from_environment, on_all_cores};

const STEP: Duration = Duration::from_millis(100);

#[derive(Debug, Clone, Copy, PartialEq)]
enum Ailment {
    Deaf,
    WithoutGateway,
    Loss(f64),
    Check(Defect),
}

const AILMENTS: [Ailment; 7] = [
    Ailment::Deaf,
    Ailment::WithoutGateway,
    Ailment::Loss(0.3),
    Ailment::Loss(0.1),
    Ailment::Check(Defect::FlushedProxy),
    Ailment::Check(Defect::ApiServerUnreachable),
    Ailment::Check(Defect::ForwardingOff(Family::V4)),
];

fn afflict(simulation: &mut Simulation, node: Node, ailment: Ailment) {
    match ailment {
        Ailment::Deaf => {
            for other in
                simulation.kubernetes.nodes().clone().into_iter().chain([GATEWAY]).filter(|other| *other != node)
            {
                simulation.network.cut(other, node);
            }
        }
        Ailment::WithoutGateway => simulation.network.cut(GATEWAY, node),
        Ailment::Loss(share) => drop(simulation.network.loss_at.insert(node, share)),
        Ailment::Check(defect) => simulation.set_defect(node, Some(defect)),
    }
}

/// Lets time pass. Fails if an address returns to a node that it has left, or loses its last owner or path.
fn watch(simulation: &mut Simulation, seconds: u64, left: &mut BTreeSet<(IpAddr, Node)>) -> Result<(), String> {
    let routed = simulation.routed();
    for _ in 0..seconds * 10 {
        let before = simulation.neighbours.clone();
        pass(simulation, STEP);
        for (address, node) in before {
            let next = simulation.neighbours[&address];
            if next != node && (!left.insert((address, node)) || left.contains(&(address, next))) {
                return Err(format!("{address} returns to {next}"));
            }
            if simulation.answering(address).is_empty() || !simulation.routed().is_superset(&routed) {
                return Err(format!("{address} has no owner, or a path is lost"));
            }
        }
    }
    Ok(())
}

/// Returns the time until the addresses have left, if one node is lossy.
fn run(seed: u64, ailment: Ailment) -> Result<Option<Duration>, String> {
    let mut simulation = Simulation::new(seed, Log::default(), |rng| {
        let nodes = rng.random_range(2..=5);
        KubernetesState::plain(rng, nodes, 3)
    });
    let nodes = simulation.kubernetes.nodes().clone();
    let is_steady = !matches!(ailment, Ailment::Deaf | Ailment::Loss(_));
    let is_common = (is_steady || ailment == Ailment::Loss(0.1)) && seed % 5 == 4;
    simulation.kubernetes.has_data_plane = true;
    for node in &nodes {
        simulation.start_process(*node, 0);
    }
    let settled = Duration::from_millis(simulation.rng().random_range(8_000..12_000));
    pass(&mut simulation, settled);

    let before: BTreeMap<IpAddr, Node> = simulation.neighbours.clone();
    let sick = *before.values().next().ok_or("no address is announced")?;
    for node in nodes.iter().filter(|node| is_common || **node == sick) {
        afflict(&mut simulation, *node, ailment);
    }

    let began = simulation.elapsed();
    let mut left = BTreeSet::new();
    if is_steady {
        watch(&mut simulation, 8, &mut left)?;
    } else if is_common {
        watch(&mut simulation, 60, &mut left)?;
    } else {
        // Losses are random, so the manual's times have a tail.
        let within = match ailment {
            Ailment::Loss(share) if share < 0.2 => 60,
            Ailment::Loss(_) => 20,
            Ailment::Deaf | Ailment::WithoutGateway | Ailment::Check(_) => 4,
        };
        let end = simulation.elapsed() + Duration::from_secs(within);
        while simulation.elapsed() < end
            && (ailment == Ailment::Deaf || simulation.neighbours.values().any(|node| *node == sick))
        {
            pass(&mut simulation, STEP);
        }
    }
    if !is_common && simulation.neighbours.values().any(|node| *node == sick) {
        return Err(format!("{sick} of {} nodes keeps an address", nodes.len()));
    }

    if ailment == Ailment::Deaf {
        // Until after its next refresh.
        return watch(&mut simulation, 70, &mut before.keys().map(|address| (*address, sick)).collect()).map(|()| None);
    }
    if is_steady {
        simulation.network.heal();
        for node in nodes {
            simulation.set_defect(node, None);
        }
        watch(&mut simulation, 12, &mut left)?;
    }
    let needless = left.iter().find(|(_, node)| is_common || *node != sick);
    let time = (!is_steady && !is_common).then(|| simulation.elapsed().saturating_sub(began));
    needless.map_or(Ok(time), |(address, node)| Err(format!("{address} has left {node}")))
}

#[test]
fn addresses_leave_a_sick_node_once_and_stay_if_all_are_sick() {
    let count = from_environment("SICK_SEEDS").unwrap_or(35);
    let results = on_all_cores(count, |seed| {
        let ailment = AILMENTS[usize::try_from(seed).unwrap() % AILMENTS.len()];
        (ailment, run(seed, ailment).map_err(|what| format!("seed {seed}, {ailment:?}: {what}")))
    });
    let mut failures: Vec<String> = results.iter().filter_map(|(_, result)| result.clone().err()).collect();

    for (share, promised) in [(0.3, Duration::from_secs(20)), (0.1, Duration::from_secs(60))] {
        let lossy = results.iter().filter(|(ailment, _)| *ailment == Ailment::Loss(share));
        let mut times: Vec<Duration> = lossy.filter_map(|(_, result)| result.clone().ok()?).collect();
        times.sort();

        let late = times.iter().filter(|time| **time > promised).count();
        let median = times[times.len() / 2];
        let summary = format!(
            "loss {share}: median {median:?}, at most {:?}, {late} of {} late",
            times.last().unwrap(),
            times.len()
        );
        println!("{summary}");
        failures.extend((late * 50 > times.len()).then_some(summary));
    }
    assert_eq!(failures, [""; 0]);
}

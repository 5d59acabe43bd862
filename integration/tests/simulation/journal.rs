//! The journals of moves, compared with what the simulation knows.

use std::collections::BTreeSet;
use std::time::Duration;

use ferrolb_source::Family;
use ferrolb_speaker::node::{JournalEntry, MoveCause};

use super::kubernetes::Defect;
use super::limits::CONFIRM_AFTER;
use super::log::Log;
use super::recovery::{answered, pass, rest, some_owner, until};
use super::{KubernetesState, Node, Simulation};

/// A cluster at rest, and a node that owns addresses.
fn cluster(seed: u64, nodes: u8) -> Option<(Simulation, Node)> {
    let mut simulation = Simulation::new(seed, Log::default(), |rng| KubernetesState::plain(rng, nodes, 8));
    for node in simulation.kubernetes.nodes().clone() {
        simulation.start_process(node, 0);
    }
    rest(&mut simulation);
    pass(&mut simulation, Duration::from_secs(7));
    let owner = some_owner(&mut simulation)?;
    Some((simulation, owner))
}

/// The moves that an event causes within 4 s, each with its new owner.
fn moves_of(simulation: &mut Simulation, event: impl FnOnce(&mut Simulation)) -> Vec<(Node, JournalEntry)> {
    let begin = simulation.now();
    event(simulation);
    pass(simulation, Duration::from_secs(4));

    let mut moves = Vec::new();
    for (node, process) in &simulation.processes {
        let new = process.node().journal().moves().iter().filter(|entry| entry.claim >= process.node().time(begin));
        moves.extend(new.map(|entry| (*node, JournalEntry::clone(entry))));
    }
    moves
}

#[test]
fn the_gap_of_a_crash_is_a_close_upper_bound_also_for_a_successor_without_recent_contact() {
    for (seed, nodes) in (0..).zip([2, 3, 3, 5, 8, 20, 20, 20]) {
        let (mut simulation, owner) = cluster(seed, nodes).unwrap();
        let lost = simulation.answered_by(owner);
        let mut silence = Duration::ZERO;
        let moves = moves_of(&mut simulation, |simulation| {
            simulation.crash(owner);
            silence = until(simulation, |simulation| answered(simulation, &lost));
        });

        assert_eq!(moves.iter().map(|(_, entry)| entry.address).collect::<BTreeSet<_>>(), lost, "seed {seed}");
        for (_, entry) in &moves {
            assert!(
                [entry.last_contact, entry.down, Some(entry.claim), Some(entry.first_frame)].is_sorted(),
                "{entry:?}"
            );
        }
        let gap = moves.iter().map(|(_, entry)| entry.gap().unwrap()).max().unwrap();
        // The age of the last contact takes the latency of the network to arrive.
        let bounds = silence.saturating_sub(Duration::from_millis(5))..silence + Duration::from_millis(150);
        assert!(bounds.contains(&gap), "seed {seed}: {gap:?} for a silence of {silence:?}");
    }
}

#[test]
fn a_planned_move_has_its_cause_and_no_gap() {
    let causes = [MoveCause::Update, MoveCause::Drain, MoveCause::Ineligible, MoveCause::Impaired];
    for (seed, cause) in (0..16).zip(causes.into_iter().cycle()) {
        let (mut simulation, owner) = cluster(seed, 4).unwrap();
        let count = simulation.answered_by(owner).len();
        let moves = moves_of(&mut simulation, |simulation| {
            if cause == MoveCause::Update {
                return simulation.leave(owner);
            }
            if cause == MoveCause::Impaired {
                simulation.set_defect(owner, Some(Defect::ForwardingOff(Family::V4)));
                pass(simulation, CONFIRM_AFTER);
                return;
            }
            simulation.kubernetes.drain(owner, cause == MoveCause::Drain);
            simulation.kubernetes.exclude(owner, cause == MoveCause::Ineligible);
            simulation.publish();
        });
        let found: Vec<_> = moves.iter().map(|(_, entry)| (entry.cause, entry.gap())).collect();
        assert_eq!(found, vec![(cause, None); count], "seed {seed}");
    }
}

#[test]
fn a_planned_move_that_finds_no_successor_for_a_while_has_a_gap() {
    for seed in 0..6 {
        let (mut simulation, owner) = cluster(seed, 2).unwrap();
        let other = *simulation.kubernetes.nodes().iter().find(|node| **node != owner).unwrap();
        let exclude = |simulation: &mut Simulation, node, is_excluded| {
            simulation.kubernetes.exclude(node, is_excluded);
            simulation.publish();
        };
        moves_of(&mut simulation, |simulation| exclude(simulation, other, true));

        let count = simulation.answered_by(owner).len();
        moves_of(&mut simulation, |simulation| {
            if seed % 2 == 0 { simulation.leave(owner) } else { exclude(simulation, owner, true) }
        });
        let moves = moves_of(&mut simulation, |simulation| exclude(simulation, other, false));
        let gaps: Vec<_> = moves.iter().map(|(_, entry)| entry.gap().map(|gap| gap.as_secs_f64().round())).collect();
        assert_eq!(gaps, vec![Some(4.0); count], "seed {seed}");
    }
}

#[test]
fn a_node_that_was_cut_off_blames_no_other_node_once_it_is_back() {
    for seed in 0..5 {
        let (mut simulation, apart) = cluster(seed, 3).unwrap();
        let moves = moves_of(&mut simulation, |simulation| {
            simulation.network.split(&[apart].into());
            pass(simulation, Duration::from_secs(3));
            simulation.network.heal();
        });
        assert!(moves.iter().any(|(node, _)| *node == apart), "seed {seed}");
        for (node, entry) in moves {
            assert_eq!(entry.cause, if node == apart { MoveCause::Conflict } else { MoveCause::Crash }, "seed {seed}");
        }
    }
}

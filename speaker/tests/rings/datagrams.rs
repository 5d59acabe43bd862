//! The nodes that datagrams visit, and the wait for a silent one.

use std::collections::BTreeSet;
use std::time::Duration;

use ferrolb_gossip::{Scope, UdpFlows};

use crate::{Cause, OWNED, Speaker, UDP_WAIT, World, name};

const SECOND: Duration = Duration::from_secs(1);

/// Three nodes at rest. Node 1 owns the address, and has flows.
fn at_rest() -> World {
    let mut world = World::with_udp(0, 3, &[OWNED]);
    move_to(&mut world, 1);
    world.run(70 * SECOND);
    world.open_connections();
    world
}

fn move_to(world: &mut World, node: u8) {
    world.owner = Some(node);
    world.changed();
}

fn ring(world: &World, node: u8) -> (Vec<u8>, bool) {
    let (members, awaits_member) = world.datagram_ring(node, OWNED);
    (members.into_iter().collect(), awaits_member)
}

#[test]
fn at_rest_the_owner_passes_nothing_on_and_the_failure_of_another_node_changes_that_at_no_time() {
    for is_lost in [false, true] {
        let mut world = at_rest();
        world.machine(3).speaker = Speaker::Absent { is_lost };
        world.changed();

        let mut seen = BTreeSet::new();
        for step in 0..100 {
            if step == 50 {
                world.lose_rules(3, Speaker::Absent { is_lost });
            }
            world.run(SECOND / 10);
            seen.insert(ring(&world, 1));
        }
        assert_eq!(seen, [(Vec::new(), false)].into());
    }
}

#[test]
fn datagrams_wait_five_seconds_for_an_owner_that_has_crashed() {
    let mut world = at_rest();
    world.lose_rules(1, Speaker::Absent { is_lost: true });
    move_to(&mut world, 2);

    world.run(SECOND);
    assert_eq!(ring(&world, 2), (vec![], true));
    world.run(UDP_WAIT.saturating_sub(SECOND + SECOND / 10));
    assert_eq!(ring(&world, 2), (vec![], true));
    world.run(SECOND / 2);
    assert_eq!(ring(&world, 2), (vec![], false));
}

#[test]
fn the_wait_ends_when_the_owner_answers_again() {
    let mut world = at_rest();
    world.cut_off(1, Cause::Partition, 2);
    move_to(&mut world, 2);
    world.run(SECOND);
    assert_eq!(ring(&world, 2), (vec![], true));
    world.run(SECOND + SECOND / 2);
    assert_eq!(ring(&world, 2), (vec![1], false));
}

#[test]
fn an_owner_without_a_speaker_keeps_its_place_and_is_awaited_unless_it_has_said_goodbye() {
    for is_lost in [false, true] {
        let mut world = at_rest();
        world.machine(1).speaker = Speaker::Absent { is_lost };
        move_to(&mut world, 2);
        world.run(200 * SECOND);
        assert_eq!(ring(&world, 2), (vec![1], false));

        world.lose_rules(1, Speaker::Absent { is_lost });
        world.run(2 * SECOND);
        assert_eq!(ring(&world, 2), (vec![], is_lost));
    }
}

#[test]
fn the_wait_starts_again_only_on_a_node_that_was_cut_off() {
    for (cause, waits_again) in [(Cause::LostLink, true), (Cause::Partition, false)] {
        let mut world = at_rest();
        world.cut_off(2, cause, 80);
        world.run(SECOND);
        world.lose_rules(1, Speaker::Absent { is_lost: true });
        move_to(&mut world, 2);
        world.run(80 * SECOND);

        world.reconnect();
        world.run(4 * SECOND);
        assert_eq!(ring(&world, 2), (vec![], waits_again), "{cause:?}");
        world.run(2 * SECOND);
        assert_eq!(ring(&world, 2), (vec![], false));
    }
}

#[test]
fn the_wait_starts_again_when_the_link_of_a_lone_node_returns() {
    let mut world = at_rest();
    world.cut_off(2, Cause::LostLink, 80);
    move_to(&mut world, 2);
    world.run(80 * SECOND);
    assert_eq!(ring(&world, 2), (vec![], true));

    world.cut_off(2, Cause::Partition, 60);
    world.run(4 * SECOND);
    assert_eq!(ring(&world, 2), (vec![], true));
    world.run(2 * SECOND);
    assert_eq!(ring(&world, 2), (vec![], false));
}

#[test]
fn datagrams_skip_a_former_owner_that_fails_a_proof() {
    let mut world = at_rest();
    world.failed_proofs.0.push((name(1), Scope::All));
    world.changed();
    world.run(SECOND);
    assert_eq!(ring(&world, 2), (vec![1], false));

    move_to(&mut world, 2);
    world.run(SECOND);
    assert_eq!(ring(&world, 2), (vec![], false));
}

#[test]
fn a_node_whose_takeover_reached_no_client_says_at_once_that_it_has_no_flows() {
    let mut world = at_rest();
    for _ in 0..2 {
        for owner in [3, 1] {
            move_to(&mut world, owner);
            world.run(SECOND / 2);
        }
        let Speaker::Running(_, facts) = &world.machine(3).speaker else { panic!("no speaker") };
        assert_eq!(facts.udp_flows, UdpFlows::None);
    }
}

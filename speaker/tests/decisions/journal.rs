//! The journal of moves.

use std::sync::Arc;
use std::time::{Duration, Instant};

use ferrolb_speaker::node::{Input, MAX_MOVES, MoveCause};
use ferrolb_speaker::plan::HostState;
use ferrolb_speaker::{Node, Strategy};

use crate::world::{World, name, start, vip, web};

/// Lets `node-a` claim the address and send its first frame.
fn take_over(world: &mut World, node: &mut Node, now: Instant, epoch: u64) {
    world.claim("node-a", epoch);
    world.send_view(node, now);
    node.handle(now, Input::FirstFrames([(vip(), node.time(now))].into()));
}

#[test]
fn only_the_newest_moves_are_kept() {
    let now = start();
    let mut world = World::new();
    world.view.members.retain(|node, _| *node == name("node-a"));
    let (mut node, _) = world.machine("node-a", now);
    for round in 1..=MAX_MOVES as u64 + 5 {
        take_over(&mut world, &mut node, now, 2 * round - 1);
        world.claim("node-b", 2 * round);
        world.send_view(&mut node, now);
    }
    let moves = node.journal().moves();
    assert_eq!((moves.len(), moves[0].epoch, moves[0].cause), (MAX_MOVES, 11, MoveCause::Crash));
}

#[test]
fn a_new_service_at_the_address_of_a_deleted_one_has_not_moved() {
    let now = start();
    let mut world = World::new();
    world.claim("node-c", 1);
    Arc::make_mut(world.view.claims.get_mut(&vip()).unwrap()).claim.released = true;
    world.view.members.retain(|node, _| *node == name("node-a"));
    let (mut node, _) = world.machine("node-a", now);
    take_over(&mut world, &mut node, now, 2);
    assert_eq!((node.plan().l2.len(), node.journal().moves().len()), (1, 0));
}

#[test]
fn a_move_is_recorded_although_the_new_owner_waits_for_kube_proxy() {
    let now = start();
    let mut world = World::new();
    world.claim("node-b", 1);
    let mut node = Node::new("node-a".into(), world.options.clone(), Arc::new(world.view.clone()));
    node.handle(now, Input::Host(HostState { observes_proxy: true, ..HostState::default() }));
    let mut without_service = world.cluster.clone();
    without_service.services.remove(&web());
    node.handle(now, Input::Cluster(Arc::new(without_service)));
    node.handle(now, Input::Cluster(Arc::new(world.cluster.clone())));

    world.view.members.retain(|node, _| *node == name("node-a"));
    world.send_view(&mut node, now);
    world.claim("node-a", 2);
    world.send_view(&mut node, now);
    assert_eq!(node.plan().verdicts[0].reason.code(), "waitingForProxy");

    let later = now + Duration::from_secs(2);
    node.handle_deadline(later);
    node.handle(later, Input::FirstFrames([(vip(), node.time(later))].into()));
    let moves: Vec<_> = node.journal().moves().iter().map(ToString::to_string).collect();
    assert_eq!(moves, ["from node-b, which failed"]);
}

#[test]
fn a_strategy_without_claims_has_moves_too() {
    let now = start();
    let mut world = World::new();
    world.options.strategy = Strategy::Metallb;
    let owner = world.plan("node-a").owners[&vip()].clone();
    let me = if owner == name("node-a") { "node-b" } else { "node-a" };
    let (mut node, _) = world.machine(me, now);

    world.view.members.retain(|node, _| *node == name(me));
    world.send_view(&mut node, now);
    node.handle(now, Input::FirstFrames([(vip(), node.time(now))].into()));
    assert_eq!(node.journal().moves()[0].to_string(), format!("from {owner}, which failed"));
}

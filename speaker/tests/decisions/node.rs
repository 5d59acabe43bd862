//! Tests of the node's timers, and of invalid configurations.

use std::sync::Arc;
use std::time::Duration;

use ferrolb_gossip::{Departure, Facts};
use ferrolb_l2::AddressClaim;
use ferrolb_speaker::node::{Input, Observation};

use crate::world::{World, claimed, name, service, start, take_outputs, vip, web};

#[test]
fn a_successor_that_does_not_claim_is_skipped() {
    let world = World::new();
    let now = start();
    let (mut node, outputs) = world.machine("node-a", now);
    assert!(claimed(&outputs).is_empty(), "node-b comes first");
    assert_eq!(node.next_deadline(), Some(now + Duration::from_millis(300)));
    let later = now + Duration::from_millis(300);
    node.handle_deadline(later);
    assert_eq!(claimed(&take_outputs(&mut node)), [vip()]);
    let mut owned = World::new();
    owned.claim("node-a", 1);
    node.handle(later, Input::View(Arc::new(owned.view)));
    assert_eq!(node.next_deadline(), None);
    assert_eq!(node.plan().l2.len(), 1);
}

#[test]
fn a_refused_configuration_leaves_the_last_good_one_in_force() {
    let mut world = World::new();
    world.claim("node-a", 1);
    let now = start();
    let (mut node, _) = world.machine("node-a", now);
    assert_eq!(node.plan().l2.len(), 1);
    world.l2("nodeSelectors: [{matchExpressions: [{key: a, operator: Is}]}]");
    node.handle(now, Input::Cluster(Arc::new(world.cluster.clone())));
    assert_eq!(node.plan().l2.len(), 1);
    assert!(node.is_stale() && node.problems().len() == 1);
    // A pool that no longer has the address waits until the controller has given the Service another one.
    let mut moved = World::new();
    moved.cluster.resources.pools[0].spec = serde_yaml::from_str("addresses: [10.0.9.0/24]").unwrap();
    node.handle(now, Input::Cluster(Arc::new(moved.cluster.clone())));
    assert_eq!(node.plan().l2.len(), 1);
    assert!(node.is_stale());
    moved.cluster.services.insert(web(), Arc::new(service("", "10.0.9.1")));
    node.handle(now, Input::Cluster(Arc::new(moved.cluster)));
    assert!(!node.is_stale());
    assert!(node.plan().l2.is_empty(), "the new address has to be claimed first");
}

#[test]
fn a_conflict_with_a_node_ends_when_that_node_rejoins() {
    let mac = [2, 0, 0, 0, 0, 2];
    let mut world = World::new();
    world.claim("node-a", 1);
    world.view.facts.insert(name("node-c"), Arc::default());
    let absent = world.view.members.remove(&name("node-b")).unwrap();
    let now = start();
    let (mut node, _) = world.machine("node-a", now);

    let seen = AddressClaim { vip: vip(), mac: mac.into(), interface: "eth0".into(), announced: true, defended: true };
    node.observe(now, Observation::AddressSeen(seen));
    take_outputs(&mut node);
    assert_eq!(node.conflicting_host(node.time(now), vip()), Some(mac.into()));

    let facts = Facts { interfaces: [("eth0".into(), mac)].into(), ..Facts::default() };
    world.view.members.insert(name("node-b"), absent);
    world.view.facts.insert(name("node-b"), Arc::new(facts));
    world.send_view(&mut node, now);
    assert_eq!(node.plan().l2.len(), 1);
    assert_eq!(node.conflicting_host(node.time(now), vip()), None);
}

#[test]
fn the_last_announcements_of_a_node_that_has_left_are_no_conflict() {
    for (left, seconds, is_conflict) in [(true, 0, false), (true, 1, false), (true, 3, true), (false, 0, true)] {
        let now = start();
        let mut world = World::new();
        world.claim("node-a", 1);
        world.view.facts.insert(name("node-c"), Arc::default());
        let (mut node, _) = world.machine("node-a", now);

        let boot = world.view.members.remove(&name("node-b")).unwrap().boot;
        world.view.departures.insert(name("node-b"), Departure { boot, left, last_contact: None, down: now });
        world.send_view(&mut node, now);

        let later = now + Duration::from_secs(seconds);
        let mac = [2, 0, 0, 0, 0, 2].into();
        let seen = AddressClaim { vip: vip(), mac, interface: "eth0".into(), announced: true, defended: true };
        node.observe(later, Observation::AddressSeen(seen));
        take_outputs(&mut node);
        assert_eq!(node.conflicting_host(node.time(later), vip()).is_some(), is_conflict, "left: {left}, {seconds} s");
    }
}

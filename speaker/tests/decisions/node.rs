//! Tests of the node's timers, and of invalid configurations.

use std::sync::Arc;
use std::time::Duration;

use ferrolb_gossip::{Departure, Facts};
use ferrolb_l2::AddressClaim;
use ferrolb_speaker::node::{Input, Observation};
use serde_json::json;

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
fn in_a_grace_period_any_node_announces_the_old_addresses_and_the_new_ones() {
    for is_renamed in [false, true] {
        let mut world = World::new();
        world.claim("node-b", 1);
        let (mut node, _) = world.machine("node-a", start());

        let pool = &mut world.cluster.resources.pools[0];
        pool.spec = serde_yaml::from_str("addresses: [10.0.9.0/24]").unwrap();
        if is_renamed {
            pool.name = "renamed".to_owned();
        }
        world.serve("new", "10.0.9.1");
        node.handle(start(), Input::Cluster(Arc::new(world.cluster.clone())));

        world.claim("node-a", 2);
        world.claim_for("10.0.9.1".parse().unwrap(), "node-a", 1);
        world.send_view(&mut node, start());
        assert_eq!(node.plan().l2.len(), 2);
    }
}

/// A Service with an address in each of the pools `v4` and `v6`, claimed by node-a.
fn split_by_family(mut values: serde_json::Value) -> World {
    let mut world = World::new();
    world.cluster.resources = ferrolb_config::CopyOnWrite::default();
    values["ipAddressPools"] =
        json!([{ "name": "v4", "addresses": ["10.0.0.0/24"] }, { "name": "v6", "addresses": ["fd00::/64"] }]);
    world.values(&values);

    let mut both = service("", "10.0.0.1");
    both.ingress.push("fd00::1".parse().unwrap());
    world.cluster.services.insert(web(), Arc::new(both));
    world.claim("node-a", 1);
    world
}

#[test]
fn addresses_of_two_pools_for_different_nodes_have_different_owners() {
    let advertisement =
        |pool| json!({ "name": pool, "ipAddressPools": [pool], "nodeSelectors": [{ "matchLabels": { "for": pool } }] });
    let mut world = split_by_family(json!({ "l2Advertisements": [advertisement("v4"), advertisement("v6")] }));
    world.node("node-a", |node| node.labels.insert("for", "v4"));
    world.node("node-b", |node| node.labels.insert("for", "v6"));
    assert!(world.plan("node-a").l2.iter().map(|it| it.vip).eq([vip()]));
    assert!(world.plan("node-b").claims.iter().map(ToString::to_string).eq(["fd00::1"]));
}

#[test]
fn addresses_of_two_pools_follow_the_advertisements_of_their_own_pool() {
    for (over_l2, over_bgp) in [(&["v4", "v6"][..], &["v6"][..]), (&["v6"], &["v4", "v6"]), (&["v4"], &["v4"])] {
        let world = split_by_family(json!({
            "l2Advertisements": [{ "name": "l2", "ipAddressPools": over_l2 }],
            "bgpAdvertisements": [{ "name": "bgp", "ipAddressPools": over_bgp }],
            "bgpPeers": [
                { "name": "v4", "myASN": 1, "peerASN": 2, "peerAddress": "192.0.2.1" },
                { "name": "v6", "myASN": 1, "peerASN": 2, "peerAddress": "2001:db8::1" },
            ],
        }));
        let plan = world.plan("node-a");
        assert!(plan.l2.iter().map(|it| if it.vip.is_ipv4() { &"v4" } else { &"v6" }).eq(over_l2), "{plan:?}");
        assert_eq!(plan.bgp.advertised().map(|(peer, ..)| peer).collect::<Vec<_>>(), over_bgp);
        assert_eq!(plan.bgp.services[&web()].peers.join(" "), over_bgp.join(" "));
    }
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

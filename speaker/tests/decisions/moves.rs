//! Planned moves: drains, preferences, balance, returns. The old owner announces until the new one does.

use std::time::Duration;

use ferrolb_speaker::Strategy;
use ferrolb_speaker::node::Input;
use ferrolb_speaker::plan::{Cause, HostState};

use crate::world::{World, announced, claimed, name, start, take_outputs, vip};

const MAC: [u8; 6] = [2, 0, 0, 0, 0, 1];

#[test]
fn a_drained_owner_hands_over_and_announces_until_its_successor_does() {
    let mut world = World::new();
    world.claim("node-b", 1);
    let now = start();
    let (mut old, _) = world.machine("node-b", now);
    assert_eq!(announced(&old), [vip()]);
    world.node("node-b", |node| node.drained = true);
    old.handle(now, Input::Cluster(world.cluster.clone().into()));
    take_outputs(&mut old);
    assert_eq!(announced(&old), [vip()], "no node has claimed yet");
    assert_eq!(world.code("node-b"), "handingOver");
    let (_, outputs) = world.machine("node-a", now);
    assert_eq!(claimed(&outputs), [vip()]);
    world.claim("node-a", 2);
    world.send_view(&mut old, now);
    assert_eq!(announced(&old), [vip()], "claimed, but not yet announced");
    old.handle(now, Input::AddressSeen { vip: vip(), mac: MAC });
    assert!(announced(&old).is_empty());
    assert_eq!(world.code("node-b"), "notOwner");
}

#[test]
fn a_successor_that_stays_silent_is_not_waited_for_long() {
    let mut world = World::new();
    world.claim("node-b", 1);
    world.node("node-b", |node| node.drained = true);
    let now = start();
    let (mut old, _) = world.machine("node-b", now);
    world.claim("node-a", 2);
    world.send_view(&mut old, now);
    assert_eq!(announced(&old), [vip()]);
    let due = old.next_deadline().unwrap();
    assert_eq!(due, now + Duration::from_millis(300));
    old.handle_deadline(due);
    assert!(announced(&old).is_empty());
}

#[test]
fn after_a_stall_an_address_that_another_node_has_taken_over_is_left_to_it_at_once() {
    for (fresh_start, stalled) in [(true, false), (false, true)] {
        let mut world = World::new();
        world.claim("node-b", 1);
        let now = start();
        let (mut old, _) = world.machine("node-b", now);
        assert_eq!(announced(&old), [vip()]);
        if stalled {
            old.handle(now, Input::Stalled(1));
        }
        // The task has not seen the view in between, which was not ready.
        world.claim("node-a", 2);
        world.view.me.boot += u64::from(fresh_start);
        world.send_view(&mut old, now);
        assert!(announced(&old).is_empty(), "fresh start {fresh_start}, stalled {stalled}");
    }
}

#[test]
fn a_drained_node_keeps_what_no_other_node_can_take_and_gets_nothing_back() {
    let mut world = World::new();
    world.claim("node-b", 1);
    for node in ["node-a", "node-b", "node-c"] {
        world.node(node, |node| node.drained = true);
    }
    assert_eq!(world.code("node-b"), "owner");
    world.node("node-a", |node| node.drained = false);
    assert_eq!(world.plan("node-a").claims, [vip()]);
    world.claim("node-a", 2);
    world.node("node-b", |node| node.drained = false);
    assert_eq!((world.code("node-a"), world.code("node-b")), ("owner", "notOwner"));
}

/// The state of the links: whether there is an interface, and whether the node has its gossip address.
fn links(interface: bool, address: bool) -> HostState {
    let interfaces = interface.then(|| "eth0".to_owned()).into_iter().collect();
    HostState { interfaces: Some(interfaces), gossip_address_gone: !address, ..HostState::default() }
}

#[test]
fn a_node_that_is_connected_again_waits_for_the_others_before_it_takes_their_addresses() {
    let connected = links(true, true);
    let cases = [
        vec![links(false, true)],
        vec![links(true, false)],
        // A DHCP server gives the address some time after the link is up.
        vec![links(false, false), links(true, false)],
        vec![links(false, false), links(false, true)],
    ];
    for disconnected in cases {
        let mut world = World::new();
        world.claim("node-b", 1);
        let now = start();
        let later = now + Duration::from_secs(4);
        let (mut node, _) = world.machine("node-a", now);
        node.handle(now, Input::Host(connected.clone()));
        node.handle(now, Input::Host(disconnected[0].clone()));
        let others: Vec<_> =
            ["node-b", "node-c"].map(|node| world.view.members.remove_entry(&name(node)).unwrap()).into();
        assert!(claimed(&world.send_view(&mut node, now)).is_empty(), "it cannot announce");
        for state in disconnected.iter().chain([&connected]) {
            node.handle(later, Input::Host(state.clone()));
        }
        assert!(claimed(&take_outputs(&mut node)).is_empty(), "the others may be alive");
        assert_eq!(node.plan().verdicts[0].reason.code(), "notReady", "{disconnected:?}");
        let mut alone = world.machine("node-a", now).0;
        alone.handle(now, Input::Host(disconnected[0].clone()));
        alone.handle(later, Input::Host(connected.clone()));
        take_outputs(&mut alone);
        world.view.members.extend(others);
        world.send_view(&mut node, later);
        assert_eq!(node.plan().verdicts[0].reason.code(), "notOwner");
        let after = std::iter::from_fn(|| {
            let due = alone.next_deadline().unwrap();
            alone.handle_deadline(due);
            claimed(&take_outputs(&mut alone)).is_empty().then_some(due)
        });
        assert!(after.last().unwrap() < later + Duration::from_secs(3));
        assert_eq!(alone.plan().claims, [vip()], "there is no other member");
    }
}

#[test]
fn an_owner_that_lost_a_conflict_stops_as_soon_as_the_winner_announces() {
    let mut world = World::new();
    world.claim("node-b", 1);
    let now = start();
    let (mut loser, _) = world.machine("node-b", now);
    world.claim("node-c", 2);
    world.send_view(&mut loser, now);
    assert_eq!(announced(&loser), [vip()], "the winner may probe the address first");
    loser.handle(now, Input::AddressSeen { vip: vip(), mac: MAC });
    assert!(announced(&loser).is_empty());
}

#[test]
fn a_preferred_node_takes_over_after_a_minute_without_change() {
    let mut world = World::new();
    world.l2("preferredNodeSelectors: [{weight: 10, preference: {matchLabels: {zone: near}}}]");
    world.node("node-c", |node| node.labels.insert("zone", "near"));
    world.claim("node-b", 1);
    let now = start();
    let (mut preferred, outputs) = world.machine("node-c", now);
    assert!(claimed(&outputs).is_empty());
    assert_eq!(preferred.plan().preemptions[&vip()].cause, Cause::Preference(10));
    assert_eq!(preferred.next_deadline(), Some(now + Duration::from_secs(60)));
    // A member that joins restarts the minute.
    let later = now + Duration::from_secs(50);
    let gone = world.view.members.remove(&name("node-a")).unwrap();
    world.send_view(&mut preferred, later);
    world.view.members.insert(name("node-a"), gone);
    world.send_view(&mut preferred, later);
    let due = later + Duration::from_secs(60);
    assert_eq!(preferred.next_deadline(), Some(due));
    preferred.handle_deadline(due);
    assert_eq!(claimed(&take_outputs(&mut preferred)), [vip()]);
    // The old owner knows that it is a move and not a conflict.
    let (mut old, _) = world.machine("node-b", due);
    world.claim("node-c", 2);
    world.send_view(&mut old, due);
    assert_eq!(announced(&old), [vip()]);
    old.handle(due, Input::AddressSeen { vip: vip(), mac: MAC });
    assert!(announced(&old).is_empty());
}

#[test]
fn under_metallb_a_node_that_returns_is_waited_for() {
    let mut world = World::new();
    world.options.strategy = Strategy::Metallb;
    let returning = world.view.members.remove(&name("node-b")).unwrap();
    let now = start();
    let (mut old, _) = world.machine("node-a", now);
    assert_eq!(announced(&old), [vip()]);
    let before = old.plan().l2[0].reasserted;
    world.view.members.insert(name("node-b"), returning);
    world.send_view(&mut old, now);
    assert_eq!(announced(&old), [vip()], "it has not begun yet");
    assert_eq!(old.next_deadline(), Some(now + Duration::from_secs(1)));
    assert_ne!(old.plan().l2[0].reasserted, before, "a node that joins may have announced it");
    old.handle(now, Input::AddressSeen { vip: vip(), mac: MAC });
    assert!(announced(&old).is_empty());
}

#[test]
fn balance_is_restored_one_address_at_a_time_and_only_in_a_stable_cluster() {
    let mut world = World::new();
    world.options.rebalance = true;
    world.cluster.services.clear();
    let ips: Vec<String> = (1..=12).map(|number| format!("10.0.0.{number}")).collect();
    for (number, ip) in ips.iter().enumerate() {
        world.serve(&format!("s{number}"), ip);
        world.claim_for(ip.parse().unwrap(), ["node-a", "node-b"][number % 2], 1);
    }
    let mut now = start();
    let (mut idle, outputs) = world.machine("node-c", now);
    assert!(claimed(&outputs).is_empty());
    let mut moves = Vec::new();
    while let Some(due) = idle.next_deadline() {
        let pause = due - now;
        now = due;
        idle.handle_deadline(now);
        let outputs = take_outputs(&mut idle);
        let [vip] = claimed(&outputs)[..] else { panic!("{outputs:?}") };
        world.claim_for(vip, "node-c", 2);
        world.send_view(&mut idle, now);
        moves.push(pause.as_secs());
    }
    assert_eq!(moves[0], 60);
    assert!(moves.len() >= 2 && moves[1..].iter().all(|pause| *pause == 10), "{moves:?}");
    world.options.rebalance = false;
    assert_eq!(world.machine("node-c", now).0.next_deadline(), None);
}

//! Rolling updates of a Service with the policy `Local`.

use std::sync::Arc;
use std::time::{Duration, Instant};

use ferrolb_gossip::{BgpFamilies, Facts, Impairment, ImpairmentCause, RingFacts, Scope};
use ferrolb_speaker::Node;
use ferrolb_speaker::node::Input;
use ferrolb_speaker::plan::{HostState, explain};

use crate::bgp::{TOR, over_bgp};
use crate::world::{VIP, World, endpoints, name, start, vip, web};

/// The Service has these ports and a pod on node-a, which owns the address.
fn local(mut world: World, ports: &str, reaches_all: bool) -> World {
    world.edit(&format!("externalTrafficPolicy: Local, ports: [{ports}]"));
    world.claim("node-a", 1);
    let facts = Arc::new(Facts {
        interfaces: [("eth0".to_owned(), [2; 6])].into(),
        established: [("tor".to_owned(), BgpFamilies { ipv4: true, ipv6: false })].into(),
        ring: Some(RingFacts { reaches_all, ..RingFacts::default() }),
        ..Facts::default()
    });
    world.view.facts = ["node-a", "node-b", "node-c"].map(|node| (name(node), Arc::clone(&facts))).into();
    set_pods(&mut world, "a");
    world
}

/// Each letter is a node with a pod. A capital one's is terminating.
fn set_pods(world: &mut World, letters: &str) {
    let pod = |letter: char| {
        let conditions = format!("{{serving: true, ready: {}}}", letter.is_lowercase());
        format!("{{addresses: [10.244.0.1], nodeName: node-{}, conditions: {conditions}}}", letter.to_lowercase())
    };
    let pods: Vec<String> = letters.chars().map(pod).collect();
    world.cluster.endpoints.insert(web(), Arc::new(endpoints(&format!("[{}]", pods.join(",")))));
}

/// A node that has just seen the pods change.
fn after(mut world: World, me: &str, pods: [&str; 2]) -> (Node, Instant) {
    let now = start();
    set_pods(&mut world, pods[0]);
    let (mut node, _) = world.machine(me, now);
    set_pods(&mut world, pods[1]);
    node.handle(now, Input::Cluster(Arc::new(world.cluster)));
    (node, now)
}

/// The milliseconds until a condition holds; `None`: more than a minute.
fn until((mut node, began): (Node, Instant), holds: impl Fn(&Node) -> bool) -> Option<u128> {
    let mut now = began;
    while !holds(&node) {
        now = node.next_deadline().filter(|at| *at < began + Duration::from_secs(60))?;
        node.handle_deadline(now);
    }
    Some((now - began).as_millis())
}

fn routed() -> World {
    crate::bgp::world(&[("tor", TOR)], &[("all", "{}")])
}

fn attracts(node: &Node) -> bool {
    node.plan().claims == [vip()] || over_bgp(node.plan()) == ["eligible"]
}

fn has_withdrawn(node: &Node) -> bool {
    over_bgp(node.plan()) == ["drained"]
}

#[test]
fn a_node_attracts_traffic_once_its_kube_proxy_serves_or_after_two_seconds_or_if_no_other_serves() {
    for new in [World::new, routed] {
        let after = |pods| after(local(new(), "{port: 80}", true), "node-b", pods);
        assert_eq!(until(after(["ab", "Ab"]), attracts), Some(0));
        assert_eq!(until(after(["a", "Ab"]), attracts), Some(2_000));
        assert_eq!(until(after(["a", "b"]), attracts), Some(0));

        let (mut node, now) = after(["a", "Ab"]);
        node.handle(now, Input::Host(HostState { newly_translated: [web()].into(), ..HostState::default() }));
        assert!(attracts(&node));
    }
}

#[test]
fn a_drain_waits_for_kube_proxy_too() {
    let mut world = local(World::new(), "{port: 80}", false);
    world.node("node-a", |node| node.drained = true);
    assert_eq!(until(after(world, "node-b", ["a", "ab"]), attracts), Some(2_000));
}

#[test]
fn a_route_is_withdrawn_only_after_another_node_must_have_advertised_its_own() {
    for (pods, expected) in
        [(["ab", "Ab"], Some(500)), (["a", "Ab"], Some(2_500)), (["ab", "AB"], None), (["ab", "Aab"], None)]
    {
        assert_eq!(
            until(after(local(routed(), "{port: 80}", true), "node-a", pods), has_withdrawn),
            expected,
            "{pods:?}"
        );
    }
}

#[test]
fn traffic_stays_with_terminating_pods_if_a_move_would_break_their_connections() {
    for (ports, reaches_all) in [("{port: 80}", false), ("{port: 80}, {port: 443, protocol: SCTP}", true)] {
        assert_eq!(until(after(local(World::new(), ports, reaches_all), "node-b", ["ab", "Ab"]), attracts), None);
        assert_eq!(until(after(local(routed(), ports, reaches_all), "node-a", ["ab", "Ab"]), has_withdrawn), None);
    }
}

#[test]
fn an_address_stays_with_the_only_ready_pod_if_other_nodes_do_not_reach_it_also_when_it_is_shared() {
    let mut world = local(World::new(), "", true);
    world.edit("");
    let found = Impairment { cause: ImpairmentCause::POD_NETWORK, scope: Scope::All, is_confirmed: true };
    world.host.passes = [found.check()].into();
    for (node, facts) in &mut world.view.facts {
        Arc::make_mut(facts).impairments = Some((node.as_str() == "node-a").then_some(found).into_iter().collect());
    }

    for _ in 0..2 {
        for (pods, moves) in [("ab", true), ("a", false), ("aBC", false)] {
            set_pods(&mut world, pods);
            assert_eq!(world.plan("node-b").claims == [vip()], moves, "{pods}");
        }
        world.serve("other", VIP);
    }
}

#[test]
fn explain_names_the_node_that_has_all_pods() {
    let mut world = World::new();
    for (pods, expected) in [("bb", Some("node-b")), ("ab", None), ("", None)] {
        set_pods(&mut world, pods);
        assert_eq!(explain(&world.snapshot("node-a"), &web()).unwrap().only_node.as_deref(), expected);
    }
}

//! An address goes to a node whose kube-proxy can choose a living pod.

use std::sync::Arc;
use std::time::Duration;

use ferrolb_gossip::{BgpFamilies, Facts, Impairment, ImpairmentCause, RingFacts, Scope};
use ferrolb_source::ObjectKey;
use ferrolb_speaker::plan::{CheckMode, Demotion, explain};

use crate::bgp::{TOR, over_bgp};
use crate::world::{VIP, World, endpoints, name, vip, web};

pub(crate) const ZONE: &str = "topology.kubernetes.io/zone";
const NODES: [&str; 3] = ["node-a", "node-b", "node-c"];

/// node-a owns the address. It shares a zone with node-b and with node-d, which is silent and has that zone's only pod.
fn zoned(mut world: World) -> World {
    world.options.move_after = Duration::from_secs(5);
    world.cluster.nodes.insert("node-d".to_owned(), Arc::default());
    for (node, zone, number) in [("node-a", "one", 1), ("node-b", "one", 2), ("node-c", "two", 3), ("node-d", "one", 4)]
    {
        world.node(node, |object| {
            object.labels = [(ZONE.to_owned(), zone.to_owned())].into_iter().collect();
            object.internal_ips = vec![[192, 0, 2, number].into()];
        });
    }

    let facts = Arc::new(Facts {
        interfaces: [("eth0".to_owned(), [2; 6])].into(),
        established: [("tor".to_owned(), BgpFamilies { ipv4: true, ipv6: false })].into(),
        ring: Some(RingFacts { reaches_all: true, ..RingFacts::default() }),
        ..Facts::default()
    });
    world.view.facts = NODES.map(|node| (name(node), Arc::clone(&facts))).into();
    world.host.silent_nodes = [name("node-d")].into();
    world.claim("node-a", 1);
    set_pods(
        &mut world,
        "{addresses: [10.244.4.2], nodeName: node-d, hints: {forZones: [{name: one}]}}, \
         {addresses: [10.244.3.2], nodeName: node-c, hints: {forZones: [{name: two}]}}",
    );
    world
}

fn set_pods(world: &mut World, pods: &str) {
    world.cluster.endpoints.insert(web(), Arc::new(endpoints(&format!("[{pods}]"))));
}

fn facts<'a>(world: &'a mut World, node: &str) -> &'a mut Facts {
    Arc::make_mut(world.view.facts.get_mut(node).unwrap())
}

/// The node that claims the address.
fn successor(world: &World) -> Option<&'static str> {
    NODES.into_iter().find(|node| world.plan(node).claims == [vip()])
}

#[test]
fn an_address_leaves_a_zone_whose_pods_are_dead_and_does_not_return_for_a_cordon() {
    let mut world = zoned(World::new());
    assert_eq!(successor(&world), Some("node-c"));
    assert_eq!(world.plan("node-c").demotions[&vip()], Demotion::NoLivingEndpoint);

    world.claim("node-c", 2);
    world.node("node-c", |node| node.drained = true);
    assert_eq!(successor(&world), None);
    let explanation = explain(&world.snapshot("node-c"), &web()).unwrap();
    assert!(explanation.nodes[0].reason.contains("chooses only pods that are dead"), "{explanation:?}");
}

#[test]
fn the_address_of_a_dead_owner_goes_to_another_zone_at_once() {
    let mut world = zoned(World::new());
    world.claim("node-d", 1);
    assert_eq!(successor(&world), Some("node-c"));
}

#[test]
fn the_nodes_of_such_a_zone_withdraw_their_routes_although_they_are_the_majority() {
    let world = zoned(crate::bgp::world(&[("tor", TOR)], &[("all", "{}")]));
    let reasons = NODES.map(|node| over_bgp(&world.plan(node)).concat());
    assert_eq!(reasons, ["noLivingEndpoint", "noLivingEndpoint", "eligible"]);
}

#[test]
fn the_loss_of_the_api_server_on_all_nodes_brings_no_route_back() {
    let mut world = zoned(crate::bgp::world(&[("tor", TOR)], &[("all", "{}")]));
    let found = Impairment { cause: ImpairmentCause::API_SERVER_UNREACHABLE, scope: Scope::All, is_confirmed: true };
    (world.host.failed_checks, world.timers.impairments) = (Some([found].into()), [found].into());
    for node in NODES {
        facts(&mut world, node).impairments = Some([found].into());
    }
    assert_eq!(over_bgp(&world.plan("node-a")), ["noLivingEndpoint"]);

    (world.host.passes, world.timers.impairments) = ([found.check()].into(), [].into());
    facts(&mut world, "node-b").impairments = None;
    assert_eq!(over_bgp(&world.plan("node-a")), ["noLivingEndpoint"], "node-c notices it first");
}

#[test]
fn nothing_moves_without_a_gain() {
    let changes: [fn(&mut World); 6] = [
        |world| world.host.silent_nodes.clear(),
        |world| world.options.checks = CheckMode::Report,
        |world| {
            set_pods(world, "{addresses: [10.244.4.2], nodeName: node-d}, {addresses: [10.244.3.2], nodeName: node-c}");
        },
        |world| set_pods(world, "{addresses: [10.244.4.2], nodeName: node-d, hints: {forZones: [{name: one}]}}"),
        |world| world.edit("ports: [{port: 80, protocol: SCTP}]"),
        |world| {
            let found = Impairment { cause: ImpairmentCause::FILTERED, scope: Scope::All, is_confirmed: true };
            facts(world, "node-c").impairments = Some([found].into());
        },
    ];
    for (number, change) in changes.into_iter().enumerate() {
        let mut world = zoned(World::new());
        change(&mut world);
        assert!(world.plan("node-a").vacant.is_empty(), "change {number}");
    }
}

#[test]
fn a_service_without_any_living_pod_does_not_keep_a_shared_address_in_place() {
    let mut world = zoned(World::new());
    world.serve("other", VIP);
    let dead = endpoints("[{addresses: [10.244.4.3], nodeName: node-d, hints: {forZones: [{name: one}]}}]");
    world.cluster.endpoints.insert(ObjectKey::new("default", "other"), Arc::new(dead));
    assert_eq!(successor(&world), Some("node-c"));
}

#[test]
fn an_address_goes_to_the_only_node_that_reaches_its_pods() {
    for (unreachable, expected) in
        [("10.244.3.0/26", Some("node-c")), ("192.0.2.3/32", Some("node-c")), ("10.244.3.64/26", None)]
    {
        let mut world = zoned(World::new());
        set_pods(&mut world, "{addresses: [10.244.3.2], nodeName: node-c}");
        for node in ["node-a", "node-b"] {
            facts(&mut world, node).unreachable_pods = [unreachable.parse().unwrap()].into();
        }
        assert_eq!((world.plan("node-c").claims == [vip()]).then_some("node-c"), expected, "{unreachable}");
    }
}

#[test]
fn a_member_that_has_not_yet_learned_of_a_sick_nodes_recovery_keeps_its_address() {
    let mut world = zoned(World::new());
    set_pods(&mut world, "{addresses: [10.244.3.2], nodeName: node-c}");
    let owner = facts(&mut world, "node-a");
    owner.unreachable_pods = ["192.0.2.3/32".parse().unwrap()].into();
    owner.sick_nodes = owner.unreachable_pods.clone();
    for node in ["node-b", "node-c"] {
        assert!(world.plan(node).claims.is_empty(), "{node}");
    }
}

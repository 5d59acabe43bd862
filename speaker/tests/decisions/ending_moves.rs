//! Moves that would end sessions are made only if they must be, and harmless ones are not delayed.

use std::sync::Arc;
use std::time::{Duration, Instant};

use ferrolb_api::EXCLUDE_LABEL;
use ferrolb_api::annotations::KEEP_UDP_FLOWS;
use ferrolb_gossip::{BgpFamilies, Departure, Facts, Impairment, ImpairmentCause, LostMember, RingFacts, Scope};
use ferrolb_source::ObjectKey;
use ferrolb_speaker::admin::MoveEffect;
use ferrolb_speaker::network::Obstacle;
use ferrolb_speaker::node::{Input, Output};
use ferrolb_speaker::plan::{Reason, explain};
use ferrolb_speaker::rings::{Reach, Status};
use ferrolb_speaker::{Node, Strategy};

use crate::bgp::{TOR, code};
use crate::sources::{calico_tor, cluster};
use crate::verdicts::service_range;
use crate::world::{VIP, World, endpoints, name, service, start, vip, web};

const NODES: [&str; 3] = ["node-a", "node-b", "node-c"];
const WAIT: Duration = Duration::from_secs(5);
const HINT: ImpairmentCause = ImpairmentCause::API_SERVER_UNREACHABLE;
const PROOF: ImpairmentCause = ImpairmentCause::FORWARDING_OFF;

/// A change of a world, with its description.
type Variant = (&'static str, fn(&mut World));

/// The changes after which a move ends sessions, in layer 2 and with BGP.
const ENDING: [Variant; 7] = [
    ("no rings", |world| set_rings(world, &NODES, None)),
    ("no ring on the owner", |world| set_rings(world, &["node-a"], None)),
    ("no rings on the others", |world| set_rings(world, &["node-b", "node-c"], None)),
    ("a source filter", |world| set_rings(world, &NODES, Some(&RingFacts::default()))),
    ("rings of the other family", |world| {
        set_rings(world, &NODES, Some(&RingFacts { addresses: vec!["fd00::9".parse().unwrap()], ..working() }));
    }),
    ("SCTP", |world| world.edit("ports: [{port: 80}, {port: 9, protocol: SCTP}]")),
    ("SCTP of a Service that shares the address", |world| {
        let other = ObjectKey::new("default", "z");
        world.cluster.services.insert(other.clone(), Arc::new(service("ports: [{port: 9, protocol: SCTP}]", VIP)));
        world.cluster.endpoints.insert(other, Arc::new(endpoints("[{addresses: [10.244.0.1]}]")));
    }),
];

/// The changes after which an address moves as if no session could end.
const MOVING: [Variant; 3] = [
    ("TCP", |_| {}),
    ("DNS", |world| world.edit("ports: [{port: 53, protocol: UDP}]")),
    ("no wait", |world| {
        set_rings(world, &NODES, None);
        world.options.move_after = Duration::ZERO;
    }),
];

fn working() -> RingFacts {
    RingFacts { reaches_all: true, ..RingFacts::default() }
}

fn set_rings(world: &mut World, nodes: &[&str], ring: Option<&RingFacts>) {
    for node in nodes {
        Arc::make_mut(world.view.facts.get_mut(*node).unwrap()).ring = ring.cloned();
    }
}

/// All rings work, and node-a owns the address, although node-b is ranked first. Then `change` follows.
fn prepared(mut world: World, change: fn(&mut World)) -> World {
    world.options.move_after = WAIT;
    world.edit("ports: [{port: 80}]");
    world.claim("node-a", 1);
    world.host.passes = [(HINT, Scope::All), (PROOF, Scope::All)].into();
    let facts = Arc::new(Facts {
        interfaces: [("eth0".to_owned(), [2; 6])].into(),
        established: [("tor".to_owned(), BgpFamilies { ipv4: true, ipv6: false })].into(),
        passes: Some(world.host.passes.clone()),
        ring: Some(working()),
        ..Facts::default()
    });
    world.view.facts = NODES.map(|node| (name(node), Arc::clone(&facts))).into();
    change(&mut world);
    world
}

fn layer2(change: fn(&mut World)) -> World {
    prepared(World::new(), change)
}

fn routed(change: fn(&mut World)) -> World {
    prepared(crate::bgp::world(&[("tor", TOR)], &[("all", "{}")]), change)
}

fn cordon(world: &mut World) {
    world.node("node-a", |node| node.drained = true);
}

/// Lets node-a fail a check, as the node `seen_by` knows it.
fn impair(world: &mut World, cause: ImpairmentCause, seen_by: &str) {
    let found = [Impairment { cause, scope: Scope::All, is_confirmed: true }];
    Arc::make_mut(world.view.facts.get_mut("node-a").unwrap()).impairments = Some(found.into());
    if seen_by == "node-a" {
        world.host.failed_checks = Some(found.into());
        world.timers.impairments = found.into();
    }
}

/// Whether node-a loses the address after a cordon, a hint, a proof and the exclude label: in layer 2, and with BGP.
fn moves(change: fn(&mut World)) -> [[bool; 4]; 2] {
    let events: [fn(&mut World, &str); 4] = [
        |world, _| cordon(world),
        |world, seen_by| impair(world, HINT, seen_by),
        |world, seen_by| impair(world, PROOF, seen_by),
        |world, _| world.node("node-a", |node| node.labels.insert(EXCLUDE_LABEL, "")),
    ];
    let in_layer2 = events.map(|event| {
        let mut world = layer2(change);
        event(&mut world, "node-b");
        world.plan("node-b").claims == [vip()]
    });
    let with_bgp = events.map(|event| {
        let mut world = routed(change);
        event(&mut world, "node-a");
        code(&world, "node-a") != "eligible"
    });
    [in_layer2, with_bgp]
}

/// Removes node-a from the members, as after its silence.
fn lose_owner(world: &mut World) {
    let boot = world.view.members.remove("node-a").unwrap().boot;
    let facts = world.view.facts.remove("node-a").unwrap();
    world.view.lost.insert(name("node-a"), LostMember { boot, facts });
}

/// Passes a view to a node, and then the inputs that the node derives from it.
fn send_view(world: &World, node: &mut Node, now: Instant) {
    for output in world.send_view(node, now) {
        if let Output::Handle(input) = output {
            node.handle(now, input);
        }
    }
}

/// The milliseconds from `began` until a node claims or announces the address; `None`: more than a minute.
fn takes_over_after(node: &mut Node, began: Instant) -> Option<u128> {
    let mut now = began;
    while node.plan().claims.is_empty() && node.plan().l2.is_empty() {
        now = node.next_deadline().filter(|at| *at < began + Duration::from_secs(60))?.max(now);
        node.handle_deadline(now);
    }
    Some((now - began).as_millis())
}

/// The time that node-b takes to replace node-a, which was declared down 300 ms after its last contact, or has left.
fn replaced_after(mut world: World, left: bool) -> Option<u128> {
    let contact = start();
    let (mut node, _) = world.machine("node-b", contact);
    let down = contact + Duration::from_millis(300);
    lose_owner(&mut world);
    world.view.departures.insert(name("node-a"), Departure { boot: 1, left, last_contact: Some(contact), down });
    send_view(&world, &mut node, down);
    takes_over_after(&mut node, down)
}

#[test]
fn only_a_proof_or_ineligibility_moves_an_address_at_the_cost_of_its_sessions() {
    for (what, change) in ENDING {
        assert_eq!(moves(change), [[false, false, true, true]; 2], "{what}");
    }
    for (what, change) in MOVING {
        assert_eq!(moves(change), [[true; 4]; 2], "{what}");
    }
}

#[test]
fn a_udp_port_holds_an_address_only_with_bgp() {
    let moves = moves(|world| world.edit("ports: [{port: 443}, {port: 443, protocol: UDP}]"));
    assert_eq!(moves, [[true; 4], [false, false, true, true]]);
}

#[test]
fn udp_flows_are_kept_by_default_only_in_layer_2_and_not_for_dns() {
    let kept = |mut world: World, annotation: Option<&str>| {
        world.options.keep_connections = true;
        let mut udp = service("ports: [{port: 53, protocol: UDP}, {port: 443, protocol: UDP}]", VIP);
        udp.annotations = annotation.iter().map(|value| (KEEP_UDP_FLOWS, *value)).collect();
        world.cluster.services.insert(web(), Arc::new(udp));
        world.plan("node-a").kept_connections.udp_ports_of(vip()).collect::<Vec<_>>()
    };
    let with_calico = || cluster(&serde_json::json!({}), &[calico_tor(&[]), service_range("10.0.0.0/22")]);

    assert_eq!(kept(layer2(|_| {}), None), [443]);
    assert!(kept(layer2(|_| {}), Some("false")).is_empty());
    assert!(kept(routed(|_| {}), None).is_empty());
    assert!(kept(with_calico(), None).is_empty());
    assert_eq!(kept(routed(|_| {}), Some("true")), [53, 443]);
}

#[test]
fn an_isolated_node_asks_the_router_to_avoid_it_only_where_that_ends_no_session() {
    for (variants, asks) in [(&ENDING[..1], false), (&MOVING[..], true)] {
        for (what, change) in variants {
            let mut world = routed(*change);
            world.host.is_isolated = true;
            let verdicts = world.plan("node-a").verdicts;
            assert_eq!(verdicts.iter().any(|it| matches!(it.reason, Reason::Impaired(..))), asks, "{what}");
        }
    }
}

#[test]
fn a_cordoned_owner_hands_over_to_the_one_node_that_keeps_connections() {
    let mut world = layer2(|world| set_rings(world, &["node-b"], None));
    cordon(&mut world);
    assert_eq!(world.plan("node-c").claims, [vip()]);
    assert!(world.plan("node-b").claims.is_empty());
}

#[test]
fn a_withdrawn_route_does_not_return_when_a_ring_fails() {
    let mut world = routed(|world| set_rings(world, &["node-c"], None));
    cordon(&mut world);
    world.timers.withdrawn.insert(web());
    assert_eq!(code(&world, "node-a"), "drained");
}

#[test]
fn a_cordoned_node_whose_routes_stay_ends_its_sessions_for_good_when_it_stops() {
    let mut world = routed(ENDING[0].1);
    cordon(&mut world);
    assert!(world.machine("node-a", start()).0.is_drained());
}

#[test]
fn a_silent_owner_is_replaced_five_seconds_after_its_last_contact_and_one_that_leaves_at_once() {
    for (what, change) in ENDING {
        assert_eq!(replaced_after(layer2(change), false), Some(4_700), "{what}");
        assert_eq!(replaced_after(layer2(change), true), Some(0), "{what}");
    }
    for (what, change) in MOVING {
        assert_eq!(replaced_after(layer2(change), false), Some(0), "{what}");
    }
    assert_eq!(replaced_after(layer2(|world| world.edit("ports: [{port: 443, protocol: UDP}]")), false), Some(0));

    let mut shortened = layer2(ENDING[0].1);
    shortened.options.move_after = Duration::from_secs(2);
    assert_eq!(replaced_after(shortened, false), Some(1_700));
}

#[test]
fn the_strategy_without_claims_awaits_a_silent_owner_too() {
    for (change, expected) in [(ENDING[0].1, 4_700), (MOVING[0].1, 0)] {
        let mut world = layer2(change);
        world.options.strategy = Strategy::Metallb;
        // Of these two nodes, node-a is ranked first.
        world.view.members.remove("node-b");
        let contact = start();
        let (mut node, _) = world.machine("node-c", contact);

        let down = contact + Duration::from_millis(300);
        lose_owner(&mut world);
        let departure = Departure { boot: 1, left: false, last_contact: Some(contact), down };
        world.view.departures.insert(name("node-a"), departure);
        send_view(&world, &mut node, down);
        assert_eq!(takes_over_after(&mut node, down), Some(expected));
    }
}

#[test]
fn an_owner_that_returns_with_a_fresh_start_gets_its_address_back() {
    // The others wait for the rest of the five seconds where a move ends sessions, and briefly elsewhere.
    for (change, expected) in [(ENDING[0].1, 5_900), (MOVING[0].1, 900)] {
        let mut world = layer2(change);
        let now = start();
        let [(mut owner, _), (mut other, _)] = ["node-a", "node-b"].map(|node| world.machine(node, now));
        world.view.members.get_mut("node-a").unwrap().boot = 2;

        send_view(&world, &mut owner, now);
        assert_eq!(owner.plan().claims, [vip()]);
        send_view(&world, &mut other, now);
        assert_eq!(takes_over_after(&mut other, now), Some(expected));
    }
}

#[test]
fn an_owner_that_returns_unable_to_serve_is_awaited_only_until_its_facts_are_new() {
    let mut world = layer2(ENDING[0].1);
    let now = start();
    let (mut node, _) = world.machine("node-b", now);
    let before = world.view.clone();
    lose_owner(&mut world);
    send_view(&world, &mut node, now);
    assert_eq!(node.plan().verdicts[0].reason.code(), "awaitingOwner");

    world.view = before;
    world.view.members.get_mut("node-a").unwrap().boot = 2;
    world.node("node-a", |node| node.network_unavailable = true);
    node.handle(now, Input::Cluster(Arc::new(world.cluster.clone())));
    send_view(&world, &mut node, now);
    assert_eq!(takes_over_after(&mut node, now), Some(1_500));
}

#[test]
fn the_facts_of_an_outage_end_no_session_when_the_owner_returns() {
    let outages: [fn(&mut Facts); 2] = [|facts| facts.subnets = Some([].into()), |facts| facts.interfaces.clear()];
    let cases = [(1, true), (1, false), (2, true), (2, false)];
    for (outage, (boot, is_over)) in outages.into_iter().flat_map(|outage| cases.map(|case| (outage, case))) {
        let mut world = layer2(ENDING[0].1);
        for facts in world.view.facts.values_mut() {
            Arc::make_mut(facts).subnets = Some([vip().into()].into());
        }
        let now = start();
        let (mut node, _) = world.machine("node-b", now);
        let mut healthy = world.view.clone();
        lose_owner(&mut world);
        send_view(&world, &mut node, now);

        healthy.members.get_mut("node-a").unwrap().boot = boot;
        world.view = healthy.clone();
        outage(Arc::make_mut(world.view.facts.get_mut("node-a").unwrap()));
        send_view(&world, &mut node, now);
        assert!(node.plan().claims.is_empty(), "boot {boot}");

        if is_over {
            world.view = healthy;
            send_view(&world, &mut node, now);
        }
        // After a fresh start, the owner has to claim again, which it never does here.
        let expected = if is_over { (boot == 2).then_some(5_900) } else { Some(1_500) };
        assert_eq!(takes_over_after(&mut node, now), expected, "boot {boot}");
    }
}

#[test]
fn explain_names_each_cause_and_the_node_on_which_the_address_stays() {
    let effect = |mut world: World, rings: Result<&Status, &Obstacle>| {
        cordon(&mut world);
        let snapshot = world.snapshot("node-a");
        let explanation = explain(&snapshot, &web()).unwrap();
        let effect = MoveEffect::of_service(&snapshot, &world.plan("node-a"), rings, &explanation).remove(0);
        let stays: Vec<_> = effect.stays_on.iter().map(|stay| (&*stay.node, &*stay.code)).collect();
        let expected = effect.ends_sessions.then_some(("node-a", "draining"));
        assert_eq!(stays, Vec::from_iter(expected), "{effect:?}");
        assert_eq!(effect.move_after_seconds, if effect.ends_sessions { 5 } else { 0 });
        effect.causes.into_iter().map(|cause| cause.code).collect::<Vec<_>>().join(" ")
    };
    let facts = RingFacts { addresses: vec!["10.0.1.1".parse().unwrap()], ..working() };
    let status = Status { facts, ..Status::default() };
    let filtered = Status { unusable: [(name("node-b"), Reach::Filtered)].into(), ..status.clone() };

    for new in [layer2, routed] {
        assert_eq!(effect(new(MOVING[0].1), Ok(&status)), "");
        assert_eq!(effect(new(ENDING[0].1), Err(&Obstacle::Ipvs)), "ipvs");
        assert_eq!(effect(new(ENDING[0].1), Err(&Obstacle::Ebpf("cilium_host"))), "ebpf");
        assert_eq!(effect(new(ENDING[0].1), Err(&Obstacle::TurnedOff)), "keepConnectionsFalse");
        assert_eq!(effect(new(ENDING[2].1), Ok(&status)), "otherNodes");
        assert_eq!(effect(new(ENDING[3].1), Ok(&filtered)), "sourceFilter");
        assert_eq!(effect(new(ENDING[6].1), Ok(&status)), "sctp");
    }
    assert_eq!(effect(routed(|world| world.edit("ports: [{port: 9, protocol: UDP}]")), Ok(&status)), "udpWithBgp");

    let refused = layer2(|world| {
        let mut game = service("ports: [{port: 9, protocol: UDP}]", VIP);
        game.annotations.insert("ferrolb.io/keep-udp-flows", "false");
        world.cluster.services.insert(web(), Arc::new(game));
    });
    assert_eq!(effect(refused, Ok(&status)), "keepUdpFlowsFalse");
}

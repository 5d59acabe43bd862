//! Tests of impairments: how they rank a node, and how long they last. The nodes are ranked node-b, node-a, node-c.

use std::sync::Arc;
use std::time::{Duration, Instant};

use ferrolb_fib::links::{Change, Link};
use ferrolb_gossip::{self as gossip, BgpFamilies, Facts, Impairment, ImpairmentCause, Scope};
use ferrolb_source::{Cluster, Family};
use ferrolb_speaker::control_plane::{ControlPlane, LocalState};
use ferrolb_speaker::node::{Input, Observation, Output};
use ferrolb_speaker::plan::{Demotion, HostState, explain};
use ferrolb_speaker::{Node, Strategy};
use proptest::prelude::*;

use crate::bgp::{self, TOR};
use crate::sources::{calico_tor, cluster};
use crate::verdicts::{event, service_range};
use crate::world::{VIP, World, claimed, endpoints, name, start, take_outputs, vip, web};

const NODES: [&str; 3] = ["node-a", "node-b", "node-c"];
const CONFIRMED: Impairment =
    Impairment { cause: ImpairmentCause::FORWARDING_OFF, scope: Scope::All, is_confirmed: true };
const HELD_DOWN: Impairment = Impairment { is_confirmed: false, ..CONFIRMED };

fn facts<'a>(world: &'a mut World, node: &str) -> &'a mut Facts {
    Arc::make_mut(world.view.facts.entry(name(node)).or_default())
}

/// Gives each node its impairment, as `me` knows them.
fn impair(world: &mut World, me: &str, impairments: [Option<Impairment>; 3]) {
    for (node, impairment) in NODES.into_iter().zip(impairments) {
        let facts = facts(world, node);
        facts.interfaces.insert("eth0".to_owned(), [2; 6]);
        facts.established.insert("tor".to_owned(), BgpFamilies { ipv4: true, ipv6: true });
        facts.impairments = Some(impairment.into_iter().collect());
        facts.passes.get_or_insert((0..=20).map(|cause| (ImpairmentCause(cause), Scope::All)).collect());
    }
    world.host.passes = facts(world, me).passes.clone().unwrap();
    world.host.failed_checks = Some([].into());
    world.timers.impairments = facts(world, me).impairments.clone().unwrap();
}

fn owned_by_impaired_node(impairment: Impairment) -> World {
    let mut world = World::new();
    world.claim("node-b", 1);
    impair(&mut world, "node-c", [Some(HELD_DOWN), Some(impairment), None]);
    world
}

fn control_plane() -> World {
    let mut world = World::new();
    world.cluster = Cluster::default();
    world.options.control_plane = Some(ControlPlane::parse(VIP).unwrap());
    impair(&mut world, "node-a", [None; 3]);
    world
}

/// Passes an observation to a node. Returns whether its impairment is confirmed; `None`: it has none.
fn observe(node: &mut Node, now: Instant, observation: Observation) -> Option<bool> {
    node.observe(now, observation);
    while let Some(output) = node.poll() {
        if let Output::Handle(input) = output {
            node.handle(now, input);
        }
    }
    if node.next_deadline().is_some_and(|due| due <= now) {
        node.handle_deadline(now);
    }
    node.snapshot().impairments(&node.snapshot().me).first().map(|impairment| impairment.is_confirmed)
}

/// The state after each check, one a second. Checks: `+` passed, `-` failed, `x` stopped. States: `h` held down, `C` confirmed.
fn states(mut world: World, checks: &str) -> String {
    impair(&mut world, "node-a", [None; 3]);
    world.claim("node-b", 1);
    let mut now = start();
    let (mut node, _) = world.machine("node-a", now);

    let mut states = String::new();
    for check in checks.chars() {
        let observation = if world.options.control_plane.is_some() {
            Observation::ControlPlane(LocalState { is_ready: check == '+', is_stopped: check == 'x', is_served: true })
        } else {
            Observation::ForwardingOff((check != '+').then_some(Family::V4).into_iter().collect())
        };
        states.push(match observe(&mut node, now, observation) {
            Some(true) => 'C',
            Some(false) => 'h',
            None => '.',
        });
        now += Duration::from_secs(1);
    }
    states
}

#[test]
fn an_impaired_owner_yields_to_a_healthy_node_even_if_that_is_drained() {
    for cause in [ImpairmentCause::FORWARDING_OFF, ImpairmentCause::NOT_TRANSLATED] {
        let mut world = owned_by_impaired_node(Impairment { cause, ..CONFIRMED });
        world.node("node-c", |node| node.drained = true);
        assert_eq!(world.plan("node-c").demotions, [(vip(), Demotion::Impaired(cause))].into());

        world.claim("node-c", 2);
        assert!(world.plan("node-c").vacant.is_empty());
        let explanation = explain(&world.snapshot("node-c"), &web()).unwrap();
        assert_eq!(explanation.nodes[1].reason, format!("stands by with lower priority: {cause}"));
    }
}

#[test]
fn nothing_moves_where_an_impairment_does_not_count_or_no_node_is_better() {
    let cases: [fn(&mut World); 4] = [
        |world| *world = owned_by_impaired_node(HELD_DOWN),
        |world| {
            *world = owned_by_impaired_node(Impairment { scope: Scope::Prefix("::/0".parse().unwrap()), ..CONFIRMED });
        },
        |world| world.timers.impairments = [HELD_DOWN].into(),
        |world| world.options.strategy = Strategy::Metallb,
    ];
    for (number, change) in cases.into_iter().enumerate() {
        let mut world = owned_by_impaired_node(CONFIRMED);
        change(&mut world);
        let plan = world.plan("node-c");
        assert!(plan.vacant.is_empty() && plan.owners[&vip()] == name("node-b"), "case {number}");
    }
}

#[test]
fn an_address_moves_only_to_a_node_that_passes_the_check_and_fails_no_graver_one() {
    use ImpairmentCause as Cause;
    for (of_standby, is_checked, moves) in [
        (None, true, true),
        (None, false, false),
        (Some(Cause::GATEWAY_SILENT), true, true),
        (Some(Cause::LINK_DEAD), true, false),
    ] {
        let mut world = owned_by_impaired_node(Impairment { cause: Cause::NOT_TRANSLATED, ..CONFIRMED });
        world.timers.impairments.extend(of_standby.map(|cause| Impairment { cause, ..CONFIRMED }));
        world.host.passes.retain(|(cause, _)| is_checked || *cause != Cause::NOT_TRANSLATED);
        assert_eq!(world.plan("node-c").claims == [vip()], moves, "{of_standby:?}, {is_checked}");
    }
}

/// Whether node-b leaves the address to node-c, in layer 2 and with BGP. node-a is draining.
fn moves(impairments: [Option<Impairment>; 3], change: fn(&mut World)) -> [bool; 2] {
    let mut layer2 = World::new();
    layer2.claim("node-b", 1);
    let mut routed = bgp::world(&[("tor", TOR)], &[("all", "{}")]);
    for world in [&mut layer2, &mut routed] {
        world.node("node-a", |node| node.drained = true);
        impair(world, "node-b", impairments);
        change(world);
    }
    [!layer2.plan("node-b").vacant.is_empty(), bgp::code(&routed, "node-b") != "eligible"]
}

#[test]
fn a_hint_moves_only_a_minority_and_nothing_to_a_node_that_drains_or_whose_pods_terminate() {
    let terminate = |world: &mut World| {
        world.edit("externalTrafficPolicy: Local");
        let pods = "[{addresses: [10.244.0.2], nodeName: node-b},
            {addresses: [10.244.0.3], nodeName: node-c, conditions: {ready: false, serving: true}}]";
        world.cluster.endpoints.insert(web(), Arc::new(endpoints(pods)));
    };
    for (causes, is_proof) in [(&[2, 3, 4, 5, 9][..], true), (&[6, 7, 8, 10, 11, 12, 20], false)] {
        for &cause in causes {
            let failure = Some(Impairment { cause: ImpairmentCause(cause), ..CONFIRMED });
            assert_eq!(moves([None, failure, None], |_| {}), [true; 2], "{cause}");

            for other in [cause, 19] {
                let other = Some(Impairment { cause: ImpairmentCause(other), ..HELD_DOWN });
                assert_eq!(moves([other, failure, None], |_| {}), [is_proof; 2], "{cause}");
            }
            for change in [|world: &mut World| world.node("node-c", |node| node.drained = true), terminate] {
                assert_eq!(moves([None, failure, None], change), [is_proof; 2], "{cause}");
            }
        }
    }
}

#[test]
fn a_node_without_routes_to_pods_keeps_a_service_whose_only_pod_it_has() {
    fn with_pod_on(world: &mut World, node: &str) {
        let pods = format!("[{{addresses: [10.244.0.2], nodeName: {node}}}]");
        world.cluster.endpoints.insert(web(), Arc::new(endpoints(&pods)));
    }
    let impairments = [None, Some(Impairment { cause: ImpairmentCause::NO_POD_ROUTES, ..CONFIRMED }), None];
    assert_eq!(moves(impairments, |world| with_pod_on(world, "node-b")), [false; 2]);
    assert_eq!(moves(impairments, |world| with_pod_on(world, "node-c")), [true; 2]);
}

#[test]
fn a_hint_brings_no_route_back_to_a_node_whose_drain_has_begun() {
    let mut world = bgp::world(&[("tor", TOR)], &[("all", "{}")]);
    world.node("node-a", |node| node.drained = true);
    world.view.members.remove("node-c");
    impair(&mut world, "node-a", [None, Some(Impairment { cause: ImpairmentCause::FILTERED, ..CONFIRMED }), None]);
    assert_eq!(bgp::code(&world, "node-a"), "eligible");
    world.timers.draining.insert(web());
    assert_eq!(bgp::code(&world, "node-a"), "draining");
}

#[test]
fn only_a_pass_of_the_same_port_attracts_and_a_port_that_fails_everywhere_hides_no_other() {
    fn port(number: u16) -> Impairment {
        Impairment { cause: ImpairmentCause::NOT_TRANSLATED, scope: Scope::Tcp(vip(), number), is_confirmed: true }
    }
    fn with_passes(world: &mut World, passed: Scope) {
        world.timers.impairments.insert(port(80));
        facts(world, "node-a").passes = Some([].into());
        facts(world, "node-c").passes = Some([(ImpairmentCause::NOT_TRANSLATED, passed)].into());
    }

    let spare = [Some(port(9100)); 3];
    assert_eq!(moves(spare, |world| with_passes(world, port(80).scope)), [true; 2]);
    assert_eq!(moves(spare, |world| with_passes(world, Scope::family_of(vip()))), [false; 2]);
}

#[test]
fn a_node_without_the_api_server_takes_no_address_from_a_live_member() {
    let mut world = World::new();
    world.claim("node-b", 1);
    world.node("node-b", |node| node.network_unavailable = true);
    assert_eq!(world.plan("node-a").claims, [vip()]);

    world.host.failed_checks =
        Some([Impairment { cause: ImpairmentCause::API_SERVER_UNREACHABLE, ..HELD_DOWN }].into());
    assert!(world.plan("node-a").claims.is_empty());
    world.view.members.remove(&name("node-b"));
    assert_eq!(world.plan("node-a").claims, [vip()]);
}

#[test]
fn an_impaired_node_drains_its_routes_and_says_why() {
    let mut world = bgp::world(&[("tor", TOR)], &[("all", "{}")]);
    impair(&mut world, "node-a", [Some(CONFIRMED), Some(HELD_DOWN), Some(CONFIRMED)]);
    assert_eq!(bgp::code(&world, "node-a"), "eligible");

    impair(&mut world, "node-a", [Some(CONFIRMED), None, None]);
    assert_eq!(bgp::code(&world, "node-a"), "draining");

    world.timers.withdrawn.insert(web());
    let plan = world.plan("node-a");
    assert_eq!(plan.bgp.advertised().count(), 0);
    assert!(plan.verdicts[0].reason.to_string().ends_with("because its IP forwarding is off"));
}

#[test]
fn an_impairment_is_confirmed_late_and_ends_late() {
    assert_eq!(states(control_plane(), "+--++++-------++++x-++++"), ".hhhhh.hhhhhCChhh.CChhh.");

    let outage = format!("------{}", "+".repeat(21));
    assert_eq!(states(World::new(), &outage.repeat(2)), "hhhhhChhhhhhhhhh...........hhhhhChhhhhhhhhhhhhhhhhhhh.");

    let mut starting = World::new();
    starting.view.ready = false;
    assert_eq!(states(starting, "-"), "C");
}

#[test]
fn forwarding_impairs_only_a_node_that_has_to_forward() {
    let cases = [("kube-ipvs0", Family::V4, true), ("kube-ipvs0", Family::V6, false), ("lo", Family::V4, false)];
    let now = start();
    for (link, family, is_impaired) in cases {
        let (mut node, _) = World::new().machine("node-a", now);
        let changes = [Change::Link(Link::ethernet(1, link)), Change::Address { index: 1, address: vip().into() }];
        observe(&mut node, now, Observation::Links(Arc::new(changes.into_iter().collect())));
        let state = observe(&mut node, now, Observation::ForwardingOff([family].into()));
        assert_eq!(state.is_some(), is_impaired, "{link}, {family}");
    }

    let (mut node, _) = control_plane().machine("node-a", now);
    observe(&mut node, now, Observation::ControlPlane(LocalState { is_ready: true, ..LocalState::default() }));
    assert_eq!(observe(&mut node, now, Observation::ForwardingOff([Family::V4].into())), None);
}

#[test]
fn a_record_of_release_0_3_tells_whether_an_api_server_is_ready() {
    let mut world = control_plane();
    world.claim("node-b", 1);
    facts(&mut world, "node-b").impairments = None;
    facts(&mut world, "node-b").draining = true;
    let now = start();
    let (mut node, outputs) = world.machine("node-a", now);
    assert!(claimed(&outputs).is_empty());

    let recorded = r#"{"interfaces":["eth0"],"cutOff":false,"controlPlane":{"isReady":true,"isServed":true}}"#;
    node.handle(now, Input::Host(serde_json::from_str(recorded).unwrap()));
    assert_eq!(claimed(&take_outputs(&mut node)), [vip()]);
}

#[test]
fn an_unready_standby_appears_draining_sooner_than_an_unready_owner() {
    for (owner, is_confirmed, draining) in [("node-b", false, true), ("node-a", false, false), ("node-a", true, true)] {
        let mut world = control_plane();
        world.claim(owner, 1);
        let now = start();
        let (mut node, _) = world.machine("node-a", now);

        let failure = Impairment { cause: ImpairmentCause::API_SERVER_NOT_READY, scope: Scope::All, is_confirmed };
        let interfaces = Some(["eth0".to_owned()].into());
        node.handle(now, Input::Host(HostState { interfaces, failed_checks: Some([failure].into()), ..world.host }));
        let Some(Output::Gossip(gossip::Input::Publish(facts))) = node.poll() else { panic!("no facts") };
        assert_eq!((facts.draining, facts.impairments), (draining, Some([failure].into())));
    }
}

proptest! {
    #[test]
    fn a_failure_of_all_nodes_is_never_confirmed_on_one_while_another_is_healthy(outages in "([+]{1,12}-{1,9}){1,5}", skew in 0..=4_usize) {
        for world in [control_plane, World::new] {
            // The other node sees the same, up to two seconds sooner or later.
            let one = states(world(), &format!("++{outages}"));
            let other = states(world(), &format!("{}{outages}", "+".repeat(skew)));
            prop_assert!(!one.chars().zip(other.chars()).any(|pair| pair == ('C', '.')));
        }
    }

    #[test]
    fn the_last_path_is_never_withdrawn(states: [Option<(u8, bool)>; 3], unchecked: [u8; 3], drained: [bool; 3], has_begun: bool) {
        let mut world = bgp::world(&[("tor", TOR)], &[("all", "{}")]);
        world.timers.draining.extend(has_begun.then(web));
        for (node, drained) in NODES.into_iter().zip(drained) {
            world.node(node, |node| node.drained = drained);
        }

        let cause = |number: u8| ImpairmentCause([2, 4, 6, 8, 9][usize::from(number % 5)]);
        let impairments = states.map(|state| state.map(|(number, is_confirmed)| Impairment { cause: cause(number), is_confirmed, ..CONFIRMED }));
        for (node, number) in NODES.into_iter().zip(unchecked) {
            facts(&mut world, node).passes = Some((0..5).map(cause).filter(|it| *it != cause(number)).map(|it| (it, Scope::All)).collect());
        }
        let mut codes = Vec::new();
        for node in NODES {
            impair(&mut world, node, impairments);
            codes.push(bgp::code(&world, node));
        }
        prop_assert!(codes.contains(&"eligible"));
    }
}

#[test]
fn a_route_of_calico_leaves_an_impaired_node_unless_it_is_the_last_path() {
    // The only endpoint is on node-c.
    for (prefix, policy, others, has_session, stays) in [
        ("10.0.0.0/22", "Cluster", None, true, false),
        ("10.0.0.1/32", "Cluster", None, true, false),
        ("10.0.0.1/32", "Local", None, true, true),
        ("10.0.0.0/22", "Cluster", Some(HELD_DOWN), true, true),
        ("10.0.0.0/22", "Cluster", None, false, true),
    ] {
        let mut world = cluster(&serde_json::json!({}), &[calico_tor(&[]), service_range(prefix)]);
        world.edit(&format!("externalTrafficPolicy: {policy}"));
        impair(&mut world, "node-c", [others, others, Some(CONFIRMED)]);
        let session = ("192.0.2.254".to_owned(), BgpFamilies { ipv4: true, ipv6: false });
        facts(&mut world, "node-b").established.extend(has_session.then_some(session));

        assert_eq!(world.plan("node-c").verdicts[0].announce, stays, "{prefix}, {policy}, {others:?}, {has_session}");
        assert_eq!(event(&world), None);
    }
}

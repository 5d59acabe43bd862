//! The configuration of routes beside a wrong one, and the sessions that a new speaker waits for.

use std::sync::Arc;

use ferrolb_bgp::driver::{MalformedAttributes, PeerStatus, Remote, Sources, Status};
use ferrolb_bgp::rib;
use ferrolb_bgp::session::{State, Summary};
use ferrolb_fib::links::{Change, Link};
use ferrolb_fib::plan::Owner;
use ferrolb_fib::reconciler;
use ferrolb_gossip::{self as gossip, Facts, MeshState};
use ferrolb_speaker::Node;
use ferrolb_speaker::node::{Cause, Input, Observation, Output, Report};
use serde_json::{Value, json};

use crate::node_objects::mesh;
use crate::world::{World, name, start, take_outputs};

/// The speaker of node-a, which knows its links.
fn speaker(world: &World) -> Node {
    let (mut node, _) = world.machine("node-a", start());
    let links = [Change::Link(Link::ethernet(2, "eth0"))].into_iter().collect();
    node.observe(start(), Observation::Links(Arc::new(links)));
    node
}

/// Reports Established sessions with these addresses, and no others.
fn establish(node: &mut Node, addresses: &[&str]) {
    let mut status = Status::default();
    for address in addresses {
        let peer = PeerStatus {
            remote: Remote::Address(address.parse().unwrap()),
            session: Summary { state: State::Established, established: 1, ..Summary::default() },
            routes: rib::Summary::default(),
            malformed: MalformedAttributes::default(),
            sources: Sources::default(),
            problem: None,
        };
        status.peers.insert((*address).into(), peer);
    }
    node.observe(start(), Observation::Bgp(Arc::new(status)));
}

fn apply(world: &mut World, node: &mut Node, values: &Value) {
    world.values(values);
    node.handle(start(), Input::Cluster(Arc::new(world.cluster.clone())));
}

/// Values with two pools that overlap.
fn with_wrong_pools(routes: &Value) -> Value {
    json!({
        "routeDistribution": routes,
        "ipAddressPools": [{ "name": "a", "addresses": ["10.0.0.0/24"] }, { "name": "b", "addresses": ["10.0.0.128/25"] }],
        "l2Advertisements": [{ "name": "all" }],
        "bgpPeers": [{ "name": "tor", "myASN": 64512, "peerASN": 64513, "peerAddress": "198.51.100.1" }],
    })
}

#[test]
fn a_speaker_that_starts_with_wrong_pools_routes_pods_and_announces_nothing() {
    let mut world = mesh();
    world.values(&with_wrong_pools(&json!({ "enabled": true })));
    let node = speaker(&world);

    assert_eq!(node.waits_for(), Some("a valid configuration"));
    let plan = node.plan();
    assert_eq!(plan.kernel.static_routes.len(), 3);
    assert_eq!(plan.bgp.sessions.keys().map(|name| &**name).collect::<Vec<_>>(), ["192.0.2.2", "192.0.2.3", "tor"]);
    assert!(plan.verdicts.is_empty() && plan.claims.is_empty());

    world.values(&with_wrong_pools(&json!({ "enabled": false })));
    assert!(speaker(&world).plan().bgp.sessions.is_empty(), "without routes a wrong configuration opens no session");
}

#[test]
fn a_running_speaker_follows_route_distribution_while_pools_are_wrong() {
    let mut world = mesh();
    let mut node = speaker(&world);

    apply(&mut world, &mut node, &with_wrong_pools(&json!({ "enabled": true, "mode": "host-gw" })));
    assert!(node.is_stale() && node.plan().bgp.sessions.is_empty());
    assert_eq!(node.plan().kernel.owner, Owner::Ferrolb);

    apply(&mut world, &mut node, &with_wrong_pools(&json!({ "enabled": false })));
    assert_eq!(node.plan().kernel.owner, Owner::Nobody);
}

#[test]
fn values_that_are_gone_remove_no_route_and_are_a_problem() {
    let mut world = mesh();
    let mut node = speaker(&world);
    let before = Arc::clone(node.plan());

    apply(&mut world, &mut node, &json!({}));
    assert_eq!((&node.plan().kernel, &node.plan().bgp.sessions), (&before.kernel, &before.bgp.sessions));
    assert!(node.problems()[0].to_string().contains("routeDistribution: was removed"), "{:?}", node.problems());
    assert_eq!(speaker(&world).plan().kernel.owner, Owner::Unknown, "a new speaker leaves the kernel alone");

    apply(&mut world, &mut node, &json!({ "routeDistribution": { "enabled": false } }));
    assert_eq!((node.plan().kernel.owner, node.problems()), (Owner::Nobody, &[][..]));
}

#[test]
fn a_missing_secret_ends_no_session_and_keeps_a_new_speaker_unready() {
    let mut world = mesh();
    let mut node = speaker(&world);
    let before = node.plan().bgp.sessions.clone();

    apply(&mut world, &mut node, &json!({ "routeDistribution": { "enabled": true, "passwordSecret": "mesh" } }));
    assert_eq!(node.plan().bgp.sessions, before);

    let new = speaker(&world);
    assert_eq!((new.plan().kernel.static_routes.len(), new.mesh_sessions()), (3, (0, 2)));
    assert!(new.awaited_sessions().unwrap().contains("Secret"));
}

#[test]
fn a_new_speaker_is_ready_once_it_has_had_a_session_with_every_member() {
    let mut node = speaker(&mesh());
    assert_eq!(node.awaited_sessions().unwrap(), "its BGP sessions with node-b, node-c");
    establish(&mut node, &["192.0.2.2"]);
    assert_eq!(node.awaited_sessions().unwrap(), "its BGP sessions with node-c");
    establish(&mut node, &["192.0.2.2", "192.0.2.3"]);
    assert_eq!(node.awaited_sessions(), None);

    establish(&mut node, &[]);
    assert_eq!(node.awaited_sessions(), None, "a later failure is not the fault of this version");
}

#[test]
fn a_new_speaker_does_not_wait_for_sessions_that_no_speaker_could_have() {
    let mut world = mesh();
    world.view.members.remove("node-c");
    let mut node = speaker(&world);
    establish(&mut node, &["192.0.2.2"]);
    assert_eq!(node.awaited_sessions(), None, "node-c has no speaker");

    let mut world = mesh();
    for other in ["node-b", "node-c"] {
        world.view.facts.insert(name(other), Arc::new(Facts { mesh: MeshState::Down, ..Facts::default() }));
    }
    let mut node = speaker(&world);
    assert!(node.awaited_sessions().is_some(), "without any session the fault may be here");
    establish(&mut node, &["192.0.2.2"]);
    assert_eq!(node.awaited_sessions(), None, "node-c has a session with no node");

    world.view.facts.insert(name("node-b"), Arc::new(Facts { mesh: MeshState::Off, ..Facts::default() }));
    world.view.facts.insert(name("node-c"), Arc::new(Facts { mesh: MeshState::Off, ..Facts::default() }));
    assert_eq!(speaker(&world).awaited_sessions(), None, "the others are not configured for sessions");
}

#[test]
fn a_speaker_gossips_whether_it_has_a_session_with_a_node() {
    let mut world = mesh();
    world.host.interfaces = Some(["eth0".to_owned()].into());
    let mut node = speaker(&world);
    node.handle(start(), Input::Host(world.host.clone()));

    for (addresses, expected) in [(&["192.0.2.2"][..], MeshState::Up), (&[], MeshState::Down)] {
        establish(&mut node, addresses);
        let mut state = None;
        for output in take_outputs(&mut node) {
            if let Output::Gossip(gossip::Input::Publish(facts)) = output {
                state = Some(facts.mesh);
            }
        }
        assert_eq!(state, Some(expected));
    }
}

#[test]
fn a_route_reflector_that_comes_or_goes_has_an_event() {
    let mut world = mesh();
    let mut node = speaker(&world);
    for (labels, expected) in [(&["ferrolb.io/route-reflector"][..], "has become"), (&[], "is no longer")] {
        world
            .node("node-c", |node| node.labels = labels.iter().map(|key| ((*key).to_owned(), String::new())).collect());
        node.handle(start(), Input::Cluster(Arc::new(world.cluster.clone())));

        let mut messages = Vec::new();
        for output in take_outputs(&mut node) {
            if let Output::Report(Report::Event(event)) = output {
                messages.push(event.message);
            }
        }
        assert!(matches!(&*messages, [one] if one.starts_with(&format!("node \"node-c\" {expected}"))), "{messages:?}");
    }
}

#[test]
fn a_node_without_a_speaker_counts_only_if_it_is_behind_routers() {
    for (connected, expected) in [("192.0.2.1/24", &[][..]), ("192.0.2.1/31", &[Cause::NoSpeaker])] {
        let mut world = mesh();
        world.host.networks.insert(connected.parse().unwrap());
        let mut node = speaker(&world);
        node.handle(start(), Input::Host(world.host.clone()));
        let report = reconciler::Report { plan: Arc::clone(&node.plan().kernel), ..reconciler::Report::default() };
        node.observe(start(), Observation::KernelRoutes(Arc::new(report)));
        assert_eq!(node.nodes_without_route(), []);

        world.view.members.remove("node-c");
        world.send_view(&mut node, start());
        assert_eq!(node.nodes_without_route().iter().map(|it| it.cause).collect::<Vec<_>>(), expected);
    }
}

#[test]
fn a_new_speaker_waits_for_the_secret_of_calicos_mesh_too() {
    let spec = json!({ "nodeMeshPassword": { "secretKeyRef": { "name": "mesh", "key": "password" } } });
    let world = crate::sources::cluster(&json!({}), &[("BGPConfiguration", "default", spec)]);
    assert!(speaker(&world).awaited_sessions().unwrap().contains("Secret"));
}

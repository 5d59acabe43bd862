//! Node objects that contradict each other or the network.

use std::net::{IpAddr, Ipv4Addr};
use std::sync::Arc;

use ferrolb_api::EventReason;
use ferrolb_fib::links::{Change, Link};
use ferrolb_gossip::Identity;
use ferrolb_speaker::admin::FaultCode;
use ferrolb_speaker::node::{Cause, Observation};
use ferrolb_speaker::plan::{NodeFault, PodNetworks};
use ipnet::{IpNet, Ipv4Net};
use jiff::Timestamp;
use proptest::prelude::*;
use serde_json::json;

use crate::faults::{self, events};
use crate::world::{World, name, start};

/// The members node-a, node-b and node-c at 192.0.2.1 to 3, with the podCIDRs 10.244.1.0/24 to 10.244.3.0/24, in a mesh.
pub(crate) fn mesh() -> World {
    let mut world = World::new();
    world.values(&json!({ "routeDistribution": { "enabled": true } }));
    for (number, node) in (1..).zip(["node-a", "node-b", "node-c"]) {
        add(&mut world, node, &format!("192.0.2.{number}"), &format!("10.244.{number}.0/24"), Some(true));
        world.node(node, |node| node.created = Timestamp::from_second(number).ok());
    }
    world
}

/// Adds or replaces a Node. Addresses and networks are separated by spaces.
fn add(world: &mut World, name: &str, addresses: &str, networks: &str, ready: Option<bool>) {
    let node = ferrolb_source::Node {
        internal_ips: addresses.split_whitespace().map(ip).collect(),
        pod_cidrs: networks.split_whitespace().map(net).collect(),
        ready,
        created: Some(Timestamp::UNIX_EPOCH),
        ..ferrolb_source::Node::default()
    };
    world.cluster.nodes.insert(name.to_owned(), Arc::new(node));
}

fn ip(text: &str) -> IpAddr {
    text.parse().unwrap()
}

fn net(text: &str) -> IpNet {
    text.parse().unwrap()
}

fn pods(world: &World) -> PodNetworks {
    PodNetworks::new(&world.snapshot("node-a"))
}

fn faults_of(world: &World, node: &str) -> Vec<NodeFault> {
    pods(world).get(node).unwrap().faults.clone()
}

/// The prefixes of node-a's static routes.
fn routed(world: &World) -> Vec<String> {
    world.plan("node-a").kernel.static_routes.keys().map(ToString::to_string).collect()
}

/// The nodes that node-a has sessions with.
fn peers(world: &World) -> Vec<String> {
    world.plan("node-a").bgp.sessions.values().map(|session| session.node.as_deref().unwrap().to_owned()).collect()
}

const ALL: [&str; 3] = ["10.244.1.0/24", "10.244.2.0/24", "10.244.3.0/24"];

#[test]
fn a_stale_node_takes_neither_the_address_nor_the_network_of_a_live_one() {
    for (stale, address, network, owner) in [
        ("a-old", "192.0.2.2", "10.244.9.0/24", "node-b"),
        ("z-old", "192.0.2.2", "10.244.2.0/24", "node-b"),
        ("z-old", "192.0.2.1", "10.244.9.0/24", "node-a"),
    ] {
        for has_speaker in [true, false] {
            let mut world = mesh();
            add(&mut world, stale, address, network, Some(false));
            if !has_speaker {
                world.view.members.remove("node-b");
            }

            assert_eq!(faults_of(&world, stale), [NodeFault::Stale { address: ip(address), other: owner.to_owned() }]);
            assert_eq!(routed(&world), ALL);
            assert_eq!(peers(&world), ["node-b", "node-c"]);
        }
    }
}

#[test]
fn a_node_without_speaker_and_api_server_keeps_its_network_against_a_stale_one() {
    let mut world = mesh();
    add(&mut world, "a-old", "192.0.2.99", "10.244.2.0/24", Some(false));
    world.view.members.remove("node-b");
    world.node("node-b", |node| node.ready = Some(false));

    assert_eq!(pods(&world).get("node-b").unwrap().networks, [net("10.244.2.0/24")]);
}

#[test]
fn of_two_ready_nodes_with_one_address_the_member_is_the_peer_and_both_keep_their_routes() {
    let mut world = mesh();
    add(&mut world, "a-old", "192.0.2.2", "10.244.9.0/24", Some(true));

    let shared = NodeFault::SharedAddress { address: ip("192.0.2.2"), other: "node-b".to_owned() };
    assert_eq!(faults_of(&world, "a-old"), [shared]);
    assert_eq!(peers(&world), ["node-b", "node-c"]);
    assert_eq!(routed(&world).len(), 4);
}

#[test]
fn an_address_that_several_nodes_list_is_used_only_if_they_have_no_other() {
    let mut world = mesh();
    add(&mut world, "node-b", "192.0.2.100 192.0.2.2", "10.244.2.0/24", Some(true));
    add(&mut world, "node-c", "192.0.2.100 192.0.2.3", "10.244.3.0/24", Some(true));
    assert_eq!(
        world.plan("node-a").bgp.sessions.keys().map(|name| &**name).collect::<Vec<_>>(),
        ["192.0.2.2", "192.0.2.3"]
    );
    assert!(pods(&world).all().all(|(_, node)| node.faults.is_empty()));

    add(&mut world, "node-b", "192.0.2.1", "10.244.2.0/24", Some(true));
    assert_eq!(peers(&world), ["node-c"], "no session with oneself");
    assert!(faults_of(&world, "node-b")[0].to_string().starts_with("Node node-a has its InternalIP 192.0.2.1 too"));
}

#[test]
fn of_overlapping_networks_that_of_the_live_node_wins_and_then_that_of_the_older() {
    for network in ["10.244.2.0/24", "10.244.2.128/25", "10.244.2.0/23"] {
        let mut world = mesh();
        world.node("node-c", |node| node.pod_cidrs = vec![net(network)]);
        let other_network = net("10.244.2.0/24");
        let overlap = NodeFault::Overlap { network: net(network), other: "node-b".to_owned(), other_network };
        assert_eq!(faults_of(&world, "node-c"), [overlap]);

        world.view.members.remove("node-b");
        assert_eq!(routed(&world), ALL[..2], "a speaker that goes moves no route");

        world.node("node-b", |node| node.ready = Some(false));
        assert_eq!(faults_of(&world, "node-c"), []);
        assert_eq!(routed(&world), [ALL[0], network]);
    }
}

#[test]
fn a_network_with_the_address_of_a_node_or_gateway_is_neither_routed_nor_dropped() {
    for node in ["node-a", "node-c"] {
        for (network, address) in [("192.0.2.2/31", "192.0.2.2"), ("192.0.2.128/25", "192.0.2.254")] {
            let mut world = mesh();
            world.host.networks.insert(net("192.0.2.1/24"));
            world.host.gateways.insert(ip("192.0.2.254"));
            world.node(node, |node| node.pod_cidrs = vec![net(network)]);

            assert!(!routed(&world).contains(&network.to_owned()), "{network} of {node}");
            assert!(faults_of(&world, node)[0].to_string().contains(&format!("{network} contains {address}")));
            let sessions = world.plan("node-a").bgp.sessions;
            assert!(sessions.values().all(|session| session.routes.get(&net(network)).is_none()));
        }
    }
}

#[test]
fn a_free_part_of_the_lan_is_routed_with_a_warning() {
    let mut world = mesh();
    world.host.networks.insert(net("192.0.2.1/24"));
    world.node("node-c", |node| node.pod_cidrs = vec![net("192.0.2.64/26")]);

    let within = NodeFault::WithinConnected { network: net("192.0.2.64/26"), connected: net("192.0.2.0/24") };
    assert_eq!(faults_of(&world, "node-c"), [within]);
    assert_eq!(routed(&world).len(), 3);
}

#[test]
fn the_bridge_of_the_pods_is_no_mistake() {
    let mut world = mesh();
    add(&mut world, "node-a", "192.0.2.1 10.244.1.1", "10.244.1.0/24", Some(true));
    world.host.networks.insert(net("10.244.1.1/24"));
    world.host.gateways.insert(ip("10.244.1.7"));

    assert!(pods(&world).all().all(|(_, node)| node.faults.is_empty()));
}

#[test]
fn a_mistake_is_in_status_and_gauge_of_every_node_and_in_an_event_of_the_first() {
    let mut world = mesh();
    world.node("node-c", |node| node.pod_cidrs.clear());
    for (me, sends) in [("node-a", true), ("node-b", false)] {
        let now = start();
        let (node, _) = world.machine(me, now);
        let fault = faults::faults_of(&node).into_iter().find(|fault| fault.code == FaultCode::NodeObject).unwrap();
        assert!(fault.object == "Node node-c" && fault.message.starts_with("it has no podCIDR"), "{fault:?}");
        assert!(node.nodes_without_route().iter().any(|it| it.node == "node-c" && it.cause == Cause::NodeObject));

        let sent = events(&node)
            .iter()
            .any(|event| event.reason == EventReason::PodsUnreachable && &*event.object.name == "node-c");
        assert_eq!(sent, sends, "{me}");
    }
}

#[test]
fn a_speaker_names_its_own_node_object_if_that_is_gone_or_has_an_address_of_no_interface() {
    let own_faults = |world: &World, address: &str| {
        let (mut node, _) = world.machine("node-a", start());
        let links = [Change::Link(Link::ethernet(2, "eth0")), Change::Address { index: 2, address: net(address) }];
        node.observe(start(), Observation::Links(Arc::new(links.into_iter().collect())));
        let faults = faults::faults_of(&node).into_iter().filter(|fault| fault.code == FaultCode::NodeObject);
        faults.map(|fault| format!("{}: {}", fault.object, fault.message)).collect::<Vec<_>>().join("\n")
    };
    let mut world = mesh();
    assert_eq!(own_faults(&world, "192.0.2.1/24"), "");
    assert!(own_faults(&world, "192.0.2.9/24").starts_with("Node node-a: its InternalIP 192.0.2.1 is on none"));

    world.cluster.nodes.remove("node-a");
    assert!(own_faults(&world, "192.0.2.1/24").starts_with("Node node-a: it has a speaker and no Node object"));
}

#[test]
fn the_route_to_a_dead_node_goes_unless_this_node_is_alone() {
    let mut world = mesh();
    for (dead, expected) in [("node-c", &ALL[..2]), ("node-b", &ALL[..])] {
        world.view.members.remove(dead);
        world.host.dead_nodes.insert(name(dead));
        assert_eq!(routed(&world), expected);
    }
}

/// An address of few, so that Nodes share them, and networks hold them.
fn address() -> impl Strategy<Value = Ipv4Addr> {
    (0..4_u8, 1..3_u8).prop_map(|(third, fourth)| Ipv4Addr::new(10, 0, third * 5, fourth))
}

fn node() -> impl Strategy<Value = (ferrolb_source::Node, bool)> {
    let network =
        (0..32_u8, 21..26_u8).prop_map(|(third, length)| Ipv4Net::new(Ipv4Addr::new(10, 0, third, 0), length).unwrap());
    let parts =
        (prop::collection::vec(address(), 0..3), prop::collection::vec(network, 0..2), any::<Option<bool>>(), 0..3_i64);
    let node = parts.prop_map(|(addresses, networks, ready, created)| ferrolb_source::Node {
        internal_ips: addresses.into_iter().map(IpAddr::from).collect(),
        pod_cidrs: networks.into_iter().map(IpNet::from).collect(),
        ready,
        created: Timestamp::from_second(created).ok(),
        ..ferrolb_source::Node::default()
    });
    (node, any::<bool>())
}

proptest! {
    #[test]
    fn nothing_harmful_is_routed_and_whatever_is_left_out_has_a_fault(nodes in prop::collection::vec(node(), 1..7)) {
        let mut world = mesh();
        world.cluster.nodes.clear();
        world.view.members.retain(|member, _| member.as_str() == "node-a");
        for (letter, (node, is_member)) in ('a'..).zip(nodes) {
            let member = name(&format!("node-{letter}"));
            world.cluster.nodes.insert(member.to_string(), Arc::new(node));
            if is_member {
                world.view.members.insert(member.clone(), Identity::new(member, ([192, 0, 2, 1], 7946).into(), 1));
            }
        }

        let pods = pods(&world);
        let own = &world.cluster.nodes["node-a"].internal_ips;
        for (name, node) in pods.all() {
            let object = &world.cluster.nodes[name];
            let is_whole = !node.networks.is_empty() && node.networks.len() == object.pod_cidrs.len() && node.addresses.ipv4.is_some();
            prop_assert!(is_whole || node.faults.iter().any(NodeFault::costs_route), "{name}");
            prop_assert!(name == "node-a" || node.addresses.ipv4.is_none_or(|address| !own.contains(&address)), "{name}");

            for (other_name, other) in pods.all().filter(|(other, _)| *other != name) {
                let share = node.addresses.ipv4.is_some() && node.addresses == other.addresses;
                prop_assert!(!(share && node.is_peer && other.is_peer), "{name} and {other_name}");
                for network in &node.networks {
                    prop_assert!(!other.networks.iter().any(|theirs| network.contains(theirs)), "{name} and {other_name}");
                    let of_member = other.addresses.ipv4.filter(|_| world.view.members.contains_key(other_name));
                    prop_assert!(of_member.is_none_or(|address| !network.contains(&address)), "{name} and {other_name}");
                }
            }
        }
    }
}

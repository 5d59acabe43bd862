//! Tests of the BGP and BFD sessions that a node runs.

use std::net::Ipv4Addr;
use std::sync::Arc;
use std::time::Duration;

use ferrolb_bgp::driver::{Bfd, MalformedAttributes, PeerStatus, Remote, Sources, Status};
use ferrolb_bgp::{rib, session};
use ferrolb_config::{Resources, legacy, parse};
use ferrolb_fib::links::{Change, Link, Links};
use ferrolb_fib::plan::{NodeAddress, Owner, StaticRoute};
use ferrolb_source::CalicoNode;
use ferrolb_speaker::Node;
use ferrolb_speaker::node::{BgpCommand, BgpConfig, Input, Observation, Output};
use ferrolb_speaker::plan::plan;
use serde_json::json;

use crate::bgp::{resource, world};
use crate::world::{World, resources, start, take_outputs};

fn links() -> Observation {
    let mut links = Links::default();
    links.apply(Change::Link(Link::ethernet(2, "eth0")));
    Observation::Links(Arc::new(links))
}

/// The status of a peer that had this number of sessions, and has none now.
fn had_sessions(established: u64) -> Observation {
    let peer = PeerStatus {
        remote: Remote::Address("198.51.100.1".parse().unwrap()),
        session: session::Summary { established, ..session::Summary::default() },
        routes: rib::Summary::default(),
        malformed: MalformedAttributes::default(),
        sources: Sources::default(),
        problem: None,
    };
    Observation::Bgp(Arc::new(Status { peers: [("tor".into(), peer)].into(), ..Status::default() }))
}

fn configured(node: &mut Node) -> Option<Arc<BgpConfig>> {
    let config = |output| {
        let Output::Bgp(BgpCommand::Configure(config)) = output else { return None };
        Some(config)
    };
    take_outputs(node).into_iter().rev().find_map(config)
}

#[test]
fn bfd_begins_after_five_seconds_without_bgp_since_the_router_may_wait_for_it() {
    let tor = "{myASN: 64512, peerASN: 64513, peerAddress: 198.51.100.1, bfdProfile: fast}";
    let mut world = world(&[], &[("all", "{}")]);
    world.cluster.resources.bfd_profiles = vec![resource("BFDProfile", "fast", "{}")];
    world.cluster.resources.bgp_peers = vec![resource("BGPPeer", "tor", tor)];
    let now = start();
    let (mut node, _) = world.machine("node-a", now);
    let bfd_sessions = |node: &mut Node| {
        let count = |output| {
            let Output::Bgp(BgpCommand::SetBfd(sessions)) = output else { return None };
            Some(sessions.len())
        };
        take_outputs(node).into_iter().filter_map(count).next_back()
    };
    node.observe(now, links());
    assert_eq!(bfd_sessions(&mut node), None, "BGP comes first");
    let later = now + Duration::from_secs(5);
    assert_eq!(node.next_deadline().filter(|at| *at > now + Duration::from_secs(1)), Some(later));
    node.handle_deadline(later);
    assert_eq!(bfd_sessions(&mut node), Some(1));
}

#[test]
fn forwarding_outlives_a_session_even_if_the_node_was_just_started() {
    let tor = "{myASN: 64512, peerASN: 64513, peerAddress: 198.51.100.1, enableGracefulRestart: true}";
    let world = world(&[("tor", tor)], &[("all", "{}")]);
    let now = start();
    let (node, _) = world.machine("node-a", now);
    let mut node = node.with_uptime(Some(Duration::from_secs(20)));
    let forwarding = |node: &mut Node| {
        let config = configured(node)?;
        config.peers[0].session.graceful_restart.map(|graceful| graceful.forwarding)
    };
    node.observe(now, links());
    assert_eq!(forwarding(&mut node), Some(false), "the routes are from before the start of the node");
    node.observe(now, had_sessions(0));
    assert_eq!(forwarding(&mut node), None, "nothing has changed");
    node.observe(now, had_sessions(1));
    assert_eq!(forwarding(&mut node), Some(true));
}

#[test]
fn kernel_routes_are_updated_before_the_sessions_close() {
    let mut world = World::new();
    let set = |world: &mut World, enabled: bool| {
        let values = json!({ "routeDistribution": { "enabled": enabled } });
        world.cluster.resources = legacy::from_values(&values, "values.yaml").unwrap().into();
    };
    set(&mut world, true);
    for (number, node) in (1..).zip(["node-a", "node-b"]) {
        let internal_ips = vec![Ipv4Addr::new(192, 0, 2, number).into()];
        let object = ferrolb_source::Node { internal_ips, ..ferrolb_source::Node::default() };
        world.cluster.nodes.insert(node.to_owned(), Arc::new(object));
    }
    let now = start();
    let (mut node, _) = world.machine("node-a", now);
    node.observe(now, links());
    assert_eq!(configured(&mut node).map(|config| config.peers.len()), Some(1));
    set(&mut world, false);
    node.handle(now, Input::Cluster(Arc::new(world.cluster.clone())));
    let outputs = take_outputs(&mut node);
    let position = |matches: fn(&Output) -> bool| outputs.iter().position(matches).unwrap();
    let routes = position(|output| matches!(output, Output::KernelRoutes(_)));
    assert!(routes < position(|output| matches!(output, Output::Bgp(BgpCommand::Configure(_)))), "{outputs:?}");
}

#[test]
fn bird_gets_the_routes_of_nodes_without_the_label_only() {
    let mut world = World::new();
    world.cluster.resources = Resources { calico: true, ..resources("{}") }.into();
    world.config = Arc::new(parse(&world.cluster.resources).config);
    let found = |world: &World| plan(&world.snapshot("node-a")).kernel.owner;
    let address = |address: &str| Some(Box::new(CalicoNode { ipv4: address.parse().ok(), ..CalicoNode::default() }));
    world.node("node-a", |node| node.calico = address("192.0.2.1/24"));
    assert_eq!(found(&world), Owner::Ferrolb);
    world.node("node-a", |node| node.calico = None);
    assert_eq!(found(&world), Owner::Nobody, "without a BGP address the routes are removed");
    world.node("node-a", |node| node.calico = address("192.0.2.1/24"));
    world.options.labelled_nodes_only = true;
    assert_eq!(found(&world), Owner::Bird);
    world.node("node-a", |node| node.labels.insert("ferrolb.io/bgp-daemon", "ferrolb"));
    assert_eq!(found(&world), Owner::Ferrolb);
}

/// Two nodes with IPv4 addresses and dual-stack pod networks, with these values.
fn distributing(values: &serde_json::Value) -> World {
    let mut world = World::new();
    world.cluster.resources = legacy::from_values(values, "values.yaml").unwrap().into();
    world.config = Arc::new(parse(&world.cluster.resources).config);
    for (number, name) in (1..).zip(["node-a", "node-b"]) {
        world.node(name, |node| {
            node.internal_ips = vec![Ipv4Addr::new(192, 0, 2, number).into()];
            node.pod_cidrs =
                [format!("10.244.{number}.0/24"), format!("fd00:{number}::/64")].map(|net| net.parse().unwrap()).into();
        });
    }
    world
}

#[test]
fn a_node_that_returns_to_gossip_or_has_a_new_speaker_is_connected_to_at_once() {
    let mut world = distributing(&json!({ "routeDistribution": { "enabled": true } }));
    let (mut node, _) = world.machine("node-a", start());
    node.observe(start(), links());
    let mut connected = |world: &World| {
        let mut peers = Vec::new();
        for output in world.send_view(&mut node, start()) {
            if let Output::Bgp(BgpCommand::Bfd(peer, Bfd::Up)) = output {
                peers.push(peer.to_string());
            }
        }
        peers
    };
    assert_eq!(connected(&world), [""; 0], "nothing has changed");

    let (name, mut member) = world.view.members.remove_entry("node-b").unwrap();
    assert_eq!(connected(&world), [""; 0]);
    world.view.members.insert(name.clone(), member.clone());
    assert_eq!(connected(&world), ["192.0.2.2"]);

    member.boot += 1;
    world.view.members.insert(name, member);
    assert_eq!(connected(&world), ["192.0.2.2"]);
}

#[test]
fn the_mesh_carries_ipv6_pod_networks_between_nodes_that_report_only_ipv4_addresses() {
    let world = distributing(&json!({ "routeDistribution": { "enabled": true } }));
    let peer = Arc::clone(&world.plan("node-a").bgp.sessions["192.0.2.2"].peer);
    assert!(peer.carries_ipv4() && peer.carries_ipv6());
}

#[test]
fn a_speaker_that_starts_without_the_meshs_password_keeps_a_route_to_each_pod_network() {
    let world = distributing(&json!({ "routeDistribution": { "enabled": true, "passwordSecret": "mesh" } }));
    let (mut node, _) = world.machine("node-a", start());
    node.observe(start(), links());
    let desired = |output| if let Output::KernelRoutes(desired) = output { Some(desired) } else { None };
    let plan = take_outputs(&mut node).into_iter().find_map(desired).unwrap().plan;
    let route = |network: &str| plan.static_routes[&network.parse().unwrap()];
    assert_eq!(route("10.244.2.0/24"), StaticRoute::Node(NodeAddress::Routed([192, 0, 2, 2].into())));
    assert_eq!(route("fd00:2::/64"), StaticRoute::Node(NodeAddress::Unknown));
}

#[test]
fn only_an_explicit_switch_removes_the_routes() {
    let owner = |values| distributing(&values).plan("node-a").kernel.owner;
    assert_eq!(owner(json!({})), Owner::Unknown);
    assert_eq!(owner(json!({ "routeDistribution": { "enabled": false } })), Owner::Nobody);
}

#[test]
fn routers_keep_the_pods_of_a_drained_node_without_a_mesh_while_its_speaker_restarts() {
    let mut world = distributing(&json!({
        "routeDistribution": { "enabled": true, "mode": "host-gw" },
        "bgpPeers": [{ "name": "tor", "myASN": 64512, "peerASN": 64513, "peerAddress": "198.51.100.1" }],
    }));
    world.node("node-a", |node| node.drained = true);
    let (mut node, _) = world.machine("node-a", start());
    node.observe(start(), links());
    node.handle(start(), Input::Shutdown);
    let stop = |output| if let Output::Bgp(BgpCommand::End(stop)) = output { Some(stop) } else { None };
    let stop = take_outputs(&mut node).into_iter().find_map(stop);
    assert!(matches!(stop, Some(session::Stop::Shutdown { .. })), "{stop:?}");
}

//! The BGP Identifiers that speakers use.

use std::collections::BTreeSet;
use std::net::Ipv4Addr;
use std::sync::Arc;

use ferrolb_fib::links::{Change, Kind, Link, Links};
use ferrolb_speaker::Node;
use ferrolb_speaker::node::{BgpCommand, Input, Observation, Output};
use serde_json::json;

use crate::sources::{add_node, cluster, tor};
use crate::world::{World, start, take_outputs};

const NODES: [&str; 3] = ["node-a", "node-b", "node-c"];

/// A cluster with a router. Node N has these InternalIPs, with N in place of `#`.
fn world(with_mesh: bool, internal_ips: &[&str]) -> World {
    let mut world = cluster(&json!({ "bgpPeers": [tor()], "routeDistribution": { "enabled": with_mesh } }), &[]);
    for (number, name) in (1..).zip(NODES) {
        let addresses = internal_ips.iter().map(|ip| ip.replace('#', &format!("{number}")).parse().unwrap());
        world.node(name, |node| node.internal_ips = addresses.collect());
    }
    world
}

/// Docker's bridge, and `eth0` with these addresses.
fn links(addresses: &[&str]) -> Observation {
    let mut links = Links::default();
    links.apply(Change::Link(Link { kind: Kind::Bridge, ..Link::ethernet(2, "docker0") }));
    links.apply(Change::Address { index: 2, address: "172.17.0.1/16".parse().unwrap() });
    links.apply(Change::Link(Link::ethernet(3, "eth0")));
    for address in addresses {
        links.apply(Change::Address { index: 3, address: address.parse().unwrap() });
    }
    Observation::Links(Arc::new(links))
}

/// The identifier in the last configuration of BGP.
fn configured(node: &mut Node) -> Option<Ipv4Addr> {
    let mut id = None;
    for output in take_outputs(node) {
        if let Output::Bgp(BgpCommand::Configure(config)) = output {
            id = Some(config.peers[0].session.router_id);
        }
    }
    id
}

fn in_use(world: &World, me: &str, eth0: &[&str]) -> Ipv4Addr {
    let (mut node, _) = world.machine(me, start());
    node.observe(start(), links(eth0));
    configured(&mut node).unwrap()
}

fn planned(world: &World, me: &str) -> Ipv4Addr {
    world.plan(me).bgp.identity.router_id.address()
}

#[test]
fn router_ids_differ_between_nodes_and_are_those_of_the_plan() {
    let shapes: [&[&str]; 4] = [&["fd00::#", "192.0.2.#"], &["fd00::#"], &["10.0.2.15"], &["10.0.2.15", "192.0.2.#"]];
    for with_mesh in [false, true] {
        for shape in shapes {
            let world = world(with_mesh, shape);
            let ids = NODES.map(|me| in_use(&world, me, &[]));
            assert_eq!(BTreeSet::from(ids).len(), 3, "{shape:?}: {ids:?}");
            assert_eq!(ids, NODES.map(|me| planned(&world, me)), "{shape:?}");
            if shape.contains(&"192.0.2.#") {
                assert_eq!(ids[0], Ipv4Addr::new(192, 0, 2, 1));
            }
        }
    }
}

#[test]
fn the_address_of_a_link_serves_only_where_nodes_have_no_sessions_with_each_other() {
    let eth0 = ["fd00::1/64", "10.0.2.15/24"];
    assert_eq!(in_use(&world(false, &["fd00::#"]), "node-a", &eth0), Ipv4Addr::new(10, 0, 2, 15));
    let with_mesh = world(true, &["fd00::#"]);
    assert_eq!(in_use(&with_mesh, "node-a", &eth0), planned(&with_mesh, "node-a"));
}

#[test]
fn a_hash_is_metallbs_unless_that_is_no_unicast_address() {
    let world = world(false, &[]);
    for number in 0..100 {
        let name = format!("node-{number}");
        let metallbs = Ipv4Addr::from(crc32fast::hash(name.as_bytes()).to_le_bytes());
        let ours = planned(&world, &name);
        assert!(ours.octets()[0] < 224 && (ours == metallbs || metallbs.octets()[0] >= 224), "{name}: {ours}");
    }
}

#[test]
fn a_second_node_with_this_nodes_address_resets_no_session() {
    let mut world = world(true, &["192.0.2.#"]);
    let now = start();
    let (mut node, _) = world.machine("node-a", now);
    node.observe(now, links(&[]));
    let first = configured(&mut node);

    add_node(&mut world, "node-d", 4);
    world.node("node-b", |node| node.internal_ips = vec!["192.0.2.1".parse().unwrap()]);
    node.handle(now, Input::Cluster(Arc::new(world.cluster.clone())));
    assert_eq!(configured(&mut node), first);
}

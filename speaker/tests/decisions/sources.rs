//! MetalLB's resources, the mesh and Calico's resources in one router.

use std::collections::BTreeSet;
use std::sync::Arc;

use ferrolb_bgp::policy::Subject;
use ferrolb_bgp::rib::{Import, Interfaces};
use ferrolb_bgp::wire::{Attributes, NextHop};
use ferrolb_config::{UnknownFields, legacy, parse, read};
use ferrolb_source::{Node, ObjectKey};
use ferrolb_speaker::NodePlan;
use ferrolb_speaker::plan::Trial;
use serde_json::{Value, json};

use crate::world::{World, endpoints, service, start};

/// A cluster with the pool 10.0.0.0/22 and these values. Calico's resources are in force if there are any. Node N of `node-a`, `node-b` and
/// `node-c` has the address 192.0.2.N and the pods 10.244.N.0/24.
pub(crate) fn cluster(values: &Value, calico: &[(&str, &str, Value)]) -> World {
    let mut world = World::new();
    for (number, name) in (1..).zip(["node-a", "node-b", "node-c"]) {
        add_node(&mut world, name, number);
    }

    let mut values = values.clone();
    values["ipAddressPools"] = json!([{ "name": "default", "addresses": ["10.0.0.0/22", "fd00::/120"] }]);
    let mut resources = legacy::from_values(&values, "values.yaml").unwrap();
    for (kind, name, spec) in calico {
        let object = json!({ "apiVersion": "crd.projectcalico.org/v1", "metadata": { "name": name }, "spec": spec });
        resources.extend(read(kind, &object, UnknownFields::Refuse).unwrap());
        resources.calico = true;
    }
    world.config = Arc::new(parse(&resources).config);
    world.cluster.resources = resources.into();
    world
}

pub(crate) fn add_node(world: &mut World, name: &str, number: u8) {
    let node = json!({
        "metadata": {
            "labels": { "name": name },
            "annotations": { "projectcalico.org/IPv4Address": format!("192.0.2.{number}/24") },
        },
        "spec": { "podCIDRs": [format!("10.244.{number}.0/24")] },
        "status": { "addresses": [{ "type": "InternalIP", "address": format!("192.0.2.{number}") }] },
    });
    world.cluster.nodes.insert(name.to_owned(), Arc::new(Node::project(&serde_json::from_value(node).unwrap())));
}

/// The router 192.0.2.254 as MetalLB's BGPPeer.
pub(crate) fn tor() -> Value {
    json!({ "name": "tor", "myASN": 64512, "peerASN": 64600, "peerAddress": "192.0.2.254" })
}

/// The same router as Calico's BGPPeer.
pub(crate) fn calico_tor(filters: &[&str]) -> (&'static str, &'static str, Value) {
    ("BGPPeer", "tor", json!({ "peerIP": "192.0.2.254", "asNumber": 64600, "filters": filters }))
}

pub(crate) fn ip_pool() -> (&'static str, &'static str, Value) {
    ("IPPool", "pods", json!({ "cidr": "10.244.0.0/16" }))
}

fn with_options(options: &Value) -> Value {
    let mut options = options.clone();
    options["name"] = json!("tor");
    options["peers"] = json!(["tor"]);
    json!({ "bgpPeers": [tor()], "bgpPeerOptions": [options], "bgpAdvertisements": [{ "name": "all" }] })
}

/// Those of `prefixes` that node-a accepts from a router.
fn accepted<'a>(world: &World, peer: &str, prefixes: &[&'a str]) -> Vec<&'a str> {
    let import = world.plan("node-a").bgp.sessions[peer].policy.import.clone();
    let attributes = Attributes::new(NextHop::Address("192.0.2.254".parse().unwrap()));
    let mut accepted = Vec::new();
    for prefix in prefixes {
        let subject = Subject { prefix: prefix.parse().unwrap(), learned: true, external: true, interface: None };
        let passes = match &import {
            Import::Filtered(filter) => filter.apply(&subject, &attributes).is_some(),
            Import::Everything => true,
            Import::Nothing | Import::Within(_) | Import::Owned(_) => false,
        };
        if passes {
            accepted.push(*prefix);
        }
    }
    accepted
}

fn prefixes(plan: &NodePlan, peer: &str) -> Vec<String> {
    plan.bgp.sessions[peer].routes.iter().map(|(prefix, _)| prefix.to_string()).collect()
}

#[test]
fn a_route_has_to_pass_allowed_prefixes_and_calicos_filters() {
    let rule = json!({ "action": "Reject", "matchOperator": "In", "cidr": "172.17.0.0/16" });
    let calico = [calico_tor(&["edge"]), ("BGPFilter", "edge", json!({ "importV4": [rule] }))];
    let offered = ["0.0.0.0/0", "10.0.0.1/32", "172.16.1.0/24", "172.17.1.0/24", "198.51.100.0/24"];

    let world = cluster(&with_options(&json!({ "allowedPrefixes": ["172.16.0.0/12"] })), &calico);
    assert_eq!(accepted(&world, "tor", &offered), ["172.16.1.0/24"]);

    let without_limit = cluster(&with_options(&json!({})), &calico);
    assert_eq!(accepted(&without_limit, "tor", &offered).len(), 4, "Calico's filter alone decides");
}

#[test]
fn allowed_prefixes_hold_while_their_peer_waits_for_its_secret() {
    let mut values = with_options(&json!({ "allowedPrefixes": ["172.16.0.0/12"], "advertisePodNetworks": false }));
    values["bgpPeers"][0]["passwordSecret"] = json!({ "name": "later" });
    let world = cluster(&values, &[calico_tor(&[]), ip_pool()]);
    assert_eq!(accepted(&world, "192.0.2.254", &["172.16.1.0/24", "198.51.100.0/24"]), ["172.16.1.0/24"]);
    assert!(prefixes(&world.plan("node-a"), "192.0.2.254").is_empty());
}

#[test]
fn allowed_prefixes_let_routes_in_with_calicos_resources_that_do_not_name_the_router() {
    let world = cluster(&with_options(&json!({ "allowedPrefixes": ["172.16.0.0/12"] })), &[ip_pool()]);
    assert_eq!(accepted(&world, "tor", &["172.16.1.0/24", "198.51.100.0/24"]), ["172.16.1.0/24"]);
}

#[test]
fn a_router_takes_no_pod_network_no_pool_and_no_connected_network() {
    let values = with_options(&json!({ "allowedPrefixes": ["0.0.0.0/0"] }));
    let mut worlds = vec![cluster(&values, &[ip_pool()]), cluster(&values, &[ip_pool(), calico_tor(&[])])];
    for mode in ["mesh", "host-gw"] {
        let mut values = values.clone();
        values["routeDistribution"] = json!({ "enabled": true, "mode": mode });
        worlds.push(cluster(&values, &[]));
    }

    let harmful = ["10.244.1.0/25", "10.244.2.0/24", "10.244.3.128/25", "10.0.0.1/32", "192.0.2.0/24", "192.0.2.2/32"];
    let harmless = ["0.0.0.0/0", "10.0.0.0/8", "192.0.0.0/16", "198.51.100.0/24"];
    for mut world in worlds {
        world.host.networks.insert("192.0.2.1/24".parse().unwrap());
        assert_eq!(accepted(&world, "tor", &harmful), [""; 0]);
        assert_eq!(accepted(&world, "tor", &harmless), harmless);
    }
}

#[test]
fn calicos_router_passes_on_the_blocks_of_nodes_that_have_no_session_with_this_one() {
    let no_mesh = ("BGPConfiguration", "default", json!({ "nodeToNodeMeshEnabled": false }));
    let same_rack = ("BGPPeer", "rack", json!({ "peerSelector": "name == 'node-b'" }));
    let values = with_options(&json!({ "allowedPrefixes": ["10.244.0.0/16"] }));
    let world = cluster(&values, &[no_mesh, same_rack, calico_tor(&[]), ip_pool()]);
    assert_eq!(accepted(&world, "tor", &["10.244.1.0/24", "10.244.2.0/24", "10.244.3.0/24"]), ["10.244.3.0/24"]);
}

#[test]
fn a_router_receives_pod_networks_unasked_only_while_some_node_lies_behind_a_router() {
    let has_pods = |mode: &str, networks: &[&str], subnet_of_b: &str| {
        let world =
            cluster(&json!({ "bgpPeers": [tor()], "routeDistribution": { "enabled": true, "mode": mode } }), &[]);
        let mut snapshot = world.snapshot("node-a");
        snapshot.host.interfaces = Some(["eth0".to_owned()].into());
        snapshot.host.networks = networks.iter().map(|network| network.parse().unwrap()).collect();
        let facts =
            ferrolb_gossip::Facts { subnets: Some([subnet_of_b.parse().unwrap()].into()), ..Default::default() };
        Arc::make_mut(&mut snapshot.view).facts.insert("node-b".into(), Arc::new(facts));
        prefixes(&ferrolb_speaker::plan::plan(&snapshot), "tor").contains(&"10.244.1.0/24".to_owned())
    };
    for mode in ["mesh", "host-gw"] {
        assert!(!has_pods(mode, &["192.0.2.1/24"], "192.0.2.0/24"));
        assert!(has_pods(mode, &["192.0.2.1/31"], "192.0.2.2/31"));
        assert!(has_pods(mode, &[], "192.0.2.0/24"), "an address on the loopback interface");
        assert!(has_pods(mode, &["192.0.2.1/31", "192.0.2.2/31"], "192.0.2.0/24"), "a link in each subnet");
        assert!(has_pods(mode, &["192.0.2.1/24"], "192.0.2.2/31"), "only node-b needs the router");
    }
}

#[test]
fn a_peer_can_be_kept_from_receiving_pod_networks() {
    for advertise in [true, false] {
        let values = with_options(&json!({ "advertisePodNetworks": advertise }));
        let mut with_mesh = values.clone();
        with_mesh["routeDistribution"] = json!({ "enabled": true });
        // A BGPFilter that accepts everything does not bring them back.
        let everything = ("BGPFilter", "all", json!({ "exportV4": [{ "action": "Accept" }] }));
        let with_calico = cluster(&values, &[calico_tor(&["all"]), everything, ip_pool()]);

        let expected = if advertise { &["10.0.0.1/32", "10.244.1.0/24"][..] } else { &["10.0.0.1/32"] };
        for world in [&cluster(&with_mesh, &[]), &with_calico] {
            let plan = world.plan("node-a");
            assert_eq!(prefixes(&plan, "tor"), expected);
            assert_eq!(prefixes(&plan, "192.0.2.2"), ["10.244.1.0/24"], "other nodes receive them");
        }

        let filter = with_calico.plan("node-a").bgp.sessions["tor"].policy.export.clone().unwrap();
        let learned =
            Subject { prefix: "10.244.2.0/24".parse().unwrap(), learned: true, external: true, interface: None };
        let attributes = Attributes::new(NextHop::Address("192.0.2.2".parse().unwrap()));
        assert_eq!(filter.apply(&learned, &attributes).is_some(), advertise, "the block of another node");
    }
}

#[test]
fn sessions_between_nodes_retry_within_seconds() {
    let reflector = ("BGPPeer", "reflector", json!({ "peerIP": "192.0.2.2", "asNumber": 64512 }));
    for world in [cluster(&json!({ "routeDistribution": { "enabled": true } }), &[]), cluster(&json!({}), &[reflector])]
    {
        let sessions = world.plan("node-a").bgp.sessions;
        assert_eq!(sessions.len(), 2);
        for session in sessions.values() {
            assert!(session.peer.connect_retry.is_some_and(|retry| retry.as_secs() <= 5), "{session:?}");
        }
    }
}

/// A cluster in which node-a has 200 routers, and the endpoints of 1,000 `Local` Services.
pub(crate) fn with_host_routes(by_calico: bool) -> World {
    let names: Vec<String> = (0..200).map(|number| format!("router-{number}")).collect();
    let mut peers = Vec::new();
    let ranges = json!({ "nodeToNodeMeshEnabled": false, "serviceLoadBalancerIPs": [{ "cidr": "10.0.0.0/22" }] });
    let mut calico = vec![("BGPConfiguration", "default", ranges)];
    for (number, name) in names.iter().enumerate() {
        let (address, asn) = (format!("198.51.100.{number}"), 65_000 + number);
        peers.push(json!({ "name": name, "myASN": 64512, "peerASN": asn, "peerAddress": address }));
        calico.push(("BGPPeer", name, json!({ "peerIP": address, "asNumber": asn })));
    }
    let mut world = if by_calico {
        cluster(&json!({}), &calico)
    } else {
        cluster(&json!({ "bgpPeers": peers, "bgpAdvertisements": [{ "name": "all" }] }), &[])
    };

    world.cluster.services.clear();
    for number in 0..1_000 {
        let key = ObjectKey::new("default", format!("s{number}"));
        let address = format!("10.0.{}.{}", number / 250, number % 250 + 1);
        world.cluster.services.insert(key.clone(), Arc::new(service("externalTrafficPolicy: Local", &address)));
        world.cluster.endpoints.insert(key, Arc::new(endpoints("[{addresses: [10.244.1.2], nodeName: node-a}]")));
    }
    world
}

#[test]
fn the_routes_of_equal_peers_are_computed_once_and_by_few_rules() {
    for by_calico in [false, true] {
        let sessions = with_host_routes(by_calico).plan("node-a").bgp.sessions;
        assert_eq!(sessions.len(), 200);
        let computed: BTreeSet<_> = sessions.values().map(|session| Arc::as_ptr(&session.routes)).collect();
        assert_eq!(computed.len(), 1, "by Calico's resources: {by_calico}");

        let session = sessions.values().next().unwrap();
        assert!(session.routes.len() >= 1_000);
        let lists = session.policy.export.iter().flat_map(|filter| &filter.0);
        assert!(lists.map(|rules| rules.len()).sum::<usize>() < 20, "each route passes a rule for each Service");
    }
}

#[test]
fn of_two_nodes_with_one_address_of_calico_the_live_one_is_the_peer() {
    for stale in ["node-0", "node-z"] {
        let mut world = cluster(&json!({}), &[ip_pool()]);
        add_node(&mut world, stale, 2);
        add_node(&mut world, &format!("{stale}-as-this-node"), 1);
        let sessions = world.plan("node-a").bgp.sessions;
        let nodes: Vec<_> = sessions.values().map(|session| session.node.as_deref()).collect();
        assert_eq!(nodes, [Some("node-b"), Some("node-c")]);
    }
}

/// Whether `me` accepts a route from the node at 192.0.2.`from`.
fn accepts_from_node(world: &World, me: &str, from: u8, prefix: &str, next_hop: &str) -> bool {
    let (peer, prefix) = (format!("192.0.2.{from}"), prefix.parse().unwrap());
    let mut trial = Trial::new(&world.snapshot(me), &world.plan(me).bgp, Interfaces::new(), start());
    let attributes =
        Attributes { local_pref: Some(100), ..Attributes::new(NextHop::Address(next_hop.parse().unwrap())) };
    trial.receive(&peer, &prefix, &attributes).unwrap();
    trial.received(&peer, &prefix).unwrap().rejected.is_none()
}

#[test]
fn neither_a_route_reflector_nor_its_client_can_redirect_the_pods_of_a_node() {
    let mut world = cluster(&json!({ "routeDistribution": { "enabled": true } }), &[]);
    world.node("node-c", |node| {
        node.labels = [("ferrolb.io/route-reflector".to_owned(), String::new())].into_iter().collect();
    });
    // The Node of node-b has no InternalIP of this family.
    world.node("node-b", |node| node.pod_cidrs.push("fd00:2::/64".parse().unwrap()));
    world.node("node-c", |node| node.internal_ips.push("2001:db8::3".parse().unwrap()));

    for (me, from, prefix, next_hop, accepted) in [
        ("node-a", 3, "10.244.2.0/24", "192.0.2.2", true),
        ("node-a", 3, "10.244.3.0/24", "192.0.2.3", true),
        ("node-a", 3, "fd00:2::/64", "2001:db8::2", true),
        ("node-a", 3, "10.244.2.0/24", "192.0.2.3", false),
        ("node-a", 3, "10.244.2.0/24", "192.0.2.99", false),
        ("node-a", 3, "10.244.2.0/25", "192.0.2.2", false),
        ("node-a", 3, "10.244.1.0/24", "192.0.2.3", false),
        ("node-a", 3, "fd00:2::/64", "2001:db8::3", false),
        ("node-c", 1, "10.244.1.0/24", "192.0.2.1", true),
        ("node-c", 1, "10.244.1.0/24", "192.0.2.2", false),
        ("node-c", 1, "10.244.2.0/24", "192.0.2.1", false),
        ("node-c", 2, "fd00:2::/64", "2001:db8::2", true),
        ("node-c", 2, "10.244.1.0/24", "192.0.2.2", false),
    ] {
        let found = accepts_from_node(&world, me, from, prefix, next_hop);
        assert_eq!(found, accepted, "{me} from 192.0.2.{from}: {prefix} via {next_hop}");
    }
}

#[test]
fn with_a_selector_the_label_makes_no_route_reflector() {
    let peers_of_node_a = |selector: Value| {
        let mut world =
            cluster(&json!({ "routeDistribution": { "enabled": true, "reflectorNodeSelector": selector } }), &[]);
        world.node("node-c", |node| {
            node.labels = [("ferrolb.io/route-reflector".to_owned(), String::new())].into_iter().collect();
        });
        world.plan("node-a").bgp.sessions.keys().map(ToString::to_string).collect::<Vec<_>>()
    };
    assert_eq!(peers_of_node_a(json!({})), ["192.0.2.3"]);
    assert_eq!(peers_of_node_a(json!({ "name": "node-b" })), ["192.0.2.2"]);
    assert_eq!(peers_of_node_a(json!({ "name": "node-b", "rack": "1" })), ["192.0.2.2", "192.0.2.3"], "a full mesh");
}

//! Which nodes may announce, and why others may not.

use std::sync::Arc;

use ferrolb_gossip::{self as gossip, Facts};
use ferrolb_source::{Node, ObjectKey};
use ferrolb_speaker::node::{Input, Output};
use ferrolb_speaker::plan::{HostState, explain};

use crate::faults::announce_failed;
use crate::world::{World, endpoints, name, service, start, vip, web};

#[test]
fn every_exclusion_has_its_reason() {
    let mut world = World::new();
    world
        .cluster
        .endpoints
        .insert(web(), Arc::new(endpoints("[{addresses: [10.244.0.1], conditions: {ready: false}}]")));
    assert_eq!(world.code("node-a"), "noEndpoints");

    let mut world = World::new();
    world.edit("externalTrafficPolicy: Local");
    assert_eq!(world.code("node-a"), "noLocalEndpoints");
    assert_eq!(world.plan("node-c").claims, [vip()]);

    let mut world = World::new();
    world.l2("serviceSelectors: [{matchLabels: {app: other}}]");
    assert_eq!(world.code("node-a"), "noMatchingAdvertisement");
    world.l2("nodeSelectors: [{matchLabels: {zone: x}}]");
    assert_eq!(world.code("node-a"), "nodeNotSelected");
    world.l2("ipAddressPools: [other]");
    assert_eq!(world.code("node-a"), "notAdvertised");

    let mut world = World::new();
    world.cluster.services.insert(web(), Arc::new(service("", "192.0.2.9")));
    assert_eq!(world.code("node-a"), "ipNotAllowed");

    let mut world = World::new();
    let unavailable = Node { network_unavailable: true, ..Node::default() };
    world.cluster.nodes.insert("node-a".to_owned(), Arc::new(unavailable));
    assert_eq!(world.code("node-a"), "nodeNetworkUnavailable");
    world.cluster.nodes.remove("node-a");
    assert_eq!(world.code("node-a"), "nodeUnknown");
    world.cluster.nodes.clear();
    assert_eq!(world.code("node-a"), "vacant", "plain hosts need no Node objects");

    let mut world = World::new();
    world.edit("loadBalancerClass: other.example/lb");
    assert!(world.plan("node-a").verdicts.is_empty(), "not ours");
}

#[test]
fn a_node_whose_endpoints_are_all_terminating_keeps_an_address_and_gets_no_new_one() {
    for (ready, terminating) in [("node-a", "node-b"), ("node-b", "node-a")] {
        let mut world = World::new();
        world.edit("externalTrafficPolicy: Local");
        let both = format!(
            "[{{addresses: [10.244.0.1], nodeName: {ready}}}, {{addresses: [10.244.1.1], nodeName: {terminating}, \
             conditions: {{ready: false, serving: true, terminating: true}}}}]"
        );
        world.cluster.endpoints.insert(web(), Arc::new(endpoints(&both)));
        assert_eq!((world.plan(ready).claims, world.plan(terminating).claims), (vec![vip()], vec![]));
        world.claim(terminating, 1);
        assert_eq!((world.code(terminating), world.plan(ready).claims), ("owner", vec![]));
    }
}

#[test]
fn an_owner_that_is_no_longer_eligible_announces_until_its_successor_does() {
    let mut world = World::new();
    world.claim("node-b", 1);
    let excluded = [(ferrolb_api::EXCLUDE_LABEL.to_owned(), String::new())].into();
    world.cluster.nodes.insert("node-b".to_owned(), Arc::new(Node { labels: excluded, ..Node::default() }));
    assert_eq!(world.code("node-b"), "handingOver");
    assert_eq!(world.plan("node-b").l2.len(), 1);
    assert_eq!(world.plan("node-a").claims, [vip()]);
    world.claim("node-a", 2);
    assert_eq!((world.code("node-b"), world.code("node-a")), ("nodeLabeledExcludeBalancers", "owner"));
    world.options.ignore_exclude_label = true;
    world.claim("node-b", 3);
    assert_eq!(world.code("node-b"), "owner");
    world.node("node-b", |node| node.network_unavailable = true);
    assert_eq!((world.code("node-b"), world.plan("node-b").l2.len()), ("handingOver", 1));
    assert_eq!(world.plan("node-a").claims, [vip()]);
}

#[test]
fn an_explanation_names_the_owner_and_the_reason_of_each_node() {
    let mut world = World::new();
    world.claim("node-b", 2);
    world.view.members.remove(&name("node-c"));
    let explanation = explain(&world.snapshot("node-a"), &web()).unwrap();
    assert_eq!(explanation.owner.as_deref(), Some("node-b"));
    let summary = &explanation.summary;
    assert!(summary.starts_with("announced from node-b (first by load and hash"), "{summary}");
    assert!(summary.ends_with("and may move when a node joins"), "{summary}");
    assert_eq!(explanation.pool.as_deref(), Some("default"));
    assert_eq!(explanation.advertisements, ["all"]);
    let reasons: Vec<&str> = explanation.nodes.iter().map(|node| node.reason.as_str()).collect();
    assert_eq!(reasons, ["stands by", "announces it", "the node is not a live gossip member"]);
    assert!(explain(&world.snapshot("node-a"), &ObjectKey::new("x", "y")).is_none());
}

#[test]
fn a_node_without_an_interface_leaves_the_address_to_others() {
    let mut world = World::new();
    world.host = HostState { interfaces: Some([].into()), ..HostState::default() };
    let plan = world.plan("node-b");
    assert!(plan.claims.is_empty() && plan.l2.is_empty());
    assert_eq!(world.code("node-b"), "noUsableInterface");
    assert_eq!(plan.vacant[&vip()][0].as_str(), "node-a");
    assert!(announce_failed(&world, "node-a").is_none_or(|message| !message.contains("cannot announce")), "others can");
}

#[test]
fn only_interfaces_that_the_advertisements_allow_count() {
    let mut world = World::new();
    world.l2("interfaces: [eth1, eth2]");
    world.host.interfaces = Some(["eth0".to_owned()].into());
    assert_eq!(world.code("node-b"), "noUsableInterface");
    assert!(world.plan("node-b").verdicts[0].reason.to_string().contains("eth1, eth2"));
    world.host.interfaces = Some(["eth2".to_owned()].into());
    assert_eq!(world.plan("node-b").claims, [vip()]);
}

#[test]
fn an_owner_that_loses_its_interface_gives_the_claim_up() {
    let mut world = World::new();
    world.claim("node-b", 1);
    world.host.interfaces = Some([].into());
    let plan = world.plan("node-b");
    assert_eq!(plan.releases, [vip()]);
    assert!(plan.claims.is_empty());
}

#[test]
fn where_no_node_has_the_interface_one_of_them_reports_it() {
    let mut world = World::new();
    world.l2("interfaces: [nowhere0]");
    world.view.members.retain(|node, _| node.as_str() == "node-a");
    world.host.interfaces = Some(["eth0".to_owned()].into());
    assert!(announce_failed(&world, "node-a").is_none(), "alone among three Nodes, as without a cable");
    world.cluster.nodes.retain(|node, _| node == "node-a");
    let plan = world.plan("node-a");
    assert!(
        announce_failed(&world, "node-a")
            .unwrap()
            .ends_with("cannot announce on nowhere0; node-a can announce on: eth0")
    );
    assert!(plan.claims.is_empty() && plan.l2.is_empty());
    world.view.ready = false;
    assert!(announce_failed(&world, "node-a").is_none(), "others may be there and have it");
}

#[test]
fn one_node_reports_a_service_that_the_configuration_lets_no_node_announce() {
    let mut world = World::new();
    let reported = |world: &World| {
        assert_eq!(["node-b", "node-c"].map(|node| announce_failed(world, node)), [None, None]);
        announce_failed(world, "node-a")
    };
    world.claim("node-c", 1);
    assert_eq!(reported(&world), None);
    world.l2("nodeSelectors: [{matchLabels: {rack: none}}]");
    let expected = "node-a: no L2Advertisement of the Service selects this node; node-b: ";
    assert!(reported(&world).unwrap().starts_with(expected), "{:?}", reported(&world));
    world.l2("serviceSelectors: [{matchLabels: {app: none}}]");
    assert_eq!(reported(&world).unwrap(), "no L2Advertisement of the pool selects this Service");
    world.l2("ipAddressPools: [none]");
    assert_eq!(reported(&world).unwrap(), "no L2Advertisement and no BGPAdvertisement selects pool \"default\"");
    world.cluster.awaits_bgp = true;
    assert_eq!(reported(&world), None);
    world.cluster.awaits_bgp = false;
    world.l2("{}");
    for node in ["node-a", "node-b", "node-c"] {
        assert_eq!(reported(&world), None);
        world.node(node, |node| node.labels = [(ferrolb_api::EXCLUDE_LABEL.to_owned(), String::new())].into());
    }
    let remedy = "run: kubectl label nodes --all node.kubernetes.io/exclude-from-external-load-balancers-";
    assert!(reported(&world).unwrap().ends_with(remedy), "{:?}", reported(&world));
    world.options.ignore_exclude_label = true;
    assert_eq!(reported(&world), None);
    world.cluster.endpoints = ferrolb_source::Endpoints::new();
    assert_eq!(reported(&world), None, "without endpoints there is nothing to reach");
}

#[test]
fn a_node_that_lost_its_gossip_address_announces_nothing() {
    let mut world = World::new();
    world.claim("node-b", 1);
    world.host.gossip_address_gone = true;
    assert_eq!(world.code("node-b"), "cutOff");
    assert!(world.plan("node-b").l2.is_empty());
}

#[test]
fn every_address_that_may_become_ours_is_watched() {
    let mut world = World::new();
    world.claim("node-b", 1);
    assert!(world.plan("node-a").watched.contains(&vip()));
    world.node("node-a", |node| node.network_unavailable = true);
    assert!(world.plan("node-a").watched.is_empty());
}

#[test]
fn a_service_without_endpoints_does_not_keep_another_from_its_shared_address() {
    let mut world = World::new();
    world.cluster.services.insert(ObjectKey::new("default", "a"), Arc::new(service("", "10.0.0.1")));
    assert_eq!(world.plan("node-b").claims, [vip()], "a has no endpoints, web has");
    world.claim("node-b", 1);
    let plan = world.plan("node-b");
    let codes: Vec<_> = plan.verdicts.iter().map(|verdict| verdict.reason.code()).collect();
    assert_eq!(codes, ["noEndpoints", "owner"]);
}

#[test]
fn services_that_share_any_address_have_one_owner() {
    let mut world = World::new();
    world.cluster.resources.pools[0].spec = serde_yaml::from_str("addresses: [10.0.0.0/24, 'fd00::/120']").unwrap();
    world.config = Arc::new(ferrolb_config::parse(&world.cluster.resources).config);
    world.serve("web", "10.0.0.1}, {ip: 'fd00::1'");
    world.serve("six", "'fd00::1'");
    let claims: Vec<_> = ["node-a", "node-b", "node-c"].iter().flat_map(|me| world.plan(me).claims).collect();
    assert_eq!(claims, [vip()], "the two have one claim");
    world.claim("node-b", 1);
    let announced: Vec<_> = world.plan("node-b").l2.iter().map(|a| (a.vip.to_string(), a.services.len())).collect();
    assert_eq!(announced, [("10.0.0.1".to_owned(), 1), ("fd00::1".to_owned(), 2)]);
    assert!(world.plan("node-a").l2.is_empty());
}

#[test]
fn the_facts_of_other_nodes_count() {
    let mut world = World::new();
    let mut facts = Facts { interfaces: [("eth0".to_owned(), [2, 0, 0, 0, 0, 1])].into(), ..Facts::default() };
    world.view.facts.insert(name("node-b"), Arc::new(facts.clone()));
    assert_eq!(world.code("node-a"), "vacant", "node-b is expected to claim");
    facts.draining = true;
    world.view.facts.insert(name("node-b"), Arc::new(facts));
    assert_eq!(world.plan("node-a").claims, [vip()]);
    assert_eq!(world.plan("node-a").vacant[&vip()].last(), Some(&name("node-b")), "last of all, but there");
    world.view.facts.insert(name("node-b"), Arc::default());
    let candidates = &world.plan("node-a").vacant[&vip()];
    assert!(!candidates.contains(&name("node-b")), "it has no interface");
    world.view.facts.clear();
    world.view.flapping.insert(name("node-b"));
    assert_eq!(world.plan("node-a").claims, [vip()]);
    world.claim("node-b", 1);
    assert_eq!(world.code("node-b"), "owner", "it keeps what it has");
}

#[test]
fn of_two_flapping_nodes_that_have_not_seen_each_other_fail_one_claims_at_once() {
    let mut world = World::new();
    let nodes = ["node-a", "node-b"];
    world.view.members.retain(|member, _| nodes.map(name).contains(member));
    for node in nodes {
        world.view.flapping = [name(node)].into();
        let (mut machine, _) = world.machine(node, start());
        let interfaces = Some(["eth0".to_owned()].into());
        machine.handle(start(), Input::Host(HostState { interfaces, ..world.host.clone() }));
        let Some(Output::Gossip(gossip::Input::Publish(facts))) = machine.poll() else { panic!("no facts") };
        let interfaces = [("eth0".to_owned(), [2, 0, 0, 0, 0, 1])].into();
        world
            .view
            .facts
            .insert(name(node), Arc::new(Facts { interfaces, flapping: facts.flapping, ..Facts::default() }));
    }

    let claims = nodes.map(|node| {
        world.view.flapping = [name(node)].into();
        world.plan(node).claims.len()
    });
    assert_eq!(claims, [0, 1]);
}

#[test]
fn without_routes_to_pods_a_node_takes_over_only_what_its_own_pods_serve() {
    for (policy, code) in [("Cluster", "podsUnreachable"), ("Local", "vacant")] {
        let mut world = World::new();
        world.edit(&format!("externalTrafficPolicy: {policy}"));
        world.host.pods_unreachable = true;
        assert_eq!(world.code("node-c"), code);
    }
}

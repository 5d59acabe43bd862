//! Tests of the priority of the nodes in an address's subnet. node-b has the best rank, and only node-c is inside.

use std::sync::Arc;

use ferrolb_gossip::Facts;
use ferrolb_speaker::plan::{Strategy, explain};

use crate::bgp::{configured, resource};
use crate::world::{World, endpoints, name, vip, web};

fn set_subnet(world: &mut World, node: &str, subnet: Option<&str>) {
    let subnets = subnet.map(|subnet| [subnet.parse().unwrap()].into());
    let facts = Facts { subnets, interfaces: [("eth0".to_owned(), [2; 6])].into(), ..Facts::default() };
    world.view.facts.insert(name(node), Arc::new(facts));
}

fn owned_from_outside() -> World {
    let mut world = World::new();
    for (node, subnet) in [("node-a", "10.1.0.0/24"), ("node-b", "10.1.0.0/24"), ("node-c", "10.0.0.0/24")] {
        set_subnet(&mut world, node, Some(subnet));
    }
    world.claim("node-b", 1);
    world
}

#[test]
fn a_node_inside_takes_over_and_keeps_the_address_although_it_is_drained() {
    let mut world = owned_from_outside();
    world.node("node-c", |node| node.drained = true);
    assert_eq!(world.plan("node-c").claims, [vip()]);
    assert_eq!(world.plan("node-b").vacant[&vip()], [name("node-c")]);

    world.claim("node-c", 2);
    assert!(world.plan("node-b").vacant.is_empty());
    let explanation = explain(&world.snapshot("node-a"), &web()).unwrap();
    assert_eq!(explanation.nodes[0].reason, "stands by: has no address in 10.0.0.0/24");
}

#[test]
fn nothing_moves_where_subnets_do_not_count_or_do_not_differ() {
    let cases: [fn(&mut World); 5] = [
        |world| set_subnet(world, "node-a", None),
        |world| set_subnet(world, "node-b", Some("10.0.0.0/8")),
        |world| set_subnet(world, "node-c", Some("10.2.0.0/24")),
        |world| world.options.strategy = Strategy::Metallb,
        |world| world.l2("interfaces: [eth0]"),
    ];
    for (number, change) in cases.into_iter().enumerate() {
        let mut world = owned_from_outside();
        change(&mut world);
        let plan = world.plan("node-b");
        assert!(plan.l2.len() == 1 && plan.vacant.is_empty() && plan.outside_subnet.is_empty(), "case {number}");
    }
}

#[test]
fn the_last_possible_owner_stays_and_says_why_no_node_inside_announces() {
    let mut world = owned_from_outside();
    world.edit("externalTrafficPolicy: Local");
    world.cluster.endpoints.insert(web(), Arc::new(endpoints("[{addresses: [10.244.0.1], nodeName: node-b}]")));

    let plan = world.plan("node-b");
    let sentence = &plan.outside_subnet[&web()];
    assert_eq!(plan.l2.len(), 1);
    assert!(
        sentence.contains("node-b has no working link in 10.0.0.0/24")
            && sentence.contains("node-c has one, but may not"),
        "{sentence}"
    );
}

#[test]
fn a_shared_address_goes_to_a_node_in_the_subnets_of_all_its_services_whatever_their_names() {
    for dual_stack in ["before-web", "web-and-after"] {
        let mut world = World::new();
        let pool = resource("IPAddressPool", "default", "addresses: [10.0.0.0/24, 'fd00::/120']");
        world.cluster.resources.pools = vec![pool];
        let mut world = configured(world);
        world.serve(dual_stack, "10.0.0.1}, {ip: 'fd00::1'");

        for node in ["node-a", "node-b", "node-c"] {
            set_subnet(&mut world, node, Some("10.0.0.0/24"));
        }
        let facts = Arc::make_mut(world.view.facts.get_mut("node-c").unwrap());
        facts.subnets.as_mut().unwrap().insert("fd00::/64".parse().unwrap());

        assert_eq!(world.plan("node-a").vacant[&vip()][0], name("node-c"), "{dual_stack}");
    }
}

#[test]
fn a_preferred_node_is_exempt_and_the_others_are_still_ranked() {
    let mut world = owned_from_outside();
    world.l2("preferredNodeSelectors: [{weight: 1, preference: {matchLabels: {a: b}}}]");
    assert_eq!(world.plan("node-c").claims, [vip()]);

    world.node("node-b", |node| node.labels = [("a", "b")].into_iter().collect());
    let plan = world.plan("node-b");
    assert!(plan.l2.len() == 1 && plan.vacant.is_empty() && plan.outside_subnet.is_empty());
}

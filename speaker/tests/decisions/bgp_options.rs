//! Tests of the options of BGPAdvertisements.

use std::sync::Arc;

use ferrolb_config::{Conflict, parse};
use ferrolb_gossip::{BgpFamilies, Facts};
use ferrolb_source::ObjectKey;
use ferrolb_speaker::plan::RouteAttributes;

use crate::bgp::{TOR, code, resource, world};
use crate::world::{World, endpoints, name, service, web};

/// Sets the options of these advertisements.
fn set_options(world: &mut World, options: &[(&str, &str)]) {
    let options = options.iter().map(|(name, spec)| {
        resource("BGPAdvertisementOptions", name, &format!("{{advertisements: [{name}], {spec}}}"))
    });
    world.cluster.resources.bgp_advertisement_options = options.collect();
    let parsed = parse(&world.cluster.resources);
    assert_eq!(parsed.problems, []);
    world.config = Arc::new(parsed.config);
}

#[test]
fn routes_carry_the_options_of_their_advertisements() {
    let mut world = world(&[("tor", TOR)], &[("all", "{}")]);
    assert_eq!(*only_route(&world, "node-a"), RouteAttributes::default());
    set_options(&mut world, &[("all", "med: 50, extendedCommunities: ['rt:64512:7', 'soo:192.0.2.1:1']")]);
    let attributes = only_route(&world, "node-a");
    let extended: Vec<String> = attributes.extended_communities.iter().map(ToString::to_string).collect();
    assert_eq!((attributes.med, extended), (Some(50), vec!["rt:64512:7".to_owned(), "soo:192.0.2.1:1".to_owned()]));
}

/// Attributes of a node's only route.
fn only_route(world: &World, me: &str) -> Arc<RouteAttributes> {
    let plan = world.plan(me);
    let mut routes = plan.bgp.advertised();
    let (_, _, attributes) = routes.next().unwrap();
    assert!(routes.next().is_none());
    Arc::clone(attributes)
}

#[test]
fn of_two_meds_the_lower_one_is_advertised() {
    let selects = |app: &str| format!("{{serviceSelectors: [{{matchLabels: {{app: {app}}}}}]}}");
    let mut world = world(&[("tor", TOR)], &[("a", &selects("web")), ("b", &selects("other"))]);
    let mut other = service("", "10.0.0.1");
    other.labels = [("app".to_owned(), "other".to_owned())].into();
    let key = ObjectKey::new("default", "other");
    world.cluster.services.insert(key.clone(), Arc::new(other));
    world.cluster.endpoints.insert(key, Arc::new(endpoints("[{addresses: [10.244.0.1]}]")));
    for (options, med, overruled) in [
        (&[("a", "med: 20"), ("b", "med: 10")][..], Some(10), vec![20]),
        (&[("a", "med: 20")], Some(20), vec![]),
        (&[("a", "med: 20"), ("b", "med: 20")], Some(20), vec![]),
    ] {
        set_options(&mut world, options);
        let plan = world.plan("node-a");
        let meds: Vec<_> = plan.bgp.advertised().map(|(_, _, attributes)| attributes.med).collect();
        let conflicts = plan.bgp.conflicts.iter();
        let found: Vec<_> = conflicts.map(|found| (found.attribute, found.overruled.value)).collect();
        assert_eq!(meds, [med], "{options:?}");
        assert_eq!(found, overruled.iter().map(|value| (Conflict::Med, *value)).collect::<Vec<_>>(), "{options:?}");
    }
}

#[test]
fn routes_carry_the_number_of_endpoints_of_the_node() {
    let mut world = world(&[("tor", TOR)], &[("all", "{}")]);
    set_options(&mut world, &[("all", "linkBandwidth: Transitive")]);
    let weight = |world: &World, me: &str| only_route(world, me).weight.unwrap().endpoints;
    let three = "[{addresses: [10.244.0.1], nodeName: node-a}, {addresses: [10.244.0.2], nodeName: node-a}, \
                  {addresses: [10.244.1.1], nodeName: node-b}, {addresses: ['fd00:1::1'], nodeName: node-b}, \
                  {addresses: [10.244.1.2], nodeName: node-b, conditions: {ready: false}}, \
                  {addresses: [10.244.1.3], nodeName: node-b, conditions: {ready: false, serving: true}}]";
    world.cluster.endpoints.insert(web(), Arc::new(endpoints(three)));
    assert_eq!([weight(&world, "node-a"), weight(&world, "node-c")], [1, 1], "each node sends to all of them");
    world.edit("externalTrafficPolicy: Local");
    assert_eq!([weight(&world, "node-a"), weight(&world, "node-b")], [2, 1], "ready ones, of the address's family");
    // Another Service on the same address adds its own.
    let key = ObjectKey::new("default", "other");
    world.cluster.services.insert(key.clone(), Arc::new(service("externalTrafficPolicy: Local", "10.0.0.1")));
    let more = "[{addresses: [10.244.0.9], nodeName: node-a}]";
    world.cluster.endpoints.insert(key, Arc::new(endpoints(more)));
    assert_eq!([weight(&world, "node-a"), weight(&world, "node-b")], [3, 1]);
}

#[test]
fn other_nodes_advertise_as_a_fallback_while_no_node_with_endpoints_has_a_session() {
    let mut world = world(&[("tor", TOR)], &[("all", "{}")]);
    world.edit("externalTrafficPolicy: Local");
    let two = "[{addresses: [10.244.0.1], nodeName: node-b}, {addresses: [10.244.1.1], nodeName: node-c}]";
    world.cluster.endpoints.insert(web(), Arc::new(endpoints(two)));
    let codes = |world: &World| ["node-a", "node-b"].map(|node| code(world, node));
    let set_session = |world: &mut World, node: &str, ipv4| {
        let established = [("tor".to_owned(), BgpFamilies { ipv4, ipv6: true })].into();
        world.view.facts.insert(name(node), Arc::new(Facts { established, ..Facts::default() }));
    };
    set_session(&mut world, "node-b", false);
    set_session(&mut world, "node-c", false);
    assert_eq!(codes(&world), ["noLocalEndpoints", "eligible"], "no fallback is configured");
    set_options(&mut world, &[("all", "fallbackToAllNodes: true")]);
    assert_eq!(codes(&world), ["standingIn", "eligible"]);
    assert_eq!(*only_route(&world, "node-a"), RouteAttributes::default());
    set_session(&mut world, "node-c", true);
    assert_eq!(codes(&world), ["noLocalEndpoints", "eligible"], "one of them is enough");
    world.view.members.remove(&name("node-c"));
    assert_eq!(codes(&world), ["standingIn", "eligible"], "the last facts of a dead node do not count");
    world.node("node-a", |node| node.drained = true);
    assert_eq!(codes(&world), ["noLocalEndpoints", "eligible"], "a draining node is no fallback");
    world.node("node-a", |node| node.drained = false);
    world.cluster.endpoints.insert(web(), Arc::default());
    assert_eq!(codes(&world), ["noLocalEndpoints", "noLocalEndpoints"], "no node has an endpoint");
}

//! Assignments over the life of Services: restarts, deletions, changes of configuration and type.

use std::collections::BTreeMap;
use std::net::IpAddr;

use ferrolb_source::{Age, ObjectKey};
use proptest::prelude::*;

use crate::world::{Changes, V4, World, asks, key};

#[test]
fn the_first_service_gets_the_first_address_of_the_pool() {
    let mut world = World::new(&[("default", "addresses: [10.10.52.0/24]")]);
    world.put("web", V4);
    let changes = world.update();
    assert_eq!(world.ips("web"), "10.10.52.0");
    assert_eq!(changes.reasons(), ["IPAllocated"]);
    assert_eq!(&*changes.events[0].1.detail, "Assigned IP [\"10.10.52.0\"]");
    assert_eq!(world.update(), Changes::default(), "a second look changes nothing");
}

#[test]
fn a_restart_claims_what_is_held_before_anything_new_is_given() {
    let mut world = World::new(&[("default", "addresses: [10.0.0.0/30]")]);
    world.put("young", V4);
    world.put("old", V4);
    world.update();
    assert_eq!((world.ips("young"), world.ips("old")), ("10.0.0.0".to_owned(), "10.0.0.1".to_owned()));
    // A Service that comes first in every order asks while the controller is away.
    world.put("aaa", V4);
    world.change("aaa", |service| {
        service.age = Age { created: Some("2020-01-01T00:00:00Z".parse().unwrap()), position: None }
    });
    world.restart();
    world.update();
    assert_eq!(world.ips("young"), "10.0.0.0");
    assert_eq!(world.ips("old"), "10.0.0.1");
    assert_eq!(world.ips("aaa"), "10.0.0.2");
}

#[test]
fn a_full_pool_is_reported_once_and_serves_as_soon_as_an_address_is_free() {
    let mut world = World::new(&[("default", "addresses: [10.0.0.1/32]")]);
    world.put("first", V4);
    world.put("second", V4);
    let changes = world.update();
    assert_eq!(changes.reasons(), ["AllocationFailed", "IPAllocated"], "the second one waits for the status");
    assert_eq!(
        changes.events[0].1.message(&changes.events[0].0),
        "Failed to allocate IP for \"default/second\": no available IPs: pool \"default\": 1 of its 1 IPv4 addresses are in use; held by default/first"
    );
    world.put("third", V4);
    assert_eq!(world.update().reasons(), ["AllocationFailed"], "the second's event is published once");
    world.remove("first");
    world.update();
    assert_eq!(world.ips("second"), "10.0.0.1");
    assert!(world.ips("third").is_empty());
}

#[test]
fn pools_are_used_by_priority_then_by_name_and_only_by_those_they_are_for() {
    let mut world = World::new(&[
        ("c-general", "addresses: [10.0.3.0/31]"),
        ("b-late", "{addresses: [10.0.2.1/32], serviceAllocation: {priority: 20}}"),
        (
            "a-soon",
            "{addresses: [10.0.1.1/32], serviceAllocation: {priority: 10, serviceSelectors: [{matchLabels: {tier: gold}}]}}",
        ),
        ("manual", "{addresses: [10.0.9.0/24], autoAssign: false}"),
    ]);
    world.put("plain", V4);
    world.put("gold", &format!("metadata: {{labels: {{tier: gold}}}}, {V4}"));
    world.put("next", V4);
    world.update();
    assert_eq!(world.ips("gold"), "10.0.1.1");
    assert_eq!(world.ips("plain"), "10.0.2.1");
    assert_eq!(world.ips("next"), "10.0.3.0");
}

#[test]
fn requests_for_addresses_and_pools_are_honoured_or_denied_with_the_reason() {
    let mut world = World::new(&[
        ("default", "addresses: [10.0.0.0/24]"),
        ("manual", "{addresses: [10.0.9.0/24], autoAssign: false, avoidBuggyIPs: true}"),
    ]);
    for (name, annotations, spec, expected) in [
        ("by-pool", "metallb.io/address-pool: manual", "", "10.0.9.1"),
        ("by-ip", "metallb.io/loadBalancerIPs: 10.0.0.77", "", "10.0.0.77"),
        ("by-field", "", "loadBalancerIP: 10.0.0.78", "10.0.0.78"),
        ("by-legacy", "metallb.universe.tf/address-pool: manual", "", "10.0.9.2"),
    ] {
        world.put(name, &asks(annotations, spec));
        world.update();
        assert_eq!(world.ips(name), expected);
    }
    for (annotations, spec, expected) in [
        ("metallb.io/address-pool: nope", "", "unknown pool \"nope\""),
        ("metallb.io/loadBalancerIPs: 10.0.0.77", "", "also in use by default/by-ip"),
        ("metallb.io/loadBalancerIPs: 10.0.9.0", "", "[\"10.0.9.0\"] is not allowed in config"),
        ("metallb.io/loadBalancerIPs: 192.0.2.1", "", "is not allowed in config"),
        ("metallb.io/loadBalancerIPs: fd00::1", "", "does not match the ipFamily of the service"),
        ("metallb.io/loadBalancerIPs: 10.0.0.9", "loadBalancerIP: 10.0.0.8", "can not have both"),
        ("metallb.io/loadBalancerIPs: nonsense", "", "invalid address \"nonsense\""),
        (
            "metallb.io/loadBalancerIPs: 10.0.0.9, metallb.io/address-pool: manual",
            "",
            "is not compatible with requested address pool",
        ),
    ] {
        world.put("asker", &asks(annotations, spec));
        let changes = world.update();
        let message = &changes.events.last().unwrap_or_else(|| panic!("{annotations}: no event")).1.detail;
        assert!(message.contains(expected), "{annotations} {spec}: {message}");
        world.remove("asker");
        world.update();
    }
}

#[test]
fn services_share_an_address_where_key_backend_and_ports_allow_it() {
    let mut world = World::new(&[("default", "addresses: [10.0.0.0/24]")]);
    for (name, port) in [("a", 80), ("b", 443), ("c", 80)] {
        world.put(name, &asks("metallb.io/allow-shared-ip: k", &format!("ports: [{{port: {port}}}]")));
        world.update();
    }
    assert_eq!(world.ips("a"), world.ips("b"));
    assert_ne!(world.ips("a"), world.ips("c"), "the port is taken");
    world.remove("a");
    world.update();
    assert_eq!(world.assignments.pool_statuses()["default"].assigned_ipv4, 2);
    world.remove("b");
    world.update();
    assert_eq!(world.assignments.pool_statuses()["default"].assigned_ipv4, 1);
}

#[test]
fn dual_stack_takes_both_from_one_pool_or_says_why_not() {
    let mut world = World::new(&[("a4", "addresses: [10.0.0.0/24]"), ("b46", "addresses: [10.0.1.0/24, fd00::/120]")]);
    let dual = |policy: &str| {
        format!("spec: {{type: LoadBalancer, clusterIPs: [10.96.0.1, fd96::1], ipFamilyPolicy: {policy}}}")
    };
    world.put("require", &dual("RequireDualStack"));
    world.put("single", &dual("SingleStack"));
    world.put("v6", "spec: {type: LoadBalancer, clusterIPs: ['fd96::1']}");
    let changes = world.update();
    assert_eq!(world.ips("require"), "10.0.1.0 fd00::");
    assert!(world.ips("single").is_empty());
    assert!(changes.events.iter().any(|(_, event)| event.detail.contains("needs ipFamilyPolicy")));
    assert_eq!(world.ips("v6"), "fd00::1");

    world.pools(&[("a4", "addresses: [10.0.1.0/24]")]);
    world.put("prefer", &dual("PreferDualStack"));
    world.update();
    assert_eq!(world.ips("prefer"), "10.0.1.1", "one address is better than none");
    world.pools(&[("a4", "addresses: [10.0.1.0/24, fd00::/120]")]);
    world.update();
    // The older ones have kept theirs.
    assert_eq!(world.ips("prefer"), "10.0.1.1 fd00::2", "the missing one is added later");
}

#[test]
fn an_address_that_the_pools_no_longer_have_is_replaced() {
    let mut world = World::new(&[("default", "addresses: [10.0.0.0/24]")]);
    world.put("web", V4);
    world.update();
    world.pools(&[("renamed", "addresses: [10.0.0.0/25]")]);
    let changes = world.update();
    assert_eq!(world.ips("web"), "10.0.0.0", "still covered: kept");
    assert_eq!(changes.writes[0].status.pool.as_deref(), Some("renamed"));
    world.pools(&[("renamed", "addresses: [10.0.5.0/24]")]);
    assert_eq!(world.update().reasons(), ["ClearAssignment", "IPAllocated"]);
    assert_eq!(world.ips("web"), "10.0.5.0");
    world.pools(&[]);
    world.wait(60);
    assert!(world.ips("web").is_empty());
}

#[test]
fn a_service_that_is_no_load_balancer_any_more_loses_its_address() {
    let mut world = World::new(&[("default", "addresses: [10.0.0.0/24]")]);
    world.put("web", V4);
    world.update();
    world.change("web", |service| service.load_balancer = false);
    world.update();
    assert!(world.ips("web").is_empty());
    assert_eq!(world.assignments.pool_statuses()["default"].assigned_ipv4, 0);
}

#[test]
fn a_status_that_another_client_changed_is_restored() {
    let mut world = World::new(&[("default", "addresses: [10.0.0.0/24]")]);
    world.put("web", V4);
    world.update();
    world.change("web", |service| service.ingress = ["192.0.2.66".parse().unwrap()].into_iter().collect());
    world.update();
    assert_eq!(world.ips("web"), "10.0.0.0");
}

#[test]
fn a_service_of_another_class_gives_its_address_back() {
    let mut world = World::new(&[("default", "addresses: [10.0.0.1/32]")]);
    world.put("first", V4);
    world.put("second", V4);
    world.update();
    world.change("first", |service| service.class = Some("other.example/lb".into()));
    world.update();
    assert!(world.ips("first").is_empty(), "what we wrote we take back");
    assert_eq!(world.ips("second"), "10.0.0.1");
}

#[test]
fn a_service_that_stopped_being_a_load_balancer_while_no_controller_ran_is_cleared() {
    let mut world = World::new(&[("default", "addresses: [10.0.0.0/24]")]);
    world.put("web", V4);
    world.update();
    world.change("web", |service| service.load_balancer = false);
    world.restart();
    world.update();
    assert!(world.ips("web").is_empty());
    assert_eq!(world.update(), Changes::default());
}

#[test]
fn a_service_that_waits_is_served_as_soon_as_sharing_becomes_possible() {
    let mut world = World::new(&[("default", "addresses: [10.0.0.1/32]")]);
    world.put("first", V4);
    world.put("second", "spec: {type: LoadBalancer, clusterIP: 10.96.0.1, ports: [{port: 81}]}");
    let share = |world: &mut World, name: &str| {
        world.change(name, |service| service.annotations.insert(ferrolb_api::annotations::ALLOW_SHARED_IP, "k"));
        world.update();
    };
    share(&mut world, "second");
    assert!(world.ips("second").is_empty());
    share(&mut world, "first");
    assert_eq!(world.ips("second"), "10.0.0.1");
}

#[test]
fn a_service_that_vanishes_while_something_is_unreadable_keeps_its_address() {
    let mut world = World::new(&[("default", "addresses: [10.0.0.1/32]")]);
    world.put("first", V4);
    world.put("second", V4);
    world.update();
    let gone = world.remove("first").unwrap();
    let object = ferrolb_config::ObjectRef::new("File", "", "s.yaml");
    world.cluster.problems = vec![ferrolb_config::Problem::new(object, "", "", "is not valid YAML")];
    world.update();
    assert!(world.ips("second").is_empty());
    world.cluster.problems.clear();
    world.cluster.services.insert(key("first"), gone);
    world.update();
    assert_eq!(world.ips("first"), "10.0.0.1");
}

#[test]
fn a_namespace_that_vanishes_while_something_is_unreadable_keeps_its_labels() {
    let pool = "{addresses: [10.0.0.1/32], serviceAllocation: {namespaceSelectors: [{matchLabels: {team: a}}]}}";
    let mut world = World::new(&[("team-a", pool)]);
    world.cluster.namespaces.insert("default".to_owned(), [("team", "a")].into_iter().collect());
    world.put("web", V4);
    world.update();
    let object = ferrolb_config::ObjectRef::new("Namespace", "", "default");
    world.cluster.problems = vec![ferrolb_config::Problem::new(object, "apiVersion", "v2", "is not understood")];
    world.cluster.namespaces.clear();
    assert_eq!(world.update(), Changes::default());
    world.cluster.problems.clear();
    world.update();
    assert_eq!(world.ips("web"), "", "it was deleted");
}

#[test]
fn one_requested_address_stays_one() {
    let mut world = World::new(&[("default", "addresses: [10.0.0.0/30, fd00::/126]")]);
    world.put(
        "web",
        "spec: {type: LoadBalancer, clusterIPs: [10.96.0.1, 'fd96::1'], ipFamilyPolicy: PreferDualStack, \
         loadBalancerIP: 10.0.0.2}, status: {loadBalancer: {ingress: [{ip: 10.0.0.2}]}}",
    );
    for _ in 0..2 {
        world.update();
        assert_eq!(world.ips("web"), "10.0.0.2");
        world.restart();
    }
}

#[test]
fn the_oldest_service_that_waits_comes_before_new_ones() {
    let mut world = World::new(&[("default", "addresses: [10.0.0.1/32]")]);
    world.put("first", V4);
    world.put("second", V4);
    world.update();
    world.remove("first");
    world.put("third", V4);
    world.update();
    assert_eq!(world.ips("second"), "10.0.0.1");
}

#[test]
fn an_annotation_that_is_misspelt_or_among_the_labels_is_reported_once() {
    for metadata in ["annotations: {metallb.io/pool-name: a}", "labels: {metallb.io/address-pool: a}"] {
        let mut world = World::new(&[("a", "addresses: [10.0.9.0/24]")]);
        world.put("web", &format!("metadata: {{{metadata}}}, {V4}"));
        assert_eq!(world.update().reasons(), ["IPAllocated", "unknownAnnotation"], "{metadata}");
        assert_eq!(world.update().reasons(), [] as [&str; 0]);
    }
}

#[test]
fn deprecated_annotations_are_honoured_and_reported_once() {
    let mut world = World::new(&[("manual", "{addresses: [10.0.9.0/24], autoAssign: false}")]);
    world.put("web", V4);
    world.change("web", |service| service.annotations.insert("metallb.universe.tf/address-pool", "manual"));
    assert_eq!(world.update().reasons(), ["IPAllocated", "deprecatedAnnotation"]);
    assert_eq!(world.update().reasons(), [] as [&str; 0]);
}

proptest! {
    /// Whatever happens in whatever order: no address has two owners, every one is from the pool, nothing that is
    /// held moves without cause, and a restart changes nothing.
    #[test]
    fn addresses_are_exclusive_and_stay(steps in prop::collection::vec((0u8..4, 0u8..12), 1..60)) {
        let mut world = World::new(&[("a", "addresses: [10.0.0.0/30]"), ("b", "addresses: [10.0.1.0/30]")]);
        let mut before: BTreeMap<ObjectKey, Vec<IpAddr>> = BTreeMap::new();
        for (what, who) in steps {
            let name = format!("s{who}");
            match what {
                0 | 1 => if !world.cluster.services.contains_key(&key(&name)) { world.put(&name, V4) },
                2 => { world.remove(&name); }
                _ => { world.restart(); }
            }
            world.update();
            let now: BTreeMap<ObjectKey, Vec<IpAddr>> =
                world.cluster.services.iter().map(|(key, service)| (key.clone(), service.ingress.to_vec())).collect();
            let mut all: Vec<IpAddr> = now.values().flatten().copied().collect();
            let count = all.len();
            all.sort_unstable();
            all.dedup();
            prop_assert_eq!(all.len(), count);
            prop_assert_eq!(count, now.len().min(8), "no Service waits while an address is free");
            for (key, ips) in &before {
                if let Some(ips_now) = now.get(key).filter(|_| !ips.is_empty()) {
                    prop_assert_eq!(ips, ips_now);
                }
            }
            before = now;
        }
    }
}

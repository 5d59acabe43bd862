//! A pool is deleted and recreated, as GitOps tools replace an object: each Service gets back what it had.

use std::collections::BTreeMap;

use proptest::prelude::*;

use crate::world::{V4, World, asks};

const POOL: &[(&str, &str)] = &[("default", "addresses: [10.0.0.0/29]")];

/// Six Services whose addresses are not in order of age, as in every cluster after a while.
fn aged() -> World {
    let mut world = World::new(POOL);
    for name in ["a", "b", "gone", "c", "d"] {
        world.put(name, V4);
    }
    world.settle();
    world.remove("gone");
    for name in ["e", "f"] {
        world.put(name, V4);
    }
    world.settle();
    world
}

fn held(world: &World) -> BTreeMap<String, String> {
    let names = world.cluster.services.keys().map(|key| key.name.to_string());
    names.map(|name| (name.clone(), world.ips(&name))).filter(|(_, ips)| !ips.is_empty()).collect()
}

#[test]
fn every_service_has_its_address_again_and_new_ones_get_the_rest() {
    let mut world = aged();
    let before = held(&world);
    assert_eq!((before["d"].as_str(), before["e"].as_str()), ("10.0.0.4", "10.0.0.2"));
    world.pools(&[]);
    world.wait(60).events.clear();
    assert_eq!(held(&world), BTreeMap::new());
    world.remove("a");
    world.put("new", V4);
    world.settle().events.clear();
    world.pools(&[("renamed", POOL[0].1)]);
    world.settle();
    assert_eq!(world.ips("new"), "10.0.0.0", "that of the one that was deleted");
    assert_eq!(world.events("e"), [("IPAllocated", "Assigned IP [\"10.0.0.2\"]".to_owned())]);
    let mut expected = before;
    expected.remove("a");
    expected.insert("new".to_owned(), "10.0.0.0".to_owned());
    assert_eq!(held(&world), expected);
}

#[test]
fn pools_that_are_replaced_one_after_the_other_give_back_what_each_had() {
    let (first, second) = (POOL[0], ("second", "{addresses: [10.0.1.0/29], autoAssign: false}"));
    let mut world = aged();
    world.pools(&[first, second]);
    world.put("second", &asks("metallb.io/address-pool: second", ""));
    world.settle();
    let before = held(&world);
    // While the second pool is for all, the Services of the first one have addresses of it.
    let open = ("second", "addresses: [10.0.1.0/29]");
    for pools in [&[open][..], &[], &[first], &[first, second]] {
        world.pools(pools);
        world.wait(60);
    }
    assert_eq!(held(&world), before);
}

#[test]
fn what_a_service_requests_meanwhile_counts_and_another_service_of_its_name_has_lost_nothing() {
    let mut world = aged();
    world.pools(&[]);
    world.wait(60);
    world.put("a", &asks("metallb.io/loadBalancerIPs: 10.0.0.7", ""));
    world.put("b", &asks("metallb.io/address-pool: other", ""));
    world.remove("c");
    world.change("f", |service| {
        service.version.uid = "another".into();
        service.annotations.remove(ferrolb_api::annotations::PREVIOUS_IPS);
    });
    world.settle();
    world.pools(&[POOL[0], ("other", "addresses: [10.0.1.0/29]")]);
    world.settle();
    let ips = ["a", "b", "d", "e", "f"].map(|name| world.ips(name));
    assert_eq!(ips, ["10.0.0.7", "10.0.1.0", "10.0.0.4", "10.0.0.2", "10.0.0.3"]);
}

/// A Service of one of several kinds is created, or one is deleted.
#[derive(Debug, Clone)]
enum Step {
    Create(u8, u8),
    Delete(u8),
}

fn steps() -> impl Strategy<Value = Vec<Step>> {
    let step = prop_oneof![
        3 => (0u8..16, 0u8..7).prop_map(|(name, kind)| Step::Create(name, kind)),
        1 => (0u8..16).prop_map(Step::Delete),
    ];
    prop::collection::vec(step, 0..24)
}

fn service(kind: u8, port: u8) -> String {
    let ports = format!("ports: [{{port: {}}}]", 80 + port % 4);
    match kind {
        0 => asks("metallb.io/allow-shared-ip: key", &ports),
        1 => asks("metallb.io/loadBalancerIPs: 10.0.0.3", &ports),
        2 => asks("metallb.io/address-pool: second", &ports),
        3 => format!(
            "spec: {{type: LoadBalancer, clusterIPs: [10.96.0.1, 'fd96::1'], ipFamilyPolicy: PreferDualStack, {ports}}}"
        ),
        _ => V4.to_owned(),
    }
}

fn apply(world: &mut World, steps: &[Step]) {
    for step in steps {
        match step {
            Step::Create(name, kind) if !world.cluster.services.keys().any(|key| *key.name == *format!("s{name}")) => {
                world.put(&format!("s{name}"), &service(*kind, *name));
            }
            Step::Create(..) => {}
            Step::Delete(name) => drop(world.remove(&format!("s{name}"))),
        }
        world.settle();
    }
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 256, ..ProptestConfig::default() })]

    #[test]
    fn no_address_changes_its_service(before in steps(), without in steps()) {
        let pools = [
            ("first", "addresses: [10.0.0.0/29, 'fd00::/126']"),
            ("second", "{addresses: [10.0.1.0/30], autoAssign: false}"),
        ];
        let mut world = World::new(&pools);
        apply(&mut world, &before);
        let held_before = held(&world);
        world.pools(&[]);
        world.wait(60);
        // A Service that is deleted and recreated is another one.
        let survivors = |steps: &[Step], name: &str| {
            !steps.iter().any(|step| matches!(step, Step::Delete(deleted) if format!("s{deleted}") == name))
        };
        apply(&mut world, &without);
        world.pools(&pools);
        world.settle();
        let held_after = held(&world);
        // A request comes before a previous address.
        let is_requested = |name: &str, ips: &str| {
            let mut others = world.cluster.services.iter().filter(|(key, _)| *key.name != *name);
            others.any(|(key, it)| it.requested_addresses().unwrap().iter().any(|ip| {
                ips.contains(&ip.to_string()) && world.ips(&key.name) == ip.to_string()
            }))
        };
        for (name, ips) in held_before.iter().filter(|(name, ips)| survivors(&without, name) && !is_requested(name, ips)) {
            let now = held_after.get(name).map_or("", String::as_str);
            prop_assert!(now.starts_with(ips.as_str()) || now.ends_with(ips.as_str()), "{name} had {ips}, has {now}");
        }
    }
}

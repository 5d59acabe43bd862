//! A Service's address changes only when someone asks for that, or when no pool has it any more.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;

use ferrolb_api::annotations::PREVIOUS_IPS;
use ferrolb_source::{Family, Service, ServiceStatus};
use proptest::prelude::*;

use crate::world::{V4, World, asks, key, shows};

const LAN: (&str, &str) = ("lan", "addresses: [10.0.0.0/29, 'fd00::/125']");
const PUBLIC: (&str, &str) = ("public", "addresses: [10.9.0.0/29, 'fd09::/125']");
const BOTH: &str = "10.0.0.5 fd00::5";

fn dual(policy: &str, annotations: &str) -> String {
    asks(annotations, &format!("clusterIPs: [10.96.0.1, 'fd96::1'], ipFamilyPolicy: {policy}DualStack"))
}

/// `web` has addresses that it would not get again.
fn with_web(yaml: &str) -> World {
    let mut world = World::new(&[LAN, PUBLIC]);
    world.put("web", &shows(yaml, &["10.0.0.5", "fd00::5"]));
    world.restart();
    world
}

#[test]
fn a_new_prefix_replaces_one_address_at_once_and_the_old_prefix_brings_it_back() {
    for policy in ["Prefer", "Require"] {
        let mut world = with_web(&dual(policy, ""));
        world.pools(&[("lan", "addresses: [10.0.0.0/29, 'fd01::/125']"), PUBLIC]);
        assert_eq!(world.settle().ips("web"), "10.0.0.5 fd01::");
        world.wait(86_400).pools(&[LAN, PUBLIC]);
        assert_eq!(world.restart().ips("web"), BOTH);
    }
}

#[test]
fn pools_are_renamed_split_and_merged_across_a_change_of_the_leader() {
    let rest = ("lan", "addresses: [10.0.0.0/30, 'fd00::/126']");
    for (pools, names) in [
        (&[("office", LAN.1), PUBLIC][..], "office"),
        (&[rest, ("upper", "addresses: [10.0.0.4/30, 'fd00::4/126']"), PUBLIC], "upper"),
        (&[("v4", "addresses: [10.0.0.0/29]"), ("v6", "addresses: ['fd00::/125']"), PUBLIC], "v4,v6"),
        (&[("public", "addresses: [10.0.0.0/8, 'fd00::/8']")], "public"),
    ] {
        for annotations in ["", "metallb.io/loadBalancerIPs: '10.0.0.5,fd00::5'"] {
            let mut world = with_web(&dual("Require", annotations));
            world.pools(&[PUBLIC]);
            assert_eq!(world.wait(59).restart().wait(59).ips("web"), BOTH);
            for count in 1..=pools.len() {
                world.pools(&pools[..count]);
                assert_eq!(world.settle().ips("web"), BOTH, "{pools:?}");
            }
            assert_eq!((world.wait(600).ips("web").as_str(), world.pool_of("web")), (BOTH, Some(names)));
            assert!(world.reasons("web").iter().all(|reason| *reason == "AddressNotInPool"));
        }
    }
}

#[test]
fn the_grace_period_ends_and_so_does_the_time_to_undo() {
    for (pools, grace, moved) in [
        (&[PUBLIC][..], 60, "10.9.0.0"),
        (&[("lan", "addresses: ['fd00::/125']"), PUBLIC], 60, "10.9.0.0"),
        (&[("lan", "addresses: [10.0.0.0/30]"), PUBLIC], 5, "10.0.0.0"),
    ] {
        for (later, last) in [(3000, "10.0.0.5"), (4000, moved)] {
            let mut world = with_web(V4);
            world.pools(pools);
            assert_eq!(world.wait(grace - 1).ips("web"), "10.0.0.5");
            assert!(world.assignments.next_deadline().is_some());
            assert_eq!(world.wait(1).ips("web"), moved);
            assert_eq!(world.wait(later).assignments.next_deadline(), None);
            world.pools(&[LAN, PUBLIC]);
            assert_eq!(world.restart().ips("web"), last, "{pools:?}");
        }
    }
}

#[test]
fn a_mistaken_edit_is_undone_although_other_services_came_meanwhile() {
    for mistake in [
        dual("Prefer", "metallb.io/loadBalancerIPs: '192.0.2.1,2001:db8::1'"),
        dual("Prefer", "metallb.io/loadBalancerIPs: '2001:db8::1'"),
        dual("Prefer", "metallb.io/address-pool: typo"),
        dual("Prefer", "").replace("LoadBalancer", "ClusterIP"),
        V4.to_owned(),
    ] {
        let mut world = with_web(&dual("Prefer", ""));
        world.put("web", &mistake);
        world.wait(86_400).restart();
        for number in 0..15 {
            world.put(&format!("other-{number}"), &dual("Prefer", ""));
        }
        world.settle().put("web", &dual("Prefer", ""));
        assert_eq!(world.settle().ips("web"), BOTH, "{mistake}");
        assert_eq!(world.cluster.services[&key("web")].annotations.get(PREVIOUS_IPS), None);
    }
}

#[test]
fn a_service_does_not_return_to_an_address_that_it_left_on_purpose() {
    let mut world = World::new(&[LAN, PUBLIC]);
    for annotations in [
        "metallb.io/address-pool: public",
        "metallb.io/loadBalancerIPs: 10.0.0.7",
        "metallb.io/loadBalancerIPs: 10.0.0.0",
        "",
    ] {
        world.put("web", &asks(annotations, ""));
        world.settle();
    }
    // A backup has the annotations, but no status.
    world.change("web", |service| service.ingress.clear());
    assert_eq!(world.restart().ips("web"), "10.0.0.0");

    // A range is replaced by mistake, and then added as it was meant.
    for (ranges, ip) in
        [("10.1.0.0/29", "10.1.0.0"), ("10.0.0.0/29", "10.0.0.0"), ("10.1.0.0/29, 10.0.0.0/29", "10.0.0.0")]
    {
        world.pools(&[("lan", &format!("addresses: [{ranges}]")), PUBLIC]);
        assert_eq!(world.settle().ips("web"), ip);
    }

    let renumbered = ("lan", "addresses: [10.2.0.0/29]");
    world.pools(&[renumbered]);
    world.wait(10).pools(&[renumbered, ("reserved", "{addresses: [10.0.0.0/29], autoAssign: false}")]);
    assert_eq!(world.settle().ips("web"), "10.2.0.0");
}

#[test]
fn a_request_that_earlier_releases_ignored_moves_no_service_but_serves_a_new_one() {
    for (list, spec) in [("10.0.0.7,", ""), ("10.0.0.7,10.0.0.7", ""), ("10.0.0.7", "loadBalancerIP: 10.0.0.7")] {
        let yaml = asks(&format!("metallb.io/loadBalancerIPs: '{list}'"), spec);
        let mut world = with_web(&yaml);
        assert_eq!((world.ips("web").as_str(), world.reasons("web")), ("10.0.0.5", vec!["LoadBalancerFailed"]));
        world.put("new", &yaml);
        assert_eq!(world.settle().ips("new"), "10.0.0.7");
    }
}

#[test]
fn a_shared_address_is_joined_again_but_not_inherited() {
    let shares = |key: &str, port: u16| {
        asks(&format!("metallb.io/allow-shared-ip: {key}"), &format!("ports: [{{port: {port}}}]"))
    };
    let mut world = World::new(&[LAN]);
    for (name, key, port, of_b) in
        [("b", "k", 2, 0), ("a", "k", 1, 0), ("b", "new", 2, 1), ("a", "new", 1, 0), ("b", "own", 2, 1)]
    {
        world.put(name, &shares(key, port));
        assert_eq!(world.settle().ips("b"), format!("10.0.0.{of_b}"));
    }
    world.remove("a");
    assert_eq!(world.settle().restart().ips("b"), "10.0.0.1");
}

#[test]
fn requests_for_addresses_and_then_for_pools_come_before_older_services() {
    let mut world = World::new(&[]);
    world.put("any", V4);
    world.put("pool", &asks("metallb.io/address-pool: lan", ""));
    world.put("v6", &dual("Require", "metallb.io/loadBalancerIPs: 'fd00::'"));
    world.put("v4", &asks("", "loadBalancerIP: 10.0.0.0"));
    world.settle().pools(&[("lan", "addresses: [10.0.0.0-10.0.0.2, 'fd00::/125']"), PUBLIC]);
    world.settle();
    assert_eq!(
        ["v4", "pool", "v6", "any"].map(|name| world.ips(name)),
        ["10.0.0.0", "10.0.0.1", "10.0.0.2 fd00::", "10.9.0.0"]
    );
}

/// The pool of each block of two addresses: three of IPv4, then three of IPv6.
type Layout = [Option<u8>; 6];

#[derive(Debug, Clone)]
enum Step {
    Put(u8, String),
    Delete(u8),
    Pools(Layout),
    /// The pools are edited, and the edit is undone some minutes later.
    Mistake(Layout),
    Wait(u64),
}

fn layout() -> impl Strategy<Value = Layout> {
    prop::array::uniform6(prop::option::weighted(0.8, 0u8..3))
}

fn step() -> impl Strategy<Value = Step> {
    let request = prop_oneof![
        6 => Just(String::new()),
        1 => (0..3).prop_map(|pool| format!("metallb.io/address-pool: p{pool}")),
        2 => "metallb\\.io/loadBalancerIPs: '(10\\.0\\.0\\.[0-6](,fd00::[0-6])?|fd00::[0-6])'",
    ];
    let service = (request, 0..7).prop_map(|(request, kind)| match kind {
        0 => V4.replace("LoadBalancer", "ClusterIP"),
        1 => dual("Require", &request),
        2 | 3 => dual("Prefer", &request),
        _ => asks(&request, ""),
    });
    prop_oneof![
        8 => (0u8..5, service).prop_map(|(name, yaml)| Step::Put(name, yaml)),
        1 => (0u8..5).prop_map(Step::Delete),
        2 => layout().prop_map(Step::Pools),
        1 => layout().prop_map(Step::Mistake),
        2 => prop::sample::select(&[7, 70, 7000]).prop_map(Step::Wait),
    ]
}

fn lay_out(world: &mut World, layout: Layout) {
    let blocks = ["10.0.0.0/31", "10.0.0.2/31", "10.0.0.4/31", "fd00::/127", "fd00::2/127", "fd00::4/127"];
    let mut pools: BTreeMap<String, Vec<&str>> = BTreeMap::new();
    for (block, pool) in blocks.into_iter().zip(layout) {
        if let Some(pool) = pool {
            pools.entry(format!("p{pool}")).or_default().push(block);
        }
    }
    let specs: Vec<String> = pools.values().map(|blocks| format!("addresses: {blocks:?}")).collect();
    world.pools(&pools.keys().zip(&specs).map(|(name, spec)| (&**name, &**spec)).collect::<Vec<_>>());
}

fn holders(world: &World) -> BTreeMap<IpAddr, String> {
    let mut holders = BTreeMap::new();
    for (key, service) in world.cluster.services.iter() {
        for ip in &service.ingress {
            assert_eq!(holders.insert(*ip, key.name.to_string()), None, "{key} has {ip} too");
        }
    }
    holders
}

/// Whether a pool has the address, and the Service asks for nothing else.
fn may_keep(world: &World, service: &Service, ip: IpAddr) -> bool {
    let Some(pool) = world.config.pool_of(&[ip]) else { return false };
    let requested = Family::of(ip).among(&service.requested_addresses().unwrap());
    service.load_balancer
        && service.cluster_families.contains(&Family::of(ip))
        && requested.is_none_or(|requested| requested == ip)
        && service.requested_pool().is_none_or(|name| name == pool.name || !world.config.pools.contains_key(name))
}

/// Settles, and checks each write and each loss. `lost` has the losses of the last hour.
fn check(world: &mut World, before: &BTreeMap<IpAddr, String>, lost: &mut BTreeSet<(String, IpAddr)>) {
    world.reconcile();
    while let Some(write) = world.assignments.statuses.next_write() {
        world.write(&write);
        holders(world);
    }
    assert_eq!(world.update().writes, [], "one pass is enough");

    for (ip, name) in before {
        let Some(service) = world.cluster.services.get(&key(name)).filter(|it| !it.ingress.contains(ip)) else {
            continue;
        };
        let is_back = Family::of(*ip).among(&service.ingress).is_some_and(|new| lost.remove(&(name.clone(), new)));
        assert!(is_back || !may_keep(world, service, *ip), "{name} had {ip} and has {:?}", service.ingress);
        lost.insert((name.clone(), *ip));
    }
}

proptest! {
    #[test]
    fn the_promise_holds_through_edits_and_restarts(
        mut pools in layout(),
        steps in prop::collection::vec((step(), prop::bool::weighted(0.3)), 1..40),
    ) {
        let mut world = World::default();
        let mut lost = BTreeSet::new();
        lay_out(&mut world, pools);
        for (step, restarts) in steps {
            let mut before = holders(&world);
            if restarts {
                world.stop();
            }
            match step {
                Step::Put(name, yaml) => world.put(&format!("s{name}"), &yaml),
                Step::Delete(name) => drop(world.remove(&format!("s{name}"))),
                Step::Pools(layout) => {
                    pools = layout;
                    lay_out(&mut world, pools);
                }
                Step::Wait(seconds) => {
                    world.wait(seconds);
                    lost.retain(|_| seconds < 3600);
                }
                Step::Mistake(layout) => {
                    before = holders(world.wait(70).wait(7000));
                    lost.clear();
                    lay_out(&mut world, layout);
                    // Addresses that another Service has needed meanwhile are gone.
                    let between = holders(world.wait(70).restart());
                    before.retain(|ip, name| between.get(ip).is_none_or(|other| other == name));
                    lay_out(&mut world, pools);
                    // A Service whose request is unclear gets nothing.
                    world.settle();
                    before.retain(|_, name| world.assignments.failure(&key(name)).is_none());
                    // So are those that another Service has got by a request.
                    let after = holders(&world);
                    before.retain(|ip, name| {
                        let Some(other) = after.get(ip).filter(|other| *other != name) else { return true };
                        let other = &world.cluster.services[&key(other)];
                        other.requested_pool().is_none() && !other.requested_addresses().unwrap().contains(ip)
                    });
                    check(&mut world, &before, &mut lost);
                    before = holders(world.wait(70).wait(7000));
                }
            }
            check(&mut world, &before, &mut lost);
        }

        // In an empty cluster, the same manifests get all the addresses that they request and have.
        world.wait(70);
        let mut expected = Vec::new();
        for (key, service) in world.cluster.services.clone().iter() {
            let requested = service.requested_addresses().unwrap();
            if requested.is_empty() || world.assignments.failure(key).is_none() {
                expected.extend(requested.into_iter().filter(|ip| service.ingress.contains(ip)).map(|ip| (ip, key.name.to_string())));
                world.change(&key.name, |service| ServiceStatus::default().apply_to(service));
            } else {
                world.remove(&key.name);
            }
        }
        let restored = holders(world.restart());
        prop_assert!(expected.iter().all(|(ip, name)| restored.get(ip) == Some(name)), "{expected:?} {restored:?}");
    }

    #[test]
    fn fuzz_a_forged_annotation_gains_nothing(
        text in r#".{0,20}|\[(\{"pool":"lan","ip":"(10\.[09]\.0\.[05]|fd00::5|x)"(,"undoUntil":"(9999|2000|-)-01-01T00:00:00Z")?(,"shared":true)?\},){0,12}\{"pool":"lan","ip":"::"\}\]"#,
    ) {
        let mut world = with_web(&dual("Prefer", ""));
        world.pools(&[LAN, ("public", "{addresses: [10.9.0.0/29], serviceAllocation: {namespaces: [other]}}")]);
        world.put("forger", V4);
        world.change("forger", |service| service.annotations.insert(PREVIOUS_IPS, text));
        world.settle().restart();
        prop_assert_eq!([world.ips("web"), world.ips("forger")], [BOTH, "10.0.0.0"]);
    }
}

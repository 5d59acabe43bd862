//! The annotation `ferrolb.io/previous-ips` is a tenant's input: it grants nothing, and no content of it keeps the controller busy.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::sync::mpsc;
use std::time::Duration;

use ferrolb_api::annotations::PREVIOUS_IPS;
use jiff::SignedDuration;
use proptest::prelude::*;
use serde_json::json;

use crate::world::{V4, World, asks, key, shows};

const LAN: (&str, &str) = ("lan", "addresses: [10.0.0.0/29]");
const FIXED: (&str, &str) = ("fixed", "{addresses: [10.9.0.0/29], autoAssign: false}");

impl World {
    /// Writes the annotation: each address with the minutes until its undo period ends.
    fn forge(&mut self, name: &str, entries: &[(impl AsRef<str>, i64)]) {
        let until = |minutes| self.timestamp() + SignedDuration::from_mins(minutes);
        let entry = |(ip, minutes): &(_, i64)| json!({"ip": AsRef::<str>::as_ref(ip), "pool": "lan", "undoUntil": until(*minutes)});
        let text = json!(entries.iter().map(entry).collect::<Vec<_>>()).to_string();
        self.change(name, |service| service.annotations.insert(PREVIOUS_IPS, text));
    }
}

#[test]
fn a_pool_without_auto_assign_gives_a_previous_address_only_on_request() {
    for (request, ip) in [("", "10.0.0.0"), ("metallb.io/address-pool: fixed", "10.9.0.5")] {
        for minutes in [-60, 59] {
            let mut world = World::new(&[LAN, FIXED]);
            world.put("web", &asks(request, ""));
            world.forge("web", &[("10.9.0.5", minutes)]);
            assert_eq!(world.settle().ips("web"), ip);
        }
    }
}

#[test]
fn a_previous_address_ranks_below_the_request_for_an_address_or_a_pool() {
    for request in ["metallb.io/loadBalancerIPs: 10.0.0.0", "metallb.io/address-pool: lan"] {
        let mut world = World::new(&[("lan", "addresses: [10.0.0.0/32]"), ("other", "addresses: [10.1.0.0/32]")]);
        world.put("older", V4);
        world.forge("older", &[("10.0.0.0", 30)]);
        world.put("younger", &asks(request, ""));
        assert_eq!([world.settle().ips("older"), world.ips("younger")], ["10.1.0.0", "10.0.0.0"], "{request}");
    }
}

#[test]
fn an_undo_period_of_more_than_an_hour_counts_as_expired() {
    for (minutes, ip) in [(59, "10.0.0.5"), (62, "10.0.0.1")] {
        let mut world = World::new(&[LAN]);
        world.put("web", &shows(V4, &["10.0.0.1"]));
        world.forge("web", &[("10.0.0.5", minutes)]);
        assert_eq!(world.settle().ips("web"), ip);
    }
}

#[test]
fn a_service_returns_once_after_any_number_of_replaced_ranges() {
    for last in 2..9 {
        let mut world = World::default();
        world.put("web", V4);
        for range in 1..=last {
            world.pools(&[("lan", &format!("addresses: [10.{range}.0.0/29]"))]);
            world.settle();
        }
        world.pools(&[("lan", &format!("addresses: [10.{}.0.0/29, 10.{last}.0.0/29]", last - 1))]);
        assert_eq!(world.settle().restart().ips("web"), format!("10.{}.0.0", last - 1));
    }
}

#[test]
fn a_chain_of_services_that_each_had_the_next_address_moves_in_one_update() {
    let address = |number: u32| IpAddr::from((0x0a00_0000 + number).to_be_bytes()).to_string();
    let mut world = World::new(&[("lan", "addresses: [10.0.0.0/16]")]);
    for number in 0..300 {
        world.put(&format!("s{number}"), &shows(V4, &[&address(number)]));
        world.forge(&format!("s{number}"), &[(address(number + 1), 30)]);
    }
    world.update();
    assert!((0..300).all(|number| world.ips(&format!("s{number}")) == address(number + 1)));
}

#[derive(Debug, Clone)]
enum Edit {
    /// A Service is created or edited.
    Put(u8, String),
    Annotate(u8, Vec<(String, i64)>),
    Garble(u8, String),
    Delete(u8),
    /// The numbers of the ranges of the pool `lan`.
    Ranges(Vec<u8>),
    Wait(u64),
    Restart,
}

fn edit() -> impl Strategy<Value = Edit> {
    let address = || "10\\.[0-9]\\.0\\.[01]";
    let service = prop_oneof![
        6 => Just(V4.to_owned()),
        1 => Just(V4.replace("LoadBalancer", "ClusterIP")),
        1 => "lan|fixed".prop_map(|pool| asks(&format!("metallb.io/address-pool: {pool}"), "")),
        1 => address().prop_map(|ip| asks(&format!("metallb.io/loadBalancerIPs: {ip}"), "")),
    ];
    let minutes = prop::sample::select(&[-90, 30, 30, 30, 59, 40_000_000]);
    prop_oneof![
        4 => (0u8..5, service).prop_map(|(name, yaml)| Edit::Put(name, yaml)),
        4 => (0u8..5, prop::collection::vec((address(), minutes), 0..12)).prop_map(|(name, list)| Edit::Annotate(name, list)),
        1 => (0u8..5, ".{0,20}").prop_map(|(name, text)| Edit::Garble(name, text)),
        1 => (0u8..5).prop_map(Edit::Delete),
        6 => prop::sample::subsequence((0u8..8).collect::<Vec<_>>(), 1..4).prop_map(Edit::Ranges),
        1 => prop::sample::select(&[7, 70, 7000]).prop_map(Edit::Wait),
        1 => Just(Edit::Restart),
    ]
}

fn apply(world: &mut World, edit: Edit) {
    let exists = |world: &World, name| world.cluster.services.contains_key(&key(&format!("s{name}")));
    match edit {
        Edit::Put(name, yaml) => world.put(&format!("s{name}"), &yaml),
        // A running controller writes its own annotation back, so only a new one believes these.
        Edit::Annotate(name, entries) if exists(world, name) => {
            world.stop();
            world.forge(&format!("s{name}"), &entries);
        }
        Edit::Garble(name, text) if exists(world, name) => {
            world.change(&format!("s{name}"), |service| service.annotations.insert(PREVIOUS_IPS, text));
        }
        Edit::Annotate(..) | Edit::Garble(..) => {}
        Edit::Delete(name) => drop(world.remove(&format!("s{name}"))),
        Edit::Ranges(numbers) => {
            let ranges: Vec<String> = numbers.iter().map(|number| format!("10.{number}.0.0/31")).collect();
            world.pools(&[("lan", &format!("addresses: {ranges:?}")), FIXED]);
        }
        Edit::Wait(seconds) => world.pass(seconds),
        Edit::Restart => world.stop(),
    }
}

/// Updates once, and checks each new address. Returns whether a status was written.
fn update_and_check(world: &mut World) -> bool {
    let before = world.cluster.services.clone();
    let changes = world.update();

    let mut assigned = BTreeSet::new();
    for (key, _) in changes.events.iter().filter(|(_, event)| event.reason.as_str() == "IPAllocated") {
        assert!(assigned.insert(key), "{key} has changed its address twice");
    }

    let mut holders = BTreeMap::new();
    for (key, service) in world.cluster.services.iter() {
        let Some(&ip) = service.ingress.first() else { continue };
        assert_eq!(holders.insert(ip, key), None, "{key} has {ip} too");
        if before[key].ingress.contains(&ip) || service.requested_addresses().unwrap().contains(&ip) {
            continue;
        }
        let pool = &world.config.pool_of(&[ip]).unwrap().name;
        assert_eq!(pool, service.requested_pool().unwrap_or("lan"), "{key} has got {ip}");
        for (other, service) in world.cluster.services.iter() {
            assert!(
                !service.requested_addresses().unwrap().contains(&ip),
                "{key} has got {ip}, which {other} requests"
            );
        }
    }
    !changes.writes.is_empty()
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 128, max_shrink_time: 10_000, ..ProptestConfig::default() })]

    #[test]
    fn fuzz_every_update_ends_and_the_services_settle(edits in prop::collection::vec(edit(), 1..120)) {
        let (sender, receiver) = mpsc::channel();
        let thread = std::thread::spawn(move || {
            let mut world = World::new(&[LAN, FIXED]);
            for edit in edits {
                world.pass(1);
                apply(&mut world, edit);
                assert!((0..5).any(|_| !update_and_check(&mut world)), "the Services do not settle");
                sender.send(()).unwrap();
            }
            // A new controller starts the grace periods anew.
            world.wait(70).stop();
            assert!(!update_and_check(&mut world), "a new controller disagrees");
        });
        loop {
            match receiver.recv_timeout(Duration::from_secs(120)) {
                Ok(()) => {}
                Err(mpsc::RecvTimeoutError::Timeout) => panic!("an update does not end"),
                Err(mpsc::RecvTimeoutError::Disconnected) => break,
            }
        }
        prop_assert!(thread.join().is_ok());
    }
}

//! A cluster whose nodes have two leaves and no other routing daemon, with the configuration of `docs/racks.md`.

use ferrolb_lab::cluster::{Cluster, Options};
use ferrolb_lab::fabric::{Event, Site};
use ferrolb_lab::{Fabric, Router, missing_routers, skip};

use crate::common::{can_run, heavy_load, kind, say};

#[expect(clippy::unwrap_used, reason = "a helper of tests may fail the test")]
fn run(fabric: Fabric, events: &[Event]) {
    let _load = heavy_load();
    if let Some(missing) = missing_routers(&[Router::Frr, Router::Bird]).first() {
        return skip(missing);
    }
    if kind().is_some() {
        return skip("kind's nodes have no fabric");
    }
    if !can_run() {
        return;
    }

    let cluster = Cluster::up(&Options { fabric: Some(fabric), ..Options::default() }).unwrap();
    let mut site = Site::in_cluster(&cluster).unwrap();
    for event in events {
        let outcome = site.observe(*event).unwrap();
        say(&outcome.to_string());
        assert!(outcome.is_within_bounds(), "{outcome}: {:?}", outcome.broken);
    }
}

#[test]
fn day_two_costs_nothing_a_leafs_crash_less_than_a_second_and_a_node_boots_with_one_leaf() {
    run(Fabric::Numbered, &[&Event::DAY_TWO[..], &[Event::Crash(1), Event::Crash(2), Event::Boot(2)]].concat());
}

#[test]
fn a_node_with_unnumbered_links_boots_through_its_management_network() {
    run(Fabric::Unnumbered, &[Event::Boot(1)]);
}

//! An update stops at the first speaker that lacks routes for a missing object, and a first installation does not.

use std::sync::Arc;

use ferrolb_gossip::{self as gossip, BgpFamilies, Facts};
use ferrolb_speaker::node::{Input, Output};
use serde_json::{Value, json};

use crate::verdicts::event;
use crate::world::{World, name, start, take_outputs};

fn values(peer: &Value, communities: &[&str]) -> Value {
    let mut tor = json!({ "name": "tor", "myASN": 64512, "peerASN": 64513, "peerAddress": "198.51.100.1" });
    if let (Some(tor), Some(more)) = (tor.as_object_mut(), peer.as_object()) {
        tor.extend(more.clone());
    }
    json!({
        "ipAddressPools": [{ "name": "lan", "addresses": ["10.0.0.0/24"] }],
        "bgpPeers": [tor],
        "bgpAdvertisements": [{ "name": "all", "communities": communities }],
    })
}

/// A cluster in which the members other than node-a have these facts.
fn world(values: &Value, others: &Facts) -> World {
    let mut world = World::new();
    world.values(values);
    world.view.facts.extend(["node-b", "node-c"].map(|node| (name(node), Arc::new(others.clone()))));
    world
}

/// What a new speaker of node-a waits for.
fn awaited(values: &Value, others: &Facts) -> Option<String> {
    world(values, others).machine("node-a", start()).0.awaited_reference()
}

#[test]
fn a_new_speaker_reports_an_address_only_if_the_others_lack_its_route_too() {
    let established = [("tor".to_owned(), BgpFamilies { ipv4: true, ipv6: false })].into();
    let running = Facts { established, keeps_advertisement: true, ..Facts::default() };
    for (values, cause) in [
        (values(&json!({ "passwordSecret": { "name": "absent" } }), &[]), "Secret \"absent\""),
        (values(&json!({ "bfdProfile": "absent" }), &[]), "BFDProfile \"absent\""),
        (values(&json!({}), &["absent"]), "Community"),
    ] {
        assert_eq!(event(&world(&values, &running)), None);
        let reason = event(&world(&values, &Facts::default())).unwrap();
        assert!(reason.contains(cause), "{reason}");
    }
}

#[test]
fn a_missing_secret_or_profile_stops_a_new_speaker_only_if_others_have_the_session() {
    let with_session = Facts { established: [("tor".to_owned(), BgpFamilies::default())].into(), ..Facts::default() };
    for peer in [json!({ "passwordSecret": { "name": "absent" } }), json!({ "bfdProfile": "absent" })] {
        assert!(awaited(&values(&peer, &[]), &with_session).unwrap().contains("BGPPeer tor"));
        assert_eq!(awaited(&values(&peer, &[]), &Facts::default()), None, "a first installation");
    }
    assert_eq!(awaited(&values(&json!({}), &[]), &with_session), None, "the router does not answer this node");

    let elsewhere = json!({ "bfdProfile": "absent", "nodeSelectors": [{ "matchLabels": { "rack": "2" } }] });
    assert_eq!(awaited(&values(&elsewhere, &[]), &with_session), None);
}

#[test]
fn a_missing_community_stops_a_new_speaker_only_if_others_keep_the_advertisement() {
    let broken = values(&json!({}), &["absent"]);
    for (before, stops) in [(values(&json!({}), &["64512:1"]), true), (broken.clone(), false)] {
        let mut world = World::new();
        world.host.interfaces = Some(["eth0".to_owned()].into());
        world.values(&before);
        let (mut running, _) = world.machine("node-b", start());
        world.values(&broken);
        running.handle(start(), Input::Cluster(Arc::new(world.cluster.clone())));
        running.handle(start(), Input::Host(world.host.clone()));

        let published = take_outputs(&mut running).into_iter().rev().find_map(|output| {
            if let Output::Gossip(gossip::Input::Publish(facts)) = output { Some(facts) } else { None }
        });
        assert_eq!(awaited(&broken, &published.unwrap()).is_some(), stops);
    }
}

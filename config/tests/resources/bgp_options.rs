//! Which options of BGP peers and advertisements are accepted and refused, and who gets them.

use std::time::Duration;

use crate::support::Verdict::{Accepted, Idle, Invalid, Missing};
use crate::support::{check, object, parsed, pool};
use ferrolb_api::v1alpha1::{BGPRole, ConnectionMode, LinkBandwidth};
use ferrolb_config::{Labels, PeerOptions};

const EXTERNAL: &str = "myASN: 64512, peerASN: 64513, peerAddress: 192.0.2.1, enableGracefulRestart: true";

fn peer(name: &str, fields: &str) -> String {
    object("BGPPeer", name, &format!("{{{fields}}}"))
}

fn options(name: &str, fields: &str) -> String {
    object("BGPPeerOptions", name, &format!("{{{fields}}}"))
}

fn of_advertisements(name: &str, fields: &str) -> String {
    object("BGPAdvertisementOptions", name, &format!("{{{fields}}}"))
}

#[test]
fn options_of_peers_are_validated_field_by_field() {
    let around = peer("p", EXTERNAL)
        + &peer("inside", "myASN: 64512, peerASN: 64512, peerAddress: 192.0.2.2")
        + &peer("looks-inside", "myASN: 64512, peerASN: 64513, localASN: 64513, peerAddress: 192.0.2.3");
    for (fields, verdict) in [
        ("peers: [p]", Accepted),
        ("peers: []", Invalid("spec.peers", "name the BGPPeers")),
        ("role: Customer", Invalid("spec.peers", "missing field `peers`")),
        ("peers: [p, p]", Invalid("spec.peers[1]", "duplicate")),
        ("peers: [p, later]", Missing("spec.peers[1]", "no BGPPeer of this name; peers are: inside, looks-inside, p")),
        ("peers: [p], connectionMode: Both", Accepted),
        ("peers: [p], connectionMode: passive", Invalid("spec.connectionMode", "passive")),
        ("peers: [p], ttlSecurityHops: 254", Accepted),
        ("peers: [p], ttlSecurityHops: 0", Invalid("spec.ttlSecurityHops", "between 1")),
        ("peers: [p], ttlSecurityHops: 255", Invalid("spec.ttlSecurityHops", "and 254")),
        ("peers: [p], role: Customer, strictRole: true", Accepted),
        ("peers: [p], strictRole: true", Invalid("spec.strictRole", "set the nodes' role")),
        ("peers: [inside], role: Customer", Invalid("spec.role", "BGPPeer \"inside\" is an iBGP peer")),
        ("peers: [looks-inside], role: Customer", Invalid("spec.role", "BGPPeer \"looks-inside\"")),
        ("peers: [p], maximumPrefixes: 1", Accepted),
        ("peers: [p], maximumPrefixes: 0", Invalid("spec.maximumPrefixes", "at least 1")),
        ("peers: [p], gracefulRestartTime: 4095s, longLivedStaleTime: 24h", Accepted),
        ("peers: [p], gracefulRestartTime: 4096s", Invalid("spec.gracefulRestartTime", "1s to 4095s")),
        ("peers: [p], gracefulRestartTime: 0s", Invalid("spec.gracefulRestartTime", "whole seconds")),
        ("peers: [p], gracefulRestartTime: 1500ms", Invalid("spec.gracefulRestartTime", "whole seconds")),
        ("peers: [p], gracefulRestartTime: long", Invalid("spec.gracefulRestartTime", "not a duration")),
        ("peers: [p], longLivedStaleTime: 16777216s", Invalid("spec.longLivedStaleTime", "16777215s")),
        ("peers: [p, inside], gracefulRestartTime: 10s", Idle("spec.gracefulRestartTime", "BGPPeer \"inside\"")),
        ("peers: [inside], longLivedStaleTime: 10s", Idle("spec.longLivedStaleTime", "enableGracefulRestart")),
        ("peers: [p], addPath: true", Accepted),
        ("peers: [p], adPath: true", Invalid("spec.adPath", "unknown field")),
    ] {
        check(&(around.clone() + &options("o", fields)), verdict);
    }
}

#[test]
fn options_of_advertisements_are_validated_field_by_field() {
    let around = pool("a", "10.0.0.0/24") + &object("BGPAdvertisement", "ad", "{}");
    for (fields, verdict) in [
        ("advertisements: [ad], med: 0", Accepted),
        ("advertisements: [ad], med: 4294967295", Accepted),
        ("advertisements: [ad], med: 4294967296", Invalid("spec.med", "4294967296")),
        ("advertisements: []", Invalid("spec.advertisements", "name the BGPAdvertisements")),
        ("advertisements: [later]", Missing("spec.advertisements[0]", "advertisements are: ad")),
        (
            "advertisements: [ad], extendedCommunities: ['rt:64512:1', 'soo:192.0.2.1:2', '0x030c000000000008']",
            Accepted,
        ),
        (
            "advertisements: [ad], extendedCommunities: ['rt:64512:1', '64512:1']",
            Invalid("spec.extendedCommunities[1]", "write a route target (rt:64512:100)"),
        ),
        (
            "advertisements: [ad], extendedCommunities: ['rt:1:1', 'rt:1:1']",
            Invalid("spec.extendedCommunities[1]", "duplicate"),
        ),
        ("advertisements: [ad], linkBandwidth: Transitive", Accepted),
        ("advertisements: [ad], linkBandwidth: true", Invalid("spec.linkBandwidth", "")),
    ] {
        check(&(around.clone() + &of_advertisements("o", fields)), verdict);
    }
}

#[test]
fn two_objects_that_name_one_peer_are_a_problem_that_names_both() {
    let yaml = peer("p", EXTERNAL) + &options("first", "peers: [p], role: Customer") + &options("second", "peers: [p]");
    let both = "BGPPeer \"p\" has two options objects, BGPPeerOptions lb/first and BGPPeerOptions lb/second";
    check(&yaml, Invalid("spec.peers[0]", both));
    let yaml = pool("a", "10.0.0.0/24")
        + &object("BGPAdvertisement", "ad", "{}")
        + &of_advertisements("first", "advertisements: [ad]")
        + &of_advertisements("second", "advertisements: [ad]");
    check(
        &yaml,
        Invalid("spec.advertisements[0]", "BGPAdvertisementOptions lb/first and BGPAdvertisementOptions lb/second"),
    );
}

#[test]
fn peers_have_the_options_of_the_object_that_names_them() {
    let yaml = peer("a", EXTERNAL)
        + &peer("b", &EXTERNAL.replace("192.0.2.1", "192.0.2.2"))
        + &options("o", "peers: [a], connectionMode: Passive, role: Customer, gracefulRestartTime: 1m, addPath: true");
    let config = parsed(&yaml).config;
    let expected = PeerOptions {
        connection_mode: ConnectionMode::Passive,
        role: Some(BGPRole::Customer),
        graceful_restart_time: Some(Duration::from_secs(60)),
        add_path: true,
        ..PeerOptions::default()
    };
    let options = |peer: &str| config.peers[peer].options.clone();
    assert_eq!((options("a"), options("b")), (expected, PeerOptions::default()));
}

#[test]
fn invalid_options_affect_only_the_nodes_of_their_peers() {
    let racked = format!("{EXTERNAL}, nodeSelectors: [{{matchLabels: {{rack: a}}}}]");
    let wrong = parsed(&(peer("p", &racked) + &options("o", "peers: [p], maximumPrefixes: 0")));
    let labels = |rack: &str| -> Labels { [("rack".to_owned(), rack.to_owned())].into() };
    assert!(
        wrong.unless(|problem| problem.forbids_announcement(&labels("a"))).is_err()
            && wrong.unless(|problem| problem.forbids_announcement(&labels("b"))).is_ok()
    );
}

#[test]
fn advertisements_of_one_route_that_want_different_meds_contradict_each_other() {
    let around =
        pool("a", "10.0.0.0/24") + &object("BGPAdvertisement", "x", "{}") + &object("BGPAdvertisement", "y", "{}");
    let with = |x: &str, y: &str| {
        let of = |name: &str, med: &str| match med {
            "" => String::new(),
            med => of_advertisements(name, &format!("advertisements: [{name}], med: {med}")),
        };
        around.clone() + &of("x", x) + &of("y", y)
    };
    for (x, y, verdict) in [
        ("10", "10", Accepted),
        ("10", "", Accepted),
        ("10", "20", Invalid("spec.med", "MED 10 was already set by BGPAdvertisement \"x\"")),
    ] {
        check(&with(x, y), verdict);
    }
    let config =
        parsed(&(around.clone() + &of_advertisements("o", "advertisements: [y], linkBandwidth: NonTransitive"))).config;
    let weighted: Vec<_> = config.bgp_advertisements.iter().map(|ad| ad.options.link_bandwidth).collect();
    assert_eq!(weighted, [None, Some(LinkBandwidth::NonTransitive)]);
}

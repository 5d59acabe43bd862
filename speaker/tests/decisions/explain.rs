//! Explanations of Services.

use std::sync::Arc;

use ferrolb_config::parse;
use ferrolb_speaker::plan::explain;

use crate::bgp::{TOR, resource, world};
use crate::world::web;

#[test]
fn each_peer_has_a_verdict_with_its_reason() {
    let elsewhere =
        "{myASN: 64512, peerASN: 64513, peerAddress: 198.51.100.2, nodeSelectors: [{matchLabels: {rack: x}}]}";
    let peers = [
        ("elsewhere", elsewhere),
        ("six", "{myASN: 64512, peerASN: 64513, peerAddress: '2001:db8::1'}"),
        ("tor", TOR),
        ("unasked", "{myASN: 64512, peerASN: 64513, peerAddress: 198.51.100.3}"),
    ];
    let mut world = world(&peers, &[("all", "{peers: [tor, six, elsewhere]}")]);
    let waits = "{myASN: 64512, peerASN: 64513, peerAddress: 198.51.100.4, bfdProfile: later}";
    world.cluster.resources.bgp_peers.push(resource("BGPPeer", "waits", waits));
    world.config = Arc::new(parse(&world.cluster.resources).config);
    let explanation = explain(&world.snapshot("node-a"), &web()).unwrap();
    assert_eq!(explanation.summary, "announced over BGP from node-a to 1 of 5 peers");
    let over_bgp = explanation.bgp.unwrap();
    assert_eq!((over_bgp.announce, over_bgp.advertisements), (true, vec!["all".to_owned()]));
    for (peer, code, why) in [
        ("elsewhere", "peerNotOnThisNode", "nodeSelectors select other nodes"),
        ("six", "familyNotCarried", "carries IPv6 only"),
        ("tor", "announced", "advertised"),
        ("unasked", "notAdvertisedToPeer", "no BGPAdvertisement of the Service applies to this peer"),
        ("waits", "peerIncomplete", "waiting for a BFDProfile \"later\""),
    ] {
        let verdict = over_bgp.peers.iter().find(|verdict| verdict.peer == peer).unwrap();
        assert!(verdict.code == code && verdict.reason.contains(why), "{verdict:?}");
        assert_eq!((verdict.announced, verdict.prefixes.len()), (peer == "tor", usize::from(peer == "tor")));
    }
    world.node("node-a", |node| node.drained = true);
    let tor = |world: &crate::world::World| {
        let peers = explain(&world.snapshot("node-a"), &web()).unwrap().bgp.unwrap().peers;
        peers.into_iter().find(|verdict| verdict.peer == "tor").unwrap()
    };
    assert_eq!((tor(&world).announced, tor(&world).code.as_str()), (true, "draining"));
    world.cluster.endpoints.clear();
    let explanation = explain(&world.snapshot("node-a"), &web()).unwrap();
    assert_eq!(explanation.summary, "not announced over BGP from node-a: the Service has no endpoint that can serve");
    assert_eq!((tor(&world).announced, tor(&world).code.as_str()), (false, "noEndpoints"));
}

#[test]
fn a_service_without_bgp_advertisements_has_no_explanation_of_bgp() {
    let world = crate::world::World::new();
    let explanation = explain(&world.snapshot("node-a"), &web()).unwrap();
    assert_eq!(explanation.bgp, None);
}

#[test]
fn a_node_that_withholds_a_service_still_names_its_advertisements() {
    let mut world = world(&[("tor", TOR)], &[("all", "{}"), ("other", "{nodeSelectors: [{matchLabels: {rack: x}}]}")]);
    world.cluster.endpoints.clear();
    let over_bgp = explain(&world.snapshot("node-a"), &web()).unwrap().bgp.unwrap();
    assert_eq!((over_bgp.announce, over_bgp.advertisements), (false, vec!["all".to_owned()]));
}

//! Verdicts, explanations and events follow the routes that peers receive, whichever resources cause them.

use std::collections::BTreeMap;
use std::sync::Arc;

use ferrolb_gossip::{BgpFamilies, Facts};
use ferrolb_source::{ObjectKey, Protocol};
use ferrolb_speaker::admin::FaultCode;
use ferrolb_speaker::plan::{ForeignOrigin, ForeignRoute, PeerVerdict, explain, unannounced_addresses};
use proptest::prelude::*;
use proptest::sample::{select, subsequence};
use proptest::test_runner::RngSeed;
use serde_json::{Value, json};

use crate::coverage;
use crate::faults::faults_of;
use crate::sources::{calico_tor, cluster, ip_pool};
use crate::world::{World, endpoints, name, service, start, web};

pub(crate) fn service_range(cidr: &str) -> (&'static str, &'static str, Value) {
    ("BGPConfiguration", "default", json!({ "serviceLoadBalancerIPs": [{ "cidr": cidr }] }))
}

fn of_router(world: &World) -> PeerVerdict {
    let peers = explain(&world.snapshot("node-a"), &web()).unwrap().bgp.unwrap().peers;
    peers.into_iter().find(|verdict| verdict.peer == "192.0.2.254").unwrap()
}

/// The reason in the event `announceFailed` while node-a's sessions are established.
pub(crate) fn event(world: &World) -> Option<String> {
    let plan = world.plan("node-a");
    let established =
        plan.bgp.sessions.keys().map(|peer| (peer.to_string(), BgpFamilies { ipv4: true, ipv6: true })).collect();
    unannounced_addresses(&world.snapshot("node-a"), &plan, &established).pop().map(|found| found.reason)
}

#[test]
fn an_advertisement_that_reaches_no_router_has_an_event_and_explain_names_the_remedy() {
    let mut world = cluster(&json!({ "bgpAdvertisements": [{ "name": "all" }] }), &[calico_tor(&[]), ip_pool()]);
    // These cover the address and are rejected, as on every node.
    for (prefix, origin) in
        [("0.0.0.0/0", ForeignOrigin::Kernel { metric: 0 }), ("10.0.0.0/16", ForeignOrigin::Connected)]
    {
        let route = ForeignRoute { prefix: prefix.parse().unwrap(), interface: "eth0".to_owned(), origin };
        world.host.foreign_routes.push(route);
    }
    assert!(event(&world).is_some_and(|event| event.contains("BGPPeer of metallb.io")), "{:?}", event(&world));

    let verdict = of_router(&world);
    assert_eq!((verdict.announced, verdict.code.as_str()), (false, "notAdvertisedToPeer"));
    assert!(verdict.reason.contains("metallb.io") && verdict.reason.contains("serviceLoadBalancerIPs"), "{verdict:?}");
}

#[test]
fn a_service_range_gives_a_verdict_that_names_the_route_and_no_event() {
    let world = cluster(&json!({}), &[calico_tor(&[]), service_range("10.0.0.0/22")]);
    let plan = world.plan("node-a");
    let [verdict] = plan.verdicts.as_slice() else { panic!("{:?}", plan.verdicts) };
    assert_eq!((verdict.protocol, verdict.announce), (Protocol::Bgp, true));
    assert!(verdict.reason.to_string().contains("10.0.0.0/22"), "{verdict:?}");
    assert_eq!(event(&world), None);
    assert!(plan.bgp.services.is_empty(), "no status object");

    let verdict = of_router(&world);
    assert_eq!((verdict.announced, verdict.prefixes), (true, vec!["10.0.0.0/22".parse().unwrap()]));
    let summary = explain(&world.snapshot("node-a"), &web()).unwrap().summary;
    assert!(summary.starts_with("announced over BGP from node-a"), "{summary}");
}

#[test]
fn a_service_range_that_reaches_no_router_has_an_event() {
    let only_nodes = cluster(&json!({}), &[service_range("10.0.0.0/22")]);
    assert!(event(&only_nodes).is_some_and(|event| event.contains("10.0.0.0/22")), "{:?}", event(&only_nodes));

    let nothing = ("BGPFilter", "nothing", json!({ "exportV4": [{ "action": "Reject" }] }));
    let filtered = cluster(&json!({}), &[calico_tor(&["nothing"]), nothing, service_range("10.0.0.0/22")]);
    assert!(event(&filtered).is_some());
    let verdict = of_router(&filtered);
    assert!(!verdict.announced && verdict.reason.contains("BGPFilter \"nothing\""), "{verdict:?}");
}

#[test]
fn a_route_that_only_another_node_advertises_has_no_event() {
    let of_node_b = ("BGPPeer", "tor", json!({ "node": "node-b", "peerIP": "192.0.2.254", "asNumber": 64600 }));
    assert_eq!(event(&cluster(&json!({}), &[of_node_b, service_range("10.0.0.0/22")])), None);

    // The endpoint is on node-c.
    let mut local = cluster(&json!({}), &[calico_tor(&[]), service_range("10.0.0.1/32")]);
    local.edit("externalTrafficPolicy: Local");
    assert_eq!(event(&local), None);
    assert!(!local.plan("node-a").verdicts[0].announce && local.plan("node-c").verdicts[0].announce);
}

#[test]
fn an_address_of_a_service_range_is_unannounced_while_no_node_has_a_session_with_a_router() {
    let mut world = cluster(&json!({}), &[calico_tor(&[]), service_range("10.0.0.0/22")]);
    for node in ["node-b", "node-c"] {
        world.view.facts.insert(name(node), Arc::default());
    }
    let up = BTreeMap::from([("192.0.2.254".to_owned(), BgpFamilies { ipv4: true, ipv6: false })]);
    let plan = world.plan("node-a");
    assert_eq!(unannounced_addresses(&world.snapshot("node-a"), &plan, &up), []);

    let found = unannounced_addresses(&world.snapshot("node-a"), &plan, &BTreeMap::new());
    assert!(found.len() == 1 && found[0].reason.contains("no established BGP session"), "{found:?}");

    world.view.facts.insert(name("node-b"), Arc::new(Facts { established: up, ..Facts::default() }));
    assert_eq!(unannounced_addresses(&world.snapshot("node-a"), &plan, &BTreeMap::new()), []);
}

/// Names that sort before, between and after the addresses by which the other sources name their neighbours, or are such an address.
const NAMES: [&str; 5] = ["0", "192.0.2.2", "192.0.2.254", "a", "z"];

/// BGPPeers of MetalLB for different neighbours, some of which other sources name, too.
fn peers() -> impl Strategy<Value = Vec<Value>> {
    let neighbors = vec![
        json!({ "peerAddress": "192.0.2.254", "peerASN": 64600 }),
        json!({ "peerAddress": "192.0.2.254", "peerASN": 64600, "vrf": "red" }),
        json!({ "peerAddress": "192.0.2.253", "peerASN": 64512, "dualStackAddressFamily": true }),
        json!({ "peerAddress": "192.0.2.2", "peerASN": 64512 }),
        json!({ "peerAddress": "2001:db8::9", "peerASN": 64600 }),
    ];
    let conditions = prop::collection::vec(0..6_u8, NAMES.len());
    (subsequence(neighbors, 0..=5), Just(NAMES).prop_shuffle(), conditions).prop_map(
        |(mut peers, names, conditions)| {
            for ((peer, name), condition) in peers.iter_mut().zip(names).zip(conditions) {
                peer["name"] = json!(name);
                peer["myASN"] = json!(64512);
                match condition {
                    0 => peer["bfdProfile"] = json!("missing"),
                    1 => peer["nodeSelectors"] = json!([{ "matchLabels": { "name": "node-b" } }]),
                    _ => {}
                }
            }
            peers
        },
    )
}

/// Calico's resources; none in one case of three.
fn calico() -> impl Strategy<Value = Vec<(&'static str, &'static str, Value)>> {
    let ranges = subsequence(vec!["10.0.0.0/29", "10.0.0.9/32", "fd00::/124"], 0..=3);
    let filters = select(vec![&[][..], &["low"]]);
    let drawn = (ranges, any::<bool>(), any::<bool>(), prop::option::weighted(0.8, filters));
    prop::option::weighted(0.67, drawn).prop_map(|drawn| {
        let Some((ranges, mesh, aggregated, filters)) = drawn else { return Vec::new() };
        let configuration = json!({
            "nodeToNodeMeshEnabled": mesh,
            "serviceLoadBalancerIPs": ranges.iter().map(|cidr| json!({ "cidr": cidr })).collect::<Vec<_>>(),
            "serviceLoadBalancerAggregation": if aggregated { "Enabled" } else { "Disabled" },
        });
        let low = json!({ "exportV4": [{ "action": "Reject", "matchOperator": "In", "cidr": "10.0.0.0/30" }] });
        let mut resources = vec![ip_pool(), ("BGPConfiguration", "default", configuration), ("BGPFilter", "low", low)];
        resources.extend(filters.map(calico_tor));
        resources
    })
}

prop_compose! {
    fn worlds()(
        peers in peers(),
        advertisements in prop::collection::vec((subsequence(NAMES.to_vec(), 0..=2), select(vec![32, 30])), 0..3),
        mesh in any::<bool>(),
        calico in calico(),
        services in prop::collection::vec((1..12_u8, any::<bool>(), any::<bool>(), 0..3_usize), 1..5),
    ) -> World {
        let mut written = Vec::new();
        for (number, (peers, length)) in advertisements.into_iter().enumerate() {
            written.push(json!({ "name": format!("ad-{number}"), "peers": peers, "aggregationLength": length }));
        }
        let values = json!({ "bgpPeers": peers, "bgpAdvertisements": written, "routeDistribution": { "enabled": mesh } });
        let mut world = cluster(&values, &calico);

        world.cluster.services.clear();
        for (number, (host, is_ipv6, is_local, place)) in services.into_iter().enumerate() {
            let key = ObjectKey::new("default", format!("s{number}"));
            let address = if is_ipv6 { format!("'fd00::{host}'") } else { format!("10.0.0.{host}") };
            let spec = if is_local { "externalTrafficPolicy: Local" } else { "" };
            world.cluster.services.insert(key.clone(), Arc::new(service(spec, &address)));
            if let Some(node) = ["node-a", "node-b"].get(place) {
                let text = format!("[{{addresses: [10.244.0.1], nodeName: {node}}}]");
                world.cluster.endpoints.insert(key, Arc::new(endpoints(&text)));
            }
        }
        world
    }
}

fn cases() -> ProptestConfig {
    let cases = std::env::var("CASES").map_or(256, |cases| cases.parse().unwrap());
    ProptestConfig { cases, rng_seed: RngSeed::Fixed(1), failure_persistence: None, ..ProptestConfig::default() }
}

proptest! {
    #![proptest_config(cases())]

    #[test]
    fn a_verdict_names_a_peer_exactly_if_its_routes_cover_the_address(world in worlds()) {
        for node in ["node-a", "node-b"] {
            prop_assert_eq!(coverage::check(&world.snapshot(node), &world.plan(node)), Ok(()), "on {}", node);
        }
    }
}

#[test]
fn an_address_that_bird_or_a_named_program_announces_is_a_remark() {
    let codes = |world: &World| {
        let faults = faults_of(&world.machine("node-a", start()).0);
        faults.iter().filter(|fault| fault.address.is_some()).map(|fault| fault.code).collect::<Vec<_>>()
    };
    let mut world = cluster(&json!({}), &[calico_tor(&[]), service_range("10.0.0.0/22")]);
    world.options.labelled_nodes_only = true;
    assert_eq!(codes(&world), [FaultCode::AnnouncedElsewhere]);
    assert!(world.plan("node-a").verdicts[0].reason.to_string().contains("left to Calico's BIRD"));

    let mut world = cluster(&json!({}), &[]);
    assert_eq!(codes(&world), [FaultCode::NotAnnounced]);
    let pool =
        json!({ "name": "default", "addresses": ["10.0.0.0/22"], "labels": { "ferrolb.io/announced-by": "calico" } });
    world.cluster.resources =
        ferrolb_config::legacy::from_values(&json!({ "ipAddressPools": [pool] }), "values.yaml").unwrap().into();
    assert_eq!(codes(&world), [FaultCode::AnnouncedElsewhere]);
}

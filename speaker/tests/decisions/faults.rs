//! Tests of the faults that a speaker reports, and of the Service that a user means.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use ferrolb_api::EventReason;
use ferrolb_config::{ConfigMapData, ObjectRef, Resources};
use ferrolb_fib::links::{Change, Link, Links};
use ferrolb_gossip::{BgpFamilies, Facts};
use ferrolb_source::{Event, ObjectKey, PortNames};
use ferrolb_speaker::admin::{BfdSession, Bgp, BgpFamily, BgpPeer, BgpSession, Fault, FaultCode};
use ferrolb_speaker::faults::{self, DriverState, FaultList, Sysctls};
use ferrolb_speaker::node::{Input, Node, Observation, Time};
use ferrolb_speaker::plan::{HostState, explain, find_service, unannounced_addresses};
use proptest::prelude::*;
use serde_json::json;

use crate::bgp::{self, TOR};
use crate::sources::{calico_tor, cluster, tor};
use crate::world::{VIP, World, endpoints, name, service, start, web};

const IPV4: BgpFamilies = BgpFamilies { ipv4: true, ipv6: false };

/// `address: reason` of each address that node-a considers unannounced while it has these sessions.
fn unannounced(world: &World, established: &[(&str, BgpFamilies)]) -> Vec<String> {
    let established = established.iter().map(|(peer, families)| ((*peer).to_owned(), *families)).collect();
    let found = unannounced_addresses(&world.snapshot("node-a"), &world.plan("node-a"), &established);
    found.iter().map(|each| format!("{}: {}", each.address, each.reason)).collect()
}

/// Sets the sessions that the other nodes gossip.
fn gossip_sessions(world: &mut World, of_node_c: &[(&str, BgpFamilies)]) {
    let established: BTreeMap<_, _> =
        of_node_c.iter().map(|(peer, families)| ((*peer).to_owned(), *families)).collect();
    world.view.facts.insert(name("node-b"), Arc::default());
    world.view.facts.insert(name("node-c"), Arc::new(Facts { established, ..Facts::default() }));
}

pub(crate) fn faults_of(node: &Node) -> Vec<Fault> {
    faults::of_node(Time::default(), node, &DriverState::default())
}

/// The events that a node sends if nothing changes for 10 s.
pub(crate) fn events(node: &Node) -> Vec<Event> {
    let mut list = FaultList::default();
    [0, 10].map(|seconds| list.update(at(seconds), faults_of(node), node.snapshot())).concat()
}

/// The reason in a node's event `announceFailed`.
pub(crate) fn announce_failed(world: &World, me: &str) -> Option<String> {
    let (mut node, _) = world.machine(me, start());
    node.handle(start(), Input::Host(world.host.clone()));
    let event = events(&node).into_iter().find(|event| event.reason == EventReason::AnnounceFailed)?;
    Some(event.message.split_once(": ").unwrap().1.to_owned())
}

fn at(seconds: u64) -> Time {
    Time::default() + Duration::from_secs(seconds)
}

/// The codes of node-a's faults while its interfaces have these addresses.
fn codes(world: &World, addresses: &[(&str, &str)]) -> Vec<FaultCode> {
    codes_with(world, addresses, &[])
}

/// The same on a host with these settings, by the ends of their paths.
fn codes_with(world: &World, addresses: &[(&str, &str)], settings: &[(&str, u8)]) -> Vec<FaultCode> {
    let mut links = Links::default();
    for (index, (interface, address)) in (2..).zip(addresses) {
        links.apply(Change::Link(Link::ethernet(index, interface)));
        links.apply(Change::Address { index, address: address.parse().unwrap() });
    }
    let now = start();
    let (mut node, _) = world.machine("node-a", now);
    node.observe(now, Observation::Links(Arc::new(links)));

    let read = |path: &str| settings.iter().find(|(end, _)| path.ends_with(end)).map(|(_, value)| value.to_string());
    let drivers =
        DriverState { sysctls: Sysctls::read(addresses.iter().map(|(name, _)| *name), read), ..DriverState::default() };
    node.observe(now, Observation::KernelSettings(faults::kernel_settings(&node, &drivers)));
    faults::of_node(at(0), &node, &drivers).iter().map(|fault| fault.code).collect()
}

#[test]
fn a_claim_that_outlives_its_announcement_does_not_look_announced() {
    let mut world = World::new();
    world.claim("node-b", 1);
    assert!(unannounced(&world, &[]).is_empty());

    world.l2("{nodeSelectors: [{matchLabels: {rack: none}}]}");
    let reasons = unannounced(&world, &[]).concat();
    assert!(reasons.starts_with("10.0.0.1: node-a: no L2Advertisement of the Service selects"), "{reasons}");
    let summary = explain(&world.snapshot("node-a"), &web()).unwrap().summary;
    assert!(summary.starts_with("not announced"), "{summary}");

    world.l2("{}");
    world.edit("externalTrafficPolicy: Local");
    world.view.members.remove("node-c");
    let reasons = unannounced(&world, &[]).concat();
    assert!(reasons.ends_with("node-c: the node is not a live gossip member"), "{reasons}");

    world.cluster.endpoints.remove(&web());
    assert_eq!(unannounced(&world, &[]), ["10.0.0.1: the Service has no endpoint that can serve"]);
}

#[test]
fn over_bgp_an_address_is_announced_while_any_node_has_a_session_for_its_family() {
    let mut world = bgp::world(&[("tor", TOR)], &[("all", "{}")]);
    gossip_sessions(&mut world, &[]);
    assert_eq!(unannounced(&world, &[]), ["10.0.0.1: no established BGP session carries IPv4 for it"]);
    assert!(unannounced(&world, &[("tor", IPV4)]).is_empty());

    // The only endpoint is on node-c.
    world.edit("externalTrafficPolicy: Local");
    assert_eq!(unannounced(&world, &[("tor", IPV4)]).len(), 1);
    gossip_sessions(&mut world, &[("tor", IPV4)]);
    assert!(unannounced(&world, &[]).is_empty());

    world.cluster.services.insert(web(), Arc::new(service("", &format!("{VIP}}}, {{ip: 'fd00::1'"))));
    let reasons = unannounced(&world, &[("tor", IPV4)]);
    assert!(reasons.len() == 1 && reasons[0].starts_with("fd00::1: no BGP session carries the IPv6"), "{reasons:?}");
}

#[test]
fn a_pool_counts_as_outside_unless_an_interface_that_announces_it_has_its_subnet() {
    let mut world = World::new();
    world.claim("node-a", 1);
    let two = [("eth0", "192.0.2.1/24"), ("eth1", "10.0.9.9/16")];
    assert_eq!(codes(&world, &two), []);
    assert_eq!(codes(&world, &two[..1]), [FaultCode::PoolOutsideSubnet]);
    assert_eq!(codes(&world, &[("eth0", "10.0.0.9/25")]), [FaultCode::PoolOutsideSubnet], "half of the pool");
    world.l2("{interfaces: [eth0]}");
    assert_eq!(codes(&world, &two), [FaultCode::PoolOutsideSubnet]);
}

#[test]
fn an_address_on_an_interface_is_a_fault_on_every_node_but_its_owner() {
    let mut world = World::new();
    let on = |interface| [("eth0", "10.0.9.9/16"), (interface, "10.0.0.1/32")];
    world.claim("node-b", 1);
    assert_eq!(codes(&world, &on("eth1")), [FaultCode::AddressOnInterface]);
    assert_eq!(codes(&world, &on("kube-ipvs0")), []);
    world.claim("node-a", 2);
    assert_eq!(codes(&world, &on("eth1")), []);
}

#[test]
fn a_speaker_that_is_not_ready_reports_nothing_about_other_nodes() {
    let mut world = World::new();
    world.view.members.remove("node-c");
    world.claim("node-b", 1);
    assert_eq!(codes(&world, &[]), [FaultCode::NoSpeaker]);
    world.view.ready = false;
    assert_eq!(codes(&world, &[]), [FaultCode::Waiting]);
}

#[test]
fn sessions_with_routers_with_nodes_and_of_bfd_are_different_faults() {
    let up = BgpPeer { session: Some(BgpSession::default()), ..BgpPeer::default() };
    let bfd = |state: &str| Some(BfdSession { state: state.to_owned(), ..BfdSession::default() });
    let peers = vec![
        BgpPeer { bfd: bfd("Up"), ..up.clone() },
        BgpPeer { bfd: bfd("Down"), ..BgpPeer::default() },
        BgpPeer { node: Some("node-b".to_owned()), ..BgpPeer::default() },
        BgpPeer { bfd: bfd("Init"), ..up },
    ];
    let found = faults::of_sessions(&Bgp { peers, ..Bgp::default() });
    let codes: Vec<FaultCode> = found.iter().map(|fault| fault.code).collect();
    assert_eq!(codes, [FaultCode::SessionDown, FaultCode::SessionDown, FaultCode::BfdDown]);
    assert_eq!(found[1].object, "Node node-b");
}

#[test]
fn the_fault_of_a_session_has_its_source_addresses_apart_from_its_cause() {
    let sources = vec![[192, 0, 2, 1].into(), [192, 0, 2, 2].into()];
    let error = ferrolb_speaker::node::SessionError { cause: "refused".to_owned(), sources: sources.clone() };
    let peer = BgpPeer {
        remote: "tor".to_owned(),
        last_error: Some(error.to_string()),
        error: Some(error),
        ..BgpPeer::default()
    };
    let fault = faults::of_sessions(&Bgp { peers: vec![peer], ..Bgp::default() }).remove(0);
    assert_eq!(fault.message, "the session with tor is down: refused; the node connects from 192.0.2.1 or 192.0.2.2");
    assert_eq!((fault.summary.as_deref(), fault.sources), (Some("the session with tor is down: refused"), sources));
}

#[test]
fn a_router_without_bfd_is_a_remark_if_it_gets_services_from_any_source() {
    let remark = |world: &World, bfd, hold_time, stale_time| {
        let session = Some(BgpSession { hold_time, stale_time, ..BgpSession::default() });
        let families = vec![BgpFamily { sent: 1, ..BgpFamily::default() }];
        let peers = vec![BgpPeer { session, families, bfd, ..BgpPeer::default() }];
        let drivers = DriverState { bgp: Bgp { peers, ..Bgp::default() }, ..DriverState::default() };
        let found = faults::of_node(at(0), &world.machine("node-a", start()).0, &drivers);
        found.into_iter().find(|fault| fault.code == FaultCode::WithoutBfd).map(|fault| fault.message)
    };

    let ranges = ("BGPConfiguration", "default", json!({ "serviceLoadBalancerIPs": [{ "cidr": "10.0.0.0/22" }] }));
    let advertisement = json!({ "bgpPeers": [tor()], "bgpAdvertisements": [{ "name": "all" }] });
    for world in [cluster(&advertisement, &[]), cluster(&json!({}), &[calico_tor(&[]), ranges])] {
        assert!(remark(&world, None, 90, 0).unwrap().ends_with("for up to 90 s; set a bfdProfile, or holdTime: 9s"));
        for (stale_time, time) in [(0, "for up to 9 s"), (120, "for up to 129 s")] {
            let message = remark(&world, None, 9, stale_time).unwrap();
            assert!(message.contains(time) && !message.contains("holdTime"), "{message}");
        }
        assert_eq!(remark(&world, Some(BfdSession::default()), 90, 0), None);
    }
    assert_eq!(remark(&cluster(&json!({}), &[calico_tor(&[])]), None, 90, 0), None, "it gets only pod networks");
}

#[test]
fn a_service_is_found_by_its_address_or_by_a_name_that_one_namespace_has() {
    let mut world = World::new();
    for text in ["default/web", "web", "svc/web", VIP, "10.0.0.1/32"] {
        assert_eq!(find_service(&world.snapshot("node-a"), text), Ok(web()), "{text}");
    }

    world.cluster.services.insert(ObjectKey::new("shop", "web"), Arc::new(service("", VIP)));
    let snapshot = world.snapshot("node-a");
    assert_eq!(explain(&snapshot, &web()).unwrap().shared_with, ["shop/web"]);
    for (text, error) in [
        ("web", "2 namespaces have a Service \"web\"; choose one, such as default/web, shop/web"),
        ("10.0.0.2", "no Service has the address 10.0.0.2: it is unassigned in pool \"default\""),
        ("wbe", "no namespace has a Service \"wbe\" of type LoadBalancer"),
    ] {
        assert_eq!(find_service(&snapshot, text).unwrap_err(), error);
    }
}

#[test]
fn a_plain_host_needs_no_forwarding_and_has_a_fault_only_while_its_kernel_answers_arp() {
    let mut world = World::new();
    world.claim("node-b", 1);
    let host = [("eth0", "10.0.9.9/16"), ("dummy0", "10.0.0.1/32")];
    for setting in [("all/arp_ignore", 1), ("eth0/arp_ignore", 2)] {
        assert_eq!(codes_with(&world, &host, &[setting, ("forwarding", 0)]), [], "{setting:?}");
    }
    assert_eq!(codes_with(&world, &host, &[("dummy0/arp_ignore", 1)]), [FaultCode::AddressOnInterface]);
    assert_eq!(codes_with(&world, &[("eth0", "10.0.0.1/16")], &[("arp_ignore", 1)]), [FaultCode::AddressOnInterface]);
    assert_eq!(codes_with(&world, &host[..1], &[("forwarding", 0)]), [FaultCode::KernelSetting]);
}

#[test]
fn with_bgp_alone_forwarding_counts_and_the_settings_of_arp_do_not() {
    let world = bgp::world(&[("tor", TOR)], &[("all", "{}")]);
    let has_fault =
        |setting| codes_with(&world, &[("eth0", "192.0.2.1/24")], &[setting]).contains(&FaultCode::KernelSetting);
    assert_eq!(
        [("forwarding", 0), ("ipv6/conf/all/forwarding", 0), ("proxy_arp", 1)].map(has_fault),
        [true, false, false]
    );
}

#[test]
fn a_windows_node_and_a_service_without_endpoints_are_remarks() {
    let mut world = World::new();
    world.view.members.remove("node-c");
    world.node("node-c", |node| node.labels = [("kubernetes.io/os".to_owned(), "windows".to_owned())].into());
    world.cluster.endpoints.remove(&web());
    let codes = codes(&world, &[]);
    assert_eq!(codes, [FaultCode::WithoutSpeaker, FaultCode::NoEndpoints]);
    assert!(!codes.into_iter().any(FaultCode::is_fault));
}

#[test]
fn of_many_faults_every_service_gets_its_event_and_the_own_node_ten() {
    let snapshot = World::new().snapshot("node-a");
    let service = |number| Fault::new(FaultCode::NotAnnounced, "Service", format!("a/{number}"), "");
    let node = |number| Fault::new(FaultCode::PodsUnreachable, "Node", number, "");
    let all: Vec<Fault> = (0..250).map(service).chain((0..250).map(node)).collect();
    let mut list = FaultList::default();
    assert_eq!(
        [0, 2, 3, 4, 5, 6, 1803].map(|now| list.update(at(now), all.clone(), &snapshot).len()),
        [0, 0, 100, 100, 60, 0, 100]
    );
}

#[test]
fn an_unannounced_address_gets_its_event_later_while_a_speaker_may_be_restarting() {
    let fault = Fault::new(FaultCode::NotAnnounced, "Service", "a/b", "");
    let events = |world: &World| {
        let mut list = FaultList::default();
        [0, 3, 9, 10].map(|now| list.update(at(now), vec![fault.clone()], &world.snapshot("node-a")).len())
    };
    let mut world = World::new();
    assert_eq!(events(&world), [0, 1, 0, 0]);

    world.view.members.remove("node-c");
    assert_eq!(events(&world), [0, 0, 0, 1]);
}

#[test]
fn another_fault_of_the_same_object_has_its_own_delay() {
    let snapshot = World::new().snapshot("node-a");
    let fault = |message| Fault::new(FaultCode::OutsideSubnet, "Service", "a/b", message);
    let mut list = FaultList::default();
    list.update(at(0), vec![fault("old")], &snapshot);

    let events = [2, 3, 4, 5].map(|now| list.update(at(now), vec![fault("new"), fault("old")], &snapshot));
    let messages = events.map(|events| events.into_iter().map(|event| event.message).collect::<String>());
    assert_eq!(messages, ["", "old", "", "new"]);
}

proptest! {
    #[test]
    fn fuzz_a_changing_message_neither_postpones_an_event_nor_causes_one_within_the_delay(
        messages in prop::collection::vec("[a-d]", 4..200),
    ) {
        let snapshot = World::new().snapshot("node-a");
        let mut list = FaultList::default();
        let mut sent = Vec::new();
        for (now, message) in (0..).zip(&messages) {
            let fault = Fault::new(FaultCode::OutsideSubnet, "Service", "a/b", message);
            for event in list.update(at(now), vec![fault], &snapshot) {
                prop_assert_eq!(&event.message, message);
                sent.push(now);
            }
        }
        prop_assert_eq!(sent.first(), Some(&3));
        prop_assert!(sent.windows(2).all(|pair| pair[0] + 3 <= pair[1]), "{:?}", sent);
    }

    #[test]
    fn fuzz_a_fault_that_lasts_has_an_event_and_one_that_comes_and_goes_has_one_a_minute(
        phases in prop::collection::vec((any::<bool>(), 1..70_u64), 1..12),
    ) {
        let snapshot = World::new().snapshot("node-a");
        let fault = Fault::new(FaultCode::OutsideSubnet, "Service", "a/b", "");
        let mut list = FaultList::default();
        let mut since = None;
        let mut sent = None;
        let seconds = phases.iter().flat_map(|(is_present, seconds)| (0..*seconds).map(|_| *is_present));
        for (now, is_present) in (0..).zip(seconds) {
            since = is_present.then(|| since.unwrap_or(now));
            let events = list.update(at(now), Vec::from_iter(since.map(|_| fault.clone())), &snapshot);
            let is_due = since.is_some_and(|since| since + 3 <= now) && sent < since && sent.is_none_or(|sent| sent + 60 <= now);
            prop_assert_eq!((events.len(), list.iter().count()), (is_due.into(), is_present.into()), "at {}", now);
            sent = if is_due { Some(now) } else { sent };
        }
    }
}

#[test]
fn a_service_is_pending_only_when_the_controller_has_had_its_time() {
    let snapshot = World::new().snapshot("node-a");
    let mut list = FaultList::default();
    for (second, count) in [(0, 0), (2, 0), (3, 1)] {
        let pending = Fault::new(FaultCode::Pending, "Service", "default/web", "no address is assigned");
        list.update(Time::default() + Duration::from_secs(second), vec![pending], &snapshot);
        assert_eq!(list.iter().count(), count, "after {second} s");
    }
}

#[test]
fn a_request_that_is_not_served_is_shown() {
    let other = Some("example.com/lb");
    for (class, has_address, annotation, value, expected) in [
        (other, false, "loadBalancerIPs", VIP, Some(FaultCode::OtherClass)),
        (other, false, "loadBalancerIPs", "192.0.2.1", None),
        (other, false, "address-pool", "theirs", None),
        (other, true, "loadBalancerIPs", "", Some(FaultCode::OtherClass)),
        (None, true, "loadBalancerIPs", VIP, None),
        (None, true, "loadBalancerIPs", "nonsense", Some(FaultCode::RequestNotServed)),
        (None, true, "loadBalancerIPs", "fd00::1", Some(FaultCode::Pending)),
        (None, true, "address-pool", "renamed", Some(FaultCode::RequestNotServed)),
    ] {
        let mut requesting = ferrolb_source::Service { class: class.map(Into::into), ..service("", VIP) };
        requesting.cluster_families = ferrolb_source::Families::both(ferrolb_source::Family::V4);
        requesting.ingress.retain(|_| has_address);
        requesting.annotations.insert(format!("metallb.io/{annotation}"), value);
        let mut world = World::new();
        world.cluster.services.insert(web(), Arc::new(requesting));

        let mut codes = faults_of(&world.machine("node-a", start()).0).into_iter().map(|fault| fault.code);
        assert_eq!(
            codes.find(|code| matches!(code, FaultCode::OtherClass | FaultCode::Pending | FaultCode::RequestNotServed)),
            expected,
            "{value}"
        );
    }
}

#[test]
fn a_legacy_config_map_is_named_while_it_is_in_force_beside_resources() {
    let named = |name: &str, range: &str, has_resources: bool| {
        let mut world = World::new();
        world.values(&json!({ "ipAddressPools": [{ "name": "new", "addresses": ["10.0.0.0/24"] }], "l2Advertisements": [{ "name": "all" }] }));
        let text = format!("address-pools: [{{name: old, protocol: layer2, addresses: [{range}]}}]");
        let data = ConfigMapData { config: Some(&text), ..ConfigMapData::default() };
        let mut resources = data.read(&ObjectRef::new("ConfigMap", "lb", name)).unwrap();
        if has_resources {
            resources.extend(Resources::clone(&world.cluster.resources));
        }
        world.cluster.resources = resources.into();
        let faults = faults_of(&world.machine("node-a", start()).0);
        faults.into_iter().find(|fault| fault.code == FaultCode::LegacyConfiguration).map(|fault| fault.object)
    };
    assert_eq!(named("config", "10.7.0.0/24", true).unwrap(), "ConfigMap lb/config");
    assert_eq!(named("config-backup", "10.7.0.0/24", true).unwrap(), "ConfigMap lb/config-backup");
    assert_eq!(named("config-backup", "10.0.0.0/24", true), None, "the resources have replaced it");
    assert_eq!(named("config", "10.7.0.0/24", false), None, "it is the only configuration");
}

#[test]
fn a_service_whose_pods_serve_none_of_its_ports_does_not_look_healthy() {
    let is_reported = |slice_ports: &str, is_ready: bool, observes_proxy: bool, is_for_kube_proxy: bool| {
        let mut world = World::new();
        world.edit("ports: [{name: http, port: 80}, {name: spare, port: 9100}]");
        if !is_for_kube_proxy {
            Arc::make_mut(world.cluster.services.get_mut(&web()).unwrap()).port_names = PortNames::default();
        }
        let slice = format!("[{{addresses: [10.244.0.1], conditions: {{ready: {is_ready}}}}}], ports: {slice_ports}");
        world.cluster.endpoints.insert(web(), Arc::new(endpoints(&slice)));

        let now = start();
        let (mut node, _) = world.machine("node-a", now);
        node.handle(now, Input::Host(HostState { observes_proxy, ..HostState::default() }));
        faults_of(&node).iter().any(|fault| fault.code == FaultCode::NoTargetPort)
    };
    assert!(is_reported("[]", true, true, true));
    assert!(!is_reported("[{name: http, port: 8080}]", true, true, true));
    assert!(!is_reported("[]", false, true, true));
    assert!(!is_reported("[]", true, false, true), "a plain host needs no ports in its slices");
    assert!(!is_reported("[]", true, true, false), "another proxy serves the Service");
}

#[test]
fn a_service_without_pods_does_not_call_a_shared_address_unannounced() {
    let mut world = World::new();
    world.claim("node-b", 1);
    world.serve("idle", VIP);
    world.cluster.endpoints.remove(&ObjectKey::new("default", "idle"));
    let messages = |world: &World| {
        let faults = faults_of(&world.machine("node-a", start()).0);
        faults
            .into_iter()
            .filter(|fault| fault.code == FaultCode::NoEndpoints)
            .map(|fault| fault.message)
            .collect::<Vec<_>>()
    };
    let reason = "the Service has no endpoint that can serve";
    assert_eq!(messages(&world), [format!("10.0.0.1 is announced only for another Service: {reason}")]);

    world.cluster.endpoints.remove(&web());
    assert_eq!(messages(&world), vec![format!("no node announces 10.0.0.1: {reason}"); 2]);
}

#[test]
fn a_missing_crd_comes_before_the_writes_that_fail_for_it() {
    assert!(FaultCode::Configuration < FaultCode::WriteFailed);
}

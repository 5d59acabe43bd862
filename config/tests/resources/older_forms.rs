//! Configuration of MetalLB before `IPAddressPool`, and what is nearly configuration.

use crate::support::{object, pool, problem_texts, resources};
use ferrolb_config::{
    Class, ConfigMapData, Kind, ObjectRef, ParseResult, Problem, Resources, Scope, UnknownFields, not_understood,
    parse, read,
};

fn address_pool(version: &str, name: &str, spec: &str) -> String {
    format!("---\napiVersion: metallb.io/{version}\nkind: AddressPool\nmetadata: {{name: {name}}}\nspec: {spec}\n")
}

fn both(older: &str, newer: &str) -> ParseResult {
    parse(&resources(&(older.to_owned() + newer)))
}

#[test]
fn an_address_pool_is_a_pool_and_the_advertisements_that_its_protocol_asks_for() {
    let l2 = "{ipAddressPools: [a]}";
    let host_routes = "{ipAddressPools: [a]}";
    let routes = "{ipAddressPools: [a], aggregationLength: 24, localPref: 7, communities: ['64512:1']}";
    for (version, spec, pool, advertisements) in [
        (
            "v1beta1",
            "{protocol: layer2, addresses: [10.0.0.0/24]}",
            "{addresses: [10.0.0.0/24]}",
            vec![("L2Advertisement", "l2advertisement1", l2)],
        ),
        (
            "v1alpha1",
            "{protocol: bgp, addresses: [10.0.0.0/24], autoAssign: false}",
            "{addresses: [10.0.0.0/24], autoAssign: false}",
            vec![("BGPAdvertisement", "bgpadvertisement1", host_routes)],
        ),
        (
            "v1beta1",
            "{protocol: bgp, addresses: [10.0.0.0/24], avoidBuggyIPs: true, bgpAdvertisements: [{}, {aggregationLength: 24, \
             localPref: 7, communities: ['64512:1']}]}",
            "{addresses: [10.0.0.0/24], avoidBuggyIPs: true}",
            vec![
                ("BGPAdvertisement", "bgpadvertisement1", host_routes),
                ("BGPAdvertisement", "bgpadvertisement2", routes),
            ],
        ),
    ] {
        let older = parse(&resources(&address_pool(version, "a", spec)));
        let advertisements = advertisements.iter().map(|(kind, name, spec)| object(kind, name, spec));
        let newer = object("IPAddressPool", "a", pool) + &advertisements.collect::<String>();
        assert_eq!(problem_texts(&older.problems), Vec::<String>::new(), "{spec}");
        assert_eq!(older.config, parse(&resources(&newer)).config, "{spec}");
    }
}

#[test]
fn what_is_wrong_with_an_address_pool_is_named_by_its_own_fields() {
    for (spec, field, scope) in [
        ("{addresses: [10.0.0.0/24]}", "spec.protocol", Scope::Allocation),
        ("{protocol: ospf, addresses: [10.0.0.0/24]}", "spec.protocol", Scope::Allocation),
        ("{protocol: layer2, addresses: [10.0.0.0/33]}", "spec.addresses[0]", Scope::Allocation),
        (
            "{protocol: layer2, addresses: [10.0.0.0/24], bgpAdvertisements: [{}]}",
            "spec.bgpAdvertisements",
            Scope::Announcement,
        ),
        (
            "{protocol: bgp, addresses: [10.0.0.0/24], bgpAdvertisements: [{}, {communities: ['1:2:3']}]}",
            "spec.bgpAdvertisements[1].communities[0]",
            Scope::Announcement,
        ),
    ] {
        let parsed = crate::support::parsed(&address_pool("v1beta1", "a", spec));
        let found = parsed.problems.iter().find(|problem| problem.field == field);
        let found = found.unwrap_or_else(|| panic!("{spec}: {:?}", problem_texts(&parsed.problems)));
        assert_eq!((&found.object, found.scope), (&ObjectRef::new("AddressPool", "lb", "a"), scope));
        assert_eq!(parsed.unless(Problem::forbids_allocation).is_ok(), scope == Scope::Announcement, "{spec}");
    }
}

#[test]
fn an_address_pool_applies_until_newer_resources_replace_it_completely() {
    let older = address_pool("v1beta1", "old", "{protocol: layer2, addresses: [10.0.0.0/24]}");
    let advertised = object("L2Advertisement", "lan", "{}");
    let halves = pool("a", "10.0.0.0/25") + &pool("b", "10.0.0.128-10.0.0.255");

    let beside = both(&older, &(pool("a", "10.1.0.0/24") + &advertised));
    assert_eq!(
        (problem_texts(&beside.problems), beside.config.pools.len()),
        (Vec::new(), 2),
        "it has addresses of its own"
    );

    let replaced = both(&older, &(halves.clone() + &advertised));
    assert!(replaced.strict().is_ok());
    assert_eq!(replaced.config.pools.keys().collect::<Vec<_>>(), ["a", "b"]);
    assert_eq!(replaced.config.l2_advertisements.len(), 1, "how they are announced is the newer resources' matter");
    assert_eq!(replaced.problems[0].class, Class::WithoutEffect);

    let half = both(&older, &(pool("a", "10.0.0.0/25") + &advertised));
    assert!(half.unless(Problem::forbids_allocation).is_err(), "the pool of the other half is ambiguous");
    // An edit that makes the older pool invalid is refused, and does not take its addresses away.
    for addresses in ["[10.0.0.0/33]", "[]"] {
        let wrong = address_pool("v1beta1", "old", &format!("{{protocol: layer2, addresses: {addresses}}}"));
        let wrong = both(&wrong, &(halves.clone() + &advertised));
        assert!(wrong.unless(Problem::forbids_allocation).is_err(), "{addresses}");
    }
    let elsewhere = object("L2Advertisement", "lan", "{ipAddressPools: [a]}");
    let half_announced = both(&older, &(halves.clone() + &elsewhere));
    assert!(half_announced.unless(Problem::forbids_allocation).is_err(), "nothing announces the pool b");
    let moving = both(&older, &pool("old", "10.0.0.0/24"));
    assert_eq!(
        moving.config.l2_advertisements.len(),
        1,
        "it is announced as before until a newer advertisement selects it"
    );
}

#[test]
fn a_config_map_of_any_name_is_legacy_configuration_if_it_has_pools() {
    let pools = "address-pools: [{name: a, protocol: layer2, addresses: [10.0.0.0/24]}]";
    let text = |name: &str, config: &'static str| ConfigMapData::of(name, |key| (key == "config").then_some(config));
    assert!(!text("config", "log: debug").is_empty() && text("other", "log: debug").is_empty());
    assert!(text("other", "peers: []").is_empty(), "others have peers too");
    let read = text("metallb", pools).read(&ObjectRef::new("ConfigMap", "lb", "metallb")).unwrap();
    let mut all: Resources = read;
    assert_eq!(parse(&all).config.pools.len(), 1);
    all.extend(resources(&(pool("a", "10.0.0.0/16") + &object("L2Advertisement", "lan", "{}"))));
    let parsed = parse(&all);
    assert!(parsed.strict().is_ok(), "a leftover of a migration: {:?}", problem_texts(&parsed.problems));
    assert_eq!(parsed.config.pools["a"].size(true), 1 << 16);
}

#[test]
fn the_peers_of_a_config_map_count_until_each_has_an_object() {
    let config = "address-pools: [{name: a, protocol: bgp, addresses: [10.0.0.0/24]}]\n\
                  peers: [{my-asn: 64512, peer-asn: 64513, peer-address: 192.0.2.1}, \
                  {my-asn: 64512, peer-asn: 64513, peer-address: 192.0.2.2}]";
    let map = ConfigMapData::of("metallb", |key| (key == "config").then_some(config));
    let old = map.read(&ObjectRef::new("ConfigMap", "lb", "metallb")).unwrap();
    let peer = |name: &str, address: &str| {
        let spec = format!("{{myASN: 64512, peerASN: 64513, peerAddress: {address}}}");
        object("BGPPeer", name, &spec).replace("v1beta1", "v1beta2")
    };
    let newer = pool("a", "10.0.0.0/24") + &object("BGPAdvertisement", "all", "{}") + &peer("first", "192.0.2.1");
    for (more, replaced) in [(String::new(), false), (peer("second", "192.0.2.2"), true)] {
        let mut all = old.clone();
        all.extend(resources(&(newer.clone() + &more)));
        let parsed = parse(&all);
        assert_eq!(parsed.strict().is_ok(), replaced, "{:?}", problem_texts(&parsed.problems));
    }
}

#[test]
fn what_is_nearly_configuration_is_refused_with_what_to_write_instead() {
    for (version, kind, field, instead, scope) in [
        ("metallb.io/v1beta3", "BGPPeer", "apiVersion", "metallb.io/v1beta2 and kind: BGPPeer", Scope::Announcement),
        ("metallb.io/v1beta2", "IPAddressPool", "apiVersion", "metallb.io/v1beta1 and", Scope::Allocation),
        ("metallb.io/v1beta1", "IPAddresspool", "kind", "kind: IPAddressPool", Scope::Allocation),
        ("metallb.universe.tf/v1beta1", "IPAddressPool", "apiVersion", "metallb.io/v1beta1", Scope::Allocation),
        ("metalb.io/v1beta1", "IPAddressPool", "apiVersion", "metallb.io/v1beta1", Scope::Allocation),
        ("MetalLB.io/v1beta1", "IPAddressPool", "apiVersion", "metallb.io/v1beta1", Scope::Allocation),
        ("metlalb.io/v1beta2", "BGPPeer", "apiVersion", "metallb.io/v1beta2", Scope::Announcement),
        ("ferrolb.io/v1alpha1", "L2Advertisement", "apiVersion", "metallb.io/v1beta1", Scope::Announcement),
        ("v1beta1", "ipaddresspool", "kind", "metallb.io/v1beta1", Scope::Allocation),
        ("metallb.io/v1beta1", "ＩＰAddressPool.", "kind", "kind: IPAddressPool", Scope::Allocation),
        ("crd.projectcalico.org/v1", "BGPPEER", "kind", "kind: BGPPeer", Scope::Announcement),
        ("projectcalico.org/v4", "IPPool", "apiVersion", "crd.projectcalico.org/v1", Scope::Announcement),
        ("metallb.io/v1beta1", "OSPFInstance", "kind", "only IPAddressPool, AddressPool, L2Adv", Scope::Allocation),
        ("discovery.k8s.io/v1beta1", "EndpointSlice", "apiVersion", "discovery.k8s.io/v1 ", Scope::Announcement),
    ] {
        let problem = not_understood(&ObjectRef::new(kind, "lb", "x"), version, kind);
        assert_eq!((problem.field.as_str(), problem.scope, problem.class), (field, scope, Class::Invalid), "{problem}");
        assert!(problem.message.contains(instead), "{problem}");
    }
    for (version, kind) in [
        ("crd.projectcalico.org/v1", "FelixConfiguration"),
        ("serving.knative.dev/v1", "Service"),
        ("network.kubesphere.io/v1alpha2", "BgpPeer"),
        ("cilium.io/v2", "BGPPeer"),
        ("ipam.metal3.io/v1alpha1", "IPPool"),
        ("apps/v1", "Deployment"),
    ] {
        assert_eq!(Kind::meant(version, kind), None, "{version} {kind} is of another product");
    }
    let document = serde_json::json!({"apiVersion": "metallb.io/v1beta3", "metadata": {"name": "x"}});
    let problems = read("IPAddressPool", &document, UnknownFields::Ignore).unwrap_err();
    assert!(problems[0].message.contains("write apiVersion: metallb.io/v1beta1"), "{}", problems[0]);
}

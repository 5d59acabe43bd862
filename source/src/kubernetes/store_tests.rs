//! Lists and watches of all kinds become states: complete lists replace objects, and unreadable objects keep their last valid
//! resources.

use ferrolb_api::v1beta1::IPAddressPoolSpec;
use ferrolb_config::{Labels, Origin, Resource, Resources};
use k8s_openapi::api::core::v1 as core;

use super::super::transform::{self, Slice};
use super::*;
use crate::component::Component;
use crate::families::Family;

const POOL: Kind = Kind::IpAddressPool;
const KINDS: [Kind; 3] = [Kind::Service, Kind::EndpointSlice, POOL];

fn key(name: &str) -> ObjectKey {
    ObjectKey::new("default", name)
}

fn service(label: &str) -> Object {
    let yaml = format!("metadata: {{labels: {{a: '{label}'}}}}\nspec: {{type: LoadBalancer}}\n");
    transform::service(&serde_yaml::from_str::<core::Service>(&yaml).unwrap(), Component::Controller)
}

fn slice(service: &str, nodes: &[&str]) -> Object {
    let endpoint = |node: &&str| Endpoint {
        node: Some(Arc::from(*node)),
        usable: true,
        terminating: false,
        family: Some(Family::V4),
        address: None,
        ..Endpoint::default()
    };
    Object::Slice(Slice { service: key(service), endpoints: Arc::new(nodes.iter().map(endpoint).collect()) }.into())
}

fn pool(addresses: &str, problem: Option<&str>) -> Object {
    let object = ObjectRef::new("IPAddressPool", "lb", "pool");
    let mut resources = Resources::default();
    if problem.is_none() {
        resources.pools.push(Resource {
            origin: Origin::resource("IPAddressPool", "lb", "pool"),
            name: "pool".to_owned(),
            labels: Labels::new(),
            spec: IPAddressPoolSpec { addresses: vec![addresses.to_owned()], ..Default::default() },
        });
    }
    let problems = problem.map(|message| Problem::new(object.clone(), "spec", "", message)).into_iter().collect();
    Object::Config(Box::new(ConfigObject {
        object,
        uid: "1".to_owned(),
        resources,
        problems,
        suspect: false,
        pool_status: None,
    }))
}

/// A state whose kinds were all listed: these Services, no slices, these pools.
fn listed(services: &[(&str, Object)], pools: &[Object]) -> Store {
    let mut store = Store::new("lb", &KINDS, |_| true);
    list(&mut store, Kind::Service, 0, services.iter().map(|(name, stored)| (key(name), stored.clone())));
    list(&mut store, Kind::EndpointSlice, 0, []);
    list(&mut store, POOL, 0, pools.iter().map(|stored| (ObjectKey::new("lb", "pool"), stored.clone())));
    store
}

fn list(store: &mut Store, kind: Kind, refresh: u64, objects: impl IntoIterator<Item = (ObjectKey, Object)>) -> bool {
    store.apply(kind, Change::Begin(refresh));
    for (key, stored) in objects {
        store.apply(kind, Change::Listed(key, stored));
    }
    store.apply(kind, Change::Complete)
}

fn names(cluster: &Cluster) -> Vec<&str> {
    cluster.services.keys().map(|key| &*key.name).collect()
}

#[test]
fn nothing_counts_before_every_kind_was_listed() {
    let mut store = Store::new("lb", &KINDS, |_| true);
    assert!(!store.is_complete());
    list(&mut store, Kind::Service, 0, [(key("web"), service("1"))]);
    list(&mut store, Kind::EndpointSlice, 0, []);
    assert!(!store.is_complete());
    store.apply(POOL, Change::Begin(0));
    assert!(!store.is_complete(), "half a list is no list");
    assert!(store.apply(POOL, Change::Complete), "the last complete list changes the state");
    assert!(store.is_complete());
    assert_eq!(names(&store.cluster()), ["web"]);
}

#[test]
fn a_relist_removes_missing_objects_and_keeps_the_rest_throughout() {
    let mut store = listed(&[("a", service("1")), ("b", service("1"))], &[]);
    store.apply(Kind::Service, Change::Begin(0));
    store.apply(Kind::Service, Change::Listed(key("b"), service("1")));
    assert_eq!(names(&store.cluster()), ["a", "b"], "while the list is under way, what was known holds");
    assert!(store.apply(Kind::Service, Change::Complete));
    assert_eq!(names(&store.cluster()), ["b"]);
}

#[test]
fn what_is_listed_again_as_it_was_is_not_kept_twice() {
    let mut store = listed(&[("a", service("1")), ("b", service("1"))], &[]);
    let before = store.cluster().services;
    store.apply(Kind::Service, Change::Begin(1));
    store.apply(Kind::Service, Change::Listed(key("a"), service("1")));
    store.apply(Kind::Service, Change::Listed(key("b"), service("2")));
    let (_, next) = store.tables[&Kind::Service].next.as_ref().unwrap();
    let [(known, held), (_, new)] = next.as_slice() else { panic!("{next:?}") };
    assert!(before.keys().any(|key| Arc::ptr_eq(&key.name, &known.name)));
    assert!(matches!(held, Object::Service(service) if Arc::ptr_eq(service, &before[&key("a")])));
    assert!(matches!(new, Object::Service(service) if !Arc::ptr_eq(service, &before[&key("b")])));
    assert!(store.apply(Kind::Service, Change::Complete));
    assert_eq!(store.cluster().services[&key("b")].labels.get("a"), Some("2"));
}

#[test]
fn a_list_that_breaks_off_changes_nothing() {
    let mut store = listed(&[("a", service("1"))], &[]);
    store.apply(Kind::Service, Change::Begin(0));
    assert!(!list(&mut store, Kind::Service, 0, [(key("a"), service("1"))]), "an equal list is no change");
    assert_eq!(names(&store.cluster()), ["a"]);
}

#[test]
fn changes_are_applied_and_repetitions_are_ignored() {
    let mut store = listed(&[("a", service("1"))], &[]);
    assert!(!store.apply(Kind::Service, Change::Applied(key("a"), service("1"))));
    assert!(store.apply(Kind::Service, Change::Applied(key("a"), service("2"))));
    assert_eq!(store.cluster().services[&key("a")].labels.get("a"), Some("2"));
    assert!(store.apply(Kind::Service, Change::Gone(key("a"))));
    assert!(!store.apply(Kind::Service, Change::Gone(key("a"))));
    assert!(store.cluster().services.is_empty());
}

#[test]
fn the_endpoints_of_all_slices_of_a_service_count_together() {
    let mut store = listed(&[], &[]);
    let nodes = |store: &mut Store, service: &str| {
        let cluster = store.cluster();
        let nodes = cluster.endpoints_of(&key(service)).iter().filter_map(|endpoint| endpoint.node.as_deref());
        nodes.map(str::to_owned).collect::<Vec<String>>()
    };
    store.apply(Kind::EndpointSlice, Change::Applied(key("web-1"), slice("web", &["n1", "n2"])));
    store.apply(Kind::EndpointSlice, Change::Applied(key("web-2"), slice("web", &["n3"])));
    assert_eq!(nodes(&mut store, "web"), ["n1", "n2", "n3"]);
    store.apply(Kind::EndpointSlice, Change::Applied(key("web-2"), slice("other", &["n3"])));
    assert_eq!(
        (nodes(&mut store, "web"), nodes(&mut store, "other")),
        (vec!["n1".into(), "n2".into()], vec!["n3".to_owned()])
    );
    store.apply(Kind::EndpointSlice, Change::Gone(key("web-1")));
    assert!(nodes(&mut store, "web").is_empty());
    list(&mut store, Kind::EndpointSlice, 0, []);
    assert!(store.cluster().endpoints.is_empty());
}

#[test]
fn the_configuration_stays_the_same_in_memory_while_services_and_endpoints_change() {
    let mut store = listed(&[("a", service("1"))], &[pool("192.0.2.0/24", None)]);
    let before = store.cluster().resources;
    store.apply(Kind::Service, Change::Applied(key("a"), service("2")));
    store.apply(Kind::EndpointSlice, Change::Applied(key("a-1"), slice("a", &["n1"])));
    assert!(std::ptr::eq(&raw const *before, &raw const *store.cluster().resources));
    store.apply(POOL, Change::Applied(ObjectKey::new("lb", "pool"), pool("198.51.100.0/24", None)));
    assert_eq!(store.cluster().resources.pools[0].spec.addresses, ["198.51.100.0/24"]);
}

#[test]
fn an_unreadable_object_keeps_its_last_valid_resources() {
    let mut store = listed(&[], &[pool("192.0.2.0/24", None)]);
    let key = ObjectKey::new("lb", "pool");
    store.apply(POOL, Change::Applied(key.clone(), pool("", Some("is nonsense"))));
    let cluster = store.cluster();
    assert_eq!(cluster.resources.pools[0].spec.addresses, ["192.0.2.0/24"]);
    assert!(!cluster.is_complete_for_allocation());
    list(&mut store, POOL, 0, [(key.clone(), pool("", Some("is nonsense still")))]);
    assert_eq!(store.cluster().resources.pools.len(), 1, "also when it is listed again");
    store.apply(POOL, Change::Applied(key, pool("198.51.100.0/24", None)));
    let cluster = store.cluster();
    assert_eq!(cluster.resources.pools[0].spec.addresses, ["198.51.100.0/24"]);
    assert!(cluster.is_complete_for_allocation());
}

#[test]
fn a_kind_that_the_api_server_does_not_know_is_a_problem_until_it_does() {
    let mut store = Store::new("lb", &KINDS, |_| true);
    list(&mut store, Kind::Service, 0, []);
    list(&mut store, Kind::EndpointSlice, 0, []);
    assert!(store.apply(POOL, Change::Unknown));
    assert!(!store.apply(POOL, Change::Unknown), "reported once");
    assert!(store.is_complete());
    let cluster = store.cluster();
    let sentences: Vec<String> = cluster.problems.iter().map(ToString::to_string).collect();
    assert!(
        sentences[0].contains("CustomResourceDefinition ipaddresspools.metallb.io: is not installed"),
        "{sentences:?}"
    );
    assert!(!cluster.is_complete_for_allocation(), "the pools are unknown");
    assert!(list(&mut store, POOL, 0, []));
    assert!(store.cluster().is_complete_for_allocation());
}

#[test]
fn a_state_is_as_recent_as_its_oldest_list() {
    let mut store = listed(&[], &[]);
    assert_eq!(store.cluster().refreshed, 0);
    for (kind, expected) in [(Kind::Service, 0), (Kind::EndpointSlice, 0), (POOL, 3)] {
        assert!(list(&mut store, kind, 3, []), "a newer refresh changes the state");
        assert_eq!(store.cluster().refreshed, expected);
    }
}

/// With a peer and no route, End-of-RIB would have the router drop the routes that it kept.
#[test]
fn peers_wait_for_the_first_list_of_every_readable_bgp_kind() {
    const PEER: Kind = Kind::BgpPeer;
    let peer = || {
        let document = serde_json::json!({"metadata": {"name": "tor"}, "spec": {"myASN": 64512, "peerASN": 64512}});
        transform::custom(PEER, &serde_json::from_value(document).unwrap(), false)
    };
    for other in Kind::ALL.iter().copied().filter(|kind| kind.is_bgp() && *kind != PEER) {
        for last in [Change::Complete, Change::Unknown, Change::Denied] {
            let mut store = Store::new("lb", &[PEER, other], |_| false);
            list(&mut store, PEER, 0, [(ObjectKey::new("lb", "tor"), peer())]);
            assert_eq!(store.cluster().resources.bgp_peers.len(), 0);
            store.apply(other, Change::Begin(0));
            assert!(store.apply(other, last));
            assert_eq!(store.cluster().resources.bgp_peers.len(), 1);
        }
    }
}

#[test]
fn a_corrupted_config_map_of_ours_is_not_mistaken_for_a_foreign_one() {
    let map = |text: &str| {
        let map = serde_json::json!({"metadata": {"name": "metallb", "namespace": "lb"}, "data": {"config": text}});
        transform::config_map(&serde_json::from_value(map).unwrap())
    };
    let key = || ObjectKey::new("lb", "metallb");
    let good = "address-pools: [{name: a, protocol: layer2, addresses: [192.0.2.0/24]}]";
    let damaged = good.replace("address-pools", "adress-pools");
    let mut store = Store::new("lb", &[Kind::ConfigMap], |_| true);
    for _ in 0..2 {
        list(&mut store, Kind::ConfigMap, 0, [(key(), map(&damaged).unwrap())]);
        let cluster = store.cluster();
        assert_eq!((cluster.problems.len(), cluster.suspects.len()), (0, 1), "it may be anybody's");
    }
    for listed in [false, true] {
        store.apply(Kind::ConfigMap, Change::Applied(key(), map(good).unwrap()));
        if listed {
            list(&mut store, Kind::ConfigMap, 1, [(key(), map(&damaged).unwrap())]);
        } else {
            store.apply(Kind::ConfigMap, Change::Applied(key(), map(&damaged).unwrap()));
        }
        let cluster = store.cluster();
        assert_eq!((cluster.resources.pools.len(), cluster.problems.len()), (1, 1));
        assert!(!cluster.is_complete_for_allocation());
    }
}

#[test]
fn route_distribution_is_read_from_a_config_map_whose_pools_cannot_be() {
    let map = |config: &str, routes: &str| {
        let data = serde_json::json!({"config": config, "routeDistribution": routes});
        let map = serde_json::json!({"metadata": {"name": "config", "namespace": "lb"}, "data": data});
        transform::config_map(&serde_json::from_value(map).unwrap()).unwrap()
    };
    let good = "address-pools: [{name: a, protocol: layer2, addresses: [192.0.2.0/24]}]";
    let misspelt = &good.replace("protocol", "protocoll");
    let mut store = Store::new("lb", &[Kind::ConfigMap], |_| true);
    let mut read = |config: &str, routes: &str| {
        list(&mut store, Kind::ConfigMap, 0, [(ObjectKey::new("lb", "config"), map(config, routes))]);
        let resources = store.cluster().resources.clone();
        (resources.pools.len(), resources.route_distribution.len(), resources.routes_disabled)
    };

    assert_eq!(read(misspelt, "enabled: true"), (0, 1, false));
    assert_eq!(read(good, "enabled: true"), (1, 1, false));
    assert_eq!(read(good, "enabeld: false"), (1, 1, false), "the last valid version stays");
    assert_eq!(read(misspelt, "enabled: false"), (1, 0, true));
}

#[test]
fn a_kind_that_is_not_needed_does_not_delay_the_first_state() {
    let mut store = Store::new("lb", &KINDS, |kind| kind != POOL);
    list(&mut store, Kind::Service, 2, [(key("web"), service("1"))]);
    list(&mut store, Kind::EndpointSlice, 2, []);
    assert!(store.is_complete());
    assert_eq!(store.cluster().refreshed, 2);
    assert!(list(&mut store, POOL, 0, [(ObjectKey::new("lb", "pool"), pool("192.0.2.0/24", None))]));
    assert_eq!(store.cluster().resources.pools.len(), 1, "it is used when it comes");
}

#[test]
fn a_kind_of_another_product_may_be_missing_or_forbidden() {
    let kinds = [Kind::Service, Kind::AddressPool];
    for (change, suspects) in [(Change::Unknown, 0), (Change::Denied, 1)] {
        let mut store = Store::new("lb", &kinds, |_| true);
        list(&mut store, Kind::Service, 0, []);
        assert!(!store.is_complete(), "there may be some");
        store.apply(Kind::AddressPool, change);
        assert!(store.is_complete());
        assert_eq!(store.cluster().problems, []);
        assert_eq!(store.cluster().suspects.len(), suspects, "a forbidden kind may have objects");
        // A new leader waits for a list that began after it was elected.
        list(&mut store, Kind::Service, 1, []);
        assert_eq!(store.cluster().refreshed, 1);
        store.apply(Kind::AddressPool, Change::Unknown);
        assert_eq!(store.cluster().suspects, []);
    }
}

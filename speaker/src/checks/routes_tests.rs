//! Tests of the check of routes, on a kernel that is a function.

use std::cell::Cell;

use ferrolb_fib::links::Links;
use ferrolb_fib::routes::MatchedRoute;
use ferrolb_gossip::Identity;
use ferrolb_source::{Cluster, Endpoint, Node, ObjectKey};
use proptest::collection::vec;
use proptest::option;
use proptest::prelude::*;

use super::*;

fn address(network: u8, host: u8) -> IpAddr {
    [10, network, host, 2].into()
}

fn endpoints(pods: &[u8]) -> Arc<Vec<Endpoint>> {
    let endpoint = |pod: &u8| Endpoint {
        node: Some(pod.to_string().into()),
        usable: true,
        address: Some(address(244, *pod)),
        ..Endpoint::default()
    };
    Arc::new(pods.iter().map(endpoint).collect())
}

fn identity(node: u8) -> Identity {
    Identity::new(node.to_string().as_str(), (address(0, node), 7946).into(), 1)
}

/// The nodes that fail the check of routes. Each has routes to the pods of some others; only endpoints show where pods are.
fn without_routes(routes: &[&[u8]], pods: &[u8]) -> Vec<u8> {
    without_routes_in_subnets(routes, pods, 16)
}

/// The same with this prefix length of the nodes' subnets: 24 gives each node its own, and 23 each pair.
fn without_routes_in_subnets(routes: &[&[u8]], pods: &[u8], len: u8) -> Vec<u8> {
    let mut cluster = Cluster::default();
    let mut view = View::new(identity(0));
    cluster.endpoints.insert(ObjectKey::new("default", "web"), endpoints(pods));
    for (node, _) in (0..).zip(routes) {
        let object = Node { internal_ips: vec![address(0, node)], ..Node::default() };
        cluster.nodes.insert(identity(node).name.to_string(), Arc::new(object));
        view.members.insert(identity(node).name, identity(node));
    }

    let mut failing = BTreeSet::new();
    for (node, routed) in (0..).zip(routes).cycle().take(2 * routes.len()) {
        let look_up = |to| {
            let len = if routed.iter().any(|pod| address(244, *pod) == to) { 24 } else { 0 };
            Some(MatchedRoute { prefix: IpNet::new_assert(to, len).trunc(), links: vec![2], has_gateway: true })
        };
        view.me = identity(node);
        let mut check = Routes::default();
        let mut report = CheckReport::default();
        let inputs = RoundInputs {
            cluster: &cluster,
            links: &Links::default(),
            view: &view,
            look_up: &look_up,
            received_packets: &|_| None,
        };
        check.set_cluster(inputs);
        check.report(&[Scope::family_of(address(0, 0))].into(), inputs, &mut report);

        failing.extend(report.failures.iter().map(|_| node));
        let subnets = Some([IpNet::new_assert(address(0, node), len).trunc()].into());
        let facts = Facts { pod_routes: report.pod_routes, subnets, ..Facts::default() };
        view.facts.insert(identity(node).name, Arc::new(facts));
    }
    failing.into_iter().collect()
}

#[test]
fn a_route_is_missed_only_if_another_node_has_it() {
    assert_eq!(without_routes(&[&[], &[], &[]], &[0, 1, 2]), [0; 0], "the routers know the pods");
    assert_eq!(without_routes(&[&[], &[2], &[1]], &[0, 1]), [0], "a boot without the network plugin");
    assert_eq!(without_routes(&[&[1, 2], &[2], &[1]], &[0, 1]), [0; 0], "a dead routing daemon");
    assert_eq!(without_routes(&[&[], &[0]], &[0, 1]), [0], "two nodes");
}

#[test]
fn a_node_in_another_subnet_needs_routes_to_pods_only_if_such_routes_cross_routers() {
    let routes: [&[u8]; 3] = [&[1], &[0], &[]];
    assert_eq!(without_routes_in_subnets(&routes, &[0, 1, 2], 23), [0; 0], "its router knows the pods");
    assert_eq!(without_routes_in_subnets(&routes, &[0, 1, 2], 24), [2], "an overlay");
}

/// The pods that node 0 finds without a route. It has these routes, and the other nodes are behind a router.
fn unrouted(routes: &[&str], pods: &[(u8, &str)]) -> Vec<String> {
    let mut cluster = Cluster::default();
    let mut endpoints = Vec::new();
    for (node, pod) in pods {
        let object = Node { internal_ips: vec![address(0, *node)], ..Node::default() };
        cluster.nodes.insert(node.to_string(), Arc::new(object));
        let node = Some(node.to_string().into());
        endpoints.push(Endpoint { node, usable: true, address: pod.parse().ok(), ..Endpoint::default() });
    }
    cluster.endpoints.insert(ObjectKey::new("default", "web"), Arc::new(endpoints));

    let look_up = |to: IpAddr| {
        let matching = routes.iter().map(|it| it.parse::<IpNet>().unwrap()).filter(|prefix| prefix.contains(&to));
        let prefix = matching.max_by_key(IpNet::prefix_len).unwrap_or_default();
        Some(MatchedRoute { prefix, links: vec![2], has_gateway: true })
    };
    let view = View::new(identity(0));
    let inputs = RoundInputs {
        cluster: &cluster,
        links: &Links::default(),
        view: &view,
        look_up: &look_up,
        received_packets: &|_| None,
    };
    let mut check = Routes::default();
    check.set_cluster(inputs);
    let found = check.unrouted(&[Scope::family_of(address(0, 0))].into(), inputs);
    found.values().flat_map(BTreeMap::values).flatten().map(ToString::to_string).collect()
}

#[test]
fn one_route_to_a_node_does_not_hide_that_another_is_missing() {
    let pods = [(1, "10.244.1.2"), (1, "10.244.1.20"), (1, "10.244.1.21"), (1, "10.245.1.2")];
    assert_eq!(unrouted(&["10.244.1.0/26", "10.245.1.0/26"], &pods), [""; 0]);
    assert_eq!(unrouted(&["10.244.1.0/26"], &pods), ["10.245.1.2"], "a second block");
    assert_eq!(unrouted(&["10.244.1.0/28", "10.245.1.0/28"], &pods), ["10.244.1.20", "10.244.1.21"], "small blocks");
    assert_eq!(
        unrouted(&["10.244.1.20/32", "10.245.1.0/26"], &pods),
        ["10.244.1.2", "10.244.1.21"],
        "borrowed addresses"
    );
    assert_eq!(unrouted(&[], &pods), [""; 0], "the routers know the pods");
}

/// The pods of a Service, each with its node. The third octet of an address decides whether it has a route.
type Pods = Vec<(u8, u8, u8)>;

/// What the samples show: the routes to each node's pods, and the pods without one by namespace.
fn shown(check: &Routes) -> (BTreeSet<(String, IpNet)>, Vec<String>) {
    let routes = check.to_pods(Scope::family_of(address(0, 0))).into_iter();
    let routes = routes.flat_map(|(node, prefixes)| prefixes.into_iter().map(|prefix| (node.to_owned(), prefix)));
    let unrouted = check.samples.unrouted().map(|(namespace, node, pod)| format!("{namespace} {node} {pod}"));
    let mut unrouted: Vec<_> = unrouted.collect();
    unrouted.sort();
    (routes.collect(), unrouted)
}

proptest! {
    #[test]
    fn samples_that_follow_changes_show_what_new_ones_would_and_need_few_lookups(
        changes in vec((0..5_u8, option::of(vec((0..4_u8, 0..4_u8, 0..6_u8), 0..5))), 1..30),
    ) {
        let lookups = Cell::new(0);
        let look_up = |to: IpAddr| {
            lookups.set(lookups.get() + 1);
            let IpAddr::V4(ip) = to else { return None };
            let len = [0, 24, 30, 32][usize::from(ip.octets()[2])];
            Some(MatchedRoute { prefix: IpNet::new_assert(to, len).trunc(), links: vec![2], has_gateway: true })
        };
        let (view, links) = (View::new(identity(0)), Links::default());
        let mut cluster = Cluster::default();
        for node in 0..3 {
            let object = Node { internal_ips: vec![address(0, node)], ..Node::default() };
            cluster.nodes.insert(node.to_string(), Arc::new(object));
        }

        let mut followed = Routes::default();
        for (service, pods) in changes {
            let key = ObjectKey::new((service % 2).to_string().as_str(), service.to_string().as_str());
            let count = pods.as_ref().map_or(0, Pods::len);
            let endpoint = |(node, block, host): (u8, u8, u8)| Endpoint {
                node: Some(node.to_string().into()),
                usable: true,
                address: Some([10, 244, block, host].into()),
                ..Endpoint::default()
            };
            match pods {
                Some(pods) => cluster.endpoints.insert(key, Arc::new(pods.into_iter().map(endpoint).collect())),
                None => cluster.endpoints.remove(&key),
            };

            let inputs =
                RoundInputs { cluster: &cluster, links: &links, view: &view, look_up: &look_up, received_packets: &|_| None };
            lookups.set(0);
            followed.set_cluster(inputs);
            prop_assert!(lookups.get() <= 2 * count, "one for a new sample, and one for its node");

            let mut new = Routes::default();
            new.set_cluster(inputs);
            prop_assert_eq!(shown(&followed), shown(&new));
        }
    }
}

#[test]
fn once_most_pods_without_a_route_have_gone_the_others_are_found() {
    let mut cluster = Cluster::default();
    cluster.nodes.insert("1".to_owned(), Arc::default());
    let pod = |number: u32| Endpoint {
        node: Some("1".into()),
        usable: true,
        address: Some(Ipv4Addr::from_bits(0x0a80_0000 + number).into()),
        ..Endpoint::default()
    };
    for (name, pods) in [("a", 0..1_024), ("b", 2_000..2_010)] {
        cluster.endpoints.insert(ObjectKey::new("default", name), Arc::new(pods.map(pod).collect()));
    }

    let (view, links) = (View::new(identity(0)), Links::default());
    let mut check = Routes::default();
    for expected in [1_024, 10] {
        let received_packets = &|_| None;
        check.set_cluster(RoundInputs {
            cluster: &cluster,
            links: &links,
            view: &view,
            look_up: &|_| None,
            received_packets,
        });
        assert_eq!(check.samples.unrouted().count(), expected);
        cluster.endpoints.remove(&ObjectKey::new("default", "a"));
    }
}

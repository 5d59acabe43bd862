//! Tests of the check of routes, on a kernel that is a function.

use ferrolb_fib::links::Links;
use ferrolb_fib::routes::MatchedRoute;
use ferrolb_gossip::Identity;
use ferrolb_source::{Cluster, Endpoint, Node, ObjectKey};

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

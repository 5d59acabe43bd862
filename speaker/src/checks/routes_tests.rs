//! Tests of the check of routes, on a kernel that is a function.

use ferrolb_fib::routes::MatchedRoute;
use ferrolb_gossip::Identity;
use ferrolb_source::{Endpoint, Node, ObjectKey};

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
        check.set_cluster(view.me.name.as_str(), &cluster, &Links::default(), &look_up);
        check.report(&[Scope::family_of(address(0, 0))].into(), &view, &look_up, &mut report);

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

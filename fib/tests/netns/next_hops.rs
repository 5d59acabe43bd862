//! Next hops that are resolved by the routes of a real kernel.

use ferrolb_fib::plan::{NodeAddress, Owner, StaticRoute};
use ferrolb_fib::reconciler::{Failure, Input};

use crate::lab::run;
use crate::process::{Process, UPLINKS, address, has_carriers, node, own_routes, owned_by, with_routes, with_uplinks};

const PODS: &str = "10.244.2.0/24";

#[test]
fn a_route_has_all_paths_of_the_covering_route_and_follows_it() {
    with_uplinks(|lab, links| {
        for (pods, far, covering, left, right) in [
            (PODS, "10.99.0.2", "10.99.0.0/24", "192.0.2.254", "198.51.100.254"),
            ("fd00:2::/64", "fd00:99::2", "fd00:99::/64", "2001:db8::fe", "2001:db8:1::fe"),
        ] {
            lab.ip(&format!("route add {covering} nexthop via {left} weight 1 nexthop via {right} weight 3"));
            let mut process = Process::start(links, with_routes(&[(pods, node(far))]));
            let both =
                format!("{pods} metric 1790 nexthop via {left} dev v0 weight 1 nexthop via {right} dev w0 weight 3");
            assert_eq!(own_routes(lab), [both]);

            lab.ip(&format!("route replace {covering} via {right}"));
            process.settle();
            let one = [format!("{pods} via {right} dev w0 metric 1790")];
            assert_eq!((own_routes(lab), process.failure(pods)), (one.to_vec(), None));

            lab.ip(&format!("route del {covering}"));
            process.settle();
            assert_eq!(own_routes(lab), one, "the route to a live node is not removed");
            assert_eq!(process.failure(pods), Some(Failure::Unresolvable(address(far))));
            process.plan(owned_by(Owner::Nobody));
        }
    });
}

#[test]
fn a_route_follows_a_covering_route_that_bgp_has_learned() {
    with_uplinks(|lab, links| {
        let mut process = Process::start(links, with_routes(&[(PODS, node("10.99.0.2"))]));
        process.learn("10.99.0.0/24", &["192.0.2.254", "198.51.100.254"]);
        let paths = "metric 1790 nexthop via 192.0.2.254 dev v0 weight 1 nexthop via 198.51.100.254 dev w0 weight 1";
        assert_eq!(own_routes(lab), [format!("10.99.0.0/24 {paths}"), format!("{PODS} {paths}")]);

        process.learn("10.99.0.0/24", &["198.51.100.254"]);
        let path = "via 198.51.100.254 dev w0 metric 1790";
        assert_eq!(own_routes(lab), [format!("10.99.0.0/24 {path}"), format!("{PODS} {path}")]);
    });
}

#[test]
fn a_gateway_that_is_only_declared_to_be_on_the_link_stays_so() {
    with_uplinks(|lab, links| {
        lab.batch("route add default via 172.31.1.1 dev v0 onlink\nroute add default via fd00:31::1 dev v0 onlink\n");
        let process =
            Process::start(links, with_routes(&[(PODS, node("10.99.0.2")), ("fd00:2::/64", node("fd00:99::2"))]));
        let expected = [
            "10.244.2.0/24 via 172.31.1.1 dev v0 metric 1790 onlink",
            "fd00:2::/64 via fd00:31::1 dev v0 metric 1790 onlink",
        ];
        assert_eq!(own_routes(lab), expected);
        assert!(process.report().failures.is_empty());
    });
}

#[test]
fn no_route_is_resolved_through_itself_or_in_a_cycle() {
    with_uplinks(|lab, links| {
        // The first is left by a speaker that did resolve it so.
        lab.batch("route add default via 192.0.2.254\nroute add 10.255.0.0/24 via 192.0.2.254 proto 179 metric 1790\n");
        let mut process = Process::start(links, owned_by(Owner::Ferrolb));
        process.learn("10.255.0.0/24", &["10.255.0.1"]);
        process.learn("10.254.0.0/24", &["10.255.0.1"]);
        process.learn("10.1.0.0/24", &["10.2.0.1"]);
        process.learn("10.2.0.0/24", &["10.1.0.1"]);
        assert_eq!(own_routes(lab), ["10.254.0.0/24 via 192.0.2.254 dev v0 metric 1790"]);

        lab.ip("route replace default via 192.0.2.253");
        process.settle();
        assert_eq!(own_routes(lab), ["10.254.0.0/24 via 192.0.2.253 dev v0 metric 1790"]);

        // A more specific route to a next hop ends the loop, and a withdrawal the cycle.
        lab.ip("route add 10.255.0.1 via 198.51.100.254");
        process.learn("10.2.0.0/24", &[]);
        let expected = [
            "10.1.0.0/24 via 192.0.2.253 dev v0 metric 1790",
            "10.254.0.0/24 via 198.51.100.254 dev w0 metric 1790",
            "10.255.0.0/24 via 198.51.100.254 dev w0 metric 1790",
        ];
        assert_eq!(own_routes(lab), expected);
    });
}

#[test]
fn a_node_that_has_to_be_on_a_link_is_not_reached_by_the_default_route() {
    with_uplinks(|lab, links| {
        lab.ip("route add default via 192.0.2.254");
        let far = address("10.99.0.2");
        let mut process = Process::start(links, with_routes(&[(PODS, StaticRoute::Node(NodeAddress::OnLink(far)))]));
        assert_eq!((own_routes(lab).len(), process.failure(PODS)), (0, Some(Failure::NotOnLink(far))));

        lab.ip("addr add 10.99.0.1/24 dev w0");
        process.settle();
        assert_eq!(own_routes(lab), ["10.244.2.0/24 via 10.99.0.2 dev w0 metric 1790"]);
        assert_eq!(process.failure(PODS), None);
    });
}

#[test]
fn an_own_address_is_no_next_hop() {
    with_uplinks(|lab, links| {
        let mut process = Process::start(links, owned_by(Owner::Ferrolb));
        process.learn(PODS, &["192.0.2.1"]);
        assert_eq!((own_routes(lab).len(), process.rib.unresolvable), (0, [address("192.0.2.1")].into()));
    });
}

#[test]
fn a_next_hop_without_carrier_is_left_out_unless_it_is_the_last() {
    run(async |lab, mut links| {
        lab.batch(UPLINKS);
        lab.ip("route add 10.99.0.0/24 nexthop via 192.0.2.254 nexthop via 198.51.100.254");
        let plan = with_routes(&[(PODS, node("10.99.0.2")), ("10.244.3.0/24", node("192.0.2.3"))]);
        let mut process = Process::start(&links.see("the uplinks", has_carriers).await, plan);
        process.learn("fd00:7::/64", &["2001:db8::fe", "2001:db8:1::fe"]);
        let before = own_routes(lab);
        assert_eq!(before.concat().matches("nexthop").count(), 4);

        lab.ip("link set v1 down");
        process.handle(Input::Links(links.see("no carrier", |links| !has_carriers(links)).await));
        let expected = [
            "10.244.2.0/24 via 198.51.100.254 dev w0 metric 1790",
            "10.244.3.0/24 via 192.0.2.3 dev v0 metric 1790",
            "fd00:7::/64 via 2001:db8:1::fe dev w0 metric 1790",
        ];
        assert_eq!(own_routes(lab), expected);
        assert_eq!([PODS, "10.244.3.0/24"].map(|pods| process.failure(pods)), [None, Some(Failure::NoCarrier(10))]);
        assert!(process.rib.unresolvable.contains(&address("2001:db8::fe")), "BGP prefers other paths");

        lab.ip("link set v1 up");
        process.handle(Input::Links(links.see("the carrier", has_carriers).await));
        assert_eq!(own_routes(lab), before);
        assert!(process.report().failures.is_empty() && process.rib.unresolvable.is_empty());
    });
}

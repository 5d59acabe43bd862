//! Routes that are written into a real kernel.

use ferrolb_fib::driver::{CompetingRoutes, Fib, KernelRoutes, PROTOCOL};
use ferrolb_fib::routes::{Installation, NextHop, Route};

use super::net;
use crate::lab::{Lab, enter, run};

const METRIC: u32 = 1790;

fn open() -> KernelRoutes {
    KernelRoutes::open(PROTOCOL).expect("a socket")
}

fn via(interface: u32, gateways: &[(&str, u16)]) -> Option<Route> {
    let next_hop = |(gateway, weight): &(&str, u16)| NextHop {
        gateway: gateway.parse().expect("an address"),
        interface,
        weight: *weight,
        on_link: false,
    };
    Route::to(gateways.iter().map(next_hop).collect(), METRIC)
}

/// A namespace with an interface `v0` of index 10, and networks of both families on it.
fn lab() -> Option<Lab> {
    let lab = enter()?;
    lab.batch(
        "link add v0 index 10 type veth peer name v1\nlink set lo up\nlink set v0 up\nlink set v1 up\n\
         addr add 192.0.2.1/24 dev v0\naddr add 2001:db8::1/64 dev v0 nodad\n",
    );
    Some(lab)
}

fn state(routes: &KernelRoutes, prefix: &str) -> Option<Installation> {
    routes.fib().lookup(&net(prefix)).map(|(_, _, state)| state)
}

#[test]
fn routes_of_both_families_are_installed_replaced_and_removed() {
    let Some(lab) = lab() else { return };
    let mut routes = open();
    let set = |routes: &mut KernelRoutes, prefix: &str, route| routes.set([(net(prefix), route)]).expect("set");
    for (prefix, gateways, ip) in [
        ("10.244.2.0/24", [("192.0.2.2", 1), ("192.0.2.3", 1)], "-4"),
        ("fd00:2::/64", [("2001:db8::2", 1), ("2001:db8::3", 1)], "-6"),
    ] {
        let seen = || lab.output(&format!("{ip} route show proto 179"));
        set(&mut routes, prefix, via(10, &gateways[..1]));
        assert!(seen().contains(&format!("{prefix} via {} dev v0 metric 1790", gateways[0].0)), "{}", seen());
        set(&mut routes, prefix, via(10, &[gateways[0], (gateways[1].0, 3)]));
        assert!(seen().contains(&format!("nexthop via {} dev v0 weight 3", gateways[1].0)), "{}", seen());
        set(&mut routes, prefix, via(10, &gateways[1..]));
        assert_eq!(seen().lines().count(), 1, "{}", seen());
        set(&mut routes, prefix, Some(Route::blackhole(METRIC)));
        assert!(seen().starts_with(&format!("blackhole {prefix}")) && seen().lines().count() == 1, "{}", seen());
        set(&mut routes, prefix, via(10, &gateways));
        assert_eq!(state(&routes, prefix), Some(Installation::Installed));
        assert_eq!(routes.repair().expect("a dump"), 0, "the kernel has what is wanted");
        set(&mut routes, prefix, None);
        assert_eq!(seen(), "");
    }
    let unnumbered = via(10, &[("fe80::7", 1)]);
    set(&mut routes, "10.244.3.0/24", unnumbered);
    assert!(lab.output("route show proto 179").contains("via inet6 fe80::7 dev v0"));
    assert_eq!(routes.repair().expect("a dump"), 0);
}

#[test]
fn routes_of_other_programs_are_left_alone_and_a_refused_route_is_tried_again() {
    let Some(lab) = lab() else { return };
    lab.batch("route add 10.244.2.0/24 via 192.0.2.9\nroute add 10.244.3.0/24 via 192.0.2.9 metric 1790\n");
    let mut routes = open();
    let all = ["10.244.2.0/24", "10.244.3.0/24", "10.244.4.0/24", "10.244.5.0/24"];
    let elsewhere = || via(10, &[("198.51.100.1", 1)]);
    let wanted =
        [via(10, &[("192.0.2.2", 1)]), via(10, &[("192.0.2.2", 1)]), elsewhere(), Some(Route::blackhole(METRIC))];
    routes.set(all.map(net).into_iter().zip(wanted)).expect("set");
    let states = all.map(|prefix| state(&routes, prefix).expect("wanted").to_string());
    assert_eq!(states[0], "installed", "beside the other one, which has a better metric");
    assert!(states[1].contains("another program has a route to the prefix"), "{states:?}");
    assert!(states[2].contains("a next hop is on no link"), "{states:?}");
    assert_eq!(states[3], "installed");
    lab.ip("route del 10.244.3.0/24 metric 1790");
    lab.ip("addr add 198.51.100.9/24 dev v0");
    routes.repair().expect("a dump");
    assert!(all.iter().all(|prefix| state(&routes, prefix) == Some(Installation::Installed)));
    assert_eq!(routes.clear().expect("removed"), 4);
    assert!(lab.output("route").contains("10.244.2.0/24 via 192.0.2.9"), "{}", lab.output("route"));
}

#[test]
fn routes_stay_over_a_restart_until_they_are_swept_and_come_back_after_their_link() {
    let Some(lab) = lab() else { return };
    let (kept, gone) = (net("10.244.2.0/24"), net("fd00:3::/64"));
    let hop = || via(10, &[("192.0.2.2", 1)]);
    open().set([(kept, hop()), (gone, via(10, &[("2001:db8::2", 1)]))]).expect("set");
    let mut routes = open();
    let stale =
        |routes: &KernelRoutes| routes.fib().iter().filter(|(_, _, state)| *state == Installation::Stale).count();
    assert_eq!(stale(&routes), 2);
    lab.batch("link set v0 down\nlink set v0 up\naddr add 2001:db8::1/64 dev v0 nodad\n");
    assert_eq!((routes.repair().expect("a dump"), stale(&routes)), (2, 2), "back, and stale as before");
    routes.set([(kept, hop())]).expect("set");
    assert_eq!(routes.sweep().expect("removed"), 1);
    assert_eq!(
        (lab.output("route show proto 179").lines().count(), lab.output("-6 route show proto 179")),
        (1, String::new())
    );
    // The kernel drops the routes of a link that goes down.
    lab.batch("link set v0 down\nlink set v0 up\n");
    assert_eq!(lab.output("route show proto 179"), "");
    assert_eq!(routes.repair().expect("a dump"), 1);
    assert_eq!(lab.output("route show proto 179").lines().count(), 1);
}

#[test]
fn next_hops_are_resolved_by_the_routes_of_the_kernel() {
    let Some(lab) = lab() else { return };
    lab.ip("route add 198.51.100.0/24 via 192.0.2.254");
    let mut routes = open();
    let mut resolve = |address: &str| {
        let found = routes.resolve(address.parse().expect("an address")).expect("an answer");
        found.map(|next_hop| (next_hop.gateway.to_string(), next_hop.interface))
    };
    assert_eq!(resolve("192.0.2.7"), Some(("192.0.2.7".to_owned(), 10)));
    assert_eq!(resolve("198.51.100.7"), Some(("192.0.2.254".to_owned(), 10)), "through a router");
    assert_eq!(resolve("2001:db8::7"), Some(("2001:db8::7".to_owned(), 10)));
    assert_eq!(resolve("203.0.113.1"), None);
    assert_eq!(resolve("192.0.2.1"), None, "an own address");
}

#[test]
fn a_route_changes_its_metric_without_a_moment_without_one_and_leaves_no_double() {
    let Some(lab) = lab() else { return };
    for (prefix, gateway, ip) in [("10.65.0.7/32", "192.0.2.2", "-4"), ("fd00:2::7/128", "2001:db8::2", "-6")] {
        let seen = || lab.output(&format!("{ip} route show proto 179"));
        let with = |metric| via(10, &[(gateway, 1)]).map(|route| Route { metric, ..route });
        let mut routes = open();
        for metric in [1024, 512, 1024] {
            routes.set([(net(prefix), with(metric))]).expect("set");
            assert!(seen().contains(&format!("metric {metric}")) && seen().lines().count() == 1, "{}", seen());
        }
        lab.ip(&format!("{ip} route add {prefix} via {gateway} proto 179 metric 7"));
        let mut routes = open();
        assert_eq!(seen().lines().count(), 1, "as after an end between two requests: {}", seen());
        assert_eq!(routes.clear().expect("removed"), 1);
        assert_eq!(seen(), "");
    }
}

#[test]
fn routes_change_hands_between_programs_in_both_directions() {
    let Some(lab) = lab() else { return };
    lab.batch(
        "route add 10.65.1.0/26 via 192.0.2.2 proto bird\nroute add blackhole 10.65.0.0/26 proto bird\n\
         route add fd00:2::/64 via 2001:db8::2 proto bird\nroute add blackhole fd00:1::/64 proto bird\n\
         route add 10.65.2.0/26 via 192.0.2.2 proto static\n",
    );
    let seen = |protocol: &str| {
        let of = |ip: &str| lab.output(&format!("{ip} route show proto {protocol}")).lines().count();
        of("-4") + of("-6")
    };
    let mut routes = open();
    assert_eq!(routes.take_over(12).expect("taken"), 4);
    assert_eq!((seen("179"), seen("bird"), seen("static")), (4, 0, 1));
    assert_eq!(routes.repair().expect("a dump"), 0);
    assert_eq!(routes.give(12).expect("given"), 4);
    assert_eq!((seen("179"), seen("bird"), routes.fib().iter().count()), (0, 4, 0));
}

#[test]
fn a_router_behind_a_tunnel_counts_as_a_neighbour() {
    let Some(lab) = lab() else { return };
    let hop = NextHop { gateway: "198.51.100.7".parse().unwrap(), interface: 10, weight: 1, on_link: true };
    let mut routes = open();
    routes.set([(net("10.65.1.0/26"), Route::to(vec![hop], 1024))]).expect("set");
    assert!(lab.output("route show proto 179").contains("via 198.51.100.7 dev v0 metric 1024 onlink"));
    assert_eq!(routes.repair().expect("a dump"), 0);
}

#[test]
fn ten_thousand_routes_are_written_and_removed() {
    let Some(lab) = lab() else { return };
    let mut routes = open();
    let prefixes = || (0..10_000_u32).map(|number| net(&format!("10.{}.{}.0/24", number / 256, number % 256)));
    routes.set(prefixes().map(|prefix| (prefix, via(10, &[("192.0.2.2", 1)])))).expect("set");
    assert_eq!(lab.output("route show proto 179").lines().count(), 10_000);
    assert_eq!(routes.repair().expect("a dump"), 0);
    assert_eq!(routes.clear().expect("removed"), 10_000);
    assert_eq!(lab.output("route show proto 179"), "");
}

#[test]
fn a_stale_route_that_the_kernel_refused_once_does_not_outlive_the_sweep() {
    let Some(lab) = lab() else { return };
    open().set([(net("10.244.2.0/24"), via(10, &[("192.0.2.2", 1)]))]).expect("set");
    let mut routes = open();
    for state in ["down", "up"] {
        lab.ip(&format!("link set v0 {state}"));
        routes.repair().expect("a dump");
    }
    routes.sweep().expect("removed");
    assert_eq!(lab.output("route show proto 179"), "");
}

#[test]
fn the_last_of_several_weighted_next_hops_is_not_written_again_and_again() {
    let Some(_lab) = lab() else { return };
    let mut routes = open();
    routes.set([(net("10.244.2.0/24"), via(10, &[("192.0.2.2", 128)]))]).expect("set");
    assert_eq!(routes.repair().expect("a dump"), 0);
}

#[test]
fn a_route_that_another_program_puts_in_place_of_an_own_one_is_not_overwritten() {
    let Some(lab) = lab() else { return };
    let mut routes = open();
    for (verb, prefix, link, ip) in [
        ("replace", "10.244.2.0/24", "192.0.2.", "-4"),
        ("prepend", "10.244.3.0/24", "192.0.2.", "-4"),
        ("replace", "fd00:2::/64", "2001:db8::", "-6"),
    ] {
        let route = |host: u8| [(net(prefix), via(10, &[(&format!("{link}{host}"), 1)]))];
        let seen = || lab.output(&format!("{ip} route show {prefix}"));
        routes.set(route(2)).expect("set");
        lab.ip(&format!("{ip} route {verb} {prefix} via {link}9 proto static metric {METRIC}"));
        routes.set(route(3)).expect("set");
        routes.repair().expect("a dump");
        assert!(seen().contains(&format!("via {link}9")) && seen().lines().count() == 1, "{verb}: {}", seen());
        assert_eq!(state(&routes, prefix), Some(Installation::Refused(17)));
        lab.ip(&format!("{ip} route del {prefix} proto static"));
        routes.repair().expect("a dump");
        assert!(seen().contains(&format!("via {link}3")), "{verb}: {}", seen());
    }
}

#[test]
fn the_route_of_another_program_that_is_in_the_way_is_named() {
    run(async |lab, mut links| {
        lab.batch(
            "link add v0 index 10 type veth peer name v1\nlink set v0 up\nlink set v1 up\naddr add 192.0.2.1/24 dev v0\n\
             route add default via 192.0.2.254 proto dhcp\nroute add 10.244.2.0/24 via 192.0.2.9 proto 80\n\
             route add blackhole 10.244.3.0/24 proto bird metric 1790\nroute add 10.244.4.0/24 dev v0 metric 2000\n\
             route add 10.244.5.0/24 dev v0 table 7\nroute add 10.244.6.0/24 via 192.0.2.2 proto 179\n",
        );
        let links = links.see("the interface", |links| links.get(10).is_some()).await;
        let others = CompetingRoutes::read(PROTOCOL, &links).await.expect("a dump");
        let competing = |number: u8| others.competing_with(&net(&format!("10.244.{number}.0/24")), METRIC);
        assert_eq!(competing(2).as_deref(), Some("10.244.2.0/24 via 192.0.2.9 dev v0 proto 80 metric 0"));
        assert_eq!(competing(3).as_deref(), Some("10.244.3.0/24 blackhole proto bird metric 1790"));
        assert_eq!([4, 5, 6].map(competing), [None, None, None], "a higher metric, another table, an own route");
        let (_, default) = others.lookup(&net("10.244.6.7/32")).expect("a route");
        assert_eq!(default, "0.0.0.0/0 via 192.0.2.254 dev v0 proto dhcp metric 0");
        assert_eq!(Fib::read(PROTOCOL).expect("a dump").counts().stale, 1);
    });
}

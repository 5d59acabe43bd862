//! Faults that a real kernel does not show on demand.

use std::collections::BTreeSet;
use std::time::Duration;

use ferrolb_fib::kernel::Kernel as _;
use ferrolb_fib::memory::DumpFault;
use ferrolb_fib::plan::{InstallRules, KernelPlan, NodeAddress, Owner, PoolRoutes, ROUTE_METRIC, StaticRoute};
use ferrolb_fib::reconciler::Failure;
use ferrolb_fib::routes::{BIRD, PROTOCOL, RouteCounts, RouteEntry};
use ipnet::{IpNet, Ipv4Net};

use crate::host::{Host, address, net, via};

const SECOND: Duration = Duration::from_secs(1);
/// `EPERM`.
const NOT_PERMITTED: i32 = 1;

fn owned_by(owner: Owner) -> KernelPlan {
    KernelPlan { owner, ..KernelPlan::default() }
}

/// A host that has installed the routes to three nodes.
fn with_three_nodes() -> Host {
    let mut plan = owned_by(Owner::Ferrolb);
    for number in 2..5 {
        let node = NodeAddress::Routed(address(&format!("fd00:1::{number}")));
        plan.static_routes.insert(net(&format!("fd00:244:{number}::/64")), StaticRoute::Node(node));
    }
    let mut host = Host::new();
    host.set_plan(plan, true);
    host.run(SECOND);
    host
}

#[test]
fn a_dump_that_repeats_skips_or_breaks_off_changes_no_route_and_reports_no_failure() {
    for position in 0..7 {
        for fault in [DumpFault::Repeat(position), DumpFault::Skip(position), DumpFault::Interrupt(position)] {
            let mut host = with_three_nodes();
            let routes = host.routes_of(PROTOCOL);
            host.kernel.faults.dumps = [fault, fault].into();
            host.restart();
            for _ in 0..2000 {
                while host.step() {
                    assert_eq!(host.routes_of(PROTOCOL), routes, "{fault:?}");
                }
                assert_eq!(host.report().counts, RouteCounts { installed: 3, stale: 0, refused: 0 }, "{fault:?}");
                assert!(host.report().failures.is_empty(), "{fault:?}");
                host.now += Duration::from_millis(10);
            }
        }
    }
}

#[test]
fn a_route_that_counts_as_refused_is_installed_once_a_dump_has_it() {
    let mut host = with_three_nodes();
    // The connected networks come first.
    host.kernel.faults.dumps = [DumpFault::Skip(6); 3].into();
    host.run(5 * SECOND);
    assert_eq!(host.report().counts.refused, 1);
    host.run(5 * SECOND);
    assert_eq!(host.report().counts, RouteCounts { installed: 3, stale: 0, refused: 0 });
}

#[test]
fn routes_that_a_dump_skips_are_removed_or_handed_over_too() {
    for (owner, handed_over) in [(Owner::Nobody, 0), (Owner::Bird, 3)] {
        let mut host = with_three_nodes();
        host.kernel.faults.dumps = [DumpFault::Interrupt(0), DumpFault::Skip(0), DumpFault::Skip(0)].into();
        host.set_plan(owned_by(owner), false);
        host.run(SECOND);
        assert_eq!((host.routes_of(PROTOCOL).len(), host.routes_of(BIRD).len()), (0, handed_over));
    }
}

#[test]
fn a_process_that_may_not_remove_routes_tries_once() {
    let mut host = with_three_nodes();
    let writes = host.kernel.writes();
    host.kernel.faults.refusal = Some(NOT_PERMITTED);
    host.set_plan(owned_by(Owner::Nobody), false);
    host.restart();
    host.run(SECOND);
    assert_eq!((host.kernel.writes() - writes, host.reconciler.next_deadline()), (3, None));
}

#[test]
fn a_refusal_is_reported_with_its_error_and_tried_again() {
    let mut host = with_three_nodes();
    host.kernel.reboot();
    host.kernel.faults.refusal = Some(NOT_PERMITTED);
    host.restart();
    assert!(host.reconciler.report().is_none(), "it has not looked yet");
    host.run(SECOND);
    assert!(host.report().failures.values().eq([&Failure::Refused(NOT_PERMITTED); 3]));

    host.kernel.faults.refusal = None;
    host.run(5 * SECOND);
    assert_eq!((host.routes_of(PROTOCOL).len(), host.report().failures.len()), (3, 0));
}

#[test]
fn bird_inherits_a_route_whose_withdrawal_was_taken_just_before_the_plan_changed() {
    let mut host = Host::new();
    host.set_plan(owned_by(Owner::Ferrolb), true);
    host.learn(net("10.65.0.0/26"), via(&["10.0.1.2"]));
    host.run(SECOND);

    host.learn(net("10.65.0.0/26"), via(&[]));
    assert!(host.step());
    host.set_plan(owned_by(Owner::Bird), false);
    host.run(SECOND);
    assert_eq!(host.routes_of(BIRD).len(), 1);
}

#[test]
fn routes_that_bird_adds_are_taken_over_for_two_minutes() {
    let of_bird = |prefix| RouteEntry::via(BIRD, net(prefix), address("10.0.1.2"), 1);
    let mut host = Host::new();
    host.set_plan(KernelPlan { take_over_from_bird: true, ..owned_by(Owner::Ferrolb) }, false);
    host.run(10 * SECOND);

    host.kernel.add(of_bird("10.65.0.0/26"));
    host.run(SECOND);
    assert_eq!((host.routes_of(BIRD).len(), host.report().counts.stale), (0, 1));

    host.run(240 * SECOND);
    assert_eq!(host.report().counts.stale, 1, "a BIRD that has restarted may advertise it only now");

    host.run(60 * SECOND);
    host.kernel.add(of_bird("10.65.1.0/26"));
    host.run(SECOND);
    assert_eq!((host.routes_of(BIRD).len(), host.routes_of(PROTOCOL).len()), (1, 0));
}

#[test]
fn a_route_of_bird_that_is_still_advertised_stays_until_the_agent_has_one() {
    let [stays, withdrawn, moved] = ["10.65.0.0/26", "10.65.1.0/26", "10.65.2.0/26"].map(net);
    // The agent lacks its routes, or its tunnel device.
    for pool in [PoolRoutes::OfAgent, PoolRoutes::Ipip] {
        let plan = |routed_by_agent| {
            let rules = InstallRules {
                services: Vec::new(),
                pools: vec![(net("10.65.0.0/16"), pool)],
                tunneled: BTreeSet::new(),
                subnets: Vec::new(),
                routed_by_agent,
                preference_and_metric: 0,
            };
            KernelPlan { install_rules: Some(rules), take_over_from_bird: true, ..owned_by(Owner::Ferrolb) }
        };
        let mut host = Host::new();
        for prefix in [stays, withdrawn, moved] {
            host.kernel.add(RouteEntry::via(BIRD, prefix, address("10.0.1.2"), 1));
            host.learn(prefix, via(&["10.0.1.2"]));
        }
        host.set_plan(plan(BTreeSet::new()), true);
        host.run(600 * SECOND);
        host.restart();
        host.run(600 * SECOND);
        assert_eq!(host.routes_of(PROTOCOL).len(), 3);

        host.learn(withdrawn, via(&[]));
        host.learn(moved, via(&["10.0.1.3"]));
        host.run(SECOND);
        assert_eq!(host.routes_of(PROTOCOL), [RouteEntry::via(PROTOCOL, stays, address("10.0.1.2"), 1)]);

        host.set_plan(plan([stays].into()), true);
        host.run(SECOND);
        assert_eq!(host.routes_of(PROTOCOL), []);
    }
}

#[test]
fn stale_routes_go_after_two_minutes_if_a_peer_never_sends_end_of_rib() {
    let mut host = Host::new();
    let left = RouteEntry::via(PROTOCOL, net("10.65.0.0/26"), address("10.0.1.2"), 1);
    host.kernel.add(RouteEntry { metric: ROUTE_METRIC, ..left });
    host.set_plan(owned_by(Owner::Ferrolb), false);
    host.run(119 * SECOND);
    assert_eq!((host.routes_of(PROTOCOL).len(), host.report().counts.stale), (1, 1));
    host.run(2 * SECOND);
    assert_eq!(host.routes_of(PROTOCOL), []);
}

#[test]
fn a_large_table_is_compared_at_least_once_a_minute() {
    let mut host = Host::new();
    let all: Ipv4Net = "100.64.0.0/10".parse().unwrap();
    for prefix in all.subnets(32).unwrap().take(130_000) {
        host.kernel.add(RouteEntry::via(BIRD, IpNet::V4(prefix), address("10.0.1.2"), 1));
    }
    host.set_plan((*with_three_nodes().desired.plan).clone(), true);
    host.run(SECOND);
    assert_eq!(host.routes_of(PROTOCOL).len(), 3);

    // As if the kernel had dropped them silently.
    host.kernel.remove(|route| route.protocol == PROTOCOL);
    host.kernel.notifications().unwrap();
    host.run(30 * SECOND);
    assert_eq!(host.routes_of(PROTOCOL).len(), 0, "not as often as a small one");
    host.run(30 * SECOND);
    assert_eq!(host.routes_of(PROTOCOL).len(), 3);
}

#[test]
fn a_refused_default_route_is_no_route_to_pods() {
    let mut host = with_three_nodes();
    host.kernel.faults.refusal = Some(NOT_PERMITTED);
    for (prefix, counts) in [("::/0", (1, 0)), ("fd00:244:2::/80", (2, 1))] {
        host.learn(net(prefix), via(&["fd00:1::2"]));
        host.run(SECOND);
        assert_eq!((host.report().counts.refused, host.report().refused_to_pods), counts);
    }
}

#[test]
fn new_prefixes_are_written_before_further_next_hops() {
    let prefixes: Vec<IpNet> = net("198.18.0.0/20").subnets(32).unwrap().collect();
    let (old, new) = prefixes.split_at(3000);
    let mut host = Host::new();
    host.set_plan(owned_by(Owner::Ferrolb), true);
    for prefix in old {
        host.learn(*prefix, via(&["10.0.1.2"]));
    }
    host.learn(old[0], via(&["10.0.1.2", "10.0.1.3"]));
    host.run(SECOND);

    for prefix in old {
        host.learn(*prefix, via(&["10.0.1.2", "10.0.1.3"]));
    }
    for prefix in new {
        host.learn(*prefix, via(&["10.0.1.2"]));
    }
    let widened = |host: &Host| {
        host.routes_of(PROTOCOL).iter().filter(|entry| entry.route().unwrap().next_hops().len() == 2).count()
    };
    while host.routes_of(PROTOCOL).len() < prefixes.len() {
        // The first route of each slice is selected in full.
        assert!(widened(&host) < 20, "{}", widened(&host));
        assert!(host.step());
    }
    host.run(SECOND);
    assert_eq!(widened(&host), old.len());
}

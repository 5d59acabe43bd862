//! Routes that others delete or replace, and dumps of a table that changes, in a real kernel.

use std::fmt::Write as _;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use ferrolb_fib::kernel::{Kernel as _, Notification};
use ferrolb_fib::plan::{KernelPlan, Owner};
use ferrolb_fib::routes::{PROTOCOL, RouteCounts};

use super::net;
use crate::process::{Process, node, own_routes, owned_by, with_routes, with_uplinks};

#[test]
fn routes_are_restored_on_the_notification_of_the_kernel() {
    with_uplinks(|lab, links| {
        let plan = with_routes(&[("10.244.2.0/24", node("192.0.2.2")), ("fd00:2::/64", node("2001:db8::2"))]);
        let mut process = Process::start(links, plan);
        process.learn("fd00:7::/64", &["2001:db8::fe", "2001:db8:1::fe"]);
        let before = own_routes(lab);
        assert_eq!(before.len(), 3);

        for damage in [
            "route flush proto 179\n",
            "route del fd00:2::/64\n",
            "route del fd00:7::/64 via 2001:db8::fe\n",
            "route replace 10.244.2.0/24 via 192.0.2.9 proto 179 metric 1790\n",
            "route prepend 10.244.2.0/24 via 192.0.2.9 proto 179 metric 1790\n",
            "route add 10.244.2.0/24 via 192.0.2.9 proto 179 metric 7\n",
            "addr del 192.0.2.1/24 dev v0\naddr add 192.0.2.1/24 dev v0\n",
            "link set v0 down\nlink set v0 up\naddr add 2001:db8::1/64 dev v0 nodad\n",
        ] {
            lab.batch(damage);
            assert_ne!(own_routes(lab), before, "{damage}");
            process.settle();
            assert_eq!(own_routes(lab), before, "{damage}");
            assert_eq!(process.report().counts, RouteCounts { installed: 3, stale: 0, refused: 0 }, "{damage}");
        }
    });
}

#[test]
fn a_refused_route_that_is_found_in_the_kernel_counts_as_installed() {
    with_uplinks(|lab, links| {
        lab.ip("route add fd00:2::/64 via 2001:db8::9 proto static metric 1790");
        let mut process = Process::start(links, with_routes(&[("fd00:2::/64", node("2001:db8::2"))]));
        assert_eq!(process.report().counts, RouteCounts { installed: 0, stale: 0, refused: 1 });

        lab.ip("route replace fd00:2::/64 via 2001:db8::2 proto 179 metric 1790");
        process.settle();
        assert_eq!(process.report().counts, RouteCounts { installed: 1, stale: 0, refused: 0 });
        assert!(process.report().failures.is_empty());
    });
}

#[test]
fn a_program_that_keeps_deleting_a_route_gets_it_back_a_few_times_a_second() {
    with_uplinks(|lab, links| {
        let mut process = Process::start(links, with_routes(&[("10.244.2.0/24", node("192.0.2.2"))]));
        let mut deletions = 0;
        // Two seconds of the reconciler's clock.
        for _ in 0..100 {
            deletions += usize::from(lab.try_ip("route del 10.244.2.0/24").is_ok());
            process.work();
            process.now += Duration::from_millis(20);
            process.work();
        }
        assert!((10..=25).contains(&deletions), "{deletions}");
        process.settle();
        assert_eq!(own_routes(lab).len(), 1);
    });
}

#[test]
fn no_route_is_removed_or_stays_refused_because_a_dump_repeats_or_skips_it() {
    const NODES: usize = 600;
    with_uplinks(|lab, links| {
        let mut plan = owned_by(Owner::Ferrolb);
        for number in 1..=NODES {
            plan.static_routes.insert(net(&format!("fd00:2:{number:x}::/64")), node("2001:db8::2"));
        }
        let mut observer = Process::start(links, plan.clone());

        let mut churn = String::new();
        for verb in ["add", "del"] {
            for number in 1..=200 {
                writeln!(churn, "route {verb} fd00:1::{number:x} dev v0").unwrap();
            }
        }
        let is_over = AtomicBool::new(false);
        let restart = |plan: &KernelPlan| {
            let mut process = Process::start(links, plan.clone());
            process.complete();
            process.repair();
            process
        };
        let (mut processes, mut removed) = (Vec::new(), Vec::new());
        std::thread::scope(|scope| {
            // The limit ends the thread if the test fails.
            scope.spawn(|| (0..2000).take_while(|_| !is_over.load(Ordering::Relaxed)).for_each(|_| lab.batch(&churn)));
            for _ in 0..10 {
                processes.push(restart(&plan));
                removed.extend(observer.kernel.notifications().unwrap());
                removed
                    .retain(|change| matches!(change, Notification::RouteRemoved(route) if route.protocol == PROTOCOL));
            }
            is_over.store(true, Ordering::Relaxed);
        });

        assert_eq!(removed, []);
        assert_eq!(own_routes(lab).len(), NODES);
        for mut process in processes {
            process.repair();
            assert_eq!(process.report().counts, RouteCounts { installed: NODES, stale: 0, refused: 0 });
        }
    });
}

//! Random plans, learned routes, links, other programs and faults, at random moments of the reconciler's work.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::{Duration, Instant};

use ferrolb_fib::kernel::LOOP_TABLE;
use ferrolb_fib::memory::{DumpFault, Faults};
use ferrolb_fib::numbers::RETURN_PATH_TABLES;
use ferrolb_fib::plan::{KernelPlan, LoopPrevention, NodeAddress, Owner, ROUTE_METRIC, StaticRoute};
use ferrolb_fib::return_path::ReturnPath;
use ferrolb_fib::routes::{Hop, Installation, PROTOCOL, RouteEntry};
use ipnet::IpNet;
use rand::rngs::StdRng;
use rand::{RngExt as _, SeedableRng as _};

use crate::host::{Host, address, net, uplink, via};

/// Protocol number of the other program.
const OTHER: u8 = 4;
const PODS: [&str; 4] = ["10.244.2.0/24", "10.244.3.0/24", "fd00:244:2::/64", "fd00:244:3::/64"];
/// A pod network that is in every plan, and that no other program adds a route to.
const PROMISED: &str = "10.245.0.0/24";
/// Prefixes that contain each other, and next hops.
const NETWORKS: [&str; 8] =
    ["0.0.0.0/0", "10.8.0.0/15", "10.8.0.0/24", "10.9.0.0/24", "10.9.0.2/32", "10.0.1.0/24", "::/0", "fd00:8::/64"];

fn pick<T: Copy>(rng: &mut StdRng, values: &[T]) -> T {
    values[rng.random_range(0..values.len())]
}

/// A next hop of the family of a prefix: on either link, or behind a router.
fn next_hop(rng: &mut StdRng, prefix: &IpNet) -> &'static str {
    match prefix {
        IpNet::V4(_) => pick(rng, &["10.0.1.2", "10.0.1.3", "10.0.2.2", "10.8.0.2", "10.9.0.2", "10.9.9.2"]),
        IpNet::V6(_) => pick(rng, &["fd00:1::2", "fd00:2::2", "fd00:8::2"]),
    }
}

fn any_prefix(rng: &mut StdRng) -> IpNet {
    net(if rng.random_ratio(1, 3) { pick(rng, &PODS) } else { pick(rng, &NETWORKS) })
}

fn any_plan(rng: &mut StdRng) -> KernelPlan {
    let owner = if rng.random_ratio(1, 6) { pick(rng, &[Owner::Unknown, Owner::Nobody]) } else { Owner::Ferrolb };
    let mut plan = KernelPlan { owner, ..KernelPlan::default() };
    for network in PODS.map(net) {
        let node = address(next_hop(rng, &network));
        let route = match rng.random_range(0..8) {
            0 => continue,
            1 => StaticRoute::Blackhole,
            2 => StaticRoute::Gateway(node),
            3 => StaticRoute::Node(NodeAddress::Unknown),
            4 => StaticRoute::Node(NodeAddress::OnLink(node)),
            _ => StaticRoute::Node(NodeAddress::Routed(node)),
        };
        plan.static_routes.insert(network, route);
    }
    let node = address(next_hop(rng, &net(PROMISED)));
    plan.static_routes.insert(net(PROMISED), StaticRoute::Node(NodeAddress::Routed(node)));
    if rng.random() {
        let networks = vec![net(pick(rng, &["10.96.0.0/12", "fd00:96::/112"]))];
        let addresses = vec![address(pick(rng, &["10.0.1.1", "10.0.2.1"]))];
        plan.loop_prevention = Some(LoopPrevention { addresses, networks });
    }
    if owner == Owner::Ferrolb && rng.random() {
        let gateway = |_| (address(pick(rng, &["10.0.1.2", "10.0.1.3", "10.0.2.2", "fd00:1::2", "10.9.9.2"])), None);
        let mut gateways: Vec<_> = (0..3).map(gateway).collect();
        gateways.truncate(rng.random_range(0..4));
        plan.return_path = Some(ReturnPath { gateways, mask: pick(rng, &[0xf0, 0xf00]), ..ReturnPath::default() });
    }
    plan
}

/// A route of another program, or one that pretends to be the reconciler's.
fn any_route(rng: &mut StdRng, host: &Host) -> Option<RouteEntry> {
    let prefix = if rng.random_ratio(1, 8) { net("10.244.2.128/25") } else { any_prefix(rng) };
    let mut hops = Vec::new();
    for link in host.kernel.links().iter().filter(|link| link.up && !link.addresses.is_empty()) {
        let gateway =
            if prefix.addr().is_ipv4() { format!("10.0.{}.9", link.index) } else { format!("fd00:{}::9", link.index) };
        if rng.random() {
            hops.push(Hop { interface: link.index, gateway: Some(address(&gateway)), weight: 1, on_link: false });
        }
    }
    let first = hops.first()?;
    let route = RouteEntry::via(pick(rng, &[OTHER, OTHER, PROTOCOL]), prefix, first.gateway?, first.interface);
    Some(RouteEntry { hops, metric: pick(rng, &[100, ROUTE_METRIC, 5000]), ..route })
}

/// Makes one thing happen.
fn disturb(rng: &mut StdRng, host: &mut Host) {
    match rng.random_range(0..20) {
        0 | 1 => host.set_plan(any_plan(rng), rng.random()),
        2..=8 => {
            let prefix = if rng.random_ratio(1, 8) { net(PROMISED) } else { any_prefix(rng) };
            let next_hops: BTreeSet<_> = (0..rng.random_range(0..3)).map(|_| next_hop(rng, &prefix)).collect();
            host.learn(prefix, via(&Vec::from_iter(next_hops)));
        }
        9 | 10 => {
            let mut links = [uplink(1), uplink(2)];
            for link in &mut links {
                link.up = !rng.random_ratio(1, 8);
                link.carrier = link.up && !rng.random_ratio(1, 6);
                if rng.random_ratio(1, 8) {
                    link.addresses.clear();
                }
            }
            host.set_links(&links);
        }
        11..=13 => {
            if let Some(route) = any_route(rng, host) {
                host.kernel.add(route);
            }
        }
        14 => {
            let prefix = any_prefix(rng);
            host.kernel.remove(|route| [OTHER, PROTOCOL].contains(&route.protocol) && prefix.contains(&route.prefix));
        }
        15 => {
            host.kernel.remove(|route| route.protocol == PROTOCOL);
            host.kernel.remove_rules();
        }
        16 => host.restart(),
        17 => {
            let position = rng.random_range(0..20);
            let faults = [DumpFault::Repeat(position), DumpFault::Skip(position), DumpFault::Interrupt(position)];
            host.kernel.faults.dumps.push_back(pick(rng, &faults));
        }
        _ => {
            let faults = &mut host.kernel.faults;
            faults.refusal = rng.random_ratio(1, 4).then_some(12);
            faults.failures = rng.random_range(0..2);
            faults.overrun = rng.random_ratio(1, 4);
        }
    }
}

/// Takes a step, and checks what holds at every moment.
fn checked_step(host: &mut Host) {
    let has_promised = |host: &Host| host.routes_of(PROTOCOL).iter().any(|route| route.prefix == net(PROMISED));
    let had_promised = has_promised(host);
    let writes = host.kernel.writes();
    host.step();

    match host.desired.plan.owner {
        Owner::Unknown => assert_eq!(host.kernel.writes(), writes, "the kernel is left alone"),
        Owner::Ferrolb => assert!(has_promised(host) || !had_promised, "the route to a live node is removed"),
        Owner::Nobody | Owner::Bird => {}
    }
}

/// Checks what holds some time after the last fault.
fn check_at_rest(host: &mut Host) {
    let plan = Arc::clone(&host.desired.plan);
    let own = host.routes_of(PROTOCOL);
    let guarded = host.kernel.routes().filter(|route| route.table == LOOP_TABLE).count();
    let guard_rules = host.kernel.rules().iter().filter(|rule| rule.table == LOOP_TABLE).count();
    match plan.owner {
        Owner::Unknown | Owner::Bird => return,
        Owner::Nobody => return assert_eq!((own, guarded, guard_rules), (Vec::new(), 0, 0)),
        Owner::Ferrolb => {}
    }

    let links = Arc::clone(host.kernel.links());
    let has_address = |own| links.iter().any(|link| link.addresses.iter().any(|other| other.addr() == own));
    let guards = usize::from(plan.loop_prevention.as_ref().is_some_and(|it| has_address(it.addresses[0])));
    assert_eq!((guarded, guard_rules), (guards, guards));

    if let Some(path) = &plan.return_path {
        let desired: Vec<_> = path.routes(&links).0.iter().map(|route| (route.table, route.gateway)).collect();
        let routes = host.kernel.routes().filter(|route| RETURN_PATH_TABLES.contains(&route.table));
        let found: Vec<_> = routes.filter_map(|route| Some((route.table, route.hops[0].gateway?))).collect();
        assert_eq!(host.kernel.rules().len() - guards, desired.len());
        // A removal is made once, so a route that its dump has skipped may stay, without a rule.
        assert!(found == desired || desired.is_empty(), "{found:?} is not {desired:?}");
    }

    let installed = host.reconciler.fib().unwrap().iter().filter(|(_, _, state)| *state == Installation::Installed);
    for (prefix, route, _) in installed {
        let found: Vec<_> = own.iter().filter(|own| own.prefix == prefix).map(RouteEntry::route).collect();
        assert_eq!(found, [Some(route.clone())], "the kernel has what counts as installed for {prefix}");
    }
    for route in &own {
        let is_wanted = plan.static_routes.contains_key(&route.prefix) || host.rib.routes.contains_key(&route.prefix);
        assert!(is_wanted, "nothing asks for {route:?}");
    }

    for (network, route) in &plan.static_routes {
        let StaticRoute::Node(_) = route else { continue };
        let failure = host.report().failures.get(network);
        let has_carrier = |hop: &Hop| links.get(hop.interface).is_some_and(|link| link.carrier);
        let used = host.kernel.lookup(network.broadcast()).filter(|used| network.contains(&used.prefix));
        assert!(
            failure.is_some() || used.is_some_and(|used| used.hops.iter().any(has_carrier)),
            "{network} looks healthy"
        );

        let covering = route.address().and_then(|address| host.kernel.lookup(address));
        let is_neighbour =
            covering.is_some_and(|it| it.hops.iter().all(|hop| hop.gateway.is_none() && has_carrier(hop)));
        let is_contested = host.routes_of(OTHER).iter().any(|other| network.contains(&other.prefix));
        if is_neighbour && !is_contested && !host.rib.routes.contains_key(network) {
            assert_eq!(failure, None, "the node of {network} is a neighbour");
        }
    }

    let writes = host.kernel.writes();
    host.run(Duration::from_secs(20));
    assert_eq!(host.routes_of(PROTOCOL), own, "the routes are at rest");
    assert!(host.report().counts.refused > 0 || host.kernel.writes() == writes, "nothing is written at rest");
}

fn scenario(seed: u64) {
    let rng = &mut StdRng::seed_from_u64(seed);
    let mut host = Host::new();
    host.set_plan(any_plan(rng), false);
    for _ in 0..3 {
        for _ in 0..rng.random_range(1..40) {
            disturb(rng, &mut host);
            for _ in 0..pick(rng, &[0, 1, 3, 30]) {
                checked_step(&mut host);
            }
            host.now += Duration::from_millis(pick(rng, &[0, 0, 20, 300, 6000]));
        }

        host.kernel.faults = Faults::default();
        // The removal of all routes ends, and leaves what comes later to the next process.
        if host.desired.plan.owner == Owner::Nobody {
            host.restart();
        }
        host.run(Duration::from_secs(130));
        check_at_rest(&mut host);
    }
}

#[test]
#[expect(clippy::disallowed_methods, reason = "a run for a time reads the clock")]
fn after_events_of_any_kind_the_kernel_has_the_routes_or_the_report_says_why_not() {
    let number = |name: &str| std::env::var(name).ok().map(|text| text.parse::<u64>().expect("a number"));
    let first = number("SEED").unwrap_or(1);
    let until = number("FUZZ_SECONDS").map(|seconds| Instant::now() + Duration::from_secs(seconds));
    let iterations = if until.is_some() { u64::MAX } else { number("FUZZ_ITERATIONS").unwrap_or(30) };

    for seed in first..first.saturating_add(iterations) {
        if until.is_some_and(|until| until <= Instant::now()) {
            break;
        }
        assert!(std::panic::catch_unwind(|| scenario(seed)).is_ok(), "SEED={seed} fails");
    }
}

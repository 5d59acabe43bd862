//! Tests of the check of one link, in virtual time.

use proptest::prelude::*;
use rand::SeedableRng as _;
use rand::rngs::StdRng;

use super::*;

const GATEWAY: IpAddr = host(1);

const fn host(number: u8) -> IpAddr {
    IpAddr::V4(std::net::Ipv4Addr::new(192, 0, 2, number))
}

/// The link of one of some nodes, which are the hosts from 20 on.
fn link(me: u8, nodes: u8) -> CheckedLink {
    CheckedLink {
        source: host(20 + me),
        gateway: Some(GATEWAY),
        gateway_interval: Duration::from_secs(nodes.into()) / 7,
        nodes: (1..nodes).take(3).map(|step| host(20 + (me + step) % nodes)).collect(),
        lossy_nodes: BTreeSet::new(),
        failed_nodes: 0,
    }
}

/// Checks a link with a gateway and some nodes, which works for ten seconds. Returns the time from then until `is_found`.
#[expect(clippy::disallowed_methods, reason = "an arbitrary origin for virtual time")]
fn time_until(
    nodes: u8,
    seconds: u64,
    mut is_lost: impl FnMut(Request) -> bool,
    is_found: impl Fn(LinkHealth) -> bool,
) -> Option<Duration> {
    let mut check = LinkCheck::new(link(nodes, nodes + 1));
    let mut rng = StdRng::seed_from_u64(0);
    let gateway_interval = check.link.gateway_interval;

    let mut now = Instant::now();
    let fault = now + Duration::from_secs(10);
    let mut gateway_asked = None;
    while now < fault + Duration::from_secs(seconds) {
        let request = check.request(now, &mut rng).unwrap();
        if request.witness == GATEWAY {
            assert!(gateway_asked.replace(now).is_none_or(|before| before + gateway_interval <= now));
        }
        if now < fault || !is_lost(request) {
            check.answered(request.witness, MacAddr(2, 0, 0, 0, 0, 1));
        }

        now += REQUEST_INTERVAL;
        check.expire(now);
        if is_found(check.health) {
            return Some(now - fault);
        }
        assert!(check.request_at(1) >= Some(now));
        now = check.request_at(1).unwrap();
    }
    None
}

/// Runs the checks of all nodes on a link. After ten seconds, it loses the `share` of the frames between two hosts. Returns the time from
/// then until one node fails a check that another passes.
#[expect(clippy::disallowed_methods, reason = "an arbitrary origin for virtual time")]
fn time_until_move(seed: u64, nodes: u8, seconds: u64, share: impl Fn([IpAddr; 2]) -> f64) -> Option<Duration> {
    let mut rng = StdRng::seed_from_u64(seed);
    let mut checks: Vec<LinkCheck> = (0..nodes).map(|me| LinkCheck::new(link(me, nodes))).collect();
    let mut now = Instant::now();
    let fault = now + Duration::from_millis(rng.random_range(10_000..30_000));

    while now < fault + Duration::from_secs(seconds) {
        let lossy = checks.iter().filter(|check| check.health.losses == CheckResult::Bad);
        let lossy: BTreeSet<IpAddr> = lossy.map(|check| check.link.source).collect();
        for check in &mut checks {
            let lossy_nodes = &lossy - &[check.link.source].into();
            if lossy_nodes != check.link.lossy_nodes {
                check.update(CheckedLink { lossy_nodes, ..check.link.clone() });
            }

            check.expire(now);
            if check.request_at(1) <= Some(now) {
                let witness = check.request(now, &mut rng).unwrap().witness;
                if now < fault || rng.random_bool((1.0 - share([check.link.source, witness])).powi(2)) {
                    check.answered(witness, MacAddr(2, 0, 0, 0, 0, 1));
                }
            }
        }

        let differs = |of: fn(LinkHealth) -> CheckResult| {
            [CheckResult::Bad, CheckResult::Good]
                .iter()
                .all(|result| checks.iter().any(|check| of(check.health) == *result))
        };
        if differs(|health| health.losses) || differs(|health| health.answers) || differs(|health| health.gateway) {
            return Some(now - fault);
        }
        now += Duration::from_millis(50);
    }
    None
}

fn is_faulty(health: LinkHealth) -> bool {
    [health.answers, health.gateway, health.losses].contains(&CheckResult::Bad)
}

/// Loses a share of the frames in each direction.
fn lossy(seed: u64, share: f64) -> impl FnMut(Request) -> bool {
    let mut rng = StdRng::seed_from_u64(seed);
    move |_| rng.random_bool(share) || rng.random_bool(share)
}

#[test]
fn a_dead_link_and_a_silent_gateway_are_told_apart() {
    for nodes in 1..=3 {
        assert!(time_until(nodes, 4, |_| true, |health| health.answers == CheckResult::Bad).is_some());

        let to_gateway = |request: Request| request.witness == GATEWAY;
        assert!(time_until(nodes, 7, to_gateway, |health| health.gateway == CheckResult::Bad).is_some());
        assert_eq!(
            time_until(nodes, 600, to_gateway, |health| is_faulty(LinkHealth { gateway: CheckResult::Good, ..health })),
            None
        );
    }
}

#[test]
fn at_rest_there_is_less_than_a_request_a_second() {
    for nodes in 1..=3 {
        let mut requests = Vec::new();
        let note = |request| {
            requests.push(request);
            false
        };
        assert_eq!(time_until(nodes, 100, note, is_faulty), None);
        assert!((90..100).contains(&requests.len()), "{}", requests.len());
    }
}

#[test]
fn heavy_losses_are_found_in_time_and_one_percent_is_no_fault() {
    let found = |seconds, share, seeds| {
        (0..seeds).filter_map(|seed| time_until(2, seconds, lossy(seed, share), is_faulty)).count()
    };
    let found = [found(20, 0.3, 200), found(50, 0.1, 200), found(3600, 0.01, 10)];
    assert!(found[0] >= 194 && found[1] >= 196 && found[2] == 0, "{found:?}");
}

#[test]
fn a_lossy_node_has_a_successor_in_time_unless_all_nodes_are_lossy() {
    for nodes in [2, 3, 6] {
        let moves = |seconds, of_one: f64, of_others: f64| {
            let share = |hosts: [IpAddr; 2]| if hosts.contains(&host(20)) { of_one } else { of_others };
            (0..100).filter_map(|seed| time_until_move(seed, nodes, seconds, share)).count()
        };
        let moves = [moves(20, 0.3, 0.0), moves(80, 0.1, 0.0), moves(30, 0.1, 0.1)];
        assert!(moves[0] >= 97 && moves[1] == 100 && moves[2] <= 3, "{nodes} nodes: {moves:?}");
    }
}

#[test]
fn a_short_lucky_run_is_no_pass_for_a_link_that_was_lossy() {
    let mut losses = Losses::default();
    losses.compare_with(&[host(22)].into());
    let mut result_after = |answers, lost| {
        for witness in [GATEWAY, host(21)].into_iter().cycle().take(answers) {
            losses.answered(witness, lost);
        }
        losses.result()
    };

    assert_eq!(result_after(10, 1), CheckResult::Bad);
    assert_eq!(result_after(80, 0), CheckResult::Unknown);
    assert_eq!(result_after(100, 0), CheckResult::Good);
}

proptest! {
    #[test]
    fn fuzz_whatever_one_other_node_does_is_no_fault_of_this_link(nodes in 1..=3_u8, losses: Vec<bool>) {
        let mut losses = losses.into_iter().cycle();
        let is_lost = |request: Request| request.witness == host(20) && losses.next() != Some(false);
        prop_assert_eq!(time_until(nodes, 60, is_lost, is_faulty), None);
    }
}

//! Tests of the check of one link, in virtual time.

use proptest::prelude::*;
use rand::SeedableRng as _;
use rand::rngs::StdRng;

use super::*;

const GATEWAY: IpAddr = host(1);

const fn host(number: u8) -> IpAddr {
    IpAddr::V4(std::net::Ipv4Addr::new(192, 0, 2, number))
}

/// Checks a link with a gateway and some nodes, which works for ten seconds. Returns the time from then until `is_found`.
#[expect(clippy::disallowed_methods, reason = "an arbitrary origin for virtual time")]
fn time_until(
    nodes: u8,
    seconds: u64,
    mut is_lost: impl FnMut(Request) -> bool,
    is_found: impl Fn(LinkHealth) -> bool,
) -> Option<Duration> {
    let gateway_interval = Duration::from_secs(u64::from(nodes) + 1) / 7;
    let nodes = (0..nodes).map(|number| host(20 + number)).collect();
    let link = CheckedLink {
        source: host(10),
        mtu: 1500,
        gateway: Some(GATEWAY),
        gateway_interval,
        nodes,
        lossy_nodes: BTreeSet::new(),
    };
    let mut check = LinkCheck::new(link);

    let mut now = Instant::now();
    let fault = now + Duration::from_secs(10);
    let mut gateway_asked = None;
    while now < fault + Duration::from_secs(seconds) {
        let request = check.request(now).unwrap();
        if request.witness == GATEWAY {
            assert!(gateway_asked.replace(now).is_none_or(|before| before + gateway_interval <= now));
        }
        if now < fault || !is_lost(request) {
            check.answered(now, request.witness, MacAddr(2, 0, 0, 0, 0, 1));
        }

        now += REQUEST_INTERVAL;
        check.expire(now);
        if is_found(check.health) {
            return Some(now - fault);
        }
        assert!(check.request_at() >= Some(now));
        now = check.request_at().unwrap();
    }
    None
}

fn is_faulty(health: LinkHealth) -> bool {
    [health.answers, health.gateway, health.losses].contains(&CheckResult::Bad) || health.drops_large_frames
}

/// Loses a share of the frames in each direction.
fn lossy(seed: u64, share: f64) -> impl FnMut(Request) -> bool {
    let mut rng = StdRng::seed_from_u64(seed);
    move |_| rng.random_bool(share) || rng.random_bool(share)
}

#[test]
fn a_dead_link_a_silent_gateway_and_a_small_mtu_are_told_apart() {
    for nodes in 1..=3 {
        assert!(time_until(nodes, 2, |_| true, |health| health.answers == CheckResult::Bad).is_some());

        let to_gateway = |request: Request| request.witness == GATEWAY;
        assert!(time_until(nodes, 7, to_gateway, |health| health.gateway == CheckResult::Bad).is_some());
        assert_eq!(
            time_until(nodes, 600, to_gateway, |health| is_faulty(LinkHealth { gateway: CheckResult::Good, ..health })),
            None
        );

        assert!(time_until(nodes, 20, |request| request.is_large, |health| health.drops_large_frames).is_some());
        assert_eq!(
            time_until(
                nodes,
                600,
                |request| request.is_large,
                |health| is_faulty(LinkHealth { drops_large_frames: false, ..health })
            ),
            None
        );
    }
}

#[test]
fn heavy_losses_are_found_in_time_and_one_percent_is_no_fault() {
    let found = |seconds, share, seeds| {
        (0..seeds).filter_map(|seed| time_until(2, seconds, lossy(seed, share), is_faulty)).count()
    };
    let found = [found(10, 0.3, 200), found(50, 0.1, 200), found(3600, 0.01, 10)];
    assert!(found[0] >= 194 && found[1] >= 196 && found[2] == 0, "{found:?}");
}

proptest! {
    #[test]
    fn fuzz_whatever_one_other_node_does_is_no_fault_of_this_link(nodes in 1..=3_u8, losses: Vec<bool>) {
        let mut losses = losses.into_iter().cycle();
        let is_lost = |request: Request| request.witness == host(20) && losses.next() != Some(false);
        prop_assert_eq!(time_until(nodes, 60, is_lost, is_faulty), None);
    }
}

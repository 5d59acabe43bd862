//! Tests of the schedule, on a kernel that is a function.

use std::sync::Arc;

use ferrolb_netfilter::control_plane::Port;
use ferrolb_netfilter::dry_run::Stage;
use ferrolb_source::{Family, ObjectKey};
use proptest::prelude::*;

use super::*;

struct Fixture {
    runs: DryRuns,
    now: Instant,
    host: TestHost,
}

#[derive(Default)]
struct TestHost {
    has_policies: bool,
    lacks_routes: bool,
    /// Whether the pods are on another node, which is draining.
    is_draining: bool,
}

impl Host for TestHost {
    fn takes_default_route(&self, _: IpAddr) -> bool {
        self.lacks_routes
    }
    fn reaches_other_networks(&self, _: ferrolb_netfilter::table::Family) -> bool {
        true
    }
    fn has_network_policies(&self) -> bool {
        self.has_policies
    }
    fn is_me(&self, _: &str) -> bool {
        !self.is_draining
    }
    fn is_draining(&self, _: &str) -> bool {
        self.is_draining
    }
    fn is_down(&self, _: &str) -> bool {
        false
    }
    fn is_booting(&self) -> bool {
        false
    }
    fn may_be_stale(&self) -> bool {
        false
    }
}

fn address(network: u8, host: u8) -> IpAddr {
    [10, network, 0, host].into()
}

fn to_pod(pod: u8, stage: Stage) -> Trace {
    Trace { stage, destination: address(244, pod) }
}

impl Fixture {
    #[expect(clippy::disallowed_methods, reason = "an arbitrary origin for virtual time")]
    fn new(services: u8) -> Self {
        let mut fixture = Self { runs: DryRuns::default(), now: Instant::now(), host: TestHost::default() };
        fixture.set_pod(services, 0);
        fixture
    }

    fn set_pod(&mut self, services: u8, pod: u8) {
        let endpoint = Endpoint {
            node: Some("node-1".into()),
            usable: true,
            terminating: false,
            family: Some(Family::V4),
            address: Some(address(244, pod)),
            hash: None,
        };
        let target = Target::Service(ObjectKey::new("default", "web"), Arc::new(vec![endpoint]));
        let packets = (0..services).map(|number| Packet::of_client(address(10, number), Port::Tcp(80)));
        self.runs.set_targets(self.now, packets.map(|packet| (packet, target.clone())).collect());
    }

    /// Runs some rounds, and returns the number of their packets.
    fn run(&mut self, rounds: usize, kernel: impl Fn(Packet) -> Trace) -> usize {
        let mut sent = 0;
        for _ in 0..rounds {
            let traces: Vec<_> =
                self.runs.round(self.now).into_iter().map(|packet| (packet, Some(kernel(packet)))).collect();
            self.runs.handle(self.now, &traces, &self.host);
            self.now += INTERVAL;
            sent += traces.len();
        }
        sent
    }

    fn failures(&self) -> Vec<Failure> {
        self.runs.report().failed.iter().map(|run| run.failure).collect()
    }
}

#[test]
fn many_services_cost_one_packet_a_round_and_fail_together_within_four_rounds() {
    let mut fixture = Fixture::new(250);
    fixture.run(5, |_| to_pod(0, Stage::Passed));
    assert_eq!(fixture.run(100, |_| to_pod(0, Stage::Passed)), 100);

    fixture.run(4, |packet| Trace { stage: Stage::Passed, destination: packet.destination });
    assert!(fixture.runs.report().failed_checks().iter().any(|check| check.scope == Scope::All));
    fixture.run(12, |_| to_pod(0, Stage::Passed));
    assert_eq!(fixture.runs.report(), Report::default());
}

#[test]
fn an_address_that_fails_on_another_node_is_tried_at_once() {
    let mut fixture = Fixture::new(250);
    fixture.run(5, |_| to_pod(0, Stage::Passed));
    let failed = [Scope::Prefix(address(10, 200).into())].into();
    fixture.runs.set_others(fixture.now, OtherResults { failed, any_passes: true });
    fixture.run(2, |packet| to_pod((packet.destination == address(10, 200)).into(), Stage::Passed));
    assert_eq!(fixture.failures(), [Failure::NoEndpoint(address(244, 1))]);
}

#[test]
fn a_network_policy_and_a_router_that_knows_the_pods_are_no_failure() {
    let mut fixture = Fixture::new(1);
    let pod = address(244, 0);
    for (has_policies, lacks_routes, stage, failure) in [
        (true, false, Stage::Routed, None),
        (false, false, Stage::Routed, Some(Failure::Filtered(pod))),
        (false, true, Stage::Passed, None),
        (false, false, Stage::Passed, None),
        (false, true, Stage::Passed, Some(Failure::DefaultRoute(pod))),
    ] {
        fixture.host = TestHost { has_policies, lacks_routes, is_draining: false };
        fixture.run(2, |_| to_pod(0, stage));
        assert_eq!(fixture.failures(), failure.as_slice());
    }
}

#[test]
fn a_route_that_the_node_of_the_pod_withholds_is_no_failure_of_this_node() {
    let mut fixture = Fixture::new(1);
    fixture.run(2, |_| to_pod(0, Stage::Passed));

    fixture.host = TestHost { lacks_routes: true, is_draining: true, ..TestHost::default() };
    for stage in [Stage::Passed, Stage::Translated] {
        fixture.run(2, |_| to_pod(0, stage));
        assert_eq!(fixture.failures(), []);
    }

    fixture.host.lacks_routes = false;
    fixture.run(2, |_| to_pod(0, Stage::Routed));
    assert_eq!(fixture.failures(), [Failure::Filtered(address(244, 0))]);
}

proptest! {
    #[test]
    fn fuzz_a_kube_proxy_that_follows_within_two_seconds_never_fails(pods in prop::collection::vec(0..9_u8, 1..40), lag in 0..=4_usize) {
        let mut fixture = Fixture::new(3);
        for (round, pod) in pods.iter().enumerate() {
            fixture.set_pod(3, *pod);
            fixture.run(1, |_| to_pod(round.checked_sub(lag).map_or(0, |then| pods[then]), Stage::Passed));
            prop_assert_eq!(fixture.failures(), []);
        }

        fixture.set_pod(3, 9);
        fixture.run(7, |_| to_pod(0, Stage::Passed));
        prop_assert_eq!(fixture.failures().len(), 3);
    }
}

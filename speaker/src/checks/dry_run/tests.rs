//! Tests of the schedule, on a kernel that is a function.

use std::net::IpAddr;
use std::sync::Arc;

use ferrolb_gossip::{Facts, Identity, Impairment, Scope};
use ferrolb_netfilter::control_plane::Port;
use ferrolb_source::{Endpoint, ObjectKey};
use proptest::prelude::*;
use proptest::sample::select;

use super::targets::Target;
use super::*;
use crate::checks::{CheckReport, Failure, ROUND_INTERVAL};

const TRANSLATION: ImpairmentCause = ImpairmentCause::NOT_TRANSLATED;
const MINUTE: usize = 120;

struct Fixture {
    runs: DryRuns,
    now: Instant,
    view: View,
    context: TraceContext,
    /// The packets that a filter has dropped.
    drops: usize,
}

fn address(network: u8, host: u8) -> IpAddr {
    [10, network, host, 2].into()
}

fn port(service: u8) -> Scope {
    Scope::Tcp(address(10, service), 80)
}

fn ipv4() -> Scope {
    Scope::family_of(address(0, 0))
}

fn to_pod(pod: u8, stage: Stage) -> Trace {
    Trace { stage, destination: address(244, pod) }
}

fn untranslated(packet: Packet, stage: Stage) -> Trace {
    Trace { stage, destination: packet.destination }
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

impl Fixture {
    #[expect(clippy::disallowed_methods, reason = "an arbitrary origin for virtual time")]
    fn new(services: u8, pods: &[u8]) -> Self {
        let view = View::new(identity(0));
        let mut fixture =
            Self { runs: DryRuns::default(), now: Instant::now(), view, context: TraceContext::default(), drops: 0 };
        fixture.set_pods(services, pods);
        fixture
    }

    /// A hundred Services share a namespace.
    fn set_pods(&mut self, services: u8, pods: &[u8]) {
        let mut targets = Targets::new();
        for number in 0..services {
            let key = ObjectKey::new((number / 100).to_string().as_str(), "web");
            targets
                .insert(Packet::of_client(address(10, number), Port::Tcp(80)), Target::Service(key, endpoints(pods)));
        }
        self.runs.set_targets(self.now, targets);
    }

    /// Runs some rounds, and returns the number of their packets.
    fn run(&mut self, rounds: usize, mut kernel: impl FnMut(Packet) -> Trace) -> usize {
        let mut sent = 0;
        for _ in 0..rounds {
            self.runs.begin_round(self.now, &self.view);
            for _ in 0..BATCHES {
                let mut traces = Vec::new();
                for packet in self.runs.batch(self.context.has_policies) {
                    let mut trace = kernel(packet);
                    trace.stage = trace.stage.min(packet.last_stage);
                    self.drops += usize::from(matches!(trace.stage, Stage::Arrived | Stage::Routed));
                    traces.push((packet, Some(trace)));
                }
                self.runs.handle(self.now, &traces, self.context);
                sent += traces.len();
            }
            self.now += ROUND_INTERVAL;
        }
        sent
    }

    fn other(&mut self) -> &mut Facts {
        Arc::make_mut(self.view.facts.entry("1".into()).or_default())
    }

    fn report(&self) -> CheckReport {
        let mut report = CheckReport::default();
        self.runs.report(self.now, &self.view, &mut report);
        report
    }

    fn failures(&self) -> Vec<Failure> {
        self.report().failed_runs.iter().map(|run| run.failure).collect()
    }
}

#[test]
fn many_services_cost_one_packet_a_round_and_all_addresses_fail_only_if_another_node_passes() {
    let mut fixture = Fixture::new(250, &[0]);
    fixture.run(5, |_| to_pod(0, Stage::Passed));
    assert_eq!(fixture.run(100, |_| to_pod(0, Stage::Passed)), 100);

    fixture.run(1, |packet| untranslated(packet, Stage::Passed));
    assert!(fixture.report().failures.iter().all(|(_, scope)| scope.is_port()));
    fixture.other().passes = Some([(TRANSLATION, port(0))].into());
    assert!(fixture.report().failures.contains(&(TRANSLATION, ipv4())));

    fixture.run(3, |_| to_pod(0, Stage::Passed));
    assert_eq!(fixture.report().failures, [].into());
}

#[test]
fn a_speaker_that_starts_and_translates_nothing_holds_back_until_the_others_could_have_answered() {
    let mut fixture = Fixture::new(1, &[0]);
    for (rounds, holds_back) in [(1, true), (5, false)] {
        fixture.run(rounds, |packet| untranslated(packet, Stage::Passed));
        assert_eq!(fixture.report().failures.contains(&(TRANSLATION, ipv4())), holds_back);
    }
}

#[test]
fn the_failures_of_one_namespace_neither_widen_nor_hide_that_of_another() {
    let mut fixture = Fixture::new(102, &[0]);
    fixture.other().passes = Some((0..102).map(|service| (TRANSLATION, port(service))).collect());
    let passes = |packet: Packet| packet.destination == address(10, 101);
    fixture
        .run(9, |packet| if passes(packet) { to_pod(0, Stage::Passed) } else { untranslated(packet, Stage::Passed) });

    let failures = fixture.report().failures;
    assert!(failures.contains(&(TRANSLATION, port(100))) && failures.iter().all(|(_, scope)| scope.is_port()));
}

#[test]
fn a_port_that_fails_on_another_node_is_tried_before_its_pass_is_published() {
    let mut fixture = Fixture::new(250, &[0]);
    fixture.run(5, |_| to_pod(0, Stage::Passed));
    let failed = [200, 201, 255].map(|it| Impairment { cause: TRANSLATION, scope: port(it), is_confirmed: false });
    fixture.other().impairments = Some(failed.into());
    fixture.run(1, |packet| to_pod((packet.destination == address(10, 200)).into(), Stage::Passed));

    assert_eq!(fixture.failures(), [Failure::NoEndpoint(address(244, 1))]);
    assert!(fixture.report().passes.into_iter().filter(|(_, scope)| scope.is_port()).eq([(TRANSLATION, port(201))]));
}

#[test]
fn a_filter_fails_only_if_it_has_passed_before_and_no_program_enforces_policies() {
    for (has_passed, has_policies) in [(false, false), (true, false), (true, true)] {
        for is_early in [false, true] {
            let closed =
                |packet| if is_early { untranslated(packet, Stage::Arrived) } else { to_pod(0, Stage::Routed) };
            let mut fixture = Fixture::new(8, &[0]);
            fixture.context.has_policies = has_policies;
            fixture.run(has_passed.into(), |_| to_pod(0, Stage::Passed));
            fixture.run(20, closed);
            assert_eq!(fixture.failures().len(), if has_passed && !has_policies { 8 } else { 0 });
            assert_eq!(
                Vec::from_iter(fixture.report().passes),
                (!is_early).then_some((TRANSLATION, ipv4())).as_slice()
            );

            fixture.drops = 0;
            fixture.run(3 * MINUTE, closed);
            assert_eq!(fixture.drops, if has_policies && !is_early { 0 } else { 3 });

            fixture.run(MINUTE, |_| to_pod(0, Stage::Passed));
            let report = fixture.report();
            assert!(report.failures.is_empty() && !report.is_refused, "{report:?}");
        }
    }
}

#[test]
fn a_port_whose_pod_has_no_route_does_not_pass_the_filters() {
    let check @ (cause, scope) = (ImpairmentCause::FILTERED, port(0));
    let mut fixture = Fixture::new(1, &[1]);
    fixture.other().impairments = Some([Impairment { cause, scope, is_confirmed: true }].into());
    fixture.run(1, |_| to_pod(1, Stage::Passed));
    for (unrouted, passes) in [("2", true), ("1", false)] {
        let mut report = CheckReport { unrouted_nodes: [unrouted.into()].into(), ..CheckReport::default() };
        fixture.runs.report(fixture.now, &fixture.view, &mut report);
        assert_eq!(report.passes.contains(&check), passes);
    }
}

#[test]
fn a_firewall_that_reloads_has_recovered_before_its_failure_is_confirmed() {
    let mut fixture = Fixture::new(8, &[0]);
    for (rounds, stage) in [(9, Stage::Passed), (4, Stage::Routed), (3, Stage::Passed)] {
        fixture.run(rounds, |_| to_pod(0, stage));
    }
    assert_eq!(fixture.failures(), []);
}

proptest! {
    #[test]
    fn fuzz_a_kube_proxy_that_follows_within_two_seconds_never_fails(pods in prop::collection::vec(0..9_u8, 1..40), lag in 0..=4_usize) {
        let mut fixture = Fixture::new(3, &[0]);
        for (round, pod) in pods.iter().enumerate() {
            fixture.set_pods(3, &[*pod]);
            fixture.run(1, |_| to_pod(round.checked_sub(lag).map_or(0, |then| pods[then]), Stage::Passed));
            prop_assert_eq!(fixture.failures(), []);
        }

        fixture.set_pods(3, &[9]);
        fixture.run(7, |_| to_pod(0, Stage::Passed));
        prop_assert_eq!(fixture.failures().len(), 3);
    }

    #[test]
    fn fuzz_every_failure_ends_within_a_minute_of_its_repair(
        services in 1..4_u8,
        defects in prop::collection::vec((select(&[Stage::Arrived, Stage::Translated, Stage::Routed, Stage::Passed][..]), 0..4_u8, 1..12_usize), 1..6),
    ) {
        let mut fixture = Fixture::new(services, &[0, 1]);
        fixture.run(1, |_| to_pod(0, Stage::Passed));
        for (stage, pod, rounds) in defects {
            fixture.run(rounds, |packet| if pod == 3 || stage == Stage::Arrived { untranslated(packet, stage) } else { to_pod(pod, stage) });
        }

        fixture.run(MINUTE + 10, |_| to_pod(0, Stage::Passed));
        prop_assert_eq!((fixture.failures(), fixture.report().passes.len()), (vec![], 2));
        prop_assert_eq!(fixture.run(10, |_| to_pod(0, Stage::Passed)), 10);
    }

    #[test]
    fn fuzz_a_filter_that_never_changes_never_fails(
        stages in prop::collection::vec(select(&[Stage::Translated, Stage::Routed, Stage::Passed][..]), 4),
        choices in prop::collection::vec(0..4_u8, 1..99),
    ) {
        let mut fixture = Fixture::new(2, &[0, 1, 2, 3]);
        let mut traces = choices.into_iter().cycle().map(|pod| to_pod(pod, stages[usize::from(pod)]));
        for _ in 0..=MINUTE {
            fixture.run(1, |_| traces.next().unwrap());
            prop_assert_eq!(fixture.failures(), []);
        }
    }
}

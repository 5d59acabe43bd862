//! Tests of the probe, on a network that is a function.

use std::sync::Arc;

use ferrolb_fib::links::Links;
use ferrolb_fib::routes::MatchedRoute;
use ferrolb_gossip::{Identity, View};
use ferrolb_source::{Cluster, Endpoint, ObjectKey};
use proptest::prelude::*;
use proptest::sample::select;

use super::*;

/// What answers.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Network {
    Healthy,
    OnlySmall,
    OnlyNodes,
    OnlyPings,
    Router,
    Nothing,
}
use Network::{Healthy, Nothing, OnlyNodes, OnlyPings, OnlySmall, Router};

impl Network {
    fn result(self, Echo { destination, ttl, is_large }: Echo) -> EchoResult {
        match (self, ttl.is_some(), is_large) {
            (Nothing, ..) | (OnlySmall | OnlyNodes, _, true) | (OnlyNodes | OnlyPings, true, _) => EchoResult::Timeout,
            (Router, true, _) => EchoResult::TimeExceeded([192, 0, 2, 254].into()),
            (_, true, _) => EchoResult::TimeExceeded(destination),
            (_, false, _) => EchoResult::Reply,
        }
    }
}

/// The last report of a node with so many `others`, and the number of requests. Each network lasts for some seconds.
#[expect(clippy::disallowed_methods, reason = "the start of virtual time")]
fn run(others: u8, phases: &[(Network, usize)]) -> (CheckReport, usize) {
    let identity = |number| Identity::new(format!("n{number}").as_str(), ([192, 0, 2, number], 1).into(), 1);
    let mut view = View::new(identity(0));
    let mut cluster = Cluster::default();
    for number in 1..=others {
        let name = identity(number).name;
        let address = Some([10, 1, number, 2].into());
        let pod = Endpoint { node: Some(name.as_str().into()), usable: true, address, ..Endpoint::default() };
        cluster.endpoints.insert(ObjectKey::new("default", name.as_str()), Arc::new(vec![pod]));
        cluster.nodes.insert(name.to_string(), Arc::default());
        view.facts.insert(name.clone(), Arc::default());
        view.members.insert(name, identity(number));
    }

    let look_up =
        |to| Some(MatchedRoute { prefix: IpNet::new_assert(to, 24).trunc(), links: Vec::new(), has_gateway: true });
    let node = RoundInputs {
        cluster: &cluster,
        links: &Links::default(),
        view: &view,
        look_up: &look_up,
        received_packets: &|_| None,
    };
    let mut routes = Routes::default();
    routes.set_cluster(node);

    let family = Scope::Prefix(IpNet::default());
    let mut probe = PodProbe::default();
    let mut now = Instant::now();
    let mut requests = 0;
    for network in phases.iter().flat_map(|(network, seconds)| std::iter::repeat_n(*network, *seconds)) {
        let echoes: Echoes =
            probe.begin(now, family, node, &routes).into_iter().map(|it| (it, network.result(it))).collect();
        probe.handle(family, node, &routes, &echoes, false);
        requests += echoes.len();
        now += ECHO_INTERVAL;
    }

    let mut report = CheckReport::default();
    probe.report(family, &mut report);
    (report, requests)
}

#[test]
fn a_defect_is_named_and_impairs_only_with_two_probed_nodes() {
    for (network, cause) in [OnlyNodes, OnlySmall].into_iter().zip(PROBE_CAUSES) {
        for others in [1, 2] {
            let (report, _) = run(others, &[(Healthy, 1), (network, 7)]);
            assert_eq!(
                (report.unreached_nodes[&cause].len(), report.failures.len() + 1),
                (others.into(), others.into())
            );
        }
    }
}

#[test]
fn a_probe_that_was_never_answered_has_no_result_and_becomes_rare() {
    assert_eq!(run(9, &[(Healthy, 600)]).1, 600);
    for network in [OnlyNodes, OnlyPings, Router, Nothing] {
        let (report, requests) = run(9, &[(network, 600)]);
        assert_eq!(
            report,
            CheckReport { is_probe_unanswered: [OnlyNodes, Nothing].contains(&network), ..CheckReport::default() }
        );
        assert!(requests < 250, "{requests}");
    }
}

#[test]
fn a_lasting_defect_is_probed_every_three_seconds() {
    let requests = |seconds| run(3, &[(Healthy, 1), (OnlyNodes, seconds)]).1;
    assert_eq!(requests(90) - requests(30), 20 * PROBED_NODES * 4);
}

proptest! {
    #[test]
    fn fuzz_only_a_lasting_defect_is_a_failure_and_a_repair_ends_it(
        mut phases in prop::collection::vec((select(&[Healthy, OnlySmall, OnlyNodes, OnlyPings, Router, Nothing][..]), 1..9_usize), 0..9),
    ) {
        let (report, _) = run(3, &phases);
        let defects = phases.iter().filter(|(network, _)| [OnlySmall, OnlyNodes].contains(network));
        prop_assert!(report.failures.is_empty() || report.passes.is_empty() && defects.map(|(_, seconds)| seconds).sum::<usize>() >= 4);

        phases.push((Healthy, 61));
        let (report, _) = run(3, &phases);
        prop_assert_eq!((report.passes.len(), report.failures.len()), (2, 0));
    }
}

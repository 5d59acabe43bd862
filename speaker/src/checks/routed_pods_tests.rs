//! Tests of the probe across routers, on a network that is a function.

use std::sync::Arc;

use ferrolb_fib::links::Links;
use ferrolb_fib::routes::MatchedRoute;
use ferrolb_gossip::{BgpFamilies, Facts, Identity, View};
use ferrolb_source::{Cluster, Endpoint, Node, ObjectKey};
use proptest::prelude::*;
use proptest::sample::select;

use self::Network::{Blackhole, Dead, Healthy, Loop, NoErrors, NoRoute, Policy};
use super::*;

const SPINE: IpAddr = IpAddr::V4(std::net::Ipv4Addr::new(198, 51, 100, 1));

/// What happens to packets for pods. Each node is behind three routers.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Network {
    Healthy,
    /// The pods drop pings.
    Policy,
    /// The pods drop pings, and the probing node drops all errors.
    NoErrors,
    NoRoute,
    Loop,
    Blackhole,
    /// The node is out of reach too.
    Dead,
}

impl Network {
    fn result(self, Echo { destination, ttl, .. }: Echo) -> EchoResult {
        let IpAddr::V4(address) = destination else { unreachable!() };
        let [first, _, number, _] = address.octets();
        match (self, ttl.unwrap_or(64)) {
            (Dead, _) => EchoResult::Unreachable(SPINE),
            _ if first != 10 => EchoResult::Reply,
            (NoErrors, _) | (Blackhole, 2..) | (Policy, 5..) => EchoResult::Timeout,
            (NoRoute, 2..) => EchoResult::Unreachable(SPINE),
            (Loop, _) | (_, ..4) => EchoResult::TimeExceeded(SPINE),
            (_, 4) => EchoResult::TimeExceeded([192, 0, 2, number].into()),
            (Healthy, _) => EchoResult::Reply,
        }
    }
}

/// The last report of a node with so many `others`, and the number of requests. Each network lasts for some seconds.
#[expect(clippy::disallowed_methods, reason = "the start of virtual time")]
fn run(others: u8, have_sessions: bool, phases: &[(Network, usize)]) -> (CheckReport, usize) {
    let identity = |number| Identity::new(format!("n{number}").as_str(), ([192, 0, 2, number], 1).into(), 1);
    let established = [("leaf".to_owned(), BgpFamilies::default())].into();
    let with_session = Arc::new(Facts { established, ..Facts::default() });
    let mut view = View::new(identity(0));
    view.facts.insert(identity(0).name, Arc::clone(&with_session));
    let mut cluster = Cluster::default();
    for number in 1..=others {
        let name = identity(number).name;
        let address = Some([10, 1, number, 2].into());
        let pod = Endpoint { node: Some(name.as_str().into()), usable: true, address, ..Endpoint::default() };
        cluster.endpoints.insert(ObjectKey::new("default", name.as_str()), Arc::new(vec![pod]));
        let node = Node { internal_ips: vec![identity(number).addr.ip()], ..Node::default() };
        cluster.nodes.insert(name.to_string(), Arc::new(node));
        view.facts.insert(name.clone(), if have_sessions { Arc::clone(&with_session) } else { Arc::default() });
        view.members.insert(name, identity(number));
    }
    let look_up =
        |to| Some(MatchedRoute { prefix: IpNet::new_assert(to, 24).trunc(), links: vec![2], has_gateway: true });
    let links = Links::default();
    let inputs =
        RoundInputs { cluster: &cluster, links: &links, view: &view, look_up: &look_up, received_packets: &|_| None };
    let mut routes = Routes::default();
    routes.set_cluster(inputs);

    let family = Scope::Prefix(IpNet::default());
    let mut probe = RoutedProbe::default();
    let mut now = Instant::now();
    let mut requests = 0;
    for network in phases.iter().flat_map(|(network, seconds)| std::iter::repeat_n(*network, *seconds)) {
        let echoes: Echoes =
            probe.begin(now, family, inputs, &routes).into_iter().map(|it| (it, network.result(it))).collect();
        probe.handle(now, family, inputs, &echoes, false);
        requests += echoes.len();
        now += ECHO_INTERVAL;
    }

    let mut report = CheckReport::default();
    probe.report(family, inputs, &mut report);
    (report, requests)
}

fn losses(report: &CheckReport) -> Vec<Loss> {
    report.lost_at_routers.values().flat_map(BTreeMap::values).copied().collect()
}

#[test]
fn each_loss_is_named_within_eight_seconds() {
    for (network, have_sessions, loss) in [
        (NoRoute, true, Loss::NoRoute),
        (Loop, true, Loss::NoRoute),
        (Blackhole, true, Loss::NoRoute),
        (NoRoute, false, Loss::NoSession),
        (Blackhole, false, Loss::NoSession),
    ] {
        assert_eq!(losses(&run(2, have_sessions, &[(Healthy, 1), (network, 8)]).0), [loss; 2], "{network:?}");
    }
}

#[test]
fn the_probe_goes_on_to_the_nodes_beyond_those_that_fail() {
    assert_eq!(losses(&run(9, true, &[(NoRoute, 30)]).0).len(), 9);
}

#[test]
fn at_rest_each_of_three_nodes_gets_one_request_in_three_seconds() {
    for network in [Healthy, Policy] {
        let requests = |seconds| run(9, true, &[(network, seconds)]).1;
        assert_eq!(requests(90) - requests(30), 20 * PROBED_NODES);
    }
}

#[test]
fn silence_that_a_filter_may_explain_is_a_remark_and_becomes_rare() {
    for network in [NoErrors, Blackhole] {
        let (report, requests) = run(9, true, &[(network, 600)]);
        assert_eq!((losses(&report), report.silent_behind_routers.len()), (Vec::new(), PROBED_NODES));
        assert!(requests < 600, "{requests}");
    }
}

proptest! {
    #[test]
    fn fuzz_only_a_lasting_loss_is_reported_and_a_repair_ends_it(
        have_sessions: bool,
        mut phases in prop::collection::vec((select(&[Healthy, Policy, NoRoute, Loop, Blackhole, Dead][..]), 1..9_usize), 0..9),
    ) {
        let defects = phases.iter().filter(|(network, _)| [NoRoute, Loop, Blackhole].contains(network));
        let is_lasting = defects.map(|(_, seconds)| seconds).sum::<usize>() >= FAILED_AFTER;
        prop_assert!(is_lasting || losses(&run(3, have_sessions, &phases).0).is_empty());

        phases.push((Policy, 61));
        prop_assert_eq!(run(3, have_sessions, &phases).0, CheckReport::default());
    }
}

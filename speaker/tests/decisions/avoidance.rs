//! Outages in virtual time, and the endpoints that follow from them.

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::sync::Arc;
use std::time::{Duration, Instant};

use ferrolb_gossip::{Identity, LostMember, NodeName, Scope};
use ferrolb_netfilter::connection::Connection;
use ferrolb_source::{Endpoint, ObjectKey, Service, TopologyHints};
use ferrolb_speaker::Node;
use ferrolb_speaker::checks::CheckReport;
use ferrolb_speaker::checks::reachability::ProbeResult;
use ferrolb_speaker::network::LocalNode;
use ferrolb_speaker::node::{Input, Observation};
use ferrolb_speaker::plan::Outage::{self, Abandoned, Booting, GivenUp, Silent, Suspected};
use ferrolb_speaker::plan::{Avoidance, AvoidanceScope};
use ferrolb_speaker::rings::{Output, Rings, Spec};
use proptest::collection::vec;
use proptest::prelude::*;
use proptest::sample::select;
use proptest::test_runner::RngSeed;

use crate::living_choices::ZONE;
use crate::world::{World, endpoints, name, start, vip, web};

const NODES: [&str; 3] = ["node-a", "node-b", "node-c"];
const RESET_AFTER: u32 = 10;

/// The speaker of node-a, in a cluster with a pod on each node.
struct Scene {
    world: World,
    node: Node,
    now: Instant,
    /// The nodes that answer no probe.
    silent: Vec<&'static str>,
}

fn identity(node: &str) -> Identity {
    Identity::new(node, ([192, 0, 2, node.as_bytes()[5]], 7946).into(), 1)
}

fn pod(number: u8) -> IpAddr {
    [10, 244, 0, number].into()
}

/// A world with these pods: the number of the address, the node, and whether the pod is ready.
fn with_pods(pods: &[(u8, &str, bool)]) -> World {
    let mut world = World::new();
    world.options.avoid_endpoints = AvoidanceScope::External;
    for node in NODES {
        world.view.members.insert(name(node), identity(node));
        world.node(node, |object| object.internal_ips = vec![identity(node).addr.ip()]);
    }

    let mut list = Vec::new();
    for &(number, node, ready) in pods {
        list.push(format!("{{addresses: [{}], nodeName: {node}, conditions: {{ready: {ready}}}}}", pod(number)));
    }
    world.cluster.endpoints.insert(web(), Arc::new(endpoints(&format!("[{}]", list.join(",")))));
    world
}

fn follow(world: &World, now: Instant, outages: &BTreeMap<NodeName, Outage>, before: &Avoidance) -> Avoidance {
    Avoidance::new(now, &name("node-a"), &world.options, &world.cluster, outages, before)
}

/// The avoidance on node-a when nothing has changed for the time until a reset.
fn settled(world: &World, outages: &BTreeMap<NodeName, Outage>) -> Avoidance {
    let now = start();
    let first = follow(world, now, outages, &Avoidance::default());
    follow(world, now + Duration::from_secs(RESET_AFTER.into()), outages, &first)
}

impl Scene {
    fn new() -> Self {
        Self::with_reset_after(None)
    }

    fn with_reset_after(seconds: Option<u64>) -> Self {
        let mut world = with_pods(&[(1, "node-a", true), (2, "node-b", true), (3, "node-c", true)]);
        world.options.reset_after = seconds;
        let facts = Arc::new(ferrolb_gossip::Facts { boot_id: Some(1), ..Default::default() });
        world.view.facts.extend(NODES.map(|node| (name(node), Arc::clone(&facts))));
        let now = start();
        let mut scene = Self { node: world.machine("node-a", now).0, world, now, silent: Vec::new() };
        scene.world.send_view(&mut scene.node, now);
        scene.run(1);
        scene
    }

    fn lose(&mut self, node: &'static str) {
        self.silent.push(node);
        self.world.view.members.remove(node);
        self.world.view.lost.insert(name(node), LostMember::default());
        self.world.send_view(&mut self.node, self.now);
    }

    fn rejoin(&mut self, node: &str) {
        self.silent.retain(|other| *other != node);
        self.world.view.members.insert(name(node), identity(node));
        self.world.view.lost.remove(node);
        self.world.send_view(&mut self.node, self.now);
    }

    fn send_cluster(&mut self) {
        self.node.handle(self.now, Input::Cluster(Arc::new(self.world.cluster.clone())));
    }

    /// Lets seconds pass, and returns the outage of node-c.
    fn run(&mut self, seconds: u32) -> Option<Outage> {
        for _ in 0..seconds * 10 {
            self.now += Duration::from_millis(100);
            for probe in self.node.poll_probes(self.now) {
                let is_silent = self.silent.contains(&probe.node.as_str());
                self.node.probed(self.now, &probe, if is_silent { ProbeResult::Silent } else { ProbeResult::Answered });
            }
        }
        self.node.outages().remove("node-c")
    }
}

#[test]
fn an_outage_begins_at_once_and_lasts_for_as_long_as_the_node_has_endpoints() {
    let mut scene = Scene::new();
    scene.lose("node-c");
    assert_eq!([0, 10, 2, 600].map(|seconds| scene.run(seconds)), [Suspected, Silent, Abandoned, Abandoned].map(Some));
    assert!(scene.node.machines().unreachable().is_empty(), "reports end after a minute");

    scene.world.cluster = with_pods(&[(3, "node-c", false)]).cluster;
    scene.send_cluster();
    assert_eq!([55, 10].map(|seconds| scene.run(seconds)), [Some(Abandoned), None]);
}

#[test]
fn an_answer_ends_a_suspicion_at_once_and_a_death_soon_after_the_speaker_is_back_or_after_a_minute() {
    for (silence, outage) in [(0, None), (5, Some(Booting))] {
        let mut scene = Scene::new();
        for rejoins in [true, false] {
            scene.lose("node-c");
            scene.run(silence);
            scene.silent.clear();
            assert_eq!(scene.run(2), outage);
            if rejoins {
                if outage.is_some() {
                    let facts = ferrolb_gossip::Facts { boot_id: Some(2), ..Default::default() };
                    scene.world.view.facts.insert(name("node-c"), Arc::new(facts));
                }
                scene.rejoin("node-c");
                assert_eq!(
                    [0, 4].map(|seconds| scene.run(seconds)),
                    [outage.clone(), outage.clone()],
                    "the speaker may be back before the pods"
                );
            }
            assert_eq!(scene.run(if rejoins { 2 } else { 60 }), None);
        }
    }
}

#[test]
fn a_node_that_sees_no_member_resets_nobody_and_counts_again_when_it_meets_one() {
    let mut scene = Scene::new();
    scene.lose("node-b");
    scene.lose("node-c");
    assert_eq!(scene.run(300), Some(Silent));

    for node in ["node-b", "node-c"] {
        scene.world.node(node, |node| node.ready = Some(false));
    }
    scene.send_cluster();
    assert_eq!(scene.run(300), Some(Silent));

    scene.rejoin("node-b");
    assert_eq!([9, 3].map(|seconds| scene.run(seconds)), [Silent, GivenUp].map(Some));
}

#[test]
fn idle_clients_wait_for_kubernetes_or_for_a_minute_without_it_unless_a_time_is_set() {
    let mut scene = Scene::new();
    scene.lose("node-c");
    assert_eq!(scene.run(100), Some(Abandoned));
    scene.node.observe(scene.now, Observation::ApiServerFailure(Some(String::new())));
    assert_eq!([58, 4].map(|seconds| scene.run(seconds)), [Abandoned, GivenUp].map(Some));

    for (seconds, expected) in [(3, GivenUp), (0, Silent)] {
        let mut scene = Scene::with_reset_after(Some(seconds));
        scene.lose("node-c");
        assert_eq!([3, 2, 100].map(|seconds| scene.run(seconds)), [Silent, expected.clone(), expected].map(Some));
    }
}

#[test]
fn the_time_until_a_reset_begins_with_a_living_pod_and_again_after_its_loss() {
    let world = with_pods(&[(2, "node-b", true), (3, "node-c", true)]);
    let began = start();
    let mut avoidance = Avoidance::default();
    for (seconds, other, is_reset) in [
        (0, Some(Silent), false),
        (20, None, false),
        (29, Some(Outage::Sick(None)), false),
        (31, None, false),
        (40, None, false),
        (41, None, true),
    ] {
        let mut outages = BTreeMap::from([(name("node-c"), GivenUp)]);
        outages.extend(other.map(|outage| (name("node-b"), outage)));
        let now = began + Duration::from_secs(seconds);
        let next = follow(&world, now, &outages, &avoidance);
        assert_eq!(next.ends_if_sending(&answered(vip(), 3)), is_reset, "{seconds} s");
        assert!(next.ends_more_than(&avoidance) || !is_reset);
        assert!(seconds != 40 || next.next_deadline(now) == Some(now + Duration::from_secs(1)));
        avoidance = next;
    }
}

#[test]
fn only_a_pod_that_kube_proxy_chooses_on_this_node_is_a_reason_to_reset() {
    let zone = |name: &str| format!("hints: {{forZones: [{{name: {name}}}]}}");
    let node = |name: &str| format!("hints: {{forNodes: [{{name: {name}}}], forZones: [{{name: here}}]}}");
    let terminating = || "conditions: {ready: false, serving: true}".to_owned();
    let plain = || "conditions: {}".to_owned();
    for (living, dead, has_affinity, is_reset) in [
        (plain(), plain(), false, true),
        (plain(), plain(), true, false),
        (plain(), "conditions: {ready: false}".to_owned(), true, true),
        (terminating(), plain(), false, false),
        (terminating(), terminating(), false, true),
        (zone("there"), zone("here"), false, false),
        (zone("here"), zone("here"), false, true),
        (zone("there"), zone("there"), false, true),
        (plain(), zone("here"), false, true),
        (node("node-b"), node("node-a"), false, false),
        (node("node-b"), node("node-c"), false, true),
    ] {
        let mut world = with_pods(&[]);
        let labels = serde_yaml::from_str("topology.kubernetes.io/zone: here").unwrap();
        world.node("node-a", |node| node.labels = labels);
        let service = Service { has_session_affinity: has_affinity, ..Service::clone(&world.cluster.services[&web()]) };
        world.cluster.services.insert(web(), Arc::new(service));
        let list = format!(
            "[{{addresses: [{}], nodeName: node-b, {living}}}, {{addresses: [{}], nodeName: node-c, {dead}}}]",
            pod(2),
            pod(3)
        );
        world.cluster.endpoints.insert(web(), Arc::new(endpoints(&list)));

        let avoidance = settled(&world, &[(name("node-c"), GivenUp)].into());
        assert_eq!(avoidance.ends_if_sending(&answered(vip(), 3)), is_reset, "{list}, affinity: {has_affinity}");
    }
}

#[test]
fn the_rings_of_a_node_that_sees_no_member_delay_resets_whatever_kubernetes_says_of_the_others() {
    let settles = |Scene { world, now, .. }: &Scene| {
        let spec = Spec::new(Arc::new(world.view.clone()), &world.cluster, &world.plan("node-a"), LocalNode::default());
        let mut rings = Rings::new(*now, spec, false);
        for minutes in 1..5 {
            rings.handle_deadline(*now + Duration::from_secs(60 * minutes));
        }
        std::iter::from_fn(|| rings.poll()).any(|output| matches!(output, Output::Kernel(rules, _) if rules.is_settled))
    };

    let mut scene = Scene::new();
    scene.lose("node-b");
    assert!(settles(&scene));
    scene.lose("node-c");
    assert!(!settles(&scene));
    for node in ["node-b", "node-c"] {
        scene.world.node(node, |node| node.ready = Some(false));
    }
    assert!(!settles(&scene));
}

#[test]
fn a_stall_of_this_node_does_not_count_as_the_silence_of_another() {
    let mut scene = Scene::new();
    scene.lose("node-c");
    scene.run(1);
    scene.now += Duration::from_secs(30);
    assert_eq!(scene.run(1), Some(Silent));
}

#[test]
fn a_new_speaker_avoids_a_silent_node_for_a_minute_and_resets_nobody() {
    let mut scene = Scene::new();
    scene.lose("node-c");
    scene.node = scene.world.machine("node-a", scene.now).0;
    assert_eq!([1, 50, 10].map(|seconds| scene.run(seconds)), [Some(Silent), Some(Silent), None]);
}

#[test]
fn a_deleted_endpoint_is_avoided_until_its_address_appears_on_a_living_node() {
    let outages = [(name("node-c"), Silent)].into();
    let mut avoidance = Avoidance::default();
    for (second, expected) in [((3, "node-c", true), 1), ((2, "node-b", true), 1), ((3, "node-b", false), 0)] {
        let world = with_pods(&[(1, "node-a", true), second]);
        avoidance = follow(&world, start(), &outages, &avoidance);
        assert_eq!((avoidance.avoided.len(), avoidance.endpoints.len()), (expected, expected));
    }
}

#[test]
fn each_service_is_judged_by_its_own_slices() {
    let mut world = with_pods(&[(1, "node-a", true), (3, "node-c", true)]);
    let (tenant, address) = (ObjectKey::new("tenant", "other"), IpAddr::from([10, 0, 0, 9]));
    let service =
        Service { ingress: [address].into_iter().collect(), ..Service::clone(&world.cluster.services[&web()]) };
    world.cluster.services.insert(tenant.clone(), Arc::new(service));

    let outages = [(name("node-c"), GivenUp)].into();
    for pods in [&[(3, "node-c", true)][..], &[(1, "node-c", true), (3, "node-a", true)]] {
        world.cluster.endpoints.insert(tenant.clone(), Arc::clone(&with_pods(pods).cluster.endpoints[&web()]));
        let avoidance = settled(&world, &outages);
        for (to, number, is_dead) in [(vip(), 3, true), (vip(), 1, false), (address, 3, false)] {
            let is_avoided = avoidance.avoided.contains(&pod(number)) && !avoidance.spared.contains(&(to, pod(number)));
            assert_eq!((is_avoided, avoidance.ends(&answered(to, number))), (is_dead, is_dead), "{pods:?}: {to}");
        }
    }
}

#[test]
fn all_covers_a_service_of_which_the_speaker_has_only_the_slices() {
    let mut world = with_pods(&[(1, "node-a", true), (3, "node-c", true)]);
    world.cluster.services.remove(&web());
    world.node("node-c", |node| node.internal_ips = vec![pod(9)]);
    let servers = endpoints(&format!("[{{addresses: [{}]}}, {{addresses: [{}]}}]", pod(8), pod(9)));
    world.cluster.endpoints.insert(ObjectKey::new("default", "kubernetes"), Arc::new(servers));

    for (scope, outage, expected) in [
        (AvoidanceScope::External, Abandoned, &[][..]),
        (AvoidanceScope::All, Abandoned, &[3, 9]),
        (AvoidanceScope::All, Outage::Lossy, &[3, 9]),
        (AvoidanceScope::All, Outage::Sick(None), &[3]),
        (AvoidanceScope::All, Outage::Sick(Some(ferrolb_source::Family::V6)), &[]),
    ] {
        world.options.avoid_endpoints = scope;
        let avoidance = settled(&world, &[(name("node-c"), outage.clone())].into());
        assert_eq!(avoidance.avoided, expected.iter().copied().map(pod).collect());
        assert_eq!(
            avoidance.ends_if_sending(&answered([10, 96, 0, 1].into(), 3)),
            scope == AvoidanceScope::All && outage == Abandoned
        );
    }
}

#[test]
fn a_sick_endpoint_is_better_than_a_dead_one() {
    let world = with_pods(&[(2, "node-b", true), (3, "node-c", true)]);
    let outages = [(name("node-b"), Outage::Lossy), (name("node-c"), Silent)].into();
    assert_eq!(settled(&world, &outages).avoided, [pod(3)].into());
}

#[test]
fn no_sick_node_is_avoided_if_more_than_a_third_would_be() {
    let mut scene = Scene::new();
    let report = CheckReport { sick_nodes: [(name("node-c"), [Scope::All].into())].into(), ..CheckReport::default() };
    scene.node.observe(scene.now, Observation::CheckReport(Arc::new(report)));
    assert_eq!(scene.run(1), Some(Outage::Lossy));

    scene.lose("node-b");
    assert_eq!((scene.run(1), scene.node.outages().remove("node-b")), (None, Some(Silent)));
}

#[test]
fn pods_without_a_route_are_avoided_within_the_limit_of_their_namespace() {
    let mut scene = Scene::new();
    let mut outage = |of_web: &[(&str, u8)]| {
        let by_node = |pods: &[(&str, u8)]| pods.iter().map(|(node, it)| (name(node), [pod(*it)].into())).collect();
        let of_tenant = by_node(&[("node-b", 8), ("node-c", 9)]);
        let unrouted_pods = [("default".into(), by_node(of_web)), ("tenant".into(), of_tenant)].into();
        let report = CheckReport { unrouted_pods, ..CheckReport::default() };
        scene.node.observe(scene.now, Observation::CheckReport(Arc::new(report)));
        scene.run(1)
    };
    assert_eq!(outage(&[]), None);
    assert_eq!(outage(&[("node-c", 3)]), Some(Outage::Unrouted([pod(3)].into())));
    assert_eq!(outage(&[("node-b", 2), ("node-c", 3)]), None);

    let world = with_pods(&[(2, "node-c", true), (3, "node-c", true)]);
    let avoidance = settled(&world, &[(name("node-c"), Outage::Unrouted([pod(3)].into()))].into());
    assert_eq!(avoidance.avoided, [pod(3)].into(), "the node's other block has a route");
    assert!(!avoidance.ends_if_sending(&answered(vip(), 3)));
}

#[test]
fn only_an_endpoint_that_kube_proxy_chooses_replaces_a_dead_one() {
    let is_avoided = |edit: fn(&mut Endpoint)| {
        let mut world = with_pods(&[(2, "node-b", true), (3, "node-c", true)]);
        world.node("node-a", |node| node.labels = [(ZONE.to_owned(), "a".to_owned())].into_iter().collect());
        let mut pods = world.cluster.endpoints_of(&web()).to_vec();
        for pod in &mut pods {
            pod.ports = serde_yaml::from_str("http/TCP").unwrap();
            pod.hints = Some(TopologyHints { nodes: Vec::new(), zones: vec!["a".to_owned()] }.into());
        }
        edit(&mut pods[0]);
        world.cluster.endpoints.insert(web(), Arc::new(pods));

        let avoidance = settled(&world, &[(name("node-c"), Abandoned)].into());
        assert_eq!(avoidance.ends_if_sending(&answered(vip(), 3)), !avoidance.avoided.is_empty());
        avoidance.avoided.contains(&pod(3))
    };

    assert!(is_avoided(|_| ()));
    assert!(is_avoided(|pod| pod.hints = None), "the hints of only some endpoints do not count");
    assert!(!is_avoided(|pod| pod.hints = Some(TopologyHints { nodes: Vec::new(), zones: vec!["b".into()] }.into())));
    assert!(!is_avoided(|pod| pod.terminating = true));
    assert!(!is_avoided(|pod| pod.ports = serde_yaml::from_str("metrics/TCP").unwrap()));
}

fn answered(address: IpAddr, number: u8) -> Connection {
    Connection {
        is_tcp: true,
        source: ([198, 51, 100, 1], 1024).into(),
        destination: (address, 80).into(),
        endpoint: Some(pod(number)),
        masqueraded: None,
        has_reply: true,
        timeout: Duration::ZERO,
        mark: 0,
    }
}

proptest! {
    #![proptest_config(ProptestConfig { rng_seed: RngSeed::Fixed(54), ..ProptestConfig::default() })]

    #[test]
    fn a_node_is_abandoned_only_after_the_whole_time_of_silence_seen_by_a_majority(
        steps in vec((select(&NODES[1..]), 0..16_u32), 1..12),
    ) {
        let mut scene = Scene::new();
        for (node, seconds) in steps {
            if scene.silent.contains(&node) { scene.rejoin(node) } else { scene.lose(node) }
            let outage = scene.run(seconds);

            prop_assert_eq!(outage.is_some(), scene.silent.contains(&"node-c"));
            if scene.silent != ["node-c"] || seconds <= RESET_AFTER {
                prop_assert_ne!(outage, Some(Abandoned));
            } else if seconds > RESET_AFTER + 2 {
                prop_assert_eq!(outage, Some(Abandoned));
            }
        }
    }

    #[test]
    fn only_endpoints_with_a_living_alternative_are_avoided_and_only_abandoned_ones_lose_answered_connections(
        pods in vec((0..8_u8, select(&NODES[..]), any::<bool>()), 0..8),
        outage in select(&[Suspected, Silent, Abandoned, GivenUp, Booting][..]),
    ) {
        let world = with_pods(&pods);
        let outages = BTreeMap::from([(name("node-c"), outage.clone())]);
        let avoidance = settled(&world, &outages);

        let is_dead = |number| pods.iter().all(|(other, node, _)| *other != number || *node == "node-c");
        let has_living = pods.iter().any(|(number, _, is_ready)| *is_ready && !is_dead(*number));
        for &(number, ..) in &pods {
            prop_assert_eq!(avoidance.avoided.contains(&pod(number)), is_dead(number) && has_living);

            let answered = answered(vip(), number);
            let is_reset = is_dead(number) && has_living && matches!(outage, Abandoned | GivenUp);
            let is_ready = pods.iter().any(|(other, _, is_ready)| *other == number && *is_ready);
            prop_assert_eq!(avoidance.ends_if_sending(&answered), is_reset);
            prop_assert_eq!(avoidance.ends(&answered), is_reset && (outage == GivenUp || !is_ready));
            let to_cluster_ip = Connection { destination: ([10, 96, 0, 1], 80).into(), ..answered };
            prop_assert!(!avoidance.ends_if_sending(&to_cluster_ip));
        }
    }
}

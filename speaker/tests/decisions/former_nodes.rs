//! Nodes that were deleted or replaced, and nodes that return after an outage.

use std::collections::BTreeSet;
use std::net::IpAddr;
use std::sync::Arc;
use std::time::{Duration, Instant};

use ferrolb_gossip::{self as gossip, Facts, Identity, Impairment, ImpairmentCause, LostMember, RingFacts, Scope};
use ferrolb_netfilter::probe::Answer;
use ferrolb_speaker::admin::FaultCode;
use ferrolb_speaker::faults::{self, DriverState};
use ferrolb_speaker::network::LocalNode;
use ferrolb_speaker::node::{Input, Node, Observation, Output};
use ferrolb_speaker::plan::Destinations;
use ferrolb_speaker::rings::{self, Rings, Spec};

use crate::world::{World, name, start, vip};

fn address(number: u8) -> IpAddr {
    [192, 0, 2, number].into()
}

#[test]
fn gossip_learns_the_nodes_only_from_a_list_that_is_complete() {
    let sent = |node: &mut Node| {
        let mut lists = Vec::new();
        while let Some(output) = node.poll() {
            if let Output::Gossip(gossip::Input::Nodes(names)) = output {
                lists.push(names.map(|names| names.len()));
            }
        }
        lists
    };
    let mut world = World::new();
    let now = start();
    let (mut node, _) = world.machine("node-a", now);
    let mut send = |node: &mut Node, deleted: &str, authoritative| {
        world.cluster.nodes.remove(deleted);
        world.cluster.authoritative = authoritative;
        node.handle(now, Input::Cluster(Arc::new(world.cluster.clone())));
        sent(node)
    };

    assert_eq!(send(&mut node, "", false), []);
    assert_eq!(send(&mut node, "node-c", false), [Some(2)]);
    assert_eq!(send(&mut node, "node-b", false), [None], "a plain host may list only itself");
    assert_eq!(send(&mut node, "", true), [Some(1)]);
    for (failure, expected) in [(Some(String::new()), None), (None, Some(1))] {
        node.observe(now, Observation::ApiServerFailure(failure));
        assert_eq!(sent(&mut node), [expected]);
    }
}

/// The rings of node-a, whose probes are all answered.
struct Scene {
    spec: Spec,
    rings: Rings,
    now: Instant,
}

impl Scene {
    /// The Nodes have the addresses with these numbers, and no speakers yet.
    fn new(nodes: &[(&str, u8)]) -> Self {
        let world = World::new();
        let subnets = vec!["192.0.2.0/24".parse().unwrap()];
        let local = LocalNode { addresses: vec![address(1)], mac: Some([2; 6]), subnets, ..LocalNode::default() };
        let view = gossip::View::new(Identity::new("node-a", (address(1), 7946).into(), 1));
        let view = Arc::new(gossip::View { ready: true, ..view });
        let mut spec = Spec::new(view, &world.cluster, &world.plan("node-a"), local);
        spec.owners.clear();
        spec.kept_connections = Arc::new(Destinations { addresses: [vip()].into(), ..Destinations::default() });
        spec.nodes = nodes.iter().map(|(node, number)| (name(node), vec![address(*number)])).collect();
        let now = start();
        Self { rings: Rings::new(now, spec.clone(), false), spec, now }
    }

    fn join(&mut self, node: &str, number: u8) {
        let ranges = RingFacts::ranges_of(&[vip()].into());
        let ring = Some(RingFacts { addresses: vec![address(number)], ranges, ..RingFacts::default() });
        let view = Arc::make_mut(&mut self.spec.view);
        view.members.insert(name(node), Identity::new(node, (address(number), 7946).into(), 1));
        view.facts.insert(name(node), Arc::new(Facts { ring, ..Facts::default() }));
    }

    fn lose(&mut self, node: &str) {
        let view = Arc::make_mut(&mut self.spec.view);
        view.members.remove(node);
        view.facts.remove(node);
        view.lost.insert(name(node), LostMember::default());
    }

    /// The members of the ring, a minute after the changes.
    fn members(&mut self) -> Vec<String> {
        let mut members = Vec::new();
        self.rings.handle(self.now, rings::Input::Spec(Box::new(self.spec.clone())));
        for _ in 0..600 {
            self.now += Duration::from_millis(100);
            self.rings.handle_deadline(self.now);
            while let Some(output) = self.rings.poll() {
                if let rings::Output::Probe(_, next_hop) = output {
                    self.rings.handle(self.now, rings::Input::Answer(next_hop, Answer::TwoWay));
                } else if let rings::Output::Status(status) = output {
                    members = status.members[&vip()].nodes.iter().map(|member| member.node.to_string()).collect();
                }
            }
        }
        members
    }
}

#[test]
fn a_node_whose_address_answers_stays_in_the_rings_until_a_member_has_that_address_or_gossip_forgets_it() {
    let mut scene = Scene::new(&[]);
    scene.join("old", 2);
    assert_eq!(scene.members(), ["old"]);
    scene.lose("old");
    assert_eq!(scene.members(), ["old"]);
    scene.join("new", 2);
    assert_eq!(scene.members(), ["new"]);

    scene.lose("new");
    assert_eq!(scene.members(), ["new"]);
    Arc::make_mut(&mut scene.spec.view).lost.clear();
    assert_eq!(scene.members(), [""; 0]);
}

#[test]
fn nodes_without_a_speaker_count_once_for_each_address_and_only_while_they_exist() {
    let mut scene = Scene::new(&[("before-this-one", 1), ("first", 2), ("second", 2), ("third", 3)]);
    assert_eq!(scene.members(), ["first", "third"]);
    scene.spec.nodes.remove("third");
    assert_eq!(scene.members(), ["first"]);
}

type History<'a> = &'a [(&'a [Impairment], u64)];

#[test]
fn a_kube_proxy_is_called_stuck_unless_half_of_the_nodes_have_just_regained_the_api_server() {
    let of_all = |cause, is_confirmed| Impairment { cause, scope: Scope::All, is_confirmed };
    let stale = of_all(ImpairmentCause::NOT_TRANSLATED, true);
    let [outage, held_down] = [true, false].map(|it| of_all(ImpairmentCause::API_SERVER_UNREACHABLE, it));
    let [stuck, lagging] = [FaultCode::DryRunFailed, FaultCode::ProxyCatchingUp];

    // The impairments of the other nodes, each with the seconds for which they last, and what is reported in the end.
    let histories: [(History<'_>, FaultCode); 6] = [
        (&[(&[stale], 1)], stuck),
        (&[(&[outage], 300), (&[held_down, stale], 10), (&[stale], 70)], lagging),
        (&[(&[outage], 300), (&[held_down, stale], 10), (&[stale], 90)], stuck),
        (&[(&[held_down], 10), (&[stale], 70)], lagging),
        (&[(&[held_down], 10), (&[held_down, stale], 90)], stuck),
        (&[(&[stale], 10), (&[outage, stale], 60), (&[stale], 1)], stuck),
    ];
    let of_two = histories.map(|(history, expected)| (history, &["node-b", "node-c"][..], expected));
    let of_one = histories.map(|(history, _)| (history, &["node-b"][..], stuck));
    for (history, others, expected) in of_two.into_iter().chain(of_one) {
        let mut world = World::new();
        let mut now = start();
        let (mut node, _) = world.machine("node-a", now);
        for (impairments, seconds) in history {
            let impairments = Some(impairments.iter().copied().collect());
            let facts = Arc::new(Facts { impairments, ..Facts::default() });
            world.view.facts.extend(others.iter().map(|node| (name(node), Arc::clone(&facts))));
            world.send_view(&mut node, now);
            now += Duration::from_secs(*seconds);
        }

        let found = faults::of_node(node.time(now), &node, &DriverState::default());
        let codes = found.iter().map(|fault| fault.code).filter(|code| [stuck, lagging].contains(code));
        assert_eq!(codes.collect::<BTreeSet<_>>(), [expected].into(), "{others:?}: {history:?}");
    }
}

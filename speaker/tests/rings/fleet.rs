//! The probes of one speaker in a large cluster.

use std::collections::BTreeSet;
use std::net::IpAddr;
use std::sync::Arc;
use std::time::{Duration, Instant};

use ferrolb_gossip::{Facts, Identity, NodeName, RingFacts};
use ferrolb_netfilter::probe::Answer;
use ferrolb_netfilter::ring::Rules;
use ferrolb_speaker::rings::{Input, Output, Rings, Status};
use rand::RngExt as _;
use rand::rngs::StdRng;

use crate::{World, name};

/// One speaker in a large cluster, in which each other node owns an address.
struct Fleet {
    rings: Rings,
    rules: Arc<Rules>,
    status: Arc<Status>,
    /// The answer to each probe that is not lost.
    answer: Answer,
    now: Instant,
    rng: StdRng,
}

/// The address of a node in network 1, or of its Service in network 2.
fn in_network(network: u8, node: u16) -> IpAddr {
    let [high, low] = node.to_be_bytes();
    [10, network, high, low].into()
}

impl Fleet {
    fn new(seed: u64, nodes: u16) -> Self {
        let world = World::new(seed, 1);
        let mut spec = world.spec(1);
        spec.local.subnets = vec!["10.0.0.0/8".parse().unwrap()];
        for node in 2..=nodes {
            let name = NodeName::from(format!("node-{node}").as_str());
            let ring = Some(RingFacts { addresses: vec![in_network(1, node)], ..RingFacts::default() });
            let view = Arc::make_mut(&mut spec.view);
            view.members.insert(name.clone(), Identity::new(name.clone(), (in_network(1, node), 7946).into(), 1));
            view.facts.insert(name.clone(), Arc::new(Facts { ring, ..Facts::default() }));
            spec.owners.insert(in_network(2, node), name);
            Arc::make_mut(&mut spec.kept_connections).addresses.insert(in_network(2, node));
        }
        Arc::make_mut(&mut spec.kept_connections).udp_ports.insert((in_network(2, 2), 443));
        Self {
            rings: Rings::new(world.now, spec, false),
            rules: Arc::default(),
            status: Arc::default(),
            answer: Answer::TwoWay,
            now: world.now,
            rng: world.rng,
        }
    }

    /// Lets time pass while this share of the probes is lost, and returns the target of each probe.
    fn run(&mut self, seconds: u64, loss: f64) -> Vec<IpAddr> {
        let end = self.now + Duration::from_secs(seconds);
        let mut targets = Vec::new();
        loop {
            let outputs: Vec<Output> = std::iter::from_fn(|| self.rings.poll()).collect();
            for output in outputs {
                if let Output::Kernel(rules, _) = output {
                    self.rules = rules;
                } else if let Output::Status(status) = output {
                    self.status = status;
                } else if let Output::Probe(_, next_hop) = output {
                    targets.push(next_hop.address);
                    if !self.rng.random_bool(loss) {
                        self.rings.handle(self.now, Input::Answer(next_hop, self.answer));
                    }
                }
            }

            self.now = self.rings.next_deadline().unwrap_or(end).clamp(self.now, end);
            if self.now == end {
                return targets;
            }
            self.rings.handle_deadline(self.now);
        }
    }

    fn is_usable(&self, node: u16) -> bool {
        !self.status.unusable.contains_key(format!("node-{node}").as_str())
    }

    fn passes_to(&self, node: u16) -> bool {
        self.rules.rings[&in_network(2, node)].next_hops().any(|hop| hop.address == in_network(1, node))
    }
}

#[test]
fn the_cost_at_rest_does_not_grow_with_the_cluster_and_lost_probes_change_no_ring() {
    for seed in 0..2 {
        for nodes in [10, 80, 1_000] {
            for (loss, most_probes) in [(0.0, 12), (0.1, 20), (1.0, 12)] {
                let mut fleet = Fleet::new(seed, nodes);
                fleet.run(62, loss);
                for _ in 0..5 {
                    let probes = fleet.run(60, loss);
                    let targets: BTreeSet<_> = probes.iter().collect();
                    let context = format!("seed {seed}, {nodes} nodes, loss {loss}: {} probes", probes.len());
                    assert!(probes.len() <= most_probes && (9..=12).contains(&targets.len()), "{context}");
                    assert!((2..=nodes).all(|node| fleet.passes_to(node) == (loss < 1.0)), "{context}");
                }
            }
        }
    }
}

#[test]
fn every_node_has_its_turn_and_a_change_of_all_firewalls_is_noticed_sooner() {
    let mut fleet = Fleet::new(0, 80);
    fleet.run(60, 0.0);
    assert_eq!(BTreeSet::from_iter(fleet.run(400, 0.0)).len(), 79);

    for loss in [1.0, 0.0] {
        fleet.run(240, loss);
        assert!((2..=80).all(|node| fleet.is_usable(node) == (loss < 1.0)), "loss {loss}");
    }
}

#[test]
fn a_former_owner_is_used_without_waiting_and_is_probed_at_once_and_regularly() {
    let mut fleet = Fleet::new(0, 80);
    fleet.run(62, 0.0);
    let mut spec = fleet.rings.spec().clone();
    spec.owners.insert(in_network(2, 70), name(1));
    spec.announced.insert(in_network(2, 70));
    fleet.rings.handle(fleet.now, Input::Spec(Box::new(spec)));

    assert!(fleet.run(0, 1.0).is_empty() && fleet.passes_to(70));
    assert!(fleet.run(1, 0.0).contains(&in_network(1, 70)));
    fleet.run(31, 1.0);
    assert!(!fleet.is_usable(70));
}

#[test]
fn only_answers_remove_a_member_that_gossips_and_holds_connections() {
    let mut fleet = Fleet::new(0, 3);
    fleet.run(62, 0.0);
    fleet.run(600, 1.0);
    let gets_datagrams = |fleet: &Fleet| !fleet.rules.datagram_rings[&in_network(2, 2)].is_empty();
    assert!(!fleet.is_usable(2) && fleet.passes_to(2) && gets_datagrams(&fleet));

    fleet.answer = Answer::Lost;
    fleet.run(1_300, 0.0);
    assert!(!fleet.passes_to(2) && !gets_datagrams(&fleet));
}

#[test]
fn a_switch_that_drops_the_segments_sees_few_of_them_and_its_repair_is_noticed() {
    let mut fleet = Fleet::new(0, 3);
    let mut spec = fleet.rings.spec().clone();
    spec.announced.extend([in_network(2, 2), in_network(2, 3)]);
    fleet.rings.handle(fleet.now, Input::Spec(Box::new(spec)));

    fleet.answer = Answer::Lost;
    let probes = [30, 60, 60].map(|seconds| fleet.run(seconds, 0.0).len());
    assert!(probes[0] <= 24 && probes[1] <= 6 && probes[2] <= 4, "{probes:?}");

    fleet.answer = Answer::TwoWay;
    fleet.run(36, 0.0);
    assert!(fleet.is_usable(2) && fleet.is_usable(3));
}

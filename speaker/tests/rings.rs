//! The membership of rings under random faults, in virtual time.
//!
//! The real state machines run on model kernels. Gossip is a model too: each speaker learns of a change after a delay of its own.

#![expect(clippy::unwrap_used, clippy::indexing_slicing, reason = "helpers of tests may fail the test")]

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::sync::Arc;
use std::time::{Duration, Instant};

use ferrolb_gossip::{Facts, Identity, LostMember, NodeName, RingFacts, View};
use ferrolb_netfilter::probe::Answer;
use ferrolb_netfilter::ring::{MAX_MEMBERS, Rules};
use ferrolb_speaker::network::LocalNode;
use ferrolb_speaker::plan::Destinations;
use ferrolb_speaker::rings::{Input, Output, RESET_DELAY, Rings, Spec};
use rand::rngs::StdRng;
use rand::seq::IteratorRandom as _;
use rand::{RngExt as _, SeedableRng as _};

/// An address in layer 2, and one that is advertised by BGP.
const OWNED: IpAddr = IpAddr::V4(std::net::Ipv4Addr::new(192, 0, 2, 1));
const ROUTED: IpAddr = IpAddr::V4(std::net::Ipv4Addr::new(198, 51, 100, 1));
/// Longest delay of gossip, in milliseconds.
const GOSSIP: u64 = 200;
/// Time after which a node that has lost its rules is in no ring of a running speaker.
const NOTICED_WITHIN: Duration = Duration::from_secs(2);

struct Machine {
    speaker: Speaker,
    boot: u64,
    is_drained: bool,
    rules: Option<Arc<Rules>>,
    /// Time at which the kernel has lost its rules.
    lost_rules: Option<Instant>,
    connections: BTreeSet<IpAddr>,
    /// Time at which the speaker learns the state of the cluster.
    next_view: Option<Instant>,
}

enum Speaker {
    Running(Box<Rings>, RingFacts),
    /// A speaker that keeps no connections.
    Old,
    /// The speaker has left gossip, or was declared down.
    Absent {
        is_lost: bool,
    },
}

struct World {
    seed: u64,
    rng: StdRng,
    now: Instant,
    machines: BTreeMap<u8, Machine>,
    owner: Option<u8>,
    silence: Option<Silence>,
}

/// A node that the others do not hear.
#[derive(Debug, Clone, Copy)]
struct Silence {
    node: u8,
    cause: Cause,
    /// The end for packets. Gossip follows later.
    until: Instant,
}

#[derive(Debug, Clone, Copy, PartialEq)]
enum Cause {
    Partition,
    LostLink,
    /// The node has booted, and its gossip is not ready.
    Boot,
}

fn name(node: u8) -> NodeName {
    format!("node-{node}").as_str().into()
}

fn address(node: u8) -> IpAddr {
    [10, 0, 0, node].into()
}

fn node_at(address: IpAddr) -> u8 {
    let IpAddr::V4(address) = address else { return 0 };
    address.octets()[3]
}

impl World {
    #[expect(clippy::disallowed_methods, reason = "virtual time needs an origin")]
    fn new(seed: u64, nodes: u8) -> Self {
        let machine = || Machine {
            speaker: Speaker::Absent { is_lost: false },
            boot: 0,
            is_drained: false,
            rules: None,
            lost_rules: None,
            connections: BTreeSet::new(),
            next_view: None,
        };
        let machines = (1..=nodes).map(|node| (node, machine())).collect();
        let mut world =
            Self { seed, rng: StdRng::seed_from_u64(seed), now: Instant::now(), machines, owner: None, silence: None };
        (1..=nodes).for_each(|node| world.start(node));
        world.run(RESET_DELAY);
        world
    }

    fn machine(&mut self, node: u8) -> &mut Machine {
        self.machines.get_mut(&node).unwrap()
    }

    fn announcers(&self, service: IpAddr) -> BTreeSet<u8> {
        let able =
            self.machines.iter().filter(|(_, it)| !it.is_drained && !matches!(it.speaker, Speaker::Absent { .. }));
        able.map(|(node, _)| *node).filter(|node| service == ROUTED || self.owner == Some(*node)).collect()
    }

    fn spec(&self, me: u8) -> Spec {
        let identity = |node| Identity::new(name(node), (address(node), 7946).into(), self.machines[&node].boot);
        let cause = self.silence.filter(|silence| silence.node == me).map(|silence| silence.cause);
        let mut view = View { ready: cause != Some(Cause::Boot), ..View::new(identity(me)) };
        for (&node, machine) in &self.machines {
            if self.silence_between(me, node).is_some() {
                view.lost.extend(view.ready.then(|| (name(node), LostMember::default())));
                continue;
            }
            let ring = match &machine.speaker {
                Speaker::Running(_, facts) => Some(facts.clone()),
                Speaker::Old => None,
                Speaker::Absent { is_lost } => {
                    view.lost.extend(is_lost.then(|| (name(node), LostMember::default())));
                    continue;
                }
            };
            view.members.insert(name(node), identity(node));
            view.facts.insert(name(node), Arc::new(Facts { ring, ..Facts::default() }));
        }

        let kept_connections = Destinations { addresses: [OWNED, ROUTED].into(), ..Destinations::default() };
        let announced: BTreeSet<IpAddr> =
            [OWNED, ROUTED].into_iter().filter(|it| self.announcers(*it).contains(&me)).collect();
        let subnets = vec!["10.0.0.0/24".parse().unwrap()];
        Spec {
            is_in_minority: view.lost.len() >= view.members.len(),
            view: Arc::new(view),
            nodes: self.machines.keys().map(|node| (name(*node), vec![address(*node)])).collect(),
            kept_connections: Arc::new(kept_connections),
            owners: self.owner.iter().map(|owner| (OWNED, name(*owner))).collect(),
            routed: announced.get(&ROUTED).into_iter().copied().collect(),
            announced,
            routers: 1,
            local_clients: Vec::new(),
            local: LocalNode {
                addresses: vec![address(me)],
                mac: Some([me; 6]),
                subnets,
                has_lost_link: cause == Some(Cause::LostLink),
                ..LocalNode::default()
            },
        }
    }

    /// Elects an owner if there is none, and lets every speaker learn of the change.
    fn changed(&mut self) {
        if self.announcers(OWNED).is_empty() {
            self.owner = self.announcers(ROUTED).into_iter().choose(&mut self.rng);
        }
        for machine in self.machines.values_mut() {
            machine.next_view.get_or_insert(self.now + Duration::from_millis(self.rng.random_range(0..GOSSIP)));
        }
    }

    fn start(&mut self, node: u8) {
        self.machine(node).boot += 1;
        let mut spec = self.spec(node);
        spec.view = Arc::new(View::new(spec.view.me.clone()));
        let rings = Rings::new(self.now, spec, self.machines[&node].rules.is_some());
        self.machine(node).speaker = Speaker::Running(Box::new(rings), RingFacts::default());
        self.changed();
    }

    fn lose_rules(&mut self, node: u8, speaker: Speaker) {
        let now = self.now;
        let machine = self.machine(node);
        machine.speaker = speaker;
        machine.connections.clear();
        if machine.rules.take().is_some() {
            machine.lost_rules = Some(now);
        }
    }

    fn inject_fault(&mut self) {
        let node = *self.machines.keys().choose(&mut self.rng).unwrap();
        match self.rng.random_range(0..10) {
            0..3 => self.start(node),
            3 | 4 => self.machine(node).speaker = Speaker::Absent { is_lost: self.rng.random() },
            5 => self.lose_rules(node, Speaker::Absent { is_lost: true }),
            6 => self.lose_rules(node, Speaker::Old),
            7 => self.owner = None,
            8 => self.machine(node).connections.clear(),
            _ => self.machine(node).is_drained ^= true,
        }
        self.changed();
    }

    fn run(&mut self, time: Duration) {
        let end = self.now + time;
        loop {
            let deadline = |(node, machine): (&u8, &Machine)| {
                let Speaker::Running(rings, _) = &machine.speaker else { return None };
                Some((machine.next_view.into_iter().chain(rings.next_deadline()).min()?, *node))
            };
            let Some((at, node)) = self.machines.iter().filter_map(deadline).min().filter(|(at, _)| *at <= end) else {
                break;
            };
            self.now = self.now.max(at);
            self.step(node);
        }
        self.now = end;
    }

    fn step(&mut self, node: u8) {
        let now = self.now;
        let spec = self.machine(node).next_view.take_if(|at| *at <= now).map(|_| self.spec(node));
        let Speaker::Running(mut rings, before) = std::mem::replace(&mut self.machine(node).speaker, Speaker::Old)
        else {
            return;
        };
        match spec {
            Some(spec) => rings.handle(now, Input::Spec(Box::new(spec))),
            None => rings.handle_deadline(now),
        }

        let mut facts = before.clone();
        while let Some(output) = rings.poll() {
            match output {
                Output::Kernel(rules, _) => {
                    self.check_packets_under_way(node, &rules);
                    self.machine(node).rules = Some(rules);
                }
                Output::Probe(_, next_hop) => {
                    if let Some(answer) = self.answer(node, node_at(next_hop.address)) {
                        rings.handle(now, Input::Answer(next_hop, answer));
                        rings.handle(now, Input::Neighbour(next_hop, [node_at(next_hop.address); 6]));
                    }
                }
                Output::ReadConntrack => {
                    let counts = self.machines[&node].connections.iter().map(|service| (*service, 1)).collect();
                    rings.handle(now, Input::Connections(counts, Duration::ZERO));
                }
                Output::Status(status) => facts = status.facts.clone(),
            }
        }

        let has_new_facts = facts != before;
        self.machine(node).speaker = Speaker::Running(rings, facts);
        if has_new_facts {
            self.changed();
        }
    }

    /// Checks that a packet which begins its round under a node's rules, and ends it under `after`, passes each member or is delayed.
    fn check_packets_under_way(&self, node: u8, after: &Rules) {
        let Some(before) = &self.machines[&node].rules else { return };
        let is_delayed = after.is_starting || (!after.is_settled && after.delay_generation != before.delay_generation);
        for (service, old) in &before.rings {
            let new = &after.rings[service];
            for passed in 1..=old.members.len() {
                let round: Vec<_> = old.members[..passed].iter().chain(new.members.iter().skip(passed)).collect();
                let is_complete = new.members.iter().all(|member| round.contains(&member));
                assert!(is_complete || is_delayed, "seed {}: node {node} goes from {old:?} to {new:?}", self.seed);
            }
        }
    }

    fn answer(&self, from: u8, to: u8) -> Option<Answer> {
        if self.silence_between(from, to).is_some_and(|silence| self.now < silence.until) {
            return None;
        }
        let knows_sender = self.machines[&to].rules.as_ref()?.senders.iter().any(|(mac, _)| *mac == [from; 6]);
        Some(if knows_sender { Answer::TwoWay } else { Answer::OneWay })
    }

    fn silence_between(&self, one: u8, other: u8) -> Option<Silence> {
        self.silence.filter(|silence| (silence.node == one) != (silence.node == other))
    }

    /// Silences a node, while packets of all connections arrive at all nodes. Checks that none is reset that must survive.
    fn silence_a_node(&mut self) {
        let node = *self.machines.keys().choose(&mut self.rng).unwrap();
        let (cause, seconds) = match self.rng.random_range(0..5) {
            0 => (Cause::Partition, 1..5),
            1 => (Cause::Partition, 10..45),
            2 => (Cause::Partition, 60..90),
            3 => (Cause::LostLink, 1..29),
            _ => (Cause::Boot, 1..4),
        };
        let seconds = self.rng.random_range(seconds);
        let until = self.now + Duration::from_secs(seconds);
        self.silence = Some(Silence { node, cause, until });
        if cause == Cause::Boot {
            self.lose_rules(node, Speaker::Old);
            self.start(node);
        }
        self.changed();
        self.run(Duration::from_millis(GOSSIP));

        let mut resets = BTreeMap::new();
        while self.now < until + NOTICED_WITHIN {
            for (at, _, members) in self.rings().into_iter().filter(|(_, service, _)| *service == ROUTED) {
                let is_awaited = self.now >= until && (seconds < 50 || at == node);
                let must_survive = seconds < 5 || is_awaited || cause == Cause::LostLink && at == node;
                let mut holders = self.machines.iter().filter(|(_, it)| it.connections.contains(&ROUTED));
                if must_survive && holders.any(|(holder, _)| *holder != at && !members.contains(holder)) {
                    let rules = self.machines[&at].rules.as_ref().unwrap();
                    let reset = self.now + if rules.is_settled { Duration::ZERO } else { rules.reset_delay };
                    let first = resets.entry(at).or_insert(reset);
                    *first = reset.min(*first);
                    assert!(self.now < *first, "seed {}: {at} resets; {node} has {cause:?} for {seconds} s", self.seed);
                }
            }

            self.run(Duration::from_millis(100));
            if self.now > until && self.silence.take().is_some() {
                self.changed();
            }
        }
    }

    /// The rings of all running speakers: node, address, members.
    fn rings(&self) -> Vec<(u8, IpAddr, BTreeSet<u8>)> {
        let mut rings = Vec::new();
        for (node, machine) in self.machines.iter().filter(|(_, it)| matches!(it.speaker, Speaker::Running(..))) {
            for (service, ring) in &machine.rules.as_ref().unwrap().rings {
                rings.push((*node, *service, ring.next_hops().map(|hop| node_at(hop.address)).collect()));
            }
        }
        rings
    }

    fn open_connections(&mut self) {
        for service in [OWNED, ROUTED] {
            for node in self.announcers(service) {
                if self.machines[&node].rules.is_some() {
                    self.machine(node).connections.insert(service);
                }
            }
        }
    }

    /// Returns the number of connections that were found through a ring.
    fn check(&self) -> usize {
        let mut found = 0;
        for (node, service, members) in self.rings() {
            let context = || format!("seed {}: the ring of {service} at node {node} is {members:?}", self.seed);
            // A ring has room for one node that cannot return packets.
            let is_one_way = |other: &u8| self.answer(node, *other) == Some(Answer::OneWay);
            let is_full = members.iter().any(is_one_way);

            for (other, machine) in self.machines.iter().filter(|(other, _)| **other != node) {
                let has_rules =
                    machine.rules.is_some() || machine.lost_rules.is_some_and(|at| self.now < at + NOTICED_WITHIN);
                assert!(has_rules || !members.contains(other), "{}, and {other} has no rules", context());
                let is_returned = machine.rules.is_none() || self.answer(*other, node) == Some(Answer::TwoWay);
                assert!(is_returned, "seed {}: node {node} drops the packets that {other} passes", self.seed);

                if machine.connections.contains(&service)
                    && !(is_one_way(other) && (is_full || self.has_recent_crash()))
                {
                    assert!(members.contains(other), "{}, and {other} has a connection", context());
                    found += 1;
                }
            }
        }
        found
    }

    fn has_recent_crash(&self) -> bool {
        self.machines.values().any(|machine| machine.lost_rules.is_some_and(|at| self.now < at + NOTICED_WITHIN))
    }
}

#[test]
fn rings_have_every_holder_and_no_node_without_rules_and_shrink_to_the_announcing_nodes() {
    let seeds = std::env::var("SEEDS").map_or(30, |seeds| seeds.parse().unwrap());
    let mut found = 0;
    for seed in 0..seeds {
        let nodes = 2 + u8::try_from(seed % 4).unwrap();
        let mut world = World::new(seed, nodes);
        for _ in 0..12 {
            world.open_connections();
            world.inject_fault();
            // No connection is reset before this time.
            world.run(RESET_DELAY);
            found += world.check();

            let pause = [0, 0, 3, 30, 70][world.rng.random_range(0..5)];
            world.run(Duration::from_secs(pause));
            found += world.check();
        }

        for node in 1..=nodes {
            world.machine(node).connections.clear();
            if !matches!(world.machines[&node].speaker, Speaker::Running(..)) {
                world.start(node);
            }
        }
        world.run(Duration::from_secs(70));
        for (node, service, members) in world.rings() {
            assert_eq!(members, &world.announcers(service) - &[node].into(), "seed {seed}: {service} at node {node}");
        }

        world.open_connections();
        world.silence_a_node();
    }
    assert!(found > 0);
}

#[test]
fn an_address_of_more_than_sixteen_nodes_has_no_ring_and_the_others_keep_theirs() {
    for (nodes, expected) in [(MAX_MEMBERS, MAX_MEMBERS - 1), (MAX_MEMBERS + 1, 0)] {
        let mut world = World::new(0, nodes.try_into().unwrap());
        world.run(Duration::from_secs(25));
        for (node, service, members) in world.rings() {
            let expected = if service == ROUTED { expected } else { usize::from(world.owner != Some(node)) };
            assert_eq!(members.len(), expected, "{service} at node {node} of {nodes}");
        }
    }
}

#[test]
fn resets_are_delayed_only_shortly_after_a_change_and_in_the_first_minute_without_a_member() {
    let mut world = World::new(0, 3);
    let is_settled = |world: &World| world.machines[&1].rules.as_ref().unwrap().is_settled;
    world.run(Duration::from_secs(30));

    assert!(is_settled(&world));

    world.lose_rules(2, Speaker::Absent { is_lost: true });
    world.changed();
    world.run(Duration::from_secs(30));
    assert!(!is_settled(&world));
    world.run(Duration::from_secs(30));
    assert!(is_settled(&world));
    world.machine(2).speaker = Speaker::Absent { is_lost: false };
    world.start(1);
    world.run(Duration::from_secs(30));
    assert!(is_settled(&world), "a Node that was never a member");

    world.start(2);
    world.run(Duration::from_secs(4));
    assert!(!is_settled(&world));
    world.run(Duration::from_secs(2));
    assert!(is_settled(&world));
}

/// One speaker in a large cluster, in which each other node owns an address.
struct Fleet {
    rings: Rings,
    rules: Arc<Rules>,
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
        Self { rings: Rings::new(world.now, spec, false), rules: Arc::default(), now: world.now, rng: world.rng }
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
                } else if let Output::Probe(_, next_hop) = output {
                    targets.push(next_hop.address);
                    if !self.rng.random_bool(loss) {
                        self.rings.handle(self.now, Input::Answer(next_hop, Answer::TwoWay));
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
        assert!((2..=80).all(|node| fleet.passes_to(node) == (loss < 1.0)), "loss {loss}");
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
    assert!(!fleet.passes_to(70));
}

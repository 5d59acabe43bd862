//! The membership of rings under random faults, in virtual time.
//!
//! The real state machines run on model kernels. Gossip is a model too: each speaker learns of a change after a delay of its own.

#![expect(clippy::unwrap_used, clippy::indexing_slicing, reason = "helpers of tests may fail the test")]

mod datagrams;
mod fleet;
mod stale;

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::sync::Arc;
use std::time::{Duration, Instant};

use ferrolb_gossip::{Facts, Identity, LostMember, NodeName, RingFacts, View};
use ferrolb_netfilter::probe::Answer;
use ferrolb_netfilter::ring::{MAX_MEMBERS, Rules};
use ferrolb_speaker::network::LocalNode;
use ferrolb_speaker::plan::{Destinations, FailedProofs};
use ferrolb_speaker::rings::{Entries, Input, Output, RESET_DELAY, Rings, Spec};
use rand::rngs::StdRng;
use rand::seq::IteratorRandom as _;
use rand::{RngExt as _, SeedableRng as _};

/// An address in layer 2, and one that is advertised by BGP.
const OWNED: IpAddr = IpAddr::V4(std::net::Ipv4Addr::new(192, 0, 2, 1));
const ROUTED: IpAddr = IpAddr::V4(std::net::Ipv4Addr::new(198, 51, 100, 1));
const UDP_WAIT: Duration = Duration::from_secs(5);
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
    udp_ports: BTreeSet<(IpAddr, u16)>,
    failed_proofs: FailedProofs,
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
    fn new(seed: u64, nodes: u8) -> Self {
        Self::with_udp(seed, nodes, &[OWNED, ROUTED])
    }

    #[expect(clippy::disallowed_methods, reason = "virtual time needs an origin")]
    fn with_udp(seed: u64, nodes: u8, kept: &[IpAddr]) -> Self {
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
        let udp_ports = kept.iter().map(|address| (*address, 443)).collect();
        let mut world = Self {
            seed,
            rng: StdRng::seed_from_u64(seed),
            now: Instant::now(),
            machines,
            owner: None,
            silence: None,
            failed_proofs: FailedProofs::default(),
            udp_ports,
        };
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

        let kept_connections =
            Destinations { addresses: [OWNED, ROUTED].into(), udp_ports: self.udp_ports.clone(), udp_wait: UDP_WAIT };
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
            failed_proofs: self.failed_proofs.clone(),
            local: LocalNode {
                addresses: vec![address(me)],
                mac: Some([me; 6]),
                subnets,
                is_unplugged: cause == Some(Cause::LostLink),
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
                    let entries = Entries { tcp: 1, udp: 1 };
                    let counts = self.machines[&node].connections.iter().map(|service| (*service, entries)).collect();
                    rings.handle(now, Input::Connections(counts, Duration::from_millis(60)));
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

        for (service, old) in before.datagram_rings.iter().filter(|_| !after.is_starting) {
            let new = &after.datagram_rings[service];
            for (place, member) in new.places.iter().enumerate().filter(|(_, member)| member.is_some()) {
                let has_moved = old.places.iter().position(|other| other == member).is_some_and(|was| was != place);
                assert!(!has_moved, "seed {}: node {node} goes from {old:?} to {new:?}", self.seed);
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

    fn cut_off(&mut self, node: u8, cause: Cause, seconds: u64) {
        self.silence = Some(Silence { node, cause, until: self.now + Duration::from_secs(seconds) });
        self.changed();
    }

    fn reconnect(&mut self) {
        self.silence = None;
        self.changed();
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

    /// The nodes that a node passes the datagrams for an address to, and whether it drops those that none has.
    fn datagram_ring(&self, node: u8, service: IpAddr) -> (BTreeSet<u8>, bool) {
        let ring = &self.machines[&node].rules.as_ref().unwrap().datagram_rings[&service];
        (ring.places.iter().flatten().map(|hop| node_at(hop.address)).collect(), ring.awaits_member)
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
                    let has_place = is_one_way(other) || self.datagram_ring(node, service).0.contains(other);
                    assert!(has_place, "{}, but datagrams skip {other}", context());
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
            assert_eq!(world.datagram_ring(node, service), (members, false), "seed {seed}: {service} at node {node}");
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
fn a_node_that_meets_a_member_after_its_link_was_down_waits_for_the_other_ports() {
    let mut world = World::new(0, 3);
    let delay = |world: &World| world.machines[&1].rules.as_ref().unwrap().reset_delay.as_secs();
    world.run(Duration::from_secs(30));
    world.cut_off(1, Cause::LostLink, 80);
    world.lose_rules(3, Speaker::Absent { is_lost: true });
    world.run(Duration::from_secs(80));

    world.reconnect();
    world.run(Duration::from_secs(25));
    assert_eq!(delay(&world), 30);
    world.run(Duration::from_secs(10));
    assert_eq!(delay(&world), 0);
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

//! The events of a site: they hit healthy nodes, and all of them end.
//!
//! No silence lasts between 4 and 8 s. MetalLB moves an address at some time in between, by chance.

use std::time::Duration;

use ferrolb_source::{ObjectKey, TrafficPolicy};
use rand::rngs::StdRng;
use rand::seq::{IndexedRandom as _, SliceRandom as _};
use rand::{RngExt as _, SeedableRng as _};

use super::scenario::{Condition, Scenario, Step, add_sessions};
use crate::fault::ms;
use crate::service::LoadBalancer;
use crate::{KubernetesState, Node};

/// Time after which a speaker reports a silent API server, and after which Kubernetes gives a silent node up.
const API_SERVER_TIMEOUT: Duration = Duration::from_secs(10);
const NOT_READY_AFTER: Duration = Duration::from_secs(50);

#[derive(Debug, Clone, Copy)]
enum Event {
    /// One speaker stalls.
    Stall,
    PauseOfAll,
    Cordon,
    /// All speakers are replaced in turn.
    Update,
    /// A node's port is silent, for a moment or for long. The node has addresses, pods, or both.
    ShortSilence,
    LongSilence,
    /// The switch is off for more than a minute. One node runs the API server.
    SwitchOff,
    /// The switch reboots, and one port forwards some seconds after the others.
    LatePort,
    /// The nodes with all pods of a Service are silent, and return one by one.
    RackReturns,
}

const EVENTS: [Event; 9] = [
    Event::Stall,
    Event::PauseOfAll,
    Event::Cordon,
    Event::Update,
    Event::ShortSilence,
    Event::LongSilence,
    Event::SwitchOff,
    Event::LatePort,
    Event::RackReturns,
];

impl Scenario {
    /// One or two events. The first follows from the seed, so that 27 seeds have each with and without kept connections.
    pub(super) fn of_site(seed: u64) -> Self {
        let rng = &mut StdRng::seed_from_u64(seed);
        let first = EVENTS[usize::try_from(seed / 3).unwrap() % EVENTS.len()];
        let count = rng.random_range(if matches!(first, Event::RackReturns | Event::LatePort) { 3..=5 } else { 2..=4 });
        let mut nodes: Vec<Node> = (0..count).map(Node).collect();
        let mut steps: Vec<Step> = nodes.iter().copied().map(Step::Start).collect();
        nodes.shuffle(rng);
        let rack = nodes[..nodes.len().div_ceil(2).min(nodes.len() - 1)].to_vec();

        // For 20 s after a speaker's start, its node is in all rings.
        steps.push(Step::Wait(if rng.random() { ms(rng, 6_000..7_000) } else { ms(rng, 22_000..23_000) }));
        let mut scenario = Self { kubernetes: cluster(rng, seed, count, &rack), steps };
        scenario.add_event(rng, first, &nodes, &rack);
        if rng.random_ratio(1, 3) {
            let second = *EVENTS[..6].choose(rng).unwrap();
            nodes.shuffle(rng);
            scenario.steps.push(Step::Wait(ms(rng, 2_000..15_000)));
            scenario.add_event(rng, second, &nodes, &rack);
        }
        scenario
    }

    /// Adds an event, which hits the first of the nodes if it hits only one.
    fn add_event(&mut self, rng: &mut StdRng, event: Event, nodes: &[Node], rack: &[Node]) {
        let node = nodes[0];
        let pause = if rng.random_ratio(3, 4) { ms(rng, 500..4_000) } else { ms(rng, 8_000..12_000) };
        self.steps.push(Step::Open);
        match event {
            Event::Stall => self.steps.extend([Step::Stall(node, pause), Step::Wait(pause)]),
            Event::PauseOfAll => {
                self.steps.extend(nodes.iter().map(|node| Step::Stall(*node, pause)));
                self.steps.push(Step::Wait(pause));
            }
            Event::Cordon => {
                let time = ms(rng, 12_000..15_000);
                self.steps.extend([Step::Begin(Condition::Drained, node), Step::Wait(time), Step::Uncordon(node)]);
            }
            Event::Update => {
                for &node in nodes {
                    self.steps.extend([Step::Stop(node), Step::Wait(ms(rng, 2_000..3_000)), Step::Kill(node)]);
                    self.steps.extend([Step::Start(node), Step::Wait(ms(rng, 3_000..4_000))]);
                }
            }
            Event::ShortSilence => {
                self.steps.extend([Step::Disconnect(node), Step::Wait(ms(rng, 500..4_000)), Step::Reconnect(node)]);
            }
            Event::LongSilence => {
                self.disconnect(&[node], ms(rng, 8_000..25_000));
                self.steps.push(Step::Reconnect(node));
            }
            Event::SwitchOff => {
                self.steps.extend(nodes.iter().map(|node| Step::Carrier(*node, false)));
                self.steps.push(Step::Disconnect(node));
                self.disconnect(&nodes[1..], NOT_READY_AFTER);
                self.steps.extend(nodes[1..].iter().map(|other| Step::NotReady { node: *other, api_server: node }));
                self.steps.push(Step::Wait(ms(rng, 12_000..20_000)));
                self.steps.extend(nodes.iter().flat_map(|node| [Step::Carrier(*node, true), Step::Reconnect(*node)]));
            }
            Event::LatePort => {
                self.steps.extend(nodes.iter().map(|node| Step::Carrier(*node, false)));
                self.disconnect(nodes, ms(rng, 12_000..20_000));
                self.steps.extend(nodes.iter().map(|node| Step::Carrier(*node, true)));
                self.steps.extend(nodes[1..].iter().copied().map(Step::Reconnect));
                self.steps.extend([Step::Wait(ms(rng, 1_000..4_000)), Step::Reconnect(node)]);
            }
            Event::RackReturns => {
                self.disconnect(rack, ms(rng, 12_000..25_000));
                for &node in rack {
                    self.steps.extend([Step::Reconnect(node), Step::Wait(ms(rng, 0..2_000))]);
                }
            }
        }
    }

    /// Cuts nodes off from everything, and waits.
    fn disconnect(&mut self, nodes: &[Node], time: Duration) {
        self.steps.extend(nodes.iter().copied().map(Step::Disconnect));
        self.steps.push(Step::Wait(time.min(API_SERVER_TIMEOUT)));
        if let Some(rest) = time.checked_sub(API_SERVER_TIMEOUT) {
            self.steps.extend(nodes.iter().copied().map(Step::ApiServerTimeout));
            self.steps.push(Step::Wait(rest));
        }
    }
}

/// Nodes with a Service on all of them, one of the policy `Local`, one in a rack, and three with a UDP port.
fn cluster(rng: &mut StdRng, seed: u64, count: u8, rack: &[Node]) -> KubernetesState {
    let mut kubernetes = KubernetesState::plain(rng, count, 0);
    kubernetes.has_data_plane = true;
    kubernetes.has_pod_cidrs = rng.random();
    kubernetes.profile = "relaxed".parse().unwrap();

    let block = rng.random();
    let all = kubernetes.nodes().clone();
    for (name, number, policy, endpoints) in [
        ("web", 0, TrafficPolicy::Cluster, all.clone()),
        ("local", 1, TrafficPolicy::Local, all),
        ("rack", 2, TrafficPolicy::Cluster, rack.iter().copied().collect()),
    ] {
        let addresses = vec![[10, 1, block, number].into()];
        let service = LoadBalancer { addresses, number, policy, endpoints, ..LoadBalancer::default() };
        kubernetes.services.insert(ObjectKey::new("default", name), service);
    }
    add_sessions(&mut kubernetes, seed, 3);
    kubernetes
}

//! What happens to both twins. It is drawn before they run, so no reaction changes it.

use std::collections::BTreeSet;
use std::net::IpAddr;
use std::time::Duration;

use ferrolb_source::{Family, ObjectKey, TrafficPolicy};
use ipnet::IpNet;
use rand::rngs::StdRng;
use rand::seq::{IndexedRandom as _, SliceRandom as _};
use rand::{RngExt as _, SeedableRng as _};

use crate::data_plane::AtRouters;
use crate::fault::ms;
use crate::kubernetes::{Connections, Defect};
use crate::machine::GATEWAY;
use crate::service::{Backends, LoadBalancer};
use crate::{KubernetesState, Node, Simulation};

/// The namespace whose Services are wrong, and the backend of most of them.
pub(super) const TENANT: &str = "tenant";
const TENANT_BACKEND: [u8; 4] = [10, 0, 0, 201];
pub(super) const DNS_PORT: u16 = 53;

/// A state of a node that differs from the usual one.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Condition {
    /// A program such as Felix admits only the client.
    HostPolicy,
    /// A plain firewall does.
    FirewallBySource,
    /// The firewall drops what goes to the tenant's backend.
    TenantBlocked,
    SlowProxy,
    /// The clients are on the link, so they need neither of these.
    NoDefaultRoute,
    SilentGateway,
    /// The default route carries the traffic to pods.
    PodsBehindRouter,
    Drained,

    FlushedProxy,
    StuckProxy,
    ForwardingOff,
    ClosedFirewall,
    NoPodRoutes,
    /// No other node has a route to this one's pods.
    UnroutedPods,
    NoApiServer,
    /// Its endpoints stay ready.
    Crashed,

    ClosedOverlay,
    SmallMtu,
    Lossy,
    NoIcmpErrors,
    PodsDropPings,
    /// Its pods of the Service with the policy `Local` are terminating.
    Terminating,

    /// A host policy drops all ICMP from the pod network.
    FilteredIcmp,
    /// It lacks the route to the second block of the next node.
    MissingBlock,
    /// The routers between racks have no route to its pods, and say so.
    RejectedPods,
    /// They drop those packets without an error.
    BlackholedPods,
    /// The same, because the node has lost its session with the router.
    LostSession,
}

/// Most clusters with racks have one of these conditions.
const OF_RACKS: [Condition; 3] = [Condition::RejectedPods, Condition::BlackholedPods, Condition::LostSession];

/// Half of the clusters with Calico's addressing have one of these conditions.
const OF_BLOCKS: [Condition; 4] =
    [Condition::FilteredIcmp, Condition::MissingBlock, Condition::ClosedOverlay, Condition::UnroutedPods];

/// Every fifth seed has one of these conditions.
const OF_PODS: [Condition; 6] = [
    Condition::Lossy,
    Condition::ClosedOverlay,
    Condition::SmallMtu,
    Condition::NoIcmpErrors,
    Condition::PodsDropPings,
    Condition::Terminating,
];
const ODDITIES: [Condition; 8] = [
    Condition::HostPolicy,
    Condition::FirewallBySource,
    Condition::TenantBlocked,
    Condition::SlowProxy,
    Condition::NoDefaultRoute,
    Condition::SilentGateway,
    Condition::PodsBehindRouter,
    Condition::Drained,
];
const DEFECTS: [Condition; 8] = [
    Condition::FlushedProxy,
    Condition::StuckProxy,
    Condition::ForwardingOff,
    Condition::ClosedFirewall,
    Condition::NoPodRoutes,
    Condition::UnroutedPods,
    Condition::NoApiServer,
    Condition::Crashed,
];

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Step {
    Start(Node),
    /// SIGTERM and SIGKILL to a speaker.
    Stop(Node),
    Kill(Node),
    Begin(Condition, Node),
    RollingUpdate,
    /// Clients open connections and sessions to all Services.
    Open,
    /// A speaker gets no processor time, while its kernel serves.
    Stall(Node, Duration),
    /// A node's port stops to forward frames, or begins again.
    Disconnect(Node),
    Reconnect(Node),
    Carrier(Node, bool),
    /// A node reports that the API server does not answer.
    ApiServerTimeout(Node),
    /// Kubernetes gives a disconnected node up, which this other node learns.
    NotReady {
        node: Node,
        api_server: Node,
    },
    Uncordon(Node),
    Wait(Duration),
}

#[derive(Debug)]
pub(super) struct Scenario {
    pub(super) kubernetes: KubernetesState,
    pub(super) steps: Vec<Step>,
}

impl Scenario {
    /// One or two conditions, each on one, most or all nodes. Pods and speakers are replaced in between.
    pub(super) fn of_conditions(seed: u64) -> Self {
        let rng = &mut StdRng::seed_from_u64(seed);
        let mut kubernetes = ordinary_cluster(rng);
        add_sessions(&mut kubernetes, seed, 1);
        // A generator of its own leaves the other seeds as they are.
        let own_rng = &mut StdRng::seed_from_u64(seed.rotate_left(32));
        let mut of_network = None;
        if matches!(seed % 7, 2 | 3) {
            add_blocks(&mut kubernetes, own_rng);
            of_network = OF_BLOCKS.choose(own_rng).copied().filter(|_| own_rng.random());
        }
        if seed % 7 == 6 {
            kubernetes.has_racks = true;
            of_network = OF_RACKS.choose(own_rng).copied().filter(|_| own_rng.random_ratio(2, 3));
        }
        if matches!(seed % 7, 3 | 5) {
            add_zones(&mut kubernetes, own_rng);
        }
        let mut nodes: Vec<Node> = kubernetes.nodes().iter().copied().collect();
        let mut scenario = Self { kubernetes, steps: nodes.iter().copied().map(Step::Start).collect() };
        scenario.steps.extend([Step::Wait(Duration::from_secs(6)), Step::Open]);

        let conditions = rng.random_range(1..=2);
        let of_pods = seed.is_multiple_of(5).then(|| rng.random_range(0..conditions));
        for number in 0..conditions {
            let is_oddity = rng.random();
            let others = if is_oddity { &ODDITIES } else { &DEFECTS };
            let condition = *if of_pods == Some(number) { &OF_PODS[..] } else { others }.choose(rng).unwrap();
            let is_from_boot = is_oddity && rng.random_ratio(1, 3) && of_network.is_none();
            // Racks have no overlay.
            let is_of_overlay = matches!(condition, Condition::ClosedOverlay | Condition::SmallMtu);
            let instead = (is_of_overlay && scenario.kubernetes.has_racks).then_some(Condition::RejectedPods);
            let condition = of_network.take().or(instead).unwrap_or(condition);
            let count = *[1, nodes.len() / 2 + 1, nodes.len()].choose(rng).unwrap();

            nodes.shuffle(rng);
            for &node in nodes.iter().take(count.min(nodes.len() - usize::from(condition == Condition::Crashed))) {
                if is_from_boot {
                    scenario.steps.insert(0, Step::Begin(condition, node));
                } else {
                    scenario.steps.extend([Step::Begin(condition, node), Step::Wait(ms(rng, 0..300))]);
                }
            }
            if condition == Condition::TenantBlocked {
                add_blocked_services(&mut scenario.kubernetes);
            }
            scenario.add_replacements(rng, &nodes);
        }
        scenario
    }

    fn add_replacements(&mut self, rng: &mut StdRng, nodes: &[Node]) {
        if rng.random() {
            self.steps.push(Step::RollingUpdate);
        }
        self.steps.push(Step::Wait(ms(rng, 0..9_000)));

        let node = *nodes.choose(rng).unwrap();
        if rng.random() && !self.has(node, Condition::Crashed) && !self.has(node, Condition::NoApiServer) {
            let end = if rng.random() { Step::Stop(node) } else { Step::Kill(node) };
            self.steps.extend([end, Step::Wait(ms(rng, 2_000..3_000)), Step::Kill(node), Step::Start(node)]);
            self.steps.push(Step::Wait(ms(rng, 0..4_000)));
        }
        self.steps.push(Step::Open);
    }

    pub(super) fn has(&self, node: Node, condition: Condition) -> bool {
        self.steps.contains(&Step::Begin(condition, node))
    }

    /// Whether a node has a defect. A broken overlay on all other nodes cuts this one off too.
    pub(super) fn has_defect(&self, node: Node) -> bool {
        let lacks_overlay = |node| self.has(node, Condition::ClosedOverlay) || self.has(node, Condition::SmallMtu);
        DEFECTS
            .iter()
            .chain(&OF_RACKS)
            .chain(&[Condition::Lossy, Condition::MissingBlock])
            .any(|defect| self.has(node, *defect))
            || lacks_overlay(node)
            || self.kubernetes.nodes().iter().all(|other| *other == node || lacks_overlay(*other))
    }

    pub(super) fn are_nodes_alike(&self) -> bool {
        let is_like_the_first = |node| all_conditions().all(|it| self.has(node, *it) == self.has(Node(0), *it));
        self.kubernetes.nodes().iter().copied().all(is_like_the_first)
    }

    pub(super) fn has_two_conditions(&self) -> bool {
        let is_drawn = |condition: &&Condition| self.kubernetes.nodes().iter().any(|node| self.has(*node, **condition));
        all_conditions().filter(is_drawn).count() > 1
    }

    /// Whether a condition has begun after the first start of the node's speaker.
    pub(super) fn has_changed(&self, node: Node, condition: Condition) -> bool {
        self.steps
            .iter()
            .skip_while(|step| **step != Step::Start(node))
            .any(|step| *step == Step::Begin(condition, node))
    }
}

fn all_conditions() -> impl Iterator<Item = &'static Condition> {
    ODDITIES
        .iter()
        .chain(&DEFECTS)
        .chain(&OF_PODS)
        .chain(&OF_RACKS)
        .chain(&[Condition::FilteredIcmp, Condition::MissingBlock])
}

impl Condition {
    pub(super) fn begin(self, simulation: &mut Simulation, node: Node) {
        let Some(machine) = simulation.machines.get_mut(&node) else { return };
        let plane = &mut machine.data_plane;
        match self {
            Self::HostPolicy | Self::FirewallBySource => {
                plane.admits_only_client = true;
                plane.has_policies |= self == Self::HostPolicy;
            }
            Self::TenantBlocked => plane.closed.push(IpAddr::from(TENANT_BACKEND).into()),
            Self::ClosedFirewall => plane.closed.push(IpNet::default()),
            Self::SlowProxy => plane.sync_delay = plane.sync_delay.and(Some(Duration::from_secs(4))),
            Self::StuckProxy => plane.sync_delay = None,
            Self::NoDefaultRoute => plane.has_default_route = false,
            Self::NoPodRoutes => plane.unrouted.clone_from(simulation.kubernetes.nodes()),
            Self::PodsBehindRouter => {
                plane.unrouted.clone_from(simulation.kubernetes.nodes());
                // All nodes have the same router.
                for machine in simulation.machines.values_mut() {
                    machine.data_plane.router_knows_pods = true;
                }
            }
            Self::UnroutedPods => {
                for other in simulation.machines.values_mut() {
                    other.data_plane.unrouted.insert(node);
                }
            }
            Self::SilentGateway => simulation.network.cut(GATEWAY, node),
            Self::Drained => {
                simulation.kubernetes.drain(node, true);
                simulation.publish();
            }
            Self::FlushedProxy => simulation.set_defect(node, Some(Defect::FlushedProxy)),
            Self::ForwardingOff => simulation.set_defect(node, Some(Defect::ForwardingOff(Family::V4))),
            Self::NoApiServer => {
                simulation.without_api.insert(node);
                simulation.set_defect(node, Some(Defect::ApiServerUnreachable));
            }
            Self::Crashed => simulation.crash(node),
            Self::ClosedOverlay => plane.loses_small = true,
            Self::SmallMtu => plane.loses_large = true,
            Self::Lossy => drop(simulation.network.loss_at.insert(node, 0.3)),
            Self::NoIcmpErrors => plane.drops_errors = true,
            Self::PodsDropPings => plane.pods_drop_pings = true,
            Self::FilteredIcmp => plane.drops_icmp = true,
            Self::RejectedPods => plane.at_routers = AtRouters::Unreachable,
            Self::BlackholedPods => plane.at_routers = AtRouters::Blackholed,
            Self::LostSession => {
                plane.at_routers = AtRouters::Blackholed;
                simulation.end_session(node);
            }
            Self::MissingBlock => {
                let nodes = simulation.kubernetes.nodes();
                plane.unrouted_block = nodes.iter().cycle().skip_while(|other| **other != node).nth(1).copied();
            }
            Self::Terminating => {
                for service in
                    simulation.kubernetes.services.values_mut().filter(|it| it.policy == TrafficPolicy::Local)
                {
                    service.terminating.insert(node);
                }
                simulation.publish();
            }
        }
    }
}

/// Two to five nodes with `web`, a tenant's forgery of its endpoints, and about half of the other ordinary Services.
fn ordinary_cluster(rng: &mut StdRng) -> KubernetesState {
    let count = rng.random_range(2..=5);
    let mut kubernetes = KubernetesState::plain(rng, count, 0);
    kubernetes.has_data_plane = true;
    kubernetes.has_pod_cidrs = rng.random();
    // Half of the heartbeats take half of the processor time.
    kubernetes.profile = "relaxed".parse().unwrap();

    let all = kubernetes.nodes().clone();
    let one = BTreeSet::from([Node(rng.random_range(0..count))]);
    let some: BTreeSet<Node> = all.iter().copied().filter(|node| one.contains(node) || rng.random()).collect();
    let block = rng.random();
    let on = |number, endpoints: &BTreeSet<Node>| LoadBalancer {
        addresses: vec![[10, 1, block, number].into()],
        number,
        endpoints: endpoints.clone(),
        ..LoadBalancer::default()
    };

    for (name, service) in [
        ("web", on(0, &all)),
        ("shared", LoadBalancer { number: 1, ..on(0, &some) }),
        ("local", LoadBalancer { policy: TrafficPolicy::Local, ..on(2, &some) }),
        ("unused-port", LoadBalancer { has_unused_port: true, ..on(3, &some) }),
        ("no-pod", on(4, &BTreeSet::new())),
        ("one-pod", on(5, &one)),
        ("host-network", LoadBalancer { backends: Backends::HostNetwork, ..on(6, &some) }),
        ("outside", LoadBalancer { backends: Backends::Outside([10, 0, 0, 200].into()), ..on(7, &one) }),
        ("source-ranges", LoadBalancer { has_source_ranges: true, ..on(8, &all) }),
    ] {
        if name == "web" || rng.random() {
            kubernetes.services.insert(ObjectKey::new("default", name), service);
        }
    }

    let forged = LoadBalancer { number: 0, backends: Backends::Forged, ..on(9, &all) };
    kubernetes.services.insert(ObjectKey::new(TENANT, "forged"), forged);
    kubernetes
}

/// Gives the cluster Calico's addressing. In half of such clusters, one node has no pod.
fn add_blocks(kubernetes: &mut KubernetesState, rng: &mut StdRng) {
    kubernetes.has_blocks = true;
    for (name, number, backends) in [("second-block", 12, Backends::SecondBlock), ("borrowed", 13, Backends::Borrowed)]
    {
        let service = LoadBalancer { backends, ..on_some_nodes(kubernetes, number, rng) };
        kubernetes.services.insert(ObjectKey::new("default", name), service);
    }

    if kubernetes.nodes().len() > 2 && rng.random() {
        for service in kubernetes.services.values_mut() {
            service.endpoints.remove(&Node(2));
        }
    }
}

/// Adds a Service with `trafficDistribution: PreferSameZone`.
fn add_zones(kubernetes: &mut KubernetesState, rng: &mut StdRng) {
    let service = LoadBalancer { prefers_zone: true, ..on_some_nodes(kubernetes, 14, rng) };
    kubernetes.services.insert(ObjectKey::new("default", "zoned"), service);
}

/// A Service with pods on the first two nodes, and on some others.
fn on_some_nodes(kubernetes: &KubernetesState, number: u8, rng: &mut StdRng) -> LoadBalancer {
    let endpoints = kubernetes.nodes().iter().copied().filter(|node| node.0 < 2 || rng.random_ratio(1, 3)).collect();
    LoadBalancer { addresses: vec![[10, 4, rng.random(), number].into()], number, endpoints, ..LoadBalancer::default() }
}

/// Adds Services with a UDP port, most of them in layer 2 alone. With every third seed, no connections are kept.
pub(super) fn add_sessions(kubernetes: &mut KubernetesState, seed: u64, count: u8) {
    let rng = &mut StdRng::seed_from_u64(!seed);
    if seed % 3 == 1 {
        kubernetes.connections = if rng.random() { Connections::TurnedOff } else { Connections::Obstructed };
    }

    for number in 10..10 + count {
        let is_routed = rng.random_ratio(1, 4);
        let address = if is_routed { [10, 3, rng.random(), number] } else { [192, 168, rng.random(), number] }.into();
        let service = LoadBalancer {
            addresses: vec![address],
            number,
            policy: if rng.random_ratio(1, 3) { TrafficPolicy::Local } else { TrafficPolicy::Cluster },
            endpoints: kubernetes.nodes().clone(),
            udp_port: Some(if rng.random_ratio(1, 4) { DNS_PORT } else { 7_000 }),
            keeps_udp_flows: rng.random_ratio(1, 3).then(|| rng.random()),
            ..LoadBalancer::default()
        };
        kubernetes.services.insert(ObjectKey::new("default", format!("udp-{number}")), service);
    }
}

/// Gives the tenant more Services than all others have.
fn add_blocked_services(kubernetes: &mut KubernetesState) {
    for number in 0..10 {
        let service = LoadBalancer {
            addresses: vec![[10, 2, 0, number].into()],
            endpoints: [Node(0)].into(),
            backends: Backends::Outside(TENANT_BACKEND.into()),
            ..LoadBalancer::default()
        };
        kubernetes.services.insert(ObjectKey::new(TENANT, format!("blocked-{number}")), service);
    }
}

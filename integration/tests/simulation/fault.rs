//! Faults of the simulated cluster.

use std::collections::BTreeSet;
use std::fmt;
use std::time::Duration;

use rand::RngExt;
use rand::rngs::StdRng;

use super::kubernetes::Defect;
use super::{Node, Simulation};

/// A fault, or its repair.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Fault {
    /// The node loses power.
    Crash(Node),
    /// The process dies and starts again after this time.
    Restart(Node, Duration),
    /// A node that does not run starts.
    Start(Node),
    /// The process is stopped for this time.
    Pause(Node, Duration),
    /// The node's process gets SIGTERM.
    Leave(Node),
    /// These nodes are cut off from the others.
    Split(BTreeSet<Node>),
    /// The first node no longer reaches the second.
    OneWay(Node, Node),
    /// No datagram of the node arrives any more.
    Mute(Node),
    /// No datagram arrives at the node any more.
    Deaf(Node),
    /// The gossip port of the node is blocked (`true`), or open again.
    Port(Node, bool),
    /// The IP address of the node is gone for this time.
    AddressGone(Node, Duration),
    /// The IP address of the node is back.
    AddressBack(Node),
    /// The node gets another gossip key, which consists of this byte.
    Key(Node, u8),
    /// Partitions and one-way links are repaired.
    Heal,
    /// The exclude label comes (`true`) or goes.
    Exclude(Node, bool),
    /// The node is drained (`true`), or serves again.
    Drain(Node, bool),
    /// The node does not reach the router for a while.
    RouterLost(Node),
    /// The endpoints of Services with `externalTrafficPolicy: Local` come to the node (`true`) or go from it.
    Endpoints(Node, bool),
    /// A check of the node fails, or passes again.
    Check(Node, Option<Defect>),
    /// `nft flush ruleset`.
    FlushTables(Node),
    /// The kernel refuses all changes of tables (`true`), or accepts them again.
    RefuseTables(Node, bool),
    /// All speakers lose so many probes to each node before one passes.
    LoseProbes(u32),
}

// === impl Fault ===

impl Fault {
    /// A random fault for the simulation as it is; `None` when the drawn one makes no sense there.
    pub(crate) fn draw(simulation: &mut Simulation) -> Option<Self> {
        let working = simulation.working();
        let node = victim(simulation, &working)?;
        let several = working.len() >= 2;
        let whole = simulation.network.is_whole();
        let all = simulation.kubernetes.nodes().clone();
        let has_objects = simulation.kubernetes.control_plane.is_none();
        let rng = simulation.rng();
        match rng.random_range(0..100_u32) {
            0..18 => several.then_some(Self::Crash(node)),
            18..30 => Some(Self::Restart(node, ms(rng, 20..2_500))),
            30..40 => Some(Self::Pause(node, ms(rng, 100..300))),
            40..52 => Some(Self::Pause(node, ms(rng, 300..3_000))),
            52..64 => several.then_some(Self::Leave(node)),
            64..74 => {
                let apart: BTreeSet<Node> = all.into_iter().filter(|_| rng.random_bool(0.4)).collect();
                (whole && several && !apart.is_empty()).then_some(Self::Split(apart))
            }
            74..78 => {
                let other = pick(rng, &working)?;
                (whole && other != node && working.len() >= 3).then_some(Self::OneWay(node, other))
            }
            78..81 => (whole && several).then_some(Self::Mute(node)),
            81..84 => (whole && several).then_some(Self::Deaf(node)),
            84..90 | 96.. if !has_objects => None,
            84..87 => Some(Self::Exclude(node, true)),
            87..90 => Some(if rng.random_bool(0.7) { Self::Drain(node, true) } else { Self::RouterLost(node) }),
            90..92 => (whole && several).then_some(Self::Port(node, true)),
            92..96 => whole.then_some(Self::AddressGone(node, ms(rng, 100..8_000))),
            _ => Some(Self::Endpoints(node, false)),
        }
    }
}

/// Draws a node, more often an owner of addresses than another one.
pub(crate) fn victim(simulation: &mut Simulation, working: &BTreeSet<Node>) -> Option<Node> {
    let owners: BTreeSet<Node> =
        working.iter().copied().filter(|node| !simulation.answered_by(*node).is_empty()).collect();
    let rng = simulation.rng();
    if rng.random_bool(0.6)
        && let Some(owner) = pick(rng, &owners)
    {
        return Some(owner);
    }
    pick(rng, working)
}

/// One of the nodes.
pub(crate) fn pick(rng: &mut StdRng, nodes: &BTreeSet<Node>) -> Option<Node> {
    if nodes.is_empty() {
        return None;
    }
    nodes.iter().nth(rng.random_range(0..nodes.len())).copied()
}

/// A random duration in a range of milliseconds, with microsecond resolution, so that events do not coincide.
pub(crate) fn ms(rng: &mut StdRng, range: std::ops::Range<u64>) -> Duration {
    Duration::from_micros(rng.random_range(range.start.saturating_mul(1_000)..range.end.saturating_mul(1_000)))
}

impl fmt::Display for Fault {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Crash(node) => write!(f, "crash of {node}"),
            Self::Restart(node, down) => write!(f, "restart of {node}, down for {} ms", down.as_millis()),
            Self::Start(node) => write!(f, "start of {node}"),
            Self::Pause(node, time) => write!(f, "stop of {node} for {} ms", time.as_millis()),
            Self::Leave(node) => write!(f, "leave of {node}"),
            Self::Split(apart) => {
                let apart: Vec<String> = apart.iter().map(ToString::to_string).collect();
                write!(f, "split: {} apart", apart.join(", "))
            }
            Self::OneWay(from, to) => write!(f, "{from} does not reach {to}"),
            Self::Mute(node) => write!(f, "no datagram of {node} arrives"),
            Self::Deaf(node) => write!(f, "no datagram arrives at {node}"),
            Self::Port(node, true) => write!(f, "the gossip port of {node} is blocked"),
            Self::Port(node, false) => write!(f, "the gossip port of {node} is open again"),
            Self::AddressGone(node, time) => write!(f, "{node} is without its address for {} ms", time.as_millis()),
            Self::AddressBack(node) => write!(f, "{node} has its address again"),
            Self::Key(node, _) => write!(f, "{node} gets another key"),
            Self::Check(node, Some(defect)) => write!(f, "{node} has the defect {defect:?}"),
            Self::Check(node, None) => write!(f, "{node} passes its checks again"),
            Self::FlushTables(node) => write!(f, "the tables of {node} are flushed"),
            Self::RefuseTables(node, true) => write!(f, "{node} refuses tables"),
            Self::RefuseTables(node, false) => write!(f, "{node} accepts tables again"),
            Self::LoseProbes(losses) => write!(f, "{losses} probes in a row are lost"),
            Self::Heal => f.write_str("the network is whole again"),
            Self::Exclude(node, true) => write!(f, "{node} gets the exclude label"),
            Self::Exclude(node, false) => write!(f, "{node} loses the exclude label"),
            Self::Drain(node, true) => write!(f, "{node} is drained"),
            Self::Drain(node, false) => write!(f, "{node} serves again"),
            Self::RouterLost(node) => write!(f, "{node} does not reach the router"),
            Self::Endpoints(node, true) => write!(f, "local endpoints come to {node}"),
            Self::Endpoints(node, false) => write!(f, "local endpoints go from {node}"),
        }
    }
}

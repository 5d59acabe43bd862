//! Faults of a cluster that distributes routes. Most last for some time; the others change the cluster for good.

use std::collections::BTreeSet;
use std::fmt;
use std::time::Duration;

use ferrolb_bgp::driver::PORT;
use ferrolb_bgp::wire::Family;
use rand::RngExt;
use rand::rngs::StdRng;
use rand::seq::IndexedRandom;

use crate::Node;
use crate::checker::list;
use crate::distribution::{Distribution, Invalid, StaleNode, some_of};
use crate::fault::{ms, pick};
use crate::network::KUBELET_PORT;

/// A fault, or a change by an operator.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Fault {
    /// The speakers get SIGTERM, and no new ones start.
    Stopped(BTreeSet<Node>),
    /// The speakers get SIGKILL, and no new ones start.
    Killed(BTreeSet<Node>),
    /// The speakers get SIGSTOP.
    Paused(BTreeSet<Node>),
    /// The machines have no power.
    PowerOff(BTreeSet<Node>),
    /// The machine has booted, and its kubelet has not started any pod yet.
    Booting(Node),
    /// The Node's condition `Ready` is not true.
    NotReady(Node),
    /// These nodes are cut off from the others and from the API server.
    Split(BTreeSet<Node>),
    /// The first node does not reach the second.
    OneWay(Node, Node),
    /// These nodes do not reach the API server.
    WithoutApi(BTreeSet<Node>),
    /// The gossip port of these nodes is blocked.
    GossipBlocked(BTreeSet<Node>),
    /// A TCP port of these nodes is blocked.
    TcpBlocked(BTreeSet<Node>, u16),
    /// Another program removes ferrolb's routes of a family, once.
    Flush(Node, Family),
    Invalid(Invalid),
    SecretMissing,
    /// The Secret gets another password, for good.
    NewPassword,
    /// The values begin or cease to name the Secret, for good.
    TogglePassword,
    /// The mode changes between `mesh` and `host-gw`, for good.
    ToggleMode,
    ValuesMissing,
    /// The values have `enabled: false`.
    Disabled,
    /// These nodes are the route reflectors from now on.
    Reflectors(BTreeSet<Node>),
    Stale(StaleNode),
    /// The node goes from BIRD to ferrolb or back, for good. The old BIRD ends, or the new one starts, only when this fault is over.
    HandOver(Node),
}

// === impl Fault ===

impl Fault {
    /// A random fault of any kind.
    pub(super) fn random(rng: &mut StdRng, nodes: &BTreeSet<Node>, distribution: &Distribution) -> Self {
        let node = pick(rng, nodes).unwrap();
        if distribution.is_migrating() && rng.random_bool(0.4) {
            return Self::HandOver(node);
        }

        // Calico's resources take the place of the values.
        let kinds = if distribution.calico.is_some() { 80 } else { 100 };
        match rng.random_range(0..kinds) {
            0..25 => Self::of_speakers(rng, nodes, distribution),
            25..32 => Self::Split(victims(rng, nodes, distribution)),
            32..34 => Self::OneWay(node, pick(rng, &(nodes - &BTreeSet::from([node]))).unwrap()),
            34..40 => Self::WithoutApi(victims(rng, nodes, distribution)),
            40..44 => Self::GossipBlocked(victims(rng, nodes, distribution)),
            44..49 => Self::TcpBlocked(victims(rng, nodes, distribution), PORT),
            49..53 => Self::TcpBlocked(victims(rng, nodes, distribution), KUBELET_PORT),
            53..58 => Self::Flush(node, *distribution.families.choose(rng).unwrap()),
            58..66 => Self::Invalid(*[Invalid::Pool, Invalid::Advertisement, Invalid::Peer].choose(rng).unwrap()),
            66..71 => Self::SecretMissing,
            71..74 => Self::NewPassword,
            74..80 => Self::Stale(StaleNode::random(rng, node)),
            80..84 => Self::TogglePassword,
            84..86 => Self::ToggleMode,
            86..90 => Self::ValuesMissing,
            90..95 => Self::Disabled,
            _ => Self::Reflectors(some_of(rng, nodes, 0.3)),
        }
    }

    /// A random fault that takes speakers away.
    pub(super) fn of_speakers(rng: &mut StdRng, nodes: &BTreeSet<Node>, distribution: &Distribution) -> Self {
        let victims = victims(rng, nodes, distribution);
        match rng.random_range(0..10_u32) {
            0..3 => Self::Stopped(victims),
            3..5 => Self::Killed(victims),
            5..7 => Self::Paused(victims),
            _ => Self::PowerOff(victims),
        }
    }

    /// Draws the time for which the fault lasts: from moments to an hour, and often near the timers of BGP.
    pub(super) fn duration(&self, rng: &mut StdRng) -> Duration {
        if matches!(self, Self::OneWay(..) | Self::HandOver(_)) {
            return ms(rng, 10..15_000);
        }
        match rng.random_range(0..100_u32) {
            0..35 => ms(rng, 20..5_000),
            35..70 => ms(rng, 5_000..125_000),
            70..97 => ms(rng, 115_000..400_000),
            _ => ms(rng, 400_000..3_600_000),
        }
    }
}

/// Draws the nodes that a fault hits: mostly one; else the reflectors, some or all.
fn victims(rng: &mut StdRng, nodes: &BTreeSet<Node>, distribution: &Distribution) -> BTreeSet<Node> {
    let mut victims = match rng.random_range(0..10_u32) {
        0..2 => distribution.reflectors.clone(),
        2..4 => nodes.clone(),
        4 => some_of(rng, nodes, 0.5),
        _ => BTreeSet::new(),
    };
    if victims.is_empty() {
        victims.extend(pick(rng, nodes));
    }
    victims
}

impl fmt::Display for Fault {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Stopped(nodes) => write!(f, "speaker stopped on {}", list(nodes)),
            Self::Killed(nodes) => write!(f, "speaker killed on {}", list(nodes)),
            Self::Paused(nodes) => write!(f, "speaker paused on {}", list(nodes)),
            Self::PowerOff(nodes) => write!(f, "no power on {}", list(nodes)),
            Self::Booting(node) => write!(f, "{node} boots"),
            Self::NotReady(node) => write!(f, "{node} is NotReady"),
            Self::Split(nodes) => write!(f, "{} cut off", list(nodes)),
            Self::OneWay(from, to) => write!(f, "{from} does not reach {to}"),
            Self::WithoutApi(nodes) => write!(f, "no API server for {}", list(nodes)),
            Self::GossipBlocked(nodes) => write!(f, "gossip blocked on {}", list(nodes)),
            Self::TcpBlocked(nodes, port) => write!(f, "port {port} blocked on {}", list(nodes)),
            Self::Flush(node, family) => write!(f, "{family} routes flushed on {node}"),
            Self::Invalid(object) => write!(f, "invalid {object:?}"),
            Self::SecretMissing => f.write_str("Secret missing"),
            Self::NewPassword => f.write_str("new password"),
            Self::TogglePassword => f.write_str("passwordSecret set or unset"),
            Self::ToggleMode => f.write_str("other mode"),
            Self::ValuesMissing => f.write_str("values missing"),
            Self::Disabled => f.write_str("enabled: false"),
            Self::Reflectors(nodes) => write!(f, "reflectors [{}]", list(nodes)),
            Self::Stale(StaleNode { name, addresses_of, networks_of }) => {
                write!(f, "Node {name} with the addresses of {addresses_of} and the networks of {networks_of}")
            }
            Self::HandOver(node) => write!(f, "hand-over between BIRD and ferrolb on {node}"),
        }
    }
}

//! The network between the nodes: latency, loss, partitions, and links that carry one way only.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use rand::RngExt;
use rand::rngs::StdRng;

use super::Node;

/// One-way latency of a datagram in microseconds.
const LATENCY_US: std::ops::Range<u64> = 100..500;

/// The port of the kubelet, which speakers probe.
pub(crate) const KUBELET_PORT: u16 = 10_250;

/// Network that delivers, delays or loses datagrams.
#[derive(Clone, Debug, Default)]
pub(crate) struct Network {
    /// Probability that a datagram is lost.
    pub(crate) loss: f64,
    /// The same on the links of single nodes, in each direction.
    pub(crate) loss_at: BTreeMap<Node, f64>,
    /// The part of a partition in which a node is; those that are not listed are in part 0.
    part: BTreeMap<Node, u8>,
    /// Pairs of which the first does not reach the second.
    cut: BTreeSet<(Node, Node)>,
    /// Nodes without their gossip address: they neither send nor receive datagrams, though frames pass.
    without_address: BTreeSet<Node>,
    /// Nodes whose gossip port is blocked: they neither send nor receive datagrams, and do not know it.
    port_blocked: BTreeSet<Node>,
    /// TCP ports of nodes to which a firewall drops all segments.
    tcp_blocked: BTreeSet<(Node, u16)>,
}

// === impl Network ===

impl Network {
    /// Whether datagrams get from one node to the other at all.
    pub(crate) fn reaches(&self, from: Node, to: Node) -> bool {
        let cut_off = |node| self.without_address.contains(&node) || self.port_blocked.contains(&node);
        self.passes_frames(from, to) && (from == to || !cut_off(from) && !cut_off(to))
    }

    /// Whether Ethernet frames get from one node to the other.
    pub(crate) fn passes_frames(&self, from: Node, to: Node) -> bool {
        self.part.get(&from) == self.part.get(&to) && !self.cut.contains(&(from, to))
    }

    /// Whether all nodes reach each other.
    pub(crate) fn is_whole(&self) -> bool {
        !self.is_cut() && self.without_address.is_empty() && self.port_blocked.is_empty()
    }

    /// Whether a partition or a one-way link is to be repaired.
    pub(crate) fn is_cut(&self) -> bool {
        !self.part.is_empty() || !self.cut.is_empty()
    }

    /// Whether some link carries datagrams in one direction only.
    pub(crate) fn has_one_way_links(&self) -> bool {
        !self.cut.is_empty()
    }

    /// Separates these nodes from all others.
    pub(crate) fn split(&mut self, apart: &BTreeSet<Node>) {
        let next = self.part.values().max().map_or(1, |part| part.saturating_add(1));
        self.part.extend(apart.iter().map(|node| (*node, next)));
    }

    /// Returns a separated node to those that were never separated.
    pub(crate) fn rejoin(&mut self, node: Node) {
        self.part.remove(&node);
    }

    /// Loses everything that `from` sends to `to`.
    pub(crate) fn cut(&mut self, from: Node, to: Node) {
        self.cut.insert((from, to));
    }

    /// Loses all datagrams of a node, whose gossip address goes or comes back.
    pub(crate) fn set_address(&mut self, node: Node, present: bool) {
        set(&mut self.without_address, node, !present);
    }

    /// Loses all datagrams of a node, whose gossip port is blocked or open again.
    pub(crate) fn block_port(&mut self, node: Node, blocked: bool) {
        set(&mut self.port_blocked, node, blocked);
    }

    /// Loses all segments to a TCP port of a node.
    pub(crate) fn block_tcp(&mut self, node: Node, port: u16) {
        self.tcp_blocked.insert((node, port));
    }

    /// Whether segments to a TCP port of a node are lost.
    pub(crate) fn blocks(&self, node: Node, port: u16) -> bool {
        self.tcp_blocked.contains(&(node, port))
    }

    /// Repairs partitions and links. Missing addresses, blocked ports and the probability of loss stay.
    pub(crate) fn heal(&mut self) {
        self.part.clear();
        self.cut.clear();
    }

    /// Whether a node has its gossip address.
    pub(crate) fn has_address(&self, node: Node) -> bool {
        !self.without_address.contains(&node)
    }

    /// Nodes whose gossip port is blocked.
    pub(crate) const fn port_blocked(&self) -> &BTreeSet<Node> {
        &self.port_blocked
    }

    /// Draws the latency of a datagram; `None`: it is lost.
    pub(crate) fn carry(&self, rng: &mut StdRng, from: Node, to: Node) -> Option<Duration> {
        self.latency(rng, [from, to]).filter(|_| self.reaches(from, to))
    }

    /// Draws the latency of a frame; `None`: it is lost.
    pub(crate) fn carry_frame(&self, rng: &mut StdRng, from: Node, to: Node) -> Option<Duration> {
        self.latency(rng, [from, to]).filter(|_| self.passes_frames(from, to))
    }

    fn latency(&self, rng: &mut StdRng, ends: [Node; 2]) -> Option<Duration> {
        let latency = latency(rng);
        let lost = self.loss > 0.0 && rng.random_bool(self.loss);
        let lost = lost || ends.iter().filter_map(|node| self.loss_at.get(node)).any(|loss| rng.random_bool(*loss));
        (!lost).then_some(latency)
    }

    /// The connected groups of the given nodes: in each, every node reaches every other one, directly or through others.
    pub(crate) fn groups(&self, nodes: &BTreeSet<Node>) -> Vec<BTreeSet<Node>> {
        groups(nodes, |from, to| self.reaches(from, to))
    }

    /// The connected groups by frames. A group that some frames reach or leave is missing, unless it is the largest.
    pub(crate) fn segments(&self, nodes: &BTreeSet<Node>) -> Vec<BTreeSet<Node>> {
        // The checker asks after every step, mostly of a network without a cut.
        if !self.is_cut() && !nodes.is_empty() {
            return vec![nodes.clone()];
        }
        let passes = |from, to| self.passes_frames(from, to);
        let segments = groups(nodes, passes);
        let largest = |group: &BTreeSet<Node>| segments.iter().all(|other| other == group || other.len() < group.len());
        let clear_cut = |group: &BTreeSet<Node>| {
            let outside = || nodes.difference(group).copied();
            group.iter().all(|a| outside().all(|b| !passes(*a, b) && !passes(b, *a)))
        };
        segments.iter().filter(|group| largest(group) || clear_cut(group)).cloned().collect()
    }
}

/// Draws the time that a packet takes from one node to another.
pub(crate) fn latency(rng: &mut StdRng) -> Duration {
    Duration::from_micros(rng.random_range(LATENCY_US))
}

/// The connected groups of nodes, given which of them reach which others.
fn groups(nodes: &BTreeSet<Node>, reaches: impl Fn(Node, Node) -> bool) -> Vec<BTreeSet<Node>> {
    let reachable = |start: Node| {
        let mut found: BTreeSet<Node> = [start].into();
        let mut open = vec![start];
        while let Some(node) = open.pop() {
            open.extend(nodes.iter().filter(|next| reaches(node, **next) && found.insert(**next)));
        }
        found
    };
    let reach: BTreeMap<Node, BTreeSet<Node>> = nodes.iter().map(|node| (*node, reachable(*node))).collect();
    let from = |x: Node, y: Node| reach.get(&x).is_some_and(|reachable| reachable.contains(&y));
    let mut groups: Vec<BTreeSet<Node>> = Vec::new();
    for node in nodes {
        let mutual =
            |group: &&mut BTreeSet<Node>| group.first().is_some_and(|first| from(*first, *node) && from(*node, *first));
        match groups.iter_mut().find(mutual) {
            Some(group) => {
                group.insert(*node);
            }
            None => groups.push([*node].into()),
        }
    }
    groups
}

fn set(nodes: &mut BTreeSet<Node>, node: Node, present: bool) {
    if present {
        nodes.insert(node);
    } else {
        nodes.remove(&node);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn nodes(numbers: &[u8]) -> BTreeSet<Node> {
        numbers.iter().copied().map(Node).collect()
    }

    #[test]
    fn groups_follow_parts_and_detours() {
        let all = nodes(&[0, 1, 2, 3]);
        let mut network = Network::default();
        assert_eq!(network.groups(&all), std::slice::from_ref(&all));
        network.cut(Node(0), Node(1));
        assert_eq!(network.groups(&all), std::slice::from_ref(&all), "through the others");
        network.split(&nodes(&[2]));
        assert_eq!(network.groups(&all), [nodes(&[0, 1, 3]), nodes(&[2])]);
        assert_eq!(network.groups(&nodes(&[0, 1])), [nodes(&[0]), nodes(&[1])], "no node is left between them");
        network.heal();
        assert!(network.is_whole());
    }

    #[test]
    fn a_node_whose_datagrams_are_lost_is_alone() {
        let all = nodes(&[0, 1, 2]);
        let mut network = Network::default();
        network.cut(Node(2), Node(0));
        network.cut(Node(2), Node(1));
        assert_eq!(network.groups(&all), [nodes(&[0, 1]), nodes(&[2])]);
        assert_eq!(network.segments(&all), [nodes(&[0, 1])], "node 2 receives from the others");
        network.split(&nodes(&[2]));
        assert_eq!(network.segments(&all), [nodes(&[0, 1]), nodes(&[2])]);
        network.heal();
        network.block_port(Node(1), true);
        assert_eq!(network.groups(&all), [nodes(&[0, 2]), nodes(&[1])]);
        assert_eq!(network.segments(&all), std::slice::from_ref(&all));
    }
}

//! The twin without reactions: a model of the speakers of MetalLB 0.16.
//!
//! In layer 2, each speaker sorts the eligible members of its memberlist by a hash, and announces if it comes first
//! (`speaker/layer2_controller.go`). So an address fails back. With BGP, every eligible speaker advertises. A cordon changes neither,
//! and no node passes a packet to another.
//!
//! Where MetalLB's fate is chance, the model has the luck: a speaker that was cut off rejoins at once, and the clients' router stays with
//! an owner until another one announces itself.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::time::Duration;

use ferrolb_gossip::rank;

use super::scenario::{Condition, Step};
use super::world::reaches_clients;
use crate::service::LoadBalancer;
use crate::{Node, Simulation};

/// Least time until memberlist's `DefaultLANConfig` declares a node dead: a probe of 1 s, and a suspicion of 4 s.
const DEAD_AFTER: Duration = Duration::from_secs(5);
/// Time for which a new owner repeats its gratuitous ARP.
const ANNOUNCES_FOR: Duration = Duration::from_secs(5);

/// All speakers.
#[derive(Default)]
pub(super) struct MetalLb {
    /// The members that each speaker knows, with the time for which it has missed them.
    speakers: BTreeMap<Node, BTreeMap<Node, Duration>>,
    /// The elections by address and first node. The hash order depends on names alone, so any node may be the first.
    elections: BTreeMap<(IpAddr, Node), Election>,
}

/// An address in layer 2.
struct Election {
    /// The eligible nodes, in the order of their hashes.
    order: Vec<Node>,
    /// The speakers that come first among their members, each with the time until which it announces that.
    owners: BTreeMap<Node, Duration>,
    /// The node in the router's neighbour entry.
    neighbour: Node,
}

// === impl MetalLb ===

impl MetalLb {
    pub(super) fn take(&mut self, step: Step) {
        if let Step::Start(node) = step {
            self.speakers.insert(node, BTreeMap::new());
        }
        if let Step::Stop(node) | Step::Kill(node) | Step::Begin(Condition::Crashed, node) = step {
            self.speakers.remove(&node);
        }
        if let Step::Stop(node) = step {
            for members in self.speakers.values_mut() {
                members.remove(&node);
            }
        }
    }

    /// Lets time pass. These speakers stall with ferrolb's.
    pub(super) fn pass(&mut self, simulation: &Simulation, time: Duration) {
        let stalled = &simulation.processes() - &simulation.running();
        let running: BTreeSet<Node> = self.speakers.keys().copied().filter(|node| !stalled.contains(node)).collect();
        for (node, members) in self.speakers.iter_mut().filter(|(node, _)| running.contains(node)) {
            for silence in members.values_mut() {
                *silence += time;
            }
            let answering = running.iter().filter(|other| simulation.are_connected(*node, **other));
            members.extend(answering.map(|other| (*other, Duration::ZERO)));
            members.retain(|_, silence| *silence < DEAD_AFTER);
        }

        for election in self.elections.values_mut() {
            election.follow(simulation, &self.speakers, &running);
        }
    }

    /// Begins an election in which this node comes first, unless there is one.
    pub(super) fn elect(&mut self, simulation: &Simulation, service: &LoadBalancer, first: Node) {
        let address = service.addresses[0];
        self.elections.entry((address, first)).or_insert_with(|| {
            let mut order: Vec<Node> = simulation.kubernetes.able(service).collect();
            order.sort_by_key(|node| (*node != first, rank(&node.name(), address)));
            Election { order, owners: [(first, Duration::ZERO)].into(), neighbour: first }
        });
    }

    /// The node that gets an address's packets in layer 2, in the election with this first node.
    pub(super) fn neighbour(&self, address: IpAddr, first: Node) -> Node {
        self.elections[&(address, first)].neighbour
    }

    /// Whether the packets to an address arrive at a node in layer 2, in any election.
    pub(super) fn serves(&self, simulation: &Simulation, address: IpAddr) -> bool {
        self.elections.iter().any(|((of, _), it)| *of == address && reaches_clients(simulation, it.neighbour))
    }

    /// The nodes that may announce a Service and have a speaker. With BGP, all of them do.
    pub(super) fn candidates(&self, simulation: &Simulation, service: &LoadBalancer) -> BTreeSet<Node> {
        simulation.kubernetes.able(service).filter(|node| self.has_speaker(*node)).collect()
    }

    pub(super) fn has_speaker(&self, node: Node) -> bool {
        self.speakers.contains_key(&node)
    }
}

// === impl Election ===

impl Election {
    fn follow(
        &mut self,
        simulation: &Simulation,
        speakers: &BTreeMap<Node, BTreeMap<Node, Duration>>,
        running: &BTreeSet<Node>,
    ) {
        let now = simulation.elapsed();
        self.owners.retain(|node, _| speakers.contains_key(node));
        for node in running {
            if self.order.iter().find(|it| speakers[node].contains_key(it)) == Some(node) {
                self.owners.entry(*node).or_insert(now + ANNOUNCES_FOR);
            } else {
                self.owners.remove(node);
            }
        }

        let has_resigned = speakers.contains_key(&self.neighbour) && !self.owners.contains_key(&self.neighbour);
        for (node, until) in &self.owners {
            if (has_resigned || now < *until) && reaches_clients(simulation, *node) {
                self.neighbour = *node;
            }
        }
    }
}

//! The way of a client's packet through the kernels, by the rules that the real rings have written. `ferrolb_netfilter::ring` describes it.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::time::Instant;

use ferrolb_netfilter::connection::Connection;
use ferrolb_netfilter::ring::NextHop;

use super::scenario::DNS_PORT;
use super::world::reaches_clients;
use crate::{Node, Simulation};

/// The end of a packet.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Fate {
    /// It arrives at the node that has its entry in conntrack.
    Tracked,
    /// The node to which the router sends it is away.
    Lost,
    /// A ring drops it, or passes it to a member that does not return it.
    Dropped,
    /// kube-proxy chooses an endpoint again. That resets a connection, and gives a UDP session another peer.
    Untracked,
}

/// The delays of resets, by node and client: the generation of the rules that has granted one, and its end.
#[derive(Default)]
pub(super) struct Delays(BTreeMap<(Node, SocketAddr), (u64, Instant)>);

impl Delays {
    /// Sends a packet to a node. With TCP it is not the first of its connection.
    pub(super) fn send(&mut self, simulation: &Simulation, first: Node, connection: &Connection) -> Fate {
        let is_tracked = |node| simulation.machines[&node].conntrack.contains_key(&connection.source);
        if !reaches_clients(simulation, first) {
            return Fate::Lost;
        }
        if is_tracked(first) {
            return Fate::Tracked;
        }

        let (address, port) = (connection.destination.ip(), connection.destination.port());
        let Some(rules) = &simulation.machines[&first].ring_rules else { return Fate::Untracked };
        let visit = |next_hop: &NextHop| {
            let member = Node::at(next_hop.address).unwrap();
            if !simulation.are_connected(first, member) {
                Some(Fate::Dropped)
            } else if is_tracked(member) {
                Some(Fate::Tracked)
            } else {
                (!simulation.machines[&member].returns_packets_of(first)).then_some(Fate::Dropped)
            }
        };

        if !connection.is_tcp {
            let ring = rules.datagram_rings.get(&address).filter(|ring| ring.ports.contains(&port));
            let Some(ring) = ring else { return Fate::Untracked };
            let unknown = if ring.awaits_member && port != DNS_PORT { Fate::Dropped } else { Fate::Untracked };
            return ring.places.iter().flatten().find_map(visit).unwrap_or(unknown);
        }

        let Some(ring) = rules.rings.get(&address) else { return Fate::Untracked };
        if let Some(fate) = ring.members.iter().find_map(visit) {
            return fate;
        }
        let last = ring.last.map_or(first, |next_hop| Node::at(next_hop.address).unwrap());
        if !simulation.are_connected(first, last) {
            Fate::Dropped
        } else if is_tracked(last) {
            Fate::Tracked
        } else {
            self.delay(simulation, last, connection)
        }
    }

    /// The fate of a segment for which no member has an entry.
    fn delay(&mut self, simulation: &Simulation, node: Node, connection: &Connection) -> Fate {
        let Some(rules) = &simulation.machines[&node].ring_rules else { return Fate::Untracked };
        if rules.is_settled {
            return Fate::Untracked;
        }

        let granted = (rules.delay_generation, simulation.now() + rules.reset_delay);
        let delay = self.0.entry((node, connection.source)).or_insert(granted);
        if delay.0 != rules.delay_generation {
            *delay = granted;
        }
        if simulation.now() < delay.1 { Fate::Dropped } else { Fate::Untracked }
    }
}

//! Forwards a packet through the kernels' tables.

use std::cmp::Reverse;
use std::fmt::Write;

use ferrolb_bgp::wire::Family;
use ferrolb_fib::routes::{BIRD, MAIN_TABLE, PROTOCOL, RouteKind};

use crate::machine::POD_INTERFACE;
use crate::{Node, Simulation};

/// Number of hops after which a packet is in a loop.
const TTL: u8 = 8;

/// Whether the tables lead every packet from a node to a pod on another, whichever next hop they choose. The table of a machine without
/// power is not asked.
pub(super) fn leads_to_pod(simulation: &Simulation, from: Node, to: Node, family: Family) -> bool {
    forward(simulation, from, to, family, TTL)
}

fn forward(simulation: &Simulation, at: Node, to: Node, family: Family, ttl: u8) -> bool {
    let Some(machine) = simulation.machines.get(&at) else { return at == to };
    let pod = to.pod(family);
    let matching = machine.kernel.routes().filter(|route| route.table == MAIN_TABLE && route.prefix.contains(&pod));
    let Some(route) = matching.max_by_key(|route| (route.prefix.prefix_len(), Reverse(route.metric))) else {
        return false;
    };
    if route.kind != RouteKind::Unicast || route.hops.is_empty() || ttl == 0 {
        return false;
    }

    route.hops.iter().all(|hop| match hop.gateway.and_then(Node::at) {
        Some(next) => {
            (next == to || simulation.are_connected(at, next)) && forward(simulation, next, to, family, ttl - 1)
        }
        None => at == to && hop.interface == POD_INTERFACE,
    })
}

/// The routes of ferrolb and BIRD in a node's kernel, and the sessions of its daemons, as one line.
pub(super) fn describe(simulation: &Simulation, node: Node) -> String {
    let Some(machine) = simulation.machines.get(&node) else { return "no power".to_owned() };
    let mut text = "routes:".to_owned();
    for route in machine.kernel.routes().filter(|route| [PROTOCOL, BIRD].contains(&route.protocol)) {
        write!(text, " [{}]", route.describe(machine.kernel.links())).unwrap();
    }

    text.push_str(", sessions:");
    let of_speaker = simulation.processes.get(&node).map(crate::process::Process::bgp);
    for bgp in of_speaker.into_iter().chain(machine.bird.as_ref().map(|bird| &bird.bgp)) {
        for peer in bgp.established() {
            write!(text, " {}", peer.name).unwrap();
        }
    }
    text
}

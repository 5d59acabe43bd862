//! Open connections and UDP sessions. Each client exists in both twins, with the same first node and the same pod.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::net::IpAddr;
use std::time::Duration;

use ferrolb_netfilter::connection::Connection;
use ferrolb_netfilter::control_plane::Port;
use ferrolb_netfilter::dry_run::Packet;
use ferrolb_source::{ObjectKey, Protocol};
use rand::seq::SliceRandom as _;

use super::kernel::{Delays, Fate};
use super::metallb::MetalLb;
use super::scenario::{DNS_PORT, TENANT};
use super::world::{answers, choices, host, packet, reaches_clients};
use crate::data_plane::CLIENT;
use crate::kubernetes::LAYER2_POOL;
use crate::service::LoadBalancer;
use crate::{Node, Simulation};

/// Time after a silence until TCP has repeated what a speaker has sent to the router.
const RETRANSMITTED_AFTER: Duration = Duration::from_secs(1);

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Kind {
    /// A TCP connection that sends all the time.
    Busy,
    /// A TCP connection that sends once more, at the end of the run.
    Idle,
    /// A UDP session that sends all the time, and whose peer knows its address.
    Session,
}

/// The reason for the end of a connection.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum End {
    /// A packet was given to kube-proxy on this other node.
    Moved(Node),
    /// The speaker has given its pod up. By then the client had sent in vain for this long, while another pod lived.
    GivenUp(Duration),
    /// It gets no answer at the end of the run.
    Hangs,
}

pub(super) struct Client {
    pub(super) service: ObjectKey,
    pub(super) kind: Kind,
    protocol: Protocol,
    /// The nodes in the order in which the router's hash prefers them. The first has the entry.
    order: Vec<Node>,
    connection: Connection,
    packet: Packet,
    opened: Duration,
    /// Time since which its pod's node is silent, while the first node has its clients and another pod.
    in_vain_since: Option<Duration>,
    /// Whether its pod has ended it.
    is_closed: bool,
    /// The end with ferrolb, and its time.
    pub(super) end: Option<(End, Duration)>,
    pub(super) ends_with_metallb: bool,
    /// Whether MetalLB has sent the packets to another node at any time.
    pub(super) has_moved_with_metallb: bool,
}

/// All clients, and their router.
#[derive(Default)]
pub(super) struct Clients {
    pub(super) all: Vec<Client>,
    /// The time for which the rings have dropped the new UDP flows of each Service without a break, while MetalLB served them: now, and
    /// at most.
    pub(super) dropped_flows: BTreeMap<ObjectKey, (Duration, Duration)>,
    opened: u16,
    delays: Delays,
    /// The addresses that the router has from each node by BGP.
    routes: BTreeMap<Node, BTreeSet<IpAddr>>,
    /// The last time at which each node was cut off from the router.
    silent_at: BTreeMap<Node, Duration>,
}

// === impl Clients ===

impl Clients {
    /// Opens clients of each kind: in layer 2 to every pod, and with BGP through every node.
    pub(super) fn open(&mut self, simulation: &mut Simulation, metallb: &mut MetalLb) {
        let services = simulation.kubernetes.services.clone();
        for (key, service) in services.iter().filter(|(key, _)| &*key.namespace != TENANT) {
            let address = service.addresses[0];
            let tcp = packet(service, Port::Tcp(service.port()));
            let mut ways = Vec::new();
            if let Some(&node) = simulation.neighbours.get(&address)
                && simulation.answers(node, address)
            {
                metallb.elect(simulation, service, node);
                ways.extend(choices(simulation, node, tcp).into_iter().map(|pod| (Protocol::Layer2, node, pod)));
            }
            for node in simulation.next_hops(address) {
                let mut pods = choices(simulation, node, tcp);
                pods.shuffle(simulation.rng());
                ways.extend(pods.first().map(|pod| (Protocol::Bgp, node, *pod)));
            }

            ways.retain(|(_, node, pod)| answers(simulation, service, *node, tcp, *pod));
            for way in ways {
                self.add(simulation, key, Kind::Busy, tcp, way);
                self.add(simulation, key, Kind::Idle, tcp, way);
                if let Some(port) = service.udp_port.filter(|_| has_sessions(service)) {
                    self.add(simulation, key, Kind::Session, packet(service, Port::Udp(port)), way);
                }
            }
        }
    }

    fn add(
        &mut self,
        simulation: &mut Simulation,
        service: &ObjectKey,
        kind: Kind,
        packet: Packet,
        (protocol, node, pod): (Protocol, Node, IpAddr),
    ) {
        self.opened += 1;
        let connection = Connection { endpoint: Some(pod), ..connection(packet, self.opened) };
        simulation.machines.get_mut(&node).unwrap().conntrack.insert(connection.source, connection);

        let mut order: Vec<Node> = simulation.kubernetes.able(&simulation.kubernetes.services[service]).collect();
        order.shuffle(simulation.rng());
        order.retain(|other| *other != node);
        order.insert(0, node);
        self.all.push(Client {
            service: service.clone(),
            kind,
            protocol,
            order,
            connection,
            packet,
            opened: simulation.elapsed(),
            in_vain_since: None,
            is_closed: false,
            end: None,
            ends_with_metallb: false,
            has_moved_with_metallb: false,
        });
    }

    /// Closes all connections, as their pods do before they end.
    pub(super) fn close(&mut self, simulation: &mut Simulation) {
        for client in &mut self.all {
            client.remove_entry(simulation);
            client.ends_with_metallb |= !client.is_closed && !client.is_answered(simulation);
            client.is_closed = true;
        }
    }

    /// Lets every client send that is not idle, after so much time. `is_last`: all send, and need an answer.
    pub(super) fn send(&mut self, simulation: &mut Simulation, metallb: &MetalLb, time: Duration, is_last: bool) {
        self.follow_routes(simulation);
        self.send_new_flows(simulation, metallb, time);
        let mut endings = BTreeMap::new();
        for (node, process) in &mut simulation.processes {
            endings.insert(*node, std::mem::take(&mut process.endings));
        }

        for client in self.all.iter_mut().filter(|it| !(it.is_closed || it.end.is_some() && it.ends_with_metallb)) {
            let sends = is_last || client.kind != Kind::Idle;
            client.follow_metallb(simulation, metallb, sends);
            if client.end.is_some() {
                continue;
            }

            let (node, address) = (client.node(), client.packet.destination);
            let in_vain = client.follow_pod(simulation);
            let first = match client.protocol {
                Protocol::Layer2 => simulation.neighbours.get(&address),
                Protocol::Bgp => client.order.iter().find(|node| self.routes[node].contains(&address)),
            };
            let sent = first.filter(|_| sends).map(|it| (*it, self.delays.send(simulation, *it, &client.connection)));

            let is_deleted = endings.get(&node).is_some_and(|all| all.iter().any(|it| it.ends(&client.connection)));
            let is_refused = matches!(sent, Some((_, Fate::Tracked)))
                && simulation.processes.get(&node).is_some_and(|it| it.avoidance.ends_if_sending(&client.connection));

            let end = if is_deleted || is_refused {
                Some(End::GivenUp(in_vain))
            } else if let Some((first, Fate::Untracked)) = sent {
                Some(End::Moved(first))
            } else if is_last && !(matches!(sent, Some((_, Fate::Tracked))) && client.is_answered(simulation)) {
                Some(End::Hangs)
            } else {
                None
            };
            if let Some(end) = end {
                client.end = Some((end, simulation.elapsed()));
                client.remove_entry(simulation);
                simulation.say(|| client.to_string());
            }
        }

        for client in self.all.iter_mut().filter(|client| is_last && !client.is_closed) {
            client.ends_with_metallb |= !client.is_answered(simulation);
        }
    }

    fn follow_routes(&mut self, simulation: &Simulation) {
        let now = simulation.elapsed();
        for &node in simulation.kubernetes.nodes() {
            // The router keeps the routes of a silent node for the hold time, which is longer than any event.
            if simulation.machines.contains_key(&node) && !reaches_clients(simulation, node) {
                self.silent_at.insert(node, now);
            }
            if self.silent_at.get(&node).is_none_or(|at| *at + RETRANSMITTED_AFTER <= now) {
                self.routes.insert(node, simulation.advertised_by(node));
            }
        }
    }

    /// Sends the first datagram of a flow to each UDP port, in layer 2.
    fn send_new_flows(&mut self, simulation: &Simulation, metallb: &MetalLb, time: Duration) {
        for (key, service) in &simulation.kubernetes.services {
            let Some((port, node)) = service.udp_port.zip(simulation.neighbours.get(&service.addresses[0])) else {
                continue;
            };
            let fate = self.delays.send(simulation, *node, &connection(packet(service, Port::Udp(port)), 0));
            let (current, longest) = self.dropped_flows.entry(key.clone()).or_default();
            let is_worse = fate == Fate::Dropped && metallb.serves(simulation, service.addresses[0]);
            *current = if is_worse { *current + time } else { Duration::ZERO };
            *longest = (*longest).max(*current);
        }
    }
}

// === impl Client ===

impl Client {
    /// The node that has the entry.
    pub(super) fn node(&self) -> Node {
        self.order[0]
    }

    fn pod(&self) -> IpAddr {
        self.connection.endpoint.unwrap()
    }

    fn is_answered(&self, simulation: &Simulation) -> bool {
        answers(simulation, &simulation.kubernetes.services[&self.service], self.node(), self.packet, self.pod())
    }

    fn remove_entry(&self, simulation: &mut Simulation) {
        if let Some(machine) = simulation.machines.get_mut(&self.node()) {
            machine.conntrack.remove(&self.connection.source);
        }
    }

    fn follow_metallb(&mut self, simulation: &Simulation, metallb: &MetalLb, sends: bool) {
        let first = match self.protocol {
            Protocol::Layer2 => Some(metallb.neighbour(self.packet.destination, self.node())),
            Protocol::Bgp => self
                .order
                .iter()
                .copied()
                .find(|node| metallb.has_speaker(*node) && !simulation.without_session.contains(node)),
        };
        self.ends_with_metallb |= sends && first.is_none() && simulation.without_session.contains(&self.node());
        if first.is_some_and(|first| first != self.node() && reaches_clients(simulation, first)) {
            self.has_moved_with_metallb = true;
            self.ends_with_metallb |= sends;
        }
    }

    /// Returns the time for which the client could have been served by another pod, while its own is silent.
    fn follow_pod(&mut self, simulation: &Simulation) -> Duration {
        let (node, now) = (self.node(), simulation.elapsed());
        let is_reached = |pod: &IpAddr| simulation.are_connected(node, host(*pod));
        let is_in_vain = !is_reached(&self.pod())
            && reaches_clients(simulation, node)
            && choices(simulation, node, self.packet).iter().any(is_reached);

        // The speaker may have ended the connection just before its pod's return.
        let time = self.in_vain_since.map_or(Duration::ZERO, |since| now.saturating_sub(since));
        self.in_vain_since = is_in_vain.then(|| self.in_vain_since.unwrap_or(now));
        time
    }
}

impl fmt::Display for Client {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { kind, service, protocol, opened, end, .. } = self;
        write!(f, "{kind:?} to {service} by {protocol:?}, {} and {} from {opened:.1?}: ", self.node(), self.pod())?;
        write!(f, "{end:.1?}")
    }
}

/// Whether the clients of a Service's UDP port have sessions. Those of DNS have none.
pub(super) fn has_sessions(service: &LoadBalancer) -> bool {
    service.udp_port.is_some_and(|port| port != DNS_PORT)
}

/// Whether the manual promises that rings carry the UDP flows of a Service.
pub(super) fn are_sessions_kept(service: &LoadBalancer) -> bool {
    service.keeps_udp_flows.unwrap_or(has_sessions(service) && LAYER2_POOL.contains(&service.addresses[0]))
}

/// The connection that a packet from this port of the client opens.
pub(super) fn connection(packet: Packet, source_port: u16) -> Connection {
    let (Port::Tcp(port) | Port::Udp(port)) = packet.port;
    Connection {
        is_tcp: matches!(packet.port, Port::Tcp(_)),
        source: (CLIENT, source_port).into(),
        destination: (packet.destination, port).into(),
        endpoint: None,
        masqueraded: None,
        has_reply: true,
        timeout: Duration::MAX,
        mark: 0,
    }
}

//! What both twins share: the network, kube-proxy and the pods.

use std::net::IpAddr;

use ferrolb_netfilter::control_plane::Port;
use ferrolb_netfilter::dry_run::Packet;

use crate::data_plane::CLIENT;
use crate::machine::GATEWAY;
use crate::service::LoadBalancer;
use crate::{Node, Simulation};

/// The first packet of a client to a port of a Service.
pub(super) fn packet(service: &LoadBalancer, port: Port) -> Packet {
    Packet { source: CLIENT, ..Packet::of_client(service.addresses[0], port) }
}

/// Whether a node runs, and is on the clients' link.
pub(super) fn reaches_clients(simulation: &Simulation, node: Node) -> bool {
    simulation.machines.contains_key(&node) && simulation.network.passes_frames(node, GATEWAY)
}

/// The endpoints among which kube-proxy on a node chooses.
pub(super) fn choices(simulation: &Simulation, node: Node, packet: Packet) -> Vec<IpAddr> {
    simulation.machines.get(&node).map_or_default(|it| it.data_plane.choices(simulation.now(), packet))
}

/// The machine of an endpoint.
pub(super) fn host(endpoint: IpAddr) -> Node {
    Node::of_pod(endpoint).or(Node::at(endpoint)).unwrap()
}

/// Whether an endpoint answers a packet that a node sends to it, without losses.
pub(super) fn answers(
    simulation: &Simulation,
    service: &LoadBalancer,
    node: Node,
    packet: Packet,
    endpoint: IpAddr,
) -> bool {
    let Simulation { machines, kubernetes, network, .. } = simulation;
    let endpoints = service.endpoint_objects(kubernetes.revision, &kubernetes.not_ready);
    let Some(first) = machines.get(&node) else { return false };
    if endpoints.iter().all(|it| it.address != Some(endpoint)) || !first.data_plane.delivers(packet, endpoint) {
        return false;
    }

    let host = host(endpoint);
    if [node, host].iter().any(|end| network.loss_at.contains_key(end)) || !network.passes_frames(node, host) {
        return false;
    }
    match machines.get(&host) {
        // The first node has masqueraded the packet, and filters admit nodes as they admit the client.
        Some(machine) => {
            machine.data_plane.delivers(Packet { source: CLIENT, ..packet }, endpoint)
                && machine.data_plane.returns_to(&first.data_plane, endpoint)
                && !first.data_plane.loses(&machine.data_plane, endpoint, true)
        }
        None => !kubernetes.nodes().contains(&host),
    }
}

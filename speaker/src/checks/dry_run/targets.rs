//! The packets of dry runs, and where each should go.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::sync::Arc;

use ferrolb_gossip::Scope;
use ferrolb_netfilter::control_plane::Port;
use ferrolb_netfilter::dry_run::{Packet, Stage};
use ferrolb_source::{Cluster, Endpoint, Family, KubeProxy, ObjectKey};
use ipnet::IpNet;

use crate::control_plane::NAME;

/// Ports of one Service that are tried, the first ones.
const PORTS: usize = 8;
const DISCARD_PORT: u16 = 9;

/// The targets by their packets.
pub type Targets = BTreeMap<Packet, Target>;

/// What a packet should reach.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Target {
    /// One of the endpoints of a Service.
    Service(ObjectKey, Arc<Vec<Endpoint>>),
    /// The API server, for this address of the control plane. The packet may go to the node's own address in its place.
    ApiServer(IpAddr),
    /// The pods of this node.
    Pods(IpNet),
}

impl Target {
    pub(super) fn endpoints(&self) -> &[Endpoint] {
        if let Self::Service(_, endpoints) = self { endpoints } else { &[] }
    }

    /// Whether an endpoint is on one of these nodes.
    pub(super) fn has_endpoint_on(&self, nodes: &BTreeSet<Arc<str>>) -> bool {
        self.endpoints().iter().filter_map(|endpoint| endpoint.node.as_ref()).any(|node| nodes.contains(node))
    }

    /// The Service and the port that the target's packet stands for; `None`: it is no client's.
    pub(super) fn service_port(&self, packet: Packet) -> Option<(&ObjectKey, Scope)> {
        let (service, address) = match self {
            Self::Service(key, _) => (key, packet.destination),
            Self::ApiServer(address) => (&*NAME, *address),
            Self::Pods(_) => return None,
        };
        match packet.port {
            Port::Tcp(port) => Some((service, Scope::Tcp(address, port))),
            Port::Udp(port) => Some((service, Scope::Udp(address, port))),
        }
    }
}

/// The ports that kube-proxy on the node `me` should translate for any client.
pub fn of_services(cluster: &Cluster, class: Option<&str>, me: &str) -> Targets {
    let proxy = KubeProxy::on(cluster, me);
    let mut targets = Targets::new();
    for (key, service) in cluster.services.iter() {
        let is_open = service.is_ours(class) && !service.has_source_ranges;
        let Some(endpoints) = cluster.endpoints.get(key).filter(|_| is_open) else { continue };

        let choices = proxy.choices(endpoints, service.traffic_policy);
        for &address in &service.ingress {
            // Terminating pods are about to go, and kube-proxy before 1.26 does not use them.
            let has_ready_choice =
                |name| choices.get(&(Family::of(address), name)).into_iter().flatten().any(|it| !it.terminating);
            let ports = service.ports.iter().zip(service.port_names.iter());
            let served = ports.filter(|(_, name)| has_ready_choice(*name));
            for port in served.filter_map(|(served, _)| port(served)).take(PORTS) {
                targets.insert(Packet::of_client(address, port), Target::Service(key.clone(), Arc::clone(endpoints)));
            }
        }
    }
    targets
}

/// A packet between the two last addresses of a podCIDR. They are most likely unused, since pods get theirs in ascending order.
pub fn of_pods(network: IpNet) -> Option<(Packet, Target)> {
    let mut hosts = network.hosts().rev();
    let packet = Packet {
        source: hosts.next()?,
        destination: hosts.next()?,
        port: Port::Tcp(DISCARD_PORT),
        last_stage: Stage::Passed,
    };
    Some((packet, Target::Pods(network)))
}

fn port(port: &ferrolb_source::Port) -> Option<Port> {
    let number = port.port.try_into().ok()?;
    match &*port.protocol {
        "TCP" => Some(Port::Tcp(number)),
        "UDP" => Some(Port::Udp(number)),
        _ => None,
    }
}

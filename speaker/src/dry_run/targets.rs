//! The packets of dry runs, and where each should go.

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::sync::Arc;

use ferrolb_netfilter::control_plane::Port;
use ferrolb_netfilter::dry_run::Packet;
use ferrolb_source::{Cluster, Endpoint, Family, ObjectKey, TrafficPolicy};
use ipnet::IpNet;

/// Ports of one Service that are tried, the first ones.
const PORTS: usize = 8;
/// kube-proxy ignores a Service with this label (`LabelServiceProxyName` in `pkg/proxy/apis`).
const OTHER_PROXY: &str = "service.kubernetes.io/service-proxy-name";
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

/// The ports that kube-proxy on the node `me` should translate for any client.
pub fn of_services(cluster: &Cluster, class: Option<&str>, me: &str) -> Targets {
    let mut targets = Targets::new();
    for (key, service) in cluster.services.iter() {
        let is_open = service.is_ours(class) && !service.has_source_ranges && service.labels.get(OTHER_PROXY).is_none();
        let Some(endpoints) = cluster.endpoints.get(key).filter(|_| is_open) else { continue };

        for &address in &service.ingress {
            let serves = |endpoint: &Endpoint| {
                let is_near = service.traffic_policy == TrafficPolicy::Cluster || endpoint.node.as_deref() == Some(me);
                is_near && endpoint.usable && !endpoint.terminating && endpoint.family == Some(Family::of(address))
            };
            if endpoints.iter().any(serves) {
                for port in service.ports.iter().filter_map(port).take(PORTS) {
                    targets
                        .insert(Packet::of_client(address, port), Target::Service(key.clone(), Arc::clone(endpoints)));
                }
            }
        }
    }
    targets
}

/// A packet between the last addresses of a podCIDR, which are the last that pods get.
pub fn of_pods(network: IpNet) -> Option<(Packet, Target)> {
    let mut hosts = network.hosts().rev();
    let packet = Packet { source: hosts.next()?, destination: hosts.next()?, port: Port::Tcp(DISCARD_PORT) };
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

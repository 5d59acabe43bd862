//! The Services of the simulated cluster, and their endpoints.

use std::collections::BTreeSet;
use std::net::IpAddr;

use ferrolb_api::annotations::KEEP_UDP_FLOWS;
use ferrolb_bgp::wire;
use ferrolb_source::{Endpoint, Family, Port, Service, TopologyHints, TrafficPolicy};
use serde_json::{from_value, json};

use super::Node;

/// A Service of type LoadBalancer.
#[derive(Clone, Debug, Default)]
pub(crate) struct LoadBalancer {
    /// One address, or two of a dual stack; the first one is what is claimed.
    pub(crate) addresses: Vec<IpAddr>,
    /// Distinguishes its port and its pods from those of other Services.
    pub(crate) number: u8,
    pub(crate) policy: TrafficPolicy,
    /// Nodes on which the Service's endpoints run.
    pub(crate) endpoints: BTreeSet<Node>,
    /// Those on which they are terminating.
    pub(crate) terminating: BTreeSet<Node>,
    pub(crate) backends: Backends,
    /// Whether each endpoint has a hint for the zone of its node.
    pub(crate) prefers_zone: bool,
    pub(crate) has_unused_port: bool,
    pub(crate) has_source_ranges: bool,
    /// A UDP port beside the TCP port, with the same endpoints.
    pub(crate) udp_port: Option<u16>,
    /// The annotation `keep-udp-flows`.
    pub(crate) keeps_udp_flows: Option<bool>,
}

/// What the endpoints of a Service are.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum Backends {
    #[default]
    Pods,
    /// Pods in a second block of their nodes, and pods with an address of the next one's second block.
    SecondBlock,
    Borrowed,
    HostNetwork,
    /// A host beside the cluster.
    Outside(IpAddr),
    /// The pods of another Service with the same number, each listed with a wrong node.
    Forged,
}

impl LoadBalancer {
    /// The TCP port that has endpoints.
    pub(crate) fn port(&self) -> u16 {
        8000 + u16::from(self.number)
    }

    /// The names of the ports that have endpoints.
    const fn served_ports(&self) -> &'static str {
        if self.udp_port.is_some() { "http/TCP datagrams/UDP" } else { "http/TCP" }
    }

    pub(crate) fn object(&self) -> Service {
        let mut ports = vec![Port { protocol: "TCP".into(), port: self.port().into() }];
        ports.extend(self.udp_port.map(|port| Port { protocol: "UDP".into(), port: port.into() }));
        let mut names = self.served_ports().to_owned();
        if self.has_unused_port {
            ports.push(Port { protocol: "TCP".into(), port: 9100 });
            names.push_str(" metrics/TCP");
        }

        Service {
            cluster_ips: vec![IpAddr::from([10, 96, 0, 1])].into(),
            annotations: self.keeps_udp_flows.iter().map(|keeps| (KEEP_UDP_FLOWS, keeps.to_string())).collect(),
            load_balancer: true,
            traffic_policy: self.policy,
            ingress: self.addresses.clone().into(),
            ports: ports.into(),
            port_names: from_value(json!(names)).unwrap(),
            has_source_ranges: self.has_source_ranges,
            ..Service::default()
        }
    }

    /// The endpoints after so many rolling updates. Only those of IPv4 have addresses.
    pub(crate) fn endpoint_objects(&self, revision: u8, not_ready: &BTreeSet<Node>) -> Vec<Endpoint> {
        let mut endpoints = Vec::new();
        for (node, next) in self.endpoints.iter().zip(self.endpoints.iter().cycle().skip(1)) {
            let pod = IpAddr::from([172, 20, node.0, 2 + self.number + 32 * revision]);
            let (address, node) = match self.backends {
                Backends::Pods => (pod, Some(node)),
                Backends::SecondBlock => ([172, 21, node.0, 2 + revision].into(), Some(node)),
                Backends::Borrowed => ([172, 21, next.0, 32 + 8 * revision + node.0].into(), Some(node)),
                Backends::HostNetwork => (node.address(wire::Family::Ipv4).addr(), Some(node)),
                Backends::Outside(address) => (address, None),
                Backends::Forged => (pod, Some(next)),
            };
            endpoints.push(Endpoint {
                node: node.map(|node| node.to_string().into()),
                usable: node.is_none_or(|node| !not_ready.contains(node)),
                terminating: node.is_some_and(|node| self.terminating.contains(node)),
                family: Some(Family::of(self.addresses[0])),
                address: self.addresses[0].is_ipv4().then_some(address),
                ports: from_value(json!(self.served_ports())).unwrap(),
                hints: node
                    .filter(|_| self.prefers_zone)
                    .map(|node| TopologyHints { nodes: Vec::new(), zones: vec![node.zone()] }.into()),
                ..Endpoint::default()
            });
        }
        endpoints
    }
}

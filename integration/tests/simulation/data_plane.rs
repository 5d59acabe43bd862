//! A model of what a packet meets on a node, in IPv4: kube-proxy's rules, the routes and the filter. Dry runs and clients share it.

use std::collections::BTreeSet;
use std::net::IpAddr;
use std::sync::Arc;
use std::time::{Duration, Instant};

use ferrolb_bgp::wire::Family;
use ferrolb_fib::routes::MatchedRoute;
use ferrolb_netfilter::control_plane::Port;
use ferrolb_netfilter::dry_run::{Packet, Stage, Trace};
use ferrolb_netfilter::echo::{Echo, EchoResult};
use ferrolb_source::{Cluster, TrafficPolicy};
use ipnet::IpNet;

use super::Node;
use super::machine::INTERFACE;

/// The only source that source ranges, policies and firewalls admit.
pub(crate) const CLIENT: IpAddr = IpAddr::V4(std::net::Ipv4Addr::new(10, 0, 0, 100));

#[expect(clippy::struct_excessive_bools, reason = "independent settings")]
pub(crate) struct DataPlane {
    node: Node,
    /// The objects that kube-proxy has, each with the time from which it has their rules.
    rules: Vec<(Instant, Arc<Cluster>)>,
    /// Time that kube-proxy takes to follow a change; `None`: it is stuck.
    pub(crate) sync_delay: Option<Duration>,
    pub(crate) has_rules: bool,
    pub(crate) forwards: bool,
    pub(crate) has_default_route: bool,
    /// The nodes to whose pods there is no route.
    pub(crate) unrouted: BTreeSet<Node>,
    /// Whether the default route leads to those pods all the same.
    pub(crate) router_knows_pods: bool,
    pub(crate) has_policies: bool,
    pub(crate) admits_only_client: bool,
    /// The destinations that the FORWARD chain drops.
    pub(crate) closed: Vec<IpNet>,
    /// Whether large packets for pods get lost between this node and others, and whether small ones do too.
    pub(crate) loses_large: bool,
    pub(crate) loses_small: bool,
    /// Whether the firewall drops ICMP errors, and whether the pods' policies drop pings.
    pub(crate) drops_errors: bool,
    pub(crate) pods_drop_pings: bool,
}

impl DataPlane {
    pub(crate) fn new(now: Instant, node: Node, cluster: Arc<Cluster>) -> Self {
        Self {
            node,
            rules: vec![(now, cluster)],
            sync_delay: Some(Duration::from_millis(100)),
            has_rules: true,
            forwards: true,
            has_default_route: true,
            unrouted: BTreeSet::new(),
            router_knows_pods: false,
            has_policies: false,
            admits_only_client: false,
            closed: Vec::new(),
            loses_large: false,
            loses_small: false,
            drops_errors: false,
            pods_drop_pings: false,
        }
    }

    /// kube-proxy receives new objects.
    pub(crate) fn follow(&mut self, now: Instant, cluster: Arc<Cluster>) {
        if let Some(delay) = self.sync_delay {
            self.rules.push((now + delay, cluster));
        }
    }

    /// The endpoints among which kube-proxy chooses; none: the packet is not translated.
    pub(crate) fn choices(&self, now: Instant, packet: Packet) -> Vec<IpAddr> {
        let (_, cluster) = self.rules.iter().rfind(|(since, _)| *since <= now).unwrap();
        let mut choices = Vec::new();
        for (key, service) in cluster.services.iter().filter(|(_, it)| it.ingress.contains(&packet.destination)) {
            let is_served = match packet.port {
                Port::Tcp(port) => service.ports[0].port == i32::from(port),
                Port::Udp(port) => service.ports.iter().any(|it| it.protocol == "UDP" && it.port == i32::from(port)),
            };
            if !self.has_rules || !is_served || service.has_source_ranges && packet.source != CLIENT {
                continue;
            }

            for endpoint in cluster.endpoints_of(key).iter().filter(|endpoint| endpoint.usable) {
                if service.traffic_policy == TrafficPolicy::Cluster
                    || endpoint.node == Some(self.node.to_string().into())
                {
                    choices.extend(endpoint.address);
                }
            }
        }
        choices
    }

    pub(crate) fn route(&self, address: IpAddr) -> Option<MatchedRoute> {
        let lan = self.node.address(Family::Ipv4).trunc();
        let (prefix, has_gateway) = match Node::of_pod(address) {
            Some(node) if node == self.node => (node.pod_network(Family::Ipv4), false),
            Some(node) if !self.unrouted.contains(&node) => (node.pod_network(Family::Ipv4), true),
            _ if lan.contains(&address) => (lan, false),
            _ if self.has_default_route => (IpNet::default(), true),
            _ => return None,
        };
        Some(MatchedRoute { prefix, links: vec![INTERFACE], has_gateway })
    }

    /// The end of a packet that has this destination after kube-proxy's rules.
    pub(crate) fn trace(&self, packet: Packet, destination: IpAddr) -> Trace {
        let is_forwarded = Node::at(destination) != Some(self.node);
        let is_closed = is_forwarded && self.closed.iter().any(|prefix| prefix.contains(&destination));
        let stage = if is_forwarded && (!self.forwards || self.route(destination).is_none()) {
            Stage::Translated
        } else if is_closed || self.admits_only_client && packet.source != CLIENT {
            Stage::Routed
        } else {
            Stage::Passed
        };
        Trace { stage: stage.min(packet.last_stage), destination }
    }

    /// Whether a packet gets lost on its way to an address on the machine `to`.
    pub(crate) fn loses(&self, to: &Self, destination: IpAddr, is_large: bool) -> bool {
        let is_in_overlay = self.node != to.node && Node::of_pod(destination).is_some();
        is_in_overlay && [self, to].iter().any(|plane| plane.loses_small || plane.loses_large && is_large)
    }

    /// The answer to a request for the machine `to`, or for one of its pods.
    pub(crate) fn echo(&self, to: &Self, Echo { destination, expires, is_large }: Echo) -> EchoResult {
        let Some(route) = self.route(destination) else { return EchoResult::SendError };
        if Node::of_pod(destination).is_none() {
            return EchoResult::Reply;
        }

        let is_routed = route.prefix.prefix_len() > 0 || self.router_knows_pods;
        let arrives = is_routed && to.forwards && !self.loses(to, destination, is_large);
        let is_open = !to.pods_drop_pings && !to.closed.iter().any(|prefix| prefix.contains(&destination));
        if arrives && expires && !self.drops_errors && !to.drops_errors {
            EchoResult::TimeExceeded(to.node.address(Family::Ipv4).addr())
        } else if arrives && !expires && is_open {
            EchoResult::Reply
        } else {
            EchoResult::Timeout
        }
    }

    /// Whether such a packet gets to the machine of its destination, or to the pod if that is on this one.
    pub(crate) fn delivers(&self, packet: Packet, destination: IpAddr) -> bool {
        let takes_default_route = self.route(destination).is_some_and(|route| route.prefix.prefix_len() == 0);
        self.trace(packet, destination).stage == Stage::Passed && (!takes_default_route || self.router_knows_pods)
    }
}

//! A model of what a packet meets on a node, in IPv4: kube-proxy's rules, the routes and the filter. Dry runs and clients share it.

use std::cell::Cell;
use std::collections::BTreeSet;
use std::net::IpAddr;
use std::sync::Arc;
use std::time::{Duration, Instant};

use ferrolb_bgp::wire::Family;
use ferrolb_fib::routes::MatchedRoute;
use ferrolb_netfilter::control_plane::Port;
use ferrolb_netfilter::dry_run::{Packet, Stage, Trace};
use ferrolb_netfilter::echo::{Echo, EchoResult};
use ferrolb_source::{Cluster, Endpoint, TrafficPolicy};
use ipnet::IpNet;

use super::machine::{INTERFACE, TUNNEL};
use super::{KubernetesState, Node};

/// The only source that source ranges, policies and firewalls admit.
pub(crate) const CLIENT: IpAddr = IpAddr::V4(std::net::Ipv4Addr::new(10, 0, 0, 100));

/// The router between two leaves. It is the second of the three routers between two racks.
const SPINE: IpAddr = IpAddr::V4(std::net::Ipv4Addr::new(10, 0, 255, 1));

/// The fate of the packets that other racks send to a node's pods.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum AtRouters {
    Forwarded,
    Unreachable,
    Blackholed,
}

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
    /// Whether the routes are those of Calico's addressing, and a node to whose second block there is none.
    has_blocks: bool,
    pub(crate) unrouted_block: Option<Node>,
    /// Whether routers are between the nodes of different racks, and what they do to the packets for this node's pods.
    pub(crate) has_racks: bool,
    pub(crate) at_routers: AtRouters,
    /// Number of the packets that the tunnel has received.
    pub(crate) received: Cell<u64>,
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
    /// Whether a host policy drops all requests of ICMP that come through the pod network.
    pub(crate) drops_icmp: bool,
}

impl DataPlane {
    pub(crate) fn new(now: Instant, node: Node, kubernetes: &KubernetesState) -> Self {
        Self {
            node,
            rules: vec![(now, kubernetes.cluster())],
            sync_delay: Some(Duration::from_millis(100)),
            has_rules: true,
            forwards: true,
            has_default_route: true,
            unrouted: BTreeSet::new(),
            has_blocks: kubernetes.has_blocks,
            unrouted_block: None,
            has_racks: kubernetes.has_racks,
            at_routers: AtRouters::Forwarded,
            received: Cell::new(0),
            router_knows_pods: false,
            has_policies: kubernetes.has_blocks,
            admits_only_client: false,
            closed: Vec::new(),
            loses_large: false,
            loses_small: false,
            drops_errors: false,
            pods_drop_pings: kubernetes.has_blocks,
            drops_icmp: false,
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

            let usable = cluster.endpoints_of(key).iter().filter(|endpoint| endpoint.usable);
            let is_for_zone =
                |endpoint: &Endpoint| endpoint.hints.as_ref().is_some_and(|hints| hints.zones == [self.node.zone()]);
            let stays_in_zone = usable.clone().any(is_for_zone);
            for endpoint in usable {
                let is_chosen = match service.traffic_policy {
                    TrafficPolicy::Cluster => !stays_in_zone || is_for_zone(endpoint),
                    TrafficPolicy::Local => endpoint.node == Some(self.node.to_string().into()),
                };
                choices.extend(endpoint.address.filter(|_| is_chosen));
            }
        }
        choices
    }

    pub(crate) fn route(&self, address: IpAddr) -> Option<MatchedRoute> {
        let lan = self.node.address(Family::Ipv4).trunc();
        let (prefix, has_gateway, link) = match Node::of_pod(address) {
            Some(node) if node == self.node => (self.pod_prefix(node, address), false, INTERFACE),
            Some(node) if self.has_route(node, address) => {
                (self.pod_prefix(node, address), true, if self.has_blocks { TUNNEL } else { INTERFACE })
            }
            _ if lan.contains(&address) => (lan, Node::at(address).is_some_and(|it| self.is_routed(it)), INTERFACE),
            _ if self.has_default_route => (IpNet::default(), true, INTERFACE),
            _ => return None,
        };
        Some(MatchedRoute { prefix, links: vec![link], has_gateway })
    }

    /// Whether a node is in another rack.
    fn is_routed(&self, other: Node) -> bool {
        self.has_racks && self.node.in_rack().trunc() != other.in_rack().trunc()
    }

    /// Whether this node has the route to an address of another one. A borrowed address without its own takes the default route here.
    fn has_route(&self, node: Node, address: IpAddr) -> bool {
        let second_block = IpNet::new_assert([172, 21, node.0, 0].into(), 26);
        !self.unrouted.contains(&node) && (self.unrouted_block != Some(node) || !second_block.contains(&address))
    }

    /// The prefix of the route to an address of a node.
    fn pod_prefix(&self, node: Node, address: IpAddr) -> IpNet {
        match address {
            _ if !self.has_blocks => node.pod_network(Family::Ipv4),
            IpAddr::V4(own) if own.octets()[2] == node.0 => IpNet::new_assert(address, 26).trunc(),
            IpAddr::V4(_) | IpAddr::V6(_) => address.into(),
        }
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
        let is_lost_at_router = self.is_routed(to.node) && to.at_routers != AtRouters::Forwarded;
        is_in_overlay
            && (is_lost_at_router || [self, to].iter().any(|plane| plane.loses_small || plane.loses_large && is_large))
    }

    /// Whether the answers from a destination here get back to the machine `to`. Through a tunnel, that has sent from its tunnel address.
    pub(crate) fn returns_to(&self, to: &Self, destination: IpAddr) -> bool {
        let has_way = !self.unrouted.contains(&to.node) || self.router_knows_pods && self.has_default_route;
        has_way || to.route(destination).is_none_or(|route| route.links != [TUNNEL])
    }

    /// The answer to a request for the machine `to`, or for one of its pods.
    pub(crate) fn echo(&self, to: &Self, Echo { destination, ttl, is_large }: Echo) -> EchoResult {
        let Some(route) = self.route(destination) else { return EchoResult::SendError };
        if Node::of_pod(destination).is_none() {
            return EchoResult::Reply;
        }

        let is_routed = route.prefix.prefix_len() > 0 || self.router_knows_pods;
        let routers = if self.is_routed(to.node) { 3 } else { 0 };
        let fate = if is_routed { to.at_routers } else { AtRouters::Unreachable };
        let hops = ttl.unwrap_or(64);
        if routers > 0 && (hops <= routers || fate != AtRouters::Forwarded) {
            return match (hops, fate) {
                _ if self.drops_errors => EchoResult::Timeout,
                (1, _) | (_, AtRouters::Forwarded) => EchoResult::TimeExceeded(SPINE),
                (_, AtRouters::Unreachable) => EchoResult::Unreachable(SPINE),
                (_, AtRouters::Blackholed) => EchoResult::Timeout,
            };
        }
        let expires = hops == routers + 1;
        let is_received = is_routed && !self.loses(to, destination, is_large);
        to.received.update(|count| count + u64::from(is_received));
        if !to.returns_to(self, destination) {
            return EchoResult::Timeout;
        }
        if destination == to.node.tunnel_address() {
            return if is_received && !to.drops_icmp { EchoResult::Reply } else { EchoResult::Timeout };
        }

        let arrives = is_received && to.forwards && !to.drops_icmp;
        let is_open = !to.pods_drop_pings && !to.closed.iter().any(|prefix| prefix.contains(&destination));
        if arrives && expires && !self.drops_errors && !to.drops_errors {
            EchoResult::TimeExceeded(if self.has_blocks {
                to.node.tunnel_address()
            } else {
                to.node.address(Family::Ipv4).addr()
            })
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

//! A machine that has power: its kernel, and what else outlives a speaker.

use std::collections::{BTreeMap, BTreeSet};
use std::net::{IpAddr, Ipv6Addr, SocketAddr};
use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};
use std::time::{Duration, Instant};

use ferrolb_bgp::wire::Family;
use ferrolb_fib::links::{Change, Link, Links};
use ferrolb_fib::memory::MemoryKernel;
use ferrolb_fib::routes::{BIRD, Gateway, Hop, MAIN_TABLE, OtherRoute, PROTOCOL, RouteEntry};
use ferrolb_netfilter::connection::Connection;
use ferrolb_netfilter::ring::Rules;
use ipnet::IpNet;

use super::bird::Bird;
use super::data_plane::DataPlane;
use super::tables::MemoryTables;
use super::{KubernetesState, Node};

/// Index of the interface that leads to the other nodes.
pub(crate) const INTERFACE: u32 = 1;

/// Name of that interface.
pub(crate) const INTERFACE_NAME: &str = "eth0";

/// Index of the interface that leads to the pods.
pub(crate) const POD_INTERFACE: u32 = 2;

/// Index of the tunnel of Calico's addressing.
pub(crate) const TUNNEL: u32 = 3;

/// Protocol numbers of connected routes, and of those that `ip route` adds: `RTPROT_KERNEL` and `RTPROT_BOOT`.
const CONNECTED: u8 = 2;
const BOOT: u8 = 3;

/// The router that the default routes lead to. It knows no pods.
pub(crate) const GATEWAY: Node = Node(253);

/// A machine that has power.
pub(crate) struct Machine {
    pub(crate) kernel: MemoryKernel,
    pub(crate) tables: MemoryTables,
    pub(crate) data_plane: DataPlane,
    /// The last rules of the rings, which outlive the speaker.
    pub(crate) ring_rules: Option<Arc<Rules>>,
    /// The entries of conntrack, by their clients.
    pub(crate) conntrack: BTreeMap<SocketAddr, Connection>,
    pub(crate) bird: Option<Bird>,
    /// Whether a speaker has had a BGP session since the boot, and has left its marker.
    pub(crate) had_session: bool,
    pub(crate) boot_id: u32,
    /// A time, and the uptime at that time.
    uptime: (Instant, Duration),
}

/// The number of boots in all simulations. Speakers only compare two IDs, so their values change no run.
static BOOTS: AtomicU32 = AtomicU32::new(0);

// === impl Machine ===

impl Machine {
    /// A machine with its addresses. Where routes are distributed, it has default routes and a pod, too.
    pub(crate) fn new(now: Instant, uptime: Duration, node: Node, kubernetes: &KubernetesState) -> Self {
        let mut kernel = MemoryKernel::default();
        kernel.set_links(links(node, kubernetes, true));
        if let Some(distribution) = &kubernetes.distribution {
            for family in &distribution.families {
                let gateway = GATEWAY.address(*family).addr();
                let default = IpNet::new(gateway, 0).unwrap().trunc();
                kernel.add(RouteEntry::via(BOOT, default, gateway, INTERFACE));

                if distribution.calico.is_some() {
                    let hops = vec![Hop { interface: POD_INTERFACE, gateway: None, weight: 1, on_link: false }];
                    let pod = RouteEntry::via(BOOT, node.pod(*family).into(), gateway, POD_INTERFACE);
                    kernel.add(RouteEntry { hops, metric: 1024, ..pod });
                }
            }
        }
        if kubernetes.has_data_plane {
            let gateway = kubernetes.gossip_address(GATEWAY).ip();
            kernel.add(RouteEntry::via(BOOT, IpNet::new(gateway, 0).unwrap().trunc(), gateway, INTERFACE));
        }
        let data_plane = DataPlane::new(now, node, kubernetes);
        Self {
            kernel,
            data_plane,
            tables: MemoryTables::default(),
            ring_rules: None,
            conntrack: BTreeMap::new(),
            bird: None,
            had_session: false,
            boot_id: BOOTS.fetch_add(1, Ordering::Relaxed),
            uptime: (now, uptime),
        }
    }

    /// The links as the checks see them. Only they know of racks: frames and gossip reach all nodes alike.
    pub(crate) fn links_for_checks(&self, node: Node) -> Links {
        let mut links = Links::clone(self.kernel.links());
        if self.data_plane.has_racks {
            links = Links::default();
            links.apply(Change::Link(Link::ethernet(INTERFACE, INTERFACE_NAME)));
            links.apply(Change::Address { index: INTERFACE, address: node.in_rack() });
        }
        links
    }

    /// Time since the boot.
    pub(crate) fn uptime(&self, now: Instant) -> Duration {
        let (then, uptime) = self.uptime;
        uptime + now.saturating_duration_since(then)
    }

    /// Whether the rules of the rings know the way back to a node.
    pub(crate) fn returns_packets_of(&self, node: Node) -> bool {
        self.ring_rules.iter().flat_map(|rules| &rules.senders).any(|(mac, _)| *mac == node.mac().octets())
    }

    /// The routers that default routes lead to.
    pub(crate) fn gateways(&self) -> Vec<Gateway> {
        let defaults = self.kernel.routes().filter(|route| route.table == MAIN_TABLE && route.prefix.prefix_len() == 0);
        let addresses = defaults.flat_map(|route| &route.hops).filter_map(|hop| hop.gateway);
        addresses.map(|address| Gateway { index: INTERFACE, address, mac: Some(GATEWAY.mac().octets()) }).collect()
    }

    /// The routes that neither ferrolb nor BIRD has made.
    pub(crate) fn other_routes(&self) -> BTreeSet<OtherRoute> {
        let mut routes = BTreeSet::new();
        for route in self.kernel.routes().filter(|route| ![PROTOCOL, BIRD].contains(&route.protocol)) {
            let RouteEntry { prefix, metric, protocol, .. } = *route;
            routes.insert(OtherRoute {
                prefix,
                interface: route.hops[0].interface,
                metric,
                connected: protocol == CONNECTED,
            });
        }
        routes
    }
}

/// The links of a node; `has_address`: its addresses are on the interface.
pub(crate) fn links(node: Node, kubernetes: &KubernetesState, has_address: bool) -> Arc<Links> {
    let mut links = Links::default();
    links.apply(Change::Link(Link { mac: Some(node.mac().octets()), ..Link::ethernet(INTERFACE, INTERFACE_NAME) }));
    if has_address {
        for family in kubernetes.families() {
            links.apply(Change::Address { index: INTERFACE, address: node.address(*family) });
        }
    }
    if kubernetes.has_blocks {
        links.apply(Change::Link(Link { arp: false, ..Link::ethernet(TUNNEL, "tunl0") }));
        links.apply(Change::Address { index: TUNNEL, address: node.tunnel_address().into() });
    }
    if kubernetes.in_pool_subnet.contains(&node) {
        links.apply(Change::Address { index: INTERFACE, address: IpNet::new_assert([10, 0, 254, node.0].into(), 8) });
    }
    if kubernetes.distribution.is_none() {
        // The next hop of the Services' IPv6 addresses.
        links.apply(Change::Address { index: INTERFACE, address: node.address(Family::Ipv6) });
    }
    let link_local = Ipv6Addr::new(0xfe80, 0, 0, 0, 0, 0, 0, u16::from(node.0) + 1);
    links.apply(Change::Address { index: INTERFACE, address: IpNet::new(link_local.into(), 64).unwrap() });

    // Calico gives each pod an interface and a route. Other plugins have a bridge with the first address of the pod network.
    if let Some(distribution) = &kubernetes.distribution {
        let name = if distribution.calico.is_some() { "cali1" } else { "cni0" };
        links.apply(Change::Link(Link { mac: None, ..Link::ethernet(POD_INTERFACE, name) }));
        for family in distribution.families.iter().filter(|_| distribution.calico.is_none()) {
            links.apply(Change::Address { index: POD_INTERFACE, address: bridge_address(node, *family) });
        }
    }
    Arc::new(links)
}

fn bridge_address(node: Node, family: Family) -> IpNet {
    let network = node.pod_network(family);
    let first: IpAddr = network.hosts().find(|address| *address != network.network()).unwrap();
    IpNet::new(first, network.prefix_len()).unwrap()
}

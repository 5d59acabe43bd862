//! What the rings need to know of the speaker.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::sync::Arc;

use ferrolb_fib::links::{Exclusion, Links, announcing};
use ferrolb_fib::routes::Gateway;
use ferrolb_gossip::{NodeName, View};
use ferrolb_netfilter::connection::Connection;
use ferrolb_source::{Cluster, Protocol};
use ipnet::IpNet;

use crate::plan::{Destinations, NodePlan};

/// MTU of the tunnel on a node without an uplink.
const ETHERNET_MTU: u32 = 1500;

/// The part of the speaker's knowledge that rings depend on.
#[derive(Debug, Clone)]
pub struct Spec {
    /// Members and facts, from gossip.
    pub view: Arc<View>,
    /// The InternalIPs of all Nodes.
    pub nodes: BTreeMap<NodeName, Vec<IpAddr>>,
    /// Whether this node may be cut off: gossip has lost at least half of the nodes, not counting those that Kubernetes has given up.
    pub is_in_minority: bool,
    /// The destinations whose connections are kept.
    pub kept_connections: Arc<Destinations>,
    /// The node that announces each address in layer 2.
    pub owners: BTreeMap<IpAddr, NodeName>,
    /// The addresses that this node announces, by any protocol.
    pub announced: BTreeSet<IpAddr>,
    /// The addresses that this node announces by BGP.
    pub routed: BTreeSet<IpAddr>,
    /// Number of established sessions with routers.
    pub routers: usize,
    /// The addresses of this node and of its pods.
    pub local_clients: Vec<IpNet>,
    /// The links of this node.
    pub local: LocalNode,
}

/// The way in which a node reaches the others.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct LocalNode {
    /// The gossip address, and at most one of the other family on the same link.
    pub addresses: Vec<IpAddr>,
    /// Index of that link.
    pub index: u32,
    /// Hardware address of that link; `None`: it is no Ethernet.
    pub mac: Option<[u8; 6]>,
    /// The subnets of that link.
    pub subnets: Vec<IpNet>,
    /// MTU of that link, which is the size of probes.
    pub link_mtu: u16,
    /// Whether that link has lost its carrier or the gossip address.
    pub is_cut_off: bool,
    /// Names of the links at which packets of clients arrive.
    pub uplinks: BTreeSet<String>,
    /// The largest MTU of those.
    pub mtu: u32,
    /// UDP port of the tunnel.
    pub tunnel_port: Option<u16>,
}

// === impl Spec ===

impl Spec {
    /// The spec of a speaker with this plan.
    pub fn new(view: Arc<View>, cluster: &Cluster, plan: &NodePlan, local: LocalNode) -> Self {
        let mut owners = BTreeMap::new();
        let mut announced = BTreeSet::new();
        let mut routed = BTreeSet::new();
        for verdict in &plan.verdicts {
            owners.extend(verdict.owner.clone().map(|owner| (verdict.address, owner)));
            if verdict.announce {
                announced.insert(verdict.address);
                routed.extend((verdict.protocol == Protocol::Bgp).then_some(verdict.address));
            }
        }

        let mut local_clients: Vec<IpNet> = local.addresses.iter().copied().map(IpNet::from).collect();
        local_clients.extend(cluster.nodes.get(view.me.name.as_str()).iter().flat_map(|node| &node.pod_cidrs));
        let is_ready =
            |name: &&NodeName| cluster.nodes.get(name.as_str()).is_some_and(|node| node.ready != Some(false));
        Self {
            is_in_minority: view.lost.keys().filter(is_ready).count() >= view.members.len(),
            nodes: cluster.nodes.iter().map(|(name, node)| (name.as_str().into(), node.internal_ips.clone())).collect(),
            kept_connections: Arc::clone(&plan.kept_connections),
            routers: view.facts.get(&view.me.name).map_or(0, |facts| facts.established.len()),
            view,
            owners,
            announced,
            routed,
            local_clients,
            local,
        }
    }

    /// The number that separates installations on the same nodes: their gossip port.
    pub fn instance(&self) -> u16 {
        self.view.me.addr.port()
    }

    /// Whether a connection depends on a ring. Those of the node's own pods never pass another node.
    pub fn counts(&self, connection: &Connection) -> bool {
        self.kept_connections.is_carried(connection, &self.local_clients)
    }
}

// === impl LocalNode ===

impl LocalNode {
    /// The node with this gossip address, without a tunnel; `None`: no link has the address. `is_excluded` names the links of pods.
    pub fn new(
        gossip: IpAddr,
        internal_ips: &[IpAddr],
        links: &Links,
        gateways: &[Gateway],
        is_excluded: impl Fn(&str) -> bool,
    ) -> Option<Self> {
        let link = links.iter().find(|link| link.addresses.iter().any(|address| address.addr() == gossip))?;
        let is_other = |address: &IpAddr| match address {
            IpAddr::V4(address) => gossip.is_ipv6() && !address.is_loopback() && !address.is_link_local(),
            IpAddr::V6(address) => gossip.is_ipv4() && !address.is_loopback() && !address.is_unicast_link_local(),
        };
        let others = link.addresses.iter().map(IpNet::addr).filter(is_other);
        let other = others.min_by_key(|address| !internal_ips.contains(address));

        let mut uplinks = BTreeSet::new();
        for candidate in announcing(links, is_excluded).into_iter().filter(|candidate| !candidate.link.loopback) {
            let index = candidate.link.index;
            let may_announce = matches!(candidate.exclusion, None | Some(Exclusion::Down | Exclusion::NoCarrier));
            let is_uplink =
                may_announce || index == link.index || gateways.iter().any(|gateway| gateway.index == index);
            // A member could not reply in the VRF that a packet came from.
            if is_uplink && links.vrf_of(candidate.link).is_none() {
                uplinks.insert(candidate.link.name.clone());
            }
        }

        let mtu = uplinks.iter().filter_map(|name| Some(links.by_name(name)?.mtu)).max().unwrap_or(ETHERNET_MTU);
        Some(Self {
            addresses: [gossip].into_iter().chain(other).collect(),
            index: link.index,
            mac: link.mac.filter(|_| link.arp && !link.loopback),
            subnets: link.addresses.iter().map(IpNet::trunc).chain(link.on_link().into_keys()).collect(),
            is_cut_off: !link.carrier,
            // The link may be the loopback.
            link_mtu: link.mtu.min(mtu).try_into().unwrap_or(u16::MAX),
            mtu,
            uplinks,
            tunnel_port: None,
        })
    }

    /// The address of this node in the family of another address.
    pub(super) fn address_like(&self, other: IpAddr) -> Option<IpAddr> {
        self.addresses.iter().copied().find(|address| address.is_ipv4() == other.is_ipv4())
    }

    /// Whether another node's address is on the link.
    pub(super) fn is_on_link(&self, address: IpAddr) -> bool {
        self.mac.is_some() && self.subnets.iter().any(|subnet| subnet.contains(&address))
    }
}

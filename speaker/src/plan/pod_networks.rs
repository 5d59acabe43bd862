//! The pod networks of the cluster: the Node objects, compared with each other and with the networks of this node.
//!
//! Kubernetes checks neither addresses nor podCIDRs, and keeps the Node of a machine that is long gone. Where two Nodes contradict each
//! other, the live one wins; of two live ones, the older; of two that are not ready, the younger.

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::fmt;
use std::net::IpAddr;

use ferrolb_bgp::wire::{Family, PerFamily};
use ferrolb_source::Node;
use ipnet::IpNet;

use super::{Liveness, Snapshot};

/// The part of each Node object that routes may be made from.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct PodNetworks {
    me: String,
    nodes: BTreeMap<String, PodNode>,
}

/// The usable pod networks and addresses of one Node.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct PodNode {
    /// The podCIDRs that may be installed and advertised. Those of different Nodes never overlap.
    pub networks: Vec<IpNet>,
    /// The InternalIP of each family: the next hop of the node's pods.
    pub addresses: PerFamily<Option<IpAddr>>,
    /// Whether the node may be a BGP peer. Of several Nodes with one address only one is.
    pub is_peer: bool,
    /// The mistakes of the Node object.
    pub faults: Vec<NodeFault>,
}

/// A mistake of a Node object.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum NodeFault {
    /// The Node has no podCIDR.
    NoPodCidr,
    /// The Node has no InternalIP.
    NoInternalIp,
    /// A live Node has the InternalIP of this one, which is not live.
    Stale {
        /// The InternalIP.
        address: IpAddr,
        /// The live Node.
        other: String,
    },
    /// Another Node has the same InternalIP.
    SharedAddress {
        /// The InternalIP.
        address: IpAddr,
        /// The Node that counts as the owner of the address.
        other: String,
    },
    /// Another Node has the same BGP address in Calico's annotation.
    SharedBgpAddress {
        /// The address.
        address: IpAddr,
        /// The Node that gets the session.
        other: String,
    },
    /// A podCIDR overlaps that of another Node.
    Overlap {
        /// The podCIDR that is not used.
        network: IpNet,
        /// The Node that keeps its podCIDR.
        other: String,
        /// The podCIDR of that Node.
        other_network: IpNet,
    },
    /// A podCIDR contains the address of a Node or of a default gateway.
    HoldsAddress {
        /// The podCIDR that is not used.
        network: IpNet,
        /// The address.
        address: IpAddr,
        /// The Node with the address; `None`: it is a gateway.
        other: Option<String>,
    },
    /// A podCIDR is part of a connected network. It is used: some clusters give their pods a part of the LAN on purpose.
    WithinConnected {
        /// The podCIDR.
        network: IpNet,
        /// The connected network.
        connected: IpNet,
    },
}

/// A Node object with the evidence that it is live.
#[derive(Debug, Clone, Copy)]
struct NodeObject<'a> {
    name: &'a str,
    node: &'a Node,
    liveness: Liveness,
}

/// The Nodes that list each InternalIP, the most live first.
type Holders<'a> = BTreeMap<IpAddr, Vec<NodeObject<'a>>>;

// === impl PodNetworks ===

impl PodNetworks {
    /// Compares the Node objects of a snapshot.
    pub fn new(snapshot: &Snapshot) -> Self {
        let mut objects = Vec::with_capacity(snapshot.cluster.nodes.len());
        for (name, node) in &snapshot.cluster.nodes {
            objects.push(NodeObject { name, node, liveness: snapshot.liveness(name) });
        }
        // The sort is stable, so the name decides last.
        objects.sort_by_key(|each| (Reverse(each.rank()), each.seniority()));

        let me = snapshot.me.as_str();
        let holders = holders(&objects);
        let mut nodes = BTreeMap::new();
        for object in &objects {
            nodes.insert(object.name.to_owned(), choose_addresses(object, &holders, me));
        }

        // The accepted networks by their first address, with their Nodes.
        let mut accepted = BTreeMap::new();
        for object in &objects {
            let Some(node) = nodes.get_mut(object.name).filter(|node| !node.is_stale()) else { continue };
            if object.node.pod_cidrs.is_empty() {
                node.faults.push(NodeFault::NoPodCidr);
            }
            for network in object.node.pod_cidrs.iter().map(IpNet::trunc) {
                let fault = held_address(network, object, node, &holders)
                    .or_else(|| held_gateway(network, snapshot))
                    .or_else(|| overlap(network, &accepted));
                if let Some(fault) = fault {
                    node.faults.push(fault);
                    continue;
                }
                node.faults.extend(within_connected(network, snapshot));
                node.networks.push(network);
                accepted.insert(network.addr(), (network, object.name));
            }
        }
        Self { me: me.to_owned(), nodes }
    }

    /// The pod networks of these Nodes, as node `me` sees them.
    pub(super) fn of(me: &str, nodes: BTreeMap<String, PodNode>) -> Self {
        Self { me: me.to_owned(), nodes }
    }

    /// The Node with this name.
    pub fn get(&self, name: &str) -> Option<&PodNode> {
        self.nodes.get(name)
    }

    /// This node; `None`: it has no Node object.
    pub fn me(&self) -> Option<&PodNode> {
        self.get(&self.me)
    }

    /// The pod networks of this node.
    pub fn own(&self) -> &[IpNet] {
        self.me().map_or(&[], |me| &me.networks)
    }

    /// All Nodes, by name.
    pub fn all(&self) -> impl Iterator<Item = (&str, &PodNode)> {
        self.nodes.iter().map(|(name, node)| (name.as_str(), node))
    }

    /// The other Nodes, by name.
    pub fn others(&self) -> impl Iterator<Item = (&str, &PodNode)> {
        self.all().filter(|(name, _)| *name != self.me)
    }
}

// === impl PodNode ===

impl PodNode {
    /// The next hop of a pod network; `None`: the Node has no usable InternalIP of that family.
    pub fn next_hop(&self, network: &IpNet) -> Option<IpAddr> {
        *self.addresses.get(Family::of(network))
    }

    fn is_stale(&self) -> bool {
        self.faults.iter().any(|fault| matches!(fault, NodeFault::Stale { .. }))
    }
}

// === impl NodeObject ===

impl NodeObject<'_> {
    /// The liveness without the difference between a member and a Node that is ready: a speaker that comes or goes must move no route.
    fn rank(&self) -> Liveness {
        self.liveness.min(Liveness::Ready)
    }

    /// The order among Nodes of one rank. The older comes first, unless both are not ready: then the older is more likely the one that was
    /// replaced, and the younger may only have lost the API server.
    fn seniority(&self) -> (bool, i64) {
        let created = self.node.created.unwrap_or_default().as_second();
        (self.node.created.is_none(), if self.liveness == Liveness::NotReady { -created } else { created })
    }
}

fn holders<'a>(objects: &[NodeObject<'a>]) -> Holders<'a> {
    let mut holders = Holders::new();
    for object in objects {
        for address in &object.node.internal_ips {
            holders.entry(*address).or_default().push(*object);
        }
    }
    for nodes in holders.values_mut() {
        nodes.sort_by_key(|node| Reverse(node.liveness));
    }
    holders
}

/// The address of a Node in each family: the first InternalIP that no equally live Node has too, else the first.
fn choose_addresses(object: &NodeObject<'_>, holders: &Holders<'_>, me: &str) -> PodNode {
    let others = |address: &IpAddr| holders.get(address).into_iter().flatten().filter(|it| it.name != object.name);
    let is_own = |address: &IpAddr| others(address).next().is_none_or(|other| other.rank() < object.rank());

    let mut node = PodNode { is_peer: true, ..PodNode::default() };
    if object.node.internal_ips.is_empty() {
        node.faults.push(NodeFault::NoInternalIp);
    }
    for family in Family::ALL {
        let mut listed = object.node.internal_ips.iter().filter(|ip| Family::of(&IpNet::from(**ip)) == family);
        let first = listed.clone().next();
        let Some(address) = listed.find(|address| is_own(address)).or(first).copied() else { continue };
        let Some(owner) = holders.get(&address).and_then(|nodes| nodes.first()) else { continue };

        if owner.rank() == Liveness::Ready && object.rank() < Liveness::Ready {
            let faults = vec![NodeFault::Stale { address, other: owner.name.to_owned() }];
            return PodNode { faults, ..PodNode::default() };
        }
        if others(&address).any(|other| other.name == me) {
            // Packets to this address never leave this node.
            node.faults.push(NodeFault::SharedAddress { address, other: me.to_owned() });
            continue;
        }
        // Nothing shows which of the Nodes has the address, so each keeps its route.
        if owner.name != object.name {
            node.faults.push(NodeFault::SharedAddress { address, other: owner.name.to_owned() });
            node.is_peer = false;
        }
        *node.addresses.get_mut(family) = Some(address);
    }
    node
}

/// The fault of a podCIDR that contains the address of a Node.
fn held_address(network: IpNet, object: &NodeObject<'_>, node: &PodNode, holders: &Holders<'_>) -> Option<NodeFault> {
    for (address, nodes) in holders.range(network.network()..=network.broadcast()) {
        for holder in nodes.iter().filter(|holder| holder.rank() >= object.rank()) {
            // A kubelet may list the address of the pods' bridge after that of the node.
            let is_bridge = holder.name == object.name && node.next_hop(&network) != Some(*address);
            if !is_bridge {
                return Some(NodeFault::HoldsAddress {
                    network,
                    address: *address,
                    other: Some(holder.name.to_owned()),
                });
            }
        }
    }
    None
}

/// The fault of a podCIDR whose route would take the packets to a default gateway.
fn held_gateway(network: IpNet, snapshot: &Snapshot) -> Option<NodeFault> {
    let links = &snapshot.host;
    for gateway in links.gateways.iter().filter(|gateway| network.contains(*gateway)) {
        // A connected network that is at least as specific wins, such as that of the pods' bridge.
        if !links.networks.iter().any(|connected| connected.contains(gateway) && network.contains(connected)) {
            return Some(NodeFault::HoldsAddress { network, address: *gateway, other: None });
        }
    }
    None
}

/// The fault of a podCIDR that overlaps an accepted one.
fn overlap(network: IpNet, accepted: &BTreeMap<IpAddr, (IpNet, &str)>) -> Option<NodeFault> {
    // Accepted networks are disjoint, so it is enough to look at the last one that begins before this one ends.
    let (_, (other_network, other)) = accepted.range(..=network.broadcast()).next_back()?;
    if !network.contains(other_network) && !other_network.contains(&network) {
        return None;
    }
    Some(NodeFault::Overlap { network, other: (*other).to_owned(), other_network: *other_network })
}

/// The fault of a podCIDR within a connected network of this node.
fn within_connected(network: IpNet, snapshot: &Snapshot) -> Option<NodeFault> {
    let own = snapshot.node(&snapshot.me).map_or(&[][..], |me| &me.pod_cidrs);
    for connected in &snapshot.host.networks {
        let is_bridge = own.iter().any(|own| own.contains(&connected.addr()));
        if !is_bridge && connected.contains(&network) && connected.prefix_len() < network.prefix_len() {
            return Some(NodeFault::WithinConnected { network, connected: connected.trunc() });
        }
    }
    None
}

// === impl NodeFault ===

impl NodeFault {
    /// Whether pods of the Node are not reached because of the fault.
    pub const fn costs_route(&self) -> bool {
        !matches!(self, Self::WithinConnected { .. })
    }

    /// The podCIDR that the fault concerns; `None`: all of the Node.
    pub const fn network(&self) -> Option<IpNet> {
        match self {
            Self::Overlap { network, .. }
            | Self::HoldsAddress { network, .. }
            | Self::WithinConnected { network, .. } => Some(*network),
            Self::NoPodCidr
            | Self::NoInternalIp
            | Self::Stale { .. }
            | Self::SharedAddress { .. }
            | Self::SharedBgpAddress { .. } => None,
        }
    }
}

impl fmt::Display for NodeFault {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::NoPodCidr => f.write_str(
                "it has no podCIDR, so its pods have no route; run kube-controller-manager with --allocate-node-cidrs and a \
                 --cluster-cidr that has room for it",
            ),
            Self::NoInternalIp => f.write_str("it has no InternalIP, so its pods have no route; set the kubelet's --node-ip"),
            Self::Stale { address, other } => write!(
                f,
                "it is not ready and has the InternalIP {address} of Node {other}, so it is ignored; delete the Node if its machine is gone"
            ),
            Self::SharedAddress { address, other } => write!(
                f,
                "Node {other} has its InternalIP {address} too, so packets reach the pods of only one of them; give each kubelet its \
                 own --node-ip"
            ),
            Self::SharedBgpAddress { address, other } => write!(
                f,
                "Node {other} has its BGP address {address} too, and gets the session; delete the Node if its machine is gone, or \
                 correct Calico's address detection"
            ),
            Self::Overlap { network, other, other_network } => write!(
                f,
                "its podCIDR {network} overlaps {other_network} of Node {other} and gets no route; delete the Node, and let it join \
                 again with a free podCIDR"
            ),
            Self::HoldsAddress { network, address, other } => {
                write!(f, "its podCIDR {network} contains {address}, ")?;
                match other {
                    Some(other) => write!(f, "the address of Node {other}")?,
                    None => f.write_str("a default gateway")?,
                }
                f.write_str(", and gets no route; use a --cluster-cidr outside of the nodes' network")
            }
            Self::WithinConnected { network, connected } => write!(
                f,
                "its podCIDR {network} is part of the connected network {connected}, so other hosts in {network} cannot be reached; \
                 keep that part free, or use a --cluster-cidr outside of it"
            ),
        }
    }
}

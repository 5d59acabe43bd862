//! Nodes of the simulated cluster: a number, from which name and address follow.

use std::fmt;
use std::net::{IpAddr, SocketAddr};

use ferrolb_bgp::wire::Family;
use ferrolb_gossip::NodeName;
use ferrolb_l2::MacAddr;
use ipnet::IpNet;

/// Port of gossip.
const PORT: u16 = 7946;

/// A node, counted from 0.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Node(pub(crate) u8);

// === impl Node ===

impl Node {
    /// The node's name in Kubernetes.
    pub(crate) fn name(self) -> NodeName {
        NodeName::from(self.to_string())
    }

    /// The node's address, with the length of the network that all nodes are in.
    pub(crate) fn address(self, family: Family) -> IpNet {
        let host = self.0.saturating_add(1);
        match family {
            Family::Ipv4 => IpNet::new_assert([10, 0, 0, host].into(), 24),
            Family::Ipv6 => IpNet::new_assert([0xfd10, 0, 0, 0, 0, 0, 0, host.into()].into(), 64),
        }
    }

    /// The node's IPv4 address with the length of its rack, where there are racks. Each has up to two nodes.
    pub(crate) fn in_rack(self) -> IpNet {
        IpNet::new_assert(self.address(Family::Ipv4).addr(), 31)
    }

    /// The node's gossip address.
    pub(crate) fn gossip_address(self, family: Family) -> SocketAddr {
        SocketAddr::new(self.address(family).addr(), PORT)
    }

    /// The address of a pod on the node.
    pub(crate) fn pod(self, family: Family) -> IpAddr {
        match family {
            Family::Ipv4 => [172, 20, self.0, 2].into(),
            Family::Ipv6 => [0xfd20, 0, 0, self.0.into(), 0, 0, 0, 2].into(),
        }
    }

    /// The node's podCIDR.
    pub(crate) fn pod_network(self, family: Family) -> IpNet {
        IpNet::new_assert(self.pod(family), self.address(family).prefix_len()).trunc()
    }

    /// The node's zone, of which there are two.
    pub(crate) fn zone(self) -> String {
        format!("zone-{}", self.0 % 2)
    }

    /// Hardware address of the node's interface.
    pub(crate) const fn mac(self) -> MacAddr {
        MacAddr(2, 0, 0, 0, 0, self.0)
    }

    /// Whether an Ethernet frame is for this node, or for all of them.
    pub(crate) fn receives(self, frame: &[u8]) -> bool {
        frame.first().is_some_and(|first| first & 1 == 1) || frame.get(..6) == Some(&self.mac().octets())
    }

    /// The node with that address.
    pub(crate) fn at(address: IpAddr) -> Option<Self> {
        let host = match address {
            IpAddr::V4(address) => address.octets()[3],
            IpAddr::V6(address) => address.octets()[15],
        };
        let node = Self(host.checked_sub(1)?);
        (node.address(Family::of(&address.into())).addr() == address).then_some(node)
    }

    /// The node's tunnel address with Calico's addressing, in a block that has no pod.
    pub(crate) fn tunnel_address(self) -> IpAddr {
        [172, 22, self.0, 0].into()
    }

    /// The node that has an IPv4 address of the pod network. The upper half of each second block is lent to other nodes.
    pub(crate) fn of_pod(address: IpAddr) -> Option<Self> {
        let IpAddr::V4(address) = address else { return None };
        match address.octets() {
            [172, 21, _, borrowed @ 32..=63] => Some(Self(borrowed % 8)),
            [172, 20..=22, node, _] => Some(Self(node)),
            _ => None,
        }
    }

    /// The node of that name.
    pub(crate) fn named(name: &NodeName) -> Option<Self> {
        name.as_str().strip_prefix("node-")?.parse().ok().map(Self)
    }
}

impl fmt::Display for Node {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(&format!("node-{}", self.0))
    }
}

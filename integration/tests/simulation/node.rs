//! Nodes of the simulated cluster: a number, from which name and address follow.

use std::fmt;
use std::net::{IpAddr, Ipv4Addr, SocketAddr};

use ferrolb_gossip::NodeName;
use ferrolb_l2::MacAddr;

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

    /// The node's `InternalIP`.
    pub(crate) const fn ip(self) -> IpAddr {
        IpAddr::V4(Ipv4Addr::new(10, 0, 0, self.0.saturating_add(1)))
    }

    /// The node's gossip address.
    pub(crate) const fn addr(self) -> SocketAddr {
        SocketAddr::new(self.ip(), PORT)
    }

    /// Hardware address of the node's interface.
    pub(crate) const fn mac(self) -> MacAddr {
        MacAddr(2, 0, 0, 0, 0, self.0)
    }

    /// Whether an Ethernet frame is for this node, or for all of them.
    pub(crate) fn receives(self, frame: &[u8]) -> bool {
        frame.first().is_some_and(|first| first & 1 == 1) || frame.get(..6) == Some(&self.mac().octets())
    }

    /// The node with that gossip address.
    pub(crate) fn at(addr: SocketAddr) -> Option<Self> {
        let IpAddr::V4(ip) = addr.ip() else { return None };
        let [10, 0, 0, last] = ip.octets() else { return None };
        last.checked_sub(1).map(Self)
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

//! The parts of BGP that wait for another program on this node.

use std::fmt;
use std::net::IpAddr;

/// Sessions that wait for another daemon to end, or routes that wait for Calico's Felix.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Wait {
    /// All sessions of Calico's resources, because this port is taken.
    Bird(u16),
    /// The sessions of `routeDistribution` with other nodes, because this port is taken.
    Mesh(u16),
    /// The session with this router.
    Router(IpAddr),
    /// All routes through this node, because Felix has not programmed it since it booted.
    Felix,
    /// The routes to the blocks of other nodes that need this device.
    Tunnel(&'static str),
}

impl fmt::Display for Wait {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Bird(port) => write!(
                f,
                "another process, probably Calico's BIRD, has port {port}, so the speaker leaves Calico's sessions and routes to it; \
                 move the node with `ferrolb migrate calico`"
            ),
            Self::Mesh(port) => write!(
                f,
                "another process has port {port}, so the speaker opens no session with other nodes; stop that BGP daemon, or set \
                 another routeDistribution.port"
            ),
            Self::Router(router) => write!(
                f,
                "another BGP daemon on the node peers with {router}, and would lose its session to the speaker's, so the speaker waits; \
                 remove the router from that daemon, give the BGPPeer another sourceAddress, or replace Calico's BIRD with \
                 `ferrolb migrate calico`"
            ),
            Self::Felix => f.write_str(
                "the speaker advertises no route through the node until Calico's Felix has programmed it; see the node's calico-node pod",
            ),
            Self::Tunnel(device) => write!(
                f,
                "Calico's tunnel {device} is missing or down, so the node neither reaches nor advertises the blocks behind it; see the \
                 node's calico-node pod, whose Felix sets the device up"
            ),
        }
    }
}

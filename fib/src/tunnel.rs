//! A VXLAN device between nodes. Only packets that name the device take it; no other traffic of the node changes its way.

use std::collections::BTreeSet;
use std::net::{IpAddr, SocketAddr};

use crate::routes::Family;

/// The desired state of the device.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Tunnel {
    /// The local end: an address of this node, and the UDP port of all nodes.
    pub local: SocketAddr,
    /// Hardware address of the device.
    pub mac: [u8; 6],
    /// MTU of the device. Longer packets than the link takes are fragmented after encapsulation.
    pub mtu: u32,
    /// The other nodes.
    pub neighbors: BTreeSet<Neighbor>,
}

/// A next hop on the device.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct Neighbor {
    /// The address of the next hop.
    pub address: IpAddr,
    /// Hardware address of the other node's device.
    pub mac: [u8; 6],
    /// The remote end.
    pub remote: IpAddr,
}

/// The policy rules and default routes for packets that name the device.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct TunnelRoutes {
    /// Name of the device.
    pub device: String,
    /// The UDP port.
    pub port: u16,
    /// The families of the packets; empty: the rules are removed.
    pub families: BTreeSet<Family>,
}

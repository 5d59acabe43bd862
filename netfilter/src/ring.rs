//! The rules that keep connections when an address moves.
//!
//! A *stray* packet is one for a Service that has no conntrack entry here and opens no connection. The node that receives it passes it to
//! each member of the address's ring in turn. The member that has the connection forwards it as ever; every other one returns it.
//!
//! ```text
//! client ──> node ── TTL 189 ──> first member: no entry
//!            node <─ TTL 188 ───┘
//!            node ── TTL 187 ──> second member: has the entry ──> pod
//! ```
//!
//! Members do not pass packets among themselves, because the rules of a node without a running speaker are out of date: they would skip
//! newer members, whose connections would be reset. So only the first node's view counts, and the TTL is its position in the ring.
//!
//! Every datagram without an entry is stray, the first of a new flow too, and one that no member has opens a flow. That is final, and no
//! delay of a reset protects it. So datagrams have a [ring of their own](DatagramRing).

mod fragments;
mod table;

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

pub(crate) use self::table::is_passed_on;
pub use self::table::{DROPPED_CHAIN, PASSED_CHAIN};
use crate::statement::Statement;

/// Name of the table.
pub const TABLE: &str = "ferrolb-rings";
/// Largest number of members of a ring, this node included.
pub const MAX_MEMBERS: usize = 16;
/// Packets that a node passes on or returns in a second, in each address family. More are dropped.
pub const RATE_LIMIT: u32 = 100_000;
/// Time after the last renewal for which a node passes packets on and answers probes.
pub const LEASE: Duration = Duration::from_secs(600);

/// The UDP port that has no sessions. Its datagrams never wait for a member.
pub const DNS_PORT: u16 = 53;

/// The way to another node.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct NextHop {
    /// The node's address in the family of the packet.
    pub address: IpAddr,
    /// Whether packets take the tunnel. Otherwise the node is on the link.
    pub in_tunnel: bool,
}

/// The other nodes that may have a connection to an address; fewer than [`MAX_MEMBERS`].
#[derive(Debug, Clone, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Ring {
    /// The members that return packets, in the order in which they are tried.
    pub members: Vec<NextHop>,
    /// A member that cannot return packets. It is tried last, and resets the connection if it does not have it.
    pub last: Option<NextHop>,
}

/// The other nodes that may have a UDP flow to an address.
#[derive(Debug, Clone, Default, PartialEq, Eq, Hash)]
pub struct DatagramRing {
    /// The kept ports.
    pub ports: BTreeSet<u16>,
    /// The members, in the order in which they are tried; fewer than [`MAX_MEMBERS`]. One that leaves frees its place, and no other moves up:
    /// a datagram that is under way would skip that one.
    pub places: Vec<Option<NextHop>>,
    /// Whether a silent node is expected back. A datagram that no member has is then dropped, except at [`DNS_PORT`].
    pub awaits_member: bool,
}

/// The rules of one node.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Rules {
    /// The instance of [probes](crate::probe::Probe::instance).
    pub instance: u16,
    /// The addresses of this node at which it answers probes.
    pub local_addresses: Vec<IpAddr>,
    /// Every address of a Service, with its ring.
    pub rings: BTreeMap<IpAddr, Arc<Ring>>,
    /// Every address that has a kept UDP port, with its ring.
    pub datagram_rings: BTreeMap<IpAddr, DatagramRing>,
    /// The other nodes, each with the hardware address that its packets come from.
    pub senders: BTreeSet<([u8; 6], NextHop)>,
    /// Names of the interfaces at which packets of clients and other nodes arrive.
    pub uplinks: BTreeSet<String>,
    /// Time for which the packets of a connection that no member has are dropped, before one causes a reset. A ring that lacks a member for
    /// a moment then costs a retransmission.
    pub reset_delay: Duration,
    /// Whether no member is expected to join this node's rings. Resets are then not delayed, which would cost an idle connection a whole
    /// keepalive interval.
    pub is_settled: bool,
    /// Whether these rules may replace the table of an earlier process.
    pub is_starting: bool,
    /// A number whose change grants every connection the delay again.
    pub delay_generation: u64,
}

/// The tunnel device, as the rules need it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct TunnelDevice {
    /// Name of the interface.
    pub name: String,
    /// Index of the interface.
    pub index: u32,
    /// The UDP port.
    pub port: u16,
    /// The addresses that may send to the port.
    pub remotes: BTreeSet<IpAddr>,
}

/// The kernel's means to send a packet to a next hop of one's choice.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Duplication {
    /// `dup` of nftables.
    Dup,
    /// `TEE` of xtables, through `nft_compat`.
    Tee,
}

// === impl Duplication ===

impl Duplication {
    /// The statement that sends a copy to a gateway, through the device with this name and index if there is one.
    pub(crate) fn to(self, gateway: IpAddr, device: Option<(&str, u32)>) -> Statement {
        match self {
            Self::Dup => Statement::Dup(gateway, device.map(|(_, index)| index)),
            Self::Tee => Statement::Tee(gateway, device.map(|(name, _)| name.to_owned())),
        }
    }
}

// === impl DatagramRing ===

impl DatagramRing {
    /// Whether the ring neither passes datagrams on nor drops them. No rule touches those of clients then.
    pub fn is_empty(&self) -> bool {
        !self.awaits_member && self.places.iter().all(Option::is_none)
    }
}

// === impl Ring ===

impl Ring {
    /// All members, in order.
    pub fn next_hops(&self) -> impl Iterator<Item = &NextHop> {
        self.members.iter().chain(&self.last)
    }
}

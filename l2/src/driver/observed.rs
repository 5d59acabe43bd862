//! Observed state of an announcer.

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::sync::Arc;

use super::error::SocketError;
use crate::announcer::{AddressInUse, InterfaceCounters, VipStatus};
use crate::link_check::LinkHealth;

/// Observed state of an announcer. A change is published within 20 ms plus 10 µs per address; a change of counters
/// alone within 1 s plus 1 ms per address.
#[derive(Debug, Clone, Default)]
pub struct ObservedState {
    /// Every address to announce.
    pub vips: BTreeMap<IpAddr, Arc<VipStatus>>,
    /// Every interface that is up, by name.
    pub interfaces: BTreeMap<String, InterfaceStatus>,
    /// Claims that were dropped because the receiver was too slow.
    pub claims_dropped: u64,
    /// Addresses that are not announced because other hosts use them, or are announced nevertheless
    /// ([`Config::announce_in_use`](crate::Config::announce_in_use)).
    pub in_use: Vec<AddressInUse>,
    /// Addresses that have turned out to be those of an API server.
    pub control_plane_addresses: Vec<IpAddr>,
    /// The results of the checks, by index.
    pub links: BTreeMap<u32, LinkHealth>,
    /// Whether the link to the other nodes is dead.
    pub is_cut_off: bool,
    /// Stalls of this process that were longer than [`Config::stall_tolerance`](crate::Config::stall_tolerance), and
    /// calls of [`Handle::silencer`](super::Handle::silencer)'s function.
    pub stalls: u64,
    /// Whether nothing is announced until [`Handle::confirm`](super::Handle::confirm) is called.
    pub stalled: bool,
}

/// Status of an interface.
#[derive(Debug, Clone)]
pub struct InterfaceStatus {
    /// Kernel index.
    pub index: u32,
    /// Whether the sockets that the interface needs are open.
    pub open: bool,
    /// Error of a socket.
    pub error: Option<Arc<SocketError>>,
    /// Counters.
    pub counters: InterfaceCounters,
}

//! Observed state of a BFD driver.

use std::collections::BTreeMap;
use std::sync::Arc;

use super::error::SocketError;
use super::peer::Peer;
use crate::session::Status;

/// Observed state of a BFD driver.
#[derive(Debug, Clone, Default)]
pub struct ObservedState {
    /// Every desired session. Can be looked up by a `&Peer`.
    pub sessions: BTreeMap<Arc<Peer>, SessionStatus>,
    /// Discarded datagrams.
    pub discarded: DiscardCounters,
    /// Whether the thread has real-time priority.
    pub realtime: bool,
    /// Number of times that the thread woke up so late that the shortest detection time had passed meanwhile.
    pub stalls: u64,
    /// Log messages that were lost because the log did not keep up.
    pub unlogged: u64,
}

/// Status of a session and its sockets.
#[derive(Debug, Clone)]
pub struct SessionStatus {
    /// Status of the protocol.
    pub status: Status,
    /// Whether the session is multihop (RFC 5883). Until a packet arrives from the peer, packets go alternately to the
    /// single-hop and the multihop port.
    pub multihop: bool,
    /// Reason why no packets can be sent or received at present.
    pub problem: Option<Arc<SocketError>>,
}

/// Datagrams that were discarded, by reason; counted since the start.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct DiscardCounters {
    /// Datagrams without a valid control packet (RFC 5880 section 6.8.6); see [`PacketError`](crate::wire::PacketError).
    pub invalid: u64,
    /// Packets with authentication, which is not supported.
    pub authentication: u64,
    /// Packets without a discriminator, from an address without a session.
    pub unknown_peer: u64,
    /// Packets with a discriminator of no session; for instance just after a restart of this process.
    pub unknown_discriminator: u64,
    /// Packets with the discriminator of a session, but not from its peer or interface, or not to its address or port.
    pub mismatched: u64,
    /// Packets whose TTL or hop limit shows that they come from too far away.
    pub ttl: u64,
}

//! Status of the driver and its peers.

use std::collections::BTreeMap;
use std::io;
use std::net::Ipv6Addr;
use std::sync::Arc;

use super::source::Sources;
use super::transport::Remote;
use crate::rib::{self, PeerName};
use crate::session;

/// Snapshot of the driver's status. A new one is published when something changed: at once, but at most ten times a second.
#[derive(Debug, Clone, Default)]
pub struct Status {
    /// All configured peers.
    pub peers: BTreeMap<PeerName, PeerStatus>,
    /// The listening sockets; empty while no peer may connect.
    pub listeners: Vec<ListenerStatus>,
    /// Router discovery on the interfaces of unnumbered peers, by name of the interface.
    pub neighbors: BTreeMap<String, NeighborStatus>,
    /// Number of connections from addresses that match no peer; they were closed at once.
    pub unknown_sources: u64,
}

/// Status of a peer.
#[derive(Debug, Clone)]
pub struct PeerStatus {
    /// Configured address or interface of the peer.
    pub remote: Remote,
    /// Local addresses of the attempts to connect.
    pub sources: Sources,
    /// State of the session.
    pub session: session::Summary,
    /// Route counts.
    pub routes: rib::Summary,
    /// Malformed attributes in the peer's UPDATEs.
    pub malformed: MalformedAttributes,
    /// Local reason that keeps the session from coming up, if there is one.
    pub problem: Option<Problem>,
}

/// Numbers of malformed attributes since the peer was configured, by their treatment (RFC 7606). An attribute that resets the session
/// appears as the session's last error instead.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct MalformedAttributes {
    /// Treat-as-withdraw: the routes of their UPDATE counted as withdrawn.
    pub withdrawn: u64,
    /// Attribute discard: the attribute alone was left out.
    pub discarded: u64,
}

/// Local reason that keeps a session from coming up.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum Problem {
    /// The configuration of the session is invalid.
    #[error(transparent)]
    Config(#[from] session::ConfigError),
    /// The interface of the peer does not exist, is down, or has no link-local address.
    #[error("interface {interface} does not exist, is down, or has no link-local address")]
    Interface {
        /// Name of the interface.
        interface: String,
    },
    /// No router has advertised itself on the interface of an unnumbered peer yet.
    #[error("no router has advertised itself on interface {interface} yet")]
    NoNeighbor {
        /// Name of the interface.
        interface: String,
    },
    /// Another peer with the same address has a different password. The kernel keeps one key for an address, so incoming connections need
    /// the other peer's password.
    #[error("peer {other} has the same address but a different password, which applies to incoming connections")]
    PasswordConflict {
        /// Name of the other peer.
        other: PeerName,
    },
    /// The session is up, and could not come up again.
    #[error("the session still has the former password, so it would not come up again; give the peer the new one")]
    FormerPassword,
    /// The peer is passive, and the listening socket cannot be opened.
    #[error("the session is passive, and the speaker cannot listen on port {port}: {error}")]
    NotListening {
        /// TCP port to listen on.
        port: u16,
        /// Error of the last attempt, which is repeated.
        error: String,
    },
}

/// Status of a listening socket.
#[derive(Debug, Clone)]
pub struct ListenerStatus {
    /// The device that the socket is bound to, if any.
    pub device: Option<String>,
    /// TCP port.
    pub port: u16,
    /// Error of the last attempt to open the socket, which is repeated; `None`: the socket is open. Outgoing connections are not affected.
    pub error: Option<Arc<io::Error>>,
}

/// Router discovery on an interface (RFC 4861).
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct NeighborStatus {
    /// The link-local address of the router, once it has advertised itself.
    pub neighbor: Option<Ipv6Addr>,
}

// === impl PeerStatus ===

impl PeerStatus {
    /// The status of a peer before its first attempt.
    pub(super) fn new(remote: Remote, problem: Option<Problem>) -> Self {
        Self {
            remote,
            sources: Sources::default(),
            session: session::Summary::default(),
            routes: rib::Summary::default(),
            malformed: MalformedAttributes::default(),
            problem,
        }
    }
}

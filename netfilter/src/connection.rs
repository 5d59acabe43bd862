//! A connection that the kernel tracks.

use std::net::{IpAddr, SocketAddr};
use std::time::Duration;

/// A TCP connection that has not ended, or a UDP flow.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Connection {
    /// Whether the protocol is TCP.
    pub is_tcp: bool,
    /// The client.
    pub source: SocketAddr,
    /// The address and port that the client sends to.
    pub destination: SocketAddr,
    /// The address that the destination is translated to, if it is.
    pub endpoint: Option<IpAddr>,
    /// Source and destination as the endpoint sees them, if the source is translated.
    pub masqueraded: Option<(SocketAddr, SocketAddr)>,
    /// Whether the server has sent a packet.
    pub has_reply: bool,
    /// Time until the entry expires.
    pub timeout: Duration,
    /// `ct mark`.
    pub mark: u32,
}

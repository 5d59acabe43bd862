//! State and counters of a peer, for the command line and metrics.

use std::sync::Arc;
use std::time::Instant;

use super::{DownReason, Session, State};

/// State of a peer (FRR `show bgp summary`).
#[derive(Debug, Clone, Default)]
pub struct Summary {
    /// State of the most advanced connection.
    pub state: State,
    /// Time of the last change of `state`.
    pub since: Option<Instant>,
    /// Number of established sessions so far.
    pub established: u64,
    /// Failures in a row. The end of a session that lasted a minute or more counts as the first.
    pub failures: u32,
    /// Time of the next attempt to connect, during a pause.
    pub next_attempt: Option<Instant>,
    /// The last error, kept when the session is established again.
    pub last_error: Option<LastError>,
    /// Numbers of messages and connections.
    pub counters: Counters,
    /// The established session.
    pub session: Option<Arc<Session>>,
}

/// The last error of a peer.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct LastError {
    /// Time of the error.
    pub at: Instant,
    /// The error.
    pub reason: DownReason,
}

/// Counters since the peer was configured. The RIB counts sent UPDATEs.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Counters {
    /// OPEN sent.
    pub opens_sent: u64,
    /// OPEN received.
    pub opens_received: u64,
    /// KEEPALIVE sent.
    pub keepalives_sent: u64,
    /// KEEPALIVE received.
    pub keepalives_received: u64,
    /// NOTIFICATION sent.
    pub notifications_sent: u64,
    /// NOTIFICATION received.
    pub notifications_received: u64,
    /// Requests for routes sent (ROUTE-REFRESH). The RIB sends the markers of RFC 7313.
    pub route_refresh_sent: u64,
    /// ROUTE-REFRESH received, of any subtype.
    pub route_refresh_received: u64,
    /// UPDATE received on an established session.
    pub updates_received: u64,
    /// Refused connections.
    pub refused: u64,
    /// Connection collisions (RFC 4271 section 6.8).
    pub collisions: u64,
}

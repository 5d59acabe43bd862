//! The states of the finite state machine (RFC 4271 section 8.2.2).

use std::fmt;

/// States of RFC 4271 section 8.2.2.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum State {
    /// Stopped, or pausing after a failed session.
    #[default]
    Idle,
    /// Connecting to the peer.
    Connect,
    /// Waiting for the peer to connect, or for the next attempt to connect.
    Active,
    /// Waiting for the OPEN of the peer.
    OpenSent,
    /// Waiting for the KEEPALIVE of the peer.
    OpenConfirm,
    /// Exchanging routes.
    Established,
}

impl fmt::Display for State {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(match self {
            Self::Idle => "Idle",
            Self::Connect => "Connect",
            Self::Active => "Active",
            Self::OpenSent => "OpenSent",
            Self::OpenConfirm => "OpenConfirm",
            Self::Established => "Established",
        })
    }
}

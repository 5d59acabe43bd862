//! Configuration of the driver and its peers.

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::sync::Arc;

use super::interface::Interface;
use super::transport::{PORT, Transport};
use crate::rib::{Interfaces, PeerName, Policy, RouteSet};
use crate::session::{self, BfdFailure, Change, Stop};

/// Configuration of a driver, constant while it runs.
#[derive(Debug, Clone)]
pub struct Config {
    /// Port to listen on while a peer may connect; default 179.
    pub listen_port: u16,
    /// Local addresses to listen on; empty: all.
    pub listen_addresses: Vec<IpAddr>,
    /// This process replaces an earlier one: the first session with each peer sets the R bit (RFC 4724 section 3).
    pub restarted: bool,
    /// Seed of the jitter.
    pub seed: u64,
}

/// Configuration of a peer.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct PeerConfig {
    /// Unique name. A renamed peer counts as a new peer.
    pub name: PeerName,
    /// Configuration of the TCP connection.
    pub transport: Transport,
    /// Permanent addresses of this node, in order of preference. As next hops they take precedence over other addresses of the session's
    /// interface, which another program may have added temporarily. One of them is the second choice of a source address. A change keeps
    /// the session.
    pub preferred_addresses: Vec<IpAddr>,
    /// Whether new connections send TCP keepalives, to notice a reboot of the peer or another password long before the hold timer does.
    /// With them, a connection also keeps its former password until the peer has the new one. Default false.
    pub tcp_keepalive: bool,
    /// Configuration of the BGP session.
    pub session: Arc<session::Config>,
    /// Import and export policy.
    pub policy: Policy,
}

/// State of the BFD session with a peer.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Bfd {
    /// The BFD session is up, or the peer's machine is known to answer. Each report ends a pause between attempts to connect.
    Up,
    /// The BFD session went down.
    Down(BfdFailure),
}

/// Desired state of the driver, as last set through the handle.
#[derive(Debug, Clone, Default)]
pub(super) struct Spec {
    pub(super) peers: Arc<Vec<PeerConfig>>,
    pub(super) routes: Arc<BTreeMap<PeerName, Arc<RouteSet>>>,
    pub(super) bfd: BTreeMap<PeerName, BfdState>,
    pub(super) interfaces: Arc<[Interface]>,
    pub(super) next_hop_interfaces: Interfaces,
    /// Port and addresses to listen on; `None`: as in [`Config`].
    pub(super) listen: Option<(u16, Vec<IpAddr>)>,
    /// How the sessions of removed peers end.
    pub(super) removal: Removal,
    /// Reason to end all sessions; `None`: the driver keeps running.
    pub(super) stop: Option<Stop>,
}

/// Whether a peer that is removed from the configuration keeps the routes of this node.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub enum Removal {
    /// The peer drops the routes.
    #[default]
    Deleted,
    /// The same, and the peer learns that an operator has disabled the session.
    Disabled,
    /// With graceful restart the peer keeps the routes: another BGP speaker on this node takes the session over.
    TakenOver,
}

/// State of a peer's BFD session. The counts reveal what has happened between two reads of the state.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(super) struct BfdState {
    pub(super) up: bool,
    pub(super) recoveries: u64,
    pub(super) failures: u64,
    pub(super) last_failure: Option<BfdFailure>,
}

// === impl Config ===

impl Default for Config {
    fn default() -> Self {
        Self { listen_port: PORT, listen_addresses: Vec::new(), restarted: false, seed: 0 }
    }
}

// === impl PeerConfig ===

impl PeerConfig {
    /// A peer with the default policy and no preferred next hop addresses.
    pub fn new(name: PeerName, transport: Transport, session: session::Config) -> Self {
        Self {
            name,
            transport,
            preferred_addresses: Vec::new(),
            tcp_keepalive: false,
            session: Arc::new(session),
            policy: Policy::default(),
        }
    }

    /// Whether a session from the address `local` is reset when `next` replaces this configuration.
    pub fn is_reset_by(&self, next: &Self, local: Option<IpAddr>) -> bool {
        self.session.change(&next.session) == Change::Reset || !self.transport.is_compatible(&next.transport, local)
    }
}

// === impl Removal ===

impl Removal {
    pub(super) fn stop(self) -> Stop {
        match self {
            Self::Deleted => Stop::Deleted,
            Self::Disabled => Stop::Disabled { text: "the peer is disabled on this node".to_owned() },
            Self::TakenOver => Stop::Shutdown { text: "another BGP speaker of this node takes over".to_owned() },
        }
    }
}

// === impl BfdState ===

impl BfdState {
    pub(super) fn update(&mut self, bfd: Bfd) {
        self.up = bfd == Bfd::Up;
        match bfd {
            Bfd::Up => self.recoveries = self.recoveries.saturating_add(1),
            Bfd::Down(failure) => {
                self.failures = self.failures.saturating_add(1);
                self.last_failure = Some(failure);
            }
        }
    }
}

//! Configuration of the driver and its peers.

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::sync::Arc;

use super::interface::Interface;
use super::transport::{PORT, Transport};
use crate::rib::{Interfaces, PeerName, Policy, RouteSet};
use crate::session::{self, BfdFailure, Stop};

/// Configuration of a driver, constant while it runs.
#[derive(Debug, Clone)]
pub struct Config {
    /// Port to listen on while a peer may connect; default 179.
    pub listen_port: u16,
    /// Own addresses to listen on; empty: all.
    pub listen_addresses: Vec<IpAddr>,
    /// This process replaces an earlier one: first sessions say so (RFC 4724 section 3, R bit).
    pub restarted: bool,
    /// Seed of the jitter.
    pub seed: u64,
}

/// Configuration of a peer.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct PeerConfig {
    /// Unique; a peer with another name is another peer.
    pub name: PeerName,
    /// The connection.
    pub transport: Transport,
    /// Lasting addresses of this node, the best first. Those on the interface of the session are named as next hops before others there,
    /// which another program may have put there for a while. A change keeps the session.
    pub own_addresses: Vec<IpAddr>,
    /// The session.
    pub session: Arc<session::Config>,
    /// Policy for the routes of both directions.
    pub policy: Policy,
}

/// State of the BFD session with a peer.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Bfd {
    /// The BFD session is up.
    Up,
    /// The BFD session went down.
    Down(BfdFailure),
}

/// Desired state of the driver: what its owner asked for last.
#[derive(Debug, Clone, Default)]
pub(super) struct Spec {
    pub(super) peers: Arc<Vec<PeerConfig>>,
    pub(super) routes: Arc<BTreeMap<PeerName, Arc<RouteSet>>>,
    pub(super) bfd: BTreeMap<PeerName, BfdState>,
    pub(super) interfaces: Arc<[Interface]>,
    pub(super) next_hop_interfaces: Interfaces,
    /// Port and addresses to listen on; `None`: those of the [`Config`].
    pub(super) listen: Option<(u16, Vec<IpAddr>)>,
    /// Reason that removed peers are given.
    pub(super) removal: Removal,
    /// Reason to end all sessions; `None`: the driver goes on.
    pub(super) stop: Option<Stop>,
}

/// The treatment of the routes at a peer that is removed.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub enum Removal {
    /// The peer drops them.
    #[default]
    Deleted,
    /// With graceful restart the peer keeps them: another BGP speaker on this node takes the session over.
    TakenOver,
}

/// State of a peer's BFD session. The number of failures shows one that was over before it was looked at.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(super) struct BfdState {
    pub(super) up: bool,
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
    /// A peer with the default policy and no lasting addresses.
    pub fn new(name: PeerName, transport: Transport, session: session::Config) -> Self {
        Self { name, transport, own_addresses: Vec::new(), session: Arc::new(session), policy: Policy::default() }
    }
}

// === impl Removal ===

impl Removal {
    pub(super) fn stop(self) -> Stop {
        match self {
            Self::Deleted => Stop::Deleted,
            Self::TakenOver => Stop::Shutdown { text: "another BGP speaker of this node takes over".to_owned() },
        }
    }
}

// === impl BfdState ===

impl BfdState {
    pub(super) fn update(&mut self, bfd: Bfd) {
        self.up = bfd == Bfd::Up;
        if let Bfd::Down(failure) = bfd {
            self.failures = self.failures.saturating_add(1);
            self.last_failure = Some(failure);
        }
    }
}

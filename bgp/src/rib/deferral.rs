//! Selection deferral (RFC 4724 section 4.1): End-of-RIB follows re-advertised routes only when their sources have sent theirs.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use super::adj_in::AdjRibIn;
use super::peer::PeerId;

/// Longest deferral. A peer that is still down by then is not waited for.
const MAX_DEFERRAL: Duration = Duration::from_secs(120);

/// State of the deferral.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(super) enum Deferral {
    /// No session was established yet.
    #[default]
    Waiting,
    /// All peers wait, until this time at most.
    All(Instant),
    /// Internal non-clients wait no longer, since only routes of their kind are missing, which they never receive. Otherwise two route
    /// reflectors would wait for each other.
    Clients(Instant),
    Over,
}

// === impl Deferral ===

impl Deferral {
    /// Starts the timer at the first session.
    pub(super) fn start(&mut self, now: Instant) {
        if *self == Self::Waiting {
            *self = now.checked_add(MAX_DEFERRAL).map_or(Self::Over, Self::All);
        }
    }

    /// Defers again once a route reflector has no client left, as when it is cut off. The clients keep what it has reflected, and an
    /// End-of-RIB to the first one that returns would remove that client's routes to all others.
    pub(super) fn restart_without_clients(&mut self, now: Instant, adj_in: &BTreeMap<PeerId, AdjRibIn>) {
        if !adj_in.values().any(|adj_in| adj_in.policy.reflector_client && adj_in.up) {
            *self = Self::Waiting;
            self.start(now);
        }
    }

    pub(super) const fn deadline(self) -> Option<Instant> {
        match self {
            Self::All(until) | Self::Clients(until) => Some(until),
            Self::Waiting | Self::Over => None,
        }
    }

    /// Advances as far as the End-of-RIB markers of the peers allow. Returns whether the state changed.
    pub(super) fn advance(&mut self, adj_in: &BTreeMap<PeerId, AdjRibIn>) -> bool {
        let Some(until) = self.deadline() else { return false };
        let is_source = |adj_in: &&AdjRibIn| adj_in.policy.import.is_open() && !adj_in.policy.no_advertise;
        let mut missing = adj_in.values().filter(is_source).filter(|adj_in| !adj_in.is_complete()).peekable();
        let next = if missing.peek().is_none() {
            Self::Over
        } else if missing.all(is_internal_non_client) {
            Self::Clients(until)
        } else {
            *self
        };
        std::mem::replace(self, next) != next
    }

    /// Whether a peer may be sent End-of-RIB.
    pub(super) fn is_over_for(self, peer: Option<&AdjRibIn>) -> bool {
        match self {
            Self::Waiting | Self::All(_) => false,
            Self::Clients(_) => peer.is_some_and(is_internal_non_client),
            Self::Over => true,
        }
    }
}

fn is_internal_non_client(peer: &AdjRibIn) -> bool {
    !peer.policy.reflector_client && peer.session.as_ref().is_some_and(|session| !session.parameters.external)
}

//! A TCP connection to the peer, with its state and timers.

use std::sync::Arc;
use std::time::Instant;

use super::{ConnectionId, DownReason, Endpoints, Session, State};
use crate::wire::Open;

/// A connection to the peer.
#[derive(Debug)]
pub(super) struct Connection {
    pub(super) id: ConnectionId,
    pub(super) direction: Direction,
    pub(super) since: Instant,
    pub(super) phase: Phase,
    /// Deadline of the TCP handshake, then of DelayOpen.
    pub(super) open_timer: Option<Instant>,
    /// Deadline for the next message of the peer.
    pub(super) hold_timer: Option<Instant>,
    /// When to send the next KEEPALIVE.
    pub(super) keepalive_timer: Option<Instant>,
    /// Deadline for the peer to read unsent bytes (RFC 9687).
    pub(super) send_hold_timer: Option<Instant>,
    /// Deadline for the link of an established session to have its carrier again.
    pub(super) carrier_timer: Option<Instant>,
}

/// Side that opened a connection.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Direction {
    /// This speaker.
    Outgoing,
    /// The peer.
    Incoming,
}

/// State of a connection, with the data of that state.
#[derive(Debug)]
pub(super) enum Phase {
    /// TCP handshake.
    Connecting,
    /// TCP is established; the OPEN of this speaker is delayed (DelayOpen).
    Delayed { endpoints: Endpoints },
    /// TCP is established; the OPEN of this speaker waits for an answer on the other connection. `received`: the OPEN of the peer.
    Waiting { endpoints: Endpoints, received: Option<Open> },
    /// The OPEN of this speaker is sent.
    OpenSent { endpoints: Endpoints, sent: Arc<Open> },
    /// The OPEN of the peer is accepted, and a KEEPALIVE sent.
    OpenConfirm { session: Arc<Session> },
    /// The session is established.
    Established { session: Arc<Session>, since: Instant },
}

// === impl Connection ===

impl Connection {
    pub(super) fn new(id: ConnectionId, direction: Direction, now: Instant, phase: Phase) -> Self {
        let (open_timer, hold_timer, keepalive_timer, send_hold_timer) = (None, None, None, None);
        Self {
            id,
            direction,
            since: now,
            phase,
            open_timer,
            hold_timer,
            keepalive_timer,
            send_hold_timer,
            carrier_timer: None,
        }
    }

    /// State of RFC 4271 section 8.2.2.
    pub(super) fn state(&self) -> State {
        match &self.phase {
            Phase::Connecting => State::Connect,
            Phase::Delayed { .. } | Phase::Waiting { .. } => State::Active,
            Phase::OpenSent { .. } => State::OpenSent,
            Phase::OpenConfirm { .. } => State::OpenConfirm,
            Phase::Established { .. } => State::Established,
        }
    }

    /// The negotiated session, from the OPEN of the peer on.
    pub(super) fn session(&self) -> Option<&Arc<Session>> {
        match &self.phase {
            Phase::OpenConfirm { session } | Phase::Established { session, .. } => Some(session),
            Phase::Connecting | Phase::Delayed { .. } | Phase::Waiting { .. } | Phase::OpenSent { .. } => None,
        }
    }

    pub(super) fn is_established(&self) -> bool {
        matches!(self.phase, Phase::Established { .. })
    }

    /// Whether the TCP handshake is complete.
    pub(super) fn is_connected(&self) -> bool {
        !matches!(self.phase, Phase::Connecting)
    }

    /// Restarts the hold timer with the negotiated hold time.
    pub(super) fn restart_hold_timer(&mut self, now: Instant) {
        if let Some(session) = self.session() {
            self.hold_timer = (!session.hold_time.is_zero()).then(|| now + session.hold_time);
        }
    }

    /// The next deadline of a timer.
    pub(super) fn next_deadline(&self) -> Option<Instant> {
        [self.open_timer, self.hold_timer, self.keepalive_timer, self.send_hold_timer, self.carrier_timer]
            .into_iter()
            .flatten()
            .min()
    }

    /// The expired timer that ends the connection, if any.
    pub(super) fn expired(&self, now: Instant) -> Option<DownReason> {
        let expired = |timer: Option<Instant>| timer.is_some_and(|deadline| deadline <= now);
        if expired(self.carrier_timer) {
            Some(DownReason::NoCarrier)
        } else if expired(self.hold_timer) {
            Some(DownReason::HoldTimer)
        } else {
            expired(self.send_hold_timer).then_some(DownReason::SendHoldTimer)
        }
    }
}

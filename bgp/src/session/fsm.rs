//! Events of connections (RFC 4271 section 8.2.2).

use std::sync::Arc;
use std::time::{Duration, Instant};

use super::connection::{Connection, Direction, Phase};
use super::open::CapabilitySet;
use super::peer::AdminState;
use super::tcp::ConnectionId;
use super::{
    CloseMode, DownReason, Endpoints, Event, LastError, Message, Mode, Output, Peer, Refresh, Session, State, graceful,
    timers,
};
use crate::wire::notification::{cease, code, state_machine};
use crate::wire::{Notification, Open, RefreshKind, RouteRefresh, message_type};

/// Failure count that gives the longest pause by default. After a collision with an older session that the peer still holds, this side
/// retries at that interval, so that it is back soon after that session ends.
const COLLISION_FAILURES: u32 = 3;

// === impl Peer ===

impl Peer {
    // --- TCP ---

    /// The peer has connected (event 17).
    pub(super) fn accept(&mut self, now: Instant, id: ConnectionId, endpoints: Endpoints) {
        if self.admin != AdminState::Started || self.config.mode == Mode::Active {
            self.send(id, Message::Notification(Notification::cease(cease::REJECTED)));
            self.output(Output::Close { connection: id, how: CloseMode::Flush });
            self.summary.counters.refused += 1;
            if let Some(suppressed) = self.log_limit.check(now, None) {
                self.output(Output::Log(Event::Refused { suppressed }));
            }
            return;
        }
        // The peer has given up its earlier connection, or it would not open another one. Only one may be beside a session.
        let earlier = |connection: &&Connection| {
            connection.direction == Direction::Incoming && !connection.is_established()
                || self.is_replacement(connection.id)
        };
        if let Some(earlier) = self.connections.iter().find(earlier).map(|connection| connection.id) {
            self.close(earlier, Some(Notification::cease(cease::COLLISION)), CloseMode::Flush);
        }
        let mut connection = Connection::new(id, Direction::Incoming, now, Phase::Delayed { endpoints });
        // Beside an established session the peer has to send its OPEN first (RFC 4271 section 8.2.2: the second connection is tracked
        // until it sends an OPEN).
        let delay = if self.is_established() { Some(timers::SECOND_OPEN) } else { self.config.delay_open };
        connection.open_timer = delay.map(|delay| now + delay);
        connection.hold_timer = Some(now + timers::OPEN_HOLD);
        self.connections.push(connection);
        if delay.is_none() {
            self.open_or_wait(now, id, endpoints);
        }
    }

    /// TCP is established (event 16), or the DelayOpenTimer has expired (event 12).
    pub(super) fn send_open(&mut self, now: Instant, id: ConnectionId, endpoints: Endpoints) {
        let restarting = self.restarting_until.is_some_and(|until| now < until);
        let sent = Arc::new(self.config.open(self.capabilities, restarting));
        let Some(connection) = self.find(id) else { return };
        connection.phase = Phase::OpenSent { endpoints, sent: Arc::clone(&sent) };
        connection.open_timer = None;
        connection.hold_timer = Some(now + timers::OPEN_HOLD);
        self.send(id, Message::Open(Open::clone(&sent)));
    }

    // --- Messages ---

    /// Handles a message other than UPDATE.
    pub(super) fn receive(&mut self, now: Instant, id: ConnectionId, message: Message) {
        if self.find(id).is_none_or(|connection| !connection.is_connected()) {
            return;
        }
        let counters = &mut self.summary.counters;
        match message {
            Message::Open(open) => {
                counters.opens_received += 1;
                self.receive_open(now, id, open);
            }
            Message::Notification(notification) => {
                counters.notifications_received += 1;
                self.receive_notification(now, id, notification);
            }
            Message::Keepalive => {
                counters.keepalives_received += 1;
                self.receive_keepalive(now, id);
            }
            Message::RouteRefresh(refresh) => {
                counters.route_refresh_received += 1;
                if self.expect_established(now, id, message_type::ROUTE_REFRESH) {
                    self.receive_route_refresh(refresh);
                }
            }
        }
    }

    /// UpdateMsg and UpdateMsgErr (events 27 and 28). The RIB handles the contents.
    pub(super) fn receive_update(&mut self, now: Instant, id: ConnectionId) {
        if self.expect_established(now, id, message_type::UPDATE) {
            self.summary.counters.updates_received += 1;
        }
    }

    /// NotifMsgVerErr and NotifMsg (events 24 and 25).
    fn receive_notification(&mut self, now: Instant, id: ConnectionId, notification: Notification) {
        let sent = self.find(id).and_then(|connection| match &connection.phase {
            Phase::OpenSent { sent, .. } => Some(CapabilitySet::of(sent)),
            Phase::OpenConfirm { session } => Some(CapabilitySet::of(&session.sent)),
            Phase::Connecting | Phase::Delayed { .. } | Phase::Waiting { .. } | Phase::Established { .. } => None,
        });
        let refused = sent.filter(|_| notification.code == code::OPEN);
        self.capabilities = refused.map_or(CapabilitySet::All, |set| set.after(notification.subcode, &self.config));
        self.end(now, id, DownReason::Received(notification), None);
    }

    /// BGPOpen, also while the DelayOpenTimer runs (events 19 and 20).
    pub(super) fn receive_open(&mut self, now: Instant, id: ConnectionId, received: Open) {
        if self.loses_to_session(now, id, &received) {
            return self.close_colliding(id);
        }
        let Some(connection) = self.find(id) else { return };
        if let Phase::Delayed { endpoints } = connection.phase {
            self.open_or_wait(now, id, endpoints);
        }
        if let Some(Connection { phase: Phase::Waiting { received: kept @ None, .. }, .. }) = self.find(id) {
            *kept = Some(received);
            return;
        }
        let Some(Connection { phase: Phase::OpenSent { endpoints, sent }, .. }) = self.find(id) else {
            return self.refuse_unexpected(now, id, message_type::OPEN);
        };
        let (endpoints, sent) = (*endpoints, Arc::clone(sent));
        if let Err(notification) = self.config.check_open(&received) {
            return self.refuse(now, id, notification);
        }
        let session = Arc::new(Session::negotiate(&self.config, &sent, received, id, endpoints));
        if !self.resolve_collision(now, id, &session) {
            return;
        }
        let keepalive_timer = self.keepalive_deadline(now, session.hold_time);
        let Some(connection) = self.find(id) else { return };
        connection.phase = Phase::OpenConfirm { session };
        connection.restart_hold_timer(now);
        connection.keepalive_timer = keepalive_timer;
        self.send(id, Message::Keepalive);
    }

    /// KeepAliveMsg (event 26).
    fn receive_keepalive(&mut self, now: Instant, id: ConnectionId) {
        let Some(connection) = self.find(id) else { return };
        let Phase::OpenConfirm { session } = &connection.phase else {
            self.expect_established(now, id, message_type::KEEPALIVE);
            return;
        };
        let session = Arc::clone(session);
        if let Some((replaced, _)) = self.established() {
            self.end(now, replaced, DownReason::Replaced, None);
        }

        let Some(connection) = self.find(id) else { return };
        connection.phase = Phase::Established { session: Arc::clone(&session), since: now };
        connection.restart_hold_timer(now);
        let others: Vec<_> = self.connections.iter().map(|other| other.id).filter(|other| *other != id).collect();
        for other in others {
            self.close_colliding(other);
        }
        self.restarting_until = None;
        self.summary.established += 1;
        self.log_limit.reset();
        self.output(Output::Established { connection: id, session });
        self.set_failure(None);
    }

    fn receive_route_refresh(&mut self, message: RouteRefresh) {
        let Some((_, session)) = self.established() else { return };
        // RFC 2918 section 4: ignored for a family that was not negotiated.
        let Some(family) = message.family.family().filter(|family| *session.parameters.families.get(*family)) else {
            return;
        };
        let refresh = match message.kind {
            RefreshKind::Request => Refresh::Request,
            RefreshKind::Begin if session.enhanced_refresh => Refresh::Begin,
            RefreshKind::End if session.enhanced_refresh => Refresh::End,
            // RFC 7313 section 5.
            RefreshKind::Begin | RefreshKind::End | RefreshKind::Unknown(_) => return,
        };
        self.output(Output::Refresh { family, refresh });
    }

    /// Restarts the hold timer of an established session; refuses the message in other states. Returns whether the session is
    /// established.
    fn expect_established(&mut self, now: Instant, id: ConnectionId, message_type: u8) -> bool {
        let Some(connection) = self.find(id) else { return false };
        if connection.is_established() {
            connection.restart_hold_timer(now);
            return true;
        }
        if connection.is_connected() {
            self.refuse_unexpected(now, id, message_type);
        }
        false
    }

    /// Refuses a message that the state does not allow (RFC 6608).
    fn refuse_unexpected(&mut self, now: Instant, id: ConnectionId, message_type: u8) {
        let Some(connection) = self.find(id) else { return };
        let subcode = match connection.state() {
            State::OpenSent => state_machine::OPEN_SENT,
            State::OpenConfirm => state_machine::OPEN_CONFIRM,
            State::Established => state_machine::ESTABLISHED,
            State::Idle | State::Connect | State::Active => state_machine::UNSPECIFIED,
        };
        self.refuse(now, id, Notification::state_machine(subcode, message_type));
    }

    /// Ends a connection because of a message of the peer.
    pub(super) fn refuse(&mut self, now: Instant, id: ConnectionId, notification: Notification) {
        self.end(now, id, DownReason::Sent(notification.clone()), Some(notification));
    }

    // --- Timers ---

    pub(super) fn handle_connection_deadline(&mut self, now: Instant, id: ConnectionId) {
        let Some(connection) = self.find(id) else { return };
        match connection.expired(now) {
            // RFC 9687 section 4: the NOTIFICATION is sent if the peer reads again.
            Some(DownReason::SendHoldTimer) => {
                return self.end(now, id, DownReason::SendHoldTimer, Some(Notification::send_hold_timer_expired()));
            }
            Some(DownReason::NoCarrier) => return self.end(now, id, DownReason::NoCarrier, None),
            Some(reason) => return self.end(now, id, reason, Some(Notification::hold_timer_expired())),
            None => {}
        }
        if connection.keepalive_timer.is_some_and(|deadline| deadline <= now) {
            self.restart_keepalive_timer(now, id);
            self.send(id, Message::Keepalive);
        } else if connection.open_timer.take().is_some() {
            self.open_timer_expired(now, id);
        }
    }

    /// The TCP handshake has taken too long, or the peer has not sent its OPEN within the delay.
    fn open_timer_expired(&mut self, now: Instant, id: ConnectionId) {
        let beside_another = self.is_established();
        let Some(connection) = self.find(id) else { return };
        match connection.phase {
            Phase::Delayed { .. } if beside_another => {
                self.close(id, Some(Notification::cease(cease::COLLISION)), CloseMode::Flush);
            }
            Phase::Delayed { endpoints } => self.open_or_wait(now, id, endpoints),
            Phase::Connecting => {
                let error = format!("no answer in {} s ({})", timers::CONNECT.as_secs(), timers::UNANSWERED);
                self.end(now, id, DownReason::ConnectFailed(error), None);
            }
            Phase::Waiting { .. } | Phase::OpenSent { .. } | Phase::OpenConfirm { .. } | Phase::Established { .. } => {}
        }
    }

    fn keepalive_deadline(&mut self, now: Instant, hold_time: Duration) -> Option<Instant> {
        let interval = timers::keepalive(&self.config, hold_time)?;
        Some(now + timers::jitter(&mut self.random, interval))
    }

    pub(super) fn restart_keepalive_timer(&mut self, now: Instant, id: ConnectionId) {
        let hold_time = self.find(id).and_then(|connection| Some(connection.session()?.hold_time));
        let deadline = hold_time.and_then(|hold_time| self.keepalive_deadline(now, hold_time));
        if let Some(connection) = self.find(id) {
            connection.keepalive_timer = deadline;
        }
    }

    /// Restarts the send hold timer where bytes are unsent; stops it otherwise.
    pub(super) fn restart_send_hold_timer(&mut self, now: Instant, id: ConnectionId, unsent: bool) {
        let config = Arc::clone(&self.config);
        let Some(connection) = self.find(id) else { return };
        let hold_time = connection.session().and_then(|session| timers::send_hold(&config, session.hold_time));
        connection.send_hold_timer = hold_time.filter(|_| unsent).map(|hold_time| now + hold_time);
    }

    // --- End of a connection ---

    /// Ends a connection, after a last NOTIFICATION.
    pub(super) fn end(
        &mut self,
        now: Instant,
        id: ConnectionId,
        reason: DownReason,
        notification: Option<Notification>,
    ) {
        let cannot_send = matches!(reason, DownReason::SendHoldTimer | DownReason::NoCarrier);
        let how = if cannot_send { CloseMode::Abort } else { CloseMode::Flush };
        let is_replacement = self.is_replacement(id);
        let Some(connection) = self.close(id, notification, how) else { return };
        if is_replacement {
            return;
        }

        self.errors = if reason.is_error() { self.errors.saturating_add(1) } else { 0 };
        if let Phase::Established { session, since } = connection.phase {
            let stable = now.saturating_duration_since(since) >= timers::STABLE;
            self.summary.failures = if stable { 1 } else { self.summary.failures + 1 };
            self.summary.last_error = Some(LastError { at: now, reason: reason.clone() });
            self.pause_state = State::Idle;
            let keep = graceful::retention(&session, &reason);
            self.output(Output::Down { connection: id, reason, keep });
            self.start_connect_retry_timer(now);
            return;
        }
        let collision = matches!(&reason, DownReason::Received(notification)
            if (notification.code, notification.subcode) == (code::CEASE, cease::COLLISION));
        // Where both sides connect, one of two connections is closed as a matter of course. Where only this side does, the peer has a
        // session with another speaker at this address, or with an earlier process of this one.
        let expected = collision && self.config.mode != Mode::Active;
        if !expected {
            self.record_failed_attempt(now, reason);
        }
        if connection.direction == Direction::Outgoing {
            self.summary.failures = match (collision, expected) {
                (false, _) => self.summary.failures + 1,
                (true, true) => self.summary.failures,
                (true, false) => COLLISION_FAILURES,
            };
            let connecting = matches!(connection.phase, Phase::Connecting);
            self.pause_state = if connecting { State::Active } else { State::Idle };
            // The time of an unanswered handshake counts towards the pause (RFC 4271 section 8.2.2, Connect state).
            self.start_connect_retry_timer(if connecting { connection.since } else { now });
            self.connect_retry_timer = self.connect_retry_timer.max(Some(now));
        }
    }
}

#[cfg(test)]
#[path = "fsm_tests.rs"]
mod tests;

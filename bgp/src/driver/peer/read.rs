//! Reading: messages are decoded in place. An UPDATE goes to the RIB, any other to the state machine.

use std::io;
use std::sync::Arc;
use std::time::{Duration, Instant, SystemTime};

use bytes::{Buf as _, Bytes};

use super::super::now;
use super::super::record::{Direction, MessageRecord};
use super::Task;
use crate::session::{ConnectionId, Endpoints, Input, Message, Session};
use crate::wire::{self, Disposition, Parameters, Update};

/// Minimum time between two log lines about a peer's malformed attributes; every one is counted.
const LOG_INTERVAL: Duration = Duration::from_secs(60);

impl Task {
    /// Reads once from a socket, and handles the messages that are complete then.
    pub(super) fn read(&mut self, id: ConnectionId) {
        let Some(connection) = self.connections.get_mut(&id) else { return };
        let error = match connection.fill() {
            Ok(0) => None,
            Ok(_) => return self.handle_messages(id),
            Err(error) if error.kind() == io::ErrorKind::WouldBlock => return,
            Err(error) => Some(error.to_string()),
        };
        self.input(Input::Closed { connection: id, error });
    }

    fn handle_messages(&mut self, id: ConnectionId) {
        let Some(connection) = self.connections.get_mut(&id) else { return };
        let mut incoming = std::mem::take(&mut connection.incoming);
        // Each message may change the parameters of the next ones, or end the connection.
        while self.connections.contains_key(&id) {
            let parameters = self.session_of(id).map_or(&self.initial, |session| &session.parameters);
            let parameters = Arc::clone(parameters);
            let length = match wire::decode(&incoming, &parameters) {
                Ok(Some((message, length))) => {
                    self.record(id, Direction::Received, incoming.get(..length).unwrap_or_default());
                    self.handle_message(id, message);
                    length
                }
                Ok(None) => break,
                Err(notification) => {
                    tracing::debug!(peer = %self.config.name, ?notification, "received a malformed message");
                    // Record the malformed message too: it explains why the session ended.
                    let malformed = incoming.get(..first_length(&incoming)).unwrap_or_default();
                    self.record(id, Direction::Received, malformed);
                    self.input(Input::Malformed { connection: id, notification });
                    self.handle_outputs();
                    return;
                }
            };
            incoming.advance(length);
            self.handle_outputs();
        }
        if let Some(connection) = self.connections.get_mut(&id) {
            connection.incoming = incoming;
        }
    }

    fn handle_message(&mut self, connection: ConnectionId, message: wire::Message<'_>) {
        #[cfg(feature = "dissect")]
        tracing::debug!(peer = %self.config.name, contents = crate::dissect::line(&message), "received");
        let message = match message {
            wire::Message::Update(update) => return self.handle_update(connection, &update),
            wire::Message::Open(open) => Message::Open(open),
            wire::Message::Notification(notification) => Message::Notification(notification),
            wire::Message::KeepAlive => Message::Keepalive,
            wire::Message::RouteRefresh(refresh) => Message::RouteRefresh(refresh),
        };
        self.input(Input::Message { connection, message });
    }

    fn handle_update(&mut self, connection: ConnectionId, update: &Update<'_>) {
        self.input(Input::Update { connection });
        if !self.machine.is_established() || self.session_of(connection).is_none() {
            return;
        }
        self.count_errors(update);
        match self.shared.with_rib(|rib| rib.receive(self.id, update)) {
            Ok(warnings) => {
                for (family, _) in warnings.iter().filter(|(_, warning)| **warning) {
                    tracing::warn!(peer = %self.config.name, %family, "the BGP peer is near or above its prefix limit");
                }
            }
            Err(limit) => self.input(Input::PrefixLimit { family: limit.family, max: limit.max }),
        }
    }

    /// RFC 7606 section 8: malformed attributes are counted, and logged with a rate limit.
    fn count_errors(&mut self, update: &Update<'_>) {
        let Some(first) = update.errors().first() else { return };
        for error in update.errors() {
            let count = match error.disposition {
                Disposition::Discard => &mut self.malformed.discarded,
                Disposition::TreatAsWithdraw | Disposition::Reset => &mut self.malformed.withdrawn,
            };
            *count = count.saturating_add(1);
        }
        let now = now();
        let recent = |logged: Instant| now.saturating_duration_since(logged) < LOG_INTERVAL;
        if !self.malformed_logged.is_some_and(recent) {
            self.malformed_logged = Some(now);
            let all = self.malformed;
            tracing::warn!(peer = %self.config.name, error = %first, ?all, "received a malformed path attribute");
        }
    }

    /// The established session, if it runs over this connection.
    pub(super) fn session_of(&self, connection: ConnectionId) -> Option<&Arc<Session>> {
        self.session.as_ref().map(|(session, _)| session).filter(|session| session.connection == connection)
    }

    /// Records one message.
    pub(super) fn record(&mut self, id: ConnectionId, direction: Direction, message: &[u8]) {
        if self.recorders.is_empty() {
            return;
        }
        let Some(Endpoints { local, remote }) = self.connections.get(&id).map(|connection| connection.endpoints) else {
            return;
        };
        let session = self.session_of(id);
        let parameters = session.map(|session| &session.parameters);
        let add_path = parameters.is_some_and(|parameters: &Arc<Parameters>| {
            parameters.add_path.iter().any(|(_, add_path)| match direction {
                Direction::Sent => add_path.send,
                Direction::Received => add_path.receive,
            })
        });
        #[expect(clippy::disallowed_methods, reason = "a record has the time of day")]
        let at = SystemTime::now();
        let record = MessageRecord {
            peer: self.config.name.clone(),
            at,
            direction,
            local,
            remote,
            local_asn: self.config.session.own_asn(),
            remote_asn: session.map_or_default(|session| session.received.asn),
            four_octet_as: parameters.is_none_or(|parameters| parameters.four_octet_as),
            add_path,
            // A copy: a slice would keep the whole buffer alive.
            message: Bytes::copy_from_slice(message),
            missed: 0,
        };
        self.recorders.record(&record);
    }

    /// Records each message of a batch of UPDATEs.
    pub(super) fn record_all(&mut self, id: ConnectionId, mut messages: &[u8]) {
        while let Some((message, rest)) =
            messages.split_at_checked(first_length(messages)).filter(|_| !messages.is_empty())
        {
            self.record(id, Direction::Sent, message);
            messages = rest;
        }
    }
}

/// Length of the first message according to its header, at most the length of `octets`.
fn first_length(octets: &[u8]) -> usize {
    let length = octets.get(16..18).and_then(|length| <[u8; 2]>::try_from(length).ok());
    length
        .map_or(octets.len(), |length| usize::from(u16::from_be_bytes(length)).max(wire::HEADER_LEN).min(octets.len()))
}

//! Carries out the outputs of a peer's state machine.

use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use bytes::BytesMut;
use tokio::net::TcpStream;

use super::super::connection::Connection;
use super::super::record::Direction;
use super::super::transport::Transport;
use super::super::{now, socket};
use super::{Connecting, Task};
use crate::rib::Retention;
use crate::session::{
    CloseMode, ConnectionId, Event, Input, Message, Output, Refresh, Session, State, UNANSWERED, send_hold,
};
use crate::wire::{Family, PerFamily};

/// Longest TCP handshake while another source address waits. With TCP MD5, a router does not answer the wrong one.
const SOURCE_TIMEOUT: Duration = Duration::from_secs(2);
/// Longest TCP handshake with a password. A new attempt repeats its SYN sooner than an old one, so the session returns soon after the peer
/// has got the password too. ARP and NDP give up before that time, so a peer on the link that is down causes another error.
const PASSWORD_TIMEOUT: Duration = Duration::from_secs(4);
/// TCP_USER_TIMEOUT of a session without a hold time, which unanswered TCP keepalives would end otherwise.
const LONGEST_USER_TIMEOUT: Duration = Duration::from_millis(i32::MAX as u64);

impl Task {
    /// Carries out all outputs. Returns whether there were any.
    pub(super) fn handle_outputs(&mut self) -> bool {
        let mut any = false;
        while let Some(output) = self.machine.poll() {
            any = true;
            match output {
                Output::Connect { connection } => self.connect(connection),
                Output::Send { connection, message } => self.send(connection, &message),
                Output::Close { connection, how } => self.close(connection, how),
                Output::Established { connection, session } => self.established(connection, session),
                Output::Down { reason, keep, .. } => {
                    tracing::info!(peer = %self.config.name, %reason, "BGP session went down");
                    self.down(keep);
                }
                Output::Failure(failure) => self.shared.with_rib(|rib| rib.set_failure(self.id, failure)),
                Output::Refresh { family, refresh } => self.refresh(family, refresh),
                Output::State { from, to } => self.log_state(from, to),
                Output::Log(event) => self.log(&event),
            }
        }
        any
    }

    fn connect(&mut self, connection: ConnectionId) {
        match self.remote() {
            Ok(remote) => {
                self.problem = None;
                let transport = self.next_transport(remote);
                let timeout = match transport.password {
                    _ if self.sources.candidates.len() > 1 => Some(SOURCE_TIMEOUT),
                    Some(_) => Some(PASSWORD_TIMEOUT),
                    None => self.user_timeout(),
                };
                let attempt: Connecting = Box::pin(async move { socket::connect(&transport, remote, timeout).await });
                self.connecting.insert(connection, (remote, attempt));
            }
            Err(problem) => {
                let error = problem.to_string();
                self.problem = Some(problem);
                self.input(Input::ConnectFailed { connection, error });
            }
        }
    }

    /// The transport of an attempt to connect, with the source address whose turn it is.
    fn next_transport(&mut self, remote: SocketAddr) -> Transport {
        let mut transport = self.config.transport.clone();
        if let Some(source) = transport.source {
            self.sources.candidates = vec![source];
        } else {
            self.sources.candidates = Vec::from_iter(socket::default_source(&transport, remote));
            self.sources.add_preferred(&self.config.preferred_addresses, &self.interfaces);
            transport.source = self.sources.choose();
        }
        transport
    }

    pub(super) fn connected(&mut self, connection: ConnectionId, remote: SocketAddr, result: io::Result<TcpStream>) {
        self.connecting.remove(&connection);
        match result.and_then(|stream| Connection::new(stream, remote, self.config.tcp_keepalive)) {
            Ok(opened) => {
                // Beside a session, a refusal says nothing about the address.
                if self.session.is_none() {
                    self.sources.connected();
                }
                let endpoints = opened.endpoints;
                self.connections.insert(connection, opened);
                self.input(Input::Connected { connection, endpoints });
            }
            Err(error) => self.input(Input::ConnectFailed { connection, error: self.explain(&error) }),
        }
    }

    /// The text of a connect error, with a hint at the setting that may have caused it.
    fn explain(&self, error: &io::Error) -> String {
        let transport = &self.config.transport;
        match (error.raw_os_error(), &transport.password, transport.source, &transport.device) {
            (Some(libc::ETIMEDOUT), Some(_), ..) => {
                format!(
                    "{error} (probably the password: a peer with another TCP MD5 password, or none, does not answer)"
                )
            }
            (Some(libc::ETIMEDOUT), None, ..) => format!("{error} ({UNANSWERED})"),
            (Some(libc::EADDRNOTAVAIL), _, Some(source), _) => {
                format!("{error} (the source address {source} is on no interface)")
            }
            (Some(libc::ENODEV), _, _, Some(device)) => format!("{error} (device {device})"),
            _ => error.to_string(),
        }
    }

    /// Takes over a connection that the peer opened.
    pub(super) fn accept(&mut self, stream: TcpStream, remote: SocketAddr) {
        let options = socket::accepted(&stream, &self.config.transport, remote.ip(), self.user_timeout());
        match options.and_then(|()| Connection::new(stream, remote, self.config.tcp_keepalive)) {
            Ok(accepted) => {
                let connection = self.machine.next_connection();
                let endpoints = accepted.endpoints;
                self.connections.insert(connection, accepted);
                self.input(Input::Accepted { connection, endpoints });
            }
            Err(error) => {
                let error = &error as &dyn std::error::Error;
                tracing::debug!(peer = %self.config.name, error, "cannot set up an accepted BGP connection");
            }
        }
    }

    fn send(&mut self, connection: ConnectionId, message: &Message) {
        let Some(to) = self.connections.get_mut(&connection) else { return };
        let mut octets = BytesMut::new();
        if let Err(error) = message.encode(&mut octets) {
            // The configuration does not fit into an OPEN: there can be no session.
            let cause = &error as &dyn std::error::Error;
            tracing::error!(peer = %self.config.name, error = cause, "a BGP message cannot be encoded");
            self.input(Input::Closed { connection, error: Some(error.to_string()) });
            return;
        }
        #[cfg(feature = "dissect")]
        tracing::debug!(peer = %self.config.name, contents = crate::dissect::summary(&octets, &self.initial), "sent");
        to.control(&octets);
        self.record(connection, Direction::Sent, &octets);
    }

    fn close(&mut self, connection: ConnectionId, how: CloseMode) {
        self.connecting.remove(&connection);
        let Some(closed) = self.connections.remove(&connection) else { return };
        match how {
            CloseMode::Flush => {
                self.tracker.spawn(closed.flush());
            }
            CloseMode::Abort => match &mut self.link {
                Some(link) if !link.carrier => link.abandoned = Some(closed),
                Some(_) | None => closed.abort(),
            },
        }
    }

    fn established(&mut self, connection: ConnectionId, session: Arc<Session>) {
        let addresses = self.local_addresses(&session.endpoints, None);
        let for_rib = session.for_rib(addresses);
        // The hold timers end the session of a peer that is silent or does not read, with a NOTIFICATION, before TCP gives up.
        let timeout = send_hold(&self.config.session, session.hold_time).map(|time| time + session.hold_time);
        let timeout = timeout.or(self.config.tcp_keepalive.then_some(LONGEST_USER_TIMEOUT));
        if let Some(Err(error)) = self.connections.get(&connection).map(|to| to.set_user_timeout(timeout)) {
            tracing::debug!(error = &error as &dyn std::error::Error, "TCP_USER_TIMEOUT was not set");
        }
        self.sources.established(session.endpoints.local.ip());
        self.tcp_check = self.config.tcp_keepalive.then(now);
        self.session = Some((session, addresses));
        self.link = self.direct_link(&addresses);
        self.has_routes = true;
        self.shared.with_rib(|rib| rib.established(now(), self.id, for_rib));
    }

    pub(super) fn down(&mut self, retention: PerFamily<Retention>) {
        self.session = None;
        self.unacknowledged_since = None;
        self.has_routes = false;
        self.shared.with_rib(|rib| rib.down(now(), self.id, retention));
    }

    fn refresh(&mut self, family: Family, refresh: Refresh) {
        self.shared.with_rib(|rib| match refresh {
            Refresh::Request => rib.refresh(self.id, family),
            Refresh::Begin => rib.refresh_begins(now(), self.id, family),
            Refresh::End => rib.refresh_ends(self.id, family),
        });
    }

    fn log_state(&self, from: State, to: State) {
        let peer = &self.config.name;
        if to == State::Established {
            let remote = self.session.as_ref().map(|(session, _)| session.endpoints.remote);
            tracing::info!(%peer, remote = remote.map(tracing::field::display), "BGP session is up");
        } else {
            tracing::debug!(%peer, state.from = %from, state.to = %to, "BGP session changed its state");
        }
    }

    fn log(&self, event: &Event) {
        let peer = &self.config.name;
        match event {
            Event::Failed { reason, suppressed } => {
                tracing::info!(%peer, %reason, suppressed, "BGP session did not come up");
            }
            Event::Refused { suppressed } => {
                tracing::info!(%peer, suppressed, "refused a connection from the BGP peer");
            }
        }
    }
}

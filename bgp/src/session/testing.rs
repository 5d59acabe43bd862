//! Test harness: a peer whose remote side is played by the test.
#![expect(clippy::wildcard_enum_match_arm, reason = "tests pick out one kind")]

use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::sync::Arc;
use std::time::{Duration, Instant};

use super::open::CapabilitySet;
use super::{
    Config, ConnectionId, DownReason, Endpoints, Event, Input, Message, Mode, Output, Peer, RemoteAs, Session, State,
    Stop,
};
use crate::rib::Retention;
use crate::wire::{Notification, Open, PerFamily};

/// A point in time to count from.
#[expect(clippy::disallowed_methods, reason = "some instant is needed to begin with; no time passes in tests")]
pub(super) fn origin() -> Instant {
    Instant::now()
}

/// Configuration of proptest.
pub(super) fn cases() -> proptest::test_runner::Config {
    proptest::test_runner::Config::with_cases(512)
}

/// Configuration of speaker 192.0.2.`number` in AS 64500 + `number`, which accepts any external peer.
pub(super) fn speaker(number: u8) -> Config {
    Config::new(64_500 + u32::from(number), RemoteAs::External, Ipv4Addr::new(192, 0, 2, number))
}

/// The same speaker, which also accepts connections.
pub(super) fn speaker_both(number: u8) -> Config {
    Config { mode: Mode::Both, ..speaker(number) }
}

/// The OPEN of a speaker.
pub(super) fn open_of(config: &Config) -> Open {
    config.open(CapabilitySet::All, false)
}

/// A connection from 192.0.2.1 to 192.0.2.2.
pub(super) fn endpoints() -> Endpoints {
    let address = |number, port| SocketAddr::new(IpAddr::V4(Ipv4Addr::new(192, 0, 2, number)), port);
    Endpoints { local: address(1, 40_000), remote: address(2, 179) }
}

/// A peer and its time.
pub(super) struct Harness {
    pub(super) peer: Peer,
    pub(super) now: Instant,
}

impl Harness {
    /// A started peer.
    pub(super) fn new(config: Config) -> Self {
        Self::start(config, false)
    }

    /// A peer that is started after a restart of the process.
    pub(super) fn restarted(config: Config) -> Self {
        Self::start(config, true)
    }

    fn start(config: Config, restarted: bool) -> Self {
        let mut harness = Self { peer: Peer::new(Arc::new(config), 7, restarted).expect("valid"), now: origin() };
        harness.peer.handle(harness.now, Input::Start);
        harness
    }

    pub(super) fn outputs(&mut self) -> Vec<Output> {
        std::iter::from_fn(|| self.peer.poll()).collect()
    }

    pub(super) fn handle(&mut self, input: Input) -> Vec<Output> {
        self.peer.handle(self.now, input);
        self.outputs()
    }

    pub(super) fn receive(&mut self, connection: ConnectionId, message: Message) -> Vec<Output> {
        self.handle(Input::Message { connection, message })
    }

    /// Advances the time, with all deadlines on the way.
    pub(super) fn advance(&mut self, time: Duration) -> Vec<Output> {
        let until = self.now + time;
        let mut outputs = self.outputs();
        while let Some(at) = self.peer.next_deadline().filter(|at| *at <= until) {
            self.now = self.now.max(at);
            self.peer.handle_deadline(self.now);
            outputs.extend(self.outputs());
        }
        self.now = until;
        outputs
    }

    /// Waits until the peer connects, and completes the TCP handshake.
    pub(super) fn connect(&mut self) -> ConnectionId {
        let mut outputs = self.outputs();
        let connection = loop {
            if let Some(connection) = connecting(&outputs) {
                break connection;
            }
            outputs = self.advance(Duration::from_secs(1));
        };
        self.handle(Input::Connected { connection, endpoints: endpoints() });
        connection
    }

    /// The remote side connects.
    pub(super) fn accept(&mut self) -> (ConnectionId, Vec<Output>) {
        let connection = self.peer.next_connection();
        (connection, self.handle(Input::Accepted { connection, endpoints: endpoints() }))
    }

    /// Establishes the session on a connection, with a remote side of this configuration.
    pub(super) fn establish(&mut self, connection: ConnectionId, peer: &Config) -> Arc<Session> {
        self.receive(connection, Message::Open(open_of(peer)));
        let outputs = self.receive(connection, Message::Keepalive);
        let session = outputs.iter().find_map(|output| match output {
            Output::Established { session, .. } => Some(Arc::clone(session)),
            _ => None,
        });
        session.unwrap_or_else(|| panic!("not established: {outputs:?}"))
    }

    /// A peer with an established session, whose connection this side opened.
    pub(super) fn established(config: Config, peer: &Config) -> (Self, ConnectionId) {
        let mut harness = Self::new(config);
        let connection = harness.connect();
        harness.establish(connection, peer);
        (harness, connection)
    }

    pub(super) fn stop(&mut self, stop: Stop) -> Vec<Output> {
        self.handle(Input::Stop(stop))
    }

    pub(super) fn state(&self) -> State {
        self.peer.state()
    }
}

/// The connection of an attempt to connect.
pub(super) fn connecting(outputs: &[Output]) -> Option<ConnectionId> {
    outputs.iter().find_map(|output| if let Output::Connect { connection } = output { Some(*connection) } else { None })
}

pub(super) fn messages(outputs: &[Output]) -> Vec<Message> {
    let message =
        |output: &Output| if let Output::Send { message, .. } = output { Some(message.clone()) } else { None };
    outputs.iter().filter_map(message).collect()
}

/// Code and subcode of each NOTIFICATION.
pub(super) fn notifications(outputs: &[Output]) -> Vec<(u8, u8)> {
    let code = |message: Message| match message {
        Message::Notification(notification) => Some((notification.code, notification.subcode)),
        _ => None,
    };
    messages(outputs).into_iter().filter_map(code).collect()
}

pub(super) fn notification(outputs: &[Output]) -> Option<Notification> {
    messages(outputs).into_iter().find_map(|message| match message {
        Message::Notification(notification) => Some(notification),
        _ => None,
    })
}

pub(super) fn closed(outputs: &[Output]) -> Vec<ConnectionId> {
    let closed = |output: &Output| if let Output::Close { connection, .. } = output { Some(*connection) } else { None };
    outputs.iter().filter_map(closed).collect()
}

pub(super) fn down(outputs: &[Output]) -> Option<(DownReason, PerFamily<Retention>)> {
    outputs.iter().find_map(|output| match output {
        Output::Down { reason, keep, .. } => Some((reason.clone(), *keep)),
        _ => None,
    })
}

pub(super) fn logged(outputs: &[Output]) -> Vec<Event> {
    let event = |output: &Output| if let Output::Log(event) = output { Some(event.clone()) } else { None };
    outputs.iter().filter_map(event).collect()
}

//! TCP between the two nodes.

use std::time::Duration;

use bytes::{BufMut as _, Bytes, BytesMut};
use ferrolb_bgp::session::{CloseMode, ConnectionId, Endpoints, Input, Message, Mode};
use ferrolb_bgp::wire::{self, Notification};
use rand::RngExt as _;

use crate::simulation::{Event, Simulation};
use crate::stream::{End, Segment, TcpState};

impl Simulation {
    pub(crate) fn syn(&mut self, stream: usize, attempt: u32) {
        let (initiator, listener) = (self.streams[stream].initiator, 1 - self.streams[stream].initiator);
        if self.streams[stream].ends[initiator].state != TcpState::Opening {
            return;
        }
        if self.is_down() || !self.nodes[listener].powered {
            if attempt < 3 {
                self.after(Duration::from_secs(1 << attempt), Event::Syn { stream, attempt: attempt + 1 });
            }
            return;
        }
        let latency = self.latency();
        let listens =
            self.nodes[listener].process.as_ref().is_some_and(|process| process.peer.config().mode != Mode::Active);
        self.after(latency, Event::SynAck { stream, refused: !listens });
        if listens {
            let process = self.nodes[listener].process.as_mut().unwrap();
            let connection = process.peer.next_connection();
            process.streams.insert(connection, stream);
            self.streams[stream].ends[listener].state = TcpState::Open;
            self.streams[stream].ends[listener].connection = Some(connection);
            self.input(listener, Input::Accepted { connection, endpoints: endpoints(listener) });
        }
    }

    pub(crate) fn syn_ack(&mut self, stream: usize, refused: bool) {
        let node = self.streams[stream].initiator;
        let end = &mut self.streams[stream].ends[node];
        if end.state != TcpState::Opening {
            // The initiator has given up: its kernel answers with a reset.
            self.answer_with_reset(stream, 1 - node);
            return;
        }
        let Some(connection) = end.connection else { return };
        if refused {
            end.vanish();
            self.forget(node, connection);
            self.input(node, Input::ConnectFailed { connection, error: "connection refused".to_owned() });
        } else {
            end.state = TcpState::Open;
            self.input(node, Input::Connected { connection, endpoints: endpoints(node) });
            // Bytes may have arrived before.
            self.read(stream, node);
        }
    }

    pub(crate) fn arrive(&mut self, stream: usize, from: usize) {
        let to = 1 - from;
        if let Some(until) = self.down_until.filter(|until| self.now < *until) {
            let wait = until - self.now + self.latency();
            self.after(wait, Event::Arrive { stream, from });
            return;
        }
        if let Some(until) = self.nodes[to].stalled_until.filter(|until| self.now < *until) {
            self.after(until - self.now, Event::Stalled { stream, from });
            return;
        }
        let Some(segment) = self.streams[stream].ends[from].on_the_way.pop_front() else { return };
        match (segment, self.streams[stream].ends[to].state) {
            (Segment::Data(data), TcpState::Open | TcpState::Opening) => {
                self.streams[stream].ends[from].in_flight -= data.len();
                self.streams[stream].ends[to].read.put(data);
                self.read(stream, to);
                self.write(stream, from);
                self.act(from);
            }
            (Segment::Data(_), TcpState::Closed | TcpState::Gone) => self.answer_with_reset(stream, from),
            (Segment::Fin, TcpState::Open | TcpState::Opening) => {
                if let Some(connection) = self.streams[stream].ends[to].connection {
                    self.streams[stream].ends[to].finish_silently();
                    self.forget(to, connection);
                    self.input(to, Input::Closed { connection, error: None });
                }
            }
            (Segment::Fin, TcpState::Closed | TcpState::Gone) => {}
        }
    }

    /// Resets the stream at node `at`: the kernel of the other node does not know the connection.
    pub(crate) fn answer_with_reset(&mut self, stream: usize, at: usize) {
        if self.nodes[1 - at].powered {
            let latency = self.latency();
            self.after(latency, Event::Reset { stream, at });
        }
    }

    pub(crate) fn reset(&mut self, stream: usize, at: usize) {
        if self.is_down() {
            return;
        }
        let end = &mut self.streams[stream].ends[at];
        let (state, connection) = (end.state, end.connection);
        end.vanish();
        // The other end is reset when it sends.
        if let (TcpState::Open, Some(connection)) = (state, connection) {
            self.forget(at, connection);
            self.input(at, Input::Closed { connection, error: Some("connection reset by peer".to_owned()) });
        }
    }

    /// Moves unsent bytes to the kernel, and reports the progress to the session.
    pub(crate) fn write(&mut self, stream: usize, node: usize) {
        let part = self.random.random_range(1..200);
        let end = &mut self.streams[stream].ends[node];
        let (TcpState::Open, Some(connection)) = (end.state, end.connection) else { return };
        let waited = !end.unsent.is_empty();
        let parts = end.flush(part);
        let waits = !end.unsent.is_empty();
        self.depart(stream, node, parts);
        let now = self.now;
        let Some(process) = &mut self.nodes[node].process else { return };
        if waited && parts > 0 {
            process.peer.handle(now, Input::Progress { connection, pending: waits });
        } else if waits {
            process.peer.handle(now, Input::Pending { connection });
        }
    }

    /// Sends segments, which arrive in their order.
    pub(crate) fn depart(&mut self, stream: usize, from: usize, parts: usize) {
        for _ in 0..parts {
            let latency = self.latency();
            self.after(latency, Event::Arrive { stream, from });
        }
    }

    /// Handles all complete messages.
    pub(crate) fn read(&mut self, stream: usize, node: usize) {
        let now = self.now;
        let end: &mut End = &mut self.streams[stream].ends[node];
        let (TcpState::Open, Some(connection)) = (end.state, end.connection) else { return };
        let mut bytes: Bytes = end.read.split().freeze();
        loop {
            let Some(process) = &mut self.nodes[node].process else { return };
            let parameters = process.parameters(connection);
            if !process.streams.contains_key(&connection) {
                return;
            }
            let (message, octets) = match wire::decode(&bytes, &parameters) {
                Ok(Some(decoded)) => decoded,
                Ok(None) => break,
                Err(notification) => {
                    panic!("the other side sent a malformed message: {notification:?}, {}", self.text())
                }
            };
            let message = match message {
                wire::Message::Update(update) => {
                    process.peer.handle(now, Input::Update { connection });
                    if process.up.as_ref().is_some_and(|up| up.0 == connection) {
                        process.rib.receive(&update);
                    }
                    self.report.updates += 1;
                    None
                }
                wire::Message::Open(open) => Some(Message::Open(open)),
                wire::Message::Notification(notification) => Some(Message::Notification(notification)),
                wire::Message::KeepAlive => Some(Message::Keepalive),
                wire::Message::RouteRefresh(refresh) => Some(Message::RouteRefresh(refresh)),
            };
            bytes = bytes.slice(octets..);
            match message {
                Some(message) => self.input(node, Input::Message { connection, message }),
                None => self.act(node),
            }
        }
        let rest = BytesMut::from(&bytes[..]);
        self.streams[stream].ends[node].read = rest;
    }

    pub(crate) fn send(&mut self, node: usize, connection: ConnectionId, message: &Message) {
        let process = self.nodes[node].process.as_mut().unwrap();
        let stream = *process.streams.get(&connection).expect("messages are sent on open connections");
        let end = &mut self.streams[stream].ends[node];
        assert_eq!(end.state, TcpState::Open);
        message.encode(&mut end.unsent).unwrap();
        if let Message::Notification(Notification { code, subcode, .. }) = message {
            // Two speakers of this crate send each other no errors but expired timers and Cease.
            assert!([(4, 0), (8, 0)].contains(&(*code, *subcode)) || *code == 6, "NOTIFICATION {code}/{subcode}");
            self.report.hard_resets += u64::from((*code, *subcode) == (6, 9));
        }
        self.report.messages += 1;
        self.write(stream, node);
    }

    pub(crate) fn close(&mut self, node: usize, connection: ConnectionId, how: CloseMode) {
        // The session also closes a connection that the other side has closed.
        let Some(stream) = self.forget(node, connection) else { return };
        let end = &mut self.streams[stream].ends[node];
        match (end.state, how) {
            (TcpState::Open, CloseMode::Flush) => {
                let parts = end.finish();
                self.depart(stream, node, parts);
            }
            (TcpState::Open, CloseMode::Abort) => {
                end.vanish();
                self.answer_with_reset(stream, 1 - node);
            }
            (TcpState::Opening, _) => end.vanish(),
            (TcpState::Closed | TcpState::Gone, _) => {}
        }
    }

    pub(crate) fn forget(&mut self, node: usize, connection: ConnectionId) -> Option<usize> {
        self.nodes[node].process.as_mut()?.streams.remove(&connection)
    }
}

fn endpoints(node: usize) -> Endpoints {
    let address = |node: usize| format!("10.0.1.{}:179", node + 1).parse().unwrap();
    Endpoints { local: address(node), remote: address(1 - node) }
}

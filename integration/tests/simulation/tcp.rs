//! TCP between the nodes, as far as BGP depends on it: order, retransmission with backoff, resets, and MD5 signatures (RFC 2385).
//!
//! The sockets belong to the kernels. So a paused process still accepts connections, a killed one closes its own, and a machine that loses
//! power leaves the other end open.

use std::collections::{BTreeMap, VecDeque};
use std::net::{IpAddr, SocketAddr};
use std::time::Duration;

use ferrolb_bgp::driver::Password;

use super::Node;

/// First retransmission timeout of data, and of a SYN: Linux's `TCP_RTO_MIN` and `TCP_TIMEOUT_INIT`.
const FIRST_TIMEOUT: Duration = Duration::from_millis(200);
const FIRST_SYN_TIMEOUT: Duration = Duration::from_secs(1);

/// Longest retransmission timeout: Linux's `TCP_RTO_MAX`.
const LONGEST_TIMEOUT: Duration = Duration::from_secs(120);

/// Retransmissions after which Linux gives up: `tcp_syn_retries`, `tcp_orphan_retries` for a closed socket, else `tcp_retries2`.
const SYN_RETRIES: u32 = 6;
const ORPHAN_RETRIES: u32 = 8;
const RETRIES: u32 = 15;

/// A program of a node that speaks BGP.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Daemon {
    /// The speaker.
    Speaker,
    /// Calico's BIRD.
    Bird,
}

/// One end of a connection.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Socket {
    pub(crate) local: SocketAddr,
    pub(crate) remote: SocketAddr,
}

/// A listening socket.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Listener {
    pub(crate) port: u16,
    /// The MD5 keys, by address of the peer.
    pub(crate) keys: BTreeMap<IpAddr, Password>,
}

/// A system call of a daemon.
#[derive(Debug)]
pub(crate) enum Call {
    /// Replaces the listening socket; `None` closes it.
    Listen(Option<Listener>),
    Connect(Socket, Option<Password>),
    SetKey(Socket, Password),
    Send(Socket, Vec<u8>),
    Close(Socket),
}

/// What a daemon learns from a socket.
#[derive(Debug)]
pub(crate) enum SocketEvent {
    Connected,
    ConnectFailed(&'static str),
    Accepted,
    Data(Vec<u8>),
    /// The connection has ended; `None`: the other side has closed it.
    Closed(Option<&'static str>),
}

/// The result of one attempt to send what a socket has queued.
#[derive(Debug, Default)]
pub(crate) struct Transmission {
    /// Events for the daemons at either end.
    pub(crate) events: Vec<(Daemon, Socket, SocketEvent)>,
    /// Time until the next attempt; `None`: nothing is left to send.
    pub(crate) retry: Option<Duration>,
    /// Whether segments that were lost before have arrived now.
    pub(crate) recovered: bool,
}

/// The sockets of all nodes.
#[derive(Debug, Default)]
pub(crate) struct Tcp {
    listeners: BTreeMap<(Node, Daemon), Listener>,
    sockets: BTreeMap<Socket, SocketState>,
}

#[derive(Debug)]
struct SocketState {
    /// `None`: the daemon has closed the socket, and the kernel sends the rest.
    daemon: Option<Daemon>,
    key: Option<Password>,
    unacknowledged: VecDeque<Segment>,
    retries: u32,
}

#[derive(Debug, PartialEq, Eq)]
enum Segment {
    Syn,
    Data(Vec<u8>),
    Fin,
}

// === impl Socket ===

impl Socket {
    /// The other end.
    const fn opposite(self) -> Self {
        Self { local: self.remote, remote: self.local }
    }

    fn is_on(self, node: Node) -> bool {
        Node::at(self.local.ip()) == Some(node)
    }
}

// === impl Call ===

impl Call {
    /// The socket of a connection; `None` for the listening one.
    pub(crate) const fn socket(&self) -> Option<Socket> {
        match self {
            Self::Listen(_) => None,
            Self::Connect(socket, _) | Self::SetKey(socket, _) | Self::Send(socket, _) | Self::Close(socket) => {
                Some(*socket)
            }
        }
    }
}

// === impl Tcp ===

impl Tcp {
    /// Executes a system call. Returns the socket for which [`transmit`](Self::transmit) has to be scheduled.
    pub(crate) fn call(&mut self, node: Node, daemon: Daemon, call: Call) -> Option<Socket> {
        match call {
            Call::Listen(Some(listener)) => {
                self.listeners.insert((node, daemon), listener);
                None
            }
            Call::Listen(None) => {
                self.listeners.remove(&(node, daemon));
                None
            }
            Call::Connect(socket, key) => {
                self.sockets.insert(socket, SocketState::new(daemon, key));
                self.queue(socket, Segment::Syn)
            }
            Call::SetKey(socket, key) => {
                self.sockets.get_mut(&socket)?.key = Some(key);
                None
            }
            Call::Send(socket, bytes) => self.queue(socket, Segment::Data(bytes)),
            Call::Close(socket) => {
                let state = self.sockets.get_mut(&socket)?;
                if state.is_connecting() {
                    self.sockets.remove(&socket);
                    return None;
                }
                state.daemon = None;
                self.queue(socket, Segment::Fin)
            }
        }
    }

    /// Queues a segment. Returns the socket unless a transmission is scheduled for it already.
    fn queue(&mut self, socket: Socket, segment: Segment) -> Option<Socket> {
        let state = self.sockets.get_mut(&socket)?;
        state.unacknowledged.push_back(segment);
        (state.unacknowledged.len() == 1).then_some(socket)
    }

    /// The calls by which a kernel closes the sockets of a daemon that has ended.
    pub(crate) fn exit(&self, node: Node, daemon: Daemon) -> Vec<Call> {
        let mut calls = vec![Call::Listen(None)];
        for (socket, state) in &self.sockets {
            if socket.is_on(node) && state.daemon == Some(daemon) {
                calls.push(Call::Close(*socket));
            }
        }
        calls
    }

    /// Forgets the sockets of a machine that has lost power.
    pub(crate) fn power_off(&mut self, node: Node) {
        self.listeners.retain(|(of, _), _| *of != node);
        self.sockets.retain(|socket, _| !socket.is_on(node));
    }

    /// Whether a node drops an unsigned SYN from `source` to a port.
    pub(crate) fn expects_signature(&self, node: Node, port: u16, source: IpAddr) -> bool {
        let mut listeners = self.listeners.iter().filter(|((of, _), _)| *of == node);
        listeners.any(|(_, listener)| listener.port == port && listener.keys.contains_key(&source))
    }

    /// Whether a daemon of `holder` has an open connection to `other`, whose kernel knows nothing of it.
    pub(crate) fn is_half_open(&self, holder: Node, other: Node) -> bool {
        self.sockets.iter().any(|(socket, state)| {
            state.daemon.is_some()
                && !state.is_connecting()
                && !self.sockets.contains_key(&socket.opposite())
                && socket.is_on(holder)
                && socket.opposite().is_on(other)
        })
    }

    /// Whether an open connection between two nodes waits for its retransmission timer.
    pub(crate) fn is_retransmitting(&self, one: Node, other: Node) -> bool {
        let between = |socket: Socket| socket.is_on(one) && socket.opposite().is_on(other);
        self.sockets.iter().any(|(socket, state)| {
            state.retries > 0
                && state.daemon.is_some()
                && !state.is_connecting()
                && (between(*socket) || between(socket.opposite()))
        })
    }

    /// Sends what a socket has queued; `passes`: segments reach a running machine, and its answers come back.
    pub(crate) fn transmit(&mut self, socket: Socket, passes: bool) -> Transmission {
        let mut transmission = Transmission::default();
        let Some(mut state) = self.sockets.remove(&socket) else { return transmission };
        let listener = self.listener(socket.opposite());
        let receiver = self.sockets.get(&socket.opposite());

        // Linux drops a segment with a wrong, missing or unexpected signature. Without a socket it takes the key of the listener, and
        // answers a signed segment only if it has that key (`tcp_v4_send_reset`).
        let key = match (receiver, listener) {
            (Some(receiver), _) => receiver.key.as_ref(),
            (None, Some((_, listener))) => listener.keys.get(&socket.local.ip()),
            (None, None) => None,
        };
        if !passes || key != state.key.as_ref() {
            transmission.retry = state.back_off();
            if transmission.retry.is_some() {
                self.sockets.insert(socket, state);
            } else {
                transmission.add(state.daemon, socket, state.failure("connection timed out"));
            }
            return transmission;
        }

        transmission.recovered = state.retries > 0;
        match (receiver.map(|receiver| receiver.daemon), listener) {
            (_, Some((daemon, _))) if state.is_connecting() => {
                self.sockets.insert(socket.opposite(), SocketState::new(daemon, state.key.clone()));
                transmission.add(Some(daemon), socket.opposite(), SocketEvent::Accepted);
                transmission.add(state.daemon, socket, SocketEvent::Connected);
                state.unacknowledged.clear();
            }
            (Some(Some(daemon)), _) if !state.is_connecting() => {
                for segment in state.unacknowledged.drain(..) {
                    let event = match segment {
                        Segment::Data(bytes) => SocketEvent::Data(bytes),
                        Segment::Syn | Segment::Fin => SocketEvent::Closed(None),
                    };
                    transmission.add(Some(daemon), socket.opposite(), event);
                }
            }
            _ => {
                let error = if state.is_connecting() { "connection refused" } else { "connection reset by peer" };
                transmission.add(state.daemon, socket, state.failure(error));
                return transmission;
            }
        }
        if state.daemon.is_some() {
            state.retries = 0;
            self.sockets.insert(socket, state);
        }
        transmission
    }

    /// The listener on the local port of a socket, with its daemon.
    fn listener(&self, socket: Socket) -> Option<(Daemon, &Listener)> {
        let ((_, daemon), listener) = self
            .listeners
            .iter()
            .find(|((node, _), listener)| socket.is_on(*node) && listener.port == socket.local.port())?;
        Some((*daemon, listener))
    }
}

// === impl SocketState ===

impl SocketState {
    const fn new(daemon: Daemon, key: Option<Password>) -> Self {
        Self { daemon: Some(daemon), key, unacknowledged: VecDeque::new(), retries: 0 }
    }

    fn is_connecting(&self) -> bool {
        self.unacknowledged.front() == Some(&Segment::Syn)
    }

    fn failure(&self, error: &'static str) -> SocketEvent {
        if self.is_connecting() { SocketEvent::ConnectFailed(error) } else { SocketEvent::Closed(Some(error)) }
    }

    /// Counts a loss. Returns the time until the next attempt; `None`: the kernel gives up.
    fn back_off(&mut self) -> Option<Duration> {
        let (first, retries) = match self.daemon {
            Some(_) if self.is_connecting() => (FIRST_SYN_TIMEOUT, SYN_RETRIES),
            Some(_) => (FIRST_TIMEOUT, RETRIES),
            None => (FIRST_TIMEOUT, ORPHAN_RETRIES),
        };
        let timeout = (first * 2_u32.pow(self.retries)).min(LONGEST_TIMEOUT);
        self.retries += 1;
        (self.retries <= retries).then_some(timeout)
    }
}

// === impl Transmission ===

impl Transmission {
    /// Adds an event, unless the daemon has closed the socket.
    fn add(&mut self, daemon: Option<Daemon>, socket: Socket, event: SocketEvent) {
        if let Some(daemon) = daemon {
            self.events.push((daemon, socket, event));
        }
    }
}

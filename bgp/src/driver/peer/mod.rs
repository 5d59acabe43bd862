//! The task of one peer: it carries out the outputs of the peer's state machine ([`session`](crate::session)), and passes socket events to
//! it.
//!
//! It waits for its desired state, commands, timers, its sockets and the RIB, all of them cancel-safe.

mod acknowledgements;
mod configure;
mod outputs;
mod read;
mod write;

use std::collections::BTreeMap;
use std::future::{Future, poll_fn};
use std::io;
use std::net::{SocketAddr, SocketAddrV6};
use std::pin::Pin;
use std::sync::Arc;
use std::task::Poll;
use std::time::{Duration, Instant};

use tokio::net::TcpStream;
use tokio::sync::{Notify, mpsc, watch};
use tokio::time::{Sleep, sleep_until};
use tokio_util::task::TaskTracker;

use super::config::{BfdState, PeerConfig};
use super::connection::Connection;
use super::interface::Interface;
use super::now;
use super::record::MessageRecord;
use super::recorders::Recorders;
use super::shared::SharedState;
use super::source::Sources;
use super::status::{MalformedAttributes, PeerStatus, Problem};
use crate::rib::{self, LocalAddresses, PeerId};
use crate::session::{ConnectionId, DownReason, Input, LastError, Peer as StateMachine, Session, State, Stop};
use crate::wire::{Family, Parameters};

/// Capacity of a peer task's queue of commands and accepted connections. On overflow connections are closed and commands dropped, with a
/// log line: the peer connects again, and an operator can repeat the command.
pub(super) const COMMANDS: usize = 16;

/// Desired state of a peer, and what it depends on.
#[derive(Debug, Clone)]
pub(super) struct PeerSpec {
    pub(super) config: Arc<PeerConfig>,
    pub(super) bfd: BfdState,
    /// The interfaces of this node.
    pub(super) interfaces: Arc<[Interface]>,
    /// The router on the interface of an unnumbered peer; its scope is the interface.
    pub(super) router: Option<SocketAddrV6>,
    /// Set if another peer with the same address has a different password, which is in force.
    pub(super) conflict: Option<Problem>,
    /// Problem of a newer configuration, which is not in force; `None`: the newest is in force.
    pub(super) invalid: Option<Problem>,
    /// Reason to end the session; `None`: the session stays up. The task ends once the reason was sent to the peer.
    pub(super) stop: Option<Stop>,
}

/// Command to the task of a peer, carried out once.
#[derive(Debug)]
pub(super) enum Command {
    /// Take over a connection that the peer opened.
    Accept(TcpStream, SocketAddr),
    /// Reset the session, with this Shutdown Communication (RFC 9003).
    Reset(String),
    /// Exchange all routes again.
    SoftReset,
    /// Ask the peer for its routes again.
    Refresh(Family),
    /// Send a copy of each message here.
    Record(mpsc::Sender<MessageRecord>),
}

/// An attempt to connect.
type Connecting = Pin<Box<dyn Future<Output = io::Result<TcpStream>> + Send>>;

/// The link to a directly connected peer.
struct DirectLink {
    index: u32,
    name: String,
    /// The carrier as last reported to the state machine.
    carrier: bool,
    /// The connection of a session that has ended for lack of carrier. Its TCP reset waits for the carrier: a router that still had the
    /// old session would refuse a new one (RFC 4271 section 6.8).
    abandoned: Option<Connection>,
}

/// The task of one peer.
pub(super) struct Task {
    shared: Arc<SharedState>,
    id: PeerId,
    spec: watch::Receiver<PeerSpec>,
    commands: mpsc::Receiver<Command>,
    /// Notified when the RIB has messages for the peer.
    pending: Arc<Notify>,
    /// Tracks the tasks that flush closing connections.
    tracker: TaskTracker,
    machine: StateMachine,
    // The desired state as last applied to the state machine.
    config: Arc<PeerConfig>,
    interfaces: Arc<[Interface]>,
    router: Option<SocketAddrV6>,
    bfd: BfdState,
    stopping: bool,
    sources: Sources,
    /// Time at which the kernel is next asked for acknowledgements; `None`: there is no session with keepalives.
    tcp_check: Option<Instant>,
    /// Time from which the peer is known to acknowledge nothing of the established session.
    unacknowledged_since: Option<Instant>,
    connecting: BTreeMap<ConnectionId, (SocketAddr, Connecting)>,
    connections: BTreeMap<ConnectionId, Connection>,
    /// The established session, and its local next hop addresses.
    session: Option<(Arc<Session>, LocalAddresses)>,
    /// The link of the last session; `None`: there was none, or the peer is not directly connected.
    link: Option<DirectLink>,
    /// The RIB may have messages for the peer.
    has_routes: bool,
    /// Parameters of a connection before its session is up.
    initial: Arc<Parameters>,
    problem: Option<Problem>,
    malformed: MalformedAttributes,
    /// When a malformed attribute was last logged.
    malformed_logged: Option<Instant>,
    recorders: Recorders,
}

/// Event that woke the task.
enum Wake {
    /// The desired state changed; `false`: the worker has stopped.
    Spec(bool),
    Command(Option<Command>),
    Timer,
    Connected(ConnectionId, SocketAddr, io::Result<TcpStream>),
    /// The socket can be read (true) or only written.
    Socket(ConnectionId, bool),
    Rib,
}

// === impl Task ===

impl Task {
    /// Adds the peer to the RIB and the status.
    pub(super) fn new(
        shared: Arc<SharedState>,
        spec: watch::Receiver<PeerSpec>,
        commands: mpsc::Receiver<Command>,
        tracker: TaskTracker,
        machine: StateMachine,
    ) -> Self {
        let PeerSpec { config, interfaces, router, .. } = spec.borrow().clone();
        let (id, pending) = shared.add(&config.name, config.policy.clone(), config.transport.remote.clone());
        Self {
            shared,
            id,
            spec,
            commands,
            pending,
            tracker,
            machine,
            config,
            interfaces,
            router,
            bfd: BfdState::default(),
            stopping: false,
            sources: Sources::default(),
            tcp_check: None,
            unacknowledged_since: None,
            connecting: BTreeMap::new(),
            connections: BTreeMap::new(),
            session: None,
            link: None,
            has_routes: false,
            initial: Arc::default(),
            problem: None,
            malformed: MalformedAttributes::default(),
            malformed_logged: None,
            recorders: Recorders::default(),
        }
    }

    pub(super) fn id(&self) -> PeerId {
        self.id
    }

    /// Runs until the session has ended after a stop, or the worker is gone.
    pub(super) async fn run(mut self) {
        let mut timer = Box::pin(sleep_until(now().into()));
        let mut armed: Option<Instant> = None;
        self.apply_spec();
        if !self.stopping {
            self.input(Input::Start);
        }
        loop {
            self.handle_outputs();
            self.write();
            // A write can detect a broken connection, and the resulting outputs may need another write.
            while self.handle_outputs() {
                self.write();
            }
            self.publish_status();
            if self.stopping && self.connections.is_empty() && self.connecting.is_empty() {
                break;
            }
            arm(timer.as_mut(), &mut armed, self.machine.next_deadline().into_iter().chain(self.tcp_check).min());
            match self.wait(timer.as_mut(), armed.is_some()).await {
                Wake::Spec(true) => self.apply_spec(),
                Wake::Spec(false) | Wake::Command(None) => break,
                Wake::Command(Some(command)) => self.execute(command),
                Wake::Timer => armed = None,
                Wake::Connected(connection, remote, result) => self.connected(connection, remote, result),
                Wake::Socket(connection, true) => self.read(connection),
                Wake::Socket(_, false) => {}
                Wake::Rib => self.has_routes = true,
            }
            // Timers come last: a message that was just read may have restarted the hold timer.
            self.machine.handle_deadline(now());
            self.check_tcp();
        }
        self.shared.remove(self.id);
    }

    fn input(&mut self, input: Input) {
        self.machine.handle(now(), input);
    }

    async fn wait(&mut self, timer: Pin<&mut Sleep>, armed: bool) -> Wake {
        let Self { connections, connecting, spec, commands, pending, .. } = self;
        let connected = poll_fn(|context| {
            for (connection, (remote, attempt)) in &mut *connecting {
                if let Poll::Ready(result) = attempt.as_mut().poll(context) {
                    return Poll::Ready((*connection, *remote, result));
                }
            }
            Poll::Pending
        });
        let ready = poll_fn(|context| {
            for (id, connection) in &*connections {
                if let Poll::Ready(readable) = connection.poll_ready(context) {
                    return Poll::Ready((*id, readable));
                }
            }
            Poll::Pending
        });
        tokio::select! {
            biased;
            changed = spec.changed() => Wake::Spec(changed.is_ok()),
            command = commands.recv() => Wake::Command(command),
            (connection, readable) = ready => Wake::Socket(connection, readable),
            (connection, remote, result) = connected => Wake::Connected(connection, remote, result),
            () = timer, if armed => Wake::Timer,
            () = pending.notified() => Wake::Rib,
        }
    }

    fn execute(&mut self, command: Command) {
        match command {
            Command::Accept(stream, remote) => self.accept(stream, remote),
            Command::Reset(text) => self.input(Input::Stop(Stop::Reset { text })),
            Command::SoftReset => self.soft_reset(),
            Command::Refresh(family) => self.input(Input::Refresh { family }),
            Command::Record(to) => self.recorders.add(to),
        }
    }

    fn soft_reset(&mut self) {
        let Some(families) = self.session.as_ref().map(|(session, _)| session.parameters.families) else { return };
        for family in Family::ALL.into_iter().filter(|family| *families.get(*family)) {
            self.input(Input::Refresh { family });
            self.shared.with_rib(|rib| rib.refresh(self.id, family));
        }
    }

    fn publish_status(&self) {
        let problem = {
            let spec = self.spec.borrow();
            spec.invalid.clone().or_else(|| self.problem.clone()).or_else(|| spec.conflict.clone())
        };
        let mut session = self.machine.summary();
        let problem = problem.or_else(|| self.has_former_key().then_some(Problem::FormerPassword));
        // The state machine keeps such a session, since the peer may still have its routes. It carries nothing, however.
        if let Some(since) = self.unacknowledged_since {
            let reason = DownReason::Closed(Some(self.silence()));
            session.state = State::Connect;
            session.since = Some(since);
            session.last_error = Some(LastError { at: since, reason });
            session.session = None;
        }
        let status = PeerStatus {
            remote: self.config.transport.remote.clone(),
            sources: self.sources.clone(),
            session,
            routes: rib::Summary::default(),
            malformed: self.malformed,
            problem,
        };
        self.shared.set_status(self.id, status);
    }

    /// TCP_USER_TIMEOUT until the session is established: the configured hold time.
    fn user_timeout(&self) -> Option<Duration> {
        Some(self.config.session.hold_time).filter(|hold_time| !hold_time.is_zero())
    }
}

/// Rearms the timer only if it would fire too late; firing too early is harmless. So restarting the hold timer with each message costs
/// nothing.
fn arm(timer: Pin<&mut Sleep>, armed: &mut Option<Instant>, deadline: Option<Instant>) {
    let Some(deadline) = deadline else { return };
    if armed.is_none_or(|armed| deadline < armed) {
        timer.reset(deadline.into());
        *armed = Some(deadline);
    }
}

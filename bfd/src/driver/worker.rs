//! Loop of the thread `bfd`.

#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, BTreeSet};
use std::os::fd::AsFd as _;
use std::sync::Arc;
use std::time::{Duration, Instant};

use nix::poll::{PollFd, PollFlags, ppoll};
use nix::sys::eventfd::EventFd;
use nix::sys::time::TimeSpec;
use rand::RngExt as _;
use tokio::sync::watch;

use super::demux::{self, Discard};
use super::echo_sockets::EchoSockets;
use super::error::SocketError;
use super::handle::Spec;
use super::log::Log;
use super::observed::{DiscardCounters, ObservedState, SessionStatus};
use super::peer::{Parameters, Peer};
use super::peer_session::PeerSession;
use super::receiver::{Receiver, ReceiverKey};
use crate::session::Session;
use crate::wire::{ECHO_PORT, MULTIHOP_PORT, SINGLE_HOP_PORT, State};

/// Maximum number of datagrams read from one socket per iteration: more than its buffer holds, so that all that arrived
/// before is read.
const READ_LIMIT: usize = 4096;

/// Interval at which counters are published, and failed sockets are opened again.
const TICK: Duration = Duration::from_secs(1);

/// Longest time for which AdminDown is signalled to the peers before the thread ends.
const SHUTDOWN_TIMEOUT: Duration = Duration::from_secs(3);

/// Owner of the sessions and their sockets. Ends on [`Spec::stop`], or when the handle is gone.
pub(super) struct Worker {
    clock: Box<dyn Fn() -> Instant + Send>,
    single_hop_port: u16,
    multihop_port: u16,
    waker: Arc<EventFd>,
    desired: watch::Receiver<Spec>,
    observed: watch::Sender<Arc<ObservedState>>,
    log: Log,
    /// Sessions by discriminator.
    sessions: BTreeMap<u32, PeerSession>,
    receivers: BTreeMap<ReceiverKey, Result<Receiver, Arc<SocketError>>>,
    echo_sockets: EchoSockets,
    discarded: DiscardCounters,
    pub(super) realtime: bool,
    stalls: u64,
    /// End of the shutdown that is under way.
    stop_at: Option<Instant>,
    /// Time at which the thread planned to wake up.
    wake_at: Option<Instant>,
    last_tick: Instant,
    published: Instant,
    changed: bool,
}

impl Worker {
    pub(super) fn new(
        clock: Box<dyn Fn() -> Instant + Send>,
        waker: Arc<EventFd>,
        desired: watch::Receiver<Spec>,
        observed: watch::Sender<Arc<ObservedState>>,
        log: Log,
    ) -> Self {
        let now = clock();
        Self {
            clock,
            single_hop_port: SINGLE_HOP_PORT,
            multihop_port: MULTIHOP_PORT,
            waker,
            desired,
            observed,
            log,
            sessions: BTreeMap::new(),
            receivers: BTreeMap::new(),
            echo_sockets: EchoSockets::default(),
            discarded: DiscardCounters::default(),
            realtime: false,
            stalls: 0,
            stop_at: None,
            wake_at: None,
            last_tick: now,
            published: now,
            changed: true,
        }
    }

    pub(super) fn run(mut self) {
        while self.turn() {
            self.wait();
        }
        // In this order, so that all sockets are closed by the time the end can be observed.
        let Self { desired, observed, receivers, sessions, .. } = self;
        drop((receivers, sessions));
        observed.send_replace(Arc::default());
        drop(desired);
    }

    /// Runs one iteration of the loop. Returns false after the last one.
    pub(super) fn turn(&mut self) -> bool {
        // Deadlines are handled as of this moment: all packets that arrived before it are read below.
        let now = (self.clock)();
        self.check_stall(now);
        self.apply(now);
        self.tick(now);
        self.receive();
        self.receive_frames();
        for session in self.sessions.values_mut() {
            session.session.handle_deadline(now);
        }
        self.handle_outputs();
        self.publish(now);
        self.stop_at.is_none_or(|until| now < until && !self.sessions.is_empty())
    }

    fn wait(&mut self) {
        self.wake_at = self.next_deadline();
        let now = (self.clock)();
        let timeout = self.wake_at.map(|at| TimeSpec::from(at.saturating_duration_since(now)));
        let mut waiting = Vec::with_capacity(1 + self.receivers.len());
        waiting.push(PollFd::new(self.waker.as_fd(), PollFlags::POLLIN));
        let open = self.receivers.values().filter_map(|receiver| receiver.as_ref().ok());
        waiting.extend(open.map(|receiver| PollFd::new(receiver.as_fd(), PollFlags::POLLIN)));
        waiting.extend(self.echo_sockets.descriptors().map(|socket| PollFd::new(socket, PollFlags::POLLIN)));
        // After an error (a signal) an extra iteration does no harm.
        let _interrupted = ppoll(&mut waiting, timeout, None);
    }

    fn next_deadline(&self) -> Option<Instant> {
        let sessions = self.sessions.values().filter_map(|session| session.session.next_deadline()).min();
        let tick =
            self.receivers.values().any(Result::is_err) || self.sessions.values().any(PeerSession::follows_devices);
        [sessions, tick.then(|| self.last_tick + TICK), self.stop_at].into_iter().flatten().min()
    }

    /// Counts a stall if the thread woke up later than the shortest detection time permits.
    fn check_stall(&mut self, now: Instant) {
        let Some(late) = self.wake_at.take().map(|planned| now.saturating_duration_since(planned)) else { return };
        let up = self.sessions.values().filter(|session| session.session.state() == State::Up);
        if up.map(|session| session.session.detection_time()).min().is_some_and(|shortest| shortest <= late) {
            self.stalls += 1;
            self.changed = true;
            self.log.log(move || {
                tracing::warn!(?late, "the BFD thread woke up late: peers may have declared their BFD sessions down");
            });
        }
    }

    /// Applies the desired state.
    fn apply(&mut self, now: Instant) {
        // Read before the desired state, so that no change is missed.
        let _empty = self.waker.read();
        if self.stop_at.is_some() {
            return;
        }
        match self.desired.has_changed() {
            Ok(false) => return,
            Ok(true) => {}
            Err(_gone) => return self.stop(now),
        }
        let Spec { sessions, stop } = self.desired.borrow_and_update().clone();
        if stop {
            return self.stop(now);
        }
        self.changed = true;
        let mut missing: BTreeMap<&Peer, &Parameters> = sessions.iter().collect();
        let mut removed = Vec::new();
        for session in self.sessions.values_mut() {
            match missing.remove(&*session.endpoint.peer) {
                Some(parameters) => session.configure(now, *parameters),
                None => removed.push(session),
            }
        }

        // A peer has one session for each path (RFC 5881 section 3). AdminDown from an old session would bring the new one down.
        for session in removed {
            let same_path = missing.keys().copied().find(|peer| session.has_path_of(peer));
            match same_path.and_then(|peer| missing.remove_entry(peer)) {
                Some((peer, parameters)) => {
                    session.set_peer(peer.clone());
                    session.configure(now, *parameters);
                }
                None => session.end(now),
            }
        }

        for (peer, parameters) in missing {
            let discriminator = self.fresh_discriminator();
            let session = Session::new(now, parameters.session, discriminator, rand::rng().random());
            let session = PeerSession::new(peer.clone(), *parameters, session);
            for key in &session.receivers {
                if !self.receivers.contains_key(key) {
                    self.open(key.clone());
                }
            }
            self.sessions.insert(discriminator, session);
        }
    }

    fn stop(&mut self, now: Instant) {
        self.stop_at = Some(now + SHUTDOWN_TIMEOUT);
        self.sessions.values_mut().for_each(|session| session.end(now));
        self.changed = true;
    }

    /// A random discriminator that no other session has. It may be the same as that of a peer.
    fn fresh_discriminator(&self) -> u32 {
        loop {
            let candidate = rand::rng().random_range(1..=u32::MAX);
            if !self.sessions.contains_key(&candidate) {
                return candidate;
            }
        }
    }

    fn open(&mut self, key: ReceiverKey) {
        let port = if key.multihop { self.multihop_port } else { self.single_hop_port };
        // An earlier socket would still hold the port.
        self.receivers.remove(&key);

        let mut overlapping = Vec::new();
        for (other, receiver) in &self.receivers {
            if let Ok(receiver) = receiver
                && key.overlaps(other)
            {
                overlapping.push(receiver);
            }
        }

        let receiver = Receiver::open(&key, port, &overlapping).map_err(Arc::new);
        self.receivers.insert(key, receiver);
    }

    /// Opens failed and stale sockets again, closes those without a session, and looks up devices.
    fn tick(&mut self, now: Instant) {
        if now < self.last_tick + TICK {
            return;
        }
        self.last_tick = now;
        let needed: BTreeSet<&ReceiverKey> = self.sessions.values().flat_map(|session| &session.receivers).collect();
        self.receivers.retain(|key, _| needed.contains(key));

        let mut unusable = Vec::new();
        for (key, receiver) in &self.receivers {
            match receiver {
                Ok(receiver) if !receiver.is_stale(key) => {}
                Ok(_) | Err(_) => unusable.push(key.clone()),
            }
        }
        for key in unusable {
            self.open(key);
        }

        let following = self.sessions.values_mut().filter(|session| session.follows_devices());
        following.for_each(PeerSession::update_devices);
    }

    fn receive(&mut self) {
        let mut failed = Vec::new();
        for (key, receiver) in &mut self.receivers {
            let Ok(receiver) = receiver else { continue };
            for _ in 0..READ_LIMIT {
                let (bytes, info) = match receiver.receive(key) {
                    Ok(Some(datagram)) => datagram,
                    Ok(None) => break,
                    Err(error) if error.kind() == std::io::ErrorKind::Interrupted => continue,
                    Err(_) => {
                        failed.push(key.clone());
                        break;
                    }
                };
                let all = self.sessions.iter().map(|(discriminator, session)| (*discriminator, &session.endpoint));
                let by_discriminator = |number| self.sessions.get(&number).map(|session| &session.endpoint);
                let received = demux::find(bytes, &info, by_discriminator, all).and_then(|(discriminator, packet)| {
                    // Read the clock again: this thread may have stalled since the iteration began.
                    let now = (self.clock)();
                    let session = self.sessions.get_mut(&discriminator).ok_or(Discard::UnknownDiscriminator)?;
                    session.receive(now, &info, &packet)
                });
                if let Err(reason) = received {
                    self.discarded.count(reason);
                }
            }
        }
        for key in failed {
            self.open(key);
        }
    }

    fn receive_frames(&mut self) {
        let links = self.sessions.values().filter_map(PeerSession::echo_link).collect();
        self.echo_sockets.set_links(&links, &mut self.log);

        for (link, frame) in self.echo_sockets.receive() {
            let now = (self.clock)();
            let is_on_link = |session: &&mut PeerSession| session.echo_link() == Some(link);
            if let Some(session) = self.sessions.get_mut(&frame.discriminator).filter(is_on_link) {
                session.receive_own_frame(now, &frame);
            } else if frame.port == ECHO_PORT {
                for session in self.sessions.values_mut().filter(is_on_link) {
                    session.receive_other_frame(now, &frame);
                }
            }
        }
    }

    /// Carries out the outputs of the sessions, and removes those that have ended.
    fn handle_outputs(&mut self) {
        let mut used_ports: BTreeSet<u16> = BTreeSet::new();
        if self.sessions.values().any(|session| session.source_port().is_none()) {
            used_ports = self.sessions.values().filter_map(PeerSession::source_port).collect();
        }
        for session in self.sessions.values_mut() {
            let [single_hop, multihop] =
                session.receivers.each_ref().map(|key| self.receivers.get(key).and_then(|open| open.as_ref().err()));
            let (port, own) =
                if session.multihop { (self.multihop_port, multihop) } else { (self.single_hop_port, single_hop) };
            // Which port a session uses is not known before it is up.
            let error = if session.session.state() == State::Up { own } else { single_hop.or(multihop) };
            self.changed |= session.handle_outputs(
                own.is_none().then_some(port),
                &used_ports,
                error,
                &self.echo_sockets,
                &mut self.log,
            );
            used_ports.extend(session.source_port());
        }
        self.sessions.retain(|_, session| !(session.ending && session.session.is_over()));
    }

    /// Publishes changes at once, counters every second.
    fn publish(&mut self, now: Instant) {
        let due = now >= self.published + TICK && !self.sessions.is_empty();
        if !self.changed && !due {
            return;
        }
        self.changed = false;
        self.published = now;
        let sessions = self.sessions.values().filter(|session| !session.ending).map(|session| {
            let (status, multihop) = (session.session.status(), session.multihop);
            let status = SessionStatus { status, multihop, problem: session.error.clone() };
            (Arc::clone(&session.endpoint.peer), status)
        });
        self.observed.send_replace(Arc::new(ObservedState {
            sessions: sessions.collect(),
            discarded: self.discarded,
            realtime: self.realtime,
            stalls: self.stalls,
            unlogged: self.log.lost,
        }));
    }
}

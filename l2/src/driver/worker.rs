//! Event loop of the thread `l2`.

use std::collections::BTreeMap;
use std::future::{self, Future as _};
use std::pin::Pin;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Weak};
use std::task::Poll;
use std::time::{Duration, Instant};

use tokio::sync::{mpsc, watch};
use tokio_util::sync::CancellationToken;

use super::handle::Spec;
use super::observed::{InterfaceStatus, ObservedState};
use super::packet_socket::PacketSocket;
use super::stall::Watchdog;
use super::timer::Timer;
use crate::announcer::{AddressClaim, Announcer, Config, Input, Output};
use crate::wire::Family;

/// Minimum time between two publications of the observed state, and the extra time per address, since all addresses are
/// published. So a burst of 1,000 addresses is not published 1,000 times.
const PUBLISH_GAP: (Duration, Duration) = (Duration::from_millis(20), Duration::from_micros(10));

/// Replaces [`PUBLISH_GAP`] when only counters changed: the refreshes of ten thousand addresses change counters all the
/// time.
const COUNTERS_GAP: (Duration, Duration) = (Duration::from_secs(1), Duration::from_millis(1));

/// Longest time between two iterations of the loop, so that the speaker's watchdog can distinguish an idle thread from
/// a hung one.
const MAX_IDLE: Duration = Duration::from_secs(1);

/// Owner of the announcer and its sockets. Ends when cancelled or when the handle is gone; every await in
/// [`run`](Self::run) can be dropped without loss, since nothing is consumed before it is complete.
#[derive(Debug)]
pub(super) struct Worker {
    announcer: Announcer,
    sockets: BTreeMap<(u32, Family), PacketSocket>,
    timer: Timer,
    watchdog: Watchdog,
    /// Number of stalls so far.
    stalls: u64,
    /// Iteration count of the loop.
    turns: Arc<AtomicU64>,
    desired: watch::Receiver<Spec>,
    applied: Spec,
    observed: watch::Sender<Arc<ObservedState>>,
    claims: mpsc::Sender<AddressClaim>,
    claims_dropped: u64,
    cancel: CancellationToken,
    /// Counts changes of sockets.
    socket_revision: u64,
    /// Time of the last publication, or the start.
    published: Instant,
    /// [`revision`](Self::revision) and [`activity`](Self::activity) at that time.
    published_revision: u64,
    published_activity: u64,
}

impl Worker {
    pub(super) fn new(
        timer: Timer,
        config: Config,
        desired: watch::Receiver<Spec>,
        observed: watch::Sender<Arc<ObservedState>>,
        claims: mpsc::Sender<AddressClaim>,
        cancel: CancellationToken,
    ) -> Self {
        Self {
            announcer: Announcer::new(config),
            sockets: BTreeMap::new(),
            timer,
            watchdog: Watchdog::new(config.stall_tolerance),
            stalls: 0,
            turns: Arc::default(),
            desired,
            applied: Spec::default(),
            observed,
            claims,
            claims_dropped: 0,
            cancel,
            socket_revision: 0,
            published: now(),
            published_revision: 0,
            published_activity: 0,
        }
    }

    pub(super) fn turns(&self) -> Weak<AtomicU64> {
        Arc::downgrade(&self.turns)
    }

    pub(super) async fn run(mut self) {
        loop {
            self.turns.fetch_add(1, Ordering::Relaxed);
            let before = now();
            let delay = self.next_deadline(before).map(|at| at.saturating_duration_since(before));
            let sockets = &self.sockets;
            tokio::select! {
                biased;
                () = self.cancel.cancelled() => break,
                changed = self.desired.changed() => if changed.is_err() { break },
                () = any_ready(sockets) => {}
                () = self.timer.sleep(delay) => {}
            }
            let now = now();
            self.check_stall(now);
            self.apply(now);
            self.retry(now);
            self.receive(now);
            self.announcer.handle_deadline(now);
            self.handle_outputs(now);
            self.sockets.values_mut().for_each(|socket| socket.join(now));
            self.publish(now);
        }
        self.finish();
    }

    /// Closes every socket before the end can be observed.
    fn finish(self) {
        let Self { sockets, observed, desired, .. } = self;
        drop(sockets);
        observed.send_replace(Arc::default());
        drop(desired);
    }

    fn next_deadline(&self, now: Instant) -> Option<Instant> {
        let sockets = self.sockets.values().flat_map(|socket| [socket.retry_at(), socket.join_at(now)]).flatten().min();
        // A stall matters only to a node that announces addresses.
        let owns = !self.applied.announcements.is_empty();
        let check = self.watchdog.interval().filter(|_| owns).map(|interval| now + interval);
        let turn = Some(now + MAX_IDLE);
        [self.announcer.next_deadline(), sockets, check, self.publish_at(), turn].into_iter().flatten().min()
    }

    /// Suspends all announcements if the process has stalled.
    fn check_stall(&mut self, now: Instant) {
        let Some(gap) = self.watchdog.check() else { return };
        if !self.applied.announcements.is_empty() {
            tracing::warn!(?gap, "speaker process stalled: no address is announced until ownership is confirmed");
            self.silence(now);
        }
    }

    /// Discards all queued frames, since the addresses may have another owner by now, and announces nothing until
    /// ownership is confirmed.
    fn silence(&mut self, now: Instant) {
        self.stalls += 1;
        for socket in self.sockets.values_mut() {
            socket.drain();
            for transmit in socket.take_queue() {
                self.announcer.handle(now, Input::Dropped(&transmit));
            }
        }
        self.announcer.handle(now, Input::Stalled);
    }

    /// Passes the changed parts of the desired state to the announcer.
    fn apply(&mut self, now: Instant) {
        let desired = self.desired.borrow_and_update().clone();
        let applied = std::mem::replace(&mut self.applied, desired);
        if applied.silenced != self.applied.silenced {
            tracing::warn!("part of the speaker process hangs: no address is announced until ownership is confirmed");
            self.silence(now);
        }
        let desired = &self.applied;
        // Peers and gateways first: the others may start probes and rounds.
        if !Arc::ptr_eq(&applied.peers, &desired.peers) {
            self.announcer.handle(now, Input::Peers((*desired.peers).clone()));
        }
        if !Arc::ptr_eq(&applied.checks, &desired.checks) {
            self.announcer.handle(now, Input::Checks((*desired.checks).clone()));
        }
        if !Arc::ptr_eq(&applied.gateways, &desired.gateways) {
            self.announcer.handle(now, Input::Gateways((*desired.gateways).clone()));
        }
        if !Arc::ptr_eq(&applied.announcements, &desired.announcements) {
            self.announcer.handle(now, Input::Announce((*desired.announcements).clone()));
        }
        // After the announcements, so that an address that was given up is not announced again.
        if applied.confirmed < self.stalls && desired.confirmed >= self.stalls {
            self.announcer.handle(now, Input::Confirmed);
        }
        if !Arc::ptr_eq(&applied.watched, &desired.watched) {
            self.announcer.handle(now, Input::Watch(Arc::clone(&desired.watched)));
        }
        if !Arc::ptr_eq(&applied.interfaces, &desired.interfaces) {
            for interface in desired.interfaces.iter() {
                for (_, socket) in
                    self.sockets.range_mut((interface.index, Family::Ipv4)..=(interface.index, Family::Ipv6))
                {
                    socket.update(interface);
                    socket.retry_soon(now);
                }
            }
            self.announcer.handle(now, Input::Interfaces((*desired.interfaces).clone()));
        }
    }

    fn retry(&mut self, now: Instant) {
        for (&(index, family), socket) in &mut self.sockets {
            if socket.retry_at().is_some_and(|at| at <= now) {
                let event = socket.open(now);
                self.socket_revision += 1;
                self.announcer.handle(now, Input::Socket { index, family, event });
            }
        }
    }

    fn receive(&mut self, now: Instant) {
        let announcer = &mut self.announcer;
        for (&(index, family), socket) in &mut self.sockets {
            let event = socket.receive(now, |bytes| announcer.handle(now, Input::Frame { index, bytes }));
            if let Some(event) = event {
                self.socket_revision += 1;
                announcer.handle(now, Input::Socket { index, family, event });
            }
        }
    }

    /// Carries out the outputs of the announcer until there are no more.
    fn handle_outputs(&mut self, now: Instant) {
        loop {
            let Some(output) = self.announcer.poll() else {
                if self.flush(now) {
                    continue;
                }
                return;
            };
            match output {
                Output::Filter { index, family, program } => {
                    let socket =
                        self.sockets.entry((index, family)).or_insert_with(|| PacketSocket::new(index, family));
                    if let Some(interface) = self.applied.interfaces.iter().find(|known| known.index == index) {
                        socket.update(interface);
                    }
                    let event = socket.set_filter(now, &program);
                    self.socket_revision += 1;
                    self.announcer.handle(now, Input::Socket { index, family, event });
                }
                Output::Groups { index, groups } => {
                    if let Some(socket) = self.sockets.get_mut(&(index, Family::Ipv6)) {
                        socket.set_groups(groups);
                    }
                }
                Output::Close { index, family } => {
                    self.socket_revision += 1;
                    self.sockets.remove(&(index, family));
                }
                Output::Send(transmit) => {
                    let refused = match self.sockets.get_mut(&(transmit.index, Family::of(transmit.vip))) {
                        Some(socket) => socket.enqueue(transmit).err(),
                        None => Some(transmit),
                    };
                    if let Some(transmit) = refused {
                        self.announcer.handle(now, Input::Dropped(&transmit));
                    }
                }
                Output::Claim(claim) => self.claims_dropped += u64::from(self.claims.try_send(claim).is_err()),
            }
        }
    }

    /// Sends queued frames. Returns whether a socket failed, so that the announcer may have new outputs.
    fn flush(&mut self, now: Instant) -> bool {
        let (mut sent, mut dropped, mut events) = (Vec::new(), Vec::new(), Vec::new());
        let Self { sockets, announcer, watchdog, .. } = self;
        for (&(index, family), socket) in sockets {
            // After a stall, no frame is sent until the stall has been handled.
            let current = |transmit: &_| !watchdog.is_late() && announcer.is_current(transmit);
            let event = socket.flush(now, current, &mut sent, &mut dropped);
            events.extend(event.map(|event| Input::Socket { index, family, event }));
        }
        // With thousands of addresses, this turn began long before the frames left.
        let sent_at = self::now();
        for transmit in &sent {
            announcer.handle(sent_at, Input::Sent(transmit));
        }
        for transmit in &dropped {
            announcer.handle(now, Input::Dropped(transmit));
        }
        let failed = !events.is_empty();
        for event in events {
            self.socket_revision += 1;
            announcer.handle(now, event);
        }
        failed
    }

    /// Time of the next publication; `None`: nothing has changed.
    fn publish_at(&self) -> Option<Instant> {
        let (gap, each) = if self.published_revision != self.revision() {
            PUBLISH_GAP
        } else if self.published_activity != self.activity() {
            COUNTERS_GAP
        } else {
            return None;
        };
        let addresses = u32::try_from(self.applied.announcements.len()).unwrap_or(u32::MAX);
        Some(self.published + gap + each.saturating_mul(addresses))
    }

    fn publish(&mut self, now: Instant) {
        if self.publish_at().is_none_or(|at| at > now) {
            return;
        }
        self.published = now;
        self.published_revision = self.revision();
        self.published_activity = self.activity();
        let mut counters = self.announcer.interface_counters();
        let interfaces = self.applied.interfaces.iter().filter_map(|interface| {
            let index = interface.index;
            let sockets: Vec<&PacketSocket> =
                self.sockets.range((index, Family::Ipv4)..=(index, Family::Ipv6)).map(|(_, socket)| socket).collect();
            let status = InterfaceStatus {
                index,
                open: !sockets.is_empty() && sockets.iter().all(|socket| socket.is_open()),
                error: sockets.iter().find_map(|socket| socket.error()),
                counters: counters.remove(&index).unwrap_or_default(),
            };
            (!sockets.is_empty()).then(|| (interface.name.clone(), status))
        });
        self.observed.send_replace(Arc::new(ObservedState {
            interfaces: interfaces.collect(),
            vips: self.announcer.status(),
            claims_dropped: self.claims_dropped,
            in_use: self.announcer.in_use(),
            control_plane_addresses: self.announcer.control_plane_addresses(),
            links: self.announcer.link_health(),
            is_cut_off: self.announcer.is_cut_off(),
            stalls: self.stalls,
            stalled: self.stalls > self.applied.confirmed,
        }));
    }

    /// Number that changes whenever anything but a counter changes.
    fn revision(&self) -> u64 {
        self.announcer.revision() + self.socket_revision
    }

    /// Number that changes whenever a counter does.
    fn activity(&self) -> u64 {
        self.announcer.activity() + self.claims_dropped
    }
}

/// Waits until a socket is ready.
async fn any_ready(sockets: &BTreeMap<(u32, Family), PacketSocket>) {
    let mut waits: Vec<Pin<Box<_>>> = sockets.values().map(|socket| Box::pin(socket.ready())).collect();
    future::poll_fn(|cx| {
        // All are polled, so that each can wake the task.
        let ready = waits.iter_mut().filter_map(|wait| wait.as_mut().poll(cx).is_ready().then_some(())).count();
        if ready > 0 { Poll::Ready(()) } else { Poll::Pending }
    })
    .await;
}

#[expect(clippy::disallowed_methods, reason = "the one place that reads the clock")]
fn now() -> Instant {
    Instant::now()
}

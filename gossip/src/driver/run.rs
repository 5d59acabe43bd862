//! Loop of the gossip thread.

use std::io;
use std::net::{IpAddr, SocketAddr, UdpSocket};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};

use nix::time::{ClockId, clock_gettime};
use tokio::sync::{mpsc, watch};
use tokio_util::sync::CancellationToken;

use super::now;
use crate::counters::Counters;
use crate::machine::{Gossip, Input, Output};
use crate::view::View;

/// Maximum number of datagrams that are read before timers run. Reading until the socket is empty comes first, because
/// a datagram may refute a suspicion that a timer would end; but a flood must not keep the timers from running. Also
/// the maximum that is sent before the thread reads again.
const BATCH: usize = 256;

/// Time for which the thread keeps running after a leave, so that the speaker sees the claims of successors.
const LINGER: Duration = Duration::from_secs(1);

/// Shortest suspend that counts. A shorter one may be the time between two readings of the clocks.
const SHORTEST_SUSPEND: Duration = Duration::from_millis(50);

/// Longest time between two iterations of the loop, so that the watchdog can distinguish an idle thread from a hung
/// one.
const MAX_IDLE: Duration = Duration::from_secs(1);

/// Size of the receive buffer: larger than any valid datagram, so that longer ones are recognised.
const BUFFER: usize = 2048;

/// State of the gossip thread.
pub(super) struct Driver {
    pub(super) gossip: Gossip,
    /// Socket for reading and writing. Not through tokio, whose idea of readiness may lag behind the socket: then
    /// timers would run while a refutation waits, and first datagrams would be lost.
    pub(super) socket: UdpSocket,
    /// The same socket, to wait for datagrams.
    pub(super) readiness: tokio::net::UdpSocket,
    pub(super) commands: mpsc::Receiver<Input<'static>>,
    pub(super) views: watch::Sender<Arc<View>>,
    pub(super) counters: watch::Sender<Counters>,
    pub(super) stop: CancellationToken,
    /// Iteration count of the loop.
    pub(super) turns: Arc<AtomicU64>,
    pub(super) send_errors: u64,
    pub(super) receive_errors: u64,
    /// Total time that the host had been suspended when the clocks were last read.
    pub(super) suspended: Duration,
}

/// Reason to wake up.
enum Wake {
    /// The thread was stopped, its handle is dropped, or the time after leaving is over.
    Stop,
    Command(Input<'static>),
    /// A datagram, a deadline, or [`MAX_IDLE`].
    Work,
}

// === impl Driver ===

impl Driver {
    /// Runs the state machine until the thread is stopped, its handle is dropped, or a second after leaving.
    pub(super) async fn run(mut self) {
        let mut end = None;
        loop {
            self.turns.fetch_add(1, Ordering::Relaxed);
            let more = self.deliver();
            let wake = self.wait(end, more).await;
            self.detect_suspend();
            // Datagrams come before commands and timers, whatever the reason to wake up.
            self.read();
            match wake {
                Wake::Stop => {
                    while self.deliver() {}
                    return;
                }
                Wake::Command(command) => {
                    if matches!(command, Input::Leave) && end.is_none() {
                        end = now().checked_add(LINGER);
                    }
                    self.gossip.handle(now(), command);
                }
                Wake::Work => {}
            }
            let now = now();
            if self.gossip.next_deadline().is_some_and(|due| due <= now) {
                self.gossip.handle_deadline(now);
            }
        }
    }

    /// Waits for a reason to wake up; `more`: there are datagrams to send. Each branch can be dropped without loss.
    async fn wait(&mut self, end: Option<Instant>, more: bool) -> Wake {
        let until = |at: Option<Instant>| async move {
            match at {
                Some(at) => tokio::time::sleep_until(at.into()).await,
                None => std::future::pending().await,
            }
        };
        tokio::select! {
            biased;
            () = self.stop.cancelled() => Wake::Stop,
            () = until(end) => Wake::Stop,
            command = self.commands.recv() => command.map_or(Wake::Stop, Wake::Command),
            () = tokio::task::yield_now(), if more => Wake::Work,
            _ready = self.readiness.readable() => Wake::Work,
            () = until(self.gossip.next_deadline()) => Wake::Work,
            () = tokio::time::sleep(MAX_IDLE) => Wake::Work,
        }
    }

    /// Reports a suspend of the host to the state machine: the monotonic clock, which drives all timers here, stops
    /// during a suspend.
    fn detect_suspend(&mut self) {
        let total = time_suspended();
        let suspended = total.saturating_sub(self.suspended);
        self.suspended = self.suspended.max(total);
        if suspended >= SHORTEST_SUSPEND {
            tracing::warn!(seconds = suspended.as_secs_f64(), "host was suspended");
            self.gossip.handle(now(), Input::Suspended(suspended));
        }
    }

    /// Hands datagrams to the state machine until there are none, or for one batch.
    fn read(&mut self) {
        let mut buffer = [0; BUFFER];
        for _ in 0..BATCH {
            match self.receive(&mut buffer) {
                Ok((length, from)) => {
                    let bytes = buffer.get(..length).unwrap_or_default();
                    self.gossip.handle(now(), Input::Datagram { from, bytes });
                }
                Err(error) if error.kind() == io::ErrorKind::WouldBlock => return,
                Err(error) => {
                    // An ICMP error of an earlier datagram, or a short-lived lack of memory; the next call works again.
                    self.receive_errors += 1;
                    let errors = self.receive_errors;
                    if errors.is_power_of_two() {
                        let error = &error as &dyn std::error::Error;
                        tracing::warn!(error, errors, "cannot receive a gossip datagram");
                    }
                }
            }
        }
    }

    /// Receives one datagram. On `WouldBlock` tokio's readiness must be cleared, or tokio would not wait for the next
    /// datagram.
    fn receive(&self, buffer: &mut [u8]) -> io::Result<(usize, SocketAddr)> {
        match self.socket.recv_from(buffer) {
            Err(error) if error.kind() == io::ErrorKind::WouldBlock => self.readiness.try_recv_from(buffer),
            received => received,
        }
    }

    /// Sends up to one batch of the state machine's datagrams, and publishes its view and counters. Returns whether
    /// there may be more.
    fn deliver(&mut self) -> bool {
        let mut more = true;
        for _ in 0..BATCH {
            match self.gossip.poll() {
                Some(Output::Send { to, bytes }) => self.send(to, &bytes),
                Some(Output::View(view)) => {
                    self.views.send_replace(view);
                }
                None => {
                    more = false;
                    break;
                }
            }
        }
        let (send_errors, receive_errors) = (self.send_errors, self.receive_errors);
        self.counters.send_replace(Counters { send_errors, receive_errors, ..self.gossip.counters() });
        more
    }

    /// Sends one datagram. If that fails, the datagram is lost, as on the network: an unreachable network or a full
    /// queue must not stop the others.
    fn send(&mut self, to: SocketAddr, bytes: &[u8]) {
        // A dual-stack socket reaches IPv4 by mapped addresses only.
        let destination = match (self.socket.local_addr(), to.ip()) {
            (Ok(SocketAddr::V6(_)), IpAddr::V4(ip)) => SocketAddr::new(ip.to_ipv6_mapped().into(), to.port()),
            _ => to,
        };
        if let Err(error) = self.socket.send_to(bytes, destination) {
            self.send_errors += 1;
            let errors = self.send_errors;
            if errors.is_power_of_two() {
                let error = &error as &dyn std::error::Error;
                tracing::warn!(member = %to, error, errors, "cannot send a gossip datagram");
            }
        }
    }
}

/// Total time for which the host was suspended since it booted: `CLOCK_BOOTTIME` minus `CLOCK_MONOTONIC`. Zero if the
/// clocks cannot be read.
pub(super) fn time_suspended() -> Duration {
    let read = |clock| clock_gettime(clock).map_or(Duration::ZERO, Duration::from);
    // In this order an interruption between the two looks like a shorter suspend, which does not count.
    let all = read(ClockId::CLOCK_BOOTTIME);
    all.saturating_sub(read(ClockId::CLOCK_MONOTONIC))
}

#[cfg(test)]
mod tests {
    use std::net::Ipv4Addr;

    use foca::Member;

    use super::*;
    use crate::channel::Channel;
    use crate::config::Config;
    use crate::identity::Identity;
    use crate::key::Key;
    use crate::profile::Profile;
    use crate::wire::{Message, batches};

    fn config(name: &str, advertise: SocketAddr) -> Config {
        let key = Key::from_bytes([1; 32]);
        Config::new(name.into(), advertise, Profile::default(), "test".to_owned(), key).unwrap()
    }

    #[tokio::test]
    async fn sending_thousands_of_claims_to_a_thousand_members_is_no_stall() {
        // One socket receives for all members: each has an address of its own in 127.0.0.0/8.
        let members = UdpSocket::bind((Ipv4Addr::UNSPECIFIED, 0)).unwrap();
        let port = members.local_addr().unwrap().port();
        let addr = |number: u32| SocketAddr::from((Ipv4Addr::from_bits(0x7f01_0000 + number), port));
        let socket = UdpSocket::bind((Ipv4Addr::LOCALHOST, 0)).unwrap();
        socket.set_nonblocking(true).unwrap();
        let me = socket.local_addr().unwrap();

        let mut gossip = Gossip::new(config("worker-17.rack-3.example.org", me), now());
        let mut peer = Channel::new(&config("peer", addr(0)), now());
        let ids: Vec<_> =
            (0..1_000).map(|number| Member::alive(Identity::new(format!("n{number}"), addr(number), 1))).collect();
        for batch in batches(&ids) {
            let bytes = peer.seal(me, &Message::Members(batch).encode().unwrap()).unwrap();
            gossip.handle(now(), Input::Datagram { from: addr(0), bytes: &bytes });
        }

        let (commands, receiver) = mpsc::channel(1);
        let (counts, mut counters) = watch::channel(Counters::default());
        let (views, _view) = watch::channel(gossip.view());
        let stop = CancellationToken::new();
        let driver = Driver {
            turns: Arc::default(),
            gossip,
            readiness: tokio::net::UdpSocket::from_std(socket.try_clone().unwrap()).unwrap(),
            socket,
            commands: receiver,
            views,
            counters: counts,
            stop: stop.clone(),
            send_errors: 0,
            receive_errors: 0,
            suspended: time_suspended(),
        };
        let vips = (0..3_000).map(|number| IpAddr::from(Ipv4Addr::from_bits(0xc612_0000 + number))).collect();
        commands.send(Input::Claim { vips, view: None }).await.unwrap();
        let sent = async {
            counters.wait_for(|counters| counters.sent > 100_000).await.unwrap();
            stop.cancel();
        };
        tokio::join!(driver.run(), sent);
        assert_eq!(counters.borrow().fresh_starts, 0);
    }
}

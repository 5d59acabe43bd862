//! Packet socket of one interface and family.

use std::collections::{BTreeSet, VecDeque};
use std::future;
use std::io::{self, Read as _};
use std::net::Ipv6Addr;
use std::sync::Arc;
use std::time::{Duration, Instant};

use socket2::{Domain, SockFilter, Socket, Type};
use tokio::io::unix::AsyncFd;
use tokio::io::{Interest, Ready};

use super::error::SocketError;
use super::groups::Groups;
use super::sys;
use crate::announcer::{SocketEvent, Transmit};
use crate::filter::{BpfInstruction, NDP_SNAP_LEN};
use crate::interface::Interface;
use crate::wire::Family;

/// `ETH_P_ARP` (`linux/if_ether.h`).
const ETH_P_ARP: u16 = 0x0806;
/// `ETH_P_IPV6`.
const ETH_P_IPV6: u16 = 0x86dd;

/// Length of the longest frame that a filter accepts.
const FRAME_MAX: usize = NDP_SNAP_LEN as usize;

/// Maximum number of batches that [`PacketSocket::drain`] reads: more than any receive buffer holds.
const DRAIN_BATCHES: usize = 4096;

/// Frames that are read from a socket before the next socket is read.
const READ_BATCH: usize = 64;

/// Frames that may wait for a full socket: twice the first frames of 1,000 addresses. The newest are dropped, and counted for
/// their address; later rounds make up for them.
const SEND_QUEUE: usize = 2048;

/// Time until the first attempt to reopen a socket; doubled each time up to [`RETRY_MAX`].
const RETRY_MIN: Duration = Duration::from_millis(100);
const RETRY_MAX: Duration = Duration::from_secs(5);

/// A packet socket, or the error that prevents opening it.
#[derive(Debug)]
pub(super) struct PacketSocket {
    index: u32,
    family: Family,
    name: String,
    link_local: Option<Ipv6Addr>,
    /// `None` while there is no socket.
    socket: Option<AsyncFd<Socket>>,
    /// Filter to attach; a socket is never without one.
    filter: Vec<SockFilter>,
    queue: VecDeque<Transmit>,
    groups: Groups,
    error: Option<Arc<SocketError>>,
    retry: Option<Instant>,
    backoff: Duration,
}

impl PacketSocket {
    pub(super) fn new(index: u32, family: Family) -> Self {
        Self {
            index,
            family,
            name: format!("#{index}"),
            link_local: None,
            socket: None,
            filter: Vec::new(),
            queue: VecDeque::new(),
            groups: Groups::new(index),
            error: None,
            retry: None,
            backoff: RETRY_MIN,
        }
    }

    /// Copies the name and link-local address of the interface.
    pub(super) fn update(&mut self, interface: &Interface) {
        self.name.clone_from(&interface.name);
        if self.link_local != interface.link_local {
            self.link_local = interface.link_local;
            self.groups.report_again();
        }
    }

    /// Sets the multicast groups to be a member of.
    pub(super) fn set_groups(&mut self, groups: BTreeSet<Ipv6Addr>) {
        self.groups.set(groups);
    }

    /// Joins and leaves some groups, if that is due.
    pub(super) fn join(&mut self, now: Instant) {
        if self.join_at(now).is_some_and(|at| at <= now)
            && let Some(socket) = &self.socket
        {
            self.groups.reconcile(now, &self.name, socket.get_ref());
        }
    }

    /// Time of the next [`join`](Self::join).
    pub(super) fn join_at(&self, now: Instant) -> Option<Instant> {
        self.socket.as_ref().and_then(|_| self.groups.next_deadline(now))
    }

    pub(super) fn is_open(&self) -> bool {
        self.socket.is_some()
    }

    pub(super) fn error(&self) -> Option<Arc<SocketError>> {
        self.error.clone()
    }

    /// Attaches `program`: atomically to an open socket, else to a new one.
    pub(super) fn set_filter(&mut self, now: Instant, program: &[BpfInstruction]) -> SocketEvent {
        self.filter = program.iter().map(|i| SockFilter::new(i.code, i.jt, i.jf, i.k)).collect();
        let Some(socket) = &self.socket else { return self.open(now) };
        match socket.get_ref().attach_filter(&self.filter) {
            Ok(()) => self.opened(),
            Err(error) => self.filter_refused(now, error),
        }
    }

    /// Time of the next attempt to open the socket.
    pub(super) fn retry_at(&self) -> Option<Instant> {
        self.retry
    }

    /// Brings the next attempt forward to `now`.
    pub(super) fn retry_soon(&mut self, now: Instant) {
        if self.retry.is_some() {
            self.retry = Some(now);
            self.backoff = RETRY_MIN;
        }
    }

    /// Opens the socket: without protocol, so that it receives nothing until its filter is attached, and bound after that.
    pub(super) fn open(&mut self, now: Instant) -> SocketEvent {
        self.retry = None;
        let socket = match Socket::new(Domain::PACKET, Type::RAW, None) {
            Ok(socket) => socket,
            Err(error) => return self.fail(now, "open a packet socket", error),
        };
        if let Err(error) = socket.attach_filter(&self.filter) {
            return self.filter_refused(now, error);
        }
        let protocol = match self.family {
            Family::Ipv4 => ETH_P_ARP,
            Family::Ipv6 => ETH_P_IPV6,
        };
        let bound = sys::bind(&socket, protocol, self.index).and_then(|()| match socket.take_error()? {
            // Binding to an interface that is down succeeds and leaves an error.
            Some(error) => Err(error),
            None => socket.set_nonblocking(true),
        });
        if let Err(error) = bound {
            return self.fail(now, "bind a packet socket", error);
        }
        match sys::register(socket, Interest::READABLE | Interest::WRITABLE | Interest::ERROR) {
            Ok(socket) => {
                self.socket = Some(socket);
                self.opened()
            }
            Err(error) => self.fail(now, "wait for a packet socket", error),
        }
    }

    /// Waits until the socket is readable, has an error, or has room for queued frames. Never returns while there is no
    /// socket.
    pub(super) async fn ready(&self) {
        let mut interest = Interest::READABLE | Interest::ERROR;
        if !self.queue.is_empty() {
            interest |= Interest::WRITABLE;
        }
        match &self.socket {
            // Cleared here, since reading the error does not clear it; `receive` reads the error every time.
            Some(socket) => match socket.ready(interest).await {
                Ok(mut guard) => guard.clear_ready_matching(Ready::ERROR),
                // The event loop is about to end.
                Err(_) => future::pending().await,
            },
            None => future::pending().await,
        }
    }

    /// Passes a batch of received frames to `each`. Returns an event if an error has closed the socket.
    pub(super) fn receive(&mut self, now: Instant, mut each: impl FnMut(&[u8])) -> Option<SocketEvent> {
        let mut buffer = [0; FRAME_MAX];
        // An interface that goes down leaves an error without data.
        if let Err(error) | Ok(Some(error)) = self.socket.as_ref()?.get_ref().take_error() {
            return Some(self.fail(now, "receive", error));
        }
        for _ in 0..READ_BATCH {
            let socket = self.socket.as_ref()?;
            let received = socket.try_io(Interest::READABLE, |mut socket: &Socket| socket.read(&mut buffer));
            match received {
                Ok(len) => each(buffer.get(..len).unwrap_or_default()),
                Err(error) if error.kind() == io::ErrorKind::WouldBlock => return None,
                Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
                Err(error) => return Some(self.fail(now, "receive", error)),
            }
        }
        None
    }

    /// Discards the received frames. An error is found by the next [`receive`](Self::receive).
    pub(super) fn drain(&mut self) {
        let mut buffer = [0; 0];
        for _ in 0..READ_BATCH * DRAIN_BATCHES {
            let Some(socket) = &self.socket else { return };
            match socket.try_io(Interest::READABLE, |mut socket: &Socket| socket.read(&mut buffer)) {
                Ok(_) => {}
                Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
                Err(_) => return,
            }
        }
    }

    /// Empties the queue.
    pub(super) fn take_queue(&mut self) -> VecDeque<Transmit> {
        std::mem::take(&mut self.queue)
    }

    /// Queues a frame, or returns it if it does not fit.
    pub(super) fn enqueue(&mut self, transmit: Transmit) -> Result<(), Transmit> {
        if self.socket.is_none() || self.queue.len() >= SEND_QUEUE {
            return Err(transmit);
        }
        self.queue.push_back(transmit);
        Ok(())
    }

    /// Sends queued frames until the socket is full. Frames that are not `current` any more are dropped. Returns an event if
    /// an error has closed the socket.
    pub(super) fn flush(
        &mut self,
        now: Instant,
        current: impl Fn(&Transmit) -> bool,
        sent: &mut Vec<Transmit>,
        dropped: &mut Vec<Transmit>,
    ) -> Option<SocketEvent> {
        while let Some(socket) = &self.socket
            && let Some(transmit) = self.queue.front()
        {
            let send = |socket: &Socket| socket.send(&transmit.frame);
            let result = current(transmit).then(|| socket.try_io(Interest::WRITABLE, send)).transpose();
            let (done, error) = match result {
                Ok(Some(_)) => (&mut *sent, None),
                Ok(None) => (&mut *dropped, None),
                Err(error) if error.kind() == io::ErrorKind::WouldBlock => return None,
                Err(error) if error.kind() == io::ErrorKind::Interrupted => continue,
                // The device's queue is full, and nothing signals when it has room again.
                Err(error) if error.raw_os_error() == Some(libc::ENOBUFS) => (&mut *dropped, None),
                // The MTU has shrunk since a large request was made.
                Err(error) if error.raw_os_error() == Some(libc::EMSGSIZE) => (&mut *dropped, None),
                Err(error) => (&mut *dropped, Some(error)),
            };
            done.extend(self.queue.pop_front());
            if let Some(error) = error {
                return Some(self.fail(now, "send", error));
            }
        }
        None
    }

    fn opened(&mut self) -> SocketEvent {
        if self.error.take().is_some() || self.retry.take().is_some() {
            tracing::info!(interface = self.name, "packet socket opened");
        }
        self.backoff = RETRY_MIN;
        SocketEvent::Open
    }

    /// Handles a refused filter. After `ENOMEM` the announcer builds a smaller one.
    fn filter_refused(&mut self, now: Instant, error: io::Error) -> SocketEvent {
        if error.raw_os_error() != Some(libc::ENOMEM) {
            return self.fail(now, "attach a filter", error);
        }
        self.report(SocketError::FilterMemory { interface: self.name.clone(), source: error });
        if self.socket.is_none() {
            self.schedule_retry(now);
        }
        SocketEvent::FilterRefused
    }

    fn fail(&mut self, now: Instant, operation: &'static str, error: io::Error) -> SocketEvent {
        self.socket = None;
        self.groups.socket_closed();
        self.queue.clear();
        self.report(SocketError::new(&self.name, operation, error));
        self.schedule_retry(now);
        SocketEvent::Closed
    }

    fn schedule_retry(&mut self, now: Instant) {
        self.retry = Some(now + self.backoff);
        self.backoff = (self.backoff * 2).min(RETRY_MAX);
    }

    fn report(&mut self, error: SocketError) {
        if self.error.as_ref().is_some_and(|known| known.same_as(&error)) {
            return;
        }
        tracing::warn!(
            interface = self.name,
            error = &error as &dyn std::error::Error,
            source = std::error::Error::source(&error),
            "cannot announce addresses on the interface"
        );
        self.error = Some(Arc::new(error));
    }
}

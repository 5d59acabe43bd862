//! One TCP connection of a peer, with its receive buffer and its send queue.

mod key_change;
mod outgoing;

use std::io;
use std::net::SocketAddr;
use std::task::{Context, Poll};
use std::time::Duration;

use bytes::BytesMut;
use tokio::io::AsyncWriteExt as _;
use tokio::net::TcpStream;
use tokio::time;

use self::key_change::{KeyChange, Step};
use self::outgoing::Outgoing;
use super::transport::Password;
use super::{socket, sys};
use crate::session::Endpoints;

/// Time limit for writing the last messages of a closing connection.
const FLUSH_TIMEOUT: Duration = Duration::from_secs(1);

/// Size of the receive buffer in octets: the longest message (RFC 8654), or many short ones.
const RECEIVE_BUFFER: usize = 65_536;

/// An established TCP connection.
#[derive(Debug)]
pub(super) struct Connection {
    stream: TcpStream,
    pub(super) endpoints: Endpoints,
    /// Octets that were read and not decoded.
    pub(super) incoming: BytesMut,
    outgoing: Outgoing,
    /// Whether the session was informed that messages wait for the socket.
    pub(super) pending: bool,
    /// `None`: the connection has the configured key, or none.
    key_change: Option<KeyChange>,
}

// === impl Connection ===

impl Connection {
    /// # Errors
    /// The peer has closed the connection already.
    pub(super) fn new(stream: TcpStream, remote: SocketAddr, keepalive: bool) -> io::Result<Self> {
        if keepalive {
            socket::set_keepalive(&stream)?;
        }

        let mut local = stream.local_addr()?;
        // A dual-stack listener returns IPv4-mapped addresses.
        if remote.is_ipv4() {
            local = SocketAddr::new(local.ip().to_canonical(), local.port());
        }
        Ok(Self {
            stream,
            endpoints: Endpoints { local, remote },
            incoming: BytesMut::new(),
            outgoing: Outgoing::default(),
            pending: false,
            key_change: None,
        })
    }

    /// Whether the device that the connection is bound to was deleted.
    pub(super) fn has_lost_device(&self) -> bool {
        socket::has_lost_device(&self.stream)
    }

    /// The number of segments in a row that the peer has not acknowledged. A change of the key advances by it.
    pub(super) fn check_acknowledgements(&mut self) -> u8 {
        let unacknowledged = sys::unacknowledged(&self.stream).unwrap_or_default();
        match self.key_change.as_mut().map(|change| change.step(unacknowledged)) {
            Some(Step::Use(key)) => self.set_key(&key),
            Some(Step::Done) => self.key_change = None,
            Some(Step::Wait) | None => {}
        }
        unacknowledged
    }

    /// Queues a control message, which is sent ahead of UPDATEs.
    pub(super) fn control(&mut self, message: &[u8]) {
        self.outgoing.control(message);
    }

    /// The buffer for the next batch of UPDATEs; `None` while the previous batch is not written.
    pub(super) fn routes(&mut self) -> Option<&mut BytesMut> {
        self.outgoing.routes()
    }

    /// Whether unsent messages are queued.
    pub(super) fn is_blocked(&self) -> bool {
        !self.outgoing.is_empty()
    }

    /// Reads from the socket, once. Returns the number of octets; zero: the peer has closed its side.
    pub(super) fn fill(&mut self) -> io::Result<usize> {
        let room = RECEIVE_BUFFER.saturating_sub(self.incoming.len());
        if room == 0 {
            // A full buffer holds a complete message, which should have been decoded.
            return Err(io::ErrorKind::InvalidData.into());
        }
        self.incoming.reserve(room);
        self.stream.try_read_buf(&mut self.incoming)
    }

    /// Writes until the socket is full or the queue is empty. Returns the number of octets.
    pub(super) fn write(&mut self) -> io::Result<usize> {
        let mut octets: usize = 0;
        while !self.outgoing.is_empty() {
            match self.stream.try_write_vectored(&self.outgoing.slices()) {
                Ok(0) => return Err(io::ErrorKind::WriteZero.into()),
                Ok(written) => {
                    self.outgoing.advance(written);
                    octets = octets.saturating_add(written);
                }
                Err(error) if error.kind() == io::ErrorKind::WouldBlock => break,
                Err(error) => return Err(error),
            }
        }
        Ok(octets)
    }

    /// Polls until the socket is readable, or writable while messages are queued. Returns whether it is readable; the next read or write
    /// reports an error.
    pub(super) fn poll_ready(&self, context: &mut Context<'_>) -> Poll<bool> {
        let readable = self.stream.poll_read_ready(context).is_ready();
        let writable = !self.outgoing.is_empty() && self.stream.poll_write_ready(context).is_ready();
        if readable || writable { Poll::Ready(readable) } else { Poll::Pending }
    }

    pub(super) fn set_user_timeout(&self, timeout: Option<Duration>) -> io::Result<()> {
        socket::set_user_timeout(&self.stream, timeout)
    }

    /// Goes on with the key that the connection has, until the peer has the `new` one.
    pub(super) fn begin_key_change(&mut self, before: &Password, new: &Password) {
        let former = self.key_change.take().map_or_else(|| before.clone(), KeyChange::into_former);
        self.set_key(&former);
        self.key_change = (former != *new).then(|| KeyChange::new(former, new.clone()));
    }

    /// Replaces the key at once, for a peer that gets it at the same time. Keepalives show if it has not.
    pub(super) fn replace_key(&self, new: &Password) {
        self.set_key(new);
        if let Err(error) = socket::set_keepalive(&self.stream) {
            tracing::debug!(error = &error as &dyn std::error::Error, "TCP keepalives were not turned on");
        }
    }

    pub(super) const fn has_former_key(&self) -> bool {
        self.key_change.is_some()
    }

    fn set_key(&self, key: &Password) {
        let remote = self.endpoints.remote;
        if let Err(error) = socket::change_key(&self.stream, remote.ip(), key) {
            tracing::warn!(%remote, error = &error as &dyn std::error::Error, "the kernel rejected a TCP MD5 key");
        }
    }

    /// Writes the last messages, closes this side, and waits until the peer has closed its side, all within a second. Closing with unread
    /// octets would send a TCP reset, which may overtake the NOTIFICATION.
    pub(super) async fn flush(mut self) {
        self.outgoing.drop_routes();
        let flush = async {
            while !self.outgoing.is_empty() {
                self.stream.writable().await?;
                self.write()?;
            }
            self.stream.shutdown().await?;
            let mut unread = [0; 4096];
            loop {
                self.stream.readable().await?;
                match self.stream.try_read(&mut unread) {
                    Ok(0) => return Ok(()),
                    Err(error) if error.kind() != io::ErrorKind::WouldBlock => return Err(error),
                    Ok(_) | Err(_) => {}
                }
            }
        };
        let result: Result<io::Result<()>, _> = time::timeout(FLUSH_TIMEOUT, flush).await;
        tracing::trace!(remote = %self.endpoints.remote, ?result, "connection closed");
    }

    /// Closes at once with a TCP reset, for a peer that does not read.
    pub(super) fn abort(self) {
        if let Err(error) = socket2::SockRef::from(&self.stream).set_linger(Some(Duration::ZERO)) {
            tracing::trace!(error = &error as &dyn std::error::Error, "connection closed without a reset");
        }
    }
}

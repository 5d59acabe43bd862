//! New TCP connections or UDP flows at a steady rate. Each has its own socket, so that a lost one delays no other.

use std::collections::VecDeque;
use std::io;
use std::mem::MaybeUninit;
use std::net::SocketAddr;
use std::sync::atomic::{AtomicU32, Ordering};
use std::time::Duration;

use socket2::{Socket, Type};

use super::socket::bound;
use crate::clock;

/// The time between two attempts.
pub(crate) const ARRIVAL_INTERVAL: Duration = Duration::from_millis(50);
/// The number of intervals after which an attempt is judged. They end before TCP repeats a SYN, which it does after a second.
const PENDING: usize = 16;
/// The source ports lie below Linux's `ip_local_port_range`. They are used in turn, because conntrack would send an attempt from a
/// recent port to the endpoint that it has chosen before.
const FIRST_PORT: u16 = 2_000;
const PORTS: u32 = 30_000;

/// The attempts that are not judged yet, the oldest first.
pub(super) struct Arrivals {
    target: SocketAddr,
    kind: Type,
    pending: VecDeque<Socket>,
}

impl Arrivals {
    pub(super) fn new(target: SocketAddr, kind: Type) -> Self {
        Self { target, kind, pending: VecDeque::new() }
    }

    /// Begins an attempt and waits for one interval. Returns whether the oldest attempt has succeeded, if its time is over.
    pub(super) fn advance(&mut self) -> io::Result<Option<bool>> {
        let socket = bound(self.target, self.kind, next_port())?;
        socket.set_nonblocking(true)?;
        // An error, such as a missing route, leaves the attempt without an answer.
        socket.connect(&self.target.into()).ok();
        if self.kind == Type::DGRAM {
            socket.send(b".").ok();
        } else {
            socket.set_linger(Some(Duration::ZERO))?;
        }
        self.pending.push_back(socket);
        clock::pause(ARRIVAL_INTERVAL);

        if self.pending.len() < PENDING {
            return Ok(None);
        }
        let Some(oldest) = self.pending.pop_front() else { return Ok(None) };
        if self.kind == Type::DGRAM {
            return Ok(Some(oldest.recv(&mut [MaybeUninit::uninit()]).is_ok()));
        }
        // As for the probe, a complete handshake counts. A reset in answer to the SYN would be a refusal.
        let was_reset = oldest.take_error()?.is_some_and(|error| error.kind() == io::ErrorKind::ConnectionReset);
        Ok(Some(was_reset || oldest.peer_addr().is_ok()))
    }
}

fn next_port() -> u16 {
    static USED: AtomicU32 = AtomicU32::new(0);
    FIRST_PORT + u16::try_from(USED.fetch_add(1, Ordering::Relaxed) % PORTS).unwrap_or_default()
}

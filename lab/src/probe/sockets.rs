//! Sockets of the probe, each with a source port of its own.

use std::io::{self, ErrorKind};
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};
use std::time::{Duration, Instant};

use socket2::{Domain, Protocol, Socket, Type};
use tokio::io::Interest;
use tokio::net::TcpStream;
use tokio::time::timeout_at;

use super::ports;
use crate::error::{Error, system};

/// Number of consecutive ports in use by other programs after which the run fails.
const BUSY_PORTS: usize = 64;

/// The ports of a run, in turn.
pub(super) struct SourcePorts {
    pub(super) next: u16,
    pub(super) used: u32,
}

// === impl SourcePorts ===

impl SourcePorts {
    fn take(&mut self) -> u16 {
        let port = self.next;
        self.next = ports::after(port);
        self.used = self.used.saturating_add(1);
        port
    }
}

/// A socket with the next free source port.
pub(super) fn socket(target: SocketAddr, ports: &mut SourcePorts) -> Result<Socket, Error> {
    let make = |port: u16| -> io::Result<Socket> {
        let any: IpAddr = match target {
            SocketAddr::V4(_) => Ipv4Addr::UNSPECIFIED.into(),
            SocketAddr::V6(_) => Ipv6Addr::UNSPECIFIED.into(),
        };
        let socket = Socket::new(Domain::for_address(target), Type::STREAM, Some(Protocol::TCP))?;
        socket.set_nonblocking(true)?;
        // Closed with a reset: no TIME_WAIT here, no half-closed entry in a host's conntrack.
        socket.set_linger(Some(Duration::ZERO))?;
        socket.bind(&SocketAddr::new(any, port).into())?;
        Ok(socket)
    };
    for _ in 0..BUSY_PORTS {
        match make(ports.take()) {
            Err(error) if error.kind() == ErrorKind::AddrInUse => {}
            made => return made.map_err(system("make a socket for the probe")),
        }
    }
    let reason = format!("no source port is free before {}: does another program use them?", ports.next);
    Err(Error::Refused { reason })
}

/// Connects. The state in the kernel at the deadline counts, not whether this process has read it by then: on a machine
/// that is busy a handshake may have been complete for long when the probe gets to run.
pub(super) async fn connect(socket: Socket, target: SocketAddr, deadline: Instant) -> io::Result<TcpStream> {
    match socket.connect(&target.into()) {
        Err(error) if error.raw_os_error() != Some(libc::EINPROGRESS) => return Err(error),
        Ok(()) | Err(_) => {}
    }
    let stream = TcpStream::from_std(socket.into())?;
    loop {
        let waited = timeout_at(deadline.into(), stream.writable()).await;
        if let Some(error) = stream.take_error()? {
            return Err(error);
        }
        let connected = || stream.peer_addr().map_err(|_not_yet| io::Error::from(ErrorKind::WouldBlock));
        // If the socket is not connected, `try_io` clears its readiness.
        if connected().is_ok() || stream.try_io(Interest::WRITABLE, connected).is_ok() {
            return Ok(stream);
        }
        if waited.is_err() {
            return Err(ErrorKind::TimedOut.into());
        }
    }
}

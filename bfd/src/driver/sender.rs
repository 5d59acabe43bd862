//! Socket that sends the packets of a session. Its source port belongs to the session alone (RFC 5881 section 4), so that
//! routers with ECMP keep the session on one path. TTL and hop limit are 255.

use std::collections::BTreeSet;
use std::io;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr, SocketAddrV4, SocketAddrV6};

use nix::errno::Errno;
use socket2::{Domain, Protocol, Socket, Type};

use super::error::SocketError;
use super::peer::Peer;
use crate::wire::{LEN, SINGLE_HOP_PORT, TTL};

/// Source ports: 49152 to 65535.
const FIRST_PORT: u16 = 49152;
const PORTS: u16 = 16384;

/// Maximum number of source ports that are tried.
const ATTEMPTS: u16 = 256;

/// DSCP CS6, internetwork control (RFC 4594), which congested networks drop last.
const CS6: u32 = 0xc0;

/// Socket priority (`SO_PRIORITY`) that corresponds to CS6.
const PRIORITY: u32 = 6;

/// The send socket of a session.
#[derive(Debug)]
pub(super) struct Sender {
    socket: Socket,
    /// Address of the peer; the port is that of the packet.
    target: SocketAddr,
    pub(super) port: u16,
}

impl Sender {
    /// Opens the socket. `scope` is the index of the peer's interface, `used_ports` are source ports of other sessions,
    /// `start` decides which port is tried first.
    pub(super) fn open(
        peer: &Peer,
        scope: Option<u32>,
        used_ports: &BTreeSet<u16>,
        start: u32,
    ) -> Result<Self, SocketError> {
        let target = match peer.address {
            IpAddr::V4(address) => SocketAddr::V4(SocketAddrV4::new(address, 0)),
            IpAddr::V6(address) => {
                let scope = if address.is_unicast_link_local() { scope.unwrap_or_default() } else { 0 };
                SocketAddr::V6(SocketAddrV6::new(address, 0, 0, scope))
            }
        };
        let failed = |source| SocketError::Socket { operation: "open a socket to send BFD", source };
        let domain = Domain::for_address(target);
        let socket = Socket::new(domain, Type::DGRAM.nonblocking().cloexec(), Some(Protocol::UDP)).map_err(failed)?;
        configure(&socket, target.is_ipv6()).map_err(failed)?;
        if let Some(device) = peer.interface.as_ref().or(peer.vrf.as_ref()) {
            socket
                .bind_device(Some(device.as_bytes()))
                .map_err(|source| SocketError::NoInterface { interface: device.clone(), source })?;
        }
        let port = bind(&socket, peer, scope, used_ports, start)?;
        Ok(Self { socket, target, port })
    }

    /// The source address that packets to a peer get now; `None`: none can be sent.
    pub(super) fn source(peer: &Peer, scope: Option<u32>) -> Option<IpAddr> {
        let Self { socket, mut target, .. } = Self::open(peer, scope, &BTreeSet::new(), 0).ok()?;
        target.set_port(SINGLE_HOP_PORT);
        // Connecting a UDP socket selects the source address, and sends nothing.
        socket.connect(&target.into()).ok()?;
        Some(socket.local_addr().ok()?.as_socket()?.ip())
    }

    /// Sends a packet to a port of the peer. After an error the socket must be reopened. `Ok(false)`: the packet was
    /// lost.
    pub(super) fn send(&self, packet: &[u8; LEN], port: u16) -> io::Result<bool> {
        let mut target = self.target;
        target.set_port(port);
        match self.socket.send_to(packet, &target.into()) {
            Ok(_) => Ok(true),
            // Full queues drain by themselves, and the next packet is due soon.
            Err(error) if matches!(error.kind(), io::ErrorKind::WouldBlock | io::ErrorKind::Interrupted) => Ok(false),
            Err(error) if error.raw_os_error() == Some(Errno::ENOBUFS as i32) => Ok(false),
            Err(error) => Err(error),
        }
    }
}

fn configure(socket: &Socket, ipv6: bool) -> io::Result<()> {
    // The socket is never read.
    socket.set_recv_buffer_size(0)?;
    if ipv6 {
        socket.set_unicast_hops_v6(TTL.into())?;
        socket.set_tclass_v6(CS6)?;
    } else {
        socket.set_ttl_v4(TTL.into())?;
        socket.set_tos_v4(CS6)?;
    }
    socket.set_priority(PRIORITY)
}

fn bind(
    socket: &Socket,
    peer: &Peer,
    scope: Option<u32>,
    used_ports: &BTreeSet<u16>,
    start: u32,
) -> Result<u16, SocketError> {
    let any = if peer.address.is_ipv6() { Ipv6Addr::UNSPECIFIED.into() } else { Ipv4Addr::UNSPECIFIED.into() };
    let source = peer.source.unwrap_or(any);
    let start = u16::try_from(start % u32::from(PORTS)).unwrap_or_default();
    let candidates = (0..ATTEMPTS).map(|n| FIRST_PORT + (start + n) % PORTS);
    let mut last = io::Error::from(io::ErrorKind::AddrInUse);
    for port in candidates.filter(|port| !used_ports.contains(port)) {
        let address = match source {
            IpAddr::V6(address) if address.is_unicast_link_local() => {
                SocketAddr::V6(SocketAddrV6::new(address, port, 0, scope.unwrap_or_default()))
            }
            IpAddr::V4(_) | IpAddr::V6(_) => SocketAddr::new(source, port),
        };
        match socket.bind(&address.into()) {
            Ok(()) => return Ok(port),
            Err(error) if error.kind() == io::ErrorKind::AddrInUse => last = error,
            Err(error) if error.kind() == io::ErrorKind::AddrNotAvailable => {
                return Err(SocketError::NoSource { address: source, source: error });
            }
            Err(error) => return Err(SocketError::Socket { operation: "bind a socket to send BFD", source: error }),
        }
    }
    Err(SocketError::Socket { operation: "find a free source port for BFD", source: last })
}

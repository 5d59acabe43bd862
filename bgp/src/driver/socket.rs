//! TCP sockets: the options of connections, whichever side opened them, and listeners.

use std::io;
use std::net::{IpAddr, SocketAddr};
use std::time::Duration;

use ipnet::IpNet;
use socket2::{Domain, Protocol, SockRef, Socket, TcpKeepalive, Type};
use tokio::net::{TcpListener, TcpSocket, TcpStream};

use super::interface::is_link_local;
use super::sys;
use super::transport::{Password, Transport, host};

/// Class selector 6, internetwork control (RFC 4594 section 3.2), where routing protocols belong.
const CS6: u32 = 0xc0;

/// TCP keepalives. TCP_USER_TIMEOUT, and not their number, decides when the connection ends (`tcp(7)`).
const KEEPALIVE: TcpKeepalive =
    TcpKeepalive::new().with_time(Duration::from_secs(3)).with_interval(Duration::from_secs(1));

/// Connects to `target` with the options of `transport`.
///
/// # Errors
/// The kernel's error, such as `EADDRNOTAVAIL` for a source address or `ENODEV` for a device that does not exist.
pub(super) async fn connect(
    transport: &Transport,
    target: SocketAddr,
    user_timeout: Option<Duration>,
) -> io::Result<TcpStream> {
    let socket = Socket::new(Domain::for_address(target), Type::STREAM.nonblocking().cloexec(), Some(Protocol::TCP))?;
    if let Some(device) = &transport.device {
        socket.bind_device(Some(device.as_bytes()))?;
    }
    set_options(&socket, transport, target.ip(), user_timeout)?;
    if let Some(password) = &transport.password {
        sys::set_md5_key(&socket, host(target.ip()), Some(password.octets()))?;
    }
    if let Some(source) = transport.source {
        socket.set_reuse_address(true)?;
        let scope = match target {
            SocketAddr::V6(target) if is_link_local(source) => target.scope_id(),
            SocketAddr::V4(_) | SocketAddr::V6(_) => 0,
        };
        socket.bind(&with_scope(source, 0, scope).into())?;
    }
    TcpSocket::from_std_stream(socket.into()).connect(target).await
}

/// The source address that the kernel chooses for `target`.
pub(super) fn default_source(transport: &Transport, target: SocketAddr) -> Option<IpAddr> {
    let socket = Socket::new(Domain::for_address(target), Type::DGRAM.cloexec(), Some(Protocol::UDP)).ok()?;
    if let Some(device) = &transport.device {
        socket.bind_device(Some(device.as_bytes())).ok()?;
    }
    // Connecting a UDP socket sends nothing.
    socket.connect(&target.into()).ok()?;
    Some(socket.local_addr().ok()?.as_socket()?.ip())
}

/// Turns TCP keepalives on (RFC 9293 section 3.8.4).
pub(super) fn set_keepalive(stream: &TcpStream) -> io::Result<()> {
    SockRef::from(stream).set_tcp_keepalive(&KEEPALIVE)
}

/// Sets the options of an accepted connection, which inherits the device and the key of its listener.
pub(super) fn accepted(
    stream: &TcpStream,
    transport: &Transport,
    peer: IpAddr,
    user_timeout: Option<Duration>,
) -> io::Result<()> {
    set_options(&SockRef::from(stream), transport, peer, user_timeout)
}

/// Changes the TCP MD5 key of a connection that has one. TCP retransmits dropped segments until the peer has changed its key too (RFC 4808
/// section 2.1).
pub(super) fn change_key(stream: &TcpStream, peer: IpAddr, password: &Password) -> io::Result<()> {
    sys::set_md5_key(stream, host(peer), Some(password.octets()))
}

/// Sets how long sent data may stay without an acknowledgement (TCP_USER_TIMEOUT); `None`: the kernel's default of many minutes.
pub(super) fn set_user_timeout(stream: &TcpStream, timeout: Option<Duration>) -> io::Result<()> {
    SockRef::from(stream).set_tcp_user_timeout(timeout)
}

/// Whether a connection is bound to a device that was deleted. The kernel keeps such a connection, although no segment gets through.
pub(super) fn has_lost_device(stream: &TcpStream) -> bool {
    SockRef::from(stream).device().is_err_and(|error| error.raw_os_error() == Some(libc::ENODEV))
}

/// Sets the key for `peers` on a listener; `None` removes the key.
pub(super) fn set_listener_key(socket: &TcpListener, peers: IpNet, password: Option<&Password>) -> io::Result<()> {
    sys::set_md5_key(socket, peers, password.map(Password::octets))
}

fn set_options(socket: &Socket, transport: &Transport, peer: IpAddr, user_timeout: Option<Duration>) -> io::Result<()> {
    socket.set_tcp_nodelay(true)?;
    socket.set_tcp_user_timeout(user_timeout)?;
    let (sent, minimum) = (transport.ttl.sent(), transport.ttl.minimum());
    // An IPv4 connection takes the IPv4 options, even if a dual-stack listener accepted it.
    match peer {
        IpAddr::V4(_) => {
            socket.set_tos_v4(CS6)?;
            socket.set_ttl_v4(sent.into())?;
            sys::set_min_ttl(socket, minimum)
        }
        IpAddr::V6(_) => {
            socket.set_tclass_v6(CS6)?;
            socket.set_unicast_hops_v6(sent.into())?;
            sys::set_min_hop_count(socket, minimum)
        }
    }
}

pub(super) fn with_scope(address: IpAddr, port: u16, scope: u32) -> SocketAddr {
    match address {
        IpAddr::V4(_) => SocketAddr::new(address, port),
        IpAddr::V6(address) => std::net::SocketAddrV6::new(address, port, 0, scope).into(),
    }
}

/// Opens a listening socket on `address`, or without one on all addresses (dual-stack if the kernel has IPv6), bound to `device` if given.
pub(super) fn listen(port: u16, device: Option<&str>, address: Option<IpAddr>) -> io::Result<Socket> {
    let bind = |domain, address: IpAddr| -> io::Result<Socket> {
        let socket = Socket::new(domain, Type::STREAM.nonblocking().cloexec(), Some(Protocol::TCP))?;
        socket.set_reuse_address(true)?;
        if domain == Domain::IPV6 {
            socket.set_only_v6(false)?;
            socket.set_unicast_hops_v6(255)?;
            socket.set_tclass_v6(CS6)?;
        }
        // A peer with GTSM accepts the SYN-ACK only with TTL 255; the connection gets its configured TTL after `accept`.
        socket.set_ttl_v4(255)?;
        socket.set_tos_v4(CS6)?;
        if let Some(device) = device {
            socket.bind_device(Some(device.as_bytes()))?;
        }
        socket.bind(&SocketAddr::new(address, port).into())?;
        socket.listen(128)?;
        Ok(socket)
    };
    if let Some(address) = address {
        return bind(if address.is_ipv4() { Domain::IPV4 } else { Domain::IPV6 }, address);
    }
    match bind(Domain::IPV6, IpAddr::from([0_u16; 8])) {
        // The kernel has no IPv6, or it is disabled.
        Err(error) if matches!(error.raw_os_error(), Some(libc::EAFNOSUPPORT | libc::EADDRNOTAVAIL)) => {
            bind(Domain::IPV4, IpAddr::from([0_u8; 4]))
        }
        result => result,
    }
}

//! A reserved port on loopback, for a program that wants a number on its command line.
//!
//! Finding a free port and then passing its number is a race: another program may bind it in between. Here the port stays
//! bound, by a socket that does not listen, for as long as it is needed; `SO_REUSEPORT` (socket(7)) lets the program, run by
//! the same user, bind it as well. Connections go to the socket that listens; without one they are refused.

use std::io;
use std::net::{IpAddr, SocketAddr};

use socket2::{Domain, Socket, Type};

/// A port that a bound socket reserves.
#[derive(Debug)]
pub(super) struct ReservedPort {
    address: SocketAddr,
    _socket: Socket,
}

// === impl HeldPort ===

impl ReservedPort {
    /// Reserves a free port of `ip`.
    pub(super) fn take(ip: IpAddr) -> io::Result<Self> {
        let free = SocketAddr::new(ip, 0);
        let socket = Socket::new(Domain::for_address(free), Type::STREAM, None)?;
        socket.set_reuse_port(true)?;
        socket.bind(&free.into())?;
        let address = socket.local_addr()?.as_socket();
        let address = address.ok_or_else(|| io::Error::other("the kernel named no port"))?;
        Ok(Self { address, _socket: socket })
    }

    /// Address and port.
    pub(super) fn address(&self) -> SocketAddr {
        self.address
    }
}

#[cfg(test)]
mod tests {
    use std::net::{Ipv4Addr, TcpListener, TcpStream};

    use super::*;

    #[test]
    fn a_reserved_port_refuses_other_listeners_and_clients() {
        let reserved = ReservedPort::take(Ipv4Addr::LOCALHOST.into()).unwrap();
        let other_listener = TcpListener::bind(reserved.address()).unwrap_err();
        assert_eq!(other_listener.kind(), io::ErrorKind::AddrInUse);
        let client = TcpStream::connect(reserved.address()).unwrap_err();
        assert_eq!(client.kind(), io::ErrorKind::ConnectionRefused);
    }

    #[test]
    fn two_reserved_ports_differ() {
        let first = ReservedPort::take(Ipv4Addr::LOCALHOST.into()).unwrap();
        let second = ReservedPort::take(Ipv4Addr::LOCALHOST.into()).unwrap();
        assert_ne!(first.address(), second.address());
    }
}

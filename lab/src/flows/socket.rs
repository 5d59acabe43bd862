//! A client's socket with a chosen source port.

use std::io;
use std::net::{Ipv4Addr, Ipv6Addr, SocketAddr};

use socket2::{Domain, Socket, Type};

/// A socket for a target, with a source port.
pub(super) fn bound(target: SocketAddr, kind: Type, port: u16) -> io::Result<Socket> {
    let source: SocketAddr = match target {
        SocketAddr::V4(_) => (Ipv4Addr::UNSPECIFIED, port).into(),
        SocketAddr::V6(_) => (Ipv6Addr::UNSPECIFIED, port).into(),
    };
    let socket = Socket::new(Domain::for_address(target), kind, None)?;
    // The connection that last had this port may still be closing.
    socket.set_reuse_address(true)?;
    socket.bind(&source.into())?;
    Ok(socket)
}

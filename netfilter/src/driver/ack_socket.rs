//! The raw socket for the segment of a [reset](crate::reset).

use std::io;
use std::net::SocketAddr;

use socket2::{Domain, Socket, Type};

use super::probe_socket::IPPROTO_RAW;
use crate::reset::ack;

/// Sends a client a bare ACK in the name of its server. The packet is routed with this mark.
///
/// # Errors
/// The process lacks `CAP_NET_RAW`, or `CAP_NET_ADMIN` for a mark.
pub fn send_ack(server: SocketAddr, client: SocketAddr, mark: u32) -> io::Result<()> {
    // Packets that wait for ARP count against their socket, so dead clients would fill a common one.
    let socket = Socket::new(Domain::for_address(server), Type::RAW.nonblocking(), Some(IPPROTO_RAW.into()))?;
    if mark != 0 {
        socket.set_mark(mark)?;
    }
    // A client without a route cannot be helped.
    socket.send_to(&ack(server, client), &SocketAddr::new(client.ip(), 0).into()).ok();
    Ok(())
}

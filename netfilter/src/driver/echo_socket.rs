//! The raw socket of one [echo request](crate::echo).

use std::hash::{BuildHasher as _, RandomState};
use std::io;
use std::net::SocketAddr;
use std::time::Duration;

use rustix::io::Errno;
use rustix::net::sockopt::{ip_mtu, ipv6_mtu};
use socket2::{Domain, Socket, Type};
use tokio::net::UdpSocket;
use tokio::time::timeout;

use super::probe_socket::{ip_header, raw_socket};
use crate::echo::{Echo, EchoResult, answer};
use crate::table::Family;

/// Sends a request at once, within a runtime of tokio. The future waits for the answer.
pub fn send_echo(echo: Echo, limit: Duration) -> impl Future<Output = EchoResult> {
    // With a new identifier, a firewall takes each request for a new connection.
    let [token @ .., _, _, _, _] = RandomState::new().hash_one(echo.destination).to_be_bytes();
    let socket = send(echo, token);

    async move {
        let Ok(socket) = socket else { return EchoResult::SendError };
        timeout(limit, receive(&socket, token)).await.unwrap_or(EchoResult::Timeout)
    }
}

fn send(echo: Echo, token: [u8; 4]) -> io::Result<UdpSocket> {
    // Connecting sends nothing. A raw socket that is connected would not receive the answers of other hosts.
    let address = SocketAddr::new(echo.destination, 0);
    let route = Socket::new(Domain::for_address(address), Type::DGRAM, None)?;
    route.connect(&address.into())?;
    let mtu = if address.is_ipv4() { ip_mtu(&route)? } else { ipv6_mtu(&route)? };

    let socket = raw_socket(Family::of(echo.destination))?;
    match echo.ttl {
        Some(ttl) if address.is_ipv4() => socket.set_ttl_v4(ttl.into())?,
        Some(ttl) => socket.set_unicast_hops_v6(ttl.into())?,
        None => {}
    }

    match socket.send_to(&echo.message(token, mtu as usize), &address.into()) {
        // In IPv6, a packet that the device drops causes ENOBUFS. It is lost like any other.
        Err(error) if Errno::from_io_error(&error) != Some(Errno::NOBUFS) => Err(error),
        Ok(_) | Err(_) => UdpSocket::from_std(socket.into()),
    }
}

async fn receive(socket: &UdpSocket, token: [u8; 4]) -> EchoResult {
    let mut packet = [0; 64];
    loop {
        if let Ok((len, source)) = socket.recv_from(&mut packet).await
            && let Some(message) = packet.get(ip_header(Family::of(source.ip())).into()..len)
            && let Some(result) = answer(token, source.ip(), message)
        {
            return result;
        }
    }
}

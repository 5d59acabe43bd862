//! Sends the probes that show whether another node's machine runs.

use std::io::{self, ErrorKind};
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use socket2::{Domain, Protocol, Socket, Type};
use tokio::io::Interest;
use tokio::net::{TcpSocket, UdpSocket};
use tokio::task::JoinSet;

use super::clock::now;
use crate::checks::reachability::{Probe, ProbeResult};

/// Sends a probe, and waits for the first answer or for its timeout.
pub(super) async fn probe(probe: &Probe) -> ProbeResult {
    let ip = probe.address.ip();
    let has_asked = Arc::new(AtomicBool::new(false));
    let ping = echo(ip, probe.is_member, Arc::clone(&has_asked));
    let mut pending = JoinSet::new();
    // Where this node may not ping, the ports decide.
    pending.spawn(async { ping.await.map_err(|_unknown| ErrorKind::TimedOut.into()) });
    for port in probe.tcp_ports() {
        pending.spawn(send_syn(SocketAddr::new(ip, *port)));
    }
    if let Some(port) = probe.udp_port() {
        pending.spawn(send_datagram(SocketAddr::new(ip, port)));
    }

    // A firewall may reject one port as if the host were unreachable, so only an answer ends the wait.
    let deadline = now() + probe.timeout();
    let mut result = ProbeResult::Silent;
    while let Ok(Some(Ok(outcome))) = tokio::time::timeout_at(deadline.into(), pending.join_next()).await {
        match outcome.map_or_else(|error| classify_error(error.kind()), |()| ProbeResult::Answered) {
            ProbeResult::Answered => return ProbeResult::Answered,
            ProbeResult::Failed => result = ProbeResult::Failed,
            ProbeResult::Silent | ProbeResult::OneWay => {}
        }
    }
    if has_asked.load(Ordering::Relaxed) { ProbeResult::OneWay } else { result }
}

/// Waits for the answer to a SYN, and resets the connection before a listener can accept and log it.
async fn send_syn(address: SocketAddr) -> io::Result<()> {
    let socket = Socket::new(Domain::for_address(address), Type::STREAM.nonblocking(), None)?;
    // Linux then delays the last ACK of the handshake by 200 ms (`tcp_rcv_synsent_state_process` in net/ipv4/tcp_input.c).
    socket.set_tcp_quickack(false)?;
    // Closing then sends a reset (`__tcp_close` in net/ipv4/tcp.c).
    socket.set_linger(Some(Duration::ZERO))?;
    TcpSocket::from_std_stream(socket.into()).connect(address).await.map(drop)
}

/// Sends an empty datagram, and waits for the error that an ICMP message causes (`udp(7)`, "Error handling").
async fn send_datagram(address: SocketAddr) -> io::Result<()> {
    let any = if address.is_ipv4() { IpAddr::from(Ipv4Addr::UNSPECIFIED) } else { IpAddr::from(Ipv6Addr::UNSPECIFIED) };
    let socket = UdpSocket::bind((any, 0)).await?;
    socket.connect(address).await?;
    socket.send(&[]).await?;

    socket.ready(Interest::ERROR).await?;
    Err(socket.take_error()?.unwrap_or_else(|| ErrorKind::TimedOut.into()))
}

/// Sends an ICMP echo request (RFC 792, RFC 4443 section 4.1), and waits for an ICMP message from the address. Needs `CAP_NET_RAW`.
///
/// Any message proves life, but only a reply shows that pings are answered. A request of the other node does not even show that
/// the node receives anything, so it only sets `has_asked`.
async fn echo(ip: IpAddr, needs_reply: bool, has_asked: Arc<AtomicBool>) -> io::Result<()> {
    // Identifier and sequence number are 0. The kernel fills in the checksum of ICMPv6.
    let (domain, protocol, request) = match ip {
        IpAddr::V4(_) => (Domain::IPV4, Protocol::ICMPV4, [8, 0, 0xf7, 0xff, 0, 0, 0, 0]),
        IpAddr::V6(_) => (Domain::IPV6, Protocol::ICMPV6, [128, 0, 0, 0, 0, 0, 0, 0]),
    };
    let socket = Socket::new(domain, Type::RAW.nonblocking(), Some(protocol))?;
    socket.connect(&SocketAddr::new(ip, 0).into())?;
    let socket = std::net::UdpSocket::from(socket);
    // Until it was connected, the socket received the messages of all hosts.
    while socket.recv(&mut [0]).is_ok() {}

    let socket = UdpSocket::from_std(socket)?;
    socket.send(&request).await?;
    loop {
        // Only a raw socket of IPv4 delivers the IP header (`raw(7)`, RFC 3542 section 3). Replies have no options.
        let mut packet = [0; 21];
        socket.recv(&mut packet).await?;
        match (ip, packet) {
            (IpAddr::V4(_), [0x45, .., 0]) | (IpAddr::V6(_), [129, ..]) => return Ok(()),
            _ if needs_reply => {}
            // An echo request, or a Neighbor Solicitation.
            (IpAddr::V4(_), [0x45, .., 8]) | (IpAddr::V6(_), [128 | 135, ..]) => {
                has_asked.store(true, Ordering::Relaxed);
            }
            _ => return Ok(()),
        }
    }
}

fn classify_error(error: ErrorKind) -> ProbeResult {
    if matches!(error, ErrorKind::ConnectionRefused | ErrorKind::ConnectionReset) {
        ProbeResult::Answered
    } else if matches!(error, ErrorKind::HostUnreachable | ErrorKind::TimedOut) {
        ProbeResult::Silent
    } else {
        // No route, no permission or no descriptor: this says nothing about the other node.
        ProbeResult::Failed
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_living_kernel_answers_without_a_listener() {
        let address = SocketAddr::from(([127, 0, 0, 1], 1));
        for outcome in [send_syn(address).await, send_datagram(address).await] {
            assert_eq!(classify_error(outcome.unwrap_err().kind()), ProbeResult::Answered);
        }
    }

    #[tokio::test]
    async fn a_listener_answers_and_gets_no_connection() {
        // A stall of this thread lets the handshake end, so one of several attempts has to do.
        for _ in 0..20 {
            let listener = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
            let address = listener.local_addr().unwrap();
            send_syn(address).await.unwrap();

            let client = std::net::TcpStream::connect(address).unwrap();
            if listener.accept().unwrap().1 == client.local_addr().unwrap() {
                return;
            }
        }
        panic!("every probe was accepted");
    }

    #[test]
    fn a_local_error_says_nothing_about_the_other_node() {
        assert_eq!(classify_error(ErrorKind::HostUnreachable), ProbeResult::Silent);
        for here in [ErrorKind::NetworkUnreachable, ErrorKind::PermissionDenied, ErrorKind::AddrNotAvailable] {
            assert_eq!(classify_error(here), ProbeResult::Failed, "{here}");
        }
    }
}

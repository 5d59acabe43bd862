//! Raw sockets for [probes](crate::probe).

use std::io;
use std::net::{IpAddr, SocketAddr};

use socket2::{Domain, Protocol, SockFilter, Socket, Type};
use tokio::net::UdpSocket;

use crate::probe::{Answer, MAGIC, Probe, TTL};
use crate::table::Family;

/// Instructions of classic BPF: load a word, jump if equal, return.
const LOAD: u16 = 0x20;
pub(super) const JUMP_IF_EQUAL: u16 = 0x15;
pub(super) const RETURN: u16 = 0x06;
const IPPROTO_RAW: i32 = 255;

/// The socket that receives the replies of one family.
#[derive(Debug)]
pub struct ProbeSocket {
    family: Family,
    socket: UdpSocket,
}

// === impl ProbeSocket ===

impl ProbeSocket {
    /// Opens the socket, within a runtime of tokio.
    ///
    /// # Errors
    /// The process lacks `CAP_NET_RAW`, or the kernel the family.
    pub fn open(family: Family) -> io::Result<Self> {
        let socket = raw_socket(family)?;
        socket.attach_filter(&[
            SockFilter::new(LOAD, 0, 0, u32::from(ip_header(family)) + 8),
            SockFilter::new(JUMP_IF_EQUAL, 0, 1, u32::from_be_bytes(MAGIC)),
            SockFilter::new(RETURN, 0, 0, u32::MAX),
            SockFilter::new(RETURN, 0, 0, 0),
        ])?;
        Ok(Self { family, socket: UdpSocket::from_std(socket.into())? })
    }

    /// Sends a probe for this MTU, through `device` if one is named. Each packet has its own socket: those that wait for the hardware address
    /// of a dead node would fill a shared one.
    ///
    /// # Errors
    /// The node lacks the source address, the device or a route, or its firewall drops a packet.
    pub fn send(probe: Probe, source: IpAddr, destination: IpAddr, device: Option<&str>, mtu: u16) -> io::Result<()> {
        let next_hop = SocketAddr::new(destination, 0);
        let send = |socket: Socket, packet: &[u8]| {
            socket.bind(&SocketAddr::new(source, 0).into())?;
            socket.bind_device(device.map(str::as_bytes))?;
            socket.send_to(packet, &next_hop.into()).map(drop)
        };

        // The echo request is sent even if the node's firewall refuses the segment, so that the answer tells the two cases apart.
        let socket = Socket::new(Domain::for_address(next_hop), Type::RAW.nonblocking(), Some(IPPROTO_RAW.into()))?;
        let segment_sent = send(socket, &probe.segment(source, destination, mtu));

        let family = Family::of(source);
        let socket = raw_socket(family)?;
        if source.is_ipv4() {
            socket.set_ttl_v4(TTL.into())?;
        } else {
            socket.set_unicast_hops_v6(TTL.into())?;
        }
        send(socket, &probe.request(family)).and(segment_sent)
    }

    /// The next reply, with the address of its sender. May be cancelled.
    ///
    /// # Errors
    /// The socket fails.
    pub async fn receive(&self) -> io::Result<(IpAddr, Probe, Answer)> {
        let mut packet = [0; 64];
        loop {
            let (len, from) = self.socket.recv_from(&mut packet).await?;
            let message = packet.get(ip_header(self.family).into()..len).unwrap_or_default();
            if let Some((probe, answer)) = Probe::of_reply(self.family, message) {
                return Ok((from.ip(), probe, answer));
            }
        }
    }
}

/// Length of the IP header that a raw socket delivers (`raw(7)`, RFC 3542 section 3). Replies have no options.
fn ip_header(family: Family) -> u8 {
    family.select(20, 0)
}

pub(super) fn raw_socket(family: Family) -> io::Result<Socket> {
    let (domain, protocol) = family.select((Domain::IPV4, Protocol::ICMPV4), (Domain::IPV6, Protocol::ICMPV6));
    Socket::new(domain, Type::RAW.nonblocking(), Some(protocol))
}

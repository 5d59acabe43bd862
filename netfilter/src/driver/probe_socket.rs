//! Raw sockets for [probes](crate::probe).

use std::collections::BTreeMap;
use std::future::pending;
use std::hash::{BuildHasher as _, RandomState};
use std::io;
use std::net::{IpAddr, SocketAddr};
use std::time::Duration;

use socket2::{Domain, Protocol, SockFilter, Socket, Type};
use tokio::net::UdpSocket;
use tokio::time::Instant;

use crate::probe::{Answer, MAGIC, Probe, TTL};
use crate::ring::NextHop;
use crate::table::Family;

/// Instructions of classic BPF: load a word, jump if equal, return.
const LOAD: u16 = 0x20;
pub(super) const JUMP_IF_EQUAL: u16 = 0x15;
pub(super) const RETURN: u16 = 0x06;
pub(super) const IPPROTO_RAW: i32 = 255;
/// Time after an echo request for which its reply shows that a node has rules.
const REPLY_WITHIN: Duration = Duration::from_secs(1);
/// Time for which an unanswered probe is remembered, at least.
const CLEANUP_INTERVAL: Duration = Duration::from_secs(60);

/// The sender of an installation's probes and the receiver of their answers, in both families.
#[derive(Debug)]
pub struct ProbeSocket {
    instance: u16,
    token: u64,
    tunnel_device: String,
    ipv4: UdpSocket,
    /// `None`: the kernel has no IPv6.
    ipv6: Option<UdpSocket>,
    /// The segments that wait for the reply to a first echo request.
    waiting: BTreeMap<NextHop, WaitingSegment>,
    next_cleanup: Instant,
}

#[derive(Debug)]
struct WaitingSegment {
    source: IpAddr,
    mtu: u16,
    since: Instant,
}

// === impl ProbeSocket ===

impl ProbeSocket {
    /// Opens the sockets, within a runtime of tokio. The tunnel device need not exist.
    ///
    /// # Errors
    /// The process lacks `CAP_NET_RAW`.
    pub fn open(instance: u16, tunnel_device: &str) -> io::Result<Self> {
        Ok(Self {
            instance,
            token: RandomState::new().hash_one(instance),
            tunnel_device: tunnel_device.to_owned(),
            ipv4: reply_socket(Family::Ipv4)?,
            ipv6: reply_socket(Family::Ipv6).ok(),
            waiting: BTreeMap::new(),
            next_cleanup: Instant::now(),
        })
    }

    /// Begins a probe for this MTU, which [`receive`](Self::receive) continues.
    ///
    /// # Errors
    /// The node lacks the source address, the device or a route, or its firewall drops the packet.
    pub fn send(&mut self, source: IpAddr, next_hop: NextHop, mtu: u16) -> io::Result<()> {
        let now = Instant::now();
        if self.next_cleanup <= now {
            self.waiting.retain(|_, segment| now < segment.since + CLEANUP_INTERVAL);
            self.next_cleanup = now + CLEANUP_INTERVAL;
        }
        self.waiting.insert(next_hop, WaitingSegment { source, mtu, since: now });

        let probe = Probe { instance: self.instance, in_tunnel: next_hop.in_tunnel, is_first: true, token: self.token };
        self.send_request(probe, source, next_hop)
    }

    /// The next answer. May be cancelled.
    pub async fn receive(&mut self) -> (NextHop, Answer) {
        loop {
            let reply = tokio::select! {
                reply = next_reply(Some(&self.ipv4), Family::Ipv4) => reply,
                reply = next_reply(self.ipv6.as_ref(), Family::Ipv6) => reply,
            };
            let Some((address, probe, answer)) = reply.filter(|(_, probe, _)| probe.token == self.token) else {
                continue;
            };
            let next_hop = NextHop { address, in_tunnel: probe.in_tunnel };
            if !probe.is_first {
                return (next_hop, answer);
            }

            let Some(segment) = self.waiting.remove(&next_hop) else { continue };
            if segment.since.elapsed() > REPLY_WITHIN {
                // A stall of this thread must not make the node look silent.
                self.send(segment.source, next_hop, segment.mtu).ok();
            } else {
                // A packet that this node's firewall refuses counts as lost: the answer, or its absence, shows which one it was.
                let probe = Probe { instance: self.instance, is_first: false, ..probe };
                self.send_segment(probe, &segment, next_hop).ok();
                self.send_request(probe, segment.source, next_hop).ok();
            }
        }
    }

    fn send_segment(&self, probe: Probe, segment: &WaitingSegment, next_hop: NextHop) -> io::Result<()> {
        let domain = Family::of(segment.source).select(Domain::IPV4, Domain::IPV6);
        let socket = Socket::new(domain, Type::RAW.nonblocking(), Some(IPPROTO_RAW.into()))?;
        self.send_packet(
            &socket,
            segment.source,
            next_hop,
            &probe.segment(segment.source, next_hop.address, segment.mtu),
        )
    }

    fn send_request(&self, probe: Probe, source: IpAddr, next_hop: NextHop) -> io::Result<()> {
        let family = Family::of(source);
        let socket = raw_socket(family)?;
        if source.is_ipv4() {
            socket.set_ttl_v4(TTL.into())?;
        } else {
            socket.set_unicast_hops_v6(TTL.into())?;
        }
        self.send_packet(&socket, source, next_hop, &probe.request(family))
    }

    /// Sends a packet through a socket of its own: those that wait for the hardware address of a dead node would fill a shared one.
    fn send_packet(&self, socket: &Socket, source: IpAddr, next_hop: NextHop, packet: &[u8]) -> io::Result<()> {
        socket.bind(&SocketAddr::new(source, 0).into())?;
        socket.bind_device(next_hop.in_tunnel.then_some(self.tunnel_device.as_bytes()))?;
        socket.send_to(packet, &SocketAddr::new(next_hop.address, 0).into()).map(drop)
    }
}

fn reply_socket(family: Family) -> io::Result<UdpSocket> {
    let socket = raw_socket(family)?;
    socket.attach_filter(&[
        SockFilter::new(LOAD, 0, 0, u32::from(ip_header(family)) + 8),
        SockFilter::new(JUMP_IF_EQUAL, 0, 1, u32::from_be_bytes(MAGIC)),
        SockFilter::new(RETURN, 0, 0, u32::MAX),
        SockFilter::new(RETURN, 0, 0, 0),
    ])?;
    UdpSocket::from_std(socket.into())
}

/// The next message, with the address of its sender; `None`: it is no reply that rules have marked.
async fn next_reply(socket: Option<&UdpSocket>, family: Family) -> Option<(IpAddr, Probe, Answer)> {
    let Some(socket) = socket else { return pending().await };
    let mut packet = [0; 64];
    let (len, from) = socket.recv_from(&mut packet).await.ok()?;
    let (probe, answer) = Probe::of_reply(family, packet.get(ip_header(family).into()..len)?)?;
    Some((from.ip(), probe, answer))
}

/// Length of the IP header that a raw socket delivers (`raw(7)`, RFC 3542 section 3). Replies have no options.
pub(super) fn ip_header(family: Family) -> u8 {
    family.select(20, 0)
}

pub(super) fn raw_socket(family: Family) -> io::Result<Socket> {
    let (domain, protocol) = family.select((Domain::IPV4, Protocol::ICMPV4), (Domain::IPV6, Protocol::ICMPV6));
    Socket::new(domain, Type::RAW.nonblocking(), Some(protocol))
}

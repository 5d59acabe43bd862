//! Netlink socket for requests about routes.
//!
//! Many requests go in one write, which the kernel handles one after the other; it answers errors, and the last request of each write. So
//! 100,000 routes take some hundred system calls.
#![expect(
    clippy::wildcard_enum_match_arm,
    reason = "enums of rtnetlink grow with the kernel; other messages do not matter here"
)]

use std::io;

use ipnet::IpNet;
use rtnetlink::packet_core::{NLM_F_ACK, NLM_F_DUMP, NLM_F_REQUEST, NetlinkMessage, NetlinkPayload};
use rtnetlink::packet_route::route::{RouteAttribute, RouteHeader, RouteMessage, RouteProtocol};
use rtnetlink::packet_route::{AddressFamily, RouteNetlinkMessage};
use rtnetlink::sys::protocols::NETLINK_ROUTE;
use rtnetlink::sys::{Socket, SocketAddr};

use super::route_message::own_route;
use crate::routes::Route;

/// Requests in one write. The answers to all of them fit into the receive buffer, if all fail.
const BATCH: usize = 256;
/// Receive buffer of the socket, in octets.
const SOCKET_BUFFER: usize = 1 << 20;
/// Longest datagram of the kernel: that of a dump.
pub(super) const DATAGRAM: usize = 1 << 16;

/// A socket for requests about routes, with the requests of the next write.
#[derive(Debug)]
pub(super) struct Netlink {
    socket: Socket,
    sequence: u32,
    received: Vec<u8>,
    /// Requests of the next write.
    requests: Vec<u8>,
    /// Offset of the last request.
    last: usize,
    /// The prefix of each request.
    prefixes: Vec<IpNet>,
}

// === impl Netlink ===

impl Netlink {
    pub(super) fn open() -> io::Result<Self> {
        let mut socket = Socket::new(NETLINK_ROUTE)?;
        socket.bind_auto()?;
        socket.connect(&SocketAddr::new(0, 0))?;
        socket.set_rx_buf_sz(SOCKET_BUFFER)?;
        // Kernels without these send longer errors, and routes of others in a dump.
        socket.set_cap_ack(true).ok();
        socket.set_netlink_get_strict_chk(true).ok();
        let (received, requests, prefixes) = (Vec::with_capacity(DATAGRAM), Vec::new(), Vec::new());
        Ok(Self { socket, sequence: 0, received, requests, last: 0, prefixes })
    }

    /// Sends one request and calls `take` with each answer, until `take` returns `true`.
    pub(super) fn request(
        &mut self,
        message: RouteNetlinkMessage,
        flags: u16,
        mut take: impl FnMut(NetlinkPayload<RouteNetlinkMessage>) -> bool,
    ) -> io::Result<()> {
        let mut octets = Vec::new();
        let request = self.encode(message, flags, &mut octets);
        self.socket.send(&octets, 0)?;
        self.receive(|sequence, payload| sequence == request && take(payload))
    }

    /// Hands all routes of a table and protocol number to `take`.
    pub(super) fn dump(&mut self, of: (u8, RouteProtocol), mut take: impl FnMut(IpNet, Route)) -> io::Result<()> {
        for address_family in [AddressFamily::Inet, AddressFamily::Inet6] {
            let mut message = RouteMessage::default();
            message.header = RouteHeader { address_family, protocol: of.1, ..RouteHeader::default() };
            message.attributes.push(RouteAttribute::Table(of.0.into()));
            self.request(RouteNetlinkMessage::GetRoute(message), NLM_F_DUMP, |payload| match payload {
                NetlinkPayload::InnerMessage(RouteNetlinkMessage::NewRoute(route)) => {
                    if let Some((prefix, route)) = own_route(&route, of) {
                        take(prefix, route);
                    }
                    false
                }
                // Also an error: there is no such table yet.
                _ => true,
            })?;
        }
        Ok(())
    }

    /// Adds a request about a prefix to the next write. Returns whether the write is due.
    pub(super) fn push(&mut self, message: RouteNetlinkMessage, flags: u16, prefix: IpNet) -> bool {
        let mut requests = std::mem::take(&mut self.requests);
        self.last = requests.len();
        self.encode(message, flags, &mut requests);
        self.requests = requests;
        self.prefixes.push(prefix);
        self.prefixes.len() >= BATCH
    }

    /// Writes the requests. Returns those that the kernel refused, with its error numbers.
    pub(super) fn write(&mut self) -> io::Result<Vec<(IpNet, i32)>> {
        let (mut octets, prefixes) = (std::mem::take(&mut self.requests), std::mem::take(&mut self.prefixes));
        let last = octets.get_mut(self.last..).and_then(|request| request.first_chunk_mut::<8>());
        let Some([.., low, high]) = last else { return Ok(Vec::new()) };
        // Errors are answered in any case, success only where it is asked for.
        [*low, *high] = (u16::from_ne_bytes([*low, *high]) | NLM_F_ACK).to_ne_bytes();
        self.socket.send(&octets, 0)?;
        let last = self.sequence;
        let first = last.wrapping_add(1).wrapping_sub(u32::try_from(prefixes.len()).unwrap_or_default());
        let mut refused = Vec::new();
        self.receive(|sequence, payload| {
            let NetlinkPayload::Error(error) = payload else { return false };
            let index = usize::try_from(sequence.wrapping_sub(first)).unwrap_or(usize::MAX);
            if let Some(prefix) = prefixes.get(index).filter(|_| error.code.is_some()) {
                refused.push((*prefix, error.raw_code().abs()));
            }
            sequence == last
        })?;
        Ok(refused)
    }

    /// Appends a request. Returns its sequence number.
    fn encode(&mut self, message: RouteNetlinkMessage, flags: u16, octets: &mut Vec<u8>) -> u32 {
        self.sequence = self.sequence.wrapping_add(1);
        let mut message = NetlinkMessage::from(message);
        message.header.flags = NLM_F_REQUEST | flags;
        message.header.sequence_number = self.sequence;
        message.finalize();
        let begin = octets.len();
        octets.resize(begin.saturating_add(message.buffer_len()).next_multiple_of(4), 0);
        if let Some(place) = octets.get_mut(begin..) {
            message.serialize(place);
        }
        self.sequence
    }

    fn receive(&mut self, mut take: impl FnMut(u32, NetlinkPayload<RouteNetlinkMessage>) -> bool) -> io::Result<()> {
        loop {
            self.received.clear();
            self.socket.recv(&mut self.received, 0)?;
            for message in messages(&self.received) {
                let message = NetlinkMessage::<RouteNetlinkMessage>::deserialize(message).map_err(io::Error::other)?;
                if take(message.header.sequence_number, message.payload) {
                    return Ok(());
                }
            }
        }
    }
}

/// The messages of a datagram, by their `nlmsg_len`.
pub(super) fn messages(mut datagram: &[u8]) -> impl Iterator<Item = &[u8]> {
    std::iter::from_fn(move || {
        let length = usize::try_from(u32::from_ne_bytes(*datagram.first_chunk()?)).ok().filter(|length| *length > 0)?;
        let (message, rest) = datagram.split_at_checked(length.next_multiple_of(4)).unwrap_or((datagram, &[]));
        datagram = rest;
        Some(message)
    })
}

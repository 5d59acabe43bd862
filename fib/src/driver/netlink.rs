//! Netlink socket for requests about routes.
//!
//! Many requests go in one write, which the kernel handles one after the other; it answers errors, and the last request of each write. So
//! 100,000 routes take some hundred system calls.
#![expect(
    clippy::wildcard_enum_match_arm,
    reason = "enums of rtnetlink grow with the kernel; other messages do not matter here"
)]

use std::io;
use std::net::IpAddr;

use rtnetlink::LinkUnspec;
use rtnetlink::packet_core::{
    Emitable as _, NLM_F_ACK, NLM_F_CREATE, NLM_F_DUMP, NLM_F_DUMP_INTR, NLM_F_EXCL, NLM_F_MULTIPART, NLM_F_REQUEST,
    NetlinkMessage, NetlinkPayload,
};
use rtnetlink::packet_route::link::LinkMessage;
use rtnetlink::packet_route::{AddressFamily, RouteNetlinkMessage};
use rtnetlink::sys::{Socket, SocketAddr};

/// From Linux `include/uapi/linux/netlink.h`.
pub(super) const NETLINK_ROUTE: i32 = 0;
const NLMSG_DONE: u16 = 3;

/// Requests in one write. The answers to all of them fit into the receive buffer, if all fail.
pub(super) const BATCH: usize = 256;
/// Receive buffer of the socket, in octets.
const SOCKET_BUFFER: usize = 1 << 20;
/// Longest datagram of the kernel: that of a dump.
pub(super) const DATAGRAM: usize = 1 << 16;

/// `ENOENT`, `EOPNOTSUPP`, `EAFNOSUPPORT`: the kernel has no such table yet, no policy routing, or no IPv6.
const NOTHING_TO_DUMP: [i32; 3] = [2, 95, 97];

/// A socket for requests about routes.
#[derive(Debug)]
pub(super) struct Netlink {
    socket: Socket,
    /// The address of the socket, which the kernel puts into the notifications that its requests cause.
    port: u32,
    sequence: u32,
    sent: Vec<u8>,
    received: Vec<u8>,
}

// === impl Netlink ===

impl Netlink {
    pub(super) fn open() -> io::Result<Self> {
        let socket = Socket::new(NETLINK_ROUTE)?;
        let port = socket.bind_auto()?.port_number();
        socket.connect(&SocketAddr::new(0, 0))?;
        socket.set_rx_buf_sz(SOCKET_BUFFER)?;
        // Kernels without these send longer errors, and routes of others in a dump.
        socket.set_cap_ack(true).ok();
        socket.set_netlink_strict_chk(true).ok();
        Ok(Self { socket, port, sequence: 0, sent: Vec::new(), received: vec![0; DATAGRAM] })
    }

    pub(super) const fn port(&self) -> u32 {
        self.port
    }

    /// Sends a request for one object; `None`: the kernel answers with an error.
    pub(super) fn get(&mut self, message: RouteNetlinkMessage) -> io::Result<Option<RouteNetlinkMessage>> {
        self.sent.clear();
        self.encode(message, 0)?;
        self.socket.send(&self.sent, 0)?;

        let mut found = None;
        self.receive(|answer| {
            if let NetlinkPayload::InnerMessage(object) = answer.payload {
                found = Some(object);
            }
            true
        })?;
        Ok(found)
    }

    /// The link with this name.
    pub(super) fn link(&mut self, name: &str) -> io::Result<Option<LinkMessage>> {
        let answer = self.get(RouteNetlinkMessage::GetLink(LinkUnspec::new_with_name(name).build()))?;
        Ok(if let Some(RouteNetlinkMessage::NewLink(link)) = answer { Some(link) } else { None })
    }

    /// Hands each object of a dump to `take`. Returns whether the dump is complete: it was not interrupted and ended without an error.
    pub(super) fn dump(
        &mut self,
        message: RouteNetlinkMessage,
        mut take: impl FnMut(RouteNetlinkMessage),
    ) -> io::Result<bool> {
        self.sent.clear();
        self.encode(message, NLM_F_DUMP)?;
        self.socket.send(&self.sent, 0)?;

        let mut complete = true;
        self.receive(|answer| {
            complete &= !spoils_dump(&answer);
            let NetlinkPayload::InnerMessage(object) = answer.payload else { return true };
            take(object);
            false
        })?;
        Ok(complete)
    }

    /// Writes at most [`BATCH`] requests, each with its flags. Returns the positions of those that the kernel refused, with its error
    /// numbers.
    pub(super) fn write(
        &mut self,
        requests: impl ExactSizeIterator<Item = (RouteNetlinkMessage, u16)>,
    ) -> io::Result<Vec<(usize, i32)>> {
        let Some(last_position) = requests.len().checked_sub(1) else { return Ok(Vec::new()) };
        let first = self.sequence.wrapping_add(1);
        self.sent.clear();
        for (position, (message, flags)) in requests.enumerate() {
            // Errors are answered in any case, success only where it is asked for.
            self.encode(message, if position == last_position { flags | NLM_F_ACK } else { flags })?;
        }
        self.socket.send(&self.sent, 0)?;

        let mut refused = Vec::new();
        self.receive(|answer| {
            let NetlinkPayload::Error(error) = answer.payload else { return false };
            let position = answer.header.sequence_number.wrapping_sub(first) as usize;
            if !error.is_ack() {
                refused.push((position, error.code.abs()));
            }
            position == last_position
        })?;
        Ok(refused)
    }

    /// Writes one request.
    pub(super) fn request(&mut self, message: RouteNetlinkMessage, flags: u16) -> io::Result<()> {
        match self.write([(message, flags)].into_iter())?.first() {
            Some((_, error)) => Err(io::Error::from_raw_os_error(*error)),
            None => Ok(()),
        }
    }

    /// Creates an object unless it exists.
    pub(super) fn create(&mut self, message: RouteNetlinkMessage) -> io::Result<()> {
        match self.request(message, NLM_F_CREATE | NLM_F_EXCL) {
            Err(error) if error.kind() == io::ErrorKind::AlreadyExists => Ok(()),
            result => result,
        }
    }

    /// Appends a request.
    fn encode(&mut self, message: RouteNetlinkMessage, flags: u16) -> io::Result<()> {
        self.sequence = self.sequence.wrapping_add(1);
        let mut message = NetlinkMessage::from(message);
        message.header.flags = NLM_F_REQUEST | flags;
        message.header.sequence_number = self.sequence;
        message.emit(&mut self.sent).map_err(io::Error::other)?;
        self.sent.resize(self.sent.len().next_multiple_of(4), 0);
        Ok(())
    }

    /// Calls `take` with each answer, until it returns `true`. The socket is not used again after an error, so no answer is a late one.
    fn receive(&mut self, mut take: impl FnMut(NetlinkMessage<RouteNetlinkMessage>) -> bool) -> io::Result<()> {
        loop {
            let length = self.socket.recv(&mut self.received, 0)?;
            for octets in messages(&self.received, length) {
                let message = match NetlinkMessage::deserialize(octets) {
                    Ok(message) => message,
                    // Another program's route with an attribute that cannot be decoded does not hide the rest of a dump.
                    Err(_) if is_part_of_dump(octets) => continue,
                    Err(error) => return Err(io::Error::other(error)),
                };
                if take(message) {
                    return Ok(());
                }
            }
        }
    }
}

pub(super) const fn family_of(address: IpAddr) -> AddressFamily {
    if address.is_ipv4() { AddressFamily::Inet } else { AddressFamily::Inet6 }
}

/// Whether a message says that its dump lacks objects. An error that occurs during a dump is the payload of `NLMSG_DONE` (Linux
/// `netlink_dump_done`).
fn spoils_dump(message: &NetlinkMessage<RouteNetlinkMessage>) -> bool {
    let error = match &message.payload {
        NetlinkPayload::InnerMessage(_) => 0,
        NetlinkPayload::Done(done) => done.code.unwrap_or_default().saturating_abs(),
        NetlinkPayload::Error(error) => error.code.saturating_abs(),
        _ => return true,
    };
    message.header.flags & NLM_F_DUMP_INTR != 0 || (error != 0 && !NOTHING_TO_DUMP.contains(&error))
}

/// Whether a message is one object among several.
fn is_part_of_dump(message: &[u8]) -> bool {
    let Some([_, _, _, _, kind_0, kind_1, flags_0, flags_1]) = message.first_chunk() else { return false };
    let flags = u16::from_ne_bytes([*flags_0, *flags_1]);
    flags & NLM_F_MULTIPART != 0 && u16::from_ne_bytes([*kind_0, *kind_1]) != NLMSG_DONE
}

/// The messages of the datagram at the start of a buffer, by their `nlmsg_len`.
pub(super) fn messages(buffer: &[u8], received: usize) -> impl Iterator<Item = &[u8]> {
    let mut datagram = buffer.get(..received).unwrap_or(buffer);
    std::iter::from_fn(move || {
        let length = usize::try_from(u32::from_ne_bytes(*datagram.first_chunk()?)).ok().filter(|length| *length > 0)?;
        let (message, rest) = datagram.split_at_checked(length.next_multiple_of(4)).unwrap_or((datagram, &[]));
        datagram = rest;
        Some(message)
    })
}

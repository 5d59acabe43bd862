//! Socket for the kernel's notifications about routes, rules and links.
#![expect(
    clippy::wildcard_enum_match_arm,
    reason = "enums of rtnetlink grow with the kernel; other messages do not matter here"
)]

use std::{fmt, io};

use rtnetlink::MulticastGroup;
use rtnetlink::packet_core::{NetlinkMessage, NetlinkPayload};
use rtnetlink::packet_route::RouteNetlinkMessage;
use rtnetlink::sys::{AsyncSocket as _, AsyncSocketExt as _, TokioSocket};
use socket2::{SockFilter, SockRef};

use super::netlink::{DATAGRAM, NETLINK_ROUTE, messages};
use super::route_message::entry;
use crate::kernel::Notification;

/// `ENOBUFS`: the kernel has dropped notifications (`netlink(7)`).
const OVERRUN: i32 = 105;
/// Receive buffer that is asked for, in octets.
const SOCKET_BUFFER: usize = 1 << 20;
/// Datagrams that are read in one call, so that a flood of them does not hold up other work.
const AT_MOST: usize = 4096;

/// The socket.
pub(super) struct Notifications {
    socket: TokioSocket,
    datagram: Vec<u8>,
    /// Notifications that are read and not taken yet.
    pending: Vec<Notification>,
}

// === impl Notifications ===

impl Notifications {
    /// Subscribes to all changes but those that the socket with this port asks for.
    pub(super) fn open(own_port: u32) -> io::Result<Self> {
        // Classic BPF (Linux `Documentation/networking/filter.rst`), and the offset of `nlmsg_pid`.
        const LOAD_WORD: u16 = 0x20;
        const JUMP_IF_EQUAL: u16 = 0x15;
        const RETURN: u16 = 0x06;
        const PORT: u32 = 12;

        let subscriber = TokioSocket::new(NETLINK_ROUTE)?;
        let socket = subscriber.socket_ref();
        socket.bind_auto()?;
        socket.set_rx_buf_sz(SOCKET_BUFFER)?;
        SockRef::from(socket).attach_filter(&[
            // Netlink has the byte order of the host, a filter reads that of the network.
            SockFilter::new(LOAD_WORD, 0, 0, PORT),
            SockFilter::new(JUMP_IF_EQUAL, 0, 1, own_port.to_be()),
            SockFilter::new(RETURN, 0, 0, 0),
            SockFilter::new(RETURN, 0, 0, u32::MAX),
        ])?;

        for group in [
            MulticastGroup::Link,
            MulticastGroup::Ipv4Ifaddr,
            MulticastGroup::Ipv4Route,
            MulticastGroup::Ipv6Route,
            MulticastGroup::Ipv4Rule,
            MulticastGroup::Ipv6Rule,
        ] {
            socket.add_membership(group as u32)?;
        }
        Ok(Self { socket: subscriber, datagram: vec![0; DATAGRAM], pending: Vec::new() })
    }

    /// Waits until there is something to [`take`](Self::take). Cancel-safe.
    pub(super) async fn wait(&mut self) -> io::Result<()> {
        let received = self.socket.recv(&mut self.datagram).await;
        self.keep(received)
    }

    pub(super) fn take(&mut self) -> io::Result<Vec<Notification>> {
        for _ in 0..AT_MOST {
            match self.socket.socket_ref().recv(&mut self.datagram, 0) {
                Err(error) if error.kind() == io::ErrorKind::WouldBlock => break,
                received => self.keep(received)?,
            }
        }
        Ok(std::mem::take(&mut self.pending))
    }

    /// Keeps what the socket has received.
    fn keep(&mut self, received: io::Result<usize>) -> io::Result<()> {
        match received {
            Ok(length) => self.pending.extend(messages(&self.datagram, length).filter_map(notification)),
            Err(error) if error.raw_os_error() == Some(OVERRUN) => self.pending.push(Notification::Overrun),
            Err(error) => return Err(error),
        }
        Ok(())
    }
}

impl fmt::Debug for Notifications {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Notifications").field("pending", &self.pending).finish_non_exhaustive()
    }
}

fn notification(message: &[u8]) -> Option<Notification> {
    let NetlinkPayload::InnerMessage(message) = NetlinkMessage::deserialize(message).ok()?.payload else { return None };
    match message {
        RouteNetlinkMessage::NewRoute(route) => entry(&route).map(Notification::RouteAdded),
        RouteNetlinkMessage::DelRoute(route) => entry(&route).map(Notification::RouteRemoved),
        RouteNetlinkMessage::NewRule(_) | RouteNetlinkMessage::DelRule(_) => Some(Notification::Rule),
        RouteNetlinkMessage::NewLink(link) | RouteNetlinkMessage::DelLink(link) => {
            Some(Notification::Link(link.header.index))
        }
        RouteNetlinkMessage::DelAddress(address) => Some(Notification::Link(address.header.index)),
        _ => None,
    }
}

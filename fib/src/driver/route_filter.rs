//! Filters for route messages: a task that follows a few routes neither wakes for a full table nor decodes one.
//!
//! Offsets are those of `struct nlmsghdr` (`netlink(7)`) and the `struct rtmsg` after it (`rtnetlink(7)`).

use std::io;

use rtnetlink::packet_core::{Emitable as _, NLM_F_DUMP, NLM_F_REQUEST, NetlinkMessage, NetlinkPayload};
use rtnetlink::packet_route::route::{RouteFlags, RouteMessage};
use rtnetlink::packet_route::{AddressFamily, RouteNetlinkMessage};
use rtnetlink::sys::{AsyncSocket as _, AsyncSocketExt as _, Socket, SocketAddr, TokioSocket};
use socket2::{SockFilter, SockRef};

use super::netlink::{DATAGRAM, NETLINK_ROUTE, messages};

const RTM_NEWROUTE: u16 = 24;
const RTM_DELROUTE: u16 = 25;
/// Offsets of `nlmsg_type`, `rtm_dst_len` and `rtm_protocol`.
const TYPE: u8 = 4;
const PREFIX_LENGTH: u8 = 17;
const PROTOCOL: u8 = 21;

/// Selection of routes by their header.
#[derive(Debug, Clone, Copy)]
pub(super) enum RouteFilter<'a> {
    /// Default routes.
    Default,
    /// Routes of other protocol numbers than these.
    NotOf(&'a [u8]),
    /// Routes of these protocol numbers.
    Of(&'a [u8]),
}

// === impl RouteFilter ===

impl<'a> RouteFilter<'a> {
    /// Offset of an octet, some values, and whether a selected route has one of them there.
    fn test(self) -> (u8, &'a [u8], bool) {
        match self {
            Self::Default => (PREFIX_LENGTH, &[0], true),
            Self::Of(protocols) => (PROTOCOL, protocols, true),
            Self::NotOf(protocols) => (PROTOCOL, protocols, false),
        }
    }

    /// Attaches a filter that drops notifications of other routes (classic BPF, Linux `Documentation/networking/filter.rst`). The socket is
    /// of no use for dumps of routes then: the first message of a datagram decides for all.
    pub(super) fn attach(self, socket: &Socket) -> io::Result<()> {
        const LOAD_HALF: u16 = 0x28;
        const LOAD_OCTET: u16 = 0x30;
        const JUMP_IF_EQUAL: u16 = 0x15;
        const RETURN: u16 = 0x06;
        let (offset, values, selected) = self.test();
        let verdict = |passes| SockFilter::new(RETURN, 0, 0, if passes { u32::MAX } else { 0 });
        let mut program = vec![
            // Netlink has the byte order of the host, a filter reads that of the network.
            SockFilter::new(LOAD_HALF, 0, 0, TYPE.into()),
            SockFilter::new(JUMP_IF_EQUAL, 2, 0, RTM_NEWROUTE.to_be().into()),
            SockFilter::new(JUMP_IF_EQUAL, 1, 0, RTM_DELROUTE.to_be().into()),
            verdict(true),
            SockFilter::new(LOAD_OCTET, 0, 0, offset.into()),
        ];
        for value in values {
            program.extend([SockFilter::new(JUMP_IF_EQUAL, 0, 1, (*value).into()), verdict(selected)]);
        }
        program.push(verdict(!selected));
        SockRef::from(socket).attach_filter(&program)
    }

    /// Whether a message of a dump is a selected route, or no route at all.
    fn passes(self, message: &[u8]) -> bool {
        let (offset, values, selected) = self.test();
        let is_route = message.get(TYPE.into()..).is_some_and(|rest| rest.starts_with(&RTM_NEWROUTE.to_ne_bytes()));
        !is_route || message.get(usize::from(offset)).is_some_and(|octet| values.contains(octet) == selected)
    }

    /// The selected routes of all tables.
    pub(super) async fn dump(self) -> io::Result<Vec<RouteMessage>> {
        let mut routes = Vec::new();
        self.for_each(|route| routes.push(route)).await?;
        Ok(routes)
    }

    /// Calls `visit` with each selected route of all tables.
    pub(super) async fn for_each(self, mut visit: impl FnMut(RouteMessage)) -> io::Result<()> {
        let socket = TokioSocket::new(NETLINK_ROUTE)?;
        let mut datagram = vec![0; DATAGRAM];
        'families: for family in [AddressFamily::Inet, AddressFamily::Inet6] {
            socket.send_to(&request(family)?, &SocketAddr::new(0, 0)).await?;
            loop {
                let length = socket.recv(&mut datagram).await?;
                // A route with an attribute that cannot be decoded does not hide the others.
                let passed = messages(&datagram, length).filter(|message| self.passes(message));
                for message in passed.filter_map(|message| NetlinkMessage::deserialize(message).ok()) {
                    if let NetlinkPayload::Error(error) = message.payload {
                        return Err(error.to_io());
                    }
                    let NetlinkPayload::InnerMessage(RouteNetlinkMessage::NewRoute(route)) = message.payload else {
                        continue 'families;
                    };
                    // A dump also lists the kernel's cached exceptions as host routes, such as the path MTU to a pod behind a tunnel.
                    if !route.header.flags.contains(RouteFlags::Cloned) {
                        visit(route);
                    }
                }
                tokio::task::yield_now().await;
            }
        }
        Ok(())
    }
}

fn request(family: AddressFamily) -> io::Result<Vec<u8>> {
    let mut route = RouteMessage::default();
    route.header.address_family = family;
    let mut message = NetlinkMessage::from(RouteNetlinkMessage::GetRoute(route));
    message.header.flags = NLM_F_REQUEST | NLM_F_DUMP;
    let mut octets = Vec::new();
    message.emit(&mut octets).map_err(io::Error::other)?;
    Ok(octets)
}

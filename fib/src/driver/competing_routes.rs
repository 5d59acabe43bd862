//! Routes of other programs that compete with those of this one: for an operator's diagnosis, and so that none is overwritten.
#![expect(
    clippy::wildcard_enum_match_arm,
    reason = "enums of rtnetlink grow with the kernel; other messages do not matter here"
)]

use std::fmt::Write as _;
use std::io;

use ferrolb_table::Table;
use ipnet::IpNet;
use rtnetlink::MulticastGroup;
use rtnetlink::packet_core::{NetlinkMessage, NetlinkPayload};
use rtnetlink::packet_route::RouteNetlinkMessage;
use rtnetlink::packet_route::route::{RouteHeader, RouteMessage, RouteProtocol, RouteType};
use rtnetlink::sys::Socket;
use rtnetlink::sys::protocols::NETLINK_ROUTE;

use super::netlink::{DATAGRAM, messages};
use super::route_filter::RouteFilter;
use super::route_message::{Hop, metric, next_hops, prefix};
use crate::links::Links;

/// `ENOBUFS`: the kernel has dropped notifications (`netlink(7)`).
const OVERRUN: i32 = 105;

/// The routes of other programs in the main table: for each prefix the lowest metric, and the route with that metric as text.
#[derive(Debug, Default)]
pub struct CompetingRoutes(Table<(u32, String)>);

/// A socket that receives the routes that other programs add or replace.
#[derive(Debug)]
pub(super) struct Additions {
    socket: Socket,
    datagram: Vec<u8>,
}

// === impl CompetingRoutes ===

impl CompetingRoutes {
    /// Reads all routes but those with this protocol number. `links` name the interfaces.
    ///
    /// # Errors
    /// The netlink socket fails.
    pub async fn read(protocol: u8, links: &Links) -> io::Result<Self> {
        let mut routes = Table::<(u32, String)>::default();
        let add = |message: RouteMessage| {
            let in_main = message.header.table == RouteHeader::RT_TABLE_MAIN;
            let (Some(prefix), metric) = (prefix(&message).filter(|_| in_main), metric(&message)) else { return };
            if routes.get(&prefix).is_none_or(|(lowest, _)| metric < *lowest) {
                routes.set(prefix, Some((metric, describe(&message, links))));
            }
        };
        RouteFilter::NotOf([protocol; 2]).for_each(add).await?;
        Ok(Self(routes))
    }

    /// The route to exactly this prefix with this metric or a lower one, as text.
    pub fn competing_with(&self, prefix: &IpNet, metric: u32) -> Option<String> {
        self.0.get(prefix).filter(|(lowest, _)| *lowest <= metric).map(|(_, text)| format!("{prefix} {text}"))
    }

    /// The longest prefix that contains a destination, and its route as text.
    pub fn lookup(&self, destination: &IpNet) -> Option<(IpNet, String)> {
        self.0.longest_match(destination).map(|(prefix, (_, text))| (prefix, format!("{prefix} {text}")))
    }
}

/// A route without its prefix, in the words of `ip route`.
fn describe(message: &RouteMessage, links: &Links) -> String {
    let mut text = String::new();
    if message.header.kind == RouteType::Unicast {
        for Hop { interface, gateway, .. } in next_hops(message).unwrap_or_default() {
            let via = gateway.map(|gateway| format!("via {gateway} ")).unwrap_or_default();
            write!(text, "{via}dev {} ", links.name(interface)).ok();
        }
    } else {
        write!(text, "{:?} ", message.header.kind).ok();
        text.make_ascii_lowercase();
    }
    let protocol = match message.header.protocol {
        RouteProtocol::Other(number) => number.to_string(),
        known => known.to_string().to_lowercase(),
    };
    format!("{text}proto {protocol} metric {}", metric(message))
}

// === impl Additions ===

impl Additions {
    /// Subscribes to the routes of all protocol numbers but this one.
    pub(super) fn open(protocol: u8) -> io::Result<Self> {
        let mut socket = Socket::new(NETLINK_ROUTE)?;
        socket.bind_auto()?;
        socket.set_non_blocking(true)?;
        RouteFilter::NotOf([protocol; 2]).attach(&socket)?;
        for group in [MulticastGroup::Ipv4Route, MulticastGroup::Ipv6Route] {
            socket.add_membership(group as u32)?;
        }
        Ok(Self { socket, datagram: Vec::with_capacity(DATAGRAM) })
    }

    /// Calls `added` with prefix and metric of each route that came into a table since the last call.
    pub(super) fn drain(&mut self, table: u8, mut added: impl FnMut(IpNet, u32)) -> io::Result<()> {
        loop {
            self.datagram.clear();
            match self.socket.recv(&mut self.datagram, 0) {
                Ok(_) => {}
                Err(error) if error.kind() == io::ErrorKind::WouldBlock => return Ok(()),
                // The next repair finds the routes that were replaced meanwhile.
                Err(error) if error.raw_os_error() == Some(OVERRUN) => {}
                Err(error) => return Err(error),
            }
            for message in messages(&self.datagram).filter_map(|message| NetlinkMessage::deserialize(message).ok()) {
                if let NetlinkPayload::InnerMessage(RouteNetlinkMessage::NewRoute(route)) = message.payload
                    && let Some(prefix) = prefix(&route).filter(|_| route.header.table == table)
                {
                    added(prefix, metric(&route));
                }
            }
        }
    }
}

//! Routes of other programs from rtnetlink messages.
#![expect(
    clippy::wildcard_enum_match_arm,
    reason = "enums of rtnetlink grow with the kernel; other messages do not matter here"
)]

use std::collections::BTreeSet;
use std::io;

use rtnetlink::packet_route::RouteNetlinkMessage;
use rtnetlink::packet_route::link::LinkFlags;
use rtnetlink::packet_route::route::{RouteHeader, RouteMessage, RouteProtocol, RouteType};
use rtnetlink::{Handle, MulticastGroup};

use super::follow::Table;
use super::route_filter::RouteFilter;
use super::route_message::{metric, next_hops, prefix};
use crate::routes::{BIRD, Hop, OtherRoute, PROTOCOL};

impl Table for BTreeSet<OtherRoute> {
    const NAME: &'static str = "routes of other programs";
    const GROUPS: &'static [MulticastGroup] =
        &[MulticastGroup::Ipv4Route, MulticastGroup::Ipv6Route, MulticastGroup::Link, MulticastGroup::Ipv4Ifaddr];
    const ROUTES: RouteFilter<'static> = RouteFilter::NotOf(&[PROTOCOL, BIRD]);

    async fn dump(_: &Handle) -> io::Result<Self> {
        Ok(Self::ROUTES.dump().await?.iter().filter_map(other_route).collect())
    }

    fn apply(&mut self, notification: RouteNetlinkMessage) -> bool {
        let leads_through = |index| self.iter().any(|route| route.interface == index);
        match notification {
            // One that is replaced is not notified of: the route of the same metric goes.
            RouteNetlinkMessage::NewRoute(message) => {
                if let Some(route) = other_route(&message) {
                    self.retain(|known| (known.prefix, known.metric) != (route.prefix, route.metric));
                    self.insert(route);
                }
                false
            }
            RouteNetlinkMessage::DelRoute(message) => {
                if let Some(route) = other_route(&message) {
                    self.remove(&route);
                }
                false
            }
            // The kernel removes IPv4 routes with their link or its address and does not notify of them.
            RouteNetlinkMessage::NewLink(link) => {
                !link.header.flags.contains(LinkFlags::Up) && leads_through(link.header.index)
            }
            RouteNetlinkMessage::DelLink(link) => leads_through(link.header.index),
            RouteNetlinkMessage::DelAddress(address) => leads_through(address.header.index),
            _ => false,
        }
    }
}

/// The route of a message, unless it is one of this program or of BIRD, of another table, or leads nowhere.
fn other_route(message: &RouteMessage) -> Option<OtherRoute> {
    let RouteHeader { table, protocol, kind, .. } = message.header;
    let is_ours = [PROTOCOL, BIRD].map(RouteProtocol::from).contains(&protocol);
    if table != RouteHeader::RT_TABLE_MAIN || is_ours || kind != RouteType::Unicast {
        return None;
    }
    let Hop { interface, gateway, .. } = next_hops(message)?.into_iter().next()?;
    let connected = protocol == RouteProtocol::Kernel && gateway.is_none();
    Some(OtherRoute { prefix: prefix(message)?, interface, metric: metric(message), connected })
}

//! Default gateways from rtnetlink messages.
#![expect(
    clippy::wildcard_enum_match_arm,
    reason = "enums of rtnetlink grow with the kernel; other messages and attributes do not matter here"
)]

use std::collections::BTreeSet;
use std::io;
use std::net::IpAddr;
use std::pin::pin;

use futures::StreamExt as _;
use rtnetlink::packet_core::{NLM_F_REQUEST, NetlinkMessage, NetlinkPayload};
use rtnetlink::packet_route::RouteNetlinkMessage;
use rtnetlink::packet_route::link::LinkFlags;
use rtnetlink::packet_route::neighbour::{NeighbourAddress, NeighbourAttribute, NeighbourMessage};
use rtnetlink::packet_route::route::RouteMessage;
use rtnetlink::{Handle, MulticastGroup};

use super::follow::Table;
use super::neighbours::{hardware_address, neighbour_request};
use super::route_message::next_hops;
use crate::routes::Gateway;

impl Table for Vec<Gateway> {
    const NAME: &'static str = "default gateways";
    const GROUPS: &'static [MulticastGroup] = &[
        MulticastGroup::Ipv4Route,
        MulticastGroup::Ipv6Route,
        MulticastGroup::Neigh,
        MulticastGroup::Link,
        MulticastGroup::Ipv4Ifaddr,
    ];

    async fn dump(handle: &Handle) -> io::Result<Self> {
        let next_hops: BTreeSet<_> = Self::ROUTES.dump().await?.iter().flat_map(gateways).collect();
        let mut table = Self::new();
        for (index, address) in next_hops {
            // One request each: neighbour tables can be long.
            let mac = get(handle, index, address).await.map_err(io::Error::other)?;
            table.push(Gateway { index, address, mac });
        }
        Ok(table)
    }

    fn apply(&mut self, notification: RouteNetlinkMessage) -> bool {
        let leads_through = |index| self.iter().any(|gateway| gateway.index == index);
        match notification {
            RouteNetlinkMessage::NewRoute(route) | RouteNetlinkMessage::DelRoute(route) => is_default(&route),
            // The kernel removes IPv4 routes with their link or its address and does not notify of them.
            RouteNetlinkMessage::NewLink(link) => {
                !link.header.flags.contains(LinkFlags::Up) && leads_through(link.header.index)
            }
            RouteNetlinkMessage::DelLink(link) => leads_through(link.header.index),
            RouteNetlinkMessage::DelAddress(address) => leads_through(address.header.index),
            RouteNetlinkMessage::NewNeighbour(neighbour) => {
                set_mac(self, &neighbour, hardware_address(&neighbour));
                false
            }
            RouteNetlinkMessage::DelNeighbour(neighbour) => {
                set_mac(self, &neighbour, None);
                false
            }
            _ => false,
        }
    }
}

fn set_mac(table: &mut [Gateway], neighbour: &NeighbourMessage, mac: Option<[u8; 6]>) {
    let address = neighbour.attributes.iter().find_map(|attribute| match attribute {
        NeighbourAttribute::Destination(NeighbourAddress::Inet(address)) => Some(IpAddr::V4(*address)),
        NeighbourAttribute::Destination(NeighbourAddress::Inet6(address)) => Some(IpAddr::V6(*address)),
        _ => None,
    });
    let index = neighbour.header.ifindex;
    for gateway in table.iter_mut().filter(|gateway| gateway.index == index && Some(gateway.address) == address) {
        gateway.mac = mac;
    }
}

/// Hardware address of one neighbour, if the kernel knows it. A kernel before Linux 5.0 does not answer; there notifications
/// are the only source.
async fn get(handle: &Handle, index: u32, address: IpAddr) -> Result<Option<[u8; 6]>, rtnetlink::Error> {
    let mut request = NetlinkMessage::from(neighbour_request(index, address));
    request.header.flags = NLM_F_REQUEST;
    let mut answers = pin!(handle.request(request)?);
    while let Some(answer) = answers.next().await {
        if let Ok(answer) = answer
            && let NetlinkPayload::InnerMessage(RouteNetlinkMessage::NewNeighbour(neighbour)) = answer.payload
        {
            return Ok(hardware_address(&neighbour));
        }
    }
    Ok(None)
}

fn is_default(route: &RouteMessage) -> bool {
    route.header.destination_prefix_length == 0
}

/// The gateways of a route, with the indexes of their links.
fn gateways(route: &RouteMessage) -> impl Iterator<Item = (u32, IpAddr)> {
    next_hops(route).unwrap_or_default().into_iter().filter_map(|hop| Some((hop.interface, hop.gateway?)))
}

#[cfg(test)]
mod tests {
    use std::net::Ipv4Addr;

    use rtnetlink::packet_route::route::{RouteAddress, RouteAttribute, RouteNextHop, RouteNextHopAttribute, RouteVia};

    use super::*;

    const ROUTER: RouteAddress = RouteAddress::Inet(Ipv4Addr::new(192, 0, 2, 254));

    fn found(attributes: Vec<RouteAttribute>) -> Vec<(u32, String)> {
        let mut route = RouteMessage::default();
        route.attributes = attributes;
        gateways(&route).map(|(index, address)| (index, address.to_string())).collect()
    }

    #[test]
    fn gateways_are_read_from_routes_with_one_next_hop_and_with_several() {
        let via = || RouteVia::Inet6("fe80::1".parse().expect("an address"));
        let [first, second] = [(7, RouteNextHopAttribute::Gateway(ROUTER)), (8, RouteNextHopAttribute::Via(via()))]
            .map(|(index, gateway)| {
                let mut next_hop = RouteNextHop::default();
                next_hop.interface_index = index;
                next_hop.attributes = vec![gateway];
                next_hop
            });
        let expected = [(7, "192.0.2.254".to_owned()), (8, "fe80::1".to_owned())];
        assert_eq!(found(vec![RouteAttribute::Oif(7), RouteAttribute::Gateway(ROUTER)]), expected[..1]);
        assert_eq!(found(vec![RouteAttribute::Via(via()), RouteAttribute::Oif(8)]), expected[1..]);
        assert_eq!(found(vec![RouteAttribute::MultiPath(vec![first, second])]), expected);
        assert_eq!(found(vec![RouteAttribute::Oif(7)]), [], "a route without a gateway");
    }
}

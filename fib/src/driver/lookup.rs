//! The kernel's choice of a route, as `ip route get fibmatch` shows it.

use std::io;
use std::net::IpAddr;

use ipnet::IpNet;
use rtnetlink::packet_route::RouteNetlinkMessage::{GetRoute, NewRoute};
use rtnetlink::packet_route::route::{RouteAttribute, RouteFlags, RouteMessage, RouteType};

use super::netlink::{Netlink, family_of};

/// The prefix length of the route that packets to an address take, if that is a unicast route.
///
/// # Errors
/// The kernel does not answer.
pub fn route_prefix_len(address: IpAddr) -> io::Result<Option<u8>> {
    let mut request = RouteMessage::default();
    request.header.address_family = family_of(address);
    request.header.destination_prefix_length = IpNet::from(address).prefix_len();
    request.header.flags = RouteFlags::FibMatch;
    request.attributes.push(RouteAttribute::Destination(address.into()));

    let Some(NewRoute(route)) = Netlink::open()?.get(GetRoute(request))? else { return Ok(None) };
    Ok((route.header.kind == RouteType::Unicast).then_some(route.header.destination_prefix_length))
}

//! The kernel's choice of a route, as `ip route get fibmatch` shows it.

use std::io;
use std::net::IpAddr;

use ipnet::IpNet;
use rtnetlink::packet_route::RouteNetlinkMessage::{GetRoute, NewRoute};
use rtnetlink::packet_route::route::{RouteAttribute, RouteFlags, RouteMessage, RouteType};

use super::netlink::{Netlink, family_of};

/// Whether packets to an address take a default route.
///
/// # Errors
/// The kernel does not answer.
pub fn takes_default_route(address: IpAddr) -> io::Result<bool> {
    let mut request = RouteMessage::default();
    request.header.address_family = family_of(address);
    request.header.destination_prefix_length = IpNet::from(address).prefix_len();
    request.header.flags = RouteFlags::FibMatch;
    request.attributes.push(RouteAttribute::Destination(address.into()));

    let Some(NewRoute(route)) = Netlink::open()?.get(GetRoute(request))? else { return Ok(false) };
    Ok(route.header.kind == RouteType::Unicast && route.header.destination_prefix_length == 0)
}

//! The kernel's choice of a route, as `ip route get fibmatch` shows it.

use std::io;
use std::net::IpAddr;

use ipnet::IpNet;
use rtnetlink::packet_route::RouteNetlinkMessage::{GetRoute, NewRoute};
use rtnetlink::packet_route::route::{RouteAttribute, RouteFlags, RouteMessage, RouteType};

use super::NetlinkKernel;
use super::netlink::{Netlink, family_of};
use crate::routes::MatchedRoute;

impl NetlinkKernel {
    /// The route that packets to an address take, if that is a unicast route.
    ///
    /// # Errors
    /// The kernel does not answer.
    pub fn look_up_route(&mut self, address: IpAddr) -> io::Result<Option<MatchedRoute>> {
        self.ask(|netlink| look_up(netlink, address))
    }
}

fn look_up(netlink: &mut Netlink, address: IpAddr) -> io::Result<Option<MatchedRoute>> {
    let mut request = RouteMessage::default();
    request.header.address_family = family_of(address);
    request.header.destination_prefix_length = IpNet::from(address).prefix_len();
    request.header.flags = RouteFlags::FibMatch;
    request.attributes.push(RouteAttribute::Destination(address.into()));

    let Some(NewRoute(route)) = netlink.get(GetRoute(request))? else { return Ok(None) };
    if route.header.kind != RouteType::Unicast {
        return Ok(None);
    }

    let prefix = IpNet::new(address, route.header.destination_prefix_length).map_err(io::Error::other)?.trunc();
    let mut matched = MatchedRoute { prefix, links: Vec::new(), has_gateway: false };
    for attribute in &route.attributes {
        if let RouteAttribute::Oif(index) = attribute {
            matched.links.push(*index);
        } else if let RouteAttribute::MultiPath(next_hops) = attribute {
            matched.links.extend(next_hops.iter().map(|next_hop| next_hop.interface_index));
        }
        matched.has_gateway |=
            matches!(attribute, RouteAttribute::Gateway(_) | RouteAttribute::Via(_) | RouteAttribute::MultiPath(_));
    }
    Ok(Some(matched))
}

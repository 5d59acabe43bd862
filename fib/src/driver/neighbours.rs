//! Single entries of the kernel's neighbour table.

use std::net::IpAddr;

use rtnetlink::packet_route::RouteNetlinkMessage;
use rtnetlink::packet_route::neighbour::{NeighbourAttribute, NeighbourMessage};

use super::netlink::{Netlink, family_of};

/// Hardware address of a neighbour on the link with this index, if the kernel knows it.
pub fn neighbour_mac(index: u32, address: IpAddr) -> Option<[u8; 6]> {
    let answer = Netlink::open().ok()?.get(neighbour_request(index, address)).ok()??;
    let RouteNetlinkMessage::NewNeighbour(neighbour) = answer else { return None };
    hardware_address(&neighbour)
}

/// The request for one entry.
pub(super) fn neighbour_request(index: u32, address: IpAddr) -> RouteNetlinkMessage {
    let mut message = NeighbourMessage::default();
    message.header.ifindex = index;
    message.header.family = family_of(address);
    message.attributes.push(NeighbourAttribute::Destination(address.into()));
    RouteNetlinkMessage::GetNeighbour(message)
}

/// Hardware address of a neighbour, if it is of Ethernet's size. A neighbour that has not answered has none.
pub(super) fn hardware_address(neighbour: &NeighbourMessage) -> Option<[u8; 6]> {
    for attribute in &neighbour.attributes {
        if let NeighbourAttribute::LinkLayerAddress(address) = attribute {
            return address.as_slice().try_into().ok();
        }
    }
    None
}

//! Single entries of the kernel's neighbour table, and the hardware addresses that a link receives for.

use std::collections::BTreeSet;
use std::io;
use std::net::IpAddr;

use rtnetlink::packet_route::neighbour::{NeighbourAttribute, NeighbourFlags, NeighbourMessage};
use rtnetlink::packet_route::{AddressFamily, RouteNetlinkMessage};

use super::netlink::{Netlink, family_of};

/// Hardware address of a neighbour on the link with this index, if the kernel knows it.
pub fn neighbour_mac(index: u32, address: IpAddr) -> Option<[u8; 6]> {
    let answer = Netlink::open().ok()?.get(neighbour_request(index, address)).ok()??;
    let RouteNetlinkMessage::NewNeighbour(neighbour) = answer else { return None };
    hardware_address(&neighbour)
}

/// The further unicast addresses of all links, each with the index of its link, as `bridge fdb` shows them with the flag `self`. Each
/// macvlan that is up adds its own to its parent, also from another network namespace.
///
/// # Errors
/// The kernel does not answer.
pub fn secondary_macs() -> io::Result<BTreeSet<(u32, [u8; 6])>> {
    let mut request = NeighbourMessage::default();
    request.header.family = AddressFamily::Bridge;

    let mut macs = BTreeSet::new();
    Netlink::open()?.dump(RouteNetlinkMessage::GetNeighbour(request), |answer| {
        if let RouteNetlinkMessage::NewNeighbour(entry) = answer
            && entry.header.flags.contains(NeighbourFlags::Own)
            && let Some(mac @ [first, ..]) = hardware_address(&entry)
            && first & 1 == 0
        {
            macs.insert((entry.header.ifindex, mac));
        }
    })?;
    Ok(macs)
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

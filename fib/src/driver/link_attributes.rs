//! The attributes of a link that are read on demand. Its alias is a text that `ip link` shows, and that lasts as long as the link.

use std::io;

use rtnetlink::LinkUnspec;
use rtnetlink::packet_route::RouteNetlinkMessage::{GetLink, NewLink, SetLink};
use rtnetlink::packet_route::link::LinkAttribute::{self, IfAlias, IfName, Stats64};

use super::netlink::Netlink;

fn attributes(index: u32) -> Option<Vec<LinkAttribute>> {
    let request = GetLink(LinkUnspec::new_with_ifindex(index).build());
    let NewLink(link) = Netlink::open().ok()?.get(request).ok()?? else { return None };
    Some(link.attributes)
}

/// The alias of the link with this index, if it has one.
pub fn alias(index: u32) -> Option<String> {
    attributes(index)?.into_iter().find_map(|attribute| if let IfAlias(text) = attribute { Some(text) } else { None })
}

/// The number of packets that the link with this index has received, before any filter.
pub fn received_packets(index: u32) -> Option<u64> {
    attributes(index)?
        .into_iter()
        .find_map(|attribute| if let Stats64(all) = attribute { Some(all.rx_packets) } else { None })
}

pub(super) fn link_name(index: u32) -> Option<String> {
    attributes(index)?.into_iter().find_map(|attribute| if let IfName(name) = attribute { Some(name) } else { None })
}

/// Sets the alias of a link.
///
/// # Errors
/// The link is gone, or the process lacks `CAP_NET_ADMIN`.
pub fn set_alias(index: u32, text: String) -> io::Result<()> {
    Netlink::open()?.request(SetLink(LinkUnspec::new_with_ifindex(index).append_attribute(IfAlias(text)).build()), 0)
}

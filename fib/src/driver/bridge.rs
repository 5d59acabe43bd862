//! Creates and changes bridges.

use std::io;

use ipnet::IpNet;
use rtnetlink::packet_route::RouteNetlinkMessage::{DelAddress, DelLink, NewLink, SetLink};
use rtnetlink::packet_route::address::{AddressAttribute, AddressMessage};
use rtnetlink::{LinkBridge, LinkUnspec};

use super::netlink::{Netlink, family_of};

/// Creates a bridge that is down, unless a link has this name. It has no ARP, so it never announces or counts as an uplink.
///
/// # Errors
/// The kernel lacks bridges, or the process `CAP_NET_ADMIN`.
pub fn create_bridge(name: &str) -> io::Result<()> {
    Netlink::open()?.create(NewLink(LinkBridge::new(name).down().arp(false).build()))
}

/// Removes the bridge with this index.
///
/// # Errors
/// The bridge is gone, or the process lacks `CAP_NET_ADMIN`.
pub fn remove_bridge(index: u32) -> io::Result<()> {
    Netlink::open()?.request(DelLink(LinkUnspec::new_with_ifindex(index).build()), 0)
}

/// Sets the hardware address of the bridge with this index, which then no longer follows those of its ports.
///
/// # Errors
/// The bridge is gone, or the process lacks `CAP_NET_ADMIN`.
pub fn set_bridge_mac(index: u32, mac: [u8; 6]) -> io::Result<()> {
    Netlink::open()?.request(SetLink(LinkUnspec::new_with_ifindex(index).address(mac.into()).build()), 0)
}

/// Removes an address from the bridge with this index.
///
/// # Errors
/// The address is gone, or the process lacks `CAP_NET_ADMIN`.
pub fn remove_bridge_address(index: u32, address: IpNet) -> io::Result<()> {
    let mut message = AddressMessage::default();
    message.header.family = family_of(address.addr());
    message.header.index = index;
    message.header.prefix_len = address.prefix_len();
    message.attributes.push(AddressAttribute::Local(address.addr()));
    Netlink::open()?.request(DelAddress(message), 0)
}

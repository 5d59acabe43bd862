//! A veth pair with both ends on the node. A packet that leaves by one end arrives at the other as if a client had sent it.

use std::io::{self, ErrorKind};
use std::net::{IpAddr, Ipv4Addr};

use rtnetlink::packet_route::RouteNetlinkMessage::{DelLink, NewAddress, NewLink, NewRoute, SetLink};
use rtnetlink::packet_route::address::AddressScope;
use rtnetlink::packet_route::link::{
    AfSpecInet, AfSpecUnspec, InetDevConfRequest, InfoData, InfoKind, InfoVeth, LinkAttribute,
};
use rtnetlink::packet_route::route::{RouteAttribute, RouteScope, RouteType};
use rtnetlink::{AddressMessageBuilder, LinkMessageBuilder, LinkUnspec, LinkVeth};

use super::local_route::local_table_route;
use super::netlink::Netlink;
use super::tunnel::LOOSE;

/// The hardware address of both ends: without ARP, a device sends to its own.
const MAC: [u8; 6] = [0x02, 0xfe, 0, 0, 0, 1];
/// The address of the receiving end. Without one, any `rp_filter` drops all that arrives.
const ADDRESS: Ipv4Addr = Ipv4Addr::new(169, 254, 77, 3);
const MTU: u32 = 65_535;

/// Creates the pair unless it exists, and restores its settings. Returns the index of `output`.
///
/// A host without IPv4 gets no address, which its routing daemon might take for a router ID, and its resolver for a sign of IPv4.
///
/// # Errors
/// The process lacks `CAP_NET_ADMIN`, or the kernel veth.
pub fn create_veth_pair(output: &str, input: &str, has_ipv4: bool) -> io::Result<u32> {
    let mut netlink = Netlink::open()?;
    // udev replaces an address that was not given at creation.
    let peer = LinkUnspec::new_with_name(input).address(MAC.into()).build();
    let pair = LinkMessageBuilder::<LinkVeth>::new_with_info_kind(InfoKind::Veth).name(output.to_owned());
    let pair = pair.address(MAC.into()).set_info_data(InfoData::Veth(vec![InfoVeth::Peer(peer)]));
    netlink.create(NewLink(pair.build()))?;

    let output = netlink.link(output)?.ok_or(ErrorKind::NotFound)?.header.index;
    let input = netlink.link(input)?.ok_or(ErrorKind::NotFound)?.header.index;

    // `/proc/sys` is read-only in a container.
    let settings = vec![
        InetDevConfRequest::Forwarding(1),
        InetDevConfRequest::RpFilter(LOOSE),
        InetDevConfRequest::AcceptLocal(1),
    ];
    let settings = LinkAttribute::AfSpecUnspec(vec![AfSpecUnspec::Inet(vec![AfSpecInet::DevConfRequest(settings)])]);
    for end in [LinkUnspec::new_with_ifindex(input).append_attribute(settings), LinkUnspec::new_with_ifindex(output)] {
        netlink.request(SetLink(end.address(MAC.into()).mtu(MTU).arp(false).up().build()), 0)?;
    }

    if has_ipv4 {
        let mut address = AddressMessageBuilder::<Ipv4Addr>::new().ifindex(input).address(ADDRESS, 32).build();
        address.header.scope = AddressScope::Host;
        netlink.create(NewAddress(address))?;
    }
    Ok(output)
}

/// Whether the receiving end still has its sysctls. udev applies the host's files to each new device (systemd's `99-systemd.rules`), and
/// `sysctl --system` to all. RHEL 9 has `net.ipv4.conf.*.rp_filter = 1` there.
pub fn has_veth_settings(input: &str) -> bool {
    for (name, desired) in [("forwarding", 1), ("rp_filter", LOOSE), ("accept_local", 1)] {
        let value = std::fs::read_to_string(format!("/proc/sys/net/ipv4/conf/{input}/{name}"));
        if value.is_ok_and(|value| value.trim().parse() != Ok(desired)) {
            return false;
        }
    }
    true
}

/// Routes an address to the end with this name, so that packets from that address pass every reverse path check there. The route is in
/// the table `local`, which no routing daemon exports, and goes with the device.
///
/// # Errors
/// The device is down, or lacks the address family.
pub fn route_to_veth(address: IpAddr, end: &str) -> io::Result<()> {
    let mut netlink = Netlink::open()?;
    let index = netlink.link(end)?.ok_or(ErrorKind::NotFound)?.header.index;

    let mut route = local_table_route(address, index);
    route.header.scope = RouteScope::Link;
    route.header.kind = RouteType::Unicast;
    route.attributes.push(RouteAttribute::Oif(index));
    netlink.create(NewRoute(route))
}

/// Removes the pair with this end, if it exists.
///
/// # Errors
/// The process lacks `CAP_NET_ADMIN`.
pub fn remove_veth_pair(end: &str) -> io::Result<()> {
    let mut netlink = Netlink::open()?;
    let Some(link) = netlink.link(end)? else { return Ok(()) };
    netlink.request(DelLink(LinkUnspec::new_with_ifindex(link.header.index).build()), 0)
}

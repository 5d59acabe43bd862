//! Creates and removes a [`Tunnel`].

use std::collections::BTreeSet;
use std::io;
use std::net::{IpAddr, Ipv4Addr};

use rtnetlink::packet_core::{NLM_F_CREATE, NLM_F_EXCL, NLM_F_REPLACE};
use rtnetlink::packet_route::address::AddressScope;
use rtnetlink::packet_route::link::{
    AfSpecInet, AfSpecUnspec, InetDevConfRequest, InfoData, InfoVxlan, LinkAttribute, LinkInfo, LinkMessage,
};
use rtnetlink::packet_route::neighbour::{NeighbourAttribute, NeighbourFlags, NeighbourMessage, NeighbourState};
use rtnetlink::packet_route::{AddressFamily, RouteNetlinkMessage};
use rtnetlink::{AddressMessageBuilder, LinkUnspec, LinkVxlan};

use super::netlink::{Netlink, family_of};
use crate::tunnel::{Neighbor, Tunnel};

const VNI: u32 = 179;
/// The address of the device on every node. Without one, any `rp_filter` drops all that arrives (`__fib_validate_source` in Linux).
const ADDRESS: Ipv4Addr = Ipv4Addr::new(169, 254, 77, 1);
/// The value of `rp_filter` that accepts a client's packet although the route to the client has another interface.
pub(super) const LOOSE: u32 = 2;

/// The writer of a tunnel device. The device outlives it.
#[derive(Debug)]
pub struct TunnelWriter {
    name: String,
    /// The neighbours that were written last.
    neighbors: BTreeSet<Neighbor>,
}

// === impl TunnelWriter ===

impl TunnelWriter {
    /// The writer of the device with this name.
    pub fn new(name: &str) -> Self {
        Self { name: name.to_owned(), neighbors: BTreeSet::new() }
    }

    /// Creates the device unless it exists as desired, and returns its index. A new one is down, so its port is closed.
    ///
    /// # Errors
    /// The process lacks `CAP_NET_ADMIN`, or the kernel VXLAN.
    pub fn create(&self, tunnel: &Tunnel) -> io::Result<u32> {
        let mut netlink = Netlink::open()?;
        let local = match tunnel.local.ip() {
            IpAddr::V4(address) => InfoVxlan::Local(address),
            IpAddr::V6(address) => InfoVxlan::Local6(address),
        };
        let port = InfoVxlan::Port(tunnel.local.port());
        if let Some(link) = netlink.link(&self.name)?
            && has_options(&link, [&local, &port])
        {
            return Ok(link.header.index);
        }

        self.remove()?;
        let link = LinkVxlan::new(&self.name, VNI).append_info_data(local).append_info_data(port).learning(false);
        // Without ARP, no address is announced on the device.
        let link = link.address(tunnel.mac.into()).arp(false).build();
        netlink.request(RouteNetlinkMessage::NewLink(link), NLM_F_CREATE | NLM_F_EXCL)?;
        Ok(netlink.link(&self.name)?.ok_or(io::ErrorKind::NotFound)?.header.index)
    }

    /// Brings the device up, with its neighbours.
    ///
    /// # Errors
    /// The kernel refuses, as when the port is in use.
    pub fn configure(&mut self, index: u32, tunnel: &Tunnel) -> io::Result<()> {
        let mut netlink = Netlink::open()?;
        let replace = NLM_F_CREATE | NLM_F_REPLACE;

        // `/proc/sys` is read-only in a container.
        let settings = vec![InetDevConfRequest::RpFilter(LOOSE)];
        let settings =
            LinkAttribute::AfSpecUnspec(vec![AfSpecUnspec::Inet(vec![AfSpecInet::DevConfRequest(settings)])]);
        let link = LinkUnspec::new_with_ifindex(index).mtu(tunnel.mtu).append_attribute(settings).up().build();
        netlink.request(RouteNetlinkMessage::SetLink(link), 0)?;

        let mut address = AddressMessageBuilder::<Ipv4Addr>::new().ifindex(index).address(ADDRESS, 32).build();
        address.header.scope = AddressScope::Host;
        netlink.create(RouteNetlinkMessage::NewAddress(address))?;

        for entry in self.neighbors.difference(&tunnel.neighbors).flat_map(|neighbor| entries(index, neighbor)) {
            // It may have gone with an earlier device.
            netlink.request(RouteNetlinkMessage::DelNeighbour(entry), 0).ok();
        }
        self.neighbors.clone_from(&tunnel.neighbors);
        for entry in tunnel.neighbors.iter().flat_map(|neighbor| entries(index, neighbor)) {
            netlink.request(RouteNetlinkMessage::NewNeighbour(entry), replace)?;
        }
        Ok(())
    }

    /// Removes the device, if it exists.
    ///
    /// # Errors
    /// The process lacks `CAP_NET_ADMIN`.
    pub fn remove(&self) -> io::Result<()> {
        let mut netlink = Netlink::open()?;
        let Some(link) = netlink.link(&self.name)?.filter(|link| has_options(link, [&InfoVxlan::Id(VNI)])) else {
            return Ok(());
        };
        netlink.request(RouteNetlinkMessage::DelLink(LinkUnspec::new_with_ifindex(link.header.index).build()), 0)
    }
}

fn has_options<const N: usize>(link: &LinkMessage, desired: [&InfoVxlan; N]) -> bool {
    for attribute in &link.attributes {
        let LinkAttribute::LinkInfo(infos) = attribute else { continue };
        for info in infos {
            if let LinkInfo::Data(InfoData::Vxlan(options)) = info {
                return desired.into_iter().all(|option| options.contains(option));
            }
        }
    }
    false
}

/// The entries of a neighbour: its hardware address, and the remote end of that in the forwarding database.
fn entries(index: u32, neighbor: &Neighbor) -> [NeighbourMessage; 2] {
    let entry = |family, flags, address: IpAddr| {
        let mut entry = NeighbourMessage::default();
        entry.header.family = family;
        entry.header.ifindex = index;
        entry.header.state = NeighbourState::Permanent;
        entry.header.flags = flags;
        entry.attributes.push(NeighbourAttribute::Destination(address.into()));
        entry.attributes.push(NeighbourAttribute::LinkLayerAddress(neighbor.mac.into()));
        entry
    };
    [
        entry(family_of(neighbor.address), NeighbourFlags::empty(), neighbor.address),
        entry(AddressFamily::Bridge, NeighbourFlags::Own, neighbor.remote),
    ]
}

//! The way in which a node reaches the others.

use std::collections::BTreeSet;
use std::net::IpAddr;

use ferrolb_fib::links::Links;
use ipnet::IpNet;

use super::uplinks::Uplinks;
use crate::plan::Snapshot;

/// MTU of the tunnel on a node without an uplink.
const ETHERNET_MTU: u32 = 1500;

/// The way in which a node reaches the others.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct LocalNode {
    /// The gossip address, and at most one of the other family on the same link.
    pub addresses: Vec<IpAddr>,
    /// Index of that link.
    pub index: u32,
    /// Hardware address of that link; `None`: it is no Ethernet.
    pub mac: Option<[u8; 6]>,
    /// The subnets of that link.
    pub subnets: Vec<IpNet>,
    /// MTU of that link, which is the size of probes.
    pub link_mtu: u16,
    /// Whether that link has lost its carrier or the gossip address.
    pub has_lost_link: bool,
    /// Whether neither that link nor any that the addresses of Services depend on has a carrier.
    pub is_unplugged: bool,
    /// Names of the links at which packets of clients arrive.
    pub uplinks: BTreeSet<String>,
    /// The largest MTU of those.
    pub mtu: u32,
    /// UDP port of the tunnel.
    pub tunnel_port: Option<u16>,
}

impl LocalNode {
    /// The node without a tunnel; `None`: no link has the gossip address.
    pub(super) fn new(snapshot: &Snapshot, links: &Links, uplinks: &Uplinks) -> Option<Self> {
        let link = links.get(uplinks.gossip?)?;
        let gossip = snapshot.view.me.addr.ip();
        let internal_ips = snapshot.node(&snapshot.me).map_or(&[][..], |node| &node.internal_ips);
        let is_other = |address: &IpAddr| match address {
            IpAddr::V4(address) => gossip.is_ipv6() && !address.is_loopback() && !address.is_link_local(),
            IpAddr::V6(address) => gossip.is_ipv4() && !address.is_loopback() && !address.is_unicast_link_local(),
        };
        let others = link.addresses.iter().map(IpNet::addr).filter(is_other);
        let other = others.min_by_key(|address| !internal_ips.contains(address));

        let serving: Vec<_> = uplinks.scopes.iter().filter(|(_, scopes)| !scopes.is_empty()).collect();
        let has_carrier = |index: u32| links.get(index).is_some_and(|link| link.carrier);
        let is_unplugged =
            !link.carrier && !serving.is_empty() && !serving.iter().any(|(index, _)| has_carrier(**index));

        let uplinks = uplinks.names.clone();
        let mtu = uplinks.iter().filter_map(|name| Some(links.by_name(name)?.mtu)).max().unwrap_or(ETHERNET_MTU);
        Some(Self {
            addresses: [gossip].into_iter().chain(other).collect(),
            index: link.index,
            mac: link.mac.filter(|_| link.arp && !link.loopback),
            subnets: link.addresses.iter().map(IpNet::trunc).chain(link.on_link().into_keys()).collect(),
            has_lost_link: !link.carrier,
            is_unplugged,
            // The link may be the loopback.
            link_mtu: link.mtu.min(mtu).try_into().unwrap_or(u16::MAX),
            mtu,
            uplinks,
            tunnel_port: None,
        })
    }

    /// The address of this node in the family of another address.
    pub(crate) fn address_like(&self, other: IpAddr) -> Option<IpAddr> {
        self.addresses.iter().copied().find(|address| address.is_ipv4() == other.is_ipv4())
    }

    /// Whether another node's address is on the link.
    pub(crate) fn is_on_link(&self, address: IpAddr) -> bool {
        self.mac.is_some() && self.subnets.iter().any(|subnet| subnet.contains(&address))
    }
}

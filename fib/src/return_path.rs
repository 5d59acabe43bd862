//! The return path: replies of Services leave by the link of their request, through that link's gateway.

use std::net::IpAddr;
use std::ops::RangeInclusive;

use ipnet::IpNet;

use crate::links::{Link, Links};
use crate::numbers::RETURN_PATH_TABLES;

/// The return path of all nodes.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct ReturnPath {
    /// At most 15 gateways, each with its interface if one is named.
    pub gateways: Vec<(IpAddr, Option<String>)>,
    /// The four bits of a mark that hold the place of a gateway in the list.
    pub mask: u32,
    /// The destinations of the connections.
    pub pools: Vec<RangeInclusive<IpAddr>>,
}

/// A gateway that is on a link of this node.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ReturnRoute {
    /// The gateway.
    pub gateway: IpAddr,
    /// Index of the link.
    pub index: u32,
    /// Name of the link.
    pub interface: String,
    /// The link's subnets in the family of the gateway. Clients there get their replies directly.
    pub subnets: Vec<IpNet>,
    /// The mark of the connections.
    pub mark: u32,
    /// Number of the routing table.
    pub table: u32,
}

impl ReturnPath {
    /// The routes of a node with these links, and those that are ignored because their link has an earlier one of the same family.
    pub fn routes(&self, links: &Links) -> (Vec<ReturnRoute>, Vec<ReturnRoute>) {
        let mut routes: Vec<ReturnRoute> = Vec::new();
        let mut ignored = Vec::new();
        for (place, (gateway, interface)) in (1_u32..).zip(&self.gateways) {
            let Some(link) = link_of(*gateway, interface.as_deref(), links) else { continue };
            let has_family = |address: IpAddr| address.is_ipv4() == gateway.is_ipv4();
            let route = ReturnRoute {
                gateway: *gateway,
                index: link.index,
                interface: link.name.clone(),
                subnets: link.on_link().into_keys().filter(|subnet| has_family(subnet.addr())).collect(),
                mark: place.wrapping_shl(self.mask.trailing_zeros()),
                table: RETURN_PATH_TABLES.start() + place - 1,
            };

            if routes.iter().any(|other| other.index == link.index && has_family(other.gateway)) {
                ignored.push(route);
            } else {
                routes.push(route);
            }
        }
        (routes, ignored)
    }
}

/// The working link with the longest prefix that contains a gateway. A VRF has its own return path.
fn link_of<'a>(gateway: IpAddr, interface: Option<&str>, links: &'a Links) -> Option<&'a Link> {
    let mut found = Vec::new();
    for link in links.iter().filter(|link| link.up && link.carrier && !link.loopback && links.vrf_of(link).is_none()) {
        if interface.is_none_or(|name| name == link.name) {
            let prefixes = link.addresses.iter().copied().chain(link.on_link().into_keys());
            found.extend(prefixes.filter(|net| net.contains(&gateway)).map(|net| (net.prefix_len(), link)));
        }
    }
    found.into_iter().max_by_key(|(len, _)| *len).map(|(_, link)| link)
}

//! The return path: replies of Services leave by the link of their request, through that link's gateway.

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::ops::RangeInclusive;

use ipnet::IpNet;

use crate::links::{Link, Links};
use crate::numbers::RETURN_PATH_TABLES;

/// Gateways, each with its interface if one is named, by their place from 1 to 15. The place determines mark and table.
pub type Gateways = BTreeMap<u32, (IpAddr, Option<String>)>;

/// The return path of a node.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct ReturnPath {
    /// At most 15 gateways, each with its interface if one is named.
    pub gateways: Vec<(IpAddr, Option<String>)>,
    /// The gateways that open connections may have been marked for.
    pub earlier: Gateways,
    /// The four bits of a mark that hold the place of a gateway.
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
    /// The place of each gateway: the one that it had, else its position in the list, else the first free one.
    pub fn places(&self) -> Vec<u32> {
        let mut places = Vec::new();
        for (address, interface) in &self.gateways {
            let is_same = |other: &Option<String>| other == interface || other.is_none() || interface.is_none();
            let mut free = self.earlier.iter().filter(|(place, _)| !places.contains(&Some(**place)));
            let kept = free.find(|(_, (other, on))| other == address && is_same(on));
            places.push(kept.map(|(place, _)| *place));
        }

        let mut taken: Vec<u32> = places.iter().flatten().copied().collect();
        for (position, place) in (1..).zip(&mut places).filter(|(_, place)| place.is_none()) {
            *place = [position].into_iter().chain(1..=15).find(|free| !taken.contains(free));
            taken.extend(*place);
        }
        places.into_iter().flatten().collect()
    }

    /// The gateways by their places.
    pub fn by_place(&self) -> Gateways {
        self.places().into_iter().zip(self.gateways.clone()).collect()
    }

    /// The routes of a node with these links, and those that are ignored because their link has an earlier one of the same family.
    pub fn routes(&self, links: &Links) -> (Vec<ReturnRoute>, Vec<ReturnRoute>) {
        let mut routes: Vec<ReturnRoute> = Vec::new();
        let mut ignored = Vec::new();
        for (place, (gateway, interface)) in self.places().into_iter().zip(&self.gateways) {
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

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn gateways() -> impl Strategy<Value = Vec<(IpAddr, Option<String>)>> {
        let all: Vec<_> = (1..=20).map(|host| (IpAddr::from([192, 0, 2, host]), None)).collect();
        prop::sample::subsequence(all, 0..=15).prop_shuffle()
    }

    proptest! {
        #[test]
        fn a_gateway_keeps_its_place_whatever_happens_to_the_list(before in gateways(), after in gateways()) {
            let earlier = ReturnPath { gateways: before, ..ReturnPath::default() }.by_place();
            let now = ReturnPath { gateways: after.clone(), earlier: earlier.clone(), ..ReturnPath::default() }.by_place();

            prop_assert!(now.len() == after.len() && now.keys().all(|place| (1..=15).contains(place)));
            for (place, gateway) in earlier.iter().filter(|(_, gateway)| after.contains(gateway)) {
                prop_assert_eq!(&now[place], gateway);
            }
        }
    }
}

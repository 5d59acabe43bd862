//! The facts by which nodes pass each other the packets of established connections.

use std::collections::BTreeSet;
use std::net::IpAddr;

use serde::{Deserialize, Serialize};

use crate::tlv;

/// Tags of the items: an address of 4 or 16 bytes, a hardware address, a port, two addresses, and three empty ones.
const ADDRESS: u8 = 1;
const MAC: u8 = 2;
const TUNNEL_PORT: u8 = 3;
const RANGE: u8 = 4;
const REACHES_ALL: u8 = 5;
const NO_FLOWS: u8 = 6;
const UNCOUNTED_FLOWS: u8 = 7;

/// The facts of a node that takes part in rings.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct RingFacts {
    /// The gossip address, and at most one of the other family on the same link. Empty while the speaker starts.
    pub addresses: Vec<IpAddr>,
    /// Hardware address of that link; `None`: the node can be reached only by the tunnel.
    pub mac: Option<[u8; 6]>,
    /// UDP port of the tunnel.
    pub tunnel_port: Option<u16>,
    /// First and last addresses of ranges for which the node may have connections, besides the addresses that it has claimed. At most
    /// [`RingFacts::MAX_RANGES`].
    pub ranges: Vec<(IpAddr, IpAddr)>,
    /// Whether the node knows of no lasting obstacle to passing packets to the others, so that a move keeps connections. Releases up to
    /// 0.5.0 also say no while they start, are alone, or a node fails.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub reaches_all: bool,
    /// The addresses for which the node may have UDP flows, besides those that it has claimed.
    #[serde(default, skip_serializing_if = "UdpFlows::are_in_ranges")]
    pub udp_flows: UdpFlows,
}

/// What a node knows of its UDP flows.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub enum UdpFlows {
    /// It may have some for any address in [`RingFacts::ranges`].
    #[default]
    InRanges,
    /// It has only TCP connections there.
    None,
    /// Its speaker has started, and has not read conntrack yet. It may have some for any address.
    Uncounted,
}

impl UdpFlows {
    #[expect(clippy::trivially_copy_pass_by_ref, reason = "serde passes a reference")]
    fn are_in_ranges(&self) -> bool {
        *self == Self::InRanges
    }
}

// === impl RingFacts ===

impl RingFacts {
    /// Maximum number of ranges.
    pub const MAX_RANGES: usize = 16;

    /// The ranges that cover these addresses and as few others as possible.
    pub fn ranges_of(addresses: &BTreeSet<IpAddr>) -> Vec<(IpAddr, IpAddr)> {
        let mut gaps = Vec::new();
        for (before, after) in addresses.iter().zip(addresses.iter().skip(1)) {
            let distance = match (before, after) {
                (IpAddr::V4(before), IpAddr::V4(after)) => (after.to_bits() - before.to_bits()).into(),
                (IpAddr::V6(before), IpAddr::V6(after)) => after.to_bits() - before.to_bits(),
                _ => u128::MAX,
            };
            if distance > 1 {
                gaps.push((distance, *after));
            }
        }
        gaps.sort_unstable();
        let starts: BTreeSet<IpAddr> = gaps.iter().rev().take(Self::MAX_RANGES - 1).map(|(_, after)| *after).collect();

        let mut ranges: Vec<(IpAddr, IpAddr)> = Vec::new();
        for address in addresses {
            match ranges.last_mut() {
                Some((_, last)) if !starts.contains(address) => *last = *address,
                _ => ranges.push((*address, *address)),
            }
        }
        ranges
    }

    /// Whether an address is in one of the ranges.
    pub fn covers(&self, address: IpAddr) -> bool {
        self.ranges.iter().any(|(first, last)| (*first..=*last).contains(&address))
    }

    /// Truncates the facts to their limits.
    pub(crate) fn bounded(mut self) -> Self {
        self.addresses.truncate(2);
        self.ranges.truncate(Self::MAX_RANGES);
        self
    }

    pub(crate) fn encode(&self) -> Vec<u8> {
        let mut out = Vec::new();
        for address in &self.addresses {
            tlv::write(&mut out, ADDRESS, &octets(*address));
        }
        if let Some(mac) = &self.mac {
            tlv::write(&mut out, MAC, mac);
        }
        if let Some(port) = self.tunnel_port {
            tlv::write(&mut out, TUNNEL_PORT, &port.to_be_bytes());
        }
        for (first, last) in &self.ranges {
            tlv::write(&mut out, RANGE, &[octets(*first), octets(*last)].concat());
        }
        if self.reaches_all {
            tlv::write(&mut out, REACHES_ALL, &[]);
        }
        match self.udp_flows {
            UdpFlows::InRanges => {}
            UdpFlows::None => tlv::write(&mut out, NO_FLOWS, &[]),
            UdpFlows::Uncounted => tlv::write(&mut out, UNCOUNTED_FLOWS, &[]),
        }
        out
    }

    /// Decodes the facts. Unknown tags and invalid items are ignored.
    pub(crate) fn decode(bytes: &[u8]) -> Self {
        let mut facts = Self::default();
        for (tag, item) in tlv::items(bytes) {
            match tag {
                ADDRESS => facts.addresses.extend(address(item)),
                MAC => facts.mac = item.first_chunk().copied(),
                TUNNEL_PORT => facts.tunnel_port = item.first_chunk().copied().map(u16::from_be_bytes),
                RANGE => {
                    let (first, last) = item.split_at(item.len() / 2);
                    facts.ranges.extend(address(first).zip(address(last)));
                }
                REACHES_ALL => facts.reaches_all = true,
                NO_FLOWS => facts.udp_flows = UdpFlows::None,
                UNCOUNTED_FLOWS => facts.udp_flows = UdpFlows::Uncounted,
                _ => {}
            }
        }
        facts
    }
}

fn octets(address: IpAddr) -> Vec<u8> {
    match address {
        IpAddr::V4(address) => address.octets().into(),
        IpAddr::V6(address) => address.octets().into(),
    }
}

fn address(octets: &[u8]) -> Option<IpAddr> {
    let ipv4 = <[u8; 4]>::try_from(octets).map(IpAddr::from);
    ipv4.or_else(|_| <[u8; 16]>::try_from(octets).map(IpAddr::from)).ok()
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;
    use crate::testing::cases;

    proptest! {
        #![proptest_config(cases())]

        #[test]
        fn ranges_cover_all_addresses_and_are_read_as_written(
            all in prop::collection::btree_set(any::<IpAddr>(), 0..80),
            udp_flows in prop::sample::select(&[UdpFlows::InRanges, UdpFlows::None, UdpFlows::Uncounted]),
        ) {
            let addresses = all.iter().copied().take(2).collect();
            let ranges = RingFacts::ranges_of(&all);
            let facts = RingFacts { addresses, mac: Some([2; 6]), tunnel_port: Some(7947), ranges, reaches_all: true, udp_flows };
            prop_assert_eq!(&RingFacts::decode(&facts.encode()).bounded(), &facts);
            prop_assert!(all.iter().all(|address| facts.covers(*address)));
        }

        #[test]
        fn few_addresses_are_covered_exactly(hosts in prop::collection::btree_set(any::<u8>(), 0..=RingFacts::MAX_RANGES)) {
            let address = |host| IpAddr::from([192, 0, 2, host]);
            let ranges = RingFacts::ranges_of(&hosts.iter().copied().map(address).collect());
            let facts = RingFacts { ranges, ..RingFacts::default() };
            prop_assert!((0..=255).all(|host| facts.covers(address(host)) == hosts.contains(&host)));
        }

        #[test]
        fn fuzzed_items_give_facts_that_can_be_written_again(
            items in prop::collection::vec((0..9_u8, prop::collection::vec(any::<u8>(), 0..34)), 0..40),
        ) {
            let mut bytes = Vec::new();
            for (tag, value) in items {
                tlv::write(&mut bytes, tag, &value);
            }
            let facts = RingFacts::decode(&bytes);
            prop_assert_eq!(RingFacts::decode(&facts.encode()), facts);
        }
    }
}

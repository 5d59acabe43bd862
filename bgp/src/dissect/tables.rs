//! Dumps of RIBs in MRT files (RFC 6396 section 4.3, TABLE_DUMP_V2).

use std::net::{IpAddr, Ipv4Addr};
use std::time::{SystemTime, UNIX_EPOCH};

use bytes::{BufMut as _, BytesMut};
use ipnet::IpNet;

use crate::wire::{Attributes, encode_table_attributes};

const TABLE_DUMP_V2: u16 = 13;
/// Record subtypes.
const PEER_INDEX_TABLE: u16 = 1;
const RIB_IPV4_UNICAST: u16 = 2;
const RIB_IPV6_UNICAST: u16 = 4;
/// Bits of the peer type: an IPv6 address, and a four-octet AS number.
const IPV6: u8 = 1;
const FOUR_OCTET_AS: u8 = 2;

/// An entry of the PEER_INDEX_TABLE.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct TablePeer {
    /// BGP Identifier.
    pub router_id: Ipv4Addr,
    /// Address.
    pub address: IpAddr,
    /// AS number.
    pub asn: u32,
}

/// Writer of a RIB dump: the peer index table, then a record for each prefix with its routes. Path identifiers are left out.
#[derive(Debug)]
pub struct Tables {
    seconds: u32,
    sequence: u32,
    out: Vec<u8>,
}

// === impl Tables ===

impl Tables {
    /// Begins a dump. `collector` is the BGP Identifier of the dumping speaker; prefixes refer to peers by their index.
    pub fn new(at: SystemTime, collector: Ipv4Addr, view: &str, peers: &[TablePeer]) -> Self {
        let seconds = at.duration_since(UNIX_EPOCH).unwrap_or_default().as_secs();
        let mut tables = Self { seconds: u32::try_from(seconds).unwrap_or(u32::MAX), sequence: 0, out: Vec::new() };
        let mut body = Vec::new();
        body.put_slice(&collector.octets());
        put_value(&mut body, view.as_bytes());
        body.put_u16(u16::try_from(peers.len()).unwrap_or(u16::MAX));
        for peer in peers.iter().take(usize::from(u16::MAX)) {
            let address = peer.address.to_canonical();
            body.put_u8(FOUR_OCTET_AS | if address.is_ipv6() { IPV6 } else { 0 });
            body.put_slice(&peer.router_id.octets());
            match address {
                IpAddr::V4(address) => body.put_slice(&address.octets()),
                IpAddr::V6(address) => body.put_slice(&address.octets()),
            }
            body.put_u32(peer.asn);
        }
        tables.record(PEER_INDEX_TABLE, &body);
        tables
    }

    /// Appends a prefix with its routes: the index of each peer, and the attributes.
    pub fn prefix<'a>(&mut self, prefix: IpNet, entries: impl IntoIterator<Item = (u16, &'a Attributes)>) {
        let (mut count, mut list) = (0_u16, Vec::new());
        for (peer, attributes) in entries {
            let mut encoded = BytesMut::new();
            encode_table_attributes(attributes, &mut encoded);
            list.put_u16(peer);
            list.put_u32(self.seconds);
            put_value(&mut list, &encoded);
            count = count.saturating_add(1);
        }
        let mut body = Vec::new();
        body.put_u32(self.sequence);
        body.put_u8(prefix.prefix_len());
        let octets = usize::from(prefix.prefix_len().div_ceil(8));
        let subtype = match prefix.network() {
            IpAddr::V4(network) => {
                body.extend(network.octets().iter().take(octets));
                RIB_IPV4_UNICAST
            }
            IpAddr::V6(network) => {
                body.extend(network.octets().iter().take(octets));
                RIB_IPV6_UNICAST
            }
        };
        body.put_u16(count);
        body.extend(list);
        self.sequence = self.sequence.wrapping_add(1);
        self.record(subtype, &body);
    }

    /// Returns the encoded dump.
    pub fn finish(self) -> Vec<u8> {
        self.out
    }

    fn record(&mut self, subtype: u16, body: &[u8]) {
        self.out.put_u32(self.seconds);
        self.out.put_u16(TABLE_DUMP_V2);
        self.out.put_u16(subtype);
        self.out.put_u32(u32::try_from(body.len()).unwrap_or(u32::MAX));
        self.out.extend_from_slice(body);
    }
}

/// Appends a two-octet length and the value, truncated to 65,535 octets.
fn put_value(out: &mut Vec<u8>, octets: &[u8]) {
    let length = u16::try_from(octets.len()).unwrap_or(u16::MAX);
    out.put_u16(length);
    out.extend(octets.iter().take(usize::from(length)));
}

#[cfg(test)]
mod tests {
    use bgpkit_parser::BgpkitParser;

    use super::*;
    use crate::wire::{AsPath, AsSegment, Community, LargeCommunity, NextHop, SegmentKind};

    #[test]
    fn bgpkit_parser_reads_the_dump() {
        let peers = [("192.0.2.1", 64_601), ("2001:db8::1", 4_200_000_001)].map(|(address, asn)| TablePeer {
            router_id: Ipv4Addr::new(192, 0, 2, 1),
            address: address.parse().unwrap(),
            asn,
        });
        let path = AsPath(vec![AsSegment { kind: SegmentKind::Sequence, asns: vec![4_200_000_002, 7] }]);
        let with = |next_hop| Attributes {
            as_path: path.clone(),
            local_pref: Some(300),
            communities: vec![Community(64_512 << 16 | 7)],
            large_communities: vec![LargeCommunity { global: 1, local1: 2, local2: 3 }],
            ..Attributes::new(next_hop)
        };
        let near = with(NextHop::Address("192.0.2.9".parse().unwrap()));
        let far = with(NextHop::Address("2001:db8::9".parse().unwrap()));
        let local =
            with(NextHop::LinkLocal { global: "2001:db8::9".parse().unwrap(), link_local: "fe80::9".parse().unwrap() });
        let at = UNIX_EPOCH + std::time::Duration::from_secs(1_700_000_000);
        let mut tables = Tables::new(at, Ipv4Addr::new(10, 0, 0, 1), "node-1", &peers);
        tables.prefix("198.51.100.0/25".parse().unwrap(), [(0, &near), (1, &far)]);
        tables.prefix("2001:db8:1::/48".parse().unwrap(), [(1, &local)]);
        let file = tables.finish();
        let read: Vec<_> = BgpkitParser::from_reader(file.as_slice()).into_iter().collect();
        let seen: Vec<_> = read
            .iter()
            .map(|elem| (elem.prefix.to_string(), elem.peer_ip.to_string(), elem.next_hop.unwrap().to_string()))
            .collect();
        let expected = [
            ("198.51.100.0/25", "192.0.2.1", "192.0.2.9"),
            ("198.51.100.0/25", "2001:db8::1", "2001:db8::9"),
            ("2001:db8:1::/48", "2001:db8::1", "2001:db8::9"),
        ];
        assert_eq!(seen, expected.map(|(a, b, c)| (a.to_owned(), b.to_owned(), c.to_owned())));
        for elem in &read {
            assert_eq!(elem.as_path.as_ref().unwrap().to_string(), "4200000002 7");
            assert_eq!(elem.local_pref, Some(300));
            assert_eq!(elem.communities.as_ref().unwrap().len(), 2);
            assert_eq!(elem.timestamp.to_string(), "1700000000");
        }
    }
}

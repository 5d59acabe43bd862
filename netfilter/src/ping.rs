//! The table that lets a node answer ping for the addresses of Services. `tests/netns/ping.nft` shows one.
//!
//! A request passes the host's firewall as one for the node's own address, and then gets the Service's address back. Linux answers it in
//! IPv6 (`icmpv6_echo_reply`). In IPv4 it sends nothing from an address that is not local, so the speaker sends the [`reply`].

use std::collections::{BTreeMap, BTreeSet};
use std::net::{IpAddr, Ipv4Addr};
use std::time::Duration;

use pnet_packet::Packet as _;
use pnet_packet::ipv4::Ipv4Packet;
use pnet_packet::util::checksum;

use crate::numbers::{AFTER_DNAT, AFTER_FIREWALL};
use crate::probe::{echo_reply, echo_request};
use crate::statement::Field::{Destination, OriginalDestination, Protocol, Ttl};
use crate::statement::Statement::{self, In};
use crate::statement::{ICMP_TYPE, goto, is, octets};
use crate::table::{Family, Hook, Set, SetKind, Table, Translation};

/// Name of the table.
pub const TABLE: &str = "ferrolb-ping";
/// Time after the last renewal for which the rules have an effect.
pub const LEASE: Duration = Duration::from_secs(90);
/// TTL that marks a request for a Service which the firewall has accepted.
pub const ACCEPTED_TTL: u8 = 0;

/// An echo reply.
#[derive(Debug, PartialEq, Eq)]
pub struct Reply {
    /// The address that was asked.
    pub source: Ipv4Addr,
    /// The client.
    pub destination: Ipv4Addr,
    /// The ICMP message.
    pub message: Vec<u8>,
}

/// The tables that translate echo requests for `addresses` to the node's first address of their family.
pub fn tables(
    addresses: &BTreeSet<IpAddr>,
    node_addresses: &[IpAddr],
    translation: Translation,
) -> BTreeMap<Family, Table> {
    let mut tables = BTreeMap::new();
    for family in Family::ALL {
        let has_family = |address: &IpAddr| Family::of(*address) == family;
        let Some(node) = node_addresses.iter().copied().find(has_family) else { continue };
        let set = Set::new(&[Destination], SetKind::Plain, addresses.iter().copied().filter(has_family).map(octets));
        if set.elements.is_empty() {
            continue;
        }

        // One element expires in place of thousands of addresses.
        let lease = Set::new(&[Protocol], SetKind::Lease(LEASE), [vec![family.icmp()]]);
        let mut table = rules(family, node, translation);
        table.sets = [("addresses", set), ("lease", lease)].into();
        tables.insert(family, table);
    }
    tables
}

fn rules(family: Family, node: IpAddr, translation: Translation) -> Table {
    let is_request = is(ICMP_TYPE, [echo_request(family)]);
    let is_leased = In(&[Protocol], "lease");
    let mut table = Table::default();
    table.rule("prerouting", [is_request.clone(), family.is_icmp(), In(&[Destination], "addresses"), goto("to-node")]);

    if translation == Translation::Dnat {
        table.hook("prerouting", Hook::NatPrerouting, AFTER_DNAT);
        table.rule("to-node", [is_leased, Statement::Dnat(node)]);
        return table;
    }

    table.hook("prerouting", Hook::Prerouting, AFTER_DNAT);
    table.rule("to-node", [is_leased.clone(), Statement::Set(Destination, octets(node))]);

    table.hook("input", Hook::Input, AFTER_FIREWALL);
    table.rule("input", [is_request, family.is_icmp(), In(&[OriginalDestination], "addresses"), goto("to-service")]);
    let restore = Statement::SetFrom(Destination, OriginalDestination);
    table.rule("to-service", [is_leased, restore, Statement::Set(Ttl, vec![ACCEPTED_TTL])]);
    table
}

/// The reply to an IPv4 packet with ICMP; `None`: it is no valid echo request (RFC 792).
pub fn reply(packet: &[u8]) -> Option<Reply> {
    let packet = Ipv4Packet::new(packet)?;
    let mut message = packet.payload().to_vec();
    let &[kind, _, high, low, ..] = message.first_chunk::<8>()?;
    if kind != echo_request(Family::Ipv4) || checksum(&message, 1) != u16::from_be_bytes([high, low]) {
        return None;
    }

    *message.first_mut()? = echo_reply(Family::Ipv4);
    let sum = checksum(&message, 1);
    message.get_mut(2..4)?.copy_from_slice(&sum.to_be_bytes());
    Some(Reply { source: packet.get_destination(), destination: packet.get_source(), message })
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    proptest! {
        #[test]
        fn fuzz_only_an_intact_request_is_echoed(data in prop::collection::vec(any::<u8>(), 4..200), junk: Vec<u8>) {
            let sum = checksum(&[&[8, 0, 0, 0], &data[..]].concat(), 1).to_be_bytes();
            let len = u8::try_from(24 + data.len()).unwrap();
            let header = [0x45, 0, 0, len, 0, 0, 0, 0, 0, 1, 0, 0, 10, 0, 0, 3, 192, 0, 2, 1];
            let mut packet = [&header[..], &[8, 0], &sum, &data].concat();

            let Reply { source, destination, message } = reply(&packet).unwrap();
            prop_assert_eq!((source.octets(), destination.octets()), ([192, 0, 2, 1], [10, 0, 0, 3]));
            prop_assert_eq!((message[0], &message[4..]), (0, &data[..]));

            packet[24] ^= 1;
            prop_assert_eq!(reply(&packet), None);
            prop_assert!(reply(&junk).is_none_or(|reply| reply.message.len() < junk.len()));
        }
    }
}

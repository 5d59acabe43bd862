//! The rules that let passed datagrams be fragmented again.
//!
//! Linux sets "don't fragment" in each IPv4 packet that it passes on (`nf_dup_ipv4`). A client that has not set it, such as WireGuard, would
//! lose every datagram that exceeds the MTU of the pods. So the receiver clears the flag. Since Linux 7.2 only the hook `ingress` may do
//! that (`nft_nh_write_ok`), which earlier kernels cannot use [safely](Table).

use super::table::permit_fragments;
use super::{Rules, TunnelDevice};
use crate::statement::Field::{Destination, EtherType};
use crate::statement::{is, octets};
use crate::table::{Hook, Set, SetKind, Table};

const IPV4: u16 = 0x0800;

impl Rules {
    /// The table of the family `netdev`; `None`: no IPv4 address has a kept UDP port.
    pub fn ingress_table(&self, tunnel: Option<&TunnelDevice>) -> Option<Table> {
        let addresses = self.datagram_rings.keys().filter(|address| address.is_ipv4());
        let addresses = Set::new(&[Destination], SetKind::Plain, addresses.copied().map(octets));
        if addresses.elements.is_empty() {
            return None;
        }

        let mut table = Table::default();
        table.sets.insert("addresses", addresses);
        for (number, name) in self.uplinks.iter().chain(tunnel.map(|tunnel| &tunnel.name)).enumerate() {
            let chain = format!("uplink-{number}");
            table.hook(&chain, Hook::ingress(name), 0);
            table.rule(&chain, [&[is(EtherType, IPV4.to_be_bytes())][..], &permit_fragments()].concat());
        }
        Some(table)
    }
}

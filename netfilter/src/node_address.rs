//! The table that gives the node's own address to the connections that kube-proxy would masquerade. `tests/netns/node_address.nft` shows
//! one.
//!
//! Linux ends a masqueraded connection when its outgoing link changes (`nf_nat_oif_changed`), even if the address stays the same. A
//! connection with source NAT to a fixed address can take any link.

use std::net::IpAddr;

use crate::numbers::NODE_ADDRESS;
use crate::statement::{ACCEPT, Field, Operator, Statement, has_bit, interface, is, prefix};
use crate::table::{Chain, Family, Hook, Table, Tables};

/// Name of the table.
pub const TABLE: &str = "ferrolb-node-address";

/// The mark of the packets that kube-proxy masquerades, with its default `masqueradeBit` of 14.
const KUBE_MARK_MASQ: u32 = 1 << 14;

/// The addresses of a node, at most one of each family, and the links whose routers have a route to them.
#[derive(Debug, Clone, Default)]
pub struct NodeAddress {
    /// The addresses.
    pub addresses: Vec<IpAddr>,
    /// The names of the links.
    pub uplinks: Vec<String>,
    /// The addresses of those links. The node's own connections have them while no router may have a route to the node's address.
    pub link_addresses: Vec<IpAddr>,
}

impl NodeAddress {
    /// The tables.
    pub fn tables(&self) -> Tables {
        let mut tables = Tables::new();
        for family in Family::ALL {
            // kube-proxy clears its mark too. Otherwise a packet that encloses this one would be masqueraded.
            let marked = [has_bit(Field::Mark, KUBE_MARK_MASQ), Statement::SetBits(Field::Mark, KUBE_MARK_MASQ, 0)];
            let translations = self.rules(family, &marked);
            if !translations.is_empty() {
                let of_links = self.link_addresses.iter().filter(|address| Family::of(**address) == family);
                let exceptions =
                    of_links.map(|address| vec![prefix(Field::Source, Operator::Equal, (*address).into()), ACCEPT]);
                let rules = exceptions.chain(translations).collect();
                let chain = Chain { hook: Some((Hook::NatPostrouting, NODE_ADDRESS)), rules };
                tables.insert(family, Table { chains: [("postrouting".to_owned(), chain)].into(), ..Table::default() });
            }
        }
        tables
    }

    /// For each uplink, a rule that has these statements and then translates.
    pub(crate) fn rules(&self, family: Family, statements: &[Statement]) -> Vec<Vec<Statement>> {
        let mut rules = Vec::new();
        for address in self.addresses.iter().filter(|address| Family::of(**address) == family) {
            for name in &self.uplinks {
                let leaves_there = is(Field::OutputInterface, interface(name));
                rules.push([&[leaves_there], statements, &[Statement::Snat(*address)]].concat());
            }
        }
        rules
    }
}

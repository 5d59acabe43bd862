//! The table that gives connections of pods the address of their node. `tests/netns/masquerade.nft` shows one.

use std::collections::BTreeMap;

use ipnet::IpNet;

use crate::node_address::NodeAddress;
use crate::numbers::MASQUERADE;
use crate::statement::{ACCEPT, Field, Operator, Statement, prefix};
use crate::table::{Chain, Family, Hook, Table};

/// Name of the table.
pub const TABLE: &str = "ferrolb-masquerade";

/// The tables that masquerade what comes from `pods`, one network of each family, and goes to none of the `exceptions`. On the uplinks
/// of `node`, its own address is the source.
pub fn tables(pods: &[IpNet], exceptions: &[IpNet], node: &NodeAddress) -> BTreeMap<Family, Table> {
    let mut tables = BTreeMap::new();
    for network in pods {
        let family = Family::of(network.addr());
        let multicast = family.select("224.0.0.0/4", "ff00::/8").parse().ok();
        let exceptions = exceptions.iter().copied().filter(|other| Family::of(other.addr()) == family);

        let mut rules = vec![vec![prefix(Field::Source, Operator::NotEqual, *network), ACCEPT]];
        // Kubernetes gives out podCIDRs in a row, so those of a large cluster become a few rules.
        for exception in IpNet::aggregate(&exceptions.chain(multicast).collect()) {
            rules.push(vec![prefix(Field::Destination, Operator::Equal, exception), ACCEPT]);
        }
        rules.extend(node.rules(family, &[]));
        rules.push(vec![Statement::Masquerade]);

        let chain = Chain { hook: Some((Hook::NatPostrouting, MASQUERADE)), rules };
        tables.insert(family, Table { chains: [("postrouting".to_owned(), chain)].into(), ..Table::default() });
    }
    tables
}

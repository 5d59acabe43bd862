//! The table against routing loops. `tests/netns/loops.nft` shows one.
//!
//! kube-proxy translates only the ports that a Service has. The default route would send every other packet back to the router, which
//! sends it to a node again until its TTL ends. The packet is dropped without an error, so a client whose first packet has come before
//! kube-proxy's rules only sends it again.

use std::collections::BTreeSet;
use std::time::Duration;

use ipnet::IpNet;

use crate::numbers::AFTER_FIREWALL;
use crate::statement::Field::{ConntrackStatus, Destination, InputInterface, OutputInterface};
use crate::statement::Operator::Equal;
use crate::statement::Statement::In;
use crate::statement::{ACCEPT, DNAT, DROP, goto, has_bit, interface, octets, prefix};
use crate::table::{Family, Hook, Set, SetKind, Table, Tables};

/// Name of the table.
pub const TABLE: &str = "ferrolb-loops";
/// Time after the last renewal for which the rules have an effect.
const LEASE: Duration = Duration::from_secs(90);

/// The tables that drop untranslated packets for `prefixes` on their way from one of the `uplinks` to another, or to the same.
///
/// Only with `has_proxy` do they ask whether a packet is translated, since that turns on conntrack for the whole host.
pub fn tables(prefixes: &[IpNet], uplinks: &BTreeSet<String>, has_proxy: bool) -> Tables {
    let mut tables = Tables::new();
    for family in Family::ALL {
        let of_family = prefixes.iter().filter(|prefix| Family::of(prefix.addr()) == family);
        let (hosts, aggregates): (Vec<IpNet>, Vec<IpNet>) =
            of_family.partition(|prefix| prefix.prefix_len() == prefix.max_prefix_len());
        if hosts.is_empty() && aggregates.is_empty() {
            continue;
        }

        let mut table = Table::default();
        let addresses = hosts.iter().map(|host| octets(host.addr()));
        table.sets.insert("addresses", Set::new(&[Destination], SetKind::Plain, addresses));
        let names = uplinks.iter().map(|name| interface(name));
        table.sets.insert("uplinks", Set::new(&[InputInterface], SetKind::Lease(LEASE), names));

        table.hook("forward", Hook::Forward, AFTER_FIREWALL);
        table.rule("forward", [In(&[Destination], "addresses"), goto("announced")]);
        for aggregate in IpNet::aggregate(&aggregates) {
            table.rule("forward", [prefix(Destination, Equal, aggregate), goto("announced")]);
        }

        // An endpoint may be the address of another Service, or lie within an aggregate.
        if has_proxy {
            table.rule("announced", [has_bit(ConntrackStatus, DNAT), ACCEPT]);
        }
        table.rule("announced", [In(&[InputInterface], "uplinks"), In(&[OutputInterface], "uplinks"), DROP]);
        tables.insert(family, table);
    }
    tables
}

//! The optional features of nftables. Each is tried in a transaction that leaves nothing.

use super::messages;
use super::netlink::{Batch, Netlink};
use crate::change::Change;
use crate::dead_endpoints::Repeater;
use crate::ring::Duplication;
use crate::statement::{Field, Statement};
use crate::table::{Family, Hook, Translation};

const TABLE: &str = "ferrolb-trial";
const ADDRESS: [u8; 4] = [127, 0, 0, 1];

/// The means of duplication that the kernel has, `dup` by preference.
pub fn duplication() -> Option<Duplication> {
    if accepts_rule(&[Statement::Dup(ADDRESS.into(), None)]) {
        return Some(Duplication::Dup);
    }
    accepts_rule(&[Statement::Tee(ADDRESS.into(), None)]).then_some(Duplication::Tee)
}

/// Whether rules may write to packets. Linux forbids that in user namespaces since commit 968cc2c96390.
pub fn can_rewrite() -> bool {
    accepts_rule(&[Statement::Set(Field::Destination, ADDRESS.into())])
}

/// The best means of translation that the kernel permits.
pub fn translation() -> Translation {
    let rule = [Statement::Set(Field::OriginalZone, vec![0; 2]), Statement::Set(Field::Destination, ADDRESS.into())];
    if accepts_rule(&rule) { Translation::Stateless } else { Translation::Dnat }
}

/// Whether the kernel has `CONFIG_NF_TABLES_ARP`.
pub fn has_arp_family() -> bool {
    accepts(Family::Arp, &[Change::AddChain("c", Some((Hook::Input, 0)))])
}

/// Whether a chain may hook into an interface that does not exist, as since Linux 6.16. Elsewhere such a chain would keep a saved ruleset
/// from loading at the next boot.
pub fn has_ingress_by_name() -> bool {
    accepts(Family::Netdev, &[Change::AddChain("c", Some((Hook::ingress(TABLE), 0)))])
}

/// Whether the kernel has all that a repeated choice needs. It loads the modules now, and not when a node has died.
pub fn can_repeat(repeater: &Repeater) -> bool {
    let restore = Statement::SetFrom(Field::DestinationPort, Field::OriginalDestinationPort);
    let duplicate = repeater.duplication.to(ADDRESS.into(), Some((&repeater.output, repeater.index)));
    accepts_rule(&[Statement::RateOver(100), restore, Statement::Counter, duplicate])
}

fn accepts_rule(rule: &[Statement]) -> bool {
    accepts(Family::Ipv4, &[Change::AddChain("c", None), Change::AddRule("c", rule)])
}

fn accepts(family: Family, changes: &[Change<'_>]) -> bool {
    let mut batch = Batch::new();
    for change in [Change::AddTable].iter().chain(changes).chain(&[Change::DeleteTable]) {
        messages::append(&mut batch, family, TABLE, change);
    }
    Netlink::open().is_ok_and(|netlink| netlink.commit(batch).is_ok())
}

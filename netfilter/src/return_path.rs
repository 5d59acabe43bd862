//! The table that marks each connection to a Service with the link of its first packet, and gives its replies that mark. Policy rules then
//! route them. `tests/netns/return_path.nft` shows one.

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::ops::RangeInclusive;
use std::time::Duration;

use crate::numbers::{REPLIES, REQUESTS};
use crate::repeat::is_repeated;
use crate::ring::is_passed_on;
use crate::statement::Field::{
    self, ConntrackDirection, ConntrackMark, ConntrackStatus, Destination, InputInterface, Mark, Protocol, Source,
};
use crate::statement::Operator::{AtLeast, AtMost, Equal};
use crate::statement::Statement::{self, Compare, CompareBits, In, NotIn, SetBits, Update};
use crate::statement::{ACCEPT, CONFIRMED, REPLY, TCP, UDP, goto, has_bit, interface, is, is_no_syn, octets};
use crate::table::{Family, Hook, Set, SetKind, Table};

/// Name of the table.
pub const TABLE: &str = "ferrolb-return-path";

/// The note of a packet's link while the packet goes round a ring or is repeated: its key and its lifetime.
const NOTE: &[Field] = &[Source, Destination, ConntrackMark];
const NOTED_FOR: Duration = Duration::from_millis(200);
pub(crate) const TAKE_NOTE: Statement = Update(NOTE, "notes", NOTED_FOR);

/// The tables of the families that have a gateway. Each gateway comes with the name of its link, and its mark.
pub fn tables(
    gateways: &[(IpAddr, &str, u32)],
    mask: u32,
    pools: &[RangeInclusive<IpAddr>],
) -> BTreeMap<Family, Table> {
    let mut tables = BTreeMap::new();
    for family in Family::ALL {
        let of_family = gateways.iter().filter(|(gateway, ..)| Family::of(*gateway) == family);
        let links: Vec<_> = of_family.map(|&(_, name, mark)| (name, mark)).collect();
        if !links.is_empty() {
            tables.insert(family, table(family, &links, mask, pools));
        }
    }
    tables
}

fn table(family: Family, links: &[(&str, u32)], mask: u32, pools: &[RangeInclusive<IpAddr>]) -> Table {
    let mut table = Table::default();
    let names = links.iter().map(|(name, _)| interface(name));
    table.sets.insert("links", Set::new(&[InputInterface], SetKind::Plain, names));
    restore_notes(&mut table, "from-ring", mask, links.iter().map(|(_, mark)| *mark));

    table.hook("requests", Hook::Prerouting, REQUESTS);
    table.rule("requests", [has_bit(ConntrackStatus, CONFIRMED), ACCEPT]);
    // These packets may go round a ring first, and return by another link.
    let may_go_round = [vec![is(Protocol, [UDP])], vec![is(Protocol, [TCP]), is_no_syn()]];
    for kind in &may_go_round {
        table.rule("requests", [kind, &[is_passed_on(), goto("from-ring")][..]].concat());
    }
    // The copy of such a datagram arrives by that other link too, which must not be noted. The table that made it restores the mark.
    table.rule("requests", [is(Protocol, [UDP]), is_repeated(), ACCEPT]);
    table.rule("requests", [NotIn(&[InputInterface], "links"), ACCEPT]);
    for pool in pools.iter().filter(|pool| Family::of(*pool.start()) == family) {
        let first = Compare(Destination, AtLeast, octets(*pool.start()));
        let last = Compare(Destination, AtMost, octets(*pool.end()));
        table.rule("requests", [first, last, goto("from-link")]);
    }

    for &(name, mark) in links {
        table.rule("from-link", [is(InputInterface, interface(name)), SetBits(ConntrackMark, mask, mark)]);

        let has_mark = CompareBits(ConntrackMark, mask.to_ne_bytes().into(), Equal, mark.to_ne_bytes().into());
        table.rule("replies", [has_mark, SetBits(Mark, mask, mark)]);
    }

    for kind in &may_go_round {
        table.rule("from-link", [kind, &[TAKE_NOTE][..]].concat());
    }

    // Endpoints in the host's network reply through the hook `output`.
    for (chain, hook) in [("forwarded-replies", Hook::Prerouting), ("own-replies", Hook::RouteOutput)] {
        table.hook(chain, hook, REPLIES);
        table.rule(chain, [is(ConntrackDirection, [REPLY]), goto("replies")]);
    }
    table
}

/// Adds the set of notes, and a chain that gives a new connection the one of these marks that was noted for it.
pub(crate) fn restore_notes(table: &mut Table, chain: &str, mask: u32, marks: impl Iterator<Item = u32>) {
    table.sets.insert("notes", Set::new(NOTE, SetKind::Dynamic, []));
    for mark in marks {
        table.rule(chain, [SetBits(ConntrackMark, mask, mark), In(NOTE, "notes"), ACCEPT]);
    }
    table.rule(chain, [SetBits(ConntrackMark, mask, 0)]);
}

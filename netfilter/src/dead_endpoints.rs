//! The table that makes kube-proxy choose again when it has chosen a dead endpoint. `tests/netns/dead_endpoints.nft` shows one.
//!
//! ```text
//! client ──> eth0 ──> kube-proxy's DNAT ──> firewall, policies ──> dead endpoint? ── no ──> pod
//!             ^                                                         │ yes: the destination is restored
//!             └── tc mirred ── ferrolb-in <── ferrolb-out <── copies ───┘
//! ```
//!
//! A copy arrives at the interface of its original, so each choice meets the rules for that interface. Linux redirects a packet and its
//! descendants at most three times (`MIRRED_DEFER_LIMIT`), so each of three rounds sends several copies. They arrive in order. The
//! first that gets a living endpoint makes the connection's entry, and the others find that entry and are dropped. Only the last copy
//! of a round starts the next. After the last round the choice stands, so an endpoint that is wrongly taken for dead still gets the
//! connections that can go nowhere else.
//!
//! A packet of the node itself cannot pass the hook `output` again. Its SYN is dropped instead, and the kernel sends another.

use std::collections::{BTreeMap, BTreeSet};
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};
use std::time::Duration;

use crate::numbers::{DEAD_ENDPOINTS, REPEATED};
use crate::repeat::{FIRST_TTL, is_repeated, tag};
use crate::return_path::{TAKE_NOTE, restore_notes};
use crate::ring::Duplication;
use crate::statement::Field::{
    self, ConntrackDirection, ConntrackMark, ConntrackStatus, Destination, DestinationPort, InputInterface, Mark,
    OriginalDestination, OriginalDestinationPort, Protocol, Source, SourcePort, Tag, Ttl,
};
use crate::statement::Operator::Equal;
use crate::statement::Statement::{self, CompareBits, Counter, In, NotIn, SetBits, SetFrom, Update};
use crate::statement::{
    ACCEPT, CONFIRMED, DNAT, DROP, TCP, UDP, goto, has_bit, interface, is, is_no_syn, jump, octets,
};
use crate::table::{Family, Hook, Set, SetKind, Table, Tables};

/// Name of the table.
pub const TABLE: &str = "ferrolb-dead-endpoints";
/// The chain that counts the copies.
pub const SENT_CHAIN: &str = "sent";
/// The chain that counts those that have arrived at their interface.
pub const ARRIVED_CHAIN: &str = "arrived";
/// The chain that counts the segments that are answered with a reset.
pub const RESET_CHAIN: &str = "resets";
/// Time after the last renewal for which the rules have an effect.
pub const LEASE: Duration = Duration::from_secs(25);

/// The chain of each round, its number of copies, and the TTL of the last one. If four of five endpoints are dead, one choice in two
/// million stands after these 64 copies.
const ROUNDS: [(&str, u32, u8); 3] =
    [("round-1", 2, FIRST_TTL + 1), ("round-2", 8, FIRST_TTL + 2), ("round-3", 54, FIRST_TTL + 3)];
/// Copies in a second, in each round and address family. Above that, kube-proxy's choice stands.
const RATE_LIMIT: u32 = 100_000;
/// Time for which the SYNs of a connection of the node are dropped. They follow after 1, 3 and 7 s, or since Linux 6.5 every second.
const OWN_DROPPED_FOR: Duration = Duration::from_millis(3_500);
/// Time in which that happens only once: until after the next SYN.
const OWN_DROPPED_ONCE_IN: Duration = Duration::from_secs(10);
const CLIENT: &[Field] = &[Source, SourcePort];
/// The next hops of the copies. They are never resolved, since the devices use no ARP.
const IPV4_GATEWAY: IpAddr = IpAddr::V4(Ipv4Addr::new(169, 254, 77, 4));
const IPV6_GATEWAY: IpAddr = IpAddr::V6(Ipv6Addr::new(0xfe80, 0, 0, 0, 0, 0, 0, 1));
/// The address of a Service, and the endpoint that kube-proxy has chosen.
const CHOICE: &[Field] = &[OriginalDestination, Destination];

/// The rules of one node.
#[derive(Debug, Clone)]
pub struct Rules {
    /// The endpoints that new connections avoid.
    pub avoided: BTreeSet<IpAddr>,
    /// Those of them whose nodes answer no probe.
    pub silent: BTreeSet<IpAddr>,
    /// The connections whose client is reset when it sends a segment, by destination (`None`: any) and endpoint.
    pub abandoned: BTreeSet<(Option<IpAddr>, IpAddr)>,
    /// The exceptions to `avoided` and `silent`: the address of a Service, and an endpoint that this Service goes on using.
    pub spared: BTreeSet<(IpAddr, IpAddr)>,
    /// The interfaces whose connections the rules apply to: index and name. No two have the same [`tag`].
    pub interfaces: BTreeMap<u32, String>,
    /// The addresses that the rules apply to. `None`: all, and also for the connections of the node itself.
    pub addresses: Option<BTreeSet<IpAddr>>,
    /// The mask of the return path, and the marks of this node's gateways.
    pub return_path: Option<(u32, Vec<u32>)>,
}

/// The means by which a packet enters the node again: a veth pair.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Repeater {
    /// The statement that makes the copy.
    pub duplication: Duplication,
    /// Name of the device at which the copy leaves.
    pub output: String,
    /// Index of that device.
    pub index: u32,
    /// Name of the device whose filters redirect the copy.
    pub input: String,
}

impl Rules {
    /// The tables of the families that have a dead endpoint.
    pub fn tables(&self, repeater: &Repeater) -> Tables {
        let mut tables = Tables::new();
        for family in Family::ALL {
            let avoided = address_set(family, SetKind::Lease(LEASE), &self.avoided);
            let has_resets = self.abandoned.iter().any(|(_, endpoint)| Family::of(*endpoint) == family);
            if avoided.elements.is_empty() && !has_resets {
                continue;
            }

            let mut table = Table::default();
            let spared = self.spared.iter().filter(|(address, _)| Family::of(*address) == family);
            let spared = spared.map(|(address, endpoint)| [octets(*address), octets(*endpoint)].concat());
            table.sets.insert("spared", Set::new(CHOICE, SetKind::Plain, spared));
            table.rule("chosen", [In(CHOICE, "spared"), ACCEPT]);
            self.reset(&mut table, family);
            table.rule("forwarded", [jump("chosen")]);
            if !avoided.elements.is_empty() {
                self.repeat(&mut table, family, repeater);
                self.arrive(&mut table, repeater);
            }

            table.sets.insert("avoided", avoided);
            self.select(&mut table, family);
            tables.insert(family, table);
        }
        tables
    }

    /// Resets the clients that send to an abandoned endpoint. The sets exist throughout, since a new set would replace the whole table.
    fn reset(&self, table: &mut Table, family: Family) {
        let mut choices = Vec::new();
        let mut endpoints = BTreeSet::new();
        for &(destination, endpoint) in self.abandoned.iter().filter(|(_, endpoint)| Family::of(*endpoint) == family) {
            match destination {
                Some(destination) => choices.push([octets(destination), octets(endpoint)].concat()),
                None => drop(endpoints.insert(endpoint)),
            }
        }

        let is_needed = !choices.is_empty() || !endpoints.is_empty();
        table.sets.insert("abandoned", Set::new(CHOICE, SetKind::Lease(LEASE), choices));
        table.sets.insert("abandoned-by-all", address_set(family, SetKind::Lease(LEASE), &endpoints));
        if !is_needed {
            return;
        }

        table.rule("segments", [In(CHOICE, "abandoned"), goto(RESET_CHAIN)]);
        table.rule("segments", [In(&[Destination], "abandoned-by-all"), goto(RESET_CHAIN)]);
        // A connection without an entry was counted when that was deleted.
        table.rule(RESET_CHAIN, [has_bit(ConntrackStatus, CONFIRMED), Counter]);
        table.rule(RESET_CHAIN, [Statement::Reset]);

        let is_from_client = [has_bit(ConntrackStatus, DNAT), is(ConntrackDirection, [0])];
        let is_segment = [&is_from_client[..], &[is(Protocol, [TCP]), is_no_syn()]].concat();
        table.rule("forward", [&is_segment[..], &[In(&[InputInterface], "interfaces"), jump("segments")]].concat());
        if self.addresses.is_none() {
            table.rule("output", [&is_segment[..], &[jump("segments")]].concat());
        }
    }

    /// Leads the first packet of each selected connection to the chain `forwarded` or `own`.
    fn select(&self, table: &mut Table, family: Family) {
        let mask = (DNAT | CONFIRMED).to_ne_bytes();
        let is_first = CompareBits(ConntrackStatus, mask.into(), Equal, DNAT.to_ne_bytes().into());
        let mut is_selected = vec![is_first.clone(), In(&[InputInterface], "interfaces")];
        let names = self.interfaces.values().map(|name| interface(name));
        table.sets.insert("interfaces", Set::new(&[InputInterface], SetKind::Plain, names));

        if let Some(addresses) = &self.addresses {
            table.sets.insert("addresses", address_set(family, SetKind::Plain, addresses));
            is_selected.push(In(&[OriginalDestination], "addresses"));
        } else {
            // Not UDP: the drop would make `send` fail with EPERM.
            table.hook("output", Hook::Output, DEAD_ENDPOINTS);
            table.rule("output", [is_first, is(Protocol, [TCP]), goto("own")]);
            self.drop_own(table, family);
        }

        table.hook("forward", Hook::Forward, DEAD_ENDPOINTS);
        table.rule("forward", [&is_selected[..], &[goto("forwarded")]].concat());
    }

    /// Drops the node's own SYNs to silent endpoints for a while. Without an entry, the next SYN gets another choice.
    fn drop_own(&self, table: &mut Table, family: Family) {
        table.sets.insert("silent", address_set(family, SetKind::Lease(LEASE), &self.silent));
        for name in ["seen", "dropped"] {
            table.sets.insert(name, Set::new(CLIENT, SetKind::Dynamic, []));
        }

        table.rule("own", [jump("chosen")]);
        table.rule("own", [NotIn(&[Destination], "silent"), ACCEPT]);
        let remember = Update(CLIENT, "seen", OWN_DROPPED_ONCE_IN);
        table.rule("own", [NotIn(CLIENT, "seen"), remember, Update(CLIENT, "dropped", OWN_DROPPED_FOR)]);
        table.rule("own", [In(CLIENT, "dropped"), DROP]);
    }

    /// Sends the next round of copies of a packet for an avoided endpoint.
    fn repeat(&self, table: &mut Table, family: Family, repeater: &Repeater) {
        for protocol in [TCP, UDP] {
            table.rule("forwarded", [In(&[Destination], "avoided"), is(Protocol, [protocol]), goto("repeat")]);
        }

        // Forwarding has lowered the TTL by one.
        let arrived_with = |ttl: u8| is(Ttl, [ttl - 1]);
        let [(first, _, after_first), (second, _, after_second), (third, _, after_third)] = ROUNDS;
        table.rule("repeat", [arrived_with(FIRST_TTL), DROP]);
        table.rule("repeat", [arrived_with(after_first), goto(second)]);
        table.rule("repeat", [arrived_with(after_second), goto(third)]);
        table.rule("repeat", [arrived_with(after_third), ACCEPT]);
        table.rule("repeat", [goto(first)]);

        for (round, copies, last_ttl) in ROUNDS {
            table.rule(round, [Statement::RateOver(RATE_LIMIT / copies), ACCEPT]);
            table.rule(round, [Statement::Set(Ttl, vec![FIRST_TTL]), jump("tagging")]);
            for _ in 1..copies {
                table.rule(round, [jump(SENT_CHAIN)]);
            }
            table.rule(round, [Statement::Set(Ttl, vec![last_ttl]), jump(SENT_CHAIN)]);
            // The drop frees the unconfirmed entry, and the crossing makes the copies trackable again.
            table.rule(round, [DROP]);
        }

        for (index, name) in &self.interfaces {
            let set_tag = Statement::Set(Tag, tag(*index).to_be_bytes().into());
            table.rule("tagging", [is(InputInterface, interface(name)), set_tag, goto("restore")]);
        }
        table.rule("tagging", [ACCEPT]);

        table.rule("restore", [SetFrom(Destination, OriginalDestination)]);
        for protocol in [TCP, UDP] {
            table.rule("restore", [is(Protocol, [protocol]), SetFrom(DestinationPort, OriginalDestinationPort)]);
        }
        // The marks of kube-proxy and of network policies belong to the last choice.
        table.rule("restore", [Statement::Set(Mark, vec![0; 4])]);
        if let Some((mask, _)) = self.return_path {
            table.rule("restore", [SetBits(ConntrackMark, !mask, 0), TAKE_NOTE]);
        }

        let gateway = family.select(IPV4_GATEWAY, IPV6_GATEWAY);
        table.rule(SENT_CHAIN, [Counter, repeater.duplication.to(gateway, Some((&repeater.output, repeater.index)))]);
    }

    /// Counts the copies, and drops those that are not needed.
    fn arrive(&self, table: &mut Table, repeater: &Repeater) {
        table.hook("prerouting", Hook::Prerouting, REPEATED);
        table.rule("prerouting", [is_repeated(), goto("copies")]);

        // A copy that no filter has redirected would escape the rules for its interface.
        table.rule("copies", [is(InputInterface, interface(&repeater.input)), DROP]);
        for (index, name) in &self.interfaces {
            let has_tag = is(Tag, tag(*index).to_be_bytes());
            table.rule("copies", [is(InputInterface, interface(name)), has_tag, goto(ARRIVED_CHAIN)]);
        }

        table.rule(ARRIVED_CHAIN, [Counter]);
        table.rule(ARRIVED_CHAIN, [has_bit(ConntrackStatus, CONFIRMED), DROP]);
        if let Some((mask, marks)) = &self.return_path {
            restore_notes(table, ARRIVED_CHAIN, *mask, marks.iter().copied());
        }
    }
}

fn address_set(family: Family, kind: SetKind, addresses: &BTreeSet<IpAddr>) -> Set {
    let of_family = addresses.iter().copied().filter(|address| Family::of(*address) == family);
    Set::new(&[Destination], kind, of_family.map(octets))
}

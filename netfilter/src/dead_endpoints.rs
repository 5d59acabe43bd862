//! The table that makes kube-proxy choose again when it has chosen a dead endpoint. `tests/netns/dead_endpoints.nft` shows one.
//!
//! ```text
//! client ──> kube-proxy's DNAT ──> firewall, policies ──> dead endpoint? ── no ──> pod
//!                   ^                                           │ yes: the destination is restored
//!                   └───────── ferrolb-in <── ferrolb-out <─────┘
//! ```
//!
//! After [`REPEATS`] the choice stands, so an endpoint that is wrongly taken for dead still gets the connections that can go nowhere else.

use std::collections::BTreeSet;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};
use std::time::Duration;

use crate::dry_run::is_dry_run;
use crate::numbers::{AFTER_REVERSE_PATH, BEFORE_REVERSE_PATH, DEAD_ENDPOINTS, REPEATED, REQUESTS};
use crate::return_path::{TAKE_NOTE, restore_notes};
use crate::ring::Duplication;
use crate::statement::Field::{
    self, ConntrackMark, ConntrackStatus, Destination, DestinationPort, InputInterface, Mark, OriginalDestination,
    OriginalDestinationPort, OriginalSource, Protocol, Source, Ttl,
};
use crate::statement::Operator::{Above, AtMost, Equal, NotEqual};
use crate::statement::Statement::{self, Compare, CompareBits, Counter, In, NotIn, SetBits, SetFrom};
use crate::statement::{ACCEPT, CONFIRMED, DNAT, DROP, TCP, UDP, goto, has_bit, interface, is, is_no_syn, octets};
use crate::table::{Family, Hook, Set, SetKind, Table, Tables};

/// Name of the table.
pub const TABLE: &str = "ferrolb-dead-endpoints";
/// The start of the name of every installation's [`Repeater::input`].
pub const INPUT_PREFIX: &str = "ferrolb-in";
/// The chain that counts the repeated packets.
pub const SENT_CHAIN: &str = "sent";
/// The chain that counts those that have passed the node's firewall again.
pub const ARRIVED_CHAIN: &str = "arrived";
/// Time after the last renewal for which the rules have an effect.
pub const LEASE: Duration = Duration::from_secs(15);
/// Largest number of repeats of one packet. If four of five endpoints are dead, one choice in two million then stands.
pub const REPEATS: u8 = 64;

/// TTL of the first repeat. Each pass lowers it by one.
const FIRST_TTL: u8 = 128;
/// Repeats in a second, in each address family. Above that, kube-proxy's choice stands.
const RATE_LIMIT: u32 = 100_000;
/// The largest UDP length that fits IPv6's minimum MTU.
const SMALL_DATAGRAM: u16 = 1_240;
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
    /// The endpoints whose connections are given up. A segment of one is reset.
    pub abandoned: BTreeSet<IpAddr>,
    /// The exceptions to both: the address of a Service, and an endpoint that this Service goes on using.
    pub spared: BTreeSet<(IpAddr, IpAddr)>,
    /// The connections that the rules apply to.
    pub clients: Clients,
    /// The mask of the return path, and the marks of this node's gateways.
    pub return_path: Option<(u32, Vec<u32>)>,
}

/// A selection of translated connections.
#[derive(Debug, Clone)]
pub enum Clients {
    /// Those from outside the node to some addresses.
    External {
        /// Names of the interfaces at which they arrive.
        uplinks: BTreeSet<String>,
        /// The addresses of the Services.
        addresses: BTreeSet<IpAddr>,
    },
    /// Those of pods and of the node too, to any address.
    All {
        /// Names of the interfaces of VRFs. Their packets are left alone, since a copy would arrive outside its VRF.
        vrfs: BTreeSet<String>,
    },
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
    /// Name of the device at which the copy arrives.
    pub input: String,
}

impl Rules {
    /// The tables of the families that have a dead endpoint.
    pub fn tables(&self, repeater: &Repeater) -> Tables {
        let mut tables = Tables::new();
        for family in Family::ALL {
            let avoided = address_set(family, SetKind::Lease(LEASE), &self.avoided);
            let abandoned = address_set(family, SetKind::Lease(LEASE), &self.abandoned);

            if avoided.elements.is_empty() && abandoned.elements.is_empty() {
                continue;
            }

            let mut table = Table::default();
            let spared = self.spared.iter().filter(|(address, _)| Family::of(*address) == family);
            let spared = spared.map(|(address, endpoint)| [octets(*address), octets(*endpoint)].concat());
            table.sets.insert("spared", Set::new(CHOICE, SetKind::Plain, spared));
            table.rule("chosen", [In(CHOICE, "spared"), ACCEPT]);
            table.rule("chosen", [&is_dry_run(&repeater.input)[..], &[ACCEPT]].concat());
            if !abandoned.elements.is_empty() {
                let is_abandoned = In(&[Destination], "abandoned");
                table.rule("chosen", [is_abandoned, is(Protocol, [TCP]), is_no_syn(), Statement::Reset]);
            }
            if !avoided.elements.is_empty() {
                self.repeat(&mut table, family, repeater);
                self.arrive(&mut table, family, repeater);
            }

            table.sets.extend([("avoided", avoided), ("abandoned", abandoned)]);
            self.select(&mut table, family, repeater);
            tables.insert(family, table);
        }
        tables
    }

    /// Leads the first packet of each selected connection to the chain `chosen`.
    fn select(&self, table: &mut Table, family: Family, repeater: &Repeater) {
        let mask = (DNAT | CONFIRMED).to_ne_bytes();
        let is_first = CompareBits(ConntrackStatus, mask.into(), Equal, DNAT.to_ne_bytes().into());
        table.hook("forward", Hook::Forward, DEAD_ENDPOINTS);

        match &self.clients {
            Clients::External { uplinks, addresses } => {
                let uplinks = uplinks.iter().chain([&repeater.input]);
                table.sets.insert("uplinks", interface_set(uplinks));
                table.sets.insert("addresses", address_set(family, SetKind::Plain, addresses));
                let is_for_service = In(&[OriginalDestination], "addresses");
                table.rule("forward", [is_first, In(&[InputInterface], "uplinks"), is_for_service, goto("chosen")]);
            }
            Clients::All { vrfs } => {
                table.sets.insert("vrfs", interface_set(vrfs));
                table.rule("forward", [is_first.clone(), NotIn(&[InputInterface], "vrfs"), goto("chosen")]);
                // Not UDP: the drop would make `send` fail with EPERM.
                table.hook("output", Hook::Output, DEAD_ENDPOINTS);
                table.rule("output", [is_first, is(Protocol, [TCP]), goto("chosen")]);
            }
        }
    }

    fn repeat(&self, table: &mut Table, family: Family, repeater: &Repeater) {
        for protocol in [TCP, UDP] {
            table.rule("chosen", [In(&[Destination], "avoided"), is(Protocol, [protocol]), goto("repeat")]);
        }

        // The prefix keeps two installations from raising the TTL of each other's copies for ever.
        let is_last = Compare(Ttl, AtMost, vec![FIRST_TTL - REPEATS]);
        let is_original = Compare(InputInterface, NotEqual, INPUT_PREFIX.into());
        table.rule("repeat", [is(InputInterface, INPUT_PREFIX), is_last, ACCEPT]);
        table.rule("repeat", [Statement::RateOver(RATE_LIMIT), ACCEPT]);
        table.rule("repeat", [is_original, Statement::Set(Ttl, vec![FIRST_TTL])]);

        table.rule("repeat", [SetFrom(Destination, OriginalDestination)]);
        for protocol in [TCP, UDP] {
            table.rule("repeat", [is(Protocol, [protocol]), SetFrom(DestinationPort, OriginalDestinationPort)]);
        }
        // The marks of kube-proxy and of network policies belong to the last choice.
        table.rule("repeat", [Statement::Set(Mark, vec![0; 4])]);
        if let Some((mask, _)) = self.return_path {
            table.rule("repeat", [SetBits(ConntrackMark, !mask, 0), TAKE_NOTE]);
        }
        table.rule("repeat", [goto(SENT_CHAIN)]);

        // The drop frees the unconfirmed entry, and the crossing makes the copy trackable again.
        let gateway = family.select(IPV4_GATEWAY, IPV6_GATEWAY);
        let duplicate = repeater.duplication.to(gateway, Some((&repeater.output, repeater.index)));
        table.rule(SENT_CHAIN, [&is_large_datagram()[..], &[duplicate.clone(), DROP]].concat());
        table.rule(SENT_CHAIN, [Counter, duplicate, DROP]);
    }

    fn arrive(&self, table: &mut Table, family: Family, repeater: &Repeater) {
        let is_copy = is(InputInterface, interface(&repeater.input));
        for (chain, hook) in [("forwarded-copies", Hook::Forward), ("local-copies", Hook::Input)] {
            table.hook(chain, hook, REPEATED);
            // The devices send ICMPv6 of their own.
            for protocol in [TCP, UDP] {
                table.rule(chain, [is_copy.clone(), is(Protocol, [protocol]), goto(ARRIVED_CHAIN)]);
            }
        }
        table.rule(ARRIVED_CHAIN, [&is_dry_run(&repeater.input)[..], &[ACCEPT]].concat());
        table.rule(ARRIVED_CHAIN, [&is_large_datagram()[..], &[ACCEPT]].concat());
        table.rule(ARRIVED_CHAIN, [Counter]);

        // The original has passed the check on its real interface. IPv6 has no `rp_filter` with which the device could be exempted.
        if family == Family::Ipv6 {
            for (chain, priority, set_source) in [
                ("before-reverse-path", BEFORE_REVERSE_PATH, Statement::Set(Source, octets(IPV6_GATEWAY))),
                ("after-reverse-path", AFTER_REVERSE_PATH, SetFrom(Source, OriginalSource)),
            ] {
                table.hook(chain, Hook::Prerouting, priority);
                table.rule(chain, [is_copy.clone(), has_bit(ConntrackStatus, DNAT), set_source]);
            }
        }

        // The packet's mark could not carry the link: Linux 5.10 clears it in every veth (`____dev_forward_skb`).
        if let Some((mask, marks)) = &self.return_path {
            table.hook("prerouting", Hook::Prerouting, REQUESTS);
            table.rule("prerouting", [is_copy, goto("return-path")]);
            restore_notes(table, "return-path", *mask, marks.iter().copied());
        }
    }
}

/// Matches the packets that are not counted, since their loss says nothing about a firewall. Linux does not fragment a copy that it
/// forwards: `nf_dup_ipv4` sets DF, and `skb_scrub_packet` clears `ignore_df`.
fn is_large_datagram() -> [Statement; 2] {
    let length = Field::Transport { offset: 4, len: 2 };
    [is(Protocol, [UDP]), Compare(length, Above, SMALL_DATAGRAM.to_be_bytes().into())]
}

fn address_set(family: Family, kind: SetKind, addresses: &BTreeSet<IpAddr>) -> Set {
    let of_family = addresses.iter().copied().filter(|address| Family::of(*address) == family);
    Set::new(&[Destination], kind, of_family.map(octets))
}

fn interface_set<'a>(names: impl IntoIterator<Item = &'a String>) -> Set {
    Set::new(&[InputInterface], SetKind::Plain, names.into_iter().map(|name| interface(name)))
}

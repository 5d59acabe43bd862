//! Dry runs: a packet takes a client's way through the node's kernel, and is dropped before it leaves. `tests/netns/dry_run.nft` shows the
//! table.
//!
//! ```text
//! ferrolb-out ─> ferrolb-in ─> arrived ─> kube-proxy ─> translated ─> routing ─> routed ─> firewall ─> passed, and dropped
//! ```
//!
//! A packet that only tries the translation is dropped right after it, so that no firewall logs it.
//!
//! The packet is sent without a source, and has its addresses in the payload. Only this table puts them into the header. So without the
//! table, as after `nft flush ruleset`, the kernel discards the packet.

use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};
use std::time::Duration;

use crate::control_plane::Port;
use crate::numbers::{DRY_RUN_END, DRY_RUN_START, DRY_RUN_TRANSLATED};
use crate::probe::foreign_addresses;
use crate::segment::{self, HEADER};
use crate::statement::Field::{self, Addresses, Destination, InputInterface, Source, SourcePort};
use crate::statement::Statement::{self, SetFrom, Update};
use crate::statement::{DROP, interface, is, octets};
use crate::table::{Family, Hook, Set, SetKind, Table};

/// Name of the table.
pub const TABLE: &str = "ferrolb-dry-run";

/// The first octets after a TCP header, by which a dry run is known.
const MAGIC: [u8; 8] = *b"flbdryrn";
const SIGNATURE: Field = Field::Transport { offset: HEADER as u32, len: 8 };

/// The note of a packet at a stage: its key, its lifetime, and the number of notes.
const NOTE: &[Field] = &[SourcePort, Destination];
pub(crate) const NOTED_FOR: Duration = Duration::from_secs(1);
const NOTES: u32 = 16_384;

/// A point that a packet has reached, in order.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Stage {
    /// Before all rules of other programs.
    Arrived,
    /// After destination NAT.
    Translated,
    /// After routing.
    Routed,
    /// After the firewall.
    Passed,
}

/// The first packet of a connection.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct Packet {
    /// The destination.
    pub destination: IpAddr,
    /// Its port.
    pub port: Port,
    /// The source.
    pub source: IpAddr,
    /// The stage at which the table drops the packet: [`Stage::Translated`] or [`Stage::Passed`].
    pub last_stage: Stage,
}

/// The end of a packet's way.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Trace {
    /// The last stage.
    pub stage: Stage,
    /// The packet's destination there.
    pub destination: IpAddr,
}

impl Stage {
    pub(crate) const ALL: [Self; 4] = [Self::Arrived, Self::Translated, Self::Routed, Self::Passed];

    /// The name of the set with the notes.
    pub(crate) const fn set(self) -> &'static str {
        match self {
            Self::Arrived => "arrived",
            Self::Translated => "translated",
            Self::Routed => "routed",
            Self::Passed => "passed",
        }
    }
}

impl Packet {
    /// The packet of a client outside the cluster.
    pub fn of_client(destination: IpAddr, port: Port) -> Self {
        Self { destination, port, source: client(Family::of(destination)), last_stage: Stage::Passed }
    }

    /// The Ethernet frame for a veth pair with this hardware address.
    pub fn frame(self, mac: [u8; 6], source_port: u16) -> Vec<u8> {
        let family = Family::of(self.destination);
        let [_, nowhere] = foreign_addresses(family);
        let source = SocketAddr::new(unspecified(family), source_port);
        let payload =
            [MAGIC.into(), octets(self.source), octets(self.destination), vec![self.last_stage as u8, 0]].concat();

        let packet = match self.port {
            Port::Tcp(port) => segment::syn(source, (nowhere, port).into(), &payload),
            Port::Udp(port) => segment::datagram(source, (nowhere, port).into(), &payload),
        };
        [&mac[..], &mac, &family.select([0x08, 0x00], [0x86, 0xdd]), &packet].concat()
    }
}

/// The address that stands for all clients.
pub fn client(family: Family) -> IpAddr {
    let [source, _] = foreign_addresses(family);
    source
}

/// The table for packets that arrive at the device `input`.
pub fn table(family: Family, input: &str) -> Table {
    let mut table = Table::default();
    for stage in Stage::ALL {
        table.sets.insert(stage.set(), Set::new(NOTE, SetKind::Dynamic(NOTES), []));
    }

    let is_dry_run = is_dry_run(input);
    let addresses = Field::Transport { offset: u32::from(HEADER) + 8, len: 2 * family.address_len() };
    let set_addresses = [is(Source, octets(unspecified(family))), SetFrom(Addresses, addresses)];
    table.rule("arrival", [is_dry_run.clone(), set_addresses].concat());

    for (chain, hook, priority, stage) in [
        ("arrival", Hook::Prerouting, DRY_RUN_START, Stage::Arrived),
        ("after-translation", Hook::Prerouting, DRY_RUN_END, Stage::Translated),
        ("before-forward", Hook::Forward, DRY_RUN_START, Stage::Routed),
        ("before-input", Hook::Input, DRY_RUN_START, Stage::Routed),
        ("after-forward", Hook::Postrouting, DRY_RUN_END, Stage::Passed),
        ("after-input", Hook::Input, DRY_RUN_END, Stage::Passed),
    ] {
        table.hook(chain, hook, priority);
        table.rule(chain, [&is_dry_run[..], &[Update(NOTE, stage.set(), NOTED_FOR)]].concat());
        // A rule of its own, since the other one ends if the set is full.
        if stage == Stage::Passed {
            table.rule(chain, [&is_dry_run[..], &[DROP]].concat());
        }
    }

    let last_stage = Field::Transport { offset: u32::from(HEADER) + 8 + 2 * family.address_len(), len: 1 };
    let ends_early = [&is_dry_run[..], &[is(last_stage, [Stage::Translated as u8])]].concat();
    table.hook("before-filters", Hook::Prerouting, DRY_RUN_TRANSLATED);
    for statement in [Update(NOTE, Stage::Translated.set(), NOTED_FOR), DROP] {
        table.rule("before-filters", [&ends_early[..], &[statement]].concat());
    }

    table.hook("refusals", Hook::Output, DRY_RUN_START);
    table.rule("refusals", [is(Destination, octets(client(family))), DROP]);
    table
}

/// Matches the dry runs that arrive at the device `input`.
fn is_dry_run(input: &str) -> [Statement; 2] {
    [is(InputInterface, interface(input)), is(SIGNATURE, MAGIC)]
}

fn unspecified(family: Family) -> IpAddr {
    family.select(Ipv4Addr::UNSPECIFIED.into(), Ipv6Addr::UNSPECIFIED.into())
}

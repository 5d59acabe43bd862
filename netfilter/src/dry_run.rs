//! Dry runs: a packet takes a client's way through the node's kernel, and is dropped before it leaves. `tests/netns/dry_run.nft` shows the
//! table.
//!
//! ```text
//! ferrolb-out ─> ferrolb-in ─> arrived ─> kube-proxy ─> translated ─> routing ─> routed ─> firewall ─> passed, and dropped
//! ```
//!
//! A packet that only tries the translation is dropped right after it, so that no firewall logs it.
//!
//! All packets of the node pay for each base chain. So a [brief](Detail::Brief) table only shows whether a packet has got through.
//!
//! The packet is sent without a source, and has its addresses in the payload. Only this table puts them into the header. So without the
//! table, as after `nft flush ruleset`, the kernel discards the packet.

use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};
use std::time::Duration;

use crate::control_plane::Port;
use crate::numbers::{DRY_RUN_END, DRY_RUN_START, DRY_RUN_TRANSLATED};
use crate::probe::foreign_addresses;
use crate::segment::{self, HEADER};
use crate::statement::Field::{self, Addresses, Destination, InputInterface, Source, SourcePort, Tag};
use crate::statement::Statement::{self, SetFrom, Update};
use crate::statement::{DROP, goto, interface, is, octets};
use crate::table::{Family, Hook, Set, SetKind, Table};

/// Name of the table.
pub const TABLE: &str = "ferrolb-dry-run";

/// The tag in the IP header of a dry run, which lets nearly all other packets leave a chain after one cheap comparison.
const TAG: [u8; 2] = *b"fl";
/// The first octets after a TCP header, by which a dry run is known.
const MAGIC: [u8; 8] = *b"flbdryrn";
const SIGNATURE: Field = Field::Transport { offset: HEADER as u32, len: 8 };

/// The note of a packet at a stage: its key and its lifetime.
const NOTE: &[Field] = &[SourcePort, Destination];
pub(crate) const NOTED_FOR: Duration = Duration::from_secs(1);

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

/// The stages that a table notes.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Detail {
    /// [`Stage::Arrived`] and the packet's last stage.
    Brief,
    /// All stages.
    Full,
}

impl Stage {
    pub(crate) const ALL: [Self; 4] = [Self::Arrived, Self::Translated, Self::Routed, Self::Passed];

    /// The name of the set with the notes, and of the chain that makes them.
    pub(crate) const fn name(self) -> &'static str {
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
            Port::Tcp(port) => segment::syn(source, (nowhere, port).into(), TAG, &payload),
            Port::Udp(port) => segment::datagram(source, (nowhere, port).into(), TAG, &payload),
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
pub fn table(family: Family, input: &str, detail: Detail) -> Table {
    let mut table = Table::default();
    let addresses = Field::Transport { offset: u32::from(HEADER) + 8, len: 2 * family.address_len() };
    table.rule(Stage::Arrived.name(), [is(Source, octets(unspecified(family))), SetFrom(Addresses, addresses)]);
    for stage in Stage::ALL {
        table.sets.insert(stage.name(), Set::new(NOTE, SetKind::Dynamic, []));
        table.rule(stage.name(), [Update(NOTE, stage.name(), NOTED_FOR)]);
    }
    // The drops are rules of their own, since a note ends its rule if the set is full.
    let last_stage = Field::Transport { offset: u32::from(HEADER) + 8 + 2 * family.address_len(), len: 1 };
    let ends_early = is(last_stage, [Stage::Translated as u8]);
    table.rule(Stage::Translated.name(), [ends_early.clone(), DROP]);
    table.rule(Stage::Passed.name(), [DROP]);

    let is_dry_run = [is(Tag, TAG), is(InputInterface, interface(input)), is(SIGNATURE, MAGIC)];
    let mut base_chain = |name, hook, priority, condition: &[Statement], stage: Stage| {
        table.hook(name, hook, priority);
        table.rule(name, [&is_dry_run[..], condition, &[goto(stage.name())]].concat());
    };
    base_chain("arrival", Hook::Prerouting, DRY_RUN_START, &[], Stage::Arrived);
    base_chain("before-filters", Hook::Prerouting, DRY_RUN_TRANSLATED, &[ends_early], Stage::Translated);
    base_chain("after-forward", Hook::Postrouting, DRY_RUN_END, &[], Stage::Passed);
    base_chain("after-input", Hook::Input, DRY_RUN_END, &[], Stage::Passed);
    if detail == Detail::Full {
        base_chain("after-translation", Hook::Prerouting, DRY_RUN_END, &[], Stage::Translated);
        base_chain("before-forward", Hook::Forward, DRY_RUN_START, &[], Stage::Routed);
        base_chain("before-input", Hook::Input, DRY_RUN_START, &[], Stage::Routed);
    }

    table.hook("refusals", Hook::Output, DRY_RUN_START);
    table.rule("refusals", [is(Destination, octets(client(family))), DROP]);
    table
}

fn unspecified(family: Family) -> IpAddr {
    family.select(Ipv4Addr::UNSPECIFIED.into(), Ipv6Addr::UNSPECIFIED.into())
}

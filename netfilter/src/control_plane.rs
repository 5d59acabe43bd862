//! The tables beside the local route of the API server's address. `tests/netns/control_plane.nft` shows them.
//!
//! The route alone delivers most packets. The tables keep the kernel from answering ARP, and lead to the listeners that are bound to the
//! node's own address.

use std::collections::BTreeSet;
use std::net::IpAddr;
use std::time::Duration;

use crate::numbers::{AFTER_DNAT, AFTER_FIREWALL, ARP, BEFORE_CONNTRACK};
use crate::statement::Field::{
    self, ArpOperation, ConntrackDirection, ConntrackState, Destination, DestinationPort, DestinationType, InputType,
    OriginalZone, OutputType, Protocol, Source,
};
use crate::statement::Statement::{self, In};
use crate::statement::{ACCEPT, DROP, ICMP_TYPE, Operator, REPLY, TCP, UDP, goto, has_bit, is, octets};
use crate::table::{Family, Hook, Set, SetKind, Table, Translation};

/// Name of the tables.
pub const TABLE: &str = "ferrolb-control-plane";
/// Time after the last renewal for which the rules have an effect.
pub const LEASE: Duration = Duration::from_secs(30);

/// `RTN_LOCAL`, `ARPHRD_LOOPBACK`, `ARPOP_REQUEST` and `NF_CT_STATE_INVALID_BIT`.
const LOCAL: u32 = 2;
const LOOPBACK: u16 = 772;
const ARP_REQUEST: u16 = 1;
const INVALID: u32 = 1;
/// Position of the packet that an ICMP error quotes.
const QUOTE: u32 = 8;
const PORT: &[Field] = &[Protocol, DestinationPort];

/// The port of a listener.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Port {
    /// A TCP port.
    Tcp(u16),
    /// A UDP port.
    Udp(u16),
}

/// The rules for one address.
#[derive(Debug, Clone)]
pub struct Rules {
    /// The address of the API server.
    pub address: IpAddr,
    /// Whether this node announces the address.
    pub is_announced: bool,
    /// The node's own address in the same subnet.
    pub node: IpAddr,
    /// The ports that are translated to the node's address for other hosts and pods.
    pub ports: BTreeSet<Port>,
    /// The same for the node's own connections.
    pub own_ports: BTreeSet<Port>,
    /// The port of the API server.
    pub api_server_port: u16,
    /// The conntrack zone of translated connections.
    pub zone: u16,
}

impl Rules {
    /// The table of the family `ip` or `ip6`.
    pub fn table(&self, translation: Translation) -> Table {
        let mut table = self.with_address();
        table.sets.insert("ports", port_set(&self.ports));
        table.sets.insert("own-ports", port_set(&self.own_ports));

        // Without the route, as in a copy that the host has loaded at boot, nothing is translated.
        let is_announced = In(&[Destination], "announced");
        let is_local = is(DestinationType, LOCAL.to_ne_bytes());
        let dnat = Statement::Dnat(self.node);
        table.hook("output", Hook::NatOutput, AFTER_DNAT);
        table.rule("output", [is_announced.clone(), is_local.clone(), In(PORT, "own-ports"), dnat.clone()]);

        table.rule("prerouting", [is_announced.clone(), is_local.clone(), goto("arrival")]);
        match translation {
            Translation::Stateless => self.translate(&mut table),
            Translation::Dnat => {
                table.hook("prerouting", Hook::NatPrerouting, AFTER_DNAT);
                table.rule("arrival", [In(PORT, "ports"), dnat]);
            }
        }

        // An IPv6 socket keeps its route to the former owner: a new route invalidates only those of its own table.
        let leaves_node = Statement::Compare(OutputType, Operator::NotEqual, LOOPBACK.to_ne_bytes().into());
        table.hook("own-former-connections", Hook::Output, AFTER_DNAT);
        table.rule(
            "own-former-connections",
            [is_announced, is_local.clone(), leaves_node, is(Protocol, [TCP]), Statement::Reset],
        );

        // The kernel resets the connections of a former owner, unless a firewall drops them as invalid. This set is not renewed.
        table.sets.insert("moved", self.address_set());
        table.hook("former-connections", Hook::Prerouting, AFTER_DNAT);
        let is_moved = [In(&[Destination], "moved"), is_local, has_bit(ConntrackState, INVALID)];
        let reset = [is(Protocol, [TCP]), is(DestinationPort, self.api_server_port.to_be_bytes()), Statement::Reset];
        table.rule("former-connections", [is_moved, reset].concat());
        table
    }

    /// The table of the family `arp`. Only the speaker answers for the address, so a frozen speaker does not block its successor.
    pub fn arp_table(&self, translation: Translation) -> Table {
        let mut table = self.with_address();
        table.hook("input", Hook::Input, ARP);
        table.rule("input", [is(ArpOperation, ARP_REQUEST.to_be_bytes()), In(&[Destination], "announced"), DROP]);

        if translation == Translation::Stateless {
            // The kernel's requests name the source of the packet that waits for them.
            table.hook("output", Hook::Output, ARP);
            table.rule("output", [In(&[Source], "announced"), Statement::Set(Source, octets(self.node))]);
        }
        table
    }

    /// Translates outside conntrack, which sees a connection to the node. The zone tells its replies from those of other connections.
    fn translate(&self, table: &mut Table) {
        let family = Family::of(self.node);
        let node = octets(self.node);
        let zone = self.zone.to_ne_bytes();
        table.hook("prerouting", Hook::Prerouting, BEFORE_CONNTRACK);
        table.rule("arrival", [is(InputType, LOOPBACK.to_ne_bytes()), ACCEPT]);
        table.rule("arrival", [In(PORT, "ports"), goto("to-node")]);
        table.rule("to-node", [Statement::Set(OriginalZone, zone.into()), Statement::Set(Destination, node.clone())]);

        // Path MTU discovery finds the connection by the reply that a router's error quotes.
        let quoted = |ipv4, ipv6, len| Field::Transport { offset: QUOTE + family.select(ipv4, ipv6), len };
        let quoted_source = quoted(12, 8, family.address_len());
        table.rule("arrival", [family.is_icmp(), is(ICMP_TYPE, [family.select(3, 2)]), goto("too-big")]);
        for (protocol, port) in self.ports.iter().map(|port| port.numbers()) {
            let is_port = [is(quoted(9, 6, 1), [protocol]), is(quoted(20, 40, 2), port.to_be_bytes())];
            table.rule("too-big", [is_port, [Statement::Set(quoted_source, node.clone()), goto("to-node")]].concat());
        }
        table.rule("too-big", [ACCEPT]);

        table.hook("postrouting", Hook::Postrouting, AFTER_FIREWALL);
        let is_reply = is(ConntrackDirection, [REPLY]);
        table.rule("postrouting", [is(OriginalZone, zone), is_reply, is(Source, node), goto("from-node")]);
        // A client recognizes a refusal by the request that it quotes.
        let restore_quote = Statement::Set(quoted(16, 24, family.address_len()), octets(self.address));
        table.rule("from-node", [family.is_icmp(), restore_quote]);
        table.rule("from-node", [Statement::Set(Source, octets(self.address))]);
    }

    fn with_address(&self) -> Table {
        let announced = Set { kind: SetKind::Lease(LEASE), ..self.address_set() };
        Table { sets: [("announced", announced)].into(), ..Table::default() }
    }

    fn address_set(&self) -> Set {
        Set::new(&[Destination], SetKind::Timeout(LEASE), self.is_announced.then(|| octets(self.address)))
    }
}

impl Port {
    /// The numbers of the protocol and of the port.
    const fn numbers(self) -> (u8, u16) {
        match self {
            Self::Tcp(port) => (TCP, port),
            Self::Udp(port) => (UDP, port),
        }
    }
}

fn port_set(ports: &BTreeSet<Port>) -> Set {
    let mut set = Set::new(PORT, SetKind::Plain, []);
    for (protocol, port) in ports.iter().map(|port| port.numbers()) {
        let [high, low] = port.to_be_bytes();
        set.elements.insert(vec![protocol, 0, 0, 0, high, low, 0, 0], None);
    }
    set
}

//! Tables of nftables.

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::time::Duration;

use crate::statement::{Field, Statement, Value, Verdict, interface, is};

/// The address family of a table. `inet` is missing since it has no `dup`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Family {
    /// `ip`.
    Ipv4,
    /// `ip6`.
    Ipv6,
    /// `arp`, which has IPv4 addresses and the hooks `input` and `output`.
    Arp,
    /// `netdev`, which has the hook `ingress`. Its fields are those of IPv4.
    Netdev,
}

/// The tables that have one name, by family.
pub type Tables = BTreeMap<Family, Table>;

/// The content of a table.
///
/// Hosts list their ruleset, save it, and load it at the next boot, before most interfaces exist. So a table refers to no interface by index,
/// and has no flag: `owner` corrupts the JSON of nft 0.9.9 to 1.0.9 (`table_flags_json`). Rules that must end hang on elements that expire.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Table {
    /// Sets and maps by name.
    pub sets: BTreeMap<&'static str, Set>,
    /// Chains by name.
    pub chains: BTreeMap<String, Chain>,
}

/// A set or a map.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Set {
    /// The fields of a key. In a key of several, each is padded to four octets.
    pub key: &'static [Field],
    /// The kind of set.
    pub kind: SetKind,
    /// The keys; in a map, each with its verdict.
    pub elements: BTreeMap<Value, Option<Verdict>>,
    /// A number whose change empties the set and adds the elements again, with new timeouts.
    pub generation: u64,
}

/// The kinds of set.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum SetKind {
    /// The elements stay.
    Plain,
    /// Each element has a verdict.
    VerdictMap,
    /// The elements expire after this time.
    Timeout(Duration),
    /// The same, but the reconciler renews them while it runs.
    Lease(Duration),
    /// Rules add elements, at most 65,535. That is the limit of Linux for a set that states no size (`nft_dynset_init`); for a stated
    /// size it would reserve a hash table.
    Dynamic,
}

/// A list of rules.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Chain {
    /// Hook and priority of a base chain, which has the policy `accept`.
    pub hook: Option<(Hook, i32)>,
    /// The rules, in order.
    pub rules: Vec<Vec<Statement>>,
}

/// A point on the way of a packet through the kernel, and the type of a chain there: `filter`, `route` or `nat`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Hook {
    /// Every frame that arrives at the interface with this name, which is padded with zeros.
    Ingress([u8; 16]),
    /// Every packet that arrives.
    Prerouting,
    /// Packets for the node itself.
    Input,
    /// Packets that the node routes.
    Forward,
    /// Packets of the node itself.
    Output,
    /// The same, routed again if their mark changes.
    RouteOutput,
    /// Every packet that leaves.
    Postrouting,
    /// The first packet of a connection that arrives.
    NatPrerouting,
    /// The first packet of a connection of the node itself.
    NatOutput,
    /// The first packet of a connection that leaves.
    NatPostrouting,
}

/// The means by which a packet for another address gets to the node's own.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Translation {
    /// Rules rewrite the header. The host's firewall sees an ordinary packet for the node.
    Stateless,
    /// Destination NAT, which firewalld accepts before any zone (`ct status dnat accept`). Only for a kernel that refuses the other, as in
    /// a user namespace.
    Dnat,
}

// === impl Family ===

impl Family {
    /// Both families of IP.
    pub const ALL: [Self; 2] = [Self::Ipv4, Self::Ipv6];

    /// The family of an address.
    pub const fn of(address: IpAddr) -> Self {
        if address.is_ipv4() { Self::Ipv4 } else { Self::Ipv6 }
    }

    /// The first value for IPv4, the second for IPv6.
    pub fn select<T>(self, ipv4: T, ipv6: T) -> T {
        if self == Self::Ipv6 { ipv6 } else { ipv4 }
    }

    /// The protocol number of ICMP or ICMPv6.
    pub(crate) fn icmp(self) -> u8 {
        self.select(1, 58)
    }

    /// Matches ICMP or ICMPv6.
    pub(crate) fn is_icmp(self) -> Statement {
        is(Field::Protocol, [self.icmp()])
    }

    /// Length of an address in octets.
    pub(crate) fn address_len(self) -> u32 {
        self.select(4, 16)
    }
}

// === impl Hook ===

impl Hook {
    /// The hook `ingress` of an interface.
    pub(crate) fn ingress(name: &str) -> Self {
        Self::Ingress(interface(name).try_into().unwrap_or_default())
    }
}

// === impl Table ===

impl Table {
    /// A line of text for each set, chain and rule.
    pub(crate) fn lines(&self) -> Vec<String> {
        let mut lines = Vec::new();
        for (name, Set { key, kind, elements, .. }) in &self.sets {
            lines.push(format!("set {name} {key:?} {kind:?} {elements:?}"));
        }
        for (name, Chain { hook, rules }) in &self.chains {
            lines.push(format!("chain {name} {hook:?}"));
            lines.extend(rules.iter().map(|rule| format!("rule {rule:?}")));
        }
        lines
    }

    /// Makes a chain a base chain.
    pub(crate) fn hook(&mut self, chain: &str, hook: Hook, priority: i32) {
        self.chains.entry(chain.to_owned()).or_default().hook = Some((hook, priority));
    }

    /// Appends a rule to a chain.
    pub(crate) fn rule(&mut self, chain: &str, statements: impl Into<Vec<Statement>>) {
        self.chains.entry(chain.to_owned()).or_default().rules.push(statements.into());
    }
}

// === impl Set ===

impl Set {
    /// A set with these keys.
    pub fn new(key: &'static [Field], kind: SetKind, keys: impl IntoIterator<Item = Value>) -> Self {
        Self { key, kind, elements: keys.into_iter().map(|key| (key, None)).collect(), generation: 0 }
    }
}

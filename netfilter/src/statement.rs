//! The matches and actions that rules consist of.

use std::net::IpAddr;
use std::time::Duration;

use ipnet::IpNet;

/// The value of a [`Field`], in the byte order that the kernel has for it.
pub type Value = Vec<u8>;

/// A part of a packet, or of what the kernel knows about it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Field {
    /// `ip saddr`.
    Source,
    /// `ip daddr`.
    Destination,
    /// `ip ttl`, `ip6 hoplimit`.
    Ttl,
    /// `ip id`, or the low 16 bits of `ip6 flowlabel`.
    Tag,
    /// `ip frag-off`, with the flags. IPv6 has none.
    FragmentOffset,
    /// `meta protocol`.
    EtherType,
    /// `meta l4proto`.
    Protocol,
    /// `meta iifname`.
    InputInterface,
    /// `meta oifname`.
    OutputInterface,
    /// `meta iiftype`, in the host's byte order.
    InputType,
    /// `meta oiftype`, in the host's byte order.
    OutputType,
    /// `ether saddr`.
    SourceMac,
    /// `th sport`.
    SourcePort,
    /// `th dport`.
    DestinationPort,
    /// `arp operation`.
    ArpOperation,
    /// Source and destination as raw octets.
    Addresses,
    /// `fib daddr type`, in the host's byte order.
    DestinationType,
    /// Octets of the transport header or its payload.
    Transport {
        /// Position of the first octet.
        offset: u32,
        /// Number of octets; at most 32.
        len: u32,
    },
    /// `ct status`, in the host's byte order.
    ConntrackStatus,
    /// `ct state`, in the host's byte order.
    ConntrackState,
    /// `ct direction`: 0 for `original`, 1 for `reply`.
    ConntrackDirection,
    /// `ct mark`, in the host's byte order.
    ConntrackMark,
    /// `ct original ip saddr`.
    OriginalSource,
    /// `ct original ip daddr`.
    OriginalDestination,
    /// `ct original proto-dst`.
    OriginalDestinationPort,
    /// `ct original zone`, in the host's byte order.
    OriginalZone,
    /// `meta mark`, in the host's byte order.
    Mark,
}

/// The operator of a comparison.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Operator {
    /// `==`.
    Equal,
    /// `!=`.
    NotEqual,
    /// `<=`.
    AtMost,
    /// `>=`.
    AtLeast,
    /// `>`.
    Above,
}

/// The decision about a packet.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Verdict {
    /// The packet goes on to the other programs' rules.
    Accept,
    /// The packet is dropped.
    Drop,
    /// The packet passes this chain, and returns unless that decides.
    Jump(String),
    /// The packet goes on in this chain.
    Goto(String),
}

/// One match or action. A rule ends at the first match that fails.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Statement {
    /// `FIELD OPERATOR VALUE`.
    Compare(Field, Operator, Value),
    /// `FIELD & MASK OPERATOR VALUE`.
    CompareBits(Field, Value, Operator, Value),
    /// `FIELD . FIELD @SET`.
    In(&'static [Field], &'static str),
    /// `FIELD . FIELD != @SET`.
    NotIn(&'static [Field], &'static str),
    /// `FIELD vmap @MAP`.
    VerdictMap(Field, &'static str),
    /// `update @SET { FIELD . FIELD timeout TIME }`; fails if the set is full.
    Update(&'static [Field], &'static str, Duration),
    /// `FIELD set VALUE`. A field of the transport header must be the destination port, or one of ICMP. Checksums are updated.
    Set(Field, Value),
    /// `FIELD set FIELD`.
    SetFrom(Field, Field),
    /// `FIELD set FIELD & ~MASK | BITS`, for a mark.
    SetBits(Field, u32, u32),
    /// `limit rate over PACKETS/second`.
    RateOver(u32),
    /// `counter`.
    Counter,
    /// `notrack`.
    Notrack,
    /// `dup to GATEWAY device INDEX`.
    Dup(IpAddr, Option<u32>),
    /// The target `TEE --gateway GATEWAY --oif NAME` of xtables, which does the same where the kernel has no `dup`.
    Tee(IpAddr, Option<String>),
    /// `dnat to ADDRESS`.
    Dnat(IpAddr),
    /// `snat to ADDRESS fully-random`.
    Snat(IpAddr),
    /// `masquerade fully-random`.
    Masquerade,
    /// `reject with tcp reset`.
    Reset,
    /// A verdict.
    Verdict(Verdict),
}

pub(crate) const TCP: u8 = 6;
pub(crate) const UDP: u8 = 17;
pub(crate) const ICMP_TYPE: Field = Field::Transport { offset: 0, len: 1 };
/// `IPS_CONFIRMED`: the packet is not the first of its connection.
pub(crate) const CONFIRMED: u32 = 1 << 3;
/// `IPS_DST_NAT`.
pub(crate) const DNAT: u32 = 1 << 5;
/// `IP_CT_DIR_REPLY`.
pub(crate) const REPLY: u8 = 1;
pub(crate) const SYN: u8 = 0x02;
pub(crate) const ACK: u8 = 0x10;
pub(crate) const ACCEPT: Statement = Statement::Verdict(Verdict::Accept);
pub(crate) const DROP: Statement = Statement::Verdict(Verdict::Drop);

pub(crate) fn is(field: Field, value: impl Into<Value>) -> Statement {
    Statement::Compare(field, Operator::Equal, value.into())
}

pub(crate) fn has_bit(field: Field, bit: u32) -> Statement {
    Statement::CompareBits(field, bit.to_ne_bytes().into(), Operator::NotEqual, vec![0; 4])
}

pub(crate) fn prefix(field: Field, operator: Operator, network: IpNet) -> Statement {
    Statement::CompareBits(field, octets(network.netmask()), operator, octets(network.network()))
}

pub(crate) fn goto(chain: &str) -> Statement {
    Statement::Verdict(Verdict::Goto(chain.to_owned()))
}

pub(crate) fn jump(chain: &str) -> Statement {
    Statement::Verdict(Verdict::Jump(chain.to_owned()))
}

/// Matches every TCP segment but the first of a connection.
pub(crate) fn is_no_syn() -> Statement {
    let flags = Field::Transport { offset: 13, len: 1 };
    Statement::CompareBits(flags, vec![SYN | ACK], Operator::NotEqual, vec![SYN])
}

/// The value of an interface's name, padded to `IFNAMSIZ`.
pub(crate) fn interface(name: &str) -> Value {
    let mut value = Value::from(name);
    value.resize(16, 0);
    value
}

/// The value of an address.
pub fn octets(address: IpAddr) -> Value {
    match address {
        IpAddr::V4(address) => address.octets().into(),
        IpAddr::V6(address) => address.octets().into(),
    }
}

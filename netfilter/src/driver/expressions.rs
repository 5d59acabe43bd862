//! Statements as the expressions of the kernel's virtual machine. Names and numbers are those of `linux/netfilter/nf_tables.h`.

use std::time::Duration;

use netlink_packet_core::DefaultNla;
use netlink_packet_netfilter::nftables::{
    self as nft, Bitwise, ChecksumFlags, ChecksumType, Cmp, DataAttribute, Expressions, Immediate, Lookup, Meta,
    MetaKey, Payload, Register, VerdictAttribute,
};

use crate::statement::{Field, Operator, Statement, Verdict, octets};
use crate::table::Family;

/// The register that every statement works in, and the first of 32 bits, which begins at the same place.
const REGISTER: Register = Register::Reg1;
const NFT_REG32_00: u32 = 8;

const NFT_PAYLOAD_LL_HEADER: u32 = 0;
const NFT_PAYLOAD_NETWORK_HEADER: u32 = 1;
const NFT_PAYLOAD_TRANSPORT_HEADER: u32 = 2;
const NFT_META_PROTOCOL: u32 = 1;
const NFTA_CT_DREG: u16 = 1;
const NFTA_CT_KEY: u16 = 2;
const NFTA_CT_DIRECTION: u16 = 3;
const NFTA_CT_SREG: u16 = 4;
const NFT_LOOKUP_F_INV: u32 = 1;
const NF_DROP: u32 = 0;
const NF_ACCEPT: u32 = 1;

/// Offsets of the checksums in the headers of IPv4 and of ICMP.
const IPV4_CHECKSUM: u32 = 10;
const ICMP_CHECKSUM: u32 = 2;

/// The place from which the kernel loads a field.
enum Location {
    /// Header and offset.
    Payload(u32, u32),
    Meta(MetaKey),
    /// A value of `enum nft_ct_keys`.
    Conntrack(u32),
    /// The same, for the original direction.
    Original(u32),
    /// The routing tables.
    Fib,
}

/// The expressions of a statement.
pub(super) fn of(family: Family, statement: &Statement) -> Vec<Expressions> {
    let load = |field: &Field| load(family, *field, REGISTER);
    let with_key = |fields, last| [load_key(family, fields), vec![last]].concat();
    match statement {
        Statement::Compare(field, operator, value) => vec![load(field), compare(*operator, value)],
        Statement::CompareBits(field, mask, operator, value) => {
            vec![load(field), bitwise(mask, &vec![0; mask.len()], len(family, *field)), compare(*operator, value)]
        }
        Statement::In(fields, set) => with_key(fields, lookup(set, Lookup::Flags(0))),
        Statement::NotIn(fields, set) => with_key(fields, lookup(set, Lookup::Flags(NFT_LOOKUP_F_INV))),
        Statement::VerdictMap(field, map) => {
            vec![load(field), lookup(map, Lookup::DestinationRegister(Register::Verdict))]
        }
        Statement::Update(fields, set, timeout) => with_key(fields, update(set, *timeout)),
        Statement::Set(field, value) => vec![constant(REGISTER, value.clone()), store(family, *field)],
        Statement::SetFrom(field, from) => vec![load(from), store(family, *field)],
        Statement::SetBits(field, mask, bits) => {
            vec![load(field), bitwise(&(!mask).to_ne_bytes(), &bits.to_ne_bytes(), 4), store(family, *field)]
        }
        Statement::RateOver(packets) => vec![rate_over(*packets)],
        Statement::Counter => vec![other("counter", [])],
        Statement::Notrack => vec![other("notrack", [])],
        Statement::Dup(gateway, device) => dup(octets(*gateway), *device),
        Statement::Tee(gateway, device) => vec![tee(octets(*gateway), device.as_deref())],
        Statement::Dnat(address) => vec![constant(REGISTER, octets(*address)), nat(family, NFT_NAT_DNAT, 0)],
        Statement::Snat(address) => {
            vec![constant(REGISTER, octets(*address)), nat(family, NFT_NAT_SNAT, NF_NAT_RANGE_PROTO_RANDOM_FULLY)]
        }
        Statement::Masquerade => vec![masquerade()],
        Statement::Reset => vec![reset()],
        Statement::Verdict(decision) => vec![immediate(Register::Verdict, verdict(decision))],
    }
}

/// Length of a field in octets.
pub(super) fn len(family: Family, field: Field) -> u32 {
    locate(family, field).1
}

pub(super) fn verdict(verdict: &Verdict) -> DataAttribute {
    let (code, chain) = match verdict {
        Verdict::Accept => (nft::Verdict::Other(NF_ACCEPT), None),
        Verdict::Drop => (nft::Verdict::Other(NF_DROP), None),
        Verdict::Jump(chain) => (nft::Verdict::Jump, Some(chain)),
        Verdict::Goto(chain) => (nft::Verdict::Goto, Some(chain)),
    };
    let mut attributes = vec![VerdictAttribute::Code(code)];
    attributes.extend(chain.cloned().map(VerdictAttribute::Chain));
    DataAttribute::Verdict(attributes)
}

pub(super) fn milliseconds(time: Duration) -> u64 {
    u64::try_from(time.as_millis()).unwrap_or(u64::MAX)
}

/// Location and length of a field.
fn locate(family: Family, field: Field) -> (Location, u32) {
    let network = |ipv4, ipv6| Location::Payload(NFT_PAYLOAD_NETWORK_HEADER, family.select(ipv4, ipv6));
    let arp = |offset| Location::Payload(NFT_PAYLOAD_NETWORK_HEADER, offset);
    let transport = |offset| Location::Payload(NFT_PAYLOAD_TRANSPORT_HEADER, offset);
    match field {
        Field::Source if family == Family::Arp => (arp(14), 4),
        Field::Destination if family == Family::Arp => (arp(24), 4),
        Field::ArpOperation => (arp(6), 2),
        Field::Addresses => (network(12, 8), 2 * family.address_len()),
        Field::Source => (network(12, 8), family.address_len()),
        Field::Destination => (network(16, 24), family.address_len()),
        Field::Ttl => (network(8, 7), 1),
        Field::Tag => (network(4, 2), 2),
        Field::FragmentOffset => (Location::Payload(NFT_PAYLOAD_NETWORK_HEADER, 6), 2),
        Field::EtherType => (Location::Meta(MetaKey::Other(NFT_META_PROTOCOL)), 2),
        Field::Protocol => (Location::Meta(MetaKey::L4Proto), 1),
        Field::InputInterface => (Location::Meta(MetaKey::Iifname), 16),
        Field::OutputInterface => (Location::Meta(MetaKey::Oifname), 16),
        Field::InputType => (Location::Meta(MetaKey::Iftype), 2),
        Field::OutputType => (Location::Meta(MetaKey::Oiftype), 2),
        Field::SourceMac => (Location::Payload(NFT_PAYLOAD_LL_HEADER, 6), 6),
        Field::SourcePort => (transport(0), 2),
        Field::DestinationPort => (transport(2), 2),
        Field::Transport { offset, len } => (transport(offset), len),
        Field::ConntrackState => (Location::Conntrack(0), 4),
        Field::ConntrackDirection => (Location::Conntrack(1), 1),
        Field::ConntrackStatus => (Location::Conntrack(2), 4),
        Field::ConntrackMark => (Location::Conntrack(3), 4),
        Field::OriginalDestinationPort => (Location::Original(12), 2),
        Field::OriginalZone => (Location::Original(17), 2),
        Field::OriginalSource => (Location::Original(family.select(19, 21)), family.address_len()),
        Field::OriginalDestination => (Location::Original(family.select(20, 22)), family.address_len()),
        Field::DestinationType => (Location::Fib, 4),
        Field::Mark => (Location::Meta(MetaKey::Mark), 4),
    }
}

fn load(family: Family, field: Field, register: Register) -> Expressions {
    match locate(family, field) {
        (Location::Payload(base, offset), len) => Expressions::Payload(vec![
            Payload::DestinationRegister(register),
            Payload::Base(base),
            Payload::Offset(offset),
            Payload::Len(len),
        ]),
        (Location::Meta(key), _) => Expressions::Meta(vec![Meta::Key(key), Meta::DestinationRegister(register)]),
        (Location::Conntrack(key), _) => other("ct", [number(NFTA_CT_DREG, register), number(NFTA_CT_KEY, key)]),
        (Location::Original(key), _) => original(number(NFTA_CT_DREG, register), key),
        (Location::Fib, _) => destination_type(register),
    }
}

fn original(register: DefaultNla, key: u32) -> Expressions {
    other("ct", [register, number(NFTA_CT_KEY, key), DefaultNla::new(NFTA_CT_DIRECTION, vec![0])])
}

fn destination_type(register: Register) -> Expressions {
    const NFTA_FIB_DREG: u16 = 1;
    const NFTA_FIB_RESULT: u16 = 2;
    const NFTA_FIB_FLAGS: u16 = 3;
    const NFT_FIB_RESULT_ADDRTYPE: u32 = 3;
    const NFTA_FIB_F_DADDR: u32 = 2;
    let attributes = [
        number(NFTA_FIB_DREG, register),
        number(NFTA_FIB_RESULT, NFT_FIB_RESULT_ADDRTYPE),
        number(NFTA_FIB_FLAGS, NFTA_FIB_F_DADDR),
    ];
    other("fib", attributes)
}

/// Loads fields into consecutive registers.
fn load_key(family: Family, fields: &[Field]) -> Vec<Expressions> {
    let mut expressions = Vec::new();
    let mut register = NFT_REG32_00;
    for field in fields {
        expressions.push(load(family, *field, register.into()));
        register += len(family, *field).div_ceil(4);
    }
    expressions
}

/// Writes the register into a field, and updates the checksums of the packet.
fn store(family: Family, field: Field) -> Expressions {
    let (location, len) = locate(family, field);
    let (base, offset) = match location {
        Location::Payload(base, offset) => (base, offset),
        Location::Meta(key) => return Expressions::Meta(vec![Meta::Key(key), Meta::SourceRegister(REGISTER)]),
        Location::Conntrack(key) => return other("ct", [number(NFTA_CT_SREG, REGISTER), number(NFTA_CT_KEY, key)]),
        Location::Original(key) => return original(number(NFTA_CT_SREG, REGISTER), key),
        // A route cannot be written, and the kernel refuses this.
        Location::Fib => return other("fib", []),
    };

    let mut attributes =
        vec![Payload::SourceRegister(REGISTER), Payload::Base(base), Payload::Offset(offset), Payload::Len(len)];
    if field == Field::DestinationPort {
        // The kernel then finds the checksum itself, and leaves one of UDP that is 0 (`nft_payload_l4csum_update`).
        attributes.push(Payload::CsumFlags(ChecksumFlags::L4PseudoHeader));
    } else if base == NFT_PAYLOAD_TRANSPORT_HEADER {
        attributes.extend([Payload::CsumType(ChecksumType::Inet), Payload::CsumOffset(ICMP_CHECKSUM)]);
    } else if base == NFT_PAYLOAD_NETWORK_HEADER && matches!(family, Family::Ipv4 | Family::Netdev) {
        attributes.extend([Payload::CsumType(ChecksumType::Inet), Payload::CsumOffset(IPV4_CHECKSUM)]);
    }
    if family != Family::Arp && matches!(field, Field::Source | Field::Addresses | Field::Destination) {
        attributes.push(Payload::CsumFlags(ChecksumFlags::L4PseudoHeader));
    }
    Expressions::Payload(attributes)
}

fn compare(operator: Operator, value: &[u8]) -> Expressions {
    let operator = match operator {
        Operator::Equal => nft::Operator::Equal,
        Operator::NotEqual => nft::Operator::NotEqual,
        Operator::AtMost => nft::Operator::LessThanEqual,
        Operator::AtLeast => nft::Operator::GreatherThanEqual,
        Operator::Above => nft::Operator::GreaterThan,
    };
    let value = DataAttribute::Value(value.into());
    Expressions::Cmp(vec![Cmp::SourceRegister(REGISTER), Cmp::Op(operator), Cmp::Data(value)])
}

fn bitwise(mask: &[u8], xor: &[u8], len: u32) -> Expressions {
    Expressions::Bitwise(vec![
        Bitwise::SourceRegister(REGISTER),
        Bitwise::DestinationRegister(REGISTER),
        Bitwise::Length(len),
        Bitwise::Mask(DataAttribute::Value(mask.into())),
        Bitwise::Xor(DataAttribute::Value(xor.into())),
    ])
}

fn lookup(set: &str, mode: Lookup) -> Expressions {
    Expressions::Lookup(vec![Lookup::Set(set.to_owned()), Lookup::SourceRegister(REGISTER), mode])
}

fn update(set: &str, timeout: Duration) -> Expressions {
    const NFTA_DYNSET_SET_NAME: u16 = 1;
    const NFTA_DYNSET_OP: u16 = 3;
    const NFTA_DYNSET_SREG_KEY: u16 = 4;
    const NFTA_DYNSET_TIMEOUT: u16 = 6;
    const NFT_DYNSET_OP_UPDATE: u32 = 1;
    let attributes = [
        text(NFTA_DYNSET_SET_NAME, set),
        number(NFTA_DYNSET_OP, NFT_DYNSET_OP_UPDATE),
        number(NFTA_DYNSET_SREG_KEY, REGISTER),
        long_number(NFTA_DYNSET_TIMEOUT, milliseconds(timeout)),
    ];
    other("dynset", attributes)
}

fn rate_over(packets: u32) -> Expressions {
    const NFTA_LIMIT_RATE: u16 = 1;
    const NFTA_LIMIT_UNIT: u16 = 2;
    const NFTA_LIMIT_BURST: u16 = 3;
    const NFTA_LIMIT_FLAGS: u16 = 5;
    const NFT_LIMIT_F_INV: u32 = 1;
    let attributes = [
        long_number(NFTA_LIMIT_RATE, packets.into()),
        long_number(NFTA_LIMIT_UNIT, 1),
        number(NFTA_LIMIT_BURST, packets / 10),
        number(NFTA_LIMIT_FLAGS, NFT_LIMIT_F_INV),
    ];
    other("limit", attributes)
}

fn dup(gateway: Vec<u8>, device: Option<u32>) -> Vec<Expressions> {
    const NFTA_DUP_SREG_ADDR: u16 = 1;
    const NFTA_DUP_SREG_DEV: u16 = 2;
    let mut expressions = vec![constant(REGISTER, gateway)];
    let mut attributes = vec![number(NFTA_DUP_SREG_ADDR, REGISTER)];
    if let Some(index) = device {
        expressions.push(interface_index(Register::Reg2, index));
        attributes.push(number(NFTA_DUP_SREG_DEV, Register::Reg2));
    }
    expressions.push(other("dup", attributes));
    expressions
}

/// `numgen inc mod 1 offset INDEX`, which is always the index. nft lists a constant as a name, and cannot load that while the interface is
/// missing.
fn interface_index(register: Register, index: u32) -> Expressions {
    const NFTA_NG_DREG: u16 = 1;
    const NFTA_NG_MODULUS: u16 = 2;
    const NFTA_NG_TYPE: u16 = 3;
    const NFTA_NG_OFFSET: u16 = 4;
    const NFT_NG_INCREMENTAL: u32 = 0;
    let attributes = [
        number(NFTA_NG_DREG, register),
        number(NFTA_NG_MODULUS, 1_u32),
        number(NFTA_NG_TYPE, NFT_NG_INCREMENTAL),
        number(NFTA_NG_OFFSET, index),
    ];
    other("numgen", attributes)
}

fn tee(gateway: Vec<u8>, device: Option<&str>) -> Expressions {
    const NFTA_TARGET_NAME: u16 = 1;
    const NFTA_TARGET_REV: u16 = 2;
    const NFTA_TARGET_INFO: u16 = 3;
    // `struct xt_tee_tginfo`: 16 octets each for gateway and device, and a pointer of the kernel's.
    let mut info = gateway;
    info.resize(16, 0);
    info.extend(device.unwrap_or_default().bytes());
    info.resize(40, 0);
    let info = DefaultNla::new(NFTA_TARGET_INFO, info);
    other("target", [text(NFTA_TARGET_NAME, "TEE"), number(NFTA_TARGET_REV, 1_u32), info])
}

const NFT_NAT_SNAT: u32 = 0;
const NFT_NAT_DNAT: u32 = 1;
const NF_NAT_RANGE_PROTO_RANDOM_FULLY: u32 = 1 << 4;

fn nat(family: Family, kind: u32, flags: u32) -> Expressions {
    const NFTA_NAT_TYPE: u16 = 1;
    const NFTA_NAT_FAMILY: u16 = 2;
    const NFTA_NAT_REG_ADDR_MIN: u16 = 3;
    const NFTA_NAT_FLAGS: u16 = 7;
    const NFPROTO_IPV4: u32 = 2;
    const NFPROTO_IPV6: u32 = 10;
    let mut attributes = vec![
        number(NFTA_NAT_TYPE, kind),
        number(NFTA_NAT_FAMILY, family.select(NFPROTO_IPV4, NFPROTO_IPV6)),
        number(NFTA_NAT_REG_ADDR_MIN, REGISTER),
    ];
    if flags != 0 {
        attributes.push(number(NFTA_NAT_FLAGS, flags));
    }
    other("nat", attributes)
}

fn masquerade() -> Expressions {
    const NFTA_MASQ_FLAGS: u16 = 1;
    other("masq", [number(NFTA_MASQ_FLAGS, NF_NAT_RANGE_PROTO_RANDOM_FULLY)])
}

fn reset() -> Expressions {
    const NFTA_REJECT_TYPE: u16 = 1;
    const NFT_REJECT_TCP_RST: u32 = 1;
    other("reject", [number(NFTA_REJECT_TYPE, NFT_REJECT_TCP_RST)])
}

fn constant(register: Register, value: Vec<u8>) -> Expressions {
    immediate(register, DataAttribute::Value(value))
}

fn immediate(register: Register, data: DataAttribute) -> Expressions {
    Expressions::Immediate(vec![Immediate::DestinationRegister(register), Immediate::Data(data)])
}

/// An expression that the library has no type for.
fn other(name: &str, attributes: impl Into<Vec<DefaultNla>>) -> Expressions {
    Expressions::Other { expression_type: name.to_owned(), attributes: attributes.into() }
}

fn number(kind: u16, value: impl Into<u32>) -> DefaultNla {
    DefaultNla::new(kind, value.into().to_be_bytes().into())
}

fn long_number(kind: u16, value: u64) -> DefaultNla {
    DefaultNla::new(kind, value.to_be_bytes().into())
}

fn text(kind: u16, value: &str) -> DefaultNla {
    DefaultNla::new(kind, [value.as_bytes(), &[0]].concat())
}

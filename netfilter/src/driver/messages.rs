//! Changes as messages of nftables.

use netlink_packet_core::{NLM_F_APPEND, NLM_F_CREATE};
use netlink_packet_netfilter::nftables::{
    self as nft, ChainAttribute, ChainMessage, DataAttribute, HookNumber, InetHookNumber, ListAttribute,
    NfTablesMessage, RuleAttribute, RuleMessage, SetAttribute, SetElementAttribute, SetElementList, SetElementMessage,
    SetFlags, SetMessage, TableAttribute, TableMessage,
};

use super::expressions;
use super::netlink::Batch;
use crate::change::Change;
use crate::statement::{Field, Value, Verdict};
use crate::table::{Family, Hook, Set, SetKind};

/// Elements in one message, whose list must be shorter than 64 KiB.
const ELEMENTS: usize = 200;
/// Interval in which the kernel frees expired elements; its default is a second. Until then they match nothing, but count towards the limit.
const GC_INTERVAL_MS: u32 = 5_000;
const NFT_DATA_VERDICT: u32 = 0xffff_ff00;
const NF_ARP_IN: u32 = 0;
const NF_ARP_OUT: u32 = 1;
const NF_NETDEV_INGRESS: u32 = 0;

/// Appends the messages of a change of a table.
pub(super) fn append(batch: &mut Batch, family: Family, table: &str, change: &Change<'_>) {
    let mut push = |message: NfTablesMessage, flags| batch.push(family, message, flags);
    match change {
        Change::AddTable => push(NfTablesMessage::NewTable(self::table(table)), NLM_F_CREATE),
        Change::DeleteTable => push(NfTablesMessage::DeleteTable(self::table(table)), 0),
        Change::AddChain(name, hook) => {
            push(NfTablesMessage::NewChain(chain(family, table, name, *hook)), NLM_F_CREATE);
        }
        Change::FlushChain(name) => push(NfTablesMessage::DeleteRule(rules(table, Some(name))), 0),
        Change::DeleteChain(name) => push(NfTablesMessage::DeleteChain(chain(family, table, name, None)), 0),
        Change::AddRule(chain, statements) => {
            let list = statements.iter().flat_map(|statement| expressions::of(family, statement));
            let mut rule = rules(table, Some(chain));
            rule.attributes.extend([RuleAttribute::Expressions(list.map(Into::into).collect()), rule_mark()]);
            push(NfTablesMessage::NewRule(rule), NLM_F_CREATE | NLM_F_APPEND);
        }
        Change::AddSet(name, definition) => {
            push(NfTablesMessage::NewSet(set(family, table, name, definition)), NLM_F_CREATE);
        }
        Change::FlushSet(set) => push(NfTablesMessage::DeleteSetElement(elements(table, set, Vec::new())), 0),
        Change::AddElements(set, all) => {
            for some in all.chunks(ELEMENTS) {
                let list = some.iter().map(|(key, verdict)| element(key, verdict.as_ref())).collect();
                push(NfTablesMessage::NewSetElement(elements(table, set, list)), NLM_F_CREATE);
            }
        }
        Change::DeleteElements(set, all) => {
            for some in all.chunks(ELEMENTS) {
                let list = some.iter().map(|key| element(key, None)).collect();
                push(NfTablesMessage::DeleteSetElement(elements(table, set, list)), 0);
            }
        }
    }
}

pub(super) fn table(name: &str) -> TableMessage {
    TableMessage { attributes: vec![TableAttribute::Name(name.to_owned())] }
}

/// The user data of each rule: type, length and value. `nft` skips a type that it does not know, so no rule that it writes has this one,
/// not even from a saved ruleset.
pub(super) fn rule_mark() -> RuleAttribute {
    RuleAttribute::UserData(vec![0xfe, 2, b'l', b'b'])
}

/// The selection of all rules of a table, or of one chain.
pub(super) fn rules(table: &str, chain: Option<&str>) -> RuleMessage {
    let mut attributes = vec![RuleAttribute::Table(table.to_owned())];
    attributes.extend(chain.map(|chain| RuleAttribute::Chain(chain.to_owned())));
    RuleMessage { attributes }
}

pub(super) fn chain(family: Family, table: &str, name: &str, hook: Option<(Hook, i32)>) -> ChainMessage {
    let mut attributes = vec![ChainAttribute::Table(table.to_owned()), ChainAttribute::Name(name.to_owned())];
    if let Some((hook, priority)) = hook {
        let (kind, number) = match hook {
            Hook::Input if family == Family::Arp => ("filter", NF_ARP_IN.into()),
            Hook::Output if family == Family::Arp => ("filter", NF_ARP_OUT.into()),
            Hook::Ingress(_) => ("filter", NF_NETDEV_INGRESS.into()),
            Hook::Prerouting => ("filter", InetHookNumber::PreRouting),
            Hook::Input => ("filter", InetHookNumber::LocalIn),
            Hook::Forward => ("filter", InetHookNumber::Forward),
            Hook::Output => ("filter", InetHookNumber::LocalOut),
            Hook::Postrouting => ("filter", InetHookNumber::PostRouting),
            Hook::RouteOutput => ("route", InetHookNumber::LocalOut),
            Hook::NatPrerouting => ("nat", InetHookNumber::PreRouting),
            Hook::NatOutput => ("nat", InetHookNumber::LocalOut),
            Hook::NatPostrouting => ("nat", InetHookNumber::PostRouting),
        };
        let mut place =
            vec![nft::Hook::Number(HookNumber::Inet(number)), nft::Hook::Priority(priority.cast_unsigned())];
        if let Hook::Ingress(name) = hook {
            place.push(nft::Hook::NetDeviceName(String::from_utf8_lossy(&name).trim_end_matches('\0').to_owned()));
        }
        attributes.extend([ChainAttribute::Type(kind.to_owned()), ChainAttribute::Hook(place)]);
    }
    ChainMessage { attributes }
}

fn set(family: Family, table: &str, name: &str, set: &Set) -> SetMessage {
    let mut key_type = 0;
    let mut key_len = 0;
    for field in set.key {
        let len = expressions::len(family, *field);
        key_type = (key_type << 6) | data_type(family, *field);
        key_len += if set.key.len() == 1 { len } else { len.next_multiple_of(4) };
    }

    let mut attributes = vec![
        SetAttribute::Table(table.to_owned()),
        SetAttribute::Name(name.to_owned()),
        SetAttribute::KeyType(key_type),
        SetAttribute::KeyLen(key_len),
        // The kernel demands an ID, although rules find the set by its name.
        SetAttribute::Id(0),
    ];
    if matches!(set.key, [Field::InputInterface | Field::InputType]) {
        // `NFTNL_UDATA_SET_KEYBYTEORDER` is `BYTEORDER_HOST_ENDIAN`.
        attributes.push(SetAttribute::UserData([&[0, 4], &1_u32.to_ne_bytes()[..]].concat()));
    }

    match set.kind {
        SetKind::Plain => {}
        SetKind::VerdictMap => {
            attributes.extend([SetAttribute::Flags(SetFlags::Map), SetAttribute::DataType(NFT_DATA_VERDICT)]);
        }
        SetKind::Timeout(time) | SetKind::Lease(time) => attributes.extend([
            SetAttribute::Flags(SetFlags::Timeout),
            SetAttribute::Timeout(expressions::milliseconds(time)),
            SetAttribute::GarbageCollectionInterval(GC_INTERVAL_MS),
        ]),
        SetKind::Dynamic => attributes.extend([
            SetAttribute::Flags(SetFlags::Timeout | SetFlags::Eval),
            SetAttribute::GarbageCollectionInterval(GC_INTERVAL_MS),
        ]),
    }
    SetMessage { attributes }
}

/// The type by which `nft` prints a key (`enum datatypes` of nftables 1.0). The kernel only stores it.
fn data_type(family: Family, field: Field) -> u32 {
    match field {
        Field::Ttl
        | Field::Tag
        | Field::FragmentOffset
        | Field::Transport { .. }
        | Field::Addresses
        | Field::OriginalZone => 4,
        Field::Source | Field::Destination | Field::OriginalSource | Field::OriginalDestination => family.select(7, 8),
        Field::SourceMac => 9,
        Field::EtherType => 10,
        Field::ArpOperation => 11,
        Field::Protocol => 12,
        Field::SourcePort | Field::DestinationPort | Field::OriginalDestinationPort => 13,
        Field::Mark | Field::ConntrackMark => 19,
        Field::InputType | Field::OutputType => 21,
        Field::ConntrackState => 26,
        Field::ConntrackDirection => 27,
        Field::ConntrackStatus => 28,
        Field::DestinationType => 38,
        Field::InputInterface | Field::OutputInterface => 41,
    }
}

/// A list of elements of a set; an empty one stands for all.
pub(super) fn elements(table: &str, set: &str, list: Vec<ListAttribute<SetElementAttribute>>) -> SetElementMessage {
    let mut attributes = vec![SetElementList::Table(table.to_owned()), SetElementList::Set(set.to_owned())];
    if !list.is_empty() {
        attributes.push(SetElementList::Elements(list));
    }
    SetElementMessage { attributes }
}

fn element(key: &Value, verdict: Option<&Verdict>) -> ListAttribute<SetElementAttribute> {
    let mut attributes = vec![SetElementAttribute::Key(DataAttribute::Value(key.clone()))];
    attributes.extend(verdict.map(|verdict| SetElementAttribute::Data(expressions::verdict(verdict))));
    ListAttribute::Element(attributes)
}

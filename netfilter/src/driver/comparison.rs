//! Whether the kernel has a table as it was written. Each request names the table, so its cost does not grow with those of kube-proxy.

use std::collections::{BTreeMap, BTreeSet};
use std::io;

use netlink_packet_netfilter::nftables::{
    ChainAttribute, DataAttribute, ListAttribute, NfTablesMessage, RuleAttribute, SetElementAttribute, SetElementList,
    TableAttribute, TableFlags,
};

use super::netlink::Netlink;
use super::{expressions, messages};
use crate::table::{Family, Set, SetKind, Table};

const NF_ACCEPT: u32 = 1;

pub(super) fn has_table(netlink: &Netlink, family: Family, name: &str, table: &Table) -> io::Result<bool> {
    let request = NfTablesMessage::GetTable(messages::table(name));
    let Some(NfTablesMessage::NewTable(found)) = netlink.get(family, request)? else { return Ok(false) };
    // `use` counts the chains and sets. A flag can make the table dormant.
    let objects = u32::try_from(table.chains.len() + table.sets.len()).unwrap_or(u32::MAX);
    let expected = [TableAttribute::Use(objects), TableAttribute::Flags(TableFlags::empty())];
    if !expected.iter().all(|attribute| found.attributes.contains(attribute)) {
        return Ok(false);
    }

    for (chain, _) in table.chains.iter().filter(|(_, chain)| chain.hook.is_some()) {
        match netlink.get(family, NfTablesMessage::GetChain(messages::chain(family, name, chain, None)))? {
            Some(NfTablesMessage::NewChain(found)) if found.attributes.contains(&ChainAttribute::Policy(NF_ACCEPT)) => {
            }
            _ => return Ok(false),
        }
    }
    for (set_name, set) in table.sets.iter().filter(|(_, set)| !matches!(set.kind, SetKind::Dynamic(_))) {
        if !has_elements(netlink, family, name, set_name, set)? {
            return Ok(false);
        }
    }
    has_rules(netlink, family, name, table)
}

/// The kernel does not return a rule as it was written. So each chain must have the right number of rules, all with the mark.
fn has_rules(netlink: &Netlink, family: Family, name: &str, table: &Table) -> io::Result<bool> {
    let mut counts: BTreeMap<String, usize> = BTreeMap::new();
    for object in netlink.list(family.into(), NfTablesMessage::GetRule(messages::rules(name, None)))? {
        let NfTablesMessage::NewRule(rule) = object else { continue };
        if !rule.attributes.contains(&messages::rule_mark()) {
            return Ok(false);
        }
        for attribute in rule.attributes {
            if let RuleAttribute::Chain(chain) = attribute {
                *counts.entry(chain).or_default() += 1;
            }
        }
    }
    Ok(table.chains.iter().all(|(name, chain)| counts.get(name).copied().unwrap_or(0) == chain.rules.len()))
}

fn has_elements(netlink: &Netlink, family: Family, table: &str, name: &str, set: &Set) -> io::Result<bool> {
    let request = NfTablesMessage::GetSetElement(messages::elements(table, name, Vec::new()));
    let mut found = BTreeSet::new();
    for object in netlink.list(family.into(), request)? {
        let NfTablesMessage::NewSetElement(message) = object else { continue };
        for attribute in message.attributes {
            let SetElementList::Elements(elements) = attribute else { continue };
            for element in elements {
                let Some(key) = written_key(set, &element) else { return Ok(false) };
                found.insert(key);
            }
        }
    }
    Ok(found.len() == set.elements.len() || matches!(set.kind, SetKind::Timeout(_)))
}

/// The key of an element of the kernel, if `set` has that element with the same verdict.
fn written_key<'a>(set: &'a Set, element: &ListAttribute<SetElementAttribute>) -> Option<&'a [u8]> {
    let ListAttribute::Element(attributes) = element else { return None };
    let Some(SetElementAttribute::Key(DataAttribute::Value(key))) = attributes.first() else { return None };
    match set.elements.get_key_value(key)? {
        (_, Some(verdict)) if !attributes.contains(&SetElementAttribute::Data(expressions::verdict(verdict))) => None,
        (key, _) => Some(key),
    }
}

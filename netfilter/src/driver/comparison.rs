//! Whether the kernel has a table as it was written. Each request names the table, so its cost does not grow with those of kube-proxy.

use std::collections::{BTreeMap, BTreeSet};
use std::io;

use netlink_packet_core::Nla as _;
use netlink_packet_netfilter::nftables::{ChainAttribute, NfTablesMessage, RuleAttribute, TableAttribute, TableFlags};

use super::netlink::Netlink;
use super::{elements, expressions, messages};
use crate::statement::Verdict;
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
    for (set_name, set) in table.sets.iter().filter(|(_, set)| set.kind != SetKind::Dynamic) {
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
    let mut found = BTreeSet::new();
    let mut has_others = false;
    elements::read(netlink, family, table, name, |element| match set.elements.get_key_value(element.key) {
        Some((key, verdict)) if verdict.as_ref().map_or_default(encoded) == element.verdict => drop(found.insert(key)),
        Some(_) | None => has_others = true,
    })?;
    Ok(!has_others && (found.len() == set.elements.len() || matches!(set.kind, SetKind::Timeout(_))))
}

/// The attributes of a verdict.
fn encoded(verdict: &Verdict) -> Vec<u8> {
    let attribute = expressions::verdict(verdict);
    let mut octets = vec![0; attribute.value_len()];
    attribute.emit_value(&mut octets);
    octets
}

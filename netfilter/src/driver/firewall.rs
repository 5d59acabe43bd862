//! The tables of other programs. Those of iptables are among them, unless it has its legacy backend.

use std::io;

use netlink_packet_netfilter::NetfilterProtoFamily;
use netlink_packet_netfilter::nftables::{
    ChainAttribute, ChainMessage, Cmp, DataAttribute, ExpressionAttribute, Expressions, Hook, Immediate,
    InetHookNumber, ListAttribute, Meta, MetaKey, NfTablesMessage, Operator, RuleAttribute,
};

use super::expressions::{NF_DROP, text, verdict};
use super::messages;
use super::netlink::Netlink;
use crate::statement::Verdict;
use crate::table::Family;

/// The chains, such as `ip filter FORWARD`, whose policy drops forwarded packets, and whose table does not accept those from and to
/// this interface.
///
/// # Errors
/// The tables cannot be read.
pub fn dropping_forward_chains(family: Family, interface: &str) -> io::Result<Vec<String>> {
    let netlink = Netlink::open()?;
    let mut found = Vec::new();
    for (prefix, family) in [(family.select("ip", "ip6"), family.into()), ("inet", NetfilterProtoFamily::Inet)] {
        for chain in netlink.list(family, NfTablesMessage::GetChain(ChainMessage { attributes: Vec::new() }))? {
            let Some((table, chain)) = dropping(&chain) else { continue };
            let rules = netlink.list(family, NfTablesMessage::GetRule(messages::rules(table, None)))?;
            let is_open = |direction| rules.iter().any(|rule| accepts(rule, direction, interface));
            if !is_open(MetaKey::Iifname) || !is_open(MetaKey::Oifname) {
                found.push(format!("{prefix} {table} {chain}"));
            }
        }
    }
    Ok(found)
}

/// Table and name of a chain at the hook `forward` with the policy `drop`.
#[expect(clippy::wildcard_enum_match_arm, reason = "enums of netlink grow with the kernel")]
fn dropping(chain: &NfTablesMessage) -> Option<(&str, &str)> {
    let NfTablesMessage::NewChain(ChainMessage { attributes }) = chain else { return None };
    let is_forward =
        |part: &Hook| matches!(part, Hook::Number(number) if u32::from(*number) == u32::from(InetHookNumber::Forward));

    let mut table = None;
    let mut name = None;
    for attribute in attributes {
        match attribute {
            ChainAttribute::Table(text) => table = Some(text.as_str()),
            ChainAttribute::Name(text) => name = Some(text.as_str()),
            ChainAttribute::Hook(parts) if !parts.iter().any(is_forward) => return None,
            _ => {}
        }
    }
    table.zip(name).filter(|_| attributes.contains(&ChainAttribute::Policy(NF_DROP)))
}

/// Whether a rule accepts all packets from or to an interface.
fn accepts(rule: &NfTablesMessage, direction: MetaKey, interface: &str) -> bool {
    let name = [interface.as_bytes(), &[0]].concat();
    let is_name = |part: &Cmp| matches!(part, Cmp::Data(DataAttribute::Value(value)) if value.starts_with(&name));
    let accept = Immediate::Data(verdict(&Verdict::Accept));

    let mut expressions = expressions_of(rule);
    expressions.retain(|expression| !is_counter_or_comment(expression));
    let [Expressions::Meta(load), Expressions::Cmp(comparison), Expressions::Immediate(action)] = expressions[..]
    else {
        return false;
    };
    load.contains(&Meta::Key(direction))
        && comparison.contains(&Cmp::Op(Operator::Equal))
        && comparison.iter().any(is_name)
        && action.contains(&accept)
}

fn is_counter_or_comment(expression: &Expressions) -> bool {
    const NFTA_MATCH_NAME: u16 = 1;
    let Expressions::Other { expression_type, attributes } = expression else { return false };
    expression_type == "counter" || attributes.contains(&text(NFTA_MATCH_NAME, "comment"))
}

fn expressions_of(rule: &NfTablesMessage) -> Vec<&Expressions> {
    let NfTablesMessage::NewRule(rule) = rule else { return Vec::new() };
    let mut expressions = Vec::new();
    for attribute in &rule.attributes {
        let RuleAttribute::Expressions(list) = attribute else { continue };
        for element in list {
            if let ListAttribute::Element(parts) = element
                && let Some(ExpressionAttribute::Data(expression)) = parts.last()
            {
                expressions.push(expression);
            }
        }
    }
    expressions
}

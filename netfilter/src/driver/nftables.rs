//! The [`Kernel`] of Linux.
//!
//! Changes of other programs are found by polling the generation of the ruleset. While any socket listens to the notifications of
//! nftables, Linux keeps 4 KiB for each rule and element until a transaction ends: gigabytes for one sync of kube-proxy.

use std::io::{self, ErrorKind};

use netlink_packet_core::Nla as _;
use netlink_packet_netfilter::nftables::{
    ExpressionAttribute, Expressions, GenAttribute, GenMessage, ListAttribute, NfTablesMessage, RuleAttribute,
    RuleMessage,
};

use super::netlink::{Batch, Netlink};
use super::{comparison, messages};
use crate::change::Change;
use crate::reconciler::Kernel;
use crate::table::{Family, Table};

const NFTA_COUNTER_PACKETS: u16 = 2;

/// The nftables of the network namespace of the calling thread. Sockets are opened when they are needed.
#[derive(Debug, Default)]
pub struct Nftables {
    /// `None` before the first transaction.
    writer: Option<Writer>,
}

#[derive(Debug)]
struct Writer {
    netlink: Netlink,
    /// The generation that the ruleset has if no other program has changed it since the last poll.
    generation: u32,
}

// === impl Nftables ===

impl Nftables {
    /// Whether the kernel has rules in a table with this name.
    pub fn exists(&self, name: &str) -> bool {
        Family::ALL.into_iter().any(|family| self.rules(family, name, None).is_ok_and(|rules| !rules.is_empty()))
    }

    /// The sum of the packet counters in a chain, over these families.
    ///
    /// # Errors
    /// The rules cannot be read.
    pub fn packets(&self, families: &[Family], name: &str, chain: &str) -> io::Result<u64> {
        let mut sum: u64 = 0;
        for &family in families {
            for attribute in self.rules(family, name, Some(chain))?.into_iter().flat_map(|rule| rule.attributes) {
                if let RuleAttribute::Expressions(expressions) = attribute {
                    sum = expressions.iter().filter_map(counted_packets).fold(sum, u64::wrapping_add);
                }
            }
        }
        Ok(sum)
    }

    /// Whether this value has ever written a table.
    pub const fn has_written(&self) -> bool {
        self.writer.is_some()
    }

    /// Whether another program has changed any table since the last call, or since the first transaction.
    pub fn has_changed(&mut self) -> bool {
        let Some(writer) = &mut self.writer else { return false };
        generation(&writer.netlink).is_ok_and(|now| std::mem::replace(&mut writer.generation, now) != now)
    }

    fn rules(&self, family: Family, name: &str, chain: Option<&str>) -> io::Result<Vec<RuleMessage>> {
        let netlink = match &self.writer {
            Some(writer) => &writer.netlink,
            None => &Netlink::open()?,
        };

        let mut rules = Vec::new();
        for object in netlink.list(family.into(), NfTablesMessage::GetRule(messages::rules(name, chain)))? {
            if let NfTablesMessage::NewRule(rule) = object {
                rules.push(rule);
            }
        }
        Ok(rules)
    }
}

impl Kernel for Nftables {
    fn commit(&mut self, changes: &[(Family, &str, Change<'_>)]) -> io::Result<()> {
        let writer = match &mut self.writer {
            Some(writer) => writer,
            None => self.writer.insert(Writer::open()?),
        };

        let mut batch = Batch::new();
        for (family, name, change) in changes {
            messages::append(&mut batch, *family, name, change);
        }
        let before = generation(&writer.netlink)?;
        writer.netlink.commit(batch)?;
        // A transaction that changes nothing does not count.
        if generation(&writer.netlink).is_ok_and(|after| after != before) {
            writer.generation = writer.generation.wrapping_add(1);
        }
        Ok(())
    }

    fn rule_count(&mut self, family: Family, name: &str) -> io::Result<usize> {
        Ok(self.rules(family, name, None)?.len())
    }

    fn has_table(&mut self, family: Family, name: &str, table: &Table) -> io::Result<bool> {
        let Some(Writer { netlink, .. }) = &self.writer else { return Ok(false) };
        // A dump can miss elements while the kernel resizes a set.
        Ok(comparison::has_table(netlink, family, name, table)? || comparison::has_table(netlink, family, name, table)?)
    }
}

// === impl Writer ===

impl Writer {
    fn open() -> io::Result<Self> {
        let netlink = Netlink::open()?;
        Ok(Self { generation: generation(&netlink)?, netlink })
    }
}

/// The number that each transaction in the network namespace increases by one.
fn generation(netlink: &Netlink) -> io::Result<u32> {
    let request = NfTablesMessage::GetGen(GenMessage { attributes: Vec::new() });
    if let Some(NfTablesMessage::NewGen(answer)) = netlink.get(Family::Ipv4, request)? {
        for attribute in answer.attributes {
            if let GenAttribute::Id(generation) = attribute {
                return Ok(generation);
            }
        }
    }
    Err(ErrorKind::InvalidData.into())
}

/// The packets of an expression that is a counter.
fn counted_packets(expression: &ListAttribute<ExpressionAttribute>) -> Option<u64> {
    let ListAttribute::Element(parts) = expression else { return None };
    let ExpressionAttribute::Data(Expressions::Other { expression_type, attributes }) = parts.last()? else {
        return None;
    };
    let packets = attributes.iter().find(|attribute| attribute.kind() == NFTA_COUNTER_PACKETS)?;
    if expression_type != "counter" || packets.value_len() != 8 {
        return None;
    }

    let mut value = [0; 8];
    packets.emit_value(&mut value);
    Some(u64::from_be_bytes(value))
}

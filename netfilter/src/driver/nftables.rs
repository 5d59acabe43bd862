//! The tables of one name in the kernel.

use std::collections::BTreeMap;
use std::io::{self, ErrorKind};
use std::os::fd::AsFd as _;

use netlink_packet_core::{NetlinkBuffer, Nla as _, NlasIterator};
use netlink_packet_netfilter::nftables::{
    ExpressionAttribute, Expressions, ListAttribute, NfTablesMessage, RuleAttribute, RuleMessage,
};
use netlink_sys::Socket;
use tokio::io::Interest;
use tokio::net::UdpSocket;

use super::messages;
use super::netlink::{self, Batch, Netlink};
use crate::change::{REMOVAL, difference};
use crate::table::{Family, Table};

const FAMILIES: [Family; 3] = [Family::Ipv4, Family::Ipv6, Family::Arp];
const NFNLGRP_NFTABLES: u32 = 7;
const NFTA_COUNTER_PACKETS: u16 = 2;
/// Length of `struct nfgenmsg`, which precedes the attributes.
const NETFILTER_HEADER: usize = 4;

/// The writer of a table in each family. The tables outlive it.
#[derive(Debug)]
pub struct Nftables {
    name: String,
    netlink: Netlink,
    notifications: Socket,
    /// The same socket, as a type that tokio can wait for.
    readiness: UdpSocket,
    /// What the kernel has; `None`: unknown.
    tables: Option<BTreeMap<Family, Table>>,
    /// Whether notifications were lost since the last check.
    has_overflowed: bool,
}

// === impl Nftables ===

impl Nftables {
    /// Opens the sockets, within a runtime of tokio.
    ///
    /// # Errors
    /// The process lacks `CAP_NET_ADMIN`, or the kernel has no netlink for netfilter.
    pub fn open(name: &str) -> io::Result<Self> {
        let notifications = Netlink::open()?.socket;
        notifications.add_membership(NFNLGRP_NFTABLES)?;
        Ok(Self {
            name: name.to_owned(),
            netlink: Netlink::open()?,
            readiness: UdpSocket::from_std(notifications.as_fd().try_clone_to_owned()?.into())?,
            notifications,
            tables: None,
            has_overflowed: false,
        })
    }

    /// Gives the kernel these tables in one transaction, and removes those of other families.
    ///
    /// # Errors
    /// The kernel refuses the tables, and keeps what it had.
    pub fn write(&mut self, tables: BTreeMap<Family, Table>) -> io::Result<()> {
        // A difference fails if another program has just changed a table.
        let before = self.tables.take();
        if before.is_none_or(|before| before != tables && self.commit(&before, &tables).is_err()) {
            self.commit(&BTreeMap::new(), &tables)?;
        }
        self.tables = Some(tables);
        Ok(())
    }

    fn commit(&self, before: &BTreeMap<Family, Table>, after: &BTreeMap<Family, Table>) -> io::Result<()> {
        let mut batch = Batch::new();
        for family in FAMILIES {
            let changes = match after.get(&family) {
                Some(table) => difference(before.get(&family), table),
                // A kernel without IPv6 refuses even the removal.
                None if self.exists(family)? => REMOVAL.into(),
                None => continue,
            };
            for change in &changes {
                messages::append(&mut batch, family, &self.name, change);
            }
        }
        self.netlink.commit(batch)
    }

    /// Whether the kernel has rules in the table of a family.
    ///
    /// # Errors
    /// The kernel has no nftables.
    pub fn exists(&self, family: Family) -> io::Result<bool> {
        Ok(!self.rules(&[family], None)?.is_empty())
    }

    /// The sum of the packet counters in a chain, over both families.
    ///
    /// # Errors
    /// The rules cannot be read.
    pub fn packets(&self, chain: &str) -> io::Result<u64> {
        let mut sum: u64 = 0;
        for attribute in self.rules(&Family::ALL, Some(chain))?.into_iter().flat_map(|rule| rule.attributes) {
            if let RuleAttribute::Expressions(expressions) = attribute {
                sum = expressions.iter().filter_map(counted_packets).fold(sum, u64::wrapping_add);
            }
        }
        Ok(sum)
    }

    /// Waits until another program has changed a table. The next [`write`](Self::write) then replaces all. May be cancelled.
    pub async fn changed(&mut self) {
        loop {
            if self.readiness.readable().await.is_err() {
                return std::future::pending().await;
            }
            let is_changed = match self.readiness.try_io(Interest::READABLE, || netlink::datagram(&self.notifications))
            {
                Ok(datagram) => netlink::messages(&datagram).any(|message| self.is_foreign_change(message)),
                // Large transactions of kube-proxy overflow the socket all the time, so that alone is no reason to write.
                Err(error) if error.kind() == ErrorKind::WouldBlock => {
                    std::mem::take(&mut self.has_overflowed) && !self.has_all_rules()
                }
                Err(_) => {
                    self.has_overflowed = true;
                    false
                }
            };
            if is_changed && self.tables.take().is_some() {
                return;
            }
        }
    }

    /// Whether a notification is about one of the tables, and not caused by this writer. The first attribute names the table.
    fn is_foreign_change(&self, message: &[u8]) -> bool {
        let message = NetlinkBuffer::new(message);
        let attributes = message.payload().get(NETFILTER_HEADER..).unwrap_or_default();
        let Some(Ok(table)) = NlasIterator::new(attributes).next() else { return false };
        message.port_number() != self.netlink.port && table.value().strip_suffix(&[0]) == Some(self.name.as_bytes())
    }

    fn has_all_rules(&self) -> bool {
        let chains = self.tables.iter().flat_map(BTreeMap::values).flat_map(|table| table.chains.values());
        let written: usize = chains.map(|chain| chain.rules.len()).sum();
        self.rules(&FAMILIES, None).is_ok_and(|rules| rules.len() == written)
    }

    fn rules(&self, families: &[Family], chain: Option<&str>) -> io::Result<Vec<RuleMessage>> {
        let mut rules = Vec::new();
        for &family in families {
            for object in
                self.netlink.list(family.into(), NfTablesMessage::GetRule(messages::rules(&self.name, chain)))?
            {
                if let NfTablesMessage::NewRule(rule) = object {
                    rules.push(rule);
                }
            }
        }
        Ok(rules)
    }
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

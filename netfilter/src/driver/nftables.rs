//! The [`Kernel`] of Linux.

use std::ffi::CStr;
use std::io::{self, ErrorKind};
use std::os::fd::AsFd as _;

use netlink_packet_core::{NetlinkBuffer, Nla as _};
use netlink_packet_netfilter::nftables::{
    ExpressionAttribute, Expressions, ListAttribute, NfTablesMessage, RuleAttribute, RuleMessage,
};
use netlink_sys::Socket;
use tokio::io::Interest;
use tokio::net::UdpSocket;

use super::messages;
use super::netlink::{self, Batch, Netlink};
use crate::change::Change;
use crate::reconciler::{Kernel, Notification};
use crate::table::Family;

const NFNLGRP_NFTABLES: u32 = 7;
const NFTA_COUNTER_PACKETS: u16 = 2;
/// Position of the first attribute's value: after `struct nfgenmsg` and `struct nlattr`.
const FIRST_VALUE: usize = 8;

/// The nftables of the network namespace of the calling thread. Sockets are opened when they are needed.
#[derive(Debug, Default)]
pub struct Nftables {
    /// `None` before the first transaction.
    writer: Option<Writer>,
}

#[derive(Debug)]
struct Writer {
    netlink: Netlink,
    notifications: Socket,
    /// The same socket, as a type that tokio can wait for.
    readiness: UdpSocket,
    /// Whether notifications were lost since the socket was last empty.
    has_overflowed: bool,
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

    /// Waits for changes of other programs; for ever before the first transaction. May be cancelled.
    pub async fn notifications(&mut self) -> Vec<Notification> {
        while let Some(writer) = &mut self.writer
            && writer.readiness.readable().await.is_ok()
        {
            match writer.readiness.try_io(Interest::READABLE, || netlink::datagram(&writer.notifications)) {
                Ok(datagram) => {
                    let mut names: Vec<_> =
                        netlink::messages(&datagram).filter_map(|message| writer.changed_table(message)).collect();
                    names.dedup();
                    return names.into_iter().map(|name| Notification::Table(name.to_owned())).collect();
                }
                Err(error) if error.kind() != ErrorKind::WouldBlock => writer.has_overflowed = true,
                Err(_) if std::mem::take(&mut writer.has_overflowed) => return vec![Notification::Overrun],
                Err(_) => {}
            }
        }
        std::future::pending().await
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

/// A transaction needs a runtime of tokio.
impl Kernel for Nftables {
    fn commit(&mut self, name: &str, changes: &[(Family, Change<'_>)]) -> io::Result<()> {
        let writer = match &mut self.writer {
            Some(writer) => writer,
            None => self.writer.insert(Writer::open()?),
        };

        let mut batch = Batch::new();
        for (family, change) in changes {
            messages::append(&mut batch, *family, name, change);
        }
        writer.netlink.commit(batch)
    }

    fn rule_count(&mut self, family: Family, name: &str) -> io::Result<usize> {
        Ok(self.rules(family, name, None)?.len())
    }
}

// === impl Writer ===

impl Writer {
    fn open() -> io::Result<Self> {
        let notifications = Netlink::open()?.socket;
        notifications.add_membership(NFNLGRP_NFTABLES)?;
        let readiness = UdpSocket::from_std(notifications.as_fd().try_clone_to_owned()?.into())?;
        Ok(Self { netlink: Netlink::open()?, notifications, readiness, has_overflowed: false })
    }

    /// The table of a notification, which its first attribute names; `None`: this writer has caused it.
    fn changed_table<'a>(&self, message: &'a [u8]) -> Option<&'a str> {
        let message = NetlinkBuffer::new(message);
        if message.port_number() == self.netlink.port {
            return None;
        }
        let name = message.payload().get(FIRST_VALUE..)?;
        CStr::from_bytes_until_nul(name).ok()?.to_str().ok()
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

//! Messages as text.

use std::fmt::{self, Write};

use bgpkit_parser::models::{AsnLength, DissectionNode};
use bgpkit_parser::parser::bgp::dissect::dissect_bgp_message;

use crate::wire::{Message, Parameters, Update, decode};

/// Maximum number of prefixes that a line lists; further ones are only counted.
const MAX_PREFIXES: usize = 4;

/// A message on one line, such as `UPDATE announces 198.51.100.1/32 next-hop 192.0.2.1 path 64500 origin IGP community
/// 65000:100`.
pub fn line(message: &Message<'_>) -> String {
    let mut out = String::new();
    // Writing to a string does not fail.
    write_message(&mut out, message).ok();
    out
}

/// An encoded message on one line, or the reason why a session refuses it.
pub fn summary(message: &[u8], parameters: &Parameters) -> String {
    match decode(message, parameters) {
        Ok(Some((message, _))) => line(&message),
        Ok(None) => format!("{} octets, not a whole message", message.len()),
        Err(notification) => format!("refused with {notification}"),
    }
}

/// An encoded message as a tree: its [`summary`], then a line for each field that bgpkit-parser finds, with the field's octets.
/// bgpkit-parser expects path identifiers in all NLRI or in none; the ADD-PATH setting of IPv4 applies.
pub fn tree(message: &[u8], parameters: &Parameters) -> String {
    let width = if parameters.four_octet_as { AsnLength::Bits32 } else { AsnLength::Bits16 };
    let mut out = summary(message, parameters) + "\n";
    write_node(&mut out, &dissect_bgp_message(message, &width, parameters.add_path.ipv4.receive), 0).ok();
    out
}

fn write_node(out: &mut String, node: &DissectionNode, depth: usize) -> fmt::Result {
    let label = node.label.replace(char::is_control, "\u{fffd}");
    let end = u64::from(node.offset) + u64::from(node.length);
    writeln!(out, "{:>5}..{end:<5} {:2$}{label}", node.offset, "", depth * 2)?;
    node.children.iter().try_for_each(|node| write_node(out, node, depth + 1))
}

fn write_message(out: &mut String, message: &Message<'_>) -> fmt::Result {
    match message {
        Message::Open(open) => {
            write!(out, "OPEN AS {} hold {} s id {}", open.asn, open.hold_time, open.router_id)?;
            for (number, capability) in open.capabilities.iter().enumerate() {
                out.push_str(if number == 0 { " capabilities " } else { ", " });
                write!(out, "{capability}")?;
            }
            Ok(())
        }
        Message::Update(update) => write_update(out, update),
        Message::Notification(notification) => write!(out, "NOTIFICATION {notification}"),
        Message::KeepAlive => write!(out, "KEEPALIVE"),
        Message::RouteRefresh(refresh) => write!(out, "ROUTE-REFRESH {:?} {}", refresh.kind, refresh.family),
    }
}

fn write_update(out: &mut String, update: &Update<'_>) -> fmt::Result {
    out.push_str("UPDATE");
    if let Some(family) = update.end_of_rib() {
        return write!(out, " End-of-RIB of {family}");
    }
    write_prefixes(out, " withdraws", update.withdrawn())?;
    for nlri in update.announced() {
        let attributes = update.attributes(nlri.next_hop);
        write_prefixes(out, " announces", nlri.prefixes)?;
        write!(out, " next-hop {} path {} origin {}", nlri.next_hop, attributes.as_path, attributes.origin)?;
        for (name, value) in [("med", attributes.med), ("local-pref", attributes.local_pref), ("otc", attributes.otc)] {
            if let Some(value) = value {
                write!(out, " {name} {value}")?;
            }
        }
        let communities = attributes.communities.iter().map(ToString::to_string);
        let extended = attributes.extended_communities.iter().map(ToString::to_string);
        let large = attributes.large_communities.iter().map(ToString::to_string);
        communities.chain(extended).chain(large).try_for_each(|community| write!(out, " community {community}"))?;
    }
    if let Some(family) = update.ignored_family() {
        write!(out, " (of {family}, which was not negotiated: ignored)")?;
    }
    update.errors().iter().try_for_each(|error| write!(out, " [{error}]"))
}

fn write_prefixes(out: &mut String, verb: &str, prefixes: impl Iterator<Item = (ipnet::IpNet, u32)>) -> fmt::Result {
    let mut prefixes = prefixes.peekable();
    if prefixes.peek().is_some() {
        out.push_str(verb);
    }
    for (prefix, path_id) in prefixes.by_ref().take(MAX_PREFIXES) {
        write!(out, " {prefix}")?;
        if path_id != 0 {
            write!(out, " (path {path_id})")?;
        }
    }
    match prefixes.count() {
        0 => Ok(()),
        more => write!(out, " and {more} more"),
    }
}

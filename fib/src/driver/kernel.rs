//! The [`Kernel`] of Linux, by rtnetlink.
#![expect(
    clippy::wildcard_enum_match_arm,
    reason = "enums of rtnetlink grow with the kernel; other messages do not matter here"
)]

use std::collections::BTreeSet;
use std::io;
use std::net::IpAddr;

use ipnet::IpNet;
use rtnetlink::packet_core::{NLM_F_CREATE, NLM_F_EXCL, NLM_F_REPLACE};
use rtnetlink::packet_route::route::{RouteAttribute, RouteFlags, RouteMessage, RouteNextHopFlags};
use rtnetlink::packet_route::rule::{RuleAction, RuleAttribute, RuleMessage};
use rtnetlink::packet_route::{AddressFamily, RouteNetlinkMessage};

use super::link_attributes::link_name;
use super::netlink::{BATCH, Netlink};
use super::notifications::Notifications;
use super::route_message::{entry, family, message, route_address};
use crate::Fib;
use crate::kernel::{Change, Dump, Kernel, Notification, Rule, RuleChange, Selection, Selector};
use crate::numbers::{LOOP_RULE, RETURN_PATH_RULE, RETURN_PATH_TABLES, TUNNEL_RULE};
use crate::return_path::Gateways;
use crate::routes::{Family, MAIN_TABLE, PROTOCOL, Route, RouteEntry, RouteKind};

const FAMILIES: [(Family, AddressFamily); 2] = [(Family::V4, AddressFamily::Inet), (Family::V6, AddressFamily::Inet6)];

/// The kernel of the network namespace of the calling thread. Sockets are opened when they are needed, and again after an error.
/// The one for notifications needs a runtime of tokio.
#[derive(Debug, Default)]
pub struct NetlinkKernel {
    netlink: Option<Netlink>,
    notifications: Option<Notifications>,
    /// Notifications were taken before, so some are lost when the socket is opened again.
    was_subscribed: bool,
}

/// Reads the routes of a protocol in the main table, as stale ones. Changes nothing and needs no capability.
///
/// # Errors
/// The netlink socket fails, or the kernel does not list all routes.
pub fn read_fib(protocol: u8) -> io::Result<Fib> {
    let dump = NetlinkKernel::default().dump(&Selection { table: MAIN_TABLE, protocol, others: None })?;
    if dump.broken {
        return Err(io::Error::other("the kernel's list of routes was interrupted"));
    }

    let mut fib = Fib::default();
    for (prefix, route) in dump.routes.iter() {
        fib.set_found(prefix, route);
        fib.stale.insert(prefix);
    }
    Ok(fib)
}

/// Takes the [preferred source](crate::preferred_source) off this program's routes in the main table.
///
/// # Errors
/// The netlink socket fails.
pub fn remove_preferred_source() -> io::Result<()> {
    let mut kernel = NetlinkKernel::default();
    let dump = kernel.dump(&Selection { table: MAIN_TABLE, protocol: PROTOCOL, others: None })?;
    let mut changes = Vec::new();
    for (prefix, route) in dump.routes.iter().filter(|(_, route)| route.source.is_some()) {
        changes.push(Change::Replace(prefix, Route { source: None, ..Route::clone(route) }.into()));
    }
    kernel.write(MAIN_TABLE, PROTOCOL, &changes).map(drop)
}

/// Reads the gateways that an earlier process has left in the tables of the return path. What cannot be read is left out.
pub fn read_return_gateways() -> Gateways {
    let mut kernel = NetlinkKernel::default();
    let mut gateways = Gateways::new();
    for (place, table) in (1..).zip(RETURN_PATH_TABLES) {
        let Ok(dump) = kernel.dump(&Selection { table, protocol: PROTOCOL, others: None }) else { continue };
        for next_hop in dump.routes.iter().flat_map(|(_, route)| route.next_hops()) {
            gateways.insert(place, (next_hop.gateway, link_name(next_hop.interface)));
        }
    }
    gateways
}

// === impl NetlinkKernel ===

impl NetlinkKernel {
    /// Waits until [`notifications`](Kernel::notifications) has some; for ever before its first call. Cancel-safe.
    pub async fn notified(&mut self) {
        let Some(notifications) = &mut self.notifications else { return std::future::pending().await };
        if let Err(error) = notifications.wait().await {
            tracing::warn!(%error, "the socket for the kernel's notifications has failed, and is opened again");
            self.notifications = None;
        }
    }

    /// Uses the socket for requests. After an error it may hold replies to earlier requests, so it is closed.
    pub(super) fn ask<T>(&mut self, request: impl FnOnce(&mut Netlink) -> io::Result<T>) -> io::Result<T> {
        let mut netlink = if let Some(netlink) = self.netlink.take() {
            netlink
        } else {
            // Their filter has the port of the last socket.
            self.notifications = None;
            Netlink::open()?
        };
        let answer = request(&mut netlink)?;
        self.netlink = Some(netlink);
        Ok(answer)
    }

    fn get_route(&mut self, address: IpAddr, flags: RouteFlags) -> io::Result<Option<RouteEntry>> {
        let mut request = RouteMessage::default();
        request.header.address_family = family(address);
        request.header.destination_prefix_length = IpNet::from(address).prefix_len();
        request.header.flags = flags;
        request.attributes.push(RouteAttribute::Destination(route_address(address)));

        let answer = self.ask(|netlink| netlink.get(RouteNetlinkMessage::GetRoute(request)))?;
        let Some(RouteNetlinkMessage::NewRoute(mut route)) = answer else { return Ok(None) };
        for attribute in &mut route.attributes {
            if let RouteAttribute::MultiPath(hops) = attribute {
                hops.retain(|hop| !hop.flags.contains(RouteNextHopFlags::Dead));
            }
        }
        Ok(entry(&route).filter(|route| route.kind == RouteKind::Unicast))
    }
}

impl Kernel for NetlinkKernel {
    fn notifications(&mut self) -> io::Result<Vec<Notification>> {
        let port = self.ask(|netlink| Ok(netlink.port()))?;
        let Some(mut socket) = self.notifications.take() else {
            self.notifications = Some(Notifications::open(port)?);
            let is_lost = std::mem::replace(&mut self.was_subscribed, true);
            return Ok(Vec::from_iter(is_lost.then_some(Notification::Overrun)));
        };

        let notifications = socket.take()?;
        self.notifications = Some(socket);
        Ok(notifications)
    }

    fn write(&mut self, table: u32, protocol: u8, changes: &[Change]) -> io::Result<Vec<(Change, i32)>> {
        let mut refused = Vec::new();
        for batch in changes.chunks(BATCH) {
            let requests = batch.iter().map(|change| route_request(table, protocol, change));
            for (position, error) in self.ask(|netlink| netlink.write(requests))? {
                refused.extend(batch.get(position).map(|change| (change.clone(), error)));
            }
        }
        Ok(refused)
    }

    fn dump(&mut self, selection: &Selection) -> io::Result<Dump> {
        let mut dump = Dump::default();
        for (_, address_family) in FAMILIES {
            let mut request = RouteMessage::default();
            request.header.address_family = address_family;
            if selection.others.is_none() {
                request.header.protocol = selection.protocol.into();
            }
            request.attributes.push(RouteAttribute::Table(selection.table));

            let complete = self.ask(|netlink| {
                netlink.dump(RouteNetlinkMessage::GetRoute(request), |message| {
                    // A kernel without IPv6 answers with the routes of all other families. Clones are cached exceptions, such as an MTU.
                    if let RouteNetlinkMessage::NewRoute(route) = message
                        && route.header.address_family == address_family
                        && !route.header.flags.contains(RouteFlags::Cloned)
                        && let Some(route) = entry(&route)
                    {
                        dump.add(selection, route);
                    }
                })
            })?;
            dump.broken |= !complete;
        }
        Ok(dump)
    }

    fn covering_route(&mut self, address: IpAddr) -> io::Result<Option<RouteEntry>> {
        // Without this flag the kernel names one path, and not the prefix.
        let Some(mut route) = self.get_route(address, RouteFlags::FibMatch)? else { return Ok(None) };
        // With `net.ipv4.nexthop_compat_mode=0`, a route with a next hop object lists no paths.
        if route.hops.is_empty() {
            let Some(used) = self.get_route(address, RouteFlags::empty())? else { return Ok(None) };
            route.hops = used.hops;
        }
        Ok(Some(route))
    }

    fn dump_rules(&mut self) -> io::Result<Option<BTreeSet<Rule>>> {
        let mut rules = BTreeSet::new();
        for (family, address_family) in FAMILIES {
            let mut request = RuleMessage::default();
            request.header.family = address_family;
            let complete = self.ask(|netlink| {
                netlink.dump(RouteNetlinkMessage::GetRule(request), |message| {
                    if let RouteNetlinkMessage::NewRule(rule) = message
                        && rule.header.family == address_family
                    {
                        rules.extend(own_rule(family, &rule));
                    }
                })
            })?;
            if !complete {
                return Ok(None);
            }
        }
        Ok(Some(rules))
    }

    fn write_rule(&mut self, change: &RuleChange) -> io::Result<Option<i32>> {
        let request = match change {
            RuleChange::Add(rule) => (RouteNetlinkMessage::NewRule(rule_message(rule)), NLM_F_CREATE | NLM_F_EXCL),
            RuleChange::Remove(rule) => (RouteNetlinkMessage::DelRule(rule_message(rule)), 0),
        };
        let refused = self.ask(|netlink| netlink.write(std::iter::once(request)))?;
        Ok(refused.first().map(|(_, error)| *error))
    }
}

/// The request for a change, and its flags.
fn route_request(table: u32, protocol: u8, change: &Change) -> (RouteNetlinkMessage, u16) {
    let of = (table, protocol.into());
    let (prefix, route, flag) = match change {
        Change::Add(prefix, route) => (prefix, route, NLM_F_EXCL),
        Change::Replace(prefix, route) => (prefix, route, NLM_F_REPLACE),
        Change::Remove(prefix, metric) => {
            return (RouteNetlinkMessage::DelRoute(message(of, *prefix, *metric, None)), 0);
        }
    };
    (RouteNetlinkMessage::NewRoute(message(of, *prefix, route.metric, Some(route))), NLM_F_CREATE | flag)
}

fn rule_message(rule: &Rule) -> RuleMessage {
    let family = match rule.family {
        Family::V4 => AddressFamily::Inet,
        Family::V6 => AddressFamily::Inet6,
    };
    let mut message = RuleMessage::default();
    message.header.family = family;
    message.header.action = RuleAction::ToTable;

    let protocol = RuleAttribute::Protocol(PROTOCOL.into());
    message.attributes = match rule.selector.clone() {
        Selector::Input(name) => vec![RuleAttribute::Priority(LOOP_RULE), RuleAttribute::IifName(name), protocol],
        // No release gives this rule a protocol. The device's name identifies it.
        Selector::Output(name) => vec![RuleAttribute::Priority(TUNNEL_RULE), RuleAttribute::OifName(name)],
        Selector::Mark { value, mask } => {
            vec![
                RuleAttribute::Priority(RETURN_PATH_RULE),
                RuleAttribute::FwMark(value),
                RuleAttribute::FwMask(mask),
                protocol,
            ]
        }
    };
    message.attributes.push(RuleAttribute::Table(rule.table));
    message
}

/// The rule of a message, if it is one of this program.
fn own_rule(family: Family, message: &RuleMessage) -> Option<Rule> {
    let mut selector = None;
    let mut table = None;
    let mut value = 0;
    for attribute in &message.attributes {
        match attribute {
            RuleAttribute::Table(number) => table = Some(*number),
            RuleAttribute::IifName(name) => selector = Some(Selector::Input(name.clone())),
            RuleAttribute::OifName(name) => selector = Some(Selector::Output(name.clone())),
            // The mark precedes its mask (Linux `fib_nl_fill_rule`).
            RuleAttribute::FwMark(mark) => value = *mark,
            RuleAttribute::FwMask(mask) => selector = Some(Selector::Mark { value, mask: *mask }),
            _ => {}
        }
    }

    let rule = Rule { family, selector: selector?, table: table? };
    rule_message(&rule).attributes.iter().all(|attribute| message.attributes.contains(attribute)).then_some(rule)
}

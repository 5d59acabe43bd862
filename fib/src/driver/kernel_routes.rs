//! Writes routes into a table of the kernel, under a protocol number of their own (`ip route show proto 179`). Routes of other programs
//! stay untouched.
#![expect(
    clippy::wildcard_enum_match_arm,
    reason = "enums of rtnetlink grow with the kernel; other messages do not matter here"
)]

use std::collections::BTreeMap;
use std::io;
use std::net::IpAddr;

use ferrolb_table::PrefixSet;
use ipnet::IpNet;
use rtnetlink::packet_core::{NLM_F_ACK, NLM_F_CREATE, NLM_F_EXCL, NLM_F_REPLACE, NetlinkPayload};
use rtnetlink::packet_route::route::{RouteAttribute, RouteHeader, RouteMessage, RouteProtocol, RouteType};
use rtnetlink::packet_route::rule::{RuleAction, RuleAttribute, RuleHeader, RuleMessage};
use rtnetlink::packet_route::{AddressFamily, RouteNetlinkMessage};

use super::competing_routes::Additions;
use super::fib::Fib;
use super::netlink::Netlink;
use super::route_message::{Hop, family, message, next_hops, route_address};
use crate::routes::{EXISTS, NextHop, Route, Target};

/// Priority of the rule that leads to a table beside the main one: just before that of the main table.
const RULE_PRIORITY: u32 = 32_765;
/// `ESRCH`: there is no such route.
const NOT_THERE: i32 = 3;

/// The writer of this program's routes in one table.
#[derive(Debug)]
pub struct KernelRoutes {
    netlink: Netlink,
    additions: Additions,
    /// Number of the table, and protocol number.
    of: (u8, RouteProtocol),
    fib: Fib,
}

// === impl KernelRoutes ===

impl KernelRoutes {
    /// Reads the routes of the main table with this protocol number, which an earlier process has left. They stay, as stale ones, until
    /// [`sweep`](Self::sweep).
    ///
    /// # Errors
    /// The netlink socket fails.
    pub fn open(protocol: u8) -> io::Result<Self> {
        Self::open_table(protocol, RouteHeader::RT_TABLE_MAIN)
    }

    pub(super) fn open_table(protocol: u8, table: u8) -> io::Result<Self> {
        let (netlink, additions) = (Netlink::open()?, Additions::open(protocol)?);
        let mut routes = Self { netlink, additions, of: (table, protocol.into()), fib: Fib::default() };
        routes.read()?;
        Ok(routes)
    }

    /// Reads the kernel's routes. Two routes to a prefix are left by a process that ended while it changed a metric: the second is removed.
    fn read(&mut self) -> io::Result<()> {
        self.fib = Fib::default();
        self.yield_to_others()?;
        let (Self { netlink, of, fib, .. }, mut duplicates) = (&mut *self, Vec::new());
        netlink.dump(*of, |prefix, route| {
            let metric = route.metric;
            if !fib.add_stale(prefix, route) {
                duplicates.push((prefix, metric));
            }
        })?;
        for (prefix, metric) in duplicates {
            self.push_removal(prefix, metric)?;
        }
        self.write()
    }

    /// Gives up each route whose prefix and metric another program has used since the last call: `NLM_F_REPLACE` replaces the first such
    /// route whatever its protocol number (Linux `fib_table_insert`, `fib6_add_rt2node`).
    fn yield_to_others(&mut self) -> io::Result<()> {
        let (Self { additions, of, fib, .. }, mut taken) = (&mut *self, Vec::new());
        additions.drain(of.0, |prefix, metric| {
            if fib.routes.get(&prefix).is_some_and(|route| route.metric == metric) {
                taken.push((prefix, metric));
            }
        })?;
        for (prefix, metric) in taken {
            self.fib.refuse(prefix, EXISTS);
            // IPv4 may keep both routes (`ip route prepend`). IPv6 joins them, and would remove both.
            if prefix.addr().is_ipv4() {
                self.push_removal(prefix, metric)?;
            }
        }
        self.write()
    }

    /// Takes over the routes of another program that has ended. Each gets this protocol number atomically, and is stale. Returns their
    /// number.
    ///
    /// # Errors
    /// The netlink socket fails.
    pub fn take_over(&mut self, from: u8) -> io::Result<usize> {
        let mut found = Vec::new();
        self.netlink.dump((self.of.0, from.into()), |prefix, route| found.push((prefix, route)))?;
        let count = found.len();
        if count > 0 {
            self.write_again(found, self.of.1)?;
            self.read()?;
        }
        Ok(count)
    }

    /// Gives all routes the protocol number of another program. Returns their number.
    ///
    /// # Errors
    /// The netlink socket fails.
    pub fn give(&mut self, to: u8) -> io::Result<usize> {
        self.yield_to_others()?;
        let fib = std::mem::take(&mut self.fib);
        let routes = fib.routes.iter().filter(|(prefix, _)| !fib.refused.contains_key(prefix));
        let routes: Vec<_> = routes.map(|(prefix, route)| (prefix, route.clone())).collect();
        let count = routes.len();
        self.write_again(routes, to.into())?;
        Ok(count)
    }

    /// Replaces routes by equal ones of a protocol number.
    fn write_again(&mut self, routes: Vec<(IpNet, Route)>, protocol: RouteProtocol) -> io::Result<()> {
        for (prefix, route) in routes {
            let message = message((self.of.0, protocol), prefix, route.metric, Some(&route.target));
            self.push(RouteNetlinkMessage::NewRoute(message), NLM_F_CREATE | NLM_F_REPLACE, prefix)?;
        }
        self.write()
    }

    /// The routes and their states.
    pub const fn fib(&self) -> &Fib {
        &self.fib
    }

    /// Installs the new route of each prefix in place of the one before, or removes it (`None`). A route that the kernel refuses
    /// has that state in the [`Fib`], and [`repair`](Self::repair) tries again.
    ///
    /// # Errors
    /// The netlink socket fails. What was changed is known after [`repair`](Self::repair).
    pub fn set(&mut self, changes: impl IntoIterator<Item = (IpNet, Option<Route>)>) -> io::Result<()> {
        self.yield_to_others()?;
        for (prefix, route) in changes {
            let prefix = prefix.trunc();
            self.fib.stale.remove(&prefix);
            match route {
                None => self.remove(prefix)?,
                Some(route) => self.install(prefix, &route)?,
            }
        }
        self.write()
    }

    /// Removes the stale routes. Returns their number.
    ///
    /// # Errors
    /// The netlink socket fails.
    pub fn sweep(&mut self) -> io::Result<usize> {
        let stale = std::mem::take(&mut self.fib.stale);
        self.remove_all(&stale)
    }

    /// Removes all routes. Returns their number.
    ///
    /// # Errors
    /// The netlink socket fails.
    pub fn clear(&mut self) -> io::Result<usize> {
        self.remove_all(&self.fib.routes.prefixes().collect())
    }

    fn remove_all(&mut self, prefixes: &PrefixSet) -> io::Result<usize> {
        self.set(prefixes.iter().map(|prefix| (prefix, None)))?;
        Ok(prefixes.len())
    }

    /// Dumps the table and writes the difference: the kernel drops routes with their link, other programs may delete some, and a refused
    /// route may be possible now. Returns the number of routes that differed.
    ///
    /// # Errors
    /// The netlink socket fails.
    pub fn repair(&mut self) -> io::Result<usize> {
        self.yield_to_others()?;
        let mut missing: PrefixSet = self.fib.routes.prefixes().collect();
        let (Self { netlink, of, fib: Fib { routes, .. }, .. }, mut others) = (&mut *self, Vec::new());
        netlink.dump(*of, |prefix, route| {
            if routes.get(&prefix) == Some(&route) {
                missing.remove(&prefix);
            } else {
                others.push((prefix, route));
            }
        })?;
        let (mut differ, mut replaced) = (0_usize, BTreeMap::new());
        for (prefix, route) in others {
            if missing.contains(&prefix) && !replaced.contains_key(&prefix) {
                replaced.insert(prefix, route);
            } else {
                differ = differ.saturating_add(1);
                self.push_removal(prefix, route.metric)?;
            }
        }
        for prefix in missing.iter() {
            let Some(route) = self.fib.routes.set(prefix, replaced.remove(&prefix)) else { continue };
            differ = differ.saturating_add(usize::from(self.fib.refused.remove(&prefix).is_none()));
            self.install(prefix, &route)?;
        }
        self.write()?;
        Ok(differ)
    }

    /// The next hop on a link that leads to an address, by the kernel's routes; `None`: the address is unreachable.
    ///
    /// # Errors
    /// The netlink socket fails.
    pub fn resolve(&mut self, address: IpAddr) -> io::Result<Option<NextHop>> {
        let mut message = RouteMessage::default();
        let length = if address.is_ipv4() { 32 } else { 128 };
        message.header = RouteHeader {
            address_family: family(address),
            destination_prefix_length: length,
            ..RouteHeader::default()
        };
        message.attributes.push(RouteAttribute::Destination(route_address(address)));
        let mut found = None;
        self.netlink.request(RouteNetlinkMessage::GetRoute(message), 0, |payload| match payload {
            NetlinkPayload::InnerMessage(RouteNetlinkMessage::NewRoute(route)) => {
                found = (route.header.kind == RouteType::Unicast).then(|| next_hops(&route)).flatten();
                true
            }
            // An error: the address cannot be reached.
            _ => true,
        })?;
        let on_link = |Hop { interface, gateway, .. }: &Hop| NextHop {
            gateway: gateway.unwrap_or(address),
            interface: *interface,
            weight: 1,
            on_link: false,
        };
        Ok(found.and_then(|next_hops| next_hops.first().map(on_link)))
    }

    /// Adds the rule that looks up packets from an interface in this table first. Kernels without policy routing or without IPv6 have no rules.
    pub(super) fn add_rule(&mut self, ipv4: bool, interface: &str) -> io::Result<()> {
        let mut rule = self.rule(ipv4);
        rule.attributes.push(RuleAttribute::Iifname(interface.to_owned()));
        let answer = self.change_rule(RouteNetlinkMessage::NewRule(rule), NLM_F_CREATE | NLM_F_EXCL)?;
        // EEXIST, EOPNOTSUPP, EAFNOSUPPORT.
        if matches!(answer, 0 | 17 | 95 | 97) { Ok(()) } else { Err(io::Error::from_raw_os_error(answer)) }
    }

    /// Removes all rules that lead to this table.
    pub(super) fn remove_rules(&mut self, ipv4: bool) -> io::Result<()> {
        let rule = self.rule(ipv4);
        while self.change_rule(RouteNetlinkMessage::DelRule(rule.clone()), 0)? == 0 {}
        Ok(())
    }

    /// The rule without its interface.
    fn rule(&self, ipv4: bool) -> RuleMessage {
        let mut rule = RuleMessage::default();
        let family = if ipv4 { AddressFamily::Inet } else { AddressFamily::Inet6 };
        rule.header = RuleHeader { family, table: self.of.0, action: RuleAction::ToTable, ..RuleHeader::default() };
        rule.attributes = vec![RuleAttribute::Priority(RULE_PRIORITY), RuleAttribute::Protocol(self.of.1)];
        rule
    }

    /// Returns the error number of the kernel's answer; 0: success.
    fn change_rule(&mut self, change: RouteNetlinkMessage, flags: u16) -> io::Result<i32> {
        let mut answer = 0;
        self.netlink.request(change, NLM_F_ACK | flags, |payload| {
            if let NetlinkPayload::Error(error) = payload {
                answer = error.raw_code().abs();
            }
            true
        })?;
        Ok(answer)
    }

    /// Adds the request that installs a route, unless the kernel has it.
    fn install(&mut self, prefix: IpNet, route: &Route) -> io::Result<()> {
        let refused = self.fib.refused.remove(&prefix).is_some();
        let Some(before) = self.fib.routes.set(prefix, Some(route.clone())).filter(|_| !refused) else {
            return self.push_route(prefix, route, NLM_F_EXCL);
        };
        if *before == *route {
            return Ok(());
        }
        // IPv6 replaces a route only by one of the same kind, and adds any other; both families add one of another metric.
        let alike = matches!((&before.target, &route.target), (Target::Unicast(_), Target::Unicast(_)));
        let metric = before.metric;
        if metric != route.metric {
            // The new one first: packets always find one.
            self.push_route(prefix, route, NLM_F_EXCL)?;
            self.push_removal(prefix, metric)
        } else if alike {
            self.push_route(prefix, route, NLM_F_REPLACE)
        } else {
            self.push_removal(prefix, metric)?;
            self.push_route(prefix, route, NLM_F_EXCL)
        }
    }

    fn remove(&mut self, prefix: IpNet) -> io::Result<()> {
        let refused = self.fib.refused.remove(&prefix).is_some();
        match self.fib.routes.set(prefix, None) {
            Some(route) if !refused => self.push_removal(prefix, route.metric),
            Some(_) | None => Ok(()),
        }
    }

    fn push_route(&mut self, prefix: IpNet, route: &Route, flags: u16) -> io::Result<()> {
        let message = message(self.of, prefix, route.metric, Some(&route.target));
        self.push(RouteNetlinkMessage::NewRoute(message), NLM_F_CREATE | flags, prefix)
    }

    fn push_removal(&mut self, prefix: IpNet, metric: u32) -> io::Result<()> {
        let message = message(self.of, prefix, metric, None);
        self.push(RouteNetlinkMessage::DelRoute(message), 0, prefix)
    }

    fn push(&mut self, message: RouteNetlinkMessage, flags: u16, prefix: IpNet) -> io::Result<()> {
        if self.netlink.push(message, flags, prefix) { self.write() } else { Ok(()) }
    }

    /// Writes the requests, and records the routes that the kernel refuses.
    fn write(&mut self) -> io::Result<()> {
        for (prefix, error) in self.netlink.write()? {
            // A removal of a route that is gone already is no failure.
            if error != NOT_THERE {
                self.fib.refuse(prefix, error);
            }
        }
        Ok(())
    }
}

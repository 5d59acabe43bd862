//! Routes that this program has in a table of the kernel, under a protocol number of their own (`ip route show proto 179`). It touches no
//! others.
#![expect(
    clippy::wildcard_enum_match_arm,
    reason = "enums of rtnetlink grow with the kernel; other messages do not matter here"
)]

use std::collections::BTreeMap;
use std::io;
use std::net::IpAddr;

use ferrolb_table::{PrefixSet, Table};
use ipnet::IpNet;
use rtnetlink::packet_core::{NLM_F_ACK, NLM_F_CREATE, NLM_F_EXCL, NLM_F_REPLACE, NetlinkPayload};
use rtnetlink::packet_route::route::{RouteAttribute, RouteHeader, RouteMessage, RouteProtocol, RouteType};
use rtnetlink::packet_route::rule::{RuleAction, RuleAttribute, RuleHeader, RuleMessage};
use rtnetlink::packet_route::{AddressFamily, RouteNetlinkMessage};

use super::netlink::Netlink;
use super::route_message::{Hop, family, message, next_hops, route_address};
use crate::routes::{Installation, NextHop, Route, RouteCounts, Target};

/// Priority of the rule that leads to a table beside the main one: just before that of the main table.
const RULE_PRIORITY: u32 = 32_765;
/// `ESRCH`: there is no such route.
const NOT_THERE: i32 = 3;

/// The routes of this program in one table.
#[derive(Debug)]
pub struct KernelRoutes {
    netlink: Netlink,
    /// Number of the table, and protocol number.
    of: (u8, RouteProtocol),
    routes: Table<Route>,
    /// Prefixes whose route an earlier process has left.
    stale: PrefixSet,
    /// Prefixes whose route the kernel refused, with the error number. None is stale.
    refused: BTreeMap<IpNet, i32>,
}

// === impl KernelRoutes ===

impl KernelRoutes {
    /// Reads the routes of the main table with this protocol number, which an earlier process has left. They stay, as stale ones, until
    /// [`sweep`](Self::sweep).
    ///
    /// # Errors
    /// The kernel grants no socket, or does not answer.
    pub fn open(protocol: u8) -> io::Result<Self> {
        Self::open_table(protocol, RouteHeader::RT_TABLE_MAIN)
    }

    pub(super) fn open_table(protocol: u8, table: u8) -> io::Result<Self> {
        let (netlink, of) = (Netlink::open()?, (table, protocol.into()));
        let (routes, stale, refused) = Default::default();
        let mut routes = Self { netlink, of, routes, stale, refused };
        routes.read()?;
        Ok(routes)
    }

    /// Reads what the kernel has. Of two routes to a prefix, which differ in their metric, one is left of a process that ended between its
    /// requests: it is removed.
    fn read(&mut self) -> io::Result<()> {
        self.forget();
        let (Self { netlink, of, routes, stale, .. }, mut doubles) = (&mut *self, Vec::new());
        netlink.dump(*of, |prefix, route| {
            if routes.get(&prefix).is_some() {
                doubles.push((prefix, route.metric));
            } else {
                routes.set(prefix, Some(route));
                stale.insert(prefix);
            }
        })?;
        for (prefix, metric) in doubles {
            self.push_removal(prefix, metric)?;
        }
        self.write()
    }

    /// Forgets all routes.
    fn forget(&mut self) {
        (self.routes, self.stale, self.refused) = Default::default();
    }

    /// Takes over the routes of another program, which has ended: they get this protocol number, one after the other and without a moment
    /// without a route, and are stale. Returns how many there were.
    ///
    /// # Errors
    /// The kernel does not answer.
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

    /// Gives all routes to another program: they get its protocol number.
    ///
    /// # Errors
    /// The kernel does not answer.
    pub fn give(&mut self, to: u8) -> io::Result<usize> {
        let routes = self.routes.iter().filter(|(prefix, _)| !self.refused.contains_key(prefix));
        let routes: Vec<_> = routes.map(|(prefix, route)| (prefix, route.clone())).collect();
        self.forget();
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

    /// The routes by prefix.
    pub fn iter(&self) -> impl Iterator<Item = (IpNet, &Route, Installation)> {
        self.routes.iter().map(|(prefix, route)| (prefix, route, self.state(&prefix)))
    }

    /// The route of a prefix.
    pub fn get(&self, prefix: &IpNet) -> Option<(&Route, Installation)> {
        self.routes.get(prefix).map(|route| (route, self.state(prefix)))
    }

    /// The route of the longest prefix that contains a destination.
    pub fn lookup(&self, destination: &IpNet) -> Option<(IpNet, &Route, Installation)> {
        self.routes.longest_match(destination).map(|(prefix, route)| (prefix, route, self.state(&prefix)))
    }

    /// Numbers of the routes.
    pub fn counts(&self) -> RouteCounts {
        let (stale, refused) = (self.stale.len(), self.refused.len());
        RouteCounts { installed: self.routes.len().saturating_sub(stale).saturating_sub(refused), stale, refused }
    }

    fn state(&self, prefix: &IpNet) -> Installation {
        match self.refused.get(prefix) {
            Some(error) => Installation::Refused(*error),
            None if self.stale.contains(prefix) => Installation::Stale,
            None => Installation::Installed,
        }
    }

    /// Installs the new route of each prefix in place of the one before, or removes it (`None`). Where the kernel refuses one,
    /// [`get`](Self::get) says so, and [`repair`](Self::repair) tries again.
    ///
    /// # Errors
    /// The kernel does not answer. What was changed is known after [`repair`](Self::repair).
    pub fn set(&mut self, changes: impl IntoIterator<Item = (IpNet, Option<Route>)>) -> io::Result<()> {
        for (prefix, route) in changes {
            let prefix = prefix.trunc();
            self.stale.remove(&prefix);
            match route {
                None => self.remove(prefix)?,
                Some(route) => self.install(prefix, &route)?,
            }
        }
        self.write()
    }

    /// Removes what is left of an earlier process.
    ///
    /// # Errors
    /// The kernel does not answer.
    pub fn sweep(&mut self) -> io::Result<usize> {
        let stale = std::mem::take(&mut self.stale);
        self.remove_all(&stale)
    }

    /// Removes all routes.
    ///
    /// # Errors
    /// The kernel does not answer.
    pub fn clear(&mut self) -> io::Result<usize> {
        self.remove_all(&self.routes.prefixes().collect())
    }

    fn remove_all(&mut self, prefixes: &PrefixSet) -> io::Result<usize> {
        self.set(prefixes.iter().map(|prefix| (prefix, None)))?;
        Ok(prefixes.len())
    }

    /// Compares with what the kernel has, and writes the difference: it drops routes with their link, others may delete some, and what it
    /// refused may be possible now. Returns how many differed.
    ///
    /// # Errors
    /// The kernel does not answer.
    pub fn repair(&mut self) -> io::Result<usize> {
        let mut missing: PrefixSet = self.routes.prefixes().collect();
        let (Self { netlink, of, routes, .. }, mut others) = (&mut *self, Vec::new());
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
            let Some(route) = self.routes.set(prefix, replaced.remove(&prefix)) else { continue };
            differ = differ.saturating_add(usize::from(self.refused.remove(&prefix).is_none()));
            self.install(prefix, &route)?;
        }
        self.write()?;
        Ok(differ)
    }

    /// The next hop on a link that leads to an address, by the kernel's routes; `None`: nothing leads there.
    ///
    /// # Errors
    /// The kernel does not answer.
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

    /// Has what an interface receives looked up in this table first. Kernels without policy routing or without IPv6 have no rules.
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
        let refused = self.refused.remove(&prefix).is_some();
        let Some(before) = self.routes.set(prefix, Some(route.clone())).filter(|_| !refused) else {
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
        let refused = self.refused.remove(&prefix).is_some();
        match self.routes.set(prefix, None) {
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

    /// Writes the requests, and takes note of those that the kernel refuses.
    fn write(&mut self) -> io::Result<()> {
        for (prefix, error) in self.netlink.write()? {
            // A route that was to be removed and is not there is no longer known here.
            if error == NOT_THERE || self.routes.get(&prefix).is_none() {
                continue;
            }
            // No peer has advertised a stale route, so none would ever withdraw it.
            if self.stale.remove(&prefix) {
                self.routes.set(prefix, None);
            } else {
                self.refused.insert(prefix, error);
            }
        }
        Ok(())
    }
}

//! A [`Kernel`] in memory that imitates Linux, faults included: for property tests and simulations.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::io;
use std::net::IpAddr;
use std::sync::Arc;

use ipnet::IpNet;

use crate::kernel::{Change, Dump, Kernel, Notification, Rule, RuleChange, Selection};
use crate::links::{Link, Links};
use crate::routes::{
    ANY_PROTOCOL, EXISTS, Family, Hop, MAIN_TABLE, NO_SUCH_RULE, NOT_THERE, Route, RouteEntry, RouteKind, Target,
};

/// Protocol number of the routes to connected networks.
const CONNECTED: u8 = 2;
/// `ENETDOWN` and `ENETUNREACH`.
const LINK_IS_DOWN: i32 = 100;
const NOT_ON_LINK: i32 = 101;
/// Notifications that wait; further ones are lost.
const BUFFER: usize = 1024;

/// The routes and rules of a node.
#[derive(Debug, Clone, Default)]
pub struct MemoryKernel {
    /// What goes wrong next.
    pub faults: Faults,
    links: Arc<Links>,
    /// The routes of each table and prefix, by metric.
    routes: BTreeMap<(u32, IpNet), Vec<RouteEntry>>,
    rules: BTreeSet<Rule>,
    notifications: Vec<Notification>,
    /// Notifications were lost since they were last taken.
    lost: bool,
    writes: usize,
}

/// Faults of a [`MemoryKernel`].
#[derive(Debug, Clone, Default)]
pub struct Faults {
    /// Every change is refused with this error number.
    pub refusal: Option<i32>,
    /// The fault of each of the next dumps that list a route.
    pub dumps: VecDeque<DumpFault>,
    /// So many of the next calls fail. A write does half of its changes first.
    pub failures: usize,
    /// Notifications are lost.
    pub overrun: bool,
}

/// The fault of a dump at a position, which is taken modulo the number of routes.
#[derive(Debug, Clone, Copy)]
pub enum DumpFault {
    /// The route is listed twice.
    Repeat(usize),
    /// The route is left out.
    Skip(usize),
    /// The dump ends in an error before the route.
    Interrupt(usize),
}

// === impl MemoryKernel ===

impl MemoryKernel {
    /// Changes the links. Connected routes come and go with their addresses. Other routes go with a link that is down or removed, and those
    /// of IPv4 also with the link's last IPv4 address; only those of IPv6 are notified of.
    pub fn set_links(&mut self, links: Arc<Links>) {
        let before = std::mem::replace(&mut self.links, links);
        let links = Arc::clone(&self.links);
        for old in before.iter() {
            let new = links.get(old.index);
            if new == Some(old) {
                continue;
            }
            self.notify(Notification::Link(old.index));

            let kept = new.map_or_default(connected_routes);
            let connected = connected_routes(old);
            self.remove(|route| connected.contains(route) && !kept.contains(route));
            let is_up = new.is_some_and(|new| new.up);
            if !is_up {
                self.drop_paths(old.index, Family::V6);
            }
            if !is_up || (has_ipv4(old) && !new.is_some_and(has_ipv4)) {
                self.drop_paths(old.index, Family::V4);
            }
        }

        for link in links.iter().filter(|link| before.get(link.index) != Some(link)) {
            for route in connected_routes(link) {
                let routes = self.routes.entry((MAIN_TABLE, route.prefix)).or_default();
                if !routes.contains(&route) {
                    routes.insert(routes.partition_point(|other| other.metric <= route.metric), route.clone());
                    self.notify(Notification::RouteAdded(route));
                }
            }
        }
    }

    /// The links.
    pub const fn links(&self) -> &Arc<Links> {
        &self.links
    }

    /// Adds a route as another program does with `ip route replace`.
    pub fn add(&mut self, route: RouteEntry) {
        self.replace(route.clone());
        self.notify(Notification::RouteAdded(route));
    }

    /// Removes routes as another program does.
    pub fn remove(&mut self, which: impl Fn(&RouteEntry) -> bool) {
        let removed: Vec<RouteEntry> = self.routes().filter(|route| which(route)).cloned().collect();
        for routes in self.routes.values_mut() {
            routes.retain(|route| !which(route));
        }
        for route in removed {
            self.notify(Notification::RouteRemoved(route));
        }
    }

    /// Removes the rules as another program does.
    pub fn remove_rules(&mut self) {
        for _ in std::mem::take(&mut self.rules) {
            self.notify(Notification::Rule);
        }
    }

    /// Leaves the links and their connected routes only.
    pub fn reboot(&mut self) {
        let links = Arc::clone(&self.links);
        *self = Self::default();
        self.set_links(links);
    }

    /// The routes of all tables.
    pub fn routes(&self) -> impl Iterator<Item = &RouteEntry> {
        self.routes.values().flatten()
    }

    /// The rules.
    pub const fn rules(&self) -> &BTreeSet<Rule> {
        &self.rules
    }

    /// The route of the main table that packets to an address take.
    pub fn lookup(&self, address: IpAddr) -> Option<&RouteEntry> {
        let mut covering = std::iter::successors(Some(IpNet::from(address)), IpNet::supernet);
        covering.find_map(|prefix| self.routes.get(&(MAIN_TABLE, prefix))?.first())
    }

    /// Number of changes of routes and rules that were asked for.
    pub const fn writes(&self) -> usize {
        self.writes
    }

    fn notify(&mut self, notification: Notification) {
        if self.faults.overrun || self.notifications.len() >= BUFFER {
            self.lost = true;
        } else {
            self.notifications.push(notification);
        }
    }

    fn drop_paths(&mut self, interface: u32, family: Family) {
        let mut dropped = Vec::new();
        for routes in self.routes.values_mut() {
            routes.retain_mut(|route| {
                if Family::of(&route.prefix) != family || route.hops.iter().all(|hop| hop.interface != interface) {
                    return true;
                }
                let before = route.clone();
                route.hops.retain(|hop| hop.interface != interface);
                if route.hops.is_empty() && family == Family::V6 {
                    dropped.push(before);
                }
                !route.hops.is_empty()
            });
        }
        for route in dropped {
            self.notify(Notification::RouteRemoved(route));
        }
    }

    fn replace(&mut self, route: RouteEntry) {
        let routes = self.routes.entry((route.table, route.prefix)).or_default();
        let position = routes.partition_point(|other| other.metric < route.metric);
        match routes.get_mut(position) {
            Some(other) if other.metric == route.metric => *other = route,
            Some(_) | None => routes.insert(position, route),
        }
    }

    /// Makes a change, or returns the error number.
    fn change(&mut self, table: u32, protocol: u8, change: &Change) -> Result<(), i32> {
        self.writes += 1;
        if let Some(error) = self.faults.refusal {
            return Err(error);
        }

        let (prefix, route) = match change {
            Change::Add(prefix, route) | Change::Replace(prefix, route) => (*prefix, route),
            Change::Remove(prefix, metric) => {
                let routes = self.routes.get_mut(&(table, *prefix)).ok_or(NOT_THERE)?;
                // No metric matches any.
                let matches = |route: &RouteEntry| {
                    [route.protocol, ANY_PROTOCOL].contains(&protocol) && (*metric == 0 || route.metric == *metric)
                };
                routes.remove(routes.iter().position(matches).ok_or(NOT_THERE)?);
                return Ok(());
            }
        };

        for next_hop in route.next_hops() {
            if !self.links.get(next_hop.interface).is_some_and(|link| link.up) {
                return Err(LINK_IS_DOWN);
            }
            if !next_hop.on_link && !self.is_neighbour(next_hop.gateway, next_hop.interface) {
                return Err(NOT_ON_LINK);
            }
        }
        let existing = self.routes.get(&(table, prefix)).map_or(&[][..], Vec::as_slice);
        if matches!(change, Change::Add(..)) && existing.iter().any(|other| other.metric == route.metric) {
            return Err(EXISTS);
        }
        self.replace(entry(table, protocol, prefix, route));
        Ok(())
    }

    fn is_neighbour(&self, address: IpAddr, interface: u32) -> bool {
        if matches!(address, IpAddr::V6(address) if address.is_unicast_link_local()) {
            return true;
        }
        let covering = std::iter::successors(Some(IpNet::from(address)), IpNet::supernet);
        let routes = covering.filter_map(|prefix| self.routes.get(&(MAIN_TABLE, prefix))).flatten();
        routes.flat_map(|route| &route.hops).any(|hop| hop.interface == interface && hop.gateway.is_none())
    }

    fn call(&mut self) -> io::Result<()> {
        if self.faults.failures == 0 {
            return Ok(());
        }
        self.faults.failures -= 1;
        Err(io::Error::other("a fault of the kernel in memory"))
    }
}

impl Kernel for MemoryKernel {
    fn notifications(&mut self) -> io::Result<Vec<Notification>> {
        let mut notifications = std::mem::take(&mut self.notifications);
        if std::mem::take(&mut self.lost) {
            notifications.push(Notification::Overrun);
        }
        Ok(notifications)
    }

    fn write(&mut self, table: u32, protocol: u8, changes: &[Change]) -> io::Result<Vec<(Change, i32)>> {
        let outcome = self.call();
        let done = if outcome.is_ok() { changes.len() } else { changes.len() / 2 };
        let mut refused = Vec::new();
        for change in changes.iter().take(done) {
            if let Err(error) = self.change(table, protocol, change) {
                refused.push((change.clone(), error));
            }
        }
        outcome.map(|()| refused)
    }

    fn dump(&mut self, selection: &Selection) -> io::Result<Dump> {
        self.call()?;
        let mut routes: Vec<RouteEntry> =
            self.routes().filter(|route| route.table == selection.table).cloned().collect();
        if selection.others.is_none() && selection.protocol != ANY_PROTOCOL {
            routes.retain(|route| route.protocol == selection.protocol);
        }

        let mut dump = Dump::default();
        let count = routes.len();
        let fault = if count == 0 { None } else { self.faults.dumps.pop_front() };
        match fault {
            Some(DumpFault::Repeat(position)) => routes.extend_from_within(position % count..=position % count),
            Some(DumpFault::Skip(position)) => drop(routes.remove(position % count)),
            Some(DumpFault::Interrupt(position)) => {
                routes.truncate(position % count);
                dump.broken = true;
            }
            None => {}
        }
        for route in routes {
            dump.add(selection, route);
        }
        Ok(dump)
    }

    fn covering_route(&mut self, address: IpAddr) -> io::Result<Option<RouteEntry>> {
        self.call()?;
        let is_own = self.links.iter().any(|link| link.addresses.iter().any(|own| own.addr() == address));
        Ok(self.lookup(address).filter(|route| !is_own && route.kind == RouteKind::Unicast).cloned())
    }

    fn dump_rules(&mut self) -> io::Result<Option<BTreeSet<Rule>>> {
        self.call()?;
        Ok(Some(self.rules.clone()))
    }

    fn write_rule(&mut self, change: &RuleChange) -> io::Result<Option<i32>> {
        self.call()?;
        self.writes += 1;
        if self.faults.refusal.is_some() {
            return Ok(self.faults.refusal);
        }
        Ok(match change {
            RuleChange::Add(rule) => (!self.rules.insert(rule.clone())).then_some(EXISTS),
            RuleChange::Remove(rule) => (!self.rules.remove(rule)).then_some(NO_SUCH_RULE),
        })
    }
}

fn has_ipv4(link: &Link) -> bool {
    link.addresses.iter().any(|address| Family::of(address) == Family::V4)
}

/// The routes that the kernel makes for the addresses of a link.
fn connected_routes(link: &Link) -> Vec<RouteEntry> {
    if !link.up || link.loopback {
        return Vec::new();
    }

    let mut routes = Vec::new();
    for address in link.addresses.iter().filter(|address| address.prefix_len() < address.max_prefix_len()) {
        routes.push(RouteEntry {
            table: MAIN_TABLE,
            protocol: CONNECTED,
            prefix: address.trunc(),
            metric: if Family::of(address) == Family::V4 { 0 } else { 256 },
            kind: RouteKind::Unicast,
            hops: vec![Hop { interface: link.index, gateway: None, weight: 1, on_link: false }],
            source: None,
        });
    }
    routes
}

fn entry(table: u32, protocol: u8, prefix: IpNet, route: &Route) -> RouteEntry {
    let kind = match route.target {
        Target::Unicast(_) | Target::Link(_) => RouteKind::Unicast,
        Target::Blackhole => RouteKind::Blackhole,
        Target::Unreachable => RouteKind::Unreachable,
    };
    let mut hops = Vec::new();
    if let Target::Link(interface) = route.target {
        hops.push(Hop { interface, gateway: None, weight: 1, on_link: false });
    }
    for hop in route.next_hops() {
        hops.push(Hop {
            interface: hop.interface,
            gateway: Some(hop.gateway),
            weight: hop.weight,
            on_link: hop.on_link,
        });
    }
    RouteEntry { table, protocol, prefix, metric: route.metric, kind, hops, source: route.source }
}

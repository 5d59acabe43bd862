//! The routes of this program in one table of the kernel, each with its state.

use std::collections::BTreeMap;
use std::io;

use ferrolb_table::{PrefixSet, Table};
use ipnet::IpNet;
use rtnetlink::packet_route::route::RouteHeader;

use super::netlink::Netlink;
use crate::routes::{Installation, Route, RouteCounts};

/// The routes of this program by prefix. A copy takes about 10 octets for each IPv4 route.
#[derive(Debug, Clone, Default)]
pub struct Fib {
    pub(super) routes: Table<Route>,
    /// Prefixes whose route an earlier process has left.
    pub(super) stale: PrefixSet,
    /// Prefixes whose route the kernel refused, with the error number. None is stale.
    pub(super) refused: BTreeMap<IpNet, i32>,
}

// === impl Fib ===

impl Fib {
    /// Reads the routes of the main table with this protocol number, as stale ones. Changes nothing and needs no capability.
    ///
    /// # Errors
    /// The netlink socket fails.
    pub fn read(protocol: u8) -> io::Result<Self> {
        let mut fib = Self::default();
        Netlink::open()?.dump((RouteHeader::RT_TABLE_MAIN, protocol.into()), |prefix, route| {
            fib.add_stale(prefix, route);
        })?;
        Ok(fib)
    }

    /// Adds a route of an earlier process. Returns `false` if the prefix has a route already.
    pub(super) fn add_stale(&mut self, prefix: IpNet, route: Route) -> bool {
        let is_new = self.routes.get(&prefix).is_none();
        if is_new {
            self.routes.set(prefix, Some(route));
            self.stale.insert(prefix);
        }
        is_new
    }

    /// Records that the kernel does not have the route of a prefix, for the reason of an error number.
    pub(super) fn refuse(&mut self, prefix: IpNet, error: i32) {
        // No peer has advertised a stale route, so none would ever withdraw it.
        if self.stale.remove(&prefix) {
            self.routes.set(prefix, None);
        } else if self.routes.get(&prefix).is_some() {
            self.refused.insert(prefix, error);
        }
    }

    /// The routes in the order of their prefixes.
    pub fn iter(&self) -> impl Iterator<Item = (IpNet, &Route, Installation)> {
        self.routes.iter().map(|(prefix, route)| (prefix, route, self.state(&prefix)))
    }

    /// The route of the longest prefix that contains a destination.
    pub fn lookup(&self, destination: &IpNet) -> Option<(IpNet, &Route, Installation)> {
        self.routes.longest_match(destination).map(|(prefix, route)| (prefix, route, self.state(&prefix)))
    }

    /// Numbers of the routes by state.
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
}

//! The routes of this program in the main table, each with its state.

use std::collections::BTreeMap;
use std::sync::Arc;

use ferrolb_table::{PrefixSet, Table};
use ipnet::IpNet;

use crate::routes::{BgpRoute, Installation, Route, RouteCounts};

/// The routes of this program by prefix. A copy takes about 10 octets for each IPv4 route.
#[derive(Debug, Clone, Default)]
pub struct Fib {
    entries: Table<Entry>,
    /// Number of entries with a route.
    routes: usize,
    /// Prefixes whose route an earlier process has left.
    pub(crate) stale: PrefixSet,
    /// Prefixes whose route the kernel refused.
    pub(crate) refused: BTreeMap<IpNet, Refusal>,
}

/// What is known about a prefix.
#[derive(Debug, Clone, Default, PartialEq, Eq, Hash)]
pub(crate) struct Entry {
    /// BGP's route. It is kept so that next hops can be resolved again without the RIB.
    pub(crate) learned: Option<Arc<BgpRoute>>,
    /// The route that the kernel has, or was asked to add.
    pub(crate) route: Option<Arc<Route>>,
}

/// The kernel's refusal of a route.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Refusal {
    /// The error number.
    pub(crate) error: i32,
    /// Number of dumps that have yet to confirm it: "the route exists" may mean this very route, which a dump has skipped.
    pub(crate) doubts: u8,
}

// === impl Fib ===

impl Fib {
    /// The routes in the order of their prefixes.
    pub fn iter(&self) -> impl Iterator<Item = (IpNet, &Route, Installation)> {
        self.entries.iter().filter_map(|(prefix, entry)| Some((prefix, entry.route.as_deref()?, self.state(&prefix))))
    }

    /// The route of the longest prefix that contains a destination.
    pub fn lookup(&self, destination: &IpNet) -> Option<(IpNet, &Route, Installation)> {
        let mut covering = std::iter::successors(Some(destination.trunc()), IpNet::supernet);
        covering.find_map(|prefix| Some((prefix, &**self.route(&prefix)?, self.state(&prefix))))
    }

    /// Numbers of the routes by state.
    pub fn counts(&self) -> RouteCounts {
        let stale = self.stale.len();
        let refused = self.refused().count();
        RouteCounts { installed: self.routes.saturating_sub(stale).saturating_sub(refused), stale, refused }
    }

    pub(crate) fn refused(&self) -> impl Iterator<Item = &IpNet> {
        self.refused.keys().filter(|prefix| matches!(self.state(prefix), Installation::Refused(_)))
    }

    pub(crate) fn state(&self, prefix: &IpNet) -> Installation {
        if self.stale.contains(prefix) {
            return Installation::Stale;
        }
        match self.refused.get(prefix) {
            Some(Refusal { error, doubts: 0 }) => Installation::Refused(*error),
            Some(_) | None => Installation::Installed,
        }
    }

    pub(crate) fn entries(&self) -> impl Iterator<Item = (IpNet, &Entry)> {
        self.entries.iter()
    }

    pub(crate) fn get(&self, prefix: &IpNet) -> Option<&Entry> {
        self.entries.get(prefix)
    }

    pub(crate) fn route(&self, prefix: &IpNet) -> Option<&Arc<Route>> {
        self.get(prefix)?.route.as_ref()
    }

    /// Sets the entry of a prefix. Returns the route that it had.
    pub(crate) fn set(&mut self, prefix: IpNet, entry: Entry) -> Option<Arc<Route>> {
        self.routes += usize::from(entry.route.is_some());
        let is_empty = entry.learned.is_none() && entry.route.is_none();
        let before = self.entries.set(prefix, (!is_empty).then_some(entry))?.route.clone()?;
        self.routes -= 1;
        Some(before)
    }

    /// Records a route that was found in the kernel.
    pub(crate) fn set_found(&mut self, prefix: IpNet, route: &Route) {
        let learned = self.get(&prefix).and_then(|entry| entry.learned.clone());
        self.set(prefix, Entry { learned, route: Some(Arc::new(route.clone())) });
    }
}

//! Usage of one pool: free addresses, shareable addresses, and counters.

use std::collections::BTreeSet;
use std::fmt;
use std::net::IpAddr;
use std::sync::Arc;

use ferrolb_config::Pool;
use ferrolb_source::{Family, ObjectKey};
use foldhash::HashMap;

use super::error::{NAMED, some_of};
use super::external::ExternalIps;
use super::families::PerFamily;
use super::free::{FreeAddresses, Position};
use super::sharing::{Group, SharingKey};
use super::{Count, Requester, Users};

/// Maximum number of addresses, and of their holders, that are searched for a message. Many Services may share an address.
const SEARCH_LIMIT: usize = 64;

/// A pool and its usage.
#[derive(Debug)]
pub(super) struct PoolUsage {
    pub(super) name: Arc<str>,
    pub(super) pool: Pool,
    /// The free addresses, except for those in `free_previous`.
    pub(super) free: FreeAddresses,
    /// The free addresses that have a previous holder.
    pub(super) free_previous: PerFamily<BTreeSet<Position>>,
    /// Number of Services that had an address before.
    pub(super) previous_holders: HashMap<Position, usize>,
    pub(super) counts: PerFamily<Count>,
    /// Number of Services that hold an address of the pool.
    pub(super) services: usize,
    /// Addresses that can be shared.
    pub(super) groups: PerFamily<HashMap<SharingKey, Group>>,
}

// === impl PoolUsage ===

impl PoolUsage {
    pub(super) fn new(pool: &Pool) -> Self {
        let free = FreeAddresses::new(&pool.ranges, pool.avoid_buggy_ips);
        let mut counts = PerFamily::<Count>::default();
        for family in [Family::V4, Family::V6] {
            counts.of_mut(family).total = free.total(family);
        }
        Self {
            name: pool.name.as_str().into(),
            pool: pool.clone(),
            free,
            free_previous: PerFamily::default(),
            previous_holders: HashMap::default(),
            counts,
            services: 0,
            groups: PerFamily::default(),
        }
    }

    pub(super) fn take(&mut self, family: Family, position: Position) {
        if !self.free_previous.of_mut(family).remove(&position) {
            self.free.take(position);
        }
    }

    pub(super) fn give_back(&mut self, family: Family, position: Position) {
        if self.previous_holders.contains_key(&position) {
            self.free_previous.of_mut(family).insert(position);
        } else {
            self.free.give_back(position);
        }
    }

    pub(super) fn admits(&self, requester: &Requester<'_>) -> bool {
        self.pool.admits(&requester.key.namespace, requester.namespace_labels, requester.labels)
    }

    /// The first address of a family that is free or that the requester may share.
    pub(super) fn first(&self, requester: &Requester<'_>, family: Family, external: &ExternalIps) -> Option<Position> {
        let free = self.free.first(family);
        let group = requester.sharing.and_then(|sharing| self.groups.of(family).get(sharing));
        let is_allowed =
            |position| self.free.address(position).is_some_and(|ip| external.admits(requester, ip).is_ok());
        group.and_then(|group| group.first(requester.ports, free, is_allowed)).or(free)
    }

    /// Describes the usage of the pool for a message.
    pub(super) fn describe(&self, families: &[Family]) -> String {
        let describe = |family: &Family| {
            let Count { used, withheld, total, .. } = *self.counts.of(*family);
            match (total, withheld) {
                (0, _) => format!("it has no {family} addresses"),
                (_, 0) => format!("{used} of its {total} {family} addresses are in use"),
                _ => format!("{used} of its {total} {family} addresses are in use and {withheld} are not assignable"),
            }
        };
        families.iter().map(describe).collect::<Vec<_>>().join(", ")
    }

    /// The first of `families` that has no free address.
    fn full_family(&self, families: &[Family]) -> Option<Family> {
        let is_full = |family: &Family| {
            let count = self.counts.of(*family);
            count.total > 0 && count.available() == 0
        };
        families.iter().copied().find(is_full)
    }

    /// The first addresses in use of the first of `families` that has no free one.
    pub(super) fn first_in_use<'a>(
        &'a self,
        families: &[Family],
        users: &'a HashMap<IpAddr, Users>,
    ) -> impl Iterator<Item = (IpAddr, &'a Users)> {
        let all = self.full_family(families).into_iter().flat_map(|family| self.free.all(family));
        all.filter_map(|ip| Some((ip, users.get(&ip)?))).take(SEARCH_LIMIT)
    }

    /// Adds the holders of the first of `families` that has no free address.
    pub(super) fn name_holders(&self, families: &[Family], users: &HashMap<IpAddr, Users>, holders: &mut Holders) {
        let Some(family) = self.full_family(families) else { return };
        holders.count += self.counts.of(family).services;
        for key in self.first_in_use(families, users).flat_map(|(_, users)| users.holders()).take(SEARCH_LIMIT) {
            if holders.named.len() == NAMED {
                return;
            }
            if !holders.named.contains(key) {
                holders.named.push(Arc::clone(key));
            }
        }
    }
}

/// Services that hold addresses of full pools, for a message.
#[derive(Debug, Default)]
pub(super) struct Holders {
    named: Vec<Arc<ObjectKey>>,
    count: usize,
}

// === impl Holders ===

impl fmt::Display for Holders {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if self.named.is_empty() {
            return Ok(());
        }
        let more = self.count.saturating_sub(self.named.len());
        write!(f, "; held by {}", some_of(self.named.iter().map(ToString::to_string), more, ", "))
    }
}

//! The allocator: which address of which pool is free, and which Services hold the others.
//!
//! Cost and memory follow the number of addresses in use, never the size of a pool: free addresses are kept as
//! intervals, so a /8 and an IPv6 /64 start with one entry each.

mod error;
mod external;
mod families;
mod free;
mod pool;
mod previous;
mod reason;
mod reserved;
mod sharing;
mod unusable;

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::sync::Arc;

use ferrolb_api::v1beta1::IPAddressPoolStatus;
use ferrolb_config::addresses::{AddressRange, is_buggy};
use ferrolb_config::{Labels, Pool};
use ferrolb_source::{Addresses, Family, ObjectKey, Port};
use foldhash::HashMap;
use ipnet::IpNet;
use smallvec::SmallVec;

pub use error::AssignError;
pub(crate) use error::some_of;
use external::ExternalIps;
use free::Position;
use pool::{Holders, PoolUsage};
pub use reason::{SharingConflict, Unusable};
use reserved::Reservations;
pub use sharing::SharingKey;
use sharing::Users;

/// The Service that an address is for.
#[derive(Debug, Clone, Copy)]
pub struct Requester<'a> {
    /// Namespace and name.
    pub key: &'a Arc<ObjectKey>,
    /// `metadata.labels`.
    pub labels: &'a Labels,
    /// The labels of the namespace.
    pub namespace_labels: &'a Labels,
    /// The sharing key; `None`: the Service does not share its address.
    pub sharing: Option<&'a SharingKey>,
    /// `spec.ports`.
    pub ports: &'a [Port],
}

/// The free addresses that an offer may have.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Supply {
    /// Those that no Service may want back.
    Unclaimed,
    /// Also the previous addresses of other Services.
    All,
}

/// Index of a pool in one allocator, in order of name.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct PoolId(usize);

/// Counters of the addresses of one family in one pool.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct Count {
    /// Distinct addresses in use.
    pub used: u128,
    /// Unassigned addresses that are excluded from allocation: unusable ones, those in the status of a Service of another class,
    /// and those in `spec.externalIPs`.
    pub withheld: u128,
    /// All addresses.
    pub total: u128,
    /// Services that hold an address.
    pub services: usize,
}

impl Count {
    /// Number of addresses that are in use or available. The pool is full when all of them are in use.
    pub fn assignable(&self) -> u128 {
        self.total.saturating_sub(self.withheld)
    }

    /// Addresses that can still be assigned.
    pub fn available(&self) -> u128 {
        self.assignable().saturating_sub(self.used)
    }
}

/// The addresses and ports that a Service holds.
#[derive(Debug)]
struct Holding {
    /// IPv4 before IPv6.
    ips: Addresses,
    /// The ports of a Service that shares its address, else none.
    ports: Box<[Port]>,
}

/// All pools, and the assignments from them.
#[derive(Debug, Default)]
pub struct Allocator {
    /// In order of name.
    pools: Vec<PoolUsage>,
    /// The ranges of all pools in order of address, each with its number in its pool. No two overlap.
    ranges: Vec<(AddressRange, PoolId, usize)>,
    /// Pools with `autoAssign` and `serviceAllocation`, in the order in which they are tried.
    pinned: Vec<PoolId>,
    /// Pools with `autoAssign` for all Services.
    general: Vec<PoolId>,
    holdings: HashMap<Arc<ObjectKey>, Holding>,
    users: HashMap<IpAddr, Users>,
    previous: HashMap<Arc<ObjectKey>, Addresses>,
    reserved: Reservations,
    external: ExternalIps,
    unusable: BTreeMap<IpAddr, Unusable>,
}

// === impl Allocator ===

impl Allocator {
    /// An allocator over these pools, without assignments.
    pub fn new<'a>(pools: impl IntoIterator<Item = &'a Pool>) -> Self {
        let mut pools: Vec<PoolUsage> = pools.into_iter().map(PoolUsage::new).collect();
        pools.sort_by(|a, b| a.name.cmp(&b.name));
        let mut ranges: Vec<(AddressRange, PoolId, usize)> = Vec::new();
        let (mut pinned, mut general) = (Vec::new(), Vec::new());
        for (id, state) in pools.iter().enumerate() {
            let id = PoolId(id);
            ranges.extend(state.pool.ranges.iter().enumerate().map(|(index, range)| (*range, id, index)));
            match &state.pool.allocation {
                _ if !state.pool.auto_assign => {}
                Some(allocation) if allocation.priority > 0 => pinned.push((allocation.priority, id)),
                Some(_) => pinned.push((i64::MAX, id)),
                None => general.push(id),
            }
        }
        ranges.sort_unstable_by_key(|(range, ..)| range.first());
        pinned.sort_unstable();
        let pinned = pinned.into_iter().map(|(_, id)| id).collect();
        Self { pools, ranges, pinned, general, ..Self::default() }
    }

    /// Reserves memory for this many Services.
    #[must_use]
    pub fn expecting(mut self, services: usize) -> Self {
        self.holdings.reserve(services);
        self.users.reserve(services);
        self
    }

    /// Whether there is any pool.
    pub fn has_pools(&self) -> bool {
        !self.pools.is_empty()
    }

    /// The pool of a name.
    pub fn pool(&self, name: &str) -> Option<PoolId> {
        self.pools.binary_search_by(|state| state.name.as_ref().cmp(name)).ok().map(PoolId)
    }

    /// The addresses that a Service holds, IPv4 before IPv6.
    pub fn addresses(&self, key: &ObjectKey) -> &[IpAddr] {
        self.holdings.get(key).map_or(&[], |holding| &holding.ips)
    }

    /// The pool from which `ip` can be allocated, and the position of `ip` in that pool.
    fn locate(&self, ip: IpAddr) -> Option<(PoolId, Position)> {
        let after = self.ranges.partition_point(|(range, ..)| range.first() <= ip);
        let (range, pool, index) = self.ranges.get(after.checked_sub(1)?)?;
        let is_skipped = || self.pools.get(pool.0).is_some_and(|state| state.pool.avoid_buggy_ips) && is_buggy(ip);
        (range.contains(ip) && !is_skipped()).then(|| (*pool, (*index, free::number(ip))))
    }

    /// The pool from which `ip` can be allocated.
    pub fn pool_of(&self, ip: IpAddr) -> Option<PoolId> {
        self.locate(ip).map(|(pool, _)| pool)
    }

    /// Assigns exactly these addresses and releases all others of the Service. Addresses that the Service already holds are checked again.
    ///
    /// # Errors
    /// The addresses cannot be assigned; the allocator is unchanged.
    pub fn assign(&mut self, requester: &Requester<'_>, ips: &[IpAddr]) -> Result<(), AssignError> {
        let mut ips = Addresses::from(ips);
        ips.sort_unstable();
        for ip in &ips {
            self.check(requester, *ip)?;
        }
        if self.holds_already(requester, &ips) {
            return Ok(());
        }

        self.release(requester.key);
        for ip in &ips {
            self.occupy(*ip, requester);
        }
        if !ips.is_empty() {
            self.count_service(&ips, 1);
            let ports = if requester.sharing.is_some() { requester.ports.into() } else { Box::default() };
            self.holdings.insert(Arc::clone(requester.key), Holding { ips, ports });
        }
        Ok(())
    }

    /// Checks that a pool has an address for this Service, and that no other Service is in the way.
    ///
    /// # Errors
    /// The reason why the Service may not have the address.
    pub fn check(&self, requester: &Requester<'_>, ip: IpAddr) -> Result<(), AssignError> {
        self.admit(requester, self.pool_of(ip).ok_or(AssignError::NotInConfig(ip))?)?;
        match self.users.get(&ip) {
            Some(users) => users.admits(requester, ip),
            None => self.reserved.admits(ip),
        }
    }

    /// Checks an address that the Service does not hold yet. Other tenants and the network can prevent an assignment, but not end one.
    ///
    /// # Errors
    /// The reason why the Service may not get the address.
    pub fn check_new(&self, requester: &Requester<'_>, ip: IpAddr) -> Result<(), AssignError> {
        self.check(requester, ip)?;
        // An address that another Service already holds counts as usable.
        if self.holders(ip).is_empty() {
            self.check_usable([&ip])?;
        }
        self.external.admits(requester, ip)
    }

    /// Changes the number of Services in each pool that has one of `ips`.
    fn count_service(&mut self, ips: &[IpAddr], difference: isize) {
        let mut pools: SmallVec<PoolId, 2> = ips.iter().filter_map(|ip| self.pool_of(*ip)).collect();
        pools.dedup();
        for pool in pools {
            if let Some(state) = self.pools.get_mut(pool.0) {
                state.services = state.services.saturating_add_signed(difference);
            }
        }
    }

    fn holds_already(&self, requester: &Requester<'_>, ips: &[IpAddr]) -> bool {
        let ports = if requester.sharing.is_some() { requester.ports } else { &[] };
        let same = |holding: &Holding| holding.ips.as_slice() == ips && *holding.ports == *ports;
        let shares = |ip: &IpAddr| self.users.get(ip).and_then(Users::sharing) == requester.sharing;
        self.holdings.get(requester.key).is_some_and(same) && ips.iter().all(shares)
    }

    fn occupy(&mut self, ip: IpAddr, requester: &Requester<'_>) {
        let Some((id, position)) = self.locate(ip) else { return };
        let is_excluded = self.is_excluded(ip);
        let Some(state) = self.pools.get_mut(id.0) else { return };
        let family = Family::of(ip);
        let users = self.users.entry(ip).or_default();
        let count = state.counts.of_mut(family);
        count.services += 1;
        if users.is_empty() {
            count.used += 1;
            if is_excluded {
                count.withheld = count.withheld.saturating_sub(1);
            } else {
                state.take(family, position);
            }
        }
        users.join(requester);
        if let Some(sharing) = requester.sharing {
            let groups = state.groups.of_mut(family);
            match groups.get_mut(sharing) {
                Some(group) => group.join(position, requester.ports),
                None => groups.entry(sharing.clone()).or_default().join(position, requester.ports),
            }
        }
    }

    /// Releases the addresses of a Service. Returns whether the Service had any; if so, an address is now free or easier to share.
    pub fn release(&mut self, key: &ObjectKey) -> bool {
        let Some(Holding { ips, ports }) = self.holdings.remove(key) else { return false };
        self.count_service(&ips, -1);
        for ip in ips {
            self.vacate(ip, key, &ports);
        }
        true
    }

    fn vacate(&mut self, ip: IpAddr, key: &ObjectKey, ports: &[Port]) {
        let Some((id, position)) = self.locate(ip) else { return };
        let is_excluded = self.is_excluded(ip);
        let (Some(state), Some(users)) = (self.pools.get_mut(id.0), self.users.get_mut(&ip)) else { return };
        let family = Family::of(ip);
        let is_last = users.holders().len() <= 1;
        if let Some(sharing) = users.sharing() {
            let groups = state.groups.of_mut(family);
            if let Some(group) = groups.get_mut(sharing) {
                group.leave(position, ports);
                if is_last {
                    group.remove(position);
                }
                if group.is_empty() {
                    groups.remove(sharing);
                }
            }
        }
        users.leave(key, ports);
        let count = state.counts.of_mut(family);
        count.services = count.services.saturating_sub(1);
        if is_last {
            self.users.remove(&ip);
            count.used = count.used.saturating_sub(1);
            if is_excluded {
                count.withheld += 1;
            } else {
                state.give_back(family, position);
            }
        }
    }

    /// Excludes an address from allocation, unless it is in use or already withheld.
    fn withhold(&mut self, ip: IpAddr) {
        let Some((id, position)) = self.withheld_position(ip) else { return };
        if let Some(state) = self.pools.get_mut(id.0) {
            state.take(Family::of(ip), position);
            state.counts.of_mut(Family::of(ip)).withheld += 1;
        }
    }

    /// Makes a withheld address free again, unless there is another reason to withhold it.
    fn end_withholding(&mut self, ip: IpAddr) {
        let Some((id, position)) = self.withheld_position(ip) else { return };
        if let Some(state) = self.pools.get_mut(id.0) {
            state.give_back(Family::of(ip), position);
            let count = state.counts.of_mut(Family::of(ip));
            count.withheld = count.withheld.saturating_sub(1);
        }
    }

    /// Whether an address is withheld for as long as no Service holds it.
    fn is_excluded(&self, ip: IpAddr) -> bool {
        self.reserved.contains(ip) || self.external.contains(ip) || self.unusable.contains_key(&ip)
    }

    /// The pool and position of an address that is neither in use nor excluded.
    fn withheld_position(&self, ip: IpAddr) -> Option<(PoolId, Position)> {
        let is_free = !self.users.contains_key(&ip) && !self.is_excluded(ip);
        self.locate(ip).filter(|_| is_free)
    }

    /// The first address of a pool that is free or that the Service may share, ignoring `serviceAllocation`.
    pub fn offer(&self, requester: &Requester<'_>, pool: PoolId, family: Family, supply: Supply) -> Option<IpAddr> {
        let state = self.pools.get(pool.0)?;
        let last_resort = state.free_previous.of(family).first().copied().filter(|_| supply == Supply::All);
        state.free.address(state.first(requester, family, &self.external).or(last_resort)?)
    }

    /// Whether a pool serves Services that request nothing.
    pub fn has_auto_assign(&self, pool: PoolId) -> bool {
        self.pools.get(pool.0).is_some_and(|state| state.pool.auto_assign)
    }

    /// Checks that the `serviceAllocation` of a pool admits this Service.
    ///
    /// # Errors
    /// [`AssignError::NotAdmitted`].
    pub fn admit(&self, requester: &Requester<'_>, pool: PoolId) -> Result<(), AssignError> {
        match self.pools.get(pool.0).filter(|state| !state.admits(requester)) {
            Some(state) => Err(AssignError::NotAdmitted(state.name.to_string())),
            None => Ok(()),
        }
    }

    /// Pools whose `serviceAllocation` admits this Service, in the order in which they are tried: by priority, then by
    /// name.
    pub fn pinned<'a>(&'a self, requester: &'a Requester<'_>) -> impl Iterator<Item = PoolId> + 'a {
        self.pinned.iter().copied().filter(|id| self.pools.get(id.0).is_some_and(|state| state.admits(requester)))
    }

    /// Pools without `serviceAllocation`, by name.
    pub fn general(&self) -> &[PoolId] {
        &self.general
    }

    /// The counters of a pool; `None` for a pool that does not exist.
    pub fn count(&self, pool: &str, family: Family) -> Option<Count> {
        Some(*self.pools.get(self.pool(pool)?.0)?.counts.of(family))
    }

    /// Number of Services that hold an address of a pool; 0 for a pool that does not exist.
    pub fn services(&self, pool: &str) -> usize {
        self.pool(pool).and_then(|id| self.pools.get(id.0)).map_or(0, |state| state.services)
    }

    /// The names of all pools.
    pub fn pool_names(&self) -> impl Iterator<Item = &str> {
        self.pools.iter().map(|state| state.name.as_ref())
    }

    /// The name of a pool.
    pub fn name(&self, pool: PoolId) -> Arc<str> {
        self.pools.get(pool.0).map_or_default(|state| Arc::clone(&state.name))
    }

    /// The pool that contains an address, whether or not the address can be allocated.
    pub fn pool_name_of(&self, ip: IpAddr) -> Option<&str> {
        self.pools_overlapping(IpNet::from(ip).into()).next()
    }

    /// The pools that have an address in common with `range`, once for each of their ranges.
    pub fn pools_overlapping(&self, range: AddressRange) -> impl Iterator<Item = &str> {
        let begin = self.ranges.partition_point(|(other, ..)| other.last() < range.first());
        let after = self.ranges.get(begin..).unwrap_or_default();
        let overlapping = after.iter().take_while(move |(other, ..)| other.overlaps(&range));
        overlapping.filter_map(|(_, pool, _)| Some(&*self.pools.get(pool.0)?.name))
    }

    /// `status` of a pool.
    pub fn status(&self, pool: &str) -> Option<IPAddressPoolStatus> {
        let clamp = |n: u128| i64::try_from(n).unwrap_or(i64::MAX);
        let (v4, v6) = (self.count(pool, Family::V4)?, self.count(pool, Family::V6)?);
        Some(IPAddressPoolStatus {
            assigned_ipv4: clamp(v4.used),
            assigned_ipv6: clamp(v6.used),
            available_ipv4: clamp(v4.available()),
            available_ipv6: clamp(v6.available()),
        })
    }

    /// Explains why `pools` have no free address: their usage, and some of the Services that use them.
    pub fn describe(&self, pools: &[PoolId], families: &[Family]) -> String {
        if pools.is_empty() {
            return "no pool matches this Service (autoAssign, serviceAllocation)".to_owned();
        }
        let described = self.states(pools).map(|state| format!("pool {:?}: {}", state.name, state.describe(families)));
        let described = some_of(described, 0, "; ");
        format!("{described}{}{}", self.holders_of(pools, families), self.describe_withheld(pools, families))
    }

    /// Explains why a requested pool has no free address, in the form of [`describe`](Self::describe).
    pub fn describe_one(&self, pool: PoolId, families: &[Family]) -> String {
        let described: String = self.states(&[pool]).map(|state| state.describe(families)).collect();
        format!("{described}{}{}", self.holders_of(&[pool], families), self.describe_withheld(&[pool], families))
    }

    /// The conflict that prevents a Service from sharing an address of these full pools: the one with the first holder that has
    /// the same annotation, else with the first holder. `None`: the Service has no sharing key, or there is no conflict.
    pub fn sharing_refusal(
        &self,
        requester: &Requester<'_>,
        pools: &[PoolId],
        families: &[Family],
    ) -> Option<AssignError> {
        let key = &requester.sharing?.key;
        let full = self.states(pools).flat_map(|state| state.first_in_use(families, &self.users));
        let refused: Vec<(IpAddr, &Users)> = full.collect();
        let has_key = |(_, users): &&(IpAddr, &Users)| users.sharing().is_some_and(|sharing| sharing.key == *key);
        let (ip, users) = refused.iter().find(has_key).or(refused.first())?;
        users.admits(requester, *ip).and_then(|()| self.external.admits(requester, *ip)).err()
    }

    fn states(&self, pools: &[PoolId]) -> impl Iterator<Item = &PoolUsage> {
        pools.iter().filter_map(|id| self.pools.get(id.0))
    }

    fn holders_of(&self, pools: &[PoolId], families: &[Family]) -> Holders {
        let mut holders = Holders::default();
        for state in self.states(pools) {
            state.name_holders(families, &self.users, &mut holders);
        }
        holders
    }
}

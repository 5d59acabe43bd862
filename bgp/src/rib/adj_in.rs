//! Adj-RIB-In: the routes that one peer advertises (RFC 4271 section 3.2), and how long stale ones stay.

use std::borrow::Cow;
use std::collections::{BTreeSet, HashSet};
use std::net::IpAddr;
use std::sync::Arc;
use std::time::{Duration, Instant};

use ferrolb_table::Table;
use ipnet::IpNet;
use smallvec::SmallVec;

use super::attribute_cache::AttributeCache;
use super::import::{self, ImportRejection};
use super::{Import, Interfaces, LocalRouter, PeerFailure, Policy, PrefixCount, Retention, Session, Summary, peer};
use crate::policy::Subject;
use crate::wire::{Attributes, Community, Family, NextHop, Nlri, PerFamily, Update};

/// Maximum number of prefixes of a family that are counted while the import is closed ([`Import::Nothing`]). A higher prefix limit raises
/// it.
const MAX_COUNTED: usize = 10_000;

/// Time for which stale routes wait for End-of-RIB after the peer has come back, or for EoRR after BoRR: six minutes, as in FRR. RFC 4724
/// section 4.2 and RFC 7313 section 4 ask for such a bound.
const STALE_LIMIT: Duration = Duration::from_secs(360);

/// A prefix and a path identifier.
type Key = (IpNet, u32);

/// More prefixes than the configuration allows: the session must be closed with Cease 6/1 (RFC 4486 section 4).
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error("more than the {max} prefixes allowed for {family}")]
pub struct TooManyPrefixes {
    /// Address family of the limit.
    pub family: Family,
    /// Maximum number of prefixes.
    pub max: u32,
}

/// A route that a peer advertises.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ReceivedRoute {
    /// The prefix.
    pub prefix: IpNet,
    /// Path identifier, 0 without ADD-PATH.
    pub path_id: u32,
    /// The attributes as received, except LOCAL_PREF where GRACEFUL_SHUTDOWN or the default set it.
    pub attributes: Arc<Attributes>,
    /// Reason why the route is excluded from the selection of the best path; `None`: the route is a candidate.
    pub rejected: Option<ImportRejection>,
    /// The reason of the import filter's rule that has rejected the route, if it has one.
    pub rule: Option<Arc<str>>,
    /// Received in an earlier session.
    pub stale: bool,
    /// Failure of the peer, which makes the route the last choice; `None`: none is known.
    pub failure: Option<PeerFailure>,
    /// The best path of its prefix (Loc-RIB).
    pub best: bool,
    /// The step of the selection at which the route lost to the best path, such as "LOCAL_PREF". Only
    /// [`Rib::received_to`](super::Rib::received_to) computes it.
    pub lost_by: Option<&'static str>,
}

/// Adj-RIB-In of one peer.
#[derive(Debug, Default)]
pub(super) struct AdjRibIn {
    pub(super) policy: Policy,
    /// The current session, or the last one while its routes are kept.
    pub(super) session: Option<Arc<Session>>,
    pub(super) up: bool,
    pub(super) failure: Option<PeerFailure>,
    /// The paths to each prefix, in the order of their identifiers.
    paths: PerFamily<Table<SmallVec<Path, 1>>>,
    counts: PerFamily<PathCounts>,
    /// The prefixes that the peer advertises while the import is closed.
    counted: PerFamily<HashSet<Key, foldhash::fast::RandomState>>,
    stale_timers: PerFamily<StaleTimer>,
    /// The highest threshold that has been reported.
    thresholds: PerFamily<Threshold>,
    /// Families whose initial update is complete: the peer has sent End-of-RIB in this session.
    complete: PerFamily<bool>,
}

/// A path to a prefix.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub(super) struct Path {
    /// Path identifier, 0 without ADD-PATH.
    pub(super) id: u32,
    pub(super) attributes: Arc<Attributes>,
    /// The attributes before an import filter changed them.
    unfiltered: Option<Arc<Attributes>>,
    pub(super) rejected: Option<ImportRejection>,
    pub(super) stale: bool,
}

/// Numbers of paths of a family.
#[derive(Debug, Clone, Copy, Default)]
struct PathCounts {
    all: usize,
    accepted: usize,
    stale: usize,
}

/// Timer after which the stale routes of a family are removed.
#[derive(Debug, Clone, Copy, Default)]
enum StaleTimer {
    /// There are no stale routes.
    #[default]
    Stopped,
    /// The peer restarts (RFC 4724). `since` is the time at which the oldest routes became stale.
    Restart { since: Instant, until: Instant, long_lived: Duration },
    /// The peer has not come back within its restart time (RFC 9494).
    LongLived { until: Instant },
    /// The peer advertises all routes again (RFC 7313).
    Refresh { until: Instant },
}

/// The highest threshold of a prefix limit that a number of prefixes has reached.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
enum Threshold {
    #[default]
    None,
    Warning,
    /// The limit is exceeded, and is configured only to warn.
    Limit,
}

// === impl AdjRibIn ===

impl AdjRibIn {
    pub(super) fn new(policy: Policy) -> Self {
        Self { policy, ..Self::default() }
    }

    pub(super) fn paths(&self) -> impl Iterator<Item = (IpNet, &Path)> {
        let prefixes = self.paths.ipv4.iter().chain(self.paths.ipv6.iter());
        prefixes.flat_map(|(prefix, paths)| paths.iter().map(move |path| (prefix, path)))
    }

    /// The paths to one prefix, by path identifier.
    pub(super) fn paths_to(&self, prefix: &IpNet) -> &[Path] {
        self.paths.get(Family::of(prefix)).get(prefix).map_or(&[], |paths| paths)
    }

    pub(super) fn summarize(&self, summary: &mut Summary) {
        summary.received = PerFamily::from_fn(|family| self.received(family));
        summary.accepted = PerFamily::from_fn(|family| self.counts.get(family).accepted);
        summary.complete = self.is_complete();
        summary.stale = PerFamily::from_fn(|family| self.counts.get(family).stale);
    }

    /// Prefixes that the peer advertises.
    fn received(&self, family: Family) -> PrefixCount {
        if self.policy.import.is_open() {
            return PrefixCount { number: self.counts.get(family).all, more: false };
        }
        let number = self.counted.get(family).len();
        PrefixCount { number, more: number >= self.max_counted(family) }
    }

    /// Applies an UPDATE: withdrawals, then announcements. Adds the prefixes whose paths changed to `changed`. Returns the families whose
    /// number of prefixes has just reached the warning or, if the limit only warns, exceeded it.
    pub(super) fn receive(
        &mut self,
        update: &Update<'_>,
        cache: &mut AttributeCache,
        local: &LocalRouter,
        changed: &mut Vec<IpNet>,
    ) -> Result<PerFamily<bool>, TooManyPrefixes> {
        let import = self.policy.import.clone();
        let session = self.session.clone().filter(|_| import.is_open());
        for key in update.withdrawn() {
            if !import.is_open() {
                self.counted.get_mut(Family::of(&key.0)).remove(&key);
            } else if self.set(key, None) {
                changed.push(key.0);
            }
        }
        for Nlri { next_hop, prefixes, .. } in update.announced() {
            let Some(session) = &session else {
                prefixes.for_each(|key| self.count(key));
                continue;
            };
            let mut attributes = update.attributes(next_hop);
            let rejected = import::apply(&mut attributes, session, &self.policy, &local.identifiers);
            let path = Path { id: 0, attributes: cache.intern(attributes), unfiltered: None, rejected, stale: false };
            for key in prefixes {
                let mut path = Path { id: key.1, ..path.clone() };
                path.filter(&import, &key.0, session, local, cache);
                self.set(key, Some(path));
                changed.push(key.0);
            }
        }
        Ok(PerFamily { ipv4: self.check_limit(Family::Ipv4)?, ipv6: self.check_limit(Family::Ipv6)? })
    }

    /// Counts a prefix; its route is not kept.
    fn count(&mut self, key: Key) {
        let family = Family::of(&key.0);
        let max = self.max_counted(family);
        let counted = self.counted.get_mut(family);
        if counted.len() < max {
            counted.insert(key);
        }
    }

    fn max_counted(&self, family: Family) -> usize {
        let limit = self.policy.limits.get(family).map_or(0, |limit| usize::try_from(limit.max).unwrap_or(usize::MAX));
        MAX_COUNTED.max(limit.saturating_add(1))
    }

    /// Compares the number of prefixes with the limit. Returns whether a higher threshold is reached than at the last call. Stale routes do
    /// not count: the peer may advertise others now.
    fn check_limit(&mut self, family: Family) -> Result<bool, TooManyPrefixes> {
        let Some(limit) = *self.policy.limits.get(family) else { return Ok(false) };
        let number = self.received(family).number.saturating_sub(self.counts.get(family).stale);
        let max = usize::try_from(limit.max).unwrap_or(usize::MAX);
        if number > max && limit.close {
            return Err(TooManyPrefixes { family, max: limit.max });
        }
        let warning = max.saturating_mul(limit.warning.clamp(1, 100).into()).div_ceil(100);
        let reached = match number {
            _ if number > max => Threshold::Limit,
            0 => Threshold::None,
            _ if number >= warning => Threshold::Warning,
            _ => Threshold::None,
        };
        Ok(reached > std::mem::replace(self.thresholds.get_mut(family), reached))
    }

    /// Changes the policy, which may open or close the import, or accept other prefixes. Returns the prefixes whose paths were removed,
    /// accepted or rejected by the change.
    pub(super) fn set_policy(&mut self, policy: Policy, cache: &mut AttributeCache, local: &LocalRouter) -> Vec<IpNet> {
        let before = std::mem::replace(&mut self.policy, policy).import;
        if before == self.policy.import {
            return Vec::new();
        }
        if !before.is_open() {
            self.counted = PerFamily::default();
            return Vec::new();
        }
        if self.policy.import.is_open() {
            return self.filter_again(cache, local);
        }
        self.stale_timers = PerFamily::default();
        let fresh = self.paths().filter(|(_, path)| !path.stale).map(|(prefix, path)| (prefix, path.id));
        for key in fresh.collect::<Vec<_>>() {
            self.count(key);
        }
        Family::ALL.map(|family| self.remove_all(family)).concat()
    }

    /// Applies the import policy again to all stored paths. Returns the prefixes whose paths changed.
    pub(super) fn filter_again(&mut self, cache: &mut AttributeCache, local: &LocalRouter) -> Vec<IpNet> {
        let Some(session) = self.session.clone() else { return Vec::new() };
        let import = self.policy.import.clone();
        let mut filter = |prefix: &IpNet, mut path: Path| {
            path.filter(&import, prefix, &session, local, cache);
            Some(path)
        };
        Family::ALL.map(|family| self.change_all(family, &mut filter)).concat()
    }

    /// Begins a session. Returns the prefixes of stale paths that are gone.
    pub(super) fn established(&mut self, now: Instant, session: Arc<Session>) -> Vec<IpNet> {
        // The session may replace one whose end was not reported.
        let mut removed = if self.up { self.down(now, PerFamily::default()) } else { Vec::new() };
        for family in Family::ALL {
            if *session.keeps_stale.get(family) && *session.parameters.families.get(family) {
                let timer = self.stale_timers.get_mut(family);
                if let StaleTimer::Restart { since, .. } = *timer {
                    let until = now.checked_add(STALE_LIMIT).unwrap_or(now);
                    *timer = StaleTimer::Restart { since, until, long_lived: Duration::ZERO };
                }
            } else {
                removed.extend(self.sweep(family));
            }
        }
        self.session = Some(session);
        self.up = true;
        self.complete = PerFamily::default();
        self.thresholds = PerFamily::default();
        removed
    }

    /// Records that End-of-RIB was received.
    pub(super) fn end_of_rib(&mut self, family: Family) {
        *self.complete.get_mut(family) = true;
    }

    /// Whether the peer has sent End-of-RIB for every negotiated family.
    pub(super) fn is_complete(&self) -> bool {
        let negotiated = self.session.as_ref().filter(|_| self.up).map(|session| session.parameters.families);
        negotiated.is_some_and(|negotiated| {
            Family::ALL.iter().all(|family| !negotiated.get(*family) || *self.complete.get(*family))
        })
    }

    /// Ends the session. Returns the prefixes whose paths are gone.
    pub(super) fn down(&mut self, now: Instant, retention: PerFamily<Retention>) -> Vec<IpNet> {
        self.up = false;
        self.counted = PerFamily::default();

        // RFC 8538 section 4.1. Deviation: also without the N bit, if the session has brought no route. BIRD ends a new session when it
        // accepts the other connection of a collision (`bgp_incoming_connection`), which is no second restart.
        let n_bit = self.session.as_ref().is_some_and(|session| session.notification_restart);
        let is_same_restart = n_bit || self.counts.iter().all(|(_, counts)| counts.stale == counts.all);

        let mut removed = Vec::new();
        for family in Family::ALL {
            let (restart_time, mut long_lived) = match *retention.get(family) {
                Retention::Drop => (Duration::ZERO, Duration::ZERO),
                Retention::Stale { restart_time, long_lived } => (restart_time, long_lived),
            };
            if restart_time.is_zero() && long_lived.is_zero() {
                removed.extend(self.remove_all(family));
                *self.stale_timers.get_mut(family) = StaleTimer::Stopped;
                continue;
            }
            let mut since = now;
            match *self.stale_timers.get(family) {
                // RFC 9494 section 4.2: the timer keeps running until End-of-RIB; a session that ends before End-of-RIB does not extend it.
                StaleTimer::LongLived { until } => {
                    let left = until.saturating_duration_since(now);
                    long_lived = long_lived.min(left.saturating_sub(restart_time));
                }
                StaleTimer::Restart { since: first, .. }
                    if is_same_restart && now.duration_since(first) < STALE_LIMIT =>
                {
                    since = first;
                }
                // RFC 4724 section 4.2: stale routes do not survive another restart.
                StaleTimer::Restart { .. } => removed.extend(self.sweep(family)),
                // Routes that an unfinished refresh has not repeated yet are retained like the others.
                StaleTimer::Stopped | StaleTimer::Refresh { .. } => {}
            }
            self.mark_stale(family);
            *self.stale_timers.get_mut(family) = if self.counts.get(family).all == 0 {
                StaleTimer::Stopped
            } else {
                StaleTimer::Restart { since, until: now.checked_add(restart_time).unwrap_or(now), long_lived }
            };
        }
        removed.extend(self.handle_deadline(now).into_iter().flat_map(|(_, removed)| removed));
        removed
    }

    /// Sets or clears the failure of the peer. Returns the prefixes whose paths are gone or rank differently.
    pub(super) fn set_failure(&mut self, failure: Option<PeerFailure>) -> Vec<IpNet> {
        let before = std::mem::replace(&mut self.failure, failure);
        let mut changed = Vec::new();
        if failure == Some(PeerFailure::Unreachable) {
            changed = self.remove_paths_via_peer();
        }
        if before.is_some() != failure.is_some() {
            changed.extend(self.paths.ipv4.prefixes().chain(self.paths.ipv6.prefixes()));
        }
        changed
    }

    /// Removes the paths whose next hop is the peer's machine. Returns their prefixes.
    fn remove_paths_via_peer(&mut self) -> Vec<IpNet> {
        let Some(session) = self.session.clone() else { return Vec::new() };
        let peer_address = session.peer_address.to_canonical();
        let next_hop = |path: &Path| peer::next_hop(&path.attributes, Some(&session)).0;

        // The session does not show the peer's address in the other family. The routes that the peer originates do.
        let mut addresses: BTreeSet<IpAddr> = BTreeSet::from([peer_address]);
        for (_, path) in self.paths() {
            if path.is_originated_by(session.peer_asn) && next_hop(path).is_ipv4() != peer_address.is_ipv4() {
                addresses.insert(next_hop(path));
            }
        }

        let mut removed = Vec::new();
        for family in Family::ALL {
            removed.extend(self.change_all(family, |_, path| (!addresses.contains(&next_hop(&path))).then_some(path)));
        }
        removed
    }

    /// Handles BoRR (RFC 7313): marks all routes of the family as stale.
    pub(super) fn refresh_begins(&mut self, now: Instant, family: Family) {
        if self.counts.get(family).all > 0 {
            self.mark_stale(family);
            let until = now.checked_add(STALE_LIMIT).unwrap_or(now);
            *self.stale_timers.get_mut(family) = StaleTimer::Refresh { until };
        }
    }

    pub(super) fn next_deadline(&self) -> Option<Instant> {
        self.stale_timers.iter().filter_map(|(_, timer)| timer.until()).min()
    }

    /// Handles the timers that have expired. Returns the prefixes whose paths are gone or changed, by family.
    pub(super) fn handle_deadline(&mut self, now: Instant) -> Vec<(Family, Vec<IpNet>)> {
        let mut changed = Vec::new();
        for family in Family::ALL {
            let timer = *self.stale_timers.get(family);
            if timer.until().is_none_or(|until| until > now) {
                continue;
            }
            let prefixes = match timer {
                StaleTimer::Restart { long_lived, .. } if !long_lived.is_zero() => {
                    let until = now.checked_add(long_lived).unwrap_or(now);
                    *self.stale_timers.get_mut(family) = StaleTimer::LongLived { until };
                    self.mark_long_lived(family)
                }
                StaleTimer::Stopped
                | StaleTimer::Restart { .. }
                | StaleTimer::LongLived { .. }
                | StaleTimer::Refresh { .. } => self.sweep(family),
            };
            changed.push((family, prefixes));
        }
        changed
    }

    fn mark_stale(&mut self, family: Family) {
        self.change_all(family, |_, path| Some(Path { stale: true, ..path }));
    }

    /// RFC 9494 section 4.2: stale routes get the community LLGR_STALE; routes with NO_LLGR are removed.
    fn mark_long_lived(&mut self, family: Family) -> Vec<IpNet> {
        self.change_all(family, |_, mut path| {
            if !path.stale {
                return Some(path);
            }
            for attributes in std::iter::once(&mut path.attributes).chain(&mut path.unfiltered) {
                if !attributes.communities.contains(&Community::LLGR_STALE) {
                    let communities = &mut Arc::make_mut(attributes).communities;
                    communities.push(Community::LLGR_STALE);
                    communities.sort_unstable();
                }
            }
            (!path.attributes.communities.contains(&Community::NO_LLGR)).then_some(path)
        })
    }

    /// Removes the stale paths of a family. Returns their prefixes.
    pub(super) fn sweep(&mut self, family: Family) -> Vec<IpNet> {
        *self.stale_timers.get_mut(family) = StaleTimer::Stopped;
        match *self.counts.get(family) {
            PathCounts { stale: 0, .. } => Vec::new(),
            PathCounts { stale, all, .. } if stale == all => self.remove_all(family),
            PathCounts { .. } => self.change_all(family, |_, path| (!path.stale).then_some(path)),
        }
    }

    /// Removes all paths of a family. Returns the prefix of each.
    fn remove_all(&mut self, family: Family) -> Vec<IpNet> {
        *self.counts.get_mut(family) = PathCounts::default();
        let removed = std::mem::take(self.paths.get_mut(family));
        removed.iter().flat_map(|(prefix, paths)| std::iter::repeat_n(prefix, paths.len())).collect()
    }

    /// Replaces or removes each path of a family. Returns the prefix of each that changed.
    fn change_all(&mut self, family: Family, mut change: impl FnMut(&IpNet, Path) -> Option<Path>) -> Vec<IpNet> {
        let (table, counts, mut changed) = (self.paths.get_mut(family), self.counts.get_mut(family), Vec::new());
        *counts = PathCounts::default();
        for (prefix, paths) in std::mem::take(table).iter() {
            let mut kept = SmallVec::new();
            for before in paths {
                let after = change(&prefix, before.clone()).inspect(|after| counts.add(after));
                changed.extend((after.as_ref() != Some(before)).then_some(prefix));
                kept.extend(after);
            }
            table.set(prefix, (!kept.is_empty()).then_some(kept));
        }
        changed
    }

    /// Sets or removes a path. Returns whether there was one.
    fn set(&mut self, (prefix, id): Key, path: Option<Path>) -> bool {
        let family = Family::of(&prefix);
        let (table, counts) = (self.paths.get_mut(family), self.counts.get_mut(family));
        let mut paths = table.get(&prefix).cloned().unwrap_or_default();
        let found = paths.binary_search_by_key(&id, |path| path.id);
        if let Ok(index) = found {
            counts.subtract(&paths.remove(index));
        }
        if let (Some(path), Ok(index) | Err(index)) = (path, found) {
            counts.add(&path);
            paths.insert(index, path);
        }
        table.set(prefix, (!paths.is_empty()).then_some(paths));
        found.is_ok()
    }
}

// === impl Path ===

impl Path {
    /// Whether the peer has originated the path: it was not reflected, and has passed no AS but the peer's.
    fn is_originated_by(&self, peer_asn: u32) -> bool {
        let received = self.unfiltered.as_ref().unwrap_or(&self.attributes);
        let mut asns = received.as_path.0.iter().flat_map(|segment| &segment.asns);
        received.originator_id.is_none() && asns.all(|asn| *asn == peer_asn)
    }

    /// Applies the import policy to the path as it was received. A path that failed a check of the session (a loop, for example) stays
    /// rejected.
    fn filter(
        &mut self,
        import: &Import,
        prefix: &IpNet,
        session: &Session,
        local: &LocalRouter,
        cache: &mut AttributeCache,
    ) {
        if self.rejected.is_some_and(|rejected| !rejected.is_by_policy()) {
            return;
        }
        if let Some(unfiltered) = self.unfiltered.take() {
            self.attributes = unfiltered;
        }
        self.rejected = match import {
            Import::Filtered(filter) => {
                let subject = Subject {
                    prefix: *prefix,
                    learned: true,
                    external: session.parameters.external,
                    interface: interface_to(&self.attributes.next_hop, &local.interfaces),
                };
                let filtered = filter.apply(&subject, &self.attributes);
                let rejected = filtered.is_none().then_some(ImportRejection::Policy);
                if let Some(Cow::Owned(changed)) = filtered {
                    let changed = cache.intern(changed);
                    self.unfiltered = Some(std::mem::replace(&mut self.attributes, changed));
                }
                rejected
            }
            Import::Owned(owned) => {
                match owned.is_via_owner(prefix, peer::next_hop(&self.attributes, Some(session)).0) {
                    Some(true) => None,
                    Some(false) => Some(ImportRejection::NotViaOwner),
                    None => Some(ImportRejection::NoOwner),
                }
            }
            Import::Within(networks) => (!networks.contains(prefix)).then_some(ImportRejection::Policy),
            Import::Everything => None,
            Import::Nothing => Some(ImportRejection::Policy),
        };
    }
}

/// Name of the interface that leads to a next hop, if known.
pub(super) fn interface_to<'a>(next_hop: &NextHop, interfaces: &'a Interfaces) -> Option<&'a str> {
    let address = match next_hop {
        NextHop::Address(address) => *address,
        NextHop::LinkLocal { global, .. } => (*global).into(),
    };
    // In the map's order the longest match is the last one.
    interfaces.iter().rfind(|(network, _)| network.contains(&address)).map(|(_, name)| &**name)
}

// === impl PathCounts ===

impl PathCounts {
    fn add(&mut self, path: &Path) {
        self.all = self.all.saturating_add(1);
        self.accepted = self.accepted.saturating_add(usize::from(path.rejected.is_none()));
        self.stale = self.stale.saturating_add(usize::from(path.stale));
    }

    fn subtract(&mut self, path: &Path) {
        self.all = self.all.saturating_sub(1);
        self.accepted = self.accepted.saturating_sub(usize::from(path.rejected.is_none()));
        self.stale = self.stale.saturating_sub(usize::from(path.stale));
    }
}

// === impl StaleTimer ===

impl StaleTimer {
    fn until(self) -> Option<Instant> {
        match self {
            Self::Stopped => None,
            Self::Restart { until, .. } | Self::LongLived { until } | Self::Refresh { until } => Some(until),
        }
    }
}

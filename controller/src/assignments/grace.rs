//! The grace period of an address that is in no pool any more.
//!
//! Pools must not overlap, so an address is in no pool for a moment while they are renamed, split or merged. The address stays in the
//! status meanwhile. So speakers go on announcing it, and a new leader finds it there and starts the period again.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::time::{Duration, Instant};

use ferrolb_config::{AddressRange, Config};

/// Time for which a Service keeps the address.
pub(crate) const GRACE_PERIOD: Duration = Duration::from_secs(60);
/// That time if the Service's pool has shrunk, and still has room for it. A split creates the other pool right afterwards.
const AFTER_SHRINKING: Duration = Duration::from_secs(5);

/// The grace periods of all addresses.
#[derive(Debug, Default)]
pub(super) struct GracePeriods {
    /// Whether addresses are replaced at once, because no later update will come.
    pub(super) is_disabled: bool,
    /// The pools that the last change has given no new range.
    not_extended: BTreeSet<String>,
    /// For each address, when its own pool may replace it, and when the period ends in any case.
    periods: BTreeMap<IpAddr, (Instant, Instant)>,
    deadlines: BTreeSet<Instant>,
}

/// The state of the pool that an address was from.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum FormerPool {
    Deleted,
    HasReplacement,
    LacksReplacement,
}

// === impl GracePeriods ===

impl GracePeriods {
    /// Follows a change of the pools.
    pub(super) fn reconfigure(&mut self, before: &Config, after: &Config) {
        self.periods.retain(|ip, _| after.pool_of(&[*ip]).is_none());

        self.not_extended.clear();
        for (name, pool) in &after.pools {
            let Some(old) = before.pools.get(name) else { continue };
            let is_old = |range: &AddressRange| old.ranges.iter().any(|old| old.intersection(range) == Some(*range));
            if pool.ranges.iter().all(is_old) {
                self.not_extended.insert(name.clone());
            }
        }
    }

    /// Whether a Service still keeps an address that the pool `name` has lost. The first call starts the period.
    pub(super) fn lasts(&mut self, ip: IpAddr, name: &str, pool: FormerPool, now: Instant) -> bool {
        let delay = match pool {
            FormerPool::Deleted => GRACE_PERIOD,
            _ if self.not_extended.contains(name) => AFTER_SHRINKING,
            FormerPool::HasReplacement | FormerPool::LacksReplacement => Duration::ZERO,
        };
        let (replaceable, end) = *self.periods.entry(ip).or_insert((now + delay, now + GRACE_PERIOD));

        self.deadlines.extend([replaceable, end].into_iter().filter(|deadline| *deadline > now));
        !self.is_disabled && now < if pool == FormerPool::HasReplacement { replaceable } else { end }
    }

    pub(super) fn next_deadline(&self) -> Option<Instant> {
        self.deadlines.first().copied()
    }

    pub(super) fn is_due(&self, now: Instant) -> bool {
        self.next_deadline().is_some_and(|deadline| deadline <= now)
    }

    /// Forgets the periods that have ended, after their Services were reconciled.
    pub(super) fn expire(&mut self, now: Instant) {
        if self.is_due(now) {
            self.deadlines.retain(|deadline| *deadline > now);
            self.periods.retain(|_, (_, end)| *end > now);
        }
    }
}

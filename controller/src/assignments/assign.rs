//! Which addresses one Service keeps, gets and loses. Each family is decided by itself.
//!
//! All Services take one step before any takes the next, so that none gets an address to which another has the better right:
//!
//! 1. [`keep`](Assigner::keep) the addresses of the status,
//! 2. [`claim`](Assigner::claim) the requested addresses, and then the previous ones,
//! 3. [`finish`](Assigner::finish): choose the missing addresses, and report.

use std::net::IpAddr;
use std::sync::Arc;
use std::time::Instant;

use ferrolb_api::EventReason;
use ferrolb_source::{Addresses, EventType, Family, FamilyPolicy, Service, ServiceStatus};
use jiff::Timestamp;
use smallvec::SmallVec;

use super::event::Outcome;
use super::grace::{FormerPool, GRACE_PERIOD, GracePeriods};
use super::pick::{self, AllocationFailure, list};
use super::previous::{PreviousAddress, PreviousAddresses};
use super::request::Request;
use super::terminating::Terminating;
use crate::allocator::{Allocator, AssignError, PoolId, Requester};

/// One Service, with all that its addresses depend on.
pub(super) struct Assigner<'a> {
    pub(super) allocator: &'a mut Allocator,
    pub(super) grace: &'a mut GracePeriods,
    pub(super) requester: Requester<'a>,
    pub(super) service: &'a Service,
    /// The families in which the Service should have an address; none if it is not served.
    pub(super) families: &'a [Family],
    pub(super) request: Request,
    /// The reason why the request is not clear. The Service then keeps its addresses, and gets no others.
    pub(super) invalid: Option<AllocationFailure>,
    /// The status so far, written or not.
    pub(super) status: &'a ServiceStatus,
    pub(super) previous: PreviousAddresses,
    pub(super) terminating: &'a Terminating,
    pub(super) now: Instant,
    pub(super) timestamp: Timestamp,
}

// === impl Assigner ===

impl Assigner<'_> {
    /// Claims the addresses of the status that the Service may still have. Returns whether it has released any.
    pub(super) fn keep(&mut self) -> bool {
        let mut kept = Addresses::new();
        let mut previous = self.previous.ips();
        for &ip in &self.status.ips {
            let is_first = Family::of(ip).among(&kept).is_none();
            if is_first && self.wants(ip) && self.allocator.check(&self.requester, ip).is_ok() {
                kept.push(ip);
            } else {
                previous.push(ip);
            }
        }

        self.allocator.set_previous(self.requester.key, previous);
        self.allocator.assign(&self.requester, &kept).is_ok() && kept.len() < self.status.ips.len()
    }

    /// The previous addresses that the Service would take back, best first. Only their undo period lets them replace another address.
    pub(super) fn preferred(&self) -> Addresses {
        let mut ips: Addresses = self.previous.undoable(self.timestamp).map(|previous| previous.ip).collect();
        if self.status.is_empty() && self.request.ips.is_empty() {
            ips.extend(self.families.iter().filter_map(|family| family.among(&self.previous.ips())));
        }
        ips
    }

    /// Takes a requested or previous address, if it is available. Returns the address that the Service has left for it.
    pub(super) fn claim(&mut self, ip: IpAddr) -> Option<IpAddr> {
        let current = self.address(Family::of(ip));
        if let Some(current) = current {
            let has_moved = !self.status.ips.contains(&current);
            // A Service joins the others on a shared address again, but does not inherit that address from them.
            let was_shared = self.previous.undoable(self.timestamp).any(|it| it.ip == ip && it.shared);
            if current == ip || has_moved || (was_shared && self.allocator.holders(ip).is_empty()) {
                return None;
            }
        }

        let pool = self.allocator.pool_of(ip)?;
        let is_eligible =
            self.request.ips.contains(&ip) || self.is_open(pool) || self.pool(Family::of(ip).other()) == Some(pool);
        if !is_eligible || !self.may_get(ip) {
            return None;
        }
        self.take(ip);
        current
    }

    /// Chooses the addresses that are still missing, reports what has happened, and returns the new status.
    pub(super) fn finish(&mut self, outcome: &mut Outcome) -> ServiceStatus {
        let in_grace = self.review_lost(outcome);
        let chosen = if self.invalid.is_none() { self.complete(&in_grace) } else { Ok(()) };
        let failure = self.invalid.clone().or(chosen.err());

        let mut ips = Addresses::from(self.addresses());
        ips.extend(in_grace.iter().copied());
        ips.sort_unstable();
        self.report_new(&ips, outcome);
        self.remember(&ips, failure.is_none());

        match failure {
            _ if !in_grace.is_empty() => outcome.fail(EventReason::AddressNotInPool, &in_grace, || {
                let (ips, seconds) = (list(&in_grace), GRACE_PERIOD.as_secs());
                format!(
                    "no pool has {ips} any more; unless a pool gets it, the Service loses it in at most {seconds} s"
                )
            }),
            Some(failure) => {
                failure.report(self.allocator, &self.requester, self.invalid.is_some(), self.terminating, outcome);
            }
            None => {}
        }

        let mut undoable = self.previous.undoable(self.timestamp);
        outcome.waiting |= undoable.any(|it| self.wants(it.ip) && !self.allocator.holders(it.ip).is_empty());
        ServiceStatus { pool: self.pool_names(&ips), ips, previous: self.previous.annotation(), has_more: false }
    }

    /// Reports the addresses that the Service wants and may not keep. Returns those that are in their grace period.
    fn review_lost(&mut self, outcome: &mut Outcome) -> Addresses {
        let held = &self.status.ips;
        if held.iter().any(|ip| Family::of(*ip).among(held) != Some(*ip)) {
            outcome.report(EventType::Warning, EventReason::NoLbIpsIpFamily, held, || {
                format!("the addresses {} are not one of each family; the extra ones are removed", list(held))
            });
        }

        let mut in_grace = Addresses::new();
        for &family in self.families {
            let Some(ip) = family.among(held) else { continue };
            if self.address(family).is_some() || !self.wants(ip) {
                continue;
            }
            match self.allocator.check(&self.requester, ip) {
                // The Services that share the address have changed alike in this pass.
                Ok(()) => self.take(ip),
                Err(AssignError::NotInConfig(_)) if self.is_in_grace(ip) => in_grace.push(ip),
                Err(error) => outcome.report(EventType::Normal, EventReason::ClearAssignment, &error, || {
                    format!("current IP [\"{ip}\"] not allowed by config, will attempt for new IP assignment: {error}")
                }),
            }
        }
        in_grace
    }

    fn is_in_grace(&mut self, ip: IpAddr) -> bool {
        let Some((_, name)) = self.status.pools().find(|(held, _)| *held == ip) else { return false };
        let pool = match self.allocator.pool(name) {
            None => FormerPool::Deleted,
            Some(_) if self.replacement(Family::of(ip)).is_some() => FormerPool::HasReplacement,
            Some(_) => FormerPool::LacksReplacement,
        };
        self.grace.lasts(ip, name, pool, self.now)
    }

    /// Chooses an address for each family that has none.
    fn complete(&mut self, in_grace: &[IpAddr]) -> Result<(), AllocationFailure> {
        if self.families.is_empty() {
            return Ok(());
        }

        let is_required = self.service.family_policy == FamilyPolicy::RequireDualStack;
        let mut families: SmallVec<Family, 2> = self.families.into();
        if !is_required && !self.request.ips.is_empty() {
            // A Service that names its addresses is not exposed in another family.
            families.retain(|family| family.among(&self.status.ips).is_some());
        }

        // Families that had an address come first: they determine the pool of the other.
        families.sort_by_key(|family| family.among(&self.status.ips).is_none());
        for &family in families.iter().filter(|family| family.among(in_grace).is_none()) {
            if self.address(family).is_none()
                && let Some(ip) = self.replacement(family)
            {
                self.take(ip);
            }
        }

        for ip in self.request.ips.clone() {
            if !self.addresses().contains(&ip) {
                self.allocator.check_new(&self.requester, ip)?;
                self.take(ip);
            }
        }
        if self.addresses().is_empty() && in_grace.is_empty() {
            let previous = self.previous.ips();
            for ip in pick::any(self.allocator, &self.requester, self.service, self.request.pool, &previous)? {
                self.take(ip);
            }
        }

        let Some(&family) = families.iter().find(|family| self.address(**family).is_none()) else { return Ok(()) };
        Err(AllocationFailure::MissingFamily { family, pool: self.pool(family.other()), is_required })
    }

    /// An address from the pool that the Service has had in this family, else from the pool of its other address.
    fn replacement(&self, family: Family) -> Option<IpAddr> {
        if self.invalid.is_some() || family.among(&self.request.ips).is_some() {
            return None;
        }

        let mut of_family = self.status.pools().filter(|(ip, _)| Family::of(*ip) == family);
        let former = of_family.find_map(|(_, name)| self.allocator.pool(name)).filter(|pool| self.is_open(*pool));

        let mut pools: SmallVec<PoolId, 2> = former.into_iter().chain(self.pool(family.other())).collect();
        pools.retain(|pool| self.allocator.admit(&self.requester, *pool).is_ok());
        pick::first(self.allocator, &self.requester, &pools, &[family], &self.previous.ips())?.pop()
    }

    fn report_new(&self, ips: &[IpAddr], outcome: &mut Outcome) {
        let new: Addresses = ips.iter().copied().filter(|ip| !self.status.ips.contains(ip)).collect();
        if !new.is_empty() {
            outcome.report(EventType::Normal, EventReason::IpAllocated, &new, || match *new {
                [ip] if ips.len() > 1 && self.status.ips.len() == 1 => format!("Assigned additional IP \"{ip}\""),
                _ => format!("Assigned IP {}", list(ips)),
            });
        }
    }

    /// Updates the previous addresses of a Service that now has `ips`.
    fn remember(&mut self, ips: &[IpAddr], is_complete: bool) {
        for (ip, pool) in self.status.pools().filter(|(ip, _)| !ips.contains(ip)) {
            let refusal = self.allocator.check(&self.requester, ip);
            let shared = self.wants(ip) && matches!(refusal, Err(AssignError::InUse { .. } | AssignError::Port { .. }));
            self.previous.add(ip, pool, shared, self.timestamp);
        }
        for ip in ips {
            self.previous.remove(*ip, self.timestamp);
        }
        for family in [Family::V4, Family::V6] {
            self.previous.trim(family, self.timestamp);
        }

        self.previous.end_undo(|PreviousAddress { ip, pool, .. }| {
            let is_served = is_complete || Family::of(*ip).among(ips).is_some();
            // Then the address has left the requested pool, and not the Service.
            let is_same_request = self.request.ips.is_empty() && self.request.pool == self.allocator.pool(pool);
            is_served && !is_same_request && !self.request.accepts(*ip, self.allocator)
        });
        self.allocator.set_previous(self.requester.key, self.previous.ips());
    }

    /// The annotation `ip-allocated-from-pool` for `ips`.
    fn pool_names(&self, ips: &[IpAddr]) -> Option<Arc<str>> {
        let mut names = ips.iter().filter_map(|ip| match self.allocator.pool_of(*ip) {
            Some(pool) => Some(self.allocator.name(pool)),
            None => self.status.pools().find(|(held, _)| held == ip).map(|(_, name)| name.into()),
        });
        match (names.next()?, names.next()) {
            (first, Some(second)) if first != second => Some(format!("{first},{second}").into()),
            (first, _) => Some(first),
        }
    }

    /// Whether the controller may choose an address of this pool for the Service.
    fn is_open(&self, pool: PoolId) -> bool {
        match self.request.pool {
            Some(requested) => requested == pool,
            None => self.allocator.has_auto_assign(pool),
        }
    }

    fn wants(&self, ip: IpAddr) -> bool {
        self.families.contains(&Family::of(ip)) && self.request.accepts(ip, self.allocator)
    }

    fn may_get(&self, ip: IpAddr) -> bool {
        self.invalid.is_none() && self.wants(ip) && self.allocator.check_new(&self.requester, ip).is_ok()
    }

    fn addresses(&self) -> &[IpAddr] {
        self.allocator.addresses(self.requester.key)
    }

    fn address(&self, family: Family) -> Option<IpAddr> {
        family.among(self.addresses())
    }

    fn pool(&self, family: Family) -> Option<PoolId> {
        self.allocator.pool_of(self.address(family)?)
    }

    /// Takes an address that was just checked, in place of the Service's address of that family.
    fn take(&mut self, ip: IpAddr) {
        let ips: Addresses = self.address(Family::of(ip).other()).into_iter().chain([ip]).collect();
        if let Err(error) = self.allocator.assign(&self.requester, &ips) {
            self.invalid = Some(AllocationFailure::Internal(error));
        }
    }
}

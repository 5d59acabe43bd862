//! Addresses of pools that would not work for a Service, and are excluded from allocation.

use std::collections::BTreeMap;
use std::net::IpAddr;

use ferrolb_source::Family;

use super::error::some_of;
use super::reason::Unusable;
use super::{Allocator, AssignError, PoolId};

impl Allocator {
    /// Sets the unusable addresses. Addresses outside all pools are ignored, and a Service that holds an unusable address keeps
    /// it. Returns whether any address has become usable.
    pub fn set_unusable(&mut self, mut unusable: BTreeMap<IpAddr, Unusable>) -> bool {
        unusable.retain(|ip, _| self.locate(*ip).is_some());
        let before = std::mem::take(&mut self.unusable);
        for ip in before.keys().filter(|ip| !unusable.contains_key(ip)) {
            self.end_withholding(*ip);
        }
        for ip in unusable.keys().filter(|ip| !before.contains_key(ip)) {
            self.withhold(*ip);
        }
        let has_freed = before.keys().any(|ip| !unusable.contains_key(ip));
        self.unusable = unusable;
        has_freed
    }

    /// The unusable addresses of the pools, with the reasons.
    pub fn unusable(&self) -> &BTreeMap<IpAddr, Unusable> {
        &self.unusable
    }

    /// Whether an address is kept for a Service that has vanished.
    pub fn keeps_vanished(&self) -> bool {
        self.unusable.values().any(|why| matches!(why, Unusable::Vanished(_)))
    }

    /// Checks that these addresses would work for a Service.
    ///
    /// # Errors
    /// [`AssignError::Unusable`].
    pub fn check_usable<'a>(&self, ips: impl IntoIterator<Item = &'a IpAddr>) -> Result<(), AssignError> {
        for ip in ips {
            match self.unusable.get(ip) {
                None | Some(Unusable::OnlyNodeAddress(_) | Unusable::Vanished(_)) => {}
                Some(why) => return Err(AssignError::Unusable { ip: *ip, why: why.clone() }),
            }
        }
        Ok(())
    }

    /// Describes the withheld addresses of `pools`, with the reasons, for a message.
    pub(super) fn describe_withheld(&self, pools: &[PoolId], families: &[Family]) -> String {
        let is_relevant = |ip: IpAddr| {
            let is_of_pools = || self.locate(ip).is_some_and(|(pool, _)| pools.contains(&pool));
            !self.users.contains_key(&ip) && families.contains(&Family::of(ip)) && is_of_pools()
        };
        let mut withheld: BTreeMap<IpAddr, String> = BTreeMap::new();
        for (ip, others) in self.external.all().filter(|(ip, _)| is_relevant(*ip)) {
            withheld.insert(ip, format!("{ip} is in spec.externalIPs of {others}"));
        }
        for (ip, others) in self.reserved.all().filter(|(ip, _)| is_relevant(*ip)) {
            withheld.insert(ip, format!("{ip} is in the status of {others}"));
        }
        for (ip, why) in self.unusable.iter().filter(|(ip, _)| is_relevant(**ip)) {
            withheld.insert(*ip, format!("{ip} is {why}"));
        }
        if withheld.is_empty() {
            return String::new();
        }
        format!("; not assignable: {}", some_of(withheld.into_values(), 0, ", "))
    }
}

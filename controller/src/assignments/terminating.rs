//! The addresses of Services that are being deleted. A finalizer can keep such a Service, and so its address, for ever.

use std::net::IpAddr;

use ferrolb_source::Family;
use foldhash::HashMap;

use super::entry::ServiceRef;
use crate::allocator::{Allocator, PoolId};

/// For each such address, a sentence that names its holder; and one such address of each pool and family.
#[derive(Debug, Default)]
pub(super) struct Terminating {
    holders: HashMap<IpAddr, String>,
    pools: HashMap<(PoolId, Family), IpAddr>,
}

impl Terminating {
    pub(super) fn of(services: &[ServiceRef], allocator: &Allocator) -> Self {
        let mut terminating = Self::default();
        for ServiceRef { key, service } in services {
            let Some(finalizers) = &service.awaited_finalizers else { continue };
            for &ip in &service.ingress {
                let holder = format!(
                    "{key} is being deleted, and keeps \"{ip}\" until its finalizers are removed: {finalizers}"
                );
                terminating.holders.insert(ip, holder);
                terminating.pools.extend(allocator.pool_of(ip).map(|pool| ((pool, Family::of(ip)), ip)));
            }
        }
        terminating
    }

    pub(super) fn holder(&self, ip: IpAddr) -> Option<&str> {
        Some(self.holders.get(&ip)?)
    }

    pub(super) fn holder_in(&self, pools: &[PoolId], families: &[Family]) -> Option<&str> {
        let mut keys = pools.iter().flat_map(|pool| families.iter().map(|family| (*pool, *family)));
        self.holder(*keys.find_map(|key| self.pools.get(&key))?)
    }
}

//! The request of a Service, checked against its families and the pools.

use std::net::IpAddr;

use ferrolb_config::legacy::resource_name;
use ferrolb_source::{Addresses, Family, FamilyPolicy, Service};

use super::pick::AllocationFailure;
use crate::allocator::{Allocator, AssignError, PoolId, SharingKey};

/// An unambiguous request. The default accepts any address.
#[derive(Debug, Default)]
pub(super) struct Request {
    /// The requested addresses in the families of the Service.
    pub(super) ips: Addresses,
    pub(super) pool: Option<PoolId>,
}

// === impl Request ===

impl Request {
    /// The request of a Service that has the addresses `held`, or the reason why it is not clear what the Service wants.
    pub(super) fn of(service: &Service, held: &[IpAddr], allocator: &Allocator) -> Result<Self, AllocationFailure> {
        if !allocator.has_pools() {
            return Err(AllocationFailure::NoPools);
        }

        let families = service.cluster_families;
        let all = service.requested_addresses().map_err(AllocationFailure::Request)?;
        let ips: Addresses = families.iter().filter_map(|family| family.among(&all)).collect();
        if ips.is_empty() && !all.is_empty() {
            return Err(AllocationFailure::OtherFamilies(all, families));
        }
        if ips.len() < 2 && families.len() == 2 && service.family_policy == FamilyPolicy::SingleStack {
            return Err(AllocationFailure::SingleStack);
        }

        // Such a request may have been ignored for months, and an upgrade must not act on it.
        let moves = ips.iter().any(|ip| Family::of(*ip).among(held).is_some_and(|held| held != *ip));
        if moves && let Some(error) = service.request_irregularity() {
            return Err(AllocationFailure::Request(error));
        }

        let Some(name) = service.requested_pool() else { return Ok(Self { ips, pool: None }) };
        // The conversion of a legacy configuration changes names.
        let Some(requested) = allocator.pool(name).or_else(|| allocator.pool(&resource_name(name))) else {
            return Err(AssignError::UnknownPool(name.to_owned()).into());
        };
        match ips.iter().filter_map(|ip| allocator.pool_of(*ip)).find(|pool| *pool != requested) {
            Some(pool) => Err(AllocationFailure::OtherPool { ips, requested: name.to_owned(), pool }),
            None => Ok(Self { ips, pool: Some(requested) }),
        }
    }

    /// Whether the Service requests neither another address of this family, nor another pool than the one that has `ip`.
    pub(super) fn accepts(&self, ip: IpAddr, allocator: &Allocator) -> bool {
        match (Family::of(ip).among(&self.ips), self.pool) {
            (Some(requested), _) => requested == ip,
            (None, Some(requested)) => allocator.pool_of(ip).is_none_or(|pool| pool == requested),
            (None, None) => true,
        }
    }
}

/// The sharing key of a Service; `None`: the Service does not share its address.
pub(super) fn sharing_key(service: &Service) -> Option<SharingKey> {
    Some(SharingKey::of(service.sharing_annotation()?, service))
}

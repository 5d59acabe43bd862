//! Choice of addresses that a Service does not name, and the reasons why that fails.

use std::net::IpAddr;

use ferrolb_api::EventReason;
use ferrolb_source::{Addresses, EventType, Families, Family, FamilyPolicy, RequestError, Service};
use smallvec::SmallVec;

use super::event::Outcome;
use super::terminating::Terminating;
use crate::allocator::{Allocator, AssignError, PoolId, Requester, Supply};

/// Reason why a Service gets no address. Usage counts and names of other Services are only in the message, so they do not affect equality.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub(super) enum AllocationFailure {
    NoPools,
    /// Without a cluster IP the address families of the Service are not known.
    NoClusterIp,
    TooFewClusterIps,
    SameFamilyTwice(Families),
    /// The Service has an address of `pool`, which has none of the other family for it.
    MissingFamily {
        family: Family,
        pool: Option<PoolId>,
        is_required: bool,
    },
    /// The allocator has refused an address that it had just offered.
    Internal(AssignError),
    /// The annotations or `spec.loadBalancerIP` of the Service are invalid.
    Request(RequestError),
    Assign(AssignError),
    /// The requested pool has no free address.
    PoolFull(PoolId, Families),
    /// No eligible pool has a free address.
    Exhausted(SmallVec<PoolId, 4>, Families),
    /// The requested addresses are of other families than the Service.
    OtherFamilies(Addresses, Families),
    /// The requested addresses are in another pool than the requested one.
    OtherPool {
        ips: Addresses,
        requested: String,
        pool: PoolId,
    },
    /// The Service has two cluster IPs and policy `SingleStack`, so the family of its address is ambiguous.
    SingleStack,
}

impl From<AssignError> for AllocationFailure {
    fn from(error: AssignError) -> Self {
        Self::Assign(error)
    }
}

// === impl AllocationFailure ===

impl AllocationFailure {
    /// The reason why the cluster IPs of a Service do not say which families it has.
    pub(super) fn of_cluster_ips(service: &Service) -> Option<Self> {
        match &*service.cluster_families {
            [] => Some(Self::NoClusterIp),
            [_] if service.family_policy == FamilyPolicy::RequireDualStack => Some(Self::TooFewClusterIps),
            [_] => None,
            [first, second] if first != second => None,
            _ => Some(Self::SameFamilyTwice(service.cluster_families)),
        }
    }

    /// Adds the event, with MetalLB's reason. `is_invalid`: the request is not clear.
    #[expect(clippy::wildcard_enum_match_arm, reason = "most failures have the same event")]
    pub(super) fn report(
        &self,
        allocator: &Allocator,
        requester: &Requester<'_>,
        is_invalid: bool,
        terminating: &Terminating,
        outcome: &mut Outcome,
    ) {
        let holder = match self {
            Self::Assign(
                AssignError::InUse { ip, .. } | AssignError::Port { ip, .. } | AssignError::Reserved { ip, .. },
            ) => terminating.holder(*ip),
            Self::PoolFull(pool, families) => terminating.holder_in(&[*pool], families),
            Self::Exhausted(pools, families) => terminating.holder_in(pools, families),
            Self::MissingFamily { family, pool, .. } => terminating.holder_in(pool.as_slice(), &[*family]),
            _ => None,
        };
        let message = || match (holder, self) {
            (Some(holder), Self::Assign(AssignError::InUse { ip, .. })) if allocator.holders(*ip).len() == 1 => {
                holder.to_owned()
            }
            (Some(holder), _) => format!("{holder}; {}", self.message(allocator, requester)),
            (None, _) => self.message(allocator, requester),
        };
        let ips = allocator.addresses(requester.key);
        match self {
            Self::MissingFamily { is_required: false, .. } => {
                outcome.report(EventType::Normal, EventReason::AdditionalAssignFailed, self, message);
                outcome.waiting = true;
            }
            Self::TooFewClusterIps => outcome.fail(EventReason::NotEnoughClusterIps, self, message),
            Self::SameFamilyTwice(_) => outcome.fail(EventReason::NoClusterIpsIpFamily, self, message),
            Self::Internal(_) => outcome.fail(EventReason::InternalError, self, message),
            _ if is_invalid && !ips.is_empty() => outcome.fail(EventReason::LoadBalancerFailed, self, || {
                format!(
                    "{}; the Service keeps {}, but would not get that if it were created again",
                    message(),
                    list(ips)
                )
            }),
            _ => outcome.fail(
                EventReason::AllocationFailed,
                (self, holder.is_some(), allocator.keeps_vanished()),
                message,
            ),
        }
    }

    fn message(&self, allocator: &Allocator, requester: &Requester<'_>) -> String {
        let not_shared = |pools: &[PoolId], families: &[Family]| {
            let refusal = allocator.sharing_refusal(requester, pools, families);
            refusal.map_or_default(|error| format!("; {error}"))
        };
        match self {
            Self::NoPools => "no address pool is configured".to_owned(),
            Self::NoClusterIp => "the Service has no cluster IP yet, so its address family is not known".to_owned(),
            Self::TooFewClusterIps => "RequireDualStack needs two cluster IPs, one of each family".to_owned(),
            Self::SameFamilyTwice(families) => {
                format!("the cluster IPs are {}; a Service has at most one of each family", join(families))
            }
            Self::MissingFamily { family, pool, .. } => {
                format!("no additional {family} address: {}", allocator.describe(pool.as_slice(), &[*family]))
            }
            Self::Internal(error) => format!("an address that is free cannot be assigned: {error}"),
            Self::Request(error) => error.to_string(),
            Self::Assign(error) => error.to_string(),
            Self::PoolFull(pool, families) => {
                let (name, usage) = (allocator.name(*pool), allocator.describe_one(*pool, families));
                format!("no available IPs in pool {name:?}: {usage}{}", not_shared(&[*pool], families))
            }
            Self::Exhausted(pools, families) => {
                format!("no available IPs: {}{}", allocator.describe(pools, families), not_shared(pools, families))
            }
            Self::OtherFamilies(ips, families) => format!(
                "requested loadBalancer IP(s) {} does not match the ipFamily of the service ({})",
                list(ips),
                join(families)
            ),
            Self::OtherPool { ips, requested, pool } => format!(
                "requested loadBalancer IP(s) {} is not compatible with requested address pool {requested:?}: it is from {:?}",
                list(ips),
                allocator.name(*pool)
            ),
            Self::SingleStack => {
                "a Service with two cluster IPs needs ipFamilyPolicy PreferDualStack or RequireDualStack".to_owned()
            }
        }
    }
}

/// Addresses as MetalLB's events list them.
pub(super) fn list(ips: &[IpAddr]) -> String {
    let quoted: Vec<String> = ips.iter().map(|ip| format!("\"{ip}\"")).collect();
    format!("[{}]", quoted.join(" "))
}

fn join(families: &[Family]) -> String {
    families.iter().map(ToString::to_string).collect::<Vec<_>>().join(", ")
}

/// Addresses for a Service that has none: of the requested pool, else of the pools that admit the Service.
pub(super) fn any(
    allocator: &Allocator,
    requester: &Requester<'_>,
    service: &Service,
    requested: Option<PoolId>,
    previous: &[IpAddr],
) -> Result<Addresses, AllocationFailure> {
    let families = service.cluster_families;
    let mut alternatives: SmallVec<Families, 3> = SmallVec::from(&[families]);
    if families.len() == 2 && service.family_policy == FamilyPolicy::PreferDualStack {
        let primary = service.families.first().copied().unwrap_or(Family::V4);
        alternatives.extend([Families::only(primary), Families::only(primary.other())]);
    }
    let from = |pools: &[PoolId]| {
        alternatives.iter().find_map(|families| first(allocator, requester, pools, families, previous))
    };

    if let Some(pool) = requested {
        allocator.admit(requester, pool)?;
        return from(&[pool]).ok_or(AllocationFailure::PoolFull(pool, families));
    }

    // One family from a pinned pool beats both families from a general pool.
    let mut pools: SmallVec<PoolId, 4> = allocator.pinned(requester).collect();
    if let Some(ips) = from(&pools).or_else(|| from(allocator.general())) {
        return Ok(ips);
    }
    pools.extend(allocator.general());
    Err(AllocationFailure::Exhausted(pools, families))
}

/// An address of each family from the first pool that has them. The Service's own `previous` addresses come first in a pool, and
/// those of other Services come after all pools.
pub(super) fn first(
    allocator: &Allocator,
    requester: &Requester<'_>,
    pools: &[PoolId],
    families: &[Family],
    previous: &[IpAddr],
) -> Option<Addresses> {
    for supply in [Supply::Unclaimed, Supply::All] {
        for &pool in pools {
            let is_available =
                |ip: &IpAddr| allocator.pool_of(*ip) == Some(pool) && allocator.check_new(requester, *ip).is_ok();
            let own: Addresses = previous.iter().copied().filter(is_available).collect();
            let choose =
                |family: &Family| family.among(&own).or_else(|| allocator.offer(requester, pool, *family, supply));
            if let Some(ips) = families.iter().map(choose).collect() {
                return Some(ips);
            }
        }
    }
    None
}

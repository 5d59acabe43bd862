//! Invariants that hold once nothing changes any more.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;

use ferrolb_api::v1beta1::IPAddressPoolStatus;

use super::checker::Checker;
use super::pools::{POOLS, Pool};
use super::service::{Policy, ServiceVersion};

/// A difference between the final and the expected state.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Mismatch {
    /// Name of the Service; empty if the mismatch concerns none.
    pub(super) service: String,
    pub(super) ips: Vec<IpAddr>,
    pub(super) what: String,
}

/// All differences from the converged state: a Service without an address that could have one, an address assigned twice, a
/// wrong pool counter.
pub(super) fn mismatches(checker: &Checker, counters: &BTreeMap<String, IPAddressPoolStatus>) -> Vec<Mismatch> {
    let all: Vec<&ServiceVersion> = checker.services.values().map(|history| &history.now).collect();
    let mut mismatches = Vec::new();
    for seen in &all {
        let mut add = |what: String| {
            mismatches.push(Mismatch {
                service: seen.name.clone(),
                ips: seen.ingress.clone(),
                what: format!("{}: {what}", seen.name),
            });
        };
        let mut from: Vec<&str> = seen.holds().iter().filter_map(|ip| Pool::of(*ip)).map(|pool| pool.name).collect();
        from.dedup();
        if seen.from.as_deref().unwrap_or_default() != from.join(",") {
            add(format!("says that it has its addresses from {:?}", seen.from));
        }
        match (seen.load_balancer, seen.ingress.as_slice()) {
            (false, []) => {}
            (false, ips) => add(format!("is no load balancer and still shows {ips:?}")),
            (true, []) => {
                if let Some(ips) = possible(seen, &all) {
                    add(format!("has no address, and could have {ips:?}"));
                }
            }
            (true, ips) => {
                if let Some(objection) = seen.objection_to_any(ips) {
                    add(format!("has {ips:?}: {objection}"));
                }
                if let Some(ip) = addition(seen, &all) {
                    add(format!("has one address, and could have {ip} too"));
                }
            }
        }
        for ip in seen.holds() {
            for other in others(seen, *ip, &all).filter(|other| seen.name < other.name && !other.may_share(seen)) {
                add(format!("holds {ip} beside {}", other.name));
            }
        }
    }
    mismatches.extend(POOLS.iter().filter_map(|pool| miscounted(pool, &all, counters.get(pool.name))));
    mismatches
}

/// The other Services that hold an address.
fn others<'a>(
    seen: &'a ServiceVersion,
    ip: IpAddr,
    all: &'a [&ServiceVersion],
) -> impl Iterator<Item = &'a ServiceVersion> {
    all.iter().copied().filter(move |other| other.name != seen.name && other.holds().contains(&ip))
}

fn available(seen: &ServiceVersion, ip: IpAddr, all: &[&ServiceVersion]) -> bool {
    others(seen, ip, all).all(|other| other.may_share(seen))
}

/// Addresses that a Service without any could have.
fn possible(seen: &ServiceVersion, all: &[&ServiceVersion]) -> Option<Vec<IpAddr>> {
    if !seen.requested.is_empty() {
        let mut own = seen.families.iter().filter_map(|v6| seen.requested_in(*v6));
        return own.find(|ip| seen.is_clear() && available(seen, *ip, all)).map(|ip| vec![ip]);
    }

    let needed = if seen.policy == Policy::Prefer { 1 } else { seen.families.len() };
    for pool in POOLS.iter().filter(|pool| seen.pool.as_deref().map_or(pool.auto, |asked| asked == pool.name)) {
        let ips: Vec<IpAddr> = seen.families.iter().filter_map(|v6| free(seen, pool, *v6, all)).collect();
        if ips.len() >= needed {
            return Some(ips);
        }
    }
    None
}

/// The address of the other family that a Service with one of two could have.
fn addition(seen: &ServiceVersion, all: &[&ServiceVersion]) -> Option<IpAddr> {
    let ([ip], 2, true) = (seen.holds(), seen.families.len(), seen.is_clear()) else { return None };
    match seen.requested_in(ip.is_ipv4()) {
        Some(requested) => available(seen, requested, all).then_some(requested),
        None if seen.policy == Policy::Prefer && !seen.requested.is_empty() => None,
        None => free(seen, Pool::of(*ip)?, ip.is_ipv4(), all),
    }
}

fn free(seen: &ServiceVersion, pool: &Pool, v6: bool, all: &[&ServiceVersion]) -> Option<IpAddr> {
    pool.addresses(v6).into_iter().find(|ip| available(seen, *ip, all))
}

fn miscounted(pool: &Pool, all: &[&ServiceVersion], counted: Option<&IPAddressPoolStatus>) -> Option<Mismatch> {
    let held: BTreeSet<IpAddr> =
        all.iter().flat_map(|seen| seen.holds()).copied().filter(|ip| pool.contains(*ip)).collect();
    let count = |n: usize| i64::try_from(n).unwrap_or(i64::MAX);
    let of = |v6: bool| {
        let held = held.iter().filter(|ip| ip.is_ipv6() == v6).count();
        (count(held), count(pool.addresses(v6).len().saturating_sub(held)))
    };
    let ((assigned_ipv4, available_ipv4), (assigned_ipv6, available_ipv6)) = (of(false), of(true));
    let right = IPAddressPoolStatus { assigned_ipv4, assigned_ipv6, available_ipv4, available_ipv6 };
    (counted != Some(&right)).then(|| Mismatch {
        service: String::new(),
        ips: held.into_iter().collect(),
        what: format!("pool {} counts {counted:?}, not {right:?}", pool.name),
    })
}

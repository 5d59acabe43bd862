//! Warnings for changes that cost Services their addresses. The assignments are made on a copy, as the leader would make them.

use std::net::IpAddr;
use std::sync::Arc;

use ferrolb_config::{Resources, parse};
use ferrolb_source::{Cluster, ClusterIps, Family, ObjectKey, Service};
use k8s_openapi::api::core::v1 as core;

use crate::allocator::some_of;
use crate::assignments::{Assignments, GRACE_PERIOD};
use crate::clock::now;

/// The warnings for a change of the pools from `before` to `after`.
pub(super) fn of_pools(cluster: &Cluster, class: Option<&str>, before: &Resources, after: &Resources) -> Vec<String> {
    let [before, after] =
        [before, after].map(|resources| Assignments::dry_run(class, cluster, &Arc::new(parse(resources).config)));
    let (before, after) = (before.allocator(), after.allocator());

    let mut warnings = Vec::new();
    for in_no_pool in [true, false] {
        let mut named = Vec::new();
        for (key, service) in cluster.services.iter() {
            let mut lost = service.ingress.clone();
            lost.retain(|ip| !after.addresses(key).contains(ip) && after.pool_of(*ip).is_none() == in_no_pool);
            // An address in its grace period is lost if a pool gets it that the Service may not use.
            lost.retain(|ip| before.addresses(key).contains(ip) || (!in_no_pool && before.pool_of(*ip).is_none()));
            if !lost.is_empty() && service.is_ours(class) {
                named.push(format!("{key} ({})", join(&lost)));
            }
        }

        let lose = match named.len() {
            0 => continue,
            1 => "1 service loses its address".to_owned(),
            count => format!("{count} services lose their addresses"),
        };
        let named = some_of(named.into_iter(), 0, ", ");
        warnings.push(if in_no_pool {
            let seconds = GRACE_PERIOD.as_secs();
            format!("{lose}, which no pool has any more: {named}; this takes at most {seconds} s, so apply a replacing pool now")
        } else {
            format!("{lose} because of serviceAllocation or a requested pool, or to return to a previous address: {named}")
        });
    }
    warnings
}

/// The warning for an edit whose request cannot be served, or that moves a Service without a request.
pub(super) fn of_edit(cluster: &Cluster, class: Option<&str>, edited: &core::Service) -> Option<String> {
    let key = ObjectKey::new(edited.metadata.namespace.as_deref()?, edited.metadata.name.as_deref()?);
    let before = cluster.services.get(&key).filter(|service| !service.ingress.is_empty())?;
    let after = Service::project(edited, before.age.clone(), ClusterIps::AsWritten);
    // Any client can send a review. One that knows the UID may read the Service.
    if after.version.uid != before.version.uid || !after.is_ours(class) || after == **before {
        return None;
    }

    let config = Arc::new(parse(&cluster.resources).config);
    let mut assignments = Assignments::dry_run(class, cluster, &config);
    let known = assignments.failure(&key).map(str::to_owned);
    let mut lost = before.ingress.clone();
    lost.retain(|ip| {
        assignments.allocator().addresses(&key).contains(ip) && after.cluster_families.contains(&Family::of(*ip))
    });
    let is_requested = after.requested_addresses() != before.requested_addresses()
        || after.requested_pool() != before.requested_pool();

    let mut changed = cluster.clone();
    changed.services.insert(key.clone(), after.into());
    assignments.update(&changed, &config, now());
    let addresses = assignments.allocator().addresses(&key);
    lost.retain(|ip| !addresses.contains(ip));

    match assignments.failure(&key) {
        Some(cause) if !lost.is_empty() => {
            Some(format!("Service {key} loses {} and gets no other address: {cause}", join(&lost)))
        }
        Some(cause) if known.as_deref() != Some(cause) => Some(format!("Service {key}: {cause}")),
        None if !lost.is_empty() && !is_requested => {
            Some(format!("Service {key} moves from {} to {}", join(&before.ingress), join(addresses)))
        }
        Some(_) | None => None,
    }
}

fn join(ips: &[IpAddr]) -> String {
    ips.iter().map(IpAddr::to_string).collect::<Vec<_>>().join(", ")
}

//! Warnings for changes that cost Services their addresses. The assignments are made on a copy, as the leader would make them.

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::sync::Arc;

use ferrolb_config::{ObjectRef, Resources, parse};
use ferrolb_source::{Cluster, ClusterIps, Family, ObjectKey, Service};
use k8s_openapi::api::core::v1 as core;

use crate::allocator::some_of;
use crate::assignments::{Assignments, GRACE_PERIOD};
use crate::clock::now;

/// The warnings for a change of `object` that leads to the resources `after`.
///
/// Any client can send a review. Only one that knows the object's `uid`, as the API server does, learns which Services are concerned.
pub(super) fn of_pools(
    cluster: &Cluster,
    class: Option<&str>,
    (object, uid): (&ObjectRef, Option<&str>),
    after: &Resources,
) -> Vec<String> {
    let before = parse(&cluster.resources).config;
    let assignments = Assignments::preview(class, cluster, &Arc::new(parse(after).config));
    let after = assignments.allocator();

    let (mut in_no_pool, mut moved) = (Vec::new(), Vec::new());
    for (key, service) in cluster.services.iter().filter(|(_, service)| service.is_ours(class)) {
        let lost = service.ingress.iter().filter(|ip| !after.addresses(key).contains(ip));
        let (mut outside, inside): (Vec<IpAddr>, Vec<IpAddr>) = lost.partition(|ip| after.pool_of(**ip).is_none());
        outside.retain(|ip| before.pool_of(&[*ip]).is_some());
        if !outside.is_empty() {
            in_no_pool.push(format!("{key} ({})", join(&outside)));
        }
        if !inside.is_empty() {
            moved.push(format!("{key} from {} to {}", join(&service.ingress), join(after.addresses(key))));
        }
    }

    let is_known = cluster.uids.get(object).is_some_and(|known| Some(known.as_str()) == uid);
    let mut warnings = Vec::new();
    if !in_no_pool.is_empty() {
        let count = in_no_pool.len();
        let lose = if count == 1 { "service loses its address" } else { "services lose their addresses" };
        let names = if is_known { format!(": {}", some_of(in_no_pool.into_iter(), 0, ", ")) } else { String::new() };
        warnings.push(format!("{count} {lose}, which no pool has any more{names}"));
        let seconds = GRACE_PERIOD.as_secs();
        warnings.push(format!("to rename, split or merge pools without a loss, delete the old ones and apply the new ones within {seconds} s"));
    }
    if !moved.is_empty() {
        let count = format!("{} of the services", moved.len());
        warnings
            .push(format!("this change moves {}", if is_known { some_of(moved.into_iter(), 0, "; ") } else { count }));
    }
    warnings
}

/// The warnings for the pools that have addresses in use, and that the resources `after` a change newly leave without an advertisement.
pub(super) fn of_advertisements(cluster: &Cluster, class: Option<&str>, after: &Resources) -> Vec<String> {
    let (before, after) = (parse(&cluster.resources).config, parse(after).config);
    let silenced = &after.unadvertised_pools() - &before.unadvertised_pools();

    let mut counts = BTreeMap::<&str, usize>::new();
    for (_, service) in cluster.services.iter().filter(|(_, service)| service.is_ours(class)) {
        for pool in silenced.iter().filter_map(|name| after.pools.get(*name)) {
            if service.ingress.iter().any(|ip| pool.contains(*ip)) {
                *counts.entry(&pool.name).or_default() += 1;
            }
        }
    }

    let mut warnings = Vec::new();
    for (pool, count) in counts {
        let services = if count == 1 { "service is" } else { "services are" };
        warnings.push(format!(
            "no advertisement selects pool {pool}, so {count} {services} not announced; add the pool to an L2Advertisement or a \
             BGPAdvertisement"
        ));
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
    let mut assignments = Assignments::preview(class, cluster, &config);
    if assignments.allocator().addresses(&key) != &*before.ingress {
        return None;
    }
    let known = assignments.failure(&key).map(|event| event.message(&key));
    let mut lost = before.ingress.clone();
    lost.retain(|ip| after.cluster_families.contains(&Family::of(*ip)));
    let is_requested = after.requested_addresses() != before.requested_addresses()
        || after.requested_pool() != before.requested_pool();

    let mut changed = cluster.clone();
    changed.services.insert(key.clone(), after.into());
    assignments.update(&changed, &config, now());
    let addresses = assignments.allocator().addresses(&key);
    lost.retain(|ip| Family::of(*ip).among(addresses).is_none_or(|new| new != *ip && !is_requested));

    match assignments.failure(&key).map(|event| event.message(&key)) {
        Some(cause) if !lost.is_empty() => {
            Some(format!("Service {key} loses {} and gets no other address: {cause}", join(&lost)))
        }
        Some(cause) if known.as_ref() != Some(&cause) => Some(format!("Service {key}: {cause}")),
        None if !lost.is_empty() => {
            Some(format!("Service {key} moves from {} to {}", join(&before.ingress), join(addresses)))
        }
        Some(_) | None => None,
    }
}

fn join(ips: &[IpAddr]) -> String {
    if ips.is_empty() {
        return "no address".to_owned();
    }
    ips.iter().map(IpAddr::to_string).collect::<Vec<_>>().join(", ")
}

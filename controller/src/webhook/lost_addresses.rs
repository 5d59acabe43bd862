//! Warnings for changes that cost Services their addresses.

use std::net::IpAddr;
use std::sync::Arc;

use ferrolb_config::{Resources, parse};
use ferrolb_source::{Cluster, ClusterIps, ObjectKey, Service};
use k8s_openapi::api::core::v1 as core;

use crate::allocator::some_of;
use crate::assignments::Assignments;
use crate::clock::now;

/// The warning of a change from `before` to `after`; `None`: every Service of `class` keeps its addresses.
pub(super) fn warning(cluster: &Cluster, class: Option<&str>, before: &Resources, after: &Resources) -> Option<String> {
    let [before, after] = [before, after].map(|resources| parse(resources).config);
    let loses = |service: &Service| {
        service.is_ours(class)
            && before.pool_of(&service.ingress).is_some()
            && after.pool_of(&service.ingress).is_none()
    };
    let all: Vec<(&ObjectKey, &Service)> =
        cluster.services.iter().map(|(key, service)| (key, &**service)).filter(|(_, service)| loses(service)).collect();
    let named = all.iter().map(|(key, service)| {
        let addresses: Vec<String> = service.ingress.iter().map(IpAddr::to_string).collect();
        format!("{key} ({})", addresses.join(", "))
    });
    let named = some_of(named, 0, ", ");
    let (services, lose) =
        if all.len() == 1 { ("service", "loses its address") } else { ("services", "lose their addresses") };
    (!all.is_empty()).then(|| format!("{} {services} {lose}, which no pool has any more: {named}", all.len()))
}

/// The warning for an edit after which a Service would have no address. The assignments are made on a copy, as the leader would.
pub(super) fn of_edit(cluster: &Cluster, class: Option<&str>, edited: &core::Service) -> Option<String> {
    let key = ObjectKey::new(edited.metadata.namespace.as_deref()?, edited.metadata.name.as_deref()?);
    let before = cluster.services.get(&key).filter(|service| !service.ingress.is_empty())?;
    let after = Service::project(edited, before.age.clone(), ClusterIps::AsWritten);
    // Any client can send a review. One that knows the UID may read the Service.
    if after.version.uid != before.version.uid || !after.is_ours(class) || after == **before {
        return None;
    }

    let config = Arc::new(parse(&cluster.resources).config);
    let mut assignments = Assignments::dry_run(class.map(str::to_owned));
    assignments.update(cluster, &config, now());
    assignments.allocator().assignment(&key)?;

    let mut changed = cluster.clone();
    changed.services.insert(key.clone(), after.into());
    assignments.update(&changed, &config, now());
    if assignments.allocator().assignment(&key).is_some() {
        return None;
    }

    let cause = assignments.failure(&key).unwrap_or("see its events");
    let addresses: Vec<String> = before.ingress.iter().map(IpAddr::to_string).collect();
    Some(format!("Service {key} loses {} and gets no other address: {cause}", addresses.join(", ")))
}

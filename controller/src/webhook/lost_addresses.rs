//! Warning for a change that leaves the addresses of some Services outside all pools.

use std::net::IpAddr;

use ferrolb_config::{Resources, parse};
use ferrolb_source::{Cluster, ObjectKey, Service};

use crate::allocator::some_of;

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

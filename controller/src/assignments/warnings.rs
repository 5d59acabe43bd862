//! Warning events that do not depend on whether a Service gets its addresses.

use std::sync::Arc;

use ferrolb_api::{EventReason, annotations};
use ferrolb_config::Config;
use ferrolb_source::{EventType, ObjectKey, Service, ServiceStatus};

use super::entry::Entry;
use super::event::Outcome;
use super::request::sharing_key;
use crate::allocator::Allocator;

/// Maximum number of unknown annotations of one Service that get an event.
const UNKNOWN_MAX: usize = 4;

pub(super) fn add(
    key: &Arc<ObjectKey>,
    entry: &Entry,
    desired: &ServiceStatus,
    config: &Config,
    allocator: &Allocator,
    outcome: &mut Outcome,
) {
    address_in_use(desired, allocator, outcome);
    external_ip(key, &entry.service, desired, allocator, outcome);
    external_ip_in_pool(&entry.service, desired, config, outcome);
    unusable_address(desired, allocator, outcome);
    not_announced(&entry.service, desired, config, outcome);
    unknown_annotations(&entry.service, outcome);
    if !entry.shows(desired) {
        deprecated_annotations(key, &entry.service, desired, outcome);
    }
}

/// Warns if an assigned address is also in the status of a Service of another class.
fn address_in_use(desired: &ServiceStatus, allocator: &Allocator, outcome: &mut Outcome) {
    for ip in &desired.ips {
        if let Some(other) = allocator.reserved_by(*ip).first() {
            outcome.report(EventType::Warning, EventReason::AddressInUse, (ip, other), || {
                format!(
                    "address \"{ip}\" is also in the status of {other}, which has a different loadBalancerClass; \
                     both Services use the address until one of them releases it"
                )
            });
        }
    }
}

/// Warns if an assigned address is in `spec.externalIPs` of another Service.
fn external_ip(
    key: &ObjectKey,
    service: &Service,
    desired: &ServiceStatus,
    allocator: &Allocator,
    outcome: &mut Outcome,
) {
    let sharing = sharing_key(service);
    for ip in &desired.ips {
        if let Err(error) = allocator.check_external(key, sharing.as_ref(), *ip) {
            outcome.report(EventType::Warning, EventReason::AddressInUse, &error, || {
                format!(
                    "{error}; this Service keeps the address, but kube-proxy may send its traffic to the other Service; \
                     remove the address from spec.externalIPs there"
                )
            });
        }
    }
}

/// Warns of an address of a pool in `spec.externalIPs`, where some controllers of Gateways put the address that a user has asked for.
fn external_ip_in_pool(service: &Service, desired: &ServiceStatus, config: &Config, outcome: &mut Outcome) {
    let mut others = service.external_ips.iter().filter(|ip| !desired.ips.contains(ip));
    if let Some(ip) = others.find(|ip| config.pool_of(&[**ip]).is_some()) {
        outcome.report(EventType::Warning, EventReason::ExternalIpInPool, ip, || {
            format!(
                "spec.externalIPs has \"{ip}\", an address of a pool, but that does not announce it; request it with the annotation {}",
                annotations::LOAD_BALANCER_IPS
            )
        });
    }
}

/// Warns if the Service keeps an address that was found to be unusable after its assignment.
fn unusable_address(desired: &ServiceStatus, allocator: &Allocator, outcome: &mut Outcome) {
    if let Err(error) = allocator.check_usable(&desired.ips) {
        outcome.report(EventType::Warning, EventReason::UnusableAddress, &error, || {
            format!("{error}; the Service keeps the address until it requests a different address or is recreated")
        });
    }
}

/// Warns of a shared address whose advertisement selects Services. Speakers do not announce it: selecting one Service would
/// announce all that share the address.
fn not_announced(service: &Service, desired: &ServiceStatus, config: &Config, outcome: &mut Outcome) {
    let mut selecting = config.l2_advertisements.iter().filter(|ad| {
        !ad.service_selectors.is_empty()
            && desired.pools().any(|(_, pool)| ad.pools.contains(pool))
            && ad.matches_service(&service.labels)
    });
    // The cheap check first: few advertisements select Services.
    if let Some(ad) = selecting.next()
        && sharing_key(service).is_some()
    {
        outcome.report(EventType::Warning, EventReason::SharedIpWithServiceSelector, &ad.name, || {
            format!(
                "not announced by L2: {} cannot be combined with L2Advertisement {:?}, which has serviceSelectors; \
                 use an advertisement without them, or do not share the address",
                annotations::ALLOW_SHARED_IP,
                ad.name
            )
        });
    }
}

/// Warns of unknown annotations, with the probably intended name, and of annotations that are written as labels.
fn unknown_annotations(service: &Service, outcome: &mut Outcome) {
    for key in annotations::unknown(&service.annotations).take(UNKNOWN_MAX) {
        outcome.report(EventType::Warning, EventReason::UnknownAnnotation, key, || {
            let meant = annotations::meant(key);
            // A Service with two different requests gets no address.
            let is_second_request = meant == [annotations::LOAD_BALANCER_IPS] && service.requested_ip.is_some();
            let instead = if is_second_request { " and remove spec.loadBalancerIP" } else { "" };
            format!("unknown annotation {key} has no effect; use {}{instead}", meant.join(", "))
        });
    }
    for key in annotations::among_labels(&service.labels).filter(|key| service.annotations.get(key).is_none()) {
        outcome.report(EventType::Warning, EventReason::UnknownAnnotation, key, || {
            format!("{key} has no effect as a label; write it under metadata.annotations")
        });
    }
}

/// Warns of deprecated annotations on each write of the Service, as MetalLB does.
fn deprecated_annotations(key: &Arc<ObjectKey>, service: &Service, desired: &ServiceStatus, outcome: &mut Outcome) {
    let mut names = annotations::deprecated(&service.annotations).peekable();
    if names.peek().is_some() {
        outcome.report(
            EventType::Warning,
            EventReason::DeprecatedAnnotation,
            (key, &desired.ips, &desired.pool),
            || {
                let names = names.collect::<Vec<_>>().join(", ");
                format!("deprecated annotations: {names}; use those that begin with metallb.io/")
            },
        );
    }
}

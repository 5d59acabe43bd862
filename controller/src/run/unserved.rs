//! Events for Services that have no address because no configuration is in force, so that nothing is assigned at all.

use std::collections::BTreeMap;
use std::time::Instant;

use ferrolb_api::EventReason;
use ferrolb_source::{Cluster, EventType, ObjectKey, Service};

use crate::assignments::{REMIND_AFTER, ServiceEvent};

/// The Services that wait for a first configuration, by key and UID, with the time of the next event of each.
#[derive(Debug, Default)]
pub(super) struct Unserved(BTreeMap<(ObjectKey, Box<str>), Instant>);

// === impl Unserved ===

impl Unserved {
    /// Replaces the Services by the pending ones of this state.
    pub(super) fn update(&mut self, cluster: &Cluster, class: Option<&str>, now: Instant) {
        let before = std::mem::take(&mut self.0);
        for (key, service) in pending(cluster, class) {
            let id = (key.clone(), service.version.uid.clone());
            let due = before.get(&id).copied().unwrap_or(now);
            self.0.insert(id, due);
        }
    }

    /// Takes the events that are due: one for each new Service, and again before the API server deletes it.
    pub(super) fn take_due(&mut self, now: Instant) -> Vec<(ObjectKey, ServiceEvent)> {
        let mut events = Vec::new();
        for ((key, _), due) in self.0.iter_mut().filter(|(_, due)| **due <= now) {
            *due = now + REMIND_AFTER;
            let detail = "no configuration is active".into();
            events.push((
                key.clone(),
                ServiceEvent { event_type: EventType::Warning, reason: EventReason::AllocationFailed, detail },
            ));
        }
        events
    }
}

/// The load balancers of `class` whose status has no address.
pub(super) fn pending<'a>(
    cluster: &'a Cluster,
    class: Option<&'a str>,
) -> impl Iterator<Item = (&'a ObjectKey, &'a Service)> {
    let services = cluster.services.iter().map(|(key, service)| (key, service.as_ref()));
    services.filter(move |(_, service)| service.is_ours(class) && service.ingress.is_empty())
}

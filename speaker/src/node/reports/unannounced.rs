//! Events for Services that no node announces. Related objects are often created one after the other, so the events are delayed.

use std::collections::BTreeMap;
use std::time::Duration;

use ferrolb_source::ObjectKey;

use crate::node::Time;

/// Time that a reason must persist before its event is sent.
const EVENT_DELAY: Duration = Duration::from_secs(3);
/// Interval at which the event of a Service is repeated: API servers delete events after an hour.
const REPEAT_INTERVAL: Duration = Duration::from_secs(30 * 60);

/// Services that no node announces, each with the reason and the time of its next event.
#[derive(Debug, Default)]
pub(super) struct UnannouncedServices(BTreeMap<ObjectKey, (String, Time)>);

// === impl UnannouncedServices ===

impl UnannouncedServices {
    /// Sets the unannounced Services of a new plan.
    pub(super) fn set(&mut self, now: Time, services: &BTreeMap<ObjectKey, String>) {
        let before = std::mem::take(&mut self.0);
        let entry = |(service, reason): (&ObjectKey, &String)| {
            let known = before.get(service).filter(|(known, _)| known == reason);
            (service.clone(), (reason.clone(), known.map_or(now + EVENT_DELAY, |(_, at)| *at)))
        };
        self.0 = services.iter().map(entry).collect();
    }

    /// The time of the next event.
    pub(super) fn next_deadline(&self) -> Option<Time> {
        self.0.values().map(|(_, at)| *at).min()
    }

    /// The Services whose events are due, with the reasons.
    pub(super) fn take_due(&mut self, now: Time) -> Vec<(ObjectKey, String)> {
        let due = self.0.iter_mut().filter(|(_, (_, at))| *at <= now);
        due.map(|(service, (reason, at))| {
            *at = now + REPEAT_INTERVAL;
            (service.clone(), reason.clone())
        })
        .collect()
    }
}

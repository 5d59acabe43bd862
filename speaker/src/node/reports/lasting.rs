//! Events for faults that last. Related objects are often created one after the other, so the events are delayed.

use std::collections::BTreeMap;
use std::time::Duration;

use crate::node::Time;

/// Time that a reason must persist before its event is sent.
const EVENT_DELAY: Duration = Duration::from_secs(3);
/// Interval at which an event is repeated: API servers delete events after an hour.
const REPEAT_INTERVAL: Duration = Duration::from_secs(30 * 60);

/// Objects with a fault, each with the reason and the time of its next event.
#[derive(Debug)]
pub(super) struct LastingFaults<K>(BTreeMap<K, (String, Time)>);

// === impl LastingFaults ===

impl<K: Ord + Clone> LastingFaults<K> {
    pub(super) const fn new() -> Self {
        Self(BTreeMap::new())
    }

    /// Sets the objects that have a fault now.
    pub(super) fn set(&mut self, now: Time, faults: &BTreeMap<K, String>) {
        let before = std::mem::take(&mut self.0);
        let entry = |(object, reason): (&K, &String)| {
            let known = before.get(object).filter(|(known, _)| known == reason);
            (object.clone(), (reason.clone(), known.map_or(now + EVENT_DELAY, |(_, at)| *at)))
        };
        self.0 = faults.iter().map(entry).collect();
    }

    /// The time of the next event.
    pub(super) fn next_deadline(&self) -> Option<Time> {
        self.0.values().map(|(_, at)| *at).min()
    }

    /// The objects whose events are due, with the reasons.
    pub(super) fn take_due(&mut self, now: Time) -> Vec<(K, String)> {
        let due = self.0.iter_mut().filter(|(_, (_, at))| *at <= now);
        due.map(|(object, (reason, at))| {
            *at = now + REPEAT_INTERVAL;
            (object.clone(), reason.clone())
        })
        .collect()
    }
}

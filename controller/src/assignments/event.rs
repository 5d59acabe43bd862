//! Events of Services. Each is published once for as long as its cause lasts.

use std::hash::{DefaultHasher, Hash, Hasher};

use ferrolb_api::EventReason;
use ferrolb_source::{EventType, ObjectKey};
use smallvec::SmallVec;

/// An event of a Service, without the Service.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ServiceEvent {
    /// `type` of the event.
    pub event_type: EventType,
    /// `reason` of the event.
    pub reason: EventReason,
    /// What has happened, as a sentence.
    pub detail: Box<str>,
}

impl ServiceEvent {
    /// `message` of the event. That of a failed allocation begins with MetalLB's words.
    pub fn message(&self, key: &ObjectKey) -> String {
        if self.reason == EventReason::AllocationFailed {
            format!("Failed to allocate IP for \"{key}\": {}", self.detail)
        } else {
            self.detail.to_string()
        }
    }
}

/// A hash of each event's reason and cause. Messages do not count: their numbers and names change while a cause lasts.
pub(super) type Fingerprints = SmallVec<u64, 2>;

/// Result of reconciling one Service.
#[derive(Debug)]
pub(super) struct Outcome {
    /// Fingerprints of the previous reconciliation, whose events are already published.
    known: Fingerprints,
    /// New events in the order in which they happened.
    pub(super) events: SmallVec<ServiceEvent, 1>,
    /// Fingerprints of all current events, new or not.
    pub(super) fingerprints: Fingerprints,
    /// Whether the Service waits for an address, or for a second one. It is reconciled again when an address becomes free.
    pub(super) waiting: bool,
    /// Whether the Service lacks something that it needs. The last warning then has the reason.
    pub(super) has_failed: bool,
}

// === impl Outcome ===

impl Outcome {
    pub(super) fn new(known: Fingerprints) -> Self {
        Self { known, events: SmallVec::new(), fingerprints: Fingerprints::new(), waiting: false, has_failed: false }
    }

    /// Runs `warn`, and keeps the reason why the Service waits as its newest warning: people and `ferrolb status` read that one.
    /// `published` is that reason as it was last published.
    pub(super) fn keeping_cause_last(&mut self, published: Option<&ServiceEvent>, warn: impl FnOnce(&mut Self)) {
        let count = self.events.len();
        let cause = self.events.iter().rposition(|event| event.event_type == EventType::Warning);
        warn(self);
        if !self.has_failed || self.events.len() == count {
            return;
        }

        let cause = cause.map(|index| self.events.remove(index)).or_else(|| published.cloned());
        self.events.extend(cause);
    }

    /// Reports why the Service lacks something that it needs, and lets it wait.
    pub(super) fn fail(&mut self, reason: EventReason, cause: impl Hash, message: impl FnOnce() -> String) {
        self.report(EventType::Warning, reason, cause, message);
        self.waiting = true;
        self.has_failed = true;
    }

    /// Adds an event, unless it is already published. `message` is called only for a new event.
    pub(super) fn report(
        &mut self,
        event_type: EventType,
        reason: EventReason,
        cause: impl Hash,
        message: impl FnOnce() -> String,
    ) {
        let mut hasher = DefaultHasher::new();
        (reason, cause).hash(&mut hasher);
        let fingerprint = hasher.finish();
        if !self.known.contains(&fingerprint) && !self.fingerprints.contains(&fingerprint) {
            self.events.push(ServiceEvent { event_type, reason, detail: message().into_boxed_str() });
        }
        self.fingerprints.push(fingerprint);
    }
}

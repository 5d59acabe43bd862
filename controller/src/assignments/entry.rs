//! State of one Service: its assignment, its observed status, and the progress of writing the status.

use std::cmp::Ordering;
use std::net::IpAddr;
use std::sync::Arc;
use std::time::{Duration, Instant};

use ferrolb_api::OVERWRITES_LAST;
use ferrolb_source::{Addresses, EventType, ObjectKey, Service, ServiceStatus, Version};
use smallvec::SmallVec;

use super::event::{Fingerprints, Outcome, ServiceEvent};
use crate::write_state::WriteState;

/// Initial backoff after a refused status update; doubles up to [`MAX_BACKOFF`].
pub(super) const INITIAL_BACKOFF: Duration = Duration::from_secs(1);
/// Maximum backoff, the same as in Kubernetes' service controller.
pub(super) const MAX_BACKOFF: Duration = Duration::from_secs(300);
/// Maximum number of distinct refusal reasons that are published until a status is written: some contain a time or a port.
pub(super) const REASONS_MAX: usize = 4;
/// Least time between two repairs of a status that another program overwrites. The Service is down until the repair.
const REPAIR_INTERVAL: Duration = Duration::from_secs(1);
/// Number of times that a status may be overwritten without an event: a person may do that.
const TOLERATED_OVERWRITES: u32 = 3;
/// Number of failed writes of a status that get no event: an API server may be restarting.
const TOLERATED_FAILURES: u32 = 4;
/// Interval at which a warning is published again: API servers delete events after an hour.
pub(crate) const REMIND_AFTER: Duration = Duration::from_mins(30);

/// Observed status of a Service: that of the last event of the watch or of the last successful write.
#[derive(Debug)]
enum ObservedStatus {
    /// Equal to the desired status.
    Desired,
    /// An empty status. Needs no allocation: in a new cluster, thousands of Services have one.
    Nothing,
    Other(Box<ServiceStatus>),
}

/// One Service.
#[derive(Debug)]
pub(super) struct Entry {
    pub(super) service: Arc<Service>,
    /// The desired status.
    pub(super) desired: ServiceStatus,
    observed: ObservedStatus,
    /// The addresses of writes that are in flight or got no answer. They may be in the status.
    pub(super) unconfirmed: Addresses,
    pub(super) write: WriteState,
    /// Whether the Service waits for an address, or for a second one.
    waiting: bool,
    pub(super) fingerprints: Fingerprints,
    /// The last warning of a waiting Service, with the time at which to publish it again.
    pub(super) reminder: Option<Box<(Instant, ServiceEvent)>>,
    /// State that is needed only until the status shows the assignment.
    pub(super) unsettled: Option<Box<PendingStatus>>,
    overwrites: Option<Box<Overwrites>>,
}

/// Number of times that another program has replaced a status, less than [`OVERWRITES_LAST`] apart.
#[derive(Debug)]
struct Overwrites {
    /// Time of the repair of the last one.
    repair: Instant,
    count: u32,
    /// Time of the last event about it.
    published: Option<Instant>,
}

/// State of a Service that is needed only until its status shows the assignment.
#[derive(Debug, Default)]
pub(super) struct PendingStatus {
    /// Events to publish once the status is written, so that no event names an address that is not in the status.
    pub(super) events: SmallVec<ServiceEvent, 1>,
    /// Whether the next write is a second attempt without `ferrolb.io/previous-ips`, which an admission policy may not allow.
    pub(super) omits_previous: bool,
    refusals: u32,
    /// Number of writes that failed for a reason that is not the Service's.
    failures: u32,
    /// Reasons why the status is not written, with the time at which each was published.
    reasons: Vec<(String, Instant)>,
}

/// Keys by which [`Statuses`](super::Statuses) indexes an entry.
#[derive(Debug, Default)]
pub(super) struct IndexKeys {
    pub(super) write: WriteState,
    /// The Service, if it waits for an address.
    pub(super) waiting: Option<Arc<Service>>,
    pub(super) releasing: Addresses,
    pub(super) refused: bool,
}

// === impl Entry ===

impl Entry {
    /// An entry whose assignment is the current status of the Service.
    pub(super) fn new(service: Arc<Service>) -> Self {
        let observed = ServiceStatus::from(service.as_ref());
        let mut entry = Self {
            service,
            desired: ServiceStatus { has_more: false, ..observed.clone() },
            observed: ObservedStatus::Desired,
            unconfirmed: Addresses::new(),
            write: WriteState::Settled,
            waiting: false,
            fingerprints: Fingerprints::new(),
            reminder: None,
            unsettled: None,
            overwrites: None,
        };
        entry.observe(observed);
        entry
    }

    /// Records a new state of the Service. Returns whether to publish that another program keeps overwriting its status.
    pub(super) fn follow(&mut self, service: &Arc<Service>, now: Instant) -> bool {
        let was_current = matches!(self.observed, ObservedStatus::Desired);
        let before = std::mem::replace(&mut self.service, Arc::clone(service));
        let observed = ServiceStatus::from(service.as_ref());
        self.write = self.write.changed();
        if service.version.uid != before.version.uid {
            self.desired.previous.clone_from(&observed.previous);
            (self.write, self.overwrites) = (WriteState::Due, None);
        }

        // A write is for one version, so a later version shows whether it took effect. A source without versions may still deliver
        // the old status after a new one was written.
        if service.version != before.version {
            self.unconfirmed.clear();
        } else if observed == ServiceStatus::from(before.as_ref()) {
            return false;
        }
        self.observe(observed);

        let is_overwritten = was_current && !self.shows(&self.desired) && service.version.uid == before.version.uid;
        let is_reported = is_overwritten && self.count_overwrite(now);
        if let Some(overwrites) = self.overwrites.as_ref().filter(|overwrites| now < overwrites.repair)
            && !matches!(self.write, WriteState::InFlight { .. })
        {
            self.write = WriteState::Refused(overwrites.repair);
        }
        is_reported
    }

    /// Counts an overwrite, and sets the time of its repair. Returns whether to publish an event.
    fn count_overwrite(&mut self, now: Instant) -> bool {
        let mut overwrites = match self.overwrites.take().filter(|before| now < before.repair + OVERWRITES_LAST) {
            Some(before) => Overwrites { repair: now.max(before.repair + REPAIR_INTERVAL), ..*before },
            None => Overwrites { repair: now, count: 0, published: None },
        };
        // An operator that removes only the annotations harms no client.
        let has_other_ingress = self.service.ingress != self.desired.ips || self.service.ingress_has_more;
        overwrites.count = overwrites.count.saturating_add(has_other_ingress.into());
        let is_due = overwrites.published.is_none_or(|published| published + OVERWRITES_LAST / 2 <= now);
        let is_reported = has_other_ingress && overwrites.count > TOLERATED_OVERWRITES && is_due;
        if is_reported {
            overwrites.published = Some(now);
        }
        self.overwrites = Some(Box::new(overwrites));
        is_reported
    }

    /// Records the status as reported by the source or set by a write.
    pub(super) fn observe(&mut self, observed: ServiceStatus) {
        self.observed = match observed {
            observed if observed == self.desired => ObservedStatus::Desired,
            observed if observed == ServiceStatus::default() => ObservedStatus::Nothing,
            observed => ObservedStatus::Other(Box::new(observed)),
        };
    }

    /// The addresses in the observed status, if that differs from the desired status; else none.
    pub(super) fn outdated(&self) -> &[IpAddr] {
        match &self.observed {
            ObservedStatus::Desired | ObservedStatus::Nothing => &[],
            ObservedStatus::Other(observed) => &observed.ips,
        }
    }

    /// Whether the observed status equals `desired`.
    pub(super) fn shows(&self, desired: &ServiceStatus) -> bool {
        match &self.observed {
            ObservedStatus::Desired => self.desired == *desired,
            ObservedStatus::Nothing => *desired == ServiceStatus::default(),
            ObservedStatus::Other(observed) => **observed == *desired,
        }
    }

    /// Whether the observed status equals the desired status, and no write may add another address.
    pub(super) fn is_current(&self) -> bool {
        matches!(self.observed, ObservedStatus::Desired) && self.releasing().is_empty()
    }

    /// Addresses that are or may be in the status, but are no longer assigned to the Service.
    pub(super) fn releasing(&self) -> Addresses {
        self.outdated().iter().chain(&self.unconfirmed).copied().filter(|ip| !self.desired.ips.contains(ip)).collect()
    }

    /// Records the result of reconciling the Service: desired status, events, and whether it waits for an address.
    pub(super) fn assign(&mut self, desired: ServiceStatus, outcome: Outcome, now: Instant) {
        let Outcome { events, fingerprints, waiting, has_failed, .. } = outcome;
        let before = std::mem::replace(&mut self.desired, desired);
        if before != self.desired {
            // A refusal of the previous status does not apply to the new one.
            self.write = self.write.changed();
            let observed = match std::mem::replace(&mut self.observed, ObservedStatus::Nothing) {
                ObservedStatus::Desired => before,
                ObservedStatus::Nothing => ServiceStatus::default(),
                ObservedStatus::Other(observed) => *observed,
            };
            self.observe(observed);
        }
        self.fingerprints = fingerprints;
        self.waiting = waiting;
        if !has_failed {
            self.reminder = None;
        } else if let Some(warning) = events.iter().rfind(|event| event.event_type == EventType::Warning) {
            self.reminder = Some(Box::new((now + REMIND_AFTER, warning.clone())));
        }
        if !events.is_empty() {
            self.unsettled.get_or_insert_default().events.extend(events);
        }
    }

    /// Whether a write of this Service is in flight, as opposed to one of a deleted Service of the same name.
    pub(super) fn is_writing(&self, version: &Version) -> bool {
        matches!(self.write, WriteState::InFlight { .. }) && self.service.version.uid == version.uid
    }

    /// Whether the next write, or the one in flight, leaves the previous addresses out.
    pub(super) fn omits_previous(&self) -> bool {
        self.unsettled.as_ref().is_some_and(|unsettled| unsettled.omits_previous)
    }

    /// Backs off after a refusal. Returns whether the reason is new and should be published.
    pub(super) fn refuse(&mut self, reason: &str, now: Instant) -> bool {
        let PendingStatus { refusals, .. } = &mut **self.unsettled.get_or_insert_default();
        let pause = INITIAL_BACKOFF.saturating_mul(1 << (*refusals).min(20)).min(MAX_BACKOFF);
        *refusals += 1;
        self.write = WriteState::Refused(now + pause);
        self.is_new_reason(reason, now)
    }

    /// Counts a write that failed. Returns whether failures persist, and the reason is new and should be published.
    pub(super) fn count_failure(&mut self, reason: &str, now: Instant) -> bool {
        let unsettled = self.unsettled.get_or_insert_default();
        unsettled.failures = unsettled.failures.saturating_add(1);
        unsettled.failures > TOLERATED_FAILURES && self.is_new_reason(reason, now)
    }

    /// Records a reason why the status is not written. Returns whether it should be published: it is new, or its event is old.
    pub(super) fn is_new_reason(&mut self, reason: &str, now: Instant) -> bool {
        let reasons = &mut self.unsettled.get_or_insert_default().reasons;
        reasons.retain(|(_, published)| now < *published + REMIND_AFTER);
        let is_new = reasons.len() < REASONS_MAX && reasons.iter().all(|(known, _)| known != reason);
        if is_new {
            reasons.push((reason.to_owned(), now));
        }
        is_new
    }

    /// Updates the write state from the observed status. Returns the pending state once the status equals the desired one.
    pub(super) fn settle(&mut self) -> Option<Box<PendingStatus>> {
        self.write = match (self.is_current(), self.write) {
            (_, in_flight @ WriteState::InFlight { .. }) => in_flight,
            (true, _) => WriteState::Settled,
            (false, WriteState::Settled) => WriteState::Due,
            (false, other) => other,
        };
        if self.is_current() { self.unsettled.take() } else { None }
    }

    pub(super) fn index_keys(&self) -> IndexKeys {
        IndexKeys {
            write: self.write,
            waiting: self.waiting.then(|| Arc::clone(&self.service)),
            releasing: self.releasing(),
            refused: self.unsettled.as_ref().is_some_and(|unsettled| unsettled.refusals > 0),
        }
    }
}

/// A Service and its key, ordered by age: in a conflict the older Service keeps its address.
#[derive(Debug, Clone)]
pub(super) struct ServiceRef {
    pub(super) key: Arc<ObjectKey>,
    pub(super) service: Arc<Service>,
}

impl Ord for ServiceRef {
    fn cmp(&self, other: &Self) -> Ordering {
        self.service.age.cmp(&other.service.age).then_with(|| self.key.cmp(&other.key))
    }
}

impl PartialOrd for ServiceRef {
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

impl PartialEq for ServiceRef {
    fn eq(&self, other: &Self) -> bool {
        self.cmp(other) == Ordering::Equal
    }
}

impl Eq for ServiceRef {}

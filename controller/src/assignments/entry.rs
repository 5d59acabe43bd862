//! State of one Service: its assignment, the status that it shows, and the progress of writing that status.

use std::cmp::Ordering;
use std::net::IpAddr;
use std::sync::Arc;
use std::time::{Duration, Instant};

use ferrolb_api::annotations::ALLOCATED_FROM_POOL;
use ferrolb_source::{Addresses, EventType, ObjectKey, Service, Version};
use smallvec::SmallVec;

use super::event::{Fingerprints, ServiceEvent};
use crate::allocator::Assignment;
use crate::write_state::WriteState;

/// First pause after a refusal; the next ones double up to [`LONGEST_PAUSE`].
pub(super) const FIRST_PAUSE: Duration = Duration::from_secs(1);
/// As long as Kubernetes' own controller of load balancers waits at most.
pub(super) const LONGEST_PAUSE: Duration = Duration::from_secs(300);
/// Reasons of refusals that are published until a status is written: some texts hold a time or a port.
pub(super) const REASONS_MAX: usize = 4;
/// Number of times that another program may replace a status before the controller pauses.
const FREE_OVERWRITES: u32 = 3;
/// Losses of one Service that are remembered.
const LOSSES_MAX: usize = 4;
/// A warning is published again after this time: API servers forget events after an hour.
pub(super) const REMIND_AFTER: Duration = Duration::from_secs(30 * 60);

/// The part of a Service's status, and the annotation, that the controller writes.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Status {
    /// `status.loadBalancer.ingress[].ip` in order.
    pub ips: Addresses,
    /// Annotation `metallb.io/ip-allocated-from-pool`.
    pub pool: Option<Arc<str>>,
    /// Whether the status also holds what the controller never writes, such as a host name. A write replaces that.
    pub has_more: bool,
}

impl From<&Service> for Status {
    fn from(service: &Service) -> Self {
        let pool = service.annotations.get(ALLOCATED_FROM_POOL).map(Arc::from);
        Self { ips: service.ingress.clone(), pool, has_more: service.ingress_has_more }
    }
}

impl From<Option<&Assignment>> for Status {
    fn from(assignment: Option<&Assignment>) -> Self {
        assignment.map_or_else(Self::default, |Assignment { ips, pool }| Self {
            ips: ips.clone(),
            pool: Some(Arc::clone(pool)),
            has_more: false,
        })
    }
}

impl Status {
    /// Whether it holds nothing that the controller writes.
    pub(super) fn is_empty(&self) -> bool {
        self.ips.is_empty() && self.pool.is_none()
    }
}

/// Observed status of a Service: that of the last event of the watch or of the last successful write.
#[derive(Debug)]
enum ObservedStatus {
    /// The assignment.
    Desired,
    /// An empty status. Costs no memory of its own: in a cluster that starts, thousands of Services have none.
    Nothing,
    Other(Box<Status>),
}

/// Addresses that a Service lost to a change of the configuration. Once they can be assigned again, it gets them back.
#[derive(Debug, Clone)]
pub(super) struct Loss {
    pub(super) at: Instant,
    pub(super) ips: Addresses,
}

/// One Service.
#[derive(Debug)]
pub(super) struct Entry {
    pub(super) service: Arc<Service>,
    /// The assignment as the status should show it.
    pub(super) desired: Status,
    observed: ObservedStatus,
    /// In order of time.
    pub(super) losses: Vec<Loss>,
    pub(super) write: WriteState,
    /// Whether the Service wants an address, or one more.
    waiting: bool,
    pub(super) fingerprints: Fingerprints,
    /// The last warning of a Service that waits, and when it is published again.
    pub(super) reminder: Option<Box<(Instant, ServiceEvent)>>,
    /// State that is needed only until the status shows the assignment.
    pub(super) unsettled: Option<Box<PendingStatus>>,
    overwrites: Option<Box<Overwrites>>,
}

/// Number of times that another program has replaced a status, less than ten minutes apart.
#[derive(Debug)]
struct Overwrites {
    last: Instant,
    count: u32,
}

/// State of a Service that is needed only until its status shows the assignment.
#[derive(Debug, Default)]
pub(super) struct PendingStatus {
    /// Published once the status is written: an event never speaks of an address that the Service does not show.
    pub(super) events: SmallVec<[ServiceEvent; 1]>,
    refusals: u32,
    /// Reasons of refusals that were published.
    reasons: Vec<String>,
}

/// Keys by which [`Statuses`](super::Statuses) indexes an entry.
#[derive(Debug, Default)]
pub(super) struct IndexKeys {
    pub(super) write: WriteState,
    /// The Service, if it waits for an address.
    pub(super) waiting: Option<Arc<Service>>,
    /// Addresses that the status shows and that the Service does not hold any more.
    pub(super) releasing: Addresses,
    pub(super) refused: bool,
}

// === impl Entry ===

impl Entry {
    /// A Service that holds what it shows.
    pub(super) fn new(service: Arc<Service>) -> Self {
        let shown = Status::from(service.as_ref());
        let mut entry = Self {
            service,
            desired: Status { has_more: false, ..shown.clone() },
            observed: ObservedStatus::Desired,
            losses: Vec::new(),
            write: WriteState::Settled,
            waiting: false,
            fingerprints: Fingerprints::new(),
            reminder: None,
            unsettled: None,
            overwrites: None,
        };
        entry.show(shown);
        entry
    }

    /// Takes over the status that the source or a write shows.
    pub(super) fn show(&mut self, shown: Status) {
        self.observed = match shown {
            shown if shown == self.desired => ObservedStatus::Desired,
            shown if shown == Status::default() => ObservedStatus::Nothing,
            shown => ObservedStatus::Other(Box::new(shown)),
        };
    }

    /// The addresses that the status shows, where it does not show the assignment.
    pub(super) fn outdated(&self) -> &[IpAddr] {
        match &self.observed {
            ObservedStatus::Desired | ObservedStatus::Nothing => &[],
            ObservedStatus::Other(shown) => &shown.ips,
        }
    }

    /// Whether the status is `desired`.
    pub(super) fn shows(&self, desired: &Status) -> bool {
        match &self.observed {
            ObservedStatus::Desired => self.desired == *desired,
            ObservedStatus::Nothing => *desired == Status::default(),
            ObservedStatus::Other(shown) => **shown == *desired,
        }
    }

    /// Whether the status is as it should be.
    pub(super) fn is_current(&self) -> bool {
        matches!(self.observed, ObservedStatus::Desired)
    }

    /// Remembers what the Service holds, if a change of the configuration leaves it `desired` in place of that.
    pub(super) fn remember_loss(&mut self, desired: &Status, now: Instant) {
        let ips = &self.desired.ips;
        if ips.iter().all(|ip| desired.ips.contains(ip)) {
            return;
        }
        self.losses.retain(|loss| loss.ips != *ips);
        if self.losses.len() == LOSSES_MAX {
            self.losses.remove(0);
        }
        self.losses.push(Loss { at: now, ips: ips.clone() });
    }

    /// Takes over what the Service holds from now on, and what came of reconciling it.
    pub(super) fn assign(
        &mut self,
        desired: Status,
        events: SmallVec<[ServiceEvent; 1]>,
        fingerprints: Fingerprints,
        waiting: bool,
        now: Instant,
    ) {
        let before = std::mem::replace(&mut self.desired, desired);
        if before != self.desired {
            // The refusal was one of another status.
            self.write = self.write.changed();
            let shown = match std::mem::replace(&mut self.observed, ObservedStatus::Nothing) {
                ObservedStatus::Desired => before,
                ObservedStatus::Nothing => Status::default(),
                ObservedStatus::Other(shown) => *shown,
            };
            self.show(shown);
        }
        self.fingerprints = fingerprints;
        self.waiting = waiting;
        if !waiting {
            self.reminder = None;
        } else if let Some(warning) = events.iter().rfind(|event| event.event_type == EventType::Warning) {
            self.reminder = Some(Box::new((now + REMIND_AFTER, warning.clone())));
        }
        if !events.is_empty() {
            self.unsettled.get_or_insert_default().events.extend(events);
        }
    }

    /// Whether this write is the one that is in flight: not one for an older Service of the same name.
    pub(super) fn is_writing(&self, version: &Version) -> bool {
        matches!(self.write, WriteState::InFlight { .. }) && self.service.version.uid == version.uid
    }

    /// Backs off after a refusal. Returns whether the reason is new and is to be published.
    pub(super) fn refuse(&mut self, reason: &str, now: Instant) -> bool {
        let PendingStatus { refusals, reasons, .. } = &mut **self.unsettled.get_or_insert_default();
        let pause = FIRST_PAUSE.saturating_mul(1 << (*refusals).min(20)).min(LONGEST_PAUSE);
        *refusals += 1;
        self.write = WriteState::Refused(now + pause);
        let is_new = reasons.len() < REASONS_MAX && reasons.iter().all(|known| known != reason);
        if is_new {
            reasons.push(reason.to_owned());
        }
        is_new
    }

    /// Backs off where another program replaces the status again and again. Returns whether that begins, and is to be published.
    pub(super) fn overwritten(&mut self, now: Instant) -> bool {
        let before = self.overwrites.take().filter(|before| now.duration_since(before.last) < 2 * LONGEST_PAUSE);
        let count = before.map_or(0, |before| before.count) + 1;
        self.overwrites = Some(Box::new(Overwrites { last: now, count }));
        let Some(pauses) = count.checked_sub(FREE_OVERWRITES + 1) else { return false };
        let pause = FIRST_PAUSE.saturating_mul(1 << pauses.min(20)).min(LONGEST_PAUSE);
        self.write = WriteState::Refused(now + pause);
        pauses == 0
    }

    /// Brings the write state in line with what the status shows. Returns what ends once it shows the assignment.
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
        let releasing = self.outdated().iter().copied().filter(|ip| !self.desired.ips.contains(ip));
        IndexKeys {
            write: self.write,
            waiting: self.waiting.then(|| Arc::clone(&self.service)),
            releasing: releasing.collect(),
            refused: self.unsettled.as_ref().is_some_and(|unsettled| unsettled.refusals > 0),
        }
    }
}

/// A Service and its key, in order of age: in a dispute the older Service keeps its address.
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

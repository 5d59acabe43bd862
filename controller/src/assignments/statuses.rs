//! The statuses of all Services: the queue of writes, retries after failures and refusals, and the events that are ready to publish.
//!
//! An address is written to its next holder only after it has left the status of the previous one. An address in two statuses
//! would be announced for both Services, and a controller that starts then could not determine its owner.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::ops::Bound;
use std::sync::Arc;
use std::time::Instant;

use ferrolb_api::EventReason;
use ferrolb_source::{Addresses, EventType, ObjectKey, ServiceStatus, Version};
use foldhash::HashMap;

use super::entry::{Entry, IndexKeys, REMIND_AFTER, ServiceRef};
use super::event::ServiceEvent;
use super::pick::list;
use crate::write_state::WriteState;

/// A status to write.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct StatusWrite {
    /// The Service.
    pub key: Arc<ObjectKey>,
    /// The version of the Service that the status was chosen for.
    pub version: Version,
    /// The desired status.
    pub status: ServiceStatus,
}

/// The Services that the controller serves or has served. Indexes over them keep the cost of a change from growing with
/// the number of Services.
#[derive(Debug, Default)]
pub struct Statuses {
    entries: HashMap<Arc<ObjectKey>, Entry>,
    /// Services that wait for an address, or for a second one.
    waiting: BTreeSet<ServiceRef>,
    /// Services by [`Entry::write`], except those that are settled or in flight.
    queue: BTreeMap<WriteState, BTreeSet<Arc<ObjectKey>>>,
    /// Addresses that are still in the status of a former holder, with the number of such Services.
    releasing: HashMap<IpAddr, usize>,
    refused: usize,
    events: Vec<(Arc<ObjectKey>, ServiceEvent)>,
}

// === impl Statuses ===

impl Statuses {
    /// The next status to write. Report the result with [`written`](Self::written), [`failed`](Self::failed) or [`refused`](Self::refused).
    pub fn next_write(&mut self) -> Option<StatusWrite> {
        let due = [WriteState::Due, WriteState::Retry].into_iter().filter_map(|state| self.queue.get(&state));
        let writable = |key: &Arc<ObjectKey>| Some((Arc::clone(key), self.writable(self.entries.get(key)?)?));
        let (key, mut status) = due.flatten().find_map(writable)?;
        let version = self.change(&key, |entry| {
            entry.write = WriteState::InFlight { changed: false };
            if entry.omits_previous() {
                status.previous = None;
            }
            entry.unconfirmed.retain(|ip| !status.ips.contains(ip));
            entry.unconfirmed.extend(&status.ips);
            entry.service.version.clone()
        })?;
        Some(StatusWrite { key, version, status })
    }

    /// The part of the desired status that can be written now, if any. An address that is still in the status of another Service
    /// has to wait; addresses that this Service gives up are removed first.
    fn writable(&self, entry: &Entry) -> Option<ServiceStatus> {
        let is_new = |ip: &IpAddr| !entry.shows(&entry.desired) && !entry.outdated().contains(ip);
        if !entry.desired.ips.iter().any(|ip| is_new(ip) && self.releasing.contains_key(ip)) {
            return Some(entry.desired.clone());
        }
        let ips: Addresses = entry.desired.ips.iter().copied().filter(|ip| !is_new(ip)).collect();
        let pool = entry.desired.pools().find(|(ip, _)| ips.contains(ip)).map(|(_, name)| name.into());
        (!entry.releasing().is_empty()).then_some(ServiceStatus { ips, pool, ..entry.desired.clone() })
    }

    /// Records a successful write. The written status counts as observed until the source reports another.
    pub fn written(&mut self, StatusWrite { key, version, status }: &StatusWrite) {
        self.change(key, |entry| {
            if entry.is_writing(version) {
                entry.write = entry.write.written();
                entry.unconfirmed.clear();
                if entry.omits_previous() {
                    entry.desired.previous = None;
                }
                // A later version has this write, or already what another program has written since.
                if entry.service.version == *version {
                    entry.observe(status.clone());
                }
            }
        });
    }

    /// Records a failed write. The Service waits for [`retry_failed`](Self::retry_failed), unless it has changed since.
    pub fn failed(&mut self, StatusWrite { key, version, .. }: &StatusWrite) {
        self.change(key, |entry| {
            if entry.is_writing(version) {
                entry.write = entry.write.failed();
            }
        });
    }

    /// Records a write that the API server refused for a reason that only the Service's owner or an administrator can fix. The
    /// Service backs off on its own, so that it delays no other, and gets an event for each new reason. Returns `false` if the
    /// next write follows without backoff: the Service has changed since, or the status is tried without the previous addresses.
    pub fn refused(&mut self, write: &StatusWrite, reason: &str, now: Instant) -> bool {
        let StatusWrite { key, version, status } = write;
        let is_new = self.change(key, |entry| {
            if !entry.is_writing(version) {
                return None;
            }
            entry.write = entry.write.failed();
            entry.unconfirmed.retain(|ip| !status.ips.contains(ip));
            if entry.write != WriteState::Failed || entry.is_current() {
                return None;
            }

            entry.unsettled.get_or_insert_default().omits_previous = status.previous.is_some();
            if entry.omits_previous() {
                entry.write = WriteState::Retry;
                return None;
            }
            Some(entry.refuse(reason, now))
        });
        let Some(is_new) = is_new.flatten() else { return false };
        if is_new {
            self.report_unwritten(key, &status.ips, reason);
        }
        true
    }

    /// Counts a write that has [`failed`](Self::failed) because of the API server. A Service whose writes keep failing gets an event.
    pub fn count_failure(&mut self, StatusWrite { key, status, .. }: &StatusWrite, reason: &str, now: Instant) {
        if self.change(key, |entry| !entry.is_current() && entry.count_failure(reason, now)) == Some(true) {
            self.report_unwritten(key, &status.ips, reason);
        }
    }

    /// Queues an event for each Service whose address cannot be written because the status of its former holder cannot.
    fn report_blocked(&mut self, now: Instant) {
        const REASON: &str = "the address is still in the status of another Service, which cannot be updated";
        if self.releasing.is_empty() || self.refused == 0 {
            return;
        }

        for key in self.queue.get(&WriteState::Due).cloned().unwrap_or_default() {
            let Some(entry) = self.entries.get(&key).filter(|entry| self.writable(entry).is_none()) else { continue };
            let ips = entry.desired.ips.clone();
            if self.change(&key, |entry| entry.is_new_reason(REASON, now)) == Some(true) {
                self.report_unwritten(&key, &ips, REASON);
            }
        }
    }

    fn report_unwritten(&mut self, key: &Arc<ObjectKey>, ips: &[IpAddr], reason: &str) {
        let detail = format!("Failed to update the status of \"{key}\" to {}: {reason}", list(ips)).into();
        let event = ServiceEvent { event_type: EventType::Warning, reason: EventReason::UpdateStatusFailed, detail };
        self.events.push((Arc::clone(key), event));
    }

    /// Queues an event that another program keeps overwriting the status of a Service.
    pub(super) fn report_overwrites(&mut self, key: &Arc<ObjectKey>, manager: Option<&str>) {
        let writer = manager.map_or("Another program".to_owned(), |name| format!("The field manager {name:?}"));
        let message = format!(
            "{writer} keeps replacing the status of \"{key}\", which takes its address away for up to a second each time. Turn \
             that load balancer off, or make it leave this Service out. On k3s, add `disable: [servicelb]` to the configuration \
             of every server: ServiceLB ignores loadBalancerClass"
        );
        let event = ServiceEvent {
            event_type: EventType::Warning,
            reason: EventReason::StatusOverwritten,
            detail: message.into(),
        };
        self.events.push((Arc::clone(key), event));
    }

    /// Ends the backoff of all Services whose write failed for a reason other than a refusal.
    pub fn retry_failed(&mut self) {
        self.retry(WriteState::Failed);
    }

    /// Queues the refused statuses whose backoff has expired.
    pub fn retry_refused(&mut self, now: Instant) {
        while let Some(until) = self.next_refused().filter(|until| *until <= now) {
            self.retry(WriteState::Refused(until));
        }
    }

    fn retry(&mut self, state: WriteState) {
        for key in self.queue.get(&state).cloned().unwrap_or_default() {
            self.change(&key, |entry| entry.write = WriteState::Retry);
        }
    }

    /// When the next refused status is tried again.
    pub fn next_refused(&self) -> Option<Instant> {
        match self.queue.range((Bound::Excluded(WriteState::Failed), Bound::Unbounded)).next() {
            Some((WriteState::Refused(until), _)) => Some(*until),
            Some(_) | None => None,
        }
    }

    /// Whether a Service waits for [`retry_failed`](Self::retry_failed).
    pub fn has_failed(&self) -> bool {
        self.queue.contains_key(&WriteState::Failed)
    }

    /// Number of Services whose status was refused and has not been written since.
    pub fn refused_count(&self) -> usize {
        self.refused
    }

    /// Publishes the last warning of each Service that still waits for an address again, every half an hour.
    pub fn remind(&mut self, now: Instant) {
        self.report_blocked(now);
        self.remind_due(now, now);
    }

    /// Publishes the last warning of each Service that still waits for an address again, at once.
    pub fn remind_all(&mut self, now: Instant) {
        self.remind_due(now + REMIND_AFTER, now);
    }

    fn remind_due(&mut self, until: Instant, now: Instant) {
        for ServiceRef { key, .. } in &self.waiting {
            let reminder = self.entries.get_mut(key).and_then(|entry| entry.reminder.as_deref_mut());
            if let Some((at, event)) = reminder.filter(|(at, _)| *at <= until) {
                *at = now + REMIND_AFTER;
                self.events.push((Arc::clone(key), event.clone()));
            }
        }
    }

    /// Takes the events that are ready to publish: those whose status has been written.
    pub fn take_events(&mut self) -> Vec<(Arc<ObjectKey>, ServiceEvent)> {
        std::mem::take(&mut self.events)
    }

    pub(super) fn len(&self) -> usize {
        self.entries.len()
    }

    pub(super) fn get(&self, key: &ObjectKey) -> Option<&Entry> {
        self.entries.get(key)
    }

    pub(super) fn services(&self) -> impl Iterator<Item = ServiceRef> {
        self.entries.iter().map(|(key, entry)| ServiceRef { key: Arc::clone(key), service: Arc::clone(&entry.service) })
    }

    /// Services that wait for an address, or for a second one, oldest first.
    pub(super) fn waiting(&self) -> &BTreeSet<ServiceRef> {
        &self.waiting
    }

    pub(super) fn insert(&mut self, key: &Arc<ObjectKey>, mut entry: Entry) {
        entry.settle();
        self.reindex(key, IndexKeys::default(), entry.index_keys());
        self.entries.insert(Arc::clone(key), entry);
    }

    pub(super) fn remove(&mut self, key: &ObjectKey) {
        if let Some((key, entry)) = self.entries.remove_entry(key) {
            self.reindex(&key, entry.index_keys(), IndexKeys::default());
        }
    }

    /// Changes a Service's entry; write state, events and indexes follow.
    pub(super) fn change<T>(&mut self, key: &Arc<ObjectKey>, change: impl FnOnce(&mut Entry) -> T) -> Option<T> {
        let entry = self.entries.get_mut(key)?;
        let before = entry.index_keys();
        let result = change(entry);
        if let Some(unsettled) = entry.settle() {
            self.events.extend(unsettled.events.into_iter().map(|event| (Arc::clone(key), event)));
        }
        let after = entry.index_keys();
        self.reindex(key, before, after);
        Some(result)
    }

    fn reindex(&mut self, key: &Arc<ObjectKey>, before: IndexKeys, after: IndexKeys) {
        if before.write != after.write {
            if let Some(keys) = self.queue.get_mut(&before.write) {
                keys.remove(key);
                if keys.is_empty() {
                    self.queue.remove(&before.write);
                }
            }
            if !matches!(after.write, WriteState::InFlight { .. } | WriteState::Settled) {
                self.queue.entry(after.write).or_default().insert(Arc::clone(key));
            }
        }
        if before.waiting.as_ref().map(Arc::as_ptr) != after.waiting.as_ref().map(Arc::as_ptr) {
            let service_ref = |service| ServiceRef { key: Arc::clone(key), service };
            if let Some(service) = before.waiting {
                self.waiting.remove(&service_ref(service));
            }
            self.waiting.extend(after.waiting.map(service_ref));
        }
        for ip in before.releasing {
            if let Some(count) = self.releasing.get_mut(&ip) {
                *count -= 1;
                if *count == 0 {
                    self.releasing.remove(&ip);
                }
            }
        }
        for ip in after.releasing {
            *self.releasing.entry(ip).or_default() += 1;
        }
        self.refused = self.refused + usize::from(after.refused) - usize::from(before.refused);
    }
}

//! The event `nodeAssigned`. Its first words are MetalLB's; after a move it ends with the previous owner, the cause and the gap.

use std::collections::BTreeSet;
use std::net::IpAddr;
use std::sync::Arc;

use ferrolb_api::EventReason;
use ferrolb_source::{EventType, Protocol};

use super::{JournalEntry, Report, Reports, Time, service_event};
use crate::node::journal::MoveDetails;

impl Reports {
    /// Sets the addresses that wait for their first frame, and adds the moves that were completed.
    pub(in crate::node) fn moves(&mut self, unsent: BTreeSet<IpAddr>, completed: &[Arc<JournalEntry>]) {
        self.unsent = unsent;
        for moved in completed {
            for service in &moved.services {
                let entry = self.services.get_mut(&(service.clone(), Protocol::Layer2));
                if let Some(entry) = entry.filter(|entry| entry.assigned.is_none()) {
                    entry.moved = Some(Arc::clone(moved));
                }
            }
        }
    }

    /// Queues the events that are due. Returns the time at which the rate limit permits the next one.
    pub(super) fn queue_assigned(&mut self, now: Time) -> Option<Time> {
        let mut later = None;
        for (key, entry) in &mut self.services {
            entry.events = entry.events.filter(|limit| !limit.is_idle(now));
            let Some(desired) = &entry.desired else {
                (entry.assigned, entry.moved) = (None, None);
                continue;
            };

            let is_reported = entry.assigned.as_ref().is_some_and(|assigned| assigned.addresses == desired.addresses);
            if is_reported || key.1 == Protocol::Layer2 && desired.addresses.iter().all(|vip| self.unsent.contains(vip))
            {
                continue;
            }
            match entry.events.get_or_insert_default().permit(now) {
                Ok(()) => {
                    self.assigned.push_back(key.clone());
                    entry.assigned = Some(Arc::clone(desired));
                }
                Err(at) => later = later.into_iter().chain([at]).min(),
            }
        }
        later
    }

    /// The next event of the queue.
    pub(super) fn poll_assigned(&mut self) -> Option<Report> {
        let key = self.assigned.pop_front()?;
        let moved = self.services.get_mut(&key).and_then(|entry| entry.moved.take());
        let origin = moved.as_ref().map_or_default(|moved| format!(" (moved {moved})"));

        let (service, protocol) = key;
        let message = format!("announcing from node \"{}\" with protocol \"{}\"{origin}", self.node, protocol.name());
        let mut event = service_event(EventType::Normal, EventReason::NodeAssigned, message, &service);
        if let Some(moved) = moved {
            let details = MoveDetails {
                from: moved.from.to_string(),
                to: self.node.clone(),
                cause: moved.cause,
                gap_seconds: moved.gap().map(|gap| gap.as_secs_f64()),
            };
            event.details = serde_json::to_string(&details).ok().map(String::into_boxed_str);
        }
        self.send(event);
        self.outputs.pop_front()
    }
}

//! The present faults of a speaker. Their changes become log lines and events.

use std::collections::BTreeMap;
use std::time::Duration;

use ferrolb_config::ObjectRef;
use ferrolb_source::{Event, EventType};

use crate::admin::{Fault, FaultCode, Sender};
use crate::node::{COMPONENT, Time};
use crate::plan::Snapshot;

/// Interval at which an event is repeated: API servers delete events after an hour.
const REPEAT_INTERVAL: Duration = Duration::from_mins(30);
/// Least time between two events of a fault that comes and goes.
const RELAPSE_INTERVAL: Duration = Duration::from_secs(60);
/// Time that the controller has for a new Service. Until then, its lack of an address is no fault.
const ASSIGNED_WITHIN: Duration = Duration::from_secs(3);
/// Further time that an address may be unannounced while a speaker is missing, since that may only restart.
const RESTARTED_WITHIN: Duration = Duration::from_secs(7);
/// Log lines, and events for Nodes, of one code in one update. One cause may concern all Services or Nodes.
const MAX_OF_CODE: usize = 10;
/// Events in one update. The others follow in the next ones, and leave room for statuses in the writer's queue.
const MAX_EVENTS: usize = 100;

/// The list.
#[derive(Debug, Default)]
pub struct FaultList {
    present: BTreeMap<Fault, Entry>,
    /// The faults whose event was sent within [`RELAPSE_INTERVAL`], with its time.
    recent: BTreeMap<Fault, Time>,
}

#[derive(Debug)]
struct Entry {
    /// `None`: the fault is shown.
    show_at: Option<Time>,
    /// Whether the fault is in the log, with this message or an earlier one.
    is_logged: bool,
    /// `None`: this message is in the log.
    log_at: Option<Time>,
    event_at: Time,
}

impl FaultList {
    /// The faults and remarks, in order.
    pub fn iter(&self) -> impl Iterator<Item = &Fault> {
        self.present.iter().filter(|(_, entry)| entry.show_at.is_none()).map(|(fault, _)| fault)
    }

    /// Replaces the faults, logs the changes, and returns the events that are due.
    pub fn update(&mut self, now: Time, faults: Vec<Fault>, snapshot: &Snapshot) -> Vec<Event> {
        let ended = self.replace(now, faults, snapshot);
        let logged = ended.iter().filter(|(fault, entry)| fault.code.is_fault() && entry.is_logged);
        for (fault, more) in limited(logged.map(|(fault, _)| fault)) {
            tracing::info!(fault = %fault.code, object = fault.object, more, "a fault has ended");
        }

        let mut due = Vec::new();
        for (fault, entry) in &mut self.present {
            entry.show_at.take_if(|at| *at <= now);
            if entry.log_at.take_if(|at| *at <= now).is_some() {
                entry.is_logged = true;
                due.push(fault);
            }
        }
        for (Fault { code, object, message, .. }, more) in limited(due.into_iter()) {
            if code.is_fault() {
                tracing::warn!(fault = %code, object, more, "{message}");
            } else {
                tracing::info!(remark = %code, object, more, "{message}");
            }
        }

        self.recent.retain(|_, sent| now < *sent + RELAPSE_INTERVAL);
        self.events(now, snapshot)
    }

    /// Replaces the faults, and returns those that have ended.
    fn replace(&mut self, now: Time, faults: Vec<Fault>, snapshot: &Snapshot) -> BTreeMap<Fault, Entry> {
        let mut previous = std::mem::take(&mut self.present);
        let mut new = Vec::new();
        for fault in faults {
            if let Some(entry) = previous.remove(&fault) {
                self.present.insert(fault, entry);
            } else {
                new.push(fault);
            }
        }

        let is_speaker_missing = snapshot.view.members.len() < snapshot.cluster.nodes.len();
        for fault in new {
            let mut at = now + fault.code.definition().delay;
            if fault.code == FaultCode::NotAnnounced && is_speaker_missing {
                at = at + RESTARTED_WITHIN;
            }
            let show_at = (fault.code == FaultCode::Pending).then_some(now + ASSIGNED_WITHIN);
            // A message may change while its fault lasts, as a session's last error does.
            let entry = match remove_with_any_message(&mut previous, &fault) {
                Some(old) => Entry { log_at: old.log_at.or(Some(at)), event_at: old.event_at.min(at), ..old },
                None => Entry { show_at, is_logged: false, log_at: Some(at), event_at: at },
            };
            self.present.insert(fault, entry);
        }
        previous
    }

    fn events(&mut self, now: Time, snapshot: &Snapshot) -> Vec<Event> {
        let mut events = Vec::new();
        let mut of_nodes = BTreeMap::<FaultCode, usize>::new();
        for (fault, entry) in self.present.iter_mut().filter(|(_, entry)| entry.event_at <= now) {
            if events.len() == MAX_EVENTS {
                break;
            }
            let Some(event) = event(fault, snapshot).filter(|_| !self.recent.contains_key(fault)) else { continue };
            entry.event_at = now + REPEAT_INTERVAL;
            self.recent.insert(fault.clone(), now);

            let count = of_nodes.entry(fault.code).or_default();
            let is_of_node = &*event.object.kind == "Node";
            *count += usize::from(is_of_node);
            if !is_of_node || *count <= MAX_OF_CODE {
                events.push(event);
            }
        }
        events
    }
}

/// Removes the first entry that has the code, object and address of `fault`.
fn remove_with_any_message(entries: &mut BTreeMap<Fault, Entry>, fault: &Fault) -> Option<Entry> {
    let lowest = Fault { message: String::new(), summary: None, sources: Vec::new(), ..fault.clone() };
    let (next, _) = entries.range(lowest..).next()?;
    if (next.code, &next.object, next.address) != (fault.code, &fault.object, fault.address) {
        return None;
    }
    let next = next.clone();
    entries.remove(&next)
}

/// The first faults of each code. The last of them has the number of those that are left out.
fn limited<'a>(faults: impl Iterator<Item = &'a Fault>) -> Vec<(&'a Fault, Option<usize>)> {
    let mut first = Vec::new();
    for of_code in faults.collect::<Vec<_>>().chunk_by(|a, b| a.code == b.code) {
        for (number, fault) in (1..=MAX_OF_CODE).zip(of_code) {
            first.push((*fault, Some(of_code.len() - number).filter(|more| number == MAX_OF_CODE && *more > 0)));
        }
    }
    first
}

/// `None`: the fault has no event, or another speaker sends it.
fn event(fault: &Fault, snapshot: &Snapshot) -> Option<Event> {
    let (sender, reason) = fault.code.definition().event?;
    let me = snapshot.me.as_str();
    // A speaker that is cut off, or has not read all resources yet, does not know what other nodes announce.
    let is_alone = snapshot.view.members.len() <= 1 && snapshot.cluster.nodes.len() > 1;
    let may_be_wrong = fault.address.is_some() && (is_alone || snapshot.cluster.awaits_bgp);
    let is_first = snapshot.is_first_member() && !may_be_wrong;
    if sender == Sender::First && !is_first && fault.name_of("Node") != Some(me) {
        return None;
    }

    let (object, message) =
        if let Some((namespace, name)) = fault.name_of("Service").and_then(|key| key.split_once('/')) {
            (ObjectRef::new("Service", namespace, name), fault.message.clone())
        } else {
            let node = fault.name_of("Node").filter(|_| sender == Sender::First).unwrap_or(me);
            (ObjectRef::new("Node", "", node), format!("{}: {}", fault.object, fault.message))
        };
    Some(Event { event_type: EventType::Warning, reason, message, object, source: COMPONENT, details: None })
}

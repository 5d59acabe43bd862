//! Reports of a node: status objects, events and log lines. The desired state is compared with the written one, so that nothing is written
//! twice and failed writes are retried.

mod assigned;
mod drain;
mod rate_limit;
mod reflectors;
mod report;
mod sessions;

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::net::IpAddr;
use std::ops::Bound;
use std::sync::Arc;
use std::time::Duration;

use ferrolb_api::EventReason;
use ferrolb_config::{Conflict, Interfaces, ObjectRef, Problem};
use ferrolb_gossip::NodeName;
use ferrolb_source::{ConfigurationState, Event, EventType, KernelSetting, NodeNetwork, ObjectKey, Protocol};
use smallvec::SmallVec;

use self::rate_limit::RateLimit;
pub use self::report::{Key, Report};
pub use self::sessions::SessionStatuses;
use self::sessions::Sessions;
use super::journal::JournalEntry;
use super::time::Time;
use crate::checks::reachability::Unreachable;
use crate::plan::{DrainPhase, NodePlan, RouteConflict};

/// Name of the program in Kubernetes events and in records.
pub(crate) const COMPONENT: &str = "ferrolb-speaker";
/// Delay before failed writes are retried.
const RETRY: Duration = Duration::from_secs(5);
/// The same while the controller does not know of a dead node.
const URGENT_RETRY: Duration = Duration::from_secs(1);
/// Interval at which status objects on an API server are written again, since other clients may change or delete them. The writer watches
/// the objects and calls the API server only for those that differ.
const REASSERT: Duration = Duration::from_secs(30);
/// Number of status objects that are written again at a time.
const REASSERT_BATCH: usize = 1000;

/// The status of a Service that this node announces over one protocol.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
struct ServiceStatus {
    details: Arc<Details>,
    /// Sorted.
    addresses: SmallVec<IpAddr, 1>,
}

/// The part of a status that many Services share.
#[derive(Debug, Clone, Default, PartialEq, Eq, PartialOrd, Ord)]
struct Details {
    /// The namespace of status objects.
    namespace: Arc<str>,
    /// Names of the interfaces (L2) or of the peers (BGP).
    via: Arc<[String]>,
}

/// The desired and the written status of a Service. There may be thousands.
#[derive(Debug, Default)]
struct Entry {
    /// `None`: the Service is not announced from here.
    desired: Option<Arc<ServiceStatus>>,
    /// Content of the status object; `None`: the object does not exist, or must be written again.
    written: Option<Arc<ServiceStatus>>,
    /// The status at the last event `nodeAssigned`.
    assigned: Option<Arc<ServiceStatus>>,
    /// The move that the next such event names.
    moved: Option<Arc<JournalEntry>>,
    events: Option<RateLimit>,
}

/// The reported and the desired state of a node.
#[derive(Debug)]
pub(super) struct Reports {
    node: String,
    /// The namespace of status objects; empty before the first state of the source.
    namespace: Arc<str>,
    services: BTreeMap<Key, Entry>,
    /// The route reflectors of the last plan; `None`: there is no mesh.
    reflectors: Option<BTreeSet<String>>,
    route_conflicts: Vec<RouteConflict>,
    /// Progress of this draining node's withdrawal of its Services over BGP; `None`: it is not draining, or no other node advertises them.
    draining: Option<DrainPhase>,
    sessions: Sessions,
    /// Kernel settings to change.
    kernel: Vec<KernelSetting>,
    state: Option<ConfigurationState>,
    state_written: bool,
    /// The networks that this node is in; `None`: not known yet.
    network: Option<NodeNetwork>,
    network_written: bool,
    /// The dead nodes; `None`: they are not reported.
    health: Option<BTreeMap<NodeName, Unreachable>>,
    /// Reports that could not be written, until `retry_at`.
    unwritten: Vec<Report>,
    retry_at: Option<Time>,
    /// Time at which status objects are written again; `None`: only ferrolb changes them.
    reassert_at: Option<Time>,
    /// The last Service whose status was written again.
    reasserted: Option<Key>,
    outputs: VecDeque<Report>,
    /// The next Service whose status may differ from the written one. There may be thousands, so each report is built when it is polled.
    next_status: Option<Key>,
    /// Services whose event `nodeAssigned` is due.
    assigned: VecDeque<Key>,
    /// Addresses whose event waits for the first frame of their move.
    unsent: BTreeSet<IpAddr>,
}

// === impl Entry ===

impl Entry {
    /// The report that writes the desired status; `None`: it equals the written one.
    fn write(&mut self, key: &Key) -> Option<Report> {
        let report = match (&self.desired, &self.written) {
            (None, Some(written)) => {
                tracing::info!(service = %key.0, protocol = key.1.name(), "no longer announced from this node");
                // With L2, the status of another node may have replaced this one already.
                Report::Withdrawn { namespace: Arc::clone(&written.details.namespace), key: key.clone() }
            }
            (Some(desired), written) if written.as_ref() != Some(desired) => {
                let Details { namespace, via } = Details::clone(&desired.details);
                Report::Announced { namespace, key: key.clone(), via }
            }
            (Some(_) | None, _) => return None,
        };
        self.written.clone_from(&self.desired);
        Some(report)
    }
}

// === impl Reports ===

impl Reports {
    /// Creates the empty reports of the named node.
    pub(super) fn new(node: &str) -> Self {
        Self {
            node: node.to_owned(),
            namespace: Arc::default(),
            services: BTreeMap::new(),
            reflectors: None,
            route_conflicts: Vec::new(),
            draining: None,
            sessions: Sessions::default(),
            kernel: Vec::new(),
            state: None,
            state_written: false,
            network: None,
            network_written: false,
            health: None,
            unwritten: Vec::new(),
            retry_at: None,
            reassert_at: None,
            reasserted: None,
            outputs: VecDeque::new(),
            next_status: None,
            assigned: VecDeque::new(),
            unsent: BTreeSet::new(),
        }
    }

    /// Enables the periodic rewrite of status objects, which other clients may change.
    pub(super) fn share_statuses(&mut self) {
        self.reassert_at = Some(Time::default() + REASSERT);
    }

    /// Enables reports of dead nodes. The first one is empty, so that the controller counts this node.
    pub(super) fn enable_health(&mut self) {
        self.health = Some(BTreeMap::new());
        self.outputs.push_back(Report::Health(BTreeMap::new()));
    }

    pub(super) const fn has_health(&self) -> bool {
        self.health.is_some()
    }

    /// Sets the dead nodes.
    pub(super) fn health(&mut self, dead: BTreeMap<NodeName, Unreachable>) {
        if let Some(reported) = self.health.as_mut().filter(|reported| **reported != dead) {
            reported.clone_from(&dead);
            self.outputs.push_back(Report::Health(dead));
        }
    }

    /// The next report to write. Statuses and events of announced Services come last, since they may fill the writer's queue.
    pub(super) fn poll(&mut self) -> Option<Report> {
        let report = self.outputs.pop_front().or_else(|| self.poll_status()).or_else(|| self.poll_assigned());
        if report.is_none() {
            // An empty queue keeps its memory otherwise.
            (self.outputs, self.assigned) = Default::default();
        }
        report
    }

    /// The next status of a Service that differs from the written one.
    fn poll_status(&mut self) -> Option<Report> {
        let mut rest = self.services.range_mut(self.next_status.take()?..);
        let Some((key, report)) = rest.find_map(|(key, entry)| Some((key, entry.write(key)?))) else {
            self.services
                .retain(|_, entry| entry.desired.is_some() || entry.written.is_some() || entry.events.is_some());
            return None;
        };
        self.next_status = Some(key.clone());
        Some(report)
    }

    /// Time at which to call [`expire`](Self::expire).
    pub(super) fn next_deadline(&self) -> Option<Time> {
        self.retry_at.into_iter().chain(self.reassert_at).min()
    }

    /// Retries failed and rate-limited writes, and rewrites the next batch of statuses.
    pub(super) fn expire(&mut self, now: Time) {
        if self.retry_at.is_some_and(|at| at <= now) {
            self.retry_at = None;
            for report in std::mem::take(&mut self.unwritten) {
                self.repeat(report);
            }
        }
        if self.reassert_at.is_some_and(|at| at <= now) {
            self.reassert_at = Some(now + REASSERT);
            self.state_written = false;
            self.sessions.reassert();
            let after = self.reasserted.take();
            let start = after.as_ref().map_or(Bound::Unbounded, Bound::Excluded);
            let rest = self.services.range_mut((start, Bound::Unbounded)).filter(|(_, entry)| entry.desired.is_some());
            let (mut count, mut last) = (0, None);
            for (key, entry) in rest.take(REASSERT_BATCH) {
                entry.written = None;
                (count, last) = (count + 1, Some(key));
            }
            self.reasserted = last.filter(|_| count == REASSERT_BATCH).cloned();
        }
        self.flush(now);
    }

    /// Queues failed reports for a retry.
    pub(super) fn unwritten(&mut self, now: Time, reports: Vec<Report>) {
        let is_urgent = reports.iter().any(|report| matches!(report, Report::Health(dead) if !dead.is_empty()));
        self.unwritten.extend(reports);
        self.schedule_retry(Some(now + if is_urgent { URGENT_RETRY } else { RETRY }));
    }

    /// Marks the object of a report for another write or removal, according to the current desired state. Events are not retried.
    fn repeat(&mut self, report: Report) {
        match report {
            Report::Event(_) => {}
            Report::Announced { key, .. } | Report::Withdrawn { key, .. } => {
                let entry = self.services.entry(key).or_default();
                let details = || Details { namespace: Arc::clone(&self.namespace), ..Details::default() };
                let unknown = || Arc::new(ServiceStatus { details: Arc::new(details()), ..ServiceStatus::default() });
                entry.written = entry.desired.is_none().then(unknown);
            }
            Report::Session { session, .. } => self.sessions.repeat(&self.namespace, session.peer.clone()),
            Report::SessionGone { peer, .. } => self.sessions.repeat(&self.namespace, peer),
            Report::Health(_) => self.outputs.extend(self.health.clone().map(Report::Health)),
            Report::State(_) => self.state_written = false,
            Report::Network { .. } => self.network_written = false,
        }
    }

    fn schedule_retry(&mut self, at: Option<Time>) {
        self.retry_at = self.retry_at.into_iter().chain(at).min();
    }

    /// Sets the statuses of BGP sessions.
    pub(super) fn sessions(&mut self, now: Time, statuses: SessionStatuses) {
        if self.sessions.set(statuses) {
            self.flush_sessions(now);
        }
    }

    fn flush_sessions(&mut self, now: Time) {
        if !self.namespace.is_empty() {
            let later = self.sessions.flush(now, &self.namespace, &mut self.outputs);
            self.schedule_retry(later);
        }
    }

    /// Sets the problems of the configuration; `concerns` selects those of this node. The controller publishes their events.
    pub(super) fn problems(&mut self, problems: &[Problem], concerns: impl Fn(&Problem) -> bool) {
        let own = problems.iter().filter(|problem| !problem.is_error() || concerns(problem));
        let (errors, remarks): (Vec<Problem>, Vec<Problem>) = own.cloned().partition(Problem::is_error);
        let kernel = Some(self.kernel.clone());
        let remarks = remarks.into_iter().chain(self.route_conflicts.iter().map(|conflict| self.remark(conflict)));
        let remarks = remarks.collect();
        self.set_state(ConfigurationState { node: Some(self.node.clone()), errors, remarks, kernel });
    }

    /// Sets the kernel settings to change. They appear in the ConfigurationState.
    pub(super) fn kernel(&mut self, now: Time, settings: Vec<KernelSetting>) {
        if self.kernel == settings {
            return;
        }
        self.kernel = settings;
        if let Some(state) = self.state.clone() {
            self.set_state(ConfigurationState { kernel: Some(self.kernel.clone()), ..state });
        }
        self.flush(now);
    }

    /// Kernel settings to change.
    pub(super) fn kernel_settings(&self) -> &[KernelSetting] {
        &self.kernel
    }

    /// Sets the networks that this node is in.
    pub(super) fn network(&mut self, now: Time, network: NodeNetwork) {
        if self.network.as_ref() != Some(&network) {
            self.network = Some(network);
            self.network_written = false;
            self.flush(now);
        }
    }

    fn set_state(&mut self, state: ConfigurationState) {
        if self.state.as_ref() != Some(&state) {
            self.state = Some(state);
            self.state_written = false;
        }
    }

    /// Sets the namespace of status objects.
    pub(super) fn set_namespace(&mut self, namespace: &str) {
        if *self.namespace != *namespace {
            self.namespace = namespace.into();
        }
    }

    /// Applies a new plan.
    pub(super) fn plan(&mut self, plan: &NodePlan) {
        let mut statuses = statuses(plan, &self.namespace);
        for (key, entry) in &mut self.services {
            // An equal status is kept, since the written one shares its memory.
            entry.desired = match (statuses.remove(key), entry.desired.take()) {
                (Some(status), Some(before)) if *before == status => Some(before),
                (status, _) => status.map(Arc::new),
            };
        }
        let new = |(key, status)| (key, Entry { desired: Some(Arc::new(status)), ..Entry::default() });
        self.services.append(&mut statuses.into_iter().map(new).collect());
        self.route_conflicts(&plan.bgp.conflicts);
        self.drain(plan);
    }

    /// Reports every difference between the desired and the written state.
    pub(super) fn flush(&mut self, now: Time) {
        if self.namespace.is_empty() {
            return;
        }
        self.next_status = self.services.keys().next().cloned();
        let later = self.queue_assigned(now);
        if let Some(state) = self.state.as_ref().filter(|_| !self.state_written) {
            self.outputs.push_back(Report::State(state.clone()));
            self.state_written = true;
        }
        if let Some(network) = self.network.clone().filter(|_| !self.network_written) {
            self.outputs.push_back(Report::Network { namespace: Arc::clone(&self.namespace), network });
            self.network_written = true;
        }
        self.schedule_retry(later);
        self.flush_sessions(now);
    }

    /// Reports new route conflicts between Services: in the ConfigurationState, and in an event of the Service whose value is overruled.
    fn route_conflicts(&mut self, conflicts: &[RouteConflict]) {
        if self.route_conflicts == conflicts {
            return;
        }
        let same = |a: &RouteConflict, b: &RouteConflict| {
            a.attribute == b.attribute
                && a.used.advertisement == b.used.advertisement
                && a.overruled.advertisement == b.overruled.advertisement
        };
        let before = std::mem::replace(&mut self.route_conflicts, conflicts.to_vec());
        for new in conflicts.iter().filter(|new| !before.iter().any(|known| same(known, new))) {
            self.event(
                EventType::Warning,
                EventReason::ConflictingAdvertisements,
                new.to_string(),
                &new.overruled.service,
            );
        }
        if let Some(mut state) = self.state.clone() {
            let old: Vec<Problem> = before.iter().map(|conflict| self.remark(conflict)).collect();
            state.remarks.retain(|remark| !old.contains(remark));
            state.remarks.extend(conflicts.iter().map(|conflict| self.remark(conflict)));
            self.set_state(state);
        }
    }

    /// A route conflict as a remark of the ConfigurationState.
    fn remark(&self, conflict: &RouteConflict) -> Problem {
        let RouteConflict { attribute, overruled, .. } = conflict;
        let object = ObjectRef::new("BGPAdvertisement", &*self.namespace, &*overruled.advertisement);
        // The MED is a field of BGPAdvertisementOptions.
        let field = if *attribute == Conflict::Med { String::new() } else { format!("spec.{attribute}") };
        let value = overruled.value.to_string();
        Problem::new(object, field, value, conflict.to_string()).announcement()
    }

    fn event(&mut self, event_type: EventType, reason: EventReason, message: String, service: &ObjectKey) {
        self.send(service_event(event_type, reason, message, service));
    }

    fn send(&mut self, event: Event) {
        self.outputs.push_back(Report::Event(event));
    }
}

/// Logs an event of a Service, and returns it.
fn service_event(event_type: EventType, reason: EventReason, message: String, service: &ObjectKey) -> Event {
    tracing::info!(service = %service, reason = reason.as_str(), "{message}");
    let object = ObjectRef::new("Service", &*service.namespace, &*service.name);
    Event { event_type, reason, message, object, source: COMPONENT, details: None }
}

/// The desired status of every Service that a plan announces.
fn statuses(plan: &NodePlan, namespace: &Arc<str>) -> BTreeMap<Key, ServiceStatus> {
    let mut statuses: BTreeMap<Key, ServiceStatus> = BTreeMap::new();
    let mut known: BTreeSet<Arc<Details>> = BTreeSet::new();
    let mut details = |via: Vec<String>| {
        let details = Details { namespace: Arc::clone(namespace), via: via.into() };
        known.get(&details).cloned().unwrap_or_else(|| {
            let new = Arc::new(details);
            known.insert(Arc::clone(&new));
            new
        })
    };
    for announcement in &plan.l2 {
        for service in &announcement.services {
            let status = statuses.entry((service.clone(), Protocol::Layer2)).or_insert_with(|| ServiceStatus {
                details: details(match &announcement.interfaces {
                    Interfaces::All | Interfaces::AllAnd(_) => Vec::new(),
                    Interfaces::Named(names) => names.iter().cloned().collect(),
                }),
                addresses: SmallVec::new(),
            });
            // The plan has each address once, in order.
            status.addresses.push(announcement.vip);
        }
    }
    // A Service that no peer receives is not announced.
    for (service, advertised) in plan.bgp.services.iter().filter(|(_, advertised)| !advertised.peers.is_empty()) {
        let status = ServiceStatus {
            details: details(advertised.peers.iter().map(ToString::to_string).collect()),
            addresses: advertised.addresses.iter().copied().collect(),
        };
        statuses.insert((service.clone(), Protocol::Bgp), status);
    }
    statuses
}

#[cfg(test)]
mod tests;

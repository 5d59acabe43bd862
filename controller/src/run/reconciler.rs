//! The reconciler: the configuration in force, the assignments that follow from it, and what has to be written and
//! published.
//!
//! The reconciler never blocks. [`Reconciler::next_write`] returns the next write, and [`Reconciler::finish`] takes its result.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, LazyLock};
use std::time::Instant;

use ferrolb_api::EventReason;
use ferrolb_api::v1beta1::IPAddressPoolStatus;
use ferrolb_config::{Class, Config, InForce, ObjectRef, Problem};
use ferrolb_source::{
    Cluster, ConfigurationState, Event, EventType, Node, ObjectKey, SkippedObject, WriteError, WriteErrorClass,
};

use super::backoff::Backoff;
use super::unserved::{Unserved, pending};
use crate::COMPONENT;
use crate::assignments::{Assignments, ServiceEvent, StatusWrite};
use crate::metrics::Metrics;
use crate::write_state::WriteState;

/// A status to write.
#[derive(Debug, Clone, PartialEq)]
pub(super) enum Write {
    /// The addresses of a Service.
    Service(StatusWrite),
    /// The counters of a pool.
    Pool(ObjectKey, IPAddressPoolStatus),
    /// Whether the configuration is in force.
    Configuration(ConfigurationState),
}

/// The desired status and write state of an object other than a Service.
#[derive(Debug)]
struct ObjectStatus<T> {
    desired: T,
    write: WriteState,
}

/// The configuration in force, the assignments, and what has to be written and published.
#[derive(Debug)]
pub(super) struct Reconciler {
    class: Option<String>,
    pub(super) assignments: Assignments,
    unserved: Unserved,
    /// Whether the warnings of waiting Services say that the newest configuration is refused.
    warns_of_refusal: bool,
    pub(super) metrics: Metrics,
    pub(super) backoff: Backoff,
    in_force: InForce,
    /// Namespace of the configuration in force.
    namespace: String,
    /// Pools that overlap with addresses of the cluster.
    overlaps: Vec<Problem>,
    /// The configuration and the nodes from which `overlaps` was computed.
    overlaps_of: Option<Arc<Config>>,
    nodes: BTreeMap<String, Arc<Node>>,
    /// Gateways of the return path that no node has.
    unused_gateways: Vec<Problem>,
    /// Problems that were published.
    reported: Vec<Problem>,
    skipped: BTreeSet<SkippedObject>,
    pools: BTreeMap<ObjectKey, ObjectStatus<IPAddressPoolStatus>>,
    /// Statuses of pools as last observed.
    observed_pools: BTreeMap<ObjectKey, IPAddressPoolStatus>,
    state: Option<ObjectStatus<ConfigurationState>>,
    events: Vec<Event>,
}

// === impl ObjectStatus ===

impl<T: PartialEq> ObjectStatus<T> {
    fn new(desired: T) -> Self {
        Self { desired, write: WriteState::Due }
    }

    fn set(&mut self, desired: T) {
        if self.desired != desired {
            self.desired = desired;
            self.write = self.write.changed();
        }
    }

    /// Marks a due write as in flight, and returns the status to write.
    fn begin_write(&mut self) -> Option<&T> {
        self.write.is_due().then(|| {
            self.write = WriteState::InFlight { changed: false };
            &self.desired
        })
    }

    fn finish(&mut self, result: Result<(), &WriteError>) {
        self.write = if result.is_ok() { self.write.written() } else { self.write.failed() };
    }
}

// === impl Reconciler ===

impl Reconciler {
    /// `class`: the `loadBalancerClass` that is served; `None`: Services without one.
    pub(super) fn new(class: Option<String>, metrics: Metrics) -> Self {
        Self {
            assignments: Assignments::new(class.clone()),
            unserved: Unserved::default(),
            warns_of_refusal: false,
            class,
            metrics,
            backoff: Backoff::default(),
            in_force: InForce::default(),
            namespace: String::new(),
            overlaps: Vec::new(),
            overlaps_of: None,
            nodes: BTreeMap::new(),
            unused_gateways: Vec::new(),
            reported: Vec::new(),
            skipped: BTreeSet::new(),
            pools: BTreeMap::new(),
            observed_pools: BTreeMap::new(),
            state: None,
            events: Vec::new(),
        }
    }

    /// Whether the process is ready: a configuration is in force, or one was read and refused. Fixing a refused configuration
    /// needs the webhooks of this process. With a missing CRD nothing can be fixed, so the process is not ready.
    pub(super) fn is_ready(&self) -> bool {
        let missing = |it: &Problem| it.class == Class::Invalid && &*it.object.kind == "CustomResourceDefinition";
        let installed = |problems: &[Problem]| !problems.iter().any(missing);
        self.is_configured() || self.in_force.problems().is_some_and(installed)
    }

    /// Whether a configuration is in force.
    pub(super) fn is_configured(&self) -> bool {
        self.in_force.config().is_some()
    }

    /// The problems for which the latest configuration was refused.
    pub(super) fn errors(&self) -> &[Problem] {
        self.in_force.refused()
    }

    /// Skipped objects and problems, a sentence each, for the output of `--once`.
    pub(super) fn remarks(&self) -> Vec<String> {
        let left_out = self.skipped.iter().map(|skipped| format!("left out: {skipped}"));
        left_out.chain(self.reported.iter().map(ToString::to_string)).collect()
    }

    /// Starts leading: publishes all current problems.
    pub(super) fn start_leading(&mut self) {
        self.events.clear();
        self.reported.clear();
        self.metrics.leader.set(1);
        self.publish_problems();
    }

    /// Stops leading: drops all assignments. They are later claimed again from the statuses in the source.
    pub(super) fn stop_leading(&mut self) {
        self.assignments = Assignments::new(self.class.clone());
        self.unserved = Unserved::default();
        self.pools.clear();
        self.state = None;
        self.events.clear();
        // Only the leader exports pool metrics.
        self.metrics.pools(self.assignments.allocator());
        self.metrics.refused(0);
        self.metrics.pending(0);
        self.metrics.leader.set(0);
    }

    /// Periodic work, to call every few seconds. Restores a changed or deleted `ConfigurationState` (an intact one costs no
    /// request), and repeats the warnings of Services that wait for an address.
    pub(super) fn tick(&mut self, now: Instant) {
        if let Some(state) = self.state.as_mut().filter(|state| state.write == WriteState::Settled) {
            state.write = WriteState::Due;
        }
        self.assignments.statuses.remind(now);
        self.warn_unserved(now);
    }

    fn warn_unserved(&mut self, now: Instant) {
        for (key, event) in self.unserved.take_due(now) {
            self.events.push(self.service_event(&key, &event));
        }
    }

    /// Validates the configuration and puts it in force. If it is invalid, the last good one stays in force.
    pub(super) fn configure(&mut self, cluster: &Cluster) {
        if cluster.reading {
            return;
        }
        let skipped: BTreeSet<SkippedObject> = cluster.skipped.iter().cloned().collect();
        for new in skipped.difference(&self.skipped) {
            tracing::info!(object = %new.object, place = new.place, reason = new.reason, "left out");
        }
        self.skipped = skipped;
        let mut changed = self.in_force.offer(&cluster.resources, &cluster.problems, Problem::forbids_allocation);
        if let Some(problem) = self.in_force.candidate().and_then(|config| self.address_at_risk(cluster, config)) {
            let unread: Vec<Problem> = [&cluster.problems[..], &[problem], &cluster.suspects].concat();
            changed |= self.in_force.offer(&cluster.resources, &unread, Problem::forbids_allocation);
        }
        if self.in_force.commit() {
            let pools = self.in_force.config().map_or(0, |config| config.pools.len());
            tracing::info!(pools, "configuration active");
        }
        if !self.in_force.is_stale() {
            self.namespace.clone_from(&cluster.namespace);
        }
        if changed {
            self.publish_problems();
            self.metrics.config_loaded.set(i64::from(self.is_configured()));
            self.metrics.config_stale.set(i64::from(self.in_force.is_stale()));
        }
    }

    /// The problem of the first served Service with an address that is in no pool of `config`, but may be in a pool of a
    /// [suspect](Cluster::suspects).
    fn address_at_risk(&self, cluster: &Cluster, config: &Config) -> Option<Problem> {
        if cluster.suspects.is_empty() {
            return None;
        }
        let served = cluster.services.iter().filter(|(_, service)| service.is_ours(self.class.as_deref()));
        let mut addresses = served.flat_map(|(key, service)| service.ingress.iter().map(move |ip| (key, *ip)));
        let (key, ip) = addresses.find(|(_, ip)| config.pool_of(&[*ip]).is_none())?;
        // The event of this problem is in the Service's namespace, so it quotes nothing of the suspects.
        let mut suspects: Vec<String> = cluster.suspects.iter().map(|suspect| suspect.object.to_string()).collect();
        suspects.dedup();
        let message = format!("is in no pool, but may be in one that was not read ({})", suspects.join("; "));
        let object = ObjectRef::new("Service", Arc::clone(&key.namespace), Arc::clone(&key.name));
        Some(Problem::new(object, "status.loadBalancer.ingress", ip.to_string(), message))
    }

    /// Publishes new problems, and brings the `ConfigurationState` up to date.
    fn publish_problems(&mut self) {
        let problems = self.in_force.problems().unwrap_or_default();
        let all: Vec<Problem> = problems.iter().chain(&self.overlaps).chain(&self.unused_gateways).cloned().collect();
        for problem in all.iter().filter(|problem| !self.reported.contains(problem)) {
            tracing::warn!(object = %problem.object, field = problem.field, value = problem.value, "{}", problem.message);
            self.events.push(Event {
                event_type: EventType::Warning,
                reason: if problem.class == Class::WithoutEffect {
                    EventReason::WithoutEffect
                } else {
                    EventReason::ConfigurationError
                },
                message: problem.to_string(),
                object: problem.object.clone(),
                source: COMPONENT,
                details: None,
            });
        }
        self.reported.clone_from(&all);
        let errors = self.in_force.refused().to_vec();
        let remarks = all.into_iter().filter(|problem| !errors.contains(problem)).collect();
        let state = ConfigurationState { node: None, errors, remarks, kernel: None };
        match &mut self.state {
            Some(known) => known.set(state),
            None => self.state = Some(ObjectStatus::new(state)),
        }
    }

    /// Brings assignments, counters and metrics up to date.
    pub(super) fn reconcile(&mut self, cluster: &Cluster, now: Instant) {
        self.metrics.updates.inc();
        self.metrics.pending(pending(cluster, self.class.as_deref()).count());
        let Some(config) = self.in_force.config().cloned() else {
            self.unserved.update(cluster, self.class.as_deref(), now);
            self.warn_unserved(now);
            return;
        };
        self.unserved = Unserved::default();

        // Services that wait may wait for the refused configuration.
        let is_refused = !self.errors().is_empty();
        if is_refused && !self.warns_of_refusal {
            self.assignments.statuses.remind_all(now);
        }
        self.warns_of_refusal = is_refused;

        self.assignments.update(cluster, &config, now);
        self.metrics.pools(self.assignments.allocator());
        self.metrics.refused(self.assignments.statuses.refused_count());
        self.update_pools(cluster);
        self.find_overlaps(cluster, &config);
        self.find_unused_gateways(cluster, &config);
    }

    fn find_unused_gateways(&mut self, cluster: &Cluster, config: &Config) {
        let unused = config.unused_gateways(cluster.node_networks.values().flat_map(|network| &network.addresses));
        if !cluster.node_networks.is_empty() && unused != self.unused_gateways {
            self.unused_gateways = unused;
            self.publish_problems();
        }
    }

    fn update_pools(&mut self, cluster: &Cluster) {
        let statuses = self.assignments.pool_statuses().into_iter();
        let statuses: BTreeMap<ObjectKey, IPAddressPoolStatus> =
            statuses.map(|(name, status)| (ObjectKey::new(self.namespace.clone(), name), status)).collect();
        self.pools.retain(|key, _| statuses.contains_key(key));
        for (key, status) in statuses {
            let observed = cluster.pool_statuses.get(&key);
            // The status is neither what was written here nor what it was before: another client has written it.
            let is_foreign = observed != Some(&status) && observed != self.observed_pools.get(&key);
            let pool = self.pools.entry(key).or_insert_with(|| ObjectStatus::new(status));
            pool.set(status);
            if is_foreign {
                pool.write = pool.write.changed();
            }
        }
        self.observed_pools.clone_from(&cluster.pool_statuses);
    }

    /// Finds pools that overlap with addresses of the cluster. This visits all Services, so it runs only when pools or nodes change.
    fn find_overlaps(&mut self, cluster: &Cluster, config: &Arc<Config>) {
        let is_same = self.overlaps_of.as_ref().is_some_and(|before| Arc::ptr_eq(before, config));
        if is_same && self.nodes == cluster.nodes {
            return;
        }
        self.overlaps_of = Some(Arc::clone(config));
        self.nodes.clone_from(&cluster.nodes);
        let overlaps = self.assignments.overlaps(cluster);
        if overlaps != self.overlaps {
            self.overlaps = overlaps;
            self.publish_problems();
        }
    }

    /// Whether a pool of this name is configured.
    pub(super) fn has_pool(&self, key: &ObjectKey) -> bool {
        *key.namespace == *self.namespace && self.assignments.allocator().pool(&key.name).is_some()
    }

    /// The next status to write. Services come first, since clients wait for their addresses; all others when no write
    /// is in flight, so that the counters of a pool are written once for many Services.
    pub(super) fn next_write(&mut self, in_flight: usize, now: Instant) -> Option<Write> {
        if self.backoff.is_throttled(now) {
            return None;
        }
        if let Some(status) = self.assignments.statuses.next_write() {
            return Some(Write::Service(status));
        }
        if in_flight > 0 {
            return None;
        }
        let pool = self.pools.iter_mut().find_map(|(key, pool)| Some(Write::Pool(key.clone(), *pool.begin_write()?)));
        pool.or_else(|| Some(Write::Configuration(self.state.as_mut()?.begin_write()?.clone())))
    }

    /// Takes the result of a write.
    pub(super) fn finish(&mut self, write: &Write, result: Result<(), &WriteError>, now: Instant) {
        if let Err(error) = result {
            self.log_failure(error);
        }
        let statuses = &mut self.assignments.statuses;
        match (write, result) {
            (Write::Service(write), Ok(())) => {
                let StatusWrite { key, status, .. } = write;
                tracing::info!(service = %key, ips = ?status.ips, pool = status.pool.as_deref(), "status written");
                statuses.written(write);
            }
            (Write::Service(write), Err(error)) if error.class == WriteErrorClass::Refused => {
                if statuses.refused(write, &error.source.to_string(), now) {
                    self.metrics.status_refused.inc();
                }
            }
            (Write::Service(write), Err(error)) => {
                statuses.failed(write);
                if error.class == WriteErrorClass::Failed {
                    statuses.count_failure(write, &error.source.to_string(), now);
                }
            }
            (Write::Pool(key, _), _) => {
                if let Some(pool) = self.pools.get_mut(key) {
                    pool.finish(result);
                }
            }
            (Write::Configuration(_), _) => {
                if let Some(state) = &mut self.state {
                    state.finish(result);
                }
            }
        }
        self.metrics.refused(self.assignments.statuses.refused_count());
        match result {
            Ok(()) if !self.has_failed() => self.backoff.succeeded(),
            Ok(()) => {}
            // A refused Service backs off on its own.
            Err(error) if error.class == WriteErrorClass::Refused && matches!(write, Write::Service(_)) => {}
            Err(error) => self.backoff.failed(error.retry_after, now),
        }
    }

    fn log_failure(&self, error: &WriteError) {
        let reason = ferrolb_daemon::error_chain(error);
        match error.class {
            WriteErrorClass::Failed | WriteErrorClass::Refused => {
                tracing::error!(error = reason, "status not written");
                self.metrics.update_errors.inc();
            }
            WriteErrorClass::Conflict | WriteErrorClass::Gone => {
                tracing::debug!(error = reason, "status not written: the object has changed and is reconciled again");
            }
        }
    }

    /// Whether a write waits to be tried again with all others that failed.
    fn has_failed(&self) -> bool {
        let mut others = self.pools.values().map(|pool| pool.write).chain(self.state.iter().map(|state| state.write));
        self.assignments.statuses.has_failed() || others.any(|write| write == WriteState::Failed)
    }

    /// The time at which to call [`handle_deadline`](Self::handle_deadline).
    pub(super) fn next_deadline(&self, now: Instant) -> Option<Instant> {
        let deadlines = [
            self.backoff.next_deadline(now),
            self.assignments.statuses.next_refused(),
            self.assignments.next_deadline(),
        ];
        deadlines.into_iter().flatten().min()
    }

    /// Queues the writes whose backoff has expired. Returns whether to reconcile: a grace period, or the backoff that all failed writes
    /// share, has expired.
    pub(super) fn handle_deadline(&mut self, now: Instant) -> bool {
        self.assignments.statuses.retry_refused(now);
        if !self.backoff.is_over(now) {
            return self.assignments.next_deadline().is_some_and(|deadline| deadline <= now);
        }
        self.assignments.statuses.retry_failed();
        for pool in self.pools.values_mut() {
            pool.write = pool.write.retried();
        }
        if let Some(state) = &mut self.state {
            state.write = state.write.retried();
        }
        true
    }

    /// The events to publish now.
    pub(super) fn take_events(&mut self) -> Vec<Event> {
        let mut events = std::mem::take(&mut self.events);
        let of_services = self.assignments.statuses.take_events();
        events.extend(of_services.into_iter().map(|(key, event)| self.service_event(&key, &event)));
        events
    }

    /// The event of a Service. A failed allocation names the object for which the newest configuration is refused, but none of
    /// its values: they belong to another namespace.
    fn service_event(&self, key: &ObjectKey, event: &ServiceEvent) -> Event {
        /// Shared by thousands of events.
        static SERVICE: LazyLock<Arc<str>> = LazyLock::new(|| Arc::from("Service"));

        let ServiceEvent { event_type, reason, .. } = *event;
        let mut message = event.message(key);
        if let Some(Problem { object, .. }) = self.errors().first().filter(|_| reason == EventReason::AllocationFailed)
        {
            message = format!(
                "{message}; the newest configuration is rejected because of {object} (details: ferrolb status, or the \
                 controller's log)"
            );
        }
        let object = ObjectRef {
            kind: Arc::clone(&SERVICE),
            namespace: Arc::clone(&key.namespace),
            name: Arc::clone(&key.name),
        };
        Event { event_type, reason, message, object, source: COMPONENT, details: None }
    }
}

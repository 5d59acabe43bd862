//! The assignments of all Services.
//!
//! An assignment takes effect when it is made, not when the source reports it: a written status comes back through the watch with a delay.

mod assign;
mod claims;
mod entry;
mod event;
mod grace;
mod overlaps;
mod pick;
mod previous;
mod request;
mod services;
mod statuses;
mod terminating;
mod unusable;
mod warnings;

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::net::IpAddr;
use std::sync::{Arc, LazyLock};
use std::time::Instant;

use assign::Assigner;
pub(crate) use entry::REMIND_AFTER;
use entry::{Entry, ServiceRef};
use event::Outcome;
pub use event::ServiceEvent;
use ferrolb_api::annotations::{ALLOCATED_FROM_POOL, PREVIOUS_IPS};
use ferrolb_api::v1beta1::IPAddressPoolStatus;
use ferrolb_config::{Config, Labels};
use ferrolb_source::{Addresses, Cluster, EventType, ObjectKey, Service, ServiceStatus};
pub(crate) use grace::GRACE_PERIOD;
use grace::GracePeriods;
use jiff::Timestamp;
use pick::AllocationFailure;
use previous::PreviousAddresses;
use request::{Request, sharing_key};
use services::Difference;
pub use statuses::{StatusWrite, Statuses};
use terminating::Terminating;
use unusable::Nodes;

use crate::allocator::{Allocator, Requester};
use crate::clock;

/// The assignments of all Services.
#[derive(Debug, Default)]
pub struct Assignments {
    /// The statuses to write and the events to publish.
    pub statuses: Statuses,
    /// Whether these assignments are only tried out, and so not logged.
    is_preview: bool,
    class: Option<String>,
    config: Option<Arc<Config>>,
    namespaces: BTreeMap<String, Labels>,
    allocator: Allocator,
    grace: GracePeriods,
    nodes: Nodes,
    /// The addresses that are kept for Services which have vanished from a directory.
    vanished: BTreeMap<IpAddr, ObjectKey>,
    /// Services that got their addresses while the networks of the nodes were not known.
    unchecked: BTreeSet<Arc<ObjectKey>>,
    /// The addresses that were assigned in the last minutes, oldest first.
    recent: VecDeque<(Instant, IpAddr)>,
    /// Services of every type and class in order of key.
    services: Vec<ServiceRef>,
}

/// Whether the controller serves a Service.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Ownership {
    /// A load balancer of the controller's class.
    Served,
    /// A load balancer of another class.
    OtherClass,
    /// `spec.type` is not `LoadBalancer`.
    NoLoadBalancer,
}

/// Changes collected during one update.
#[derive(Debug)]
struct Pass {
    now: Instant,
    timestamp: Timestamp,
    /// Services to reconcile.
    dirty: Vec<ServiceRef>,
    /// Services of other classes that changed.
    other_class: Vec<ServiceRef>,
    /// Whether an address may have become free or easier to share.
    freed: bool,
    terminating: Terminating,
}

/// Extent of a change of the configuration.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum ConfigChange {
    None,
    /// The rules for which Service may have which address changed: all Services are reconciled.
    Rules,
    /// The pools changed: all addresses are claimed again, then all Services are reconciled.
    Pools,
}

// === impl Assignments ===

impl Assignments {
    /// No assignments yet. `class`: the `loadBalancerClass` that is served; `None`: Services without one.
    pub fn new(class: Option<String>) -> Self {
        Self { class, ..Self::default() }
    }

    /// The pools and their usage.
    pub fn allocator(&self) -> &Allocator {
        &self.allocator
    }

    /// The counters of each pool.
    pub fn pool_statuses(&self) -> BTreeMap<String, IPAddressPoolStatus> {
        let status = |name: &str| Some((name.to_owned(), self.allocator.status(name)?));
        self.allocator.pool_names().filter_map(status).collect()
    }

    /// Reconciles every Service that the changes since the last update may affect.
    pub fn update(&mut self, cluster: &Cluster, config: &Arc<Config>, now: Instant) {
        // While some objects cannot be read, a missing Service or Namespace may be among them.
        let is_complete = cluster.authoritative || cluster.is_complete_for_allocation();
        let change = self.reconfigure(cluster, config, is_complete);
        let Difference { mut removed, changed } = services::update(&mut self.services, &cluster.services);
        if !is_complete {
            self.services.append(&mut removed);
            self.services.sort_unstable_by(|a, b| a.key.cmp(&b.key));
        }
        let mut pass = Pass {
            now,
            timestamp: clock::timestamp(now),
            dirty: Vec::new(),
            other_class: Vec::new(),
            freed: false,
            terminating: Terminating::default(),
        };
        for ServiceRef { key, .. } in &removed {
            pass.freed |= self.forget(key);
            pass.freed |= self.allocator.unreserve(key);
            self.allocator.set_previous(key, Addresses::new());
        }
        for service in &changed {
            self.update_service(service.clone(), &mut pass);
        }
        self.keep_all(change, &mut pass);
        self.read_previous(change, &changed);
        self.reserve_all(change, &mut pass);
        self.withhold_external(change, &removed, changed, &mut pass);
        self.withhold_unusable(cluster, change == ConfigChange::Pools, &mut pass);

        pass.freed |= self.grace.is_due(now);
        self.assign_all(pass);
        self.grace.expire(now);
    }

    /// The time at which [`update`](Self::update) has work even without a change.
    pub fn next_deadline(&self) -> Option<Instant> {
        self.grace.next_deadline()
    }

    /// Replaces addresses that are in no pool at once.
    pub(crate) fn disable_grace_periods(&mut self) {
        self.grace.is_disabled = true;
    }

    /// The assignments that a controller of `class` would arrive at, after all grace periods.
    pub fn preview(class: Option<&str>, cluster: &Cluster, config: &Arc<Config>) -> Self {
        let mut assignments = Self { is_preview: true, ..Self::new(class.map(str::to_owned)) };
        assignments.disable_grace_periods();
        assignments.update(cluster, config, clock::now());
        assignments
    }

    /// The reason why a Service lacks an address, or why its request is not served.
    pub fn failure(&self, key: &ObjectKey) -> Option<&ServiceEvent> {
        let (_, warning) = self.statuses.get(key)?.reminder.as_deref()?;
        Some(warning)
    }

    /// Stores the configuration and the namespaces, and returns the extent of their change.
    fn reconfigure(&mut self, cluster: &Cluster, config: &Arc<Config>, is_complete: bool) -> ConfigChange {
        let change = match &self.config {
            Some(before) if Arc::ptr_eq(before, config) => ConfigChange::None,
            Some(before) if before.pools != config.pools => {
                self.grace.reconfigure(before, config);
                ConfigChange::Pools
            }
            Some(before) if before == config => ConfigChange::None,
            Some(_) => ConfigChange::Rules,
            None => ConfigChange::Pools,
        };
        self.config = Some(Arc::clone(config));
        if self.namespaces == cluster.namespaces {
            return change;
        }
        let before = std::mem::replace(&mut self.namespaces, cluster.namespaces.clone());
        if !is_complete {
            for (name, labels) in before {
                self.namespaces.entry(name).or_insert(labels);
            }
        }
        change.max(ConfigChange::Rules)
    }

    /// Forgets a Service. Returns whether it held an address.
    fn forget(&mut self, key: &ObjectKey) -> bool {
        self.statuses.remove(key);
        self.unchecked.remove(key);
        self.allocator.release(key)
    }

    /// Records a new or changed Service.
    fn update_service(&mut self, new: ServiceRef, pass: &mut Pass) {
        let ServiceRef { key, service } = &new;
        let ownership = self.ownership(service);
        // The Services that wait for its address learn that it is being deleted.
        pass.freed |= self.allocator.unreserve(key) || service.awaited_finalizers.is_some();
        let Some(entry) = self.statuses.get(key) else {
            if ownership == Ownership::Served
                || (ownership == Ownership::NoLoadBalancer && has_leftovers(service, self.class.as_deref()))
            {
                self.statuses.insert(key, Entry::new(Arc::clone(service)));
                pass.dirty.push(new);
            } else if ownership == Ownership::OtherClass {
                pass.other_class.push(new);
            }
            return;
        };
        let (observed, before) = (ServiceStatus::from(service.as_ref()), ServiceStatus::from(entry.service.as_ref()));
        let is_replaced = service.version.uid != entry.service.version.uid;
        let is_unchanged = observed == before && !is_replaced;
        pass.freed |= !entry.desired.ips.is_empty()
            && (sharing_key(&entry.service) != sharing_key(service) || entry.service.ports != service.ports);
        let is_written_by_us = !observed.is_empty();
        let is_managed = match ownership {
            Ownership::Served => true,
            // The controller clears a status that it wrote itself, and leaves one that another controller has written since.
            Ownership::OtherClass => is_written_by_us && (is_unchanged || observed.ips == entry.desired.ips),
            // The edit may have removed status and annotations. The address must become a previous one all the same.
            Ownership::NoLoadBalancer => is_written_by_us || !(is_replaced || entry.shows(&observed)),
        };
        if !is_managed {
            pass.freed |= self.forget(key);
            if ownership == Ownership::OtherClass {
                pass.other_class.push(new);
            }
            return;
        }
        let is_reported = self.statuses.change(key, |entry| entry.follow(service, pass.now));
        if is_reported == Some(true) {
            self.statuses.report_overwrites(key, service.status_manager.as_deref());
        }
        pass.dirty.push(new);
    }

    /// Claims the addresses that Services keep. Unchanged Services come first: the holder of an address keeps it, regardless of age.
    fn keep_all(&mut self, change: ConfigChange, pass: &mut Pass) {
        if change == ConfigChange::Pools {
            let pools = self.config.iter().flat_map(|config| config.pools.values());
            self.allocator = Allocator::new(pools).expecting(self.statuses.len());
        }

        let mut services = std::mem::take(&mut pass.dirty);
        services.sort_unstable();
        if change != ConfigChange::None && services.len() < self.statuses.len() {
            let is_unchanged = |service: &ServiceRef| services.binary_search(service).is_err();
            let mut unchanged: Vec<ServiceRef> = self.statuses.services().filter(is_unchanged).collect();
            unchanged.sort_unstable();
            services.splice(..0, unchanged);
        }

        for service in &services {
            self.keep(&service.key, pass);
        }
        pass.dirty = services;
    }

    fn keep(&mut self, key: &Arc<ObjectKey>, pass: &mut Pass) {
        pass.freed |= self.step(key, pass, |mut assigner| assigner.keep()) == Some(true);
    }

    /// Reads the previous addresses of Services that are no load balancers at present.
    fn read_previous(&mut self, change: ConfigChange, changed: &[ServiceRef]) {
        let services = if change == ConfigChange::Pools { &self.services } else { changed };
        for ServiceRef { key, service } in services.iter().filter(|known| self.statuses.get(&known.key).is_none()) {
            self.allocator.set_previous(key, PreviousAddresses::parse(service.annotations.get(PREVIOUS_IPS)).ips());
        }
    }

    /// Takes one step of the assignment of a Service.
    fn step<T>(&mut self, key: &Arc<ObjectKey>, pass: &Pass, step: impl FnOnce(Assigner<'_>) -> T) -> Option<T> {
        static NO_LABELS: LazyLock<Labels> = LazyLock::new(Labels::new);

        let Entry { service, desired, .. } = self.statuses.get(key)?;
        let (families, request) = match AllocationFailure::of_cluster_ips(service) {
            _ if !service.is_ours(self.class.as_deref()) => (&[][..], Ok(Request::default())),
            Some(failure) => (&[][..], Err(failure)),
            None => (&*service.cluster_families, Request::of(service, &desired.ips, &self.allocator)),
        };
        let sharing = sharing_key(service);
        let requester = Requester {
            key,
            labels: &service.labels,
            namespace_labels: self.namespaces.get(&*key.namespace).unwrap_or(&NO_LABELS),
            sharing: sharing.as_ref(),
            ports: &service.ports,
        };

        // A Service from a backup has the annotations of another object, and no status.
        let is_copy = desired.ips.is_empty() && desired.pool.is_some();
        Some(step(Assigner {
            allocator: &mut self.allocator,
            grace: &mut self.grace,
            requester,
            service,
            families,
            invalid: request.as_ref().err().cloned(),
            request: request.unwrap_or_default(),
            status: desired,
            previous: PreviousAddresses::parse(desired.previous.as_deref().filter(|_| !is_copy)),
            terminating: &pass.terminating,
            now: pass.now,
            timestamp: pass.timestamp,
        }))
    }

    /// Reserves the addresses in the status of Services of other classes, and marks the holders of these addresses for reconciliation.
    fn reserve_all(&mut self, change: ConfigChange, pass: &mut Pass) {
        let mut others = std::mem::take(&mut pass.other_class);
        if change == ConfigChange::Pools {
            let is_other = |ServiceRef { key, service }: &&ServiceRef| {
                self.ownership(service) == Ownership::OtherClass && self.statuses.get(key).is_none()
            };
            others = self.services.iter().filter(is_other).cloned().collect();
        }
        for ServiceRef { key, service } in others.iter().filter(|other| !other.service.ingress.is_empty()) {
            self.allocator.reserve(key, &service.ingress);
            for ip in self.allocator.reserves(key) {
                pass.dirty.extend(self.allocator.holders(*ip).iter().filter_map(|key| self.service_ref(key)));
            }
        }
    }

    /// Withholds the `spec.externalIPs` of Services of every type and class, and marks the holders of these addresses for
    /// reconciliation.
    fn withhold_external(
        &mut self,
        change: ConfigChange,
        removed: &[ServiceRef],
        mut changed: Vec<ServiceRef>,
        pass: &mut Pass,
    ) {
        if change == ConfigChange::Pools {
            changed = self.services.iter().filter(|known| !known.service.external_ips.is_empty()).cloned().collect();
        }

        let mut affected = Vec::new();
        for ServiceRef { key, .. } in removed {
            affected.extend(self.allocator.set_external(key, &[], None));
        }
        for ServiceRef { key, service } in &changed {
            affected.extend(self.allocator.set_external(key, &service.external_ips, service.sharing_annotation()));
        }
        pass.freed |= !affected.is_empty();

        affected.extend(changed.iter().flat_map(|changed| &changed.service.external_ips));
        for ip in affected {
            pass.dirty.extend(self.allocator.holders(ip).iter().filter_map(|key| self.service_ref(key)));
        }
    }

    fn service_ref(&self, key: &Arc<ObjectKey>) -> Option<ServiceRef> {
        let service = Arc::clone(&self.statuses.get(key)?.service);
        Some(ServiceRef { key: Arc::clone(key), service })
    }

    fn reconcile(&mut self, key: &Arc<ObjectKey>, pass: &Pass) {
        let Some(entry) = self.statuses.get(key) else { return };
        let mut outcome = Outcome::new(entry.fingerprints.clone());
        let Some(desired) = self.step(key, pass, |mut assigner| assigner.finish(&mut outcome)) else { return };
        let Some(entry) = self.statuses.get(key) else { return };

        for ip in desired.ips.iter().filter(|ip| !entry.desired.ips.contains(ip) && !entry.service.ingress.contains(ip))
        {
            self.recent.push_back((pass.now, *ip));
            if !self.nodes.is_reported() {
                self.unchecked.insert(Arc::clone(key));
            }
        }

        let is_served = entry.service.is_ours(self.class.as_deref());
        if let Some(config) = self.config.as_deref().filter(|_| is_served) {
            let published = entry.reminder.as_deref().map(|(_, event)| event);
            outcome.keeping_cause_last(published, |outcome| {
                warnings::add(key, entry, &desired, config, &self.allocator, outcome);
            });
        }
        for event in outcome.events.iter().filter(|event| event.event_type == EventType::Warning && !self.is_preview) {
            tracing::warn!(service = %key, reason = event.reason.as_str(), "{}", event.message(key));
        }
        // Keep the entry until the source reports the cleared status: an older state may still arrive.
        let is_cleaned_up =
            !is_served && entry.shows(&desired) && ServiceStatus::from(entry.service.as_ref()).is_empty();
        self.statuses.change(key, |entry| entry.assign(desired, outcome, pass.now));
        if is_cleaned_up {
            self.forget(key);
        }
    }

    fn ownership(&self, service: &Service) -> Ownership {
        match (service.is_ours(self.class.as_deref()), service.load_balancer) {
            (true, _) => Ownership::Served,
            (false, true) => Ownership::OtherClass,
            (false, false) => Ownership::NoLoadBalancer,
        }
    }
}

/// Whether a former load balancer still has its status or annotation. Changing the type also removes the class, so a controller
/// with a class recognizes its former Services by the annotation alone.
fn has_leftovers(service: &Service, class: Option<&str>) -> bool {
    service.annotations.get(ALLOCATED_FROM_POOL).is_some() || (class.is_none() && !service.ingress.is_empty())
}

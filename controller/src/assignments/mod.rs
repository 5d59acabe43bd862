//! The assignments of all Services.
//!
//! An assignment takes effect when it is made, not when the source reports it: a written status comes back through the watch with a delay.

mod assign;
mod entry;
mod event;
mod overlaps;
mod pick;
mod request;
mod services;
mod statuses;
mod unusable;
mod warnings;

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::net::IpAddr;
use std::sync::{Arc, LazyLock};
use std::time::Instant;

use assign::Request;
pub(crate) use entry::REMIND_AFTER;
pub use entry::Status;
use entry::{Entry, ServiceRef};
use event::Outcome;
pub use event::ServiceEvent;
use ferrolb_api::annotations::ALLOCATED_FROM_POOL;
use ferrolb_api::v1beta1::IPAddressPoolStatus;
use ferrolb_config::{Config, Labels};
use ferrolb_source::{Cluster, EventType, ObjectKey, Service};
use request::{sharing_annotation, sharing_key};
use services::Difference;
pub use statuses::{StatusWrite, Statuses};
use unusable::Nodes;

use crate::allocator::Allocator;
use crate::write_state::WriteState;

/// The assignments of all Services.
#[derive(Debug, Default)]
pub struct Assignments {
    /// The statuses to write and the events to publish.
    pub statuses: Statuses,
    /// Whether these assignments are only tried out, and so not logged.
    is_dry_run: bool,
    class: Option<String>,
    config: Option<Arc<Config>>,
    namespaces: BTreeMap<String, Labels>,
    allocator: Allocator,
    nodes: Nodes,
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
    /// Whether the configuration or a Namespace changed.
    config_changed: bool,
    /// Services to reconcile.
    dirty: Vec<ServiceRef>,
    /// Services of other classes that changed.
    other_class: Vec<ServiceRef>,
    /// Whether an address may have become free.
    freed: bool,
    /// Whether a Service that holds an address has changed its sharing key or its ports.
    sharing_changed: bool,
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
            config_changed: change != ConfigChange::None,
            dirty: Vec::new(),
            other_class: Vec::new(),
            freed: false,
            sharing_changed: false,
        };
        for ServiceRef { key, .. } in &removed {
            pass.freed |= self.forget(key);
            pass.freed |= self.allocator.unreserve(key);
        }
        for service in &changed {
            self.update_service(service.clone(), &mut pass);
        }
        pass.dirty.sort_unstable();
        self.claim_all(change, &pass.dirty);
        self.reserve_all(change, &mut pass);
        self.withhold_external(change, &removed, changed, &mut pass);
        self.withhold_unusable(cluster, change == ConfigChange::Pools, &mut pass);
        if pass.config_changed {
            self.reclaim();
            pass.dirty = self.statuses.services().collect();
        } else if pass.freed {
            // Services that already wait for an address take precedence over new requests, as they are older.
            pass.dirty.extend(self.statuses.waiting().cloned());
        }
        pass.dirty.sort_unstable();
        pass.dirty.dedup();
        pass.freed = pass.sharing_changed;
        for service in std::mem::take(&mut pass.dirty) {
            self.reconcile(&service.key, &mut pass);
        }
        while std::mem::take(&mut pass.freed) {
            let waiting: Vec<ServiceRef> = self.statuses.waiting().cloned().collect();
            for service in waiting {
                self.reconcile(&service.key, &mut pass);
            }
        }
    }

    /// Assignments that are only tried out.
    pub(crate) fn dry_run(class: Option<String>) -> Self {
        Self { is_dry_run: true, ..Self::new(class) }
    }

    /// The reason why a Service waits for an address.
    pub(crate) fn failure(&self, key: &ObjectKey) -> Option<&str> {
        let (_, warning) = self.statuses.get(key)?.reminder.as_deref()?;
        Some(&warning.message)
    }

    /// Stores the configuration and the namespaces, and returns the extent of their change.
    fn reconfigure(&mut self, cluster: &Cluster, config: &Arc<Config>, is_complete: bool) -> ConfigChange {
        let change = match &self.config {
            Some(before) if Arc::ptr_eq(before, config) => ConfigChange::None,
            Some(before) if before.pools != config.pools => ConfigChange::Pools,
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
        pass.freed |= self.allocator.unreserve(key);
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
        let (observed, before) = (Status::from(service.as_ref()), Status::from(entry.service.as_ref()));
        let is_replaced = service.version.uid != entry.service.version.uid;
        let is_unchanged = observed == before && !is_replaced;
        pass.sharing_changed |= !entry.desired.ips.is_empty()
            && (sharing_key(&entry.service) != sharing_key(service) || entry.service.ports != service.ports);
        let is_written_by_us = !observed.is_empty();
        let is_managed = match ownership {
            Ownership::Served => true,
            // The controller clears a status that it wrote itself, and leaves one that another controller has written since.
            Ownership::OtherClass => is_written_by_us && (is_unchanged || observed.ips == entry.desired.ips),
            Ownership::NoLoadBalancer => is_written_by_us,
        };
        if !is_managed {
            pass.freed |= self.forget(key);
            if ownership == Ownership::OtherClass {
                pass.other_class.push(new);
            }
            return;
        }
        let starts_backoff = self.statuses.change(key, |entry| {
            let was_current = entry.is_current();
            // Only a changed status counts as observed: the source may still deliver an older state after a newer status was
            // written. A recreated Service has had no write yet, so its status always counts.
            if !is_unchanged {
                entry.observe(observed);
            }
            entry.write = if is_replaced { WriteState::Due } else { entry.write.changed() };
            if is_replaced {
                entry.losses.clear();
            }
            entry.service = Arc::clone(service);
            was_current && !entry.is_current() && !is_replaced && entry.overwritten(pass.now)
        });
        if starts_backoff == Some(true) {
            self.statuses.report_overwrites(key);
        }
        pass.dirty.push(new);
    }

    /// Claims all held addresses before any allocation. Unchanged Services come first: the holder of an address keeps it,
    /// regardless of age.
    fn claim_all(&mut self, change: ConfigChange, changed: &[ServiceRef]) {
        if change == ConfigChange::Pools {
            let pools = self.config.iter().flat_map(|config| config.pools.values());
            self.allocator = Allocator::new(pools).expecting(self.statuses.len());
            if changed.len() < self.statuses.len() {
                let is_unchanged = |service: &ServiceRef| changed.binary_search(service).is_err();
                let mut unchanged: Vec<ServiceRef> = self.statuses.services().filter(is_unchanged).collect();
                unchanged.sort_unstable();
                for service in unchanged {
                    self.claim(&service.key);
                }
            }
        }
        for service in changed {
            self.claim(&service.key);
        }
    }

    fn claim(&mut self, key: &Arc<ObjectKey>) {
        let Some(entry) = self.statuses.get(key) else { return };
        let request = request_of(key, entry, &self.namespaces, self.class.as_deref());
        for ips in [request.held, request.written] {
            // Keep an assignment that is already claimed.
            if self.allocator.assignment(key).is_none() {
                request.claim(&mut self.allocator, ips);
            }
        }
    }

    /// Claims, for Services without addresses, those that they lost to earlier configuration changes. When a deleted pool is
    /// recreated, each Service gets its own address back.
    fn reclaim(&mut self) {
        for (loss, ServiceRef { key, .. }) in self.statuses.losses() {
            if let Some(entry) = self.statuses.get(&key)
                && self.allocator.assignment(&key).is_none()
            {
                let request = request_of(&key, entry, &self.namespaces, self.class.as_deref());
                request.claim(&mut self.allocator, &loss.ips);
            }
        }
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
            affected.extend(self.allocator.set_external(key, &service.external_ips, sharing_annotation(service)));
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

    fn reconcile(&mut self, key: &Arc<ObjectKey>, pass: &mut Pass) {
        let Some(entry) = self.statuses.get(key) else { return };
        let before = self.allocator.assignment(key).cloned();
        let request = request_of(key, entry, &self.namespaces, self.class.as_deref());
        let mut outcome = Outcome::new(&entry.fingerprints);
        request.assign(&mut self.allocator, &mut outcome);
        let after = self.allocator.assignment(key);
        // An address may have become free or easier to share.
        pass.freed |= before.is_some() && before.as_ref() != after;
        if after.is_some() && before.as_ref() != after && !self.nodes.is_reported() {
            self.unchecked.insert(Arc::clone(key));
        }
        if let Some(after) = after {
            let is_new = |ip: &&IpAddr| {
                before.as_ref().is_none_or(|before| !before.ips.contains(ip)) && !entry.service.ingress.contains(ip)
            };
            self.recent.extend(after.ips.iter().filter(is_new).map(|ip| (pass.now, *ip)));
        }
        let desired = Status::from(after);
        if let Some(config) = self.config.as_deref().filter(|_| request.is_served) {
            let published = entry.reminder.as_deref().map(|(_, event)| event).filter(|_| desired.ips.is_empty());
            outcome.keeping_cause_last(published, |outcome| {
                warnings::add(key, entry, &desired, config, &self.allocator, outcome);
            });
        }
        for event in outcome.events.iter().filter(|event| event.event_type == EventType::Warning && !self.is_dry_run) {
            tracing::warn!(service = %key, reason = event.reason.as_str(), "{}", event.message);
        }
        // Keep the entry until the source reports the cleared status: an older state may still arrive.
        let is_cleaned_up =
            !request.is_served && entry.shows(&desired) && Status::from(entry.service.as_ref()).is_empty();
        let is_lost_to_config = pass.config_changed && request.is_served;
        let Outcome { events, fingerprints, waiting, .. } = outcome;
        self.statuses.change(key, |entry| {
            if is_lost_to_config {
                entry.remember_loss(&desired, pass.now);
            }
            entry.assign(desired, events, fingerprints, waiting, pass.now);
        });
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

fn request_of<'a>(
    key: &'a Arc<ObjectKey>,
    entry: &'a Entry,
    namespaces: &'a BTreeMap<String, Labels>,
    class: Option<&str>,
) -> Request<'a> {
    static NO_LABELS: LazyLock<Labels> = LazyLock::new(Labels::new);
    Request {
        key,
        service: &entry.service,
        is_served: entry.service.is_ours(class),
        namespace_labels: namespaces.get(&*key.namespace).unwrap_or(&NO_LABELS),
        held: &entry.desired.ips,
        written: Some(entry.outdated())
            .filter(|ips| ips.iter().all(|ip| entry.desired.ips.contains(ip)))
            .unwrap_or_default(),
        losses: &entry.losses,
    }
}

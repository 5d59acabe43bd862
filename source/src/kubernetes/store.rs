//! Store of the watched objects, which combines them into one [`Cluster`]. Pure: changes go in, states come out.
//!
//! A new list is collected beside the known objects and replaces them when it is complete, so that deleted objects disappear
//! and no other ones do.

use std::collections::BTreeMap;
use std::sync::Arc;

use ferrolb_config::{Kind, KindOrigin, ObjectRef, Problem};
use smallvec::SmallVec;

use super::transform::{ConfigObject, Object};
use crate::cluster::{ByKey, Cluster, Endpoints};
use crate::endpoint::{Endpoint, merge_endpoints};
use crate::object::{ObjectKey, Service};

/// A change that a watch reports, of objects reduced to `T`.
#[derive(Debug, Clone)]
pub(super) enum Change<T = Object> {
    /// A list begins, for the refresh of this number.
    Begin(u64),
    /// An object of the list.
    Listed(ObjectKey, T),
    /// The list is complete.
    Complete,
    /// An object is new or different.
    Applied(ObjectKey, T),
    /// An object is gone.
    Gone(ObjectKey),
    /// The API server does not know the kind.
    Unknown,
    /// RBAC forbids the kind.
    Denied,
}

/// Objects of one kind.
#[derive(Debug, Default)]
struct Table {
    objects: BTreeMap<ObjectKey, Object>,
    /// The list in progress, and its refresh number.
    next: Option<(u64, Vec<(ObjectKey, Object)>)>,
    /// The refresh of the last list; `None`: never listed.
    refreshed: Option<u64>,
    unknown: bool,
    /// Whether RBAC has forbidden every list so far.
    denied: bool,
    /// Whether the component waits for the first list.
    needed: bool,
}

/// Objects of all watched kinds.
#[derive(Debug)]
pub(super) struct Store {
    namespace: String,
    tables: BTreeMap<Kind, Table>,
    /// The Services. Kept outside their table, because they are many and are published without conversion.
    services: ByKey<Service>,
    /// Endpoints of all slices of each Service.
    endpoints: Endpoints,
    /// EndpointSlices of each Service, in order; usually one.
    slices: BTreeMap<ObjectKey, SmallVec<ObjectKey, 1>>,
    /// The last state without Services and endpoints, which change more often than all the rest; `None`: outdated.
    rest: Option<Cluster>,
}

// === impl Store ===

impl Store {
    pub(super) fn new(namespace: &str, kinds: &[Kind], needed: impl Fn(Kind) -> bool) -> Self {
        let table = |kind: &Kind| (*kind, Table { needed: needed(*kind), ..Table::default() });
        Self {
            namespace: namespace.to_owned(),
            tables: kinds.iter().map(table).collect(),
            services: ByKey::default(),
            endpoints: Endpoints::new(),
            slices: BTreeMap::new(),
            rest: None,
        }
    }

    /// Applies a change; returns whether the state is different now.
    pub(super) fn apply(&mut self, kind: Kind, change: Change) -> bool {
        let changed = self.apply_to_tables(kind, change);
        if changed && !matches!(kind, Kind::Service | Kind::EndpointSlice) {
            self.rest = None;
        }
        changed
    }

    fn apply_to_tables(&mut self, kind: Kind, change: Change) -> bool {
        let change = self.merge_with_stored(kind, change);
        let Some(table) = self.tables.get_mut(&kind) else { return false };
        match change {
            Change::Begin(refresh) => {
                table.next = Some((refresh, Vec::new()));
                false
            }
            Change::Listed(key, object) => {
                if let Some((_, next)) = &mut table.next {
                    next.push((key.sharing_namespace(next.last().map(|(before, _)| before)), object));
                }
                false
            }
            Change::Complete => {
                let Some((refresh, next)) = table.next.take() else { return false };
                let new = std::mem::take(&mut table.unknown) | (table.refreshed.replace(refresh) != Some(refresh));
                let was_denied = std::mem::take(&mut table.denied);
                self.replace(kind, next) || new || was_denied
            }
            Change::Applied(key, object) => self.put(kind, key, Some(object)),
            Change::Gone(key) => self.put(kind, key, None),
            Change::Denied => {
                // Roles of an older release do not grant access to kinds of other products, which few clusters have: do not
                // wait for them.
                let is_foreign = kind.info().origin == KindOrigin::Foreign;
                table.unknown |= is_foreign;
                let awaited = table.needed && !is_foreign;
                let first = !awaited && table.refreshed.is_none();
                if first {
                    table.refreshed = Some(0);
                    table.denied = true;
                }
                first
            }
            Change::Unknown => {
                let first = std::mem::take(&mut table.denied) || !table.unknown || table.refreshed.is_none();
                table.unknown = true;
                table.next = None;
                table.refreshed.get_or_insert(0);
                self.replace(kind, Vec::new()) || first
            }
        }
    }

    /// Replaces the objects of a kind by a complete list.
    fn replace(&mut self, kind: Kind, next: Vec<(ObjectKey, Object)>) -> bool {
        if kind == Kind::Service {
            let service =
                |(key, object)| if let Object::Service(service) = object { Some((key, service)) } else { None };
            let before = std::mem::replace(&mut self.services, next.into_iter().filter_map(service).collect());
            return before != self.services;
        }
        let Some(table) = self.tables.get_mut(&kind) else { return false };
        let before = std::mem::replace(&mut table.objects, next.into_iter().collect());
        let changed = before != table.objects;
        if changed && kind == Kind::EndpointSlice {
            self.merge_all_slices();
        }
        changed
    }

    /// Merges a change with the stored object. An unreadable object keeps its last valid resources. An unchanged Service shares
    /// its memory, or a relist would double the memory in use.
    fn merge_with_stored(&self, kind: Kind, change: Change) -> Change {
        match change {
            Change::Listed(key, Object::Service(now)) => match self.services.get_key_value(&key) {
                Some((key, before)) if *before == now => {
                    Change::Listed(key.clone(), Object::Service(Arc::clone(before)))
                }
                _ => Change::Listed(key, Object::Service(now)),
            },
            Change::Listed(key, Object::Config(now)) => {
                let now = self.config_object(kind, &key, now);
                Change::Listed(key, now)
            }
            Change::Applied(key, Object::Config(now)) => {
                let now = self.config_object(kind, &key, now);
                Change::Applied(key, now)
            }
            Change::Begin(_)
            | Change::Listed(..)
            | Change::Complete
            | Change::Applied(..)
            | Change::Gone(_)
            | Change::Unknown
            | Change::Denied => change,
        }
    }

    /// Fills an unreadable configuration object with its last valid resources. An object that was configuration before is no suspect.
    fn config_object(&self, kind: Kind, key: &ObjectKey, mut now: Box<ConfigObject>) -> Object {
        let before = self.tables.get(&kind).and_then(|table| table.objects.get(key));
        if let Some(Object::Config(before)) = before
            && !now.problems.is_empty()
        {
            let readable = std::mem::replace(&mut now.resources, before.resources.clone());
            now.resources.update_route_distribution(&readable);
            now.suspect &= before.suspect;
        }
        Object::Config(now)
    }

    fn put_service(&mut self, key: ObjectKey, service: Option<Arc<Service>>) -> bool {
        if self.services.get(&key) == service.as_ref() {
            return false;
        }
        match service {
            Some(service) => {
                let before = self.services.range(..&key).next_back().map(|(before, _)| before);
                let key = key.sharing_namespace(before);
                self.services.insert(key, service)
            }
            None => self.services.remove(&key),
        };
        true
    }

    fn put(&mut self, kind: Kind, key: ObjectKey, object: Option<Object>) -> bool {
        let object = match object {
            Some(Object::Service(service)) => return self.put_service(key, Some(service)),
            None if kind == Kind::Service => return self.put_service(key, None),
            other => other,
        };
        let Some(table) = self.tables.get_mut(&kind) else { return false };
        if table.objects.get(&key) == object.as_ref() {
            return false;
        }
        let owner = |object: &Object| match object {
            Object::Slice(slice) => Some(slice.service.clone()),
            Object::Service(_)
            | Object::Node(_)
            | Object::Namespace(_)
            | Object::Config(_)
            | Object::Network(_)
            | Object::Block(_)
            | Object::StatusRequest(_) => None,
        };
        let after = object.as_ref().and_then(owner);
        let before = match object {
            Some(object) => table.objects.insert(key.clone(), object),
            None => table.objects.remove(&key),
        };
        let before = before.as_ref().and_then(owner);
        if let Some(service) = before.filter(|before| after.as_ref() != Some(before)) {
            self.remove_slice(&service, &key);
        }
        if let Some(service) = after {
            let slices = self.slices.entry(service.clone()).or_default();
            if let Err(place) = slices.binary_search(&key) {
                slices.insert(place, key);
            }
            self.merge_slices(&service);
        }
        true
    }

    fn remove_slice(&mut self, service: &ObjectKey, slice: &ObjectKey) {
        if let Some(slices) = self.slices.get_mut(service) {
            slices.retain(|known| known != slice);
        }
        self.merge_slices(service);
    }

    /// Merges the endpoints of all slices of a Service.
    fn merge_slices(&mut self, service: &ObjectKey) {
        if let Some(endpoints) = self.slices.get(service).and_then(|slices| self.endpoints_in(slices)) {
            self.endpoints.insert(service.clone(), endpoints);
        } else {
            self.slices.remove(service);
            self.endpoints.remove(service);
        }
    }

    /// Merges the endpoints of every Service.
    fn merge_all_slices(&mut self) {
        self.slices.clear();
        let table = self.tables.get(&Kind::EndpointSlice);
        for (key, object) in table.into_iter().flat_map(|table| &table.objects) {
            if let Object::Slice(slice) = object {
                self.slices.entry(slice.service.clone()).or_default().push(key.clone());
            }
        }
        let of_service = |(service, slices): (&ObjectKey, _)| Some((service.clone(), self.endpoints_in(slices)?));
        self.endpoints = self.slices.iter().filter_map(of_service).collect();
    }

    /// The endpoints of these slices; `None`: there are no slices.
    fn endpoints_in(&self, slices: &SmallVec<ObjectKey, 1>) -> Option<Arc<Vec<Endpoint>>> {
        let objects = &self.tables.get(&Kind::EndpointSlice)?.objects;
        let mut all = slices.iter().filter_map(|slice| match objects.get(slice)? {
            Object::Slice(slice) => Some(&slice.endpoints),
            Object::Service(_)
            | Object::Node(_)
            | Object::Namespace(_)
            | Object::Config(_)
            | Object::Network(_)
            | Object::Block(_)
            | Object::StatusRequest(_) => None,
        });
        let mut endpoints = Arc::clone(all.next()?);
        for more in all {
            merge_endpoints(Arc::make_mut(&mut endpoints), more);
        }
        Some(endpoints)
    }

    /// Whether all needed kinds have been listed.
    pub(super) fn is_complete(&self) -> bool {
        self.tables.values().all(|table| !table.needed || table.refreshed.is_some())
    }

    /// Number of objects.
    pub(super) fn len(&self) -> usize {
        self.services.len() + self.tables.values().map(|table| table.objects.len()).sum::<usize>()
    }

    /// Whether a kind was not listed yet. One that is not installed or forbidden counts as listed.
    fn is_unread(&self, kind: Kind) -> bool {
        self.tables.get(&kind).is_some_and(|table| table.refreshed.is_none())
    }

    /// The state at this moment.
    pub(super) fn cluster(&mut self) -> Cluster {
        let refreshed = self.tables.values().filter(|table| table.needed && !table.unknown);
        let refreshed = refreshed.filter_map(|table| table.refreshed).min();
        let rest = self.rest.take().unwrap_or_else(|| self.without_services());
        self.rest = Some(rest.clone());
        Cluster {
            services: self.services.clone(),
            endpoints: self.endpoints.clone(),
            refreshed: refreshed.unwrap_or_default(),
            ..rest
        }
    }

    fn without_services(&self) -> Cluster {
        let mut cluster = Cluster { namespace: self.namespace.clone(), authoritative: true, ..Cluster::default() };
        for (kind, table) in &self.tables {
            if table.unknown {
                cluster.problems.extend(not_installed(*kind));
            }
            if table.denied && *kind == Kind::AddressPool {
                let message = "RBAC forbids listing and watching its objects; apply the roles of this release";
                cluster.suspects.push(Problem::new(definition(*kind), "", "", message));
            }
            for (key, object) in &table.objects {
                match object {
                    Object::Service(_) | Object::Slice(_) => break,
                    Object::Node(node) => {
                        cluster.resources.nodes.insert(key.name.to_string(), node.labels.clone());
                        cluster.nodes.insert(key.name.to_string(), Arc::clone(node));
                    }
                    Object::Network(network) => {
                        cluster.node_networks.insert(key.name.to_string(), Arc::clone(network));
                    }
                    Object::Namespace(labels) => {
                        cluster.namespaces.insert(key.name.to_string(), labels.as_ref().clone());
                    }
                    Object::Block(block) => cluster.blocks.push((**block).clone()),
                    Object::StatusRequest(request) => cluster.status_requests.push((**request).clone()),
                    Object::Config(config) if config.suspect => cluster.suspects.extend_from_slice(&config.problems),
                    Object::Config(config) => {
                        cluster.resources.extend(config.resources.clone());
                        cluster.problems.extend(config.problems.iter().cloned());
                        cluster.uids.insert(config.object.clone(), config.uid.clone());
                        if let Some(status) = config.pool_status {
                            cluster.pool_statuses.insert(key.clone(), status);
                        }
                    }
                }
            }
        }
        // A router keeps the routes of a restarted speaker until End-of-RIB (RFC 4724), so that must not come before all routes.
        // And a reference to an object that was not read yet is no problem.
        if Kind::ALL.iter().any(|kind| (kind.is_bgp() || kind.is_calico()) && self.is_unread(*kind)) {
            cluster.resources.remove_bgp();
            cluster.awaits_bgp = true;
        }
        let calicos = || Kind::ALL.iter().filter(|kind| kind.is_calico());
        let read = |kind: &Kind| self.tables.get(kind).is_some_and(|table| table.refreshed.is_some());
        cluster.resources.calico = !cluster.awaits_bgp && calicos().all(read);
        cluster.blocks.sort_unstable();
        cluster
    }
}

/// The CRD of a kind.
fn definition(kind: Kind) -> ObjectRef {
    ObjectRef::new("CustomResourceDefinition", "", format!("{}.{}", kind.info().plural, kind.info().group))
}

/// The problem of a kind that the API server does not know; `None`: the kind is optional.
fn not_installed(kind: Kind) -> Option<Problem> {
    let info = kind.info();
    if info.origin == KindOrigin::Foreign {
        return None;
    }
    let message = format!("is not installed, so no {} can be read; apply the CRDs of ferrolb", info.kind);
    let problem = Problem::new(definition(kind), "", "", message);
    // Without pools it is unknown which addresses Services may have. Other kinds matter only to the objects that refer to them.
    Some(if kind == Kind::IpAddressPool { problem } else { problem.announcement().missing_reference() })
}

#[cfg(test)]
#[path = "store_tests.rs"]
mod tests;

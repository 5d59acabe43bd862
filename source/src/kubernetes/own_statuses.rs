//! Cache of the component's own status objects. The writer uses it to check without a request whether an object is up to date,
//! even after another program has changed or deleted the object.

use std::collections::BTreeMap;
use std::sync::Arc;

use ferrolb_api::labels::COMPONENT_CONTROLLER;
use ferrolb_config::Kind;
use kube::Api;
use kube::api::DynamicObject;
use kube::runtime::watcher;
use parking_lot::Mutex;
use serde_json::{Value, json};
use tokio::sync::mpsc;
use tokio_util::task::TaskTracker;

use super::QUEUE_CAPACITY;
use super::identity::Identity;
use super::reflector::{Reflector, Request};
use super::retry::retrying;
use super::store::Change;
use super::transform::resource;
use crate::component::Component;
use crate::interner::Interner;
use crate::object::ObjectKey;
use crate::status_objects::{LONGEST_LABEL, node_label};

/// Owners and status of an object, as JSON: the shortest form that can be compared.
#[derive(Debug, Clone, PartialEq)]
pub(super) struct StatusObject {
    owners: Arc<str>,
    status: Box<str>,
}

/// The status objects by kind; a kind that has not been listed is missing.
#[derive(Debug, Clone, Default)]
pub(super) struct OwnStatuses(Arc<Mutex<BTreeMap<Kind, BTreeMap<ObjectKey, StatusObject>>>>);

// === impl OwnStatuses ===

impl OwnStatuses {
    /// Watches the status objects of a speaker's node, or of the controller, until shutdown. `reflector` is the template for the
    /// reflectors of these kinds.
    pub(super) fn follow<T>(&self, identity: &Identity, reflector: &Reflector<T>, tasks: &TaskTracker) {
        let node = &identity.node;
        let bgp = if identity.no_service_bgp_status { Kind::NodeBgpStatus } else { Kind::ServiceBgpStatus };
        let kinds: &[Kind] = match reflector.component {
            Component::Controller => &[Kind::ConfigurationState],
            // A longer name is not a valid label value, so no selector can match it.
            Component::Speaker | Component::CalicoSpeaker if !node.is_empty() && node.len() <= LONGEST_LABEL => {
                &[Kind::ServiceL2Status, bgp, Kind::BgpSessionStatus, Kind::ConfigurationState]
            }
            Component::Speaker | Component::CalicoSpeaker | Component::Cli => return,
        };
        let (changes, received) = mpsc::channel(QUEUE_CAPACITY);
        for &kind in kinds {
            let reflector = reflector.with_changes(changes.clone());
            // RBAC allows the controller to read only its own object.
            let by_name = reflector.component == Component::Controller;
            let fields = by_name.then(|| format!("metadata.name={COMPONENT_CONTROLLER}"));
            let labels = (!by_name).then(|| format!("{}={node}", node_label(kind)));
            tasks.spawn(async move {
                let api = Api::<DynamicObject>::namespaced_with(
                    retrying(&reflector.client),
                    &reflector.namespace,
                    &resource(kind),
                );
                let config = |request: Request| watcher::Config {
                    field_selector: fields.clone(),
                    label_selector: labels.clone(),
                    ..request.config()
                };
                let mut interner = Interner::default();
                reflector.run(kind, api, config, |object| Some(StatusObject::new(&object, &mut interner))).await;
            });
        }
        tasks.spawn(self.clone().apply(received));
    }

    async fn apply(self, mut changes: mpsc::Receiver<(Kind, Change<StatusObject>)>) {
        let mut lists: BTreeMap<Kind, BTreeMap<ObjectKey, StatusObject>> = BTreeMap::new();
        while let Some((kind, change)) = changes.recv().await {
            let mut known = self.0.lock();
            match change {
                Change::Begin(_) => drop(lists.insert(kind, BTreeMap::new())),
                Change::Listed(key, object) => drop(lists.entry(kind).or_default().insert(key, object)),
                Change::Complete => drop(known.insert(kind, lists.remove(&kind).unwrap_or_default())),
                Change::Applied(key, object) => drop(known.entry(kind).or_default().insert(key, object)),
                Change::Gone(key) => drop(known.entry(kind).or_default().remove(&key)),
                Change::Unknown | Change::Denied => drop(known.remove(&kind)),
            }
        }
    }

    /// Whether the cached object has these owners, and a status that `status` would not change.
    pub(super) fn is_current(
        &self,
        kind: Kind,
        key: &ObjectKey,
        owners: &Value,
        status: impl Fn(&Value) -> Value,
    ) -> bool {
        let Some(object) = self.0.lock().get(&kind).and_then(|objects| objects.get(key)).cloned() else { return false };
        let before = serde_json::from_str(&object.status).unwrap_or_default();
        *object.owners == *owners.to_string() && status(&before) == before
    }

    /// Whether it is known that the node has no such object.
    pub(super) fn is_missing(&self, kind: Kind, key: &ObjectKey) -> bool {
        self.0.lock().get(&kind).is_some_and(|objects| !objects.contains_key(key))
    }
}

// === impl StatusObject ===

impl StatusObject {
    fn new(object: &DynamicObject, interner: &mut Interner) -> Self {
        let owners = json!(object.metadata.owner_references.as_deref().unwrap_or_default()).to_string();
        let status = object.data.get("status").unwrap_or(&Value::Null).to_string();
        Self { owners: interner.intern(&Arc::from(owners)), status: status.into() }
    }
}

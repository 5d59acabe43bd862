//! Lists, changes and restores Kubernetes objects of any kind.

use std::fmt::Debug;
use std::time::Duration;

use k8s_openapi::api::core::v1::{Node, Secret};
use kube::api::{Api, ApiResource, DeleteParams, DynamicObject, ListParams, Patch, PatchParams, PostParams, TypeMeta};
use kube::core::{GroupVersionKind, ObjectList};
use kube::discovery::{Scope, pinned_kind};
use kube::{Client, Resource, ResourceExt};
use serde::de::DeserializeOwned;
use serde::{Serialize, Serializer};
use serde_json::{Value, json};

use crate::api_server::failed_to;
use crate::output::Failure;

/// Attempts to list a kind. An API server answers 429 while it prepares for a CRD that has just changed.
const ATTEMPTS: u32 = 30;
/// Time between two attempts.
const RETRY_AFTER: Duration = Duration::from_secs(1);

/// A change of one object.
#[derive(Debug, Clone, PartialEq, Serialize)]
pub(super) struct Change {
    /// The object; except for [`Verb::Put`], [`Verb::Replace`] and [`Verb::Apply`], only its type, namespace and name are used.
    #[serde(serialize_with = "serialize_name")]
    pub(super) object: DynamicObject,
    /// Description of the change.
    pub(super) what: String,
    #[serde(skip)]
    pub(super) verb: Verb,
}

/// Kind of a change of an object.
#[derive(Debug, Clone, PartialEq)]
pub(super) enum Verb {
    /// Creates or replaces the object.
    Put,
    /// Replaces the object, and fails if it has changed since it was read.
    Replace,
    /// Applies the object on the server side, in the name of Helm.
    Apply,
    /// Merges fields into the object (JSON Merge Patch, RFC 7386).
    Merge(Value),
    /// Merges fields into the object, and the entries of its lists by their names (strategic merge patch).
    MergeByName(Value),
    /// Deletes the object.
    Delete,
}

/// The API resource with the settings of Tigera's operator.
pub(super) fn installation() -> ApiResource {
    ApiResource::from_gvk(&GroupVersionKind::gvk("operator.tigera.io", "v1", "Installation"))
}

/// An object that has only its type, namespace and name.
pub(super) fn reference<K: Resource<DynamicType = ()>>(object: &K) -> DynamicObject {
    let mut reference = DynamicObject::new(&object.name_any(), &resource::<K>());
    reference.metadata.namespace = object.namespace();
    reference
}

/// The API resource of a built-in kind.
pub(super) fn resource<K: Resource<DynamicType = ()>>() -> ApiResource {
    ApiResource::erase::<K>(&())
}

/// All objects of a kind in a namespace or in the cluster, with their types.
pub(super) async fn list(
    client: &Client,
    resource: &ApiResource,
    namespace: Option<&str>,
    params: &ListParams,
) -> Result<Vec<DynamicObject>, Failure> {
    let listed = list_when_served(&api(client, resource, namespace), params).await;
    let mut items =
        listed.map_err(|error| Failure::Failed(failed_to(&format!("list {}", resource.plural), &error)))?.items;
    for item in &mut items {
        item.types = Some(types(resource));
    }
    Ok(items)
}

/// All objects of a built-in kind.
pub(super) async fn list_typed<K>(api: Api<K>, params: &ListParams) -> Result<Vec<K>, Failure>
where
    K: Resource<DynamicType = ()> + Clone + DeserializeOwned + Debug,
{
    let listed = api.list(params).await;
    Ok(listed.map_err(|error| Failure::Failed(failed_to(&format!("list {}", K::plural(&())), &error)))?.items)
}

/// Whether the condition `Ready` of a node is true.
pub(super) fn is_node_ready(node: &Node) -> bool {
    let mut conditions = node.status.iter().flat_map(|status| status.conditions.iter().flatten());
    conditions.any(|condition| condition.type_ == "Ready" && condition.status == "True")
}

/// Lists objects, and waits while the API server prepares for their kind.
pub(super) async fn list_when_served(
    api: &Api<DynamicObject>,
    params: &ListParams,
) -> kube::Result<ObjectList<DynamicObject>> {
    let mut listed = api.list(params).await;
    for _ in 1..ATTEMPTS {
        if !matches!(&listed, Err(kube::Error::Api(status)) if status.code == 429) {
            break;
        }
        tokio::time::sleep(RETRY_AFTER).await;
        listed = api.list(params).await;
    }
    listed
}

/// The object with this name; `None`: there is none.
pub(super) async fn get(
    client: &Client,
    resource: &ApiResource,
    namespace: Option<&str>,
    name: &str,
) -> Result<Option<DynamicObject>, Failure> {
    let found = api(client, resource, namespace).get_opt(name).await;
    found.map_err(|error| Failure::Failed(failed_to(&format!("get {}/{name}", resource.plural), &error)))
}

pub(super) fn kind(object: &DynamicObject) -> &str {
    object.types.as_ref().map_or("", |types| types.kind.as_str())
}

/// Whether two objects of one namespace have the same kind and name.
pub(super) fn is_same(one: &DynamicObject, other: &DynamicObject) -> bool {
    kind(one) == kind(other) && one.metadata.name == other.metadata.name
}

/// `Kind namespace/name`, or `Kind name`.
pub(super) fn display_name(object: &DynamicObject) -> String {
    let kind = kind(object);
    match object.namespace() {
        Some(namespace) => format!("{kind} {namespace}/{}", object.name_any()),
        None => format!("{kind} {}", object.name_any()),
    }
}

fn serialize_name<S: Serializer>(object: &DynamicObject, serializer: S) -> Result<S::Ok, S::Error> {
    serializer.collect_str(&display_name(object))
}

/// The object as it can be restored: without its status and the fields that the API server sets when it creates one.
pub(super) fn restorable(object: &DynamicObject) -> DynamicObject {
    let mut object = object.clone();
    let metadata = &mut object.metadata;
    (metadata.uid, metadata.resource_version, metadata.generation) = (None, None, None);
    metadata.creation_timestamp = None;
    if let Some(fields) = object.data.as_object_mut() {
        fields.remove("status");
    }
    if let Some(spec) = object.data.get_mut("spec").and_then(Value::as_object_mut) {
        // Another Service may have taken the cluster IP by the time of a restore.
        spec.remove("clusterIP");
        spec.remove("clusterIPs");
    }
    object
}

/// A Secret with `data`, whose values are in base64.
pub(super) fn secret(namespace: &str, name: &str, data: &Value) -> DynamicObject {
    let mut secret = DynamicObject::new(name, &resource::<Secret>()).within(namespace);
    secret.data = json!({ "type": "Opaque", "data": data });
    secret
}

/// Text at a JSON pointer; empty where it is absent.
pub(super) fn text<'a>(object: &'a DynamicObject, pointer: &str) -> &'a str {
    object.data.pointer(pointer).and_then(Value::as_str).unwrap_or_default()
}

/// Number at a JSON pointer; 0 where it is absent.
pub(super) fn number(object: &DynamicObject, pointer: &str) -> i64 {
    object.data.pointer(pointer).and_then(Value::as_i64).unwrap_or_default()
}

/// Value of a flag of the containers of a workload, written with one dash or two. The last one wins, as in Go.
pub(super) fn flag<'a>(workload: &'a DynamicObject, name: &str) -> Option<&'a str> {
    let containers = workload.data.pointer("/spec/template/spec/containers").and_then(Value::as_array);
    let arguments = containers.into_iter().flatten().filter_map(|container| container.get("args")?.as_array());
    let mut values = arguments.flatten().filter_map(|argument| {
        let argument = argument.as_str()?.trim_start_matches('-');
        let (flag, value) = argument.split_once('=').unwrap_or((argument, ""));
        (flag == name).then_some(value)
    });
    values.next_back()
}

/// Value of an environment variable of the containers of a workload.
pub(super) fn variable<'a>(workload: &'a DynamicObject, name: &str) -> Option<&'a str> {
    let containers = workload.data.pointer("/spec/template/spec/containers")?.as_array()?;
    let mut variables = containers.iter().filter_map(|container| container["env"].as_array()).flatten();
    variables.find(|variable| variable["name"] == name)?["value"].as_str()
}

fn types(resource: &ApiResource) -> TypeMeta {
    TypeMeta { api_version: resource.api_version.clone(), kind: resource.kind.clone() }
}

fn api(client: &Client, resource: &ApiResource, namespace: Option<&str>) -> Api<DynamicObject> {
    match namespace {
        Some(namespace) => Api::namespaced_with(client.clone(), namespace, resource),
        None => Api::all_with(client.clone(), resource),
    }
}

// === impl Change ===

impl Change {
    pub(super) fn new(object: &DynamicObject, what: impl Into<String>, verb: Verb) -> Self {
        Self { object: object.clone(), what: what.into(), verb }
    }

    /// Applies the change.
    ///
    /// # Errors
    /// The API server refuses the request or does not answer.
    pub(super) async fn apply(&self, client: &Client) -> Result<(), Failure> {
        let name = self.object.name_any();
        let failed = |error| Failure::Failed(failed_to(&format!("change {}", display_name(&self.object)), &error));
        let api = match discover(client, &self.object).await.map_err(failed)? {
            Some(api) => api,
            None if self.verb == Verb::Delete => return Ok(()),
            None => {
                let object = display_name(&self.object);
                return Err(Failure::Failed(format!("cannot change {object}: the API server does not serve its kind")));
            }
        };
        let done = match &self.verb {
            Verb::Put | Verb::Replace => put(&api, &name, self.object.clone(), &self.verb).await,
            Verb::Apply => {
                api.patch(&name, &PatchParams::apply("helm").force(), &Patch::Apply(&self.object)).await.map(drop)
            }
            Verb::Merge(fields) => api.patch(&name, &PatchParams::default(), &Patch::Merge(fields)).await.map(drop),
            Verb::MergeByName(fields) => {
                api.patch(&name, &PatchParams::default(), &Patch::Strategic(fields)).await.map(drop)
            }
            Verb::Delete => match api.delete(&name, &DeleteParams::default()).await {
                Err(kube::Error::Api(status)) if status.code == 404 => Ok(()),
                other => other.map(drop),
            },
        };
        done.map_err(failed)
    }
}

/// The API of an object's kind and namespace; `None`: the API server does not serve the kind in that version.
async fn discover(client: &Client, object: &DynamicObject) -> kube::Result<Option<Api<DynamicObject>>> {
    let version = object.types.as_ref().map_or("", |types| types.api_version.as_str());
    let (group, version) = version.split_once('/').unwrap_or(("", version));
    match pinned_kind(client, &GroupVersionKind::gvk(group, version, kind(object))).await {
        Ok((resource, capabilities)) => {
            let namespace = object.namespace().filter(|_| capabilities.scope == Scope::Namespaced);
            Ok(Some(api(client, &resource, namespace.as_deref())))
        }
        Err(kube::Error::Api(status)) if status.code == 404 => Ok(None),
        Err(kube::Error::Discovery(_)) => Ok(None),
        Err(error) => Err(error),
    }
}

async fn put(api: &Api<DynamicObject>, name: &str, mut object: DynamicObject, verb: &Verb) -> kube::Result<()> {
    let managers = object.metadata.managed_fields.take();
    if *verb == Verb::Replace {
        api.replace(name, &PostParams::default(), &object).await?;
    } else if let Some(existing) = api.get_opt(name).await? {
        object.metadata.resource_version = existing.metadata.resource_version;
        api.replace(name, &PostParams::default(), &object).await?;
    } else {
        api.create(&PostParams::default(), &object).await?;
    }

    // A write makes this program the manager of each field that it changes, and the next server-side apply (Helm 4, Flux) would
    // conflict with it. So the former managers are restored by a second write, which changes no field.
    if let Some(managers) = managers {
        let patch = json!({ "metadata": { "managedFields": managers } });
        api.patch(name, &PatchParams::default(), &Patch::Merge(patch)).await?;
    }
    Ok(())
}

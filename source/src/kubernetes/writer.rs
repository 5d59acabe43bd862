//! Status and events on the API server.
//!
//! Every call is made once and ends within four seconds. The caller decides whether to try again.

mod announcement;
mod error;
mod events;
mod node_bgp_status;
mod node_summaries;
mod status;

use std::collections::BTreeMap;
use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use ferrolb_api::v1beta1::{IPAddressPool, IPAddressPoolStatus};
use k8s_openapi::api::core::v1 as core;
use kube::api::{DeleteParams, Patch, PatchParams, Request};
use kube::client::Body;
use kube::core::PartialObjectMeta;
use kube::{Api, Client, Resource};
use serde_json::{Value, json};
use tokio::sync::{OnceCell, watch};

use error::{CallError, call_with_timeout, with_timeout};
pub(crate) use events::EventQueue;

use super::identity::Identity;
use super::node_watch::{Cache, Summary};
use super::own_statuses::OwnStatuses;
use crate::cluster::Cluster;
use crate::event::{WriteError, WriteErrorClass};
use crate::object::{ObjectKey, Version};
use crate::service_status::ServiceStatus;

/// Delay before the counters of a pool are written, so that speakers see the assigned address first.
const POOL_STATUS_DELAY: Duration = Duration::from_millis(20);

/// Writer of status and events on an API server.
pub(crate) struct KubernetesWriter {
    client: Client,
    namespace: String,
    identity: Identity,
    cluster: watch::Receiver<Arc<Cluster>>,
    /// The status objects that this component writes.
    statuses: OwnStatuses,
    /// The summaries of Nodes; `None`: this component writes none.
    summaries: Option<watch::Receiver<Cache<Summary>>>,
    /// Content of the `NodeBGPStatus`.
    advertised: watch::Sender<node_bgp_status::ServicesByPeers>,
    /// Number of status writes in flight.
    in_flight: watch::Sender<usize>,
    /// UID of this pod.
    pod: OnceCell<String>,
}

/// Guard that counts a status write as in flight until it is dropped.
struct InFlightGuard<'a>(&'a watch::Sender<usize>);

// === impl KubernetesWriter ===

impl fmt::Debug for KubernetesWriter {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("KubernetesWriter").field("identity", &self.identity).finish_non_exhaustive()
    }
}

impl KubernetesWriter {
    pub(super) fn new(
        client: Client,
        namespace: String,
        identity: Identity,
        cluster: watch::Receiver<Arc<Cluster>>,
        statuses: OwnStatuses,
        summaries: Option<watch::Receiver<Cache<Summary>>>,
    ) -> Self {
        Self {
            client,
            namespace,
            identity,
            cluster,
            statuses,
            summaries,
            advertised: watch::Sender::default(),
            in_flight: watch::Sender::new(0),
            pod: OnceCell::new(),
        }
    }

    /// Patches the status subresource, which takes the annotations too. The API server refuses the patch of a Service that has
    /// changed since `version`.
    pub(crate) async fn write_service(
        &self,
        key: &ObjectKey,
        version: &Version,
        status: &ServiceStatus,
    ) -> Result<(), WriteError> {
        let ips = &status.ips;
        let ingress = (!ips.is_empty()).then(|| ips.iter().map(|ip| json!({ "ip": ip })).collect::<Vec<_>>());
        let mut patch = json!({
            "metadata": { "annotations": BTreeMap::from(status.annotations()) },
            "status": { "loadBalancer": { "ingress": ingress } },
        });
        if let Some(metadata) = patch.get_mut("metadata").and_then(Value::as_object_mut) {
            metadata.insert("resourceVersion".to_owned(), json!(version.resource_version));
            metadata.insert("uid".to_owned(), json!(version.uid));
        }
        let path = core::Service::url_path(&(), Some(&key.namespace));
        let what = || format!("the status of Service {key}");
        // The API server applies this with less work than a JSON merge patch, for which it encodes and decodes the Service.
        self.patch_status(&path, &key.name, &Patch::Strategic(patch)).await.map_err(|error| error.of(what()))
    }

    /// Writes the counters of a pool. A pool of a legacy configuration has no object, and is skipped.
    pub(crate) async fn write_pool(&self, key: &ObjectKey, status: IPAddressPoolStatus) -> Result<(), WriteError> {
        let path = IPAddressPool::url_path(&(), Some(&key.namespace));
        let patch = Patch::Merge(json!({ "status": status }));
        tokio::time::sleep(POOL_STATUS_DELAY).await;
        match self.patch_status(&path, &key.name, &patch).await {
            Err(CallError { class: WriteErrorClass::Gone, .. }) => Ok(()),
            other => other.map_err(|error| error.of(format!("the status of IPAddressPool {key}"))),
        }
    }

    async fn patch_status(&self, path: &str, name: &str, patch: &Patch<Value>) -> Result<(), CallError> {
        let _in_flight = InFlightGuard::new(&self.in_flight);
        let params = PatchParams { field_manager: Some(self.identity.component.clone()), ..PatchParams::default() };
        let request = Request::new(path)
            .patch_subresource("status", name, &params, patch)
            .map_err(|error| CallError::local(Box::new(error)))?;
        call_with_timeout(self.send(request.map(Body::from))).await
    }

    /// Sends a request and drops the answer.
    async fn send(&self, request: http::Request<Body>) -> Result<(), CallError> {
        let response = self.client.send(request).await.map_err(CallError::call)?;
        let (head, body) = response.into_parts();
        // Read to its end, so that the connection can be used again.
        let body = body.collect_bytes().await.map_err(CallError::call)?;
        if head.status.is_success() { Ok(()) } else { Err(CallError::answer(head.status, &head.headers, &body)) }
    }

    /// UID of this pod; `None`: outside a pod, or the pod is deleted.
    async fn pod_uid(&self) -> Result<Option<&str>, CallError> {
        if self.identity.pod.is_empty() {
            return Ok(None);
        }
        let fetch = || async {
            let pods: Api<PartialObjectMeta<core::Pod>> = Api::namespaced(self.client.clone(), &self.namespace);
            let pod = with_timeout(pods.get(&self.identity.pod)).await?;
            Ok(pod.metadata.uid.unwrap_or_default())
        };
        match self.pod.get_or_try_init(fetch).await {
            Ok(uid) => Ok(Some(uid.as_str())),
            Err(CallError { class: WriteErrorClass::Gone, .. }) => {
                let (namespace, pod) = (&self.namespace, &self.identity.pod);
                tracing::debug!(namespace, pod, "this pod was not found; status objects get no owner");
                Ok(None)
            }
            Err(error) => Err(error),
        }
    }

    /// `ownerReferences` of status objects.
    async fn owner(&self) -> Result<Value, CallError> {
        Ok(match self.pod_uid().await? {
            None => json!([]),
            Some(uid) => json!([{ "apiVersion": "v1", "kind": "Pod", "name": self.identity.pod, "uid": uid }]),
        })
    }
}

// === impl UnderWay ===

impl<'a> InFlightGuard<'a> {
    fn new(count: &'a watch::Sender<usize>) -> Self {
        count.send_modify(|count| *count += 1);
        Self(count)
    }
}

impl Drop for InFlightGuard<'_> {
    fn drop(&mut self) {
        self.0.send_modify(|count| *count -= 1);
    }
}

/// Parameters that delete only the object with this UID, not a newer one of the same name.
fn delete_by_uid(uid: Option<String>) -> DeleteParams {
    let preconditions = kube::api::Preconditions { uid, resource_version: None };
    DeleteParams { preconditions: Some(preconditions), ..DeleteParams::default() }
}

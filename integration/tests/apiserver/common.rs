//! Helpers that these tests share.

use std::path::Path;
use std::process::Output;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use ferrolb_api::{DEFAULT_NAMESPACE, crds};
use ferrolb_lab::apiserver::{self, AuditEntry, ControlPlane, Options};
use k8s_openapi::api::core::v1::Pod;
use k8s_openapi::apiextensions_apiserver::pkg::apis::apiextensions::v1::CustomResourceDefinition;
use kube::Client;
use kube::api::{Api, ApiResource, DynamicObject, GroupVersionKind, PostParams};
use kube::runtime::conditions::is_crd_established;
use kube::runtime::wait::await_condition;
use serde::Deserialize;
use serde_json::{Value, json};
use tokio::sync::OnceCell;

use crate::polling::eventually;

/// Timeout of operations that should be quick.
pub(crate) const SOON: Duration = Duration::from_secs(60);

/// A control plane for one test, which may break it; `None`, with the reason printed, where the machine cannot run one.
pub(crate) async fn own_control_plane() -> Option<ControlPlane> {
    let programs = apiserver::available().unwrap()?;
    Some(ControlPlane::start(Options::new(programs)).await.unwrap())
}

/// The control plane that tests share, with the CRDs and all manifests except the webhooks. Each test uses its own names. It
/// ends with the test process.
pub(crate) async fn shared_control_plane() -> Option<&'static ControlPlane> {
    static SHARED: OnceCell<ControlPlane> = OnceCell::const_new();

    // Each test asks, so that each reports its own skip.
    let programs = apiserver::available().unwrap()?;
    let start = || async {
        let cluster = ControlPlane::start(Options::new(programs)).await.unwrap();
        for manifest in ["namespace.yaml", "rbac.yaml"] {
            printed(&apply(&cluster, &manifest_text(manifest)).await);
        }
        printed(&apply(&cluster, &crds_text()).await);
        established(&cluster).await;
        cluster
    };
    Some(SHARED.get_or_init(start).await)
}

/// `kubectl apply` with strict validation: unknown fields are errors.
pub(crate) async fn apply(cluster: &ControlPlane, manifests: &str) -> Output {
    cluster.kubectl(&["apply", "--validate=strict", "-f", "-"], manifests).await.unwrap()
}

/// Output of a command that succeeded without warnings.
pub(crate) fn printed(output: &Output) -> String {
    let complaint = String::from_utf8_lossy(&output.stderr);
    assert!(output.status.success() && complaint.is_empty(), "{}: {complaint}", output.status);
    String::from_utf8_lossy(&output.stdout).into_owned()
}

/// All CRDs as one list.
pub(crate) fn crds_text() -> String {
    json!({ "apiVersion": "v1", "kind": "List", "items": crds::all() }).to_string()
}

/// Waits until every CRD is established.
pub(crate) async fn established(cluster: &ControlPlane) {
    let definitions = Api::all(cluster.client().await.unwrap());
    for crd in crds::all() {
        let name = crd.metadata.name.unwrap();
        let served = await_condition(definitions.clone(), &name, is_crd_established());
        tokio::time::timeout(SOON, served).await.unwrap().unwrap();
    }
}

/// Waits until a ServiceAccount has a right, given as for `kubectl auth can-i`: the API server learns of bindings by a watch.
pub(crate) async fn authorized(cluster: &ControlPlane, namespace: &str, account: &str, right: [&str; 2]) {
    let user = apiserver::service_account_user(namespace, account);
    let can_i = [&["auth", "can-i", "--namespace", namespace, "--as", &user], &right[..]].concat();
    eventually(&format!("{account} may {right:?}"), async || {
        let answer = cluster.kubectl(&can_i, "").await.unwrap();
        if answer.status.success() { Ok(()) } else { Err(format!("{answer:?}")) }
    })
    .await;
}

/// The audit log with every request that was answered so far.
pub(crate) async fn audit_log(cluster: &ControlPlane) -> Vec<AuditEntry> {
    // The log is in the order of answers, so it is complete up to this request.
    static MARKS: AtomicUsize = AtomicUsize::new(0);
    let mark = format!("mark-{}", MARKS.fetch_add(1, Ordering::Relaxed));
    let pods: Api<Pod> = Api::namespaced(cluster.client().await.unwrap(), DEFAULT_NAMESPACE);
    assert!(pods.get_opt(&mark).await.unwrap().is_none());
    eventually("the log has the mark", async || {
        let log = cluster.audit_log().unwrap();
        if log.iter().any(|entry| entry.name == mark) { Ok(log) } else { Err(mark.clone()) }
    })
    .await
}

/// A file of charts/manifests.
pub(crate) fn manifest_text(name: &str) -> String {
    let root = Path::new(env!("CARGO_MANIFEST_DIR")).parent().unwrap();
    std::fs::read_to_string(root.join("charts/manifests").join(name)).unwrap()
}

/// The objects of a file of manifests.
pub(crate) fn documents(text: &str) -> Vec<Value> {
    serde_yaml::Deserializer::from_str(text).map(|document| Value::deserialize(document).unwrap()).collect()
}

/// Creates an object of group metallb.io in our namespace.
pub(crate) async fn create(client: &Client, version: &str, kind: &str, name: &str, spec: &Value) -> kube::Result<()> {
    let names = crd(kind).unwrap().spec;
    let resource = ApiResource::from_gvk(&GroupVersionKind::gvk(&names.group, version, kind));
    let resource = ApiResource { plural: names.names.plural, ..resource };
    let api: Api<DynamicObject> = Api::namespaced_with(client.clone(), DEFAULT_NAMESPACE, &resource);
    let object = json!({
        "apiVersion": resource.api_version, "kind": kind, "metadata": { "name": name }, "spec": spec,
    });
    let object = serde_json::from_value(object).unwrap();
    api.create(&PostParams::default(), &object).await.map(drop)
}

/// The plural of a kind: a custom resource's by its CRD.
pub(crate) fn plural(kind: &str) -> String {
    crd(kind).map_or_else(|| format!("{}s", kind.to_lowercase()), |crd| crd.spec.names.plural)
}

fn crd(kind: &str) -> Option<CustomResourceDefinition> {
    crds::all().into_iter().find(|crd| crd.spec.names.kind == kind)
}

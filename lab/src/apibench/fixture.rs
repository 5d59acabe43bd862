//! The API server with the objects that the bench needs.

use std::path::PathBuf;
use std::time::Duration;

use ferrolb_api::annotations::ALLOCATED_FROM_POOL;
use ferrolb_api::v1beta1::IPAddressPool;
use ferrolb_api::{DEFAULT_NAMESPACE, crds};
use futures::{StreamExt, TryStreamExt, stream};
use k8s_openapi::api::core::v1 as core;
use kube::api::{Api, DeleteParams, Patch, PatchParams, PostParams, Request};
use kube::runtime::conditions::is_crd_established;
use kube::runtime::wait::await_condition;
use kube::{Client, Resource};
use serde::de::IgnoredAny;
use serde_json::{Value, json};

use crate::apiserver::{ControlPlane, Options};
use crate::error::{Error, api};

/// Number of concurrent requests, the same as the controller's.
const CONCURRENCY: usize = 16;
/// Namespace of the Services that are created at once.
pub(super) const BULK: &str = "bulk";
/// Namespace of the Services that are created one after the other.
pub(super) const SAMPLES: &str = "samples";
/// Name of the controller's pod (`--pod-name`).
pub(super) const POD: &str = "bench";
/// The pool; its addresses are for benchmarks (RFC 2544).
const POOL: (&str, &str) = ("bench", "198.18.0.0/15");
/// Timeout until a CRD is established.
const ESTABLISHED: Duration = Duration::from_secs(60);

/// An API server with CRDs, a pool and Services.
pub(super) struct Fixture {
    pub(super) plane: ControlPlane,
    pub(super) client: Client,
}

// === impl Stage ===

impl Fixture {
    /// Starts an API server with CRDs, namespaces, a pool and a pod.
    pub(super) async fn set_up(programs: PathBuf) -> Result<Self, Error> {
        let plane = ControlPlane::start(Options::new(programs)).await?;
        let client = plane.client().await?;
        let fixture = Self { plane, client };
        fixture.install().await?;
        for namespace in [DEFAULT_NAMESPACE, BULK, SAMPLES] {
            create::<core::Namespace>(&fixture.client, None, &json!({ "metadata": { "name": namespace } })).await?;
        }
        let (name, addresses) = POOL;
        let pool = json!({
            "apiVersion": "metallb.io/v1beta1", "kind": "IPAddressPool", "metadata": { "name": name },
            "spec": { "addresses": [addresses] },
        });
        let ours = Some(DEFAULT_NAMESPACE);
        create::<IPAddressPool>(&fixture.client, ours, &pool).await?;
        create::<core::ServiceAccount>(&fixture.client, ours, &json!({ "metadata": { "name": "default" } })).await?;
        let containers = json!([{ "name": "controller", "image": "controller" }]);
        let pod = json!({ "metadata": { "name": POD }, "spec": { "containers": containers } });
        create::<core::Pod>(&fixture.client, ours, &pod).await?;
        Ok(fixture)
    }

    async fn install(&self) -> Result<(), Error> {
        let definitions = Api::all(self.client.clone());
        for crd in crds::all() {
            let name = crd.metadata.name.clone().unwrap_or_default();
            let what = format!("install {name}");
            definitions.create(&PostParams::default(), &crd).await.map_err(api(what))?;
            let served = await_condition(definitions.clone(), &name, is_crd_established());
            let served = async { Ok(Box::pin(served).await) };
            within(ESTABLISHED, format!("{name} is served"), served).await?.ok();
        }
        Ok(())
    }

    /// Creates all Services of the bulk.
    pub(super) async fn create_bulk(&self, count: usize) -> Result<(), Error> {
        each(count, async |number| create_service(&self.client, BULK, &name(number)).await).await
    }

    /// The baseline: patches a status and an annotation into each Service of the bulk, as fast as the API server accepts them.
    pub(super) async fn patch_bulk(&self, count: usize) -> Result<(), Error> {
        let patch = |number: usize| {
            let [high, low] = u16::try_from(number % 65_536).unwrap_or_default().to_be_bytes();
            json!({
                "metadata": { "annotations": { ALLOCATED_FROM_POOL: POOL.0 } },
                "status": { "loadBalancer": { "ingress": [{ "ip": format!("198.18.{high}.{low}") }] } },
            })
        };
        each(count, async |number| self.patch(&name(number), &patch(number)).await).await
    }

    /// Removes the addresses of all Services of the bulk.
    pub(super) async fn clear_bulk(&self, count: usize) -> Result<(), Error> {
        let patch = json!({
            "metadata": { "annotations": { ALLOCATED_FROM_POOL: null } },
            "status": { "loadBalancer": { "ingress": null } },
        });
        each(count, async |number| self.patch(&name(number), &patch).await).await
    }

    async fn patch(&self, name: &str, patch: &Value) -> Result<(), Error> {
        let what = || format!("patch the status of {name}");
        let params = PatchParams { field_manager: Some("bench".to_owned()), ..PatchParams::default() };
        let path = core::Service::url_path(&(), Some(BULK));
        let request = Request::new(path).patch_subresource("status", name, &params, &Patch::Merge(patch));
        let request = request.map_err(|error| api(what())(kube::Error::BuildRequest(error)))?;
        self.client.request::<IgnoredAny>(request).await.map(drop).map_err(api(what()))
    }

    /// Deletes the sample Services.
    pub(super) async fn delete_samples(&self, count: usize) -> Result<(), Error> {
        let services: Api<core::Service> = Api::namespaced(self.client.clone(), SAMPLES);
        let services = &services;
        each(count, async |number| {
            let deleted = services.delete(&name(number), &DeleteParams::default()).await;
            deleted.map(drop).map_err(api("delete a Service"))
        })
        .await
    }
}

async fn create<K: Resource<DynamicType = ()>>(
    client: &Client,
    namespace: Option<&str>,
    object: &Value,
) -> Result<(), Error> {
    let what = || format!("create {} {object}", K::kind(&()));
    let request = Request::new(K::url_path(&(), namespace)).create(&PostParams::default(), object.to_string().into());
    let request = request.map_err(|error| api(what())(kube::Error::BuildRequest(error)))?;
    client.request::<IgnoredAny>(request).await.map(drop).map_err(api(what()))
}

/// Creates a Service of type LoadBalancer.
pub(super) async fn create_service(client: &Client, namespace: &str, name: &str) -> Result<(), Error> {
    let service = json!({
        "metadata": { "name": name, "labels": { "app": name } },
        "spec": {
            "type": "LoadBalancer", "allocateLoadBalancerNodePorts": false, "selector": { "app": name },
            "ports": [{ "name": "http", "port": 80, "targetPort": 8080 }],
        },
    });
    create::<core::Service>(client, Some(namespace), &service).await
}

/// The name of Service number `number`.
pub(super) fn name(number: usize) -> String {
    format!("service-{number:05}")
}

/// Runs `work` for every number below `count`, with [`CONCURRENCY`] calls at a time.
async fn each(count: usize, work: impl AsyncFn(usize) -> Result<(), Error>) -> Result<(), Error> {
    let work = &work;
    let all = stream::iter((0..count).map(|number| async move { work(number).await }));
    all.buffer_unordered(CONCURRENCY).try_collect().await
}

/// Awaits `work`; fails with [`Error::TimedOut`] after `after`.
pub(super) async fn within<T>(
    after: Duration,
    what: impl Into<String>,
    work: impl Future<Output = Result<T, Error>>,
) -> Result<T, Error> {
    match tokio::time::timeout(after, work).await {
        Ok(result) => result,
        Err(_elapsed) => Err(Error::TimedOut { what: what.into(), after }),
    }
}

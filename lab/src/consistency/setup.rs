//! Setup of a run: a control plane with ferrolb's CRDs, the pools and the marker Service.

use std::path::PathBuf;

use k8s_openapi::api::core::v1::Service;
use kube::Api;
use kube::api::PostParams;
use serde_json::{Value, json};

use super::pools::{MARKER_POOL, POOLS, Pool};
use super::{NAMESPACE, SERVICES};
use crate::apiserver::{ControlPlane, Options};
use crate::error::{Error, api};

/// The Service that is created last.
pub(super) const MARKER: &str = "marker";

pub(super) async fn control_plane(programs: PathBuf) -> Result<ControlPlane, Error> {
    let cluster = ControlPlane::start(Options::new(programs)).await?;
    let crds = ferrolb_api::crds::all();
    let list = json!({ "apiVersion": "v1", "kind": "List", "items": crds });
    kubectl(&cluster, &["apply", "-f", "-"], &list).await?;
    kubectl(&cluster, &["wait", "--for=condition=Established", "crd", "--all", "--timeout=60s"], &Value::Null).await?;
    for namespace in [NAMESPACE, SERVICES] {
        kubectl(&cluster, &["create", "namespace", namespace], &Value::Null).await?;
    }
    pools(&cluster, "apply", &POOLS).await?;
    Ok(cluster)
}

/// Runs `kubectl apply` or `kubectl delete` for pools.
pub(super) async fn pools(cluster: &ControlPlane, verb: &str, pools: &[Pool]) -> Result<(), Error> {
    let items: Vec<Value> = pools.iter().map(Pool::manifest).collect();
    kubectl(cluster, &[verb, "-f", "-"], &json!({ "apiVersion": "v1", "kind": "List", "items": items })).await
}

/// Creates the marker Service. Once it has an address, the controller has seen all earlier changes.
pub(super) async fn mark(services: &Api<Service>) -> Result<(), Error> {
    let what = || "create the marker".to_owned();
    let marker = json!({
        "metadata": { "name": MARKER, "annotations": { "metallb.io/address-pool": MARKER_POOL } },
        "spec": { "type": "LoadBalancer", "ports": [{ "port": 80 }] },
    });
    let marker = serde_json::from_value(marker)?;
    let created = services.create(&PostParams::default(), &marker).await;
    created.map(drop).map_err(api(what()))
}

async fn kubectl(cluster: &ControlPlane, arguments: &[&str], input: &Value) -> Result<(), Error> {
    let output = cluster.kubectl(arguments, &input.to_string()).await?;
    if output.status.success() {
        return Ok(());
    }
    let complaint = String::from_utf8_lossy(&output.stderr).trim().to_owned();
    Err(Error::Command { command: format!("kubectl {}", arguments.join(" ")), message: complaint })
}

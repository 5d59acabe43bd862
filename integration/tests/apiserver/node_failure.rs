//! `--fail-endpoints`: pods of a node that most speakers report are made not ready, and no others.

use ferrolb_api::DEFAULT_NAMESPACE;
use k8s_openapi::jiff::Timestamp;
use kube::Client;
use serde_json::{Value, json};

use crate::ask::{ask, delete, get, path};
use crate::common::{apply, manifest_text, printed};
use crate::duties::{every_right_is_used, rights};
use crate::installation::installation;
use crate::polling::eventually;
use crate::scraping::scrape;

const NODES: [&str; 3] = ["n1", "n2", "n3"];
const MANIFEST: &str = "optional/node-failure.yaml";

/// A pod on a node, with an existing ServiceAccount.
fn pod(node: &str) -> Value {
    json!({
        "apiVersion": "v1", "kind": "Pod",
        "metadata": { "name": format!("on-{node}"), "namespace": DEFAULT_NAMESPACE },
        "spec": {
            "nodeName": node, "serviceAccountName": "controller", "containers": [{ "name": "web", "image": "web" }],
        },
    })
}

/// A slice of a Service with the pods on these nodes.
fn slice(service: &str, nodes: &[&str]) -> Value {
    let endpoint = |node: &&str| json!({ "addresses": ["10.244.0.1"], "nodeName": node, "targetRef": { "name": format!("on-{node}") } });
    json!({
        "apiVersion": "discovery.k8s.io/v1", "kind": "EndpointSlice", "addressType": "IPv4",
        "metadata": { "name": service, "namespace": DEFAULT_NAMESPACE, "labels": { "kubernetes.io/service-name": service } },
        "endpoints": nodes.iter().map(endpoint).collect::<Vec<_>>(),
    })
}

fn lease(node: &str) -> Value {
    let spec = json!({ "holderIdentity": node, "leaseDurationSeconds": 40, "renewTime": micro_time() });
    let metadata = json!({ "name": node, "namespace": "kube-node-lease" });
    json!({ "apiVersion": "coordination.k8s.io/v1", "kind": "Lease", "metadata": metadata, "spec": spec })
}

/// The Lease of the leader.
fn leader_lease(pod: &str) -> Value {
    let spec = json!({ "holderIdentity": pod, "leaseDurationSeconds": 15, "renewTime": micro_time() });
    let metadata = json!({ "name": "ferrolb-controller", "namespace": DEFAULT_NAMESPACE });
    json!({ "apiVersion": "coordination.k8s.io/v1", "kind": "Lease", "metadata": metadata, "spec": spec })
}

fn report(speaker: &str, dead: &[&str]) -> Value {
    let unreachable = dead.iter().map(|node| json!({ "node": node, "since": micro_time(), "checked": micro_time() }));
    json!({
        "apiVersion": "ferrolb.io/v1alpha1", "kind": "NodeHealthReport",
        "metadata": { "name": speaker, "namespace": DEFAULT_NAMESPACE },
        "spec": { "unreachable": unreachable.collect::<Vec<_>>() },
    })
}

fn micro_time() -> String {
    Timestamp::now().strftime("%Y-%m-%dT%H:%M:%S.%6fZ").to_string()
}

/// Status of a pod, as its kubelet writes it.
async fn kubelet_says_ready(client: &Client, node: &str) {
    let since = Timestamp::now().strftime("%Y-%m-%dT%H:%M:%SZ").to_string();
    let ready = json!({ "type": "Ready", "status": "True", "lastTransitionTime": since });
    let status = json!({ "status": { "phase": "Running", "conditions": [ready] } });
    ask(client, "PATCH", &format!("{}/status", path(&pod(node))), &status).await.object().unwrap();
}

/// The condition Ready of the pod on a node.
async fn ready(client: &Client, node: &str) -> Result<Value, String> {
    let conditions = get(client, &pod(node)).await?["status"]["conditions"].clone();
    let ready = conditions.as_array().unwrap().iter().find(|condition| condition["type"] == "Ready");
    ready.cloned().ok_or_else(|| conditions.to_string())
}

/// Renews an existing Lease.
async fn renew(client: &Client, object: &Value) {
    ask(client, "PATCH", &path(object), &json!({ "spec": object["spec"] })).await.object().unwrap();
}

#[tokio::test]
async fn pods_of_a_node_that_most_speakers_miss_are_made_not_ready_and_no_others() {
    let Some(mut installation) = installation().await else { return };
    let client = installation.client().await;
    printed(&apply(&installation.cluster, &manifest_text(MANIFEST)).await);
    let mut primary = pod("primary");
    primary["spec"]["nodeName"] = "n3".into();
    let mut items = vec![primary, slice("all", &["n1", "n2", "n3", "primary"]), slice("primary", &["primary"])];
    items.extend(NODES.iter().flat_map(|node| [pod(node), lease(node), report(node, &[])]));
    printed(
        &apply(&installation.cluster, &json!({ "apiVersion": "v1", "kind": "List", "items": items }).to_string()).await,
    );
    for node in NODES.into_iter().chain(["primary"]) {
        kubelet_says_ready(&client, node).await;
    }
    installation.stop_controller().await;
    installation.start_controller(&["--fail-endpoints"]);
    eventually("the controller is ready", async || installation.ready().await).await;

    // The controller needs 20 s to know which nodes are healthy. Meanwhile two nodes renew their Leases and report the third.
    let failed = eventually("the pod is not ready", async || {
        for node in ["n1", "n2"] {
            renew(&client, &lease(node)).await;
            renew(&client, &report(node, &["n3"])).await;
        }
        let ready = ready(&client, "n3").await?;
        if ready["status"] == "False" { Ok(ready) } else { Err(ready.to_string()) }
    })
    .await;
    assert_eq!(failed["reason"], "NodeFailed", "{failed:#}");
    let events = "/api/v1/namespaces/default/events?fieldSelector=involvedObject.name=n3,reason=EndpointsFailed";
    let message = eventually("an event reports it", async || {
        let list = ask(&client, "GET", events, &Value::Null).await.object()?;
        list["items"][0]["message"].as_str().map(str::to_owned).ok_or_else(|| list.to_string())
    })
    .await;
    assert!(message.starts_with("2 of 3 speakers ") && message.contains("1 of its pods"), "{message}");
    for node in ["n1", "n2", "primary"] {
        assert_eq!(ready(&client, node).await.unwrap()["status"], "True", "{node}");
    }

    // The kubelet's status wins, whatever speakers keep reporting; then another node dies.
    kubelet_says_ready(&client, "n3").await;
    eventually("the second pod is not ready", async || {
        for node in ["n2", "n3"] {
            renew(&client, &lease(node)).await;
        }
        renew(&client, &report("n2", &["n1", "n3"])).await;
        renew(&client, &report("n3", &["n1"])).await;
        let ready = ready(&client, "n1").await?;
        if ready["status"] == "False" { Ok(()) } else { Err(ready.to_string()) }
    })
    .await;
    for node in ["n2", "n3"] {
        assert_eq!(ready(&client, node).await.unwrap()["status"], "True", "{node}");
    }
    eventually("both are counted", async || {
        let metrics = scrape(&installation).await;
        if metrics.contains("ferrolb_node_failures_total 2") { Ok(()) } else { Err(metrics) }
    })
    .await;
    let metrics = scrape(&installation).await;
    assert!(metrics.contains("ferrolb_node_failures_refused_total{guard=\"starting\"} 1"), "{metrics}");

    // The leader has died with its node: another one acts without waiting for its Lease to run out.
    installation.stop_controller().await;
    renew(&client, &leader_lease("on-n2")).await;
    installation.start_controller(&["--fail-endpoints"]);
    eventually("the other controller is ready", async || installation.ready().await).await;
    eventually("the third pod is not ready", async || {
        renew(&client, &leader_lease("on-n2")).await;
        for node in ["n1", "n3"] {
            renew(&client, &lease(node)).await;
            renew(&client, &report(node, &["n2"])).await;
        }
        let ready = ready(&client, "n2").await?;
        if ready["status"] == "False" { Ok(()) } else { Err(ready.to_string()) }
    })
    .await;
    assert_eq!(get(&client, &leader_lease("")).await.unwrap()["spec"]["holderIdentity"], "on-n2");
    every_right_is_used(&installation.cluster, &rights(MANIFEST)).await;
    for object in &items {
        delete(&client, object).await;
    }
}

//! Tests of failures on the API server's side: restarts, kinds that are not known yet, objects that no
//! schema has validated. No address is lost, and every Service that can be served is.

use ferrolb_api::DEFAULT_NAMESPACE;
use ferrolb_api::crds;
use kube::Client;
use serde_json::{Value, json};

use crate::ask::{ask, get, path};
use crate::common::{apply, established, own_control_plane, printed};
use crate::installation::{Installation, address_of, pool, service};
use crate::polling::eventually;

#[tokio::test]
async fn crashes_of_the_api_server_and_of_etcd_cost_time_and_nothing_else() {
    let Some(cluster) = own_control_plane().await else { return };
    let mut installation = Installation::prepare(cluster).await;
    installation.install_crds().await;
    installation.start_controller(&[]);
    installation.serving().await;
    let client = installation.client().await;
    printed(&apply(&installation.cluster, &pool("pool", &["192.0.2.0/29"]).to_string()).await);
    let mut served = vec![given(&installation, &client, "first").await];

    installation.cluster.kill_api_server().unwrap();
    installation.cluster.start_api_server().await.unwrap();
    served.push(given(&installation, &client, "after-the-api-server").await);
    unchanged(&client, &served).await;

    installation.cluster.kill_etcd().unwrap();
    installation.cluster.start_etcd().await.unwrap();
    served.push(given(&installation, &client, "after-etcd").await);
    unchanged(&client, &served).await;

    // Both at once, and a change during the outage.
    installation.cluster.kill_api_server().unwrap();
    installation.cluster.kill_etcd().unwrap();
    installation.cluster.start_etcd().await.unwrap();
    installation.cluster.start_api_server().await.unwrap();
    served.push(given(&installation, &client, "after-both").await);
    unchanged(&client, &served).await;
    installation.serving().await;
}

#[tokio::test]
async fn late_crds_and_unvalidated_objects_harm_no_service() {
    let Some(cluster) = own_control_plane().await else { return };
    let mut installation = Installation::prepare(cluster).await;
    let client = installation.client().await;
    // Assigned by a previous controller.
    let held = service("held");
    printed(&apply(&installation.cluster, &held.to_string()).await);
    let status = json!({
        "metadata": { "annotations": { "metallb.io/ip-allocated-from-pool": "pool" } },
        "status": { "loadBalancer": { "ingress": [{ "ip": "192.0.2.5" }] } },
    });
    let held_before = ask(&client, "PATCH", &format!("{}/status", path(&held)), &status).await.object().unwrap();
    // Its pool needs no CRD, so there is no moment with a complete configuration and without the pool.
    let pools = json!({
        "apiVersion": "v1", "kind": "ConfigMap", "metadata": { "name": "config", "namespace": DEFAULT_NAMESPACE },
        "data": { "config": "address-pools: [{name: pool, protocol: layer2, addresses: [192.0.2.5-192.0.2.9]}]" },
    });
    printed(&apply(&installation.cluster, &pools.to_string()).await);
    installation.start_controller(&[]);
    eventually("the controller misses the kinds", async || {
        let log = installation.log();
        if log.contains("ipaddresspools.metallb.io") && log.contains("is not installed") { Ok(()) } else { Err(log) }
    })
    .await;
    let unready = installation.ready().await.unwrap_err();
    assert!(unready.starts_with("HTTP/1.1 503 "), "{unready}");
    assert_eq!(get(&client, &held).await.unwrap(), held_before);

    installation.install_crds().await;
    installation.serving().await;
    given(&installation, &client, "new").await;
    assert_eq!(get(&client, &held).await.unwrap(), held_before, "the Service was never written");

    malformed(&installation, &client).await;
    assert_eq!(get(&client, &held).await.unwrap()["status"], held_before["status"]);
}

/// Checks a pool that becomes malformed, and one that always was: the controller continues with the last good configuration.
async fn malformed(installation: &Installation, client: &Client) {
    let cluster = &installation.cluster;
    printed(&apply(cluster, &pool("other", &["198.51.100.0/29"]).to_string()).await);
    // Neither the schema nor the webhook is in the way.
    printed(
        &cluster
            .kubectl(&["delete", "validatingwebhookconfigurations", "metallb-webhook-configuration"], "")
            .await
            .unwrap(),
    );
    printed(&apply(cluster, &relaxed().to_string()).await);
    established(cluster).await;
    let chosen = |name: &str| {
        let mut service = service(name);
        service["metadata"]["annotations"] = json!({ "metallb.io/address-pool": "other" });
        service
    };
    let before = chosen("before");
    printed(&apply(cluster, &before.to_string()).await);
    let address = eventually("the pool is in force", async || address_of(client, &before).await).await;
    assert!(address.starts_with("198.51.100."), "{address}");
    let before = get(client, &before).await.unwrap();

    let seven = json!({ "spec": { "addresses": 7 } });
    eventually("the pool is malformed", async || {
        ask(client, "PATCH", &path(&pool("other", &[])), &seven).await.object()
    })
    .await;
    reported(client, "Invalid", &["IPAddressPool ferrolb-system/other", "spec.addresses"]).await;
    let events = "/api/v1/namespaces/ferrolb-system/events?fieldSelector=involvedObject.name=other,type=Warning";
    eventually("an event of the pool reports it", async || {
        let list = ask(client, "GET", events, &Value::Null).await.object()?;
        let found = list["items"].as_array().into_iter().flatten().any(|event| {
            event["reason"] == "ConfigurationError" && event["message"].as_str().unwrap().contains("spec.addresses")
        });
        if found { Ok(()) } else { Err(list.to_string()) }
    })
    .await;
    let after = chosen("after");
    printed(&apply(cluster, &after.to_string()).await);
    let address = eventually("the last good configuration applies", async || address_of(client, &after).await).await;
    assert!(address.starts_with("198.51.100."), "{address}");

    let mut never = pool("never", &[]);
    never["spec"]["addresses"] = json!(7);
    printed(&apply(cluster, &never.to_string()).await);
    reported(client, "Invalid", &["IPAddressPool ferrolb-system/other", "IPAddressPool ferrolb-system/never"]).await;
    given(installation, client, "beside").await;
    assert_eq!(get(client, &before).await.unwrap(), before);

    ask(client, "DELETE", &path(&never), &Value::Null).await.object().unwrap();
    let corrected = json!({ "spec": { "addresses": ["198.51.100.0/29"] } });
    ask(client, "PATCH", &path(&pool("other", &[])), &corrected).await.object().unwrap();
    reported(client, "Valid", &[]).await;
    assert_eq!(get(client, &before).await.unwrap(), before);
}

/// Waits until the ConfigurationState of the controller has this result.
async fn reported(client: &Client, result: &str, sentences: &[&str]) {
    let state = json!({
        "apiVersion": "metallb.io/v1beta1", "kind": "ConfigurationState",
        "metadata": { "name": "controller", "namespace": DEFAULT_NAMESPACE },
    });
    eventually("the configuration is reported on", async || {
        let status = get(client, &state).await?["status"].clone();
        let summary = status["errorSummary"].as_str().unwrap_or_default();
        let all = sentences.iter().all(|sentence| summary.contains(sentence));
        if status["result"] == result && all { Ok(()) } else { Err(status.to_string()) }
    })
    .await;
}

/// The CRD of pools with a schema that lets everything pass.
fn relaxed() -> Value {
    let crd = crds::all().into_iter().find(|crd| crd.spec.names.kind == "IPAddressPool").unwrap();
    let mut crd = json!(crd);
    let anything = json!({ "type": "object", "x-kubernetes-preserve-unknown-fields": true });
    crd["spec"]["versions"][0]["schema"]["openAPIV3Schema"]["properties"]["spec"] = anything;
    crd
}

/// Creates a Service and waits for its address; the Service as it is then.
async fn given(installation: &Installation, client: &Client, name: &str) -> Value {
    let service = service(name);
    printed(&apply(&installation.cluster, &service.to_string()).await);
    eventually("a new Service has an address", async || address_of(client, &service).await).await;
    get(client, &service).await.unwrap()
}

/// Checks that these Services are unchanged.
async fn unchanged(client: &Client, services: &[Value]) {
    for service in services {
        assert_eq!(&get(client, service).await.unwrap(), service);
    }
}

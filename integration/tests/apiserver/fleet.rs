//! Measurements of what many speakers cost one API server. By hand:
//!
//! ```sh
//! (cd integration/reflectors && go build -o /tmp/reflectors)
//! REFLECTORS=/tmp/reflectors NODES=200 SERVICES=1000 cargo test --release -p ferrolb-integration --test apiserver -- --ignored --nocapture fleet::
//! ```

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::process::Stdio;
use std::time::Duration;

use ferrolb_api::DEFAULT_NAMESPACE;
use ferrolb_api::v1alpha1::NodeSummary;
use ferrolb_lab::apiserver::ControlPlane;
use ferrolb_source::kubernetes::Identity;
use ferrolb_source::{Component, open_kubernetes};
use futures::future::join_all;
use futures::{StreamExt, stream};
use http::Request;
use k8s_openapi::api::core::v1::{Node, Pod, Service};
use k8s_openapi::api::discovery::v1::EndpointSlice;
use k8s_openapi::jiff::Timestamp;
use kube::api::{ListParams, Patch, PatchParams, PostParams};
use kube::{Api, Client, Resource};
use serde::de::DeserializeOwned;
use serde_json::{Value, json};
use tokio::io::AsyncReadExt;
use tokio::process::Command;
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;

use crate::common::{apply, crds_text, established, manifest_text, own_control_plane, printed};
use crate::load::{Speaker, speaker_pod};
use crate::polling::eventually;

/// Number of concurrent requests.
const CONCURRENCY: usize = 16;

fn number(variable: &str, default: usize) -> usize {
    std::env::var(variable).map_or(default, |text| text.parse().unwrap())
}

/// A cluster of many nodes and Services, each Service with a slice of two endpoints.
async fn cluster(nodes: usize, services: usize) -> Option<ControlPlane> {
    let cluster = own_control_plane().await?;
    for manifest in ["namespace.yaml", "rbac.yaml", crate::node_summaries::MANIFEST] {
        printed(&apply(&cluster, &manifest_text(manifest)).await);
    }
    printed(&apply(&cluster, &crds_text()).await);
    established(&cluster).await;
    let client = cluster.client().await.unwrap();
    create::<Node>(Api::all(client.clone()), nodes, &|number| {
        let annotations = json!({ "node.example/filler": "x".repeat(3000) });
        json!({ "metadata": { "name": format!("node-{number}"), "annotations": annotations } })
    })
    .await;
    create::<Service>(Api::namespaced(client.clone(), "default"), services, &|number| {
        json!({ "metadata": { "name": format!("web-{number}") }, "spec": { "type": "LoadBalancer", "ports": [{ "port": 80 }] } })
    })
    .await;
    create::<EndpointSlice>(Api::namespaced(client, "default"), services, &|number| {
        let name = format!("web-{number}");
        let labels = json!({ "kubernetes.io/service-name": name });
        let endpoints = [1, 2].map(|host| json!({ "addresses": [format!("10.244.0.{host}")], "nodeName": "node-0" }));
        json!({ "metadata": { "name": name, "labels": labels }, "addressType": "IPv4", "endpoints": endpoints })
    })
    .await;
    Some(cluster)
}

async fn create<K>(api: Api<K>, count: usize, object: &(dyn Fn(usize) -> Value + Sync))
where
    K: Resource + Clone + DeserializeOwned + serde::Serialize + std::fmt::Debug,
{
    let api = &api;
    let all = stream::iter((0..count).map(|number| async move {
        api.create(&PostParams::default(), &serde_json::from_value(object(number)).unwrap()).await.unwrap();
    }));
    all.buffer_unordered(CONCURRENCY).collect::<Vec<()>>().await;
}

/// Processor time of the API server, in seconds, and the number of requests by verb and resource.
async fn metrics(client: &Client) -> (f64, BTreeMap<String, f64>) {
    let text = client.request_text(Request::get("/metrics").body(Vec::new()).unwrap()).await.unwrap();
    let value = |line: &str| line.rsplit_once(' ').unwrap().1.parse::<f64>().unwrap();
    let label = |line: &str, name: &str| {
        let (_, rest) = line.split_once(&format!("{name}=\"")).unwrap();
        rest.split_once('"').unwrap().0.to_owned()
    };
    let processor = text.lines().find(|line| line.starts_with("process_cpu_seconds_total")).map_or(0.0, value);
    let mut requests = BTreeMap::new();
    for line in text.lines().filter(|line| line.starts_with("apiserver_request_total{")) {
        let kind = format!("{} {}", label(line, "verb"), label(line, "resource"));
        *requests.entry(kind).or_default() += value(line);
    }
    (processor, requests)
}

/// The speakers of the first nodes, once all have read the cluster.
async fn speakers(kubeconfig: &Path, count: usize, node_summaries: bool) -> Vec<Speaker> {
    let switches = move || Identity { node_summaries, ..Identity::default() };
    let names = (0..count).map(|number| (format!("node-{number}"), format!("speaker-{number}")));
    let all =
        stream::iter(names.map(|(node, pod)| async move { Speaker::open(kubeconfig, &node, &pod, switches()).await }));
    all.buffer_unordered(CONCURRENCY).collect().await
}

/// A kubeconfig of the speakers, whose pods are made.
async fn prepare(cluster: &ControlPlane, count: usize) -> PathBuf {
    let client = cluster.client().await.unwrap();
    create::<Pod>(Api::namespaced(client, DEFAULT_NAMESPACE), count, &|number| {
        speaker_pod(&format!("speaker-{number}"))
    })
    .await;
    let token = cluster.token_for(DEFAULT_NAMESPACE, "speaker").await.unwrap();
    cluster.kubeconfig_with_token(&token).unwrap()
}

/// Keeps the summaries of the nodes as the leading controller does; returns when all are written.
async fn summarize(client: &Client, nodes: usize, tasks: &TaskTracker, shutdown: &CancellationToken) {
    let identity = Identity { component: "ferrolb-controller".to_owned(), node_summaries: true, ..Identity::default() };
    let namespace = DEFAULT_NAMESPACE.to_owned();
    let source = open_kubernetes(client, Component::Controller, identity, namespace, tasks, shutdown.clone());
    tasks.spawn(shutdown.clone().run_until_cancelled_owned(source.writer.keep_node_summaries(|| true)));
    let summaries: Api<NodeSummary> = Api::namespaced(client.clone(), DEFAULT_NAMESPACE);
    eventually("every node has a summary", async || {
        let written = summaries.list(&ListParams::default()).await.unwrap().items.len();
        if written == nodes { Ok(()) } else { Err(written.to_string()) }
    })
    .await;
}

/// Each kubelet reports once, as in five minutes of a real cluster.
async fn report(client: &Client, nodes: usize) {
    let api: &Api<Node> = &Api::all(client.clone());
    let reports = stream::iter((0..nodes).map(|number| async move {
        let condition = json!({ "type": "Ready", "status": "True", "lastHeartbeatTime": Timestamp::now() });
        let patch = Patch::Strategic(json!({ "status": { "conditions": [condition] } }));
        api.patch_status(&format!("node-{number}"), &PatchParams::default(), &patch).await.unwrap();
    }));
    reports.buffer_unordered(CONCURRENCY).collect::<Vec<()>>().await;
    tokio::time::sleep(Duration::from_secs(5)).await;
}

#[tokio::test]
#[ignore = "measures the load of many nodes"]
async fn processor_time_of_the_api_server_for_each_node() {
    let (nodes, services) = (number("NODES", 200), number("SERVICES", 1000));
    let Some(cluster) = cluster(nodes, services).await else { return };
    let (client, kubeconfig) = (cluster.client().await.unwrap(), prepare(&cluster, nodes).await);
    let used = async || metrics(&client).await.0;
    let show = |who: &str, what: &str, seconds: f64| {
        eprintln!("{who}, {what}: {:.1} ms a node", 1000.0 * seconds / f64::from(u32::try_from(nodes).unwrap()));
    };
    // Without any reader.
    let began = used().await;
    report(&client, nodes).await;
    show("no watcher", "reports of all kubelets", used().await - began);

    let (tasks, shutdown) = (TaskTracker::new(), CancellationToken::new());
    for (who, node_summaries) in [("ferrolb", false), ("ferrolb with summaries", true)] {
        if node_summaries {
            summarize(&client, nodes, &tasks, &shutdown).await;
        }
        let began = used().await;
        let speakers = speakers(&kubeconfig, nodes, node_summaries).await;
        // The lists that a speaker does not wait for belong to its start, too.
        tokio::time::sleep(Duration::from_secs(5)).await;
        let read = used().await;
        show(who, "start", read - began);
        report(&client, nodes).await;
        show(who, "reports of all kubelets", used().await - read);
        join_all(speakers.into_iter().map(Speaker::end)).await;
    }
    shutdown.cancel();

    // Made by `go build` in integration/reflectors.
    let Ok(program) = std::env::var("REFLECTORS") else { return ferrolb_lab::skip("REFLECTORS names no program") };
    let began = used().await;
    let mut reflectors = Command::new(program)
        .args([kubeconfig.to_str().unwrap(), DEFAULT_NAMESPACE, &nodes.to_string()])
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .kill_on_drop(true)
        .spawn()
        .unwrap();
    let mut synced = [0];
    reflectors.stdout.take().unwrap().read_exact(&mut synced).await.unwrap();
    let read = used().await;
    show("client-go", "start", read - began);
    report(&client, nodes).await;
    show("client-go", "reports of all kubelets", used().await - read);
}

#[tokio::test]
#[ignore = "measures the load of many nodes"]
async fn requests_of_three_idle_speakers() {
    let (services, minutes) = (number("SERVICES", 41), number("MINUTES", 12));
    let Some(cluster) = cluster(3, services).await else { return };
    let (client, kubeconfig) = (cluster.client().await.unwrap(), prepare(&cluster, 3).await);
    let speakers = speakers(&kubeconfig, 3, false).await;
    for _ in 0..2 {
        join_all(speakers.iter().map(|speaker| speaker.write_all(services))).await;
        tokio::time::sleep(Duration::from_secs(5)).await;
    }
    let (before, began) = (metrics(&client).await.1, Instant::now());
    for _ in 0..minutes * 2 {
        // As a speaker does every half a minute.
        join_all(speakers.iter().map(|speaker| speaker.write_all(services))).await;
        tokio::time::sleep(Duration::from_secs(30)).await;
    }
    let minutes = began.elapsed().as_secs_f64() / 60.0;
    let mut total = 0.0;
    for (kind, count) in metrics(&client).await.1 {
        let count = count - before.get(&kind).copied().unwrap_or_default();
        if count > 0.0 {
            eprintln!("{kind}: {:.2} a minute", count / minutes);
            total += count / minutes;
        }
    }
    eprintln!("together: {total:.1} a minute, with those of the API server itself");
    join_all(speakers.into_iter().map(Speaker::end)).await;
}

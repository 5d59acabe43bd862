//! Tests of what speakers ask of the API server. There are as many as nodes, so each request counts.

use std::fs;
use std::path::Path;

use ferrolb_api::DEFAULT_NAMESPACE;
use ferrolb_api::v1alpha1::{BGPSessionStatusStatus, NodeBGPStatus};
use ferrolb_api::v1beta1::ServiceBGPStatus;
use ferrolb_lab::apiserver::{ControlPlane, service_account_user};
use ferrolb_source::kubernetes::{self, Identity};
use ferrolb_source::{Component, ConfigurationState, ObjectKey, Protocol, Source, open_kubernetes};
use k8s_openapi::api::core::v1::Node;
use kube::Api;
use kube::api::{DeleteParams, PostParams};
use serde_json::{Value, json};
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;

use crate::common::{SOON, apply, audit_log, own_control_plane, printed, shared_control_plane};
use crate::installation::service;
use crate::polling::eventually;

/// A speaker's source, with the rights of the speaker and a pod of its own.
pub(crate) struct Speaker {
    node: String,
    pub(crate) source: Source,
    tasks: TaskTracker,
    shutdown: CancellationToken,
}

impl Speaker {
    /// Starts the speaker of a node; `pod` is made for it.
    async fn start(cluster: &ControlPlane, node: &str, pod: &str) -> Self {
        Self::start_with(cluster, node, pod, Identity::default()).await
    }

    /// Starts the speaker of a node with the settings in `switches`.
    pub(crate) async fn start_with(cluster: &ControlPlane, node: &str, pod: &str, switches: Identity) -> Self {
        printed(&apply(cluster, &speaker_pod(pod).to_string()).await);
        let token = cluster.token_for(DEFAULT_NAMESPACE, "speaker").await.unwrap();
        Self::open(&cluster.kubeconfig_with_token(&token).unwrap(), node, pod, switches).await
    }

    /// Starts a speaker whose pod exists. Returns when the speaker has read the cluster.
    pub(crate) async fn open(kubeconfig: &Path, node: &str, pod: &str, switches: Identity) -> Self {
        let client = kubernetes::client(Some(kubeconfig)).await.unwrap();
        let component = "ferrolb-speaker".to_owned();
        let identity = Identity { component, pod: pod.to_owned(), node: node.to_owned(), ..switches };
        let (tasks, shutdown) = (TaskTracker::new(), CancellationToken::new());
        let namespace = DEFAULT_NAMESPACE.to_owned();
        let mut source = open_kubernetes(&client, Component::Speaker, identity, namespace, &tasks, shutdown.clone());
        tokio::time::timeout(SOON, source.read()).await.unwrap();
        Self { node: node.to_owned(), source, tasks, shutdown }
    }

    /// Writes what a speaker of three Services writes every half a minute.
    async fn write(&self) {
        self.write_all(3).await;
    }

    /// Writes the statuses of that many Services.
    pub(crate) async fn write_all(&self, services: usize) {
        let (writer, peers) = (&self.source.writer, ["tor".to_owned()]);
        for number in 0..services {
            let service = ObjectKey::new("default", format!("of-{}-{number}", self.node));
            for protocol in [Protocol::Layer2, Protocol::Bgp] {
                writer.announcement(protocol, DEFAULT_NAMESPACE, &service, &self.node, &peers).await.unwrap();
            }
        }
        let session = BGPSessionStatusStatus {
            node: self.node.clone(),
            peer: "tor".to_owned(),
            address: "192.0.2.1:179".to_owned(),
            state: "Established".to_owned(),
            ..BGPSessionStatusStatus::default()
        };
        writer.bgp_session(DEFAULT_NAMESPACE, &session).await.unwrap();
        let (node, kernel) = (Some(self.node.clone()), Some(Vec::new()));
        let state = ConfigurationState { node, errors: Vec::new(), remarks: Vec::new(), kernel };
        writer.configuration_state(&state).await.unwrap();
    }

    pub(crate) async fn end(self) {
        self.shutdown.cancel();
        self.tasks.close();
        self.tasks.wait().await;
    }
}

/// A pod of a speaker.
pub(crate) fn speaker_pod(name: &str) -> Value {
    json!({
        "apiVersion": "v1", "kind": "Pod", "metadata": { "name": name, "namespace": DEFAULT_NAMESPACE },
        "spec": { "serviceAccountName": "speaker", "containers": [{ "name": "speaker", "image": "ferrolb" }] },
    })
}

/// Number of requests about objects with this text in their names.
async fn requests(cluster: &ControlPlane, name: &str) -> usize {
    audit_log(cluster).await.iter().filter(|entry| entry.name.contains(name)).count()
}

#[tokio::test]
async fn a_status_that_is_as_it_should_be_costs_no_request_and_one_that_others_delete_comes_back() {
    let Some(cluster) = shared_control_plane().await else { return };
    let speaker = Speaker::start(cluster, "idle", "speaker-idle").await;
    let idle = async || {
        let before = requests(cluster, "idle").await;
        speaker.write().await;
        let made = requests(cluster, "idle").await - before;
        if made == 0 { Ok(()) } else { Err(made.to_string()) }
    };
    eventually("writing the same again costs nothing", idle).await;

    let statuses: Api<ServiceBGPStatus> = Api::namespaced(cluster.client().await.unwrap(), DEFAULT_NAMESPACE);
    let name = "bgp-default-of-idle-1-idle";
    statuses.delete(name, &DeleteParams::default()).await.unwrap();
    eventually("it is there again", async || {
        speaker.write().await;
        statuses.get_opt(name).await.unwrap().map(drop).ok_or_else(|| "missing".to_owned())
    })
    .await;
    speaker.end().await;
}

#[tokio::test]
async fn the_next_pod_of_a_node_takes_over_its_status_objects() {
    let Some(cluster) = shared_control_plane().await else { return };
    let statuses: Api<ServiceBGPStatus> = Api::namespaced(cluster.client().await.unwrap(), DEFAULT_NAMESPACE);
    let mut found = Vec::new();
    for pod in ["speaker-updated-1", "speaker-updated-2"] {
        let speaker = Speaker::start(cluster, "updated", pod).await;
        speaker.write().await;
        let metadata = statuses.get("bgp-default-of-updated-0-updated").await.unwrap().metadata;
        found.push((metadata.uid, metadata.owner_references.unwrap()[0].name.clone()));
        speaker.end().await;
    }
    assert_eq!(found[0].0, found[1].0, "the object stays");
    assert_eq!(
        found.into_iter().map(|(_, owner)| owner).collect::<Vec<_>>(),
        ["speaker-updated-1", "speaker-updated-2"]
    );
}

#[tokio::test]
async fn one_object_of_a_node_can_stand_for_the_bgp_statuses_of_all_its_services() {
    let Some(cluster) = shared_control_plane().await else { return };
    let switches = Identity { no_service_bgp_status: true, ..Identity::default() };
    let speaker = Speaker::start_with(cluster, "brief", "speaker-brief", switches).await;
    let statuses: Api<NodeBGPStatus> = Api::namespaced(cluster.client().await.unwrap(), DEFAULT_NAMESPACE);
    let lists = async |services: &[&str]| {
        let groups = json!(statuses.get_opt("brief").await.unwrap())["status"]["groups"].take();
        if groups == json!([{ "peers": ["tor"], "services": services }]) { Ok(()) } else { Err(groups.to_string()) }
    };
    speaker.write_all(2).await;
    eventually("both are listed", async || lists(&["default/of-brief-0", "default/of-brief-1"]).await).await;
    let second = ObjectKey::new("default", "of-brief-1");
    speaker.source.writer.remove_announcement(Protocol::Bgp, DEFAULT_NAMESPACE, &second, "brief").await.unwrap();
    eventually("one is listed", async || lists(&["default/of-brief-0"]).await).await;
    statuses.delete("brief", &DeleteParams::default()).await.unwrap();
    eventually("it is there again", async || {
        speaker.write_all(1).await;
        lists(&["default/of-brief-0"]).await
    })
    .await;
    assert_eq!(requests(cluster, "bgp-default-of-brief").await, 0);
    speaker.end().await;
}

#[tokio::test]
async fn a_speaker_reads_what_it_needs_from_the_cache() {
    let Some(cluster) = shared_control_plane().await else { return };
    let speaker = Speaker::start(cluster, "reader", "speaker-reader").await;
    let user = service_account_user(DEFAULT_NAMESPACE, "speaker");
    let read = |resource: &str| {
        let log = cluster.audit_log().unwrap();
        let ours = log.iter().filter(|entry| entry.user == user && entry.resource == resource);
        let lists = ours.filter(|entry| ["list", "watch"].contains(&&*entry.verb));
        lists.map(|entry| entry.uri.clone()).collect::<Vec<_>>()
    };
    for (resource, selector) in [
        ("services", "spec.type%3DLoadBalancer"),
        ("endpointslices", "%21service.kubernetes.io%2Fheadless"),
        ("secrets", "type%21%3Dhelm.sh"),
        ("nodes", ""),
        ("bgppeers", ""),
    ] {
        // A speaker starts without waiting for the kinds of BGP.
        let listed = async || Some(read(resource)).filter(|uris| !uris.is_empty()).ok_or_else(|| resource.to_owned());
        let found = eventually("the speaker reads the kind", listed).await;
        for uri in found {
            assert!(uri.contains(selector) && uri.contains("resourceVersion=0"), "{uri}");
        }
    }
    speaker.end().await;
}

#[tokio::test]
async fn a_speaker_notices_that_the_api_server_was_restored_from_a_backup() {
    let Some(mut cluster) = own_control_plane().await else { return };
    for manifest in ["namespace.yaml", "rbac.yaml"] {
        printed(&apply(&cluster, &crate::common::manifest_text(manifest)).await);
    }
    printed(&apply(&cluster, &crate::common::crds_text()).await);
    crate::common::established(&cluster).await;
    let nodes: Api<Node> = Api::all(cluster.client().await.unwrap());
    let node = |name: &str| serde_json::from_value(json!({ "metadata": { "name": name } })).unwrap();
    nodes.create(&PostParams::default(), &node("first")).await.unwrap();
    let (data, backup) = (cluster.folder().join("etcd"), cluster.folder().join("backup"));
    stop(&mut cluster);
    copy(&data, &backup);
    cluster.start_etcd().await.unwrap();
    cluster.start_api_server().await.unwrap();

    let speaker = Speaker::start(&cluster, "first", "speaker-first").await;
    for number in 0..500 {
        nodes.create(&PostParams::default(), &node(&format!("node-{number}"))).await.unwrap();
    }
    let mut seen = speaker.source.cluster.clone();
    let all = seen.wait_for(|cluster| cluster.nodes.contains_key("node-499"));
    drop(tokio::time::timeout(SOON, all).await.unwrap().unwrap());

    stop(&mut cluster);
    fs::remove_dir_all(&data).unwrap();
    fs::rename(&backup, &data).unwrap();
    cluster.start_etcd().await.unwrap();
    cluster.start_api_server().await.unwrap();
    printed(&apply(&cluster, &service("new").to_string()).await);
    let new = ObjectKey::new("default", "new");
    let seen = seen.wait_for(|cluster| cluster.services.contains_key(&new) && cluster.nodes.len() == 1);
    drop(tokio::time::timeout(SOON, seen).await.unwrap().unwrap());
    speaker.end().await;
}

fn stop(cluster: &mut ControlPlane) {
    cluster.kill_api_server().unwrap();
    cluster.kill_etcd().unwrap();
}

fn copy(from: &Path, to: &Path) {
    fs::create_dir_all(to).unwrap();
    for entry in fs::read_dir(from).unwrap().map(Result::unwrap) {
        let target = to.join(entry.file_name());
        if entry.file_type().unwrap().is_dir() {
            copy(&entry.path(), &target);
        } else {
            fs::copy(entry.path(), target).unwrap();
        }
    }
}

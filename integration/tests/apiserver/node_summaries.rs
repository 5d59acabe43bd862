//! `--node-summaries`: a speaker follows other nodes without a watch of their Nodes.

use ferrolb_api::DEFAULT_NAMESPACE;
use ferrolb_api::v1alpha1::NodeSummary;
use ferrolb_lab::apiserver::service_account_user;
use ferrolb_source::kubernetes::Identity;
use k8s_openapi::api::core::v1::Node;
use kube::Api;
use kube::api::{DeleteParams, Patch, PatchParams};
use serde_json::json;

use crate::common::{apply, manifest_text, printed};
use crate::installation::installation;
use crate::load::Speaker;
use crate::polling::eventually;

/// The rights that summaries take.
pub(crate) const MANIFEST: &str = "optional/node-summaries.yaml";

#[tokio::test]
async fn a_speaker_follows_other_nodes_by_their_summaries_and_loses_none_without_the_controller() {
    let Some(mut installation) = installation().await else { return };
    printed(&apply(&installation.cluster, &manifest_text(MANIFEST)).await);
    let nodes: Api<Node> = Api::all(installation.client().await);
    let summaries: Api<NodeSummary> = Api::namespaced(installation.client().await, DEFAULT_NAMESPACE);
    let cordon = async |name: &str, on: bool| {
        let annotations = json!({ "projectcalico.org/IPv4Address": "192.0.2.1/24" });
        let metadata = json!({ "name": name, "labels": { "rack": "a" }, "annotations": annotations });
        let spec = json!({ "unschedulable": on, "podCIDR": "10.244.0.0/24" });
        let node = json!({ "apiVersion": "v1", "kind": "Node", "metadata": metadata, "spec": spec });
        nodes.patch(name, &PatchParams::apply("test"), &Patch::Apply(node)).await.unwrap();
    };
    let version = async |name: &str| summaries.get_opt(name).await.unwrap().and_then(|it| it.metadata.resource_version);
    cordon("own", false).await;
    let switches = Identity { node_summaries: true, ..Identity::default() };
    let speaker = Speaker::start_with(&installation.cluster, "own", "speaker-own", switches).await;
    let sees = async |name: &str, drained: Option<bool>| {
        let check = async || {
            let seen = speaker.source.cluster.borrow().nodes.get(name).map(|node| node.drained);
            if seen == drained { Ok(()) } else { Err(format!("{seen:?}")) }
        };
        eventually(&format!("{name} is drained: {drained:?}"), check).await;
    };
    let heartbeat = async |time: &str| {
        let ready = json!({ "type": "Ready", "status": "True", "lastHeartbeatTime": time });
        let patch = Patch::Merge(json!({ "status": { "conditions": [ready] } }));
        nodes.patch_status("other", &PatchParams::default(), &patch).await.unwrap();
    };
    // As during an update: the controller writes no summaries yet.
    cordon("other", false).await;
    heartbeat("2026-01-01T00:00:00Z").await;
    sees("other", Some(false)).await;

    installation.stop_controller().await;
    installation.start_controller(&["--node-summaries"]);
    let user = service_account_user(DEFAULT_NAMESPACE, "speaker");
    eventually("the speaker watches its own Node", async || {
        let log = installation.cluster.audit_log().unwrap();
        let found = log.iter().any(|entry| entry.user == user && entry.uri.contains("metadata.name%3Down"));
        found.then_some(()).ok_or_else(|| installation.log())
    })
    .await;
    let before = version("other").await;
    heartbeat("2026-01-01T00:05:00Z").await;
    for drained in [false, true] {
        cordon("new", drained).await;
        sees("new", Some(drained)).await;
    }
    assert_eq!(version("other").await, before, "a heartbeat changes no summary");

    installation.stop_controller().await;
    summaries.delete("other", &DeleteParams::default()).await.unwrap();
    nodes.delete("new", &DeleteParams::default()).await.unwrap();
    cordon("own", true).await;
    sees("own", Some(true)).await;
    sees("other", Some(false)).await;

    installation.start_controller(&["--node-summaries"]);
    sees("new", None).await;
    eventually("the summaries are those of the Nodes", async || {
        let found = (version("other").await, version("new").await);
        if matches!(found, (Some(_), None)) { Ok(()) } else { Err(format!("{found:?}")) }
    })
    .await;
    speaker.end().await;
    installation.stop_controller().await;
    printed(&installation.cluster.kubectl(&["delete", "nodes", "own", "other"], "").await.unwrap());
    printed(&installation.cluster.kubectl(&["delete", "-f", "-"], &manifest_text(MANIFEST)).await.unwrap());
}

//! MetalLB's speakers in the place of ferrolb's. ferrolb's controller still assigns the addresses, which no client notices.

use std::path::Path;

use ferrolb_api::DEFAULT_NAMESPACE;
use serde_json::json;

use super::daemons::speaker_name;
use super::processes::Spec;
use crate::layout::{Host, Layout};
use crate::namespaces::KUBECONFIG;

/// The manifest of the speakers' Pods.
pub(super) const PODS_FILE: &str = "metallb-pods.yaml";

/// A Pod for each speaker, which no kubelet runs. A speaker needs its own at the start, and finds the others by their addresses.
pub(super) fn pods(layout: &Layout) -> String {
    let pod = |node: &Host| {
        json!({
            "apiVersion": "v1", "kind": "Pod",
            "metadata": { "name": node.node_name(), "namespace": DEFAULT_NAMESPACE, "labels": { "app": "metallb" } },
            "spec": { "serviceAccountName": "speaker", "containers": [{ "name": "speaker", "image": "speaker" }] },
            "status": { "podIP": node.address() },
        })
    };
    json!({ "apiVersion": "v1", "kind": "List", "items": layout.nodes().map(pod).collect::<Vec<_>>() }).to_string()
}

/// The speaker of a node, with memberlist's defaults and the native BGP implementation.
pub(super) fn speaker(program: &Path, node: &Host) -> Spec {
    let command = vec![
        program.to_string_lossy().into_owned(),
        format!("--kubeconfig={KUBECONFIG}"),
        format!("--namespace={DEFAULT_NAMESPACE}"),
        format!("--node-name={}", node.node_name()),
        format!("--pod-name={}", node.node_name()),
        format!("--ml-bindaddr={}", node.address()),
        "--ml-labels=app=metallb".to_owned(),
    ];
    Spec { name: speaker_name(&node.name), place: node.name.clone(), command }
}

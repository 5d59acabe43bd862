//! The label that says whose speaker a node has. The chart keeps ferrolb's speakers off labelled nodes, whatever their priority.

use std::collections::BTreeSet;

use k8s_openapi::api::core::v1::{Node, Pod};
use kube::api::{DynamicObject, ListParams};
use kube::{Api, ResourceExt};
use serde_json::json;

use super::objects::{Change, Verb, reference};
use crate::api_server::{ApiServerArgs, block_on, failed_to, list_all};
use crate::output::Failure;

pub(super) const LABEL: &str = "ferrolb.io/left-to-metallb";

/// The product whose speaker runs on a node.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Product {
    Metallb,
    Ferrolb,
}

impl Product {
    pub(super) fn of(node: &Node) -> Self {
        if node.labels().contains_key(LABEL) { Self::Metallb } else { Self::Ferrolb }
    }

    pub(super) const fn other(self) -> Self {
        match self {
            Self::Metallb => Self::Ferrolb,
            Self::Ferrolb => Self::Metallb,
        }
    }

    pub(super) const fn name(self) -> &'static str {
        match self {
            Self::Metallb => "MetalLB",
            Self::Ferrolb => "ferrolb",
        }
    }

    /// The change that gives a node to this product.
    pub(super) fn take(self, node: &Node, what: &str) -> Change {
        let labels = json!({ LABEL: (self == Self::Metallb).then_some("true") });
        Change::new(&reference(node), what, Verb::Merge(json!({ "metadata": { "labels": labels } })))
    }

    /// The changes that give all nodes to this product.
    pub(super) fn take_all(self, nodes: &[Node], what: &str) -> Vec<Change> {
        nodes.iter().filter(|node| Self::of(node) != self).map(|node| self.take(node, what)).collect()
    }
}

/// The names of the nodes that a migration has not moved yet.
pub(crate) fn nodes_of_metallb(args: &ApiServerArgs) -> Result<BTreeSet<String>, Failure> {
    block_on(async {
        let nodes = list_all(&Api::<Node>::all(args.client().await?), ListParams::default().labels(LABEL)).await;
        let nodes = nodes.map_err(|error| Failure::Failed(failed_to("list nodes", &error)))?;
        Ok(nodes.iter().map(ResourceExt::name_any).collect())
    })
}

/// The change that confines a DaemonSet to labelled nodes, and restarts none of its pods.
pub(super) fn confine(daemon_set: &DynamicObject) -> Change {
    let spec = json!({
        "updateStrategy": { "type": "OnDelete", "rollingUpdate": null },
        "template": { "spec": { "nodeSelector": { LABEL: "true" } } },
    });
    Change::new(daemon_set, format!("run only on nodes with the label {LABEL}"), Verb::Merge(json!({ "spec": spec })))
}

pub(super) fn is_confined(daemon_set: &DynamicObject) -> bool {
    daemon_set.data.pointer("/spec/template/spec/nodeSelector").is_some_and(|selector| selector.get(LABEL).is_some())
}

/// Whether a pod was created while its DaemonSet was confined.
pub(super) fn needs_label(pod: &Pod) -> bool {
    pod.spec.as_ref().and_then(|spec| spec.node_selector.as_ref()).is_some_and(|selector| selector.contains_key(LABEL))
}

//! The label that says whose speaker a node has. The chart keeps ferrolb's speakers off labelled nodes, whatever their priority.

use std::collections::BTreeSet;

use k8s_openapi::api::core::v1::{Affinity, Node, NodeSelectorRequirement, NodeSelectorTerm};
use kube::api::{DynamicObject, ListParams};
use kube::{Api, ResourceExt};
use serde_json::{Value, json};

use super::objects::{Change, Verb, reference};
use crate::api_server::{ApiServerArgs, block_on, failed_to, list_all};
use crate::output::Failure;

pub(super) const LABEL: &str = ferrolb_api::labels::LEFT_TO_METALLB;
/// Label that no node has.
const STOPPED_LABEL: &str = "ferrolb.io/in-place-of-metallb";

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
    let pod = json!({ "affinity": confined_affinity(daemon_set), "nodeSelector": { STOPPED_LABEL: null } });
    let spec = json!({ "updateStrategy": { "type": "OnDelete", "rollingUpdate": null }, "template": { "spec": pod } });
    Change::new(daemon_set, format!("run only on nodes with the label {LABEL}"), Verb::Merge(json!({ "spec": spec })))
}

/// The affinity of a DaemonSet's pods, with the label in each of its terms.
pub(super) fn confined_affinity(daemon_set: &DynamicObject) -> Value {
    let mut affinity = affinity(daemon_set);
    let nodes = affinity.node_affinity.get_or_insert_default();
    let terms =
        &mut nodes.required_during_scheduling_ignored_during_execution.get_or_insert_default().node_selector_terms;
    if terms.is_empty() {
        terms.push(NodeSelectorTerm::default());
    }
    for term in terms {
        let labelled = NodeSelectorRequirement { key: LABEL.to_owned(), operator: "Exists".to_owned(), values: None };
        term.match_expressions.get_or_insert_default().push(labelled);
    }
    json!(affinity)
}

fn affinity(daemon_set: &DynamicObject) -> Affinity {
    let affinity = daemon_set.data.pointer("/spec/template/spec/affinity").cloned().unwrap_or_default();
    serde_json::from_value(affinity).unwrap_or_default()
}

/// Whether a DaemonSet runs only on labelled nodes. A migration that ferrolb 0.5.0 has begun has the label in the node selector.
pub(super) fn is_confined(daemon_set: &DynamicObject) -> bool {
    let required =
        affinity(daemon_set).node_affinity.and_then(|it| it.required_during_scheduling_ignored_during_execution);
    let terms = required.into_iter().flat_map(|required| required.node_selector_terms);
    let mut expressions = terms.flat_map(|term| term.match_expressions.unwrap_or_default());
    expressions.any(|expression| expression.key == LABEL) || has_selector(daemon_set, LABEL)
}

/// Whether ferrolb 0.5.0 has stopped these speakers on all nodes.
pub(super) fn is_stopped(daemon_set: &DynamicObject) -> bool {
    has_selector(daemon_set, STOPPED_LABEL)
}

fn has_selector(daemon_set: &DynamicObject, label: &str) -> bool {
    daemon_set.data.pointer("/spec/template/spec/nodeSelector").is_some_and(|selector| selector.get(label).is_some())
}

//! The DaemonSet of Calico's agent, `calico-node`, and its copy for nodes without BIRD.

use ferrolb_api::labels::BGP_DAEMON;
use k8s_openapi::api::apps::v1::{DaemonSet, DaemonSetUpdateStrategy};
use k8s_openapi::api::core::v1::{
    Affinity, Container, EnvVar, NodeSelectorRequirement, NodeSelectorTerm, Pod, PodSpec,
};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::{LabelSelector, ObjectMeta};
use kube::ResourceExt;
use serde_json::{Value, json};

/// Name of the agent's DaemonSet, and value of its label.
pub(super) const AGENT: &str = "calico-node";
/// Name of the copy, and value of its label.
pub(super) const COPY: &str = "calico-node-without-bird";
/// Label of the agent's pods.
pub(super) const LABEL: &str = "k8s-app";
/// Variable that decides which daemons run in the agent's container.
const BACKEND: &str = "CALICO_NETWORKING_BACKEND";
/// Value of [`BACKEND`] without BIRD. With `none`, the agent would not clear the condition `NetworkUnavailable`.
const WITHOUT_BIRD: &str = "vxlan";
/// Annotation with the original update strategy of the DaemonSet.
const STRATEGY: &str = "ferrolb.io/update-strategy";

/// Whether Tigera's operator owns the DaemonSet, and so reverts any change.
pub(super) fn has_operator(agent: &DaemonSet) -> bool {
    agent.owner_references().iter().any(|owner| owner.kind == "Installation")
}

/// Whether the agent leaves labelled nodes to its copy.
pub(super) fn is_prepared(agent: &DaemonSet) -> bool {
    agent.annotations().contains_key(STRATEGY)
}

/// Whether the DaemonSet runs BIRD. A value from a ConfigMap counts as BIRD, which is the manifest's default.
pub(super) fn runs_bird(agent: &DaemonSet) -> bool {
    let variables = pod(agent).containers.into_iter().flat_map(|container| container.env.unwrap_or_default());
    let mut values = variables.filter(|variable| variable.name == BACKEND).filter_map(|variable| variable.value);
    values.all(|value| !["vxlan", "none"].contains(&&*value))
}

/// The merge patch that removes the agent from labelled nodes, without restarting the pods of other nodes (`OnDelete`).
pub(super) fn prepared(agent: &DaemonSet) -> Value {
    let strategy = agent.spec.as_ref().and_then(|spec| spec.update_strategy.clone()).unwrap_or_default();
    json!({
        "metadata": { "annotations": { STRATEGY: json!(strategy).to_string() } },
        "spec": {
            "updateStrategy": { "type": "OnDelete", "rollingUpdate": null },
            "template": { "spec": { "affinity": on_nodes(agent, "DoesNotExist") } },
        },
    })
}

/// The merge patch that reverts [`prepared`]; with `without_bird` it also turns BIRD off on all nodes.
pub(super) fn restored(agent: &DaemonSet, without_bird: bool) -> Value {
    let strategy = agent.annotations().get(STRATEGY).and_then(|text| serde_json::from_str(text).ok());
    let strategy: DaemonSetUpdateStrategy = strategy.unwrap_or_default();
    let mut affinity = pod(agent).affinity.unwrap_or_default();
    let node = affinity.node_affinity.get_or_insert_default();
    let terms = node.required_during_scheduling_ignored_during_execution.take().unwrap_or_default().node_selector_terms;
    let without_label = |mut term: NodeSelectorTerm| {
        term.match_expressions.get_or_insert_default().retain(|expression| expression.key != BGP_DAEMON);
        let is_empty = term.match_expressions.as_ref().is_none_or(Vec::is_empty) && term.match_fields.is_none();
        (!is_empty).then_some(term)
    };
    let terms: Vec<NodeSelectorTerm> = terms.into_iter().filter_map(without_label).collect();
    // A merge patch removes a field only if it is null.
    let required = if terms.is_empty() { Value::Null } else { json!({ "nodeSelectorTerms": terms }) };
    let affinity = json!({ "nodeAffinity": { "requiredDuringSchedulingIgnoredDuringExecution": required } });
    let containers = without_bird.then(|| containers_without_bird(agent));
    let pod = match containers {
        Some(containers) => json!({ "affinity": affinity, "containers": containers }),
        None => json!({ "affinity": affinity }),
    };
    json!({
        "metadata": { "annotations": { STRATEGY: null } },
        "spec": { "updateStrategy": strategy, "template": { "spec": pod } },
    })
}

/// The copy of the agent for labelled nodes, without BIRD.
pub(super) fn copy(agent: &DaemonSet) -> DaemonSet {
    let label = || [(LABEL.to_owned(), COPY.to_owned())].into();
    let mut spec = agent.spec.clone().unwrap_or_default();
    spec.selector = LabelSelector { match_labels: Some(label()), ..LabelSelector::default() };
    spec.template.metadata.get_or_insert_default().labels.get_or_insert_default().append(&mut label());
    spec.template.spec = Some(PodSpec {
        affinity: Some(on_nodes(agent, "Exists")),
        containers: containers_without_bird(agent),
        ..pod(agent)
    });
    let (name, namespace) = (Some(COPY.to_owned()), agent.namespace());
    let metadata = ObjectMeta { name, namespace, labels: Some(label()), ..ObjectMeta::default() };
    DaemonSet { metadata, spec: Some(spec), status: None }
}

fn pod(agent: &DaemonSet) -> PodSpec {
    agent.spec.as_ref().and_then(|spec| spec.template.spec.clone()).unwrap_or_default()
}

/// The affinity of the agent's pods, with an added requirement on the node label of the BGP daemon.
fn on_nodes(agent: &DaemonSet, operator: &str) -> Affinity {
    let mut affinity = pod(agent).affinity.unwrap_or_default();
    let node = affinity.node_affinity.get_or_insert_default();
    let terms =
        &mut node.required_during_scheduling_ignored_during_execution.get_or_insert_default().node_selector_terms;
    if terms.is_empty() {
        terms.push(NodeSelectorTerm::default());
    }
    for term in terms {
        let (key, operator) = (BGP_DAEMON.to_owned(), operator.to_owned());
        term.match_expressions.get_or_insert_default().push(NodeSelectorRequirement { key, operator, values: None });
    }
    affinity
}

/// The agent's containers without BIRD and without its probes.
fn containers_without_bird(agent: &DaemonSet) -> Vec<Container> {
    let mut containers = pod(agent).containers;
    for container in &mut containers {
        let variables = container.env.iter_mut().flatten();
        for variable in variables.filter(|variable| variable.name == BACKEND) {
            *variable = EnvVar { name: BACKEND.to_owned(), value: Some(WITHOUT_BIRD.to_owned()), value_from: None };
        }
        let probes = [&mut container.readiness_probe, &mut container.liveness_probe, &mut container.startup_probe];
        for command in probes.into_iter().flatten().filter_map(|probe| probe.exec.as_mut()?.command.as_mut()) {
            command.retain(|word| !word.trim_start_matches('-').starts_with("bird"));
        }
    }
    containers
}

/// Whether a pod is ready.
pub(super) fn is_ready(pod: &Pod) -> bool {
    let conditions = pod.status.iter().filter_map(|status| status.conditions.as_ref()).flatten();
    let mut ready = conditions.filter(|condition| condition.type_ == "Ready");
    ready.any(|condition| condition.status == "True") && pod.metadata.deletion_timestamp.is_none()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn agent(affinity: &Value) -> DaemonSet {
        let object = json!({
            "apiVersion": "apps/v1", "kind": "DaemonSet",
            "metadata": { "name": AGENT, "namespace": "kube-system", "uid": "u", "annotations": { "a": "b" } },
            "spec": {
                "selector": { "matchLabels": { LABEL: AGENT } },
                "updateStrategy": { "type": "RollingUpdate", "rollingUpdate": { "maxUnavailable": 1 } },
                "template": {
                    "metadata": { "labels": { LABEL: AGENT } },
                    "spec": { "affinity": affinity, "containers": [{
                        "name": AGENT,
                        "env": [{ "name": BACKEND, "valueFrom": { "configMapKeyRef": { "name": "calico-config", "key": "calico_backend" } } }],
                        "readinessProbe": { "exec": { "command": ["/bin/calico-node", "-felix-ready", "-bird-ready"] } },
                    }] },
                },
            },
        });
        serde_json::from_value(object).unwrap()
    }

    /// Applies a JSON Merge Patch (RFC 7386), as the API server does.
    fn merge(into: &mut Value, patch: &Value) {
        let Some(fields) = patch.as_object() else {
            into.clone_from(patch);
            return;
        };
        if !into.is_object() {
            *into = json!({});
        }
        for (name, value) in fields {
            if value.is_null() {
                into.as_object_mut().unwrap().remove(name);
            } else {
                merge(&mut into[name], value);
            }
        }
    }

    #[test]
    fn the_agent_leaves_labelled_nodes_to_its_copy_and_is_the_same_again_afterwards() {
        let term = json!({ "matchExpressions": [{ "key": "os", "operator": "In", "values": ["linux"] }] });
        let some = json!({ "nodeAffinity": { "requiredDuringSchedulingIgnoredDuringExecution": { "nodeSelectorTerms": [term] } } });
        for affinity in [some, Value::Null] {
            let before = agent(&affinity);
            assert!(runs_bird(&before) && !is_prepared(&before));
            let mut value = serde_json::to_value(&before).unwrap();
            merge(&mut value, &prepared(&before));
            let during: DaemonSet = serde_json::from_value(value.clone()).unwrap();
            assert!(is_prepared(&during) && json!(during).to_string().contains("DoesNotExist"));
            assert_eq!(json!(during)["spec"]["updateStrategy"], json!({ "type": "OnDelete" }));
            merge(&mut value, &restored(&during, false));
            let after: DaemonSet = serde_json::from_value(value).unwrap();
            assert_eq!(json!(after)["spec"]["updateStrategy"], json!(before)["spec"]["updateStrategy"]);
            assert!(!json!(after).to_string().contains(BGP_DAEMON) && !is_prepared(&after), "{after:?}");
            assert_eq!(json!(after).to_string().contains("linux"), json!(before).to_string().contains("linux"));
        }
    }

    #[test]
    fn the_copy_has_no_bird_and_pods_of_its_own() {
        let copy = copy(&agent(&Value::Null));
        let value = json!(copy);
        let spec = &value["spec"];
        assert_eq!(spec["selector"]["matchLabels"][LABEL], spec["template"]["metadata"]["labels"][LABEL]);
        let container = &spec["template"]["spec"]["containers"][0];
        assert_eq!(container["env"][0], json!({ "name": BACKEND, "value": "vxlan" }));
        assert_eq!(container["readinessProbe"]["exec"]["command"], json!(["/bin/calico-node", "-felix-ready"]));
        assert!(copy.metadata.uid.is_none() && !runs_bird(&copy));
    }
}

//! The Deployment, the DaemonSets and the pods of a product.

use k8s_openapi::api::core::v1::Pod;
use kube::api::{Api, DynamicObject, ListParams};
use kube::{Client, ResourceExt};
use serde_json::json;

use super::objects::{display_name, flag, list_typed};
use crate::output::Failure;

/// Deployment of the controller and DaemonSet of the speakers of a product.
#[derive(Debug, Default)]
pub(super) struct Workloads {
    pub(super) controller: Option<DynamicObject>,
    pub(super) speaker: Option<DynamicObject>,
    /// DaemonSet of FRR-K8s, if that has MetalLB's sessions.
    pub(super) frr: Option<DynamicObject>,
    /// The pods of the DaemonSets.
    pub(super) pods: Vec<Pod>,
}

impl Workloads {
    /// The workloads of a product, in `namespace` or in the whole cluster.
    pub(super) fn of(
        product: &str,
        namespace: Option<&str>,
        deployments: &[DynamicObject],
        daemon_sets: &[DynamicObject],
    ) -> Result<Self, Failure> {
        let one = |all: &[DynamicObject], component: &str| {
            let matches = |object: &&DynamicObject| {
                namespace.is_none_or(|name| object.namespace().as_deref() == Some(name))
                    && is_of(product, object)
                    && self::component(object) == component
            };
            let found: Vec<DynamicObject> = all.iter().filter(matches).cloned().collect();
            if found.len() > 1 {
                let names: Vec<String> = found.iter().map(display_name).collect();
                let message =
                    format!("{product} is installed several times: {}; choose one with --namespace", names.join(", "));
                return Err(Failure::BadInput(message));
            }
            Ok(found.into_iter().next())
        };
        Ok(Self {
            controller: one(deployments, "controller")?,
            speaker: one(daemon_sets, "speaker")?,
            ..Self::default()
        })
    }

    pub(super) async fn read_pods(&mut self, client: &Client) -> Result<(), Failure> {
        self.pods.clear();
        for daemon_set in self.speaker.iter().chain(&self.frr) {
            let api = Api::<Pod>::namespaced(client.clone(), &daemon_set.namespace().unwrap_or_default());
            let pods = list_typed(api, &ListParams::default()).await?;
            self.pods.extend(pods.into_iter().filter(|pod| is_pod_of(pod, daemon_set)));
        }
        Ok(())
    }

    pub(super) fn daemon_sets(&self) -> impl Iterator<Item = &DynamicObject> {
        self.speaker.iter().chain(&self.frr)
    }

    /// The controller, else the speakers; `None`: the product is not installed.
    pub(super) fn any(&self) -> Option<&DynamicObject> {
        self.controller.as_ref().or(self.speaker.as_ref())
    }

    /// Name of the product's Helm release.
    pub(super) fn release_name(&self) -> Option<&String> {
        self.any()?.annotations().get("meta.helm.sh/release-name")
    }

    pub(super) fn has_running_controller(&self) -> bool {
        self.controller.as_ref().is_some_and(|controller| controller.data.pointer("/spec/replicas") != Some(&json!(0)))
    }

    /// The workloads that exist.
    pub(super) fn both(&self) -> impl Iterator<Item = &DynamicObject> {
        self.controller.iter().chain(&self.speaker)
    }

    /// The loadBalancerClass that the product serves; `None`: it is not installed.
    pub(super) fn class(&self) -> Option<&str> {
        self.any().map(|workload| flag(workload, "lb-class").unwrap_or_default())
    }
}

/// Whether an object belongs to a product, by the label of its chart, else by the labels of its manifests. A chart can be installed
/// under another name.
pub(super) fn is_of(product: &str, object: &DynamicObject) -> bool {
    let labels = object.labels();
    if let Some(chart) = labels.get("helm.sh/chart") {
        return chart.strip_prefix(product).is_some_and(|version| version.starts_with('-'));
    }
    let has_label = |name: &str| labels.get(name).is_some_and(|value| value == product);
    has_label("app.kubernetes.io/name") || has_label("app")
}

pub(super) fn component(object: &DynamicObject) -> &str {
    let labels = object.labels();
    labels.get("app.kubernetes.io/component").or_else(|| labels.get("component")).map_or("", String::as_str)
}

pub(super) fn is_pod_of(pod: &Pod, daemon_set: &DynamicObject) -> bool {
    pod.owner_references().iter().any(|owner| owner.name == daemon_set.name_any())
}

/// The node of a DaemonSet's pod, as `GetTargetNodeName` of Kubernetes 1.35 finds it. A speaker is not scheduled while the other
/// product's has its host ports.
pub(super) fn target_node(pod: &Pod) -> Option<&str> {
    let spec = pod.spec.as_ref()?;
    if let Some(name) = &spec.node_name {
        return Some(name);
    }

    let affinity = spec.affinity.as_ref()?.node_affinity.as_ref()?;
    let selector = affinity.required_during_scheduling_ignored_during_execution.as_ref()?;
    let name = selector.node_selector_terms.first()?.match_fields.as_ref()?.first()?;
    Some(name.values.as_ref()?.first()?)
}

#[cfg(test)]
mod tests {
    use serde_json::Value;

    use super::*;

    fn labelled(labels: &Value) -> DynamicObject {
        let object = json!({ "metadata": { "name": "speaker", "namespace": "lb", "labels": labels } });
        serde_json::from_value(object).unwrap()
    }

    #[test]
    fn a_product_is_known_by_the_labels_of_its_chart_or_its_manifests() {
        for labels in [
            json!({ "app.kubernetes.io/name": "metallb" }),
            json!({ "app": "metallb" }),
            json!({ "app.kubernetes.io/name": "renamed", "helm.sh/chart": "metallb-0.16.1" }),
        ] {
            assert!(is_of("metallb", &labelled(&labels)) && !is_of("ferrolb", &labelled(&labels)), "{labels}");
        }
        assert!(!is_of("metallb", &labelled(&json!({ "helm.sh/chart": "metallbish-1" }))));
        let renamed = json!({ "app.kubernetes.io/name": "metallb", "helm.sh/chart": "ferrolb-0.1.0" });
        assert!(!is_of("metallb", &labelled(&renamed)) && is_of("ferrolb", &labelled(&renamed)));
    }

    #[test]
    fn a_pod_of_a_daemon_set_has_its_node_before_it_is_scheduled() {
        let term = json!({ "matchFields": [{ "key": "metadata.name", "operator": "In", "values": ["node-1"] }] });
        let affinity = json!({ "requiredDuringSchedulingIgnoredDuringExecution": { "nodeSelectorTerms": [term] } });
        for (spec, node) in [
            (json!({ "affinity": { "nodeAffinity": affinity } }), Some("node-1")),
            (json!({ "nodeName": "node-2" }), Some("node-2")),
            (json!({}), None),
        ] {
            assert_eq!(target_node(&serde_json::from_value(json!({ "spec": spec })).unwrap()), node);
        }
    }

    #[test]
    fn two_installations_are_distinguished_by_their_namespace_only() {
        let one = |namespace: &str| {
            let mut object = labelled(&json!({ "app": "metallb", "component": "speaker" }));
            object.metadata.namespace = Some(namespace.to_owned());
            object
        };
        let both = [one("a"), one("b")];
        let refused = Workloads::of("metallb", None, &[], &both).unwrap_err().to_string();
        assert!(refused.contains("several times") && refused.ends_with("with --namespace"), "{refused}");
        let found = Workloads::of("metallb", Some("b"), &[], &both).unwrap();
        assert_eq!(found.any().and_then(ResourceExt::namespace).as_deref(), Some("b"));
    }
}

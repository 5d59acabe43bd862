//! The objects of a cluster, to find what a test has left behind.

#![expect(clippy::unwrap_used, clippy::indexing_slicing, reason = "a helper of tests may fail the test")]

use std::collections::{BTreeMap, BTreeSet};

use ferrolb_lab::cluster::Cluster;
use serde_json::{Value, json};

/// The resources that Kubernetes and ferrolb keep up by themselves.
const GENERATED: [&str; 16] = [
    "bgpsessionstatuses",
    "certificatesigningrequests",
    "configurationstates",
    "csinodes",
    "endpoints",
    "endpointslices",
    "events",
    "ipaddresses",
    "leases",
    "nodebgpstatuses",
    "nodehealthreports",
    "nodenetworks",
    "nodesummaries",
    "podcertificaterequests",
    "servicebgpstatuses",
    "servicel2statuses",
];
/// Helm looks after the objects of a release.
const NOT_OF_HELM: &str = "--selector=app.kubernetes.io/managed-by!=Helm,owner!=helm";

/// The settings of each object, by its namespace and its `KIND.GROUP/NAME`. Objects with an owner follow that owner, and are left out.
#[derive(Debug)]
pub(crate) struct Inventory(BTreeMap<(String, String), Value>);

impl Inventory {
    pub(crate) fn read(cluster: &Cluster) -> Self {
        let resources = cluster.kubectl(&["api-resources", "--verbs=list,delete", "--output=name"]).unwrap();
        let resources = resources.lines().filter(|name| !GENERATED.contains(&name.split('.').next().unwrap()));
        let resources = resources.collect::<Vec<_>>().join(",");
        let list = cluster.kubectl(&["get", &resources, "--all-namespaces", NOT_OF_HELM, "--output=json"]).unwrap();
        let list: Value = serde_json::from_str(&list).unwrap();

        let mut objects = BTreeMap::new();
        for object in list["items"].as_array().unwrap().iter().filter(|it| it["metadata"]["ownerReferences"].is_null())
        {
            let text = |pointer| object.pointer(pointer).and_then(Value::as_str).unwrap_or_default();
            let group = text("/apiVersion").split_once('/').map_or_default(|(group, _)| format!(".{group}"));
            let name = format!("{}{group}/{}", text("/kind"), text("/metadata/name"));
            objects.insert((text("/metadata/namespace").to_owned(), name), settings(object));
        }
        Self(objects)
    }

    /// Deletes the objects that a cluster has gained since this inventory; returns whether that has worked.
    pub(crate) fn delete_others(&self, cluster: &Cluster) -> bool {
        let mut by_namespace: BTreeMap<String, Vec<String>> = BTreeMap::new();
        for (namespace, name) in Self::read(cluster).0.into_keys().filter(|key| !self.0.contains_key(key)) {
            by_namespace.entry(namespace).or_default().push(name);
        }

        // Objects without a namespace go first: a namespace takes its objects along, and its controller would make some again.
        by_namespace.iter().all(|(namespace, names)| {
            let mut arguments = vec!["delete", "--ignore-not-found", "--timeout=120s", "--namespace", namespace];
            arguments.extend(names.iter().map(String::as_str));
            cluster.kubectl(&arguments).is_ok()
        })
    }

    /// A line for each object that is missing, new or changed in a later inventory.
    pub(crate) fn differences(&self, later: &Self) -> Vec<String> {
        let show = |settings: Option<&Value>| settings.map_or("nothing".to_owned(), Value::to_string);
        let keys: BTreeSet<_> = self.0.keys().chain(later.0.keys()).collect();
        let changed = keys.into_iter().filter(|key| self.0.get(key) != later.0.get(key));
        changed
            .map(|key| format!("{} {}: {} for {}", key.0, key.1, show(later.0.get(key)), show(self.0.get(key))))
            .collect()
    }
}

/// The parts of an object that tests change, without what Kubernetes and ferrolb assign.
fn settings(object: &Value) -> Value {
    let Value::Object(mut spec) = object["spec"].clone() else { return json!({}) };
    let metadata = &object["metadata"];
    match object["kind"].as_str() {
        Some("Namespace") => metadata["labels"].clone(),
        Some("Node") => {
            let taints = spec.get("taints").and_then(Value::as_array).into_iter().flatten();
            let taints = taints.filter(|taint| !taint["key"].as_str().unwrap().starts_with("node.kubernetes.io/"));
            json!([metadata["labels"], taints.collect::<Vec<_>>(), spec.get("unschedulable")])
        }
        Some("Service") => {
            spec.retain(|field, _| !["clusterIP", "clusterIPs", "healthCheckNodePort"].contains(&field.as_str()));
            for port in spec.get_mut("ports").and_then(Value::as_array_mut).into_iter().flatten() {
                port["nodePort"].take();
            }
            let mut annotations = metadata["annotations"].as_object().cloned().unwrap_or_default();
            let assigned = ["/ip-allocated-from-pool", "/previous-ips", "/last-applied-configuration"];
            annotations.retain(|key, _| !assigned.iter().any(|suffix| key.ends_with(suffix)));
            json!([annotations, spec])
        }
        _ => json!({}),
    }
}

//! The Pods whose clients have somewhere else to go.
//!
//! Making any other Pod not ready helps no client. After a wrong verdict it would be an outage, or start the failover of a database.

use std::collections::BTreeSet;

use k8s_openapi::api::core::v1::Pod;
use k8s_openapi::api::discovery::v1::{Endpoint, EndpointSlice};
use kube::ResourceExt;

/// Whether a Pod backs a Service, and each of its Services has a ready endpoint on a node that is not `down`.
pub(super) fn has_replacement(pod: &Pod, slices: &[EndpointSlice], down: &BTreeSet<String>) -> bool {
    let mut own = BTreeSet::new();
    let mut served = BTreeSet::new();
    for slice in slices.iter().filter(|slice| slice.metadata.namespace == pod.metadata.namespace) {
        let Some(name) = slice.labels().get("kubernetes.io/service-name") else { continue };
        for endpoint in &slice.endpoints {
            let is_ready = endpoint.conditions.as_ref().and_then(|conditions| conditions.ready).unwrap_or(true);
            if is_of(endpoint, pod) {
                own.insert((name, &slice.address_type));
            } else if is_ready && endpoint.node_name.as_ref().is_none_or(|node| !down.contains(node)) {
                served.insert((name, &slice.address_type));
            }
        }
    }
    !own.is_empty() && own.is_subset(&served)
}

/// Whether an endpoint is a Pod's. The slices of a Service without a selector may have only addresses.
fn is_of(endpoint: &Endpoint, pod: &Pod) -> bool {
    if let Some(target) = &endpoint.target_ref {
        return target.name == pod.metadata.name;
    }
    let mut addresses = pod.status.iter().flat_map(|status| status.pod_ips.iter().flatten());
    addresses.any(|address| endpoint.addresses.contains(&address.ip))
}

#[cfg(test)]
pub(super) mod tests {
    use serde_json::{from_value, json};

    use super::*;

    /// A slice with an endpoint on each of these nodes. That on `n1` is the Pod `web`.
    pub(crate) fn slice(namespace: &str, service: &str, nodes: &[&str]) -> EndpointSlice {
        let mut endpoints = Vec::new();
        for &node in nodes {
            let target = json!({ "name": if node == "n1" { "web" } else { node } });
            let conditions = json!({ "ready": node != "unready" });
            endpoints.push(json!({ "addresses": [], "nodeName": node, "targetRef": target, "conditions": conditions }));
        }
        let metadata = json!({ "namespace": namespace, "labels": { "kubernetes.io/service-name": service } });
        from_value(json!({ "metadata": metadata, "addressType": "IPv4", "endpoints": endpoints })).unwrap()
    }

    #[test]
    fn each_service_of_a_pod_needs_a_ready_endpoint_on_a_living_node() {
        let pod = from_value(json!({ "metadata": { "namespace": "a", "name": "web" } })).unwrap();
        let has = |slices: &[_]| has_replacement(&pod, slices, &["n1", "n3"].map(str::to_owned).into());
        assert!(has(&[slice("a", "all", &["n1"]), slice("a", "all", &["n2"]), slice("b", "other", &["n1"])]));

        assert!(!has(&[slice("a", "all", &["n1", "n2"]), slice("a", "primary", &["n1"])]));
        assert!(!has(&[slice("a", "all", &["n1", "n3", "unready"]), slice("b", "all", &["n2"])]));
        assert!(!has(&[slice("a", "other", &["n2"])]));
    }
}

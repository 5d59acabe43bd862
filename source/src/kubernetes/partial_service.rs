//! Services without `metadata.managedFields`, a tree of maps that is larger in memory than all the rest: they are skipped while
//! the object is read.

use std::borrow::Cow;
use std::collections::BTreeMap;

use k8s_openapi::api::core::v1 as core;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;
use kube::Resource;
use kube::api::ObjectMeta;
use serde::Deserialize;

/// A Service with a part of its metadata: identity, creation time, labels and annotations.
#[derive(Debug, Clone, Deserialize)]
#[serde(from = "Parts")]
pub(super) struct PartialService(pub(super) core::Service);

/// The fields of a Service that are deserialized.
#[derive(Deserialize)]
struct Parts {
    #[serde(default)]
    metadata: Metadata,
    spec: Option<core::ServiceSpec>,
    status: Option<core::ServiceStatus>,
}

/// The fields of `metadata` that are deserialized.
#[derive(Default, Deserialize)]
#[serde(rename_all = "camelCase")]
struct Metadata {
    name: Option<String>,
    namespace: Option<String>,
    uid: Option<String>,
    resource_version: Option<String>,
    creation_timestamp: Option<Time>,
    labels: Option<BTreeMap<String, String>>,
    annotations: Option<BTreeMap<String, String>>,
}

impl From<Parts> for PartialService {
    fn from(Parts { metadata, spec, status }: Parts) -> Self {
        let metadata = ObjectMeta {
            name: metadata.name,
            namespace: metadata.namespace,
            uid: metadata.uid,
            resource_version: metadata.resource_version,
            creation_timestamp: metadata.creation_timestamp,
            labels: metadata.labels,
            annotations: metadata.annotations,
            ..ObjectMeta::default()
        };
        Self(core::Service { metadata, spec, status })
    }
}

impl Resource for PartialService {
    type DynamicType = ();
    type Scope = <core::Service as Resource>::Scope;

    fn kind((): &()) -> Cow<'_, str> {
        core::Service::kind(&())
    }

    fn group((): &()) -> Cow<'_, str> {
        core::Service::group(&())
    }

    fn version((): &()) -> Cow<'_, str> {
        core::Service::version(&())
    }

    fn plural((): &()) -> Cow<'_, str> {
        core::Service::plural(&())
    }

    fn meta(&self) -> &ObjectMeta {
        &self.0.metadata
    }

    fn meta_mut(&mut self) -> &mut ObjectMeta {
        &mut self.0.metadata
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::component::Component;
    use crate::kubernetes::transform;

    #[test]
    fn nothing_that_is_used_is_lost() {
        let text = r#"{
            "apiVersion": "v1", "kind": "Service",
            "metadata": {
                "name": "web", "namespace": "shop", "uid": "u-1", "resourceVersion": "7", "generation": 3,
                "creationTimestamp": "2026-11-01T00:00:00Z",
                "labels": { "app": "web" }, "annotations": { "metallb.io/address-pool": "p" },
                "managedFields": [{ "manager": "kubectl", "fieldsV1": { "f:spec": { "f:ports": {} } } }]
            },
            "spec": {
                "type": "LoadBalancer", "clusterIPs": ["10.96.0.7"], "ipFamilies": ["IPv4"],
                "selector": { "app": "web" }, "ports": [{ "port": 80, "protocol": "TCP" }]
            },
            "status": { "loadBalancer": { "ingress": [{ "ip": "198.18.0.1" }] } }
        }"#;
        let whole: core::Service = serde_json::from_str(text).unwrap();
        let PartialService(partial) = serde_json::from_str(text).unwrap();
        let read = |service| transform::service(service, Component::Controller);
        assert_eq!(read(&partial), read(&whole));
        assert_eq!(transform::key(&partial.metadata), transform::key(&whole.metadata));
        assert!(whole.metadata.managed_fields.is_some() && partial.metadata.managed_fields.is_none());
    }
}

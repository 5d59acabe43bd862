//! Services without the `fieldsV1` of `metadata.managedFields`, a tree of maps that is larger in memory than all the rest: they are
//! skipped while the object is read.

use std::borrow::Cow;
use std::collections::BTreeMap;

use k8s_openapi::api::core::v1 as core;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::{ManagedFieldsEntry, Time};
use kube::Resource;
use kube::api::ObjectMeta;
use serde::Deserialize;

/// A Service with a part of its metadata: identity, times, labels, annotations, finalizers and managers.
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
    deletion_timestamp: Option<Time>,
    finalizers: Option<Vec<String>>,
    labels: Option<BTreeMap<String, String>>,
    annotations: Option<BTreeMap<String, String>>,
    managed_fields: Option<Vec<Manager>>,
}

/// The fields of an entry of `managedFields` that are deserialized.
#[derive(Deserialize)]
struct Manager {
    #[serde(rename = "manager")]
    name: Option<String>,
    subresource: Option<String>,
    time: Option<Time>,
}

impl From<Manager> for ManagedFieldsEntry {
    fn from(Manager { name, subresource, time }: Manager) -> Self {
        Self { manager: name, subresource, time, ..Self::default() }
    }
}

impl From<Parts> for PartialService {
    fn from(Parts { metadata, spec, status }: Parts) -> Self {
        let metadata = ObjectMeta {
            name: metadata.name,
            namespace: metadata.namespace,
            uid: metadata.uid,
            resource_version: metadata.resource_version,
            creation_timestamp: metadata.creation_timestamp,
            deletion_timestamp: metadata.deletion_timestamp,
            finalizers: metadata.finalizers,
            managed_fields: metadata.managed_fields.map(|managers| managers.into_iter().map(Into::into).collect()),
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
                "deletionTimestamp": "2026-11-02T00:00:00Z", "finalizers": ["example.com/cleanup"],
                "managedFields": [
                    { "manager": "kubectl", "time": "2026-11-01T00:00:09Z", "fieldsV1": { "f:spec": { "f:ports": {} } } },
                    { "manager": "k3s", "time": "2026-11-01T00:00:01Z", "subresource": "status" },
                    { "manager": "ferrolb-controller", "time": "2026-11-01T00:00:01Z", "subresource": "status" }
                ]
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
        assert!(partial.metadata.managed_fields.iter().flatten().all(|entry| entry.fields_v1.is_none()));

        let service = crate::Service::project(&partial, crate::Age::default(), crate::ClusterIps::AsWritten);
        assert_eq!(service.awaited_finalizers.as_deref(), Some("example.com/cleanup"));
        assert_eq!(service.status_manager.as_deref(), Some("k3s"));
    }
}

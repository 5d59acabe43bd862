//! Webhooks that run on loopback, beside the API server.
//!
//! Manifests refer to a webhook by a Service, and the server's certificate is for the Service's name. Without nodes, no
//! ClusterIP is reachable. For a Service of type ExternalName, however, the API server connects to that host, at the port in
//! the `clientConfig`, and still expects the certificate of the Service. So tests keep the manifests' names and the CA
//! injection as they are, and change only the port.

use k8s_openapi::api::admissionregistration::v1::ValidatingWebhookConfiguration;
use k8s_openapi::api::core::v1::{Service, ServiceSpec};
use k8s_openapi::apiextensions_apiserver::pkg::apis::apiextensions::v1::CustomResourceDefinition;
use kube::api::ObjectMeta;

/// An ExternalName Service that replaces a webhook's Service and points to the loopback address.
pub fn loopback_service(namespace: &str, name: &str) -> Service {
    Service {
        metadata: ObjectMeta {
            name: Some(name.to_owned()),
            namespace: Some(namespace.to_owned()),
            ..ObjectMeta::default()
        },
        spec: Some(ServiceSpec {
            type_: Some("ExternalName".to_owned()),
            external_name: Some("127.0.0.1".to_owned()),
            ..ServiceSpec::default()
        }),
        status: None,
    }
}

/// Sets the port of every webhook in `configuration` that refers to a Service.
pub fn call_webhooks_at(configuration: &mut ValidatingWebhookConfiguration, port: u16) {
    let clients = configuration.webhooks.iter_mut().flatten().map(|webhook| &mut webhook.client_config);
    for service in clients.filter_map(|client| client.service.as_mut()) {
        service.port = Some(i32::from(port));
    }
}

/// Sets the port of a CRD's conversion webhook, if it has one.
pub fn call_conversion_at(crd: &mut CustomResourceDefinition, port: u16) {
    let webhook = crd.spec.conversion.as_mut().and_then(|conversion| conversion.webhook.as_mut());
    let client = webhook.and_then(|webhook| webhook.client_config.as_mut());
    if let Some(service) = client.and_then(|client| client.service.as_mut()) {
        service.port = Some(i32::from(port));
    }
}

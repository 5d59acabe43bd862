//! The CRDs, generated from the Rust types and normalised for the API server and `kubectl explain`.

use k8s_openapi::ByteString;
use k8s_openapi::apiextensions_apiserver::pkg::apis::apiextensions::v1::{
    CustomResourceConversion, CustomResourceDefinition, JSONSchemaProps, JSONSchemaPropsOrArray, JSONSchemaPropsOrBool,
    ServiceReference, WebhookClientConfig, WebhookConversion,
};
use kube::CustomResourceExt;

use crate::v1alpha1::{
    BGPAdvertisementOptions, BGPPeerOptions, BGPSessionStatus, NodeBGPStatus, NodeHealthReport, NodeNetwork,
    NodeSummary,
};
use crate::v1beta1::{
    BFDProfile, BGPAdvertisement, Community, ConfigurationState, IPAddressPool, L2Advertisement, ServiceBGPStatus,
    ServiceL2Status,
};
use crate::{v1beta1, v1beta2};

/// Path under which the webhook converts objects.
pub const CONVERSION_PATH: &str = "/convert";

/// Versions of `ConversionReview` that the webhook accepts; the API server uses the first that it knows. Both have the same
/// fields, and a response has the version of its request.
pub const CONVERSION_REVIEW_VERSIONS: [&str; 2] = ["v1", "v1beta1"];

/// Every CRD of this crate, in order of name. That of `BGPPeer`, which has two versions, has no conversion webhook without
/// [`with_conversion`].
pub fn all() -> Vec<CustomResourceDefinition> {
    [
        BFDProfile::crd(),
        BGPAdvertisement::crd(),
        BGPAdvertisementOptions::crd(),
        bgp_peer(),
        BGPPeerOptions::crd(),
        BGPSessionStatus::crd(),
        Community::crd(),
        ConfigurationState::crd(),
        IPAddressPool::crd(),
        L2Advertisement::crd(),
        NodeBGPStatus::crd(),
        NodeHealthReport::crd(),
        NodeNetwork::crd(),
        NodeSummary::crd(),
        ServiceBGPStatus::crd(),
        ServiceL2Status::crd(),
    ]
    .into_iter()
    .map(tidied)
    .collect()
}

/// Name of `crd`, `<plural>.<group>`.
pub fn name(crd: &CustomResourceDefinition) -> String {
    format!("{}.{}", crd.spec.names.plural, crd.spec.group)
}

/// Configures the conversion webhook of `crd`: Service `service` in `namespace`, path [`CONVERSION_PATH`]. `ca_bundle`: PEM
/// certificates that the webhook's certificate is verified against; `None`: their owner, such as the controller, injects them
/// later.
#[must_use]
pub fn with_conversion(
    mut crd: CustomResourceDefinition,
    namespace: &str,
    service: &str,
    ca_bundle: Option<Vec<u8>>,
) -> CustomResourceDefinition {
    crd.spec.conversion = Some(CustomResourceConversion {
        strategy: "Webhook".to_owned(),
        webhook: Some(WebhookConversion {
            client_config: Some(WebhookClientConfig {
                ca_bundle: ca_bundle.map(ByteString),
                service: Some(ServiceReference {
                    name: service.to_owned(),
                    namespace: namespace.to_owned(),
                    path: Some(CONVERSION_PATH.to_owned()),
                    port: None,
                }),
                url: None,
            }),
            conversion_review_versions: CONVERSION_REVIEW_VERSIONS.map(str::to_owned).to_vec(),
        }),
    });
    crd
}

fn bgp_peer() -> CustomResourceDefinition {
    let mut crd = v1beta1::BGPPeer::crd();
    crd.spec.versions.extend(v1beta2::BGPPeer::crd().spec.versions);
    crd
}

fn tidied(mut crd: CustomResourceDefinition) -> CustomResourceDefinition {
    crd.spec.names.list_kind = Some(format!("{}List", crd.spec.names.kind));
    crd.spec.names.categories = None;
    crd.spec.names.short_names = None;
    for version in &mut crd.spec.versions {
        version.selectable_fields = None;
        if version.additional_printer_columns.as_ref().is_some_and(Vec::is_empty) {
            version.additional_printer_columns = None;
        }
        if let Some(schema) = version.schema.as_mut().and_then(|s| s.open_api_v3_schema.as_mut()) {
            tidy(schema);
            declare_metadata(schema);
            require_spec_where_needed(schema, &crd.spec.names.kind);
        }
    }
    crd
}

/// Declares `apiVersion`, `kind` and `metadata`. The API server validates them itself, but `kubectl explain` expects their types.
fn declare_metadata(root: &mut JSONSchemaProps) {
    let typed = |name: &str| JSONSchemaProps { type_: Some(name.to_owned()), ..Default::default() };
    let properties = root.properties.get_or_insert_default();
    for (name, kind) in [("apiVersion", "string"), ("kind", "string"), ("metadata", "object")] {
        properties.entry(name.to_owned()).or_insert_with(|| typed(kind));
    }
}

/// Makes `spec` optional, which the derive requires of every kind. Of MetalLB's schemas only that of pools requires it, and users
/// rely on that: an `L2Advertisement` with only a name announces all pools. Options without a `spec` would apply to no object.
fn require_spec_where_needed(root: &mut JSONSchemaProps, kind: &str) {
    if !["IPAddressPool", "BGPAdvertisementOptions", "BGPPeerOptions"].contains(&kind) {
        root.required = None;
    }
}

/// Removes what the derive adds and an API server rejects or displays badly: `nullable` on every optional field, unknown formats,
/// titles. Marks label selectors as Kubernetes' own API does.
fn tidy(schema: &mut JSONSchemaProps) {
    schema.nullable = None;
    schema.title = None;
    if let Some("int" | "uint" | "uint8" | "uint16" | "uint32" | "uint64") = schema.format.as_deref() {
        schema.format = None;
    }
    mark_selector(schema);
    for child in schema.properties.iter_mut().flat_map(|properties| properties.values_mut()) {
        tidy(child);
    }
    if let Some(JSONSchemaPropsOrArray::Schema(items)) = &mut schema.items {
        tidy(items);
    }
    if let Some(JSONSchemaPropsOrBool::Schema(values)) = &mut schema.additional_properties {
        tidy(values);
    }
}

/// Marks `metav1.LabelSelector` and its lists as atomic for server-side apply. The selectors of `BGPPeer` in `v1beta1` have
/// another type, whose `values` are required: they stay as they are.
fn mark_selector(schema: &mut JSONSchemaProps) {
    let Some(properties) = &mut schema.properties else { return };
    if !(properties.contains_key("matchLabels") && properties.contains_key("matchExpressions")) {
        return;
    }
    let Some(expressions) = properties.get_mut("matchExpressions") else { return };
    let Some(JSONSchemaPropsOrArray::Schema(items)) = &mut expressions.items else { return };
    if items.required.iter().flatten().any(|name| name == "values") {
        return;
    }
    if let Some(values) = items.properties.as_mut().and_then(|p| p.get_mut("values")) {
        values.x_kubernetes_list_type = Some("atomic".to_owned());
    }
    expressions.x_kubernetes_list_type = Some("atomic".to_owned());
    schema.x_kubernetes_map_type = Some("atomic".to_owned());
}

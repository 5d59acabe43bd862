//! Configuration outside of custom resources: Helm values, ConfigMaps, and the keys of `MetalLB` before 0.13 in both.
//!
//! An unknown key is refused by name, so that a typing error never becomes a silent default.

mod bgp;
mod config_map;
mod lists;
mod pools;
mod reader;
mod return_path;
mod route_distribution;

pub use config_map::ConfigMapData;
use reader::Part;
pub(crate) use reader::Reader;
use serde_json::Value;

use crate::kinds::{Kind, resembles};
use crate::problem::{ObjectRef, Problem};
use crate::resources::Resources;
use crate::route_distribution_spec;

/// Top-level keys of Helm values: those of the chart, and those that charts of `MetalLB` have or once had.
pub const VALUES_KEYS: [&str; 32] = [
    "bfdProfiles",
    "bgpAdvertisementOptions",
    "bgpAdvertisements",
    "bgpPeerOptions",
    "bgpPeers",
    "communities",
    "configInline",
    "controller",
    "crds",
    "enabled",
    "existingConfigMap",
    "frr-k8s",
    "frrk8s",
    "fullnameOverride",
    "global",
    "grafana",
    "image",
    "imagePullSecrets",
    "ipAddressPools",
    "l2Advertisements",
    "loadBalancerClass",
    "nameOverride",
    "networkpolicies",
    "nodeFailure",
    "openshift",
    "prometheus",
    "psp",
    "rbac",
    crate::return_path::KEY,
    route_distribution_spec::KEY,
    "speaker",
    "tls",
];

/// The keys of [`VALUES_KEYS`] that messages suggest.
const COMMON_VALUES_KEYS: [&str; 6] =
    ["configInline", "controller", "ipAddressPools", "l2Advertisements", "loadBalancerClass", "speaker"];

const CONFIG_KEYS: [&str; 4] = ["address-pools", "peers", "bgp-communities", "bfd-profiles"];

/// Whether a mapping without `apiVersion` can only be Helm values.
pub fn is_values(document: &Value) -> bool {
    let Value::Object(map) = document else { return false };
    has_configuration(document) || (!map.is_empty() && map.keys().all(|key| VALUES_KEYS.contains(&key.as_str())))
}

/// Whether Helm values have only keys that many charts have, such as `controller` and `image`.
pub fn may_be_of_any_chart(values: &Value) -> bool {
    !has_configuration(values) && meant_as_values(values).is_none() && values.get("loadBalancerClass").is_none()
}

/// The values for ferrolb within those of a chart that depends on it.
pub fn of_dependency(values: &Value) -> Option<&Value> {
    values.get("ferrolb").filter(|own| own.is_object())
}

/// The values in a mapping that is evidently for ferrolb's chart, although it has keys that the chart does not know.
pub fn meant_as_values(document: &Value) -> Option<&Value> {
    let own = ["speaker", "nodeFailure", crate::return_path::KEY, route_distribution_spec::KEY];
    let is_own =
        |key: &String| own.into_iter().chain(Kind::in_values().map(|(list, _)| list)).any(|own| resembles(key, own));
    if document.as_object()?.keys().any(is_own) { Some(document) } else { of_dependency(document) }
}

/// Whether a mapping has a key of Helm values under which there is configuration.
pub fn has_configuration(values: &Value) -> bool {
    let is_certain = |key: &String| key == "configInline" || Kind::in_values().any(|(list, _)| list == key.as_str());
    values.as_object().is_some_and(|map| map.keys().any(is_certain))
}

/// Whether a mapping is the content of `configInline`, without that key.
pub fn is_bare(document: &Value) -> bool {
    let Value::Object(map) = document else { return false };
    map.contains_key("address-pools") || (!map.is_empty() && map.keys().all(|key| CONFIG_KEYS.contains(&key.as_str())))
}

/// The key of a mapping that resembles `configInline` or `address-pools`, and which of the two.
pub fn misspelt_key(document: &Value) -> Option<(&str, &'static str)> {
    document.as_object()?.keys().find_map(|key| {
        let meant = ["configInline", "address-pools"].into_iter().find(|meant| resembles(key, meant))?;
        Some((key.as_str(), meant))
    })
}

/// Reads the `configInline` and the [lists](Kind::in_values) of the Helm values in `file`.
///
/// # Errors
/// Unknown keys and values of a wrong type.
pub fn from_values(values: &Value, file: &str) -> Result<Resources, Vec<Problem>> {
    let mut reader = Reader::new(ObjectRef::new("Values", "", file));
    let Value::Object(map) = values else {
        reader.refuse("", &Value::Null, "Helm values are a mapping with the key configInline");
        return reader.finish();
    };
    for key in map.keys().filter(|key| !VALUES_KEYS.contains(&key.as_str())) {
        let known = COMMON_VALUES_KEYS.join(", ");
        let message = format!("unknown key {key:?} of Helm values; valid keys are {known} and other keys of the chart");
        reader.refuse(key, &Value::Null, message);
    }
    if let Some(inline) = map.get("configInline") {
        reader.config("configInline", inline);
    }
    if let Some(routes) = map.get(route_distribution_spec::KEY).filter(|value| !value.is_null()) {
        reader.route_distribution(route_distribution_spec::KEY, routes);
    }
    if let Some(value) = map.get(crate::return_path::KEY).filter(|value| !value.is_null()) {
        reader.return_path(crate::return_path::KEY, value);
    }
    reader.lists(Part { path: "", map });
    reader.finish()
}

/// The `routeDistribution` of Helm values that [`from_values`] refuses; empty if there is no valid one.
pub fn route_distribution_of(values: &Value, file: &str) -> Resources {
    let key = route_distribution_spec::KEY;
    let Some(routes) = values.get(key) else { return Resources::default() };
    route_distribution::alone(ObjectRef::new("Values", "", file), key, routes)
}

/// Reads the legacy configuration at `path` of `object`, which may be empty.
///
/// # Errors
/// Unknown keys and values of a wrong type.
pub fn from_config(config: &Value, object: ObjectRef, path: &str) -> Result<Resources, Vec<Problem>> {
    let mut reader = Reader::new(object);
    reader.config(path, config);
    reader.finish()
}

/// The name of a resource made from a legacy name: a DNS subdomain (RFC 1123 section 2.1) that begins with a letter and has at
/// most 63 characters. Letters become lower case, invalid characters `-`; characters before the first letter and `-` at the
/// edge of a label are dropped. Empty where nothing remains.
pub fn resource_name(legacy: &str) -> String {
    let allowed = |c: char| if matches!(c, 'a'..='z' | '0'..='9' | '.') { c } else { '-' };
    let name: String = legacy.to_lowercase().chars().map(allowed).collect();
    let name: String = name.trim_start_matches(|c: char| !c.is_ascii_lowercase()).chars().take(63).collect();
    let labels = name.split('.').map(|label| label.trim_matches('-')).filter(|label| !label.is_empty());
    labels.collect::<Vec<_>>().join(".")
}

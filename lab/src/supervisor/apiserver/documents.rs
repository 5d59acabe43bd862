//! Parsing of a manifest into Kubernetes objects.
//!
//! Values and a legacy configuration, which are no API objects, are converted to resources, as by `ferrolb convert`.
//! `routeDistribution` has no resource: it goes into a ConfigMap, as in the chart.

use ferrolb_api::{DEFAULT_NAMESPACE, GROUP};
use ferrolb_config::{CONFIG_MAP, ObjectRef, Problem, legacy, parse};
use serde_json::{Value, json};

use crate::error::Error;

/// API version, kind, namespace and name of an object.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Identity {
    pub(super) version: String,
    pub(super) kind: String,
    /// The namespace in the manifest; empty for cluster-scoped objects, and where the manifest names none.
    pub(super) namespace: String,
    pub(super) name: String,
}

// === impl Identity ===

impl Identity {
    /// The identity of a document; `None` if it is no Kubernetes object.
    pub(super) fn of(object: &Value) -> Option<Self> {
        let text = |pointer: &str| object.pointer(pointer).and_then(Value::as_str).map(str::to_owned);
        Some(Self {
            version: text("/apiVersion")?,
            kind: text("/kind")?,
            namespace: text("/metadata/namespace").unwrap_or_default(),
            name: text("/metadata/name")?,
        })
    }

    /// The namespace, or the default one, for a namespaced kind.
    pub(super) fn namespace_or_default(&self) -> &str {
        match self.namespace.as_str() {
            "" if self.version.split('/').next() == Some(GROUP) => DEFAULT_NAMESPACE,
            "" => "default",
            named => named,
        }
    }
}

/// The objects of the manifest `name`, in their order.
///
/// # Errors
/// [`Error::Refused`] for invalid YAML, an incomplete object, or an invalid configuration.
pub(super) fn read(text: &str, name: &str) -> Result<Vec<Value>, Error> {
    let mut objects = Vec::new();
    for document in ferrolb_text::yaml::documents(text) {
        let document = document.map_err(|error| Error::Refused { reason: format!("{name} {error}") })?;
        add(document, name, &mut objects)?;
    }
    Ok(objects)
}

fn add(document: Value, name: &str, objects: &mut Vec<Value>) -> Result<(), Error> {
    let is_list = document.get("kind").and_then(Value::as_str).is_some_and(|kind| kind.ends_with("List"));
    if is_list && let Some(items) = document.get("items").and_then(Value::as_array) {
        return items.iter().try_for_each(|item| add(item.clone(), name, objects));
    }
    if document.is_null() {
        return Ok(());
    }
    if Identity::of(&document).is_some() {
        objects.push(document);
        return Ok(());
    }
    let converted = if document.get("apiVersion").is_some() || document.get("kind").is_some() {
        return Err(Error::Refused { reason: format!("{name}: an object has apiVersion, kind and metadata.name") });
    } else if legacy::is_bare(&document) {
        legacy::from_config(&document, ObjectRef::new("File", "", name), "config")
    } else {
        legacy::from_values(&document, name)
    };
    let resources = converted.map_err(|problems| refused(&problems))?;
    let problems = parse(&resources).problems;
    if !problems.is_empty() {
        return Err(refused(&problems));
    }
    objects.extend(resources.to_objects(DEFAULT_NAMESPACE)?);
    if let Some(routes) = document.get("routeDistribution") {
        objects.push(json!({
            "apiVersion": "v1",
            "kind": "ConfigMap",
            "metadata": { "name": CONFIG_MAP, "namespace": DEFAULT_NAMESPACE },
            "data": { "routeDistribution": routes.to_string() },
        }));
    }
    Ok(())
}

fn refused(problems: &[Problem]) -> Error {
    let problems: Vec<String> = problems.iter().map(ToString::to_string).collect();
    Error::Refused { reason: problems.join("; ") }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::layout::Family;
    use crate::options::default_values;

    fn identities(text: &str) -> Vec<Identity> {
        read(text, "x.yaml").unwrap().iter().filter_map(Identity::of).collect()
    }

    #[test]
    fn values_become_resources_in_the_namespace_of_an_installation() {
        let found = identities(&default_values(Family::Dual, &[], None));
        let kinds: Vec<&str> = found.iter().map(|identity| identity.kind.as_str()).collect();
        assert_eq!(kinds, ["IPAddressPool", "L2Advertisement"]);
        assert!(found.iter().all(|identity| identity.namespace == DEFAULT_NAMESPACE), "{found:?}");
    }

    #[test]
    fn lists_are_unfolded_and_empty_documents_left_out() {
        let text = "---\n---\napiVersion: v1\nkind: List\nitems:\n\
                    - {apiVersion: v1, kind: Service, metadata: {name: a}}\n\
                    - {apiVersion: metallb.io/v1beta1, kind: IPAddressPool, metadata: {name: b}}\n\
                    - {apiVersion: v1, kind: Service, metadata: {name: c, namespace: shop}}\n";
        let found = identities(text);
        let places: Vec<(&str, &str)> =
            found.iter().map(|identity| (identity.name.as_str(), identity.namespace_or_default())).collect();
        assert_eq!(places, [("a", "default"), ("b", DEFAULT_NAMESPACE), ("c", "shop")]);
    }

    #[test]
    fn what_is_neither_an_object_nor_good_values_is_refused_by_name() {
        for text in ["a: [", "kind: Service\nmetadata: {}\n", "nonsense: 1\n", "configInline: {address-pools: [{}]}\n"]
        {
            let error = read(text, "x.yaml").unwrap_err();
            assert!(matches!(error, Error::Refused { .. }), "{text}: {error}");
            assert!(error.to_string().contains("x.yaml"), "{text}: {error}");
        }
    }
}

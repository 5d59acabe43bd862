//! The restriction of L2Advertisements to the nodes of one product, or to no node.
//!
//! The speakers of the two products cannot agree on owners, and those of one product stop and start moments apart. The last ones to stop
//! and the first ones to start would take all addresses, and each such move resets connections. An edit of an advertisement reaches all
//! speakers at once. An annotation has what the edit replaces, so any later run can undo it.

use ferrolb_api::labels::PAUSED_BY_MIGRATION;
use ferrolb_api::v1beta1::L2Advertisement;
use kube::api::{DynamicObject, ListParams};
use kube::{Client, ResourceExt};
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use super::label::{LABEL, Product};
use super::objects::{Change, Verb, list, resource};
use crate::output::Failure;

/// Annotation of a restricted advertisement, with its [`Original`].
const ORIGINAL: &str = "ferrolb.io/before-migration";

/// The nodes that may announce in layer 2.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Restriction {
    To(Product),
    Paused,
}

/// What a restriction changes in an advertisement.
#[derive(Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
struct Original {
    node_selectors: Option<Vec<Value>>,
    managed_fields: Value,
}

impl Restriction {
    /// The restriction of an advertisement; `None`: it is as the user wrote it.
    pub(super) fn of(advertisement: &DynamicObject) -> Option<Self> {
        advertisement.annotations().get(ORIGINAL)?;
        let selectors = selectors(advertisement)?;
        let expressions: Vec<&Value> =
            selectors.iter().filter_map(|selector| selector.get("matchExpressions")?.as_array()).flatten().collect();
        let all = [Self::Paused, Self::To(Product::Ferrolb), Self::To(Product::Metallb)];
        all.into_iter().find(|restriction| expressions.contains(&&restriction.expression()))
    }

    fn expression(self) -> Value {
        match self {
            Self::To(Product::Metallb) => json!({ "key": LABEL, "operator": "Exists" }),
            Self::To(Product::Ferrolb) => json!({ "key": LABEL, "operator": "DoesNotExist" }),
            Self::Paused => json!({ "key": PAUSED_BY_MIGRATION, "operator": "Exists" }),
        }
    }

    /// The selectors with this restriction in each.
    fn narrow(self, selectors: Option<Vec<Value>>) -> Vec<Value> {
        let mut selectors = selectors.unwrap_or_default();
        if selectors.is_empty() {
            selectors.push(json!({}));
        }
        for selector in selectors.iter_mut().filter_map(Value::as_object_mut) {
            let expressions = selector.entry("matchExpressions").or_insert(json!([]));
            if let Some(expressions) = expressions.as_array_mut() {
                expressions.push(self.expression());
            }
        }
        selectors
    }

    /// The change that puts this restriction in the place of any other.
    pub(super) fn impose(self, advertisement: &DynamicObject) -> Change {
        let mut object = unrestricted(advertisement);
        let original =
            Original { node_selectors: selectors(&object), managed_fields: json!(object.metadata.managed_fields) };
        set_selectors(&mut object, Some(self.narrow(original.node_selectors.clone())));
        object.annotations_mut().insert(ORIGINAL.to_owned(), json!(original).to_string());

        let what = match self {
            Self::To(product) => format!("select only {}'s nodes for now", product.name()),
            Self::Paused => "select no node while the speakers change".to_owned(),
        };
        Change::new(&object, what, Verb::Replace)
    }
}

/// The advertisements in a namespace.
pub(super) async fn read(client: &Client, namespace: &str) -> Result<Vec<DynamicObject>, Failure> {
    list(client, &resource::<L2Advertisement>(), Some(namespace), &ListParams::default()).await
}

/// The change that ends any restriction of an advertisement.
pub(super) fn lift(advertisement: &DynamicObject) -> Change {
    Change::new(&unrestricted(advertisement), "select its own nodes again", Verb::Replace)
}

/// An advertisement as the user wrote it.
pub(super) fn unrestricted(advertisement: &DynamicObject) -> DynamicObject {
    let mut object = advertisement.clone();
    let annotation = object.metadata.annotations.as_mut().and_then(|annotations| annotations.remove(ORIGINAL));
    let Some(Ok(original)) = annotation.as_deref().map(serde_json::from_str::<Original>) else { return object };
    object.metadata.annotations.take_if(|annotations| annotations.is_empty());
    let Some(restriction) = Restriction::of(advertisement) else { return object };

    let mut selectors = selectors(advertisement).unwrap_or_default();
    if selectors == restriction.narrow(original.node_selectors.clone()) {
        set_selectors(&mut object, original.node_selectors);
        object.metadata.managed_fields = serde_json::from_value(original.managed_fields).unwrap_or_default();
        return object;
    }

    // The user has edited the selectors meanwhile.
    for expressions in selectors.iter_mut().filter_map(|selector| selector.get_mut("matchExpressions")?.as_array_mut())
    {
        expressions.retain(|expression| *expression != restriction.expression());
    }
    set_selectors(&mut object, Some(selectors));
    object
}

fn selectors(advertisement: &DynamicObject) -> Option<Vec<Value>> {
    advertisement.data.pointer("/spec/nodeSelectors")?.as_array().cloned()
}

fn set_selectors(advertisement: &mut DynamicObject, selectors: Option<Vec<Value>>) {
    let Some(fields) = advertisement.data.as_object_mut() else { return };
    let Some(spec) = fields.entry("spec").or_insert(json!({})).as_object_mut() else { return };
    match selectors {
        Some(selectors) => spec.insert("nodeSelectors".to_owned(), selectors.into()),
        None => spec.remove("nodeSelectors"),
    };
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn any_selectors() -> impl Strategy<Value = Option<Vec<Value>>> {
        let selector = prop::sample::select(vec![
            json!({}),
            json!({ "matchLabels": { "rack": "a" } }),
            json!({ "matchExpressions": [{ "key": LABEL, "operator": "Exists" }] }),
        ]);
        prop::option::of(prop::collection::vec(selector, 0..3))
    }

    #[test]
    fn an_edit_of_restricted_selectors_is_kept() {
        let original =
            json!({ "metadata": { "name": "lan" }, "spec": { "nodeSelectors": [{ "matchLabels": { "rack": "a" } }] } });
        let mut object = Restriction::Paused.impose(&serde_json::from_value(original).unwrap()).object;

        // As by `kubectl edit`.
        object.data["spec"]["nodeSelectors"][0]["matchLabels"]["rack"] = json!("b");
        assert_eq!(Restriction::of(&object), Some(Restriction::Paused));
        let edited = json!([{ "matchLabels": { "rack": "b" }, "matchExpressions": [] }]);
        assert_eq!(lift(&object).object.data["spec"]["nodeSelectors"], edited);

        // As by `kubectl apply`, which replaces the list and leaves the annotation.
        let applied = json!([{ "matchLabels": { "rack": "c" } }]);
        object.data["spec"]["nodeSelectors"] = applied.clone();
        assert_eq!(Restriction::of(&object), None);
        let lifted = lift(&Restriction::To(Product::Metallb).impose(&object).object).object;
        assert_eq!((&lifted.data["spec"]["nodeSelectors"], lifted.metadata.annotations), (&applied, None));
    }

    proptest! {
        #[test]
        fn any_series_of_restrictions_narrows_each_selector_and_can_be_undone(
            selectors in any_selectors(),
            series in prop::collection::vec(
                prop::sample::select(vec![Restriction::To(Product::Metallb), Restriction::To(Product::Ferrolb), Restriction::Paused]),
                1..4,
            ),
        ) {
            let metadata = json!({ "name": "lan", "managedFields": [{ "manager": "flux" }] });
            let mut original = serde_json::from_value(json!({ "metadata": metadata, "spec": { "interfaces": ["eth0"] } })).unwrap();
            set_selectors(&mut original, selectors);
            prop_assert_eq!(Restriction::of(&original), None);

            let mut object = original.clone();
            for restriction in series {
                object = restriction.impose(&object).object;
                // The API server names the last writer.
                object.metadata.managed_fields = None;
                prop_assert_eq!(Restriction::of(&object), Some(restriction));
                for selector in object.data["spec"]["nodeSelectors"].as_array().unwrap() {
                    prop_assert_eq!(selector["matchExpressions"].as_array().unwrap().last(), Some(&restriction.expression()));
                }
            }
            prop_assert_eq!(lift(&object).object, original);
        }
    }
}

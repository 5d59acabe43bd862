//! Checks Helm values as the chart of this version does. `integration/tests/chart/agreement.rs` compares the verdicts with Helm's.

mod conflicts;
mod schema;

use std::sync::LazyLock;

use ferrolb_config::{ObjectRef, Problem};
use serde_json::Value;

static DEFAULTS: LazyLock<Value> =
    LazyLock::new(|| serde_yaml::from_str(include_str!("../../../charts/ferrolb/values.yaml")).unwrap_or_default());

/// The reasons for which the chart refuses these values. Secrets may be among the values, so no problem shows one.
pub fn problems(object: &ObjectRef, values: &Value) -> Vec<Problem> {
    let mut merged = DEFAULTS.clone();
    merge(&mut merged, values);

    let mut found = schema::violations(&merged);
    if found.is_empty() {
        found = conflicts::find(&merged);
    }
    found.into_iter().map(|(field, message)| Problem::new(object.clone(), field, "", message)).collect()
}

/// Lays values over the defaults, where `null` removes a default (`coalesceValues` in Helm 3.19).
fn merge(defaults: &mut Value, values: &Value) {
    let (Value::Object(merged), Value::Object(given)) = (&mut *defaults, values) else {
        return defaults.clone_from(values);
    };
    for (key, value) in given {
        if !value.is_null() || merged.remove(key).is_none() {
            merge(merged.entry(key).or_insert(Value::Null), value);
        }
    }
}

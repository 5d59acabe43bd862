//! The values for ferrolb's chart in the objects that install it: those of Argo CD, Flux, k3s and Kustomize.

use ferrolb_config::{ObjectRef, Problem, legacy};
use serde_json::{Value, json};

/// Fields with values, as a mapping or as text. Argo CD ignores `values` beside `valuesObject`.
const INLINE: [&str; 4] = ["valuesObject", "values", "valuesContent", "valuesInline"];
/// Fields that take values from elsewhere.
const REFERENCES: [&str; 8] = [
    "/additionalValuesFiles",
    "/chart/spec/valuesFiles",
    "/fileParameters",
    "/set",
    "/valueFiles",
    "/valuesFile",
    "/valuesFrom",
    "/valuesSecrets",
];

/// The parts of an object that hold the settings for ferrolb's chart.
pub(super) fn releases(document: &Value) -> Vec<&Value> {
    let at = |pointer| document.pointer(pointer).unwrap_or(&Value::Null);
    match document.get("kind").and_then(Value::as_str) {
        Some("Application") => of_application(at("/spec")),
        Some("ApplicationSet") => of_application(at("/spec/template/spec")),
        Some("HelmChart") if is_ferrolb(&at("/spec")["chart"]) => vec![at("/spec")],
        Some("HelmRelease") => {
            // A `chartRef` names another object, and a patch may name no chart at all. Then names and values must tell.
            let is_named = |word| {
                ["/spec/chartRef/name", "/metadata/name"]
                    .into_iter()
                    .filter_map(|name| at(name).as_str())
                    .any(|name| name.contains(word))
            };
            let has_our_keys = legacy::meant_as_values(at("/spec/values")).is_some() && !is_named("metallb");
            let is_ours = match document.pointer("/spec/chart/spec/chart") {
                Some(chart) => is_ferrolb(chart),
                None => (is_named("ferrolb") || has_our_keys) && !is_named("config"),
            };
            if is_ours { vec![at("/spec")] } else { Vec::new() }
        }
        Some("Kustomization") => items(at("/helmCharts")).iter().filter(|chart| is_ferrolb(&chart["name"])).collect(),
        Some(_) | None => Vec::new(),
    }
}

fn of_application(spec: &Value) -> Vec<&Value> {
    let sources = spec.get("sources").filter(|list| !items(list).is_empty()).unwrap_or(&spec["source"]);
    let mut found = Vec::new();
    for source in items(sources) {
        // An OCI source has the chart in its URL, and the path `.`.
        let name = ["chart", "path", "repoURL"].into_iter().filter_map(|key| source.get(key)).find(|name| *name != ".");
        if name.is_some_and(is_ferrolb) {
            found.extend(source.get("helm"));
        }
    }
    found
}

/// Whether a name, path or URL is that of the chart, with or without a version.
fn is_ferrolb(chart: &Value) -> bool {
    let name = chart.as_str().unwrap_or_default().trim_end_matches('/').rsplit('/').next().unwrap_or_default();
    let Some(rest) = name.strip_prefix("ferrolb") else { return false };
    !rest.trim_start_matches('-').starts_with(char::is_alphabetic)
}

/// The entries of a list, or a single value as a list.
fn items(value: &Value) -> &[Value] {
    match value.as_array() {
        Some(list) => list,
        None if value.is_null() => &[],
        None => std::slice::from_ref(value),
    }
}

/// The values that are written in a release. Adds a problem to `unread` for each of its other sources of values.
pub(super) fn values(release: &Value, object: &ObjectRef, unread: &mut Vec<Problem>) -> Value {
    let mut values = json!({});
    if let Some(key) = INLINE.into_iter().find(|key| !release[key].is_null()) {
        match release[key].as_str().map(ferrolb_text::yaml::document) {
            None => values = release[key].clone(),
            Some(Ok(Value::Null)) => {}
            Some(Ok(parsed)) => values = parsed,
            Some(Err(error)) => unread.push(Problem::new(object.clone(), key, "", error.to_string())),
        }
    }

    let mut refuse = |field: &str, entry: &Value| {
        let name = entry.get("name").unwrap_or(entry).as_str().unwrap_or_default();
        let message = "these values were not read; check them with: helm template CHART --values FILE | ferrolb validate /dev/stdin";
        unread.push(Problem::new(object.clone(), field.trim_start_matches('/').replace('/', "."), name, message));
    };
    for field in REFERENCES {
        for entry in release.pointer(field).map_or_default(items) {
            refuse(field, entry);
        }
    }
    for parameter in items(&release["parameters"]) {
        if set(&mut values, parameter).is_none() {
            refuse("parameters", parameter);
        }
    }
    values
}

/// Lays a values file over earlier ones (`mergeMaps` in Helm 3.19). Mappings merge, and anything else replaces. A `null` stays, so
/// that it removes the chart's default too.
pub(super) fn merge(earlier: &mut Value, later: Value) {
    match (earlier, later) {
        (Value::Object(earlier), Value::Object(later)) => {
            for (key, value) in later {
                merge(earlier.entry(key).or_insert(Value::Null), value);
            }
        }
        (earlier, later) => *earlier = later,
    }
}

/// Applies a parameter as `helm --set` does (`typedVal` in Helm 3.19's `pkg/strvals`); `None`: it has a list, an escape or a variable.
fn set(mut values: &mut Value, parameter: &Value) -> Option<()> {
    const LONGEST_NAME: usize = 128;

    let name = parameter["name"].as_str().filter(|name| name.len() <= LONGEST_NAME && !name.contains(['[', '\\']))?;
    let text = parameter["value"].as_str().filter(|text| !text.contains(['{', '$']))?;
    for key in name.split('.') {
        values = values.as_object_mut()?.entry(key).or_insert_with(|| json!({}));
    }

    *values = match serde_json::from_str::<Value>(&text.to_ascii_lowercase()) {
        Ok(typed) if parameter["forceString"] != true && (typed.is_boolean() || typed.is_null() || typed.is_i64()) => {
            typed
        }
        Ok(_) | Err(_) => text.into(),
    };
    Some(())
}

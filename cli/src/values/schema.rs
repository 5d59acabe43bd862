//! The chart's `values.schema.json`, with the few keywords of JSON Schema (draft 7) that it uses.

use std::collections::{BTreeMap, HashSet};
use std::sync::LazyLock;

use ferrolb_config::resembles;
use regex::Regex;
use serde_json::{Map, Value};

static SCHEMA: LazyLock<Value> = LazyLock::new(|| {
    serde_json::from_str(include_str!("../../../charts/ferrolb/values.schema.json")).unwrap_or_default()
});

/// Each field that the schema refuses, with what would be right.
pub(super) fn violations(values: &Value) -> Vec<(String, String)> {
    let mut validator = Validator::default();
    validator.check("", values, &SCHEMA);
    validator.violations
}

#[derive(Default)]
struct Validator {
    violations: Vec<(String, String)>,
    patterns: BTreeMap<&'static str, Option<Regex>>,
}

impl Validator {
    fn check(&mut self, field: &str, value: &Value, schema: &'static Value) {
        let schema =
            schema["$ref"].as_str().and_then(|target| SCHEMA.pointer(target.trim_start_matches('#'))).unwrap_or(schema);
        if let Some(message) = self.violation(value, schema) {
            return self.violations.push((field.to_owned(), message));
        }

        if let Some(object) = value.as_object() {
            self.check_keys(field, object, schema);
        }
        for (index, item) in list(value).iter().enumerate() {
            self.check(&format!("{field}[{index}]"), item, &schema["items"]);
        }
    }

    fn check_keys(&mut self, field: &str, object: &Map<String, Value>, schema: &'static Value) {
        let child = |key: &str| if field.is_empty() { key.to_owned() } else { format!("{field}.{key}") };
        for key in list(&schema["required"]).iter().filter_map(Value::as_str).filter(|key| !object.contains_key(*key)) {
            self.violations.push((child(key), "must be set".to_owned()));
        }

        for (key, value) in object {
            let of_key = schema["properties"].get(key).unwrap_or(&schema["additionalProperties"]);
            if of_key != false {
                self.check(&child(key), value, of_key);
                continue;
            }
            let known: Vec<&str> =
                schema["properties"].as_object().into_iter().flat_map(Map::keys).map(String::as_str).collect();
            let message = match known.iter().find(|known| resembles(key, known)) {
                Some(meant) => format!("unknown key; did you mean {meant}?"),
                None => format!("unknown key; valid keys are {}", known.join(", ")),
            };
            self.violations.push((child(key), message));
        }
    }

    /// The first rule that the value itself breaks.
    fn violation(&mut self, value: &Value, schema: &'static Value) -> Option<String> {
        if let Some(allowed) = schema["enum"].as_array().filter(|allowed| !allowed.contains(value)) {
            return Some(format!(
                "must be one of {}",
                allowed.iter().map(Value::to_string).collect::<Vec<_>>().join(", ")
            ));
        }
        let types: Vec<&str> =
            list(&schema["type"]).iter().chain([&schema["type"]]).filter_map(Value::as_str).collect();
        if !types.is_empty() && !types.iter().any(|name| has_type(value, name)) {
            return Some(format!("must be of type {}", types.join(" or ")));
        }

        let (size, lowest, highest, what) = match value {
            Value::Number(_) => (value.clone(), "minimum", "maximum", ""),
            Value::String(text) => (text.chars().count().into(), "minLength", "maxLength", "the length "),
            Value::Array(items) => (items.len().into(), "minItems", "maxItems", "the number of entries "),
            Value::Null | Value::Bool(_) | Value::Object(_) => return None,
        };
        if let Some(limit) = schema.get(lowest).filter(|limit| size.as_f64() < limit.as_f64()) {
            return Some(format!("{what}must be at least {}", limit.as_f64()?));
        }
        if let Some(limit) = schema.get(highest).filter(|limit| size.as_f64() > limit.as_f64()) {
            return Some(format!("{what}must be at most {}", limit.as_f64()?));
        }
        if schema["uniqueItems"] == true && list(value).iter().collect::<HashSet<_>>().len() < list(value).len() {
            return Some("must list no entry twice".to_owned());
        }

        let pattern = schema["pattern"].as_str()?;
        let regex = self.patterns.entry(pattern).or_insert_with(|| Regex::new(pattern).ok()).as_ref()?;
        (!regex.is_match(value.as_str()?)).then(|| format!("must match {pattern}"))
    }
}

fn list(value: &Value) -> &[Value] {
    value.as_array().map_or(&[], Vec::as_slice)
}

/// Helm reads YAML 1.1, which has more words for booleans.
pub(super) fn boolean(value: &Value) -> Option<bool> {
    match value.as_str().map(str::to_lowercase).as_deref() {
        Some("y" | "yes" | "on") => Some(true),
        Some("n" | "no" | "off") => Some(false),
        _ => value.as_bool(),
    }
}

fn has_type(value: &Value, name: &str) -> bool {
    match value {
        Value::Null => name == "null",
        Value::Bool(_) => name == "boolean",
        Value::Number(number) => {
            name == "number" || (name == "integer" && number.as_f64().is_some_and(|number| number.fract() == 0.0))
        }
        Value::String(_) if name == "boolean" => boolean(value).is_some(),
        Value::String(_) => name == "string",
        Value::Array(_) => name == "array",
        Value::Object(_) => name == "object",
    }
}

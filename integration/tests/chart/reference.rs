//! `docs/values.md`: every value with its default and what it means, from the schema and `values.yaml`.

use std::env;
use std::fmt::Write;
use std::fs;

use ferrolb_config::Kind;
use serde_json::{Map, Value};

use crate::helm::{repository, text};
use crate::schema::{resolved, schema};

const PATH: &str = "docs/values.md";
/// The key below which the alerts are.
const ALERTS: &str = "prometheus.prometheusRule";
const HEAD: &str = "# Chart values

The chart rejects unknown keys. A key without a default is unset. With `helm upgrade --reuse-values`, keys that the installed release lacks
get their defaults. See also the [fields of list entries](#list-entries) and the [ignored keys](#ignored-keys).
`ALERT` stands for the key of an alert, such as `staleConfig`.

`make docs` generates this page from `charts/ferrolb/values.schema.json` and `values.yaml`.
";

/// Compares a file that is made of others with what it should be; with `BLESS` set, writes it.
pub(crate) fn current(path: &str, should: &str) {
    if env::var_os("BLESS").is_some() {
        fs::write(repository(path), should).unwrap();
        return;
    }
    let is = fs::read_to_string(repository(path)).unwrap_or_default();
    let line = is.lines().zip(should.lines()).position(|(is, should)| is != should);
    assert!(is == should, "{path} is not current (from line {:?}); run `make docs`", line.map(|line| line + 1));
}

#[test]
fn the_reference_of_values_is_current() {
    let schema = schema();
    let values: serde_yaml::Value = serde_yaml::from_str(&text("charts/ferrolb/values.yaml")).unwrap();
    let mut page = HEAD.to_owned();
    let (plain, grouped) = top_level(&schema, &values);
    page.push_str("\n## General\n\n");
    table(&mut page, |rows| {
        for (key, property) in &plain {
            row(rows, key, property, values.get(key.as_str()));
        }
    });
    for (key, property) in grouped {
        let group = resolved(&schema, property);
        write!(page, "\n## {key}\n\n{}\n\n", description(property, group)).unwrap();
        table(&mut page, |rows| leaves(rows, &schema, group, values.get(key.as_str()), &key));
    }
    let mut page = with_ignored_keys_last(&page);
    page.push_str("\n## List entries\n");
    for (key, kind) in Kind::in_values().map(|(key, kind)| (key, kind.info().kind)) {
        let entry = resolved(&schema, &schema["properties"][key]["items"]);
        write!(page, "\n### {key}\n\nEach entry corresponds to one {kind}.\n\n| field | meaning |\n| --- | --- |\n")
            .unwrap();
        fields(&mut page, entry, "");
    }
    current(PATH, &page);
}

/// The page with a last table for the keys whose description begins with "Ignored".
fn with_ignored_keys_last(page: &str) -> String {
    let (ignored, others): (Vec<&str>, Vec<&str>) =
        page.split_inclusive('\n').partition(|line| line.contains(" | Ignored"));
    let mut page = others.concat();
    page.push_str("\n## Ignored keys\n\nThe chart accepts these keys, so that existing values work unchanged.\n\n");
    table(&mut page, |rows| rows.extend(ignored));
    page
}

/// Keys with no keys below them that are described, and those with some; in the order of `values.yaml`, then of the name.
fn top_level<'s>(schema: &'s Value, values: &serde_yaml::Value) -> (Vec<Keyed<'s>>, Vec<Keyed<'s>>) {
    let all = in_order(schema["properties"].as_object().unwrap(), Some(values));
    all.into_iter().partition(|(_, property)| !resolved(schema, property)["properties"].is_object())
}

type Keyed<'s> = (String, &'s Value);

fn in_order<'s>(properties: &'s Map<String, Value>, values: Option<&serde_yaml::Value>) -> Vec<Keyed<'s>> {
    let named = values.and_then(serde_yaml::Value::as_mapping).into_iter().flatten();
    let named: Vec<String> = named.filter_map(|(key, _)| Some(key.as_str()?.to_owned())).collect();
    let others = properties.keys().filter(|key| !named.contains(key)).cloned();
    let keys = named.iter().cloned().chain(others);
    keys.filter_map(|key| properties.get(&key).map(|property| (key, property))).collect()
}

fn table(page: &mut String, rows: impl FnOnce(&mut String)) {
    page.push_str("| key | default | meaning |\n| --- | --- | --- |\n");
    rows(page);
}

/// A row for each value that has no values below it, and for each alert. The keys that alerts share are listed once.
fn leaves(rows: &mut String, root: &Value, schema: &Value, values: Option<&serde_yaml::Value>, place: &str) {
    let Some(properties) = schema["properties"].as_object() else { return };
    for (key, property) in in_order(properties, values) {
        let below = resolved(root, property);
        let value = values.and_then(|values| values.get(key.as_str()));
        let place = format!("{place}.{key}");
        let is_plain_alert = property["$ref"].as_str() == Some("#/$defs/alert");
        if below["properties"].is_object() && value.is_some() && !is_plain_alert {
            // The alerts about pools have further keys; what each detects is in its own description.
            if place.starts_with(&format!("{ALERTS}.")) {
                row(rows, &place, property, None);
            }
            leaves(rows, root, below, value, &place);
        } else {
            row(rows, &place, property, value);
        }
    }
    if place == ALERTS {
        leaves(rows, root, &root["$defs"]["alert"], None, &format!("{ALERTS}.ALERT"));
    }
}

fn row(rows: &mut String, place: &str, property: &Value, value: Option<&serde_yaml::Value>) {
    let default = match value {
        None | Some(serde_yaml::Value::Null) => String::new(),
        Some(value) => format!("`{}`", serde_json::to_string(&serde_json::to_value(value).unwrap()).unwrap()),
    };
    writeln!(rows, "| `{place}` | {default} | {} |", escaped(&description(property, property))).unwrap();
}

/// The description beside a `$ref`, else that of its target.
fn description(property: &Value, resolved: &Value) -> String {
    let meaning = property["description"].as_str().or_else(|| resolved["description"].as_str());
    let meaning = meaning.unwrap_or_default();
    let choices = property["enum"].as_array().map_or_default(Vec::as_slice);
    let choices: Vec<&str> = choices.iter().filter_map(Value::as_str).filter(|choice| !choice.is_empty()).collect();
    let unnamed = choices.iter().any(|choice| !meaning.contains(*choice));
    if unnamed { format!("{meaning} One of: {}.", choices.join(", ")) } else { meaning.to_owned() }
}

/// The fields of an entry, those below them behind a dot; the fields of a label selector are the same everywhere.
fn fields(page: &mut String, schema: &Value, place: &str) {
    let required = schema["required"].as_array().map_or_default(Vec::as_slice);
    for (key, property) in schema["properties"].as_object().into_iter().flatten() {
        let list = property["items"].is_object();
        let below = if list { &property["items"] } else { property };
        let selector = below["properties"]["matchLabels"].is_object();
        let required = if required.iter().any(|name| name == key) { " Required." } else { "" };
        let form = match (selector, list) {
            (true, true) => " A list of label selectors.",
            (true, false) => " A label selector.",
            (false, _) => "",
        };
        let place = format!("{place}{key}");
        let meaning = escaped(&description(property, property));
        writeln!(page, "| `{place}` | {meaning}{form}{required} |").unwrap();
        if !selector {
            fields(page, below, &format!("{place}{}.", if list { "[]" } else { "" }));
        }
    }
}

fn escaped(text: &str) -> String {
    text.replace('|', "\\|")
}

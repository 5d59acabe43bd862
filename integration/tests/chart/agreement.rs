//! `ferrolb validate` and Helm give the same verdicts, for every value of the schema and samples of every type.

#![expect(clippy::unwrap_used, reason = "helpers of tests may fail the test")]

use std::collections::BTreeSet;

use ferrolb_config::{Kind, ObjectRef, legacy};
use regex::Regex;
use serde_json::{Value, json};

use crate::helm::{Helm, helm, repository};
use crate::schema::{resolved, schema};

/// Keys from the top; `0` stands for the first entry of a list.
type Path = Vec<String>;

fn samples() -> Vec<Value> {
    let all = json!([null, true, false, -1, 0, 1, 9120, 70_000, 5_000_000_000_u64, 1.5, "", "x", "X Y", "192.0.2.1", [], ["x"], ["192.0.2.1"], [{}], {}, {"unknown": "x"}]);
    all.as_array().unwrap().clone()
}

/// The paths of all values below `path`, and whether each has no values of its own.
fn paths(root: &Value, schema: &Value, path: &Path, found: &mut Vec<(Path, bool)>) {
    let schema = resolved(root, schema);
    let mut children: Vec<_> =
        schema["properties"].as_object().into_iter().flatten().map(|(key, of)| (key.clone(), of)).collect();
    if resolved(root, &schema["items"])["properties"].is_object() {
        children.push(("0".to_owned(), &schema["items"]));
    }

    found.push((path.clone(), children.is_empty()));
    for (key, child) in children {
        paths(root, child, &[path.clone(), vec![key]].concat(), found);
    }
}

fn with(base: &Value, paths: &[&Path], sample: &Value) -> Value {
    let mut values = base.clone();
    for path in paths {
        let mut place = &mut values;
        for key in *path {
            if key == "0" && place.is_null() {
                *place = json!([null]);
            }
            place = if key == "0" { &mut place[0] } else { &mut place[key] };
        }
        place.clone_from(sample);
    }
    values
}

fn render(helm: &Helm, values: &Value) -> Result<String, String> {
    let file = tempfile::NamedTempFile::new().unwrap();
    std::fs::write(&file, values.to_string()).unwrap();
    helm.run(&["template", repository("charts/ferrolb").to_str().unwrap(), "--values", file.path().to_str().unwrap()])
}

/// The fields that `validate` refuses for the chart's sake, as JSON pointers. Helm names the object that lacks a key or has an unknown one.
fn refused(values: &Value) -> BTreeSet<String> {
    let mut pointers = BTreeSet::new();
    for problem in ferrolb_cli::values::problems(&ObjectRef::new("Values", "", "test"), values) {
        let mut pointer = format!("/{}", problem.field.replace(['.', '['], "/").replace(']', ""));
        if problem.message.starts_with("unknown key") || problem.message == "must be set" {
            pointer.truncate(pointer.rfind('/').unwrap());
        }
        pointers.insert(pointer);
    }
    pointers
}

/// The paths that are refused, found by halving.
fn culprits<'a>(paths: &[&'a Path], accepts: &impl Fn(&[&Path]) -> bool) -> Vec<&'a Path> {
    match paths {
        _ if paths.is_empty() || accepts(paths) => Vec::new(),
        [path] => vec![path],
        _ => paths.chunks(paths.len().div_ceil(2)).flat_map(|half| culprits(half, accepts)).collect(),
    }
}

/// Helm has to refuse each path that `validate` refuses with this sample, and no other.
fn compare(helm: &Helm, base: &Value, paths: &[&Path], sample: &Value, differences: &mut Vec<String>) {
    let error = |paths: &[&Path]| render(helm, &with(base, paths, sample)).err();
    let mut invalid = culprits(paths, &|paths| {
        let values = with(base, paths, sample);
        refused(&values).is_empty() && legacy::from_values(&values, "test").is_ok()
    });
    let valid: Vec<&Path> = paths.iter().copied().filter(|path| !invalid.contains(path)).collect();

    invalid.retain(|path| error(&[path]).is_none());
    for path in invalid.into_iter().chain(culprits(&valid, &|paths| error(paths).is_none())) {
        differences.push(format!("{} = {sample}, beside {base}: Helm's error is {:?}", path.join("."), error(&[path])));
    }
}

#[test]
fn validate_and_the_chart_agree_on_every_value() {
    let Some(helm) = helm() else { return };
    let schema = schema();
    let mut all = Vec::new();
    paths(&schema, &schema, &Vec::new(), &mut all);
    let leaves: Vec<&Path> = all.iter().filter(|(_, is_leaf)| *is_leaf).map(|(path, _)| path).collect();
    assert!(leaves.len() > 400, "{}", leaves.len());

    // Helm reports all violations of the schema at once. The unknown key makes sure that there is one.
    let mut differences = Vec::new();
    let place = Regex::new("at '([^']*)': (.*)").unwrap();
    let by_schema = |paths: &[&Path], sample: &Value, differences: &mut Vec<String>| {
        let values = with(&json!({ "unknown": 1 }), paths, sample);
        let error = render(&helm, &values).unwrap_err();
        let causes = place.captures_iter(&error).filter(|found| &found[2] != "validation failed");
        let named: BTreeSet<String> = causes.map(|found| found[1].to_owned()).collect();
        differences
            .extend(named.symmetric_difference(&refused(&values)).map(|pointer| format!("{pointer} with {sample}")));
        named
    };
    for depth in 1..=all.iter().map(|(path, _)| path.len()).max().unwrap() {
        let level: Vec<&Path> = all.iter().map(|(path, _)| path).filter(|path| path.len() == depth).collect();
        for sample in [json!(1), json!({ "unknown": 1 })] {
            by_schema(&level, &sample, &mut differences);
        }
    }

    // The templates refuse more. They do not look into pools and peers.
    let is_resource = |key: &str| key == "configInline" || Kind::in_values().any(|(list, _)| list == key);
    let enabled = json!({ "routeDistribution": { "enabled": true, "podNetwork": { "enabled": true } }, "returnPath": { "enabled": true } });
    for sample in samples() {
        let named = by_schema(&leaves, &sample, &mut differences);
        let is_named = |path: &Path| {
            named.iter().any(|pointer| format!("{pointer}/").starts_with(&format!("/{}/", path.join("/"))))
        };
        // The samples that are left out differ from the others only for the schema.
        if sample.as_f64().is_some_and(|number| ![0.0, 1.0, 9120.0].contains(&number))
            || sample == "X Y"
            || sample == "192.0.2.1"
        {
            continue;
        }
        let mut rest = leaves.clone();
        rest.retain(|path| !is_resource(&path[0]) && !is_named(path));
        compare(&helm, &json!({}), &rest, &sample, &mut differences);

        rest.retain(|path| enabled.get(&path[0]).is_some());
        compare(&helm, &enabled, &rest, &sample, &mut differences);
    }
    assert!(differences.is_empty(), "{differences:#?}");
}

//! The values of a release with today's chart, as `helm upgrade --reuse-values` combines them.

use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use serde_json::Value;
use tempfile::TempDir;

use crate::helm::{Helm, documents, helm, helm4, repository, text, values_file};
use crate::reference::current;
use crate::schema::{resolved, schema};

/// Versions whose `values.yaml` is in the folder `released`: the first, whose defaults lack the most keys, and the previous one.
const RELEASES: [&str; 2] = ["0.1.0", "0.5.0"];
/// Features that the values `everything` leave off.
const FEATURES: &str =
    "routeDistribution.enabled=true,openshift.enabled=true,nodeFailure.failEndpoints=true,speaker.nodeSummaries=true";
/// The values whose former default counts as unset.
const FORMER_DEFAULTS: &str = "nodeFailure.resetAfterSeconds=null";

fn released_values(version: &str) -> PathBuf {
    repository(&format!("integration/tests/chart/released/{version}.yaml"))
}

/// Collects the defaults that `released` lacks, by path. An object whose keys the schema does not name is one value.
fn collect_added(root: &Value, schema: &Value, today: &Value, released: &Value, path: &str) -> BTreeMap<String, Value> {
    let mut added = BTreeMap::new();
    for (key, default) in today.as_object().unwrap() {
        let property = resolved(root, &schema["properties"][key]);
        if property["properties"].is_object() && default.is_object() {
            added.extend(collect_added(root, property, default, &released[key], &format!("{path}{key}.")));
        } else if released.get(key).is_none() {
            added.insert(format!("{path}{key}"), default.clone());
        }
    }
    added
}

#[test]
fn the_reference_copy_of_added_defaults_is_current() {
    let schema = schema();
    let today = serde_yaml::from_str(&text("charts/ferrolb/values.yaml")).unwrap();
    let oldest = serde_yaml::from_str(&fs::read_to_string(released_values(RELEASES[0])).unwrap()).unwrap();

    let mut lines = vec![format!("# Written by `make docs`: the defaults that were added after {}.\n", RELEASES[0])];
    for (path, default) in collect_added(&schema, &schema, &today, &oldest, "") {
        lines.push(format!("{path}: {default}\n"));
    }
    current("charts/ferrolb/files/added-values.yaml", &lines.concat());
}

/// Adds a line for each value below `path` that is no mapping with keys.
fn flatten(value: &Value, path: &str, lines: &mut Vec<String>) {
    match value.as_object().filter(|map| !map.is_empty()) {
        Some(map) => {
            for (key, value) in map {
                flatten(value, format!("{path}.{key}").trim_start_matches('.'), lines);
            }
        }
        None => lines.push(format!("{path}: {value}\n")),
    }
}

#[test]
fn the_reference_copy_of_all_defaults_is_current() {
    let mut lines =
        vec!["# Written by `make docs`: values.yaml by path, since templates cannot read that file.\n".to_owned()];
    flatten(&serde_yaml::from_str(&text("charts/ferrolb/values.yaml")).unwrap(), "", &mut lines);
    current("charts/ferrolb/files/default-values.yaml", &lines.concat());
}

#[test]
fn a_guarded_value_is_in_the_schema_and_has_no_default_that_would_hide_its_absence() {
    let schema = schema();
    let defaults: Value = serde_yaml::from_str(&text("charts/ferrolb/values.yaml")).unwrap();
    let guards: BTreeMap<String, Value> =
        serde_yaml::from_str(&text("charts/ferrolb/files/guarded-values.yaml")).unwrap();
    for path in guards.keys() {
        assert!(path.split('.').fold(&schema, |schema, key| &schema["properties"][key]).is_object(), "{path}");
        assert!(path.split('.').fold(&defaults, |values, key| &values[key]).is_null(), "{path}");
    }
}

fn render(helm: &Helm, chart: &Path, arguments: &[&str]) -> Vec<Value> {
    let line = [&["template", "ferrolb", chart.to_str().unwrap()], arguments].concat();
    documents(&helm.run(&line).unwrap_or_else(|error| panic!("{line:?}: {error}")))
}

/// Helm puts the values of the installed release in the place of the chart's (reuseValues in pkg/action/upgrade.go).
fn chart_with_values_of(version: &str) -> (TempDir, PathBuf) {
    let folder = TempDir::new().unwrap();
    let chart = folder.path().join("ferrolb");
    assert!(Command::new("cp").arg("-r").arg(repository("charts/ferrolb")).arg(&chart).status().unwrap().success());
    fs::copy(released_values(version), chart.join("values.yaml")).unwrap();
    (folder, chart)
}

#[test]
fn speakers_get_a_time_for_resets_only_if_the_user_has_set_one() {
    let Some(helm) = helm() else { return };
    let today = repository("charts/ferrolb");
    let (_folder, reused) = chart_with_values_of("0.5.0");
    for (chart, value) in
        [(&today, None), (&today, Some("0")), (&today, Some("10")), (&reused, None), (&reused, Some("5"))]
    {
        let flag = value.map(|value| format!("--set=nodeFailure.resetAfterSeconds={value}"));
        let objects = render(&helm, chart, flag.as_deref().as_slice());
        let speakers = objects.iter().find(|object| object["kind"] == "DaemonSet").unwrap();
        let variables = speakers["spec"]["template"]["spec"]["containers"][0]["env"].as_array().unwrap();
        let found = variables.iter().find(|variable| variable["name"] == "FERROLB_RESET_AFTER");
        assert_eq!(found.and_then(|variable| variable["value"].as_str()), value, "{}", chart.display());
    }
}

#[test]
fn keys_that_the_values_of_a_release_lack_have_their_defaults() {
    let today = repository("charts/ferrolb");
    let everything = values_file("everything");
    let features = ["--values", everything.to_str().unwrap(), "--set", FEATURES];

    for version in RELEASES {
        let released = released_values(version);
        let (_folder, reused) = chart_with_values_of(version);

        for helm in [helm(), helm4()].into_iter().flatten() {
            for more in [&[][..], &features] {
                let over_defaults =
                    [&["--values", released.to_str().unwrap(), "--set", FORMER_DEFAULTS], more].concat();
                let expected = render(&helm, &today, &over_defaults);
                assert!(render(&helm, &reused, more) == expected, "{version} with {more:?}");
            }
        }
    }
}

//! The collections of manifests: invalid ones are refused with object and field, valid ones are accepted without a message.

#![expect(clippy::unwrap_used, clippy::indexing_slicing, reason = "a helper of tests may fail the test")]

use std::fs;
use std::path::{Path, PathBuf};
use std::process::{Command, Output};

use serde_json::{Value, json};

/// The files of a collection in order of name.
fn collection(name: &str) -> Vec<PathBuf> {
    let folder = Path::new(env!("CARGO_MANIFEST_DIR")).join("../integration/manifests").join(name);
    let mut files: Vec<PathBuf> = fs::read_dir(folder).unwrap().map(|entry| entry.unwrap().path()).collect();
    files.sort();
    files
}

/// `ferrolb COMMAND` over a directory that holds nothing but this file.
fn ferrolb(command: &[&str], file: &Path) -> Output {
    let folder = tempfile::tempdir().unwrap();
    fs::copy(file, folder.path().join("manifest.yaml")).unwrap();
    let mut process = Command::new(env!("CARGO_BIN_EXE_ferrolb"));
    process.env_remove("FERROLB_NAMESPACE").env_remove("METALLB_NAMESPACE");
    process.arg(command[0]).arg(folder.path()).args(&command[1..]).output().unwrap()
}

fn validate(file: &Path) -> (Option<i32>, Value, String) {
    let output = ferrolb(&["validate", "--output", "json"], file);
    let stderr = String::from_utf8_lossy(&output.stderr).into_owned();
    (output.status.code(), serde_json::from_slice(&output.stdout).unwrap_or_default(), stderr)
}

/// The expected problem from the first line of a file: its location before the colon, and its description after it.
fn expected_problem(file: &Path) -> (String, String) {
    let text = fs::read_to_string(file).unwrap();
    let (location, what) = text.lines().next().unwrap().strip_prefix("# ").unwrap().split_once(": ").unwrap();
    (location.to_owned(), what.to_owned())
}

#[test]
fn what_is_wrong_is_refused_with_object_and_field() {
    let files: Vec<PathBuf> = collection("broken").into_iter().chain(collection("missing")).collect();
    assert!(files.len() >= 150, "{}", files.len());
    let mut failures = Vec::new();
    for file in files {
        let (place, what) = expected_problem(&file);
        let (object, field) = place.split_once(", ").unwrap();
        let (kind, name) = object.split_once(' ').unwrap();
        assert!(!what.is_empty(), "{}", file.display());
        let (code, problems, stderr) = validate(&file);
        let names_it = problems.as_array().into_iter().flatten().any(|problem| {
            problem["kind"] == kind
                && problem["name"] == name
                && problem["namespace"] == "ferrolb-system"
                && problem["field"] == field
                && problem["message"].as_str().is_some_and(|message| !message.is_empty())
        });
        // A repository need not have its Secrets.
        let is_right = if file.ends_with("missing/bgppeer-secret.yaml") {
            code == Some(0) && stderr.contains(field)
        } else {
            code == Some(2) && names_it
        };
        if !is_right {
            failures.push(format!("{}: exit {code:?}, {problems:#}\n{stderr}", file.display()));
        }
    }
    assert!(failures.is_empty(), "{}", failures.join("\n"));
}

#[test]
fn legacy_configuration_that_is_wrong_is_refused_with_the_line_that_the_user_wrote() {
    for file in collection("broken-legacy") {
        let (field, _) = expected_problem(&file);
        let (code, problems, stderr) = validate(&file);
        assert_eq!(code, Some(2), "{}: {stderr}", file.display());
        let fields: Vec<&str> =
            problems.as_array().unwrap().iter().map(|problem| problem["field"].as_str().unwrap()).collect();
        assert!(fields.contains(&field.as_str()), "{}: {fields:?}", file.display());
    }
}

#[test]
fn what_is_right_is_accepted_in_silence() {
    let files = collection("good");
    assert!(files.len() >= 20, "{}", files.len());
    for file in files {
        let (code, problems, stderr) = validate(&file);
        // Many of the files are a pool alone.
        let warning = stderr.lines().find(|line| !line.contains("is not advertised"));
        assert_eq!((code, problems, warning), (Some(0), json!([]), None), "{}", file.display());
        let plan = ferrolb(&["plan", "--node", "a", "--members", "a", "--output", "json"], &file);
        assert_eq!(plan.status.code(), Some(0), "{}", file.display());
    }
}

#[test]
fn passwords_in_manifests_show_nowhere() {
    for name in ["broken/schema-bgppeer-password-number.yaml", "broken/bgppeer-password-twice.yaml"] {
        let file = Path::new(env!("CARGO_MANIFEST_DIR")).join("../integration/manifests").join(name);
        for format in ["table", "json", "yaml"] {
            let output = ferrolb(&["validate", "--output", format], &file);
            let shown = String::from_utf8_lossy(&output.stdout).into_owned() + &String::from_utf8_lossy(&output.stderr);
            assert!(shown.contains("assword") && !shown.contains("12345") && !shown.contains("example"), "{shown}");
        }
    }
}

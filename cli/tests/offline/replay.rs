//! `ferrolb replay`: its JSON, and its errors for folders without a record that it can replay.

#![expect(clippy::unwrap_used, reason = "a helper of tests may fail the test")]

use std::fs;
use std::path::Path;
use std::process::Command;

use ferrolb_speaker::record::FORMAT;
use serde_json::{Value, json};

fn replay(folder: &Path) -> (Option<i32>, String) {
    let output = Command::new(env!("CARGO_BIN_EXE_ferrolb")).arg("replay").arg(folder).output().unwrap();
    assert!(output.stdout.is_empty());
    (output.status.code(), String::from_utf8(output.stderr).unwrap())
}

#[test]
fn what_is_no_record_of_this_build_is_bad_input_and_says_why() {
    let folder = tempfile::tempdir().unwrap();
    let (code, stderr) = replay(&folder.path().join("nowhere"));
    assert_eq!(code, Some(2), "{stderr}");
    assert!(stderr.contains("nowhere"), "{stderr}");
    let (code, stderr) = replay(folder.path());
    assert_eq!(code, Some(2), "{stderr}");
    assert!(stderr.contains("there is no record-*.jsonl"), "{stderr}");
    let unfinished = format!("{{\"format\":{FORMAT}}}\n");
    for (text, expected) in [
        (
            "{\"format\":7,\"program\":\"ferrolb-speaker\",\"version\":\"3.0.0\"}\n",
            "by ferrolb-speaker 3.0.0 in format 7",
        ),
        (unfinished.as_str(), "record-00000001.jsonl:1: missing field"),
        ("nonsense\n", "record-00000001.jsonl:1: "),
    ] {
        fs::write(folder.path().join("record-00000001.jsonl"), text).unwrap();
        let (code, stderr) = replay(folder.path());
        assert_eq!(code, Some(2), "{stderr}");
        assert!(stderr.contains(expected), "{expected}: {stderr}");
    }
}

#[test]
fn the_json_has_the_fields_of_the_first_release() {
    let folder = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/released/0.1.0/bgp");
    let mut command = Command::new(env!("CARGO_BIN_EXE_ferrolb"));
    let output = command.arg("replay").arg(folder).args(["--output", "json"]).output().unwrap();
    assert_eq!(output.status.code(), Some(0), "{}", String::from_utf8_lossy(&output.stderr));
    let mut printed: Value = serde_json::from_slice(&output.stdout).unwrap();
    let steps = printed["acts"].take();
    assert_eq!(printed, json!({"steps": 12, "differing": 0, "lost": 0, "acts": null}));
    let step = json!({
        "time": "2026-12-22T06:21:55.845532456Z", "place": "record-00000001.jsonl:4",
        "told": ["interfaces that can announce: d0, d1"], "decided": [], "differences": [],
    });
    assert_eq!(steps[2], step);
}

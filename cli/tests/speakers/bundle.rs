//! `support-bundle`: its content, and that it has no secrets.

use std::collections::BTreeMap;
use std::fs;
use std::io::Read;
use std::path::Path;
use std::process::Command;

use flate2::read::GzDecoder;
use tar::Archive;

use crate::server::{Behaviour, Cluster, pod};
use crate::{status, text};

/// The files of a bundle by name, without the folder that all are in.
fn unpacked(file: &Path) -> BTreeMap<String, String> {
    let mut archive = Archive::new(GzDecoder::new(fs::File::open(file).unwrap()));
    let mut files = BTreeMap::new();
    for entry in archive.entries().unwrap() {
        let mut entry = entry.unwrap();
        let path = entry.path().unwrap().to_string_lossy().into_owned();
        let mut content = String::new();
        entry.read_to_string(&mut content).unwrap();
        files.insert(path.split_once('/').unwrap().1.to_owned(), content);
    }
    files
}

const MANIFESTS: &str = r"
apiVersion: v1
kind: Secret
metadata: {name: pw, namespace: lb}
stringData: {password: planted-in-secret}
---
apiVersion: metallb.io/v1beta2
kind: BGPPeer
metadata:
  name: peer
  namespace: lb
  annotations:
    kubectl.kubernetes.io/last-applied-configuration: |
      {'spec': {'password': 'planted-in-annotation'}}
spec: {myASN: 64512, peerASN: 64513, peerAddress: 192.0.2.9, password: planted-in-peer}
---
apiVersion: v1
kind: ConfigMap
metadata: {name: config, namespace: lb}
data:
  config: |
    peers:
    - my-asn: 64512
      password: planted-in-legacy
---
apiVersion: v1
kind: Service
metadata: {name: web, namespace: default, annotations: {note: the password was planted-in-peer}}
spec: {type: LoadBalancer}
";

const VALUES: &str = "configInline:\n  peers:\n  - peer-asn: 64513\n    password: planted-in-values\n";

#[test]
fn a_bundle_of_a_directory_has_none_of_its_secrets() {
    let folder = tempfile::tempdir().unwrap();
    let source = folder.path().join("manifests");
    fs::create_dir_all(source.join("status")).unwrap();
    fs::write(source.join("cluster.yaml"), MANIFESTS).unwrap();
    fs::write(source.join("values.yaml"), VALUES).unwrap();
    let sharing =
        |key| format!("kind: Service\nmetadata: {{annotations: {{metallb.io/allow-shared-ip: planted-{key}}}}}\n");
    fs::write(source.join("sharing.yaml"), ["a", "b", "a"].map(sharing).join("---\n")).unwrap();
    fs::write(source.join("broken.yaml"), "a: [\npassword: planted-in-broken\n").unwrap();
    let event = "{\"reason\":\"R\",\"message\":\"refused with planted-in-peer and token=planted-in-event\"}\n";
    fs::write(source.join("status/events.jsonl"), event).unwrap();
    let file = folder.path().join("bundle.tar.gz");
    let mut command = Command::new(env!("CARGO_BIN_EXE_ferrolb"));
    command.arg("support-bundle").arg("--source").arg(format!("dir={}", source.display()));
    command.arg("--output").arg(&file).args(["--socket", "/nonexistent/speaker.sock"]);
    let output = command.output().unwrap();
    assert_eq!(output.status.code(), Some(0), "{}", text(&output.stderr));
    let files = unpacked(&file);
    for (name, content) in &files {
        assert!(!content.contains("planted"), "{name}: {content}");
    }
    let cluster = &files["source/cluster.yaml"];
    for kept in ["192.0.2.9", "my-asn: 64512", "name: pw", "name: web", "[removed]"] {
        assert!(cluster.contains(kept), "{kept}: {cluster}");
    }
    let sharing = &files["source/sharing.yaml"];
    assert_eq!(["[removed 1]", "[removed 2]"].map(|key| sharing.matches(key).count()), [2, 1], "{sharing}");
    assert!(files["source/values.yaml"].contains("64513"), "{}", files["source/values.yaml"]);
    assert!(files["source/status/events.jsonl.yaml"].contains("refused with [removed]"));
    assert!(
        files["missing.txt"].contains("no speaker listens on /nonexistent/speaker.sock"),
        "{}",
        files["missing.txt"]
    );
    assert!(files["README.txt"].contains("source/cluster.yaml"), "{}", files["README.txt"]);
    let mode = std::os::unix::fs::PermissionsExt::mode(&fs::metadata(&file).unwrap().permissions());
    assert_eq!(mode & 0o777, 0o600);
}

#[test]
fn a_bundle_with_nothing_in_it_is_a_failure_and_has_the_reasons() {
    let cluster = Cluster::serve(
        vec![pod("lb", "node-1"), pod("lb", "node-2")],
        vec![("node-1", status("node-1")), ("node-2", Behaviour::Refuses(403))],
    );
    let file = cluster.folder().join("bundle.tar.gz");
    // This server has no /version, so nothing else is requested.
    let output = cluster.ferrolb(&["support-bundle", "--timeout", "3", "--file", file.to_str().unwrap()]);
    assert_eq!(output.status.code(), Some(1), "{}", text(&output.stderr));
    assert!(text(&output.stderr).contains("nothing could be collected"), "{}", text(&output.stderr));
    let files = unpacked(&file);
    assert!(files["missing.txt"].contains("all objects from the API server: cannot get it: not here"), "{files:?}");
}

#[test]
fn a_file_that_cannot_be_written_and_a_directory_that_is_none_are_failures() {
    let folder = tempfile::tempdir().unwrap();
    let run = |source: &str, file: &str| {
        let mut command = Command::new(env!("CARGO_BIN_EXE_ferrolb"));
        command.args(["support-bundle", "--source", source, "--output", file, "--socket", "/nonexistent/s"]);
        let output = command.output().unwrap();
        (output.status.code(), text(&output.stderr))
    };
    let source = format!("dir={}", folder.path().display());
    let (code, stderr) = run(&source, "/nonexistent/bundle.tar.gz");
    assert_eq!(code, Some(1), "{stderr}");
    assert!(stderr.contains("cannot write /nonexistent/bundle.tar.gz"), "{stderr}");
    assert_eq!(run("dir=/nonexistent", "/nonexistent/b").0, Some(2));
}

//! What users stored with each release still opens. The programs of the releases wrote the files in `tests/released`.
//!
//! Each support bundle is of one node with a directory as its source, so it also has the `status/` that the release's daemons wrote.
//! The chart's tests cover stored Helm values.

use std::fs::{self, File};
use std::io::{self, BufRead, BufReader, Write};
use std::net::TcpStream;
use std::path::Path;
use std::process::{Command, Stdio};

use flate2::read::GzDecoder;
use serde_json::Value;

use super::ferrolb;

/// Each release with the folders of its records, the oldest first.
const RELEASES: [(&str, &[&str]); 5] = [
    ("0.1.0", &["layer2", "bgp"]),
    ("0.2.0", &["layer2", "routes"]),
    ("0.3.0", &["record"]),
    ("0.4.0", &["record"]),
    ("0.5.0", &["record"]),
];
/// The address that each release has assigned to the Service `default/web` of its bundle.
const ADDRESS: &str = "192.0.2.100";

#[test]
fn the_records_bundle_and_status_directory_of_each_release_open() {
    let (previous, _) = RELEASES[RELEASES.len() - 1];
    for (version, records) in RELEASES {
        let folder = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/released").join(version);
        for record in records {
            let differences = replay_to_the_end(&folder.join(record));
            assert!(version != previous || differences.is_empty(), "{version}: {differences:#?}");
        }

        let bundle = folder.join("bundle.tar.gz");
        let page = overview(&bundle).unwrap();
        assert!(page.contains(ADDRESS) && page.contains("The address is announced"), "{version}: {page}");

        let plan = plan_of_source(&bundle);
        assert!(plan.contains(ADDRESS) && plan.contains("this node owns the address"), "{version}: {plan}");
    }
}

/// Replays a record, fails unless each of its steps is read, and returns the differences.
fn replay_to_the_end(record: &Path) -> Vec<Value> {
    let output = ferrolb(&["replay", "--output=json"], record);
    assert!(!output.stdout.is_empty(), "{}", String::from_utf8_lossy(&output.stderr));
    let replay: Value = serde_json::from_slice(&output.stdout).unwrap();

    let text = fs::read_to_string(record.join("record-00000001.jsonl")).unwrap();
    assert_eq!(replay["steps"], text.matches("\n{\"step\":").count(), "{}", record.display());
    replay["acts"].as_array().unwrap().iter().flat_map(|step| step["differences"].as_array().unwrap().clone()).collect()
}

/// The first page of `ferrolb web --bundle`.
fn overview(bundle: &Path) -> io::Result<String> {
    let mut command = Command::new(env!("CARGO_BIN_EXE_ferrolb"));
    let mut server = command.args(["web", "--bundle"]).arg(bundle).stdout(Stdio::piped()).spawn()?;
    let mut url = String::new();
    let page = BufReader::new(server.stdout.take().unwrap()).read_line(&mut url).and_then(|_| get(url.trim_end()));
    server.kill()?;
    server.wait()?;
    page
}

/// The response to a URL that `ferrolb web` has printed.
fn get(url: &str) -> io::Result<String> {
    let parts = url.strip_prefix("http://127.0.0.1:").and_then(|rest| rest.split_once("/?key="));
    let (port, key) = parts.ok_or_else(|| io::Error::other(format!("not a URL: {url:?}")))?;
    let mut stream = TcpStream::connect(format!("127.0.0.1:{port}"))?;
    write!(stream, "GET / HTTP/1.1\r\nHost: localhost\r\nCookie: ferrolb-{port}={key}\r\nConnection: close\r\n\r\n")?;
    io::read_to_string(stream)
}

/// The output of `ferrolb plan` for the directory in a bundle. Only its `status/` has the address of the Service.
fn plan_of_source(bundle: &Path) -> String {
    let unpacked = tempfile::tempdir().unwrap();
    tar::Archive::new(GzDecoder::new(File::open(bundle).unwrap())).unpack(unpacked.path()).unwrap();
    let source = fs::read_dir(unpacked.path()).unwrap().next().unwrap().unwrap().path().join("source");

    let output = ferrolb(&["plan", "--node=node-1", "--members=node-1"], &source);
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    String::from_utf8(output.stdout).unwrap()
}

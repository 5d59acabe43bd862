//! Downloads over HTTP/3 from two pods of the real Traefik, with the real kube-proxy on Flannel's VXLAN and default values.
//!
//! The client is ngtcp2's. It speaks only QUIC, and opens one connection in its life, so a download that grows is the one that began.

#![expect(clippy::unwrap_used, reason = "helpers of tests may fail the test")]

use std::net::IpAddr;
use std::process::{Child, Stdio};
use std::time::Duration;

use ferrolb_lab::cluster::{Cluster, Options, web};
use ferrolb_lab::{apiserver, missing_command, skip};
use tempfile::TempDir;

use crate::common::{Stage, WEB, can_run, heavy_load, say};

const VALUES: &str = "
ipAddressPools: [{name: local, addresses: [10.10.52.0/24]}]
l2Advertisements: [{name: local}]
";
const WITH_HTTP3: &str = r#"--patch=[
  {"op": "add", "path": "/spec/template/spec/containers/0/args/-", "value": "--entryPoints.websecure.address=:8443"},
  {"op": "add", "path": "/spec/template/spec/containers/0/args/-", "value": "--entryPoints.websecure.http.tls=true"},
  {"op": "add", "path": "/spec/template/spec/containers/0/args/-", "value": "--entryPoints.websecure.http3=true"}]"#;
const PORTS: &str =
    "--patch=spec: {ports: [{name: web, port: 80, targetPort: 8080}, {name: tls, port: 443, targetPort: 8443},
  {name: quic, port: 443, targetPort: 8443, protocol: UDP}]}";
/// Number of downloads. Each would reach its pod again by chance after half of the moves that lose its flow.
const DOWNLOADS: usize = 10;
/// Number of bytes by which a download shows that it goes on: more than the backend sends in the longest silence.
const PROGRESS: u64 = 500_000;
const SILENCE: Duration = Duration::from_secs(3);

/// A download without end.
struct Download {
    client: Child,
    folder: TempDir,
}

impl Download {
    fn start(cluster: &Cluster, address: IpAddr) -> Self {
        let folder = tempfile::tempdir_in(env!("CARGO_TARGET_TMPDIR")).unwrap();
        let (into, address) = (format!("--download={}", folder.path().display()), address.to_string());
        let line =
            ["gtlsclient", "--quiet", "--exit-on-first-stream-close", &into, &address, "443", "https://app/stream"];
        let client = cluster.lab().command("client", &line).unwrap().stdout(Stdio::null()).spawn().unwrap();
        Self { client, folder }
    }

    fn bytes(&self) -> u64 {
        self.folder.path().join("stream").metadata().map_or(0, |file| file.len())
    }
}

impl Drop for Download {
    fn drop(&mut self) {
        self.client.kill().ok();
        self.client.wait().ok();
    }
}

/// Waits until all downloads have made progress, and fails if one has ended.
fn all_go_on(cluster: &Cluster, downloads: &mut [Download], after: &str) {
    for (number, download) in downloads.iter_mut().enumerate() {
        assert_eq!(download.client.try_wait().unwrap(), None, "download {number} has ended after {after}");
    }
    let before: Vec<u64> = downloads.iter().map(Download::bytes).collect();
    let have_grown = |_: &Cluster| {
        for (number, download) in downloads.iter_mut().enumerate() {
            assert_eq!(download.client.try_wait().unwrap(), None, "download {number} has ended after {after}");
        }
        downloads.iter().zip(&before).all(|(download, before)| download.bytes() > before + PROGRESS).then_some(())
    };
    cluster.wait_for(&format!("all downloads go on after {after}"), have_grown).unwrap();
    say(&format!("all {DOWNLOADS} downloads go on after {after}"));
}

#[expect(clippy::disallowed_methods, reason = "the length of the fault")]
fn silence(cluster: &Cluster, node: &str) {
    cluster.lab().cut(node).unwrap();
    std::thread::sleep(SILENCE);
    cluster.lab().uncut(node).unwrap();
}

#[test]
#[ignore = "takes minutes: make soak"]
fn downloads_survive_a_silent_owner_an_upgrade_and_a_cordon() {
    if !can_run() || apiserver::flannel().unwrap().is_none() || apiserver::traefik().unwrap().is_none() {
        return;
    }
    if let Some(missing) = missing_command("gtlsclient", "ngtcp2-client") {
        return skip(missing);
    }
    let _load = heavy_load();
    let stage = &Stage::new(Cluster::up(&Options { flannel: true, ..Options::default() }).unwrap());
    let cluster = &stage.cluster;
    cluster.install(VALUES, &[]).unwrap();
    cluster.apply(&web("web", "", "")).unwrap();
    stage.web_on(&stage.nodes());

    // The manual's `helm upgrade` is left out, so that all values keep their defaults.
    cluster.add_ingress(&["web"], false).unwrap();
    cluster.kubectl(&["patch", "service", "web", "--type=merge", PORTS]).unwrap();
    cluster.kubectl(&["patch", "deployment", "traefik", "--type=json", WITH_HTTP3]).unwrap();
    assert_eq!(cluster.wait_for_ingress().unwrap().len(), 2);
    stage.speakers_are_whole();

    let address = stage.address(WEB);
    cluster.wait_for("Traefik answers", |_| stage.ask(address).starts_with("node-").then_some(())).unwrap();
    let mut downloads: Vec<Download> = (0..DOWNLOADS).map(|_| Download::start(cluster, address)).collect();
    all_go_on(cluster, &mut downloads, "their start");

    // This owner has the flows itself.
    silence(cluster, &stage.owner(address));
    stage.speakers_are_whole();
    all_go_on(cluster, &mut downloads, "the silence of their first node");

    let before = stage.nodes().into_iter().map(|node| stage.identity(&node)).collect::<Vec<_>>();
    cluster.install(VALUES, &["--set", "speaker.logLevel=debug"]).unwrap();
    stage.speakers_are_whole();
    assert!(stage.nodes().iter().all(|node| !before.contains(&stage.identity(node))), "a speaker was not replaced");
    all_go_on(cluster, &mut downloads, "helm upgrade");

    let owner = stage.owner(address);
    cluster.kubectl(&["cordon", &owner]).unwrap();
    let successor = stage.owner_beside(address, &owner);
    all_go_on(cluster, &mut downloads, "a cordon");

    silence(cluster, &successor);
    stage.speakers_are_whole();
    all_go_on(cluster, &mut downloads, "the silence of the next owner");
}

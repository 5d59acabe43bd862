//! Kubernetes' own specs for load balancers, unchanged. They run on the client, and `FOCUS` selects some by a part of their names.

#![expect(clippy::unwrap_used, clippy::indexing_slicing, reason = "a helper of tests may fail the test")]

use std::fs::{self, File};
use std::path::{Path, PathBuf};

use ferrolb_lab::cluster::{Cluster, Options};
use ferrolb_lab::{KUBECONFIG, KUBECTL, Router, apiserver};
use serde_json::Value;

use crate::common::{Stage, can_run, say};
use crate::routes::shell;

/// The specs that cannot pass, with the reasons.
const EXCLUDED: [(&str, &str); 2] = [
    ("cleanup finalizer", "only the controller of a cloud provider sets that finalizer"),
    (
        "switch session affinity for LoadBalancer service with Local",
        "each node has one pod, and the node that gets a client does not depend on the Service's affinity",
    ),
];

const LAYER_2: &str = "
ipAddressPools: [{name: default, addresses: [10.10.52.0/24]}]
l2Advertisements: [{name: default}]
";
const BGP: &str = "
ipAddressPools: [{name: default, addresses: [10.20.0.0/24]}]
bgpAdvertisements: [{name: default}]
bgpPeers: [{name: tor-1, myASN: 64512, peerASN: 64601, peerAddress: 10.10.0.4}]
";
/// A spec takes any source in the nodes' /16 for a masqueraded one.
const DISTANT_CLIENT: &str = "ip address add 192.0.2.100/32 dev eth0
    ip route replace 10.10.52.0/24 dev eth0 src 192.0.2.100
    ip route replace 10.20.0.0/24 via 10.10.0.4 src 192.0.2.100";
const REPOSITORIES: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../lab/kubernetes/conformance/repositories.yaml");

struct Suite {
    stage: Stage,
    protocol: &'static str,
    programs: PathBuf,
    logs: PathBuf,
}

impl Suite {
    fn up(protocol: &'static str, values: &str) -> Option<Self> {
        let programs = can_run().then(|| apiserver::conformance().unwrap())??;
        let stage = Stage::new(Cluster::up(&Options { routers: vec![Router::Bird], ..Options::default() }).unwrap());
        stage.cluster.load_image(&programs.join("agnhost.tar")).unwrap();
        stage.cluster.install(values, &[]).unwrap();
        stage.speakers_are_whole();
        shell(&stage, "client", DISTANT_CLIENT);
        shell(&stage, "gateway", "ip route add 192.0.2.100 via 10.10.0.100");

        let logs = Path::new(env!("CARGO_TARGET_TMPDIR")).with_file_name("conformance").join(protocol);
        fs::remove_dir_all(&logs).ok();
        fs::create_dir_all(&logs).unwrap();
        Some(Self { stage, protocol, programs, logs })
    }

    /// Runs Ginkgo, and returns its reports on the specs that it has not skipped.
    fn ginkgo(&self, log: &Path, flag: &str) -> Vec<Value> {
        let program = self.programs.join("network.test");
        let report = log.with_extension("json");
        let log = File::create(log).unwrap();

        let mut command = self.stage.cluster.lab().command("client", &[program.to_str().unwrap()]).unwrap();
        command.args(["--kubeconfig", KUBECONFIG, "--kubectl-path", KUBECTL, "--provider=skeleton", "--num-nodes=3"]);
        command.args([
            "--ginkgo.label-filter=Feature:LoadBalancer",
            "--ginkgo.no-color",
            "--ginkgo.v",
            "--ginkgo.silence-skips",
            flag,
        ]);
        command.arg("--ginkgo.json-report").arg(&report).env("KUBE_TEST_REPO_LIST", REPOSITORIES);
        command.stdout(log.try_clone().unwrap()).stderr(log).status().unwrap();

        let report: Value = serde_json::from_slice(&fs::read(report).unwrap()).unwrap();
        let specs = report[0]["SpecReports"].as_array().unwrap().iter();
        specs.filter(|spec| spec["LeafNodeType"] == "It" && spec["State"] != "skipped").cloned().collect()
    }

    /// The names of the specs to run.
    fn specs(&self) -> Vec<String> {
        let focus = std::env::var("FOCUS").unwrap_or_default();
        let mut names = Vec::new();
        for spec in self.ginkgo(&self.logs.join("list.log"), "--ginkgo.dry-run") {
            let name = spec["LeafNodeText"].as_str().unwrap().split(" [").next().unwrap();
            if let Some((_, reason)) = EXCLUDED.iter().find(|(part, _)| name.contains(part)) {
                say(&format!("{}: not run: {name}: {reason}", self.protocol));
            } else if name.contains(&focus) {
                names.push(name.to_owned());
            }
        }
        assert!(!names.is_empty(), "FOCUS: no spec that can pass has {focus:?} in its name");
        names
    }

    /// Runs one spec. One that skips itself has not passed.
    fn passes(&self, name: &str) -> bool {
        let log = self.logs.join(name.replace(' ', "-") + ".log");
        let reports = self.ginkgo(&log, &format!("--ginkgo.focus={}", regex::escape(name)));

        // The specs of rolling updates allow some losses. A refusal is none that a busy machine explains.
        let text = fs::read_to_string(&log).unwrap();
        let is_refused =
            text.lines().any(|line| line.contains("Got error testing") && line.contains("connection refused"));
        let has_passed = matches!(&reports[..], [report] if report["State"] == "passed") && !is_refused;

        let sum = |label| text.lines().filter_map(|line| line.split_once(label)?.1.parse::<u64>().ok()).sum::<u64>();
        let losses = match sum("total HTTP requests: ") {
            0 => String::new(),
            requests => format!(" ({} of {requests} requests lost)", sum("Network errors: ") + sum("HTTP errors: ")),
        };
        say(&format!("{}: {}: {name}{losses}", self.protocol, if has_passed { "passed" } else { "FAILED" }));
        has_passed
    }

    fn run(&self) {
        let mut specs = self.specs();

        // Each node keeps its own affinities, so these specs need a router that does not hash ports.
        shell(&self.stage, "tor-1", "sysctl net.ipv4.fib_multipath_hash_policy=0");
        let affinities = specs.extract_if(.., |name| name.contains("session affinity"));
        let mut failed: Vec<String> = affinities.filter(|name| !self.passes(name)).collect();
        shell(&self.stage, "tor-1", "sysctl net.ipv4.fib_multipath_hash_policy=1");

        // A rolling update waits for a quarter of an hour.
        std::thread::scope(|scope| {
            let updates = specs.extract_if(.., |name| name.contains("rolling update"));
            let updates: Vec<_> = updates.map(|name| scope.spawn(|| (!self.passes(&name)).then_some(name))).collect();
            failed.extend(specs.into_iter().filter(|name| !self.passes(name)));
            failed.extend(updates.into_iter().filter_map(|update| update.join().unwrap()));
        });

        let speakers = crate::checks::logs(&self.stage.cluster);
        fs::write(self.logs.join("speakers.log"), &speakers).unwrap();
        assert!(failed.is_empty(), "{failed:#?}; the logs are in {}", self.logs.display());
        assert!(!speakers.contains("impaired"), "a node was blamed; the logs are in {}", self.logs.display());
    }
}

#[test]
#[ignore = "takes twenty minutes: make conformance"]
fn layer2_passes_the_specs() {
    let Some(suite) = Suite::up("layer2", LAYER_2) else { return };
    suite.run();
}

#[test]
#[ignore = "takes twenty minutes: make conformance"]
fn bgp_passes_the_specs() {
    let Some(suite) = Suite::up("bgp", BGP) else { return };
    suite.run();
}

//! In-place migration from MetalLB to ferrolb: MetalLB's own programs on a cluster, with a client that probes all the time.

#![expect(clippy::unwrap_used, clippy::indexing_slicing, reason = "a helper of tests may fail the test")]

mod losses;

use std::net::IpAddr;
use std::time::Instant;

use ferrolb_lab::cluster::{Cluster, METALLB_NAMESPACE, MetalLbMode, Options, web};
use ferrolb_lab::{Family, ProbeOptions, Router, apiserver};
use serde_json::{Value, json};

use crate::common::{Stage, WEB, can_run, heavy_load, is_soak, say};

/// Namespace of MetalLB, in which ferrolb is installed.
const NAMESPACE: &str = METALLB_NAMESPACE;
const CHART: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../charts/ferrolb");
/// Of `helm get values`, what remains when the images are taken out.
const FERROLB: &str = "\
image: {pullPolicy: Never}
frrk8s: {enabled: false}
";
/// The advertisements here and in [`ROUTED`] leave out the control node, whose label is not enough: a speaker of MetalLB 0.16.2 that
/// reads a Service before its Node goes on announcing it (`isNodeAvailableChanged` in `speaker/main.go`).
const RESOURCES: &str = "\
apiVersion: metallb.io/v1beta1
kind: IPAddressPool
metadata: {name: lan, namespace: metallb-system, labels: {team: net}}
spec: {addresses: [10.10.52.0/24, 'fd00:10:10::52:0/112']}
---
apiVersion: metallb.io/v1beta1
kind: L2Advertisement
metadata: {name: lan, namespace: metallb-system}
spec:
  ipAddressPools: [lan]
  nodeSelectors: [{matchExpressions: [{key: node-role.kubernetes.io/control-plane, operator: DoesNotExist}]}]
";
/// A Service that requests an address by the legacy annotation.
const FIXED: &str = "default/fixed";
const ASKS: &str = "metallb.universe.tf/loadBalancerIPs: 10.10.52.77";

/// A cluster on which MetalLB runs.
struct Before {
    stage: Stage,
    addresses: Vec<IpAddr>,
    /// State that the migration must not change.
    preserved_state: Vec<Value>,
}

fn before() -> Before {
    let cluster =
        Cluster::up(&Options { family: Family::Dual, metallb: Some(MetalLbMode::Native), ..Options::default() })
            .unwrap();
    let stage = Stage::new(cluster);
    let cluster = &stage.cluster;
    cluster.install_metallb(MetalLbMode::Native, RESOURCES).unwrap();
    cluster.apply(&web("web", "", "  ipFamilyPolicy: RequireDualStack\n")).unwrap();
    cluster.apply(&web("fixed", ASKS, "")).unwrap();
    cluster.serve_from(&["web", "fixed"], &stage.nodes()).unwrap();
    let addresses = addresses(&stage);
    assert_eq!(addresses.last().unwrap().to_string(), "10.10.52.77");
    answered(&stage, &addresses);
    let preserved_state = preserved_state(cluster);
    Before { stage, addresses, preserved_state }
}

#[expect(clippy::disallowed_methods, reason = "a figure is printed")]
fn now() -> Instant {
    Instant::now()
}

fn helm(cluster: &Cluster, arguments: &[&str], values: &str) -> String {
    let mut line = arguments.to_vec();
    line.extend(["--namespace", NAMESPACE]);
    if !values.is_empty() {
        line.extend(["--values", "-"]);
    }
    cluster.helm(&line, values).unwrap()
}

/// `kubectl ferrolb migrate metallb`, which has to succeed; what it would change, or has changed.
fn migrate(stage: &Stage, arguments: &[&str]) -> Vec<String> {
    let output = stage.cluster.ferrolb(&[&["migrate", "metallb", "--output=json"], arguments].concat()).unwrap();
    let complaint = String::from_utf8_lossy(&output.stderr);
    assert!(output.status.success(), "{arguments:?}: {complaint}{}", String::from_utf8_lossy(&output.stdout));
    let plan: Value = serde_json::from_slice(&output.stdout).unwrap();
    let changes = plan["changes"].as_array().unwrap().iter();
    changes.map(|change| change["object"].as_str().unwrap().to_owned()).collect()
}

fn addresses(stage: &Stage) -> Vec<IpAddr> {
    [WEB, FIXED].iter().flat_map(|service| stage.addresses(service)).collect()
}

/// Custom resources as they were written, and Services with what they hold.
fn preserved_state(cluster: &Cluster) -> Vec<Value> {
    let mut state = Vec::new();
    for (kind, namespace) in [("ipaddresspools", NAMESPACE), ("l2advertisements", NAMESPACE), ("services", "default")] {
        for object in cluster.get(&[kind, "--namespace", namespace]).unwrap()["items"].as_array().unwrap() {
            let metadata = ["uid", "labels", "annotations"].map(|field| &object["metadata"][field]);
            let ingress = object["status"]["loadBalancer"]["ingress"].as_array().into_iter().flatten();
            state.push(json!([metadata, object["spec"], ingress.map(|one| &one["ip"]).collect::<Vec<_>>()]));
        }
    }
    state
}

/// Waits until the client has an answer from each.
fn answered(stage: &Stage, addresses: &[IpAddr]) {
    for address in addresses {
        let node = |_: &Cluster| Some(stage.ask(*address)).filter(|answer| answer.starts_with("node-"));
        stage.cluster.wait_for(&format!("{address} answers"), node).unwrap();
    }
}

/// Steps 2 and 3 of the documentation, in which only MetalLB announces.
fn prepare(stage: &Stage) {
    migrate(stage, &["--apply"]);
    let notes = helm(&stage.cluster, &["upgrade", "--install", "ferrolb", CHART, "--wait"], FERROLB);
    // With their priority they would push MetalLB's out of the nodes.
    let speakers = stage.cluster.get(&["daemonset", "ferrolb-speaker", "--namespace", NAMESPACE]).unwrap();
    assert_eq!(speakers["status"]["desiredNumberScheduled"], 0, "they wait for MetalLB's");
    let status = String::from_utf8(stage.cluster.ferrolb(&["status"]).unwrap().stderr).unwrap();
    assert!(status.contains("`kubectl ferrolb migrate metallb` prints the next step"), "{status}");
    assert!(notes.contains("kubectl ferrolb migrate metallb --apply") && !notes.contains("add a pool"), "{notes}");
}

impl Before {
    /// Makes a change while the client probes, and prints the result.
    fn seen(&self, what: &str, change: impl FnOnce(&Stage)) {
        let target = ProbeOptions::new((self.addresses[0], 80));
        let report = self.stage.under_load_of(&target, change);
        say(&format!("from MetalLB, {what}: {} of {} connections lost", report.failures, report.attempts));
        answered(&self.stage, &self.addresses);
        assert_eq!(addresses(&self.stage), self.addresses);
        assert_eq!(preserved_state(&self.stage.cluster), self.preserved_state);
    }
}

#[test]
fn metallb_is_removed_after_its_upgrade_and_the_webhooks_are_ferrolbs_again() {
    if !can_run() || apiserver::metallb().unwrap().is_none() {
        return;
    }
    let before = before();
    let stage = &before.stage;
    prepare(stage);
    migrate(stage, &["--apply"]);
    // The new revision lacks the protection, and has overwritten ferrolb's webhooks.
    helm(&stage.cluster, &["upgrade", "metallb", &apiserver::metallb_chart().unwrap(), "--reuse-values"], "");
    before.seen("its removal", |stage| drop(migrate(stage, &["--uninstall", "--apply"])));
    let backups = ["delete", "secret", "--all-namespaces", "--field-selector", "metadata.name=ferrolb-migration"];
    assert_eq!(stage.cluster.kubectl(&backups).unwrap().lines().count(), 2);
    let edited = RESOURCES.replace("team: net", "team: edge");
    stage.cluster.wait_for("the webhooks admit an edit", |cluster| cluster.apply(&edited).ok()).unwrap();
    stage.cluster.apply(&web("later", "", "")).unwrap();
    answered(stage, &stage.addresses("default/later"));
}

#[test]
fn layer_2_does_not_stay_paused_after_speakers_that_cannot_start_or_after_a_signal() {
    const PAUSED: &str = "Layer 2 is paused";
    if !can_run() || apiserver::metallb().unwrap().is_none() {
        return;
    }
    let before = before();
    let (stage, cluster) = (&before.stage, &before.stage.cluster);
    let is_announced = || {
        assert_eq!(preserved_state(cluster), before.preserved_state);
        for address in &before.addresses {
            cluster.wait_for("a node answers", |cluster| cluster.lab().owner(*address).ok()?).unwrap();
        }
    };
    let status = || format!("{:?}", cluster.ferrolb(&["status"]).unwrap());
    prepare(stage);

    helm(cluster, &["upgrade", "ferrolb", CHART, "--set=speaker.image.tag=missing"], FERROLB);
    says(stage, &["--apply", "--timeout=30"], 1, "these nodes are back with MetalLB");
    is_announced();
    helm(cluster, &["upgrade", "ferrolb", CHART, "--reset-values"], FERROLB);

    let killed = cluster.interrupt_ferrolb(&["migrate", "metallb", "--apply"], PAUSED, "KILL").unwrap();
    assert!(killed.ends_with("exit code 137\n"), "{killed}");
    assert!(status().contains("a migration has paused"), "{}", status());
    // The command may have been killed before it moved a node.
    cluster.kubectl(&["label", "nodes", "--all", "ferrolb.io/left-to-metallb-"]).unwrap();
    let has_fault = |_: &Cluster| status().contains("L2Advertisement lan").then_some(());
    cluster.wait_for("the speakers run, and status names the advertisement", has_fault).unwrap();
    migrate(stage, &["--apply"]);
    is_announced();
    assert!(!status().contains("paused"), "{}", status());

    let ended = cluster.interrupt_ferrolb(&["migrate", "metallb", "--rollback", "--apply"], PAUSED, "TERM").unwrap();
    assert!(ended.contains("Stopping as soon as") && ended.contains("Layer 2 is announced again"), "{ended}");
    is_announced();
}

const ROUTED: &str = "\
apiVersion: metallb.io/v1beta1
kind: IPAddressPool
metadata: {name: routed, namespace: metallb-system}
spec: {addresses: [10.20.0.0/24]}
---
apiVersion: metallb.io/v1beta1
kind: BGPAdvertisement
metadata: {name: routed, namespace: metallb-system}
spec:
  ipAddressPools: [routed]
  nodeSelectors: [{matchExpressions: [{key: node-role.kubernetes.io/control-plane, operator: DoesNotExist}]}]
---
apiVersion: metallb.io/v1beta2
kind: BGPPeer
metadata: {name: tor, namespace: metallb-system}
spec: {myASN: 64512, peerASN: 64601, peerAddress: 10.10.0.4}
";

/// Runs the command, which has to end with this exit code and say this text.
fn says(stage: &Stage, arguments: &[&str], code: i32, text: &str) {
    let output = stage.cluster.ferrolb(&[&["migrate", "metallb"], arguments].concat()).unwrap();
    let printed = String::from_utf8([output.stdout, output.stderr].concat()).unwrap();
    assert!(output.status.code() == Some(code) && printed.contains(text), "{printed}");
}

#[test]
fn with_bgp_the_nodes_move_one_at_a_time_and_back_and_no_connection_fails() {
    if !can_run() || apiserver::metallb().unwrap().is_none() {
        return;
    }
    let _load = heavy_load();
    let options =
        Options { nodes: 2, routers: vec![Router::Frr], metallb: Some(MetalLbMode::Native), ..Options::default() };
    let stage = &Stage::new(Cluster::up(&options).unwrap());
    let cluster = &stage.cluster;
    cluster.install_metallb(MetalLbMode::Native, ROUTED).unwrap();
    cluster.apply(&web("web", "", "  externalTrafficPolicy: Local\n")).unwrap();
    let address = stage.address(WEB);
    let has_paths = |count: usize| {
        let paths =
            |cluster: &Cluster| cluster.lab().next_hops("tor-1", address).ok().filter(|nodes| nodes.len() == count);
        cluster.wait_for(&format!("the router has {count} paths"), paths).unwrap();
    };
    let without_failure = |what: &str, change: &dyn Fn()| {
        let report = stage.under_load(address, |_| change());
        say(&format!("MetalLB with BGP, {what}: {} of {} connections failed", report.failures, report.attempts));
        assert_eq!(report.failures, 0, "{what}: {report:?}");
        has_paths(2);
    };

    stage.web_on(&stage.nodes()[..1]);
    has_paths(1);
    says(stage, &[], 0, "only node-1 advertises 10.20.0.0/32 of Service default/web to BGPPeer tor, which has no path");
    cluster.apply(&web("web", "", "  externalTrafficPolicy: Cluster\n")).unwrap();
    stage.web_on(&stage.nodes());
    has_paths(2);
    let daemon_set =
        || cluster.get(&["daemonset", "metallb-speaker", "--namespace", NAMESPACE]).unwrap()["spec"].take();
    let original = daemon_set();

    without_failure("preparation", &|| {
        prepare(stage);
        if !is_soak() {
            return;
        }

        // A speaker that cannot start.
        helm(cluster, &["upgrade", "ferrolb", CHART, "--set=speaker.image.tag=missing"], FERROLB);
        says(stage, &["--apply", "--node=node-1", "--timeout=30"], 1, "the node is back with MetalLB");

        // As after an interruption.
        cluster.kubectl(&["label", "node", "node-1", "ferrolb.io/left-to-metallb-"]).unwrap();
        says(stage, &["--apply", "--allow-gaps", "--timeout=5"], 1, "--rollback --apply --node node-1");
        migrate(stage, &["--rollback", "--apply", "--node=node-1"]);

        helm(cluster, &["upgrade", "ferrolb", CHART, "--set=speaker.nodeSelector.rack=none"], FERROLB);
        says(stage, &[], 2, "speakers excludes node-1");
        helm(cluster, &["upgrade", "ferrolb", CHART, "--set-json=speaker.nodeSelector={}"], FERROLB);
    });
    without_failure("forward", &|| {
        migrate(stage, &["--apply", "--node=node-1"]);
        let status = cluster.wait_for("status names MetalLB's node", |cluster| {
            String::from_utf8(cluster.ferrolb(&["status"]).ok()?.stdout)
                .ok()
                .filter(|text| text.contains("left to MetalLB"))
        });
        let status = status.unwrap();
        assert!(!status.contains("noSpeaker") && !status.contains("withoutBfd"), "{status}");

        // As after a forced upgrade of MetalLB.
        let unconfined = r#"--patch={"spec":{"template":{"spec":{"affinity":null}}}}"#;
        cluster.kubectl(&["patch", "daemonset/metallb-speaker", "--namespace", NAMESPACE, unconfined]).unwrap();
        assert!(!migrate(stage, &["--apply"]).contains(&"Node node-1".to_owned()));
    });
    without_failure("back", &|| {
        // As after an interruption.
        cluster.kubectl(&["label", "node", "node-1", "ferrolb.io/left-to-metallb=true"]).unwrap();
        migrate(stage, &["--rollback", "--apply"]);
        helm(cluster, &["uninstall", "ferrolb", "--wait"], "");
        migrate(stage, &["--rollback", "--apply"]);
    });
    assert_eq!(daemon_set(), original);
    assert!(
        !cluster
            .kubectl(&["get", "nodes,pods", "--all-namespaces", "--output=yaml"])
            .unwrap()
            .contains("left-to-metallb")
    );
}

#[test]
fn a_router_that_refuses_the_new_sessions_stops_every_step_and_the_way_back_is_open() {
    const NO_SESSION: &str = "node-1: no session with BGPPeer tor";
    if !can_run() || apiserver::metallb().unwrap().is_none() {
        return;
    }
    let options = Options {
        nodes: 2,
        routers: vec![Router::Frr, Router::Bird],
        metallb: Some(MetalLbMode::Native),
        ..Options::default()
    };
    let stage = &Stage::new(Cluster::up(&options).unwrap());
    let cluster = &stage.cluster;
    let peer = |name: &str, spec: &str| {
        let metadata = format!("metadata: {{name: {name}, namespace: {NAMESPACE}}}");
        format!("{{apiVersion: metallb.io/v1beta2, kind: BGPPeer, {metadata}, spec: {{myASN: 64512, {spec}}}}}")
    };
    // MetalLB has no session with this one either.
    let absent = peer("absent", "peerASN: 64600, peerAddress: 10.10.0.1");
    cluster.install_metallb(MetalLbMode::Native, &[RESOURCES, ROUTED, &absent].join("\n---\n")).unwrap();
    cluster.apply(&web("web", "metallb.io/address-pool: routed", "")).unwrap();
    cluster.apply(&web("fixed", ASKS, "")).unwrap();
    cluster.serve_from(&["web", "fixed"], &stage.nodes()).unwrap();

    let addresses = addresses(stage);
    let has_paths = |router: &str, count: usize| {
        let paths =
            |cluster: &Cluster| cluster.lab().next_hops(router, addresses[0]).ok().filter(|nodes| nodes.len() == count);
        cluster.wait_for(&format!("{router} has {count} paths"), paths).unwrap();
    };
    let on_router =
        |script: &str| assert!(cluster.lab().exec("tor-1", &["sh", "-ec", script]).unwrap().status.success());
    let refuse =
        "nft 'table inet no { chain in { type filter hook input priority 0; tcp dport 179 tcp flags syn reject; }; }'";
    has_paths("tor-1", 2);

    // The node without a layer 2 address tries first, and the addresses stay with MetalLB.
    prepare(stage);
    let owner = stage.owner(addresses[1]);
    on_router(refuse);
    says(stage, &["--apply", "--timeout=20"], 1, "no session with BGPPeer tor: cannot connect: Connection refused");
    assert_eq!(stage.owner(addresses[1]), owner);

    helm(cluster, &["uninstall", "ferrolb", "--wait"], "");
    on_router("nft flush ruleset");
    migrate(stage, &["--rollback", "--apply"]);
    has_paths("tor-1", 2);
    answered(stage, &addresses);

    // Without it, they move one at a time. A path to another router is no second path.
    cluster.kubectl(&["delete", "service", "fixed"]).unwrap();
    prepare(stage);
    let selector = "nodeSelectors: [{matchLabels: {kubernetes.io/hostname: node-1}}]";
    cluster.apply(&peer("second", &format!("peerASN: 64602, peerAddress: 10.10.0.5, {selector}"))).unwrap();
    has_paths("tor-2", 1);
    says(stage, &[], 0, "only node-1 advertises 10.20.0.0/32 of Service default/web to BGPPeer second");
    migrate(stage, &["--apply", "--node=node-1"]);

    // As after an interruption before the session was up.
    on_router(&format!("{refuse}; vtysh --vty_socket /run/lab/tor-1 -c 'clear bgp 10.10.0.11'"));
    has_paths("tor-1", 1);
    says(stage, &["--apply", "--node=node-1", "--timeout=5"], 1, NO_SESSION);

    cluster.kubectl(&["delete", "bgppeer", "second", "--namespace", NAMESPACE]).unwrap();
    has_paths("tor-2", 0);
    for _ in 0..2 {
        says(stage, &["--rollback", "--apply", "--timeout=15"], 1, "node-1");
    }
    on_router("nft flush ruleset");
    migrate(stage, &["--rollback", "--apply"]);
    has_paths("tor-1", 2);
}

//! The cautious way in of docs/metallb.md: the values that behave as MetalLB does, and then each further step under traffic.

#![expect(clippy::unwrap_used, reason = "a helper of tests may fail the test")]

use ferrolb_lab::cluster::{CHART, Cluster, Options, web};
use ferrolb_lab::{Family, Router, Traffic};
use serde_json::json;

use crate::common::{NAMESPACE, Stage, VALUES, WEB, can_run, say};
use crate::connections::BGP;

const MANUAL: &str = include_str!("../../../docs/metallb.md");

/// The values of the manual's table, in its order.
fn steps() -> Vec<String> {
    let section = MANUAL.split("\n## ").find(|section| section.starts_with("A cautious way in")).unwrap();
    let rows = section.lines().filter(|line| line.starts_with("| ") && line.contains('`'));
    rows.map(|row| row.split('`').nth(1).unwrap().replace(": ", "=")).collect()
}

/// The tables and devices that ferrolb has on the nodes.
fn traces(cluster: &Cluster) -> Vec<String> {
    let mut lines = Vec::new();
    for node in cluster.speaker_nodes() {
        let output = cluster.lab().exec(&node, &["sh", "-ec", "nft list tables; ip -brief link"]).unwrap();
        assert!(output.status.success(), "{output:?}");
        lines.extend(
            String::from_utf8_lossy(&output.stdout).lines().filter(|line| line.contains("ferrolb")).map(str::to_owned),
        );
    }
    lines
}

#[test]
fn each_step_from_metallbs_behaviour_to_the_defaults_runs_under_traffic() {
    if !can_run() {
        return;
    }
    let options = Options { family: Family::Dual, routers: vec![Router::Frr], ..Options::default() };
    let stage = Stage::new(Cluster::up(&options).unwrap());
    let cluster = &stage.cluster;
    cluster.network_plugin(true).unwrap();
    let file = format!("--values={CHART}/as-metallb.yaml");
    let install = |sets: &[String]| {
        let sets = format!(
            "--set=routeDistribution.enabled=false{}",
            sets.iter().flat_map(|set| [",", set]).collect::<String>()
        );
        cluster.install(&[VALUES, BGP].concat(), &[&file, &sets]).unwrap();
        stage.speakers_are_whole();
    };
    let has_paths = |address| {
        let all = |cluster: &Cluster| (cluster.lab().next_hops("tor-1", address).ok()?.len() == 3).then_some(());
        cluster.wait_for("the router has all paths", all).unwrap();
    };

    install(&[]);
    cluster.apply(&web("web", "metallb.io/address-pool: default", "")).unwrap();
    cluster.apply(&web("api", "metallb.io/address-pool: routed", "")).unwrap();
    cluster.serve_from(&["web", "api"], &stage.nodes()).unwrap();
    let mut addresses = [WEB, "default/api"].map(|service| stage.address(service)).to_vec();
    has_paths(addresses[1]);
    // With this many, the strategies choose different owners.
    for index in 0..8 {
        let name = format!("web-{index}");
        let annotation = r#"--overrides={"metadata":{"annotations":{"metallb.io/address-pool":"default"}}}"#;
        cluster
            .kubectl(&[
                "expose",
                "service/web",
                "--type=LoadBalancer",
                "--target-port=8080",
                "--name",
                &name,
                annotation,
            ])
            .unwrap();
        addresses.push(stage.address(&format!("default/{name}")));
    }
    for address in &addresses {
        cluster.proxies_have(*address).unwrap();
    }
    let targets: Vec<_> = addresses.iter().map(|address| (*address, 80).into()).collect();

    let speakers = cluster.get(&["daemonset", "ferrolb-speaker", "--namespace", NAMESPACE]).unwrap();
    let container = &speakers["spec"]["template"]["spec"]["containers"][0];
    assert_eq!(container["securityContext"]["capabilities"]["add"], json!(["NET_RAW"]));
    assert_eq!(traces(cluster), [""; 0]);

    // As with MetalLB, a cordon moves nothing.
    let owner = stage.owner(addresses[0]);
    let report = stage.under_load(addresses[0], |_| drop(cluster.kubectl(&["cordon", &owner]).unwrap()));
    assert_eq!((report.failures, &stage.owner(addresses[0])), (0, &owner));
    cluster.kubectl(&["uncordon", &owner]).unwrap();

    let steps = steps();
    assert_eq!(steps.len(), 5);
    for (index, step) in steps.iter().enumerate() {
        let mut flows = cluster.lab().flows().unwrap();
        let kinds = [Traffic::Idle, Traffic::Busy, Traffic::NewConnections];
        flows.open(&targets, &kinds).unwrap();

        install(&steps[..=index]);
        has_paths(addresses[1]);

        let (new, open): (Vec<_>, Vec<_>) =
            flows.check().unwrap().into_iter().partition(|flow| flow.traffic == Traffic::NewConnections);
        let failed: Vec<u64> = new.iter().map(|flow| flow.failures).collect();
        let broken = open.iter().filter(|flow| !flow.works()).count();
        say(&format!("{step}: {failed:?} new connections failed, and {broken} of 20 open ones broke"));

        // Without kept connections, a move also breaks the handshakes under way.
        let were_kept = steps[..index].iter().any(|step| step == "speaker.keepConnections=true");
        assert!(failed.iter().all(|count| *count <= if were_kept { 0 } else { 5 }), "{step}: {failed:?}");
        assert!(!were_kept || broken == 0, "{step}: {open:#?}");
    }

    assert_ne!(traces(cluster), [""; 0]);
    let is_healthy = |cluster: &Cluster| cluster.ferrolb(&["status", "--check"]).ok()?.status.success().then_some(());
    let healthy = cluster.wait_for("status has no fault", is_healthy);
    assert!(healthy.is_ok(), "{:?}", cluster.ferrolb(&["status"]));
}

//! Nodes that half-die beside the real kube-proxy and API server, judged by the client and by the router.
#![expect(clippy::unwrap_used, clippy::indexing_slicing, reason = "a helper of tests may fail the test")]

use std::net::{IpAddr, SocketAddr};
use std::time::{Duration, Instant};

use ferrolb_lab::chaos::{ClusterTarget, Status};
use ferrolb_lab::cluster::{Cluster, NAMESPACE, Options, ProxyMode, web};
use ferrolb_lab::{Defect, FAULTS_SHOW_WITHIN, Family, ProbeOptions, Router, ordinary, throughout};
use serde_json::Value;

use crate::common::{Stage, WEB, can_run, say};

const SERVICES: [&str; 3] = ["web", "shop", "api"];
const ROUTED: &str = "default/api";

fn stage(proxy: ProxyMode) -> Option<Stage> {
    let options = Options { family: Family::Dual, routers: vec![Router::Frr], proxy, ..Options::default() };
    let stage = Stage::new(can_run().then(|| Cluster::up(&options).unwrap())?);
    ClusterTarget::with_router(&stage.cluster).unwrap();
    stage.cluster.serve_from(&SERVICES, &stage.nodes()).unwrap();
    stage.speakers_are_whole();
    Some(stage)
}

pub(crate) fn logs(cluster: &Cluster) -> String {
    cluster
        .kubectl(&["logs", "daemonset/ferrolb-speaker", "--all-pods", "--tail=-1", "--namespace", NAMESPACE])
        .unwrap()
}

/// Whether the speakers' logs tell of an address or a route that has left an impaired node.
fn has_move(logs: &str) -> bool {
    logs.contains("which is impaired") || logs.contains("is draining or impaired")
}

fn faults(cluster: &Cluster, node: &str) -> Option<Vec<Value>> {
    cluster.speakers(&["status", "--node", node]).ok()?.get(node)?["faults"].as_array().cloned()
}

fn shell(cluster: &Cluster, host: &str, script: &str) {
    let output = cluster.lab().exec(host, &["sh", "-ec", script]).unwrap();
    assert!(output.status.success(), "{script}: {output:?}");
}

/// Waits until neither the client nor the router uses a node.
fn wait_until_left(stage: &Stage, node: &str, routed: &[IpAddr]) {
    for address in stage.addresses(WEB) {
        stage.owner_beside(address, node);
    }
    for &address in routed {
        let is_left = |cluster: &Cluster| {
            cluster.lab().next_hops("tor-1", address).ok().filter(|hops| !hops.is_empty() && !hops.contains(node))
        };
        stage.cluster.wait_for("the router uses the other nodes", is_left).unwrap();
    }
}

/// Gives the owner of `web` a defect, and prints for how long connections fail.
fn leaves_the_owner(stage: &Stage, proxy: ProxyMode, defect: Defect, policy: &str) {
    let cluster = &stage.cluster;
    let patch = format!(r#"{{"spec": {{"externalTrafficPolicy": "{policy}"}}}}"#);
    stage.speakers_are_whole();
    cluster.serve_from(&SERVICES, &stage.nodes()).unwrap();
    cluster.kubectl(&["patch", "service", "web", "api", "--patch", &patch]).unwrap();

    for node in stage.nodes() {
        cluster.wait_for("the last defect is over", |cluster| faults(cluster, &node).filter(Vec::is_empty)).unwrap();
    }

    let routed = stage.addresses(ROUTED);
    let has_all = |cluster: &Cluster| {
        cluster
            .lab()
            .next_hops("tor-1", routed[0])
            .ok()
            .filter(|hops| stage.nodes().iter().all(|node| hops.contains(node)))
    };
    cluster.wait_for("the router uses all nodes", has_all).unwrap();
    let owner = stage.owner_beside(stage.address(WEB), "control");
    let others = stage.others(&owner);

    let mut probes = Vec::new();
    for address in stage.addresses(WEB).into_iter().chain(routed.clone()) {
        let options = ProbeOptions::new(SocketAddr::new(address, 80));
        let options = ProbeOptions { duration: Duration::from_secs(600), every: Duration::from_millis(50), ..options };
        let probe = cluster.lab().probe(&options).unwrap();
        probe.wait_until_running().unwrap();
        probes.push(probe);
    }

    cluster.lab().impair(&owner, defect).unwrap();
    if matches!(defect, Defect::StaleProxy | Defect::ApiServer) {
        cluster.kubectl(&["label", "node", &owner, &others[1], "web-"]).unwrap();
    }

    // In this mode, kube-proxy may restore its rules before anything moves.
    if (defect, proxy) != (Defect::Flush, ProxyMode::Iptables) {
        wait_until_left(stage, &owner, &routed);
        let is_named = |cluster: &Cluster| {
            faults(cluster, &others[0])?
                .into_iter()
                .find(|fault| fault["code"] == defect.fault_code() && fault["object"] == format!("Node {owner}"))
        };
        cluster.wait_for("the status names node and cause", is_named).unwrap();
    }

    for probe in probes {
        probe.wait_until_none_fails(Duration::from_secs(3)).unwrap();
        let report = probe.finish().unwrap();
        say(&format!("{defect}, policy {policy}, {}: {} failed, {:?}", report.target, report.failures, report.failing));
    }
    cluster.lab().heal(&owner).unwrap();
}

fn addresses_leave_a_sick_node(proxy: ProxyMode) {
    let Some(stage) = stage(proxy) else { return };
    leaves_the_owner(&stage, proxy, Defect::ApiServer, "Local");
    for defect in [Defect::ApiServer, Defect::StaleProxy, Defect::LateProxy, Defect::Flush] {
        leaves_the_owner(&stage, proxy, defect, "Cluster");
    }

    assert!(has_move(&logs(&stage.cluster)));
}

/// One round of the changes that a healthy cluster sees.
fn churn(stage: &Stage, round: usize) {
    let cluster = &stage.cluster;
    let nodes = stage.nodes();
    let passing = web("passing", "", "");
    cluster.apply(&passing).unwrap();

    shell(cluster, &nodes[round % nodes.len()], "pkill --exact --ns $$ --nslist net kube-proxy");
    // All pods of the Service end at once.
    let pods = format!("daemonset/{}", SERVICES[round / nodes.len() % SERVICES.len()]);
    cluster.kubectl(&["rollout", "restart", &pods]).unwrap();
    cluster.kubectl(&["rollout", "status", &pods, "--timeout=5m"]).unwrap();
    cluster.serve_from(&SERVICES, &nodes[1..]).unwrap();
    cluster.serve_from(&SERVICES, &nodes).unwrap();
    cluster.kubectl_with(&["delete", "--filename=-"], &passing).unwrap();

    match round % 6 {
        0 => {
            shell(cluster, "control", "pkill -KILL --exact --ns $$ --nslist net kube-apiserver; sleep 5");
            let is_back = |cluster: &Cluster| {
                cluster.lab().heal("control").ok()?;
                cluster.kubectl(&["get", "--raw=/readyz"]).ok()
            };
            cluster.wait_for("the API server is back", is_back).unwrap();
        }
        3 => {
            cluster.lab().cut("gateway").unwrap();
            shell(cluster, "client", "sleep 20");
            cluster.lab().uncut("gateway").unwrap();
        }
        _ => shell(cluster, "client", "sleep 20"),
    }
}

#[test]
fn the_ordinary_services_answer_and_blame_no_node() {
    let Some(stage) = crate::common::stage() else { return };
    let cluster = &stage.cluster;
    for name in ordinary::served() {
        for address in cluster.addresses(ordinary::NAMESPACE, name).unwrap() {
            let answers = |_: &_| (stage.ask(address) == ordinary::NAMESPACE).then_some(());
            cluster.wait_for(&format!("{name} answers at {address}"), answers).unwrap();
        }
    }
    assert_eq!(stage.addresses("ordinary/shared-a"), stage.addresses("ordinary/shared-b"));

    let has_no_fault = || {
        let answers = cluster.speakers(&["status"]).unwrap().into_values();
        let statuses: Vec<Status> = answers.map(|answer| serde_json::from_value(answer).unwrap()).collect();
        let is_complete = statuses.len() == cluster.speaker_nodes().len();
        if is_complete && statuses.iter().all(Status::is_clean) { Ok(()) } else { Err(statuses) }
    };
    let ended = cluster.wait_for("the faults of earlier tests have ended", |_| has_no_fault().ok());
    assert!(ended.is_ok(), "{:?}", has_no_fault());
    throughout(FAULTS_SHOW_WITHIN, has_no_fault).unwrap();

    let explanation = format!("{:?}", cluster.speakers(&["explain", "ordinary/unused-port"]).unwrap());
    assert!(explanation.contains("TCP/9100 has no endpoint") && !explanation.contains(":9100"), "{explanation}");
}

#[test]
fn an_address_leaves_a_node_whose_kube_proxy_is_stuck() {
    let Some(stage) = crate::common::stage() else { return };
    let address = stage.address(WEB);
    let owner = stage.owner(address);

    stage.cluster.lab().impair(&owner, Defect::StaleProxy).unwrap();
    stage.cluster.kubectl(&["delete", "pods", "--selector=app=web"]).unwrap();
    let is_named = |cluster: &Cluster| faults(cluster, &owner)?.into_iter().find(|it| it["code"] == "dryRunFailed");
    stage.cluster.wait_for("the status names the cause", is_named).unwrap();
    stage.cluster.wait_for("a new pod answers", |_| stage.ask(address).starts_with("node-").then_some(())).unwrap();
    stage.owner_beside(address, &owner);
}

#[test]
#[ignore = "takes an hour (MINUTES): make soak"]
#[expect(clippy::disallowed_methods, reason = "how long a run lasts is a matter of real time")]
fn no_check_moves_an_address_in_a_healthy_cluster() {
    let Some(stage) = stage(ProxyMode::Iptables) else { return };
    let minutes = std::env::var("MINUTES").map_or(60, |minutes| minutes.parse().unwrap());
    let end = Instant::now() + Duration::from_secs(minutes * 60);

    for round in (0..usize::MAX).take_while(|_| Instant::now() < end) {
        stage.cluster.lab().lose(1, None).unwrap();
        churn(&stage, round);
        let logs = logs(&stage.cluster);
        assert!(!has_move(&logs), "{logs}");
        say(&format!("round {round}: {} owns the address", stage.owner(stage.address(WEB))));
    }
}

#[test]
#[ignore = "takes minutes: make soak"]
fn addresses_leave_a_sick_node_with_iptables() {
    addresses_leave_a_sick_node(ProxyMode::Iptables);
}

#[test]
#[ignore = "takes minutes: make soak"]
fn addresses_leave_a_sick_node_with_nftables() {
    addresses_leave_a_sick_node(ProxyMode::Nftables);
}

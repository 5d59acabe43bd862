//! Pods reach pods of other nodes by the routes of speakers, and by no others: this cluster has no other route daemon.

#![expect(clippy::unwrap_used, reason = "helpers of tests may fail the test")]

use ferrolb_lab::cluster::{Cluster, Options, web};
use serde_json::json;

use crate::common::{NAMESPACE, Stage, can_run, kind, stage};
use crate::controllers::set_network_unavailable;
use crate::pods::{wait_until_pod_reaches, wait_until_pods_reach_each_other, wait_until_webhook_answers, without_loss};

/// Output of a script on a host.
pub(crate) fn shell(stage: &Stage, host: &str, script: &str) -> String {
    let output = stage.cluster.lab().exec(host, &["sh", "-ec", script]).unwrap();
    assert!(output.status.success(), "{script}: {output:?}");
    String::from_utf8(output.stdout).unwrap()
}

/// A host's routes to pod networks, of any protocol, except those of its own bridge.
fn routes_to_pods(stage: &Stage, host: &str) -> Vec<String> {
    let routes = shell(stage, host, "ip route; ip -6 route");
    routes.lines().filter(|route| route.contains("244") && !route.contains("cni0")).map(str::to_owned).collect()
}

/// The routes that speakers have installed on all nodes.
pub(crate) fn installed(stage: &Stage) -> String {
    let line = ["sh", "-c", "ip route show proto 179; ip -6 route show proto 179"];
    let of = |node: &String| String::from_utf8(stage.cluster.lab().exec(node, &line).unwrap().stdout).unwrap();
    stage.cluster.speaker_nodes().iter().map(of).collect()
}

/// Waits until each node has a route of each family to the pods of every node.
pub(crate) fn wait_until_installed(stage: &Stage) {
    let expected = 2 * stage.cluster.speaker_nodes().len().pow(2);
    let is_complete = |_: &_| (installed(stage).lines().count() == expected).then_some(());
    stage.cluster.wait_for("every node has all routes to pods", is_complete).unwrap();
}

#[test]
fn pods_of_all_nodes_reach_each_other_by_the_routes_of_speakers_alone() {
    let Some(stage) = stage() else { return };
    if !stage.cluster.lab().layout().has_learned_routes() {
        return ferrolb_lab::skip("this cluster's network plugin makes the routes between pods");
    }
    let nodes = stage.nodes();
    let speakers = stage.cluster.speaker_nodes();
    wait_until_installed(&stage);
    for node in &speakers {
        let routes = routes_to_pods(&stage, node);
        assert!(routes.iter().all(|route| route.contains("metric 1790")), "{node}: {routes:?}");
        assert_eq!(routes.len(), 2 * speakers.len(), "{node}: {routes:?}");
    }

    without_loss(&stage, "all speakers are killed", &nodes, || {
        for node in &speakers {
            stage.cluster.signal_speaker(node, "KILL").unwrap();
        }
        stage.speakers_are_whole();
    });
    without_loss(&stage, "all speakers are updated", &nodes, || {
        stage.cluster.kubectl(&["rollout", "restart", "daemonset/ferrolb-speaker", "--namespace", NAMESPACE]).unwrap();
        stage.speakers_are_whole();
    });

    // The mark on the pods' bridge shows that the node kept nothing in its kernel.
    shell(&stage, "node-2", "ip link set cni0 alias before-the-crash");
    without_loss(&stage, "another node boots again", &stage.others("node-2"), || {
        stage.cluster.lab().kill("node-2").unwrap();
        stage.cluster.lab().heal("node-2").unwrap();
        stage.speakers_are_whole();
    });
    assert!(!shell(&stage, "node-2", "ip link").contains("before-the-crash"));
    wait_until_pods_reach_each_other(&stage, &nodes);
}

#[test]
fn the_pods_of_a_tainted_node_that_joins_later_have_a_network() {
    let Some(stage) = stage() else { return };
    if kind().is_some() {
        return ferrolb_lab::skip("kind has no spare node");
    }
    let cluster = &stage.cluster;
    let node = cluster.join(&[json!({ "key": "dedicated", "value": "db", "effect": "NoSchedule" })]).unwrap();
    let name = &node.host.name;
    cluster.kubectl(&["label", "node", name, "db=yes"]).unwrap();
    let tolerant = "nodeSelector: {db: \"yes\"}\n      tolerations: [{key: dedicated, operator: Exists}]";
    let database = web("db", "", "").replace("nodeSelector: {web: \"yes\"}", tolerant);
    let (daemon_set, _service) = database.split_once("---").unwrap();
    cluster.apply(daemon_set).unwrap();

    // A response needs the other node's route to the new one, and the new node's route back.
    for other in stage.nodes() {
        wait_until_pod_reaches(&stage, &other, "db", name);
    }

    cluster.kubectl(&["delete", "daemonset", "db"]).unwrap();
    drop(node);
    wait_until_installed(&stage);
    stage.speakers_are_whole();
}

#[test]
fn the_first_installation_needs_no_route_and_nothing_that_a_pod_makes() {
    if !can_run() {
        return;
    }
    let stage = Stage::new(Cluster::up(&Options { nodes: 1, ..Options::default() }).unwrap());
    let cluster = &stage.cluster;
    assert_eq!(routes_to_pods(&stage, "control"), [""; 0]);

    // As a network plugin that was removed leaves it.
    set_network_unavailable(cluster, "control", true);

    // Values as of MetalLB. The controller creates the first Secret, and an issuer in a pod would create the second.
    let values = "
speaker: {secretName: memberlist, tolerateMaster: false, tolerations: [{key: other, operator: Exists}]}
tls: {speakerMetricsTLSSecret: not-issued-yet}
";
    cluster.install(values, &[]).unwrap();

    stage.speakers_are_whole();
    wait_until_webhook_answers(&stage);
    let routes = routes_to_pods(&stage, "control");
    assert!(routes.len() == 2 && routes.iter().all(|route| route.contains("metric 1790")), "{routes:?}");
    let speakers = ["pods", "--namespace", NAMESPACE, "--selector", "app.kubernetes.io/component=speaker"];
    let restarts = cluster.kubectl(&[&["get", "--output=jsonpath={..restartCount}"], &speakers[..]].concat()).unwrap();
    assert_eq!(restarts, "0 0");

    // Both controllers share the only node without a taint, also while they are replaced.
    cluster.install(values, &["--set=controller.podAnnotations.round=second"]).unwrap();
}

//! The nodes on which the controllers run.

#![expect(clippy::unwrap_used, clippy::indexing_slicing, reason = "helpers of tests may fail the test")]

use ferrolb_lab::cluster::{Cluster, Options, web};
use serde_json::json;

use crate::common::{NAMESPACE, Stage, VALUES, WEB, can_run, stage};
use crate::connections::EXCLUDED;
use crate::pods::wait_until_webhook_answers;

/// Sets the condition `NetworkUnavailable` of a node, and waits until its taint has followed.
pub(crate) fn set_network_unavailable(cluster: &Cluster, node: &str, is_unavailable: bool) {
    let status = if is_unavailable { "True" } else { "False" };
    let condition = json!({ "type": "NetworkUnavailable", "status": status, "reason": "Test" });
    let patch = json!({ "status": { "conditions": [condition] } }).to_string();
    cluster.kubectl(&["patch", "node", node, "--subresource=status", "--patch", &patch]).unwrap();

    let has_followed = |cluster: &Cluster| {
        let taints = cluster.get(&["node", node]).ok()?["spec"]["taints"].to_string();
        (taints.contains("network-unavailable") == is_unavailable).then_some(())
    };
    cluster.wait_for(&format!("the taint of {node} follows its condition"), has_followed).unwrap();
}

/// Waits until the nodes of the running controllers are as expected, and returns them.
fn wait_for_nodes(cluster: &Cluster, what: &str, is_expected: impl Fn(&[String]) -> bool) -> Vec<String> {
    let running = |cluster: &Cluster| {
        let pods = cluster
            .get(&["pods", "--namespace", NAMESPACE, "--selector=app.kubernetes.io/component=controller"])
            .ok()?;
        let mut nodes = Vec::new();
        for pod in pods["items"].as_array()? {
            if pod["status"]["phase"] == "Running" && pod["metadata"]["deletionTimestamp"].is_null() {
                nodes.push(pod["spec"]["nodeName"].as_str()?.to_owned());
            }
        }
        is_expected(&nodes).then_some(nodes)
    };
    cluster.wait_for(what, running).unwrap()
}

#[test]
fn controllers_take_different_nodes_although_one_node_has_its_network_first() {
    let Some(stage) = stage() else { return };
    let cluster = &stage.cluster;
    cluster
        .kubectl(&["delete", "deployment/ferrolb-controller", "--namespace", NAMESPACE, "--cascade=foreground"])
        .unwrap();
    for node in stage.nodes() {
        set_network_unavailable(cluster, &node, true);
    }

    cluster.install(VALUES, &["--wait=false"]).unwrap();
    for node in stage.nodes() {
        set_network_unavailable(cluster, &node, false);
        wait_for_nodes(cluster, "a controller runs", |nodes| !nodes.is_empty());
    }

    let nodes = wait_for_nodes(cluster, "both controllers run", |nodes| nodes.len() == 2);
    assert_ne!(nodes[0], nodes[1]);
    wait_until_webhook_answers(&stage);
}

#[test]
#[ignore = "takes minutes: make soak"]
fn a_controller_leaves_a_dead_node() {
    let Some(stage) = stage() else { return };
    let cluster = &stage.cluster;
    let dead = wait_for_nodes(cluster, "both controllers run", |nodes| nodes.len() == 2).remove(0);

    cluster.lab().kill(&dead).unwrap();
    cluster.kubectl(&["wait", "node", &dead, "--for=condition=Ready=Unknown", "--timeout=3m"]).unwrap();
    wait_for_nodes(cluster, "both run on live nodes", |nodes| nodes.len() == 2 && !nodes.contains(&dead));
    wait_until_webhook_answers(&stage);
}

#[test]
fn on_control_plane_nodes_alone_the_controllers_start_and_one_command_lets_the_nodes_announce() {
    const COMMAND: &str = "kubectl label nodes --all node.kubernetes.io/exclude-from-external-load-balancers-";
    if !can_run() {
        return;
    }
    let stage = Stage::new(Cluster::up(&Options { nodes: 1, ..Options::default() }).unwrap());
    let cluster = &stage.cluster;
    cluster.network_plugin(true).unwrap();
    let taint = "node-role.kubernetes.io/control-plane:NoSchedule";
    cluster.apply(&web("web", "", "")).unwrap();
    stage.web_on(&stage.nodes());
    cluster.kubectl(&["taint", "node", "node-1", taint]).unwrap();
    cluster.kubectl(&["label", "node", "node-1", &format!("{EXCLUDED}=")]).unwrap();

    let values = VALUES.replace(", fd00:10:10::52:0/112", "");
    let notes = cluster.install(&values, &["--set=routeDistribution.enabled=false"]).unwrap();
    assert!(notes.contains(COMMAND), "{notes}");
    for _ in 0..3 {
        let nodes = wait_for_nodes(cluster, "both controllers run", |nodes| nodes.len() == 2);
        assert_ne!(nodes[0], nodes[1]);
        for verb in ["restart", "status"] {
            cluster.kubectl(&["rollout", verb, "deployment/ferrolb-controller", "--namespace", NAMESPACE]).unwrap();
        }
    }

    let advises = |cluster: &Cluster| {
        let output = cluster.ferrolb(&["status"]).ok()?;
        let text = String::from_utf8_lossy(&output.stdout).split_whitespace().collect::<Vec<_>>().join(" ");
        text.contains(COMMAND).then_some(())
    };
    cluster.wait_for("status gives the command", advises).unwrap();
    cluster.paste(COMMAND).unwrap();
    stage.owner(stage.address(WEB));
}

//! The nodes on which the controllers run.

#![expect(clippy::unwrap_used, clippy::indexing_slicing, reason = "helpers of tests may fail the test")]

use ferrolb_lab::cluster::Cluster;
use serde_json::json;

use crate::common::{NAMESPACE, VALUES, stage};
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

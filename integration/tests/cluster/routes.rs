//! Pods reach pods of other nodes by the routes of speakers, and by no others: this cluster has no other route daemon.

#![expect(clippy::unwrap_used, clippy::indexing_slicing, reason = "helpers of tests may fail the test")]

use std::collections::BTreeMap;
use std::net::SocketAddr;

use ferrolb_lab::Ping;

use crate::common::{NAMESPACE, Stage, say, stage};

/// Addresses of the pods of `web`, by node, without those that are about to end: the test before has deleted some.
fn pods(stage: &Stage) -> BTreeMap<String, Vec<String>> {
    let pods = stage.cluster.get(&["pods", "--selector", "app=web"]).unwrap();
    let pod = |pod: &serde_json::Value| {
        let ips = pod["status"]["podIPs"].as_array().unwrap().iter().map(|ip| ip["ip"].as_str().unwrap().to_owned());
        (pod["spec"]["nodeName"].as_str().unwrap().to_owned(), ips.collect())
    };
    let pods = pods["items"].as_array().unwrap().iter();
    pods.filter(|pod| pod["metadata"]["deletionTimestamp"].is_null()).map(pod).collect()
}

/// The command that runs another one in the network namespace of the node's pod of `web`.
fn in_pod(stage: &Stage, node: &str) -> [String; 2] {
    let only_pod = |_: &_| {
        let pids =
            stage.cluster.lab().exec(node, &["pgrep", "--full", &format!("[-]-answer {node}/web-")]).ok()?.stdout;
        String::from_utf8(pids).ok()?.trim().parse::<u32>().ok()
    };
    let pid = stage.cluster.wait_for("the node runs one pod of web", only_pod).unwrap();
    ["nsenter".to_owned(), format!("--net=/proc/{pid}/ns/net")]
}

/// The response that the pod of `node` gets from the pod at an address.
fn request(stage: &Stage, node: &str, address: &str) -> String {
    let (url, [nsenter, namespace]) =
        (SocketAddr::new(address.parse().unwrap(), 8080).to_string(), in_pod(stage, node));
    let line = [&*nsenter, &namespace, "curl", "--silent", "--max-time", "2", &url];
    String::from_utf8(stage.cluster.lab().exec(node, &line).unwrap().stdout).unwrap()
}

/// The routes that speakers have installed on all nodes.
pub(crate) fn installed(stage: &Stage) -> String {
    let line = ["sh", "-c", "ip route show proto 179; ip -6 route show proto 179"];
    let of = |node: &String| String::from_utf8(stage.cluster.lab().exec(node, &line).unwrap().stdout).unwrap();
    stage.nodes().iter().map(of).collect()
}

/// Waits until each node has a route of each family to the pods of every node.
pub(crate) fn wait_until_installed(stage: &Stage) {
    let expected = 2 * stage.nodes().len().pow(2);
    let is_complete = |_: &_| (installed(stage).lines().count() == expected).then_some(());
    stage.cluster.wait_for("every node has all routes to pods", is_complete).unwrap();
}

#[test]
fn pods_of_all_nodes_reach_each_other_by_the_routes_of_speakers_alone() {
    let Some(stage) = stage() else { return };
    if !stage.cluster.lab().layout().has_learned_routes() {
        return ferrolb_lab::skip("this cluster's network plugin makes the routes between pods");
    }
    let (nodes, pods) = (stage.nodes(), pods(&stage));
    for node in &nodes {
        for (other, addresses) in pods.iter().filter(|(other, _)| *other != node) {
            for address in addresses {
                let answered = |_: &_| request(&stage, node, address).starts_with(other).then_some(());
                stage.cluster.wait_for(&format!("the pod of {node} reaches {address}"), answered).unwrap();
            }
        }
        let routes = stage.cluster.lab().exec(node, &["sh", "-c", "ip route; ip -6 route"]).unwrap().stdout;
        let routes = String::from_utf8(routes).unwrap();
        let foreign = routes.lines().filter(|line| line.contains("244") && !line.contains("cni0"));
        assert!(foreign.clone().all(|line| line.contains("metric 1790")), "{node}: {routes}");
        assert_eq!(foreign.count(), 2 * nodes.len(), "{node}: {routes}");
    }

    // Speakers are killed and updated, and one node is started again: no pod of another node loses a packet.
    let [first, second, third] = nodes.as_slice() else { panic!("{nodes:?}") };
    let undisturbed = |what: &str, disturb: &dyn Fn()| {
        let [nsenter, namespace] = in_pod(&stage, first);
        let ping = |address| stage.cluster.lab().ping_by(first, &[&nsenter, &namespace, "ping"], address).unwrap();
        let pings: Vec<Ping> = pods[third].iter().map(|address| ping(address)).collect();
        disturb();
        stage.speakers_are_whole();
        for ping in pings {
            let packets = ping.finish().unwrap();
            say(&format!("{what}: {} packets between pods of two nodes, {} lost", packets.sent, packets.lost));
            assert!(packets.sent > 0 && packets.lost == 0, "{what}: {packets:?}");
        }
    };
    undisturbed("all speakers are killed", &|| {
        for node in &nodes {
            stage.cluster.signal_speaker(node, "KILL").unwrap();
        }
    });
    undisturbed("all speakers are updated", &|| {
        let restart = ["rollout", "restart", "daemonset/ferrolb-speaker", "--namespace", NAMESPACE];
        stage.cluster.kubectl(&restart).unwrap();
    });
    undisturbed("another node is started again", &|| {
        stage.cluster.lab().kill(second).unwrap();
        stage.cluster.lab().heal(second).unwrap();
    });
}

//! Pods reach pods of other nodes by the routes of speakers, and by no others: this cluster has no other route daemon.

#![expect(clippy::unwrap_used, clippy::indexing_slicing, reason = "helpers of tests may fail the test")]

use std::collections::BTreeMap;
use std::net::SocketAddr;

use ferrolb_lab::Ping;
use ferrolb_lab::cluster::{Cluster, Options, web};
use serde_json::json;

use crate::common::{NAMESPACE, Stage, can_run, kind, say, stage};
use crate::text::block;

/// A pool that only the webhook refuses.
const INVALID_POOL: &str = "
apiVersion: metallb.io/v1beta1
kind: IPAddressPool
metadata: {name: backwards, namespace: ferrolb-system}
spec: {addresses: [192.0.2.9-192.0.2.1]}
";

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

/// Waits until the pod of `web` on `from` has a response from each address of the pod of `app` on `to`.
fn wait_until_pod_reaches(stage: &Stage, from: &str, app: &str, to: &str) {
    let (selector, on_node) = (format!("app={app}"), format!("spec.nodeName={to}"));
    // The addresses are read each time: a pod gets new ones when its node boots.
    let answered = |cluster: &Cluster| {
        let pods = cluster.get(&["pods", "--selector", &selector, "--field-selector", &on_node]).ok()?;
        let pod = pods["items"].as_array()?.iter().find(|pod| pod["metadata"]["deletionTimestamp"].is_null())?;
        let addresses = pod["status"]["podIPs"].as_array()?;
        for address in addresses {
            if !request(stage, from, address["ip"].as_str()?).starts_with(to) {
                return None;
            }
        }
        (addresses.len() == 2).then_some(())
    };
    stage.cluster.wait_for(&format!("the pod of {from} reaches that of {to}"), answered).unwrap();
}

fn all_pods_reach_each_other(stage: &Stage) {
    for from in stage.nodes() {
        for to in stage.others(&from) {
            wait_until_pod_reaches(stage, &from, "web", &to);
        }
    }
}

/// Output of a script on a host.
fn shell(stage: &Stage, host: &str, script: &str) -> String {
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
    all_pods_reach_each_other(&stage);
    for node in &nodes {
        let routes = routes_to_pods(&stage, node);
        assert!(routes.iter().all(|route| route.contains("metric 1790")), "{node}: {routes:?}");
        assert_eq!(routes.len(), 2 * nodes.len(), "{node}: {routes:?}");
    }

    // Speakers are killed and updated, and one node boots again: no pod of another node loses a packet.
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
    // The mark on the pods' bridge shows that the node kept nothing in its kernel.
    shell(&stage, second, "ip link set cni0 alias before-the-crash");
    undisturbed("another node boots again", &|| {
        stage.cluster.lab().kill(second).unwrap();
        stage.cluster.lab().heal(second).unwrap();
    });
    assert!(!shell(&stage, second, "ip link").contains("before-the-crash"));
    all_pods_reach_each_other(&stage);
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
fn a_control_plane_that_is_a_node_blocks_the_first_installation_until_the_gossip_key_exists() {
    if !can_run() {
        return;
    }
    let options = Options { nodes: 1, control_node: true, ..Options::default() };
    let stage = Stage { cluster: Cluster::up(&options).unwrap() };
    let cluster = &stage.cluster;
    cluster.install("", &["--wait=false", "--set", "controller.replicas=1"]).unwrap();

    // Speakers wait for the controller's key, and the controller for answers of the API server, which has no route to it.
    let logs = ["logs", "deployment/ferrolb-controller", "--namespace", NAMESPACE];
    let timed_out = |cluster: &Cluster| cluster.kubectl(&logs).ok().filter(|log| log.contains("deadline has elapsed"));
    cluster.wait_for("the controller cannot connect to the API server", timed_out).unwrap();
    assert!(cluster.get(&["secret", "ferrolb-gossip", "--namespace", NAMESPACE]).is_err());
    assert_eq!(routes_to_pods(&stage, "control"), [""; 0]);

    cluster.paste(&block("docs/routes.md", "kubectl -n ferrolb-system create secret")).unwrap();
    // The kubelets would try to mount the Secret again only after a growing delay.
    let speakers = "app.kubernetes.io/component=speaker";
    cluster.kubectl(&["delete", "pods", "--namespace", NAMESPACE, "--selector", speakers, "--wait=false"]).unwrap();
    let create = ["create", "--dry-run=server", "--filename", "-"];
    let refused = |cluster: &Cluster| {
        let error = cluster.kubectl_with(&create, INVALID_POOL).err()?;
        error.to_string().contains("denied the request").then_some(())
    };
    cluster.wait_for("the API server reaches the webhook", refused).unwrap();
    let routes = routes_to_pods(&stage, "control");
    assert!(routes.len() == 2 && routes.iter().all(|route| route.contains("metric 1790")), "{routes:?}");
}

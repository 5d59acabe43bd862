//! Traffic in the pod network: between the pods of `web`, and from the API server to the webhook.

#![expect(clippy::unwrap_used, clippy::indexing_slicing, reason = "helpers of tests may fail the test")]

use std::collections::BTreeMap;
use std::net::SocketAddr;

use ferrolb_lab::cluster::Cluster;

use crate::common::{Stage, say};
use crate::routes::shell;
use crate::text::find_block;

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
pub(crate) fn in_pod(stage: &Stage, node: &str) -> [String; 2] {
    in_pod_of(stage, node, "web")
}

/// The same for the pod of another app.
pub(crate) fn in_pod_of(stage: &Stage, node: &str, app: &str) -> [String; 2] {
    let only_pod = |_: &_| {
        let pids =
            stage.cluster.lab().exec(node, &["pgrep", "--full", &format!("[-]-answer {node}/{app}-")]).ok()?.stdout;
        String::from_utf8(pids).ok()?.trim().parse::<u32>().ok()
    };
    let pid = stage.cluster.wait_for(&format!("{node} runs one pod of {app}"), only_pod).unwrap();
    ["nsenter".to_owned(), format!("--net=/proc/{pid}/ns/net")]
}

/// Runs a block of the manual on each node, for both families. The lab's IPv6 pod network stands for the user's.
pub(crate) fn on_each_node(stage: &Stage, beginning: &str) {
    for node in stage.cluster.speaker_nodes() {
        let block = find_block("docs/pod-network.md", beginning)
            .replace("/etc/cni/net.d", &Cluster::cni_folder(&node).to_string_lossy());
        shell(stage, &node, &block);
    }
}

/// The response that the pod of `node` gets from the pod at an address.
fn request(stage: &Stage, node: &str, address: &str) -> String {
    let (url, [nsenter, namespace]) =
        (SocketAddr::new(address.parse().unwrap(), 8080).to_string(), in_pod(stage, node));
    let line = [&*nsenter, &namespace, "curl", "--silent", "--max-time", "2", &url];
    String::from_utf8(stage.cluster.lab().exec(node, &line).unwrap().stdout).unwrap()
}

/// Waits until the pod of `web` on `from` has a response from each address of the pod of `app` on `to`.
pub(crate) fn wait_until_pod_reaches(stage: &Stage, from: &str, app: &str, to: &str) {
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

/// Waits until the pod of each of these nodes reaches those of the others.
pub(crate) fn wait_until_pods_reach_each_other(stage: &Stage, nodes: &[String]) {
    for from in nodes {
        for to in nodes.iter().filter(|to| *to != from) {
            wait_until_pod_reaches(stage, from, "web", to);
        }
    }
}

/// Runs `disturb` while the pods of each two of these nodes ping each other in both families, and fails if a packet is lost.
pub(crate) fn without_loss(stage: &Stage, what: &str, nodes: &[String], disturb: impl FnOnce()) {
    without_loss_of(stage, what, nodes, &[[84, 104]], disturb);
}

/// The same with packets of these sizes, each for IPv4 and IPv6.
pub(crate) fn without_loss_of(stage: &Stage, what: &str, nodes: &[String], sizes: &[[u16; 2]], disturb: impl FnOnce()) {
    wait_until_pods_reach_each_other(stage, nodes);
    let pods = pods(stage);
    let mut pings = Vec::new();
    for (index, from) in nodes.iter().enumerate() {
        let [nsenter, namespace] = in_pod(stage, from);
        // The replies take the routes of the other direction.
        for address in nodes[..index].iter().flat_map(|to| &pods[to]) {
            for [ipv4, ipv6] in sizes {
                let payload = if address.contains(':') { ipv6 - 48 } else { ipv4 - 28 }.to_string();
                let ping = stage
                    .cluster
                    .lab()
                    .ping_by(from, &[&nsenter, &namespace, "ping", "-s", &payload], address)
                    .unwrap();
                pings.push((format!("{payload} bytes from {from} to {address}"), ping));
            }
        }
    }

    disturb();

    let results: Vec<_> = pings.into_iter().map(|(path, ping)| (path, ping.finish().unwrap())).collect();
    let sent: u32 = results.iter().map(|(_, packets)| packets.sent).sum();
    let lost: u32 = results.iter().map(|(_, packets)| packets.lost).sum();
    say(&format!("{what}: {sent} pings between the pods of {} nodes, {lost} lost", nodes.len()));
    assert!(results.iter().all(|(_, packets)| packets.sent > 0 && packets.lost == 0), "{what}: {results:?}");
}

/// Waits until the API server has an answer from the webhook, which is a pod.
pub(crate) fn wait_until_webhook_answers(stage: &Stage) {
    let create = ["create", "--dry-run=server", "--filename", "-"];
    let refused = |cluster: &Cluster| {
        let error = cluster.kubectl_with(&create, INVALID_POOL).err()?;
        error.to_string().contains("denied the request").then_some(())
    };
    stage.cluster.wait_for("the API server reaches the webhook", refused).unwrap();
}

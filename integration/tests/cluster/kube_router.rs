//! The manual's steps from the real kube-router to the pod network and back, under a NetworkPolicy, on a cluster of its own.

#![expect(clippy::unwrap_used, clippy::indexing_slicing, reason = "helpers of tests may fail the test")]

use std::net::SocketAddr;

use ferrolb_lab::cluster::{Cluster, Options, web};
use ferrolb_lab::{Family, apiserver};

use crate::cni::POD_NETWORK;
use crate::common::{Stage, can_run, heavy_load, say};
use crate::faults;
use crate::pods::{in_pod_of, on_each_node};
use crate::routes::{self, shell};
use crate::text::find_block;

const PAGE: &str = "docs/pod-network.md";
/// The node of the clients `allowed` and `forbidden`.
const CLIENTS: &str = "node-1";
/// The node that boots.
const SERVER: &str = "node-2";

const VALUES: &str = "configInline: {address-pools: [{name: default, protocol: layer2, addresses: [10.10.52.0/24]}]}";
const POLICY: &str = "
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata: {name: only-allowed}
spec:
  podSelector: {}
  ingress: [{from: [{podSelector: {matchLabels: {app: allowed}}}]}]
";

/// Creates a pod that answers on port 8080. It bypasses the scheduler, so a cordon would not keep it from starting.
fn create_pod(stage: &Stage, app: &str, node: &str) {
    let command = format!(r#"[/usr/local/bin/lab, backend, --listen, "[::]:8080", --answer, {node}/{app}-0]"#);
    let pod = format!(
        "apiVersion: v1
kind: Pod
metadata: {{name: {app}, labels: {{app: {app}}}}}
spec:
  nodeName: {node}
  containers: [{{name: web, image: 'ferrolb-lab:latest', imagePullPolicy: Never, command: {command}}}]"
    );
    stage.cluster.apply(&pod).unwrap();
}

/// The addresses of an app's pods.
fn addresses(stage: &Stage, app: &str) -> Vec<String> {
    let pods = stage.cluster.get(&["pods", "--selector", &format!("app={app}")]).unwrap();
    let ips = pods["items"].as_array().unwrap().iter().filter_map(|pod| pod["status"]["podIPs"].as_array());
    ips.flatten().map(|ip| ip["ip"].as_str().unwrap().to_owned()).collect()
}

fn connects(stage: &Stage, client: &str, address: &str) -> bool {
    let url = SocketAddr::new(address.parse().unwrap(), 8080).to_string();
    let [nsenter, namespace] = in_pod_of(stage, CLIENTS, client);
    let line = [&*nsenter, &namespace, "curl", "--silent", "--max-time", "1", &url];
    stage.cluster.lab().exec(CLIENTS, &line).unwrap().status.success()
}

/// Waits until each pod of an app answers the allowed client alone. kube-router learns a new pod's address from its status,
/// so its rules always come a moment after the pod.
fn wait_until_protected(stage: &Stage, app: &str, pods: usize) {
    let is_protected = |_: &Cluster| {
        let addresses = addresses(stage, app);
        let holds = |address: &String| connects(stage, "allowed", address) && !connects(stage, "forbidden", address);
        (addresses.len() == pods && addresses.iter().all(holds)).then_some(())
    };
    stage.cluster.wait_for(&format!("{app} answers only the allowed client"), is_protected).unwrap();
}

/// Runs `change` while both clients ping the pods of `web`, on their own node and on the other.
fn under_policy(stage: &Stage, what: &str, change: impl FnOnce()) {
    wait_until_protected(stage, "web", 2);
    let mut pings = Vec::new();
    for client in ["allowed", "forbidden"] {
        let [nsenter, namespace] = in_pod_of(stage, CLIENTS, client);
        for address in addresses(stage, "web") {
            let ping = stage.cluster.lab().ping_by(CLIENTS, &[&nsenter, &namespace, "ping"], &address).unwrap();
            pings.push((client, address, ping));
        }
    }

    change();

    let results: Vec<_> =
        pings.into_iter().map(|(client, address, ping)| (client, address, ping.finish().unwrap())).collect();
    say(&format!("{what}: {results:?}"));
    for (client, address, packets) in results {
        let expected = if client == "allowed" { 0 } else { packets.sent };
        assert!(packets.sent > 0 && packets.lost == expected, "{what}: {client} to {address}: {packets:?}");
    }
    wait_until_protected(stage, "web", 2);
}

/// Creates a pod while kube-router restarts, and checks that it has no network until kube-router is back on all nodes.
fn pod_waits_for_kube_router(stage: &Stage, app: &str) {
    let cluster = &stage.cluster;
    create_pod(stage, app, SERVER);
    let refusals = format!("--field-selector=reason=FailedCreatePodSandBox,involvedObject.name={app}");
    let is_refused =
        |cluster: &Cluster| cluster.kubectl(&["get", "events", &refusals]).ok()?.find("wait-for-kube-router");
    cluster.wait_for("the new pod gets no network", is_refused).unwrap();

    let has_started = |cluster: &Cluster| {
        let lines = cluster.paste(&find_block(PAGE, "kubectl rollout status")).ok()?;
        (lines.matches("full sync goroutine").count() == cluster.speaker_nodes().len()).then_some(())
    };
    cluster.wait_for("each kube-router has started its firewall", has_started).unwrap();
    assert_eq!(addresses(stage, app), [""; 0]);
}

fn leave_kube_router(stage: &Stage) {
    let cluster = &stage.cluster;
    cluster.install(&[VALUES, POD_NETWORK].concat(), &[]).unwrap();
    let are_prepared = |cluster: &Cluster| {
        let statuses = cluster.speakers(&["status"]).ok()?;
        let prepared =
            statuses.values().filter(|status| status.to_string().contains("running pods keep their addresses"));
        (prepared.count() == cluster.speaker_nodes().len()).then_some(())
    };
    cluster.wait_for("the speakers wait beside kube-router", are_prepared).unwrap();

    on_each_node(stage, "echo '{");
    cluster.paste(&find_block(PAGE, "kubectl patch")).unwrap();
    pod_waits_for_kube_router(stage, "during-migration");
    on_each_node(stage, "rm /etc/cni/net.d/10-kuberouter");

    wait_until_protected(stage, "during-migration", 1);
    faults::status_has_none(stage);
    for node in cluster.speaker_nodes() {
        let left = shell(stage, &node, "ip route show proto 17; iptables-save -t nat");
        assert!(!left.contains(" via ") && !left.contains("kube-router"), "{node}: {left}");
    }
}

fn boot(stage: &Stage) {
    let before = addresses(stage, "during-migration");
    stage.cluster.lab().kill(SERVER).unwrap();
    stage.cluster.lab().heal(SERVER).unwrap();
    let has_restarted =
        |_: &Cluster| addresses(stage, "during-migration").into_iter().find(|now| !before.contains(now));
    stage.cluster.wait_for("the pod has a new address", has_restarted).unwrap();
    wait_until_protected(stage, "during-migration", 1);
    wait_until_protected(stage, "web", 2);
    assert_eq!(shell(stage, SERVER, &format!("ls {}", Cluster::cni_folder(SERVER).display())), "99-ferrolb.conflist\n");
}

fn return_to_kube_router(stage: &Stage) {
    let cluster = &stage.cluster;
    on_each_node(stage, "echo '{");
    on_each_node(stage, "INTERFACE=");
    cluster.apply_kube_router().unwrap();
    pod_waits_for_kube_router(stage, "during-rollback");
    for node in cluster.speaker_nodes() {
        shell(stage, &node, &format!("rm {}/00-hold.conflist", Cluster::cni_folder(&node).display()));
    }
    for node in cluster.speaker_nodes() {
        let has_routes = |cluster: &Cluster| {
            let routes = shell(stage, &node, "ip route show proto 17");
            (routes.lines().count() == cluster.speaker_nodes().len() - 1).then_some(())
        };
        cluster.wait_for("kube-router has its routes", has_routes).unwrap();
    }

    let off = "--set=routeDistribution.enabled=false,routeDistribution.podNetwork.enabled=false";
    cluster.install(VALUES, &[off]).unwrap();
    cluster.wait_for("ferrolb's routes are gone", |_| routes::installed(stage).is_empty().then_some(())).unwrap();
    wait_until_protected(stage, "during-rollback", 1);
}

#[test]
fn policies_hold_from_kube_router_to_the_pod_network_through_a_boot_and_back() {
    if !can_run() || apiserver::kube_router().unwrap().is_none() {
        return;
    }
    let _load = heavy_load();
    let stage = &Stage::new(Cluster::up(&Options { nodes: 2, family: Family::Ipv4, ..Options::default() }).unwrap());
    let cluster = &stage.cluster;
    cluster.install_kube_router().unwrap();
    cluster.apply(POLICY).unwrap();
    cluster.apply(&web("web", "", "")).unwrap();
    create_pod(stage, "allowed", CLIENTS);
    create_pod(stage, "forbidden", CLIENTS);
    stage.web_on(&stage.nodes());

    under_policy(stage, "from kube-router", || leave_kube_router(stage));
    boot(stage);
    under_policy(stage, "back to kube-router", || return_to_kube_router(stage));
}

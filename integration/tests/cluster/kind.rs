//! What tests can ask of kind beside the shared cluster. Each of these has a cluster of its own.

#![expect(clippy::unwrap_used, clippy::indexing_slicing, reason = "a helper of tests may fail the test")]

use ferrolb_lab::cluster::{Cluster, KindMode, Options};
use serde_json::Value;

use crate::common::export_logs_at_failures;

/// A control plane and one node.
fn up(mode: KindMode) -> Cluster {
    let cluster = Cluster::up(&Options { nodes: 1, kind: Some(mode), ..Options::default() }).unwrap();
    export_logs_at_failures(&cluster);
    cluster
}

/// Waits until the kubelets of both machines report that they lack a network plugin.
fn nodes_lack_a_network_plugin(cluster: &Cluster) {
    let lacks_it = |condition: &Value| {
        let message = condition["message"].as_str().unwrap_or_default();
        condition["type"] == "Ready" && condition["status"] == "False" && message.contains("NetworkPluginNotReady")
    };
    for name in ["control", "node-1"] {
        let reported = |cluster: &Cluster| {
            let node = cluster.get(&["node", name]).ok()?;
            node["status"]["conditions"].as_array()?.iter().any(lacks_it).then_some(())
        };
        cluster.wait_for(&format!("{name} lacks a network plugin"), reported).unwrap();
    }
}

/// Runs a script on a host; returns its output, or `None` if it fails.
fn shell(cluster: &Cluster, host: &str, script: &str) -> Option<String> {
    let output = cluster.lab().exec(host, &["sh", "-c", script]).unwrap();
    output.status.success().then(|| String::from_utf8_lossy(&output.stdout).into_owned())
}

#[test]
#[ignore = "needs kind: make kind"]
fn a_cluster_without_a_network_plugin_has_no_ready_node() {
    let cluster = up(KindMode::NoNetworkPlugin);

    nodes_lack_a_network_plugin(&cluster);
    let daemon_sets = cluster.kubectl(&["get", "daemonsets", "--all-namespaces", "--output=name"]).unwrap();
    assert_eq!(daemon_sets.trim(), "daemonset.apps/kube-proxy");
}

#[test]
#[ignore = "needs kind: make kind"]
fn kubeadm_makes_a_cluster_of_bare_nodes() {
    let cluster = up(KindMode::Bare);
    cluster.in_container("control", &["test", "!", "-e", "/etc/kubernetes/admin.conf"], "").unwrap();

    // The checks of preflight would pull images. The kubelet's settings are those of every node of kind.
    let version = cluster.in_container("control", &["cat", "/kind/version"], "").unwrap();
    let configuration = format!(
        "apiVersion: kubeadm.k8s.io/v1beta4
kind: InitConfiguration
skipPhases: [preflight, addon/coredns]
---
apiVersion: kubeadm.k8s.io/v1beta4
kind: ClusterConfiguration
kubernetesVersion: {version}
---
apiVersion: kubelet.config.k8s.io/v1beta1
kind: KubeletConfiguration
cgroupRoot: /kubelet
failSwapOn: false
---
apiVersion: kubeproxy.config.k8s.io/v1alpha1
kind: KubeProxyConfiguration
conntrack: {{maxPerCore: 0}}
"
    );
    cluster.in_container("control", &["tee", "/kind/kubeadm.conf"], &configuration).unwrap();
    cluster.in_container("control", &["kubeadm", "init", "--config=/kind/kubeadm.conf"], "").unwrap();

    let join = cluster.in_container("control", &["kubeadm", "token", "create", "--print-join-command"], "").unwrap();
    let join = format!("{} --skip-phases=preflight", join.trim());
    cluster.in_container("node-1", &["sh", "-c", &join], "").unwrap();
    nodes_lack_a_network_plugin(&cluster);
}

#[test]
#[ignore = "needs kind: make kind"]
fn a_node_boots_with_its_addresses_and_a_fresh_kernel_and_no_host_can_change_the_machine() {
    let cluster = up(KindMode::Bare);
    let lab = cluster.lab();
    let ping = "ping -c 1 -W 1 10.10.0.11";

    shell(&cluster, "node-1", "ip route add blackhole 192.0.2.0/24").unwrap();
    lab.kill("node-1").unwrap();
    assert_eq!(shell(&cluster, "client", ping), None);

    lab.heal("node-1").unwrap();
    cluster.wait_for("the node answers again", |cluster| shell(cluster, "client", ping)).unwrap();
    assert_eq!(shell(&cluster, "node-1", "ip route show 192.0.2.0/24").unwrap(), "");

    // The guard has run when systemd does.
    let booted = |cluster: &Cluster| cluster.in_container("node-1", &["systemctl", "is-active", "containerd"], "").ok();
    cluster.wait_for("the node has booted", booted).unwrap();
    let options = ["findmnt", "--noheadings", "--output=VFS-OPTIONS", "--target=/proc/sys/vm/swappiness"];
    let options = cluster.in_container("node-1", &options, "").unwrap();
    assert!(options.lines().last().unwrap().starts_with("ro,"), "{options}");

    let file = tempfile::NamedTempFile::new().unwrap();
    assert_eq!(shell(&cluster, "client", &format!("echo written >{}", file.path().display())), None);
    assert_eq!(shell(&cluster, "client", "unshare --mount true"), None);
}

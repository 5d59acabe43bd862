//! `routeDistribution.podNetwork` takes over from another plugin on a bridge, on a cluster of its own.

#![expect(clippy::unwrap_used, clippy::indexing_slicing, reason = "helpers of tests may fail the test")]

use ferrolb_lab::Family;
use ferrolb_lab::cluster::{Cluster, Options, web};
use serde_json::json;

use crate::common::{NAMESPACE, Stage, VALUES, can_run, heavy_load};
use crate::faults;
use crate::pods::{in_pod, wait_until_pod_reaches, without_loss};
use crate::routes::shell;

pub(crate) const POD_NETWORK: &str = "
routeDistribution:
  mode: host-gw
  podNetwork: {enabled: true, cniConfDir: /var/lib/cni/net.d, cniBinDir: /usr/lib/cni}
";

fn wait_for_available(cluster: &Cluster) {
    cluster.kubectl(&["wait", "nodes", "--all", "--for=condition=NetworkUnavailable=False", "--timeout=3m"]).unwrap();
}

/// Checks what the token of node-1's speaker may change.
fn only_its_own_condition(cluster: &Cluster) {
    let speaker = ["--selector", "app.kubernetes.io/component=speaker", "--field-selector", "spec.nodeName=node-1"];
    let pods = cluster.get(&[&["pods", "--namespace", NAMESPACE], &speaker[..]].concat()).unwrap();
    let pod = pods["items"][0]["metadata"]["name"].as_str().unwrap();
    let token = format!(
        "kubectl create token ferrolb-speaker -n {NAMESPACE} --bound-object-kind Pod --bound-object-name {pod}"
    );
    let server = "kubectl config view --output 'jsonpath={.clusters[0].cluster.server}'";
    let patch = |node: &str, patch| {
        cluster.paste(&format!(
            "kubectl --kubeconfig /dev/null --insecure-skip-tls-verify --server $({server}) --token $({token}) \
             apply --server-side --force-conflicts --validate=false --subresource status -f - <<END\n\
             apiVersion: v1\nkind: Node\nmetadata:\n  name: {node}\n{patch}\nEND"
        ))
    };
    let condition = |kind| format!("status: {}", json!({ "conditions": [{ "type": kind, "status": "True" }] }));

    for (node, change, refusal) in [
        ("node-2", condition("NetworkUnavailable"), "only its own Node"),
        ("node-1", condition("DiskPressure"), "only the condition"),
        ("node-1", "  labels: {a: b}".to_owned(), "only the condition"),
        ("node-1", "status: {capacity: {pods: 1}}".to_owned(), "only the condition"),
    ] {
        let error = patch(node, change).unwrap_err().to_string();
        assert!(error.contains(refusal), "{error}");
    }

    // As calico-node leaves it.
    patch("node-1", condition("NetworkUnavailable")).unwrap();
    wait_for_available(cluster);
}

/// Checks `status` with a firewall on some nodes, for a reader who may not list policies, and with the value that accepts them.
fn unenforced_policy_is_a_fault_until_accepted(stage: &Stage) {
    let cluster = &stage.cluster;
    // `status` knows a firewall by its name. `control` needs none, as a taint keeps pods off it.
    let firewall = web("kube-network-policies", "", "").replace(r#"web: "yes""#, "kubernetes.io/hostname: node-1");
    cluster.apply(firewall.split("---").next().unwrap()).unwrap();
    faults::status_names(stage, &[&["policyNotEnforced", "Node node-2"]]);
    let status = faults::printed(stage, &["status"]);
    assert!(!status.contains("Node node-1") && !status.contains("Node control"), "{status}");

    let reader =
        "kubectl create clusterrole reader --verb '*' --resource pods,pods/exec,pods/portforward,services,events
        kubectl create clusterrolebinding reader --clusterrole reader --user reader
        kubectl config view --raw --output json | sed 's/\"user\": {/&\"as\": \"reader\",/' > /run/lab/reader.json";
    cluster.paste(reader).unwrap();
    let status = faults::printed(stage, &["status", "--kubeconfig=/run/lab/reader.json"]);
    assert!(status.contains("policyNotChecked") && !status.contains("policyNotEnforced"), "{status}");

    let accept = "--set=routeDistribution.podNetwork.acceptUnenforcedPolicies=true";
    cluster.install(&[VALUES, POD_NETWORK].concat(), &[accept]).unwrap();
    faults::status_has_none(stage);
}

#[test]
fn pods_keep_running_when_ferrolb_takes_over_their_network_and_an_uninstallation_leaves_nothing() {
    if !can_run() {
        return;
    }
    let _load = heavy_load();
    let stage = Stage::new(Cluster::up(&Options { nodes: 2, family: Family::Dual, ..Options::default() }).unwrap());
    let cluster = &stage.cluster;
    cluster.network_plugin(true).unwrap();
    cluster.apply(&web("web", "", "")).unwrap();
    cluster.serve_from(&["web"], &stage.nodes()).unwrap();

    without_loss(&stage, "the move from another network plugin", &stage.nodes(), || {
        cluster.apply("---\n{apiVersion: networking.k8s.io/v1, kind: NetworkPolicy, metadata: {name: closed}, spec: {podSelector: {}}}").unwrap();
        let notes = cluster.install(&[VALUES, POD_NETWORK].concat(), &[]).unwrap();
        assert!(notes.contains("Not enforced (1): default/closed"), "{notes}");
        stage.speakers_are_whole();
        faults::status_names(&stage, &[&["policyNotEnforced", "NetworkPolicy default/closed"]]);
        for node in cluster.speaker_nodes() {
            let is_prepared = |cluster: &Cluster| {
                let status = cluster.speakers(&["status", "--node", &node]).ok()?.remove(&node)?;
                status.to_string().contains("running pods keep their addresses").then_some(())
            };
            cluster.wait_for("the speaker waits beside the other plugin", is_prepared).unwrap();
            shell(&stage, &node, &format!("rm {}/10-lab.conflist", Cluster::cni_folder(&node).display()));
        }
        cluster.network_plugin(false).unwrap();
        wait_for_available(cluster);

        // The name of the leases outlasts the file and the speakers.
        cluster
            .install(&[VALUES, POD_NETWORK].concat(), &["--set=routeDistribution.podNetwork.enabled=false"])
            .unwrap();
        cluster.install(&[VALUES, POD_NETWORK].concat(), &[]).unwrap();
        stage.speakers_are_whole();

        // With the address of an old pod, a new one would take its pings.
        cluster.apply(&web("new", "", "")).unwrap();
        wait_until_pod_reaches(&stage, "node-1", "new", "node-2");
    });
    let addresses = cluster.kubectl(&["get", "pods", "--output=jsonpath={.items[*].status.podIP}"]).unwrap();
    let addresses: Vec<&str> = addresses.split_whitespace().collect();
    assert_eq!(addresses.iter().collect::<std::collections::BTreeSet<_>>().len(), addresses.len(), "{addresses:?}");

    for client in &cluster.lab().layout().host("client").unwrap().addresses {
        shell(&stage, "node-1", &format!("{} ping -c 1 -w 60 {client}", in_pod(&stage, "node-1").join(" ")));
    }
    stage.ask(stage.address("default/web"));
    only_its_own_condition(cluster);
    unenforced_policy_is_a_fault_until_accepted(&stage);

    cluster.uninstall().unwrap();
    for node in cluster.speaker_nodes() {
        let list = format!("ls -A {}; nft list tables; ip route; ip -6 route", Cluster::cni_folder(&node).display());
        let left = shell(&stage, &node, &list);
        assert!(!left.contains("ferrolb") && !left.contains("proto 179"), "{node}: {left}");
    }
}

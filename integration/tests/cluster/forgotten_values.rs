//! Steps of the upgrade test: the values of routes, pod network and return path are forgotten.

#![expect(clippy::unwrap_used, clippy::indexing_slicing, reason = "helpers of tests may fail the test")]

use ferrolb_lab::cluster::{CHART, Cluster};
use serde_json::json;

use crate::common::{NAMESPACE, Stage, VALUES};
use crate::pods::{in_pod, without_loss};
use crate::routes::shell;

/// Checks that Helm refuses an upgrade that has only the pools.
pub(crate) fn are_refused_by_helm(stage: &Stage) {
    let error = stage.cluster.install_chart(CHART, VALUES, &[]).unwrap_err().to_string();
    for key in ["routeDistribution", "podNetwork", "returnPath"] {
        assert!(error.contains(&format!("{key}.enabled: set it to true to keep it, or to false")), "{error}");
    }
}

/// Applies the chart as rendered without a cluster and with only the pools, and then restores the release.
pub(crate) fn remove_nothing_without_helm(stage: &Stage) {
    let cluster = &stage.cluster;
    let template =
        ["template", "ferrolb", CHART, "--namespace", NAMESPACE, "--values=-", "--set=image.pullPolicy=Never"];
    let parts = ["--show-only=templates/config.yaml", "--show-only=templates/speaker.yaml"];
    let rendered = cluster.helm(&[&template[..], &parts].concat(), VALUES).unwrap();
    let before = state_of_nodes(stage);

    without_loss(stage, "the values are forgotten", &stage.nodes(), || {
        cluster.kubectl_with(&["replace", "--filename=-"], &rendered).unwrap();
        stage.speakers_are_whole();
        wait_for_faults(cluster, "notMaintained", 3);

        // These speakers have NET_ADMIN, and yet the ConfigMap alone gets no route into a kernel.
        let data =
            json!({ "routeDistribution": "enabled: true", "returnPath": "{enabled: true, gateways: [10.10.0.9]}" });
        let patch = json!({ "data": data }).to_string();
        cluster.kubectl(&["patch", "configmap/config", "--namespace", NAMESPACE, "--patch", &patch]).unwrap();
        wait_for_faults(cluster, "is ignored, because the speaker runs with --allow-", 2);

        assert_eq!(state_of_nodes(stage), before);
        for client in &cluster.lab().layout().host("client").unwrap().addresses {
            shell(stage, "node-1", &format!("{} ping -c 1 -w 60 {client}", in_pod(stage, "node-1").join(" ")));
        }

        cluster.install("", &["--reuse-values"]).unwrap();
        stage.speakers_are_whole();
        wait_for_faults(cluster, "notMaintained", 0);
    });
}

/// The CNI file, the masquerading and the return path of each node.
fn state_of_nodes(stage: &Stage) -> Vec<String> {
    let state = |node: &String| {
        let script = format!(
            "cat {}/99-ferrolb.conflist; ip rule | grep 17901; ip route show table 17901
             for table in masquerade return-path; do nft --stateless list table ip ferrolb-$table; done",
            Cluster::cni_folder(node).display()
        );
        shell(stage, node, &script)
    };
    stage.nodes().iter().map(state).collect()
}

/// Waits until the speaker of node-1 has this number of faults with a text.
fn wait_for_faults(cluster: &Cluster, text: &str, count: usize) {
    let has_them = |cluster: &Cluster| {
        let status = cluster.speakers(&["status", "--node", "node-1"]).ok()?.remove("node-1")?;
        (status["faults"].to_string().matches(text).count() == count).then_some(())
    };
    cluster.wait_for(&format!("{count} faults say {text:?}"), has_them).unwrap();
}

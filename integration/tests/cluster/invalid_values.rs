//! The webhook stops an upgrade with invalid values, and neither an installation nor a removal.

#![expect(clippy::unwrap_used, clippy::indexing_slicing, reason = "helpers of tests may fail the test")]

use std::path::Path;

use ferrolb_lab::apiserver;
use ferrolb_lab::cluster::{CHART, Cluster};
use serde_json::{Value, json};

use crate::common::{NAMESPACE, VALUES, WEB, stage};

/// Whether `helm upgrade --install` succeeds, and its error output.
fn upgrade(cluster: &Cluster, helm: &Path, more_values: &str) -> (bool, String) {
    let line = format!(
        "upgrade --install ferrolb {CHART} --namespace {NAMESPACE} --create-namespace --wait --timeout 3m --values - \
         --set image.pullPolicy=Never,routeDistribution.enabled=true"
    );
    let arguments: Vec<&str> = line.split(' ').collect();
    let output = cluster.try_helm(helm, &arguments, &format!("{VALUES}{more_values}")).unwrap();
    (output.status.success(), String::from_utf8(output.stderr).unwrap())
}

fn installed(cluster: &Cluster) -> [Value; 2] {
    let get = |kind, name| cluster.get(&[kind, name, "--namespace", NAMESPACE]).unwrap();
    [get("configmap", "config")["data"].take(), get("daemonset", "ferrolb-speaker")["spec"].take()]
}

fn delete_namespace(cluster: &Cluster) {
    let profile = json!({ "apiVersion": "metallb.io/v1beta1", "kind": "BFDProfile",
        "metadata": { "name": "fast", "namespace": NAMESPACE }, "spec": {} });
    cluster.apply(&profile.to_string()).unwrap();
    // The objects of a namespace go in no fixed order. This is the worst one.
    cluster.kubectl(&["delete", "service", "metallb-webhook-service", "--namespace", NAMESPACE]).unwrap();
    cluster.kubectl(&["delete", "namespace", NAMESPACE, "--timeout=3m"]).unwrap();
}

#[test]
fn overlapping_pools_change_nothing_and_a_namespace_with_a_bfd_profile_is_deleted() {
    let Some(stage) = stage() else { return };
    let (cluster, addresses) = (&stage.cluster, stage.addresses(WEB));
    for helm in [apiserver::helm4().unwrap(), apiserver::helm().unwrap()].into_iter().flatten() {
        delete_namespace(cluster);
        // Objects without a namespace are left of the release. The controller has written into this one.
        cluster.kubectl(&["delete", "validatingwebhookconfigurations", "--all"]).unwrap();
        let (succeeds, output) = upgrade(cluster, &helm, "");
        assert!(succeeds, "{output}");

        let before = installed(cluster);
        let overlapping = "ipAddressPools: [{name: twice, addresses: [10.10.52.128/25]}]\nspeaker: {logLevel: debug}";
        let (succeeds, output) = upgrade(cluster, &helm, overlapping);
        assert!(!succeeds && output.contains("denied the request") && output.contains("overlaps"), "{output}");
        assert_eq!(installed(cluster), before);

        let (succeeds, output) = upgrade(cluster, &helm, "l2Advertisements: [{name: lan, ipAddressPools: [defualt]}]");
        assert!(succeeds && output.matches("ipAddressPools[0] = defualt").count() == 1, "{output}");

        // The previous revision is the refused one. Helm would stay at `pending-rollback` after a failed hook.
        let before = installed(cluster);
        let rollback = cluster.try_helm(&helm, &["rollback", "ferrolb", "--namespace", NAMESPACE], "").unwrap();
        assert!(!rollback.status.success());
        assert_eq!(installed(cluster)[0], before[0]);
        let (succeeds, output) = upgrade(cluster, &helm, "");
        assert!(succeeds, "{output}");
    }
    assert_eq!(stage.addresses(WEB), addresses);
}

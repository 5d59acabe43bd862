//! `validate` with several paths, and with the folders of a repository.

use super::*;

const BASE: &str = "ipAddressPools: [{name: a, addresses: [10.0.0.0/24]}, {name: b, addresses: [10.0.1.0/24]}]
l2Advertisements: [{name: all}]
prometheus: {podMonitor: {enabled: true}, rbacPrometheus: false}
";
const SECRET: &str =
    "{apiVersion: v1, kind: Secret, metadata: {name: db}, type: kubernetes.io/basic-auth, stringData: {password: x}}\n";

/// The exit code and the output of `validate` for some paths among files.
fn validate(files: &[(&str, &str)], paths: &[&str]) -> (i32, String) {
    let folder = tempfile::tempdir().unwrap();
    for (name, text) in files {
        let path = folder.path().join(name);
        fs::create_dir_all(path.parent().unwrap()).unwrap();
        fs::write(path, text).unwrap();
    }
    let mut command = Command::new(env!("CARGO_BIN_EXE_ferrolb"));
    command.env_remove("FERROLB_NAMESPACE").env_remove("METALLB_NAMESPACE").current_dir(folder.path());
    let output = command.arg("validate").args(paths).output().unwrap();
    (output.status.code().unwrap(), stdout_of(&output) + &stderr_of(&output))
}

#[test]
fn values_files_merge_in_their_order_as_in_helm() {
    for (overlay, code, expected) in [
        ("ipAddressPools: [{name: a, addresses: [10.0.0.0/25]}]", 0, "valid: 1 pool, 1 L2 advertisement"),
        ("l2Advertisements: null", 0, "valid: 2 pools, 0 L2 advertisements"),
        ("prometheus: {serviceMonitor: {enabled: true}}", 2, "keep one of them"),
        ("prometheus: {serviceMonitor: {enabled: true}, podMonitor: {enabled: false}}", 0, "valid: 2 pools"),
        ("controller: {replicsa: 2}", 2, "Values base.yaml + prod.yaml: controller.replicsa"),
    ] {
        let (found, printed) = validate(&[("base.yaml", BASE), ("prod.yaml", overlay)], &["base.yaml", "prod.yaml"]);
        assert!(found == code && printed.contains(expected), "{overlay}: {printed}");
    }

    let files = [("base.yaml", BASE), ("wrong.yaml", "ipAddressPools: [{name: a, addresses: [nonsense]}]")];
    assert_eq!(validate(&files, &["wrong.yaml", "base.yaml"]).0, 0);
    assert_eq!(validate(&files, &["base.yaml", "wrong.yaml"]).0, 2);
}

#[test]
fn files_and_folders_are_one_cluster_and_each_file_counts_once() {
    let pool = |name: &str, range: &str| format!("ipAddressPools: [{{name: {name}, addresses: [{range}]}}]");
    let files = [("a/values.yaml", BASE), ("b/values.yaml", &pool("c", "10.0.2.0/24")), ("b/all.yaml", CLUSTER)];
    for paths in [&["a", "b"][..], &["a/values.yaml", "b/"], &[".", "a/values.yaml"], &["b", "a", "b", "."]] {
        let (code, printed) = validate(&files, paths);
        assert!(code == 0 && printed.contains("3 pools, 1 L2 advertisement, 1 service"), "{paths:?}: {printed}");
    }

    let (code, printed) = validate(&[files[0], ("b/values.yaml", &pool("c", "10.0.0.0/25"))], &["a", "b"]);
    assert!(code == 2 && printed.contains("b/values.yaml") && printed.contains("overlaps"), "{printed}");
    let (code, printed) = validate(&files, &["a", "missing"]);
    assert!(code == 2 && printed.contains("missing"), "{printed}");
}

#[test]
fn the_values_of_another_chart_in_a_folder_are_left_out() {
    let files = [("lb/values.yaml", BASE), ("ingress/values.yaml", "controller: {ingressClass: nginx}")];
    let (code, printed) = validate(&files, &["."]);
    assert!(code == 0 && printed.contains("ingress/values.yaml") && printed.contains("1 left out"), "{printed}");
    assert_eq!(validate(&files, &["ingress/values.yaml"]).0, 2);
}

#[test]
fn two_secrets_of_one_name_are_a_problem_only_if_the_configuration_uses_them() {
    let files = [("values.yaml", BASE), ("shop/secret.yaml", SECRET), ("blog/secret.yaml", SECRET)];
    assert_eq!(validate(&files, &["."]).0, 0);

    for user in [
        "bgpPeers: [{name: tor, myASN: 1, peerASN: 2, peerAddress: 192.0.2.1, passwordSecret: {name: db}}]",
        "routeDistribution: {enabled: true, passwordSecret: db}",
    ] {
        let (code, printed) = validate(&[&files[..], &[("bgp.yaml", user)]].concat(), &["."]);
        assert!(code == 2 && printed.contains("remove one of the two"), "{printed}");
    }
}

//! Selected peers, reverse peerings, AS numbers and passwords.

use super::{Cluster, all, peers, sent};

/// Node `a` is a leaf and `b` a spine; there is no mesh.
fn labelled() -> Cluster {
    Cluster::of([("", "role: leaf"), ("", "role: spine"), ("", "")]).with(
        "BGPConfiguration",
        "default",
        "nodeToNodeMeshEnabled: false",
    )
}

#[test]
fn selected_nodes_have_the_reverse_sessions_with_the_same_options_unless_that_is_manual() {
    let cluster = |reverse: &str| {
        let peer = format!(
            "nodeSelector: role == 'leaf', peerSelector: role == 'spine', ttlSecurity: 255, reversePeering: {reverse}"
        );
        labelled().with("BGPConfiguration", "node.b", "listenPort: 900").with("BGPPeer", "up", &peer)
    };
    let [leaf, spine, other] = ["a", "b", "c"].map(|node| cluster("Auto").plan(node));
    assert_eq!(peers(&leaf), ["172.16.0.2:900", "[fd01::2]:900"]);
    assert_eq!(peers(&spine), ["172.16.0.1", "fd01::1"]);
    assert_eq!([&leaf, &spine].map(|plan| all(plan, "peers", "ttlSecurity")), [["255"; 2]; 2]);
    assert_eq!(peers(&other), [""; 0]);
    assert_eq!(peers(&cluster("Manual").plan("b")), [""; 0]);
}

#[test]
fn a_node_that_two_peers_select_has_the_sessions_of_the_global_one() {
    let plan = labelled()
        .with("BGPPeer", "a-here", "node: a, peerSelector: role == 'spine', keepaliveTime: 5s")
        .with("BGPPeer", "everywhere", "peerSelector: role == 'spine', keepaliveTime: 7s")
        .plan("a");
    assert_eq!(all(&plan, "peers", "keepaliveTime"), ["7"; 2]);
}

#[test]
fn as_number_zero_is_absent() {
    let plan = labelled().with("BGPPeer", "up", "peerSelector: role == 'spine', peerIP: '', asNumber: 0").plan("a");
    assert_eq!(all(&plan, "peers", "asn"), ["64512"; 2]);
}

#[test]
fn a_daemon_of_another_as_at_the_address_of_a_node_does_not_have_the_nodes_port() {
    let cluster = labelled().with("BGPConfiguration", "node.b", "listenPort: 900");
    assert_eq!(peers(&cluster.with("BGPPeer", "frr", "peerIP: 172.16.0.2, asNumber: 65001").plan("a")), ["172.16.0.2"]);
}

#[test]
fn a_node_with_its_own_as_is_an_external_peer_in_the_mesh() {
    let cluster = Cluster::of([("", ""), ("", ""), ("projectcalico.org/ASNumber: '1.10'", "")]).pool("");
    let plan = cluster.plan_with("a", "[{prefix: 10.1.2.0/26, from: 172.16.0.2}]");
    assert_eq!(all(&plan, "peers", "asn"), ["64512", "64512", "65546", "65546"]);
    let expected = ["10.1.1.0/26", "10.1.2.0/26"].map(|prefix| format!("{prefix} via 172.16.0.1 path [64512] pref 0"));
    assert_eq!(sent(&plan, "172.16.0.3"), expected);
}

#[test]
fn a_local_as_number_replaces_that_of_the_node() {
    let plan = labelled().with("BGPPeer", "tor", "peerIP: 192.0.2.1, asNumber: 64512, localASNumber: 65100").plan("a");
    assert_eq!(sent(&plan, "192.0.2.1"), ["10.1.1.0/26 via 172.16.0.1 path [65100] pref 0"]);
}

#[test]
fn the_mesh_and_each_peer_have_their_own_password() {
    let reference = |secret: &str, key: &str| format!("{{secretKeyRef: {{name: {secret}, key: {key}}}}}");
    let secret = |name: &str| {
        format!(
            "apiVersion: v1, kind: Secret, metadata: {{name: {name}, namespace: kube-system}}, stringData: {{k: hush, l: hush-2}}"
        )
    };
    let cluster = Cluster::plain()
        .with("BGPConfiguration", "default", &format!("nodeMeshPassword: {}", reference("nodes", "k")))
        .with("BGPPeer", "one", &format!("peerIP: 192.0.2.1, password: {}", reference("routers", "k")))
        .with("BGPPeer", "two", &format!("peerIP: 192.0.2.2, password: {}", reference("routers", "l")))
        .and(&secret("routers"));
    let error = cluster.refusal("");
    assert!(error.contains("nodeMeshPassword") && error.contains("there is no Secret \"nodes\""), "{error}");
    let plan = cluster.and(&secret("nodes")).plan("a");
    for (peer, secret, key) in [(0, "nodes", "k"), (2, "routers", "k"), (3, "routers", "l")] {
        assert_eq!(plan["peers"][peer]["password"], serde_json::json!({"secret": secret, "key": key}));
    }
    assert!(!plan.to_string().contains("hush"));
}

#[test]
fn a_peer_of_local_workloads_is_named_as_without_effect() {
    let cluster = Cluster::plain().with("BGPPeer", "machines", "localWorkloadSelector: has(bgp), asNumber: 65001");
    let output = cluster.run("a", "", "json");
    let warning = String::from_utf8(output.stderr).unwrap();
    assert!(
        output.status.success() && warning.contains("machines") && warning.contains("localWorkloadSelector"),
        "{warning}"
    );
}

//! BGP by custom resources that come in the wrong order, with a password in a Secret and a router on a port of its own.

use serde_json::Value;

use super::{API, all_sessions, listed, on_router, remove, routed, routed_to, serve, sessions, vtysh};
use crate::common::{NAMESPACE, Stage, VALUES};

/// Peers, and what announces to them; everything that they refer to is missing.
const FIRST: &str = "
apiVersion: metallb.io/v1beta2
kind: BGPPeer
metadata: {name: frr, namespace: ferrolb-system}
spec: {myASN: 64512, peerASN: 64601, peerAddress: 10.10.0.4, passwordSecret: {name: routers}}
---
apiVersion: metallb.io/v1beta2
kind: BGPPeer
metadata: {name: bird, namespace: ferrolb-system}
spec: {myASN: 64512, peerASN: 64602, peerAddress: 10.10.0.5, peerPort: 180, passwordSecret: {name: routers}, bfdProfile: patient}
---
apiVersion: metallb.io/v1beta1
kind: BGPAdvertisement
metadata: {name: routed, namespace: ferrolb-system}
spec: {ipAddressPools: [routed], communities: [tier]}
";
/// Resources that are created later, except the Secret.
const LATER: &str = "
apiVersion: metallb.io/v1beta1
kind: Community
metadata: {name: names, namespace: ferrolb-system}
spec: {communities: [{name: tier, value: \"64512:100\"}]}
---
apiVersion: metallb.io/v1beta1
kind: BFDProfile
metadata: {name: patient, namespace: ferrolb-system}
spec: {receiveInterval: 1000, transmitInterval: 1000}
---
apiVersion: metallb.io/v1beta1
kind: IPAddressPool
metadata: {name: routed, namespace: ferrolb-system}
spec: {autoAssign: false, addresses: [10.20.0.0/24, \"fd00:10:20::/112\"]}
";
const PASSWORD: &str = "correct-horse-battery";

/// Writes the Secret of the passwords.
fn secret(stage: &Stage, password: &str) {
    let text = format!(
        "apiVersion: v1\nkind: Secret\nmetadata: {{name: routers, namespace: {NAMESPACE}}}\n\
         type: kubernetes.io/basic-auth\nstringData: {{username: nobody, password: {password}}}\n"
    );
    stage.cluster.apply(&text).unwrap();
}

/// Makes both routers ask for the password, and BIRD listen on port 180; or undoes that.
fn guard_routers(stage: &Stage, guarded: bool) {
    let no = if guarded { "" } else { "no " };
    let line = format!("{no}neighbor nodes password {PASSWORD}");
    vtysh(stage, &["configure terminal", "router bgp 64601", &line]);
    let edit = if guarded {
        format!("s/local as 64602;/local port 180 as 64602; password \"{PASSWORD}\";/")
    } else {
        "s/local port 180 as 64602; password .*;/local as 64602;/".to_owned()
    };
    on_router(stage, "tor-2", &["sed", "-i", &edit, "/run/lab/tor-2/bird.conf"]);
    on_router(stage, "tor-2", &["birdc", "-s", "/run/lab/tor-2/bird.ctl", "configure"]);
}

/// Removes all objects of this module.
fn clear(stage: &Stage) {
    for kind in ["bgppeers", "bgpadvertisements", "bfdprofiles", "communities", "ipaddresspools"] {
        let all = ["delete", &format!("{kind}.metallb.io"), "--all", "--namespace", NAMESPACE];
        // The webhook knows a moment later that a profile is not used any more.
        stage.cluster.wait_for(&format!("{kind} are gone"), |cluster| cluster.kubectl(&all).ok()).unwrap();
    }
    let secret = ["delete", "secret", "routers", "--ignore-not-found", "--namespace", NAMESPACE];
    stage.cluster.kubectl(&secret).unwrap();
    guard_routers(stage, false);
}

/// Number of segments that a router has dropped because of a wrong TCP MD5 signature.
fn wrong_digests(stage: &Stage, router: &str) -> u64 {
    let text = on_router(stage, router, &["nstat", "-asz", "TcpExtTCPMD5Failure"]);
    let count = text.lines().find_map(|line| line.strip_prefix("TcpExtTCPMD5Failure")?.split_whitespace().next());
    count.unwrap().parse().unwrap()
}

#[test]
fn resources_in_any_order_become_sessions_with_a_password() {
    let Some(stage) = routed() else { return };
    stage.cluster.install(VALUES, &[]).unwrap();
    guard_routers(&stage, true);
    let applied = stage.cluster.try_kubectl(&["apply", "--filename", "-"], FIRST).unwrap();
    let warnings = String::from_utf8_lossy(&applied.stderr).into_owned();
    assert!(applied.status.success(), "{warnings}");
    for missing in ["passwordSecret", "bfdProfile", "communities"] {
        assert!(warnings.contains(missing), "{missing}: {warnings}");
    }
    stage
        .cluster
        .wait_for("every speaker's state says what is missing", |_| {
            let speakers = ["--selector", "metallb.io/component-type=speaker"];
            let states = listed(&stage, "configurationstates", &speakers);
            let says = |state: &Value| state.to_string().contains("routers");
            (states.len() == stage.cluster.speaker_nodes().len() && states.iter().all(says)).then_some(())
        })
        .unwrap();
    stage.cluster.apply(LATER).unwrap();
    serve(&stage, "Cluster");
    let addresses = [stage.address(API)];

    secret(&stage, "wrong");
    for router in super::ROUTERS {
        let refused = |stage: &Stage| (wrong_digests(stage, router) > 0).then_some(());
        stage.cluster.wait_for(&format!("{router} refuses the wrong password"), |_| refused(&stage)).unwrap();
    }
    routed_to(&stage, &addresses, &[]);
    secret(&stage, PASSWORD);
    routed_to(&stage, &addresses, &stage.nodes());
    all_sessions(&stage, "the speakers report their sessions", 2, |peer| peer["state"] == "Established");

    let local: Vec<String> =
        sessions(&stage)["node-1"].iter().map(|peer| peer["session"]["local"].to_string()).collect();
    assert!(local.iter().all(|local| local.starts_with("\"10.10.0.11:")), "from the node's InternalIP: {local:?}");
    let route = vtysh(&stage, &["show bgp ipv4 unicast 10.20.0.0/32 json"]);
    assert!(route.contains("64512:100"), "{route}");
    let route = on_router(&stage, "tor-2", &["birdc", "-s", "/run/lab/tor-2/bird.ctl", "show route all 10.20.0.0/32"]);
    assert!(route.contains("(64512,100)"), "{route}");

    let used = ["delete", "bfdprofile", "patient", "--namespace", NAMESPACE];
    let refused = stage.cluster.kubectl(&used).unwrap_err().to_string();
    assert!(refused.contains("failed to delete BFDProfile patient, used by BGPPeer bird"), "{refused}");
    remove(&stage, &addresses);
    stage
        .cluster
        .wait_for("its statuses are gone with it", |_| {
            listed(&stage, "servicebgpstatuses", &[]).is_empty().then_some(())
        })
        .unwrap();
    clear(&stage);
}

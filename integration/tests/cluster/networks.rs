//! Services in a second network behind a stateful router, on a cluster of their own with kube-proxy in either mode.

#![expect(clippy::unwrap_used, reason = "a helper of tests may fail the test")]

use std::net::{IpAddr, SocketAddr};

use ferrolb_lab::cluster::{Cluster, Options, ProxyMode, web};
use ferrolb_lab::{Family, Flow, Router, Traffic, missing_routers};

use crate::cni::POD_NETWORK;
use crate::common::{Stage, can_run, heavy_load, say};
use crate::pods::in_pod;

const VALUES: &str = "
speaker: {gossip: {profile: relaxed}}
ipAddressPools:
- {name: near, addresses: [10.30.0.128/26, 'fd00:10:30::52:0/112']}
- {name: routed, addresses: [10.20.0.0/24, 'fd00:10:20::/112']}
l2Advertisements: [{name: near, ipAddressPools: [near]}]
bgpAdvertisements: [{name: routed, ipAddressPools: [routed]}]
bgpPeers:
- {name: v4, myASN: 64512, peerASN: 64601, peerAddress: 10.30.0.1, holdTime: 9s}
- {name: v6, myASN: 64512, peerASN: 64601, peerAddress: 'fd00:10:30::1', holdTime: 9s}
";
const RETURN_PATH: &str = "returnPath: {enabled: true, gateways: [10.30.0.1, 'fd00:10:30::1']}\n";

/// Three nodes, of which node-3 is not in the second network.
fn up(proxy: ProxyMode) -> Option<Stage> {
    let routers = vec![Router::Frr];
    if let Some(missing) = missing_routers(&routers).first() {
        ferrolb_lab::skip(missing);
        return None;
    }

    let options = Options { family: Family::Dual, networks: 2, routers, proxy, ..Options::default() };
    let stage = Stage::new(can_run().then(|| Cluster::up(&options).unwrap())?);
    shell(&stage, "node-3", "ip link delete eth1");
    Some(stage)
}

#[track_caller]
fn shell(stage: &Stage, host: &str, script: &str) -> String {
    let output = stage.cluster.lab().exec(host, &["sh", "-ec", script]).unwrap();
    assert!(output.status.success(), "{host}: {script}: {output:?}");
    String::from_utf8(output.stdout).unwrap()
}

/// Creates a dual-stack Service for the pods of `app`, and returns its addresses.
fn expose(stage: &Stage, name: &str, app: &str, pool: &str, policy: &str) -> Vec<IpAddr> {
    let spec = format!("  ipFamilyPolicy: RequireDualStack\n  externalTrafficPolicy: {policy}\n");
    let manifests = web(name, &format!("metallb.io/address-pool: {pool}"), &spec);
    let (_, service) = manifests.split_once("---\n").unwrap();
    stage.cluster.apply(&service.replace(&format!("app: {name}"), &format!("app: {app}"))).unwrap();
    stage.addresses(&format!("default/{name}"))
}

/// Starts pods; `placement` replaces their node selector.
fn deploy(stage: &Stage, app: &str, placement: &str) {
    let manifests = web(app, "", "").replace("nodeSelector: {web: \"yes\"}", placement);
    stage.cluster.apply(manifests.split_once("---\n").unwrap().0).unwrap();
    stage.cluster.kubectl(&["rollout", "status", &format!("daemonset/{app}"), "--timeout=3m"]).unwrap();
}

fn all_answer(stage: &Stage, addresses: &[IpAddr]) {
    for address in addresses {
        let answers = |_: &Cluster| stage.ask(*address).starts_with("node-").then_some(());
        stage.cluster.wait_for(&format!("{address} answers"), answers).unwrap();
        shell(stage, "client", &format!("ping -c 1 -w 60 {address}"));
    }
}

fn return_path(proxy: ProxyMode) {
    let _load = heavy_load();
    let Some(stage) = up(proxy) else { return };
    let install = |values: &[&str], flags: &[&str]| {
        stage.cluster.install(&values.concat(), flags).unwrap();
        stage.speakers_are_whole();
    };
    install(&[VALUES], &[]);

    // The endpoint is on the owner, on another node, or in the host's network.
    let mut addresses = Vec::new();
    for (app, placement, policy) in [
        ("web", "nodeSelector: {}", "Local"),
        ("remote", "nodeSelector: {kubernetes.io/hostname: node-3}", "Cluster"),
        ("host", "hostNetwork: true", "Local"),
    ] {
        deploy(&stage, app, placement);
        for pool in ["near", "routed"] {
            addresses.extend(expose(&stage, &format!("{app}-{pool}"), app, pool, policy));
        }
    }
    let targets: Vec<SocketAddr> = addresses.iter().map(|address| (*address, 80).into()).collect();
    for address in &addresses {
        stage.cluster.proxies_have(*address).unwrap();
    }
    let all_at_once: Vec<String> =
        targets.iter().map(|target| format!("curl --silent --max-time 5 http://{target} &")).collect();
    assert_eq!(shell(&stage, "client", &format!("{} wait", all_at_once.concat())), "");

    install(&[VALUES, RETURN_PATH], &[]);
    all_answer(&stage, &addresses);
    let mut flows = stage.cluster.lab().flows().unwrap();
    flows.open(&targets, &[Traffic::Idle, Traffic::Busy]).unwrap();
    assert!(flows.check().unwrap().iter().all(Flow::works));

    // An update of all speakers, which also turns masquerading on.
    install(&[VALUES, RETURN_PATH, POD_NETWORK], &[]);
    let flows = flows.check().unwrap();
    assert!(flows.iter().all(Flow::works), "{flows:#?}");
    shell(&stage, "node-1", "nft list table ip ferrolb-masquerade");
    all_answer(&stage, &addresses);
    for inside in [String::new(), in_pod(&stage, "node-1").join(" ")] {
        for target in &targets {
            shell(&stage, "node-1", &format!("{inside} curl --silent --max-time 30 http://{target}"));
        }
    }
    say(&format!("{proxy:?}: {} addresses answer, and {} connections have survived", targets.len(), flows.len()));

    stage.cluster.uninstall().unwrap();
    for node in stage.cluster.speaker_nodes() {
        let left = shell(&stage, &node, "nft list tables; ip rule; ip -6 rule; ip route show table all");
        assert!(!left.contains("ferrolb") && !left.contains(" 179"), "{node}: {left}");
    }
}

#[test]
#[ignore = "takes minutes: make soak"]
fn replies_leave_by_the_link_of_their_request_with_iptables() {
    return_path(ProxyMode::Iptables);
}

#[test]
fn replies_leave_by_the_link_of_their_request_with_nftables() {
    return_path(ProxyMode::Nftables);
}

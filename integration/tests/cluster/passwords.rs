//! The upgrade from 0.5.0 moves the passwords of the values into Secrets, while pods reach each other only through a router.

#![expect(clippy::unwrap_used, reason = "helpers of tests may fail the test")]

use std::collections::BTreeMap;

use ferrolb_lab::cluster::{Cluster, Options, web};
use ferrolb_lab::releases::Release;
use ferrolb_lab::{Family, Router};
use serde_json::{Value, json};

use crate::common::{NAMESPACE, Stage, WEB, can_run, heavy_load, say};
use crate::pods::without_loss;
use crate::routes::shell;
use crate::upgrade::versions;

const PASSWORD: &str = "0123:of-the-values";
/// The subnet of each node: its number and the router's in it, and the number of host bits.
const SUBNETS: [(&str, u8, u8, u8); 3] = [("control", 2, 4, 3), ("node-1", 11, 10, 1), ("node-2", 12, 13, 1)];
const ROUTERS: [(&str, u32); 2] = [("tor-1", 64601), ("tor-2", 64602)];

fn vtysh(stage: &Stage, router: &str, commands: &str) -> String {
    shell(stage, router, &format!("vtysh --vty_socket /run/lab/{router} --config_dir /run/lab/{router} {commands}"))
}

/// Gives each node a subnet of its own. Only tor-1 connects them.
fn split_network(stage: &Stage) {
    for (node, number, router, bits) in SUBNETS {
        let (ipv4, ipv6) = (32 - bits, 128 - bits);
        let addresses = format!(
            "ip address replace 10.10.0.{router}/16 dev eth0; ip address replace fd00:10:10::{router}/64 dev eth0 nodad"
        );
        shell(stage, "tor-1", &addresses);
        let script = format!(
            "ip address flush dev eth0 scope global
            ip address add 10.10.0.{number}/{ipv4} dev eth0
            ip address add fd00:10:10::{number}/{ipv6} dev eth0 nodad
            ip -4 route replace default via 10.10.0.{router}
            ip -6 route replace default via fd00:10:10::{router}"
        );
        shell(stage, node, &script);
    }
    stage.cluster.lab().partition(&SUBNETS.map(|(node, ..)| vec![node])).unwrap();
    shell(stage, "client", "ip route replace 10.20.0.0/24 via 10.10.0.4");
}

/// Values with a session of each family with tor-1. Speakers are replaced only on request.
fn values() -> Value {
    let mut peers = Vec::new();
    for (node, _, router, _) in SUBNETS {
        for (family, subnet) in [("ipv4", "10.10.0."), ("ipv6", "fd00:10:10::")] {
            peers.push(json!({
                "name": format!("{node}-{family}"), "myASN": 64512, "peerASN": 64601, "peerAddress": format!("{subnet}{router}"),
                "password": PASSWORD, "enableGracefulRestart": true,
                "nodeSelectors": [{ "matchLabels": { "kubernetes.io/hostname": node } }],
            }));
        }
    }
    json!({
        "routeDistribution": { "enabled": true },
        "speaker": { "updateStrategy": { "type": "OnDelete" }, "gossip": { "profile": "safe" } },
        "ipAddressPools": [{ "name": "routed", "addresses": ["10.20.0.0/24"] }],
        "bgpAdvertisements": [{ "name": "all" }],
        "bgpPeers": peers,
    })
}

/// Waits until the routers have this number of sessions, and returns how often each has ended.
fn drops(stage: &Stage, sessions: usize) -> BTreeMap<String, u64> {
    let established = |_: &_| {
        let mut drops = BTreeMap::new();
        for (router, _) in ROUTERS {
            let neighbors: Value = serde_json::from_str(&vtysh(stage, router, "-c 'show bgp neighbors json'")).ok()?;
            for (address, neighbor) in neighbors.as_object()?.iter().filter(|(_, it)| it["bgpState"] == "Established") {
                drops.insert(format!("{router} {address}"), neighbor["connectionsDropped"].as_u64()?);
            }
        }
        (drops.len() == sessions).then_some(drops)
    };
    stage.cluster.wait_for(&format!("the routers have {sessions} sessions"), established).unwrap()
}

/// Waits until this number of nodes advertise the Service with a community.
fn wait_for_community(stage: &Stage, nodes: usize) {
    let has_paths = |_: &_| {
        let paths = vtysh(stage, "tor-1", "-c 'show bgp ipv4 unicast 10.20.0.0/32'");
        (paths.matches("Community: 64512:7").count() == nodes).then_some(())
    };
    stage.cluster.wait_for(&format!("{nodes} paths have the community"), has_paths).unwrap();
}

fn config_maps_have_password(cluster: &Cluster) -> bool {
    cluster.get(&["configmaps", "--namespace", NAMESPACE]).unwrap().to_string().contains(PASSWORD)
}

#[test]
fn an_upgrade_from_0_5_0_resets_no_session_for_a_password_and_parts_no_pods_behind_a_router() {
    let Some(release) = Release::previous() else { return };
    if !can_run() {
        return;
    }
    let _load = heavy_load();
    let options = Options { nodes: 2, family: Family::Dual, routers: vec![Router::Frr; 2], ..Options::default() };
    let stage = &Stage::new(Cluster::up(&options).unwrap());
    let cluster = &stage.cluster;
    let old_chart = release.chart.to_str().unwrap();

    split_network(stage);
    for (router, asn) in ROUTERS {
        vtysh(stage, router, &format!("-c configure -c 'router bgp {asn}' -c 'neighbor nodes password {PASSWORD}'"));
    }
    cluster.load_image(&release.image).unwrap();
    cluster.install_chart(old_chart, &values().to_string(), &[]).unwrap();
    cluster.kubectl(&["label", "nodes", "--all", "web=yes"]).unwrap();
    cluster.apply(&web("web", "", "")).unwrap();
    stage.web_on(&stage.nodes());
    stage.speakers_are_whole();

    let change = || {
        // The community shows that the old speakers have read the new ConfigMap.
        let before = drops(stage, 6);
        let community = r#"--set-json=bgpAdvertisements=[{"name": "all", "communities": ["64512:7"]}]"#;
        cluster.install("", &["--reuse-values", community]).unwrap();
        wait_for_community(stage, 2);
        assert!(!config_maps_have_password(cluster));
        assert_eq!(drops(stage, 6), before);

        cluster.helm(&["rollback", "ferrolb", "--namespace", NAMESPACE], "").unwrap();
        wait_for_community(stage, 0);
        assert!(config_maps_have_password(cluster));
        assert_eq!(drops(stage, 6), before);

        // Old speakers do not know the Secret of a legacy peer, and keep their last configuration.
        let peer = json!({ "my-asn": 64512, "peer-asn": 64602, "peer-address": "10.10.0.5", "ebgp-multihop": true, "password": PASSWORD });
        let inline = json!({ "configInline": { "peers": [peer] } }).to_string();
        cluster.install_chart(old_chart, &inline, &["--reuse-values"]).unwrap();
        let before = drops(stage, 9);
        cluster.install("", &["--reuse-values"]).unwrap();
        let have_read = |cluster: &Cluster| {
            let states = cluster.get(&["configurationstates", "--namespace", NAMESPACE]).ok()?;
            let has_read = |state: &&Value| state["status"].to_string().contains("password-secret");
            (states["items"].as_array()?.iter().filter(has_read).count() == SUBNETS.len()).then_some(())
        };
        cluster.wait_for("the old speakers have read the ConfigMap", have_read).unwrap();
        assert!(!config_maps_have_password(cluster));
        assert_eq!(drops(stage, 9), before);

        // Each session ends once, with its speaker.
        cluster.install("", &["--reuse-values", "--set=speaker.updateStrategy.type=RollingUpdate"]).unwrap();
        stage.speakers_are_whole();
        stage.configuration_is_reported();
        let once: BTreeMap<_, _> = before.into_iter().map(|(session, drops)| (session, drops + 1)).collect();
        assert_eq!(drops(stage, 9), once);
    };
    let report = stage.under_load(stage.address(WEB), |stage| without_loss(stage, "upgrade", &stage.nodes(), change));
    say(&format!("upgrade behind a router: {} of {} connections lost", report.failures, report.attempts));
    assert_eq!(report.failures, 0, "{report:?}");
    assert!(versions(cluster).iter().all(|version| version.ends_with(env!("CARGO_PKG_VERSION"))));
}

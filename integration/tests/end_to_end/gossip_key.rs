//! A speaker that distributes routes and has no gossip encryption key.

use std::net::IpAddr;

use ferrolb_lab::{Api, Family, Lab, Options, RouteMode, apiserver};
use serde_json::Value;

use crate::bgp;
use crate::common::{WEB, ferrolb, lab_with, nodes, run, settled_owner, shell, wait_for_members};
use crate::routes::reaches;

/// Routes, a pool in layer 2, and one for a router.
const VALUES: &str = "
routeDistribution: {enabled: true}
ipAddressPools:
- {name: default, addresses: [10.10.52.0/24, 'fd00:10:10::52:0/112']}
- {name: routed, autoAssign: false, addresses: [10.20.0.0/24, 'fd00:10:20::/112']}
l2Advertisements: [{name: default, ipAddressPools: [default]}]
bgpAdvertisements: [{name: routed, ipAddressPools: [routed]}]
bgpPeers: [{name: bird, myASN: 64512, peerASN: 64602, peerAddress: 10.10.0.5}]
";

fn options(more_flags: &[&str]) -> Options {
    let speaker_flags = ["--health-probe-port=17472"].iter().chain(more_flags).map(ToString::to_string).collect();
    Options { family: Family::Dual, routes: Some(RouteMode::Mesh), speaker_flags, ..Options::default() }
}

/// Starts the speaker of node-2 again, without its key file and with a kernel that has no route to pods.
fn restart_without_key(lab: &Lab) {
    wait_for_members(lab, "node-2", 3);
    lab.stop("node-2").unwrap();
    shell(lab, "node-2", "rm /run/lab/node-2.key; ip route flush proto 179; ip -6 route flush proto 179");
    lab.start("node-2").unwrap();
}

/// Waits until `/readyz`, `status` and the log of node-2 name this cause, and checks that the speaker announces nothing in layer 2.
fn waits_because(lab: &Lab, cause: &str) {
    let says = |text: &str| text.contains("waits for the gossip encryption key") && text.contains(cause);
    let named = |lab: &Lab| {
        let (_, readiness) = run(lab, "node-2", &["curl", "--silent", "http://127.0.0.1:17472/readyz"]);
        let status = ferrolb(lab, "node-2", &["status", "--output", "json"]).ok()?;
        let log = lab.logs("speaker-node-2").ok()??;
        (says(&readiness) && says(&status) && says(&log)).then_some(status)
    };
    let status: Value = serde_json::from_str(&lab.wait_for(cause, named).unwrap()).unwrap();

    assert_eq!(status["ready"], false);
    let verdicts = status["services"].as_array().unwrap().iter().filter(|verdict| verdict["service"] == WEB);
    assert!(verdicts.map(|verdict| &verdict["announce"]).eq([false; 2].iter()), "{status}");
}

fn wait_until_ready(lab: &Lab) {
    let readiness = ["curl", "--silent", "--fail", "http://127.0.0.1:17472/readyz"];
    lab.wait_for("node-2 is ready", |lab| (run(lab, "node-2", &readiness).0 == Some(0)).then_some(())).unwrap();
    wait_for_members(lab, "node-1", 3);
}

#[test]
fn a_speaker_without_a_key_routes_and_advertises_and_joins_when_the_key_comes() {
    let Some(lab) = bgp::lab(Options { values: Some(VALUES.to_owned()), ..options(&[]) }) else { return };
    let vip = lab.wait_for_address(WEB).unwrap();
    bgp::service(&lab, "Cluster", &nodes(&lab));
    restart_without_key(&lab);

    waits_because(&lab, "No such file");
    reaches(&lab, "pod-2", 1);
    reaches(&lab, "pod-3", 2);
    let routed: IpAddr = "10.20.0.0".parse().unwrap();
    let has_all = |lab: &Lab| (lab.next_hops("tor-2", routed).ok()?.len() == 3).then_some(());
    lab.wait_for("the router has the Service by all nodes", has_all).unwrap();

    // Three reads of the file take longer than a speaker with a key waits for other members.
    for (content, cause) in [("", "there is no key"), ("not a key!", "not base64"), ("c2hvcnQ=", "has 5 bytes")] {
        shell(&lab, "node-2", &format!("echo '{content}' > /run/lab/node-2.key"));
        waits_because(&lab, cause);
    }
    let announcers = |lab: &Lab| Some(lab.announcers(vip).unwrap()).filter(|announcers| !announcers.is_empty());
    let announcers = lab.wait_for("the address is announced", announcers).unwrap();
    assert!(!announcers.contains(&"node-2".to_owned()), "{announcers:?}");

    shell(&lab, "node-2", "cp /run/lab/gossip.key /run/lab/node-2.key");
    wait_until_ready(&lab);
    settled_owner(&lab, vip);

    // The facts that the speaker had for gossip before its start have reached the others.
    let has_facts = |lab: &Lab| {
        let members: Vec<Value> =
            serde_json::from_str(&ferrolb(lab, "node-1", &["members", "--output", "json"]).ok()?).ok()?;
        members.iter().all(|member| member["version"].is_string()).then_some(())
    };
    lab.wait_for("node-1 knows the version of every member", has_facts).unwrap();
}

mod with_kubernetes {
    use super::*;

    fn apply_secret(lab: &Lab, key: &str) {
        let secret = format!(
            "{{apiVersion: v1, kind: Secret, metadata: {{name: gossip, namespace: ferrolb-system}}, stringData: {{node-2.key: '{key}'}}}}"
        );
        lab.apply("gossip.yaml", &secret).unwrap();
    }

    #[test]
    fn a_speaker_takes_its_key_from_the_secret_before_the_file_exists() {
        if apiserver::available().unwrap().is_none() {
            return;
        }
        let Some((lab, _)) = lab_with(Options { api: Api::Kube, ..options(&["--gossip-secret=gossip"]) }) else {
            return;
        };
        restart_without_key(&lab);

        waits_because(&lab, "there is no Secret gossip");
        reaches(&lab, "pod-2", 1);
        apply_secret(&lab, "not a key!");
        waits_because(&lab, "of the Secret gossip holds no usable keys");

        apply_secret(&lab, &run(&lab, "switch", &["cat", "/run/lab/gossip.key"]).1);
        wait_until_ready(&lab);
    }
}

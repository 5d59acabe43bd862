//! Tests of ECMP over all nodes: traffic, status objects and events, and the remaining next hops after a failure.

use std::collections::BTreeSet;
use std::net::IpAddr;
use std::path::Path;

use serde_json::{Value, json};

use super::{API, all_sessions, listed, on_router, remove, routed, routed_to, serve, sessions, values};
use crate::common::{NAMESPACE, Stage};
use crate::monitoring::prometheus_has_answers;
use crate::scraping::metrics_of_speakers;

/// Peers in both families with BFD. The hold time, of which both sides take the shorter one (FRR: 180 s), is longer than any
/// test waits, so only BFD can end a session in time.
const WATCHED: &str = "
bfdProfiles:
- {name: patient, receiveInterval: 1000, transmitInterval: 1000, detectMultiplier: 3}
bgpPeers:
- {name: frr-v4, myASN: 64512, peerASN: 64601, peerAddress: 10.10.0.4, bfdProfile: patient, holdTime: 240s}
- {name: frr-v6, myASN: 64512, peerASN: 64601, peerAddress: \"fd00:10:10::4\", bfdProfile: patient, holdTime: 240s}
- {name: bird-v4, myASN: 64512, peerASN: 64602, peerAddress: 10.10.0.5, bfdProfile: patient, holdTime: 240s}
- {name: bird-v6, myASN: 64512, peerASN: 64602, peerAddress: \"fd00:10:10::5\", bfdProfile: patient, holdTime: 240s}
";
/// Speakers that the label `away` keeps off a node; no taint does.
const SPEAKERS: &str = "
speaker:
  bfd: {realtime: true}
  affinity:
    nodeAffinity:
      requiredDuringSchedulingIgnoredDuringExecution:
        nodeSelectorTerms: [{matchExpressions: [{key: away, operator: DoesNotExist}]}]
";
const EXCLUDED: &str = "node.kubernetes.io/exclude-from-external-load-balancers";
/// Metrics of MetalLB's speakers and FRR's exporter, by peer.
const OF_BGP: [&str; 13] = [
    "metallb_bgp_session_up",
    "metallb_bgp_updates_total",
    "metallb_bgp_announced_prefixes_total",
    "metallb_bgp_pending_prefixes_total",
    "metallb_bgp_opens_sent",
    "metallb_bgp_opens_received",
    "metallb_bgp_notifications_sent",
    "metallb_bgp_updates_total_received",
    "metallb_bgp_keepalives_sent",
    "metallb_bgp_keepalives_received",
    "metallb_bgp_route_refresh_sent",
    "metallb_bgp_total_sent",
    "metallb_bgp_total_received",
];
const OF_BFD: [&str; 5] = [
    "metallb_bfd_session_up",
    "metallb_bfd_control_packet_input",
    "metallb_bfd_control_packet_output",
    "metallb_bfd_session_up_events",
    "metallb_bfd_session_down_events",
];

/// Installs the peers and waits until every node is at every router, watched by BFD.
fn watched(stage: &Stage, gossip_profile: &str) -> Vec<IpAddr> {
    let speakers = format!("{SPEAKERS}  gossip: {{profile: {gossip_profile}}}\n");
    stage.cluster.install(&values(&format!("{WATCHED}{speakers}")), &[]).unwrap();
    serve(stage, "Cluster");
    let addresses = stage.addresses(API);
    assert_eq!(addresses.len(), 2, "{addresses:?}");
    routed_to(stage, &addresses, &stage.nodes());
    // FRR begins with BFD some seconds after the session is up.
    all_sessions(stage, "BFD watches every session", 4, |peer| {
        peer["state"] == "Established" && peer["bfd"]["state"] == "Up"
    });
    addresses
}

#[test]
fn routers_have_ecmp_over_all_nodes_and_bfd_removes_one_that_dies() {
    let Some(stage) = routed() else { return };
    // A busy machine stalls speakers. With a faster profile, that rightly raises alerts for ten minutes or more.
    let addresses = watched(&stage, "safe");
    for address in &addresses {
        assert!(stage.ask(*address).starts_with("node-"), "{address}: {}", stage.ask(*address));
    }
    check_status_and_events(&stage);
    check_metrics(&stage);
    prometheus_has_answers(&stage);
    spread(&stage, &addresses);
    crate::manual::run_inline_commands(&stage, "frr-v4", "routed");

    stage.cluster.lab().kill("node-1").unwrap();
    routed_to(&stage, &addresses, &stage.others("node-1"));
    stage.cluster.lab().heal("node-1").unwrap();
    stage.speakers_are_whole();
    routed_to(&stage, &addresses, &stage.nodes());
    remove(&stage, &addresses);
}

/// Each node's object names the peers; it is restored after a change or deletion, and the event names node and protocol.
fn check_status_and_events(stage: &Stage) {
    let peers = json!(["bird-v4", "bird-v6", "frr-v4", "frr-v6"]);
    let of_it = ["--selector", "metallb.io/service-name=api,metallb.io/service-namespace=default"];
    let has_statuses = || {
        let statuses = listed(stage, "servicebgpstatuses", &of_it);
        let complete = statuses.iter().all(|status| status["status"]["peers"] == peers);
        let node = |status: &Value| status["metadata"]["labels"]["metallb.io/node"].to_string();
        let nodes: BTreeSet<String> = statuses.iter().map(node).collect();
        (complete && nodes.len() == stage.nodes().len()).then_some(())
    };
    stage.cluster.wait_for("every node's status names all peers", |_| has_statuses()).unwrap();
    let name = "bgp-default-api-node-2";
    let table = stage.cluster.kubectl(&["get", "servicebgpstatuses", name, "--namespace", NAMESPACE]).unwrap();
    let lines: Vec<Vec<&str>> = table.lines().map(|line| line.split_whitespace().collect()).collect();
    assert_eq!(lines[0], ["NAME", "NODE", "SERVICE", "NAME", "SERVICE", "NAMESPACE"]);
    assert_eq!(lines[1], [name, "node-2", "api", "default"]);
    stage.cluster.kubectl(&["delete", "servicebgpstatus", name, "--namespace", NAMESPACE]).unwrap();
    stage.cluster.wait_for("a status that was deleted is back", |_| has_statuses()).unwrap();
    let patch = r#"{"status":{"peers":["nobody"]}}"#;
    let change = ["patch", "servicebgpstatus", name, "--namespace", NAMESPACE, "--subresource=status", "--type=merge"];
    stage.cluster.kubectl(&[&change[..], &["--patch", patch]].concat()).unwrap();
    stage.cluster.wait_for("a status that was changed is as it was", |_| has_statuses()).unwrap();
    stage
        .cluster
        .wait_for("the event names node and protocol", |cluster| {
            let selector = "involvedObject.name=api,reason=nodeAssigned";
            let events = cluster.get(&["events", "--field-selector", selector]).ok()?;
            let message = "announcing from node \"node-2\" with protocol \"bgp\"";
            events["items"].as_array()?.iter().any(|event| event["message"] == message).then_some(())
        })
        .unwrap();
}

/// Every metric of MetalLB's is there for every peer under the names that dashboards and alerts know.
fn check_metrics(stage: &Stage) {
    // The chart grants it; a kernel that gives each control group a share of real-time gives pods none.
    let realtime = u8::from(!Path::new("/sys/fs/cgroup/cpu/cpu.rt_runtime_us").exists());
    for body in metrics_of_speakers(stage) {
        for peer in ["10.10.0.4:179", "[fd00:10:10::4]:179", "10.10.0.5:179", "[fd00:10:10::5]:179"] {
            for name in OF_BGP {
                assert!(body.contains(&format!("{name}{{peer=\"{peer}\"}} ")), "{name} of {peer}: {body}");
            }
            assert!(body.contains(&format!("metallb_bgp_session_up{{peer=\"{peer}\"}} 1\n")), "{peer}: {body}");
            let announced = format!("metallb_bgp_announced_prefixes_total{{peer=\"{peer}\"}} 1\n");
            assert!(body.contains(&announced), "{body}");
        }
        for (name, peer) in OF_BFD.into_iter().flat_map(|name| ["10.10.0.4", "fd00:10:10::5"].map(|peer| (name, peer)))
        {
            assert!(body.contains(&format!("{name}{{peer=\"{peer}\"}} ")), "{name} of {peer}: {body}");
        }
        let announced = "metallb_speaker_announced{ip=\"10.20.0.0\"";
        assert!(body.lines().any(|line| line.starts_with(announced) && line.contains("protocol=\"bgp\"")), "{body}");
        assert!(body.contains(&format!("ferrolb_bfd_realtime {realtime}\n")), "{body}");
    }
}

/// New connections reach pods on every node where none may leave the node that a router chose.
fn spread(stage: &Stage, addresses: &[IpAddr]) {
    serve(stage, "Local");
    routed_to(stage, addresses, &stage.nodes());
    for address in addresses {
        let mut seen = BTreeSet::new();
        stage
            .cluster
            .wait_for("every node has answered", |_| {
                seen.extend(stage.ask(*address).split_once('/').map(|(node, _)| node.to_owned()));
                stage.nodes().iter().all(|node| seen.contains(node)).then_some(())
            })
            .unwrap();
    }
    // A redirect would leave a cached route, by which later connections bypass the routers.
    let cached = on_router(stage, "client", &["sh", "-c", "ip route show cache; ip -6 route show cache"]);
    assert_eq!(cached, "", "the client ignores redirects");
    stage.cluster.serve_from(&["api"], &["node-2".to_owned()]).unwrap();
    routed_to(stage, addresses, &["node-2".to_owned()]);
    serve(stage, "Cluster");
    routed_to(stage, addresses, &stage.nodes());
}

#[test]
fn routers_leave_a_node_that_is_excluded_drained_or_without_speaker_and_no_connection_is_lost() {
    let Some(stage) = routed() else { return };
    let addresses = watched(&stage, "default");
    let count = || sessions(&stage)["node-2"].iter().map(|peer| peer["established"].clone()).collect::<Vec<_>>();
    let before = count();
    let report = stage.under_load(addresses[0], |stage| {
        stage.cluster.kubectl(&["label", "node", "node-2", &format!("{EXCLUDED}=")]).unwrap();
        routed_to(stage, &addresses, &stage.others("node-2"));
        stage.cluster.kubectl(&["label", "node", "node-2", &format!("{EXCLUDED}-")]).unwrap();
        routed_to(stage, &addresses, &stage.nodes());
        let drain = ["drain", "node-2", "--ignore-daemonsets", "--delete-emptydir-data", "--timeout", "2m"];
        stage.cluster.kubectl(&drain).unwrap();
        routed_to(stage, &addresses, &stage.others("node-2"));
        stage.cluster.kubectl(&["uncordon", "node-2"]).unwrap();
        routed_to(stage, &addresses, &stage.nodes());
    });
    assert_eq!(report.failures, 0, "{report:?}");
    assert_eq!(count(), before, "neither ends a session");

    let report = stage.under_load(addresses[0], |stage| {
        stage.cluster.kubectl(&["label", "node", "node-3", "away="]).unwrap();
        routed_to(stage, &addresses, &stage.others("node-3"));
        stage.cluster.kubectl(&["label", "node", "node-3", "away-"]).unwrap();
        stage.speakers_are_whole();
        routed_to(stage, &addresses, &stage.nodes());
    });
    assert_eq!(report.failures, 0, "{report:?}");
    remove(&stage, &addresses);
}

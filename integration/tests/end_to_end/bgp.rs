//! BGP with the real daemons on both sides: routes at FRR and BIRD and in their kernels, and a client behind them.

use std::collections::{BTreeMap, BTreeSet};
use std::io::{BufRead, BufReader};
use std::net::IpAddr;
use std::process::Stdio;
use std::time::Duration;

use ferrolb_lab::{Carrier, Family, Lab, Options, ProbeOptions, Router, skip};
use serde_json::Value;

use crate::common::{binary, client_is_served, ferrolb, kill_process, nodes, target};

/// The first addresses of the routed pool.
const VIPS: [&str; 2] = ["10.20.0.0", "fd00:10:20::"];
const ROUTERS: [&str; 2] = ["tor-1", "tor-2"];

/// Peers in both families that are watched by BFD. Within 3 s a silent node is gone, long before the hold time of 90 s has
/// passed, and no node seems silent because the machine is busy with other tests: the lab's own 150 ms is what a demo and
/// a bench are for.
const WATCHED: &str = "
configInline:
  address-pools:
  - {name: default, protocol: layer2, addresses: [10.10.52.0/24]}
  - {name: routed, protocol: bgp, auto-assign: false, addresses: [10.20.0.0/24, \"fd00:10:20::/112\"]}
  bfd-profiles:
  - {name: patient, receive-interval: 1000, transmit-interval: 1000, detect-multiplier: 3}
  peers:
  - {my-asn: 64512, peer-asn: 64601, peer-address: 10.10.0.4, bfd-profile: patient}
  - {my-asn: 64512, peer-asn: 64601, peer-address: \"fd00:10:10::4\", bfd-profile: patient}
  - {my-asn: 64512, peer-asn: 64602, peer-address: 10.10.0.5, bfd-profile: patient}
  - {my-asn: 64512, peer-asn: 64602, peer-address: \"fd00:10:10::5\", bfd-profile: patient}
";

fn watched() -> Options {
    Options { family: Family::Dual, values: Some(WATCHED.to_owned()), ..Options::default() }
}

/// A lab with FRR and BIRD; none, with the reason printed, where the machine cannot run one.
pub(crate) fn lab(options: Options) -> Option<Lab> {
    crate::common::up(Options { routers: vec![Router::Frr, Router::Bird], ..options })
}

/// Such a lab for peers without BFD. FRR 10.2 and 10.3.0 refuse a neighbor while its BFD is down (FRRouting/frr#18562).
pub(crate) fn lab_without_bfd(options: Options) -> Option<Lab> {
    let lab = lab(options)?;
    wait_for_frr(&lab);
    vtysh(&lab, &["configure terminal", "router bgp 64601", "no neighbor nodes bfd"]);
    Some(lab)
}

/// Waits until FRR's bgpd takes commands.
pub(crate) fn wait_for_frr(lab: &Lab) {
    let bgpd = ["vtysh", "--vty_socket", "/run/lab/tor-1", "-d", "bgpd", "-c", "show bgp summary"];
    lab.wait_for("FRR listens", |lab| lab.exec("tor-1", &bgpd).unwrap().status.success().then_some(())).unwrap();
}

/// A Service in the routed pool with endpoints on `nodes`, in the families of the lab.
pub(crate) fn service(lab: &Lab, policy: &str, nodes: &[String]) {
    let dual = lab.layout().family() == Family::Dual;
    let families = if dual {
        "ipFamilies: [IPv4, IPv6], ipFamilyPolicy: RequireDualStack, clusterIPs: [10.96.0.77, \"fd00:10:96::77\"]"
    } else {
        "ipFamilies: [IPv4]"
    };
    let mut text = format!(
        "apiVersion: v1\n\
         kind: Service\n\
         metadata: {{name: api, namespace: default, annotations: {{metallb.io/address-pool: routed}}}}\n\
         spec: {{type: LoadBalancer, externalTrafficPolicy: {policy}, clusterIP: 10.96.0.77, {families}, ports: [{{name: http, port: 80, targetPort: 8080}}]}}\n"
    );
    let slices: &[(&str, &str)] = if dual { &[("IPv4", "v4"), ("IPv6", "v6")] } else { &[("IPv4", "v4")] };
    for (kind, suffix) in slices {
        let endpoints = nodes.iter().map(|node| {
            let pod = lab.layout().node(node).unwrap().pod.clone().unwrap();
            let address = pod.addresses.iter().find(|address| address.is_ipv4() == (*kind == "IPv4")).unwrap();
            format!("{{addresses: [\"{address}\"], nodeName: {node}, conditions: {{ready: true, serving: true}}}}")
        });
        let slice = format!(
            "---\n\
             apiVersion: discovery.k8s.io/v1\n\
             kind: EndpointSlice\n\
             metadata: {{name: api-{suffix}, namespace: default, labels: {{kubernetes.io/service-name: api}}}}\n\
             addressType: {kind}\n\
             ports: [{{name: http, port: 8080, protocol: TCP}}]\n\
             endpoints: [{}]\n",
            endpoints.collect::<Vec<_>>().join(", ")
        );
        text.push_str(&slice);
    }
    lab.apply("api.yaml", &text).unwrap();
}

fn vips(lab: &Lab) -> Vec<IpAddr> {
    let count = if lab.layout().family() == Family::Dual { 2 } else { 1 };
    VIPS.iter().take(count).map(|vip| vip.parse().unwrap()).collect()
}

/// Waits until every router's kernel sends to exactly these nodes.
fn routed_to(lab: &Lab, expected: &[String]) {
    let expected: BTreeSet<String> = expected.iter().cloned().collect();
    for router in ROUTERS {
        for vip in vips(lab) {
            let what = format!("{router} has {vip} by {expected:?}");
            lab.wait_for(&what, |lab| (lab.next_hops(router, vip).unwrap() == expected).then_some(())).unwrap();
        }
    }
}

/// Runs commands in FRR's `vtysh`, and returns the output.
pub(crate) fn vtysh(lab: &Lab, commands: &[&str]) -> String {
    let mut command = vec!["vtysh", "--vty_socket", "/run/lab/tor-1"];
    command.extend(commands.iter().flat_map(|command| ["-c", command]));
    let output = lab.exec("tor-1", &command).unwrap();
    assert!(output.status.success(), "{output:?}");
    String::from_utf8(output.stdout).unwrap()
}

pub(crate) fn sessions(lab: &Lab, node: &str) -> Vec<Value> {
    let text = ferrolb(lab, node, &["bgp", "summary", "--output", "json"]).unwrap();
    let bgp: Value = serde_json::from_str(&text).unwrap();
    bgp["peers"].as_array().unwrap().clone()
}

/// The number of times that each session of a node has been established, once all are.
///
/// A busy FRR 8.4 sometimes closes its first session before it has taken any route, so tests compare with the numbers after that.
pub(crate) fn times_established(lab: &Lab, node: &str) -> BTreeMap<String, u64> {
    let count = |peer: &Value| {
        let times = peer["established"].as_u64().filter(|_| peer["state"] == "Established")?;
        Some((peer["name"].as_str()?.to_owned(), times))
    };
    lab.wait_for("all sessions are established", |lab| {
        let counts: BTreeMap<String, u64> = sessions(lab, node).iter().map(count).collect::<Option<_>>()?;
        (!counts.is_empty()).then_some(counts)
    })
    .unwrap()
}

fn all_but(lab: &Lab, node: &str) -> Vec<String> {
    nodes(lab).into_iter().filter(|other| other != node).collect()
}

#[test]
fn routers_have_ecmp_over_all_nodes_until_the_service_goes_and_bfd_removes_a_dead_node() {
    let Some(lab) = lab(watched()) else { return };
    service(&lab, "Cluster", &nodes(&lab));
    routed_to(&lab, &nodes(&lab));
    for vip in vips(&lab) {
        client_is_served(&lab, vip);
    }
    let established = times_established(&lab, "node-2");

    // FRR begins with BFD when the session is there.
    let peers = lab.wait_for("all sessions are watched by BFD", |lab| {
        let peers: Vec<Vec<Value>> = nodes(lab).iter().map(|node| sessions(lab, node)).collect();
        peers.iter().flatten().all(|peer| peer["bfd"]["state"] == "Up").then(|| peers.concat())
    });
    let peers = peers.unwrap();
    lab.wait_for("the session's status says so", |lab| {
        let file = format!("/run/lab/source/status/bgpsessionstatuses/*/node-1.{}.yaml", peer_name(&peers));
        let output = lab.exec("node-1", &["sh", "-c", &format!("cat {file}")]).unwrap();
        let object: Value = serde_yaml::from_slice(&output.stdout).ok()?;
        let (state, bfd) = (&object["status"]["state"], &object["status"]["bfd"]);
        (state == "Established" && bfd == "Up").then_some(())
    })
    .unwrap();
    let summary = ferrolb(&lab, "node-1", &["bgp", "summary"]).unwrap();
    assert_eq!(summary.matches("Established").count(), 4, "{summary}");
    let name = peer_name(&peers);
    let routes = ferrolb(&lab, "node-1", &["bgp", "routes", "--advertised", &name]).unwrap();
    assert!(routes.contains("10.20.0.0/32") && routes.contains("64512"), "{routes}");
    let unknown = ferrolb(&lab, "node-1", &["bgp", "routes", "--advertised", "nobody"]).unwrap_err();
    assert!(unknown.contains("no BGP peer \"nobody\""), "{unknown}");
    recorded(&lab);

    // Local: only nodes with endpoints.
    service(&lab, "Local", &["node-2".to_owned()]);
    routed_to(&lab, &["node-2".to_owned()]);
    service(&lab, "Cluster", &nodes(&lab));
    routed_to(&lab, &nodes(&lab));

    // The hold time is 90 s, so only BFD can be faster.
    lab.kill("node-1").unwrap();
    routed_to(&lab, &all_but(&lab, "node-1"));
    lab.heal("node-1").unwrap();
    routed_to(&lab, &nodes(&lab));

    service(&lab, "Cluster", &[]);
    routed_to(&lab, &[]);
    assert_eq!(times_established(&lab, "node-2"), established);
}

#[test]
fn without_bfd_a_crash_is_a_fault_for_as_long_as_a_router_may_use_the_node() {
    let values = "
ipAddressPools: [{name: default, addresses: [10.10.52.0/24]}, {name: routed, addresses: [10.20.0.0/24], autoAssign: false}]
l2Advertisements: [{name: lan, ipAddressPools: [default]}]
bgpAdvertisements: [{name: routed, ipAddressPools: [routed]}]
bgpPeers: [{name: tor, myASN: 64512, peerASN: 64601, peerAddress: 10.10.0.4, holdTime: 15s}]
";
    let Some(lab) = lab_without_bfd(Options { values: Some(values.to_owned()), ..Options::default() }) else { return };
    service(&lab, "Cluster", &nodes(&lab));
    let hops = |lab: &Lab| lab.next_hops("tor-1", VIPS[0].parse().unwrap()).unwrap().len();
    lab.wait_for("the router uses all nodes", |lab| (hops(lab) == 3).then_some(())).unwrap();
    let status = |lab: &Lab| ferrolb(lab, "node-1", &["status"]).ok();
    times_established(&lab, "node-3");
    lab.wait_for("there is no fault", |lab| status(lab)?.find("No faults on node-1; 2 nodes")).unwrap();

    lab.kill("node-3").unwrap();
    let message = "router tor may still route 10.20.0.0 to the failed node-3, for up to 15 s";
    let during = lab.wait_for("status has the fault", |lab| status(lab).filter(|text| text.contains(message))).unwrap();
    assert_eq!(during.matches("may still route").count(), 2, "as a fault, and beside its address: {during}");
    lab.wait_for("the fault ends", |lab| status(lab).filter(|text| !text.contains("staleRoute"))).unwrap();
    lab.wait_for("the router has dropped the node", |lab| (hops(lab) == 2).then_some(())).unwrap();
}

/// Records sessions and routes while a Service goes and comes; other programs read the files.
fn recorded(lab: &Lab) {
    let folder = tempfile::tempdir().unwrap();
    let path = |name: &str| folder.path().join(name).to_str().unwrap().to_owned();
    let (messages, tables) = (path("messages.mrt"), path("tables.mrt"));
    let program = binary("ferrolb").display().to_string();
    let record = [&*program, "bgp", "dump", "--mrt", "--output", &messages, "--socket", "/run/lab/node-1.sock"];
    let mut recording = lab.command("node-1", &record).unwrap().stderr(Stdio::piped()).spawn().unwrap();
    // The recorder prints a line when it has begun.
    let (mut first_line, mut complaints) = (String::new(), BufReader::new(recording.stderr.take().unwrap()));
    complaints.read_line(&mut first_line).unwrap();
    assert!(first_line.starts_with("recording "), "{first_line}");
    for nodes in [Vec::new(), nodes(lab)] {
        service(lab, "Cluster", &nodes);
        routed_to(lab, &nodes);
    }
    lab.wait_for("both are in the file", |lab| {
        let read = ferrolb(lab, "node-1", &["bgp", "dump", "--read", &messages]).ok()?;
        let words = ["withdraws 10.20.0.0/32", "announces 10.20.0.0/32 next-hop "];
        words.iter().all(|words| read.contains(&format!(" > 10.10.0.5 UPDATE {words}"))).then_some(())
    })
    .unwrap();
    recording.kill().unwrap();
    recording.wait().unwrap();
    let saved = ferrolb(lab, "node-1", &["bgp", "dump", "--mrt", "--rib", "advertised", "--output", &tables]);
    assert_eq!(saved.unwrap(), "");
    for (file, word) in [(&messages, "BGP4MP_ET"), (&tables, "TABLE_DUMP2")] {
        let printed = std::process::Command::new("bgpdump").args(["-m", file]).output();
        let Ok(printed) = printed else {
            skip("bgpdump is not installed: run `sudo lab/setup.sh bgp`");
            return;
        };
        let printed = String::from_utf8_lossy(&printed.stdout).into_owned();
        assert!(printed.contains(word) && printed.contains("|10.20.0.0/32|"), "{printed}");
    }
}

fn peer_name(peers: &[Value]) -> String {
    peers[0]["name"].as_str().unwrap().to_owned()
}

/// The part about BGP of `explain` on a node.
fn explained(lab: &Lab, node: &str) -> Value {
    let text = ferrolb(lab, node, &["explain", "default/api", "--output", "json"]).unwrap();
    let explanation: Value = serde_json::from_str(&text).unwrap();
    explanation["bgp"].clone()
}

/// Makes FRR dump every UPDATE that it receives.
fn record_updates(lab: &Lab) {
    let dump = format!("dump bgp updates {UPDATES}");
    let command = ["vtysh", "--vty_socket", "/run/lab/tor-1", "-c", "configure terminal", "-c", &dump];
    let output = lab.exec("tor-1", &command).unwrap();
    assert!(output.status.success(), "{output:?}");
}

const UPDATES: &str = "/run/lab/tor-1/updates.mrt";
/// The attribute COMMUNITIES with GRACEFUL_SHUTDOWN alone.
const GRACEFUL_SHUTDOWN: &str = "c00804ffff0000";

/// Whether FRR has ever received GRACEFUL_SHUTDOWN.
fn received_graceful_shutdown(lab: &Lab) -> bool {
    let output = lab.exec("tor-1", &["od", "-An", "-v", "-tx1", UPDATES]).unwrap();
    let text: String = String::from_utf8(output.stdout).unwrap().split_whitespace().collect();
    text.contains(GRACEFUL_SHUTDOWN)
}

fn wait_for_code(lab: &Lab, node: &str, code: &str) {
    lab.wait_for(&format!("{node} says {code}"), |lab| (explained(lab, node)["code"] == code).then_some(())).unwrap();
}

#[test]
fn a_drained_node_leaves_its_routes_to_others_without_a_lost_connection_and_keeps_its_sessions() {
    let Some(lab) = lab(watched()) else { return };
    service(&lab, "Cluster", &nodes(&lab));
    routed_to(&lab, &nodes(&lab));
    let vip: IpAddr = VIPS[0].parse().unwrap();
    client_is_served(&lab, vip);
    let summary = "announced over BGP from node-1 to 4 of 4 peers";
    lab.wait_for(summary, |lab| (explained(lab, "node-1")["summary"] == summary).then_some(())).unwrap();
    let established = times_established(&lab, "node-1");
    record_updates(&lab);
    assert!(!received_graceful_shutdown(&lab), "no node is draining yet");

    let options = ProbeOptions { duration: Duration::from_secs(90), ..ProbeOptions::new(target(vip)) };
    let probe = lab.probe(&options).unwrap();
    probe.wait_until_steady(Duration::from_millis(500)).unwrap();
    lab.drain("node-1").unwrap();
    lab.wait_for("FRR is asked to use others", |lab| received_graceful_shutdown(lab).then_some(())).unwrap();
    routed_to(&lab, &all_but(&lab, "node-1"));
    wait_for_code(&lab, "node-1", "drained");
    lab.wait_for("the routes are withdrawn", |lab| {
        let sent = |peer: &Value| peer["families"][0]["sent"] == 0;
        sessions(lab, "node-1").iter().all(sent).then_some(())
    })
    .unwrap();
    lab.undrain("node-1").unwrap();
    routed_to(&lab, &nodes(&lab));
    probe.wait_until_steady(Duration::from_millis(500)).unwrap();
    let report = probe.finish().unwrap();
    assert_eq!(report.failures, 0, "{report:?}");

    // Local: the only node that can serve goes on until another one can.
    service(&lab, "Local", &["node-1".to_owned()]);
    routed_to(&lab, &["node-1".to_owned()]);
    lab.drain("node-1").unwrap();
    knows_that_it_is_drained(&lab, "node-1");
    assert_eq!(explained(&lab, "node-1")["code"], "eligible");
    client_is_served(&lab, vip);
    let both = ["node-1".to_owned(), "node-2".to_owned()];
    service(&lab, "Local", &both);
    wait_for_code(&lab, "node-1", "drained");
    routed_to(&lab, &both[1..]);
    lab.undrain("node-1").unwrap();
    routed_to(&lab, &both);
    client_is_served(&lab, vip);
    let probe = lab.probe(&options).unwrap();
    probe.wait_until_steady(Duration::from_millis(500)).unwrap();
    lab.drain("node-1").unwrap();
    wait_for_code(&lab, "node-1", "drained");
    routed_to(&lab, &both[1..]);
    probe.wait_until_steady(Duration::from_millis(500)).unwrap();
    let report = probe.finish().unwrap();
    assert_eq!(report.failures, 0, "{report:?}");
    assert_eq!(times_established(&lab, "node-1"), established);
}

fn knows_that_it_is_drained(lab: &Lab, node: &str) {
    lab.wait_for("the drained node knows", |lab| {
        let text = ferrolb(lab, node, &["members", "--output", "json"]).ok()?;
        let members: Value = serde_json::from_str(&text).unwrap();
        members.as_array().unwrap().iter().any(|member| member["draining"] == true).then_some(())
    })
    .unwrap();
}

/// Peers without BFD that keep routes over a restart of the speaker.
const RESTARTS: &str = "
configInline:
  address-pools:
  - {name: default, protocol: layer2, addresses: [10.10.52.0/24]}
  - {name: routed, protocol: bgp, auto-assign: false, addresses: [10.20.0.0/24]}
bgpPeers:
- {name: one, myASN: 64512, peerASN: 64601, peerAddress: 10.10.0.4, enableGracefulRestart: true}
- {name: two, myASN: 64512, peerASN: 64602, peerAddress: 10.10.0.5, enableGracefulRestart: true}
";

#[test]
fn a_speaker_that_is_killed_and_started_again_loses_no_connection_under_graceful_restart() {
    let Some(lab) = lab_without_bfd(Options { values: Some(RESTARTS.to_owned()), ..Options::default() }) else {
        return;
    };
    service(&lab, "Cluster", &nodes(&lab));
    routed_to(&lab, &nodes(&lab));
    let vip: IpAddr = VIPS[0].parse().unwrap();
    client_is_served(&lab, vip);
    let options = ProbeOptions { duration: Duration::from_secs(90), ..ProbeOptions::new(target(vip)) };
    let probe = lab.probe(&options).unwrap();
    probe.wait_until_steady(Duration::from_millis(500)).unwrap();
    kill_process(&lab, "speaker-node-1");
    lab.wait_for("the speaker is dead", |lab| {
        let state = lab.state().unwrap();
        state.processes.iter().any(|process| process.name == "speaker-node-1" && process.pid.is_none()).then_some(())
    })
    .unwrap();
    for router in ROUTERS {
        assert_eq!(lab.next_hops(router, vip).unwrap().len(), 3, "{router} keeps the routes of a speaker that is gone");
    }
    lab.start("node-1").unwrap();
    lab.wait_for("its sessions are up again", |lab| {
        let text = ferrolb(lab, "node-1", &["bgp", "summary", "--output", "json"]).ok()?;
        let bgp: Value = serde_json::from_str(&text).unwrap();
        let peers = bgp["peers"].as_array().unwrap().clone();
        let up = |peer: &Value| peer["state"] == "Established" && peer["families"][0]["sent"] == 1;
        (peers.len() == 2 && peers.iter().all(up)).then_some(())
    })
    .unwrap();
    routed_to(&lab, &nodes(&lab));
    probe.wait_until_steady(Duration::from_millis(500)).unwrap();
    let report = probe.finish().unwrap();
    assert_eq!(report.failures, 0, "{report:?}");
}

#[test]
fn routers_do_not_wait_for_the_speaker_of_a_drained_node_under_graceful_restart() {
    let Some(lab) = lab_without_bfd(Options { values: Some(RESTARTS.to_owned()), ..Options::default() }) else {
        return;
    };
    let stop = || {
        let stopped = lab.stop("node-1").unwrap();
        assert_eq!(stopped.code, Some(0), "{stopped:?}");
    };
    service(&lab, "Cluster", &nodes(&lab));
    routed_to(&lab, &nodes(&lab));
    lab.drain("node-1").unwrap();
    lab.wait_for("node-1 knows that others advertise its routes", |lab| {
        matches!(explained(lab, "node-1")["code"].as_str()?, "draining" | "drained").then_some(())
    })
    .unwrap();
    stop();
    // They would keep them for 120 s.
    routed_to(&lab, &all_but(&lab, "node-1"));

    // They keep the routes that no other node advertises: the next speaker may start in a moment.
    lab.start("node-1").unwrap();
    let last = ["node-1".to_owned()];
    service(&lab, "Local", &last);
    routed_to(&lab, &last);
    stop();
    lab.wait_for("the router keeps the last path", |lab| {
        let route = vtysh(lab, &["show bgp ipv4 unicast 10.20.0.0/32 json"]);
        route.contains("\"stale\":true").then_some(())
    })
    .unwrap();
    routed_to(&lab, &last);
}

#[test]
fn a_speaker_that_ends_on_purpose_takes_its_routes_along_and_loses_no_connection() {
    let Some(lab) = lab(watched()) else { return };
    service(&lab, "Cluster", &nodes(&lab));
    routed_to(&lab, &nodes(&lab));
    let vip: IpAddr = VIPS[0].parse().unwrap();
    client_is_served(&lab, vip);
    let options = ProbeOptions { duration: Duration::from_secs(90), ..ProbeOptions::new(target(vip)) };
    let probe = lab.probe(&options).unwrap();
    probe.wait_until_steady(Duration::from_millis(500)).unwrap();
    let stopped = lab.stop("node-3").unwrap();
    assert_eq!(stopped.code, Some(0), "{stopped:?}");
    routed_to(&lab, &all_but(&lab, "node-3"));
    probe.wait_until_steady(Duration::from_millis(500)).unwrap();
    let report = probe.finish().unwrap();
    assert_eq!(report.failures, 0, "{report:?}");
    lab.start("node-3").unwrap();
    routed_to(&lab, &nodes(&lab));
}

/// A peer that is bound to a device, which is the node's own interface in place of a VRF's, and one whose device is not there.
const BOUND: &str = "
configInline:
  address-pools:
  - {name: default, protocol: layer2, addresses: [10.10.52.0/24]}
  - {name: routed, protocol: bgp, auto-assign: false, addresses: [10.20.0.0/24]}
bfdProfiles:
- {name: patient, receiveInterval: 1000, transmitInterval: 1000}
bgpPeers:
- {name: bound, myASN: 64512, peerASN: 64601, peerAddress: 10.10.0.4, vrf: eth0, bfdProfile: patient}
- {name: nowhere, myASN: 64512, peerASN: 64602, peerAddress: 10.10.0.5, vrf: red}
";

#[test]
fn a_peer_in_a_vrf_is_connected_from_its_device_and_from_nowhere_else() {
    let Some(lab) = lab(Options { nodes: 1, values: Some(BOUND.to_owned()), ..Options::default() }) else { return };
    service(&lab, "Cluster", &nodes(&lab));
    lab.wait_for("the router of the device has the route", |lab| {
        (lab.next_hops("tor-1", VIPS[0].parse().unwrap()).unwrap().len() == 1).then_some(())
    })
    .unwrap();
    let of = |name: &str| sessions(&lab, "node-1").into_iter().find(|peer| peer["name"] == name);
    lab.wait_for("BFD watches it on that device", |_| (of("bound")?["bfd"]["state"] == "Up").then_some(())).unwrap();
    let sockets = lab.exec("node-1", &["ss", "-Htn", "dst", "10.10.0.4"]).unwrap();
    let sockets = String::from_utf8(sockets.stdout).unwrap();
    assert!(sockets.contains("10.10.0.11%eth0:"), "{sockets}");
    lab.wait_for("the other one says what it lacks", |_| {
        of("nowhere")?["lastError"].as_str()?.contains("(device red)").then_some(())
    })
    .unwrap();
    assert!(lab.next_hops("tor-2", VIPS[0].parse().unwrap()).unwrap().is_empty());
}

#[test]
fn a_session_returns_with_the_carrier_of_a_link_that_was_renamed() {
    // Without graceful restart, FRR refuses a new session while it has the old one.
    let values = Some(RESTARTS.replace(", enableGracefulRestart: true", ""));
    let Some(lab) = lab_without_bfd(Options { nodes: 1, values, ..Options::default() }) else { return };
    lab.wait_for_members().unwrap();
    let wait_for_sessions = |count: usize| {
        let established =
            |lab: &Lab| sessions(lab, "node-1").iter().filter(|peer| peer["state"] == "Established").count();
        lab.wait_for(&format!("{count} sessions are up"), |lab| (established(lab) == count).then_some(())).unwrap();
    };
    wait_for_sessions(2);

    lab.carrier("node-1", Carrier::Down).unwrap();
    lab.rename("node-1", "enp1s0").unwrap();
    wait_for_sessions(0);
    lab.carrier("node-1", Carrier::Up).unwrap();

    service(&lab, "Cluster", &nodes(&lab));
    routed_to(&lab, &nodes(&lab));
}

//! Graceful restart: routers keep their routes when a speaker is killed or updated.

use std::net::IpAddr;
use std::process::Child;

use super::{API, ROUTERS, all_sessions, on_router, remove, routed, routed_to, serve, values, vtysh};
use crate::common::{NAMESPACE, Stage};

/// Peers without BFD, since a failure that BFD detects is meant to remove the routes.
const RESTARTS: &str = "
bgpPeers:
- {name: one, myASN: 64512, peerASN: 64601, peerAddress: 10.10.0.4, enableGracefulRestart: true}
- {name: two, myASN: 64512, peerASN: 64602, peerAddress: 10.10.0.5, enableGracefulRestart: true}
";

/// Processes that record changes of the routes in the routers' kernels. Each writes to a file of its lab.
struct Monitors(Vec<Child>);

/// Path prefix of the monitors' files; the router's name follows.
const MONITOR_FILE: &str = "/run/lab/route-monitor-";

impl Monitors {
    fn start(stage: &Stage) -> Self {
        let monitor = |router: &str| {
            let script = format!("exec ip -4 -o monitor route >{MONITOR_FILE}{router}");
            stage.cluster.lab().command(router, &["sh", "-c", &script]).unwrap().spawn().unwrap()
        };
        let monitors = Self(ROUTERS.map(monitor).into());
        monitor_output(stage, "192.0.2.1");
        monitors
    }

    /// Every change of the route to `address`, by router.
    fn end(mut self, stage: &Stage, address: IpAddr) -> Vec<String> {
        // Earlier changes have been written by then, too.
        let changes = monitor_output(stage, "192.0.2.2");
        for monitor in &mut self.0 {
            monitor.kill().unwrap();
            monitor.wait().unwrap();
        }
        for router in ROUTERS {
            on_router(stage, router, &["rm", &format!("{MONITOR_FILE}{router}")]);
        }
        let is_of_it = |line: &String| line.split_whitespace().any(|word| word == address.to_string());
        changes.into_iter().filter(is_of_it).collect()
    }
}

/// Adds and removes a route on every router until its monitor has printed that. Returns the monitors' output so far.
fn monitor_output(stage: &Stage, nowhere: &str) -> Vec<String> {
    let mut lines = Vec::new();
    for router in ROUTERS {
        let script = format!(
            "ip route replace blackhole {nowhere}; ip route del blackhole {nowhere}; cat {MONITOR_FILE}{router} 2>/dev/null; true"
        );
        let complete = |text: String| text.contains(nowhere).then_some(text);
        let output = || complete(on_router(stage, router, &["sh", "-c", &script]));
        let text = stage.cluster.wait_for(&format!("{router} is monitored"), |_| output()).unwrap();
        lines.extend(text.lines().map(|line| format!("{router}: {line}")));
    }
    lines
}

/// Number of restarts of a node's speaker in its pod.
fn restarts(stage: &Stage, node: &str) -> u64 {
    let selected = ["--selector", "app.kubernetes.io/component=speaker", "--field-selector"];
    let of_node = format!("spec.nodeName={node}");
    let pods = stage.cluster.get(&[&["pods", "--namespace", NAMESPACE][..], &selected, &[&of_node]].concat()).unwrap();
    pods.pointer("/items/0/status/containerStatuses/0/restartCount").unwrap().as_u64().unwrap()
}

#[test]
fn killed_and_updated_speakers_keep_their_routes_and_every_connection() {
    let Some(stage) = routed() else { return };
    stage.cluster.install(&values(RESTARTS), &[]).unwrap();
    serve(&stage, "Cluster");
    let vip = stage.address(API);
    // The values before may have had other pods.
    stage.speakers_are_whole();
    wait_until_advertised(&stage);
    // What a speaker has sent, a busy router may not have in its kernel yet.
    routed_to(&stage, &[vip], &stage.nodes());

    let before = restarts(&stage, "node-1");
    let monitors = Monitors::start(&stage);
    let report = stage.under_load(vip, |stage| {
        stage.cluster.signal_speaker("node-1", "KILL").unwrap();
        let again = |stage: &Stage| (restarts(stage, "node-1") > before).then_some(());
        stage.cluster.wait_for("the kubelet has started it again", |_| again(stage)).unwrap();
        wait_until_advertised(stage);
    });
    let changes = monitors.end(&stage, vip);
    assert_eq!(report.failures, 0, "{report:?}");
    expect_whole(&stage, &changes);

    let monitors = Monitors::start(&stage);
    let report = stage.under_load(vip, |stage| {
        stage.cluster.install(&values(RESTARTS), &["--set", "speaker.bfd.realtime=true"]).unwrap();
        stage.speakers_are_whole();
        wait_until_advertised(stage);
    });
    let changes = monitors.end(&stage, vip);
    assert_eq!(report.failures, 0, "{report:?}");
    expect_whole(&stage, &changes);
    routed_to(&stage, &[vip], &stage.nodes());
    remove(&stage, &[vip]);
}

/// Waits until every speaker has advertised the route to both routers.
fn wait_until_advertised(stage: &Stage) {
    all_sessions(stage, "all nodes advertise the route to both routers", 2, |peer| {
        peer["state"] == "Established" && peer["families"][0]["sent"] == 1
    });
}

/// Checks that the route had all three nodes after every change, else fails with the logs of the speakers and of FRR's sessions.
fn expect_whole(stage: &Stage, changes: &[String]) {
    assert!(changes.iter().all(|change| is_whole(change)), "{changes:#?}\n{}", session_logs(stage));
}

/// The last log lines of all speakers, and the reason of the last reset of each of FRR's sessions.
fn session_logs(stage: &Stage) -> String {
    let speakers = ["logs", "--namespace", NAMESPACE, "--selector", "app.kubernetes.io/component=speaker", "--prefix"];
    let logs = stage.cluster.kubectl(&[&speakers[..], &["--tail=60"]].concat()).unwrap();
    let neighbors = vtysh(stage, &["show bgp neighbors"]);
    let resets = neighbors.lines().filter(|line| line.contains("neighbor is") || line.contains("reset"));
    resets.fold(logs, |text, line| text + line + "\n")
}

/// Whether the route is still there with all three nodes.
fn is_whole(change: &str) -> bool {
    !change.contains("Deleted") && change.matches("nexthop via").count() == 3
}

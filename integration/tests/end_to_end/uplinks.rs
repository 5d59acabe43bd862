//! A dead uplink leaves the ECMP set of a learned route. The hold time is 90 s, the restart time 120 s, and a wait ends after 30 s, so
//! neither timer explains what is seen here.
//!
//! ```text
//!                    ┌─ up2 ── node-2: BIRD ─┐
//!   node-1: speaker ─┤                       ├─ 100.64.0.0/24, whose addresses both routers have
//!                    └─ up3 ── node-3: BIRD ─┘
//! ```

use std::collections::BTreeSet;
use std::path::Path;

use ferrolb_lab::{Lab, Options, RouteMode, skip};
use serde_json::Value;

use crate::bgp::sessions;
use crate::common::{ferrolb, lab_with, run};

/// The prefix that both routers advertise.
const SHARED: &str = "100.64.0.0/24";
/// The prefix that only node-2 advertises.
const SINGLE: &str = "100.64.2.0/24";
const BOTH: [&str; 2] = ["up2", "up3"];

/// Options of BIRD's sessions.
const BFD: &str = "bfd on;";
const GRACEFUL_RESTART: &str = "graceful restart on;";

fn sh(lab: &Lab, node: &str, script: &str) {
    assert_eq!(run(lab, node, &["sh", "-ec", script]), (Some(0), String::new()), "{script}");
}

/// Replaces the speaker of a node with BIRD, and lays a cable from there to node-1.
fn start_router(lab: &Lab, number: u8, options: &str) {
    let node = format!("node-{number}");
    lab.stop(&node).unwrap();
    let cable = format!(
        "ip link add up{number} up type veth peer name downlink netns {node}
         ip address add 192.168.{number}.2/24 dev up{number}"
    );
    sh(lab, "node-1", &cable);

    // Three seconds of BFD, so that no router seems dead because the machine is busy.
    let script = format!(
        "ip link set downlink up
         ip address add 192.168.{number}.1/24 dev downlink
         ip route add local {SHARED} dev lo
         ip route add local 100.64.{number}.0/24 dev lo
         cat >/run/lab/router-{number}.conf <<'END'
router id 192.168.{number}.1;
protocol device {{}}
protocol bfd {{ interface \"*\" {{ interval 1000 ms; multiplier 3; }}; }}
protocol static {{ ipv4; route {SHARED} blackhole; route 100.64.{number}.0/24 blackhole; }}
protocol bgp {{
  local as 64601; neighbor 192.168.{number}.2 as 64512; passive; error wait time 1, 2; {options}
  ipv4 {{ import none; export all; }};
}}
END
         bird -f -c /run/lab/router-{number}.conf -s /run/lab/router-{number}.ctl >/run/lab/router-{number}.log 2>&1 </dev/null &"
    );
    sh(lab, &node, &script);
}

/// A lab in which node-1 uses both routers.
fn uplinks(options: &[&str]) -> Option<Lab> {
    if !Path::new("/usr/sbin/bird").is_file() {
        skip("BIRD is not installed: run `sudo lab/setup.sh bgp`");
        return None;
    }
    let (lab, _) = lab_with(Options { routes: Some(RouteMode::HostGw), ..Options::default() })?;
    lab.wait_for_members().unwrap();
    for number in [2, 3] {
        start_router(&lab, number, &options.concat());
    }

    let bfd = if options.contains(&BFD) { ", bfdProfile: usual" } else { "" };
    let values = format!(
        "{}bfdProfiles: [{{name: usual}}]\n\
         bgpPeers:\n\
         - {{name: up2, myASN: 64512, peerASN: 64601, peerAddress: 192.168.2.1{bfd}}}\n\
         - {{name: up3, myASN: 64512, peerASN: 64601, peerAddress: 192.168.3.1{bfd}}}\n\
         bgpPeerOptions: [{{name: all, peers: [up2, up3], allowedPrefixes: [100.64.0.0/10]}}]\n",
        lab.read("values.yaml").unwrap().unwrap()
    );
    lab.apply("values.yaml", &values).unwrap();
    both_routers_work(&lab);
    Some(lab)
}

fn session(lab: &Lab) -> Option<Value> {
    sessions(lab, "node-1").into_iter().find(|peer| peer["name"] == "up2")
}

/// The interfaces of the kernel's route to a prefix on node-1.
fn interfaces(lab: &Lab, prefix: &str) -> BTreeSet<&'static str> {
    let route = run(lab, "node-1", &["ip", "route", "show", prefix]).1;
    BOTH.into_iter().filter(|interface| route.contains(interface)).collect()
}

/// Waits until the shared prefix is routed through these interfaces, and enough of its addresses answer for every next hop to have some.
fn traffic_takes(lab: &Lab, expected: &[&'static str]) {
    let expected: BTreeSet<&str> = expected.iter().copied().collect();
    let what = format!("the route has the next hops {expected:?}");
    lab.wait_for(&what, |lab| (interfaces(lab, SHARED) == expected).then_some(())).unwrap();

    let pings = "for host in $(seq 16); do ping -q -c 1 -W 1 -I 10.10.0.11 100.64.0.$host; done";
    let answer = |lab: &Lab| (run(lab, "node-1", &["sh", "-ec", pings]).0 == Some(0)).then_some(());
    lab.wait_for("all addresses answer", answer).unwrap();
}

fn both_routers_work(lab: &Lab) {
    // BFD starts after BGP, so a session without it does not tell that there will be none.
    let has_bfd = lab.read("values.yaml").unwrap().unwrap().contains("bfdProfile:");
    lab.wait_for("the session with node-2 is up, and BFD if it has any", |lab| {
        let session = session(lab)?;
        let watched = !has_bfd || session["bfd"]["state"] == "Up";
        (session["state"] == "Established" && watched).then_some(())
    })
    .unwrap();
    traffic_takes(lab, &BOTH);
}

fn session_ends(lab: &Lab, reason: &str) {
    lab.wait_for(reason, |lab| (session(lab)?["state"] != "Established").then_some(())).unwrap();
}

/// Waits until both commands show a remark on the path of node-2.
fn commands_say(lab: &Lab, remark: &str) {
    for command in [&["explain-route", "100.64.0.1"][..], &["bgp", "routes", "--received", "up2"]] {
        lab.wait_for(remark, |lab| ferrolb(lab, "node-1", command).unwrap().contains(remark).then_some(())).unwrap();
    }
}

/// Takes the port of node-2 down and up again.
fn port_fails(lab: &Lab, meanwhile: impl FnOnce()) {
    sh(lab, "node-2", "ip link set downlink down");
    traffic_takes(lab, &["up3"]);
    session_ends(lab, "the session ends with the carrier");
    meanwhile();

    sh(lab, "node-2", "ip link set downlink up");
    both_routers_work(lab);
}

/// Lets node-2 drop all packets on its link for a while; the carrier stays.
fn router_hangs(lab: &Lab, meanwhile: impl FnOnce()) {
    let rules = "table inet hang {
        chain input { type filter hook input priority 0; iifname downlink drop; }
        chain output { type filter hook output priority 0; oifname downlink drop; }
    }";
    sh(lab, "node-2", &format!("nft '{rules}'"));
    traffic_takes(lab, &["up3"]);
    session_ends(lab, "the session ends with BFD");
    meanwhile();

    sh(lab, "node-2", "nft delete table inet hang");
    both_routers_work(lab);
}

#[test]
fn without_bfd_an_uplink_leaves_ecmp_with_its_carrier() {
    let Some(lab) = uplinks(&[GRACEFUL_RESTART]) else { return };
    port_fails(&lab, || commands_say(&lab, "last choice: the link has lost its carrier"));
}

#[test]
fn with_bfd_an_uplink_leaves_ecmp_although_graceful_restart_keeps_its_routes() {
    let Some(lab) = uplinks(&[BFD, GRACEFUL_RESTART]) else { return };
    router_hangs(&lab, || {
        commands_say(&lab, "last choice: BFD has failed");
        assert_eq!(interfaces(&lab, SINGLE), ["up2"].into(), "the router may only be restarting");
    });
    port_fails(&lab, || ());
}

#[test]
fn with_bfd_and_without_graceful_restart_the_routes_of_a_dead_uplink_are_removed() {
    let Some(lab) = uplinks(&[BFD]) else { return };
    router_hangs(&lab, || {
        lab.wait_for("its own prefix is removed", |lab| interfaces(lab, SINGLE).is_empty().then_some(())).unwrap();
    });
}

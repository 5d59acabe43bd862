//! A node that Felix has not programmed yet. The tests write Felix's chain with the tools that Felix uses.

use std::path::Path;

use ferrolb_lab::{Defect, Lab, Options, RouteMode, Router, Traffic, missing_rewriting, skip};
use serde_json::Value;

use super::{VALUES, blocks, has_bird, nodes, object, version};
use crate::common::{can_run, client_is_served, failed_flows, ferrolb, lab_with, run, shell};
use crate::routes::reaches_address;

/// The commands that create and delete the chain, for nftables and for both backends of iptables.
const MODES: [(&str, &str); 3] = [
    ("nft 'table ip calico { chain filter-cali-to-wl-dispatch { drop; }; }'", "nft delete table ip calico"),
    ("iptables-nft -N cali-to-wl-dispatch", "iptables-nft -X cali-to-wl-dispatch"),
    ("iptables-legacy -N cali-to-wl-dispatch", "iptables-legacy -X cali-to-wl-dispatch"),
];
const SERVICES: &str = "10.20.0.0/24";

/// Does Felix's part on the first `count` nodes, and waits until their speakers have noticed.
pub(crate) fn program(lab: &Lab, count: u8) {
    for number in 1..=count {
        shell(lab, &format!("node-{number}"), MODES[0].0);
    }
    for number in 1..=count {
        has_noticed(lab, number, 1);
    }
}

/// Waits until this many speakers of a node, one after the other, have logged that they saw the chain.
#[track_caller]
fn has_noticed(lab: &Lab, number: u8, speakers: usize) {
    let is_logged = |lab: &Lab| {
        let log = lab.logs(&format!("speaker-node-{number}")).unwrap()?;
        (log.matches("Felix has programmed the node").count() >= speakers).then_some(())
    };
    lab.wait_for("the speaker notices Felix", is_logged).unwrap();
}

/// Waits until the router sends the packets for a prefix to the nodes with these numbers.
#[track_caller]
fn is_routed_to(lab: &Lab, prefix: &str, expected: &[u8]) {
    let is_routed = |lab: &Lab| {
        let route = shell(lab, "tor-1", &format!("ip route show {prefix}"));
        let next_hops = [1, 2].iter().filter(|number| route.contains(&format!("via 10.10.0.1{number} ")));
        next_hops.eq(expected).then_some(())
    };
    lab.wait_for(&format!("{prefix} is routed to the nodes {expected:?}"), is_routed).unwrap();
}

/// Waits until node-1 has exactly one fault, which is its own and has this text; `None`: it has no fault.
#[track_caller]
fn has_fault(lab: &Lab, text: Option<&str>) {
    let status = |lab: &Lab| ferrolb(lab, "node-1", &["status", "--output=json"]).ok();
    let is_reported = |lab: &Lab| {
        let status: Value = serde_json::from_str(&status(lab)?).ok()?;
        match (status["faults"].as_array()?.as_slice(), text) {
            ([], None) => Some(()),
            ([fault], Some(text)) => {
                (fault["object"] == "Node node-1" && fault.to_string().contains(text)).then_some(())
            }
            _ => None,
        }
    };
    lab.wait_for(&format!("the fault is {text:?}"), is_reported)
        .unwrap_or_else(|error| panic!("{error}: {:?}", status(lab)));
}

#[track_caller]
fn attracts_nothing(lab: &Lab) {
    let is_complete = |lab: &Lab| {
        ferrolb(lab, "node-1", &["bgp", "summary"]).ok().filter(|it| it.matches("Established").count() == 2)
    };
    lab.wait_for("node-1 has its sessions", is_complete).unwrap();
    let is_hidden =
        |lab: &Lab| (run(lab, "tor-1", &["ping", "-c", "1", "-w", "1", "10.244.1.2"]).0 != Some(0)).then_some(());
    lab.wait_for("the pod without policies does not answer", is_hidden).unwrap();

    is_routed_to(lab, "10.244.1.0/24", &[]);
    is_routed_to(lab, SERVICES, &[2]);
    loses_nothing_for_node_2(lab);
    has_fault(lab, Some("until Calico's Felix has programmed it"));
}

#[track_caller]
fn loses_nothing_for_node_2(lab: &Lab) {
    is_routed_to(lab, "10.244.2.0/24", &[2]);
    shell(lab, "tor-1", "for _ in $(seq 10); do curl -sSf --noproxy '*' -m 20 10.244.2.2:8080; done");
}

fn options() -> Options {
    Options {
        nodes: 2,
        routers: vec![Router::Bird],
        routes: Some(RouteMode::Mesh),
        values: Some(VALUES.replace(", 'fd00:10:10::52:0/112'", "")),
        speaker_flags: vec!["--compat=calico".to_owned()],
        profile: Some("safe".to_owned()),
        ..Options::default()
    }
}

#[test]
fn a_node_attracts_no_traffic_before_felix_has_programmed_it_and_restarts_withdraw_nothing() {
    if !has_bird() {
        return;
    }
    if !Path::new("/usr/sbin/iptables-legacy").exists() {
        return skip("iptables-legacy is not installed: run `sudo lab/setup.sh hosts`");
    }
    let Some((lab, _)) = lab_with(options()) else { return };
    shell(&lab, "node-2", MODES[0].0);
    let resources = [
        object("BGPConfiguration", "default", &format!("serviceLoadBalancerIPs: [{{cidr: {SERVICES}}}]")),
        object("IPPool", "plain", "cidr: 10.244.1.0/24"),
        object("IPPool", "tunneled", "cidr: 10.244.2.0/24, ipipMode: Always"),
        object("BGPFilter", "pods", "exportV4: [{action: Accept, matchOperator: In, cidr: 10.244.0.0/16}]"),
        object("BGPPeer", "tor", "peerIP: 10.10.0.4, asNumber: 64601, filters: [pods]"),
        version("v3.32.1"),
        blocks(2),
    ];
    lab.apply("calico.yaml", &resources.concat()).unwrap();
    lab.apply("nodes.yaml", &nodes(&lab, &[None; 2]).replace("projectcalico.org/IPv6", "example.org/IPv6")).unwrap();
    attracts_nothing(&lab);
    assert_eq!(shell(&lab, "node-1", "cat /proc/net/ip_tables_names"), "", "looking creates no table");

    for (create, delete) in MODES {
        shell(&lab, "node-1", create);
        reaches_address(&lab, "tor-1", "10.244.1.2");
        is_routed_to(&lab, SERVICES, &[1, 2]);

        let ping = lab.ping("tor-1", "10.244.1.2", &[]).unwrap();
        lab.restart("node-1").unwrap();
        has_fault(&lab, Some("tunl0 is missing"));
        // A speaker that has seen the chain does not miss it.
        shell(&lab, "node-1", delete);
        loses_nothing_for_node_2(&lab);
        let packets = ping.finish().unwrap();
        assert!(packets.sent > 0 && packets.lost == 0, "{create}: {packets:?}");

        // As after a boot, the peers still have the routes of the last speaker.
        lab.restart("node-1").unwrap();
        attracts_nothing(&lab);
    }
    // In each mode, one speaker started before the chain was there, and one after.
    has_noticed(&lab, 1, 2 * MODES.len());

    // For the routes, any device of that name will do.
    shell(&lab, "node-1", &format!("{}; ip link add tunl0 up type bridge", MODES[0].0));
    is_routed_to(&lab, "10.244.2.0/24", &[1, 2]);
    has_fault(&lab, None);
    shell(&lab, "node-1", "ip link set tunl0 down");
    loses_nothing_for_node_2(&lab);
}

#[test]
fn a_service_range_leaves_a_node_that_cannot_serve_and_returns() {
    let values = options().values.map(|values| values.replace("10.10.52.0/24", SERVICES));
    let Some((lab, address)) = has_bird().then(|| lab_with(Options { values, ..options() })).flatten() else { return };
    let resources = [
        object("BGPConfiguration", "default", &format!("serviceLoadBalancerIPs: [{{cidr: {SERVICES}}}]")),
        object("IPPool", "pods", "cidr: 10.244.0.0/16"),
        object("BGPPeer", "tor", "peerIP: 10.10.0.4, asNumber: 64601"),
        blocks(2),
    ];
    lab.apply("calico.yaml", &resources.concat()).unwrap();
    lab.apply("nodes.yaml", &nodes(&lab, &[None; 2]).replace("projectcalico.org/IPv6", "example.org/IPv6")).unwrap();
    program(&lab, 2);
    is_routed_to(&lab, SERVICES, &[1, 2]);

    lab.endpoints_on(&["node-2"]).unwrap();
    lab.impair("node-1", Defect::Flush).unwrap();
    is_routed_to(&lab, SERVICES, &[2]);
    shell(&lab, "tor-1", &format!("for _ in $(seq 10); do curl -sSf --noproxy '*' -m 20 {address}; done"));

    lab.heal("node-1").unwrap();
    is_routed_to(&lab, SERVICES, &[1, 2]);
}

#[test]
fn the_pod_of_a_node_that_has_booted_is_avoided_until_felix_has_programmed_it() {
    let options = Options { routers: Vec::new(), profile: Some("relaxed".to_owned()), ..options() };
    let Some((lab, address)) = can_run(missing_rewriting()).then(|| lab_with(options)).flatten() else { return };
    lab.apply("calico.yaml", &[object("IPPool", "pods", "cidr: 10.244.0.0/16"), blocks(2)].concat()).unwrap();
    lab.apply("nodes.yaml", &nodes(&lab, &[None; 2]).replace("projectcalico.org/IPv6", "example.org/IPv6")).unwrap();
    program(&lab, 2);
    reaches_address(&lab, "node-2", "10.244.1.2");

    lab.kill("node-1").unwrap();
    let is_avoided = |lab: &Lab| shell(lab, "node-2", "nft list tables").contains("ferrolb-dead-endpoints");
    lab.wait_for("the pod is avoided", |lab| is_avoided(lab).then_some(())).unwrap();
    lab.heal("node-1").unwrap();
    lab.wait_for_fault(&["node-1"], "waiting").unwrap();
    // Longer than a node counts as booting for other reasons.
    shell(&lab, "client", "sleep 8");
    client_is_served(&lab, address);
    assert_eq!(failed_flows(&lab, &[address], Traffic::Idle), []);

    shell(&lab, "node-1", MODES[0].0);
    let is_used = |lab: &Lab| run(lab, "client", &["curl", "-sm2", &address.to_string()]).1.find("node-1");
    lab.wait_for("the pod answers again", is_used).unwrap();
}

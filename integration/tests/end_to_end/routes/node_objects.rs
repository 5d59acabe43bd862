//! Node objects that contradict each other or the nodes' networks.

use ferrolb_lab::{Family, Options, RouteMode};
use serde_json::{Value, json};

use super::pods::{Pings, edit, flush, keeps_reaching, kernel, options, reaches, reaches_address, reboot, settled};
use super::reports::{counts_nodes_without_route, has_sessions, output_is, says, warns};
use crate::common::{nodes, shell};

const ADDRESSES_OF_NODE_2: [&str; 2] = ["10.10.0.12", "fd00:10:10::12"];
/// Pod networks that no node of the lab has.
const FREE_NETWORKS: [&str; 2] = ["10.244.9.0/24", "fd00:10:244:9::/64"];

/// The manifest of a Node; `ready` is the status of its condition Ready. One that is ready is newer than the lab's Nodes, any other older.
pub(super) fn node(name: &str, ready: &str, internal_ips: &[&str], pod_cidrs: &[&str]) -> String {
    let addresses: Vec<Value> = internal_ips.iter().map(|ip| json!({"type": "InternalIP", "address": ip})).collect();
    let created = if ready == "True" { "2026-01-01T00:00:00Z" } else { "2024-01-01T00:00:00Z" };
    let node = json!({
        "apiVersion": "v1",
        "kind": "Node",
        "metadata": {"name": name, "creationTimestamp": created},
        "spec": {"podCIDRs": pod_cidrs},
        "status": {"addresses": addresses, "conditions": [{"type": "Ready", "status": ready}]},
    });
    node.to_string()
}

/// Adds wrong Nodes, whose names sort before and after those of the live nodes. Each has to be named, and no kernel may change.
fn wrong_nodes_do_no_harm(routes: RouteMode) {
    let Some(lab) = settled(options(routes)) else { return };
    let kernels = || nodes(&lab).iter().map(|node| kernel(&lab, node)).collect::<Vec<_>>();
    let before = kernels();
    let pings = Pings::start(&lab, &[(1, 2), (3, 2), (1, 3)]);

    let joined = |name, number: u8, networks: &[&str]| {
        node(name, "True", &[&format!("10.10.0.{number}"), &format!("fd00:10:10::{number}")], networks)
    };
    let stale = |name| node(name, "Unknown", &ADDRESSES_OF_NODE_2, &FREE_NETWORKS);
    // The manifest of each Node, and two texts of its report.
    let wrong = [
        (stale("a-former-name"), ["a-former-name", "node-2"]),
        (stale("the-former-name"), ["the-former-name", "node-2"]),
        (joined("a-copy", 21, &["10.244.2.0/24", "fd00:10:244:2::/64"]), ["a-copy", "node-2"]),
        (joined("the-lower-half", 22, &["10.244.3.0/25", "fd00:10:244:3::/65"]), ["the-lower-half", "node-3"]),
        (joined("over-the-lan", 23, &["10.10.0.0/24", "fd00:10:10::/112"]), ["over-the-lan", "10.10.0.0/24"]),
        (joined("unassigned", 24, &[]), ["unassigned", "podCIDR"]),
    ];
    let manifests: Vec<&str> = wrong.iter().map(|(manifest, _)| manifest.as_str()).collect();
    lab.apply("wrong.yaml", &manifests.join("\n---\n")).unwrap();
    for (_, texts) in &wrong {
        warns(&lab, texts);
        output_is(&lab, "node-1", &["status"], &format!("has a line with {texts:?}"), |status| {
            status.lines().any(|line| texts.iter().all(|text| line.contains(text)))
        });
    }
    counts_nodes_without_route(&lab, "node-1", 6);
    says(&lab, "node-1", &["explain-route", "10.244.3.2"], &["node-3", "the-lower-half", "overlaps"]);
    keeps_reaching(&lab, 1, 2, 20);
    assert_eq!(kernels(), before);

    // A kubelet reports the address of another machine.
    lab.apply("wrong.yaml", &node("the-clone", "True", &ADDRESSES_OF_NODE_2, &FREE_NETWORKS)).unwrap();
    warns(&lab, &["the-clone", "node-2", "10.10.0.12"]);
    says(&lab, "node-1", &["status"], &["the-clone", "node-2"]);
    keeps_reaching(&lab, 1, 2, 10);

    lab.remove("wrong.yaml").unwrap();
    counts_nodes_without_route(&lab, "node-1", 0);
    output_is(&lab, "node-1", &["status"], "has no remark", |status| !status.contains("the-clone"));
    pings.none_is_lost("beside wrong Nodes");

    // A speaker that starts has not seen which of the two objects came first.
    let stale = node("the-former-name", "Unknown", &ADDRESSES_OF_NODE_2, &["10.244.2.0/25", "fd00:10:244:2::/65"]);
    lab.apply("wrong.yaml", &stale).unwrap();
    reboot(&lab, "node-1");
    reboot(&lab, "node-2");
    reaches(&lab, "pod-1", 2);
    if routes == RouteMode::Mesh {
        has_sessions(&lab, "node-2", 2);
    }
}

#[test]
fn wrong_nodes_are_named_and_do_no_harm_to_a_mesh() {
    wrong_nodes_do_no_harm(RouteMode::Mesh);
}

#[test]
fn wrong_nodes_are_named_and_do_no_harm_to_host_gw() {
    wrong_nodes_do_no_harm(RouteMode::HostGw);
}

#[test]
fn a_node_whose_own_pod_network_holds_the_lan_stays_on_the_network() {
    let Some(lab) = settled(options(RouteMode::Mesh)) else { return };
    let pings = Pings::start(&lab, &[(1, 2)]);

    edit(&lab, "nodes.yaml", "10.244.3.0/24", "10.10.0.0/24");
    edit(&lab, "nodes.yaml", "fd00:10:244:3::/64", "fd00:10:10::/112");
    warns(&lab, &["node-3", "10.10.0.0/24"]);
    says(&lab, "node-3", &["status"], &["10.10.0.0/24", "fd00:10:10::/112"]);
    counts_nodes_without_route(&lab, "node-1", 1);
    keeps_reaching(&lab, 1, 2, 20);
    for node in nodes(&lab) {
        reaches_address(&lab, &node, "10.10.0.1");
        reaches_address(&lab, &node, "fd00:10:10::1");
    }
    pings.none_is_lost("between the other nodes");
}

#[test]
fn two_live_nodes_with_one_internal_ip_are_named() {
    let pair = Options { nodes: 2, family: Family::Ipv4, ..options(RouteMode::Mesh) };
    let Some(lab) = settled(pair) else { return };

    // The first interface of each virtual machine is behind a NAT of its own, and kubelets report its address.
    for (node, address) in [("node-1", "10.10.0.11"), ("node-2", "10.10.0.12")] {
        lab.stop(node).unwrap();
        shell(&lab, node, "ip link add nat0 up type bridge; ip address add 10.0.2.15/24 dev nat0");
        edit(&lab, "nodes.yaml", address, "10.0.2.15");
    }
    for node in nodes(&lab) {
        lab.start(&node).unwrap();
    }

    warns(&lab, &["node-1", "node-2", "10.0.2.15"]);
    for (node, other) in [("node-1", "node-2"), ("node-2", "node-1")] {
        says(&lab, node, &["status"], &[other, "10.0.2.15"]);
        counts_nodes_without_route(&lab, node, 1);
    }
}

#[test]
fn nodes_with_ipv6_only_and_one_address_on_docker0_have_sessions() {
    let pair = Options { nodes: 2, family: Family::Ipv6, ..options(RouteMode::Mesh) };
    let Some(lab) = settled(pair) else { return };

    for node in nodes(&lab) {
        lab.stop(&node).unwrap();
        flush(&lab, &node);
        shell(&lab, &node, "ip link add docker0 up type bridge; ip address add 172.17.0.1/16 dev docker0");
    }
    for node in nodes(&lab) {
        lab.start(&node).unwrap();
    }
    has_sessions(&lab, "node-1", 1);
    reaches_address(&lab, "pod-1", "fd00:10:244:2::2");
}

//! Configurations that are wrong or missing.

use ferrolb_lab::{Lab, Options, RouteMode, Router};

use super::pods::{Pings, edit, flush, has_bird, keeps_reaching, kernel, options, reaches, reboot, settled};
use super::reports::{counts_nodes_without_route, has_sessions, output_is, says, warns};
use crate::common::{WEB, lab_with, nodes, shell, wait_for_members};

/// The Secret `mesh` with a password.
pub(super) const SECRET: &str =
    "apiVersion: v1\nkind: Secret\nmetadata: {name: mesh}\ntype: kubernetes.io/basic-auth\ndata: {password: eA==}\n";

/// A pool that is a part of the lab's pool.
const OVERLAPPING_POOL: &str = "\
apiVersion: metallb.io/v1beta1
kind: IPAddressPool
metadata: {name: upper-half, namespace: ferrolb-system}
spec: {addresses: [10.10.52.128/25]}
";

#[test]
fn a_password_secret_that_is_missing_costs_no_packet() {
    let Some(lab) = settled(options(RouteMode::Mesh)) else { return };
    has_sessions(&lab, "node-1", 2);
    let pings = Pings::start(&lab, &[(1, 2), (1, 3)]);

    edit(&lab, "values.yaml", "enabled: true", "enabled: true, passwordSecret: mesh");
    warns(&lab, &["Secret", "mesh"]);
    says(&lab, "node-1", &["status"], &["no Secret"]);
    keeps_reaching(&lab, 1, 2, 20);
    has_sessions(&lab, "node-1", 2);

    // A new speaker opens no session without the password, and counts those that it lacks.
    lab.stop("node-2").unwrap();
    lab.start("node-2").unwrap();
    says(&lab, "node-2", &["status"], &["no Secret"]);
    says(&lab, "node-2", &["metrics"], &["ferrolb_mesh_sessions{state=\"down\"} 2"]);
    keeps_reaching(&lab, 1, 2, 20);
    has_sessions(&lab, "node-2", 0);
    pings.none_is_lost("without the Secret");

    reboot(&lab, "node-3");
    let pings = Pings::start(&lab, &[(1, 2), (1, 3), (2, 3)]);
    counts_nodes_without_route(&lab, "node-3", 0);
    lab.apply("secret.yaml", SECRET).unwrap();
    for node in nodes(&lab) {
        has_sessions(&lab, &node, 2);
    }
    pings.none_is_lost("when the Secret came");
}

#[test]
fn routes_stay_when_the_values_are_removed_and_go_when_they_are_turned_off() {
    let Some(lab) = settled(options(RouteMode::Mesh)) else { return };
    let values = lab.read("values.yaml").unwrap().unwrap();
    let pings = Pings::start(&lab, &[(1, 2), (1, 3)]);

    // The advertisement goes with the values, which shows that the speakers have read the change.
    let address = lab.wait_for_address(WEB).unwrap();
    lab.wait_for_owner(address).unwrap();
    lab.remove("values.yaml").unwrap();
    says(&lab, "node-1", &["status"], &["none of its pools has"]);
    lab.apply("pool.yaml", &OVERLAPPING_POOL.replace("10.10.52.128/25", "10.10.52.0/24, 'fd00:10:10::52:0/112'"))
        .unwrap();
    lab.wait_for("no node announces", |lab| lab.announcers(address).unwrap().is_empty().then_some(())).unwrap();
    keeps_reaching(&lab, 1, 2, 20);

    lab.stop("node-2").unwrap();
    lab.start("node-2").unwrap();
    wait_for_members(&lab, "node-2", 3);
    keeps_reaching(&lab, 1, 2, 40);
    pings.none_is_lost("without values");
    says(&lab, "node-2", &["status"], &["notMaintained", "routes to pods"]);

    // A running speaker still maintains its routes.
    flush(&lab, "node-1");
    reaches(&lab, "pod-1", 3);

    lab.remove("pool.yaml").unwrap();
    lab.apply("values.yaml", &values.replace("enabled: true", "enabled: false")).unwrap();
    for node in nodes(&lab) {
        lab.wait_for(&format!("{node} has no routes"), |lab| kernel(lab, &node).is_empty().then_some(())).unwrap();
    }
}

#[test]
fn values_turn_on_no_routes_that_a_flag_forbids() {
    let speaker_flags = vec!["--allow-route-distribution=false".to_owned()];
    let Some((lab, _)) = lab_with(Options { nodes: 2, speaker_flags, ..options(RouteMode::HostGw) }) else { return };
    says(&lab, "node-1", &["status"], &["routeDistribution.enabled", "is ignored"]);
    lab.wait_for_owner(lab.wait_for_address(WEB).unwrap()).unwrap();
    assert_eq!(kernel(&lab, "node-1"), [""; 0]);
    shell(&lab, "pod-1", "! ping -c 1 -W 1 10.244.2.2");
}

#[test]
fn values_that_have_lost_compat_remove_no_route_on_a_node_of_calico() {
    let Some(lab) = settled(Options { nodes: 2, ..options(RouteMode::HostGw) }) else { return };
    lab.stop("node-1").unwrap();
    edit(&lab, "nodes.yaml", "hostname: node-1,", "hostname: node-1, ferrolb.io/bgp-daemon: ferrolb,");
    // Calico's blocks have nothing to do with podCIDRs.
    shell(&lab, "node-1", "ip route add 10.99.0.0/26 via 10.10.0.12 proto 179");
    shell(&lab, "node-2", "ip address add 10.99.0.1/32 dev lo");
    lab.start("node-1").unwrap();
    says(&lab, "node-1", &["status"], &["noDaemon", "set compat to calico"]);
    shell(&lab, "pod-1", "ping -c 1 -w 60 10.99.0.1");

    edit(&lab, "values.yaml", "enabled: true", "enabled: true, compat: ''");
    let is_removed = |lab: &Lab| (!kernel(lab, "node-1").concat().contains("10.99.0.0")).then_some(());
    lab.wait_for("the block has no route", is_removed).unwrap();
}

/// Boots node-3, and then all nodes, while two pools overlap.
fn boot_with_overlapping_pools(lab: &Lab) {
    lab.apply("pool.yaml", OVERLAPPING_POOL).unwrap();
    warns(lab, &["upper-half", "overlaps"]);

    reboot(lab, "node-3");
    reaches(lab, "pod-1", 3);
    says(lab, "node-3", &["status"], &["upper-half"]);
    says(lab, "node-3", &["explain-route", "10.244.1.2"], &["10.244.1.0/24", "node-1"]);

    // A power cut.
    for node in nodes(lab) {
        lab.stop(&node).unwrap();
        flush(lab, &node);
    }
    for node in nodes(lab) {
        lab.start(&node).unwrap();
    }
    for (from, to) in [("pod-1", 2), ("pod-1", 3), ("pod-2", 3)] {
        reaches(lab, from, to);
    }
    counts_nodes_without_route(lab, "node-3", 0);
}

#[test]
fn a_mesh_starts_while_pools_overlap() {
    let Some(lab) = settled(options(RouteMode::Mesh)) else { return };
    boot_with_overlapping_pools(&lab);
    has_sessions(&lab, "node-3", 2);
}

#[test]
fn host_gw_starts_while_pools_overlap() {
    let Some(lab) = settled(options(RouteMode::HostGw)) else { return };
    boot_with_overlapping_pools(&lab);
}

#[test]
fn nodes_in_two_subnets_advertise_their_pods_to_the_router_while_pools_overlap() {
    if !has_bird() {
        return;
    }
    let Some(lab) = settled(Options { routers: vec![Router::Bird], ..options(RouteMode::Mesh) }) else { return };
    move_node_3_behind_the_router(&lab);
    reaches(&lab, "pod-1", 3);

    boot_with_overlapping_pools(&lab);
    output_is(&lab, "node-3", &["bgp", "fib"], "leads to the router", |fib| fib.contains("10.10.1.4"));

    output_is(&lab, "node-3", &["status"], "has no such remark", |status| !status.contains("podsBehindRouter"));
    lab.apply("pool.yaml", "# No pool.").unwrap();
    edit(&lab, "values.yaml", "hostname: node-3", "hostname: none");
    output_is(&lab, "node-3", &["status"], "names the pods that are cut off", |status| {
        status.contains("podsBehindRouter")
    });
}

/// Splits the LAN: node-3 gets a subnet of its own, and only tor-1 connects the two.
fn move_node_3_behind_the_router(lab: &Lab) {
    shell(lab, "tor-1", "ip address add 10.10.1.4/16 dev eth0; ip address add fd00:10:10::1:4/64 dev eth0 nodad");
    lab.partition(&[vec!["node-1", "node-2"], vec!["node-3"]]).unwrap();

    let subnets = [("10.10.0.", "fd00:10:10::"), ("10.10.0.", "fd00:10:10::"), ("10.10.1.", "fd00:10:10::1:")];
    let mut peers = Vec::new();
    for (number, (ipv4, ipv6)) in (1..).zip(subnets) {
        let node = format!("node-{number}");
        lab.stop(&node).unwrap();
        flush(lab, &node);
        let script = format!(
            "ip address flush dev eth0 scope global
            ip address add {ipv4}1{number}/24 dev eth0
            ip address add {ipv6}1{number}/112 dev eth0 nodad
            ip -4 route replace default via {ipv4}4
            ip -6 route replace default via {ipv6}4"
        );
        shell(lab, &node, &script);
        for (family, subnet) in [("ipv4", ipv4), ("ipv6", ipv6)] {
            peers.push(format!(
                "{{name: {node}-{family}, myASN: 64512, peerASN: 64601, peerAddress: '{subnet}4', connectTime: 1s, \
                 nodeSelectors: [{{matchLabels: {{kubernetes.io/hostname: {node}}}}}]}}"
            ));
        }
    }

    edit(lab, "nodes.yaml", "10.10.0.13", "10.10.1.13");
    edit(lab, "nodes.yaml", "fd00:10:10::13", "fd00:10:10::1:13");
    let values = lab.read("values.yaml").unwrap().unwrap();
    let (without_peers, _) = values.split_once("  bfd-profiles:").unwrap();
    lab.apply("values.yaml", &format!("{without_peers}bgpPeers: [{}]\n", peers.join(", "))).unwrap();
    for node in nodes(lab) {
        lab.start(&node).unwrap();
    }
}

//! Running speakers follow changes of Calico's resources.

use ferrolb_lab::{Lab, Options, RouteMode};

use super::{RESOURCES, VALUES, blocks, felix, nodes, object, shell};
use crate::common::{ferrolb, lab_with, run};

const KERNEL: [&str; 5] = ["ip", "route", "show", "proto", "179"];
const METRICS: [&str; 3] = ["curl", "--silent", "http://127.0.0.1:9120/metrics"];

/// A mesh of three nodes with these fields in the `BGPConfiguration`.
fn mesh(configuration: &str) -> Option<Lab> {
    let (lab, _) = lab_with(Options {
        routes: Some(RouteMode::Mesh),
        values: Some(VALUES.to_owned()),
        speaker_flags: ["--compat=calico", "--port=9120"].map(str::to_owned).into(),
        ..Options::default()
    })?;
    felix::program(&lab, 3);
    configure(&lab, configuration);
    lab.apply("nodes.yaml", &nodes(&lab, &[None; 3]).replace("projectcalico.org/IPv6", "example.org/IPv6")).unwrap();
    Some(lab)
}

fn configure(lab: &Lab, configuration: &str) {
    lab.apply("calico.yaml", &(RESOURCES.replace("asNumber: 64512", configuration) + &blocks(3))).unwrap();
}

/// Waits until a command on node-1 prints a text this many times.
fn prints(lab: &Lab, command: &[&str], text: &str, times: usize) {
    let output = |lab: &Lab| run(lab, "node-1", command).1;
    lab.wait_for(&format!("{text:?} is there {times} times"), |lab| {
        (output(lab).matches(text).count() == times).then_some(())
    })
    .unwrap_or_else(|error| panic!("{error}: {}", output(lab)));
}

fn block(node: u8, cidr: &str) -> String {
    object(
        "BlockAffinity",
        &format!("more-{node}"),
        &format!("node: node-{node}, cidr: {cidr}, state: confirmed, deleted: 'false'"),
    )
}

#[test]
fn blocks_gateways_ports_and_nodes_change_without_a_restart() {
    let Some(lab) = mesh("") else { return };
    prints(&lab, &METRICS, "ferrolb_mesh_sessions{state=\"established\"} 2", 1);
    prints(&lab, &METRICS, "metallb_bgp_session_up{", 0);
    assert!(ferrolb(&lab, "node-1", &["bgp", "peers"]).unwrap().contains("node-to-node mesh"));

    let router = object("BGPPeer", "far", "node: node-1, peerIP: 192.0.2.1, asNumber: 65001, reachableBy: 10.10.0.1");
    // One block belongs to three nodes, then to two, then to one.
    let shared = |nodes: &[u8]| nodes.iter().map(|node| block(*node, "10.244.9.0/26")).collect::<String>();
    lab.apply("more.yaml", &(shared(&[1, 2, 3]) + &router)).unwrap();
    let routes = ["blackhole 10.244.9.0/26", "192.0.2.1 via 10.10.0.1 "];
    for route in routes {
        prints(&lab, &KERNEL, route, 1);
    }
    for peer in ["10.10.0.12", "10.10.0.13"] {
        let received = |lab: &Lab| ferrolb(lab, "node-1", &["bgp", "routes", "--received", peer]).ok();
        lab.wait_for("the block is received", |lab| received(lab)?.find("10.244.9.0/26")).unwrap();
    }
    lab.apply("more.yaml", &shared(&[2, 3])).unwrap();
    for route in routes {
        prints(&lab, &KERNEL, route, 0);
    }
    prints(&lab, &KERNEL, "nexthop via", 2);
    lab.apply("more.yaml", &shared(&[2])).unwrap();
    prints(&lab, &KERNEL, "10.244.9.0/26 via 10.10.0.12", 1);

    configure(&lab, "listenPort: 1790, bindMode: NodeIP");
    prints(&lab, &["ss", "-tln"], "10.10.0.11:1790", 1);
    prints(&lab, &["ss", "-tn", "state", "established"], ":1790", 2);
    prints(&lab, &KERNEL, "10.244.3.0/24 via 10.10.0.13", 1);

    let nodes = lab.read("nodes.yaml").unwrap().unwrap();
    lab.apply("nodes.yaml", nodes.rsplit_once("---").unwrap().0).unwrap();
    prints(&lab, &KERNEL, "10.10.0.13", 0);
    prints(&lab, &METRICS, "ferrolb_mesh_sessions{state=\"established\"} 1", 1);
}

/// Many kernels have no IP-in-IP, and for the routes any device of that name will do.
#[test]
fn routes_of_an_ip_in_ip_pool_follow_a_tunl0_that_is_created_late_or_again() {
    let Some(lab) = mesh("") else { return };
    prints(&lab, &KERNEL, "dev eth0", 2);

    let resources = RESOURCES.replace("asNumber: 64512", "programClusterRoutes: Enabled");
    lab.apply(
        "calico.yaml",
        &(resources.replacen("ipipMode: Never", "ipipMode: Always", 1) + &blocks(3) + &block(1, "10.244.9.0/26")),
    )
    .unwrap();
    prints(&lab, &KERNEL, "blackhole 10.244.9.0/26", 1);
    prints(&lab, &KERNEL, "dev eth0", 2);

    for _ in 0..2 {
        shell(&lab, "node-1", "ip link add tunl0 up type bridge");
        prints(&lab, &KERNEL, "dev tunl0", 2);
        shell(&lab, "node-1", "ip link del tunl0");
    }
}

#[test]
fn sessions_wait_for_their_password_and_filter_and_outlive_the_deletion_of_both() {
    let Some(lab) = mesh("nodeMeshPassword: {secretKeyRef: {name: bgp, key: mesh}}") else { return };
    let secret = |password: &str| {
        format!(
            "apiVersion: v1\nkind: Secret\nmetadata: {{name: bgp, namespace: kube-system}}\nstringData: {{mesh: {password}}}\n"
        )
    };
    let peer = object("BGPPeer", "filtered", "node: node-1, peerIP: 10.10.0.13, filters: [few]");
    let filter = object("BGPFilter", "few", "importV4: [{action: Reject, matchOperator: Equal, cidr: 10.244.3.0/24}]");
    // The blocks of each step show that all nodes have read the step.
    let apply = |step: u8, objects: &str| {
        let blocks = [1, 2, 3].map(|node| block(node, &format!("10.244.{step}{node}.0/26")));
        lab.apply("more.yaml", &format!("{objects}{peer}{}", blocks.concat())).unwrap();
        prints(&lab, &KERNEL, &format!("blackhole 10.244.{step}1.0/26"), 1);
    };
    apply(1, "");
    assert!(ferrolb(&lab, "node-1", &["bgp", "summary"]).unwrap().contains("No BGP peer is configured"));
    for (step, objects) in [(2, secret("old") + &filter), (3, secret("new") + &filter), (4, String::new())] {
        apply(step, &objects);
        for node in [2, 3] {
            prints(&lab, &KERNEL, &format!("10.244.{step}{node}.0/26 via 10.10.0.1{node}"), 1);
        }
        prints(&lab, &KERNEL, "10.244.3.0/24", 0);
    }
}

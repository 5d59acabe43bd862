//! Connections survive a move, also without `dup`, which Talos lacks.

use std::fs;
use std::net::IpAddr;
use std::process::Command;

use ferrolb_lab::{Flow, Lab, Options, Traffic};

use super::{ask, assert_in_guest, sh, two_nodes, wait_for, wait_for_addresses};
use crate::common::{WEB, target};

/// Whether the neighbour entry of the client, or of its router, leads to this node.
fn sends_to(lab: &Lab, address: IpAddr, node: &str) -> bool {
    let Some(router) = lab.layout().firewall() else { return lab.client_arp(address).unwrap() == lab.mac_of(node) };
    let mac = lab.layout().node(node).unwrap().second_mac();
    sh(lab, &router.name, &format!("ip neighbour show {address}")).contains(&mac.to_string())
}

/// Drains the owner among two nodes, and checks that its connections survive. Returns the old owner and the new one.
pub(super) fn drain_under_traffic(lab: &Lab) -> [&'static str; 2] {
    let announces = |node: &str| ask(lab, node, &["l2"])["addresses"].as_array().is_some_and(|all| all.len() == 2);
    let pairs = [["node-1", "node-2"], ["node-2", "node-1"]];
    let [owner, other] = wait_for(lab, "an owner", || pairs.into_iter().find(|[owner, _]| announces(owner)));
    let has_ring = || {
        let connections = ask(lab, other, &["status"])["connections"].take();
        (connections["ring"][0] == owner && connections["limits"][0].is_null()).then_some(())
    };
    wait_for(lab, "the ring is whole", has_ring);

    let targets = wait_for_addresses(lab, WEB).map(target);
    let mut flows = lab.flows().unwrap();
    flows.open(&targets, &[Traffic::Idle; 4]).unwrap();
    assert!(flows.check().unwrap().iter().all(Flow::works));

    lab.drain(owner).unwrap();
    for target in &targets {
        wait_for(lab, "the move", || sends_to(lab, target.ip(), other).then_some(()));
    }
    let flows = flows.check().unwrap();
    assert!(flows.iter().all(Flow::works), "{flows:#?}");
    [owner, other]
}

#[test]
#[ignore = "needs Debian's kernel: make test-kernel"]
fn connections_survive_a_move_by_tee_where_dup_is_missing() {
    const BLOCKED: &str = "/run/modprobe.d/no-dup.conf";

    assert_in_guest();
    fs::create_dir_all("/run/modprobe.d").unwrap();
    fs::write(BLOCKED, "install nft_dup_ipv4 /bin/false\n").unwrap();
    // The kernel removes the namespaces of earlier tests some time after their end.
    let unload = "for try in $(seq 60); do modprobe --remove nft_dup_ipv4 && exit; sleep 1; done; false";
    assert!(Command::new("sh").args(["-c", unload]).status().unwrap().success());

    let lab = two_nodes(Options::default());
    let [_, owner] = drain_under_traffic(&lab);
    let rules = sh(&lab, owner, "nft --debug netlink list table ip ferrolb-rings");
    assert!(rules.contains("target name TEE"), "{rules}");

    fs::remove_file(BLOCKED).unwrap();
}

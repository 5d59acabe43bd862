//! The check that connections survive a drain.

use std::net::IpAddr;

use ferrolb_lab::{Flow, Lab, Traffic};

use super::{ask, sh, wait_for, wait_for_addresses};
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

//! The faults of the speaker that announces the address of the API server.

use std::collections::BTreeSet;
use std::io::ErrorKind;

use ferrolb_gossip::ImpairmentCause;

use super::driver_state::{ControlPlaneState, DriverState};
use crate::admin::{Fault, FaultCode};
use crate::node::Node;

const REFUSED: &str = "the API server rejects requests for /readyz, so an etcd failure does not move the address; set \
                       --readyz-kubeconfig, or renew its credentials";

pub(super) fn check(node: &Node, drivers: &DriverState, faults: &mut Vec<Fault>) {
    let snapshot = node.snapshot();
    let Some((state, control_plane)) = drivers.control_plane.as_ref().zip(snapshot.options.control_plane.as_ref())
    else {
        return;
    };
    for name in snapshot.view.members.keys() {
        if snapshot
            .impairments(name)
            .iter()
            .any(|impairment| impairment.is_confirmed && impairment.cause == ImpairmentCause::API_SERVER_NOT_READY)
        {
            let mut message = "its API server is not ready".to_owned();
            if *name == snapshot.me && !state.failure.is_empty() {
                message = format!("{message}: {}", state.failure);
            }
            faults.push(Fault::new(FaultCode::ApiServerNotReady, "Node", name, message));
        }
    }

    let all: BTreeSet<_> = snapshot.view.facts.values().flat_map(|facts| &facts.control_plane).collect();
    for (name, facts) in snapshot.view.facts.iter().filter(|(_, facts)| !facts.control_plane.is_empty()) {
        for address in all.iter().filter(|address| !facts.control_plane.contains(address)) {
            let message =
                format!("its --address lacks {address}, which other nodes have; give all nodes the same addresses");
            faults.push(Fault::new(FaultCode::Configuration, "Node", name, message));
        }
    }

    let mut add = |code, message: &str| faults.push(Fault::new(code, "Node", &snapshot.me, message));
    let port = snapshot.view.me.addr.port();
    if let Some(address) = state.unserved {
        add(
            FaultCode::OutsideSubnet,
            &format!("it has no address in the subnet of {address}, and cannot serve that address"),
        );
    }
    if state.is_uncounted {
        let remedy = format!("open UDP port {port} between the nodes, and give them different host names");
        add(FaultCode::GossipBlocked, &format!("the owner does not count it among the members; {remedy}"));
    }
    if state.is_refused {
        add(FaultCode::NotChecked, REFUSED);
    }
    if let Some((kind, error)) = &state.discovery_error {
        let remedy = if *kind == ErrorKind::InvalidData {
            "copy the same key file to all nodes".to_owned()
        } else {
            format!("open TCP port {port} between the nodes, unless another program has the address")
        };
        add(
            FaultCode::GossipBlocked,
            &format!("the members cannot be found through {}: {error}; {remedy}", control_plane.first()),
        );
    }
}

/// The features that the kernel lacks, each with its effect and its remedy.
pub(super) fn missing_features(state: &ControlPlaneState) -> Vec<String> {
    const NO_ARP: &str = "a killed or frozen speaker keeps the address for 10 s, since nftables has no family arp; use a kernel with \
                          CONFIG_NF_TABLES_ARP";
    const NO_ZONES: &str = "of the listeners on the node's address alone, only the API server answers at the virtual address, and \
                            firewalld does not filter it; bind them to all addresses, or use a kernel with CONFIG_NF_CONNTRACK_ZONES \
                            and no user namespace";

    let mut missing = Vec::new();
    if let Some(error) = &state.socket_error {
        missing.push(format!(
            "idle watches are not reset after a move, and other listeners on the node's address are not reached, since sockets cannot \
             be listed: {error}; load the kernel module tcp_diag and restart the speaker"
        ));
    }
    missing.extend(state.lacks_arp_guard.then(|| NO_ARP.to_owned()));
    missing.extend(state.has_limited_listener.then(|| NO_ZONES.to_owned()));
    missing
}

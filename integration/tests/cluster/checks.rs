//! Nodes that half-die beside the real kube-proxy and API server, judged by the client and by the router.
#![expect(clippy::unwrap_used, clippy::indexing_slicing, reason = "a helper of tests may fail the test")]

use std::net::IpAddr;

use ferrolb_lab::chaos::ClusterTarget;
use ferrolb_lab::cluster::{Cluster, Options, ProxyMode};
use ferrolb_lab::{Defect, Family, Router};

use crate::common::{Stage, WEB, can_run, say};

/// Waits until neither the client nor the router uses a node.
fn wait_until_left(stage: &Stage, node: &str, routed: &[IpAddr]) {
    for address in stage.addresses(WEB) {
        stage.owner_beside(address, node);
    }
    for &address in routed {
        let is_left = |cluster: &Cluster| {
            cluster.lab().next_hops("tor-1", address).ok().filter(|hops| !hops.is_empty() && !hops.contains(node))
        };
        stage.cluster.wait_for("the router uses the other nodes", is_left).unwrap();
    }
}

#[expect(clippy::disallowed_methods, reason = "the time is only printed")]
fn addresses_leave_a_sick_node(proxy: ProxyMode) {
    let options = Options { family: Family::Dual, routers: vec![Router::Frr], proxy, ..Options::default() };
    let Some(cluster) = can_run().then(|| Cluster::up(&options).unwrap()) else { return };
    let stage = Stage::new(cluster);
    let cluster = &stage.cluster;
    ClusterTarget::with_router(cluster).unwrap();
    cluster.serve_from(&["web", "shop", "api"], &stage.nodes()).unwrap();
    let routed = stage.addresses("default/api");

    // Without its signal, kube-proxy in iptables mode would repair a flush by itself.
    for defect in [Defect::ApiServer, Defect::StaleProxy, Defect::LateProxy] {
        stage.speakers_are_whole();
        let owner = stage.owner(stage.address(WEB));
        let others = stage.others(&owner);
        cluster.serve_from(&["web", "shop", "api"], &others).unwrap();
        let has_all =
            |cluster: &Cluster| cluster.lab().next_hops("tor-1", routed[0]).ok().filter(|hops| hops.contains(&owner));
        cluster.wait_for("the router uses the node", has_all).unwrap();

        let began = std::time::Instant::now();
        cluster.lab().impair(&owner, defect).unwrap();
        if defect == Defect::StaleProxy {
            cluster.serve_from(&["web", "shop", "api"], &others[..1]).unwrap();
        }
        wait_until_left(&stage, &owner, &routed);
        say(&format!("{proxy:?}, {defect}: left after {:?}", began.elapsed()));

        for address in stage.addresses(WEB).into_iter().chain(routed.clone()) {
            cluster.wait_for("the client is served", |_| stage.ask(address).find("node-")).unwrap();
        }
        let status = serde_json::to_string(&cluster.speakers(&["status", "--node", &others[0]]).unwrap()).unwrap();
        assert!(status.contains(defect.fault_code()), "{status}");
        cluster.lab().heal(&owner).unwrap();
    }
}

#[test]
#[ignore = "takes minutes: make soak"]
fn addresses_leave_a_sick_node_with_iptables() {
    addresses_leave_a_sick_node(ProxyMode::Iptables);
}

#[test]
#[ignore = "takes minutes: make soak"]
fn addresses_leave_a_sick_node_with_nftables() {
    addresses_leave_a_sick_node(ProxyMode::Nftables);
}

//! Plans beside another BGP daemon on the node.

use ferrolb_fib::plan::Owner;
use ferrolb_speaker::NodePlan;
use ferrolb_speaker::plan::{OtherSocket, Wait, plan};
use serde_json::json;

use crate::sources::{calico_tor, cluster, ip_pool, tor};
use crate::world::World;

fn beside(world: &World, socket: OtherSocket) -> NodePlan {
    let mut snapshot = world.snapshot("node-a");
    snapshot.host.networks.insert("192.0.2.1/24".parse().unwrap());
    snapshot.host.other_sockets.insert(socket);
    plan(&snapshot)
}

fn listener(address: &str) -> OtherSocket {
    OtherSocket::Listener(address.parse().unwrap())
}

#[test]
fn a_bird_that_has_the_port_keeps_its_routes_and_its_routers() {
    let world = cluster(&json!({ "bgpPeers": [tor()] }), &[ip_pool(), calico_tor(&[])]);
    let plan = beside(&world, listener("0.0.0.0:179"));
    assert_eq!((plan.kernel.owner, plan.bgp.sessions.len()), (Owner::Bird, 0));
    assert_eq!(plan.bgp.waits, [Wait::Bird(179), Wait::Router([192, 0, 2, 254].into())].into());

    assert_eq!(beside(&world, listener("0.0.0.0:1179")).bgp.sessions.len(), 3);
}

#[test]
fn a_daemon_on_another_address_is_no_obstacle_where_nodes_bind_their_own() {
    let world = cluster(&json!({}), &[("BGPConfiguration", "default", json!({ "bindMode": "NodeIP" }))]);
    assert_eq!(beside(&world, listener("127.0.0.1:179")).kernel.owner, Owner::Ferrolb);
    assert_eq!(beside(&world, listener("192.0.2.1:179")).kernel.owner, Owner::Bird);
}

#[test]
fn a_mesh_without_its_port_has_no_session_and_keeps_the_routes_of_node_objects() {
    let world = cluster(&json!({ "routeDistribution": { "enabled": true } }), &[]);
    let plan = beside(&world, listener("[::]:179"));
    assert!(plan.bgp.sessions.is_empty() && plan.kernel.has_pod_routes());
    assert_eq!(plan.bgp.waits, [Wait::Mesh(179)].into());
}

#[test]
fn a_router_is_left_to_another_daemon_only_if_it_would_take_both_for_one_peer() {
    for world in [cluster(&json!({ "bgpPeers": [tor()] }), &[]), cluster(&json!({}), &[calico_tor(&[])])] {
        for (local, remote, port, waits) in [
            (1, 254, Some(179), true),
            (1, 254, None, true),
            (1, 254, Some(1179), false),
            (9, 254, Some(179), false),
            (1, 253, Some(179), false),
        ] {
            let socket =
                OtherSocket::Connection { local: [192, 0, 2, local].into(), remote: [192, 0, 2, remote].into(), port };
            let bgp = beside(&world, socket).bgp;
            assert_eq!(bgp.sessions.values().all(|session| session.node.is_some()), waits, "{socket:?}");
            assert_eq!(bgp.waits.len(), usize::from(waits));
        }
    }
}

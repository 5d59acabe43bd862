//! A new Service is announced once the node's kube-proxy serves it.

use std::sync::Arc;
use std::time::{Duration, Instant};

use ferrolb_source::{Cluster, ObjectKey};
use ferrolb_speaker::Node;
use ferrolb_speaker::node::Input;
use ferrolb_speaker::plan::HostState;

use crate::bgp::TOR;
use crate::world::{World, start, web};

/// The speaker of the owner, which has seen the cluster go through these states.
fn after(mut world: World, observes_proxy: bool, states: &[fn(&mut Cluster)]) -> (Node, Instant) {
    world.claim("node-a", 1);
    let now = start();
    let mut node = Node::new("node-a".into(), world.options, Arc::new(world.view));
    node.handle(now, Input::Host(HostState { observes_proxy, ..HostState::default() }));
    for state in states {
        let mut cluster = world.cluster.clone();
        state(&mut cluster);
        node.handle(now, Input::Cluster(Arc::new(cluster)));
    }
    (node, now)
}

fn absent(cluster: &mut Cluster) {
    cluster.services.remove(&web());
}

fn without_pods(cluster: &mut Cluster) {
    cluster.endpoints.remove(&web());
}

fn other() -> ObjectKey {
    ObjectKey::new("default", "other")
}

fn shared_without_pods(cluster: &mut Cluster) {
    let service = cluster.services.remove(&web()).unwrap();
    cluster.services.insert(other(), service);
}

fn complete(_: &mut Cluster) {}

fn announces(node: &Node) -> bool {
    node.plan().verdicts[0].announce
}

fn worlds() -> [World; 2] {
    [World::new(), crate::bgp::world(&[("tor", TOR)], &[("all", "{}")])]
}

#[test]
fn a_new_service_waits_longer_only_if_a_test_packet_can_end_the_wait() {
    for (spec, seconds) in [
        ("ports: [{port: 80}]", 5),
        ("ports: [{port: 80, protocol: SCTP}]", 2),
        ("ports: [{port: 80}], loadBalancerSourceRanges: [192.0.2.0/24]", 2),
    ] {
        let mut world = World::new();
        world.edit(spec);
        let (mut node, now) = after(world, true, &[absent, complete]);
        let end = now + Duration::from_secs(seconds);
        node.handle_deadline(end.checked_sub(Duration::from_millis(1)).unwrap());
        assert!(!announces(&node), "{spec}");
        node.handle_deadline(end);
        assert!(announces(&node), "{spec}");
    }
}

#[test]
fn a_new_service_without_ports_waits_for_kube_proxy_for_at_most_two_seconds() {
    for states in [&[absent, complete][..], &[absent, without_pods, complete], &[shared_without_pods, complete]] {
        for world in worlds() {
            let (mut node, now) = after(world, true, states);
            assert_eq!(
                (node.plan().verdicts[0].reason.code(), node.awaited_services()),
                ("waitingForProxy", [web()].into())
            );
            node.handle_deadline(now + Duration::from_millis(1_999));
            assert!(!announces(&node));
            node.handle_deadline(now + Duration::from_secs(2));
            assert!(announces(&node));
        }

        for world in worlds() {
            let (mut node, now) = after(world, true, states);
            for newly_translated in [[web()].into(), [].into()] {
                node.handle(
                    now,
                    Input::Host(HostState { observes_proxy: true, newly_translated, ..HostState::default() }),
                );
                assert!(announces(&node) && node.awaited_services().is_empty());
            }
        }
    }
}

#[test]
fn other_services_do_not_wait() {
    let renamed = |cluster: &mut Cluster| {
        shared_without_pods(cluster);
        let pods = cluster.endpoints.remove(&web()).unwrap();
        cluster.endpoints.insert(other(), pods);
    };
    for (observes_proxy, states) in [
        (true, &[complete as fn(&mut Cluster)][..]),
        (true, &[complete, without_pods, complete]),
        (true, &[renamed, complete]),
        (false, &[absent, complete]),
    ] {
        for world in worlds() {
            assert!(announces(&after(world, observes_proxy, states).0), "{} states", states.len());
        }
    }
}

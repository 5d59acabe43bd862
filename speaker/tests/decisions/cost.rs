//! How long plans of large clusters take.

use std::sync::Arc;
use std::time::Instant;

use ferrolb_gossip::Identity;
use ferrolb_source::ObjectKey;
use ferrolb_speaker::node::Input;
use ferrolb_speaker::plan::{Ranks, replan};

use crate::sources::with_host_routes;
use crate::world::{World, endpoints, name, start, take_outputs};

/// A successor has 300 ms to claim an address, part of which gossip needs.
#[test]
#[ignore = "measures; run it with --config profile.dev.package.NAME.opt-level=3 for ferrolb-speaker, ferrolb-gossip and ring"]
#[expect(clippy::disallowed_methods, reason = "real time is what is measured")]
fn plans_with_2000_vacant_addresses() {
    for nodes in [10, 256, 1_000] {
        let mut world = World::new();
        world.cluster.services.clear();
        for number in 0..2_000 {
            world.serve(&format!("s{number}"), &format!("10.0.{}.{}", number / 250, number % 250 + 1));
        }
        world.cluster.resources.pools[0].spec = serde_yaml::from_str("addresses: [10.0.0.0/16]").unwrap();
        world.config = Arc::new(ferrolb_config::parse(&world.cluster.resources).config);
        for number in 0..nodes {
            let node = format!("node-{number}");
            world.cluster.nodes.insert(node.clone(), Arc::default());
            let identity = Identity { name: name(&node), ..world.view.me.clone() };
            world.view.members.insert(name(&node), identity);
        }
        let snapshot = world.snapshot("node-1");
        let mut ranks = Ranks::default();
        let times = [(); 2].map(|()| {
            let begin = Instant::now();
            let plan = replan(&snapshot, &mut ranks);
            assert!(plan.vacant.len() == 2_000 && plan.vacant.values().all(|successors| successors.len() <= 8));
            begin.elapsed()
        });
        println!("{nodes} nodes: {times:?}, the second one with the ranks of the first");
    }
}

/// The thread that plans also claims addresses.
#[test]
#[ignore = "measures; run it with --config profile.dev.package.NAME.opt-level=3 for ferrolb-speaker and ferrolb-bgp"]
#[expect(clippy::disallowed_methods, reason = "real time is what is measured")]
fn one_endpoint_changes_with_200_peers_and_1000_host_routes() {
    for (by_calico, resources) in [(false, "MetalLB"), (true, "Calico")] {
        let mut world = with_host_routes(by_calico);
        let now = start();
        let (mut node, _) = world.machine("node-a", now);

        let mut times = Vec::new();
        for number in 0..9 {
            let moved = Arc::new(endpoints("[{addresses: [10.244.2.2], nodeName: node-b}]"));
            world.cluster.endpoints.insert(ObjectKey::new("default", format!("s{number}")), moved);
            let cluster = Arc::new(world.cluster.clone());
            let routes = node.plan().bgp.sessions.values().next().unwrap().routes.len();

            let begin = Instant::now();
            node.handle(now, Input::Cluster(cluster));
            take_outputs(&mut node);
            times.push(begin.elapsed());
            assert!(node.plan().bgp.sessions.values().all(|session| session.routes.len() == routes - 1));
        }
        times.sort();
        println!("by {resources}'s resources: {:?} at least, {:?} as a rule", times[0], times[4]);
    }
}

//! Speakers with different views of the cluster that claim the same address.

use std::time::{Duration, Instant};

use ferrolb_speaker::Node;
use ferrolb_speaker::node::Input;

use crate::world::{World, announced, claimed, endpoints, name, start, take_outputs, vip, web};

/// A Service that only the node with its pod may announce.
fn served_on(node: &str) -> World {
    let mut world = World::new();
    world.edit("externalTrafficPolicy: Local");
    let pods = endpoints(&format!("[{{addresses: [10.244.0.1], nodeName: {node}}}]"));
    world.cluster.endpoints.insert(web(), pods.into());
    world
}

/// Two nodes that see each other's claims at once.
#[derive(Debug)]
struct Pair {
    view: World,
    nodes: [(&'static str, Node); 2],
    epoch: u64,
}

impl Pair {
    /// Lets both nodes claim until neither does; returns the number of claims.
    fn settle(&mut self, now: Instant) -> u32 {
        let mut claims = 0;
        while let Some(owner) = self.nodes.iter_mut().find_map(|(name, node)| {
            let has_claim = !claimed(&take_outputs(node)).is_empty();
            has_claim.then_some(*name)
        }) {
            claims += 1;
            assert!(claims < 10, "they take it from each other without end");
            self.epoch += 1;
            self.view.claim(owner, self.epoch);
            for (_, node) in &mut self.nodes {
                node.handle(now, Input::View(self.view.view.clone().into()));
            }
        }
        claims
    }
}

#[test]
fn an_address_that_two_nodes_take_from_each_other_moves_less_and_less_often() {
    let begin = start();
    let nodes = ["node-a", "node-b"].map(|me| {
        let world = served_on(me);
        let mut node = Node::new(name(me), world.options.clone(), world.view.clone().into());
        node.handle(begin, Input::Cluster(world.cluster.into()));
        (me, node)
    });
    let mut pair = Pair { view: World::new(), nodes, epoch: 0 };
    let mut moves = vec![(begin, pair.settle(begin))];
    let end = begin + Duration::from_secs(600);
    loop {
        let next = pair.nodes.iter().filter_map(|(_, node)| node.next_deadline()).min();
        let Some(now) = next.filter(|next| *next < end) else { break };
        for (_, node) in &mut pair.nodes {
            if node.next_deadline().is_some_and(|due| due <= now) {
                node.handle_deadline(now);
            }
        }
        let claims = pair.settle(now);
        if claims > 0 {
            moves.push((now, claims));
        }
        let owners = pair.nodes.iter().filter(|(_, node)| announced(node) == [vip()]).count();
        assert_eq!(owners, 1);
    }
    let minute = |number: u64| {
        let (from, to) = (begin + Duration::from_secs(60 * number), begin + Duration::from_secs(60 * (number + 1)));
        moves.iter().filter(|(at, _)| (from..to).contains(at)).map(|(_, claims)| claims).sum::<u32>()
    };
    assert!((2..=14).contains(&minute(0)), "{moves:?}");
    assert!((5..10).all(|number| minute(number) <= 2), "{moves:?}");
}

#[test]
fn a_node_that_learns_later_why_it_lost_an_address_may_claim_it_again_at_once() {
    let now = start();
    let mut world = served_on("node-a");
    world.claim("node-a", 1);
    let (mut node, _) = world.machine("node-a", now);
    world.claim("node-b", 2);
    world.send_view(&mut node, now);
    assert_eq!(node.plan().verdicts[0].reason.code(), "disputed");
    let mut apply_cluster = |world: World| {
        node.handle(now, Input::Cluster(world.cluster.into()));
        claimed(&take_outputs(&mut node))
    };
    assert!(apply_cluster(served_on("node-b")).is_empty());
    assert_eq!(apply_cluster(served_on("node-a")), [vip()]);
}

#[test]
fn a_node_that_dies_is_replaced_at_once_even_after_a_dispute() {
    let now = start();
    let mut world = served_on("node-a");
    let (mut node, outputs) = world.machine("node-a", now);
    assert_eq!(claimed(&outputs), [vip()]);
    world.claim("node-a", 1);
    world.send_view(&mut node, now);
    world.claim("node-b", 2);
    assert!(claimed(&world.send_view(&mut node, now)).is_empty(), "it waits");
    assert_eq!(node.plan().verdicts[0].reason.code(), "disputed");
    world.view.members.remove(&name("node-b"));
    assert_eq!(claimed(&world.send_view(&mut node, now)), [vip()]);
}

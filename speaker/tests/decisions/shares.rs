//! All nodes own the same number of addresses soon after a start, an update or a crash, and no address moves more than once for that.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::sync::Arc;
use std::time::{Duration, Instant};

use ferrolb_gossip::{
    self as gossip, Facts, Identity, Impairment, ImpairmentCause, RingFacts, Scope, View, WinningClaim,
};
use ferrolb_speaker::node::{Input, Output};
use ferrolb_speaker::{Node, Strategy};

use crate::world::{World, announced, name, start, take_outputs, vip};

/// Whether an output claims or releases addresses.
fn is_claim_or_release(output: &Output) -> bool {
    matches!(output, Output::Gossip(gossip::Input::Claim { .. } | gossip::Input::Release(_)))
}

/// Nodes that see each other's claims at once.
#[derive(Debug)]
struct Group {
    world: World,
    nodes: BTreeMap<&'static str, Node>,
    now: Instant,
    /// The addresses that have changed their owner since the last [`Group::sample`].
    moved: Vec<IpAddr>,
}

impl Group {
    /// 12 addresses, and three Nodes without a speaker.
    fn new() -> Self {
        let mut world = World::new();
        world.view.members.clear();
        world.cluster.services.clear();
        for number in 1..=12 {
            world.serve(&format!("s{number}"), &format!("10.0.0.{number}"));
        }
        Self { world, nodes: BTreeMap::new(), now: start(), moved: Vec::new() }
    }

    /// Starts speakers that find each other before they claim anything.
    fn start(&mut self, nodes: &[&'static str]) {
        let identity = |node: &str| Identity::new(name(node), "192.0.2.1:7946".parse().unwrap(), 1);
        self.world.view.members.extend(nodes.iter().map(|node| (name(node), identity(node))));
        for node in nodes {
            let view = View { me: identity(node), ..self.world.view.clone() };
            let mut machine = Node::new(name(node), self.world.options.clone(), Arc::new(view));
            machine.handle(self.now, Input::Cluster(Arc::new(self.world.cluster.clone())));
            self.nodes.insert(node, machine);
        }
        self.settle();
    }

    fn stop(&mut self, node: &'static str) {
        self.nodes.remove(node);
        self.world.view.members.remove(&name(node));
        self.world.view.claims.retain(|_, held| held.claim.owner != name(node));
        self.settle();
    }

    /// Delivers all claims to all nodes until there are no new ones. Asserts that no announced address is interrupted.
    fn settle(&mut self) {
        loop {
            let before = self.announced();
            let outputs: Vec<(&str, Output)> = self
                .nodes
                .iter_mut()
                .flat_map(|(node, machine)| take_outputs(machine).into_iter().map(|output| (*node, output)))
                .collect();
            let changes = outputs.into_iter().filter_map(|(node, output)| match output {
                Output::Gossip(gossip::Input::Claim { vips, .. }) => Some((node, vips, false)),
                Output::Gossip(gossip::Input::Release(vips)) => Some((node, vips, true)),
                Output::Gossip(_)
                | Output::Plan(_)
                | Output::Confirmed(_)
                | Output::Moved(_)
                | Output::Bgp(_)
                | Output::KernelRoutes(_)
                | Output::Interfaces(_)
                | Output::LinkChecks(_)
                | Output::Report(_)
                | Output::Handle(_) => None,
            });
            for (node, vips, released) in changes {
                for vip in vips {
                    let held = self.world.view.claims.get(&vip).map(|held| held.claim.clone());
                    let epoch = held.as_ref().map_or(1, |claim| claim.epoch + 1);
                    self.world.claim_for(vip, node, epoch);
                    let entry: &mut WinningClaim = Arc::make_mut(self.world.view.claims.get_mut(&vip).unwrap());
                    entry.claim.released = released;
                    if held.is_some_and(|claim| claim.owner != name(node)) {
                        self.moved.push(vip);
                    }
                }
            }
            for (node, machine) in &mut self.nodes {
                let me = self.world.view.members[&name(node)].clone();
                machine.handle(self.now, Input::View(Arc::new(View { me, ..self.world.view.clone() })));
            }
            assert!(before.is_subset(&self.announced()), "{:?}", before.difference(&self.announced()));
            if self.nodes.values().all(|machine| !machine.outputs().any(is_claim_or_release)) {
                return;
            }
        }
    }

    fn announced(&self) -> BTreeSet<IpAddr> {
        self.nodes.values().flat_map(announced).collect()
    }

    fn advance(&mut self, seconds: u64) {
        let end = self.now + Duration::from_secs(seconds);
        while let Some(due) = self.nodes.values().filter_map(Node::next_deadline).min().filter(|due| *due <= end) {
            self.now = self.now.max(due);
            for machine in self.nodes.values_mut().filter(|machine| machine.next_deadline() == Some(due)) {
                machine.handle_deadline(due);
            }
            self.settle();
        }
        self.now = end;
    }

    /// The number of addresses that each node announces, and the addresses that have changed their owner since the last call.
    fn sample(&mut self) -> (Vec<usize>, Vec<IpAddr>) {
        (self.nodes.values().map(|machine| announced(machine).len()).collect(), std::mem::take(&mut self.moved))
    }
}

#[test]
fn what_the_first_node_has_claimed_alone_is_shared_out_once() {
    let mut group = Group::new();
    group.start(&["node-a"]);
    group.advance(4);
    assert_eq!(group.sample().0, [12]);
    group.start(&["node-b"]);
    group.advance(20);
    assert_eq!(group.sample(), (vec![12, 0], vec![]), "node-c is expected");
    group.start(&["node-c"]);
    group.advance(4);
    assert_eq!(group.sample(), (vec![12, 0, 0], vec![]), "more may come");
    group.advance(2);
    let (owned, moved) = group.sample();
    assert_eq!((owned, moved.iter().collect::<BTreeSet<_>>().len(), moved.len()), (vec![4, 4, 4], 8, 8));
    // A fourth node gets nothing: all addresses have moved already, or are no longer recent.
    group.advance(180);
    group.world.cluster.nodes.insert("node-d".to_owned(), Arc::default());
    group.start(&["node-d"]);
    group.advance(600);
    assert_eq!(group.sample(), (vec![4, 4, 4, 0], vec![]));
}

#[test]
fn what_a_node_has_claimed_while_the_others_were_starting_is_shared_out_once() {
    // These speakers make no checks of their own. A pass in another family ranks no node above them.
    let pass = (ImpairmentCause::NOT_TRANSLATED, Scope::Prefix("::/0".parse().unwrap()));
    let facts = |is_serving: bool| {
        let impairment = Impairment { cause: ImpairmentCause::NO_PROXY, scope: Scope::All, is_confirmed: true };
        Arc::new(Facts {
            interfaces: [("eth0".to_owned(), [2; 6])].into(),
            impairments: Some((!is_serving).then_some(impairment).into_iter().collect()),
            passes: Some(is_serving.then_some(pass).into_iter().collect()),
            ..Facts::default()
        })
    };
    let mut group = Group::new();
    let publish = |group: &mut Group, node, is_serving| {
        group.world.view.facts.insert(name(node), facts(is_serving));
        group.settle();
    };
    let services = std::mem::take(&mut group.world.cluster.services);
    group.start(&["node-a", "node-b", "node-c"]);
    for (node, is_serving) in [("node-a", true), ("node-b", false), ("node-c", false)] {
        publish(&mut group, node, is_serving);
    }

    // Of the speakers that have found each other, only the first decides.
    group.nodes.retain(|node, _| *node == "node-a");
    group.now += Duration::from_secs(1);
    group.world.cluster.services = services;
    let cluster = Arc::new(group.world.cluster.clone());
    group.nodes.get_mut("node-a").unwrap().handle(group.now, Input::Cluster(cluster));
    group.settle();
    group.advance(20);
    assert_eq!(group.sample().0, [12]);

    publish(&mut group, "node-b", true);
    publish(&mut group, "node-c", true);
    group.start(&["node-b", "node-c"]);
    group.advance(10);
    let (shares, moved) = group.sample();
    assert_eq!((shares, moved.len()), (vec![4, 4, 4], 8));
}

#[test]
fn a_repair_soon_after_the_start_moves_nothing_beside_a_member_that_may_not_announce() {
    let mut group = Group::new();
    let mut excluded = (*group.world.cluster.nodes["node-c"]).clone();
    excluded.labels.insert(ferrolb_api::EXCLUDE_LABEL.to_owned(), String::new());
    group.world.cluster.nodes.insert("node-d".to_owned(), Arc::new(excluded));
    group.start(&["node-a", "node-b", "node-c"]);
    group.advance(4);
    group.start(&["node-d"]);
    group.advance(30);
    assert_eq!(group.sample().0, [4, 4, 4, 0]);

    for is_unavailable in [true, false] {
        Arc::make_mut(group.world.cluster.nodes.get_mut("node-c").unwrap()).network_unavailable = is_unavailable;
        let cluster = Arc::new(group.world.cluster.clone());
        group.nodes.values_mut().for_each(|machine| machine.handle(group.now, Input::Cluster(Arc::clone(&cluster))));
        group.settle();
        group.advance(30);
        assert_eq!(group.sample().0, [6, 6, 0, 0], "unavailable: {is_unavailable}");
    }
}

#[test]
fn nodes_without_a_speaker_are_waited_for_no_longer_than_a_minute() {
    let mut group = Group::new();
    group.start(&["node-a"]);
    group.advance(4);
    group.start(&["node-b"]);
    group.advance(59);
    assert_eq!(group.sample().0, [12, 0]);
    group.advance(2);
    assert_eq!(group.sample().0, [6, 6]);
}

#[test]
fn a_node_that_returns_soon_gets_its_share_and_later_nothing() {
    for (away, share) in [(10, 3), (170, 3), (180, 0)] {
        let mut group = Group::new();
        group.start(&["node-a", "node-b", "node-c"]);
        group.advance(600);
        group.stop("node-c");
        group.advance(away);
        assert_eq!(group.sample().0.iter().sum::<usize>(), 12);
        group.start(&["node-c"]);
        group.advance(600);
        assert_eq!(group.sample().0[2], share, "after {away} s");
    }
}

#[test]
fn a_rolling_update_leaves_equal_shares() {
    let mut group = Group::new();
    let nodes = ["node-a", "node-b", "node-c"];
    group.start(&nodes);
    group.advance(600);
    for node in nodes {
        group.stop(node);
        group.advance(8);
        group.start(&[node]);
        group.advance(2);
    }
    group.advance(10);
    assert_eq!(group.sample().0, [4, 4, 4]);
}

#[test]
fn new_services_stay_where_they_are() {
    let mut group = Group::new();
    group.start(&["node-a", "node-b", "node-c"]);
    group.advance(60);
    group.sample();
    for number in 13..=30 {
        group.world.serve(&format!("s{number}"), &format!("10.0.0.{number}"));
        let cluster = Arc::new(group.world.cluster.clone());
        group.nodes.values_mut().for_each(|machine| machine.handle(group.now, Input::Cluster(Arc::clone(&cluster))));
        group.settle();
        group.advance(1);
    }
    group.advance(600);
    let (owned, moved) = group.sample();
    assert_eq!((owned.iter().sum::<usize>(), moved), (30, vec![]));
}

#[test]
fn under_metallb_the_rank_alone_decides() {
    let mut group = Group::new();
    group.world.options.strategy = Strategy::Metallb;
    group.start(&["node-a"]);
    group.advance(4);
    group.start(&["node-b", "node-c"]);
    group.advance(2);
    let ranked = group.sample().0;
    group.advance(600);
    assert_eq!(group.sample().0, ranked);
    assert!(group.world.view.claims.is_empty());
}

#[test]
fn an_idle_address_that_returns_is_announced_only_by_its_next_owner() {
    for is_released in [true, false] {
        let mut world = World::new();
        let mut returned = world.cluster.clone();
        world.claim("node-a", 1);
        if is_released {
            world.cluster.services.clear();
            Arc::make_mut(world.view.claims.get_mut(&vip()).unwrap()).claim.released = true;
        } else {
            world.cluster.endpoints.clear();
            Arc::make_mut(returned.nodes.get_mut("node-a").unwrap()).network_unavailable = true;
        }

        let now = start();
        let (mut node, _) = world.machine("node-a", now);
        node.handle(now, Input::Cluster(Arc::new(returned)));
        assert!(node.plan().vacant.contains_key(&vip()));
        assert!(announced(&node).is_empty(), "released: {is_released}");
    }
}

#[test]
fn addresses_whose_sessions_a_move_would_end_are_not_shared_out() {
    for (reaches_all, rebalance, expected) in [(false, false, [12, 0]), (false, true, [12, 0]), (true, false, [6, 6])] {
        let mut group = Group::new();
        group.world.options.move_after = Duration::from_secs(5);
        group.world.options.rebalance = rebalance;
        let ring = Some(RingFacts { reaches_all, ..RingFacts::default() });
        let facts = Arc::new(Facts { interfaces: [("eth0".to_owned(), [2; 6])].into(), ring, ..Facts::default() });
        group.world.view.facts = ["node-a", "node-b"].map(|node| (name(node), Arc::clone(&facts))).into();

        group.start(&["node-a"]);
        group.advance(4);
        group.start(&["node-b"]);
        group.advance(300);
        assert_eq!(group.sample().0, expected);
    }
}

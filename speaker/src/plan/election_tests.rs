use std::cmp::Reverse;

use super::super::priority::Priority;
use super::*;

fn eligible(names: &[&str]) -> EligibleNodes {
    names.iter().map(|name| (NodeName::from(*name), Priority::default())).collect()
}

/// The successors for an address where each node owns this number of others.
fn successors(nodes: EligibleNodes, vip: &str, load: &[(&str, usize)], addresses: usize) -> Vec<String> {
    let mut ranks = Ranks::default();
    let mut succession = Succession::new(&mut ranks, addresses);
    for (node, owned) in load {
        (0..*owned).for_each(|_| succession.add(&NodeName::from(*node)));
    }
    let candidates = succession.candidates(&Arc::new(nodes), None);
    let best = candidates.best().map_or(0, |best| candidates.of(best).len());
    let bound = succession.bound(best);
    let successors = succession.successors(vip.parse().unwrap(), &candidates, bound, 0);
    successors.iter().map(ToString::to_string).collect()
}

fn order(names: &[&str], vip: &str) -> Vec<String> {
    successors(eligible(names), vip, &[], 100)
}

#[test]
fn the_rank_is_metallbs() {
    let abc = ["node-a", "node-b", "node-c"];
    assert_eq!(order(&abc, "10.0.0.1"), ["node-b", "node-a", "node-c"]);
    assert_eq!(order(&abc, "10.0.0.2"), ["node-b", "node-c", "node-a"]);
    assert_eq!(order(&["edge-a", "edge-b"], "10.20.30.1"), ["edge-b", "edge-a"]);
    assert_eq!(order(&["node-a", "node-b"], "10.20.30.1"), ["node-b", "node-a"]);
    assert_eq!(order(&["worker-b", "worker-a"], "10.20.30.1"), ["worker-a", "worker-b"]);
    assert_eq!(order(&["iris1", "iris2"], "10.20.30.1"), ["iris2", "iris1"]);
    assert_eq!(order(&["iris1", "iris2"], "10.20.30.2"), ["iris1", "iris2"]);
}

#[test]
fn a_preference_comes_before_rank_and_load_and_a_draining_node_last() {
    let mut nodes = eligible(&["node-a", "node-b", "node-c"]);
    let priority = |draining, weight| Priority { draining, preference: Reverse(weight), ..Priority::default() };
    nodes.insert("node-a".into(), priority(false, 10));
    nodes.insert("node-b".into(), priority(true, 100));
    assert_eq!(successors(nodes, "10.0.0.1", &[("node-a", 50)], 51), ["node-a", "node-c", "node-b"]);
}

#[test]
fn a_node_at_its_bound_comes_after_the_others() {
    let nodes = eligible(&["node-a", "node-b", "node-c"]);
    assert_eq!(successors(nodes, "10.0.0.1", &[("node-b", 2)], 3), ["node-a", "node-c", "node-b"]);
}

#[test]
fn of_many_nodes_the_first_successors_are_those_that_a_full_order_begins_with() {
    let names: Vec<String> = (0..100).map(|number| format!("node-{number}")).collect();
    let names: Vec<NodeName> = names.iter().map(|name| NodeName::from(name.as_str())).collect();
    let nodes: Arc<EligibleNodes> = Arc::new(names.iter().map(|name| (name.clone(), Priority::default())).collect());
    let mut ranks = Ranks::default();
    for vip in (1..=50).map(|number| IpAddr::from([10, 0, 0, number])) {
        let mut order = names.clone();
        order.sort_by_key(|node| rank(node, vip));
        // The best ranked nodes own more than their share: none of them at first, finally more than the ranking caches.
        for full in [0, 3, 40, 100] {
            let mut succession = Succession::new(&mut ranks, 100);
            order[..full].iter().for_each(|node| (0..2).for_each(|_| succession.add(node)));
            let candidates = succession.candidates(&nodes, None);
            for skipped in [0, 1, 30, 99] {
                let first = succession.successors(vip, &candidates, 2, skipped).into_iter().next();
                let expected = order.iter().skip(full).chain(&order[..full]).nth(skipped);
                assert_eq!(first.as_ref(), expected, "{vip}, {full} full, {skipped} skipped");
            }
        }
    }
}

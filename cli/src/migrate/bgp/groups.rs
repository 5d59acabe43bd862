//! The groups in which nodes can move without taking a router's last path.

use std::collections::{BTreeMap, BTreeSet};

/// Divides nodes into few groups, so that each route of several nodes keeps a path while one group moves. `routes` has all nodes.
pub(super) fn divide<R: Ord>(nodes: &[String], routes: &BTreeMap<String, BTreeSet<R>>) -> Vec<Vec<String>> {
    let mut paths: BTreeMap<&R, usize> = BTreeMap::new();
    for route in routes.values().flatten() {
        *paths.entry(route).or_default() += 1;
    }
    paths.retain(|_, count| *count > 1);

    let mut groups = Vec::new();
    let mut remaining = nodes.to_vec();
    while !remaining.is_empty() {
        let mut left = paths.clone();
        let group = remaining.extract_if(.., |node| {
            let own = routes.get(node).into_iter().flatten();
            if own.clone().any(|route| left.get(route) == Some(&1)) {
                return false;
            }
            for route in own {
                left.entry(route).and_modify(|count| *count -= 1);
            }
            true
        });
        groups.push(group.collect());
    }
    groups
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    #[test]
    fn nodes_move_together_if_another_one_has_their_routes() {
        let routes = ["a", "b", "c"].map(|node| (node.to_owned(), BTreeSet::from([1]))).into();
        let names = |names: &[&str]| names.iter().copied().map(str::to_owned).collect::<Vec<_>>();
        assert_eq!(divide(&names(&["a", "b"]), &routes), [["a", "b"]]);
        assert_eq!(divide(&names(&["a", "b", "c"]), &routes), [names(&["a", "b"]), names(&["c"])]);
    }

    proptest! {
        #[test]
        fn each_node_moves_once_and_no_group_has_all_paths_of_a_shared_route(
            routes in prop::collection::btree_map("[a-f]", prop::collection::btree_set(0..5_u8, 0..4), 0..6),
            moving in prop::collection::btree_set("[a-f]", 0..6),
        ) {
            let nodes = Vec::from_iter(moving);
            let groups = divide(&nodes, &routes);
            let mut moved = groups.concat();
            moved.sort();
            prop_assert_eq!(moved, nodes);

            for route in 0..5 {
                let advertisers: Vec<_> = routes.iter().filter(|(_, own)| own.contains(&route)).map(|(node, _)| node).collect();
                for group in &groups {
                    prop_assert!(advertisers.len() < 2 || !advertisers.iter().all(|node| group.contains(node)));
                }
            }
        }
    }
}

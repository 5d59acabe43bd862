//! Which configuration is in force while others are offered.

use std::sync::Arc;

use crate::support::{object, pool, try_resources};
use ferrolb_config::{CopyOnWrite, InForce, Labels, ObjectRef, Problem, Resources};

const GOOD: &str = "10.0.0.0/24";
const WRONG: &str = "nonsense";

fn offered(yaml: &str) -> CopyOnWrite<Resources> {
    try_resources(yaml).into()
}

/// The pools in force.
fn pools(in_force: &InForce) -> Vec<&str> {
    in_force.config().map_or_default(|config| config.pools.keys().map(String::as_str).collect())
}

fn unreadable(kind: &str) -> Problem {
    Problem::new(ObjectRef::new(kind, "lb", "a"), "", "", "is not valid YAML")
}

#[test]
fn the_last_good_configuration_stays_while_the_newest_is_refused() {
    let mut in_force = InForce::default();
    assert_eq!((in_force.problems(), in_force.is_stale()), (None, false), "nothing was offered yet");
    assert!(in_force.offer(&offered(&pool("a", WRONG)), &[], Problem::forbids_allocation));
    assert!(!in_force.commit() && in_force.config().is_none() && in_force.is_stale());

    in_force.offer(&offered(&pool("a", GOOD)), &[], Problem::forbids_allocation);
    assert!(in_force.commit() && !in_force.is_stale());
    let before = Arc::clone(in_force.config().unwrap());

    in_force.offer(&offered(&pool("b", WRONG)), &[], Problem::forbids_allocation);
    assert!(!in_force.commit() && in_force.is_stale());
    assert_eq!((pools(&in_force), in_force.refused().len()), (vec!["a"], 1));
    assert!(Arc::ptr_eq(&before, in_force.config().unwrap()));
    assert_eq!(in_force.resources(), Some(&offered(&pool("a", GOOD))));
}

#[test]
fn a_candidate_waits_until_it_is_committed_or_replaced() {
    let mut in_force = InForce::default();
    in_force.offer(&offered(&pool("a", GOOD)), &[], Problem::forbids_allocation);
    in_force.commit();
    let next = offered(&pool("b", GOOD));
    in_force.offer(&next, &[], Problem::forbids_allocation);
    assert!(!in_force.offer(&next, &[], Problem::forbids_allocation), "nothing new");
    assert!(in_force.candidate().unwrap().pools.contains_key("b") && in_force.is_stale());
    assert_eq!(pools(&in_force), ["a"]);

    let mut refused = in_force.clone();
    refused.offer(&offered(&pool("c", WRONG)), &[], Problem::forbids_allocation);
    assert!(refused.candidate().is_none(), "what is refused takes the place of what waited");

    assert!(in_force.commit() && !in_force.commit(), "it is committed once");
    assert_eq!((pools(&in_force), in_force.is_stale()), (vec!["b"], false));
}

#[test]
fn an_equal_configuration_from_other_resources_is_no_change() {
    let mut in_force = InForce::default();
    in_force.offer(&offered(&pool("a", GOOD)), &[], Problem::forbids_allocation);
    in_force.commit();
    let before = Arc::clone(in_force.config().unwrap());
    let same = offered(&pool("a", "10.0.0.0-10.0.0.255"));
    assert!(in_force.offer(&same, &[], Problem::forbids_allocation), "the resources are new");
    assert!(in_force.candidate().is_none() && Arc::ptr_eq(&before, in_force.config().unwrap()));
    assert_eq!(in_force.resources(), Some(&same));
}

#[test]
fn an_unreadable_object_blocks_only_the_components_that_use_it() {
    let resources = offered(&pool("a", GOOD));
    let speakers = unreadable("BGPPeer").announcement();
    let mut controller = InForce::default();
    controller.offer(&resources, &[unreadable("IPAddressPool"), speakers.clone()], Problem::forbids_allocation);
    assert!(!controller.commit());
    assert_eq!((controller.refused().len(), controller.problems().unwrap().len()), (1, 2));
    assert!(controller.offer(&resources, std::slice::from_ref(&speakers), Problem::forbids_allocation));
    assert!(controller.commit(), "the rest is the speakers' matter");

    let mut speaker = InForce::default();
    let here = |problem: &Problem| problem.forbids_announcement(&Labels::new());
    speaker.offer(&resources, &[speakers], here);
    assert!(!speaker.commit());
    speaker.offer(&resources, &[], here);
    assert!(speaker.commit());
}

#[test]
fn a_peer_that_is_wrong_forbids_on_its_own_nodes_and_as_soon_as_a_node_becomes_one_of_them() {
    let peer = "{myASN: 64512, peerASN: 64513, peerAddress: nonsense, nodeSelectors: [{matchLabels: {rack: a}}]}";
    let resources = offered(&(pool("a", GOOD) + &object("BGPPeer", "tor", peer)));
    let mut in_force = InForce::default();
    let (there, elsewhere) = (Labels::from([("rack", "a")]), Labels::from([("rack", "b")]));
    in_force.offer(&resources, &[], |problem| problem.forbids_announcement(&elsewhere));
    assert!(in_force.commit() && !in_force.is_stale());
    assert!(in_force.offer(&resources, &[], |problem| problem.forbids_announcement(&there)));
    assert!(in_force.is_stale() && in_force.candidate().is_none());
}

#[test]
fn a_peer_whose_bfd_profile_is_gone_stays_as_it_was() {
    let peer = object("BGPPeer", "tor", "{myASN: 64512, peerASN: 64513, peerAddress: 192.0.2.1, bfdProfile: fast}");
    let both = peer.clone() + &object("BFDProfile", "fast", "{}");
    let mut in_force = InForce::default();
    in_force.offer(&offered(&both), &[], |problem| problem.forbids_announcement(&Labels::new()));
    in_force.commit();
    in_force.offer(&offered(&peer), &[], |problem| problem.forbids_announcement(&Labels::new()));
    assert!(in_force.commit(), "it has no profiles any more");
    assert!(in_force.config().unwrap().peers["tor"].is_complete(), "the session keeps its own");
    assert_eq!(in_force.problems().unwrap().len(), 1);
}

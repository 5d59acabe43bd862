//! The problems that a change introduces, and objects that must not be deleted.

use crate::support::{object, pool, problem_texts, resources};
use ferrolb_config::{Class, ObjectRef, Resources, check_deletion, new_problems};

const PEER: &str = "{myASN: 64512, peerASN: 64513, peerAddress: 192.0.2.1, bfdProfile: fast}";

/// The new problems after the objects of `candidate` have replaced those of the same name.
fn introduced(before: &str, candidate: &str) -> Vec<(Class, String)> {
    let (before, candidate) = (resources(before), resources(candidate));
    let mut after = before.clone();
    for origin in
        candidate.pools.iter().map(|pool| &pool.origin).chain(candidate.bgp_peers.iter().map(|peer| &peer.origin))
    {
        after.remove(&origin.object);
    }
    after.extend(candidate);
    new_problems(&before, &after).iter().map(|problem| (problem.class, problem.to_string())).collect()
}

#[test]
fn existing_problems_block_no_change() {
    let wrong = pool("wrong", "10.0.0.0/33") + &pool("good", "10.1.0.0/24");
    assert_eq!(introduced(&wrong, &pool("good", "10.2.0.0/24")), []);
    assert_eq!(introduced(&wrong, &pool("wrong", "10.0.0.0/24")), [], "it may be fixed");
}

#[test]
fn a_problem_that_a_change_causes_in_another_object_is_new() {
    let before = pool("b", "10.0.0.0/24");
    let found = introduced(&before, &pool("a", "10.0.0.128/25"));
    assert_eq!(found.len(), 1);
    assert_eq!(found[0].0, Class::Invalid);
    assert!(found[0].1.contains("overlaps with already defined CIDR"), "{found:?}");
    let advertised = pool("a", "10.0.0.0/24") + &object("BGPAdvertisement", "adv", "{aggregationLength: 24}");
    let found = introduced(&advertised, &pool("a", "10.0.0.0/28"));
    assert!(found[0].1.starts_with("BGPAdvertisement lb/adv: spec.aggregationLength = 24"), "{found:?}");
}

#[test]
fn missing_references_have_a_class_of_their_own() {
    let found = introduced("", &object("BGPPeer", "p", PEER));
    assert_eq!(found.len(), 1);
    assert_eq!(found[0].0, Class::MissingReference);
}

#[test]
fn an_existing_missing_reference_is_not_reported_again() {
    let before = pool("a", "10.0.0.0/24") + &object("L2Advertisement", "l", "{ipAddressPools: [a, later]}");
    assert_eq!(introduced(&before, &pool("b", "10.1.0.0/24")), []);
}

#[test]
fn the_same_problem_once_more_is_a_new_one() {
    let wrong = pool("a", "10.0.0.0/33");
    let twice = pool("a", "10.0.0.0/33") + &pool("b", "10.0.0.0/33");
    assert_eq!(new_problems(&resources(&wrong), &resources(&twice)).len(), 1);
}

#[test]
fn a_bfd_profile_in_use_is_not_deleted() {
    let all = resources(
        &(object("BFDProfile", "fast", "{}") + &object("BFDProfile", "idle", "{}") + &object("BGPPeer", "p", PEER)),
    );
    let of = |kind: &str, name: &str| ObjectRef::new(kind, "lb", name);
    let problem = check_deletion(&all, &of("BFDProfile", "fast")).unwrap_err();
    assert!(problem.message.starts_with("failed to delete BFDProfile fast, used by BGPPeer p"), "{problem}");
    assert_eq!(check_deletion(&all, &of("BFDProfile", "idle")), Ok(()));
    assert_eq!(check_deletion(&all, &of("IPAddressPool", "fast")), Ok(()));
    assert_eq!(check_deletion(&Resources::default(), &of("BFDProfile", "fast")), Ok(()));
}

#[test]
fn of_two_definitions_of_a_profile_one_may_go() {
    let mut all = resources(&(object("BFDProfile", "fast", "{}") + &object("BGPPeer", "p", PEER)));
    let values = serde_json::json!({"configInline": {"bfd-profiles": [{"name": "fast"}]}});
    all.extend(ferrolb_config::legacy::from_values(&values, "values.yaml").unwrap());
    assert_eq!(check_deletion(&all, &ObjectRef::new("BFDProfile", "lb", "fast")), Ok(()));
}

#[test]
fn removing_an_object_removes_its_problems() {
    let mut all =
        crate::support::try_resources(&(pool("a", "10.0.0.0/24") + &object("IPAddressPool", "b", "{adresses: []}")));
    assert!(!all.problems.is_empty(), "{:?}", problem_texts(&all.problems));
    all.remove(&ObjectRef::new("IPAddressPool", "lb", "b"));
    assert_eq!((all.problems.len(), all.pools.len()), (0, 1));
    all.remove(&ObjectRef::new("IPAddressPool", "lb", "a"));
    assert_eq!(all, Resources::default());
}

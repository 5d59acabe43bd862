//! Which nodes are failed, and which are not.

use proptest::prelude::*;

use super::*;

const SHARE: u8 = 34;
const RENEWAL: Duration = Duration::from_secs(10);
const REPORT_INTERVAL: Duration = Duration::from_secs(5);

/// A cluster: every node has a speaker and a Lease.
struct World {
    quorum: Quorum,
    now: Instant,
    nodes: Vec<String>,
    /// Rises with every write.
    version: u64,
}

impl World {
    /// Healthy nodes, past the time after the start.
    fn new(nodes: usize) -> Self {
        let now = crate::clock::now();
        let nodes = (1..=nodes).map(|number| format!("n{number}")).collect();
        let mut world = Self { quorum: Quorum::new(now, SHARE), now, nodes, version: 0 };
        for node in world.nodes.clone() {
            world.report(&node, &[]);
        }
        let none: [&str; 0] = [];
        world.pass(STARTUP, &none);
        world
    }

    fn send(&mut self, input: impl FnOnce(String) -> Input) {
        self.version += 1;
        self.quorum.handle(self.now, input(self.version.to_string()));
    }

    fn report(&mut self, speaker: &str, dead: &[&str]) {
        let unreachable = dead.iter().map(|node| (*node).to_owned()).collect();
        self.send(|version| Input::Report { speaker: speaker.to_owned(), version, unreachable });
    }

    fn renew(&mut self, node: &str) {
        let duration = RENEWAL * 4;
        self.send(|version| Input::Lease { node: node.to_owned(), version, duration });
    }

    /// Advances the time; all nodes except `but` renew their Leases.
    fn pass(&mut self, time: Duration, but: &[&str]) {
        for _ in 0..time.as_secs().div_ceil(RENEWAL.as_secs()) {
            self.now += RENEWAL;
            for node in self.nodes.clone() {
                if !but.contains(&node.as_str()) {
                    self.renew(&node);
                }
            }
        }
        self.now += Duration::from_secs(1);
    }

    /// The new decisions: each node with the guard that prevents failing it, if any.
    fn decisions(&mut self) -> Vec<(String, Option<Guard>)> {
        self.quorum.decide(self.now).into_iter().map(|failure| (failure.node, failure.guard)).collect()
    }

    /// The new decisions of a controller that is not the leader.
    fn standby_decisions(&mut self, node_of_leader: &str) -> Vec<(String, Option<Guard>)> {
        let failures = self.quorum.decide_as_standby(self.now, node_of_leader);
        failures.into_iter().map(|failure| (failure.node, failure.guard)).collect()
    }

    /// Makes the speakers of all other nodes report the `dead` nodes.
    fn all_report(&mut self, dead: &[&str]) {
        for node in self.nodes.clone() {
            if !dead.contains(&node.as_str()) {
                self.report(&node, dead);
            }
        }
    }
}

fn fails(node: &str) -> Vec<(String, Option<Guard>)> {
    vec![(node.to_owned(), None)]
}

fn refused(node: &str, guard: Guard) -> Vec<(String, Option<Guard>)> {
    vec![(node.to_owned(), Some(guard))]
}

#[test]
fn a_node_fails_once_when_more_than_half_of_all_speakers_say_so() {
    let mut world = World::new(4);
    for reporter in ["n1", "n2"] {
        world.report(reporter, &["n4"]);
        assert_eq!(world.decisions(), [], "half is no majority");
    }
    world.report("n3", &["n4"]);
    let failures = world.quorum.decide(world.now);
    assert_eq!(failures, [NodeFailure { node: "n4".to_owned(), votes: 3, speakers: 4, guard: None }]);
    for _ in 0..12 {
        world.now += REPORT_INTERVAL;
        world.all_report(&["n4"]);
        assert_eq!(world.decisions(), [], "once");
    }
}

#[test]
fn a_standby_acts_in_the_moment_in_which_most_report_the_node_of_the_leader() {
    let mut world = World::new(3);
    world.report("n1", &["n3"]);
    assert_eq!(world.standby_decisions("n3"), []);
    world.report("n2", &["n3"]);
    assert_eq!(world.standby_decisions("n3"), fails("n3"));
    assert_eq!(world.standby_decisions("n3"), [], "once");
    // It is back, and dies again later.
    world.all_report(&[]);
    assert_eq!(world.standby_decisions("n3"), []);
    let none: [&str; 0] = [];
    world.pass(Duration::from_secs(300), &none);
    world.all_report(&["n3"]);
    assert_eq!(world.standby_decisions("n3"), fails("n3"));
}

#[test]
fn a_standby_leaves_other_nodes_to_the_leader_and_does_not_repeat_that_as_its_successor() {
    let mut world = World::new(5);
    world.all_report(&["n3"]);
    assert_eq!(world.standby_decisions("n1"), []);
    assert_eq!(world.decisions(), []);
    // No controller has acted while the leader itself may be down.
    let mut world = World::new(5);
    world.all_report(&["n3"]);
    world.report("n2", &["n1", "n3"]);
    assert_eq!(world.standby_decisions("n1"), []);
    assert_eq!(world.decisions(), fails("n3"));
}

#[test]
fn two_nodes_have_no_majority() {
    let mut world = World::new(2);
    world.report("n1", &["n2"]);
    assert_eq!(world.decisions(), []);
}

#[test]
fn a_report_that_is_stale_or_withdrawn_or_deleted_does_not_count() {
    let mut world = World::new(3);
    world.report("n1", &["n3"]);
    world.now += REPORT_TTL;
    world.report("n2", &["n3"]);
    assert_eq!(world.decisions(), []);
    world.report("n2", &[]);
    world.report("n1", &["n3"]);
    assert_eq!(world.decisions(), []);
    world.quorum.handle(world.now, Input::ReportGone("n1".to_owned()));
    world.report("n2", &["n3"]);
    assert_eq!(world.decisions(), [], "one of two");
}

#[test]
fn a_controller_that_has_just_started_waits_until_it_knows_which_nodes_are_healthy() {
    let mut world = World::new(3);
    world.quorum.started = world.now;
    world.all_report(&["n3"]);
    assert_eq!(world.decisions(), refused("n3", Guard::Starting));
    assert_eq!(world.decisions(), [], "nothing new");
    world.now += STARTUP;
    for node in ["n1", "n2"] {
        world.renew(node);
    }
    world.all_report(&["n3"]);
    assert_eq!(world.decisions(), fails("n3"), "the reports are as before");
}

#[test]
fn a_node_whose_kubelet_renews_its_lease_is_not_failed() {
    let mut world = World::new(3);
    world.report("n1", &["n3"]);
    world.now += Duration::from_millis(1);
    world.renew("n3");
    world.report("n2", &["n3"]);
    assert_eq!(world.decisions(), refused("n3", Guard::Lease));
    world.now += REPORT_INTERVAL;
    world.all_report(&["n3"]);
    assert_eq!(world.decisions(), [], "the reports are as before");
    world.all_report(&[]);
    world.now += REPORT_INTERVAL;
    world.all_report(&["n3"]);
    assert_eq!(world.decisions(), fails("n3"), "it dies later");
}

#[test]
fn a_short_cut_does_not_hide_a_crash_that_follows() {
    let mut world = World::new(3);
    let none: [&str; 0] = [];
    world.all_report(&["n3"]);
    assert_eq!(world.decisions(), fails("n3"));
    world.all_report(&[]);
    world.pass(Duration::from_secs(10), &none);
    world.decisions();
    world.all_report(&["n3"]);
    assert_eq!(world.decisions(), fails("n3"));
}

#[test]
fn no_more_than_a_share_of_the_nodes_is_unavailable_at_once() {
    let mut world = World::new(6);
    world.all_report(&["n5", "n6"]);
    assert_eq!(world.decisions().len(), 2, "a third of six");
    world.all_report(&["n4", "n5", "n6"]);
    assert_eq!(world.decisions(), [], "three of six are no majority");

    let mut world = World::new(10);
    let dead = ["n6", "n7", "n8", "n9"];
    world.all_report(&dead);
    let decisions = world.decisions();
    let (refused, failed): (Vec<_>, Vec<_>) = decisions.into_iter().partition(|(_, guard)| guard.is_some());
    assert_eq!(failed.len(), 3);
    assert_eq!(refused, [("n9".to_owned(), Some(Guard::Share))]);
    // One of them is back, and some time later its pods are, too: then there is room for it.
    world.now += REPORT_INTERVAL;
    world.renew("n6");
    let dead = ["n7", "n8", "n9"];
    world.all_report(&dead);
    assert_eq!(world.decisions(), []);
    world.pass(RENEWAL * 2, &dead);
    world.all_report(&dead);
    assert_eq!(world.decisions(), fails("n9"));
}

#[test]
fn living_nodes_that_cannot_reach_each_other_are_not_failed_one_after_the_other() {
    let mut world = World::new(3);
    for node in ["n1", "n2", "n3"] {
        let others: Vec<&str> = ["n1", "n2", "n3"].into_iter().filter(|other| *other != node).collect();
        world.report(node, &others);
    }
    let mut failed: Vec<String> = Vec::new();
    for second in 0..60 {
        world.now += Duration::from_secs(1);
        // Each renews its Lease in time, at another moment.
        for (node, at) in [("n1", 9), ("n2", 6), ("n3", 3)] {
            if second % 10 == at {
                world.renew(node);
            }
        }
        if second % 5 == 0 {
            world.report("n1", &["n2", "n3"]);
            world.report("n2", &["n1", "n3"]);
            world.report("n3", &["n1", "n2"]);
        }
        failed.extend(world.decisions().into_iter().filter(|(_, guard)| guard.is_none()).map(|(node, _)| node));
    }
    assert_eq!(failed.len(), 1, "{failed:?}");
}

#[test]
fn a_speaker_without_a_report_counts_and_a_node_that_renews_its_lease_is_not_down_any_more() {
    let mut world = World::new(3);
    for gone in ["n2", "n3"] {
        world.quorum.handle(world.now, Input::ReportGone(gone.to_owned()));
    }
    world.report("n1", &["n3"]);
    assert_eq!(world.decisions(), [], "one of two at least");
    world.report("n2", &["n3"]);
    assert_eq!(world.decisions(), fails("n3"));
    assert!(world.quorum.is_still_down(world.now, "n3"));
    world.now += Duration::from_secs(1);
    world.renew("n3");
    assert!(!world.quorum.is_still_down(world.now, "n3"));
}

#[test]
fn nodes_that_another_leader_failed_count_as_unavailable() {
    let mut world = World::new(3);
    world.pass(RENEWAL * 2, &["n1"]);
    world.all_report(&["n1", "n3"]);
    world.report("n1", &["n3"]);
    assert_eq!(world.decisions(), refused("n3", Guard::Share));
    world.quorum.handle(world.now, Input::LeaseGone("n1".to_owned()));
    assert_eq!(world.decisions(), [], "the speaker of a node that is removed has no vote; one of two is no majority");
}

#[test]
fn the_report_of_one_speaker_decides_nothing() {
    let mut world = World::new(5);
    world.report("n1", &["n1", "n2", "n3", "n4", "n5", "unknown"]);
    assert_eq!(world.decisions(), []);
    world.all_report(&["unknown"]);
    assert_eq!(world.decisions(), [], "there is no such node");
}

proptest! {
    #[test]
    fn of_a_split_cluster_at_most_one_part_has_a_majority(count in 2_usize..12, split in any::<u16>()) {
        let mut world = World::new(count);
        let (one, other): (Vec<usize>, Vec<usize>) = (0..count).partition(|number| split >> number & 1 == 0);
        let names = |part: &[usize]| part.iter().map(|number| world.nodes[*number].clone()).collect::<Vec<_>>();
        let (one, other) = (names(&one), names(&other));
        for (mine, theirs) in [(&one, &other), (&other, &one)] {
            let theirs: Vec<&str> = theirs.iter().map(String::as_str).collect();
            for node in mine {
                world.report(node, &theirs);
            }
        }
        let failed: Vec<String> =
            world.decisions().into_iter().filter(|(_, guard)| guard.is_none()).map(|(node, _)| node).collect();
        prop_assert!(failed.len() <= (count * usize::from(SHARE) / 100).max(1), "{failed:?}");
        let smaller = if one.len() < other.len() { &one } else { &other };
        prop_assert!(failed.iter().all(|node| smaller.contains(node) && one.len() != other.len()), "{failed:?}");
    }

    #[test]
    fn failed_nodes_never_exceed_max_unavailable(steps in prop::collection::vec((0_usize..7, any::<u8>(), 0_u64..8), 1..120)) {
        let mut world = World::new(7);
        let mut failed: BTreeSet<String> = BTreeSet::new();
        for (who, dead, seconds) in steps {
            world.now += Duration::from_secs(seconds);
            let node = world.nodes[who].clone();
            if dead % 4 == 0 {
                world.renew(&node);
                failed.remove(&node);
            } else {
                let dead: Vec<String> =
                    (0..7).filter(|number| dead >> number & 1 == 1).map(|number| world.nodes[number].clone()).collect();
                world.report(&node, &dead.iter().map(String::as_str).collect::<Vec<_>>());
            }
            failed.extend(world.decisions().into_iter().filter(|(_, guard)| guard.is_none()).map(|(node, _)| node));
            prop_assert!(failed.len() <= 2, "{failed:?}");
        }
    }
}

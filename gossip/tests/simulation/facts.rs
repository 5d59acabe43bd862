//! Facts reach all members in spite of loss, restarts, stalls and partitions.

use ferrolb_gossip::{BgpFamilies, Facts, Input};

use crate::network::{Node, Sim, ms, secs};

#[test]
fn facts_reach_all_members_in_one_trip_and_the_last_version_counts() {
    let mut sim = Sim::cluster(1, 16);
    sim.publish(Node(3), "one");
    sim.publish(Node(3), "two");
    assert!(sim.run_until_or(ms(1), |sim| sim.all_have_facts(Node(3), "two")).is_some());
    sim.publish(Node(3), "three");
    assert!(sim.run_until_or(ms(1), |sim| sim.all_have_facts(Node(3), "three")).is_some());
    let packets = sim.packets;
    sim.publish(Node(3), "three");
    assert_eq!(sim.packets, packets, "the same facts again cost nothing");
}

#[test]
fn the_largest_facts_arrive_whole_at_20_percent_loss() {
    let interfaces = (0..64_u8).map(|number| (format!("interface-{number:05}"), [2, 0, 0, 0, 0, number])).collect();
    let peer = |number: u8| (format!("{number:063}"), BgpFamilies { ipv4: true, ipv6: true });
    let established = (0..16).map(peer).collect();
    let facts = Facts {
        interfaces,
        draining: true,
        established,
        mesh: ferrolb_gossip::MeshState::Down,
        version: "v".repeat(64),
        ..Facts::default()
    };
    for seed in 0..10 {
        let mut sim = Sim::cluster(seed, 9);
        sim.loss = 0.2;
        sim.input(Node(0), Input::Publish(facts.clone()));
        let known = |sim: &Sim| {
            sim.nodes()
                .iter()
                .all(|node| sim.view(*node).facts.get(&Node(0).name()).is_some_and(|known| **known == facts))
        };
        assert!(sim.run_until_or(secs(20), known).is_some(), "seed {seed}");
        assert!(sim.largest <= 1232);
    }
}

#[test]
fn a_node_that_joins_late_or_restarts_gets_all_facts() {
    let mut sim = Sim::cluster(2, 5);
    sim.loss = 0.05;
    for node in sim.nodes() {
        sim.publish(node, &format!("{}", node.0));
    }
    let all_known = |sim: &Sim| sim.nodes().iter().all(|node| sim.all_have_facts(*node, &format!("{}", node.0)));
    assert!(sim.run_until_or(secs(10), all_known).is_some());
    sim.crash(Node(4));
    sim.run_until_or(secs(5), Sim::converged).expect("all notice");
    assert!(!sim.view(Node(0)).facts.contains_key(&Node(4).name()), "only of living members");
    sim.start_node(Node(4), 0);
    sim.publish(Node(4), "4");
    assert!(sim.run_until_or(secs(10), |sim| sim.converged() && all_known(sim)).is_some());
}

#[test]
fn facts_are_valid_until_the_node_restarts() {
    let mut sim = Sim::cluster(3, 3);
    sim.publish(Node(1), "old");
    sim.run_for(ms(10));
    sim.crash(Node(1));
    sim.run_for(ms(20));
    sim.start_node(Node(1), 0);
    sim.run_until_or(secs(2), Sim::converged).expect("it is back before it is declared down");
    assert!(!sim.view(Node(0)).facts.contains_key(&Node(1).name()), "it has published nothing since its restart");
    sim.publish(Node(1), "new");
    assert!(sim.run_until_or(secs(1), |sim| sim.all_have_facts(Node(1), "new")).is_some());
}

#[test]
fn a_node_that_stalled_publishes_its_facts_again() {
    let mut sim = Sim::cluster(4, 4);
    sim.publish(Node(1), "here");
    sim.run_for(ms(10));
    sim.pause(Node(1), secs(2));
    sim.run_for(ms(2_001));
    let known = sim.run_until_or(secs(2), |sim| sim.converged() && sim.all_have_facts(Node(1), "here"));
    assert!(known.is_some());
    assert_eq!(sim.counters(Node(1)).fresh_starts, 1);
}

#[test]
fn facts_that_changed_in_a_partition_are_known_to_all_once_it_heals() {
    let mut sim = Sim::cluster(5, 6);
    for node in sim.nodes() {
        sim.publish(node, "before");
    }
    sim.run_for(ms(100));
    sim.split([0, 1]);
    sim.run_for(secs(2));
    sim.publish(Node(0), "after");
    sim.publish(Node(5), "after");
    sim.run_for(secs(1));
    sim.heal();
    let known = |sim: &Sim| sim.all_have_facts(Node(0), "after") && sim.all_have_facts(Node(5), "after");
    assert!(sim.run_until_or(secs(5), |sim| sim.converged() && known(sim)).is_some());
}

#[test]
fn push_pull_repairs_facts_that_no_member_received() {
    let mut sim = Sim::cluster(6, 2);
    // Neither direct messages nor gossip arrive.
    sim.loss = 1.0;
    sim.publish(Node(0), "lost");
    sim.run_for(ms(150));
    sim.loss = 0.0;
    let known = sim.run_until_or(secs(3), |sim| sim.all_have_facts(Node(0), "lost"));
    assert!(known.is_some());
}

#[test]
fn facts_cost_nothing_once_all_members_have_them() {
    let mut sim = Sim::cluster(7, 16);
    for node in sim.nodes() {
        sim.publish(node, "known");
    }
    sim.run_for(secs(5));
    let before = sim.packets;
    sim.run_for(secs(60));
    let packets = sim.packets - before;
    assert!(packets < 16 * 60 * 33, "{packets} packets in a minute");
}

#[test]
fn a_node_that_goes_down_three_times_is_flapping_for_ten_minutes() {
    let mut sim = Sim::cluster(8, 4);
    for round in 0..3 {
        assert!(sim.view(Node(0)).flapping.is_empty(), "round {round}");
        sim.crash(Node(2));
        sim.run_until_or(secs(3), Sim::converged).expect("all notice");
        sim.start_node(Node(2), 0);
        sim.run_until_or(secs(3), Sim::converged).expect("it is back");
    }
    let flapping = [Node(2).name()].into();
    for node in [Node(0), Node(1), Node(3)] {
        assert_eq!(sim.view(node).flapping, flapping);
    }
    sim.run_for(secs(590));
    assert_eq!(sim.view(Node(0)).flapping, flapping);
    let over = sim.run_until_or(secs(30), |sim| sim.view(Node(0)).flapping.is_empty());
    assert!(over.is_some());
}

#[test]
fn a_node_that_is_cut_off_three_times_calls_itself_flapping_and_no_other() {
    for seed in 0..10 {
        let mut sim = Sim::cluster(seed, 4);
        for _ in 0..3 {
            assert!(sim.view(Node(2)).flapping.is_empty(), "seed {seed}");
            sim.split([2]);
            sim.run_for(secs(5));
            sim.heal();
            sim.run_for(secs(5));
        }
        for node in sim.nodes() {
            assert_eq!(sim.view(node).flapping, [Node(2).name()].into(), "seed {seed}");
        }
    }
}

#[test]
fn a_node_that_is_cut_off_does_not_count_a_third_failure_of_another() {
    for seed in 0..20 {
        let mut sim = Sim::cluster(seed, 3);
        for _ in 0..2 {
            sim.crash(Node(0));
            sim.run_for(secs(5));
            sim.start_node(Node(0), 0);
            sim.run_for(secs(1 + seed));
        }
        sim.split([2]);
        sim.run_for(secs(10));
        sim.heal();
        sim.run_for(secs(15));
        for node in sim.nodes() {
            assert_eq!(sim.view(node).flapping, [].into(), "seed {seed}, {node:?}");
        }
    }
}

#[test]
fn outages_of_the_whole_network_make_no_node_flapping() {
    for (seed, size) in (0..24).zip([2, 3, 4, 5].into_iter().cycle()) {
        let loses_carrier = seed % 8 < 4;
        let mut sim = Sim::cluster(seed, size);
        for _ in 0..4 {
            sim.isolate_all();
            for (up, time) in [(false, secs(8)), (true, ms(seed * 100))] {
                for node in sim.nodes().into_iter().filter(|_| loses_carrier) {
                    sim.input(node, Input::Network { up });
                }
                sim.run_for(time);
            }
            sim.heal();
            sim.run_for(secs(15));
            assert!(sim.converged(), "seed {seed}");
        }
        for node in sim.nodes() {
            assert_eq!(sim.view(node).flapping, [].into(), "seed {seed}");
        }
    }
}

#[test]
fn a_minority_that_is_cut_off_three_times_blames_no_node_of_the_majority() {
    for seed in 0..5 {
        let mut sim = Sim::cluster(seed, 5);
        for _ in 0..3 {
            sim.split([0, 1]);
            sim.run_for(secs(8));
            sim.heal();
            sim.run_for(secs(15));
        }
        let minority = [Node(0).name(), Node(1).name()].into();
        for node in sim.nodes() {
            let flapping = &sim.view(node).flapping;
            let is_right = if node < Node(2) { flapping.contains(&node.name()) } else { *flapping == minority };
            assert!(is_right && flapping.is_subset(&minority), "seed {seed}, {node:?}: {flapping:?}");
        }
    }
}

#[test]
fn of_two_nodes_the_one_that_stalls_or_loses_its_carrier_three_times_is_flapping() {
    for stalls in [true, false] {
        let mut sim = Sim::cluster(3, 2);
        for _ in 0..3 {
            if stalls {
                sim.pause(Node(1), secs(5));
            } else {
                sim.split([1]);
                sim.input(Node(1), Input::Network { up: false });
                sim.run_for(secs(5));
                sim.heal();
                sim.input(Node(1), Input::Network { up: true });
            }
            sim.run_for(secs(10));
        }
        for node in sim.nodes() {
            assert_eq!(sim.view(node).flapping, [Node(1).name()].into(), "{node:?}, stalls: {stalls}");
        }
    }
}

#[test]
fn a_former_member_is_forgotten_once_its_node_is_deleted_also_by_a_node_that_inherits_it() {
    let nodes = |count| Input::Nodes(Some((0..count).map(|number| Node(number).name()).collect()));
    let remembers = |sim: &Sim, node| {
        let (view, name) = (sim.view(node), Node(3).name());
        [view.lost.contains_key(&name), view.departures.contains_key(&name), view.flapping.contains(&name)]
    };
    let mut sim = Sim::cluster(11, 4);
    for round in 0..3 {
        if round > 0 {
            sim.start_node(Node(3), 0);
        }
        sim.publish(Node(3), "known");
        // The speaker outlives its Node.
        sim.input(Node(0), nodes(3));
        sim.run_for(secs(15));
        assert!(sim.converged());
        sim.input(Node(0), nodes(4));
        sim.crash(Node(3));
        sim.run_for(secs(3));
    }

    sim.input(Node(0), nodes(3));
    sim.input(Node(1), nodes(4));
    assert_eq!(remembers(&sim, Node(0)), [true; 3]);
    sim.run_for(secs(8));
    assert_eq!([0, 1, 2].map(|node| remembers(&sim, Node(node))), [[false; 3], [true; 3], [true; 3]]);

    sim.crash(Node(0));
    sim.start_node(Node(0), 0);
    sim.input(Node(0), nodes(3));
    assert!(sim.run_until_or(secs(3), |sim| remembers(sim, Node(0))[0]).is_some());
    assert!(sim.run_until_or(secs(11), |sim| !remembers(sim, Node(0))[0]).is_some());
}

#[test]
fn a_lost_node_is_forgotten_once_a_member_has_its_address() {
    let mut sim = Sim::cluster(12, 5);
    for (node, address) in [(Node(3), Node(1)), (Node(4), Node(4))] {
        let addresses = [address.addr().ip()].into();
        sim.input(node, Input::Publish(Facts { addresses, ..Facts::default() }));
    }
    sim.run_for(secs(1));
    sim.crash(Node(3));
    sim.crash(Node(4));
    sim.run_for(secs(15));
    assert!(sim.view(Node(0)).lost.keys().eq([&Node(4).name()]));
}

#[test]
fn a_node_that_leaves_again_and_again_is_not_flapping() {
    let mut sim = Sim::cluster(9, 4);
    for _ in 0..4 {
        sim.input(Node(2), Input::Leave);
        sim.run_for(ms(50));
        sim.crash(Node(2));
        sim.run_for(ms(500));
        sim.start_node(Node(2), 0);
        sim.run_until_or(secs(3), Sim::converged).expect("it is back");
    }
    for node in [Node(0), Node(1), Node(3)] {
        assert!(sim.view(node).flapping.is_empty());
    }
}

#[test]
fn the_facts_of_a_node_that_went_down_are_kept_until_it_is_back() {
    let mut sim = Sim::cluster(10, 4);
    for node in sim.nodes() {
        sim.publish(node, "known");
    }
    sim.run_for(secs(1));
    let lost = |sim: &Sim| sim.view(Node(0)).lost.keys().cloned().collect::<Vec<_>>();
    assert_eq!(lost(&sim), []);
    sim.input(Node(3), Input::Leave);
    sim.crash(Node(3));
    sim.run_for(secs(2));
    assert_eq!(lost(&sim), [], "it left");
    sim.split([2]);
    sim.run_for(secs(60));
    assert_eq!(lost(&sim), [Node(2).name()]);
    assert_eq!(sim.view(Node(0)).lost[&Node(2).name()].facts.version, "known");
    assert_eq!(sim.view(Node(2)).lost.len(), 2);
    sim.heal();
    sim.run_until_or(secs(5), Sim::converged).expect("the partition heals");
    assert_eq!(lost(&sim), []);
    assert!(sim.view(Node(2)).lost.is_empty());
    sim.crash(Node(2));
    sim.run_for(secs(700));
    assert_eq!(lost(&sim), [Node(2).name()]);
}

#[test]
fn a_node_that_starts_later_knows_the_facts_of_a_node_that_went_down_before_it_is_ready() {
    for seed in 0..20 {
        let mut sim = Sim::cluster(seed, 4);
        for node in sim.nodes() {
            sim.publish(node, "known");
        }
        sim.run_for(secs(1));
        sim.loss = 0.05;
        sim.split([3]);
        sim.run_for(secs(2));
        // After that, no process is left that has known the lost node.
        for node in [Node(0), Node(1), Node(2)] {
            sim.crash(node);
            sim.start_node(node, 0);
            sim.run_until_or(secs(5), |sim| sim.view(node).ready).expect("it is ready");
            assert_eq!(sim.view(node).lost.keys().cloned().collect::<Vec<_>>(), [Node(3).name()], "seed {seed}");
        }
        sim.heal();
        sim.run_until_or(secs(9), Sim::converged).expect("the partition heals");
        assert!(sim.nodes().into_iter().all(|node| sim.view(node).lost.is_empty()), "seed {seed}");
    }
}

#[test]
fn a_node_that_starts_learns_of_a_lost_node_from_a_member_that_answers_late() {
    for pause in (20..240).step_by(10) {
        let mut sim = Sim::cluster(pause, 3);
        for node in sim.nodes() {
            sim.publish(node, "known");
        }
        sim.run_for(secs(1));
        sim.split([2]);
        sim.run_for(secs(2));

        sim.crash(Node(0));
        sim.start_node(Node(0), 0);
        sim.run_until_or(secs(5), |sim| sim.view(Node(0)).members.len() == 2).expect("it joins");
        // Its requests for the state are repeated meanwhile, and then all answered at once.
        sim.pause(Node(1), ms(pause));
        sim.run_until_or(secs(5), |sim| sim.view(Node(0)).ready).expect("it is ready");
        assert_eq!(sim.view(Node(0)).lost.keys().cloned().collect::<Vec<_>>(), [Node(2).name()], "{pause} ms");
    }
}

#[test]
fn a_node_that_starts_while_a_lost_node_is_back_without_facts_knows_it_when_it_is_lost_again() {
    for seed in 0..16 {
        let mut sim = Sim::cluster(seed, 3);
        for node in sim.nodes() {
            sim.publish(node, "known");
        }
        sim.run_for(secs(1));
        sim.crash(Node(2));
        sim.run_for(secs(2));

        sim.start_node(Node(2), 0);
        sim.run_until_or(secs(5), Sim::converged).expect("it is back");

        // Node 1 still lists node 2 as a member when node 0 asks for its state.
        sim.crash(Node(2));
        sim.crash(Node(0));
        sim.start_node(Node(0), 0);
        sim.run_for(secs(3));
        assert_eq!(sim.view(Node(0)).lost.keys().cloned().collect::<Vec<_>>(), [Node(2).name()], "seed {seed}");
    }
}

//! Membership: join, crash, partition, leave, restart.

use ferrolb_gossip::{Counters, Input};

use crate::network::{Node, Sim, ms, secs, vip};

#[test]
fn clusters_of_3_16_and_64_form_within_a_second_and_become_ready() {
    for size in [3, 16, 64] {
        let mut sim = Sim::new(u64::from(size));
        sim.boot(size);
        let formed = sim.run_until_or(secs(1), Sim::converged).expect("all nodes are members");
        let ready = sim.run_until_or(secs(1), Sim::all_ready).expect("all are ready");
        println!("{size} nodes: formed {formed:?}, ready after another {ready:?}, largest datagram {}", sim.largest);
        assert!(sim.largest <= 1232);
        assert_eq!(sim.false_downs, []);
    }
}

#[test]
fn a_node_without_seeds_joins_when_another_node_has_it_as_seed() {
    let mut sim = Sim::new(5);
    sim.seeds_known = false;
    for number in 0..3 {
        sim.start_node(Node(number), 0);
    }
    sim.run_for(secs(1));
    assert!(!sim.converged(), "no node has seeds");
    sim.set_seeds(Node(1));
    assert!(sim.run_until_or(secs(2), Sim::converged).is_some());
}

#[test]
fn a_node_that_starts_finds_the_running_one_among_many_that_are_down() {
    for seed in 0..20 {
        let mut sim = Sim::cluster(seed, 9);
        for number in 1..9 {
            sim.crash(Node(number));
        }
        sim.run_for(secs(3));
        sim.start_node(Node(8), 0);
        assert!(sim.run_until_or(ms(600), Sim::converged).is_some(), "long before it is ready without members");
    }
}

#[test]
fn a_single_node_is_ready_after_three_seconds() {
    let mut sim = Sim::new(6);
    sim.boot(1);
    let ready = sim.run_until_or(secs(10), Sim::all_ready);
    assert_eq!(ready, Some(secs(3)));
}

#[test]
fn a_crash_is_detected_by_all_within_the_bound() {
    for (size, loss, seed) in [(2, 0.0, 1), (3, 0.0, 2), (3, 0.05, 3), (16, 0.0, 4), (16, 0.05, 5), (64, 0.0, 6)] {
        let mut sim = Sim::cluster(seed, size);
        sim.loss = loss;
        let mut worst = ms(0);
        for _ in 0..5 {
            let pause = ms(1000 + sim.random(1000));
            sim.run_for(pause);
            let crashed = Node(u16::try_from(sim.random(u64::from(size))).unwrap());
            sim.crash(crashed);
            let known = sim.run_until_or(secs(3), Sim::converged).expect("all others detect the crash");
            worst = worst.max(known);
            sim.start_node(crashed, 0);
            sim.run_until_or(secs(5), Sim::converged).expect("the node is back");
        }
        println!("{size} nodes at {loss}: worst {worst:?}");
        let bound = if loss > 0.0 { ms(500) } else { ms(315) };
        assert!(worst <= bound, "{size} nodes at {loss}: {worst:?}");
        assert_eq!(sim.false_downs, [], "{size} nodes at {loss}");
    }
}

#[test]
fn crashes_at_the_same_moment_are_detected_soon_after_each_other() {
    for (size, crashes, bound) in [(3, 2, ms(550)), (9, 2, ms(365)), (9, 3, ms(600)), (9, 6, ms(900))] {
        let mut worst = ms(0);
        for seed in 0..20 {
            let mut sim = Sim::cluster(seed, size);
            let pause = ms(1000 + sim.random(100));
            sim.run_for(pause);
            while sim.nodes().len() > usize::from(size - crashes) {
                let crashed = Node(u16::try_from(sim.random(u64::from(size))).unwrap());
                sim.crash(crashed);
            }
            worst = worst.max(sim.run_until_or(secs(3), Sim::converged).expect("the others detect all"));
        }
        println!("{crashes} of {size} nodes: worst {worst:?}");
        assert!(worst <= bound, "{crashes} of {size} nodes: {worst:?}");
    }
}

#[test]
fn a_crash_and_a_leave_are_known_to_all_members_after_one_trip() {
    for seed in 0..5 {
        let mut sim = Sim::cluster(seed, 64);
        sim.run_for(secs(1));
        sim.crash(Node(9));
        let detected = |sim: &Sim, node: Node| sim.view(node).members.len() == 63;
        sim.run_until_or(secs(2), |sim| sim.nodes().iter().any(|node| detected(sim, *node)))
            .expect("one node detects the crash");
        let all = sim.run_until_or(secs(2), Sim::converged).expect("all others know");
        assert!(all < ms(1), "seed {seed}: the update about the crash took {all:?}");

        sim.input(Node(20), Input::Leave);
        sim.crash(Node(20));
        let all = sim.run_until_or(secs(2), Sim::converged).expect("all others know");
        assert!(all < ms(1), "seed {seed}: the update about the leave took {all:?}");
    }
}

#[test]
fn a_member_that_missed_every_update_about_a_crash_detects_it_by_push_pull() {
    for seed in 0..5 {
        let mut sim = Sim::new(seed);
        // Only this profile tolerates a node that receives nothing for as long as the update travels.
        sim.profile = "safe".parse().unwrap();
        sim.boot(64);
        sim.run_until_or(secs(30), |sim| sim.converged() && sim.all_ready()).expect("the cluster forms");
        // Neighbours by address do not monitor each other.
        let (crashed, deaf) = (Node(9), Node(10));
        sim.crash(crashed);
        sim.run_for(ms(4900));
        sim.deaf = [deaf].into();
        sim.run_for(ms(3500));
        sim.deaf.clear();
        let lists_it = |node: &Node| sim.view(*node).members.contains_key(&crashed.name());
        assert_eq!(sim.nodes().into_iter().filter(lists_it).collect::<Vec<_>>(), [deaf], "seed {seed}");
        // One interval of digests and one probe. SWIM's own probes take two minutes to come round.
        assert!(sim.run_until_or(ms(6100), Sim::converged).is_some(), "seed {seed}");
        assert_eq!(sim.false_downs, [], "seed {seed}");
    }
}

#[test]
fn two_nodes_join_each_other_after_a_partition() {
    for seed in 0..10 {
        let mut sim = Sim::cluster(seed, 2);
        sim.split([0]);
        sim.run_for(secs(10));
        assert!(!sim.converged());
        assert_eq!(sim.view(Node(0)).members.len(), 1);
        sim.heal();
        assert!(sim.run_until_or(secs(2), Sim::converged).is_some(), "seed {seed}");
    }
}

#[test]
fn partitions_of_any_shape_heal_within_two_seconds() {
    for (size, side) in [(3, 1), (4, 2), (16, 4), (16, 8), (64, 32)] {
        let mut sim = Sim::cluster(u64::from(size), size);
        sim.split(0..side);
        sim.run_for(secs(10));
        sim.heal();
        let healed = sim.run_until_or(secs(10), Sim::converged).expect("the partition heals");
        println!("{size} nodes, {side} cut off: healed after {healed:?}");
        assert!(healed <= secs(2), "{size} nodes, {side} cut off: {healed:?}");
    }
}

#[test]
fn an_isolated_node_does_not_spread_its_suspicions() {
    for seed in 0..20 {
        let size = 2 + u16::try_from(seed % 6).expect("small");
        let mut sim = Sim::cluster(seed, size);
        sim.claim(Node(1), &[vip(1)]);
        sim.run_for(secs(1));
        sim.deaf = [Node(0)].into();
        // The isolated node declares the owner down, and claims its address.
        assert!(sim.run_until_or(secs(2), |sim| sim.view(Node(0)).members.len() == 1).is_some());
        sim.claim(Node(0), &[vip(1)]);
        sim.run_for(secs(1));
        let wrong: Vec<_> =
            sim.false_downs.iter().filter(|(_, by, lost)| *by != Node(0) && *lost != Node(0).name()).collect();
        assert!(wrong.is_empty(), "{wrong:?}");
        assert_eq!(sim.view(Node(1)).owner(vip(1)), Some(&Node(1).name()));
        assert_eq!(sim.view(Node(1)).me.rejoins, 0, "it was never declared down");
        sim.deaf.clear();
        assert!(sim.run_until_or(secs(3), |sim| sim.converged() && sim.agreed(vip(1))).is_some());
    }
}

#[test]
fn a_refuted_suspicion_never_makes_a_healthy_member_change_its_identity() {
    // foca 2.0.0 by itself: hundreds of changed identities an hour at this loss.
    let mut sim = Sim::cluster(11, 3);
    sim.loss = 0.05;
    sim.run_for(secs(600));
    assert!(sim.total(|counters| counters.stale_suspicions) > 10, "suspicions were raised and refuted");
    assert_eq!(sim.total(|counters| counters.rejoins), 0);
    assert_eq!(sim.total(|counters| counters.fresh_starts), 0);
    assert_eq!(sim.false_downs, []);
}

#[test]
fn no_node_is_declared_down_wrongly_at_5_percent_loss() {
    no_node_is_declared_down_wrongly("default", 0.05);
}

#[test]
fn no_node_is_declared_down_wrongly_at_20_percent_loss() {
    no_node_is_declared_down_wrongly("default", 0.2);
}

#[test]
fn no_node_is_declared_down_wrongly_by_the_fast_profile_at_20_percent_loss() {
    no_node_is_declared_down_wrongly("fast", 0.2);
}

/// `MINUTES=60 NODES=64 RUNS=3` lets it run as long as `make soak` does.
#[expect(clippy::unwrap_used, clippy::print_stdout, reason = "helpers of tests may fail the test")]
fn no_node_is_declared_down_wrongly(profile: &str, loss: f64) {
    let from_environment = |name, default: u16| std::env::var(name).map_or(default, |text| text.parse().unwrap());
    let (minutes, nodes) = (from_environment("MINUTES", 3), from_environment("NODES", 16));
    for seed in 0..u64::from(from_environment("RUNS", 1)) {
        let mut sim = Sim::new(seed);
        sim.profile = profile.parse().unwrap();
        sim.boot(nodes);
        sim.run_until_or(secs(30), |sim| sim.converged() && sim.all_ready()).unwrap();
        sim.loss = loss;
        sim.run_for(secs(60 * u64::from(minutes)));
        let sum = |count: fn(&Counters) -> u64| sim.total(count);
        println!(
            "{profile}, {nodes} nodes, {minutes} min, {loss} loss: {} probes of SWIM failed, {} suspicions refuted, {} \
             heartbeats missed, {} false positives",
            sum(|counters| counters.probes_failed),
            sum(|counters| counters.suspicions_refuted),
            sum(|counters| counters.checks),
            sim.false_downs.len(),
        );
        assert_eq!(sim.false_downs, []);
        assert_eq!(sim.total(|counters| counters.rejoins), 0);
        assert!(sim.total(|counters| counters.checks) > 10, "heartbeats got lost");
        assert!(sim.converged());
    }
}

#[test]
fn a_leave_is_known_to_all_at_5_percent_loss() {
    for seed in 0..20 {
        let mut sim = Sim::cluster(seed, 16);
        sim.loss = 0.05;
        sim.run_for(ms(500));
        sim.input(Node(3), Input::Leave);
        assert!(!sim.view(Node(3)).members.contains_key(&Node(3).name()));
        sim.crash(Node(3));
        let known = sim.run_until_or(ms(200), Sim::converged);
        assert!(known.is_some(), "seed {seed}");
    }
}

#[test]
fn a_node_that_left_stays_away_although_others_announce_themselves() {
    let mut sim = Sim::cluster(31, 3);
    sim.input(Node(0), Input::Leave);
    sim.run_for(secs(5));
    for node in [Node(1), Node(2)] {
        assert_eq!(sim.view(node).members.len(), 2);
    }
    assert_eq!(sim.counters(Node(0)).rejoins, 0);
    assert_eq!(sim.counters(Node(0)).fresh_starts, 0);
}

#[test]
fn a_quick_restart_is_known_to_all_before_it_could_be_detected() {
    for size in [2, 3, 16, 64] {
        let mut sim = Sim::cluster(u64::from(size) + 40, size);
        sim.run_for(secs(1));
        sim.crash(Node(0));
        sim.run_for(ms(20));
        sim.start_node(Node(0), 0);
        let known = sim.run_until_or(secs(2), Sim::converged).expect("all nodes have the new identity");
        println!("{size} nodes: {known:?}");
        assert!(known < ms(100), "{size} nodes: {known:?}");
        let restarts = sim.total(|counters| counters.members_restarted);
        assert!(restarts >= u64::from(size) - 1, "{restarts}");
    }
}

#[test]
fn clocks_that_are_minutes_apart_do_not_keep_nodes_from_joining() {
    let mut sim = Sim::new(51);
    sim.start_node(Node(0), 0);
    sim.start_node(Node(1), 600_000);
    sim.start_node(Node(2), -600_000);
    let formed = sim.run_until_or(secs(2), Sim::converged);
    assert!(formed.is_some());
    assert!(sim.total(|counters| counters.challenges) > 0);
}

#[test]
fn a_node_whose_clock_was_set_back_restarts_into_its_cluster() {
    let mut sim = Sim::cluster(52, 3);
    sim.run_for(secs(30));
    sim.crash(Node(1));
    sim.run_for(ms(50));
    sim.start_node(Node(1), -3_600_000);
    let before = sim.packets;
    let joined = sim.run_until_or(secs(2), Sim::converged);
    assert!(joined.is_some());
    assert!(sim.packets - before < 300, "{} packets: no storm of renewed identities", sim.packets - before);
    assert!(sim.counters(Node(1)).fresh_starts >= 1);
}

#[test]
fn a_stall_within_the_tolerance_has_no_effect() {
    let mut sim = Sim::cluster(61, 16);
    for _ in 0..20 {
        sim.run_for(secs(2));
        sim.pause(Node(5), ms(250));
    }
    sim.run_for(secs(2));
    assert_eq!(sim.false_downs, []);
    assert_eq!(sim.counters(Node(5)).fresh_starts, 0);
}

#[test]
fn a_node_that_runs_again_after_a_stall_makes_no_other_lose_a_member() {
    let mut sim = Sim::cluster(62, 16);
    for _ in 0..10 {
        sim.run_for(secs(3));
        sim.pause(Node(5), ms(1000));
    }
    sim.run_for(secs(3));
    // The node itself starts without members, as after a restart, but no other one loses any.
    let wrong: Vec<_> =
        sim.false_downs.iter().filter(|(_, observer, lost)| *observer != Node(5) && *lost != Node(5).name()).collect();
    assert!(wrong.is_empty(), "{wrong:?}");
    assert_eq!(sim.counters(Node(5)).fresh_starts, 10);
    assert!(sim.converged());
}

#[test]
fn the_idle_cost_of_a_node_does_not_depend_on_the_number_of_nodes() {
    for size in [3, 16, 64] {
        let mut sim = Sim::cluster(u64::from(size), size);
        sim.run_for(secs(20));
        let sums = |sim: &Sim| (sim.packets, sim.total(|counters| counters.sent_bytes), sim.wake_ups);
        let before = sums(&sim);
        sim.run_for(secs(60));
        let after = sums(&sim);
        let (packets, bytes, wake_ups) = (after.0 - before.0, after.1 - before.1, after.2 - before.2);
        // Each second has 20 heartbeats, and 5 probes with a timeout each.
        assert!(wake_ups < u64::from(size) * 60 * 35, "{size} nodes: {wake_ups} wake-ups in a minute");
        assert!(packets < u64::from(size) * 60 * 33, "{size} nodes: {packets} packets in a minute");
        // With the headers of IPv4 and UDP.
        let bytes = bytes + 28 * packets;
        assert!(bytes < u64::from(size) * 60 * 3_000, "{size} nodes: {bytes} bytes in a minute");
    }
}

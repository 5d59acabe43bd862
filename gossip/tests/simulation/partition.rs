//! Partitions into two halves: the half that served keeps its addresses.

use std::net::IpAddr;

use ferrolb_gossip::Input;

use crate::network::{Node, Sim, ms, secs, vip};

/// A cluster in which each node owns the address of its number, and which has just been split into two halves.
fn split(seed: u64, size: u16) -> (Sim, Vec<IpAddr>) {
    let mut sim = Sim::cluster(seed, size);
    let vips: Vec<IpAddr> = (0..size).map(vip).collect();
    for (node, vip) in (0..).map(Node).zip(&vips) {
        sim.claim(node, &[*vip]);
    }
    sim.run_for(secs(1));
    sim.split(0..size / 2);
    (sim, vips)
}

/// Lets the first and the last node take over the addresses of the other half.
fn take_over(sim: &mut Sim, vips: &[IpAddr]) {
    let (first, second) = vips.split_at(vips.len() / 2);
    sim.run_for(secs(1));
    sim.claim(Node(0), second);
    if let Some(last) = sim.nodes().pop() {
        sim.claim(last, first);
    }
}

/// Whether each node owns the address of its number in its own view.
fn all_own(sim: &Sim, vips: &[IpAddr]) -> bool {
    sim.nodes().into_iter().zip(vips).all(|(node, vip)| sim.view(node).owner(*vip) == Some(&node.name()))
}

#[test]
fn after_a_split_into_two_halves_each_address_returns_to_its_previous_owner() {
    for seed in 0..100 {
        for size in [2, 4] {
            let (mut sim, vips) = split(seed, size);
            take_over(&mut sim, &vips);
            let rest = ms(sim.random(2_000));
            sim.run_for(rest);
            sim.heal();
            let interrupted = sim.run_until_or(secs(12), |sim| !all_own(sim, &vips));
            assert_eq!(interrupted, None, "seed {seed}, {size} nodes: an owner that served gave up its address");
            assert!(sim.converged() && sim.all_ready());
            for (node, vip) in sim.nodes().into_iter().zip(&vips) {
                assert!(sim.all_agree(*vip, Some(node)), "seed {seed}, {size} nodes: {vip}");
            }
            assert_eq!(sim.total(|counters| counters.fresh_starts), 0);
        }
    }
}

#[test]
fn a_node_that_was_alone_announces_nothing_of_others_once_it_has_members_again() {
    for seed in 0..100 {
        let mut sim = Sim::cluster(seed, 2);
        sim.claim(Node(1), &[vip(1)]);
        sim.run_for(secs(1));
        sim.split([0]);
        sim.run_until_or(secs(1), |sim| sim.view(Node(0)).owner(vip(1)).is_none()).expect("it is alone");
        sim.claim(Node(0), &[vip(1)]);
        sim.run_for(ms(500));
        let before = sim.view(Node(0)).claims.get(&vip(1)).map(|held| held.reasserted);
        sim.heal();
        sim.run_until_or(secs(1), |sim| sim.view(Node(0)).members.len() == 2).expect("it finds the other");
        let view = sim.view(Node(0));
        assert_eq!(view.claims.get(&vip(1)).map(|held| held.reasserted), before, "it does not announce again");
        let returned = sim.run_until_or(ms(2), |sim| sim.all_agree(vip(1), Some(Node(1))));
        assert!(returned.is_some(), "seed {seed}: the owner has its address back");
    }
}

#[test]
fn a_half_whose_own_network_was_down_gives_up_all_addresses() {
    for seed in 0..50 {
        for cut_off in [Node(0), Node(1)] {
            let (mut sim, vips) = split(seed, 2);
            sim.input(cut_off, Input::Network { up: false });
            sim.run_for(ms(200));
            sim.input(cut_off, Input::Network { up: true });
            take_over(&mut sim, &vips);
            let served = Node(1 - cut_off.0);
            sim.run_for(secs(5));
            sim.heal();
            let interrupted = sim.run_until_or(secs(5), |sim| {
                vips.iter().any(|vip| sim.view(served).owner(*vip) != Some(&served.name()))
            });
            assert_eq!(interrupted, None, "seed {seed}: the node that served goes on");
            assert!(sim.converged() && sim.all_ready());
            assert!(vips.iter().all(|vip| sim.all_agree(*vip, Some(served))), "seed {seed}");
        }
    }
}

#[test]
fn when_the_network_of_both_halves_was_down_each_address_has_one_owner() {
    for seed in 0..50 {
        let (mut sim, vips) = split(seed, 2);
        for up in [false, true] {
            sim.input(Node(0), Input::Network { up });
            sim.input(Node(1), Input::Network { up });
            sim.run_for(secs(1));
        }
        take_over(&mut sim, &vips);
        sim.run_for(secs(2));
        sim.heal();
        sim.run_for(secs(3));
        assert!(sim.converged() && sim.all_ready());
        let fresh_starts = sim.total(|counters| counters.fresh_starts);
        println!("seed {seed}: {fresh_starts} fresh starts");
        assert!(vips.iter().all(|vip| sim.agreed(*vip)), "seed {seed}");
    }
}

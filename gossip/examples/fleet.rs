//! What gossip costs one node of a large cluster in virtual time, with the default profile: at a cold start, at rest, after a crash,
//! and after the loss of a rack. `fleet 1000 40` runs 1,000 nodes, of which 40 share the rack.

#![expect(clippy::print_stdout, clippy::unwrap_used, clippy::cast_precision_loss, reason = "a bench")]

#[expect(dead_code, reason = "tests use the rest")]
#[path = "../tests/simulation/network.rs"]
mod network;

use std::ops::Range;

use crate::network::{Node, Sim, ms, secs, vip};

fn main() {
    let argument = |place, default| std::env::args().nth(place).map_or(default, |text| text.parse().unwrap());
    let nodes: u16 = argument(1, 1_000);
    let rack = argument(2, 40);

    println!("<!-- table fleet-simulated -->");
    println!("| Event | Time | CPU time | Memory | Packets | Bytes | Neighbours | Live nodes declared down |");
    println!("| --- | --- | --- | --- | --- | --- | --- | --- |");
    let sim = &mut Sim::quiet(1);
    sim.view_time = Some(ms(2));
    row(sim, &format!("Cold start of {nodes} nodes"), |sim| {
        sim.boot(nodes);
        for node in sim.nodes() {
            sim.publish(node, "0.4.0");
        }
        run_until(sim, |sim| sim.all_ready() && sim.converged());
    });

    for number in 1..=rack + 1 {
        sim.claim(Node(number), &[vip(number)]);
    }
    sim.run_for(secs(10));
    row(sim, "At rest", |sim| sim.run_for(secs(10)));
    fail(sim, "One node crashes", 1..2);
    sim.run_for(secs(2));
    fail(sim, &format!("A rack of {rack} nodes fails"), 2..rack + 2);
    println!("<!-- end -->");
}

/// Crashes nodes. A successor claims the address of each, and the row ends when all members agree.
fn fail(sim: &mut Sim, event: &str, numbers: Range<u16>) {
    for number in numbers.clone() {
        sim.crash(Node(number));
    }
    let moves: Vec<_> = numbers.map(vip).zip(sim.nodes().into_iter().rev()).collect();
    row(sim, event, |sim| {
        run_until(sim, |sim| {
            for &(address, successor) in &moves {
                if sim.view(successor).owner(address).is_none() {
                    sim.claim(successor, &[address]);
                }
            }
            moves.iter().all(|&(address, successor)| sim.all_agree(address, Some(successor))) && sim.converged()
        });
    });
}

fn run_until(sim: &mut Sim, mut is_done: impl FnMut(&mut Sim) -> bool) {
    let limit = sim.now + secs(120);
    while !is_done(sim) {
        assert!(sim.now < limit, "the members do not agree");
        sim.run_for(ms(10));
    }
}

/// Runs an event, and prints the averages of one node.
fn row(sim: &mut Sim, event: &str, run: impl FnOnce(&mut Sim)) {
    let began = sim.now;
    let processor = number("/proc/thread-self/schedstat", 0);
    let packets = sim.packets;
    let bytes = sim.total(|counters| counters.sent_bytes);
    sim.neighbours.clear();
    sim.false_downs.clear();
    run(sim);

    let each = |total: u64| total as f64 / sim.nodes().len() as f64;
    println!(
        "| {event} | {:.2} s | {:.1} ms | {:.1} MiB | {:.0} | {:.1} kB | {} | {} |",
        (sim.now - began).as_secs_f64(),
        each(number("/proc/thread-self/schedstat", 0) - processor) / 1e6,
        each(number("/proc/self/statm", 1)) / 256.0,
        each(sim.packets - packets),
        each(sim.total(|counters| counters.sent_bytes) - bytes) / 1e3,
        sim.neighbours.len(),
        sim.false_downs.len(),
    );
}

fn number(file: &str, place: usize) -> u64 {
    std::fs::read_to_string(file).unwrap().split_whitespace().nth(place).unwrap().parse().unwrap()
}

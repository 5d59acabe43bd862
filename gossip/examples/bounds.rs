//! Time from a crash until all other nodes know of it, by profile, loss and number of nodes, in virtual time: the
//! table of `docs/benchmarks.md`. `cargo run --release -p ferrolb-gossip --example bounds`
//!
//! `KILLS=10000` measures more often, `PROFILES="default fast"`, `LOSS="0 5"` and `NODES="3 9"` measure others.

#![expect(clippy::print_stdout, clippy::unwrap_used, clippy::indexing_slicing, reason = "a bench")]

#[expect(dead_code, reason = "tests use the rest")]
#[path = "../tests/simulation/network.rs"]
mod network;

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use crate::network::{Node, Sim, ms, secs};

/// Crashes in one simulated cluster before a new one takes its place: forming a large cluster takes longer than they
/// do.
const fn kills_per_cluster(nodes: u16) -> u64 {
    if nodes < 100 { 25 } else { 100 }
}

/// Limit of each measurement: one that takes longer counts as this long.
const TIMEOUT: Duration = secs(60);

fn from_environment(name: &str, default: &str) -> Vec<String> {
    let text = std::env::var(name).unwrap_or_else(|_| default.to_owned());
    text.split_whitespace().map(str::to_owned).collect()
}

fn main() {
    let kills = from_environment("KILLS", "200")[0].parse::<u64>().unwrap();
    let losses: Vec<u32> = from_environment("LOSS", "0 5 20").iter().map(|loss| loss.parse().unwrap()).collect();
    println!("<!-- table detection -->");
    println!(
        "| Profile | Packet loss | Nodes | Median | 99th percentile | Longest | Crashes | Live nodes declared down |"
    );
    println!("| --- | --- | --- | --- | --- | --- | --- | --- |");
    for profile in from_environment("PROFILES", "fast default relaxed safe") {
        for nodes in from_environment("NODES", "3 16") {
            rows(&profile, &losses, nodes.parse().unwrap(), kills);
        }
    }
    println!("<!-- end -->");
}

/// Results by loss: the time until each crash was known, and the number of running nodes that were declared down.
type Measurements = BTreeMap<u32, (Vec<Duration>, usize)>;

fn rows(profile: &str, losses: &[u32], nodes: u16, kills: u64) {
    let each = kills_per_cluster(nodes).min(kills);
    let clusters = kills.div_ceil(each);
    let next = AtomicU64::new(0);
    let work = || {
        let mut measured = Measurements::new();
        loop {
            let seed = next.fetch_add(1, Ordering::Relaxed);
            if seed >= clusters {
                return measured;
            }
            cluster(seed, profile, losses, nodes, each, &mut measured);
        }
    };
    let threads = std::thread::available_parallelism().unwrap().get();
    let mut measured = Measurements::new();
    std::thread::scope(|scope| {
        let threads: Vec<_> = (0..threads).map(|_| scope.spawn(work)).collect();
        for (loss, (times, wrong)) in threads.into_iter().flat_map(|thread| thread.join().unwrap()) {
            let all = measured.entry(loss).or_default();
            all.0.extend(times);
            all.1 += wrong;
        }
    });
    for (loss, (mut times, false_positives)) in measured {
        times.sort_unstable();
        let quantile = |millionths: usize| times[(times.len() * millionths).div_ceil(1_000_000) - 1].as_millis();
        println!(
            "| `{profile}` | {loss} % | {nodes} | {} ms | {} ms | {} ms | {} | {false_positives} |",
            quantile(500_000),
            quantile(990_000),
            quantile(1_000_000),
            times.len(),
        );
    }
}

/// Crashes random nodes of one cluster, one after the other, at each loss in turn.
fn cluster(seed: u64, profile: &str, losses: &[u32], nodes: u16, kills: u64, measured: &mut Measurements) {
    let mut sim = Sim::quiet(seed);
    sim.profile = profile.parse().unwrap();
    sim.boot(nodes);
    sim.run_until_or(TIMEOUT, Sim::converged).unwrap();
    let period = sim.profile.probe_period();
    for loss in losses {
        sim.loss = f64::from(*loss) / 100.0;
        let wrong_before = sim.false_downs.len();
        let (times, wrong) = measured.entry(*loss).or_default();
        for _ in 0..kills {
            // At a random moment of a period, once the previous node is back.
            let micros = u64::try_from((period * 10).as_micros()).unwrap();
            let pause = (period * 5).max(ms(500)) + Duration::from_micros(sim.random(micros));
            sim.run_for(pause);
            let crashed = Node(u16::try_from(sim.random(u64::from(nodes))).unwrap());
            sim.crash(crashed);
            let name = crashed.name();
            let known = |sim: &Sim| sim.nodes().iter().all(|node| !sim.view(*node).members.contains_key(&name));
            times.push(sim.run_until_or(TIMEOUT, known).unwrap_or(TIMEOUT));
            sim.start_node(crashed, 0);
            sim.run_until_or(TIMEOUT, Sim::converged);
        }
        *wrong += sim.false_downs.len() - wrong_before;
    }
}

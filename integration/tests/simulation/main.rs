//! A simulated cluster in virtual time: the real gossip, decisions, BGP sessions, routes and tables of every node on a network that
//! loses, delays and cuts.
//!
//! * `Simulation`: event queue, processes and network; everything follows from one seed;
//! * `Process`: one speaker, wired as the real program wires it;
//! * `Machine`: the kernel below it, and BIRD beside it;
//! * `Bgp`, `Tcp`, `Routers`: its sessions with other nodes and with routers;
//! * `KubernetesState`, `Distribution`: Nodes, Services, endpoints and configuration;
//! * `Fault`: what happens to the cluster;
//! * `Checker`: the invariants that hold all the same;
//! * `run`: one random run with its checker, for Services or for the API server's address (without its discovery and local route);
//! * `pods::run`: one random run of a cluster that distributes routes, with faults and a checker for these;
//! * `twins`: the clients of ferrolb beside those of a model of MetalLB, on a model of the `DataPlane`;
//! * `Recovery::measure`: how long recovery takes;
//! * `split_with_quorum`: which part of a split cluster answers when its pool asks for a quorum;
//! * `split_in_halves`, `stall`: whether owners keep their addresses over an interruption;
//! * `shares_after_start`: how many addresses each node owns when speakers start one after the other.

#![expect(clippy::unwrap_used, clippy::panic, clippy::indexing_slicing, reason = "helpers of tests may fail the test")]

mod bgp;
mod bird;
mod checker;
mod cluster;
mod data_plane;
mod distribution;
mod fault;
mod half_dead;
mod interruption;
mod journal;
mod kubernetes;
mod limits;
mod log;
mod machine;
mod network;
mod node;
mod pods;
mod probes;
mod process;
mod quorum;
mod recovery;
mod router;
mod run;
mod service;
mod shares;
mod state;
mod statuses;
mod subnets;
mod tables;
mod tcp;
mod twins;

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use ferrolb_lab::Durations;

use self::cluster::{Change, Simulation};
use self::interruption::{split_in_halves, stall};
use self::kubernetes::KubernetesState;
use self::limits::Limits;
use self::network::Network;
use self::node::Node;
use self::quorum::split_with_quorum;
use self::recovery::Recovery;
use self::run::{Report, run};
use self::shares::shares_after_start;

/// Default number of seeds; `SEEDS` overrides it.
const SEEDS: u64 = 10;

/// Default number of seeds with routes to pods.
const POD_SEEDS: u64 = 5;

fn from_environment(name: &str) -> Option<u64> {
    let text = std::env::var(name).ok()?;
    let number = text.parse().ok();
    assert!(number.is_some(), "{name} is {text:?}: expected a number such as 2000");
    number
}

/// Does the work for 0 to `count` on all cores.
fn on_all_cores<T: Send>(count: u64, work: impl Fn(u64) -> T + Sync) -> Vec<T> {
    let next = AtomicU64::new(0);
    let thread = || {
        let numbers =
            std::iter::from_fn(|| Some(next.fetch_add(1, Ordering::Relaxed)).filter(|number| *number < count));
        numbers.map(&work).collect::<Vec<_>>()
    };
    std::thread::scope(|scope| {
        let threads: Vec<_> =
            (0..std::thread::available_parallelism().unwrap().get()).map(|_| scope.spawn(thread)).collect();
        threads.into_iter().flat_map(|thread| thread.join().unwrap()).collect()
    })
}

#[test]
fn rules_hold_under_random_faults() {
    let count = from_environment("SEEDS").unwrap_or(SEEDS);
    judge(&on_all_cores(count, |seed| run(seed, false)), "SEED");
}

#[test]
fn rules_hold_in_the_runs_that_have_found_a_fault() {
    // A lost node's defence arrives between the last probes (518). A node rejoins and is lost again during its check (146, 869, 1481).
    judge(&[146, 518, 869, 1481].map(|seed| run(seed, false)), "SEED");
}

#[test]
fn pods_reach_pods_under_random_faults() {
    let share = from_environment("SEEDS").map(|count| count.div_ceil(5));
    let count = from_environment("POD_SEEDS").or(share).unwrap_or(POD_SEEDS);
    judge(&on_all_cores(count, |seed| pods::run(seed, false)), "POD_SEED");
}

#[test]
fn pods_reach_pods_in_the_runs_that_have_found_a_fault() {
    // With Calico's resources, a speaker starts without the Secret (36, 142), or takes over from BIRD soon after a boot (172).
    // A stale Node has the pod network of one that is not ready (422).
    // BIRD adds a route after its routes were taken over (640, 1359). A speaker has its sessions some seconds after a pause (1616).
    let seeds = [36, 142, 172, 422, 640, 1359, 1616];
    judge(&seeds.map(|seed| pods::run(seed, false)), "POD_SEED");
}

/// Prints a summary of runs, and fails if one has broken a rule. `variable` is the one by which `replay` repeats such a run.
#[expect(clippy::print_stdout, reason = "the output of a test")]
fn judge(reports: &[Report], variable: &str) {
    let count = reports.len();
    let failed: Vec<&Report> = reports.iter().filter(|report| report.violation.is_some()).collect();
    let mut kinds: BTreeMap<_, usize> = BTreeMap::new();
    for report in &failed {
        let violation = report.violation.as_ref().unwrap();
        *kinds.entry(violation.invariant).or_default() += 1;
    }
    let time: Duration = reports.iter().map(|report| report.time).sum();
    let false_deaths: u32 = reports.iter().map(|report| report.false_deaths).sum();
    println!("{count} seeds, {} s of virtual time, {false_deaths} false deaths, broken: {kinds:?}", time.as_secs());
    for report in failed.iter().take(20) {
        println!(
            "seed {}: {} ({}; {})",
            report.seed,
            report.violation.as_ref().unwrap(),
            report.cluster,
            report.faults.join("; ")
        );
    }
    assert!(
        failed.is_empty(),
        "{} of {count} seeds; replay one: {variable}={} cargo test -p ferrolb-integration --test simulation replay -- --nocapture",
        failed.len(),
        failed[0].seed
    );
}

#[test]
fn with_a_quorum_only_one_part_of_a_split_cluster_answers() {
    let count = from_environment("SEEDS").unwrap_or(SEEDS).min(100);
    let broken = on_all_cores(count, |seed| split_with_quorum(seed).err().map(|what| format!("seed {seed}: {what}")));
    let broken: Vec<String> = broken.into_iter().flatten().collect();
    assert!(broken.is_empty(), "{} of {count}: {:#?}", broken.len(), broken.first());
}

#[test]
fn after_a_split_into_halves_each_address_is_with_its_owner_from_before() {
    let count = from_environment("SEEDS").unwrap_or(SEEDS).div_ceil(10);
    let broken = on_all_cores(count, |seed| split_in_halves(seed).err().map(|what| format!("seed {seed}: {what}")));
    let broken: Vec<String> = broken.into_iter().flatten().collect();
    assert!(broken.is_empty(), "{} of {count}: {:#?}", broken.len(), broken.first());
}

#[test]
fn a_stalled_node_that_was_not_declared_down_keeps_its_addresses() {
    let count = from_environment("SEEDS").unwrap_or(SEEDS).div_ceil(10).max(10);
    let results = on_all_cores(count, |seed| stall(seed).map_err(|what| format!("seed {seed}: {what}")));
    let broken: Vec<&String> = results.iter().filter_map(|result| result.as_ref().err()).collect();
    assert!(broken.is_empty(), "{} of {count}: {:#?}", broken.len(), broken.first());
    assert!(results.contains(&Ok(true)), "every stalled node was declared down");
}

#[test]
fn a_minute_after_speakers_started_one_by_one_no_node_owns_more_than_its_share() {
    let (gap, end) = (Duration::from_secs(4), Duration::from_secs(60));
    let count = from_environment("SEEDS").unwrap_or(SEEDS).div_ceil(10).min(20);
    let broken =
        on_all_cores(count, |seed| shares_after_start(seed, gap, end).err().map(|what| format!("{seed}: {what}")));
    let broken: Vec<String> = broken.into_iter().flatten().collect();
    assert!(broken.is_empty(), "{broken:#?}");
}

#[test]
fn replay() {
    let report = match (from_environment("SEED"), from_environment("POD_SEED")) {
        (Some(seed), _) => run(seed, true),
        (None, Some(seed)) => pods::run(seed, true),
        (None, None) => return ferrolb_lab::skip("SEED names no run to replay"),
    };
    for line in &report.log {
        println!("{line}");
    }
    if let Some(violation) = &report.violation {
        panic!("seed {}: {violation}", report.seed);
    }
}

/// Prints the times until each address has one owner.
#[test]
#[ignore = "measures for a long time; docs/benchmarks.md says how to run it"]
fn measure() {
    const ROUNDS: u32 = 10;
    let count = from_environment("SEEDS").unwrap_or(2_000);
    let only = std::env::var("EVENT").ok();
    for event in
        Recovery::ALL.into_iter().filter(|event| only.as_ref().is_none_or(|only| *only == format!("{event:?}")))
    {
        println!(
            "\n{event:?}\n\n| loss | nodes | median | 99 % | 99.99 % | worst | events |\n| --- | --- | --- | --- | --- | --- | --- |"
        );
        for loss in [0.0, 0.01, 0.05, 0.2] {
            for nodes in [2, 3, 5, 9] {
                let times = on_all_cores(count, |seed| event.measure(nodes, loss, seed, ROUNDS));
                let times: Durations = times.into_iter().flatten().collect();
                let cells =
                    [5_000, 9_900, 9_999].map(|hundredths| times.percentile(hundredths)).map(|time| time.as_millis());
                println!(
                    "| {} % | {nodes} | {} | {} | {} | {} | {} |",
                    loss * 100.0,
                    cells[0],
                    cells[1],
                    cells[2],
                    times.max().as_millis(),
                    times.count()
                );
            }
        }
    }
}

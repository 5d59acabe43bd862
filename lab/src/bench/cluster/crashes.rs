//! For how long new connections fail when a node crashes, with a pod of the Service on every node.

use std::time::Duration;

use super::STEADY;
use super::installation::{Installation, Product, install_ferrolb};
use crate::bench::Outages;
use crate::error::Error;
use crate::lab::Probe;
use crate::probe::{ProbeOptions, ProbeReport};
use crate::report::{Durations, Report, millis, print};

/// The bound of ferrolb's median with default values.
const MEDIAN: Duration = Duration::from_millis(500);
/// The bound of each crash with `nodeFailure.failEndpoints` alone.
const WITH_FAIL_ENDPOINTS: Duration = Duration::from_millis(1500);
/// Time without a failure that ends the measurement.
const QUIET: Duration = Duration::from_secs(3);
/// The longest run of the probe.
const LONGEST: Duration = Duration::from_secs(100);

/// Crashes the owner `count` times. `moves` gets the times in which no connection succeeded. Returns whether the bound was kept.
pub(super) fn by_default(
    report: &mut Report,
    installation: &Installation<'_>,
    count: usize,
    outages: &mut Outages,
    moves: &mut Outages,
) -> Result<bool, Error> {
    let name = installation.product.name();
    report.step(&format!("{name}: {count} crashes of the owner: link down, every process and pod on it killed"))?;

    let mut probed = Vec::new();
    for _ in 0..count {
        let owner = installation.owner()?;
        probed.push(crash(installation, &owner)?);
        installation.restore(&owner)?;
    }

    let periods: Durations = probed.iter().map(ProbeReport::failing_for).collect();
    outages.add(name, &periods);
    moves.add(name, &probed.iter().map(ProbeReport::longest_gap).collect());
    if installation.product == Product::MetalLb { Ok(true) } else { check_median(report, &periods) }
}

/// Crashes ferrolb's owner `count` times while the API server is frozen. Returns whether the bound was kept.
pub(super) fn without_api_server(
    report: &mut Report,
    installation: &Installation<'_>,
    count: usize,
    outages: &mut Outages,
) -> Result<bool, Error> {
    report.step(&format!("{count} crashes of the owner while the API server is frozen"))?;
    let mut periods = Vec::new();
    for _ in 0..count {
        let owner = installation.owner()?;
        periods.push(crash_without_api_server(installation, &owner)?.failing_for());
        installation.restore(&owner)?;
    }

    let periods = Durations::from_iter(periods);
    outages.add("ferrolb, API server frozen", &periods);
    check_median(report, &periods)
}

/// With `nodeFailure.failEndpoints` alone, crashes a node without the leading controller, and then one with it, `count` times each.
/// Returns whether the bound was kept.
pub(super) fn with_fail_endpoints(
    report: &mut Report,
    installation: &Installation<'_>,
    count: usize,
    outages: &mut Outages,
) -> Result<bool, Error> {
    let cluster = installation.cluster;
    install_ferrolb(cluster, &["--set=nodeFailure.failEndpoints=true,nodeFailure.avoidEndpoints=none"])?;

    let mut longest = Duration::ZERO;
    for (has_leader, place) in [(false, "another node"), (true, "the crashed node")] {
        let name = format!("ferrolb with `failEndpoints` alone, leader on {place}");
        report.step(&format!("{name}: {count} crashes"))?;
        let mut periods = Vec::new();
        for _ in 0..count {
            cluster.wait_for_members()?;
            let owner = installation.owner()?;
            cluster.move_leader_off(if has_leader { "control" } else { &owner })?;
            cluster.wait_for_node_leases()?;

            let node = if has_leader { cluster.leader_node()? } else { owner };
            periods.push(crash(installation, &node)?.failing_for());
            installation.restore(&node)?;
        }

        let periods = Durations::from_iter(periods);
        outages.add(&name, &periods);
        longest = longest.max(periods.max());
    }
    report.check("every new connection succeeds again within 1.5 s", millis(longest), longest < WITH_FAIL_ENDPOINTS)
}

fn check_median(report: &mut Report, periods: &Durations) -> Result<bool, Error> {
    report.check(
        "connections fail for a median of at most 500 ms",
        millis(periods.median()),
        periods.median() <= MEDIAN,
    )
}

fn crash(installation: &Installation<'_>, node: &str) -> Result<ProbeReport, Error> {
    crash_during(start_probe(installation)?, installation, node)
}

fn crash_without_api_server(installation: &Installation<'_>, node: &str) -> Result<ProbeReport, Error> {
    let probe = start_probe(installation)?;
    installation.cluster.without_api_server(|| crash_during(probe, installation, node))?
}

fn start_probe(installation: &Installation<'_>) -> Result<Probe, Error> {
    let options = ProbeOptions { duration: LONGEST, ..ProbeOptions::new((installation.address, 80)) };
    installation.cluster.lab().probe(&options)
}

/// Crashes a node, and probes until no connection fails any more.
fn crash_during(probe: Probe, installation: &Installation<'_>, node: &str) -> Result<ProbeReport, Error> {
    probe.wait_until_steady(STEADY)?;
    installation.cluster.lab().kill(node)?;
    // Kubernetes can take longer than the timeout of one wait.
    if probe.wait_until_none_fails(QUIET).is_err() {
        probe.wait_until_none_fails(QUIET)?;
    }

    let seen = probe.finish()?;
    print(&format!(
        "   {node} crashed: failing for {}, {:>4} connections lost, none succeeded for {} (pause {}); {}\n",
        millis(seen.failing_for()),
        seen.failures,
        millis(seen.longest_gap()),
        millis(seen.longest_pause),
        seen.connections()
    ))?;
    Ok(seen)
}

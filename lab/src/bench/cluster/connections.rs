//! Connections that break or fail during planned maintenance.

use std::net::SocketAddr;
use std::time::Duration;

use super::installation::Installation;
use super::{LONGEST, PACE, STEADY};
use crate::error::Error;
use crate::flows::{Flow, Traffic};
use crate::probe::ProbeOptions;
use crate::report::Report;
use crate::table::{Table, grouped};

pub(super) const HEADINGS: [&str; 5] =
    ["Load balancer", "Event", "Open connections broken", "New connections failed", "Address afterwards"];
const EXCLUDED: &str = "node.kubernetes.io/exclude-from-external-load-balancers";
/// Number of open connections of each kind of traffic.
const COPIES: usize = 5;
/// Time for which the connections stay open after an event.
const AFTERWARDS: Duration = Duration::from_secs(5);
/// Time without an answer after which an open connection is considered broken.
const TIMEOUT: Duration = Duration::from_secs(20);

/// Replaces the load balancer's pods, drains the owner and excludes the owner. Adds a row for each event.
pub(super) fn measure(report: &mut Report, installation: &Installation<'_>, table: &mut Table<5>) -> Result<(), Error> {
    report.step(&format!("{}: connections during an upgrade and a drain", installation.product.name()))?;
    let cluster = installation.cluster;

    observe(installation, table, "Upgrade", || installation.replace_pods())?;

    let owner = installation.owner()?;
    observe(installation, table, "Drain", || installation.drain(&owner))?;
    cluster.kubectl(&["uncordon", &owner])?;
    installation.wait_for_return(&owner)?;

    let owner = installation.owner()?;
    let exclude = ["label", "node", &owner, &format!("{EXCLUDED}=")];
    observe(installation, table, "Exclusion", || cluster.kubectl(&exclude).map(drop))?;
    cluster.kubectl(&["label", "node", &owner, &format!("{EXCLUDED}-")])?;
    installation.wait_for_return(&owner)
}

/// Runs `event` while the client keeps connections open and opens new ones, and adds a row with the result.
fn observe(
    installation: &Installation<'_>,
    table: &mut Table<5>,
    label: &str,
    event: impl FnOnce() -> Result<(), Error>,
) -> Result<(), Error> {
    let lab = installation.cluster.lab();
    let target = SocketAddr::new(installation.address, 80);
    let owner = installation.owner()?;

    let probe = lab.probe(&ProbeOptions { duration: LONGEST, every: PACE, ..ProbeOptions::new(target) })?;
    probe.wait_until_steady(STEADY)?;
    let mut flows = lab.flows()?;
    flows.open(&[target; COPIES], &Traffic::TCP)?;
    if !flows.check()?.iter().all(Flow::works) {
        return Err(Error::Refused { reason: format!("{label}: a connection broke before the event") });
    }

    event()?;
    probe.wait_until_none_fails(AFTERWARDS)?;
    let new = probe.finish()?;
    let open = flows.check_within(TIMEOUT)?;

    let broken = open.iter().filter(|flow| !flow.works()).count();
    let place = if installation.owner()? == owner { "On the same node" } else { "On another node" };
    table.row([
        installation.product.name(),
        label,
        &format!("{broken} of {}", open.len()),
        &format!("{} of {}", grouped(new.failures), grouped(new.attempts)),
        place,
    ]);
    Ok(())
}

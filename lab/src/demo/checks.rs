//! The part of the demo in which a node cannot serve, although its speaker runs.

use std::net::IpAddr;
use std::time::Duration;

use super::probe_during;
use crate::defect::Defect;
use crate::error::Error;
use crate::lab::Lab;
use crate::report::{Report, millis};
use crate::requirements::missing_rewriting;

const BOUND: Duration = Duration::from_secs(10);

/// Runs this part. `vip` is announced in layer 2.
pub(super) fn demo(report: &mut Report, lab: &Lab, vip: IpAddr) -> Result<(), Error> {
    let owner = lab.wait_for_owner(vip)?;
    report.step(&format!("{owner}, the owner, loses the rules of kube-proxy: nft flush ruleset"))?;
    if let Some(missing) = missing_rewriting() {
        return report.skip(missing);
    }

    // Connections may go on for some seconds after the flush, so the probe runs until the address has moved.
    let probed = probe_during(report, lab, vip, |lab| {
        lab.impair(&owner, Defect::Flush)?;
        lab.wait_for("another node answers", |lab| lab.owner(vip).ok()?.filter(|next| *next != owner)).map(drop)
    })?;
    report.say(&format!("$ ferrolb status        (asked on {owner}; its fault)"))?;
    report.quote(&lab.wait_for_fault(&[&owner], Defect::Flush.fault_code())?)?;

    let next = lab.wait_for_owner(vip)?;
    let gap = probed.longest_gap();
    let seen = format!("{owner} -> {next}, longest gap {}", millis(gap));
    report.check("another node serves within ten seconds", seen, next != owner && gap < BOUND)?;
    lab.heal(&owner)
}

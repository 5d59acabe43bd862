//! The part of the demo in which downloads go on while their addresses move.

use std::collections::BTreeSet;
use std::net::IpAddr;

use super::WEB;
use super::routers::wait_for_routes;
use crate::error::Error;
use crate::flows::Traffic;
use crate::lab::{Flows, Lab};
use crate::report::Report;
use crate::requirements::missing_rewriting;

/// Downloads from each address: enough for a router to give each node some.
const DOWNLOADS: [Traffic; 12] = [Traffic::Download; 12];

/// Runs this part. `vip` is announced in layer 2.
pub(super) fn demo(report: &mut Report, lab: &Lab, vip: IpAddr) -> Result<(), Error> {
    report.step("Downloads go on while their addresses move")?;
    if let Some(missing) = missing_rewriting() {
        return report.skip(missing);
    }

    let routed = lab.service_address("default/api")?;
    let targets: Vec<_> = [vip].into_iter().chain(routed).map(|address| (address, 80).into()).collect();
    let mut flows = lab.flows()?;
    flows.open(&targets, &DOWNLOADS)?;
    flows.check()?;

    let owner = lab.wait_for_owner(vip)?;
    let mut nodes: BTreeSet<String> = lab.layout().node_names().into_iter().collect();
    lab.drain(&owner)?;
    let next = lab.wait_for("the address has moved", |lab| lab.owner(vip).ok()?.filter(|node| *node != owner))?;
    check(report, &mut flows, &format!("a drain moves the address from {owner} to {next}"))?;
    report.say(&format!("$ ferrolb explain {WEB}        (asked on {owner})"))?;
    report.quote(&lab.ferrolb(&owner, &["explain", WEB])?)?;

    if let Some(routed) = routed {
        nodes.remove(&owner);
        wait_for_routes(lab, routed, &nodes)?;
        check(report, &mut flows, &format!("the routers take {owner} out of their ECMP set"))?;
    }

    lab.undrain(&owner)?;
    lab.rolling()?;
    lab.wait_for_members()?;
    check(report, &mut flows, "every speaker is replaced, as in an update")
}

fn check(report: &mut Report, flows: &mut Flows, what: &str) -> Result<(), Error> {
    let all = flows.check()?;
    let working = all.iter().filter(|flow| flow.works()).count();
    report.check(what, format!("{working} of {} downloads go on", all.len()), working == all.len()).map(drop)
}

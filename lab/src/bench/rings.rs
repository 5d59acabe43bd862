//! The part `rings` of `lab bench`: what it costs to keep connections.

use std::time::Duration;

use super::rates::{NAMES, compare_rates, lab};
use super::{BenchOptions, WEB, crashes, memory, print_gaps};
use crate::clock;
use crate::error::Error;
use crate::flows::Traffic;
use crate::lab::Lab;
use crate::options::Options;
use crate::report::{Report, mebibytes, millis};

const WITH: &str = "--keep-connections=true";
const WITHOUT: &str = "--keep-connections=false";
const SERVICES: usize = 10_000;
/// Each makes 50,000 entries of conntrack.
const SCANS: [Traffic; 4] = [Traffic::Scan; 4];
/// Time over which the processor time of a drained node is measured.
const DRAINED: Duration = Duration::from_secs(60);

/// Measures and prints.
pub(super) fn measure(report: &mut Report, options: &BenchOptions) -> Result<(), Error> {
    report.step("ferrolb with and without --keep-connections: three nodes, one Service")?;
    let labs = [lab(WITH, Options::default())?, lab(WITHOUT, Options::default())?];
    compare_rates(report, &labs)?;

    for (name, lab) in NAMES.into_iter().zip(labs) {
        report.say(&format!("{name}: a speaker has {}", mebibytes(memory::usage(&lab, "node-1")?.resident)))?;
        print_gaps(name, &crashes::of_owners(&lab, options.crashes)?)?;
        lab.down()?;
    }

    report.step(&format!("The same with {SERVICES} Services: a drained node that still carries a connection"))?;
    for (name, flag) in NAMES.into_iter().zip([WITH, WITHOUT]) {
        let values = Some(memory::VALUES.to_owned());
        let lab = lab(flag, Options { nodes: 2, values, ..Options::default() })?;
        report.say(&format!("{name}: {}", drained(&lab)?))?;
        lab.down()?;
    }
    Ok(())
}

/// Fills the lab with Services and a node's conntrack with entries, drains that node, and describes its speaker's usage.
fn drained(lab: &Lab) -> Result<String, Error> {
    memory::everything_is_announced(lab, SERVICES - 1, || memory::add_services(lab, 1..SERVICES))?;
    let address = lab.wait_for_address(WEB)?;
    let node = lab.wait_for_owner(address)?;
    let own: Vec<_> = lab.layout().node(&node).iter().map(|host| (host.address(), 0).into()).collect();

    lab.exec(&node, &["sysctl", "net.netfilter.nf_conntrack_udp_timeout=600"])?;
    let mut flows = lab.flows()?;
    flows.open(&[(address, 80).into()], &[Traffic::Idle])?;
    flows.open(&own, &SCANS)?;
    flows.check()?;

    let before = memory::usage(lab, &node)?;
    lab.drain(&node)?;
    clock::pause(DRAINED);
    let after = memory::usage(lab, &node)?;

    let entries = lab.exec(&node, &["sysctl", "--values", "net.netfilter.nf_conntrack_count"])?.stdout;
    Ok(format!(
        "{} entries of conntrack; peak {}, at the end {}; processor time {} until the drain, {} in the next {DRAINED:?}",
        String::from_utf8_lossy(&entries).trim(),
        mebibytes(after.peak),
        mebibytes(after.resident),
        millis(before.cpu),
        millis(after.cpu.saturating_sub(before.cpu)),
    ))
}

//! What one speaker costs at rest among many speakers, or with many Services, and how long a crash takes there.

use std::fs;
use std::time::Duration;

use super::memory::{VALUES, add_services, everything_is_announced};
use crate::clock;
use crate::error::Error;
use crate::lab::Lab;
use crate::layout::INTERFACE;
use crate::options::Options;
use crate::report::{Report, mebibytes, seconds};
use crate::table::{Table, grouped};
use crate::usage::{self, Usage};

/// Speakers, Services and gossip profile. With a faster profile, 80 speakers starve each other on two cores.
const SIZES: [(u8, usize, &str); 5] =
    [(8, 100, "safe"), (80, 100, "safe"), (8, 100, "default"), (8, 1_000, "default"), (8, 10_000, "default")];
/// Bound of the bytes that a speaker of the second size sends, relative to the first.
const GROWTH: f64 = 1.5;
const SETTLES_WITHIN: Duration = Duration::from_secs(45);
/// Time of a measurement: one period of the gratuitous refresh.
const WINDOW: Duration = Duration::from_secs(60);

/// The node that has the pods of all Services.
const WITH_PODS: &str = "node-1";

/// The sums of all speakers and their nodes so far.
#[derive(Default)]
struct Totals {
    speakers: u32,
    cpu: Duration,
    resident: u64,
    packets: u64,
    bytes: u64,
    neighbours: u64,
}

/// Measures and prints. Returns whether the traffic stays within [`GROWTH`].
pub(super) fn measure(report: &mut Report) -> Result<bool, Error> {
    let mut table = Table::new([
        "Speakers",
        "Services",
        "Profile",
        "CPU",
        "Memory",
        "Packets/s",
        "Bytes/s",
        "Neighbours",
        "Outage after a crash",
    ]);
    let mut rates = Vec::new();
    for (nodes, services, profile) in SIZES {
        report.step(&format!("{nodes} speakers with the profile {profile}, and {services} Services"))?;
        let options =
            Options { nodes, values: Some(VALUES.to_owned()), profile: Some(profile.to_owned()), ..Options::default() };
        let lab = Lab::up(options)?;
        populate(&lab, services)?;

        let before = totals(&lab)?;
        clock::pause(WINDOW);
        let after = totals(&lab)?;

        let outage = crash(&lab)?;
        lab.down()?;

        let time = WINDOW * after.speakers;
        let rate = |count: u64| f64::from(u32::try_from(count).unwrap_or(u32::MAX)) / time.as_secs_f64();
        let bytes = rate(after.bytes - before.bytes);
        table.row([
            &nodes.to_string(),
            &grouped(services),
            &format!("`{profile}`"),
            &format!("{:.2} %", after.cpu.saturating_sub(before.cpu).div_duration_f64(time) * 100.0),
            &mebibytes(after.resident / u64::from(nodes)),
            &format!("{:.1}", rate(after.packets - before.packets)),
            &format!("{bytes:.0}"),
            &(after.neighbours / u64::from(nodes)).to_string(),
            &seconds(outage),
        ]);
        report.say(table.to_string().lines().last().unwrap_or_default())?;
        rates.push(bytes);
    }
    table.print("fleet")?;

    let growth = rates.first_chunk().map_or(f64::INFINITY, |[few, many]| many / few);
    report.check("bytes of a speaker among 80, relative to one among 8", format!("{growth:.2}"), growth <= GROWTH)
}

/// Adds the Services. The speakers pause meanwhile, or they would starve the one process that writes the proxy rules of all nodes.
fn populate(lab: &Lab, services: usize) -> Result<(), Error> {
    let nodes = lab.layout().node_names();
    for node in &nodes {
        lab.pause(node)?;
    }

    add_services(lab, 1..services)?;
    clock::until("all nodes have the rules of all Services", Duration::from_secs(600), Duration::from_secs(2), || {
        let assigned = lab.state().ok()?.services.iter().filter(|service| !service.addresses.is_empty()).count();
        (assigned == services && lab.endpoints_on(&[WITH_PODS]).is_ok()).then_some(())
    })?;

    everything_is_announced(lab, services, || nodes.iter().try_for_each(|node| lab.resume(node)))?;
    // Speakers make the first dry runs of 100 Services a second.
    clock::pause(SETTLES_WITHIN + Duration::from_secs(services as u64 / 100));
    lab.wait_for_members()
}

/// The outage of an address whose owner crashes.
fn crash(lab: &Lab) -> Result<Duration, Error> {
    for address in lab.state()?.services.into_iter().flat_map(|service| service.addresses) {
        let owner = lab.wait_for("a node answers", |lab| {
            lab.answerers("client", &[address]).ok()?.remove(&address)?.pop_first()
        })?;
        if owner != WITH_PODS {
            return Ok(lab.gap((address, 80), |lab| lab.kill(&owner))?.longest_gap());
        }
    }
    Err(Error::Refused { reason: format!("{WITH_PODS} owns all addresses") })
}

fn totals(lab: &Lab) -> Result<Totals, Error> {
    let mut totals = Totals::default();
    for daemon in usage::daemons(lab.state()?.init_pid).into_iter().filter(|daemon| daemon.name == "speaker") {
        let Ok(usage) = Usage::of_process(&daemon.process) else { continue };
        let Some(link) = daemon.process.dev_status().ok().and_then(|mut links| links.remove(INTERFACE)) else {
            continue;
        };
        let neighbours = fs::read_to_string(format!("/proc/{}/net/arp", daemon.process.pid)).unwrap_or_default();

        totals.speakers += 1;
        totals.cpu += usage.cpu;
        totals.resident += usage.resident;
        totals.packets += link.sent_packets;
        totals.bytes += link.sent_bytes;
        totals.neighbours += neighbours.matches(INTERFACE).count() as u64;
    }

    if totals.speakers as usize != lab.layout().nodes().count() {
        return Err(Error::Refused { reason: format!("only {} speakers run", totals.speakers) });
    }
    Ok(totals)
}

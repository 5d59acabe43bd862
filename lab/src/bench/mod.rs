//! `lab bench`: what a client sees when owners of addresses crash or leave, how soon a new address is announced on the LAN and to
//! a router, and what many addresses cost. keepalived crashes in the same run.

mod announcement;
mod avoidance;
mod cluster;
mod control_plane;
mod crashes;
mod fabric;
mod fleet;
mod keepalived;
mod kernel;
mod memory;
mod moves;
mod outages;
mod page;
mod rates;
mod rings;
mod route;
mod takeover;

pub(crate) use self::cluster::{ClusterBench, cluster};
pub(crate) use self::page::{PageOptions, write_page};

use std::net::IpAddr;

use clap::builder::RangedU64ValueParser;

use self::outages::Outages;
use crate::error::Error;
use crate::lab::Lab;
use crate::layout::MAX_SERVICES;
use crate::probe::ProbeReport;
use crate::report::{Connections, Durations, Report, millis, print};

/// The Service of every lab.
const WEB: &str = "default/web";

/// A part of the bench.
#[derive(Debug, Clone, Copy, PartialEq, Eq, clap::ValueEnum)]
enum Part {
    /// The owner crashes; keepalived's, too.
    Crashes,
    /// The owner's speaker is shut down (SIGTERM).
    Moves,
    /// Addresses are assigned, one after the other.
    Announcement,
    /// Addresses are assigned, one after the other, that are announced by BGP.
    Route,
    /// One node takes over everything from another.
    Takeover,
    /// One node announces up to ten thousand Services.
    Memory,
    /// 100,000 routes of a router, and 1,000,000 of two, go into a node's kernel; BIRD's, too.
    Kernel,
    /// Throughput, crashes and memory, with and without the rules that keep connections.
    Rings,
    /// Throughput and memory, with and without avoiding the endpoints of dead nodes.
    Avoidance,
    /// The owner of the API server's address crashes; keepalived's, too.
    ControlPlane,
    /// One speaker among 8 and 80, and with up to ten thousand Services.
    Fleet,
    /// Maintenance and failures of two leaves, on a cluster. Not part of the default.
    Fabric,
}

/// The flags of `lab bench`.
#[derive(Debug, clap::Args)]
pub(crate) struct BenchOptions {
    /// Measurements to run; default: all.
    #[arg(
        long,
        value_enum,
        value_delimiter = ',',
        default_value = "crashes,moves,announcement,route,takeover,memory,kernel,rings,avoidance,control-plane,fleet"
    )]
    parts: Vec<Part>,
    /// Number of crashes of the owner.
    #[arg(long, default_value_t = 20)]
    crashes: usize,
    /// Number of crashes of the owner with keepalived; 0 leaves it out.
    #[arg(long, default_value_t = 10)]
    keepalived: usize,
    /// Number of planned moves.
    #[arg(long, default_value_t = 10)]
    moves: usize,
    /// Addresses that are assigned one after the other.
    #[arg(long, default_value_t = 50, value_parser = RangedU64ValueParser::<usize>::new().range(1..=60_000))]
    samples: usize,
    /// Addresses that one node takes over.
    #[arg(long, default_value_t = 1_000, value_parser = clap::value_parser!(u16).range(1..=i64::from(MAX_SERVICES)))]
    services: u16,
    /// Gossip profile of the speakers; default: theirs.
    #[arg(long)]
    profile: Option<String>,
}

impl BenchOptions {
    /// The name of the gossip profile.
    fn profile_name(&self) -> &str {
        self.profile.as_deref().unwrap_or("default")
    }
}

/// Measures and prints; whether every bound was kept.
pub(crate) fn bench(options: &BenchOptions) -> Result<bool, Error> {
    let mut report = Report::new();
    let mut kept = true;
    if options.parts.contains(&Part::Crashes) {
        kept &= crashes::measure(&mut report, options)?;
    }
    if options.parts.contains(&Part::Moves) {
        kept &= moves::measure(&mut report, options)?;
    }
    if options.parts.contains(&Part::Announcement) {
        announcement::measure(&mut report, options)?;
    }
    if options.parts.contains(&Part::Route) {
        route::measure(&mut report, options)?;
    }
    if options.parts.contains(&Part::Takeover) {
        takeover::measure(&mut report, options)?;
    }
    if options.parts.contains(&Part::Memory) {
        memory::measure(&mut report, options)?;
    }
    if options.parts.contains(&Part::Kernel) {
        kernel::measure(&mut report)?;
    }
    if options.parts.contains(&Part::Rings) {
        rings::measure(&mut report, options)?;
    }
    if options.parts.contains(&Part::Avoidance) {
        avoidance::measure(&mut report)?;
    }
    if options.parts.contains(&Part::ControlPlane) {
        kept &= control_plane::measure(&mut report, options)?;
    }
    if options.parts.contains(&Part::Fleet) {
        kept &= fleet::measure(&mut report)?;
    }
    if options.parts.contains(&Part::Fabric) {
        kept &= fabric::measure(&mut report)?;
    }
    Ok(kept)
}

/// The node that answers ARP for an address; `None` if no node or several nodes answer.
fn sole_owner(lab: &Lab, address: IpAddr) -> Option<String> {
    let mut nodes = lab.answerers("client", &[address]).ok()?.remove(&address)?;
    if nodes.len() == 1 { nodes.pop_first() } else { None }
}

/// Prints what a client saw of a crash.
fn print_crash(number: usize, owner: &str, probed: &ProbeReport) -> Result<(), Error> {
    let (gap, lost, pause) = (millis(probed.longest_gap()), probed.failures, millis(probed.longest_pause));
    let kept = probed.connections();
    print(&format!(
        "   {number:>3}  {owner} crashed: gap {gap:>7}, {lost:>4} connections lost (pause {pause}); {kept}\n"
    ))
}

/// Prints the distribution of the gaps, which it returns, and the figures of the long-lived connections.
fn print_gaps(who: &str, probed: &[ProbeReport]) -> Result<Durations, Error> {
    let gaps = print_distribution(who, probed)?;
    let connections: Connections = probed.iter().map(ProbeReport::connections).sum();
    print(&format!("   {who}: {connections}\n"))?;
    Ok(gaps)
}

fn print_distribution(who: &str, probed: &[ProbeReport]) -> Result<Durations, Error> {
    let gaps: Durations = probed.iter().map(ProbeReport::longest_gap).collect();
    let [least, lower, median, upper, high, worst] =
        [0, 2_500, 5_000, 7_500, 9_000, 10_000].map(|hundredths| millis(gaps.percentile(hundredths)));
    print(&format!(
        "   {who}: n = {}  min {least}  25 % {lower}  median {median}  75 % {upper}  90 % {high}  worst {worst}\n",
        gaps.count()
    ))?;
    Ok(gaps)
}

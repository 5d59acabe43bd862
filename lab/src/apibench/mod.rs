//! `lab apibench`: the controller on a real API server, compared with the least that any controller has to do.
//!
//! ```text
//!   one etcd and kube-apiserver, one run
//!   1. samples     one Service after the other: created -> status seen
//!   2. the bar     10,000 patches of status, 16 under way, nothing watched, nothing decided
//!   3. bulk        the same 10,000 Services without addresses, ferrolb-controller started -> last status seen
//!   4. restart     10,000 addresses held: started again -> ready, and nothing may have changed
//!   5. the bar     once more, since a machine is not as fast at the end as at the beginning
//! ```
//!
//! Between the phases, patches of the same kind remove all addresses. A watch in this process takes the measurements, on this
//! process's clock. With `--metallb`, MetalLB's controller runs phases 1 and 3, too.

mod controller;
mod fixture;
mod measurements;
mod observer;
mod phases;
mod report;
mod samples;
mod targets;

use std::path::PathBuf;

use clap::builder::RangedU64ValueParser;

use self::phases::Bench;
use self::report::Report;
use crate::error::{Error, system};
use crate::report::{Format, print};
use crate::{apiserver, binaries};

/// A part of the bench.
#[derive(Debug, Clone, Copy, PartialEq, Eq, clap::ValueEnum)]
enum ApiPart {
    /// Services are created one after the other.
    Samples,
    /// All Services wait for an address at once; then the controller is restarted.
    Bulk,
}

/// The flags of `lab apibench`.
#[derive(Debug, clap::Args)]
pub(crate) struct ApiBenchOptions {
    /// Measurements to run; default: all.
    #[arg(long, value_enum, value_delimiter = ',', default_value = "samples,bulk")]
    parts: Vec<ApiPart>,
    /// Also measure MetalLB's controller.
    #[arg(long)]
    metallb: bool,
    /// Number of Services that wait for an address at once.
    #[arg(long, default_value_t = 10_000, value_parser = services())]
    services: usize,
    /// Number of Services that are created one after the other.
    #[arg(long, default_value_t = 500, value_parser = services())]
    samples: usize,
    /// The controller to measure; default: ferrolb-controller where `lab` is.
    #[arg(long, value_name = "PATH")]
    controller: Option<PathBuf>,
    /// Format of the figures.
    #[arg(long, value_enum, default_value_t)]
    output: Format,
}

/// Parser of a number of Services, limited by the API server's range of cluster IPs.
fn services() -> RangedU64ValueParser<usize> {
    RangedU64ValueParser::new().range(1..=60_000)
}

/// Runs the benchmark and prints the report. Returns whether all targets were met; true, with a notice, where no API server can run.
pub(crate) fn apibench(options: &ApiBenchOptions) -> Result<bool, Error> {
    let runtime =
        tokio::runtime::Builder::new_current_thread().enable_all().build().map_err(system("make a runtime"))?;
    let controller = match &options.controller {
        Some(path) => path.canonicalize().map_err(system(format!("find {}", path.display())))?,
        None => binaries::lab()?.with_file_name("ferrolb-controller"),
    };
    let Some(programs) = apiserver::available()? else { return Ok(true) };

    let mut metallb = None;
    if options.metallb {
        let Some(folder) = apiserver::metallb()? else { return Ok(false) };
        metallb = Some(folder.join("controller"));
    }

    let bench = runtime.block_on(Bench::prepare(programs, controller, metallb, options.services))?;
    let runs = |part| options.parts.contains(&part);
    let one_by_one = runs(ApiPart::Samples).then(|| runtime.block_on(bench.one_by_one(options.samples))).transpose()?;
    let all_at_once = runs(ApiPart::Bulk).then(|| runtime.block_on(bench.all_at_once())).transpose()?;
    let report = Report::new(all_at_once, one_by_one);
    match options.output {
        Format::Json => print(&(serde_json::to_string_pretty(&report)? + "\n"))?,
        Format::Table => report.print()?,
    }
    Ok(report.all_met())
}

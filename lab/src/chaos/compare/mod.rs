//! The comparison with MetalLB: the same events hit ferrolb and MetalLB's real speakers, and ferrolb must not lose more clients.
//!
//! Each event gets a new lab for each product, with an API server, a router and default values. Clients use an address in layer 2 and
//! addresses that BGP advertises at the same time. A random series runs several events in one lab, and each is judged by itself.

mod clients;
mod events;
mod site;
mod table;
mod trial;
mod verdict;

use std::cmp::Reverse;
use std::path::PathBuf;
use std::sync::atomic::{AtomicUsize, Ordering};

use parking_lot::Mutex;

use self::events::Scenario;
use self::table::Row;
use self::trial::Product;
use crate::binaries::Binaries;
use crate::error::{Error, chain};
use crate::layout::Router;
use crate::missing::Missing;
use crate::report::{print, progress};
use crate::requirements::{missing_command, missing_requirements, missing_rewriting, missing_routers};

/// The flags of `lab compare`.
#[derive(Debug, clap::Args)]
pub(crate) struct CompareOptions {
    /// Fixed events, each on all of its clusters or on one: `cordon,stall/3-unkept`; `none` for none. Default: all.
    #[arg(long, value_delimiter = ',', value_name = "EVENT")]
    events: Vec<String>,
    /// Number of random series. Default: one for each kind of cluster, and none with --events.
    #[arg(long)]
    series: Option<u64>,
    /// Seed of the first series; the others take the next numbers. Default: random.
    #[arg(long, env = "SEED")]
    seed: Option<u64>,
    /// Folder with ferrolb's programs; default: where `lab` is. If repeated, each folder gets a table beside the same run of MetalLB.
    #[arg(long, value_name = "FOLDER")]
    binaries: Vec<PathBuf>,
    /// Number of labs that run at the same time.
    #[arg(long, default_value_t = 8, value_parser = clap::value_parser!(u8).range(1..))]
    jobs: u8,
    /// Folder that gets the switch's capture and the logs of each event with a loss.
    #[arg(long, value_name = "FOLDER", default_value = "target/compare")]
    captures: PathBuf,
}

impl CompareOptions {
    fn scenarios(&self) -> Result<Vec<Scenario>, Error> {
        let mut scenarios = events::fixed(&self.events)?;
        let count = self.series.unwrap_or(if self.events.is_empty() { events::SERIES } else { 0 });
        let first = self.seed.unwrap_or_else(|| rand::random::<u16>().into());
        scenarios.extend((0..count).map(|number| events::series(first.wrapping_add(number))));
        if scenarios.is_empty() {
            return Err(Error::Refused { reason: "there is nothing to compare: add --series".to_owned() });
        }
        Ok(scenarios)
    }

    fn builds(&self) -> Result<Vec<Product>, Error> {
        let mut builds = Vec::new();
        for (number, folder) in (1..).zip(&self.binaries) {
            Binaries::in_folder(folder)?;
            builds.push(Product::Ferrolb { number, binaries: Some(folder.clone()) });
        }
        if builds.is_empty() {
            builds.push(Product::Ferrolb { number: 1, binaries: None });
        }
        Ok(builds)
    }
}

/// The first thing that this machine lacks for a comparison, apart from the programs of Kubernetes and MetalLB.
pub fn missing() -> Option<Missing> {
    let mut missing = missing_requirements();
    missing.extend(missing_rewriting());
    missing.extend(missing_routers(&[Router::Bird]));
    missing.extend(missing_command("tcpdump", "tcpdump"));
    missing.into_iter().next()
}

/// Runs the comparison and prints its table. Returns whether ferrolb has passed.
pub(crate) fn run(options: &CompareOptions) -> Result<bool, Error> {
    let (scenarios, builds) = (options.scenarios()?, options.builds()?);
    if let Some(missing) = missing() {
        return Err(missing.into());
    }

    let mut trials = Vec::new();
    for scenario in &scenarios {
        for product in builds.iter().chain([&Product::MetalLb]) {
            trials.push((scenario, product, Mutex::new(Err("the trial has not ended".to_owned()))));
        }
    }
    // The longest start first, so that the run does not end with one lab.
    trials.sort_by_key(|(scenario, ..)| Reverse(scenario.length()));
    let next = AtomicUsize::new(0);
    let work = || {
        while let Some((scenario, product, result)) = trials.get(next.fetch_add(1, Ordering::Relaxed)) {
            let losses = trial::run(scenario, product, &options.captures).map_err(|error| chain(&error));
            progress("compare", &format!("{}, {product}: {}", scenario.name, table::summary(&losses)));
            *result.lock() = losses;
        }
    };
    std::thread::scope(|scope| {
        for _ in 0..options.jobs {
            scope.spawn(work);
        }
    });

    let result = |scenario: &Scenario, product: &Product| {
        let trial = trials.iter().find(|trial| trial.0.name == scenario.name && trial.1 == product);
        trial.map_or_else(|| Err("there was no trial".to_owned()), |(.., result)| result.lock().clone())
    };
    let mut has_passed = true;
    for build in &builds {
        let row = |scenario| Row::new(scenario, &result(scenario, build), &result(scenario, &Product::MetalLb));
        let rows: Vec<Row> = scenarios.iter().map(row).collect();
        has_passed &= rows.iter().all(Row::has_passed);
        print(&table::render(build, &rows))?;
    }
    progress("compare", &format!("captures and logs are in {}", options.captures.display()));
    Ok(has_passed)
}

//! The report of the benchmark, as tables and as JSON.

use std::time::Duration;

use serde::Serialize;

use super::measurements::{Bulk, Pass, Restart, Samples, rate};
use super::targets;
use crate::error::Error;
use crate::report::{self, Figure, row, seconds, table, tenths};
use crate::table::{Table, grouped};

/// Result of the benchmark. A part that did not run is absent.
#[derive(Debug, Clone, Serialize)]
pub(super) struct Report {
    #[serde(flatten)]
    all_at_once: Option<AllAtOnce>,
    #[serde(flatten)]
    one_by_one: Option<OneByOne>,
    #[serde(rename = "verdicts")]
    figures: Vec<Figure>,
}

/// Result of the Services that wait for an address all at once.
#[derive(Debug, Clone, Serialize)]
pub(super) struct AllAtOnce {
    services: usize,
    /// The baseline: the status patches alone, before and after the controller's run.
    bar: [Pass; 2],
    /// Wall time of the bulk phase, divided by the mean wall time of the baseline.
    ratio: f64,
    bulk: Bulk,
    restart: Restart,
    metallb_bulk: Option<Bulk>,
}

/// Result of the Services that are created one after the other.
#[derive(Debug, Clone, Serialize)]
pub(super) struct OneByOne {
    pub(super) samples: Samples,
    pub(super) metallb_samples: Option<Samples>,
}

// === impl Report ===

impl Report {
    pub(super) fn new(all_at_once: Option<AllAtOnce>, one_by_one: Option<OneByOne>) -> Self {
        let mut figures = Vec::new();
        if let Some(part) = &all_at_once {
            figures.extend(targets::of_bulk(part.ratio, &part.bulk, part.metallb_bulk.as_ref()));
            figures.extend(targets::of_restart(&part.restart));
        }
        if let Some(part) = &one_by_one {
            figures.extend(targets::of_samples(&part.samples, part.metallb_samples.as_ref()));
        }
        Self { all_at_once, one_by_one, figures }
    }

    /// Whether all targets were met.
    pub(super) fn all_met(&self) -> bool {
        self.figures.iter().all(|figure| figure.met != Some(false))
    }

    /// Prints the figures as tables.
    pub(super) fn print(&self) -> Result<(), Error> {
        let passes = self.all_at_once.as_ref().map_or_default(AllAtOnce::text);
        report::print(&(passes + &report::figures(&self.figures)))?;

        if let Some(part) = &self.all_at_once {
            part.comparison().print("all-at-once")?;
        }
        if let Some(part) = &self.one_by_one {
            part.comparison().print("one-by-one")?;
        }
        Ok(())
    }
}

// === impl OneByOne ===

impl OneByOne {
    /// The table that compares ferrolb with MetalLB; it has no rows if MetalLB did not run.
    fn comparison(&self) -> Table<5> {
        let mut table = Table::new(["Controller", "Services", "Median time", "95th percentile", "99th percentile"]);
        let Some(metallb) = &self.metallb_samples else { return table };

        for (name, samples) in [("ferrolb", &self.samples), ("MetalLB", metallb)] {
            let times = &samples.from_request;
            table.row([name, &grouped(samples.count), &tenths(times.p50), &tenths(times.p95), &tenths(times.p99)]);
        }
        table
    }
}

// === impl AllAtOnce ===

impl AllAtOnce {
    pub(super) fn new(
        services: usize,
        bar: [Pass; 2],
        bulk: Bulk,
        restart: Restart,
        metallb_bulk: Option<Bulk>,
    ) -> Self {
        let mean = bar.iter().map(|pass| pass.wall).sum::<Duration>() / 2;
        let ratio = bulk.pass.wall.as_secs_f64() / mean.as_secs_f64();
        Self { services, bar, ratio, bulk, restart, metallb_bulk }
    }

    /// The table that compares ferrolb with MetalLB; it has no rows if MetalLB did not run.
    fn comparison(&self) -> Table<4> {
        let mut table = Table::new(["Controller", "Services", "Time until all have an address", "CPU time"]);
        let Some(metallb) = &self.metallb_bulk else { return table };

        let services = grouped(self.services);
        for (name, bulk) in [("ferrolb", &self.bulk), ("MetalLB", metallb)] {
            table.row([name, &services, &seconds(bulk.pass.wall), &seconds(bulk.cpu)]);
        }
        for (name, pass) in ["API server limit, before", "API server limit, after"].into_iter().zip(&self.bar) {
            table.row([name, &services, &seconds(pass.wall), "-"]);
        }
        table
    }

    fn text(&self) -> String {
        let [first, second] = &self.bar;
        let mut all = vec![("bar", first), ("ferrolb-controller", &self.bulk.pass)];
        all.extend(self.metallb_bulk.iter().map(|bulk| ("MetalLB", &bulk.pass)));
        all.push(("bar again", second));

        let mut passes = vec![row(["PASS", "WALL", "API SERVER CPU", "ETCD CPU", "OTHERS' CPU"])];
        for (what, pass) in all {
            let [wall, api_server, etcd, others] = [pass.wall, pass.api_server, pass.etcd, pass.others].map(seconds);
            passes.push(row([what, &wall, &api_server, &etcd, &others]));
        }
        let mut rates = vec![row(["SERVICES", "TOOK", "RATE"])];
        let mut before = 0;
        for (number, took) in &self.bulk.blocks {
            let rate = format!("{:.0}/s", rate(number - before, *took));
            rates.push(row([&number.to_string(), &seconds(*took), &rate]));
            before = *number;
        }
        format!("{}\n{}\n", table(&passes), table(&rates))
    }
}

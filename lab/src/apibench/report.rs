//! The report of the benchmark, as tables and as JSON.

use std::time::Duration;

use serde::Serialize;

use super::measurements::{Bulk, Pass, Restart, Samples, rate};
use super::targets::figures;
use crate::report::{self, Figure, row, table};

/// Result of the benchmark.
#[derive(Debug, Clone, Serialize)]
pub(super) struct Report {
    pub(super) services: usize,
    /// The baseline: the status patches alone, before and after the controller's run.
    pub(super) bar: [Pass; 2],
    /// Wall time of the bulk phase, divided by the mean wall time of the baseline.
    pub(super) ratio: f64,
    pub(super) bulk: Bulk,
    pub(super) samples: Samples,
    pub(super) restart: Restart,
    #[serde(rename = "verdicts")]
    figures: Vec<Figure>,
}

// === impl Report ===

impl Report {
    pub(super) fn new(services: usize, samples: Samples, bar: [Pass; 2], bulk: Bulk, restart: Restart) -> Self {
        let mean = bar.iter().map(|pass| pass.wall).sum::<Duration>() / 2;
        let ratio = bulk.pass.wall.as_secs_f64() / mean.as_secs_f64();
        let mut report = Self { services, bar, ratio, bulk, samples, restart, figures: Vec::new() };
        report.figures = figures(ratio, &report.bulk, &report.samples, &report.restart);
        report
    }

    /// Whether all targets were met.
    pub(super) fn all_met(&self) -> bool {
        self.figures.iter().all(|figure| figure.met != Some(false))
    }

    /// The figures as tables.
    pub(super) fn text(&self) -> String {
        let mut passes = vec![row(["PASS", "WALL", "API SERVER CPU", "ETCD CPU", "OTHERS' CPU"])];
        let [first, second] = &self.bar;
        for (what, pass) in [("bar", first), ("ferrolb-controller", &self.bulk.pass), ("bar again", second)] {
            let [wall, api_server, etcd, others] =
                [pass.wall, pass.api_server, pass.etcd, pass.others].map(report::seconds);
            passes.push(row([what, &wall, &api_server, &etcd, &others]));
        }
        let mut rates = vec![row(["SERVICES", "TOOK", "RATE"])];
        let mut before = 0;
        for (number, took) in &self.bulk.blocks {
            let rate = format!("{:.0}/s", rate(number - before, *took));
            rates.push(row([&number.to_string(), &report::seconds(*took), &rate]));
            before = *number;
        }
        format!(
            "{}\n{}\n{}\nMetalLB 0.16.1: measured apart from this run, with 10,000 Services on a machine of the same kind.\n",
            table(&passes),
            table(&rates),
            report::figures(&self.figures)
        )
    }
}

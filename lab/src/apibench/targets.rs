//! The targets of the figures.

use std::time::Duration;

use super::measurements::{Bulk, Restart, Samples, rate};
use crate::report::{Figure, mebibytes, seconds, tenths};

/// Target for the wall time of the bulk phase, divided by that of the baseline.
const RATIO: f64 = 1.25;
const CPU: Duration = Duration::from_secs(5);
const MEMORY: u64 = 32 * 1024 * 1024;
/// Share of the initial rate that the final rate must reach; allows for noise of the machine.
const MIN_RATE_SHARE: f64 = 0.75;

/// The figures of the bulk phase with their targets.
pub(super) fn of_bulk(ratio: f64, bulk: &Bulk, metallb: Option<&Bulk>) -> Vec<Figure> {
    let (first, last) = rates(&bulk.blocks);
    vec![
        Figure::new("all at once: wall", seconds(bulk.pass.wall))
            .metallb(metallb.map(|theirs| seconds(theirs.pass.wall))),
        Figure::new("  by the bar's wall", format!("{ratio:.2}")).target(format!("at most {RATIO}"), ratio <= RATIO),
        Figure::new("  rate, first third and last", format!("{first:.0}/s, {last:.0}/s"))
            .target("does not fall", last >= first * MIN_RATE_SHARE),
        Figure::new("  controller's CPU", seconds(bulk.cpu))
            .target(format!("at most {}", seconds(CPU)), bulk.cpu <= CPU)
            .metallb(metallb.map(|theirs| seconds(theirs.cpu))),
        Figure::new("  controller's peak memory", mebibytes(bulk.peak_memory))
            .target(format!("at most {}", mebibytes(MEMORY)), bulk.peak_memory <= MEMORY)
            .metallb(metallb.map(|theirs| mebibytes(theirs.peak_memory))),
    ]
}

/// The figures of the samples with their targets.
pub(super) fn of_samples(samples: &Samples, metallb: Option<&Samples>) -> Vec<Figure> {
    let median = samples.from_watch.p50;
    let mut of_median = Figure::new("one: shown until addressed, p50", tenths(median));
    // Most of this time is the API server's, so only a peer on the same machine gives a bound.
    if let Some(metallb) = metallb {
        let theirs = metallb.from_watch.p50;
        of_median = of_median.target("at most MetalLB's", median <= theirs).metallb(Some(tenths(theirs)));
    }
    vec![
        of_median,
        Figure::new("  p95", tenths(samples.from_watch.p95))
            .metallb(metallb.map(|theirs| tenths(theirs.from_watch.p95))),
        Figure::new("  p99", tenths(samples.from_watch.p99)),
        Figure::new("one: asked for until addressed, p50", tenths(samples.from_request.p50)),
        Figure::new("  p95", tenths(samples.from_request.p95)),
        Figure::new("  p99", tenths(samples.from_request.p99)),
    ]
}

/// The figures of the restart with their targets.
pub(super) fn of_restart(restart: &Restart) -> Vec<Figure> {
    vec![
        Figure::new("started again: ready", seconds(restart.ready)),
        Figure::new("  a new Service has its address", seconds(restart.at_work)),
        Figure::new("  Services changed", restart.changed.to_string()).target("none", restart.changed == 0),
        Figure::new("  controller's CPU", seconds(restart.cpu)),
        Figure::new("  controller's peak memory", mebibytes(restart.peak_memory))
            .target(format!("at most {}", mebibytes(MEMORY)), restart.peak_memory <= MEMORY),
    ]
}

/// The rates of the first and the last third, without the first Service, which waits for the controller's start.
fn rates(blocks: &[(usize, Duration)]) -> (f64, f64) {
    let steps: Vec<(usize, Duration)> =
        blocks.windows(2).filter_map(|pair| Some((pair.get(1)?.0 - pair.first()?.0, pair.get(1)?.1))).collect();
    let third = steps.len().div_ceil(3);
    let of = |steps: &[(usize, Duration)]| {
        rate(steps.iter().map(|step| step.0).sum(), steps.iter().map(|step| step.1).sum())
    };
    let (first, last) = (steps.get(..third), steps.get(steps.len() - third..));
    (of(first.unwrap_or_default()), of(last.unwrap_or_default()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_rate_is_that_of_its_third_without_the_start() {
        let s = Duration::from_secs;
        let blocks = [(1, s(100)), (1000, s(1)), (2000, s(2)), (3000, s(4))];
        let (first, last) = rates(&blocks);
        assert_eq!((first.round(), last.round()), (999.0, 250.0));
    }
}

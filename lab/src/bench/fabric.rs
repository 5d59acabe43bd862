//! A cluster whose nodes have two leaves: what clients and pods lose in maintenance, and when a leaf fails.

use crate::cluster::{self, Cluster};
use crate::error::Error;
use crate::fabric::{Event, Site};
use crate::layout::Fabric;
use crate::report::{Report, seconds};
use crate::table::{Table, grouped};

/// Measures and prints; whether every bound was kept.
pub(super) fn measure(report: &mut Report) -> Result<bool, Error> {
    report.step("ferrolb on a cluster with two leaves, FRR and BIRD")?;
    let cluster = Cluster::up(&cluster::Options { fabric: Some(Fabric::Numbered), ..cluster::Options::default() })?;
    let mut site = Site::in_cluster(&cluster)?;

    let mut table =
        Table::new(["Event", "Open connections broken", "New connections failed", "For", "Pings between pods lost"]);
    let mut kept = true;
    for event in Event::DAY_TWO.into_iter().chain(Event::FAILURES) {
        let outcome = site.observe(event)?;
        report.say(&outcome.to_string())?;
        kept &= outcome.is_within_bounds();
        table.row([
            &event.to_string(),
            &format!("{} of {}", outcome.broken.len(), outcome.open),
            &format!("{} of {}", grouped(outcome.new.failures), grouped(outcome.new.attempts)),
            &seconds(outcome.new.failing_for()),
            &format!("{} of {}", grouped(outcome.pings.lost), grouped(outcome.pings.sent)),
        ]);
    }
    table.print("fabric")?;
    cluster.down().map(|()| kept)
}

//! The table of costs, and ferrolb's targets.

use super::Costs;
use super::labs::{SETTLING, Start};
use super::speakers::Window;
use crate::error::Error;
use crate::report::{Report, mebibytes};
use crate::table::Table;

const NOT_MEASURED: &str = "not measured";
const MIB: u64 = 1 << 20;

/// Prints the table of ferrolb's costs and, if there is a second entry, MetalLB's. Returns whether all targets are met.
pub(super) fn print(report: &mut Report, costs: &[Costs], avoiding: &Window, start: &Start) -> Result<bool, Error> {
    let Some(ours) = costs.first() else { return Ok(false) };
    let theirs = costs.get(1);

    let mut table = Table::new(["Cost of one node", "ferrolb", "MetalLB"]);
    let mut row = |what: &str, cell: fn(&Costs) -> String| {
        table.row([what, &cell(ours), &theirs.map_or(NOT_MEASURED.to_owned(), cell)]);
    };
    row("Processor time of a datagram between pods", |it| format!("{:+.1} %", it.packets.datagram * 100.0));
    row("Processor time of a connection between pods", |it| format!("{:+.1} %", it.packets.connection * 100.0));
    row("Kernel memory of its tables", |it| mebibytes(it.kernel_memory));
    row("Processor at rest, with kernel threads", |it| percent(it.processor_at_rest()));
    row("Processor while unrelated endpoints change", |it| percent(it.churn.processor));
    row("Resident memory at rest", |it| mebibytes(it.at_rest.resident));
    row("Resident memory while those endpoints change", |it| mebibytes(it.churn.resident));
    row("Packets a second at rest", |it| format!("{:.1}", it.at_rest.packets));
    row("Transactions of nftables a minute, at rest", |it| format!("{:.1}", it.at_rest.transactions));
    table.row(["The same while a node is avoided", &format!("{:.1}", avoiding.transactions), "-"]);

    let settling = start.settling.processor / start.at_rest.processor;
    let seconds = start.settling.processor * SETTLING.as_secs_f64();
    let cell = format!("{seconds:.2} s, or {settling:.1} times as much as at rest");
    table.row(["Processor time from 20 to 140 s after 40 nodes start together", &cell, NOT_MEASURED]);
    table.print("cost")?;

    let mut targets = vec![
        ("a datagram, in %", ours.packets.datagram * 100.0, 6.0),
        ("a connection, in %", ours.packets.connection * 100.0, 4.0),
        ("transactions at rest", ours.at_rest.transactions, 3.0),
        ("transactions while a node is avoided", avoiding.transactions, 5.0),
        ("processor time after a common start, relative to rest", settling, 2.0),
    ];
    if let Some(theirs) = theirs {
        targets.extend([
            ("processor at rest, relative to MetalLB", ours.processor_at_rest() / theirs.processor_at_rest(), 1.5),
            ("processor during changes, relative to MetalLB", ours.churn.processor / theirs.churn.processor, 1.0),
        ]);
    }

    let mut is_met = report.check("kernel memory", mebibytes(ours.kernel_memory), ours.kernel_memory <= MIB)?;
    for (what, seen, bound) in targets {
        is_met &= report.check(what, format!("{seen:.2}, at most {bound}"), seen <= bound)?;
    }
    Ok(is_met)
}

impl Costs {
    fn processor_at_rest(&self) -> f64 {
        self.at_rest.processor + self.kernel_threads
    }
}

fn percent(share: f64) -> String {
    format!("{:.2} %", share * 100.0)
}

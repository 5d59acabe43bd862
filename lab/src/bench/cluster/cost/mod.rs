//! What a node pays for its speaker, with the work and the memory that no cgroup shows.

mod churn;
mod kernel;
mod labs;
mod memory;
mod packets;
mod speakers;
mod table;

use std::time::Duration;

pub(super) use self::memory::memory_of_tables;
use self::packets::Surcharge;
use self::speakers::Window;
use super::installation::{Installation, Product};
use crate::clock;
use crate::cluster::Cluster;
use crate::error::Error;
use crate::report::Report;

/// Time after which the phases of a start are over, and the time of a measurement.
const SETTLES_WITHIN: Duration = Duration::from_secs(50);
const WINDOW: Duration = Duration::from_secs(60);

/// The costs of one product on the cluster.
#[derive(Debug)]
pub(super) struct Costs {
    at_rest: Window,
    /// The share of a processor that kernel threads use for one node, above their least.
    kernel_threads: f64,
    kernel_memory: u64,
    packets: Surcharge,
    churn: Window,
}

/// Measures each product, at rest and while the slices of `unrelated` Services change.
pub(super) fn measure(
    report: &mut Report,
    cluster: &Cluster,
    products: &[Product],
    unrelated: usize,
) -> Result<Vec<Costs>, Error> {
    let lab = cluster.lab();
    let mut all = Vec::new();
    for product in products {
        report.step(&format!("{}: at rest", product.name()))?;
        Installation::new(cluster, *product)?;
        clock::pause(SETTLES_WITHIN);
        let at_rest = Window::measure(lab, WINDOW)?;
        let packets = packets::surcharge(lab)?;
        let kernel_memory = memory_of_tables(lab)?;
        product.uninstall(cluster)?;
        report.say(&format!("{at_rest}; {packets:?}; {kernel_memory} bytes of tables"))?;
        all.push(Costs { at_rest, kernel_threads: 0.0, kernel_memory, packets, churn: Window::default() });
    }

    // Kernel threads also work for other programs, more or less. The quietest time stands for that.
    report.step("Kernel threads without a load balancer")?;
    clock::pause(WINDOW / 6);
    let without = Window::measure(lab, WINDOW / 3)?.kernel_threads;
    report.say(&format!("{:.3} % of a processor", without * 100.0))?;
    let quietest = all.iter().map(|costs| costs.at_rest.kernel_threads).fold(without, f64::min);

    report.step(&format!("{unrelated} unrelated Services"))?;
    churn::create(cluster, unrelated)?;
    for (product, costs) in products.iter().zip(&mut all) {
        costs.kernel_threads = (costs.at_rest.kernel_threads - quietest) / f64::from(costs.at_rest.speakers);

        report.step(&format!("{}: while their slices change", product.name()))?;
        Installation::new(cluster, *product)?;
        costs.churn = churn::during(cluster, unrelated, || {
            clock::pause(SETTLES_WITHIN / 3);
            Window::measure(lab, WINDOW / 2)
        })?;
        product.uninstall(cluster)?;
        report.say(&costs.churn.to_string())?;
    }
    Ok(all)
}

/// Measures what needs a lab of its own, and prints the table. Returns whether ferrolb has met its targets.
pub(super) fn finish(report: &mut Report, costs: &[Costs]) -> Result<bool, Error> {
    report.step("Transactions while a node is avoided")?;
    let avoiding = labs::while_avoiding()?;
    report.say(&avoiding.to_string())?;

    report.step("A common start of many speakers")?;
    let start = labs::common_start()?;
    report.say(&format!("after the start: {}; at rest: {}", start.settling, start.at_rest))?;
    table::print(report, costs, &avoiding, &start)
}

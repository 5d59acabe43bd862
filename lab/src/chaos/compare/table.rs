//! The table of a comparison.

use std::collections::BTreeSet;

use super::events::{Effect, Scenario};
use super::trial::Product;
use super::verdict::{Case, Client, Loss, Losses, Protocol, Verdict};
use crate::flows::ARRIVAL_INTERVAL;
use crate::table::Table;

/// The text below the table.
const LEGEND: &str = "An event is followed by the number of nodes. A cell has the losses of new TCP / busy TCP / idle TCP / new UDP / \
    UDP sessions.\nNew clients are in seconds of total outage. The others are counts, of 12 (with BGP, of 12 to 20) in each event.";

/// The losses of a product in each event of a scenario, or the reason why they were not measured.
pub(super) type Measured = Result<Vec<Losses>, String>;

/// A scenario with its verdict.
#[derive(Debug)]
pub(super) struct Row {
    name: String,
    /// The losses in layer 2 and with BGP, of ferrolb and of MetalLB.
    cells: [[String; 2]; 2],
    /// The reasons why the row fails.
    failures: Vec<String>,
    prices: BTreeSet<u8>,
}

impl Row {
    pub(super) fn new(scenario: &Scenario, ferrolb: &Measured, metallb: &Measured) -> Self {
        let mut name = scenario.name.clone();
        if scenario.events.len() > 1 {
            let events: Vec<&str> = scenario.events.iter().map(|event| event.name).collect();
            name = format!("{name}: {}", events.join(", "));
        }
        let cells = Protocol::ALL.map(|protocol| [ferrolb, metallb].map(|measured| cell(measured, protocol)));
        let mut row = Self { name, cells, failures: Vec::new(), prices: BTreeSet::new() };
        match (ferrolb, metallb) {
            (Ok(ferrolb), Ok(metallb)) => {
                for (index, (ferrolb, metallb)) in ferrolb.iter().zip(metallb).enumerate() {
                    row.judge(scenario, index, ferrolb, metallb);
                }
            }
            (Err(reason), _) | (_, Err(reason)) => {
                row.failures.push(format!("not measured: {}", reason.replace('\n', " ")));
            }
        }
        row
    }

    pub(super) fn has_passed(&self) -> bool {
        self.failures.is_empty()
    }

    fn judge(&mut self, scenario: &Scenario, index: usize, ferrolb: &Losses, metallb: &Losses) {
        let Some(event) = scenario.events.get(index) else { return };
        let step = if scenario.events.len() > 1 { format!("event {}, ", index + 1) } else { String::new() };
        if event.effect == Effect::OwnerFails && loss(metallb, Protocol::Layer2, Client::NewTcp).count == 0 {
            self.failures.push(format!("{step}no effect on MetalLB"));
        }

        let (prices, keeps_connections) = (scenario.prices(index), scenario.cluster.keeps_connections);
        for protocol in Protocol::ALL {
            let mut worse = Vec::new();
            for client in Client::ALL {
                let case =
                    Case { protocol, client, keeps_connections, has_bgp_race: event.has_bgp_race, prices: &prices };
                match case.judge(loss(ferrolb, protocol, client), loss(metallb, protocol, client)) {
                    Verdict::NoWorse => {}
                    Verdict::Paid(price) => drop(self.prices.insert(price.number())),
                    Verdict::Worse => worse.push(client.to_string()),
                }
            }
            if !worse.is_empty() {
                self.failures.push(format!("{step}{protocol}: {}", worse.join(", ")));
            }
        }
    }

    fn verdict(&self) -> String {
        if !self.has_passed() {
            return format!("**fails**: {}", self.failures.join("; "));
        }
        let prices: Vec<String> = self.prices.iter().map(|number| format!("price {number}")).collect();
        if prices.is_empty() { "ok".to_owned() } else { prices.join(", ") }
    }
}

fn loss(losses: &Losses, protocol: Protocol, client: Client) -> Loss {
    losses.get(&(protocol, client)).copied().unwrap_or_default()
}

/// The sums over all events of a scenario.
fn cell(measured: &Measured, protocol: Protocol) -> String {
    let Ok(events) = measured else { return "?".to_owned() };
    let figures = Client::ALL.map(|client| {
        let count: u64 = events.iter().map(|losses| loss(losses, protocol, client).count).sum();
        if client.is_new() && count > 0 {
            format!("{:.1}", (ARRIVAL_INTERVAL * u32::try_from(count).unwrap_or(u32::MAX)).as_secs_f64())
        } else {
            count.to_string()
        }
    });
    if figures.iter().all(|figure| figure == "0") { "0".to_owned() } else { figures.join("/") }
}

/// The result of one trial, for the line of progress.
pub(super) fn summary(measured: &Measured) -> String {
    match measured {
        Ok(_) => Protocol::ALL.map(|protocol| format!("{protocol} {}", cell(measured, protocol))).join(", "),
        Err(reason) => reason.clone(),
    }
}

/// The table of one build, with its legend and its result.
pub(super) fn render(build: &Product, rows: &[Row]) -> String {
    let mut table =
        Table::new(["Event", "Layer 2: ferrolb", "Layer 2: MetalLB", "BGP: ferrolb", "BGP: MetalLB", "Verdict"]);
    for row in rows {
        let [[first, second], [third, fourth]] = &row.cells;
        table.row([&row.name, first, second, third, fourth, &row.verdict()]);
    }
    let name = match build {
        Product::Ferrolb { binaries: Some(folder), .. } => format!("{build} from {}", folder.display()),
        Product::Ferrolb { binaries: None, .. } | Product::MetalLb => build.to_string(),
    };
    let passed = rows.iter().filter(|row| row.has_passed()).count();
    format!("\n{table}\n{LEGEND}\n{name} has passed {passed} of {} rows.\n", rows.len())
}

#[cfg(test)]
mod tests {
    use super::super::events::fixed;
    use super::*;

    fn verdict(event: &str, ferrolb: &Measured, metallb: &Measured) -> String {
        Row::new(&fixed(&[event.to_owned()]).unwrap()[0], ferrolb, metallb).verdict()
    }

    fn lost(client: Client, count: u64) -> Vec<Losses> {
        vec![[((Protocol::Layer2, client), Loss { count, at_silent_pods: count })].into()]
    }

    #[test]
    fn a_price_is_accepted_only_in_its_own_events() {
        let (reset, none) = (Ok(lost(Client::BusyTcp, 4)), Ok(lost(Client::BusyTcp, 0)));
        assert_eq!(verdict("other-silent-20s", &reset, &none), "price 1");
        assert_eq!(verdict("cordon", &reset, &none), "**fails**: layer 2: busy TCP");
        assert_eq!(verdict("cordon", &none, &reset), "ok");
    }

    #[test]
    fn a_row_that_proves_nothing_fails() {
        let none = Ok(lost(Client::NewTcp, 0));
        assert_eq!(verdict("crash", &none, &none), "**fails**: no effect on MetalLB");
        assert_eq!(verdict("crash", &none, &Ok(lost(Client::NewTcp, 100))), "ok");
        assert_eq!(verdict("cordon", &none, &Err("no lab".to_owned())), "**fails**: not measured: no lab");
    }
}

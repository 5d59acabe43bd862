//! The outcomes of the faults, and their table.

use std::collections::BTreeMap;
use std::fmt;
use std::net::IpAddr;
use std::time::Duration;

use super::fault::Fault;
use crate::report::{Connections, Durations, millis, row, table};

/// Explanation of the table's columns.
const LEGEND: &str = "\
GAP: how long new connections failed; with BGP, those through one of the router's next hops. A node without addresses causes none
REST: time until the right nodes had the addresses
LOST, OF: new connections that failed, and all that were tried
RESET, OPEN: long-lived connections that were reset, and all that were open; UNAVOIDABLE: resets of those that passed a failed node
";

/// A fault and what clients saw of it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Outcome {
    /// The fault.
    pub fault: Fault,
    /// The address that the client connected to.
    pub address: IpAddr,
    /// Whether that address is announced by BGP.
    pub routed: bool,
    /// The longest time between two successful connections. By BGP: the longest time for which a next hop did not work. If a node
    /// dies: the time from the first failed connection to the last.
    pub gap: Duration,
    /// Number of failed connections.
    pub lost: u64,
    /// The failed connections by cause: `timeout`, `connection refused`.
    pub failures: BTreeMap<String, u64>,
    /// Number of connection attempts.
    pub attempts: u64,
    /// Long-lived connections to all addresses.
    pub connections: Connections,
    /// Time from the fault until the target had converged.
    pub rest: Duration,
    /// Longest time in which the client did not run, because the machine stalled.
    pub pause: Duration,
    /// The longest that one of ferrolb's processes waited for a processor.
    pub starved: Duration,
    /// Whether frames were lost on purpose meanwhile.
    pub lossy: bool,
    /// Whether the client reached one node only, so that no other could take over.
    pub alone: bool,
    /// Owner of the address before the fault, and after it.
    pub owners: [String; 2],
}

/// Result of a chaos run.
#[derive(Debug, Clone, Default)]
pub struct Report {
    /// Seed of the sequence of faults.
    pub seed: u64,
    /// Outcomes in the order of the faults.
    pub outcomes: Vec<Outcome>,
    /// The sum of the connections that each fault had to leave intact, and did.
    pub survived: usize,
    /// The violation that ended the run, with logs and states; the outcomes lack that of its fault.
    pub violation: Option<String>,
}

impl fmt::Display for Report {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut kinds = BTreeMap::<String, Vec<&Outcome>>::new();
        for outcome in &self.outcomes {
            let with_loss = if outcome.lossy { ", frames lost" } else { "" };
            let by = if outcome.routed { ", BGP" } else { "" };
            kinds.entry(format!("{}{by}{with_loss}", outcome.fault.kind())).or_default().push(outcome);
        }
        let mut rows = vec![row([
            "FAULT",
            "COUNT",
            "GAP MIN",
            "MEDIAN",
            "MAX",
            "REST MAX",
            "LOST",
            "OF",
            "RESET",
            "UNAVOIDABLE",
            "OPEN",
        ])];
        for (kind, outcomes) in &kinds {
            let gaps: Durations = outcomes.iter().map(|outcome| outcome.gap).collect();
            let rest: Durations = outcomes.iter().map(|outcome| outcome.rest).collect();
            let [least, median, max, rest] = [gaps.percentile(0), gaps.median(), gaps.max(), rest.max()].map(millis);
            let sum =
                |count: fn(&Outcome) -> u64| outcomes.iter().map(|outcome| count(outcome)).sum::<u64>().to_string();
            let (lost, attempts) = (sum(|outcome| outcome.lost), sum(|outcome| outcome.attempts));
            let Connections { kept, reset, unavoidable } = outcomes.iter().map(|outcome| outcome.connections).sum();
            let [reset, unavoidable, kept] = [reset, unavoidable, kept].map(|count| count.to_string());
            let count = gaps.count().to_string();
            rows.push(row([kind, &count, &least, &median, &max, &rest, &lost, &attempts, &reset, &unavoidable, &kept]));
        }
        write!(f, "{}\n{LEGEND}", table(&rows))?;
        writeln!(f, "{} times a connection whose nodes stayed up has survived a fault", self.survived)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_table_has_a_line_for_each_kind_with_its_extremes() {
        let outcome = |gap, lossy| Outcome {
            fault: Fault::Kill("node-1".to_owned()),
            address: IpAddr::from([10, 10, 52, 0]),
            routed: gap == 700,
            gap: Duration::from_millis(gap),
            lost: 2,
            failures: BTreeMap::new(),
            attempts: 100,
            connections: Connections { kept: 4, reset: 2, unavoidable: 1 },
            rest: Duration::from_millis(700),
            pause: Duration::ZERO,
            starved: Duration::ZERO,
            lossy,
            alone: false,
            owners: ["a", "b"].map(str::to_owned),
        };
        let outcomes = vec![outcome(300, false), outcome(100, false), outcome(900, true), outcome(200, false)];
        let outcomes = [outcomes, vec![outcome(700, false)]].concat();
        let text = Report { seed: 1, outcomes, ..Report::default() }.to_string();
        let words = |line: &str| line.split_whitespace().map(str::to_owned).collect::<Vec<_>>().join(" ");
        let lines: Vec<String> = text.lines().map(words).collect();
        assert_eq!(lines[1], "kill 3 100 ms 200 ms 300 ms 700 ms 6 300 6 3 12", "{text}");
        assert_eq!(lines[2], "kill, BGP 1 700 ms 700 ms 700 ms 700 ms 2 100 2 1 4", "{text}");
        assert_eq!(lines[3], "kill, frames lost 1 900 ms 900 ms 900 ms 700 ms 2 100 2 1 4", "{text}");
    }
}

//! Output of the lab's commands: tables, figures with their units, percentiles, steps with verdicts.

use std::fmt;
use std::io::{self, IsTerminal, Write};
use std::iter::Sum;
use std::time::{Duration, Instant};

use clap::ValueEnum;
use serde::Serialize;

use crate::clock;
use crate::error::{Error, system};

/// The format of what a command prints.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, ValueEnum)]
pub(crate) enum Format {
    /// For a person.
    #[default]
    Table,
    /// For a program.
    Json,
}

/// Writes to standard output and flushes.
pub(crate) fn print(text: &str) -> Result<(), Error> {
    let mut stdout = io::stdout().lock();
    stdout.write_all(text.as_bytes()).and_then(|()| stdout.flush()).map_err(system("write to standard output"))
}

/// Writes a line of JSON to standard output.
pub(crate) fn print_json(value: &impl Serialize) -> Result<(), Error> {
    print(&(serde_json::to_string(value)? + "\n"))
}

/// Writes a line of progress to standard error itself: the test harness hides what goes through `eprintln`.
pub(crate) fn progress(program: &str, text: &str) {
    // Without a standard error there is no reader.
    writeln!(io::stderr().lock(), "{program}: {text}").ok();
}

/// Aligns the cells of a table; the first row is its head.
pub(crate) fn table(rows: &[Vec<String>]) -> String {
    let columns = rows.iter().map(Vec::len).max().unwrap_or(0);
    let width = |column: usize| rows.iter().filter_map(|row| row.get(column)).map(|cell| cell.chars().count()).max();
    let widths: Vec<usize> = (0..columns).map(|column| width(column).unwrap_or(0)).collect();
    let mut text = String::new();
    for row in rows {
        let cells: Vec<String> = row.iter().zip(&widths).map(|(cell, width)| format!("{cell:<width$}")).collect();
        text.push_str(cells.join("  ").trim_end());
        text.push('\n');
    }
    text
}

/// A row of a table.
pub(crate) fn row<const N: usize>(cells: [&str; N]) -> Vec<String> {
    cells.map(str::to_owned).to_vec()
}

// === Units ===

/// `12 ms`.
pub(crate) fn millis(duration: Duration) -> String {
    format!("{:.0} ms", duration.as_secs_f64() * 1e3)
}

/// `12.3 ms`.
pub(crate) fn tenths(duration: Duration) -> String {
    format!("{:.1} ms", duration.as_secs_f64() * 1e3)
}

/// `1.23 s`.
pub(crate) fn seconds(duration: Duration) -> String {
    format!("{:.2} s", duration.as_secs_f64())
}

/// `1.2 MiB`.
pub(crate) fn mebibytes(bytes: u64) -> String {
    let tenths = bytes.saturating_mul(10) / (1024 * 1024);
    format!("{}.{} MiB", tenths / 10, tenths % 10)
}

// === Connections ===

/// Figures of long-lived connections.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Connections {
    /// Connections that were kept.
    pub kept: u64,
    /// Number of resets.
    pub reset: u64,
    /// Number of resets that no design could have avoided: the node that owned the address, or that of the backend, had died or
    /// lost its network.
    pub unavoidable: u64,
}

impl Sum for Connections {
    fn sum<I: Iterator<Item = Self>>(all: I) -> Self {
        all.fold(Self::default(), |sum, one| Self {
            kept: sum.kept + one.kept,
            reset: sum.reset + one.reset,
            unavoidable: sum.unavoidable + one.unavoidable,
        })
    }
}

impl fmt::Display for Connections {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { kept, reset, unavoidable } = self;
        write!(f, "long-lived connections: {kept}, reset: {reset}")?;
        if *reset > 0 { write!(f, ", {unavoidable} of them unavoidable") } else { Ok(()) }
    }
}

// === Percentiles ===

/// Measured durations in ascending order.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Durations(Vec<Duration>);

impl Durations {
    /// The number of durations.
    pub fn count(&self) -> usize {
        self.0.len()
    }

    /// The smallest measured duration that `hundredths` of a percent of all do not exceed (nearest rank): 5000 is the median,
    /// 10000 the longest. Zero where nothing was measured.
    pub fn percentile(&self, hundredths: usize) -> Duration {
        let rank = self.0.len().saturating_mul(hundredths).div_ceil(10_000);
        self.0.get(rank.saturating_sub(1)).copied().unwrap_or_default()
    }

    /// The median.
    pub fn median(&self) -> Duration {
        self.percentile(5_000)
    }

    /// The longest.
    pub fn max(&self) -> Duration {
        self.percentile(10_000)
    }
}

impl FromIterator<Duration> for Durations {
    fn from_iter<I: IntoIterator<Item = Duration>>(durations: I) -> Self {
        let mut durations: Vec<Duration> = durations.into_iter().collect();
        durations.sort_unstable();
        Self(durations)
    }
}

/// Count, median, 95th percentile and maximum, in tenths of a millisecond.
impl fmt::Display for Durations {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let [median, high, worst] = [5_000, 9_500, 10_000].map(|hundredths| tenths(self.percentile(hundredths)));
        write!(f, "n = {}  median {median}  95 % {high}  worst {worst}", self.count())
    }
}

// === Verdicts ===

/// A measured figure, with the target that it has to meet and what `MetalLB` does, where there is one.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub(crate) struct Figure {
    what: String,
    seen: String,
    target: Option<String>,
    /// `None` without a target.
    pub(crate) met: Option<bool>,
    metallb: Option<String>,
}

impl Figure {
    pub(crate) fn new(what: &str, seen: impl Into<String>) -> Self {
        Self { what: what.to_owned(), seen: seen.into(), target: None, met: None, metallb: None }
    }

    pub(crate) fn target(self, target: impl Into<String>, met: bool) -> Self {
        Self { target: Some(target.into()), met: Some(met), ..self }
    }

    pub(crate) fn metallb(self, metallb: Option<String>) -> Self {
        Self { metallb, ..self }
    }

    fn mark(&self) -> &'static str {
        match self.met {
            Some(true) => "✓",
            Some(false) => "✗",
            None => "",
        }
    }
}

/// The figures as a table; columns that no figure fills are left out.
pub(crate) fn figures(figures: &[Figure]) -> String {
    let mut rows = vec![row(["", "WHAT", "SEEN", "TARGET", "METALLB"])];
    rows.extend(figures.iter().map(|figure| {
        let [target, metallb] = [&figure.target, &figure.metallb].map(|text| text.as_deref().unwrap_or_default());
        row([figure.mark(), &figure.what, &figure.seen, target, metallb])
    }));
    for column in [4, 3] {
        if rows.iter().skip(1).all(|row| row.get(column).is_none_or(String::is_empty)) {
            for row in &mut rows {
                row.truncate(column);
            }
        }
    }
    table(&rows)
}

/// A report that is printed as it progresses: numbered steps, output of programs, checks and their summary. Colours and the
/// live line are for terminals.
#[derive(Debug)]
pub(crate) struct Report {
    terminal: bool,
    began: Instant,
    steps: usize,
    checks: Vec<Figure>,
    /// The parts that this machine cannot run, each with its reason.
    skips: Vec<String>,
}

impl Report {
    pub(crate) fn new() -> Self {
        Self {
            terminal: io::stdout().is_terminal(),
            began: clock::now(),
            steps: 0,
            checks: Vec::new(),
            skips: Vec::new(),
        }
    }

    fn paint(&self, code: &str, text: &str) -> String {
        if self.terminal { format!("\u{1b}[{code}m{text}\u{1b}[0m") } else { text.to_owned() }
    }

    /// Begins a step.
    pub(crate) fn step(&mut self, title: &str) -> Result<(), Error> {
        self.steps += 1;
        print(&format!("\n{}\n", self.paint("1", &format!("{}. {title}", self.steps))))
    }

    /// Prints lines; one that begins with `$` is a command.
    pub(crate) fn say(&self, text: &str) -> Result<(), Error> {
        let line = |line: &str| {
            let line = if line.starts_with('$') { self.paint("36", line) } else { line.to_owned() };
            format!("   {line}\n")
        };
        print(&text.lines().map(line).collect::<String>())
    }

    /// Prints what a program printed, set apart.
    pub(crate) fn quote(&self, text: &str) -> Result<(), Error> {
        let lines: Vec<String> = text.trim_end().lines().map(|line| format!("   │ {line}\n")).collect();
        print(&self.paint("2", &lines.concat()))
    }

    /// Prints a line that the next one replaces.
    pub(crate) fn live(&self, text: &str) -> Result<(), Error> {
        if self.terminal { print(&format!("\r   {text}\u{1b}[K")) } else { Ok(()) }
    }

    /// Removes the live line.
    pub(crate) fn end_live(&self) -> Result<(), Error> {
        if self.terminal { print("\r\u{1b}[K") } else { Ok(()) }
    }

    /// Prints a verdict, keeps it for the summary and returns it.
    pub(crate) fn check(&mut self, what: &str, seen: impl Into<String>, holds: bool) -> Result<bool, Error> {
        let check = Figure { met: Some(holds), ..Figure::new(what, seen) };
        let mark = self.paint(if holds { "1;32" } else { "1;31" }, check.mark());
        print(&format!("   {mark} {what}: {}\n", check.seen))?;
        self.checks.push(check);
        Ok(holds)
    }

    /// Prints why a part does not run, and keeps that for the summary.
    pub(crate) fn skip(&mut self, reason: impl fmt::Display) -> Result<(), Error> {
        let line = format!("skipped: {reason}");
        self.say(&line)?;
        self.skips.push(line);
        Ok(())
    }

    /// Prints a summary of all checks; returns whether all passed.
    pub(crate) fn summary(&mut self) -> Result<bool, Error> {
        self.step("Summary")?;
        self.say(&figures(&self.checks))?;
        self.say(&self.skips.join("\n"))?;
        let (all, failed) = (self.checks.len(), self.checks.iter().filter(|check| check.met == Some(false)).count());
        let took = self.began.elapsed().as_secs();
        let verdict = match failed {
            0 => self.paint("1;32", &format!("All {all} checks passed. ({took} s)")),
            _ => self.paint("1;31", &format!("{failed} of {all} checks failed. ({took} s)")),
        };
        print(&format!("\n   {verdict}\n"))?;
        Ok(failed == 0)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn columns_line_up_and_lines_have_no_tail() {
        assert_eq!(table(&[row(["A", "LONGER"]), row(["abc", "x"])]), "A    LONGER\nabc  x\n");
    }

    #[test]
    fn percentiles_are_measured_durations() {
        let ms = Duration::from_millis;
        let durations: Durations = (1..=200).rev().map(ms).collect();
        let of = [0, 5_000, 9_500, 9_900, 9_999, 10_000].map(|hundredths| durations.percentile(hundredths));
        assert_eq!(of, [1, 100, 190, 198, 200, 200].map(ms));
        assert_eq!((durations.count(), durations.median(), durations.max()), (200, ms(100), ms(200)));
        assert_eq!(Durations::default().median(), Duration::ZERO);
    }

    #[test]
    fn a_table_of_figures_has_the_columns_that_they_fill() {
        let bare = [Figure { met: Some(true), ..Figure::new("it", "1") }];
        assert_eq!(figures(&bare), "   WHAT  SEEN\n✓  it    1\n");
        let all = [Figure::new("it", "1").metallb(Some("3".to_owned())), Figure::new("that", "2").target("1", false)];
        assert_eq!(figures(&all), "   WHAT  SEEN  TARGET  METALLB\n   it    1             3\n✗  that  2     1\n");
    }

    #[test]
    fn connections_add_up_and_say_what_was_unavoidable() {
        let one = Connections { kept: 4, reset: 0, unavoidable: 0 };
        assert_eq!(one.to_string(), "long-lived connections: 4, reset: 0");
        let both: Connections = [one, Connections { kept: 1, reset: 2, unavoidable: 1 }].into_iter().sum();
        assert_eq!(both.to_string(), "long-lived connections: 5, reset: 2, 1 of them unavoidable");
    }

    #[test]
    fn memory_is_shown_in_tenths() {
        assert_eq!(mebibytes(32 * 1024 * 1024 + 512 * 1024), "32.5 MiB");
    }
}

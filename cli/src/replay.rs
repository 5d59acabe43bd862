//! `ferrolb replay`: recorded inputs and decisions of a speaker, and whether this build decides the same.

use std::path::Path;
use std::time::Instant;

use ferrolb_speaker::record::{Replay, ReplayStep};
use serde::Serialize;

use crate::output::{Failure, Printer, remark};

/// Output of `ferrolb replay`.
#[derive(Serialize)]
struct ReplayOutput<'a> {
    steps: u64,
    differing: u64,
    lost: u64,
    acts: &'a [&'a ReplayStep],
}

/// Replays the record in a folder and prints its steps in order of time. With `only_differences` it prints only the steps after which
/// this build decides differently.
///
/// # Errors
/// [`Failure::Failed`] if this build decides differently, after everything is printed; [`Failure::BadInput`] if the folder has no
/// record that this build can read.
pub fn replay(path: &Path, only_differences: bool, printer: Printer) -> Result<(), Failure> {
    let replay =
        ferrolb_speaker::record::replay(path, start()).map_err(|error| Failure::BadInput(error.to_string()))?;
    let Replay { acts: steps, steps: count, differing, lost, identical: _ } = &replay;
    let is_printed = |step: &&ReplayStep| !only_differences || !step.differences.is_empty();
    let printed: Vec<&ReplayStep> = steps.iter().filter(is_printed).collect();
    let output = ReplayOutput { steps: *count, differing: *differing, lost: *lost, acts: &printed };
    printer.print(&output, |printer| {
        printed.iter().flat_map(|step| lines(step, printer)).map(|line| line + "\n").collect()
    })?;
    if *lost > 0 {
        remark(format_args!("the record lacks {lost} steps"));
    }
    if *differing > 0 {
        let first = steps.iter().find(|step| !step.differences.is_empty());
        let place = first.map_or_default(|step| step.place.as_str());
        return Err(Failure::Failed(format!(
            "this build's outputs differ from the record after {differing} of {count} steps, first at \
             {place}; the inputs after it followed from the recorded outputs"
        )));
    }
    Ok(())
}

/// A line for the input, and one below it for each decision and difference; none for an empty step.
fn lines(step: &ReplayStep, printer: Printer) -> Vec<String> {
    let ReplayStep { time, place, told: inputs, decided: decisions, differences } = step;
    if inputs.is_empty() && decisions.is_empty() && differences.is_empty() {
        return Vec::new();
    }
    let input = if inputs.is_empty() { "input without a description".to_owned() } else { inputs.join("; ") };
    let mut lines = vec![format!("{}  {input}", time.strftime("%Y-%m-%dT%H:%M:%S%.6fZ"))];
    lines.extend(decisions.iter().map(|line| format!("    {line}")));
    let mark = printer.mark(false, "differs:");
    lines.extend(differences.iter().map(|line| format!("    {mark} {line} ({place})")));
    lines
}

#[expect(clippy::disallowed_methods, reason = "the first input needs any instant, and only the clock makes one")]
fn start() -> Instant {
    Instant::now()
}

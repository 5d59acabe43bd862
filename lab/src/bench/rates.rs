//! What a feature costs the traffic. Two labs, with and without it, take turns.

use std::time::Duration;

use super::WEB;
use crate::clock;
use crate::error::Error;
use crate::flows::Traffic;
use crate::lab::Lab;
use crate::options::Options;
use crate::report::Report;

pub(super) const NAMES: [&str; 2] = ["with", "without"];
/// Number and duration of the turns of each lab.
const TURNS: usize = 41;
const TURN: Duration = Duration::from_millis(300);

/// A lab whose speakers have this flag.
pub(super) fn lab(flag: &str, options: Options) -> Result<Lab, Error> {
    // A crash and a drain move the address alike, whether or not connections are kept.
    let speaker_flags = [flag, "--port=9120", "--move-after=0"].map(str::to_owned).into();
    let lab = Lab::up(Options { speaker_flags, ..options })?;
    lab.wait_for_members()?;
    // Packets pass two nodes in both labs.
    lab.endpoints_off(&lab.wait_for_owner(lab.wait_for_address(WEB)?)?)?;
    Ok(lab)
}

/// Prints the throughput and the rate of new connections in both labs.
pub(super) fn compare_rates(report: &Report, labs: &[Lab; 2]) -> Result<(), Error> {
    let megabits = f64::from(Traffic::BLOCK) * 8.0 / 1e6;
    compare(report, labs, Traffic::Flood, megabits, "Mbit/s in each direction")?;
    compare(report, labs, Traffic::Requests, 1.0, "new connections a second")
}

/// Prints the median rates of both labs, each exchange counting as `scale`, and the quartiles of their ratio.
fn compare(report: &Report, [with, without]: &[Lab; 2], traffic: Traffic, scale: f64, unit: &str) -> Result<(), Error> {
    let mut turns = Vec::new();
    for _ in 0..TURNS {
        turns.push((rate(with, traffic)? * scale, rate(without, traffic)? * scale));
    }

    let [_, with, _] = quartiles(turns.iter().map(|(with, _)| *with));
    let [_, without, _] = quartiles(turns.iter().map(|(_, without)| *without));
    let [lower, median, upper] = quartiles(turns.iter().map(|(with, without)| with / without));
    report.say(&format!(
        "{unit}: with {with:.0}, without {without:.0}; ratio {median:.3}, quartiles {lower:.3} and {upper:.3}"
    ))
}

fn quartiles(values: impl Iterator<Item = f64>) -> [f64; 3] {
    let mut values: Vec<f64> = values.collect();
    values.sort_by(f64::total_cmp);
    [1, 2, 3].map(|quarter| values.get(values.len() * quarter / 4).copied().unwrap_or(f64::NAN))
}

/// The exchanges of one flow in a second.
fn rate(lab: &Lab, traffic: Traffic) -> Result<f64, Error> {
    let mut flows = lab.flows()?;
    flows.open(&[(lab.wait_for_address(WEB)?, 80).into()], &[traffic])?;
    let mut sample = || match flows.check()?.as_slice() {
        [flow] if flow.works() => Ok((clock::now(), flow.exchanges)),
        broken => Err(Error::Refused { reason: format!("the flow does not work: {broken:?}") }),
    };

    let (began, before) = sample()?;
    clock::pause(TURN);
    let (ended, after) = sample()?;
    Ok(f64::from(u32::try_from(after - before).unwrap_or(u32::MAX)) / (ended - began).as_secs_f64())
}

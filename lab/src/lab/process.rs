//! The process `lab up` behind a [`Lab`](super::Lab).

use std::process::Command;

use serde::Serialize;

use super::background::Background;
use crate::binaries;
use crate::error::Error;
use crate::layout::Layout;
use crate::protocol::Event;

/// A running `lab up`. Its standard input is a pipe of this process: when that closes, for whatever reason, the lab goes down.
#[derive(Debug)]
pub(super) struct LabProcess(Background<Vec<Event>>);

// === impl LabProcess ===

impl LabProcess {
    /// Starts `lab --name NAME VERB... --managed`, hands over the options as JSON, and waits until the lab is ready.
    pub(super) fn start(
        name: &str,
        verb: &[&str],
        options: &impl Serialize,
        echo: bool,
    ) -> Result<(Self, Layout), Error> {
        let mut command = Command::new(binaries::lab()?);
        command.args(["--name", name]).args(verb).arg("--managed");
        let options = serde_json::to_string(options)? + "\n";
        let lab = Self(Background::start(command, &options, move |events: &mut Vec<Event>, event| {
            print(&event, echo);
            events.push(event);
        })?);
        let outcome = |event: &Event| match event {
            Event::Ready { layout } => Some(Ok(layout.clone())),
            Event::Failed { reason } => Some(Err(Error::Ended { reason: reason.clone() })),
            Event::Progress { .. }
            | Event::Started { .. }
            | Event::Ended { .. }
            | Event::Addresses { .. }
            | Event::Fault { .. }
            | Event::Warning { .. } => None,
        };
        // More events may have followed before this thread wakes.
        let layout = lab.0.wait_for(|events| events.iter().find_map(outcome))??;
        Ok((lab, layout))
    }

    /// All events since the start.
    pub(super) fn history(&self) -> Vec<Event> {
        self.0.read(Vec::clone)
    }

    /// Takes the lab down and waits until it is gone.
    pub(super) fn end(mut self) -> Result<(), Error> {
        let status = self.0.end()?;
        if status.success() { Ok(()) } else { Err(Error::Ended { reason: format!("`lab up` ended with {status}") }) }
    }
}

impl Drop for LabProcess {
    fn drop(&mut self) {
        // There is no caller for an error.
        self.0.end().ok();
    }
}

#[expect(clippy::print_stderr, reason = "asked for by `Options::echo`; tests capture it")]
fn print(event: &Event, echo: bool) {
    if echo {
        eprintln!("lab: {event}");
    }
}

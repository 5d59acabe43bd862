//! Replays a record: gives a node of this build the recorded inputs, and compares its outputs.

use std::collections::BTreeMap;
use std::fs::File;
use std::io::{self, BufRead, BufReader};
use std::mem;
use std::net::IpAddr;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Instant;

use ferrolb_gossip::Scope;
use ferrolb_source::{ObjectKey, Protocol};
use jiff::Timestamp;
use serde::Serialize;
use serde::de::{DeserializeOwned, IgnoredAny};
use serde_json::Value;
use thiserror::Error;

use super::files;
use super::inputs::{Baseline, RecordedInput};
use super::line::{FORMAT, Header, Line, OLDEST_FORMAT, Start, Step, encode};
use super::outputs::{PlanDelta, RecordedOutputs, RecordedPlan};
use crate::node::{Node, Output, Time};
use crate::plan::{HostState, NodePlan, Verdict};

/// Error that prevents the replay of a record.
#[derive(Debug, Error)]
pub enum ReplayError {
    /// The folder or a file cannot be read.
    #[error("{path}: {source}", path = .path.display())]
    Unreadable {
        /// The folder or file.
        path: PathBuf,
        /// The error.
        source: io::Error,
    },
    /// The folder has no record.
    #[error("{path}: there is no record-*.jsonl", path = .0.display())]
    Empty(PathBuf),
    /// The file has another format.
    #[error(
        "{path}: written by {program} {version} in format {format}; this build reads formats {OLDEST_FORMAT} to {FORMAT}",
        path = .path.display()
    )]
    Format {
        /// The file.
        path: PathBuf,
        /// The program that wrote it.
        program: String,
        /// The version of that program.
        version: String,
        /// The format.
        format: u64,
    },
    /// A line is invalid.
    #[error("{path}:{line}: {source}", path = .path.display())]
    Line {
        /// The file.
        path: PathBuf,
        /// The line's number, from 1.
        line: usize,
        /// The error.
        source: serde_json::Error,
    },
    /// A file does not begin with a header and the state of the node.
    #[error("{path}:{line}: a file must begin with a header and a start", path = .path.display())]
    Headless {
        /// The file.
        path: PathBuf,
        /// The line's number, from 1.
        line: usize,
    },
}

/// A step of a replay: an input and the decisions that follow, or the beginning or end of a file.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct ReplayStep {
    /// The time by the clock of the node.
    pub time: Timestamp,
    /// File and line.
    pub place: String,
    /// The input.
    pub told: Vec<String>,
    /// The decisions of this build.
    pub decided: Vec<String>,
    /// Differences from the recorded outputs, without those that an earlier step has shown already.
    pub differences: Vec<String>,
}

/// The result of a replay.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize)]
pub struct Replay {
    /// All steps, in order.
    pub acts: Vec<ReplayStep>,
    /// Number of inputs.
    pub steps: u64,
    /// Number of inputs after which this build would write the same line, octet for octet.
    pub identical: u64,
    /// Number of inputs after which this build decides differently.
    pub differing: u64,
    /// Number of inputs that are missing in the record.
    pub lost: u64,
}

/// A node of this build, with the recorded plan that it is compared to.
#[derive(Debug)]
struct Comparison {
    header: Header,
    node: Node,
    baseline: Baseline,
    ours: RecordedPlan,
    recorded: RecordedPlan,
    /// The differences between the two plans after the last step.
    differences: Vec<String>,
    ended: bool,
}

/// Replays all files of `folder`, as if the first input of every node had arrived at `origin`, which may be any time.
///
/// # Errors
/// The folder has no record that this build can read.
pub fn replay(folder: &Path, origin: Instant) -> Result<Replay, ReplayError> {
    let unreadable = |source| ReplayError::Unreadable { path: folder.to_owned(), source };
    let files = files::list(folder).map_err(unreadable)?;
    if files.is_empty() {
        return Err(ReplayError::Empty(folder.to_owned()));
    }
    let mut player = Player { origin, replay: Replay::default(), comparison: None, path: PathBuf::new(), line: 0 };
    for (number, _) in files {
        player.path = files::path(folder, number);
        player.file()?;
    }
    Ok(player.replay)
}

/// Reads the lines of one file after the other.
struct Player {
    origin: Instant,
    replay: Replay,
    comparison: Option<Comparison>,
    path: PathBuf,
    line: usize,
}

// === impl Player ===

impl Player {
    fn file(&mut self) -> Result<(), ReplayError> {
        let path = self.path.clone();
        let failed = |source| ReplayError::Unreadable { path: path.clone(), source };
        let mut reader: Box<dyn BufRead> = match ferrolb_text::read(&path) {
            Ok(text) => Box::new(io::Cursor::new(text)),
            // The file is too large for memory, or damaged: replay the lines before the damage.
            Err(_) => Box::new(BufReader::new(File::open(&path).map_err(failed)?)),
        };
        let (mut text, mut header, mut begun) = (Vec::new(), None, false);
        self.line = 0;
        loop {
            text.clear();
            reader.read_until(b'\n', &mut text).map_err(failed)?;
            self.line += 1;
            if text.is_empty() {
                return Ok(());
            }
            // An editor may have added empty lines, or left out the last line break.
            if text.trim_ascii().is_empty() {
                continue;
            }
            if text.last() != Some(&b'\n') {
                if serde_json::from_slice::<IgnoredAny>(&text).is_err() {
                    self.remark("the file ends in the middle of a line");
                    return Ok(());
                }
                text.push(b'\n');
            }
            match header.take() {
                None if !mem::replace(&mut begun, true) => header = Some(self.header(&text)?),
                Some(header) => self.start(header, &text)?,
                None => match (self.parse(&text)?, self.comparison.is_some()) {
                    (Line::Step(step), true) => self.step(*step, &text)?,
                    (Line::End, true) => self.end(),
                    (Line::Start(_), _) | (_, false) => return Err(self.headless()),
                },
            }
        }
    }

    fn parse<T: DeserializeOwned>(&self, text: &[u8]) -> Result<T, ReplayError> {
        serde_json::from_slice(text).map_err(|source| self.invalid(source))
    }

    fn invalid(&self, source: serde_json::Error) -> ReplayError {
        ReplayError::Line { path: self.path.clone(), line: self.line, source }
    }

    fn headless(&self) -> ReplayError {
        ReplayError::Headless { path: self.path.clone(), line: self.line }
    }

    fn header(&self, text: &[u8]) -> Result<Header, ReplayError> {
        if text.contains(&0) {
            let source = io::Error::other(ferrolb_text::EncodingError::Zero(self.line));
            return Err(ReplayError::Unreadable { path: self.path.clone(), source });
        }
        // A header of another format may have other fields.
        let header: Value = self.parse(text)?;
        match header.get("format").and_then(Value::as_u64) {
            Some(format) if !(u64::from(OLDEST_FORMAT)..=u64::from(FORMAT)).contains(&format) => {
                let field = |name| header.get(name).and_then(Value::as_str).unwrap_or_default().to_owned();
                let (program, version) = (field("program"), field("version"));
                Err(ReplayError::Format { path: self.path.clone(), program, version, format })
            }
            _ => self.parse(text),
        }
    }

    fn start(&mut self, header: Header, text: &[u8]) -> Result<(), ReplayError> {
        let Line::Start(start) = self.parse(text)? else { return Err(self.headless()) };
        let before = self.comparison.take();
        let continued = before.as_ref().filter(|comparison| {
            let same = comparison.header.run == header.run && comparison.header.node == header.node;
            same && !comparison.ended && header.gap.is_none()
        });
        let mut inputs = match (&before, continued) {
            (_, Some(_)) => vec!["the record continues in another file".to_owned()],
            (Some(comparison), None) if comparison.header.run != header.run && !comparison.ended => {
                vec!["the previous process ended without a clean shutdown".to_owned(), flags(&header)]
            }
            (_, None) => vec![flags(&header)],
        };
        if let Some(gap) = &header.gap {
            self.replay.lost += gap.steps;
            inputs.push(format!("{} steps before are missing: {}", gap.steps, gap.why));
        }
        let mut differences = Vec::new();
        if let Some(comparison) = continued.filter(|comparison| comparison.differences.is_empty()) {
            let ours = Start::new(&comparison.node.checkpoint(), comparison.node.plan(), comparison.node.next_time());
            // The text of another release may have fields that this build ignores.
            let encoded = |start: &Start| encode(start).map_err(|source| self.invalid(source));
            if encoded(&ours)? != encoded(&start)? {
                differences.push("the state here differs from the state at the end of the previous file".to_owned());
            }
        }
        let mut recorded = RecordedPlan::default();
        start.plan.clone().apply(&mut recorded);
        let (node, baseline) = start.restore(&header, self.origin);
        let ours = RecordedPlan::from(&**node.plan());
        let plan_differences = recorded.differences(&ours);
        differences.extend(plan_differences.iter().cloned());
        let decided = changes(&NodePlan::default(), node.plan());
        self.replay.differing += u64::from(!differences.is_empty());
        self.add(header.time, inputs, decided, differences);
        self.comparison =
            Some(Comparison { header, node, baseline, ours, recorded, differences: plan_differences, ended: false });
        Ok(())
    }

    fn step(&mut self, step: Step, text: &[u8]) -> Result<(), ReplayError> {
        let Some(mut comparison) = self.comparison.take() else { return Err(self.headless()) };
        let Step { at, input, outputs: recorded } = step;
        let inputs = comparison.describe(&input);
        let before = Arc::clone(comparison.node.plan());
        let (mut outputs, moves) = comparison.handle(self.origin, at, input.clone());
        // The plan has parts that are not recorded, and releases differ in these.
        if recorded.plan.is_none() && outputs.plan.as_deref() == Some(&PlanDelta::default()) {
            outputs.plan = None;
        }
        if let Some(delta) = &recorded.plan {
            PlanDelta::clone(delta).apply(&mut comparison.recorded);
        }
        let differences = comparison.differences(&recorded, &outputs);
        let claims = outputs.claims.iter().map(|vip| format!("claim {vip}"));
        let releases = outputs.releases.iter().map(|vip| format!("release {vip}"));
        let decided = claims.chain(releases).chain(moves).chain(changes(&before, comparison.node.plan())).collect();
        let line = Line::Step(Box::new(Step { at, input, outputs }));
        let identical = encode(&line).map_err(|source| self.invalid(source))? == text;
        self.replay.steps += 1;
        self.replay.identical += u64::from(identical);
        self.replay.differing += u64::from(!differences.is_empty());
        self.add(comparison.time(at), inputs, decided, differences);
        self.comparison = Some(comparison);
        Ok(())
    }

    fn end(&mut self) {
        if let Some(comparison) = &mut self.comparison {
            comparison.ended = true;
        }
        self.remark("the process shut down cleanly");
    }

    fn remark(&mut self, what: &str) {
        let time = self.replay.acts.last().map_or_default(|step| step.time);
        self.add(time, vec![what.to_owned()], Vec::new(), Vec::new());
    }

    fn add(&mut self, time: Timestamp, inputs: Vec<String>, decided: Vec<String>, differences: Vec<String>) {
        let file = self.path.file_name().unwrap_or_default().to_string_lossy();
        let place = format!("{file}:{}", self.line);
        self.replay.acts.push(ReplayStep { time, place, told: inputs, decided, differences });
    }
}

// === impl Comparison ===

impl Comparison {
    fn describe(&self, input: &RecordedInput) -> Vec<String> {
        match input {
            RecordedInput::Cluster(delta) => delta.summary(&self.baseline.cluster),
            RecordedInput::View(delta) => delta.summary(&self.baseline.view),
            RecordedInput::Host(HostState { interfaces, gossip_address_gone, failed_checks, .. }) => {
                let names = match interfaces {
                    None => "not known".to_owned(),
                    Some(names) if names.is_empty() => "none".to_owned(),
                    Some(names) => names.iter().map(String::as_str).collect::<Vec<_>>().join(", "),
                };
                let gone = if *gossip_address_gone { "; its gossip address is gone" } else { "" };
                let mut lines = vec![format!("interfaces that can announce: {names}{gone}")];
                for failure in failed_checks.iter().flatten() {
                    lines.push(match failure.scope {
                        Scope::All => failure.cause.to_string(),
                        Scope::Prefix(_) | Scope::Tcp(..) | Scope::Udp(..) => {
                            format!("{} for {}", failure.cause, failure.scope)
                        }
                    });
                }
                lines
            }
            RecordedInput::AddressSeen { vip, mac } => {
                let mac: Vec<String> = mac.iter().map(|octet| format!("{octet:02x}")).collect();
                vec![format!("{vip} announced by {}", mac.join(":"))]
            }
            RecordedInput::Established(peers) => {
                let names = peers.keys().map(String::as_str).collect::<Vec<_>>().join(", ");
                vec![format!("Established BGP sessions: {}", if names.is_empty() { "none" } else { &names })]
            }
            RecordedInput::PodsUnreachable(true) => vec!["routes to the pods of other nodes are missing".to_owned()],
            RecordedInput::PodsUnreachable(false) => vec!["the pods of other nodes are reachable".to_owned()],
            RecordedInput::Stalled(_) => vec!["ARP and NDP are suspended after a stall".to_owned()],
            RecordedInput::Departures(_) => Vec::new(),
            RecordedInput::FirstFrames(frames) => vec![format!("first frames sent: {}", frames.len())],
            RecordedInput::Shutdown => vec!["shutdown requested".to_owned()],
            RecordedInput::Deadline => vec!["a timer expired".to_owned()],
        }
    }

    /// Returns the outputs of this build, and a line for each move that it completes.
    fn handle(&mut self, origin: Instant, at: Time, input: RecordedInput) -> (RecordedOutputs, Vec<String>) {
        let now = origin + at.elapsed();
        match self.baseline.decode(input) {
            Some(input) => self.node.handle(now, input),
            None => self.node.handle_deadline(now),
        }
        let outputs = RecordedOutputs::new(self.node.outputs(), self.node.next_time(), &mut self.ours);

        let mut moves = Vec::new();
        while let Some(output) = self.node.poll() {
            if let Output::Moved(entry) = output {
                moves.push(format!("{} moved {entry}", entry.address));
            }
        }
        (outputs, moves)
    }

    /// Differences of this step that earlier steps did not have.
    fn differences(&mut self, recorded: &RecordedOutputs, ours: &RecordedOutputs) -> Vec<String> {
        let mut found = Vec::new();
        let lists = [("claims", &recorded.claims, &ours.claims), ("releases", &recorded.releases, &ours.releases)];
        for (what, recorded, ours) in lists.into_iter().filter(|(_, recorded, ours)| recorded != ours) {
            found.push(format!("{what}: recorded {recorded:?}, this build {ours:?}"));
        }
        if recorded.next != ours.next {
            let text = |next: Option<Time>| next.map_or_else(|| "nothing".to_owned(), |at| self.time(at).to_string());
            let (recorded, ours) = (text(recorded.next), text(ours.next));
            found.push(format!("next deadline: recorded {recorded}, this build {ours}"));
        }
        if recorded.plan.is_some() || ours.plan.is_some() {
            let plan_differences = self.recorded.differences(&self.ours);
            found.extend(plan_differences.iter().filter(|line| !self.differences.contains(line)).cloned());
            self.differences = plan_differences;
        }
        found
    }

    fn time(&self, at: Time) -> Timestamp {
        let elapsed = at.elapsed().saturating_sub(self.header.at.elapsed());
        self.header.time.saturating_add(elapsed).unwrap_or(self.header.time)
    }
}

/// The recorded program, its node and its flags.
fn flags(header: &Header) -> String {
    let Header { program, version, node, options, flags, .. } = header;
    let own = [
        Some(format!("{program} {version} on {node}: --strategy {}", options.strategy)),
        Some(format!("--partition-policy {}", options.partition_policy)),
        options.class.as_ref().map(|class| format!("--lb-class {class}")),
        options.rebalance.then(|| "--rebalance".to_owned()),
        options.ignore_exclude_label.then(|| "--ignore-exclude-lb".to_owned()),
    ];
    let flags = flags.iter().map(|(flag, value)| format!("{flag} {value}"));
    own.into_iter().flatten().chain(flags).collect::<Vec<_>>().join(", ")
}

/// A summary of the difference between two plans for display.
fn changes(before: &NodePlan, after: &NodePlan) -> Vec<String> {
    fn by_key(plan: &NodePlan) -> BTreeMap<(&ObjectKey, IpAddr, Protocol), &Verdict> {
        plan.verdicts.iter().map(|v| ((&v.service, v.address, v.protocol), v)).collect()
    }
    if std::ptr::eq(before, after) {
        return Vec::new();
    }
    let (old, new) = (by_key(before), by_key(after));
    let sentence = |verdict: &Verdict| {
        let verb = if verdict.announce { "announced" } else { "not announced" };
        let over = if verdict.protocol == Protocol::Bgp { " over BGP" } else { "" };
        format!("{} {}: {verb}{over}: {}", verdict.service, verdict.address, verdict.reason)
    };
    let changed = new.iter().filter(|(key, verdict)| old.get(*key) != Some(*verdict));
    let gone = old.keys().filter(|key| !new.contains_key(*key)).map(|(service, address, protocol)| {
        format!("{service} {address}: gone{}", if *protocol == Protocol::Bgp { " from BGP" } else { "" })
    });
    changed.map(|(_, verdict)| sentence(verdict)).chain(gone).chain(session_changes(before, after)).collect()
}

fn session_changes(before: &NodePlan, after: &NodePlan) -> Vec<String> {
    let (old, new) = (&before.bgp.sessions, &after.bgp.sessions);
    let changed = new.iter().filter_map(|(peer, session)| match old.get(peer) {
        None => Some(format!("peer {peer}: a session, with {} routes", session.routes.len())),
        Some(known) if known.routes == session.routes => None,
        Some(known) => {
            let advertised = session.routes.iter().filter(|(prefix, route)| known.routes.get(prefix) != Some(*route));
            let withdrawn = known.routes.iter().filter(|(prefix, _)| session.routes.get(prefix).is_none());
            Some(format!("peer {peer}: {} routes announced, {} withdrawn", advertised.count(), withdrawn.count()))
        }
    });
    let gone = old.keys().filter(|peer| !new.contains_key(*peer)).map(|peer| format!("peer {peer}: no session"));
    changed.chain(gone).collect()
}

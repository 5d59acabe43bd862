//! The thread that writes a record. Steps that it cannot write are counted and logged, and the header of the next file has their number.

use std::collections::BTreeMap;
use std::io;
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::sync::mpsc::Receiver;
use std::time::{Duration, Instant};

use ferrolb_gossip as gossip;
use jiff::Timestamp;
use prometheus::IntCounter;

use super::files::Files;
use super::inputs::Baseline;
use super::line::{FORMAT, Gap, Header, Line, Start, Step, encode};
use super::outputs::{RecordedOutputs, RecordedPlan};
use crate::node::{Checkpoint, Input, Output, Time};
use crate::plan::NodePlan;

/// Time until a folder that cannot be written is tried again.
const RETRY: Duration = Duration::from_secs(10);

/// Settings of a recorder.
#[derive(Debug, Clone)]
pub struct Settings {
    /// The folder; created if missing.
    pub folder: PathBuf,
    /// Limit for all files together in bytes; the oldest are removed.
    pub limit: u64,
    /// Name of the program.
    pub program: &'static str,
    /// Version of the program.
    pub version: &'static str,
    /// Flags that matter for what is announced and are not among the [`Options`](crate::plan::Options). No secrets.
    pub flags: BTreeMap<String, String>,
    /// Counts steps that were written.
    pub written: IntCounter,
    /// Counts steps that were lost.
    pub lost: IntCounter,
}

/// A queued part of the record.
#[derive(Debug)]
pub(super) enum Entry {
    Start(Box<NodeState>),
    Step(Box<NodeStep>),
    End,
}

/// The state of a node, with which a file begins.
#[derive(Debug)]
pub(super) struct NodeState {
    pub(super) checkpoint: Checkpoint,
    pub(super) plan: Arc<NodePlan>,
    pub(super) next: Option<Time>,
    pub(super) at: Time,
    pub(super) time: Timestamp,
    pub(super) gap: Option<Gap>,
}

/// An input (`None`: an expired deadline) and the outputs that followed.
#[derive(Debug)]
pub(super) struct NodeStep {
    pub(super) at: Time,
    pub(super) input: Option<Input>,
    pub(super) outputs: Vec<Output>,
    pub(super) next: Option<Time>,
}

/// State that [`Recorder`](super::Recorder) and [`Writer`] share.
#[derive(Debug, Default)]
pub(super) struct SharedState {
    /// The weight of all entries in the queue.
    pub(super) queued: AtomicUsize,
    /// The writer needs the state of the node to begin a new file.
    pub(super) begin_file: AtomicBool,
}

/// Writes entries to the files.
#[derive(Debug)]
pub(super) struct Writer {
    settings: Settings,
    run: u64,
    files: Files,
    baseline: Baseline,
    plan: RecordedPlan,
    shared: Arc<SharedState>,
    /// The steps that are missing since the last line.
    missing: u64,
    /// The last error, and when to try again.
    failed: Option<(String, Instant)>,
}

// === impl Entry ===

impl Entry {
    /// The memory that the entry takes, counted in map entries.
    pub(super) fn weight(&self) -> usize {
        match self {
            Self::Start(state) => 1 + state.checkpoint.cluster.services.len() + state.checkpoint.view.claims.len(),
            Self::Step(step) => {
                let input = match &step.input {
                    Some(Input::Cluster(cluster)) => {
                        cluster.services.len() + cluster.endpoints.len() + cluster.nodes.len()
                    }
                    Some(Input::View(view)) => view.claims.len() + view.members.len() + view.facts.len(),
                    Some(Input::Established(peers)) => peers.len(),
                    Some(Input::Departures(departures)) => departures.len(),
                    Some(Input::FirstFrames(frames)) => frames.len(),
                    Some(
                        Input::Host(_)
                        | Input::AddressSeen { .. }
                        | Input::PodsUnreachable(_)
                        | Input::Stalled(_)
                        | Input::Shutdown,
                    )
                    | None => 0,
                };
                let output = |output: &Output| match output {
                    Output::Plan(plan) => {
                        let routes = plan.bgp.distinct().map(|(_, routes)| routes.len()).sum::<usize>();
                        plan.verdicts.len() * 2 + plan.vacant.len() + plan.owners.len() + routes
                    }
                    Output::Gossip(gossip::Input::Claim { vips, .. } | gossip::Input::Release(vips)) => vips.len(),
                    Output::Gossip(_)
                    | Output::Confirmed(_)
                    | Output::Moved(_)
                    | Output::Bgp(_)
                    | Output::KernelRoutes(_)
                    | Output::Interfaces(_)
                    | Output::LinkChecks(_)
                    | Output::Report(_)
                    | Output::Handle(_) => 0,
                };
                1 + input + step.outputs.iter().map(output).sum::<usize>()
            }
            Self::End => 0,
        }
    }
}

// === impl Writer ===

impl Writer {
    pub(super) fn new(settings: Settings, run: u64, shared: Arc<SharedState>) -> Self {
        Self {
            run,
            files: Files::new(&settings.folder, settings.limit),
            settings,
            baseline: Baseline::default(),
            plan: RecordedPlan::default(),
            shared,
            missing: 0,
            failed: None,
        }
    }

    /// Writes until the other end of `entries` is dropped.
    pub(super) fn run(mut self, entries: &Receiver<Entry>) {
        while let Ok(entry) = entries.recv() {
            let weight = entry.weight();
            match entry {
                Entry::Start(state) => self.start(*state),
                Entry::Step(step) => self.step(*step),
                Entry::End => self.end(),
            }
            self.shared.queued.fetch_sub(weight, Ordering::Relaxed);
        }
    }

    fn start(&mut self, state: NodeState) {
        let NodeState { checkpoint, plan, next, at, time, gap } = state;
        self.missing += gap.as_ref().map_or(0, |gap| gap.steps);
        if self.failed.as_ref().is_some_and(|(_, again)| now() < *again) {
            return;
        }
        let errors = self.failed.iter().map(|(why, _)| why.clone());
        let why = errors.chain(gap.map(|gap| gap.why)).collect::<Vec<_>>().join("; ");
        let header = Header {
            format: FORMAT,
            program: self.settings.program.to_owned(),
            version: self.settings.version.to_owned(),
            node: checkpoint.me.clone(),
            run: self.run,
            time,
            at,
            options: checkpoint.options.clone(),
            flags: self.settings.flags.clone(),
            gap: (self.missing > 0).then_some(Gap { steps: self.missing, why }),
        };
        self.baseline = Baseline { cluster: Arc::clone(&checkpoint.cluster), view: Arc::clone(&checkpoint.view) };
        self.plan = RecordedPlan::from(&*plan);
        let start = Line::Start(Box::new(Start::new(&checkpoint, &plan, next)));
        let text = encode(&header).and_then(|header| Ok([header, encode(&start)?].concat()));
        match text.map_err(io::Error::from).and_then(|text| self.files.begin(&text)) {
            Ok(()) => {
                if self.missing > 0 || self.failed.is_some() {
                    tracing::info!(missing = self.missing, "recording again");
                }
                (self.missing, self.failed) = (0, None);
            }
            Err(error) => self.fail(&error),
        }
    }

    fn step(&mut self, step: NodeStep) {
        if self.files.is_open() {
            let NodeStep { at, input, outputs, next } = step;
            let input = self.baseline.encode(input);
            let outputs = RecordedOutputs::new(outputs.iter(), next, &mut self.plan);
            let line = encode(&Line::Step(Box::new(Step { at, input, outputs })));
            match line.map_err(io::Error::from).and_then(|line| self.files.append(&line)) {
                Ok(()) => {
                    self.settings.written.inc();
                    if self.files.is_full() {
                        self.shared.begin_file.store(true, Ordering::Relaxed);
                    }
                    return;
                }
                Err(error) => self.fail(&error),
            }
        }
        self.missing += 1;
        self.settings.lost.inc();
        if self.failed.as_ref().is_none_or(|(_, again)| now() >= *again) {
            self.shared.begin_file.store(true, Ordering::Relaxed);
        }
    }

    fn end(&mut self) {
        if self.files.is_open()
            && let Err(error) = encode(&Line::End).map_err(io::Error::from).and_then(|line| self.files.append(&line))
        {
            self.fail(&error);
        }
    }

    fn fail(&mut self, error: &io::Error) {
        if self.failed.is_none() {
            let (folder, retry) = (self.settings.folder.display(), RETRY.as_secs());
            tracing::warn!(%folder, %error, "cannot write the record; trying again every {retry} s");
        }
        self.failed = Some((error.to_string(), now() + RETRY));
    }
}

#[expect(clippy::disallowed_methods, reason = "I/O code reads the clock")]
fn now() -> Instant {
    Instant::now()
}

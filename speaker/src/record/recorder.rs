//! The recorder, which never blocks the node: when the queue is full, steps are dropped and counted.

use std::io;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::sync::mpsc::{self, SyncSender};
use std::time::{Duration, Instant};

use jiff::Timestamp;
use prometheus::IntCounter;
use tokio::sync::oneshot;

use super::line::Gap;
use super::writer::{Entry, NodeState, NodeStep, Settings, SharedState, Writer};
use crate::node::{Input, Node, Output, Phase};

/// Capacity of the queue: the steps of a minute at a hundred a second.
const CAPACITY: usize = 6000;
/// Memory limit of the queue in map entries, as if none were shared: about 32 MiB.
const MAX_WEIGHT: usize = 1 << 18;

/// Records the inputs and outputs of a [`Node`].
#[derive(Debug)]
pub struct Recorder {
    entries: SyncSender<Entry>,
    shared: Arc<SharedState>,
    lost: IntCounter,
    /// Closed when the thread ends.
    ended: oneshot::Receiver<()>,
    /// The steps that are missing since the last entry; `None`: the record has no gap.
    missing: Option<u64>,
}

// === impl Recorder ===

impl Recorder {
    /// Starts a record and its writer thread. If the folder cannot be written, the thread logs that and retries.
    ///
    /// # Errors
    /// The thread cannot be spawned.
    pub fn new(settings: Settings, time: Timestamp) -> io::Result<Self> {
        let run = u64::try_from(time.as_millisecond()).unwrap_or_default();
        let (shared, lost) = (Arc::<SharedState>::default(), settings.lost.clone());
        let writer = Writer::new(settings, run, Arc::clone(&shared));
        let (entries, queue) = mpsc::sync_channel(CAPACITY);
        let (alive, ended) = oneshot::channel();
        std::thread::Builder::new().name("record".to_owned()).spawn(move || {
            writer.run(&queue);
            drop(alive);
        })?;
        Ok(Self { entries, shared, lost, ended, missing: Some(0) })
    }

    /// Passes an input to `node` (`None`: an expired deadline), and records the input and the outputs. `time` returns the time of day.
    pub fn handle(&mut self, node: &mut Node, now: Instant, input: Option<Input>, time: impl FnOnce() -> Timestamp) {
        self.begin_file(node, now, time);
        let before = appended_outputs(node).count();
        match input.clone() {
            Some(input) => node.handle(now, input),
            None => node.handle_deadline(now),
        }
        let outputs: Vec<Output> = appended_outputs(node).skip(before).cloned().collect();
        let step = NodeStep { at: node.time(now), input, outputs, next: node.next_time() };
        if self.missing.is_none() && self.offer(Entry::Step(Box::new(step))) {
            return;
        }
        if self.missing.is_none_or(|missing| missing == 0) {
            tracing::warn!("the record has a gap: its write queue is full");
        }
        *self.missing.get_or_insert(0) += 1;
        self.lost.inc();
    }

    /// Starts a new file with the state of the node, if the writer requests one or steps are missing.
    fn begin_file(&mut self, node: &Node, now: Instant, time: impl FnOnce() -> Timestamp) {
        // A checkpoint does not capture a hand-over in progress.
        if node.phase() != Phase::Working {
            return;
        }
        let requested = self.shared.begin_file.load(Ordering::Relaxed);
        // Half of the queue must be free, or the next steps would be dropped at once.
        let room = self.shared.queued.load(Ordering::Relaxed) < MAX_WEIGHT / 2;
        if !(requested || self.missing.is_some() && room) {
            return;
        }
        let steps = self.missing.unwrap_or_default();
        let gap = (steps > 0).then(|| Gap { steps, why: "more happened than could be written".to_owned() });
        let state = NodeState {
            checkpoint: node.checkpoint(),
            plan: Arc::clone(node.plan()),
            next: node.next_time(),
            at: node.time(now),
            time: time(),
            gap,
        };
        if self.offer(Entry::Start(Box::new(state))) {
            self.missing = None;
            self.shared.begin_file.store(false, Ordering::Relaxed);
        }
    }

    /// Ends the record. Returns when everything is written, or after `timeout`.
    pub async fn end(self, timeout: Duration) {
        let Self { entries, ended, .. } = self;
        // If the queue is full, the record ends as after a crash.
        drop(entries.try_send(Entry::End));
        drop(entries);
        if tokio::time::timeout(timeout, ended).await.is_err() {
            tracing::warn!("the end of the record could not be written; is its disk stuck?");
        }
    }

    fn offer(&self, entry: Entry) -> bool {
        let weight = entry.weight();
        let queued = self.shared.queued.fetch_add(weight, Ordering::Relaxed);
        // An empty queue accepts an entry of any weight.
        let sent = (queued == 0 || queued + weight <= MAX_WEIGHT) && self.entries.try_send(entry).is_ok();
        if !sent {
            self.shared.queued.fetch_sub(weight, Ordering::Relaxed);
        }
        sent
    }
}

/// The queued outputs, the oldest first. The checks of links are left out, since they go to the front of the queue.
fn appended_outputs(node: &Node) -> impl Iterator<Item = &Output> {
    node.outputs().filter(|output| !matches!(output, Output::LinkChecks(_)))
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;
    use std::path::Path;
    use std::sync::mpsc::Receiver;

    use ferrolb_gossip::{Identity, NodeName, View};

    use super::*;
    use crate::node::Time;
    use crate::plan::Options;
    use crate::record::replay;

    /// A recorder without a writer.
    fn stuck() -> (Recorder, Receiver<Entry>) {
        let lost = IntCounter::new("lost", "lost").unwrap();
        let (entries, queue) = mpsc::sync_channel(4);
        let (_, ended) = oneshot::channel();
        (Recorder { entries, shared: Arc::default(), lost, ended, missing: Some(0) }, queue)
    }

    fn writer(folder: &Path, recorder: &Recorder) -> Writer {
        let settings = Settings {
            folder: folder.to_owned(),
            limit: 1 << 20,
            program: "ferrolb-speaker",
            version: "0",
            flags: BTreeMap::new(),
            written: IntCounter::new("written", "written").unwrap(),
            lost: recorder.lost.clone(),
        };
        Writer::new(settings, 1, Arc::clone(&recorder.shared))
    }

    #[expect(clippy::disallowed_methods, reason = "the start of virtual time")]
    fn start() -> Instant {
        Instant::now()
    }

    #[test]
    fn a_full_queue_drops_steps_without_blocking_and_the_next_file_has_their_number() {
        let folder = tempfile::tempdir().unwrap();
        let (mut recorder, queue) = stuck();
        let me = NodeName::from("n1");
        let identity = Identity::new(me.clone(), "192.0.2.1:7946".parse().unwrap(), 1);
        let mut view = View::new(identity);
        let mut node = Node::new(me, Options::default(), Arc::new(view.clone()));
        let start = start();
        let mut step = |recorder: &mut Recorder, number: u64| {
            view.version = number;
            let input = Some(Input::View(Arc::new(view.clone())));
            recorder.handle(&mut node, start + Duration::from_secs(number), input, || Timestamp::UNIX_EPOCH);
            while node.poll().is_some() {}
        };
        // The state and three steps have room; no thread writes them.
        for number in 1..=10 {
            step(&mut recorder, number);
        }
        assert_eq!(recorder.lost.get(), 7);
        let (writer, shared) = (writer(folder.path(), &recorder), Arc::clone(&recorder.shared));
        std::thread::scope(|scope| {
            scope.spawn(move || writer.run(&queue));
            while shared.queued.load(Ordering::Relaxed) > 0 {
                std::thread::yield_now();
            }
            step(&mut recorder, 11);
            drop(recorder);
        });
        let replay = replay(folder.path(), start).unwrap();
        assert_eq!((replay.steps, replay.identical, replay.lost), (4, 4, 7), "{replay:#?}");
        let has_input = |what: &str| replay.acts.iter().any(|step| step.told.iter().any(|line| line.contains(what)));
        assert!(has_input("7 steps before are missing: more happened than could be written"), "{replay:#?}");
    }

    #[test]
    fn the_queue_takes_a_bounded_amount_of_memory() {
        let (recorder, _queue) = stuck();
        let heavy = |count: usize| {
            let outputs = vec![Output::Gossip(ferrolb_gossip::Input::Claim {
                vips: vec![[192, 0, 2, 1].into(); count],
                view: None,
            })];
            Entry::Step(Box::new(NodeStep { at: Time::default(), input: None, outputs, next: None }))
        };
        assert!(recorder.offer(heavy(MAX_WEIGHT * 2)), "alone, anything may wait");
        assert!(!recorder.offer(heavy(1)));
        recorder.shared.queued.store(0, Ordering::Relaxed);
        assert!(recorder.offer(heavy(MAX_WEIGHT / 2)) && !recorder.offer(heavy(MAX_WEIGHT)));
    }
}

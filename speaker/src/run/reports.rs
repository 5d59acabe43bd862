//! Queue of reports to write to the API server or directory. A dedicated thread writes them, so that a slow disk or API server delays no
//! announcement.

use std::collections::{BTreeMap, HashMap};
use std::mem::{Discriminant, discriminant};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::{Duration, Instant};

use ferrolb_api::v1alpha1::UnreachableNode;
use ferrolb_gossip::NodeName;
use ferrolb_source::{WriteError, Writer};
use jiff::{SignedDuration, Timestamp};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::MicroTime;
use parking_lot::Mutex;
use tokio::runtime::Handle;
use tokio::sync::{Notify, mpsc};
use tokio_util::task::TaskTracker;

use super::clock::now;
use crate::checks::reachability::Unreachable;
use crate::node::Report;

/// Capacity of the queue: enough for a node that takes over a thousand addresses twice. While the queue is full, statuses are written
/// later, and events are dropped and counted.
const CAPACITY: usize = 4096;
/// Time for which writes of one kind have to fail until that is a fault. One may merely conflict with that of another node.
const FAILS_FOR: Duration = Duration::from_secs(3);
/// Time after the last error at which a failure ends. A write that is still needed is tried again sooner.
const ERROR_VALID: Duration = Duration::from_secs(30);

/// The failed writes of one kind of report since its last success.
#[derive(Debug)]
struct Failure {
    /// The latest error of one object. It stands for the others, so that the message of the fault changes only with the cause.
    error: WriteError,
    first: Instant,
    last: Instant,
}

/// Results of the writes, shared between the queue and its thread.
#[derive(Debug, Default)]
struct Results {
    /// Whether the queue was full since it was last empty; limits the warning to one.
    overflowed: AtomicBool,
    /// Number of reports that could not be written or found the queue full.
    lost: AtomicU64,
    /// Statuses that could not be written; events are not retried. The main loop collects them in its next iteration.
    unwritten: Mutex<Vec<Report>>,
    failure: Notify,
    failures: Mutex<HashMap<Discriminant<Report>, Failure>>,
}

/// Handle to the queue. When it is dropped, the thread ends after the writes that are still queued.
#[derive(Debug)]
pub(super) struct Queue {
    reports: mpsc::Sender<Report>,
    /// A second queue, so that the report of a dead node does not wait for the statuses of its addresses.
    health: Option<mpsc::Sender<Report>>,
    results: Arc<Results>,
}

// === impl Results ===

impl Results {
    fn written(&self, report: Report, result: Result<(), WriteError>) {
        let kind = discriminant(&report);
        let mut failures = self.failures.lock();
        let before = failures.remove(&kind).filter(|failure| now() < failure.last + ERROR_VALID);
        let Err(error) = result else { return };

        let (error, first) = match before {
            Some(before) if before.error.what == error.what || before.error.class != error.class => {
                (error, before.first)
            }
            Some(before) => (before.error, before.first),
            None => {
                tracing::warn!(error = ferrolb_daemon::error_chain(&error), "status or event could not be written");
                (error, now())
            }
        };
        failures.insert(kind, Failure { error, first, last: now() });
        self.lose(report);
    }

    fn lose(&self, report: Report) {
        self.lost.fetch_add(1, Ordering::Relaxed);
        if !matches!(report, Report::Event(_)) {
            self.unwritten.lock().push(report);
            self.failure.notify_one();
        }
    }
}

// === impl Queue ===

impl Queue {
    pub(super) fn new(node: &str, writer: &Writer, reports_health: bool, tasks: &TaskTracker) -> Self {
        let results = Arc::<Results>::default();
        let spawn = || {
            let (sender, queued) = mpsc::channel(CAPACITY);
            let (node, writer, results) = (node.to_owned(), writer.clone(), Arc::clone(&results));
            tasks.spawn_blocking(move || write_all(queued, &writer, &node, &results));
            sender
        };
        Self { reports: spawn(), health: reports_health.then(spawn), results }
    }

    /// Adds a report.
    pub(super) fn push(&self, report: Report) {
        let queue = self.health.as_ref().filter(|_| matches!(report, Report::Health(_))).unwrap_or(&self.reports);
        if let Err(refused) = queue.try_send(report) {
            self.results.lose(refused.into_inner());
            if !self.results.overflowed.swap(true, Ordering::Relaxed) {
                tracing::warn!(
                    waiting = CAPACITY,
                    "the queue of status objects and events is full: statuses are written later, events are dropped"
                );
            }
        }
    }

    /// Waits for reports that could not be written.
    pub(super) async fn unwritten(&self) -> Vec<Report> {
        self.results.failure.notified().await;
        std::mem::take(&mut *self.results.unwritten.lock())
    }

    /// The errors of the kinds of report whose writes keep failing.
    pub(super) fn errors(&self) -> Vec<String> {
        let mut errors = Vec::new();
        for Failure { error, first, last } in self.results.failures.lock().values() {
            if *first + FAILS_FOR <= *last && now() < *last + ERROR_VALID {
                errors.push(ferrolb_daemon::error_chain(error));
            }
        }
        errors
    }

    /// Returns the number of reports that could not be written or found the queue full since the last call.
    pub(super) fn lost(&self) -> u64 {
        self.results.lost.swap(0, Ordering::Relaxed)
    }
}

fn write_all(mut queued: mpsc::Receiver<Report>, writer: &Writer, node: &str, results: &Results) {
    while let Some(report) = queued.blocking_recv() {
        // A newer list of dead nodes replaces this one.
        if matches!(report, Report::Health(_)) && !queued.is_empty() {
            continue;
        }

        let result = write(&Handle::current(), writer, node, &report);
        results.written(report, result);
        if queued.is_empty() {
            results.overflowed.store(false, Ordering::Relaxed);
        }
    }
}

fn write(runtime: &Handle, writer: &Writer, node: &str, report: &Report) -> Result<(), WriteError> {
    match report {
        Report::Event(event) => writer.event(event),
        Report::Announced { namespace, key: (service, protocol), via } => {
            runtime.block_on(writer.announcement(*protocol, namespace, service, node, via))
        }
        Report::Withdrawn { namespace, key: (service, protocol) } => {
            runtime.block_on(writer.remove_announcement(*protocol, namespace, service, node))
        }
        Report::Session { namespace, session } => runtime.block_on(writer.bgp_session(namespace, session)),
        Report::SessionGone { namespace, peer } => runtime.block_on(writer.remove_bgp_session(namespace, node, peer)),
        Report::Health(dead) => runtime.block_on(writer.node_health(node, &entries(dead, now(), Timestamp::now()))),
        Report::State(state) => runtime.block_on(writer.configuration_state(state)),
        Report::Network { namespace, network } => runtime.block_on(writer.node_network(namespace, node, network)),
    }
}

/// The entries of a report. `now` and `time` are the same instant.
fn entries(unreachable: &BTreeMap<NodeName, Unreachable>, now: Instant, time: Timestamp) -> Vec<UnreachableNode> {
    let at = |instant: Instant| {
        let ago = SignedDuration::try_from(now.duration_since(instant)).unwrap_or_default();
        MicroTime(time.checked_sub(ago).unwrap_or(time))
    };
    let entry = |(node, unreachable): (&NodeName, &Unreachable)| UnreachableNode {
        node: node.to_string(),
        since: at(unreachable.since),
        checked: at(unreachable.checked),
    };
    unreachable.iter().map(entry).collect()
}

#[cfg(test)]
mod tests {
    use std::fs;

    use ferrolb_source::{ObjectKey, Protocol, WriteErrorClass};

    use super::*;

    #[test]
    fn times_are_those_of_the_wall_clock() {
        let (since, time) = (now(), Timestamp::from_second(1_700_000_000).unwrap());
        let (checked, now) = (since + Duration::from_secs(5), since + Duration::from_secs(7));
        let nodes = BTreeMap::from([("n1".into(), Unreachable { address: [192, 0, 2, 1].into(), since, checked })]);
        let reported = entries(&nodes, now, time);
        let seconds = |time: &MicroTime| time.0.as_second() - 1_700_000_000;
        assert_eq!((seconds(&reported[0].since), seconds(&reported[0].checked)), (-7, -2));
        assert_eq!(reported[0].node, "n1");
    }

    #[test]
    fn the_error_of_a_failure_follows_its_cause_and_not_its_objects() {
        let results = Results::default();
        let fail = |what: &str, class, cause: &str| {
            let error = WriteError { what: what.to_owned(), class, retry_after: None, source: cause.into() };
            results.written(Report::Health(BTreeMap::new()), Err(error));
            results.failures.lock().values().map(|it| ferrolb_daemon::error_chain(&it.error)).collect::<String>()
        };
        fail("a", WriteErrorClass::Refused, "is terminating");
        assert_eq!(fail("b", WriteErrorClass::Refused, "is terminating"), "cannot write a: is terminating");
        assert_eq!(fail("b", WriteErrorClass::Gone, "not found"), "cannot write b: not found");
        assert_eq!(fail("b", WriteErrorClass::Gone, "no namespace"), "cannot write b: no namespace");
    }

    #[tokio::test]
    async fn a_report_that_could_not_be_written_comes_back() {
        let (folder, tasks) = (tempfile::tempdir().unwrap(), TaskTracker::new());
        let queue = Queue::new("node-a", &Writer::directory(folder.path()), false, &tasks);
        let key = (ObjectKey::new("default", "web"), Protocol::Layer2);
        let report = || Report::Announced { namespace: "lb".into(), key: key.clone(), via: Arc::default() };
        let obstacle = folder.path().join("status");
        fs::write(&obstacle, "no folder").unwrap();
        queue.push(report());
        let returned = queue.unwritten().await;
        assert!(matches!(&returned[..], [Report::Announced { key: lost, .. }] if *lost == key), "{returned:?}");
        assert_eq!((queue.lost(), queue.lost()), (1, 0));
        assert!(queue.errors().is_empty(), "one failure is no fault");
        fs::remove_file(&obstacle).unwrap();
        queue.push(report());
        drop(queue);
        tasks.close();
        tasks.wait().await;
        assert!(folder.path().join("status/servicel2statuses/lb/l2-default-web.yaml").exists());
    }
}

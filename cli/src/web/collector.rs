//! Keeps the state current. Each speaker has a task of its own, so a speaker that hangs delays no other.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::{Duration, Instant};

use ferrolb_speaker::admin::{BgpPeer, FaultCode, Request};
use parking_lot::Mutex;
use serde::de::DeserializeOwned;
use serde_json::Value;
use tokio::time::sleep;
use tokio_util::task::{AbortOnDropHandle, TaskTracker};

use super::link::Link;
use super::now;
use super::source::Source;
use super::state::State;
use crate::output::Failure;
use crate::speakers::ExecError;

/// Pause between two requests to a speaker.
const POLL_INTERVAL: Duration = Duration::from_millis(500);
/// Pause after an error, and between two lists of the pods.
const SLOW_INTERVAL: Duration = Duration::from_secs(3);
/// Pause between two checks, which list all Services.
const CHECK_INTERVAL: Duration = Duration::from_secs(30);
/// Time for the answer that a page of details waits for, and for which that answer is reused while the speaker reports no change.
const DETAIL_TIME: Duration = Duration::from_secs(5);
/// Longest wait for the first answers before the page is served.
const FIRST_ANSWERS: Duration = Duration::from_secs(3);

/// The state, and the tasks that update it.
pub(super) struct Collector {
    pub(super) source: Source,
    pub(super) state: Mutex<State>,
    pollers: Mutex<BTreeMap<String, Poller>>,
    /// By node, revision and request.
    details: Mutex<BTreeMap<String, Detail>>,
    timeout: Duration,
}

/// A link, and the task that polls it.
struct Poller {
    link: Arc<Link>,
    _task: AbortOnDropHandle<()>,
}

/// A recent answer for a page of details.
struct Detail {
    expires: Instant,
    answer: Result<Arc<Value>, ExecError>,
}

impl Collector {
    /// Finds the speakers, and waits briefly for their first answers.
    pub(super) async fn start(source: Source, timeout: Duration, tasks: &TaskTracker) -> Result<Arc<Self>, Failure> {
        let links = source.links().await?;
        let collector = Arc::new(Self {
            source,
            state: Mutex::default(),
            pollers: Mutex::default(),
            details: Mutex::default(),
            timeout,
        });
        collector.set_links(links, tasks);
        tasks.spawn(Arc::clone(&collector).follow_speakers(tasks.clone()));

        let deadline = now() + FIRST_ANSWERS;
        loop {
            sleep(POLL_INTERVAL / 50).await;
            if !collector.awaits_first_answers() || now() > deadline {
                tasks.spawn(Arc::clone(&collector).repeat_checks());
                return Ok(collector);
            }
        }
    }

    fn awaits_first_answers(&self) -> bool {
        let state = self.state.lock();
        let down = state.down(now());
        state.nodes.iter().any(|(name, node)| node.answered.is_none() && node.asked.is_some() && !down.contains(name))
    }

    /// Asks one speaker for details.
    pub(super) async fn ask<T: DeserializeOwned>(&self, node: &str, request: &Request) -> Result<T, ExecError> {
        let unknown = || ExecError::Failed("this page does not ask the speaker of this node".to_owned());
        let link = self.pollers.lock().get(node).map(|poller| Arc::clone(&poller.link)).ok_or_else(unknown)?;
        let key = {
            let state = self.state.lock();
            let state = state.nodes.get(node).ok_or_else(unknown)?;
            if let Some(reason) = state.staleness(now()) {
                return Err(ExecError::Failed(reason.to_owned()));
            }
            let sessions: Vec<bool> = state.overview.routers.iter().map(BgpPeer::is_established).collect();
            format!("{node} {} {sessions:?} {request:?}", state.overview.revision)
        };

        self.details.lock().retain(|_, detail| detail.expires > now());
        let known = self.details.lock().get(&key).map(|detail| detail.answer.clone());
        let answer = match known {
            Some(answer) => answer,
            None => link.ask(request, DETAIL_TIME).await,
        };
        self.details
            .lock()
            .entry(key)
            .or_insert_with(|| Detail { expires: now() + DETAIL_TIME, answer: answer.clone() });
        Ok(T::deserialize(&*answer?)?)
    }

    fn set_links(self: &Arc<Self>, links: BTreeMap<String, Link>, tasks: &TaskTracker) {
        let mut pollers = self.pollers.lock();
        let mut state = self.state.lock();
        // A speaker that is stopped removes its socket, and has to stay on the page.
        pollers.retain(|node, poller| poller.link.pod().is_none() || links.contains_key(node));
        state.nodes.retain(|node, _| pollers.contains_key(node));

        for (node, link) in links {
            if pollers.get(&node).is_none_or(|poller| poller.link.pod() != link.pod()) {
                state.nodes.entry(node.clone()).or_default().asked.get_or_insert_with(now);
                let link = Arc::new(link);
                let task = tasks.spawn(Arc::clone(self).poll(node.clone(), Arc::clone(&link)));
                pollers.insert(node, Poller { link, _task: AbortOnDropHandle::new(task) });
            }
        }
    }

    async fn poll(self: Arc<Self>, node: String, link: Arc<Link>) {
        let mut revision = String::new();
        loop {
            let begin = now();
            let all = self.state.lock().lists_all(begin, &node);
            if let Some(state) = self.state.lock().nodes.get_mut(&node) {
                state.asked.get_or_insert(begin);
            }

            let result = link.overview(revision, all, self.timeout).await;
            revision = result.as_ref().map_or_default(|overview| overview.revision.clone());
            self.state.lock().record(now(), &node, all, result);
            if self.is_bundle() {
                return;
            }
            // A speaker that is slow to answer is asked less often.
            let pause = if revision.is_empty() { SLOW_INTERVAL } else { (now() - begin) * 2 };
            sleep(pause.clamp(POLL_INTERVAL, SLOW_INTERVAL)).await;
        }
    }

    async fn follow_speakers(self: Arc<Self>, tasks: TaskTracker) {
        while !self.is_bundle() {
            sleep(SLOW_INTERVAL).await;
            let result = self.source.links().await.map(|links| self.set_links(links, &tasks));
            self.state.lock().list_error = result.err().map(|failure| failure.to_string());
        }
    }

    async fn repeat_checks(self: Arc<Self>) {
        loop {
            let pending = self.pending_services();
            let collector = Arc::clone(&self);
            let reporter = pending.clone().map(|(node, _)| node);
            let down = self.state.lock().down(now());
            let checks = move || collector.source.checks(reporter.as_deref(), &down);
            if let Ok(checks) = tokio::task::spawn_blocking(checks).await {
                self.state.lock().checks = checks;
            }

            // The reason of a new pending Service is wanted at once, but the controller has to report it first.
            let due = now() + CHECK_INTERVAL;
            while now() < due && self.pending_services() == pending {
                sleep(POLL_INTERVAL).await;
            }
            sleep(SLOW_INTERVAL).await;
        }
    }

    /// A node that reports Services without an address, and their number.
    fn pending_services(&self) -> Option<(String, usize)> {
        let state = self.state.lock();
        let mut counts =
            state.current(now()).map(|(name, node)| (name.clone(), node.faults(FaultCode::Pending).count()));
        counts.find(|(_, count)| *count > 0)
    }

    const fn is_bundle(&self) -> bool {
        matches!(self.source, Source::Bundle(_))
    }
}

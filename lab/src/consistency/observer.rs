//! The observer: a watch on Services and pools that passes every version to the [`Checker`].

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use ferrolb_api::v1beta1::{IPAddressPool, IPAddressPoolStatus};
use futures::StreamExt;
use k8s_openapi::api::core::v1::Service;
use kube::runtime::watcher::{self, Event, watcher};
use kube::{Api, Client};
use parking_lot::Mutex;
use tokio::sync::watch;
use tokio_util::sync::CancellationToken;

use super::checker::{Checker, Invariant, Statistics, Violation};
use super::convergence::{Mismatch, mismatches};
use super::service::ServiceVersion;
use super::{NAMESPACE, SERVICES};

/// Delay before a broken watch is reopened; the API server is killed on purpose.
const RETRY_DELAY: Duration = Duration::from_millis(100);

/// Handle to the observer's results; cheap to clone.
#[derive(Debug, Clone)]
pub(super) struct Observer {
    seen: Arc<Mutex<State>>,
    /// Counts the processed events, to wake waiters.
    changes: watch::Sender<u64>,
    /// Cancelled as soon as an invariant is violated.
    pub(super) violated: CancellationToken,
}

/// The Services and pool counters observed so far.
#[derive(Debug, Default)]
struct State {
    checker: Checker,
    counters: BTreeMap<String, IPAddressPoolStatus>,
}

// === impl Observer ===

impl Observer {
    pub(super) fn new() -> Self {
        Self { seen: Arc::default(), changes: watch::Sender::new(0), violated: CancellationToken::new() }
    }

    /// Follows Services and pools until it is dropped.
    pub(super) async fn follow(self, client: Client) {
        let services = watcher(Api::<Service>::namespaced(client.clone(), SERVICES), watcher::Config::default());
        let pools = watcher(Api::<IPAddressPool>::namespaced(client, NAMESPACE), watcher::Config::default());
        let (mut services, mut pools) = (std::pin::pin!(services), std::pin::pin!(pools));
        let mut listed = None;
        loop {
            let failed = tokio::select! {
                Some(event) = services.next() => event.map(|event| self.service(event, &mut listed)).is_err(),
                Some(event) = pools.next() => event.map(|event| self.pool(event)).is_err(),
                else => return,
            };
            if failed {
                tokio::time::sleep(RETRY_DELAY).await;
            }
        }
    }

    fn service(&self, event: Event<Service>, listed: &mut Option<Vec<ServiceVersion>>) {
        let mut state = self.seen.lock();
        match event {
            Event::Init => *listed = Some(Vec::new()),
            Event::InitApply(service) => listed.get_or_insert_default().push(ServiceVersion::of(&service)),
            Event::InitDone => state.checker.listed(listed.take().unwrap_or_default()),
            Event::Apply(service) => state.checker.applied(ServiceVersion::of(&service)),
            Event::Delete(service) => state.checker.deleted(&ServiceVersion::of(&service)),
        }
        if state.checker.violation().is_some() {
            self.violated.cancel();
        }
        drop(state);
        self.changes.send_modify(|count| *count += 1);
    }

    fn pool(&self, event: Event<IPAddressPool>) {
        let mut state = self.seen.lock();
        match event {
            Event::Apply(pool) | Event::InitApply(pool) => {
                let name = pool.metadata.name.unwrap_or_default();
                state.counters.insert(name, pool.status.unwrap_or_default());
            }
            Event::Delete(pool) => {
                state.counters.remove(&pool.metadata.name.unwrap_or_default());
            }
            Event::Init | Event::InitDone => {}
        }
        drop(state);
        self.changes.send_modify(|count| *count += 1);
    }

    pub(super) fn violation(&self) -> Option<Violation> {
        self.seen.lock().checker.violation().cloned()
    }

    pub(super) fn statistics(&self) -> Statistics {
        self.seen.lock().checker.statistics
    }

    /// Waits until a Service has an address.
    pub(super) async fn serves(&self, name: &str, deadline: Duration) -> Result<(), Violation> {
        let unserved = |state: &State| {
            let served = state.checker.services.get(name).is_some_and(|history| !history.now.holds().is_empty());
            let what = format!("{name} has no address");
            (!served).then(|| Mismatch { service: name.to_owned(), ips: Vec::new(), what })
        };
        self.until(deadline, |state| unserved(state).into_iter().collect()).await
    }

    /// Waits until Services and pool counters have converged.
    pub(super) async fn settles(&self, deadline: Duration) -> Result<(), Violation> {
        self.until(deadline, |state| mismatches(&state.checker, &state.counters)).await
    }

    async fn until(&self, deadline: Duration, missing: impl Fn(&State) -> Vec<Mismatch>) -> Result<(), Violation> {
        let mut changes = self.changes.subscribe();
        let arrived = tokio::time::timeout(deadline, async {
            while !missing(&self.seen.lock()).is_empty() && !self.violated.is_cancelled() {
                if changes.changed().await.is_err() {
                    return;
                }
            }
        });
        let in_time = arrived.await.is_ok();
        let state = self.seen.lock();
        match (state.checker.violation(), in_time) {
            (Some(violation), _) => Err(violation.clone()),
            (None, true) => Ok(()),
            (None, false) => Err(unsettled(&state.checker, &missing(&state), deadline)),
        }
    }
}

fn unsettled(checker: &Checker, mismatches: &[Mismatch], deadline: Duration) -> Violation {
    let what: Vec<&str> = mismatches.iter().map(|mismatches| mismatches.what.as_str()).collect();
    let history =
        mismatches.iter().flat_map(|mismatches| checker.history_of(&mismatches.service, &mismatches.ips)).collect();
    Violation { rule: Invariant::Convergence, what: format!("after {deadline:?}: {}", what.join("; ")), history }
}

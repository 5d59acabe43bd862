//! Runs the controller: reads the source, reconciles, writes statuses, publishes events.

mod args;
mod backoff;
mod leadership;
mod reconciler;
mod unserved;

use std::net::Ipv6Addr;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};

pub use args::{ControllerArgs, RunError};
use ferrolb_daemon::metrics::WATCH_FAILURES;
use ferrolb_daemon::{Probes, Readiness, Watchdog};
use ferrolb_source::{Cluster, Location, Source, SourceError, WriteError, Writer, configured_namespace, directory};
use ferrolb_source::{
    Component,
    kubernetes::{self, Identity},
};
use futures::FutureExt;
use futures::future::BoxFuture;
use futures::stream::{FuturesUnordered, StreamExt};
use leadership::{Leadership, Transition};
use prometheus::Registry;
use reconciler::{Reconciler, Write};
use tokio::sync::watch;
use tokio::time::MissedTickBehavior;
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;

use crate::assignments::StatusWrite;
use crate::clock::now;
use crate::failure::{self, FailureContext};
use crate::lease::{Elector, Tenure};
use crate::metrics::Metrics;
use crate::secure_serving::secure_serving;
use crate::webhook::{WebhookMode, Webhooks, serve_webhooks};
use crate::{COMPONENT, gossip_key};

/// Interval of [`Reconciler::tick`].
const TICK: Duration = Duration::from_secs(5);
/// Time for which a Service that is in no manifest any more keeps its addresses. The write of its file may have failed.
const VANISHED_FOR: Duration = Duration::from_secs(3600);
/// Longest time between two iterations of the main loop, which the watchdog counts.
const HEARTBEAT_INTERVAL: Duration = Duration::from_secs(1);
/// Time to wait for the Lease at startup; enough to acquire a free one.
const INITIAL_LEASE_WAIT: Duration = Duration::from_secs(1);

/// Assigns addresses once. Returns a sentence for each skipped object and each non-fatal problem.
///
/// # Errors
/// [`RunError::Refused`] if the configuration is invalid; nothing is written then.
pub async fn once(args: &ControllerArgs) -> Result<Vec<String>, RunError> {
    let Location::Directory(path) = args.source.parse()? else { return Err(RunError::OnceNeedsDirectory) };
    let writer = Writer::directory(&path);
    // Lock before reading, or later writes of another controller would be missed.
    if path.is_dir() {
        writer.become_controller().map_err(RunError::Lock)?;
    }
    let cluster = directory::load(&path, configured_namespace(args.namespace.clone()).as_deref())?;
    let mut reconciler = Reconciler::new(args.class(), Metrics::new(&Registry::new())?);
    reconciler.assignments.disable_grace_periods();
    reconciler.configure(&cluster);
    if !reconciler.errors().is_empty() {
        return Err(RunError::Refused(reconciler.errors().to_vec()));
    }
    reconciler.reconcile(&cluster, now());
    let mut result = Ok(());
    while let Some(write) = reconciler.next_write(0, now()) {
        let (write, written) = perform(&writer, write).await;
        if written.is_ok() {
            reconciler.finish(&write, Ok(()), now());
        }
        result = result.and(written);
    }
    result = result.and(clean_up(&reconciler, &writer, &cluster));
    for event in reconciler.take_events() {
        result = result.and(writer.event(&event));
    }
    result?;
    Ok(reconciler.remarks())
}

/// Runs until `shutdown`.
///
/// # Errors
/// A flag is invalid, a port is in use, or the source cannot be used.
pub async fn run(args: &ControllerArgs, tasks: &TaskTracker, shutdown: CancellationToken) -> Result<(), RunError> {
    for (name, value) in args.ignored.given() {
        tracing::info!(name, value, "MetalLB flag accepted and ignored");
    }
    match args.source.parse()? {
        Location::Directory(path) => on_directory(args, &path, tasks, &shutdown).await,
        Location::Kubernetes => on_kubernetes(args, tasks, &shutdown).await,
    }
}

async fn on_directory(
    args: &ControllerArgs,
    path: &Path,
    tasks: &TaskTracker,
    shutdown: &CancellationToken,
) -> Result<(), RunError> {
    let namespace = configured_namespace(args.namespace.clone());
    let source = ferrolb_source::open_directory(path, namespace, Component::Controller, tasks, shutdown.clone())?;
    source.writer.become_controller().map_err(RunError::Lock)?;
    let (registry, watchdog, ready) = (Registry::new(), Watchdog::start()?, Readiness::default());
    let reconciler = Reconciler::new(args.class(), Metrics::new(&registry)?);
    let probes = Probes { ready: ready.clone(), watchdog: watchdog.clone(), ..Probes::default() };
    ferrolb_daemon::serve(&args.daemon, registry, probes, tasks, shutdown).await?;
    let leadership = Leadership::new(None, source.refresh.clone());
    Controller::new(reconciler, source, leadership, ready).run(&watchdog, shutdown).await;
    Ok(())
}

async fn on_kubernetes(
    args: &ControllerArgs,
    tasks: &TaskTracker,
    shutdown: &CancellationToken,
) -> Result<(), RunError> {
    let client = kubernetes::client(args.kubeconfig.as_deref()).await.map_err(SourceError::from)?;
    let namespace = kubernetes::namespace(configured_namespace(args.namespace.clone()));
    tasks.spawn(gossip_key::ensure(args.gossip_key.clone(), client.clone(), namespace.clone(), shutdown.clone()));
    let (assigns, webhooks) = (Readiness::default(), Readiness::default());
    let ready = Readiness::with([assigns.clone(), webhooks.clone()]);
    ready.set(true);
    let watchdog = Watchdog::start()?;
    let probes = Probes { ready, watchdog: watchdog.clone(), ..Probes::default() };
    let registry = Registry::new();
    let reconciler = Reconciler::new(args.class(), Metrics::new(&registry)?);
    let serving = secure_serving(&args.secure_serving, &args.webhook.tls, client.clone(), tasks, shutdown)?;
    let health = Ipv6Addr::UNSPECIFIED.into();
    ferrolb_daemon::serve_secure(&args.daemon, serving, health, registry.clone(), probes, tasks, shutdown).await?;
    let mode = args.webhook.webhook_mode;
    let release = CancellationToken::new();
    let (leader, tenure) = match mode {
        WebhookMode::OnlyWebhook => (None, None),
        WebhookMode::Enabled | WebhookMode::Disabled => {
            let elector = Elector::new(client.clone(), &namespace, &args.lease_name, &args.lease_identity());
            (Some(elector.holder()), Some(compete(elector, tasks, &release, shutdown).await))
        }
    };
    let (pod, node_summaries) = (args.pod_name.clone(), args.node_summaries);
    let identity = Identity { component: COMPONENT.to_owned(), pod, node_summaries, ..Identity::default() };
    let component = Component::Controller;
    let source =
        ferrolb_source::open_kubernetes(&client, component, identity, namespace.clone(), tasks, shutdown.clone());
    let failures = source.failure_count();
    let help = "Watches that failed and were restarted";
    registry.register(ferrolb_daemon::observable_counter(WATCH_FAILURES, help, failures)?)?;
    if let (true, Some(leader), Some(tenure)) = (args.failure.fail_endpoints, leader, tenure.clone()) {
        let context = FailureContext {
            client: client.clone(),
            tenure,
            leader,
            cluster: source.cluster.clone(),
            writer: source.writer.clone(),
            namespace: namespace.clone(),
        };
        failure::spawn(&args.failure, context, &registry, tasks, shutdown.clone())?;
    }
    if let Some(tenure) = tenure.clone() {
        let summaries = source.writer.clone().keep_node_summaries(move || tenure.borrow().is_valid(now()));
        tasks.spawn(shutdown.clone().run_until_cancelled_owned(summaries));
    }
    if mode == WebhookMode::Disabled {
        webhooks.set(true);
    } else {
        let requests = reconciler.metrics.webhook_requests.clone();
        let handler = Webhooks::new(namespace, args.class(), source.cluster.clone(), requests);
        serve_webhooks(&args.webhook, client, handler, webhooks, tasks, shutdown).await?;
    }
    if tenure.is_none() {
        assigns.set(true);
        shutdown.cancelled().await;
        return Ok(());
    }
    let leadership = Leadership::new(tenure, source.refresh.clone());
    Controller::new(reconciler, source, leadership, assigns).run(&watchdog, shutdown).await;
    // No write is in flight any more: the next leader need not wait for the Lease to expire.
    release.cancel();
    Ok(())
}

/// Competes for the Lease until `release`. Waits briefly for the Lease: a process that acquires it before its first list need not
/// list twice.
async fn compete(
    elector: Elector,
    tasks: &TaskTracker,
    release: &CancellationToken,
    shutdown: &CancellationToken,
) -> watch::Receiver<Tenure> {
    let mut tenure = elector.spawn(tasks, release.clone());
    let first = tenure.wait_for(|tenure| tenure.deadline().is_some());
    tokio::select! {
        biased;
        () = shutdown.cancelled() => {}
        _ = tokio::time::timeout(INITIAL_LEASE_WAIT, first) => {}
    }
    tenure
}

/// A finished write and its result.
type WriteResult = (Write, Result<(), WriteError>);

/// Connects the [`Reconciler`] to the source, the clock and the Lease.
struct Controller {
    reconciler: Reconciler,
    source: Source,
    leadership: Leadership,
    ready: Readiness,
    /// Writes in flight.
    writes: FuturesUnordered<BoxFuture<'static, WriteResult>>,
}

// === impl Controller ===

impl Controller {
    fn new(reconciler: Reconciler, source: Source, leadership: Leadership, ready: Readiness) -> Self {
        Self { reconciler, source, leadership, ready, writes: FuturesUnordered::new() }
    }

    async fn run(&mut self, watchdog: &Watchdog, shutdown: &CancellationToken) {
        let iterations = Arc::new(AtomicU64::new(0));
        watchdog.watch("main loop", Arc::downgrade(&iterations), || {});
        self.source_changed();
        let mut ticks = tokio::time::interval(TICK);
        ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
        loop {
            iterations.fetch_add(1, Ordering::Relaxed);
            let cluster = Arc::clone(&self.source.cluster.borrow());
            if self.follow_lease(&cluster) {
                self.reconcile(&cluster);
            }
            self.start_writes();
            let deadline = self.reconciler.next_deadline(now());
            tokio::select! {
                biased;
                () = shutdown.cancelled() => return self.finish_writes().await,
                Some((write, result)) = self.writes.next(), if !self.writes.is_empty() => {
                    self.reconciler.finish(&write, result.as_ref().copied(), now());
                    self.publish_events();
                }
                changed = self.source.cluster.changed() => {
                    if changed.is_err() { return }
                    self.source_changed();
                }
                () = self.leadership.changed() => {}
                _ = ticks.tick(), if self.leadership.is_leading() => {
                    self.reconciler.tick(now());
                    self.publish_events();
                    if !cluster.vanished.is_empty() {
                        self.clean_up(&cluster);
                    }
                }
                () = tokio::time::sleep(HEARTBEAT_INTERVAL) => {}
                () = sleep_until(deadline), if deadline.is_some() => {
                    if self.reconciler.handle_deadline(now()) {
                        self.reconcile(&cluster);
                    }
                }
            }
        }
    }

    /// Waits for the writes in flight, which must end before the next leader starts.
    async fn finish_writes(&mut self) {
        while let Some((write, result)) = self.writes.next().await {
            self.reconciler.finish(&write, result.as_ref().copied(), now());
        }
        self.publish_events();
    }

    fn source_changed(&mut self) {
        let cluster = Arc::clone(&self.source.cluster.borrow_and_update());
        self.reconciler.configure(&cluster);
        self.ready.set(self.reconciler.is_ready());
        self.follow_lease(&cluster);
        self.reconcile(&cluster);
    }

    /// Applies a change of the leadership. Returns whether this controller has become the leader.
    fn follow_lease(&mut self, cluster: &Cluster) -> bool {
        match self.leadership.update(cluster) {
            None => return false,
            Some(Transition::StartedLeading) => self.reconciler.start_leading(),
            Some(Transition::StoppedLeading) => {
                self.reconciler.stop_leading();
                self.writes.clear();
            }
        }
        self.leadership.is_leading()
    }

    /// Assigns addresses and cleans up, as the leader.
    fn reconcile(&mut self, cluster: &Cluster) {
        if !self.leadership.is_leading() {
            // Only the leader publishes events.
            self.reconciler.take_events();
            return;
        }
        self.reconciler.reconcile(cluster, now());
        self.publish_events();
        self.clean_up(cluster);
    }

    fn clean_up(&mut self, cluster: &Cluster) {
        if let Err(error) = clean_up(&self.reconciler, &self.source.writer, cluster) {
            tracing::error!(error = ferrolb_daemon::error_chain(&error), "statuses of deleted objects not removed");
            self.reconciler.metrics.update_errors.inc();
            self.reconciler.backoff.failed(None, now());
        }
    }

    fn publish_events(&mut self) {
        for event in self.reconciler.take_events() {
            if let Err(error) = self.source.writer.event(&event) {
                tracing::debug!(error = ferrolb_daemon::error_chain(&error), "Kubernetes event not published");
                self.reconciler.metrics.update_errors.inc();
            }
        }
    }

    fn start_writes(&mut self) {
        while self.writes.len() < self.source.writer.concurrency() && self.leadership.may_write() {
            let Some(write) = self.reconciler.next_write(self.writes.len(), now()) else { return };
            let writer = self.source.writer.clone();
            self.writes.push(async move { perform(&writer, write).await }.boxed());
        }
    }
}

async fn perform(writer: &Writer, write: Write) -> WriteResult {
    let result = match &write {
        Write::Service(StatusWrite { key, version, status }) => writer.service_status(key, version, status).await,
        Write::Pool(key, status) => writer.pool_status(key, *status).await,
        Write::Configuration(state) => writer.configuration_state(state).await,
    };
    (write, result)
}

/// Removes the statuses of deleted objects, unless some objects cannot be read: those may still exist.
fn clean_up(reconciler: &Reconciler, writer: &Writer, cluster: &Cluster) -> Result<(), WriteError> {
    if !cluster.is_complete_for_allocation() || !reconciler.is_configured() {
        return Ok(());
    }
    let services = writer.retain_services(VANISHED_FOR, &|key| cluster.services.contains_key(key));
    services.and(writer.retain_pools(&|key| reconciler.has_pool(key)))
}

async fn sleep_until(deadline: Option<Instant>) {
    if let Some(deadline) = deadline {
        tokio::time::sleep_until(deadline.into()).await;
    }
}

//! The task that watches Leases and reports, asks the [`Quorum`], and fails endpoints.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Debug;
use std::sync::Arc;
use std::time::Duration;

use clap::Args;
use ferrolb_api::EventReason;
use ferrolb_api::v1alpha1::NodeHealthReport;
use ferrolb_config::ObjectRef;
use ferrolb_source::{Cluster, Event, EventType, Writer};
use futures::stream::{BoxStream, StreamExt, select};
use k8s_openapi::api::coordination::v1::Lease;
use k8s_openapi::api::core::v1::Pod;
use kube::api::{ListParams, ObjectMeta};
use kube::runtime::watcher;
use kube::{Api, Client, Resource};
use prometheus::{IntCounter, IntCounterVec, Registry};
use serde::de::DeserializeOwned;
use tokio::sync::watch;
use tokio::task::{AbortHandle, JoinSet};
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;

use super::pods::{Authority, PodUpdate, PodUpdater};
use super::{Input, NodeFailure, Quorum};
use crate::COMPONENT;
use crate::call::{TIMEOUT, timed};
use crate::clock::now;
use crate::lease::{LEASE_DURATION, Tenure};
use crate::metrics::FailureMetrics;
use crate::watch::events;

/// Namespace of the Leases of nodes.
const NODE_LEASES: &str = "kube-node-lease";
/// Kubernetes' default duration of a node's Lease.
const LEASE_SECONDS: i32 = 40;
/// Pause before the node of the leader is looked up again after an error.
const LOOKUP_RETRY: Duration = Duration::from_secs(1);

/// Flags for the endpoints of failed nodes.
#[derive(Debug, Clone, Args)]
pub struct FailureArgs {
    /// Fail the endpoints of nodes that most speakers report as dead, before Kubernetes does. Speakers need the flag,
    /// too.
    #[arg(long, env = "FERROLB_FAIL_ENDPOINTS", num_args = 0..=1, require_equals = true, default_value_t = false,
          default_missing_value = "true")]
    pub fail_endpoints: bool,
    /// Maximum percentage of unavailable nodes, including the node whose endpoints fail. One node is always allowed.
    #[arg(long, env = "FERROLB_FAIL_ENDPOINTS_MAX_UNAVAILABLE", value_name = "PERCENT", default_value_t = 34,
          value_parser = clap::value_parser!(u8).range(1..=100))]
    pub fail_endpoints_max_unavailable: u8,
}

/// The API client, cluster state and leadership that the failure controller works with.
#[derive(Clone)]
pub(crate) struct FailureContext {
    /// Client of the API server.
    pub(crate) client: Client,
    /// Tenure of this controller as the leader.
    pub(crate) tenure: watch::Receiver<Tenure>,
    /// The leader's pod, by the Lease.
    pub(crate) leader: watch::Receiver<Option<String>>,
    /// The state of the cluster, for its Services.
    pub(crate) cluster: watch::Receiver<Arc<Cluster>>,
    /// Publishes events.
    pub(crate) writer: Writer,
    /// Namespace of the controllers and of the reports.
    pub(crate) namespace: String,
}

/// The controller that fails the endpoints of unreachable nodes.
struct FailureController {
    context: FailureContext,
    quorum: Quorum,
    failures: IntCounter,
    prevented: IntCounterVec,
    /// The node of the leader. Looked up in advance: after a node failure the call would cost time, or fail too.
    node_of_leader: watch::Receiver<Option<String>>,
    /// Nodes whose Pods are being patched.
    updates: JoinSet<(NodeFailure, PodUpdate)>,
    /// The running updates by node name, to abort them when the node recovers.
    aborts: BTreeMap<String, (NodeFailure, AbortHandle)>,
}

/// Fails the endpoints of failed nodes until `shutdown`.
///
/// # Errors
/// A metric name is already registered.
pub(crate) fn spawn(
    args: &FailureArgs,
    context: FailureContext,
    registry: &Registry,
    tasks: &TaskTracker,
    shutdown: CancellationToken,
) -> prometheus::Result<()> {
    let FailureMetrics { failures, prevented } = FailureMetrics::new(registry)?;
    let quorum = Quorum::new(now(), args.fail_endpoints_max_unavailable);
    let (updates, aborts) = (JoinSet::new(), BTreeMap::new());
    let (publish, node_of_leader) = watch::channel(None);
    tasks.spawn(shutdown.clone().run_until_cancelled_owned(context.clone().follow_leader(publish)));
    let controller = FailureController { context, quorum, failures, prevented, node_of_leader, updates, aborts };
    tasks.spawn(shutdown.run_until_cancelled_owned(controller.run()));
    Ok(())
}

// === impl FailureContext ===

impl FailureContext {
    /// Looks up the node of each leader.
    async fn follow_leader(mut self, node: watch::Sender<Option<String>>) {
        let pods = Api::<Pod>::namespaced(self.client.clone(), &self.namespace);
        loop {
            let leader = self.leader.borrow_and_update().clone();
            let found = match &leader {
                None => Ok(None),
                Some(pod) => {
                    let named = ListParams::default().fields(&format!("metadata.name={pod}"));
                    let pods = timed(format!("find the node of Pod {pod}"), TIMEOUT, pods.list(&named)).await;
                    pods.map(|pods| pods.items.into_iter().find_map(|pod| pod.spec?.node_name))
                }
            };
            match found {
                Ok(found) => {
                    tracing::debug!(leader, node = found, "node of the leader");
                    node.send_replace(found);
                    if self.leader.changed().await.is_err() {
                        return;
                    }
                }
                Err(error) => {
                    let error = ferrolb_daemon::error_chain(&error);
                    tracing::warn!(error, "cannot look up the node of the leader; retrying");
                    tokio::time::sleep(LOOKUP_RETRY).await;
                }
            }
        }
    }
}

// === impl FailureController ===

impl FailureController {
    async fn run(mut self) {
        let client = &self.context.client;
        let leases = watch_kind(Api::namespaced(client.clone(), NODE_LEASES), lease, Input::LeaseGone);
        let reports = Api::namespaced(client.clone(), &self.context.namespace);
        let mut changes = select(leases, watch_kind(reports, report, Input::ReportGone));
        loop {
            tokio::select! {
                Some(Ok((failure, update))) = self.updates.join_next() => self.finished(&failure, &update),
                Ok(()) = self.node_of_leader.changed() => {}
                inputs = changes.next() => {
                    let Some(inputs) = inputs else { return };
                    for input in inputs {
                        self.quorum.handle(now(), input);
                    }
                }
            }
            self.abort_recovered();
            self.decide();
        }
    }

    /// Stops patching the Pods of nodes that have recovered.
    fn abort_recovered(&mut self) {
        let running = std::mem::take(&mut self.aborts).into_iter().filter(|(_, (_, task))| !task.is_finished());
        let (down, recovered): (BTreeMap<_, _>, BTreeMap<_, _>) =
            running.partition(|(node, _)| self.quorum.is_still_down(now(), node));
        self.aborts = down;
        for (failure, task) in recovered.into_values() {
            task.abort();
            self.failures.inc();
            self.publish(
                &failure,
                EventReason::EndpointsFailed,
                "it recovered while its pods were being made not ready: the remaining pods are unchanged",
            );
        }
    }

    /// Fails the endpoints of nodes: as the leader, or as a standby while the leader is on a failed node and its Lease has not
    /// expired. In that case all standbys act, which does no harm.
    fn decide(&mut self) {
        let now = now();
        let (failures, authority) = if self.context.tenure.borrow().is_valid(now) {
            (self.quorum.decide(now), Authority::Leader(self.context.tenure.clone()))
        } else if let Some(node_of_leader) = self.node_of_leader.borrow().as_deref() {
            let failures = self.quorum.decide_as_standby(now, node_of_leader);
            (failures, Authority::VacantUntil(now + LEASE_DURATION))
        } else {
            return;
        };
        for failure in failures {
            self.act(failure, &authority);
        }
    }

    fn act(&mut self, failure: NodeFailure, authority: &Authority) {
        if let Some(guard) = failure.guard {
            self.prevented.with_label_values(&[guard.as_str()]).inc();
            self.publish(
                &failure,
                EventReason::EndpointsNotFailed,
                &format!("its endpoints are left to Kubernetes: {guard}"),
            );
            return;
        }
        let cluster = Arc::clone(&self.context.cluster.borrow());
        let served = cluster.services.iter().filter(|(_, service)| service.load_balancer);
        let updater = PodUpdater {
            client: self.context.client.clone(),
            authority: authority.clone(),
            node: failure.node.clone(),
            down: self.quorum.reported(now()),
            served: served.map(|(key, _)| Arc::clone(&key.namespace)).collect(),
        };
        let known = failure.clone();
        let task = self.updates.spawn(async move { (failure, updater.run().await) });
        self.aborts.insert(known.node.clone(), (known, task));
    }

    fn finished(&self, failure: &NodeFailure, update: &PodUpdate) {
        self.failures.inc();
        let mut outcome = format!("{} of its pods were made not ready", update.updated);
        if update.spared > 0 {
            outcome = format!("{outcome}, {} were left ready as they have no replacement or no Service", update.spared);
        }
        if let Some(error) = &update.error {
            outcome = format!("{outcome}, others could not be: {error}");
        }
        self.publish(failure, EventReason::EndpointsFailed, &outcome);
    }

    fn publish(&self, failure: &NodeFailure, reason: EventReason, outcome: &str) {
        let NodeFailure { node, votes, speakers, .. } = failure;
        let message = format!("{votes} of {speakers} speakers reach neither its speaker nor its address; {outcome}");
        tracing::warn!(node, reason = reason.as_str(), message);
        let object = ObjectRef::new("Node", "", node.as_str());
        let event = Event { event_type: EventType::Warning, reason, message, object, source: COMPONENT, details: None };
        if let Err(error) = self.context.writer.event(&event) {
            tracing::debug!(error = ferrolb_daemon::error_chain(&error), "Kubernetes event not published");
        }
    }
}

/// Watches all objects of one kind. After an interruption the kind is listed again; objects that are not in the list are reported
/// as deleted.
fn watch_kind<K>(api: Api<K>, applied: fn(K) -> Input, deleted: fn(String) -> Input) -> BoxStream<'static, Vec<Input>>
where
    K: Resource<DynamicType = ()> + Clone + DeserializeOwned + Debug + Send + 'static,
{
    let (mut known, mut listed) = (BTreeSet::new(), BTreeSet::new());
    let name = |object: &K| object.meta().name.clone().unwrap_or_default();
    let inputs = events(api, watcher::Config::default()).map(move |event| match event {
        watcher::Event::Init => {
            listed.clear();
            Vec::new()
        }
        watcher::Event::InitApply(object) => {
            listed.insert(name(&object));
            vec![applied(object)]
        }
        watcher::Event::InitDone => {
            let before = std::mem::replace(&mut known, std::mem::take(&mut listed));
            before.difference(&known).cloned().map(deleted).collect()
        }
        watcher::Event::Apply(object) => {
            known.insert(name(&object));
            vec![applied(object)]
        }
        watcher::Event::Delete(object) => {
            known.remove(&name(&object));
            vec![deleted(name(&object))]
        }
    });
    inputs.boxed()
}

fn lease(lease: Lease) -> Input {
    let (node, version) = identity(lease.metadata);
    let seconds = lease.spec.and_then(|spec| spec.lease_duration_seconds).unwrap_or(LEASE_SECONDS);
    Input::Lease { node, version, duration: Duration::from_secs(seconds.unsigned_abs().into()) }
}

fn report(report: NodeHealthReport) -> Input {
    let (speaker, version) = identity(report.metadata);
    let unreachable = report.spec.unreachable.into_iter().map(|unreachable| unreachable.node).collect();
    Input::Report { speaker, version, unreachable }
}

fn identity(metadata: ObjectMeta) -> (String, String) {
    (metadata.name.unwrap_or_default(), metadata.resource_version.unwrap_or_default())
}

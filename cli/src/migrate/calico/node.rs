//! The move of one node to the speaker or to BIRD.
//!
//! One write changes the label and stores the baseline. Kubernetes and the speaker do the rest, so the node gets a daemon even if this
//! process ends. Only a return without the agent's copy needs a second write, which deletes the agent's pod.
//!
//! A move that fails is reverted after half of the restart time; the other half is for the former daemon to start.

use std::time::Duration;

use ferrolb_api::labels::{BGP_DAEMON, DAEMON_FERROLB, DAEMON_TAKING_OVER};
use ferrolb_speaker::admin::{Daemon, Takeover};
use jiff::{SignedDuration, Timestamp};
use k8s_openapi::api::core::v1::{Node, Pod};
use kube::ResourceExt;
use serde_json::json;

use super::agent::{AGENT, COPY};
use super::baseline::{ANNOTATION, Baseline, blocks_of};
use super::bird;
use super::checks::{Cluster, running_since};
use super::inventory::{has_left_bird, is_copy};
use super::plan::set_label;
use crate::migrate::objects::{Change, Verb, is_node_ready, reference};
use crate::migrate::wait::{CHECK_INTERVAL, clock, indented, wait_until};
use crate::output::{Failure, remark};
use crate::speakers::{ExecError, is_ready};

/// Number of other nodes whose routes to a node are compared.
const OTHER_NODES: usize = 16;
/// Least time for a move to be verified, also by a run that begins long after it.
const SHORTEST_WAIT: Duration = Duration::from_secs(15);
/// Time after which a running agent has a listening BIRD. BIRD 1 does not try again if it has found its port taken.
const LISTENS_WITHIN: SignedDuration = SignedDuration::from_secs(30);
/// Time for a BIRD that cannot finish its start to receive the routes of its peers.
const RECEIVES_WITHIN: Duration = Duration::from_secs(5);

/// A node whose daemon changes.
pub(super) struct Move<'a> {
    cluster: Cluster<'a>,
    node: &'a Node,
    name: String,
    baseline: Baseline,
}

// === impl Move ===

impl<'a> Move<'a> {
    /// Takes the baseline of a node, unless an earlier run has.
    pub(super) async fn new(cluster: Cluster<'a>, node: &'a Node, state: &Takeover) -> Self {
        let name = node.name_any();
        if let Some(baseline) = Baseline::of(node) {
            return Self { cluster, node, name, baseline };
        }

        let mut baseline = Baseline::new(state);
        let live = cluster.inventory.nodes.iter().filter(|node| is_node_ready(node)).map(ResourceExt::name_any);
        let others = live.filter(|other| *other != name && !state.down.contains_key(other)).take(OTHER_NODES);
        for (other, state) in cluster.states(others).await {
            baseline.elsewhere.insert(other, blocks_of(&name, &state));
        }
        Self { cluster, node, name, baseline }
    }

    /// Gives the node to the speaker. If the speaker fails, the node returns to BIRD.
    pub(super) async fn leave_bird(mut self) -> Result<(), Failure> {
        if !has_left_bird(self.node) || Baseline::of(self.node).is_none() {
            self.begin(Some(DAEMON_TAKING_OVER)).await?;
        }

        let Err(missing) = self.await_speaker().await else {
            if let Ok(state) = self.cluster.state(&self.name).await {
                for peer in self.baseline.lost_peers(&state) {
                    remark(format_args!("warning: {peer} is down, so its session with {} is not verified", self.name));
                }
            }
            return self.end(Some(DAEMON_FERROLB)).await;
        };

        let failure = format!("{} cannot move to ferrolb:{missing}", self.name);
        remark(format_args!("{}: the move has failed; returning the node to BIRD", self.name));
        let outcome = match self.revert().await {
            Ok(()) => "the node is back with BIRD".to_owned(),
            Err(error) => format!("its return to BIRD is not complete: {error}"),
        };
        Err(Failure::Failed(format!("{failure}\n{outcome}\nno further node was moved")))
    }

    /// Gives the node to BIRD, without waiting for it.
    pub(super) async fn begin_return(&mut self) -> Result<(), Failure> {
        if has_left_bird(self.node) || Baseline::of(self.node).is_none() {
            self.begin(self.cluster.inventory.label_for_bird()).await?;
        }
        self.replace_old_pod().await
    }

    /// Gives the node to BIRD. If BIRD fails, a speaker that has served the node gets it again.
    pub(super) async fn return_to_bird(mut self, had_speaker: bool) -> Result<(), Failure> {
        let label = self.cluster.inventory.label_for_bird();
        self.begin_return().await?;
        if !is_node_ready(self.node) {
            remark(format_args!("{} is not ready, and will come back with BIRD", self.name));
            return self.end(label).await;
        }

        let limit = if had_speaker { self.time_left() } else { self.cluster.options.timeout() };
        let Err(failure) = self.await_bird(limit).await else {
            self.await_recovery().await?;
            return self.end(label).await;
        };

        let outcome = if had_speaker {
            self.end(Some(DAEMON_FERROLB)).await?;
            // Without the copy, the label does not end BIRD. The speaker has the port before the next pod starts.
            for pod in self.pods().await?.iter().filter(|pod| !is_copy(pod)) {
                self.delete(pod).await?;
            }
            "the speaker has the node again"
        } else {
            self.end(label).await?;
            "the node stays with BIRD; see its pod"
        };
        Err(Failure::Failed(format!("{} cannot return to BIRD: {failure}\n{outcome}", self.name)))
    }

    async fn revert(&mut self) -> Result<(), Failure> {
        let label = self.cluster.inventory.label_for_bird();
        self.begin(label).await?;
        self.replace_old_pod().await?;
        let returned = self.await_bird(Duration::from_secs(self.baseline.restart_time)).await;
        self.end(label).await?;
        returned
    }

    async fn begin(&mut self, label: Option<&str>) -> Result<(), Failure> {
        self.baseline.began = Timestamp::now();
        self.baseline.old_pod = self.cluster.inventory.pod(&self.name).and_then(ResourceExt::uid);
        let annotations = json!({ ANNOTATION: json!(self.baseline).to_string() });
        let fields = json!({ "metadata": { "labels": { BGP_DAEMON: label }, "annotations": annotations } });
        self.write(&Change::new(&reference(self.node), "", Verb::Merge(fields))).await
    }

    async fn end(&self, label: Option<&str>) -> Result<(), Failure> {
        self.write(&set_label(self.node, label, "")).await
    }

    /// Applies a change, again and again while the API server is away: the node may have no daemon without it.
    async fn write(&self, change: &Change) -> Result<(), Failure> {
        let apply = async || change.apply(self.cluster.client).await.map(|()| Vec::new());
        let written = wait_until(self.half_restart_time(), apply).await;
        written.map_err(|reasons| Failure::Failed(reasons.trim().to_owned()))
    }

    async fn delete(&self, pod: &Pod) -> Result<(), Failure> {
        self.write(&Change::new(&reference(pod), "", Verb::Delete)).await
    }

    fn half_restart_time(&self) -> Duration {
        Duration::from_secs(self.baseline.restart_time / 2).max(SHORTEST_WAIT)
    }

    /// The time until the move has to be reverted.
    fn time_left(&self) -> Duration {
        let elapsed = Timestamp::now().duration_since(self.baseline.began).unsigned_abs();
        let left = self.half_restart_time().saturating_sub(elapsed);
        left.max(SHORTEST_WAIT).min(self.cluster.options.timeout())
    }

    /// What the node lacks of its baseline with this daemon.
    async fn missing(&self, daemon: Daemon) -> Result<Vec<String>, Failure> {
        let state =
            self.cluster.state(&self.name).await.map_err(|error| Failure::Failed(error.message().to_owned()))?;
        if state.daemon != daemon {
            let running = match state.daemon {
                Daemon::None => "no BGP daemon runs",
                Daemon::Bird => "BIRD still has the BGP port",
                Daemon::Ferrolb => "the speaker still has the BGP port",
            };
            return Ok([vec![running.to_owned()], state.problems].concat());
        }

        let mut missing = self.baseline.missing(&state);
        if missing.is_empty() {
            let others = self.baseline.elsewhere.keys().filter(|other| !state.down.contains_key(*other));
            for (other, state) in self.cluster.states(others.cloned()).await {
                let blocks = self.baseline.elsewhere.get(&other).into_iter().flatten();
                let lost = blocks.filter(|block| !state.routes.contains_key(block));
                missing.extend(lost.map(|block| format!("{other} has no route to {block}")));
            }
        }
        Ok(missing)
    }

    /// Waits until the speaker has the node's sessions and routes, and the agent without BIRD is ready.
    async fn await_speaker(&self) -> Result<(), String> {
        let began = clock();
        let mut limit = self.time_left();
        loop {
            let pods = self.pods().await.unwrap_or_default();
            let has_agent = !pods.is_empty() && pods.iter().all(|pod| is_copy(pod) && is_ready(pod));
            wait_until(limit, async || self.missing(Daemon::Ferrolb).await).await?;
            if has_agent {
                return Ok(());
            }

            // While BGP works, the restart time does not limit the wait.
            if began.elapsed() > self.cluster.options.timeout() {
                return Err(indented(&[format!("the pod of {COPY} is not ready")]));
            }
            limit = self.half_restart_time();
            tokio::time::sleep(CHECK_INTERVAL).await;
        }
    }

    /// Waits until BIRD has the node's sessions, and replaces the pods that are in its way.
    async fn await_bird(&self, limit: Duration) -> Result<(), Failure> {
        // A speaker that hangs keeps the port. The next one hands the kernel's routes over.
        if matches!(self.cluster.state(&self.name).await, Err(ExecError::Failed(_)))
            && let Some(speaker) = self.cluster.inventory.read_speaker(self.cluster.client, &self.name).await?
        {
            self.delete(&speaker).await?;
        }

        let mut has_restarted = false;
        let check = async || {
            let pods = self.pods().await?;
            let is_new = |pod: &&Pod| !is_copy(pod) && pod.uid() != self.baseline.old_pod;
            let Some((pod, since)) = pods.iter().filter(is_new).find_map(|pod| Some((pod, running_since(pod)?))) else {
                return Ok(vec![format!("the pod of {AGENT} does not run")]);
            };

            match self.cluster.state(&self.name).await {
                Ok(state)
                    if state.daemon == Daemon::None
                        && !has_restarted
                        && Timestamp::now().duration_since(since) > LISTENS_WITHIN =>
                {
                    has_restarted = true;
                    self.delete(pod).await?;
                    Ok(vec!["BIRD does not listen".to_owned()])
                }
                Ok(state) if !state.peers.is_empty() => self.missing(Daemon::Bird).await,
                // Without a speaker's plan, only the agent's probe tells.
                Ok(_) | Err(_) if is_ready(pod) => Ok(Vec::new()),
                Ok(_) | Err(_) => Ok(vec![format!("the pod of {AGENT} is not ready")]),
            }
        };
        let waited = wait_until(limit, check).await;
        waited.map_err(|missing| Failure::Failed(format!("after {} s:{missing}", limit.as_secs())))
    }

    /// Waits until BIRD has the routes of its peers, so that the next of them may restart.
    async fn await_recovery(&self) -> Result<(), Failure> {
        let state = self.cluster.state(&self.name).await.unwrap_or_default();
        if state.peers.values().any(|peer| !peer.up) {
            tokio::time::sleep(RECEIVES_WITHIN).await;
            return Ok(());
        }

        let check = async || {
            for pod in self.pods().await? {
                if is_copy(&pod) || !is_ready(&pod) || bird::is_recovering(self.cluster.client, &pod).await {
                    return Ok(vec![format!("the pod of {AGENT} has not finished starting")]);
                }
            }
            Ok(Vec::new())
        };
        let waited = wait_until(self.cluster.options.timeout(), check).await;
        waited.map_err(|missing| Failure::Failed(format!("{} has BIRD again, but:{missing}", self.name)))
    }

    /// Deletes the agent's pod from before the move, which has no working BIRD.
    async fn replace_old_pod(&self) -> Result<(), Failure> {
        match self.cluster.inventory.pod(&self.name).filter(|pod| pod.uid() == self.baseline.old_pod) {
            Some(pod) => self.delete(pod).await,
            None => Ok(()),
        }
    }

    async fn pods(&self) -> Result<Vec<Pod>, Failure> {
        self.cluster.inventory.read_pods(self.cluster.client, Some(&self.name)).await
    }
}

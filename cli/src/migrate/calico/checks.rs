//! The checks before a node changes its BGP daemon. They ask speakers and BIRD, and change nothing.

use std::collections::{BTreeMap, BTreeSet};

use ferrolb_api::labels::BGP_DAEMON;
use ferrolb_speaker::admin::{Daemon, Takeover};
use futures::{StreamExt, stream};
use jiff::{SignedDuration, Timestamp};
use k8s_openapi::api::core::v1::Pod;
use kube::{Client, ResourceExt};

use super::agent::AGENT;
use super::inventory::{Inventory, has_left_bird};
use super::plan::Steps;
use super::{Calico, bird};
use crate::migrate::objects::is_node_ready;
use crate::migrate::wait::ANSWER_TIMEOUT;
use crate::speakers::{CONCURRENCY, ExecError, exec, is_ready, speaker};

/// Time after which an agent no longer counts as starting. BIRD waits for its peers for 240 s at most.
const STARTS_WITHIN: SignedDuration = SignedDuration::from_secs(270);

/// A cluster, as it was read last.
#[derive(Clone, Copy)]
pub(super) struct Cluster<'a> {
    pub(super) client: &'a Client,
    pub(super) inventory: &'a Inventory,
    pub(super) options: &'a Calico,
}

// === impl Cluster ===

impl Cluster<'_> {
    /// The state of a node according to its speaker.
    pub(super) async fn state(self, node: &str) -> Result<Takeover, ExecError> {
        let pod = self.inventory.read_speaker(self.client, node).await;
        let Some(pod) = pod.map_err(|failure| ExecError::Failed(failure.to_string()))? else {
            return Err(ExecError::Failed(
                "it has no speaker; check speaker.nodeSelector and speaker.affinity of the chart".to_owned(),
            ));
        };

        let answer = exec(self.client, &speaker(&pod), &["bgp", "takeover"].map(str::to_owned), ANSWER_TIMEOUT)
            .await
            .map_err(|error| ExecError::Failed(format!("its speaker does not answer: {}", error.message())))?;
        let mut state: Takeover =
            serde_json::from_value(answer).map_err(|error| ExecError::Failed(error.to_string()))?;
        if !is_ready(&pod) && state.problems.is_empty() {
            state.problems.push("its speaker is not ready; `ferrolb status` says why".to_owned());
        }
        Ok(state)
    }

    /// The states of the nodes whose speakers answer.
    pub(super) async fn states(self, nodes: impl Iterator<Item = String>) -> BTreeMap<String, Takeover> {
        let ask = async |node: String| self.state(&node).await.ok().map(|state| (node, state));
        let answers: Vec<_> = stream::iter(nodes).map(ask).buffered(CONCURRENCY).collect().await;
        answers.into_iter().flatten().collect()
    }

    /// The state of a node, with every reason why it cannot leave BIRD.
    pub(super) async fn compare(self, node: &str) -> Takeover {
        let mut state = match self.state(node).await {
            Ok(state) => state,
            Err(error) => return Takeover { problems: vec![error.message().to_owned()], ..Takeover::default() },
        };
        let has_left = self.inventory.node(node).is_some_and(has_left_bird);
        if !state.problems.is_empty() || state.daemon == Daemon::Ferrolb || has_left {
            return state;
        }

        match self.inventory.pod(node) {
            _ if !self.inventory.agent.runs_bird() => state.problems.push(format!(
                "new pods of {AGENT} have no BIRD, so the node could not return; first run this command with --rollback --apply"
            )),
            Some(pod) if state.daemon == Daemon::Bird => self.compare_routers(pod, &mut state).await,
            Some(_) | None => state.problems.push(format!("BIRD does not listen, so there is nothing to compare; see its {AGENT} pod")),
        }
        state
    }

    /// Adds the differences of all nodes that are to leave BIRD. Nodes that have just died are left out.
    pub(super) async fn check_forward(self, steps: &mut Steps, copies_secrets: bool) {
        // The first step would end the BIRD of a node that was labelled by hand, unchecked.
        if self.inventory.agent.runs_bird() && !self.inventory.agent.is_prepared() {
            let labelled = self.inventory.nodes.iter().filter(|node| has_left_bird(node)).map(ResourceExt::name_any);
            for (node, state) in self.states(labelled).await {
                if state.daemon == Daemon::Bird {
                    steps
                        .problems
                        .push(format!("{node} has the label {BGP_DAEMON}, but still runs BIRD; remove the label"));
                }
            }
        }

        let states: Vec<_> =
            stream::iter(&steps.nodes).map(|node| self.compare(node)).buffered(CONCURRENCY).collect().await;
        let down: BTreeSet<_> = states.iter().flat_map(|state| state.down.keys()).collect();
        for (node, state) in std::mem::take(&mut steps.nodes).into_iter().zip(&states) {
            if down.contains(&node) {
                steps.notes.push(format!("{node} is down, so it keeps BIRD for now"));
                continue;
            }
            if self.is_starting(&node).await {
                steps.notes.push(format!("{node}: its BIRD is starting; the node is compared before it moves"));
            } else if copies_secrets && state.lacks_only_secrets {
                steps.notes.push(format!(
                    "{node}: its speaker lacks the Secrets; to compare it now, first run --apply --only-secrets"
                ));
            } else {
                steps.problems.extend(state.problems.iter().map(|problem| format!("{node}: {problem}")));
                steps.notes.extend(state.notes.iter().map(|note| format!("{node}: {note}")));
            }
            steps.nodes.push(node);
        }
    }

    /// One sentence for each live node whose agent is starting.
    ///
    /// Such a BIRD has not advertised its routes yet. If it ended now, its peers would drop those of its predecessor (RFC 4724 section 4.2),
    /// and if a peer restarted now, it would not wait for that peer's routes.
    pub(super) async fn starting_agents(self) -> Vec<String> {
        let mut starting = Vec::new();
        for node in self.inventory.nodes.iter().filter(|node| is_node_ready(node)) {
            let has_copy = has_left_bird(node) && self.inventory.agent.is_prepared();
            if !has_copy && self.is_starting(&node.name_any()).await {
                starting.push(format!(
                    "{AGENT} on {} is starting (with BIRD, that takes 240 s while a peer is down)",
                    node.name_any()
                ));
            }
        }
        starting
    }

    async fn is_starting(self, node: &str) -> bool {
        let Some(pod) = self.inventory.pod(node).filter(|pod| pod.metadata.deletion_timestamp.is_none()) else {
            // Or the agent is not meant to run there.
            let daemon_set = &self.inventory.agent.daemon_set;
            let status = daemon_set.status.clone().unwrap_or_default();
            return status.observed_generation != daemon_set.metadata.generation
                || status.number_ready < status.desired_number_scheduled;
        };
        let since = running_since(pod).or(pod.creation_timestamp().map(|time| time.0)).unwrap_or_default();
        Timestamp::now().duration_since(since) < STARTS_WITHIN
            && (!is_ready(pod) || bird::is_recovering(self.client, pod).await)
    }

    /// Compares what BIRD has agreed with routers, and advertises to them.
    async fn compare_routers(self, pod: &Pod, state: &mut Takeover) {
        let Takeover { peers, problems, notes, unready, .. } = state;
        for (router, planned) in peers.iter().filter(|(_, peer)| peer.node.is_none() && peer.up) {
            let session = match bird::session(self.client, pod, *router).await {
                Ok(Some(session)) => session,
                Ok(None) => {
                    notes.push(format!(
                        "BIRD shows no session with {router}, so what it advertises there is not compared"
                    ));
                    continue;
                }
                Err(error) => {
                    notes.push(format!(
                        "what BIRD advertises to {router} is not compared, because birdcl fails: {}",
                        error.message()
                    ));
                    continue;
                }
            };

            if !session.has_graceful_restart && !self.options.without_graceful_restart {
                problems.push(format!(
                    "the router {router} has no graceful restart, so it loses the node's routes for some seconds; enable graceful restart \
                     there, or accept the gap with --without-graceful-restart"
                ));
            }
            if let Some((actual, expected)) =
                session.asn.zip(planned.asn).filter(|(actual, expected)| actual != expected)
            {
                problems.push(format!(
                    "the router {router} has AS {actual}, and the speaker would expect AS {expected}; check the BGPPeer"
                ));
            }
            for prefix in session.prefixes.difference(&planned.prefixes) {
                if let Some(service) = unready.get(prefix) {
                    notes.push(format!("the speaker advertises {prefix} to {router} only once Service {service} has a ready pod for this node"));
                    continue;
                }
                problems.push(format!(
                    "BIRD advertises {prefix} to {router}, and the speaker would not; `ferrolb plan` names the rule"
                ));
            }
            for prefix in planned.prefixes.difference(&session.prefixes) {
                notes.push(format!("the speaker would also advertise {prefix} to {router}"));
            }
        }
    }
}

/// The start of the agent's container; `None`: it does not run.
pub(super) fn running_since(pod: &Pod) -> Option<Timestamp> {
    let container = pod.status.as_ref()?.container_statuses.as_ref()?.iter().find(|status| status.name == AGENT)?;
    Some(container.state.as_ref()?.running.as_ref()?.started_at.as_ref()?.0)
}

//! The results of a round of checks.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::net::IpAddr;
use std::sync::Arc;

use ferrolb_gossip::{Check, Facts, ImpairmentCause, NodeName, Scope, View};
use ferrolb_source::ObjectKey;
use ipnet::IpNet;
use thiserror::Error;

use crate::network::Obstacle;

/// The addresses of some pods, by their node.
pub type PodsByNode = BTreeMap<NodeName, BTreeSet<IpAddr>>;

/// The results after a round. Only `passes` and `failures` rank the node. A check that is in neither has no result.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct CheckReport {
    /// The checks that pass.
    pub passes: BTreeSet<Check>,
    /// The checks that fail.
    pub failures: BTreeSet<Check>,
    /// Whether these are the first results. The node has no clients to keep yet, so its failures are confirmed at once.
    pub is_first: bool,

    /// The reason why the node makes no dry runs of Services.
    pub obstacle: Option<Obstacle>,
    /// The ports whose dry runs fail.
    pub failed_runs: Vec<FailedRun>,
    /// Whether a filter drops a dry run, perhaps on purpose, so that the filter has no result.
    pub is_refused: bool,
    /// The podCIDRs of this node that its firewall closes.
    pub filtered_pods: Vec<IpNet>,
    /// The [awaited Services](crate::Node::awaited_services) that kube-proxy serves.
    pub newly_translated: BTreeSet<ObjectKey>,

    /// The routes to the pods of two other nodes, in each family. The other members compare theirs with these.
    pub pod_routes: BTreeSet<IpNet>,
    /// The nodes to whose endpoints this node has no route, while it has routes to those of others.
    pub unrouted_nodes: BTreeSet<Arc<str>>,
    /// The pods to which this node lacks a route, and that miss its pings, by namespace.
    pub unrouted_pods: BTreeMap<Arc<str>, PodsByNode>,
    /// The addresses of this node in the tunnels that lead to pods.
    pub tunnel_addresses: BTreeSet<IpAddr>,

    /// The nodes that the probe through the pod network does not reach, by the cause.
    pub unreached_nodes: BTreeMap<ImpairmentCause, BTreeSet<NodeName>>,
    /// Whether that probe gets no answer, perhaps because of a filter, so that it has no result.
    pub is_probe_unanswered: bool,

    /// The members that answer, and whose pods get no packets from the routers, by family.
    pub lost_at_routers: BTreeMap<NodeName, BTreeMap<Scope, Loss>>,
    /// The members for which a filter may explain that, so that there is no result.
    pub silent_behind_routers: BTreeSet<NodeName>,
    /// The members whose pods are out of reach, with the families. [`Scope::All`] includes the host's network.
    pub sick_nodes: BTreeMap<NodeName, BTreeSet<Scope>>,
}

/// The reason why routers lose the packets to the pods of a node.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Loss {
    /// The node has no session by which a router could learn the route.
    NoSession,
    /// A router seems to lack the route all the same. A new filter for ICMP looks alike, so the pods stay in use.
    NoRoute,
}

/// A port that fails. Prints as a sentence.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct FailedRun {
    /// The Service.
    pub service: ObjectKey,
    /// Its address and port.
    pub port: Scope,
    /// The failure.
    pub failure: Failure,
}

/// The fate of a packet that would not be served. The text completes "a packet to the Service".
#[derive(Debug, Clone, Copy, PartialEq, Eq, Error)]
pub enum Failure {
    /// kube-proxy has no rule for it.
    #[error("is not translated")]
    NotTranslated,
    /// kube-proxy chooses this address.
    #[error("goes to {0}, which is no ready endpoint")]
    NoEndpoint(IpAddr),
    /// A rule drops it on its way to this address, or conntrack is full.
    #[error("is dropped on its way to {0}")]
    Filtered(IpAddr),
}

impl CheckReport {
    /// Adds the result of a check for something that some clusters do without. Its lack is a failure only if another member has it.
    pub(super) fn compare(&mut self, check: Check, is_present: bool, view: &View) {
        if is_present {
            self.passes.insert(check);
        } else if passes_elsewhere(view, check) {
            self.failures.insert(check);
        }
    }
}

impl FailedRun {
    /// The check that fails.
    pub const fn check(&self) -> Check {
        match self.failure {
            Failure::NotTranslated | Failure::NoEndpoint(_) => (ImpairmentCause::NOT_TRANSLATED, self.port),
            Failure::Filtered(_) => (ImpairmentCause::FILTERED, self.port),
        }
    }
}

impl fmt::Display for FailedRun {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "a packet to {} ({}) {}", self.service, self.port, self.failure)
    }
}

/// The facts of the other members.
pub(super) fn other_facts(view: &View) -> impl Iterator<Item = &Arc<Facts>> {
    view.facts.iter().filter(|(name, _)| **name != view.me.name).map(|(_, facts)| facts)
}

/// Whether another member publishes a pass of a check.
pub(super) fn passes_elsewhere(view: &View, check: Check) -> bool {
    other_facts(view).any(|facts| facts.passes.as_ref().is_some_and(|passes| passes.contains(&check)))
}

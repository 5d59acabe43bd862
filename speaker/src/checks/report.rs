//! The results of the dry runs and of the check of routes.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::net::IpAddr;
use std::sync::Arc;

use ferrolb_gossip::{Check, Facts, ImpairmentCause, NodeName, Scope, View};
use ferrolb_source::ObjectKey;
use ipnet::IpNet;
use thiserror::Error;

use crate::network::Obstacle;

/// Number of the ports that a node names as failed, and of those that it names as passed.
pub(super) const MAX_PORTS: usize = 64;

/// The results at one moment.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Report {
    /// The reason why Services are not tried.
    pub obstacle: Option<Obstacle>,
    /// The checks that pass.
    pub passes: BTreeSet<Check>,
    /// The checks that fail.
    pub failures: BTreeSet<Check>,
    /// The details of those that concern one port.
    pub failed_runs: Vec<FailedRun>,
    /// Whether these are the first results, so that the node has no clients to keep.
    pub is_first: bool,
    /// Whether a filter drops a packet, and that is no result.
    pub is_refused: bool,
    /// The podCIDRs that the firewall closes.
    pub filtered_pods: Vec<IpNet>,
    /// The routes to the pods of two other nodes, in each family.
    pub pod_routes: BTreeSet<IpNet>,
    /// The nodes whose endpoints have no route, while those of others have.
    pub unrouted_nodes: BTreeSet<Arc<str>>,
    /// The nodes that the probe through the pod network does not reach, by the cause.
    pub unreached_nodes: BTreeMap<ImpairmentCause, BTreeSet<NodeName>>,
    /// Whether that probe gets no answer, and that is no result.
    pub is_probe_unanswered: bool,
    /// The members whose pods are out of reach, with the families. [`Scope::All`] includes the host's network.
    pub sick_nodes: BTreeMap<NodeName, BTreeSet<Scope>>,
    /// The Services with the policy `Local` whose first pod on this node is new, and known to kube-proxy.
    pub newly_translated: BTreeSet<ObjectKey>,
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

impl Report {
    /// Adds the result of a check for something that some clusters do without. Its lack is a failure only if another member has it.
    pub fn compare(&mut self, check: Check, is_present: bool, view: &View) {
        if is_present {
            self.passes.insert(check);
        } else if passes_elsewhere(view, check) {
            self.failures.insert(check);
        }
    }

    /// Adds the failed ports, each with its family. `working` are the steps that some port of a family passes.
    pub(super) fn add_failures(
        &mut self,
        mut failed: Vec<(Scope, FailedRun)>,
        working: &BTreeSet<Check>,
        is_starting: bool,
        view: &View,
    ) {
        self.passes.extend(working);

        // Namespaces and families take turns, so that none takes all places.
        let mut counts = BTreeMap::<_, usize>::new();
        failed.sort_by_cached_key(|(family, run)| {
            let count = counts.entry((*family, Arc::clone(&run.service.namespace))).or_default();
            *count += 1;
            *count
        });

        for (family, run) in failed.into_iter().take(MAX_PORTS) {
            // No Service can cause both: nothing passes here, and the same port passes there. A speaker that starts must not draw
            // traffic while it waits for that answer.
            let of_family = (run.check().0, family);
            if !working.contains(&of_family) && (is_starting || passes_elsewhere(view, run.check())) {
                self.failures.insert(of_family);
            } else if matches!(run.failure, Failure::NoEndpoint(_)) {
                // kube-proxy translates, and may be as slow on all nodes.
                self.passes.insert(of_family);
            }
            self.failures.insert(run.check());
            self.failed_runs.push(run);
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

pub(super) fn other_facts(view: &View) -> impl Iterator<Item = &Arc<Facts>> {
    view.facts.iter().filter(|(name, _)| **name != view.me.name).map(|(_, facts)| facts)
}

pub(super) fn passes_elsewhere(view: &View, check: Check) -> bool {
    other_facts(view).any(|facts| facts.passes.as_ref().is_some_and(|passes| passes.contains(&check)))
}

//! The failures that count in the ranking for an address.

use std::collections::BTreeSet;
use std::net::IpAddr;

use ferrolb_gossip::{Check, ImpairmentCause, NodeName};
use ferrolb_source::{Endpoint, Service, TrafficPolicy};

use super::causes::{Evidence, PROBE_CAUSES};
use super::living_choices::LivingChoices;
use super::{Snapshot, Strategy};

/// The failures of the members that concern some addresses. Services in the same scopes share their priorities.
#[derive(Debug, Clone, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Scopes {
    /// The checks that some member fails, each with its scope.
    pub(super) checks: BTreeSet<Check>,
    /// The members whose kube-proxy can choose no living pod for the addresses.
    pub(super) without_choice: BTreeSet<NodeName>,
}

impl Scopes {
    /// The scopes that count. The readiness of API servers always does.
    pub(super) fn of_members(snapshot: &Snapshot) -> Self {
        let do_all_count = snapshot.options.checks.is_move() && snapshot.options.strategy == Strategy::Balanced;

        let mut scopes = Self::default();
        for impairment in snapshot.view.members.keys().flat_map(|name| snapshot.impairments(name)) {
            if do_all_count || impairment.cause == ImpairmentCause::API_SERVER_NOT_READY {
                scopes.checks.insert(impairment.check());
            }
        }

        // A port that passes nowhere is its Service's fault, and must not hide the other ports of its address.
        scopes.checks.retain(|check| !check.1.is_port() || snapshot.passes_somewhere(*check));
        scopes
    }

    /// Keeps only the failures of whole nodes, for a route that several namespaces share.
    pub(super) fn remove_ports(&mut self) {
        self.checks.retain(|(_, scope)| !scope.is_port());
    }

    /// The scopes that count for a Service.
    pub(super) fn of_service(
        &self,
        snapshot: &Snapshot,
        choices: &LivingChoices,
        service: &Service,
        endpoints: &[Endpoint],
    ) -> Self {
        let mut scopes = self.containing(&service.ingress);
        scopes.without_choice = choices.without_choice(&service.ingress);
        if self.ignores_hints(snapshot, service, endpoints) {
            scopes.checks.retain(|(cause, _)| Evidence::of(*cause) == Evidence::Proof);
        }
        scopes
    }

    /// Whether most endpoints of a Service are on a node that reaches no other pods. That node still serves its own pods, which the
    /// others probably cannot reach, so a move would make things worse. With the policy `Local`, every eligible node has pods of its own.
    pub(super) fn ignores_hints(&self, snapshot: &Snapshot, service: &Service, endpoints: &[Endpoint]) -> bool {
        let is_of_pods = |(cause, scope): &Check| {
            (*cause == ImpairmentCause::NO_POD_ROUTES || PROBE_CAUSES.contains(cause))
                && service.ingress.iter().any(|address| scope.contains(*address))
        };
        if service.traffic_policy == TrafficPolicy::Local || !self.checks.iter().any(is_of_pods) {
            return false;
        }

        // kube-proxy uses terminating endpoints only where none is ready.
        let usable = endpoints.iter().filter(|it| it.usable);
        let terminating = usable.clone().all(|it| it.terminating);
        let mut nodes: Vec<Option<&str>> =
            usable.filter(|it| it.terminating == terminating).map(|it| it.node.as_deref()).collect();

        // A node that has more than half of the endpoints is in the middle of the sorted list.
        nodes.sort_unstable();
        let Some(&Some(median)) = nodes.get(nodes.len() / 2) else { return false };
        nodes.iter().filter(|node| **node == Some(median)).count() * 2 > nodes.len()
            && snapshot.impairments(&median.into()).iter().any(|found| is_of_pods(&found.check()))
    }

    /// The scopes that contain one of the addresses.
    pub(super) fn containing(&self, addresses: &[IpAddr]) -> Self {
        let mut found = Self::default();
        for address in addresses {
            found.checks.extend(self.checks.iter().filter(|(_, scope)| scope.contains(*address)));
        }
        found
    }
}

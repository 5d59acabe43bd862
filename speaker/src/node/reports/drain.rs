//! Node events for the progress of a draining node that withdraws its Services from BGP.

use std::collections::BTreeSet;

use ferrolb_api::EventReason;
use ferrolb_config::ObjectRef;
use ferrolb_source::{Event, EventType};

use super::{COMPONENT, Reports};
use crate::plan::{DrainPhase, NodePlan, Reason};

// === impl Reports ===

impl Reports {
    pub(super) fn drain(&mut self, NodePlan { bgp: plan, verdicts, .. }: &NodePlan) {
        // A rolling update and the death of pods are no events of the node.
        let for_pods =
            verdicts.iter().filter(|it| matches!(it.reason, Reason::Terminating(_) | Reason::NoLivingEndpoint));
        let for_pods: BTreeSet<_> = for_pods.map(|it| &it.service).collect();
        if self.draining.is_none() && for_pods.len() == plan.draining.len() {
            return;
        }

        // The phase of the node is that of its slowest Service.
        let phase = plan.draining.values().min().copied();
        if phase == self.draining {
            return;
        }
        self.draining = phase;
        let (all, node) = (plan.draining.len(), &self.node);
        let marked = plan.draining.values().filter(|phase| **phase == DrainPhase::GracefulShutdown).count();
        let stay = plan.services.len().saturating_sub(marked);
        let sessions = if plan.staying.is_empty() { "" } else { " or a move would end their sessions" };
        let kept =
            if stay == 0 { String::new() } else { format!("; {stay} stay, as no other node announces them{sessions}") };
        let (reason, message) = match phase {
            Some(DrainPhase::GracefulShutdown) => (
                EventReason::BgpDraining,
                format!(
                    "node \"{node}\" is draining or impaired: {marked} Services are announced with GRACEFUL_SHUTDOWN and withdrawn within 10 s, as \
                     other nodes announce them too{kept}"
                ),
            ),
            Some(DrainPhase::Withdrawn) => (
                EventReason::BgpDrained,
                format!(
                    "node \"{node}\" is draining or impaired: {all} Services are withdrawn over BGP and announced by other nodes{kept}"
                ),
            ),
            None => (EventReason::BgpDrainEnded, format!("node \"{node}\" announces all its Services over BGP again")),
        };
        tracing::info!(reason = reason.as_str(), "{message}");
        let object = ObjectRef::new("Node", "", &**node);
        self.send(Event { event_type: EventType::Normal, reason, message, object, source: COMPONENT, details: None });
    }
}

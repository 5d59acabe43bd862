//! The statuses of Services that a node writes to the API server, which refuses one now and then.

use std::collections::BTreeSet;
use std::time::{Duration, Instant};

use ferrolb_source::Protocol;
use ferrolb_speaker::NodePlan;
use ferrolb_speaker::node::{Key, Report};

/// One report in so many is refused.
const REFUSED: u64 = 23;
/// Time until a refused report has been written again.
const REPEATED_WITHIN: Duration = Duration::from_secs(6);

/// The statuses of one node.
#[derive(Debug, Default)]
pub(crate) struct Statuses {
    written: BTreeSet<Key>,
    reports: u64,
    /// Refused reports that the node does not know of yet.
    unwritten: Vec<Report>,
    refused_at: Option<Instant>,
}

// === impl Statuses ===

impl Statuses {
    /// Writes a report, or refuses it.
    pub(crate) fn write(&mut self, now: Instant, report: Report) {
        self.reports = self.reports.saturating_add(1);
        if self.reports.is_multiple_of(REFUSED) {
            self.refused_at = Some(now);
            return self.unwritten.push(report);
        }
        match report {
            Report::Announced { key, .. } => drop(self.written.insert(key)),
            Report::Withdrawn { key, .. } => drop(self.written.remove(&key)),
            Report::Event(_)
            | Report::Session { .. }
            | Report::SessionGone { .. }
            | Report::State(_)
            | Report::Health(_)
            | Report::Network { .. } => {}
        }
    }

    /// The refused reports that the node does not know of yet.
    pub(crate) fn take_unwritten(&mut self) -> Option<Vec<Report>> {
        (!self.unwritten.is_empty()).then(|| std::mem::take(&mut self.unwritten))
    }

    /// Whether the statuses are those of the Services that a plan announces. False ones may stay for a while after a refusal.
    pub(crate) fn are_true(&self, now: Instant, plan: &NodePlan) -> bool {
        let layer2 = plan.l2.iter().flat_map(|announcement| &announcement.services);
        let bgp = plan.bgp.services.iter().filter(|(_, advertised)| !advertised.peers.is_empty());
        let layer2 = layer2.map(|service| (service.clone(), Protocol::Layer2));
        let announced: BTreeSet<Key> = layer2.chain(bgp.map(|(service, _)| (service.clone(), Protocol::Bgp))).collect();
        let refused = |at: Instant| now.saturating_duration_since(at) < REPEATED_WITHIN;
        announced == self.written || self.refused_at.is_some_and(refused)
    }
}

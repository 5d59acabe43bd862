//! Disputes: addresses that living nodes take from each other, because they know different states of the cluster. One has lost the
//! API server, or accepts a configuration that another refuses, and neither can tell which of them is right. So that the address
//! stays on one node for a while, the loser waits longer each time before it claims the address again.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::time::Duration;

use ferrolb_gossip::NodeName;
use serde::{Deserialize, Serialize};

use super::time::Time;
use crate::plan::NodePlan;

/// Wait after the first loss, within which delayed updates arrive; doubled with each further loss.
const FIRST_WAIT: Duration = Duration::from_secs(1);
const LONGEST_WAIT: Duration = Duration::from_secs(64);
/// Time after a wait without another loss until the dispute is over.
const FORGOTTEN_AFTER: Duration = Duration::from_secs(300);

/// The backoff for an address that this node has lost to another.
#[derive(Debug, Clone, Copy, Serialize, Deserialize)]
struct Dispute {
    losses: u32,
    /// End of the wait. Until then the address is left to any living node that has it.
    until: Time,
}

/// The disputes of this node by address.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
#[serde(transparent)]
pub(super) struct Disputes(BTreeMap<IpAddr, Dispute>);

// === impl Disputes ===

impl Disputes {
    pub(super) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Adds the addresses that `me` has lost since the plan `before` to a node that may not announce them, by all that `me` knows.
    pub(super) fn update(&mut self, now: Time, me: &NodeName, before: &NodePlan, plan: &NodePlan) {
        self.0.retain(|vip, dispute| {
            // Where this node agrees by now that the other one may announce, it only learned of the reason later.
            let agrees = !plan.vacant.contains_key(vip) && plan.owners.get(vip).is_some_and(|owner| owner != me);
            !agrees && dispute.until + FORGOTTEN_AFTER > now
        });
        for (vip, candidates) in &plan.candidates {
            let taken = plan.owners.get(vip).is_some_and(|owner| owner != me);
            if taken && before.owners.get(vip) == Some(me) && candidates.contains(me) {
                let losses = self.0.get(vip).map_or(0, |dispute| dispute.losses);
                let wait = FIRST_WAIT.saturating_mul(2_u32.saturating_pow(losses)).min(LONGEST_WAIT);
                self.0.insert(*vip, Dispute { losses: losses.saturating_add(1), until: now + wait });
            }
        }
    }

    /// The addresses that this node does not claim from a living node yet.
    pub(super) fn waiting(&self, now: Time) -> BTreeSet<IpAddr> {
        self.0.iter().filter(|(_, dispute)| dispute.until > now).map(|(vip, _)| *vip).collect()
    }

    /// The ends of all waits.
    pub(super) fn deadlines(&self) -> impl Iterator<Item = Time> {
        self.0.values().map(|dispute| dispute.until)
    }
}

//! Disputes: addresses that live nodes take from each other because their views of the cluster differ. One has lost the API server, or
//! accepts a configuration that another rejects, and neither can tell which is right. The loser backs off exponentially before it claims
//! the address again, so that the address does not flap.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::time::Duration;

use ferrolb_gossip::NodeName;
use serde::{Deserialize, Serialize};

use super::time::Time;
use crate::plan::NodePlan;

/// Backoff after the first loss, long enough for delayed updates to arrive; doubles with each further loss.
const INITIAL_BACKOFF: Duration = Duration::from_secs(1);
const MAX_BACKOFF: Duration = Duration::from_secs(64);
/// Time from the end of a backoff until the dispute expires, unless the address is lost again.
const EXPIRES_AFTER: Duration = Duration::from_secs(300);

/// The backoff for an address that this node has lost to another.
#[derive(Debug, Clone, Copy, Serialize, Deserialize)]
struct Dispute {
    losses: u32,
    /// End of the backoff. Until then this node does not claim the address from a live node.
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

    /// Adds the addresses that `me` has lost since the plan `before` to a node that `me` considers ineligible.
    pub(super) fn update(&mut self, now: Time, me: &NodeName, before: &NodePlan, plan: &NodePlan) {
        self.0.retain(|vip, dispute| {
            // If this node now considers the new owner eligible, its own view was merely late.
            let agrees = !plan.vacant.contains_key(vip) && plan.owners.get(vip).is_some_and(|owner| owner != me);
            !agrees && dispute.until + EXPIRES_AFTER > now
        });
        for (vip, candidates) in &plan.candidates {
            let taken = plan.owners.get(vip).is_some_and(|owner| owner != me);
            if taken && before.owners.get(vip) == Some(me) && candidates.contains(me) {
                let losses = self.0.get(vip).map_or(0, |dispute| dispute.losses);
                let backoff = INITIAL_BACKOFF.saturating_mul(2_u32.saturating_pow(losses)).min(MAX_BACKOFF);
                self.0.insert(*vip, Dispute { losses: losses.saturating_add(1), until: now + backoff });
            }
        }
    }

    /// The addresses in backoff, which this node does not claim from a live node yet.
    pub(super) fn waiting(&self, now: Time) -> BTreeSet<IpAddr> {
        self.0.iter().filter(|(_, dispute)| dispute.until > now).map(|(vip, _)| *vip).collect()
    }

    /// The end of each backoff.
    pub(super) fn deadlines(&self) -> impl Iterator<Item = Time> {
        self.0.values().map(|dispute| dispute.until)
    }
}

//! Recent claims: vacant addresses that this node has claimed in the last minutes. When other nodes join, this node releases those above
//! its share. That balances the nodes soon after a power loss, an installation or an update, while few connections depend on the addresses.
//! A released address stays with its next owner, and one that has returned to its former owner stays there.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::time::Duration;

use ferrolb_gossip::{Facts, ImpairmentCause, NodeName, View};
use serde::{Deserialize, Serialize};

use super::time::Time;
use crate::plan::{NodePlan, Snapshot};

/// Age at which a claim is no longer recent: connections may depend on the address by then.
const RECENT_FOR: Duration = Duration::from_secs(180);
/// Time without a change of membership before addresses are released.
const STABLE_FOR: Duration = Duration::from_secs(5);
/// Replaces [`STABLE_FOR`] while some Nodes have no speaker: those may still start, and an address moves only once.
const INCOMPLETE_FOR: Duration = Duration::from_secs(60);

/// The recent claims of this node.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
pub(super) struct RecentClaims {
    /// Time of each claim.
    claimed: BTreeMap<IpAddr, Time>,
    /// Time at which the last member joined, or first served after it had joined; zero once this node has had no more than its share.
    joined: Time,
    /// The members that have served since they joined. Until then a member ranks lower, so the others claim its share too.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    serving: BTreeSet<NodeName>,
    /// Time without a change of membership after which addresses are released; `None`: this node owns no more than its share.
    stable_for: Option<Duration>,
}

// === impl RecentClaims ===

impl RecentClaims {
    pub(super) fn is_empty(&self) -> bool {
        self.claimed.is_empty() && self.serving.is_empty()
    }

    /// Notes the time if a member has joined, restarted or begun to serve. A node that is back while it is `awaited` has only paused.
    pub(super) fn members(&mut self, now: Time, before: &View, after: &View, awaited: &BTreeSet<NodeName>) {
        // After a fresh start of this node, all members seem to join.
        if before.me.boot != after.me.boot {
            self.claimed.clear();
        }
        let known = |name| before.members.get(name).map(|node| node.boot);
        for (name, node) in &after.members {
            if known(name) != Some(node.boot) && !awaited.contains(name) {
                self.joined = now;
                self.serving.remove(name);
            }
            if !self.serving.contains(name) && after.facts.get(name).is_some_and(|facts| serves(facts)) {
                self.joined = now;
                self.serving.insert(name.clone());
            }
        }
        self.serving.retain(|name| after.members.contains_key(name) || awaited.contains(name));
    }

    /// Adds the addresses without an owner that `plan` claims.
    pub(super) fn add(&mut self, now: Time, view: &View, plan: &NodePlan) {
        let is_settled =
            |vip| view.claims.get(vip).is_some_and(|held| held.claim.released || held.claim.owner == view.me.name);
        for vip in plan.claims.iter().filter(|vip| plan.vacant.contains_key(*vip) && !is_settled(*vip)) {
            self.claimed.entry(*vip).or_insert(now);
        }
    }

    /// Removes old claims, and determines whether this node owns more than its share.
    pub(super) fn update(&mut self, now: Time, snapshot: &Snapshot, plan: &NodePlan) {
        let Snapshot { me, view, cluster, .. } = snapshot;
        let is_current = |vip: &IpAddr| view.owner(*vip) == Some(me) || plan.claims.binary_search(vip).is_ok();
        self.claimed.retain(|vip, at| *at + RECENT_FOR > now && is_current(vip));
        let owned = plan.owners.values().filter(|owner| *owner == me).count();
        let is_excluded = |name| snapshot.node(name).is_some_and(|node| snapshot.is_excluded(node));
        let announcers = view.members.keys().filter(|name| !is_excluded(name)).count();
        let above = !self.claimed.is_empty() && owned > plan.owners.len().div_ceil(announcers.max(1));
        // The join is dealt with. What this node takes over later, as from an impaired node, is no reason to release older claims.
        if !above && plan.vacant.is_empty() {
            self.joined = Time::default();
        }
        let incomplete = cluster.nodes.len() > view.members.len();
        self.stable_for = above.then_some(if incomplete { INCOMPLETE_FOR } else { STABLE_FOR });
    }

    /// The addresses that may be released, when the last change of membership was at `changed`.
    pub(super) fn releasable(&self, now: Time, changed: Time) -> BTreeSet<IpAddr> {
        let due = self.deadline(changed).is_some_and(|due| due <= now);
        let recent = self.before_join().filter(|(_, at)| due && **at + RECENT_FOR > now);
        recent.map(|(vip, _)| *vip).collect()
    }

    /// Time at which addresses may be released, if there are any.
    pub(super) fn deadline(&self, changed: Time) -> Option<Time> {
        self.before_join().next()?;
        Some(changed + self.stable_for?)
    }

    /// The addresses that this node claimed before the last member joined.
    fn before_join(&self) -> impl Iterator<Item = (&IpAddr, &Time)> {
        self.claimed.iter().filter(|(_, at)| **at < self.joined)
    }
}

/// Whether a member's kube-proxy has passed a test packet, and no check fails.
fn serves(facts: &Facts) -> bool {
    facts.impairments.iter().all(BTreeSet::is_empty)
        && facts.passes.iter().flatten().any(|(cause, _)| *cause == ImpairmentCause::NOT_TRANSLATED)
}

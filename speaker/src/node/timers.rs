//! The timers of a node: when successors are skipped, when addresses are preempted, and when this node stops announcing an address that
//! another node has taken over.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

use ferrolb_gossip::{NodeName, View};
use ferrolb_source::ObjectKey;
use serde::{Deserialize, Serialize};

use super::disputes::Disputes;
use super::first_endpoints::FirstEndpoints;
use super::hold_down::HoldDown;
use super::new_services::NewServices;
use super::recent_claims::RecentClaims;
use super::silent_nodes::SilentNodes;
use super::subnets::FormerSubnets;
use super::time::Time;
use crate::plan::{Cause, HostState, NodePlan, Reason, Snapshot, Strategy, TimerState, Verdict};

/// Time for the expected successor to claim a vacant address before the next one may.
const CLAIM_WITHIN: Duration = Duration::from_millis(300);
/// Time without a change of membership before addresses are preempted.
const STABLE_FOR: Duration = Duration::from_secs(60);
/// Time between two moves for balance.
const REBALANCE_EVERY: Duration = Duration::from_secs(10);
/// How long this node keeps announcing an address that another node has claimed: until the first frames of the new owner, which may probe
/// first.
pub(super) const HAND_OVER_CLAIMED: Duration = Duration::from_millis(300);
/// Replaces [`HAND_OVER_CLAIMED`] in a strategy without claims, where the new owner may not have noticed the change yet.
const HAND_OVER_UNCLAIMED: Duration = Duration::from_secs(1);
/// How long a reconnected node waits for other members before it considers itself alone; the same as after a start.
const REJOIN_WITHIN: Duration = Duration::from_secs(3);
/// How long a draining node advertises a route with GRACEFUL_SHUTDOWN before it withdraws it, so that routers can choose another path.
const GRACEFUL_SHUTDOWN_FOR: Duration = Duration::from_secs(10);

/// The same for an impaired node, whose path serves no client.
const IMPAIRED_SHUTDOWN_FOR: Duration = Duration::from_secs(1);
/// The same for a node whose pods terminate, from the time at which all other nodes advertise.
const TERMINATING_SHUTDOWN_FOR: Duration = Duration::from_millis(500);

/// An address without an owner.
#[derive(Debug, Clone, Serialize, Deserialize)]
struct Vacancy {
    /// The nodes that may claim the address, sorted by name.
    successors: Arc<[NodeName]>,
    skipped: usize,
    deadline: Time,
}

/// A preferred node that is not the owner.
#[derive(Debug, Clone, Copy, Serialize, Deserialize)]
struct PreferredNode {
    preference: i32,
    since: Time,
}

/// An orderly move of an address to another node.
#[derive(Debug, Clone, Serialize, Deserialize)]
struct HandOver {
    to: NodeName,
    deadline: Time,
}

/// All timers. Records contain them, under the names of the first release.
#[derive(Debug, Clone, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Timers {
    vacancies: BTreeMap<IpAddr, Vacancy>,
    #[serde(rename = "ripening")]
    preferred: BTreeMap<IpAddr, PreferredNode>,
    #[serde(rename = "lingering")]
    hand_overs: BTreeMap<IpAddr, HandOver>,
    /// The last change of membership.
    #[serde(rename = "churned")]
    membership_changed: Time,
    /// The last change of an owner.
    #[serde(rename = "moved")]
    owner_changed: Time,
    /// Whether a move for balance is pending.
    #[serde(rename = "awaitsCalm")]
    rebalancing: bool,
    /// Number of members that have joined.
    #[serde(rename = "arrivals")]
    joins: u32,
    /// Set after a reconnect until another member is in contact: nothing is announced before this time.
    #[serde(rename = "settling")]
    rejoin_deadline: Option<Time>,
    /// Set after a reconnect with members left: nothing is announced until they confirm the claims of this node, that is, until
    /// [`View::confirmed`] reaches this number.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    unconfirmed: Option<u64>,
    /// Time at which this node withdraws the Services that it advertises with GRACEFUL_SHUTDOWN.
    #[serde(rename = "leaving", default, skip_serializing_if = "BTreeMap::is_empty")]
    withdrawals: BTreeMap<ObjectKey, Time>,
    #[serde(default, skip_serializing_if = "Disputes::is_empty")]
    disputes: Disputes,
    #[serde(default, skip_serializing_if = "RecentClaims::is_empty")]
    recent_claims: RecentClaims,
    #[serde(default, skip_serializing_if = "FormerSubnets::is_empty")]
    pub(super) subnets: FormerSubnets,
    #[serde(default, skip_serializing_if = "HoldDown::is_empty")]
    pub(super) hold_down: HoldDown,
    #[serde(default, skip_serializing_if = "FirstEndpoints::is_empty")]
    pub(super) first_endpoints: FirstEndpoints,
    #[serde(default, skip_serializing_if = "NewServices::is_empty")]
    pub(super) new_services: NewServices,
    #[serde(default, skip_serializing_if = "SilentNodes::is_empty")]
    pub(super) silent: SilentNodes,
    /// See [`TimerState::in_use`].
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    in_use: BTreeSet<IpAddr>,
    /// See [`TimerState::idle`].
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    idle: BTreeSet<IpAddr>,
    /// See [`TimerState::expected_members`].
    #[serde(default, skip_serializing_if = "Option::is_none")]
    expected_members: Option<usize>,
}

// === impl Timers ===

impl Timers {
    pub(super) fn new(now: Time) -> Self {
        Self {
            vacancies: BTreeMap::new(),
            preferred: BTreeMap::new(),
            hand_overs: BTreeMap::new(),
            membership_changed: now,
            owner_changed: now,
            rebalancing: false,
            joins: 0,
            rejoin_deadline: None,
            unconfirmed: None,
            withdrawals: BTreeMap::new(),
            disputes: Disputes::default(),
            recent_claims: RecentClaims::default(),
            subnets: FormerSubnets::default(),
            hold_down: HoldDown::default(),
            first_endpoints: FirstEndpoints::default(),
            new_services: NewServices::default(),
            silent: SilentNodes::default(),
            in_use: BTreeSet::new(),
            idle: BTreeSet::new(),
            expected_members: None,
        }
    }

    /// Handles a change of membership.
    pub(super) fn members(&mut self, now: Time, snapshot: &Snapshot, plan: &NodePlan, after: &View) {
        let before = &*snapshot.view;
        let boots = |view: &View| view.members.iter().map(|(name, node)| (name.clone(), node.boot)).collect::<Vec<_>>();
        if boots(before) != boots(after) {
            self.membership_changed = now;
        }
        if after.members.len() > 1 {
            self.rejoin_deadline = None;
        }
        self.unconfirmed = self.unconfirmed.filter(|number| after.confirmed < *number);
        let mut awaited: BTreeSet<NodeName> = self.silent.nodes().map(|node| node.name.clone()).collect();
        self.silent.follow(now, snapshot, plan, after);
        awaited.extend(self.silent.nodes().map(|node| node.name.clone()));
        self.recent_claims.members(now, before, after, &awaited);
        let new = after.members.keys().filter(|name| !before.members.contains_key(*name)).count();
        self.joins = self.joins.wrapping_add(u32::try_from(new).unwrap_or(u32::MAX));
    }

    /// Handles a change of links. While this node had no link or no gossip address, other nodes may have taken over unnoticed, so it waits
    /// for gossip before it announces again. Returns whether members are left that can confirm its claims; `number` identifies that
    /// request.
    pub(super) fn follow_host(&mut self, now: Time, before: &Snapshot, after: &HostState, number: u64) -> bool {
        self.subnets.follow(now, &before.host, after);
        if !after.is_connected() {
            self.rejoin_deadline = None;
            return false;
        }
        if before.host.is_connected() || !before.expects_members() {
            return false;
        }
        let alone = before.view.members.len() <= 1;
        if alone {
            self.rejoin_deadline = Some(now + REJOIN_WITHIN);
        } else {
            self.unconfirmed = Some(number);
        }
        !alone
    }

    /// State of the timers at `now`.
    pub(super) fn state(&self, now: Time) -> TimerState {
        let due = |preferred: &PreferredNode| self.preference_due(preferred) <= now;
        TimerState {
            skipped: self.vacancies.iter().filter(|(_, v)| v.skipped > 0).map(|(vip, v)| (*vip, v.skipped)).collect(),
            preference_due: self
                .preferred
                .iter()
                .filter(|(_, preferred)| due(preferred))
                .map(|(vip, _)| *vip)
                .collect(),
            releasable: self.recent_claims.releasable(now, self.membership_changed),
            rebalance_due: self.rebalance_due() <= now,
            handing_over: self.hand_overs.iter().map(|(vip, hand_over)| (*vip, hand_over.to.clone())).collect(),
            joins: self.joins,
            in_use: self.in_use.clone(),
            idle: self.idle.clone(),
            first_endpoints: self.first_endpoints.by_service(),
            new_services: self.new_services.waiting(),
            silent: self.silent.nodes().cloned().collect(),
            impairments: self.hold_down.impairments(now),
            expected_members: self.expected_members.unwrap_or_default(),
            rejoining: self.rejoin_deadline.is_some_and(|deadline| deadline > now) || self.unconfirmed.is_some(),
            disputed: self.disputes.waiting(now),
            draining: self.withdrawals.keys().cloned().collect(),
            withdrawn: self
                .withdrawals
                .iter()
                .filter(|(_, at)| **at <= now)
                .map(|(service, _)| service.clone())
                .collect(),
        }
    }

    /// Skips successors that are late, and ends expired hand-overs.
    pub(super) fn expire(&mut self, now: Time) {
        for vacancy in self.vacancies.values_mut().filter(|vacancy| vacancy.deadline <= now) {
            vacancy.skipped += 1;
            vacancy.deadline = now + CLAIM_WITHIN;
        }
        self.hand_overs.retain(|_, hand_over| hand_over.deadline > now);
        self.silent.expire(now);
        self.subnets.expire(now);
        self.first_endpoints.expire(now);
        self.new_services.expire(now);
        self.rejoin_deadline = self.rejoin_deadline.filter(|deadline| *deadline > now);
    }

    /// The earliest deadline.
    pub(super) fn next_deadline(&self, now: Time) -> Option<Time> {
        let vacancies = self.vacancies.values().map(|vacancy| vacancy.deadline);
        let hand_overs = self.hand_overs.values().map(|hand_over| hand_over.deadline);
        // These deadlines count only while in the future: once due, they wait for other nodes.
        let later = self.preferred.values().map(|preferred| self.preference_due(preferred));
        let later = later.chain(self.rebalancing.then(|| self.rebalance_due()));
        let later = later.chain(self.recent_claims.deadline(self.membership_changed));
        let later = later.chain(self.withdrawals.values().copied()).chain(self.disputes.deadlines());
        let later = later.chain(self.hold_down.deadlines());
        let pending = vacancies.chain(hand_overs).chain(self.rejoin_deadline).chain(self.subnets.deadlines());
        let pending = pending.chain(self.silent.deadlines()).chain(self.new_services.deadlines());
        pending.chain(self.first_endpoints.deadlines()).chain(later.filter(|at| *at > now)).min()
    }

    /// Ends the hand-over of an address that its new owner announces. Returns whether there was one.
    pub(super) fn announced(&mut self, claim: IpAddr, by: impl Fn(&NodeName) -> bool) -> bool {
        let ends = self.hand_overs.get(&claim).is_some_and(|hand_over| by(&hand_over.to));
        if ends {
            self.hand_overs.remove(&claim);
        }
        ends
    }

    /// Sets the timers for a new plan. Returns whether the timer state now differs from the one that the plan used. `stalled`: other nodes
    /// may have taken over during a stall.
    pub(super) fn update(
        &mut self,
        now: Time,
        snapshot: &Snapshot,
        (before, plan): (&NodePlan, &NodePlan),
        stalled: bool,
    ) -> bool {
        let state = self.state(now);
        if snapshot.options.control_plane.is_some() {
            let View { members, lost, .. } = &*snapshot.view;
            self.expected_members = Some(state.expected_members.clamp(members.len(), members.len() + lost.len()));
        }
        self.vacancies(now, plan);
        self.follow_conflicts(snapshot, plan);
        if stalled || !snapshot.is_ready() || snapshot.host.gossip_address_gone {
            // Others have taken over long ago.
            self.hand_overs.clear();
        } else {
            self.hand_over(now, snapshot, before, plan);
        }
        self.disputes.update(now, &snapshot.me, before, plan);
        self.recent_claims.update(now, snapshot, plan);
        if before.owners != plan.owners {
            self.owner_changed = now;
        }
        // A Service that was never advertised is withdrawn at once. After a restart of the speaker, routers may still have its route.
        let known = |service: &ObjectKey| before.bgp.services.contains_key(service) || !snapshot.is_ready();
        let first = |service: &ObjectKey| if known(service) { now + GRACEFUL_SHUTDOWN_FOR } else { now };
        let due = |service: &ObjectKey| self.withdrawals.get(service).copied().unwrap_or_else(|| first(service));
        self.withdrawals = plan.bgp.draining.keys().map(|service| (service.clone(), due(service))).collect();
        for Verdict { service, reason, .. } in &plan.verdicts {
            let shutdown_for = if matches!(reason, Reason::Impaired(..)) {
                IMPAIRED_SHUTDOWN_FOR
            } else if matches!(reason, Reason::Terminating(_)) {
                TERMINATING_SHUTDOWN_FOR
            } else {
                continue;
            };
            if let Some(at) = self.withdrawals.get_mut(service) {
                let due = self.first_endpoints.last_deadline(service).unwrap_or(now) + shutdown_for;
                *at = (*at).min(if before.bgp.services.contains_key(service) { due } else { now });
            }
        }

        let preferred = plan.preemptions.iter().filter_map(|(vip, preemption)| {
            let Cause::Preference(preference) = preemption.cause else { return None };
            let known = self.preferred.get(vip).filter(|known| known.preference == preference);
            Some((*vip, known.copied().unwrap_or(PreferredNode { preference, since: now })))
        });
        self.preferred = preferred.collect();
        self.rebalancing = plan.preemptions.values().any(|preemption| preemption.cause == Cause::Balance);
        self.state(now) != state
    }

    /// Records the claims of the final plan.
    pub(super) fn claimed(&mut self, now: Time, snapshot: &Snapshot, plan: &NodePlan) {
        let view = &snapshot.view;
        self.recent_claims.add(now, view, plan);
        if snapshot.config.is_none() || !view.ready {
            return;
        }

        self.idle.clear();
        for (vip, held) in &view.claims {
            if held.claim.owner == view.me.name && plan.l2.binary_search_by_key(vip, |it| it.vip).is_err() {
                self.idle.insert(*vip);
            }
        }
    }

    /// Remembers the addresses that other hosts use or may have taken, until another owner has found them free.
    fn follow_conflicts(&mut self, snapshot: &Snapshot, plan: &NodePlan) {
        // A released claim outlasts its Service by minutes, and makes the next claim look like a move between nodes.
        let mut without_service = BTreeSet::new();
        if snapshot.is_ready() {
            let released = snapshot.view.claims.values().filter(|held| held.claim.released);
            without_service.extend(released.map(|held| held.claim.vip));
        }
        let mut unverified = std::mem::take(&mut self.in_use);
        for Verdict { address, owner, .. } in &plan.verdicts {
            without_service.remove(address);
            // The verdict names the last owner until another has claimed the address.
            let is_released = snapshot.view.claims.get(address).is_some_and(|held| held.claim.released);
            if !is_released && owner.as_ref().is_some_and(|owner| *owner != snapshot.me) {
                unverified.remove(address);
                self.in_use.remove(address);
            } else if unverified.contains(address) {
                self.in_use.insert(*address);
            }
        }
        self.in_use.append(&mut without_service);
        self.in_use.extend(snapshot.view.facts.values().flat_map(|facts| &facts.in_use));
    }

    /// Starts the timers of new vacancies, and stops those of addresses that have an owner.
    fn vacancies(&mut self, now: Time, plan: &NodePlan) {
        self.vacancies.retain(|vip, _| plan.vacant.contains_key(vip));
        for (vip, candidates) in &plan.candidates {
            if self.vacancies.get(vip).is_none_or(|vacancy| vacancy.successors != *candidates) {
                let successors = Arc::clone(candidates);
                self.vacancies.insert(*vip, Vacancy { successors, skipped: 0, deadline: now + CLAIM_WITHIN });
            }
        }
    }

    /// Starts to hand over the addresses that this node has just lost.
    fn hand_over(&mut self, now: Time, snapshot: &Snapshot, before: &NodePlan, plan: &NodePlan) {
        self.hand_overs.retain(|vip, hand_over| plan.owners.get(vip) == Some(&hand_over.to));
        let announced: BTreeSet<IpAddr> = before.l2.iter().map(|announcement| announcement.claim).collect();
        for vip in announced.into_iter().filter(|vip| before.owners.get(vip) == Some(&snapshot.me)) {
            let Some(to) = plan.owners.get(&vip).filter(|owner| **owner != snapshot.me) else { continue };
            let within = match snapshot.options.strategy {
                Strategy::Metallb => HAND_OVER_UNCLAIMED,
                Strategy::Balanced => HAND_OVER_CLAIMED,
            };
            self.hand_overs.insert(vip, HandOver { to: to.clone(), deadline: now + within });
        }
    }

    fn rebalance_due(&self) -> Time {
        (self.membership_changed + STABLE_FOR).max(self.owner_changed + REBALANCE_EVERY)
    }

    fn preference_due(&self, preferred: &PreferredNode) -> Time {
        preferred.since.max(self.membership_changed) + STABLE_FOR
    }
}

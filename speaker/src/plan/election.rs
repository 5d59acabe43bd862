//! Election: which node owns an address, and which nodes may claim it next.

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::sync::Arc;

use ferrolb_gossip::{Claim, NodeName, rank};
use serde::{Deserialize, Serialize};

use super::eligibility::EligibleNodes;
use super::priority::{Demotion, Priority};
use super::succession::{Ranks, Succession};
use super::{Snapshot, Strategy};

/// Number of turns for which a former owner comes first. After a fresh start, gossip may take half a second to become ready.
const TURNS_OF_FORMER_OWNER: usize = 3;

/// The eligible nodes of each address that is claimed.
pub(super) type Eligible = BTreeMap<IpAddr, Arc<EligibleNodes>>;

/// The owner of an address, or its successors.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub(super) struct Election {
    /// The owner, eligible and alive.
    pub(super) owner: Option<NodeName>,
    /// Without an owner: a live node that announces the address until another node claims it. It holds a claim that it should give up, or
    /// has released the address for balance.
    pub(super) outgoing: Option<NodeName>,
    /// The reason why the outgoing node yields to this node, if both are eligible.
    pub(super) demotion: Option<Demotion>,
    /// Without an owner: the first nodes that may claim, the expected one first.
    pub(super) successors: Vec<NodeName>,
    /// Without an owner: all nodes that may claim, in order of name.
    pub(super) candidates: Arc<[NodeName]>,
    /// Without an owner or successors: the silent owner, whose replacement would end sessions.
    pub(super) awaited: Option<NodeName>,
    /// With an owner: the reason why it would give the address up, if that ended no sessions.
    pub(super) stays_despite: Option<Demotion>,
    /// With an owner: its planned replacement. Boxed, as it is rare and there are thousands of owners.
    pub(super) preemption: Option<Box<Preemption>>,
}

/// The planned replacement of an owner that is still eligible.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Preemption {
    /// The new owner.
    pub to: NodeName,
    /// The reason.
    pub cause: Cause,
}

/// Reason why an address moves although its owner is still eligible.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub enum Cause {
    /// The new owner is preferred, by this sum of weights.
    Preference(i32),
    /// The new owner has less than its share of addresses.
    Balance,
}

impl Election {
    /// The node that announces the address: the owner, or the one that holds the claim until there is an owner.
    pub(super) fn announcer(&self) -> Option<&NodeName> {
        self.owner.as_ref().or(self.outgoing.as_ref())
    }
}

/// Elects the owners of all addresses together, since each election depends on the load of the nodes.
pub(super) fn elect(snapshot: &Snapshot, addresses: &Eligible, ranks: &mut Ranks) -> BTreeMap<IpAddr, Election> {
    let mut succession = Succession::new(ranks, addresses.len());
    match snapshot.options.strategy {
        Strategy::Metallb => {
            let elect = |(vip, eligible): (&IpAddr, &Arc<EligibleNodes>)| {
                for node in snapshot.timers.silent.iter().filter(|node| node.addresses.binary_search(vip).is_ok()) {
                    if !snapshot.view.members.contains_key(&node.name)
                        && succession.candidates(eligible, Some(Priority::of_silent(node))).all.is_empty()
                    {
                        return (*vip, Election { awaited: Some(node.name.clone()), ..Election::default() });
                    }
                }
                let candidates = succession.candidates(eligible, None);
                (*vip, Election { owner: succession.best(*vip, &candidates), ..Election::default() })
            };
            addresses.iter().map(elect).collect()
        }
        Strategy::Balanced => balanced(snapshot, addresses, &mut succession),
    }
}

fn balanced(snapshot: &Snapshot, addresses: &Eligible, succession: &mut Succession<'_>) -> BTreeMap<IpAddr, Election> {
    let mut elected = Vec::with_capacity(addresses.len());
    let mut vacant = Vec::new();
    for (vip, eligible) in addresses {
        let claimant = snapshot.view.owner(*vip);
        if let Some(owner) = claimant.filter(|claimant| keeps(claimant, eligible, succession)) {
            succession.add(owner);
            let stays_despite = stays_despite(owner, eligible);
            elected.push((*vip, Election { owner: Some(owner.clone()), stays_despite, ..Election::default() }));
        } else {
            vacant.push((*vip, eligible));
        }
    }
    for (vip, eligible) in vacant {
        let election = fill_vacancy(snapshot, vip, eligible, succession);
        if let Some(expected) = election.successors.first() {
            succession.add(expected);
        }
        elected.push((vip, election));
    }
    // Collected at once: sorted insertion would leave the nodes of the map half empty.
    let mut elected = elected.into_iter().collect();
    prefer(addresses, succession, &mut elected);
    release(snapshot, addresses, succession, &mut elected);
    if snapshot.options.rebalance {
        rebalance(addresses, succession, &mut elected);
    }
    elected
}

/// Whether a node keeps an address that it has. One that is impaired, draining or outside the subnet keeps what no better one may take.
fn keeps(node: &NodeName, eligible: &Arc<EligibleNodes>, succession: &mut Succession<'_>) -> bool {
    let Some(own) = eligible.get(node) else { return false };
    own.demotion().is_none() || succession.candidates(eligible, Some(*own)).all.is_empty()
}

/// The reason why an owner that keeps an address would give it up, if a move were harmless.
fn stays_despite(owner: &NodeName, eligible: &EligibleNodes) -> Option<Demotion> {
    let own = eligible.get(owner).filter(|own| own.demotion().is_some())?;
    eligible.values().find_map(|other| own.would_yield_to(*other))
}

/// Elects the successors for an address that has no owner, or one that must give it up.
fn fill_vacancy(
    snapshot: &Snapshot,
    vip: IpAddr,
    eligible: &Arc<EligibleNodes>,
    succession: &mut Succession<'_>,
) -> Election {
    let Snapshot { me, view, timers, .. } = snapshot;
    let claimant = view.owner(vip);
    let last = view.claims.get(&vip).map(|held| &held.claim);
    let void = last.filter(|_| claimant.is_none());
    let former = void.filter(|claim| returns(snapshot, claim, eligible, succession)).map(|claim| &claim.owner);

    // The facts of an owner that has just returned may still be those of its outage.
    if former.is_none()
        && let Some(claim) = last.filter(|_| !eligible.is_empty())
        && let Some(node) = timers.silent.iter().find(|node| node.has_returned && node.name == claim.owner)
        && succession.candidates(eligible, Some(Priority::of_silent(node))).all.is_empty()
    {
        return Election { outgoing: claimant.cloned(), awaited: Some(node.name.clone()), ..Election::default() };
    }

    // After that moment, an owner that is back is awaited only if it is going to take the address again. After a fresh start, its new
    // claim may arrive before the news of its return.
    let silent = void
        .filter(|claim| former.is_some() || !view.members.contains_key(&claim.owner))
        .and_then(|claim| timers.silent.iter().find(|node| node.name == claim.owner && node.boot <= claim.boot));
    let to_beat = claimant.and_then(|claimant| eligible.get(claimant)).copied();
    let demotion = to_beat.zip(eligible.get(me)).and_then(|(owner, me)| owner.yields_to(*me));
    let candidates = succession.candidates(eligible, to_beat.or(silent.map(Priority::of_silent)));

    let nodes = candidates.best().map_or(0, |best| candidates.of(best).len());
    let released = last.filter(|claim| claim.released);
    let bound = if released.is_some() { succession.share(nodes) } else { succession.bound(nodes) };
    let skipped = timers.skipped.get(&vip).copied().unwrap_or(0);
    let successors = match former {
        Some(former) if skipped < TURNS_OF_FORMER_OWNER || candidates.all.is_empty() => vec![former.clone()],
        Some(_) => succession.successors(vip, &candidates, bound, skipped - TURNS_OF_FORMER_OWNER),
        None => succession.successors(vip, &candidates, bound, skipped),
    };

    let releasing = released.filter(|claim| {
        let owner = view.members.get(&claim.owner);
        owner.is_some_and(|owner| owner.boot == claim.boot && eligible.contains_key(&owner.name))
    });
    Election {
        outgoing: claimant.or(releasing.map(|claim| &claim.owner)).cloned(),
        awaited: silent.filter(|_| successors.is_empty() && !eligible.is_empty()).map(|node| node.name.clone()),
        demotion,
        successors,
        candidates: Arc::clone(&candidates.all),
        ..Election::default()
    }
}

/// Whether an address returns to the node of its last claim, which has lost its force. That node still has the sessions.
fn returns(snapshot: &Snapshot, claim: &Claim, eligible: &Arc<EligibleNodes>, succession: &mut Succession<'_>) -> bool {
    let Some((member, own)) = snapshot.view.members.get(&claim.owner).zip(eligible.get(&claim.owner)) else {
        return false;
    };
    // Without a fresh start, the node has released the address. It does that for balance only where a move is harmless.
    (member.boot != claim.boot || own.avoids_move_to(*own)) && keeps(&claim.owner, eligible, succession)
}

/// Plans to replace owners where a node of a higher preference is eligible.
fn prefer(addresses: &Eligible, succession: &mut Succession<'_>, elected: &mut BTreeMap<IpAddr, Election>) {
    for (vip, eligible) in addresses {
        let Some(entry) = elected.get_mut(vip) else { continue };
        let Some(priority) = entry.owner.as_ref().and_then(|owner| eligible.get(owner)) else { continue };
        let candidates = succession.candidates(eligible, None);
        let Some(best) = candidates.best() else { continue };
        // A lasting impairment of all nodes may be harmless, and must not turn preferences off.
        let is_held_down = !best.all_impairments().is_subset(priority.impaired())
            || !best.unchecked.is_subset(priority.unchecked | priority.impaired());
        if best.preference < priority.preference && !is_held_down && !best.draining && !best.flapping {
            let bound = succession.bound(candidates.of(best).len());
            let to = succession.successors(*vip, &candidates, bound, 0).into_iter().next();
            let cause = Cause::Preference(best.preference.0);
            entry.preemption = to.map(|to| Box::new(Preemption { to, cause }));
        }
    }
}

/// Plans to move releasable addresses of this node to nodes that own less than their share, until this one owns no more than that.
fn release(
    snapshot: &Snapshot,
    addresses: &Eligible,
    succession: &mut Succession<'_>,
    elected: &mut BTreeMap<IpAddr, Election>,
) {
    let me = &snapshot.me;
    for vip in &snapshot.timers.releasable {
        let (Some(eligible), Some(entry)) = (addresses.get(vip), elected.get_mut(vip)) else { continue };
        let candidates = succession.candidates(eligible, None);
        let Some(best) = candidates.best() else { continue };
        let share = succession.share(candidates.of(best).len());
        let Some(own) = eligible.get(me) else { continue };
        let moves = entry.owner.as_ref() == Some(me) && entry.preemption.is_none() && own.ranking() == best;
        if !moves || succession.load(me) <= share {
            continue;
        }
        let to = succession.successors(*vip, &candidates, share, 0).into_iter().next();
        if let Some(to) = to.filter(|to| succession.load(to) < share && !is_avoided(*own, eligible, to)) {
            succession.remove(me);
            succession.add(&to);
            entry.preemption = Some(Box::new(Preemption { to, cause: Cause::Balance }));
        }
    }
}

/// Plans to move one address from a node above its bound to the best ranked node below the mean.
fn rebalance(addresses: &Eligible, succession: &mut Succession<'_>, elected: &mut BTreeMap<IpAddr, Election>) {
    for (vip, eligible) in addresses {
        let Some(entry) = elected.get_mut(vip).filter(|entry| entry.preemption.is_none()) else { continue };
        let Some(owner) = &entry.owner else { continue };
        let Some(priority) = eligible.get(owner) else { continue };
        let candidates = succession.candidates(eligible, None);
        let nodes = candidates.of(*priority);
        if succession.load(owner) <= succession.bound(nodes.len()) {
            continue;
        }
        let idle = nodes.iter().filter(|node| succession.load(node) * nodes.len() < addresses.len());
        let idle = idle.filter(|node| !is_avoided(*priority, eligible, node));
        if let Some(to) = idle.min_by_key(|node| rank(node, *vip)) {
            entry.preemption = Some(Box::new(Preemption { to: to.clone(), cause: Cause::Balance }));
            return;
        }
    }
}

/// Whether balance is no reason to move an address from its owner to a node.
fn is_avoided(owner: Priority, eligible: &EligibleNodes, to: &NodeName) -> bool {
    eligible.get(to).is_some_and(|to| owner.avoids_move_to(*to))
}

#[cfg(test)]
#[path = "election_tests.rs"]
mod tests;

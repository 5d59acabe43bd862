//! The journal of moves: the layer 2 addresses that this node has taken over from other nodes. All times are of this node's clock.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::fmt;
use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

use ferrolb_gossip::{Departure, NodeName, View, rank};
use ferrolb_source::ObjectKey;
use serde::{Deserialize, Serialize};
use smallvec::SmallVec;

use super::hand_over::HAND_OVER_WITHIN;
use super::time::Time;
use crate::plan::{Cause, Demotion, NodePlan, Snapshot, Strategy};

/// Number of moves that a speaker keeps.
pub const MAX_MOVES: usize = 1_000;

/// The reason why an address has moved.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub enum MoveCause {
    /// The previous owner was declared down, or restarted without leaving.
    Crash,
    /// The previous owner is cordoned or tainted.
    Drain,
    /// A check fails on the previous owner.
    Impaired,
    /// The speaker of the previous owner left.
    Update,
    /// Both nodes claimed the address, because gossip between them was interrupted.
    Conflict,
    /// The new owner is preferred.
    Preference,
    /// The previous owner had more than its share.
    Balance,
    /// The previous owner lacks something, such as an endpoint, an interface or an address in the subnet.
    Ineligible,
    /// All endpoints on the previous owner are terminating.
    Terminating,
    /// A cause of a later version.
    #[serde(other)]
    Other,
}

/// An address that this node has taken over.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct JournalEntry {
    /// The address.
    pub address: IpAddr,
    /// The Services with this address.
    pub services: SmallVec<ObjectKey, 1>,
    /// Epoch of this node's claim; 0 in a strategy without claims.
    pub epoch: u64,
    /// The previous owner.
    pub from: NodeName,
    /// Boot stamp of the previous owner; `None`: unknown.
    boot: Option<u64>,
    /// The cause.
    pub cause: MoveCause,
    /// The last contact with a previous owner that was declared down.
    pub last_contact: Option<Time>,
    /// Time at which this node learned that the previous owner was declared down.
    pub down: Option<Time>,
    /// Time at which the previous owner lost the address without a successor.
    pub vacated: Option<Time>,
    /// Time of the claim.
    pub claim: Time,
    /// Time of the first gratuitous frame.
    pub first_frame: Time,
}

/// The facts of a move in the event `nodeAssigned`, which outlasts the journal.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct MoveDetails {
    /// The previous owner.
    pub from: String,
    /// The new owner.
    pub to: String,
    /// The cause.
    pub cause: MoveCause,
    /// See [`JournalEntry::gap`].
    pub gap_seconds: Option<f64>,
}

/// The moves of this node. A move is claimed, then waits for its first frame, and then is complete.
#[derive(Debug, Default)]
pub struct Journal {
    /// By the address of the claim, which may stand for several addresses.
    claimed: BTreeMap<IpAddr, JournalEntry>,
    unsent: BTreeMap<IpAddr, JournalEntry>,
    /// The addresses that have lost their owner while no other node could claim them, each with that time.
    vacated: BTreeMap<IpAddr, Time>,
    /// Oldest first.
    complete: VecDeque<Arc<JournalEntry>>,
    departures: BTreeMap<NodeName, Departure<Time>>,
    revision: u64,
}

// === impl MoveCause ===

impl MoveCause {
    /// The cause as one word.
    pub const fn name(self) -> &'static str {
        match self {
            Self::Crash => "crash",
            Self::Drain => "drain",
            Self::Impaired => "impaired",
            Self::Update => "update",
            Self::Conflict => "conflict",
            Self::Preference => "preference",
            Self::Balance => "balance",
            Self::Ineligible => "ineligible",
            Self::Terminating => "terminating",
            Self::Other => "other",
        }
    }

    /// The words that follow the name of the previous owner.
    pub const fn clause(self) -> &'static str {
        match self {
            Self::Crash => "which failed",
            Self::Drain => "which is draining",
            Self::Impaired => "which is impaired",
            Self::Update => "whose speaker was stopped",
            Self::Conflict => "which claimed the address too",
            Self::Preference => "which is less preferred",
            Self::Balance => "which owned more than its share",
            Self::Ineligible => "which is no longer eligible",
            Self::Terminating => "whose pods are terminating",
            Self::Other => "for a reason that this version does not know",
        }
    }
}

// === impl JournalEntry ===

impl JournalEntry {
    fn new(now: Time, address: IpAddr, from: &NodeName, boot: Option<u64>, cause: MoveCause) -> Self {
        Self {
            address,
            services: SmallVec::new(),
            epoch: 0,
            from: from.clone(),
            boot,
            cause,
            last_contact: None,
            down: None,
            vacated: None,
            claim: now,
            first_frame: now,
        }
    }

    /// An estimate of the time without an owner; `None`: the address was handed over, or the time is unknown.
    pub fn gap(&self) -> Option<Duration> {
        let begin =
            self.last_contact.into_iter().chain(self.vacated).min().filter(|_| self.cause != MoveCause::Conflict)?;
        Some(self.first_frame.elapsed().saturating_sub(begin.elapsed()))
    }

    fn apply_departure(&mut self, departure: &Departure<Time>) {
        if self.cause != MoveCause::Crash || self.boot.is_some_and(|boot| boot != departure.boot) {
            return;
        }
        self.boot = Some(departure.boot);
        if departure.left {
            (self.cause, self.last_contact, self.down) = (MoveCause::Update, None, None);
            if departure.down + HAND_OVER_WITHIN < self.first_frame {
                self.vacated.get_or_insert(departure.down);
            }
        } else {
            (self.last_contact, self.down) = (departure.last_contact, Some(departure.down));
        }
    }
}

/// The end of the event `nodeAssigned`: `from node-1, which failed; 0.29 s`.
impl fmt::Display for JournalEntry {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "from {}, {}", self.from, self.cause.clause())?;
        match self.gap() {
            Some(gap) => write!(f, "; {:.2} s", gap.as_secs_f64()),
            None => Ok(()),
        }
    }
}

// === impl Journal ===

impl Journal {
    /// The complete moves, oldest first.
    pub const fn moves(&self) -> &VecDeque<Arc<JournalEntry>> {
        &self.complete
    }

    /// A number that changes with the complete moves.
    pub const fn revision(&self) -> u64 {
        self.revision
    }

    /// The addresses whose first frame is awaited.
    pub fn unsent(&self) -> BTreeSet<IpAddr> {
        self.unsent.keys().copied().collect()
    }

    /// Begins the moves of a new plan, and drops those that it has given up.
    pub(super) fn follow_plan(&mut self, now: Time, snapshot: &Snapshot, before: &NodePlan, plan: &NodePlan) {
        let Snapshot { me, view, .. } = snapshot;
        let owns = |plan: &NodePlan, vip: &IpAddr| plan.owners.get(vip) == Some(me);
        let was_in_use = |vip: &IpAddr| before.owners.contains_key(vip) || before.vacant.contains_key(vip);

        for vip in plan.unclaimable.iter().filter(|vip| was_in_use(vip)) {
            self.vacated.entry(*vip).or_insert(now);
        }

        for vip in plan.claims.iter().filter(|vip| before.claims.binary_search(vip).is_err()) {
            let Some(claim) = view.claims.get(vip).map(|held| &held.claim) else { continue };
            let is_of_deleted_service = claim.released && !was_in_use(vip) && !self.vacated.contains_key(vip);
            if claim.owner != *me && !is_of_deleted_service {
                let mut cause = cause(snapshot, plan, *vip, &claim.owner, Some(claim.boot));
                // The previous owner has released an address that it could not announce.
                if cause == MoveCause::Balance && self.vacated.contains_key(vip) {
                    cause = MoveCause::Ineligible;
                }
                self.claimed.insert(*vip, JournalEntry::new(now, *vip, &claim.owner, Some(claim.boot), cause));
            }
        }

        // The new owner of a new Service may still wait for its kube-proxy.
        for announcement in plan.l2.iter().chain(&plan.expected) {
            let vip = &announcement.claim;
            if owns(before, vip) || !owns(plan, vip) {
                continue;
            }
            let entry = match (self.claimed.get(vip), before.owners.get(vip)) {
                (Some(entry), _) => entry.clone(),
                // A strategy without claims, or a claim of this node that has won after all.
                (None, Some(from)) if !before.vacant.contains_key(vip) => {
                    JournalEntry::new(now, *vip, from, None, cause(snapshot, plan, *vip, from, None))
                }
                (None, _) => continue,
            };
            let epoch = view.claims.get(vip).map_or(0, |held| held.claim.epoch);
            let vacated = self.vacated.get(vip).copied();
            let services = announcement.services.clone();
            self.unsent.insert(
                announcement.vip,
                JournalEntry { address: announcement.vip, services, epoch, vacated, ..entry },
            );
        }

        self.vacated.retain(|vip, _| plan.vacant.contains_key(vip) || plan.unclaimable.binary_search(vip).is_ok());
        self.claimed.retain(|vip, _| plan.vacant.contains_key(vip) || plan.claims.binary_search(vip).is_ok());
        self.unsent.retain(|vip, _| {
            [&plan.l2, &plan.expected].iter().any(|list| list.binary_search_by_key(vip, |it| it.vip).is_ok())
        });
    }

    /// Corrects the moves from nodes that are back without a restart. Such a node never failed; this node may have been cut off.
    pub(super) fn follow_members(&mut self, view: &View) {
        for entry in self.complete.iter_mut().filter(|entry| entry.cause == MoveCause::Crash) {
            if view.members.get(&entry.from).is_some_and(|member| Some(member.boot) == entry.boot) {
                Arc::make_mut(entry).cause = MoveCause::Conflict;
                self.revision += 1;
            }
        }
    }

    /// Sets the departures. The message that a node has left may arrive after its addresses have moved.
    pub(super) fn set_departures(&mut self, departures: BTreeMap<NodeName, Departure<Time>>) {
        for entry in self.complete.iter_mut().filter(|entry| entry.cause == MoveCause::Crash) {
            if let Some(departure) = departures.get(&entry.from).filter(|departure| Some(departure.down) == entry.down)
            {
                Arc::make_mut(entry).apply_departure(departure);
                self.revision += 1;
            }
        }
        self.departures = departures;
    }

    /// Completes the move of an address with the time of its first frame.
    pub(super) fn complete(&mut self, address: IpAddr, first_frame: Time) -> Option<Arc<JournalEntry>> {
        let mut entry = self.unsent.remove(&address)?;
        // A node that was still handing the address over has never stopped announcing it.
        entry.first_frame = first_frame.max(entry.claim);
        if let Some(departure) = self.departures.get(&entry.from).filter(|departure| departure.down <= entry.claim) {
            entry.apply_departure(departure);
        }

        if self.complete.len() == MAX_MOVES {
            self.complete.pop_front();
        }
        self.complete.push_back(Arc::new(entry));
        self.revision += 1;
        self.complete.back().cloned()
    }
}

/// The reason why `from` loses an address to this node. Its departure tells later whether it has crashed or left.
fn cause(snapshot: &Snapshot, plan: &NodePlan, vip: IpAddr, from: &NodeName, boot: Option<u64>) -> MoveCause {
    let Snapshot { me, view, options, .. } = snapshot;
    if view.members.get(from).is_none_or(|member| boot.is_some_and(|boot| boot != member.boot)) {
        return MoveCause::Crash;
    }
    if options.strategy == Strategy::Metallb {
        return if rank(me, vip) < rank(from, vip) { MoveCause::Preference } else { MoveCause::Ineligible };
    }
    if plan.claims.binary_search(&vip).is_err() {
        return MoveCause::Conflict;
    }

    let is_released = view.claims.get(&vip).is_some_and(|held| held.claim.released);
    match plan.preemptions.get(&vip).map(|preemption| preemption.cause) {
        Some(Cause::Preference(_)) => MoveCause::Preference,
        Some(Cause::Balance) => MoveCause::Balance,
        None => match plan.demotions.get(&vip) {
            Some(Demotion::Draining) => MoveCause::Drain,
            Some(Demotion::Impaired(_)) => MoveCause::Impaired,
            Some(Demotion::Terminating) => MoveCause::Terminating,
            None if is_released && plan.owners.get(&vip) == Some(from) => MoveCause::Balance,
            Some(_) | None => MoveCause::Ineligible,
        },
    }
}

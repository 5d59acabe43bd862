//! Snapshot of what a node knows about its cluster.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::sync::Arc;
use std::time::Instant;

use serde::{Deserialize, Serialize};

use crate::claim::WinningClaim;
use crate::facts::Facts;
use crate::identity::{Identity, NodeName};

/// Snapshot of what a node knows about its cluster: members, claims and facts.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct View {
    /// This node.
    pub me: Identity,
    /// Members that are alive, this node included until it leaves.
    pub members: BTreeMap<NodeName, Identity>,
    /// Winning claim for each address. A claim may be void: see [`View::owner`].
    pub claims: BTreeMap<IpAddr, Arc<WinningClaim>>,
    /// Facts of the members that are alive, this node included, each published since the member's last start. Members
    /// that have published none (yet) are not listed.
    pub facts: BTreeMap<NodeName, Arc<Facts>>,
    /// Lost nodes: the last 256 members that were declared down and are not back. Members that left are not listed, nor
    /// those that had published no facts, nor those that are [gone for good](crate::Input::Nodes) or whose address a member has.
    pub lost: BTreeMap<NodeName, LostMember>,
    /// The last departure of up to 256 nodes. A node that has returned without a restart is not listed.
    pub departures: BTreeMap<NodeName, Departure>,
    /// Nodes that were declared down three times in ten minutes, whether they are alive or not. They leave this set ten
    /// minutes after the last time. Leaving does not count, nor does the time in which this node was cut off. Each member counts for
    /// itself, so views may differ for a while.
    pub flapping: BTreeSet<NodeName>,
    /// This node knows enough to claim addresses: it received the state of at least one member, or there is none.
    pub ready: bool,
    /// Number of the last [`Input::Confirm`](crate::Input::Confirm) after which other members have confirmed that this node is alive.
    pub confirmed: u64,
    /// Number that rises with each change.
    pub version: u64,
}

/// A member that was declared down. If one of its MAC addresses still announces, the node is running but gossip does
/// not reach it.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct LostMember {
    /// The member's last boot stamp.
    pub boot: u64,
    /// The member's last facts.
    pub facts: Arc<Facts>,
}

/// The end of a membership, with times of this node's monotonic clock.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Departure<T = Instant> {
    /// The member's last boot stamp.
    pub boot: u64,
    /// Whether the member left. Otherwise it was declared down.
    pub left: bool,
    /// The last contact of this node, or of the member that declared it down; `None`: there was none.
    pub last_contact: Option<T>,
    /// Time at which this node removed the member.
    pub down: T,
}

// === impl View ===

impl View {
    /// View of a node that has just started: its only member is the node itself.
    pub fn new(me: Identity) -> Self {
        Self {
            members: BTreeMap::from([(me.name.clone(), me.clone())]),
            me,
            claims: BTreeMap::new(),
            facts: BTreeMap::new(),
            lost: BTreeMap::new(),
            departures: BTreeMap::new(),
            flapping: BTreeSet::new(),
            ready: false,
            confirmed: 0,
            version: 0,
        }
    }

    /// Owner of `vip`: the node that claimed the address and has not released it, if it is alive and has not restarted
    /// since.
    pub fn owner(&self, vip: IpAddr) -> Option<&NodeName> {
        let claim = &self.claims.get(&vip)?.claim;
        let owner = self.members.get(&claim.owner)?;
        (owner.boot == claim.boot && !claim.released).then_some(&owner.name)
    }
}

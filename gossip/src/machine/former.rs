//! The rule by which former members are forgotten: their Node is deleted, or a member has their address.
//!
//! Each node applies the rule for itself. So it also holds for the lost nodes that a member hands to a node that starts.

use std::cell::LazyCell;
use std::collections::BTreeSet;
use std::net::IpAddr;
use std::time::{Duration, Instant};

use super::Gossip;
use super::timers::Task;
use crate::identity::NodeName;

/// Least time for which a former member is remembered. A speaker may outlive its Node, and its failure must be handled like any other.
const REMEMBERED_FOR: Duration = Duration::from_secs(10);

/// The nodes that exist, and the schedule of the rule.
#[derive(Debug, Default)]
pub(super) struct FormerMembers {
    /// `None`: the nodes are not known.
    nodes: Option<BTreeSet<NodeName>>,
    /// Time of the task that is scheduled.
    next_review: Option<Instant>,
}

impl Gossip {
    /// Handles [`Input::Nodes`](super::Input::Nodes).
    pub(super) fn set_nodes(&mut self, now: Instant, nodes: Option<BTreeSet<NodeName>>) {
        self.former.nodes = nodes;
        self.forget_former_members(now);
    }

    /// Removes the nodes that are gone for good from the lost nodes, the departures and the flapping nodes.
    pub(super) fn forget_former_members(&mut self, now: Instant) {
        let is_deleted = |name: &NodeName| self.former.nodes.as_ref().is_some_and(|nodes| !nodes.contains(name));
        let taken: LazyCell<BTreeSet<IpAddr>, _> =
            LazyCell::new(|| self.members.values().map(|member| member.addr.ip()).collect());

        let mut gone = Vec::new();
        for (name, since, facts) in self.facts.lost_since() {
            if is_deleted(name) || facts.addresses.iter().any(|address| taken.contains(address)) {
                gone.push((name.clone(), since));
            }
        }
        for (name, departure) in self.contacts.departures().iter().filter(|(name, _)| is_deleted(name)) {
            gone.push((name.clone(), departure.down));
        }

        self.former.next_review.take_if(|at| *at <= now);
        gone.retain(|(name, _)| !self.members.contains_key(name));
        for (name, since) in gone {
            let due = since + REMEMBERED_FOR;
            if due <= now {
                self.facts.retain_lost(|lost| *lost != name);
                self.contacts.forget(&name);
                self.flaps.forget(&name);
                self.view_changed = true;
            } else if self.former.next_review.is_none_or(|at| due < at) {
                self.former.next_review = Some(due);
                self.timers.add(due, Task::ForgetFormerMembers);
            }
        }
    }
}

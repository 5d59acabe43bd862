//! The nodes that have fallen silent in the last seconds, and may only be pausing.
//!
//! A node is awaited from the moment at which its claims lose their force: gossip declares it down, or it makes a fresh start. A node
//! that leaves is not awaited. One that returns is awaited for another moment, until its facts are new. The election
//! decides for each address whether the wait matters.

use std::collections::BTreeMap;
use std::time::Duration;

use ferrolb_gossip::{Departure, Facts, NodeName, View};
use serde::{Deserialize, Serialize};

use super::Node;
use super::time::Time;
use crate::plan::{NodePlan, SilentNode, Snapshot, Strategy};

/// Time in which a node that returns learns that its link is back, and publishes that. Linux reports a carrier up to 1 s late.
const NEW_FACTS_WITHIN: Duration = Duration::from_millis(1_500);

/// The nodes that are awaited. A node is listed once for each boot stamp, and once more when it has returned.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
pub(super) struct SilentNodes(Vec<Wait>);

/// The wait for one node.
#[derive(Debug, Clone, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
struct Wait {
    node: SilentNode,
    until: Time,
    /// Whether the silence counts from the last contact. After a fresh start of this node it does not, as the silence was its own.
    counts_from_contact: bool,
    /// Whether this node has no carrier, so that `until` does not apply.
    is_suspended: bool,
}

impl Node {
    /// Lets no wait run while this node has no carrier. It would take the address, and announce it in the moment of its return.
    pub(super) fn suspend_waits_while_unplugged(&mut self, now: Time) {
        let Some(timers) = &mut self.timers else { return };
        for wait in timers.silent.0.iter_mut().filter(|wait| !wait.node.has_returned) {
            if wait.is_suspended {
                wait.until = now + self.snapshot.options.move_after;
                wait.counts_from_contact = false;
            }
            wait.is_suspended = self.snapshot.host.is_unplugged;
        }
    }
}

impl SilentNodes {
    pub(super) const fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Follows a new view. `before` and `plan` are of the last one.
    pub(super) fn follow(&mut self, now: Time, before: &Snapshot, plan: &NodePlan, after: &View) {
        let Snapshot { view, options, .. } = before;
        if options.move_after.is_zero() {
            return;
        }

        self.0.retain(|wait| !wait.node.has_returned || after.members.contains_key(&wait.node.name));
        let mut returned = Vec::new();
        for Wait { node, .. } in &self.0 {
            if !view.members.contains_key(&node.name) && after.members.contains_key(&node.name) {
                let node = SilentNode { has_returned: true, ..node.clone() };
                let until = now + options.move_after.min(NEW_FACTS_WITHIN);
                returned.push(Wait { node, until, counts_from_contact: false, is_suspended: false });
            }
        }

        // A node that was cut off or has stalled cannot tell for how long the others have been silent. Their ports may forward later.
        let is_back = !view.ready && after.ready;
        if is_back {
            self.0.retain(|wait| !after.lost.contains_key(&wait.node.name));
        }

        let mut add = |name: &NodeName, boot: u64, facts: &Facts| {
            if self.0.iter().any(|Wait { node, .. }| node.name == *name && node.boot == boot && !node.has_returned) {
                return;
            }
            let owned = plan.owners.iter().filter(|(_, owner)| *owner == name).map(|(address, _)| *address);
            let node = SilentNode {
                name: name.clone(),
                boot,
                keeps_connections: facts.ring.as_ref().is_some_and(|ring| ring.reaches_all),
                has_returned: false,
                addresses: if options.strategy == Strategy::Metallb { owned.collect() } else { Vec::new() },
            };
            let counts_from_contact = !is_back && view.me.boot == after.me.boot;
            self.0.push(Wait { node, until: now + options.move_after, counts_from_contact, is_suspended: false });
        };
        for (name, lost) in &after.lost {
            if is_back || view.lost.get(name).is_none_or(|known| known.boot != lost.boot) {
                add(name, lost.boot, &lost.facts);
            }
        }
        for (name, member) in &view.members {
            if after.members.get(name).is_some_and(|next| next.boot != member.boot)
                && let Some(facts) = view.facts.get(name)
            {
                add(name, member.boot, facts);
            }
        }

        // The claims of a node that is back with its boot stamp hold again.
        self.0.retain(|Wait { node, .. }| match after.members.get(&node.name) {
            Some(member) => member.boot != node.boot || node.has_returned,
            None => after.lost.contains_key(&node.name),
        });
        self.0.append(&mut returned);
    }

    /// Counts each silence from the last contact, and ends the wait for nodes that have turned out to have left.
    pub(super) fn set_departures(&mut self, departures: &BTreeMap<NodeName, Departure<Time>>, move_after: Duration) {
        for wait in &mut self.0 {
            let Some(departure) = departures.get(&wait.node.name).filter(|it| it.boot == wait.node.boot) else {
                continue;
            };
            if departure.left {
                wait.until = departure.down;
            } else if let Some(last_contact) = departure.last_contact.filter(|_| wait.counts_from_contact) {
                wait.until = wait.until.min(last_contact + move_after);
            }
        }
    }

    pub(super) fn expire(&mut self, now: Time) {
        self.0.retain(|wait| wait.is_suspended || wait.until > now);
    }

    pub(super) fn deadlines(&self) -> impl Iterator<Item = Time> {
        self.0.iter().filter(|wait| !wait.is_suspended).map(|wait| wait.until)
    }

    pub(super) fn nodes(&self) -> impl Iterator<Item = &SilentNode> {
        self.0.iter().map(|wait| &wait.node)
    }
}

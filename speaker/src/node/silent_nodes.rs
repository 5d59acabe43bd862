//! The nodes that have fallen silent in the last seconds, and may only be pausing.
//!
//! A node is awaited from the moment at which its claims lose their force: gossip declares it down, or it makes a fresh start. A node
//! that leaves is not awaited. The election decides for each address whether the wait matters.

use std::collections::BTreeMap;
use std::time::Duration;

use ferrolb_gossip::{Departure, Facts, NodeName, View};
use serde::{Deserialize, Serialize};

use super::Node;
use super::time::Time;
use crate::plan::{NodePlan, SilentNode, Snapshot, Strategy};

/// The nodes that are awaited. A node is listed once for each boot stamp.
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
}

impl Node {
    /// Lets no wait end while this node has no carrier. It would take the address, and announce it in the moment of its return.
    pub(super) fn prolong_waits_if_unplugged(&mut self, now: Time) {
        if let Some(timers) = &mut self.timers
            && self.network.local.as_ref().is_some_and(|local| local.is_unplugged)
        {
            for wait in timers.silent.0.iter_mut().filter(|wait| wait.until <= now) {
                wait.until = now + self.snapshot.options.move_after;
            }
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

        // A node that was cut off or has stalled cannot tell for how long the others have been silent. Their ports may forward later.
        let is_back = !view.ready && after.ready;
        if is_back {
            self.0.retain(|wait| !after.lost.contains_key(&wait.node.name));
        }

        let mut add = |name: &NodeName, boot: u64, facts: &Facts| {
            if self.0.iter().any(|wait| wait.node.name == *name && wait.node.boot == boot) {
                return;
            }
            let owned = plan.owners.iter().filter(|(_, owner)| *owner == name).map(|(address, _)| *address);
            let node = SilentNode {
                name: name.clone(),
                boot,
                keeps_connections: facts.ring.as_ref().is_some_and(|ring| ring.reaches_all),
                addresses: if options.strategy == Strategy::Metallb { owned.collect() } else { Vec::new() },
            };
            let counts_from_contact = !is_back && view.me.boot == after.me.boot;
            self.0.push(Wait { node, until: now + options.move_after, counts_from_contact });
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
            Some(member) => member.boot != node.boot,
            None => after.lost.contains_key(&node.name),
        });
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
        self.0.retain(|wait| wait.until > now);
    }

    pub(super) fn deadlines(&self) -> impl Iterator<Item = Time> {
        self.0.iter().map(|wait| wait.until)
    }

    pub(super) fn nodes(&self) -> impl Iterator<Item = &SilentNode> {
        self.0.iter().map(|wait| &wait.node)
    }
}

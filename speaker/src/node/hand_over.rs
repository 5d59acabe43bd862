//! Shutdown of a node: make before break. The node leaves gossip first, and announces each address until another node does.

use std::collections::BTreeSet;
use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

use ferrolb_fib::plan::Owner;
use ferrolb_gossip as gossip;

use super::time::Time;
use super::timers::HAND_OVER_CLAIMED;
use super::{Input, Node, Output};
use crate::plan::Snapshot;

/// Time for other nodes to take over all addresses.
pub(super) const HAND_OVER_WITHIN: Duration = Duration::from_secs(1);

/// Phase of a node.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub enum Phase {
    /// The node announces and claims addresses.
    #[default]
    Working,
    /// The node announces only the addresses that no other node has taken over.
    HandingOver {
        /// Deadline of the hand-over.
        until: Time,
    },
    /// Other nodes announce all addresses, or the deadline has passed.
    Finished,
}

// === impl Node ===

impl Node {
    /// Whether this node is drained and other nodes advertise all of its Services over BGP. Routers should keep a route that only this node
    /// advertises for as long as possible.
    pub fn is_drained(&self) -> bool {
        let routes = &self.plan.bgp;
        let has_other_path = |service| routes.draining.contains_key(service) || routes.staying.contains_key(service);
        self.snapshot.is_drained() && routes.services.keys().all(has_other_path)
    }

    /// Starts the shutdown of this node.
    pub(super) fn shut_down(&mut self, now: Time) {
        self.outputs.push_back(Output::Gossip(gossip::Input::Leave));
        let drained = self.is_drained();
        let done = self.snapshot.view.members.len() <= 1 || self.plan.l2.is_empty();
        self.phase = if done { Phase::Finished } else { Phase::HandingOver { until: now + HAND_OVER_WITHIN } };
        if !done {
            let plan = Arc::make_mut(&mut self.plan);
            plan.l2.iter_mut().for_each(|announcement| announcement.handing_over = true);
            self.outputs.push_back(Output::Plan(Arc::clone(&self.plan)));
        }
        // The pods of a drained node need their routes as long as they run.
        self.sessions.shut_down(now, drained && self.plan.kernel.owner != Owner::Ferrolb, &self.plan.bgp);
        self.outputs.extend(self.sessions.take_outputs());
    }

    /// Handles an input that arrives after [`Input::Shutdown`].
    pub(super) fn hand_over(&mut self, now: Time, input: Input) {
        let Phase::HandingOver { until } = self.phase else { return };
        match input {
            Input::View(view) => {
                let me = &self.snapshot.me;
                let has_owner = |claim: &IpAddr| view.owner(*claim).is_some_and(|owner| owner != me);
                if self.plan.l2.iter().all(|announcement| has_owner(&announcement.claim)) {
                    self.phase = Phase::HandingOver { until: until.min(now + HAND_OVER_CLAIMED) };
                }
                self.snapshot.view = view;
            }
            // Other hosts may be routers that ask for the address, or conflicts.
            Input::AddressSeen { vip, mac } if is_member(&self.snapshot, mac) => {
                let seen = self.plan.l2.iter().filter(|announcement| announcement.vip == vip);
                let taken: BTreeSet<IpAddr> = seen.map(|announcement| announcement.claim).collect();
                if taken.is_empty() {
                    return;
                }
                let plan = Arc::make_mut(&mut self.plan);
                plan.l2.retain(|announcement| !taken.contains(&announcement.claim));
                plan.expected.clear();
                if plan.l2.is_empty() {
                    self.phase = Phase::Finished;
                }
                self.outputs.push_back(Output::Plan(Arc::clone(&self.plan)));
            }
            Input::AddressSeen { .. }
            | Input::Cluster(_)
            | Input::Host(_)
            | Input::Established(_)
            | Input::PodsUnreachable(_)
            | Input::Stalled(_)
            | Input::Departures(_)
            | Input::FirstFrames(_)
            | Input::Shutdown => {}
        }
    }
}

fn is_member(snapshot: &Snapshot, mac: [u8; 6]) -> bool {
    snapshot.view.members.keys().any(|node| *node != snapshot.me && snapshot.may_have_mac(node, mac))
}

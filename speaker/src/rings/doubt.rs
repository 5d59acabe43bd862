//! The one rule for the delay of resets.
//!
//! A reset is final, and a dropped packet is sent again. So while the rings may lack the node that has a connection, its packets are
//! dropped for as long as that node needs to appear. Without a doubt, a delay would cost an idle connection a whole keepalive interval.
//!
//! A node that is alone cannot tell whether the others have failed or it is cut off. So all times start again when it meets a member: after
//! a switch's reboot, the ports of the others may begin to forward later.

use std::cmp::Ordering;
use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use ferrolb_gossip::NodeName;

use super::spec::Spec;

/// Time for gossip and probes to follow a change. TCP retransmits after about 0.2, 0.6 and 1.4 s, so the third retransmission is reset.
pub const RESET_DELAY: Duration = Duration::from_millis(700);
/// Time for which a start, a loss or another change is recent. MetalLB takes about as long to move an address from a silent node.
const SETTLING_TIME: Duration = Duration::from_secs(5);
/// Time for which a node that is out of reach is expected back. Kubernetes gives it up after that.
const AWAITED_FOR: Duration = Duration::from_secs(50);
/// Time for a port to come back: twice the forward delay of a spanning tree.
const LINK_DOWN_DELAY: Duration = Duration::from_secs(30);

/// A reason why the rings may be incomplete.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Doubt {
    /// This node's link to the others is down, or has lost an address. Every member is silent then, but packets of clients may still arrive.
    /// Or the link has just come back, and members are still missing.
    LinkDown,
    /// The speaker starts. Routers may send packets before the other nodes are known.
    Starting,
    /// A member has just been lost, or all are. Its port or its machine may only stall.
    MemberLost,
    /// Nodes may be behind a partition. When that ends, the packets of their connections come before their gossip.
    Partition,
    /// The nodes or their addresses have just changed.
    Change,
}

/// The events that give rise to doubts.
#[derive(Debug, Default)]
pub(super) struct History {
    /// Time at which gossip became ready.
    pub(super) ready: Option<Instant>,
    pub(super) changed: Option<Instant>,
    lost: Option<Instant>,
    /// Time at which this node got its link back or met a member, after it was cut off.
    pub(super) reconnected: Option<Instant>,
    /// Whether this node has been cut off since it last saw a member.
    was_cut_off: bool,
    /// Time until which an address that this node has lost is expected back.
    address_awaited: Option<Instant>,
    /// The former members, each with the time until which it is awaited.
    awaited: BTreeMap<NodeName, Instant>,
}

impl Doubt {
    /// Time for which the packets of an unknown connection are dropped.
    pub(super) const fn reset_delay(self) -> Duration {
        match self {
            Self::LinkDown => LINK_DOWN_DELAY,
            Self::Starting | Self::MemberLost => SETTLING_TIME,
            Self::Partition | Self::Change => RESET_DELAY,
        }
    }
}

impl History {
    pub(super) fn follow_members(&mut self, now: Instant, before: &Spec, after: &Spec) {
        for name in before.view.members.keys().filter(|name| !after.view.members.contains_key(*name)) {
            self.awaited.insert(name.clone(), now + AWAITED_FOR);
            if after.view.lost.contains_key(name) {
                self.lost = Some(now);
            }
        }

        if before.is_alone() && after.view.members.len() > 1 {
            for name in before.view.lost.keys() {
                self.awaited.insert(name.clone(), now + AWAITED_FOR);
            }
            self.lost = Some(now);
        }
        let has_link_again = before.local.has_lost_link && !after.local.has_lost_link;
        if self.was_cut_off && (has_link_again || !after.is_alone()) {
            self.reconnected = Some(now);
        }
        self.was_cut_off = after.is_alone() && (self.was_cut_off || after.is_cut_off());
        self.awaited.retain(|name, until| now < *until && !after.view.members.contains_key(name));

        // Without its own address, this node loses all members in that family.
        match after.local.addresses.len().cmp(&before.local.addresses.len()) {
            Ordering::Less => self.address_awaited = Some(now + LINK_DOWN_DELAY),
            Ordering::Greater => self.address_awaited = None,
            Ordering::Equal => {}
        }
    }

    /// The doubt with the longest delay; `None`: the rings are complete.
    pub(super) fn doubt(&self, now: Instant, spec: &Spec) -> Option<Doubt> {
        let is_recent = |event: Option<Instant>| event.is_some_and(|at| now < at + SETTLING_TIME);
        let awaits_ports = !spec.view.lost.is_empty() && self.reconnected.is_some_and(|at| now < at + LINK_DOWN_DELAY);
        if spec.local.has_lost_link || Some(now) < self.address_awaited || awaits_ports {
            Some(Doubt::LinkDown)
        } else if self.ready.is_none() || is_recent(self.ready) {
            Some(Doubt::Starting)
        } else if is_recent(self.lost) || spec.is_alone() {
            Some(Doubt::MemberLost)
        } else if spec.is_in_minority || self.awaited.values().any(|until| now < *until) {
            Some(Doubt::Partition)
        } else if is_recent(self.changed) {
            Some(Doubt::Change)
        } else {
            None
        }
    }

    /// The times at which doubts end, past ones too.
    pub(super) fn deadlines(&self) -> impl Iterator<Item = Instant> {
        let events = [self.ready, self.changed, self.lost].into_iter().flatten();
        let links = self.reconnected.map(|at| at + LINK_DOWN_DELAY).into_iter().chain(self.address_awaited);
        events.map(|at| at + SETTLING_TIME).chain(self.awaited.values().copied()).chain(links)
    }
}

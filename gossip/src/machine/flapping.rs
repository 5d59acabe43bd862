//! Flapping: members that are declared down again and again.
//!
//! Each member counts for itself, and a planned leave is no failure. A node that is cut off loses all others, and counts that against
//! none of them. So an outage of the whole network makes no node flapping.
//!
//! A node cannot tell such an outage from one of its own link. It learns that it is flapping from the members that greet it on its return.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::time::{Duration, Instant};

use super::Gossip;
use super::partition::HEALING_TIME;
use super::timers::Task;
use crate::identity::{Identity, NodeName};
use crate::wire::Message;

/// A node is flapping once it has been declared down this many times within [`WINDOW`].
const FLAP_THRESHOLD: usize = 3;

/// Window in which down events are counted. A node also stays flapping for this long after the last one.
const WINDOW: Duration = Duration::from_secs(600);

/// Time by which the update that a leaving node is down may arrive before the node's own message.
const LEAVE_DELAY: Duration = Duration::from_secs(1);

/// Down events remembered for each node: one more than the threshold, because the last may be discounted.
const HISTORY_LEN: usize = FLAP_THRESHOLD + 1;

/// Maximum number of nodes that are tracked. When it is reached, the one that went down longest ago is removed.
const MAX_NODES: usize = 1_024;

/// Times at which members were declared down lately.
#[derive(Debug, Default)]
pub(super) struct FlapDetector {
    downs: BTreeMap<NodeName, VecDeque<Instant>>,
    /// The last down event of each member that is not back.
    absent: BTreeMap<NodeName, Down>,
    /// Time until which members that go down are an effect of this node's own outage.
    cut_off_until: Option<Instant>,
    /// This node, with the time until which the others count it as flapping.
    own: Option<(NodeName, Instant)>,
    flapping: BTreeSet<NodeName>,
}

/// A down event that may still be revised.
#[derive(Debug, Clone, Copy)]
struct Down {
    at: Instant,
    /// The boot stamp that the member had.
    boot: u64,
    /// Whether the event is counted. Otherwise the cluster has split into halves, and the event counts only if the member returns with
    /// another boot stamp, as after a crash, a stall or a loss of its own link.
    is_counted: bool,
}

// === impl FlapDetector ===

impl FlapDetector {
    /// Counts that a node was declared down.
    fn count(&mut self, now: Instant, node: &NodeName) {
        if self.downs.len() >= MAX_NODES && !self.downs.contains_key(node) {
            let oldest = self.downs.iter().min_by_key(|(_, downs)| downs.back().copied());
            if let Some(oldest) = oldest.map(|(node, _)| node.clone()) {
                self.downs.remove(&oldest);
            }
        }
        let downs = self.downs.entry(node.clone()).or_default();
        downs.push_back(now);
        if downs.len() > HISTORY_LEN {
            downs.pop_front();
        }
    }

    /// Discards the last down event if it was a moment ago: the node left, and gossip was faster than its own message.
    fn discount(&mut self, now: Instant, node: &NodeName) {
        self.absent.remove(node);
        let Some(downs) = self.downs.get_mut(node) else { return };
        if downs.back().is_some_and(|last| now.saturating_duration_since(*last) < LEAVE_DELAY) {
            downs.pop_back();
        }
    }

    /// Takes back the last down event of each member that is not back.
    fn suspend_absent(&mut self) {
        for (node, down) in self.absent.iter_mut().filter(|(_, down)| down.is_counted) {
            down.is_counted = false;
            if let Some(downs) = self.downs.get_mut(node) {
                downs.pop_back();
            }
        }
    }

    /// Removes a node that is gone for good.
    pub(super) fn forget(&mut self, node: &NodeName) {
        self.downs.remove(node);
        self.absent.remove(node);
        self.flapping.remove(node);
    }

    /// Updates which nodes are flapping; `true` when that changed.
    fn update(&mut self, now: Instant) -> bool {
        let within = |first: Instant, last: Instant| last.saturating_duration_since(first) < WINDOW;
        self.downs.retain(|_, downs| downs.back().is_some_and(|last| within(*last, now)));
        self.absent.retain(|_, down| within(down.at, now));
        self.own.take_if(|(_, until)| *until <= now);
        let is_flapping = |downs: &VecDeque<Instant>| match (downs.iter().nth_back(FLAP_THRESHOLD - 1), downs.back()) {
            (Some(first), Some(last)) => within(*first, *last),
            _ => false,
        };
        let others = self.downs.iter().filter(|(_, downs)| is_flapping(downs)).map(|(node, _)| node);
        let flapping = others.chain(self.own.iter().map(|(node, _)| node)).cloned().collect();
        let changed = self.flapping != flapping;
        self.flapping = flapping;
        changed
    }

    /// The nodes that are flapping.
    pub(super) const fn flapping(&self) -> &BTreeSet<NodeName> {
        &self.flapping
    }
}

// === impl Gossip ===

impl Gossip {
    /// Counts that a member was declared down.
    pub(super) fn count_down(&mut self, now: Instant, member: &Identity) {
        if self.flaps.cut_off_until.is_none_or(|until| until <= now) {
            self.flaps.count(now, &member.name);
            if self.flaps.absent.len() < MAX_NODES {
                self.flaps.absent.insert(member.name.clone(), Down { at: now, boot: member.boot, is_counted: true });
            }
        }
        self.review_downs(now);
    }

    /// Takes back the down events that may be this node's own fault. Members go down one by one, so that shows only after the first ones.
    pub(super) fn review_downs(&mut self, now: Instant) {
        if self.partition.is_cut_off(now) {
            self.flaps.suspend_absent();
            self.flaps.absent.clear();
            self.flaps.cut_off_until = Some(now + HEALING_TIME);
        } else if self.partition.is_in_half() {
            self.flaps.suspend_absent();
        }
        self.update_flapping(now, WINDOW);
    }

    /// Handles a member that has joined, and notifies it if it is flapping.
    pub(super) fn count_return(&mut self, now: Instant, member: &Identity) {
        if let Some(down) = self.flaps.absent.remove(&member.name)
            && !down.is_counted
            && down.boot != member.boot
        {
            self.flaps.count(now, &member.name);
            self.update_flapping(now, WINDOW);
        }

        if self.flaps.flapping.contains(&member.name)
            && let Some(last) = self.flaps.downs.get(&member.name).and_then(VecDeque::back)
        {
            let left = WINDOW.saturating_sub(now.saturating_duration_since(*last));
            self.send(member.addr, &Message::Flapping(left.as_secs().try_into().unwrap_or(u16::MAX)));
        }
    }

    /// Handles the message that a member counts this node as flapping.
    pub(super) fn receive_flapping(&mut self, now: Instant, seconds: u16) {
        let left = Duration::from_secs(seconds.into()).min(WINDOW);
        self.flaps.own = Some((self.me.name.clone(), now + left));
        self.update_flapping(now, left);
    }

    /// Updates which nodes are flapping. After a change, that is checked again when the `duration` has passed.
    fn update_flapping(&mut self, now: Instant, duration: Duration) {
        if self.flaps.update(now) {
            self.view_changed = true;
            self.schedule(now, duration, Task::CheckFlapping);
        }
    }

    /// Discards the last down event of a member that turns out to have left on purpose.
    pub(super) fn discount_down(&mut self, now: Instant, node: &NodeName) {
        self.flaps.discount(now, node);
        self.view_changed |= self.flaps.update(now);
    }

    pub(super) fn check_flapping(&mut self, now: Instant) {
        self.view_changed |= self.flaps.update(now);
        if !self.flaps.flapping.is_empty() {
            self.schedule(now, WINDOW / 10, Task::CheckFlapping);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::origin;

    fn name() -> NodeName {
        NodeName::from("a")
    }

    fn minutes(minutes: u64) -> Duration {
        Duration::from_secs(60 * minutes)
    }

    #[test]
    fn a_node_that_is_declared_down_three_times_in_ten_minutes_is_flapping_for_ten() {
        let now = origin();
        let mut flaps = FlapDetector::default();
        for minute in [0, 4, 9] {
            assert!(!flaps.update(now + minutes(minute)));
            flaps.count(now + minutes(minute), &name());
        }
        assert!(flaps.update(now + minutes(9)));
        assert_eq!(flaps.flapping(), &[name()].into());
        assert!(!flaps.update(now + minutes(18)));
        assert!(flaps.update(now + minutes(19)));
        assert!(flaps.flapping().is_empty());
    }

    #[test]
    fn times_that_are_far_apart_do_not_count_together() {
        let now = origin();
        let mut flaps = FlapDetector::default();
        for minute in [0, 5, 10, 15] {
            flaps.count(now + minutes(minute), &name());
            assert!(!flaps.update(now + minutes(minute)), "minute {minute}");
        }
    }

    #[test]
    fn leaving_does_not_count() {
        let now = origin();
        let mut flaps = FlapDetector::default();
        for minute in 0..6 {
            flaps.count(now + minutes(minute), &name());
            if minute > 1 {
                flaps.discount(now + minutes(minute), &name());
            }
            assert!(!flaps.update(now + minutes(minute)));
        }
        flaps.discount(now + minutes(9), &name());
        flaps.count(now + minutes(9), &name());
        assert!(flaps.update(now + minutes(9)), "the first two still count");
    }

    #[test]
    fn memory_is_bounded() {
        let now = origin();
        let mut flaps = FlapDetector::default();
        for number in 0..MAX_NODES + 5 {
            flaps.count(now, &NodeName::from(number.to_string()));
        }
        assert_eq!(flaps.downs.len(), MAX_NODES);
    }
}

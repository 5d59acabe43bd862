//! The clock of gossip, which stands still while gossip is idle.
//!
//! Heartbeats are nearly all the work of a simulated hour. While every member knows exactly the members that it reaches, they change nothing.
//! So a run may stop the clock of gossip in all processes at once, and gossip continues where it was at the next fault or input. BGP, probes
//! and routes keep the true time. The price: gossip's own long timers, such as that of flapping members, see less time than has passed.

use std::time::{Duration, Instant};

use super::Simulation;

/// Time without a fault, an input or a new view after which gossip may count as idle: longer than the detection of a failure.
const IDLE_AFTER: Duration = Duration::from_millis(1_200);

/// The time as gossip sees it.
#[derive(Debug)]
pub(super) struct GossipClock {
    /// Time for which the clock has stood still before.
    skipped: Duration,
    /// Time since which the clock stands still.
    stopped_at: Option<Instant>,
    /// Time of the last fault, input or new view.
    busy_at: Instant,
}

// === impl GossipClock ===

impl GossipClock {
    pub(super) const fn new(now: Instant) -> Self {
        Self { skipped: Duration::ZERO, stopped_at: None, busy_at: now }
    }

    /// What the clock shows at the true time `now`.
    pub(super) fn read(&self, now: Instant) -> Instant {
        self.stopped_at.unwrap_or(now).checked_sub(self.skipped).unwrap()
    }

    /// The true time of a deadline of gossip; `None`: the clock stands still.
    pub(super) fn true_time(&self, deadline: Instant) -> Option<Instant> {
        self.stopped_at.is_none().then(|| deadline + self.skipped)
    }
}

// === impl Simulation ===

impl Simulation {
    /// Stops the clock of gossip if that is idle.
    pub(crate) fn skip_idle_gossip(&mut self) {
        let clock = &self.gossip_clock;
        if clock.stopped_at.is_some() || self.now < clock.busy_at + IDLE_AFTER {
            return;
        }
        if self.views_are_true() {
            self.gossip_clock.stopped_at = Some(self.now);
        } else {
            self.gossip_clock.busy_at = self.now;
        }
    }

    /// Lets the clock of gossip run: something has happened that gossip may have to act on.
    pub(crate) fn continue_gossip(&mut self) {
        self.gossip_clock.busy_at = self.now;
        let Some(since) = self.gossip_clock.stopped_at.take() else { return };
        self.gossip_clock.skipped += self.now.saturating_duration_since(since);
        for node in self.running() {
            self.plan_thread_run(node);
        }
    }

    /// Whether every running speaker is ready, and has as members exactly those that it reaches.
    fn views_are_true(&self) -> bool {
        if self.network.has_one_way_links() {
            return false;
        }
        for group in self.network.groups(&self.running()) {
            for view in group.iter().filter_map(|node| self.view(*node)) {
                let is_current =
                    |node: &crate::Node| view.members.get(&node.name()) == self.view(*node).as_ref().map(|its| &its.me);
                if !view.ready || view.members.len() != group.len() || !group.iter().all(is_current) {
                    return false;
                }
            }
        }
        true
    }
}

//! A limit on work that other programs cause.

use std::time::{Duration, Instant};

/// Time between a notification and the work. Others that come meanwhile share it, and `ip route flush`, which deletes until it finds
/// nothing, can end.
const DELAY: Duration = Duration::from_millis(10);
/// Shortest average interval between two runs.
const INTERVAL: Duration = Duration::from_millis(250);
/// How far runs may be ahead of their average interval.
const BURST: Duration = Duration::from_millis(2500);

/// A token bucket: the first runs of some work come at once, and a program that keeps undoing it gets four a second.
#[derive(Debug, Default)]
pub(super) struct Pacer {
    /// Time of the next run.
    due: Option<Instant>,
    /// Time at which the bucket is full again.
    full_at: Option<Instant>,
}

// === impl Pacer ===

impl Pacer {
    /// Asks for a run. Long work gives an `extra` interval.
    pub(super) fn request(&mut self, now: Instant, extra: Duration) {
        if self.due.is_some() {
            return;
        }
        let ahead = self.full_at.map_or(Duration::ZERO, |at| at.saturating_duration_since(now));
        self.due = Some(now + DELAY.max(ahead.saturating_sub(BURST)));
        self.full_at = Some(now + ahead + INTERVAL + extra);
    }

    pub(super) const fn due(&self) -> Option<Instant> {
        self.due
    }

    /// Whether a run begins now.
    pub(super) fn begins(&mut self, now: Instant) -> bool {
        self.due.take_if(|at| *at <= now).is_some()
    }
}

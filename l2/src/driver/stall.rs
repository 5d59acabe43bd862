//! Detection of stalls: the process was stopped, got no processor time, or was suspended with the machine.
//!
//! Other nodes may have taken over meanwhile, so queued requests are discarded, and the node is silent until gossip confirms its claims.
//! The pause of a virtual machine whose clocks stop too cannot be detected.

use std::time::Duration;

use nix::time::{ClockId, clock_gettime};

/// Detects a stall by the time between two calls of [`check`](Self::check).
#[derive(Debug)]
pub(super) struct Watchdog {
    /// Longest tolerated stall; `None` disables the detection.
    tolerance: Option<Duration>,
    checked: Duration,
}

impl Watchdog {
    pub(super) fn new(tolerance: Option<Duration>) -> Self {
        Self { tolerance, checked: since_boot() }
    }

    /// Longest time until the next check, so that an idle process is not mistaken for a stalled one.
    pub(super) fn interval(&self) -> Option<Duration> {
        self.tolerance.map(|tolerance| tolerance / 2)
    }

    /// Duration of a stall that has just ended. Each is returned once.
    pub(super) fn check(&mut self) -> Option<Duration> {
        let now = since_boot();
        let gap = now.saturating_sub(std::mem::replace(&mut self.checked, now));
        (self.tolerance? < gap).then_some(gap)
    }

    /// Whether more than the tolerance has passed since the last check.
    pub(super) fn is_late(&self) -> bool {
        self.tolerance.is_some_and(|tolerance| since_boot().saturating_sub(self.checked) > tolerance)
    }
}

/// Time since the machine was started, sleep included.
fn since_boot() -> Duration {
    clock_gettime(ClockId::CLOCK_BOOTTIME).map_or_default(Duration::from)
}

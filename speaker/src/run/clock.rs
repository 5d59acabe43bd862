//! The monotonic clock, and the time of day of its instants.

use std::time::Instant;

use jiff::{SignedDuration, Timestamp};

#[expect(clippy::disallowed_methods, reason = "I/O code reads the clock")]
pub(super) fn now() -> Instant {
    Instant::now()
}

/// Sleeps until the deadline; returns at once if there is none.
pub(super) async fn sleep_until(deadline: Option<Instant>) {
    if let Some(deadline) = deadline {
        tokio::time::sleep_until(deadline.into()).await;
    }
}

/// Difference from the system's clock that shows that the clock was set.
const MAX_DRIFT: SignedDuration = SignedDuration::from_secs(1);

/// One reading of both clocks. An instant keeps its time of day until the system's clock is set.
#[derive(Debug, Clone, Copy)]
pub(super) struct WallClock {
    instant: Instant,
    pub(super) time: Timestamp,
}

impl Default for WallClock {
    fn default() -> Self {
        Self { instant: now(), time: Timestamp::now() }
    }
}

impl WallClock {
    pub(super) fn at(self, instant: Instant) -> Timestamp {
        let time = match instant.checked_duration_since(self.instant) {
            Some(later) => self.time.checked_add(later),
            None => self.time.checked_sub(self.instant - instant),
        };
        time.unwrap_or(self.time)
    }

    /// Reads the clocks again if the system's clock was set.
    pub(super) fn adjust(&mut self) {
        let current = Self::default();
        if self.at(current.instant).duration_since(current.time).abs() > MAX_DRIFT {
            *self = current;
        }
    }
}

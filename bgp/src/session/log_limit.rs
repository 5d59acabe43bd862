//! Rate limit of log events: a peer that cannot be reached fails again and again, and the log has to stay readable.

use std::time::{Duration, Instant};

use super::DownReason;

/// Minimum time between two equal events.
const INTERVAL: Duration = Duration::from_secs(600);

/// Maximum number of distinct events that are remembered. A further one replaces the one that was logged longest ago.
const MAX_EVENTS: usize = 8;

/// Rate limiter: the last log line of each distinct event.
#[derive(Debug, Default)]
pub(super) struct LogLimit(Vec<LastLine>);

/// The last log line of an event.
#[derive(Debug)]
struct LastLine {
    /// Reason of the failure; `None`: a connection was refused.
    reason: Option<DownReason>,
    at: Instant,
    /// Number of equal events suppressed since then.
    suppressed: u32,
}

// === impl LogLimit ===

impl LogLimit {
    /// Decides whether to log an event. Returns the number of equal events that were suppressed since the last line, or `None` to
    /// suppress this one.
    pub(super) fn check(&mut self, now: Instant, reason: Option<&DownReason>) -> Option<u32> {
        if let Some(logged) = self.0.iter_mut().find(|logged| logged.reason.as_ref() == reason) {
            if now.saturating_duration_since(logged.at) < INTERVAL {
                logged.suppressed = logged.suppressed.saturating_add(1);
                return None;
            }
            logged.at = now;
            return Some(std::mem::take(&mut logged.suppressed));
        }
        if self.0.len() >= MAX_EVENTS
            && let Some((oldest, _)) = self.0.iter().enumerate().min_by_key(|(_, logged)| logged.at)
        {
            self.0.swap_remove(oldest);
        }
        self.0.push(LastLine { reason: reason.cloned(), at: now, suppressed: 0 });
        Some(0)
    }

    /// Forgets all events, so that each is logged when it occurs again.
    pub(super) fn reset(&mut self) {
        self.0.clear();
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::session::testing::origin;

    fn failure(text: &str) -> DownReason {
        DownReason::ConnectFailed(text.to_owned())
    }

    #[test]
    fn the_same_failure_is_logged_once_and_again_after_ten_minutes_with_a_count() {
        let (start, mut limit) = (origin(), LogLimit::default());
        let logged: Vec<_> = (0..=20)
            .map(|minute| limit.check(start + Duration::from_secs(60 * minute), Some(&failure("refused"))))
            .collect();
        let mut expected = vec![None; 21];
        (expected[0], expected[10], expected[20]) = (Some(0), Some(9), Some(9));
        assert_eq!(logged, expected);
    }

    #[test]
    fn another_failure_is_logged_at_once_and_two_in_turn_do_not_flood() {
        let (now, mut limit) = (origin(), LogLimit::default());
        assert_eq!(limit.check(now, Some(&failure("refused"))), Some(0));
        assert_eq!(limit.check(now, Some(&failure("no route"))), Some(0));
        assert_eq!(limit.check(now, Some(&failure("refused"))), None);
        assert_eq!(limit.check(now, Some(&failure("no route"))), None);
        limit.reset();
        assert_eq!(limit.check(now, Some(&failure("refused"))), Some(0));
    }

    #[test]
    fn memory_is_bounded() {
        let (now, mut limit) = (origin(), LogLimit::default());
        for number in 0..1000 {
            limit.check(now, Some(&failure(&number.to_string())));
        }
        assert_eq!(limit.0.len(), MAX_EVENTS);
    }
}

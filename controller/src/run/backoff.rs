//! Backoff of failed writes, and the pause of all writes that `Retry-After` demands.

use std::time::{Duration, Instant};

/// Initial backoff after a failure; doubles up to [`MAX_BACKOFF`].
const INITIAL_BACKOFF: Duration = Duration::from_millis(250);
const MAX_BACKOFF: Duration = Duration::from_secs(30);

/// Exponential backoff of all writes to one API server.
#[derive(Debug, Default)]
pub(super) struct Backoff {
    /// Time at which all failed writes are retried.
    retry_at: Option<Instant>,
    failures: u32,
    /// End of the longest pause that the API server has asked for (`Retry-After`): until then nothing is written.
    throttled_until: Option<Instant>,
}

// === impl Backoff ===

impl Backoff {
    /// A write failed at `now`. `retry_after`: the pause that the API server asks for.
    pub(super) fn failed(&mut self, retry_after: Option<Duration>, now: Instant) {
        let throttled_until = retry_after.map(|pause| now + pause);
        self.throttled_until = self.throttled_until.max(throttled_until);
        if self.retry_at.is_none() {
            let pause = INITIAL_BACKOFF.saturating_mul(1 << self.failures.min(10)).min(MAX_BACKOFF);
            self.failures += 1;
            self.retry_at = Some(now + pause);
        }
        self.retry_at = self.retry_at.max(throttled_until);
    }

    /// A write succeeded, and none waits to be tried again.
    pub(super) fn succeeded(&mut self) {
        self.failures = 0;
    }

    /// Whether a `Retry-After` pause is in effect.
    pub(super) fn is_throttled(&self, now: Instant) -> bool {
        self.throttled_until.is_some_and(|until| now < until)
    }

    /// The time at which writes resume: the next retry, or the end of a `Retry-After` pause.
    pub(super) fn next_deadline(&self, now: Instant) -> Option<Instant> {
        let end = self.throttled_until.filter(|until| now < *until);
        [self.retry_at, end].into_iter().flatten().min()
    }

    /// Whether the backoff has expired; `true` once for each backoff.
    pub(super) fn is_over(&mut self, now: Instant) -> bool {
        self.retry_at.take_if(|at| *at <= now).is_some()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const RETRY_AFTER: Duration = Duration::from_secs(7);

    fn start() -> Instant {
        tokio::time::Instant::now().into_std()
    }

    #[test]
    fn pauses_double_from_failure_to_failure_up_to_the_longest() {
        let (mut backoff, mut now) = (Backoff::default(), start());
        let mut pauses = Vec::new();
        for _ in 0..20 {
            backoff.failed(None, now);
            // Other writes that fail meanwhile wait for the same moment.
            backoff.failed(None, now);
            let at = backoff.next_deadline(now).unwrap();
            let pause = at - now;
            pauses.push(pause.as_millis());
            assert!(!backoff.is_over(now + pause / 2) && backoff.is_over(at) && !backoff.is_over(at));
            now = at;
        }
        assert_eq!(pauses[..8], [250, 500, 1000, 2000, 4000, 8000, 16_000, 30_000]);
        backoff.succeeded();
        backoff.failed(None, now);
        assert_eq!(backoff.next_deadline(now), Some(now + INITIAL_BACKOFF));
    }

    #[test]
    fn nothing_is_written_before_the_longest_retry_after_has_passed() {
        let (mut backoff, now) = (Backoff::default(), start());
        assert!(!backoff.is_throttled(now));
        backoff.failed(Some(RETRY_AFTER), now);
        assert_eq!(backoff.next_deadline(now), Some(now + RETRY_AFTER), "it is not tried again before");
        backoff.failed(Some(RETRY_AFTER / 7), now + Duration::from_secs(1));
        assert!(backoff.is_throttled(now + RETRY_AFTER / 7 * 6), "the longest pause counts");
        assert!(!backoff.is_throttled(now + RETRY_AFTER) && backoff.is_over(now + RETRY_AFTER));
        assert_eq!(backoff.next_deadline(now + RETRY_AFTER), None);
    }
}

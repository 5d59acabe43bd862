//! Rate limits of one interface.

use std::time::{Duration, Instant};

/// Generic cell rate algorithm (ITU-T I.371, as virtual scheduling): a mean rate with a burst after a pause.
#[derive(Debug)]
struct RateLimiter {
    /// Mean time between two frames.
    interval: Duration,
    /// Time by which a frame may be ahead of the mean rate.
    tolerance: Duration,
    /// Theoretical arrival time of the next frame.
    due: Option<Instant>,
}

impl RateLimiter {
    /// One frame per `interval`, up to `burst` (at least 1) at once.
    fn new((interval, burst): (Duration, u32)) -> Self {
        Self { interval, tolerance: interval * burst.saturating_sub(1), due: None }
    }

    /// Earliest time at which [`ready`](Self::ready) holds; `None`: always.
    fn ready_at(&self) -> Option<Instant> {
        self.due.map(|due| due.checked_sub(self.tolerance).unwrap_or(due))
    }

    /// Whether a frame may be sent.
    fn ready(&self, now: Instant) -> bool {
        self.ready_at().is_none_or(|at| at <= now)
    }

    /// Counts `frames`, permitted or not: what exceeds the rate delays the next one.
    fn take(&mut self, now: Instant, frames: u32) {
        self.due = Some(self.due.map_or(now, |due| due.max(now)) + self.interval * frames);
    }
}

/// Overall limit of 2,000 frames a second: switches rate-limit the frames that they punt to their CPU. Ten at once, for
/// timers that tick in milliseconds.
const FRAMES: (Duration, u32) = (Duration::from_micros(500), 10);

/// 1,000 first frames at once, replenished by 200 a second, that is within the duration of a burst. Probes have a
/// reserve of the same size. The first frame moves the clients to this node; if a switch drops it, a later round at the
/// normal rate makes up for that.
const RESERVE: (Duration, u32) = (Duration::from_millis(5), 1_000);

/// Limit of refreshes: 50 frames a second.
const REFRESHES: (Duration, u32) = (Duration::from_millis(20), 1);

/// Rate limits of all frames that are sent without a request on one interface, both families together.
#[derive(Debug)]
pub(super) struct RateLimits {
    frames: RateLimiter,
    first_frames: RateLimiter,
    probes: RateLimiter,
    refreshes: RateLimiter,
}

impl RateLimits {
    pub(super) fn new() -> Self {
        let [frames, first_frames, probes, refreshes] = [FRAMES, RESERVE, RESERVE, REFRESHES].map(RateLimiter::new);
        Self { frames, first_frames, probes, refreshes }
    }

    /// Counts the first frame of an address, if it may be sent: from the reserve while that lasts.
    pub(super) fn take_first(&mut self, now: Instant) -> bool {
        Self::take_either(now, [&mut self.first_frames, &mut self.frames])
    }

    /// Counts a probe, if it may be sent.
    pub(super) fn take_probe(&mut self, now: Instant) -> bool {
        Self::take_either(now, [&mut self.probes, &mut self.frames])
    }

    fn take_either(now: Instant, limiters: [&mut RateLimiter; 2]) -> bool {
        let ready = limiters.into_iter().find(|limiter| limiter.ready(now));
        ready.map(|limiter| limiter.take(now, 1)).is_some()
    }

    /// Whether frames of a burst may be sent.
    pub(super) fn ready(&self, now: Instant) -> bool {
        self.frames.ready(now)
    }

    /// Counts frames of a burst.
    pub(super) fn take(&mut self, now: Instant, frames: u32) {
        self.frames.take(now, frames);
    }

    /// Whether frames of a refresh may be sent.
    pub(super) fn refresh_ready(&self, now: Instant) -> bool {
        self.frames.ready(now) && self.refreshes.ready(now)
    }

    /// Counts frames of a refresh.
    pub(super) fn take_refresh(&mut self, now: Instant, frames: u32) {
        self.frames.take(now, frames);
        self.refreshes.take(now, frames);
    }

    /// Earliest time for a first frame; `None`: any time. The methods below do the same for the other kinds of frame.
    pub(super) fn first_at(&self) -> Option<Instant> {
        // `None` sorts first: an unused limiter is always ready.
        self.frames.ready_at().min(self.first_frames.ready_at())
    }

    pub(super) fn probe_at(&self) -> Option<Instant> {
        self.frames.ready_at().min(self.probes.ready_at())
    }

    pub(super) fn burst_at(&self) -> Option<Instant> {
        self.frames.ready_at()
    }

    pub(super) fn refresh_at(&self) -> Option<Instant> {
        self.frames.ready_at().max(self.refreshes.ready_at())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const MS: Duration = Duration::from_millis(1);

    #[test]
    #[expect(clippy::disallowed_methods, reason = "an arbitrary origin for virtual time")]
    fn burst_passes_at_once_then_the_mean_rate_holds() {
        let start = Instant::now();
        let mut limiter = RateLimiter::new((10 * MS, 3));
        let mut passed = Vec::new();
        for ms in 0..60 {
            let now = start + ms * MS;
            while limiter.ready(now) {
                limiter.take(now, 1);
                passed.push(ms);
            }
        }
        assert_eq!(passed, [0, 0, 0, 10, 20, 30, 40, 50]);
        let after_a_pause = start + 1000 * MS;
        let again = (0..10).take_while(|_| {
            let ready = limiter.ready(after_a_pause);
            limiter.take(after_a_pause, u32::from(ready));
            ready
        });
        assert_eq!(again.count(), 3);
    }

    #[test]
    #[expect(clippy::disallowed_methods, reason = "an arbitrary origin for virtual time")]
    fn frames_above_the_rate_delay_the_next_one() {
        let start = Instant::now();
        let mut limiter = RateLimiter::new((10 * MS, 1));
        limiter.take(start, 5);
        assert_eq!(limiter.ready_at(), Some(start + 50 * MS));
    }
}

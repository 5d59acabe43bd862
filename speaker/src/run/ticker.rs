//! Timers for the work that a speaker does at rest.
//!
//! That work is short, so most of its cost is the wake-up, with caches that have cooled. A timer of tokio wakes its thread two or three
//! times, once for each level of its wheel. A [`Ticker`] does so once, and on the beats at which gossip runs anyway.

use std::io;
use std::os::fd::OwnedFd;
use std::sync::LazyLock;
use std::time::{Duration, Instant};

use jiff::Timestamp;
use rustix::time::{Itimerspec, TimerfdClockId, TimerfdFlags, TimerfdTimerFlags, timerfd_create, timerfd_settime};
use tokio::io::Interest;
use tokio::io::unix::AsyncFd;

use super::clock::now;

/// The interval of heartbeats with the default profile. They leave at its multiples on the wall clock.
const BEAT: Duration = Duration::from_millis(50);

/// An instant, and the time since the epoch that the wall clock showed then.
static ORIGIN: LazyLock<(Instant, Duration)> = LazyLock::new(|| (now(), Timestamp::now().as_duration().unsigned_abs()));

/// A periodic timer. Ticks that are missed count as one.
#[derive(Debug)]
pub(super) struct Ticker {
    timer: AsyncFd<OwnedFd>,
    period: Duration,
}

impl Ticker {
    /// Starts a timer that ticks at the multiples of its period on the wall clock. It needs a runtime.
    pub(super) fn new(period: Duration) -> io::Result<Self> {
        let timer = timerfd_create(TimerfdClockId::Monotonic, TimerfdFlags::NONBLOCK | TimerfdFlags::CLOEXEC)?;
        #[expect(unsafe_code, reason = "tokio has no safe way to register a descriptor")]
        // SAFETY: an `OwnedFd` names the same descriptor until it is dropped, and nothing takes it out of the `AsyncFd`.
        let timer = unsafe { AsyncFd::register_with_interest(timer, Interest::READABLE) }?;
        let ticker = Self { timer, period };
        ticker.start_at(last_multiple(period) + period);
        Ok(ticker)
    }

    /// Moves the next tick, and those that follow it.
    pub(super) fn start_at(&self, first: Instant) {
        // Zero would stop the timer.
        let delay = first.saturating_duration_since(now()).max(Duration::from_nanos(1));
        let [it_value, it_interval] = [delay, self.period].map(|time| time.try_into().unwrap_or_default());
        // That fails only for a wrong descriptor or time.
        timerfd_settime(&self.timer, TimerfdTimerFlags::empty(), &Itimerspec { it_interval, it_value }).ok();
    }

    /// Waits for the next tick. May be cancelled.
    pub(super) async fn tick(&self) {
        let read = |timer: &OwnedFd| Ok(rustix::io::read(timer, &mut [0; 8])?);
        self.timer.async_io(Interest::READABLE, read).await.ok();
    }
}

/// The time of the last beat. Whole beats lie between two results, so a deadline that is counted from one is not missed by a hair.
pub(super) fn last_beat() -> Instant {
    last_multiple(BEAT)
}

fn last_multiple(period: Duration) -> Instant {
    let (origin, since_epoch) = *ORIGIN;
    let now = now();
    let past = Duration::from_nanos_u128((since_epoch + (now - origin)).as_nanos() % period.as_nanos());
    now.checked_sub(past).unwrap_or(now)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_tick_comes_no_sooner_than_its_beat_also_after_one_was_missed() {
        let ticker = Ticker::new(BEAT).unwrap();
        let first = last_beat();
        for _ in 0..3 {
            tokio::time::sleep(BEAT * 2).await;
            let next = last_beat() + BEAT * 2;
            ticker.start_at(next);
            ticker.tick().await;
            assert!(last_beat() >= next);
            assert_eq!((last_beat() - first).as_nanos() % BEAT.as_nanos(), 0);
        }
    }
}

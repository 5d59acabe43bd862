//! The one place where the lab reads the clock: it measures real networks in real time.

use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};

use crate::error::Error;

/// The current time of the monotonic clock.
#[expect(clippy::disallowed_methods, reason = "the lab is all edge; nothing in it runs on virtual time")]
pub(crate) fn now() -> Instant {
    Instant::now()
}

/// The machine's clock, in nanoseconds since 1970: the one that stamps frames and files.
#[expect(clippy::disallowed_methods, reason = "the lab is all edge; nothing in it runs on virtual time")]
pub(crate) fn unix_nanoseconds() -> u64 {
    let since = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
    u64::try_from(since.as_nanos()).unwrap_or(u64::MAX)
}

/// Sleeps on the calling thread, between two polls of a lab whose state cannot be awaited from outside.
#[expect(clippy::disallowed_methods, reason = "the synchronous handle polls; its deadline is the caller's")]
pub(crate) fn pause(duration: Duration) {
    std::thread::sleep(duration);
}

/// Pause before the next poll of a wait that has lasted for `waited`: a tenth of that, from 40 to 500 ms. A short wait ends soon after
/// its event, and a long one leaves the processors to the programs that it waits for.
pub fn polling_interval(waited: Duration) -> Duration {
    (waited / 10).clamp(Duration::from_millis(40), Duration::from_millis(500))
}

/// Calls `check` at the [`polling_interval`] until it returns a value.
///
/// # Errors
/// As [`until`].
pub(crate) fn eventually<T>(what: &str, deadline: Duration, check: impl FnMut() -> Option<T>) -> Result<T, Error> {
    poll(what, deadline, polling_interval, check)
}

/// Calls `check` every `between` until it returns a value, for waits whose duration is measured.
///
/// # Errors
/// [`Error::TimedOut`] naming `what` when nothing was found within `deadline`.
pub(crate) fn until<T>(
    what: &str,
    deadline: Duration,
    between: Duration,
    check: impl FnMut() -> Option<T>,
) -> Result<T, Error> {
    poll(what, deadline, |_| between, check)
}

/// Calls `check` once a second for this time, and once at its end.
///
/// # Errors
/// The first one of `check`.
pub fn throughout<E>(time: Duration, mut check: impl FnMut() -> Result<(), E>) -> Result<(), E> {
    let began = now();
    while began.elapsed() < time {
        check()?;
        pause(Duration::from_secs(1));
    }
    check()
}

fn poll<T>(
    what: &str,
    deadline: Duration,
    interval: impl Fn(Duration) -> Duration,
    mut check: impl FnMut() -> Option<T>,
) -> Result<T, Error> {
    let began = now();
    loop {
        if let Some(found) = check() {
            return Ok(found);
        }
        if began.elapsed() > deadline {
            return Err(Error::TimedOut { what: what.to_owned(), after: deadline });
        }
        pause(interval(began.elapsed()));
    }
}

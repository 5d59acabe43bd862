//! The clock of all code that does I/O.

use std::time::Instant;

use jiff::Timestamp;

/// The time that tokio's timers follow: tests can stop it.
pub(crate) fn now() -> Instant {
    tokio::time::Instant::now().into_std()
}

/// The wall-clock time of the present or of a later instant, in whole seconds.
pub(crate) fn timestamp(at: Instant) -> Timestamp {
    let exact = Timestamp::now() + at.saturating_duration_since(now());
    Timestamp::from_second(exact.as_second()).unwrap_or(exact)
}

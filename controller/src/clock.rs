//! The clock of all code that does I/O.

use std::time::Instant;

/// The time that tokio's timers follow: tests can stop it.
pub(crate) fn now() -> Instant {
    tokio::time::Instant::now().into_std()
}

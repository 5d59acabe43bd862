//! Polling for conditions.

use std::time::Duration;

use tokio::time::{Instant, sleep};

use crate::common::SOON;

/// Polling interval: short compared with the waits, long compared with one check on a busy machine.
const PAUSE: Duration = Duration::from_millis(20);

/// Polls until `check` succeeds. Fails the test with the last error after a timeout.
pub(crate) async fn eventually<T>(what: &str, check: impl AsyncFnMut() -> Result<T, String>) -> T {
    match within(SOON, check).await {
        Ok(found) => found,
        Err(last) => panic!("timed out after {SOON:?} waiting until {what}; last: {last}"),
    }
}

/// Polls until `check` succeeds, for at most `deadline`; returns the last error after that.
pub(crate) async fn within<T>(
    deadline: Duration,
    mut check: impl AsyncFnMut() -> Result<T, String>,
) -> Result<T, String> {
    let until = Instant::now() + deadline;
    loop {
        match check().await {
            Ok(found) => return Ok(found),
            Err(last) if Instant::now() >= until => return Err(last),
            Err(_not_yet) => sleep(PAUSE).await,
        }
    }
}

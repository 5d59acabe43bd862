//! Polling for conditions.

use std::time::Duration;

use ferrolb_lab::polling_interval;
use tokio::time::{Instant, sleep};

use crate::common::SOON;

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
    let began = Instant::now();
    loop {
        match check().await {
            Ok(found) => return Ok(found),
            Err(last) if began.elapsed() >= deadline => return Err(last),
            Err(_not_yet) => sleep(polling_interval(began.elapsed())).await,
        }
    }
}

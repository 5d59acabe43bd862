//! Applies changes, and waits for their effects.

use std::time::Duration;

use kube::Client;

use super::objects::{Change, display_name};
use crate::output::{Failure, remark};

/// Time between two checks of the result.
pub(super) const CHECK_INTERVAL: Duration = Duration::from_secs(1);
/// Time for a speaker or another BGP daemon to answer.
pub(super) const ANSWER_TIMEOUT: Duration = Duration::from_secs(15);

pub(super) async fn apply(client: &Client, changes: &[Change]) -> Result<(), Failure> {
    for change in changes {
        change.apply(client).await?;
        remark(format_args!("{}: done ({})", display_name(&change.object), change.what));
    }
    Ok(())
}

/// Repeats a check until it finds nothing missing. After `limit`, returns what is still missing, [`indented`].
pub(super) async fn wait_until(
    limit: Duration,
    check: impl AsyncFnMut() -> Result<Vec<String>, Failure>,
) -> Result<(), String> {
    repeat(limit, CHECK_INTERVAL, check).await
}

/// Like [`wait_until`], for a time in which clients wait too.
pub(super) async fn wait_often_until(
    limit: Duration,
    check: impl AsyncFnMut() -> Result<Vec<String>, Failure>,
) -> Result<(), String> {
    repeat(limit, CHECK_INTERVAL / 5, check).await
}

async fn repeat(
    limit: Duration,
    interval: Duration,
    mut check: impl AsyncFnMut() -> Result<Vec<String>, Failure>,
) -> Result<(), String> {
    let began = clock();
    let mut missing = Vec::new();
    loop {
        // A request that hangs must not delay the return of a node.
        let patience = limit.saturating_sub(began.elapsed()) + ANSWER_TIMEOUT + CHECK_INTERVAL;
        match tokio::time::timeout(patience, Box::pin(check())).await {
            Ok(Ok(reasons)) if reasons.is_empty() => return Ok(()),
            Ok(Ok(reasons)) => missing = reasons,
            Ok(Err(failure)) => missing = vec![failure.to_string()],
            // This was the last check, so the reasons of the one before it are the best that is known.
            Err(_elapsed) => missing.push("the API server or a speaker does not answer".to_owned()),
        }
        if began.elapsed() > limit {
            return Err(indented(&missing));
        }
        tokio::time::sleep(interval).await;
    }
}

/// Sentences on lines of their own, to follow a colon.
pub(super) fn indented(sentences: &[String]) -> String {
    format!("\n  {}", sentences.join("\n  "))
}

#[expect(clippy::disallowed_methods, reason = "I/O code reads the clock")]
pub(super) fn clock() -> std::time::Instant {
    std::time::Instant::now()
}

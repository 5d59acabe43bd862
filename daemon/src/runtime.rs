//! Runtime of a daemon: threads, signals, and a shutdown with a time limit.

use std::future::Future;
use std::time::Duration;

use thiserror::Error;
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;

use crate::signals::Signals;

/// Time for the remaining tasks after shutdown.
const GRACE_PERIOD: Duration = Duration::from_secs(2);

/// Threads or signal handlers cannot be created.
#[derive(Debug, Error)]
#[error("cannot start the runtime")]
pub struct RuntimeError(#[source] pub(crate) std::io::Error);

/// Threads of a daemon's runtime.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Threads {
    /// One thread for everything. Tasks that mostly wait run cheapest without switches between threads.
    One,
    /// One thread for the main future and two for its tasks, which then do not delay it.
    Three,
}

/// Runs `main` until it returns. SIGTERM and SIGINT cancel the token, and the tasks of the tracker must then end.
///
/// # Errors
/// The error of `main`, or [`RuntimeError`].
pub fn run<E, F>(threads: Threads, main: impl FnOnce(TaskTracker, CancellationToken) -> F) -> Result<(), E>
where
    E: From<RuntimeError>,
    F: Future<Output = Result<(), E>>,
{
    crate::allocator::configure();
    let mut builder = match threads {
        Threads::One => tokio::runtime::Builder::new_current_thread(),
        Threads::Three => tokio::runtime::Builder::new_multi_thread(),
    };
    let runtime = builder.worker_threads(2).enable_all().build().map_err(RuntimeError)?;
    let result = runtime.block_on(async {
        let (tasks, shutdown) = (TaskTracker::new(), CancellationToken::new());
        // Before `main`, which may run for long before it yields to another task.
        let signals = Signals::install().map_err(RuntimeError)?;
        let signals = tasks.spawn(signals.cancel(shutdown.clone()));
        let result = main(tasks.clone(), shutdown.clone()).await;
        shutdown.cancel();
        signals.abort();
        tasks.close();
        if tokio::time::timeout(GRACE_PERIOD, tasks.wait()).await.is_err() {
            tracing::warn!(tasks = tasks.len(), "stopped before all tasks had ended");
        }
        result
    });
    // A blocking write that hangs must not keep the process alive.
    runtime.shutdown_background();
    crate::logging::flush();
    result
}

/// Runs a short future to completion, without signal handlers.
///
/// # Errors
/// The error of `main`, or [`RuntimeError`].
pub fn block_on<T, E: From<RuntimeError>>(main: impl Future<Output = Result<T, E>>) -> Result<T, E> {
    let mut builder = tokio::runtime::Builder::new_current_thread();
    builder.enable_all().build().map_err(RuntimeError)?.block_on(main)
}

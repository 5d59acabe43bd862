//! The start of the driver's thread.

use std::sync::Arc;
use std::thread;
use std::time::Instant;

use nix::sys::eventfd::{EfdFlags, EventFd};
use thread_priority::{
    RealtimeThreadSchedulePolicy, ScheduleParams, ThreadPriority, ThreadSchedulePolicy, set_thread_priority_and_policy,
    thread_native_id,
};
use tokio::sync::watch;

use super::error::SpawnError;
use super::handle::{Handle, Spec};
use super::log::Log;
use super::worker::Worker;

/// `SCHED_FIFO` priority: above the other real-time threads of the speaker, below those of the kernel for interrupts
/// (50).
const PRIORITY: i32 = 10;

/// Options of the driver.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Options {
    /// Whether to request `SCHED_FIFO`. Default true; a refusal is logged once and shows in
    /// [`ObservedState::realtime`](super::ObservedState::realtime).
    pub realtime: bool,
}

impl Default for Options {
    fn default() -> Self {
        Self { realtime: true }
    }
}

/// Starts a driver without sessions, in the network namespace of the calling thread.
///
/// # Errors
/// [`SpawnError`] if a thread or the eventfd cannot be created; nothing was started then.
pub fn spawn(options: Options) -> Result<Handle, SpawnError> {
    let waker = EventFd::from_flags(EfdFlags::EFD_NONBLOCK | EfdFlags::EFD_CLOEXEC);
    let waker = Arc::new(waker.map_err(|error| SpawnError::Waker(error.into()))?);
    let (desired_tx, desired) = watch::channel(Spec::default());
    let (observed_tx, observed) = watch::channel(Arc::default());
    let log = Log::start().map_err(SpawnError::Thread)?;
    let mut worker = Worker::new(Box::new(now), Arc::clone(&waker), desired, observed_tx, log);
    thread::Builder::new()
        .name("bfd".to_owned())
        .spawn(move || {
            worker.realtime = options.realtime && request_realtime();
            worker.run();
        })
        .map_err(SpawnError::Thread)?;
    Ok(Handle::new(desired_tx, observed, waker))
}

/// Requests real-time priority for the calling thread. Returns whether it was granted.
fn request_realtime() -> bool {
    let priority = ThreadPriority::from_posix(ScheduleParams { sched_priority: PRIORITY });
    let fifo = ThreadSchedulePolicy::Realtime(RealtimeThreadSchedulePolicy::Fifo);
    let raised = set_thread_priority_and_policy(thread_native_id(), priority, fifo);
    if let Err(error) = &raised {
        tracing::warn!(error = ?error, "the kernel denies real-time priority for BFD: intervals below 50 ms are not safe on a busy host");
    }
    raised.is_ok()
}

#[expect(clippy::disallowed_methods, reason = "the one place that reads the clock")]
pub(super) fn now() -> Instant {
    Instant::now()
}

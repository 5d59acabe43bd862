//! Watchdog of event loops: a loop that hangs is isolated, then fails `/healthz`, and finally ends the process, so that the process is
//! restarted.

use std::fmt;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Weak};
use std::thread;
use std::time::Duration;

use parking_lot::Mutex;

use crate::logging;
use crate::runtime::RuntimeError;

/// Time between two checks, and the longest time between two iterations of an idle event loop.
const INTERVAL: Duration = Duration::from_secs(1);
/// Checks without an iteration after which an event loop counts as stalled.
const STALLED_AFTER: u32 = 3;
/// Checks without an iteration after which `/healthz` fails.
const UNHEALTHY_AFTER: u32 = 10;
/// Checks without an iteration after which the process ends.
const EXIT_AFTER: u32 = 20;

/// Watchdog of the event loops of a process; cheap to clone. It counts its own checks instead of reading a clock: while the whole process
/// is stopped, suspended or without processor time, no check passes, so an event loop is not blamed for that.
#[derive(Debug, Clone, Default)]
pub struct Watchdog(Arc<Mutex<Vec<EventLoop>>>);

/// A watched event loop.
struct EventLoop {
    name: &'static str,
    /// Number of iterations so far. The event loop drops the counter when it ends.
    iterations: Weak<AtomicU64>,
    /// `iterations` at the last check.
    checked: u64,
    /// Checks since the last iteration.
    missed: u32,
    /// Called once in each stall.
    isolate: Box<dyn Fn() + Send>,
}

impl fmt::Debug for EventLoop {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("EventLoop").field("name", &self.name).field("missed", &self.missed).finish_non_exhaustive()
    }
}

// === impl Watchdog ===

impl Watchdog {
    /// Starts the thread that checks every second. It ends with the last clone of the watchdog.
    ///
    /// # Errors
    /// The thread cannot be created.
    pub fn start() -> Result<Self, RuntimeError> {
        let watchdog = Self::default();
        let loops = Arc::downgrade(&watchdog.0);
        let check = move || {
            loop {
                #[expect(clippy::disallowed_methods, reason = "the passing of time is the event")]
                thread::sleep(INTERVAL);
                let Some(loops) = loops.upgrade() else { return };
                if let Some(name) = Self(loops).check() {
                    tracing::error!(name, seconds = EXIT_AFTER, "an event loop hangs: ending the process");
                    logging::flush();
                    #[expect(clippy::disallowed_methods, reason = "the main function may be what hangs")]
                    std::process::exit(1);
                }
            }
        };
        thread::Builder::new().name("watchdog".to_owned()).spawn(check).map_err(RuntimeError)?;
        Ok(watchdog)
    }

    /// Watches an event loop, which adds 1 to `iterations` at least every second and drops it at its end. `isolate` is called when the loop
    /// has made no progress for 3 s, on the thread of the watchdog; it must not block.
    pub fn watch(&self, name: &'static str, iterations: Weak<AtomicU64>, isolate: impl Fn() + Send + 'static) {
        self.0.lock().push(EventLoop { name, iterations, checked: 0, missed: 0, isolate: Box::new(isolate) });
    }

    /// Whether the event loop `name` has made no progress for 3 s.
    pub fn is_stalled(&self, name: &str) -> bool {
        self.0.lock().iter().any(|event_loop| event_loop.name == name && event_loop.missed >= STALLED_AFTER)
    }

    /// Names of the event loops that have made no progress for 10 s.
    pub(crate) fn unhealthy(&self) -> Vec<&'static str> {
        let loops = self.0.lock();
        loops
            .iter()
            .filter(|event_loop| event_loop.missed >= UNHEALTHY_AFTER)
            .map(|event_loop| event_loop.name)
            .collect()
    }

    /// Checks all event loops; call it every second. Returns the name of one that has made no progress for 20 s.
    pub(crate) fn check(&self) -> Option<&'static str> {
        let mut loops = self.0.lock();
        loops.retain_mut(EventLoop::check);
        loops.iter().find(|event_loop| event_loop.missed >= EXIT_AFTER).map(|event_loop| event_loop.name)
    }
}

// === impl EventLoop ===

impl EventLoop {
    /// Counts the checks since the last iteration. Returns `false` if the event loop has ended.
    fn check(&mut self) -> bool {
        let Some(iterations) = self.iterations.upgrade() else { return false };
        let iterations = iterations.load(Ordering::Relaxed);
        if iterations != std::mem::replace(&mut self.checked, iterations) {
            if self.missed >= STALLED_AFTER {
                tracing::warn!(name = self.name, seconds = self.missed, "an event loop has resumed after a stall");
            }
            self.missed = 0;
            return true;
        }
        self.missed += 1;
        if self.missed == STALLED_AFTER {
            tracing::error!(name = self.name, seconds = self.missed, "an event loop hangs");
            (self.isolate)();
        }
        true
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A watchdog, the iteration counter of its event loop, and how often that was isolated.
    fn watched() -> (Watchdog, Arc<AtomicU64>, Arc<AtomicU64>) {
        let (watchdog, iterations, isolated) = (Watchdog::default(), Arc::default(), Arc::<AtomicU64>::default());
        let count = Arc::clone(&isolated);
        watchdog.watch("loop", Arc::downgrade(&iterations), move || {
            count.fetch_add(1, Ordering::Relaxed);
        });
        (watchdog, iterations, isolated)
    }

    #[test]
    fn event_loop_that_hangs_is_isolated_then_unhealthy_then_ends_the_process() {
        let (watchdog, iterations, isolated) = watched();
        for second in 1..=40 {
            iterations.fetch_add(u64::from(second <= 20), Ordering::Relaxed);
            let end = watchdog.check();
            let missed = u32::saturating_sub(second, 20);
            assert_eq!(watchdog.is_stalled("loop"), missed >= 3, "after {missed} s");
            assert_eq!(isolated.load(Ordering::Relaxed), u64::from(missed >= 3), "after {missed} s");
            assert_eq!(watchdog.unhealthy(), if missed >= 10 { vec!["loop"] } else { vec![] }, "after {missed} s");
            assert_eq!(end, (missed >= 20).then_some("loop"), "after {missed} s");
        }
    }

    #[test]
    fn event_loop_that_resumes_is_healthy_again_and_one_that_has_ended_is_not_watched() {
        let (watchdog, iterations, isolated) = watched();
        for _ in 0..3 {
            iterations.fetch_add(1, Ordering::Relaxed);
            for _ in 0..20 {
                assert_eq!(watchdog.check(), None);
            }
            assert_eq!(watchdog.unhealthy(), ["loop"]);
        }
        assert_eq!(isolated.load(Ordering::Relaxed), 3, "once for each stall");
        iterations.fetch_add(1, Ordering::Relaxed);
        watchdog.check();
        assert!(watchdog.unhealthy().is_empty() && !watchdog.is_stalled("loop"));
        drop(iterations);
        for _ in 0..40 {
            assert_eq!(watchdog.check(), None);
        }
    }
}

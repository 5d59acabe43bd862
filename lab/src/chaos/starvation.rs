//! Time for which ferrolb's processes and the backends waited for a processor, by the kernel's count (`schedstat`).
//!
//! A speaker that does not run cannot answer a probe, and the others declare it down when that lasts longer than they tolerate. A backend
//! that does not run answers no client.
//! Connections lost then are the machine's fault.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread::JoinHandle;
use std::time::{Duration, Instant};

use procfs::process::Task;

use crate::clock;
use crate::error::{Error, system};
use crate::usage::serving;

/// Interval of reading the wait times, and of searching for new processes.
const EVERY: Duration = Duration::from_millis(50);
const SEARCH: Duration = Duration::from_millis(500);
/// Waits within this window are added up: getting a processor briefly in between does not help.
const WINDOW: Duration = Duration::from_millis(300);

/// A measurement that runs until it is finished or dropped.
#[derive(Debug)]
pub(super) struct Starvation {
    stop: Arc<AtomicBool>,
    thread: Option<JoinHandle<Duration>>,
}

/// Time for which a thread has waited since its start, and its recent waits.
#[derive(Debug, Default)]
struct Waits {
    total: Duration,
    recent: VecDeque<(Instant, Duration)>,
}

// === impl Starvation ===

impl Starvation {
    /// Starts to measure all descendants of the process `root` that serve connections.
    pub(super) fn watch(root: u32) -> Result<Self, Error> {
        let stop = Arc::new(AtomicBool::new(false));
        let stopped = Arc::clone(&stop);
        let thread = std::thread::Builder::new().name("starvation".to_owned());
        let thread =
            thread.spawn(move || measure(root, &stopped)).map_err(system("start the thread that measures waits"))?;
        Ok(Self { stop, thread: Some(thread) })
    }

    /// The longest that a daemon waited for a processor.
    pub(super) fn finish(mut self) -> Duration {
        self.stop.store(true, Ordering::Relaxed);
        // A thread that panicked has measured nothing.
        self.thread.take().and_then(|thread| thread.join().ok()).unwrap_or_default()
    }
}

impl Drop for Starvation {
    fn drop(&mut self) {
        self.stop.store(true, Ordering::Relaxed);
    }
}

fn measure(root: u32, stop: &AtomicBool) -> Duration {
    let (mut longest, mut threads) = (Duration::ZERO, BTreeMap::<i32, (Task, Waits)>::new());
    let mut searched = None::<Instant>;
    while !stop.load(Ordering::Relaxed) {
        let now = clock::now();
        if searched.is_none_or(|at| now.duration_since(at) >= SEARCH) {
            searched = Some(now);
            let tasks = serving(root).into_iter().filter_map(|daemon| daemon.process.tasks().ok()).flatten().flatten();
            for task in tasks {
                threads.entry(task.tid).or_insert_with(|| {
                    let waits = Waits::new(waited(&task).unwrap_or_default());
                    (task, waits)
                });
            }
        }
        threads.retain(|_, (task, waits)| {
            let total = waited(task);
            longest = longest.max(total.map_or_default(|total| waits.add(now, total)));
            total.is_some()
        });
        clock::pause(EVERY);
    }
    longest
}

/// Time for which a thread has waited for a processor since its start; `None` when it has ended.
fn waited(task: &Task) -> Option<Duration> {
    Some(Duration::from_nanos(task.schedstat().ok()?.run_delay))
}

// === impl Waits ===

impl Waits {
    fn new(total: Duration) -> Self {
        Self { total, recent: VecDeque::new() }
    }

    /// Records the thread's new `total` and returns the sum of its recent waits. The kernel counts a wait when it ends.
    fn add(&mut self, now: Instant, total: Duration) -> Duration {
        let more = total.saturating_sub(self.total);
        self.total = total;
        if !more.is_zero() {
            self.recent.push_back((now, more));
        }
        while self.recent.front().is_some_and(|(at, _)| now.duration_since(*at) > WINDOW) {
            self.recent.pop_front();
        }
        self.recent.iter().map(|(_, wait)| *wait).sum()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn waits_within_a_moment_add_up_and_older_ones_are_forgotten() {
        let (begin, ms) = (clock::now(), Duration::from_millis);
        let mut waits = Waits::new(ms(1_000));
        assert_eq!(waits.add(begin, ms(1_100)), ms(100));
        assert_eq!(waits.add(begin + ms(200), ms(1_150)), ms(150));
        assert_eq!(waits.add(begin + ms(400), ms(1_150)), ms(50));
        assert_eq!(waits.add(begin + ms(900), ms(3_000)), ms(1_850), "a long wait is counted when it ends");
    }
}

//! Publisher of states, at a rate that depends on the number of objects.

use std::sync::Arc;
use std::time::{Duration, Instant};

use ferrolb_config::Kind;
use tokio::sync::{mpsc, watch};
use tokio_util::sync::CancellationToken;

use super::QUEUE_CAPACITY;
use super::store::{Change, Store};
use crate::cluster::Cluster;

/// Number of states that are published without delay after an idle period: a Service, its endpoints and its address follow each
/// other closely, and the last should not be delayed.
const BURST: u32 = 4;
/// Publishing interval per object. Building a state costs about a microsecond per object, so five times that leaves most of the
/// processor free under constant change.
const INTERVAL_PER_OBJECT: Duration = Duration::from_micros(5);
/// Number of objects beyond which the interval grows faster, to batch more changes. With 10,000 objects it is a quarter of a second.
const LARGE_CLUSTER_OBJECTS: usize = 1_000;
const INTERVAL_PER_FURTHER_OBJECT: Duration = Duration::from_micros(25);

/// Applies changes to the store and publishes its states, until shutdown or the end of all reflectors.
pub(super) async fn publish(
    mut store: Store,
    mut changes: mpsc::Receiver<(Kind, Change)>,
    cluster: watch::Sender<Arc<Cluster>>,
    shutdown: CancellationToken,
) {
    let mut dirty = false;
    let mut limiter = RateLimiter::default();
    loop {
        tokio::select! {
            biased;
            () = shutdown.cancelled() => return,
            change = changes.recv() => {
                let Some((kind, change)) = change else { return };
                dirty |= store.apply(kind, change);
                // At most one full queue, so that a stream of changes cannot hold back the state.
                for (kind, change) in std::iter::from_fn(|| changes.try_recv().ok()).take(QUEUE_CAPACITY) {
                    dirty |= store.apply(kind, change);
                }
            }
            () = sleep_until(limiter.not_before), if dirty && store.is_complete() => {}
        }
        let at = now();
        if dirty && limiter.permits(at) && store.is_complete() {
            cluster.send_replace(Arc::new(store.cluster()));
            dirty = false;
            limiter.take(at, interval(store.len()));
        }
    }
}

/// Rate limiter (generic cell rate algorithm).
#[derive(Debug, Default)]
struct RateLimiter {
    /// Theoretical arrival time: when all states so far would have been published at even intervals.
    arrival: Option<Instant>,
    not_before: Option<Instant>,
}

// === impl RateLimiter ===

impl RateLimiter {
    fn permits(&self, now: Instant) -> bool {
        self.not_before.is_none_or(|at| at <= now)
    }

    /// Counts a published state; `interval` is the average time until the next one.
    fn take(&mut self, now: Instant, interval: Duration) {
        let arrival = self.arrival.map_or(now, |arrival| arrival.max(now)) + interval;
        (self.arrival, self.not_before) = (Some(arrival), arrival.checked_sub(interval * (BURST - 1)));
    }
}

/// Average interval of states with so many objects.
fn interval(objects: usize) -> Duration {
    let times = |count: usize| u32::try_from(count).unwrap_or(u32::MAX);
    let (first, further) = (objects.min(LARGE_CLUSTER_OBJECTS), objects.saturating_sub(LARGE_CLUSTER_OBJECTS));
    INTERVAL_PER_OBJECT * times(first) + INTERVAL_PER_FURTHER_OBJECT.saturating_mul(times(further))
}

async fn sleep_until(at: Option<Instant>) {
    if let Some(at) = at {
        tokio::time::sleep_until(at.into()).await;
    }
}

#[expect(clippy::disallowed_methods, reason = "I/O code reads the clock")]
fn now() -> Instant {
    Instant::now()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn few_objects_are_published_more_often_than_many() {
        assert_eq!([0, 500, LARGE_CLUSTER_OBJECTS].map(interval), [0, 2_500, 5_000].map(Duration::from_micros));
        assert_eq!(interval(10_000), Duration::from_millis(230));
        assert!(interval(usize::MAX) > interval(100_000));
    }

    #[test]
    fn a_few_changes_go_at_once_and_then_one_each_pause() {
        let (start, pause) = (now(), Duration::from_millis(10));
        let mut limiter = RateLimiter::default();
        let mut publish = |at: Instant| {
            let permitted = limiter.permits(at);
            if permitted {
                limiter.take(at, pause);
            }
            permitted
        };
        let at_once = (0..10).filter(|_| publish(start)).count();
        assert_eq!(at_once, BURST as usize);
        let paced = (1..=100).filter(|ms| publish(start + Duration::from_millis(*ms))).count();
        assert_eq!(paced, 10);
        let idle = start + Duration::from_secs(1);
        assert_eq!((0..10).filter(|_| publish(idle)).count(), BURST as usize);
    }
}

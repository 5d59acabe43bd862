//! Metric of a counter that is kept elsewhere.

use std::fmt;

use parking_lot::Mutex;
use prometheus::IntCounter;
use prometheus::core::{Collector, Desc};
use prometheus::proto::MetricFamily;

/// A metric that has the value of `read` whenever metrics are collected. The value must never decrease.
///
/// # Errors
/// The name is invalid for a metric.
pub fn observable_counter(
    name: &str,
    help: &str,
    read: impl Fn() -> u64 + Send + 'static,
) -> prometheus::Result<Box<dyn Collector>> {
    Ok(Box::new(ObservableCounter { counter: IntCounter::new(name, help)?, read: Mutex::new(Box::new(read)) }))
}

/// A counter whose value is read at each scrape.
struct ObservableCounter {
    counter: IntCounter,
    /// The lock is held while the difference is added, so that none is added twice.
    read: Mutex<Box<dyn Fn() -> u64 + Send>>,
}

impl fmt::Debug for ObservableCounter {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("ObservableCounter").field("counter", &self.counter).finish_non_exhaustive()
    }
}

impl Collector for ObservableCounter {
    fn desc(&self) -> Vec<&Desc> {
        self.counter.desc()
    }

    fn collect(&self) -> Vec<MetricFamily> {
        let read = self.read.lock();
        self.counter.inc_by(read().saturating_sub(self.counter.get()));
        self.counter.collect()
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;
    use std::sync::atomic::{AtomicU64, Ordering};

    use prometheus::{Registry, TextEncoder};

    use super::*;

    #[test]
    fn the_metric_has_the_value_of_the_counter() {
        let (registry, count) = (Registry::new(), Arc::new(AtomicU64::new(0)));
        let read = Arc::clone(&count);
        registry
            .register(observable_counter("a_total", "things", move || read.load(Ordering::Relaxed)).unwrap())
            .unwrap();
        for number in [0, 3, 3, 7] {
            count.store(number, Ordering::Relaxed);
            let text = TextEncoder::new().encode_to_string(&registry.gather()).unwrap();
            assert_eq!(text, format!("# HELP a_total things\n# TYPE a_total counter\na_total {number}\n"));
        }
    }
}

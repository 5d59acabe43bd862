//! What the metrics of both daemons have in common.

use prometheus::Registry;
use prometheus::core::Collector;

/// Name of the counter of failures to read the source.
pub const WATCH_FAILURES: &str = "ferrolb_watch_failures_total";
/// Name of the counter of log lines that were lost.
pub const LOG_LINES_LOST: &str = "ferrolb_log_lines_lost_total";

/// A place where metrics are registered. A [`Registry`] shows only metrics that have a series; another implementation can list all.
pub trait Registerer {
    /// Registers the metrics of a collector.
    ///
    /// # Errors
    /// A metric of the same name is registered already.
    fn register(&self, collector: Box<dyn Collector>) -> prometheus::Result<()>;
}

impl Registerer for Registry {
    fn register(&self, collector: Box<dyn Collector>) -> prometheus::Result<()> {
        Self::register(self, collector)
    }
}

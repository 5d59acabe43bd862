//! An open source.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use tokio::sync::watch;

use crate::cluster::Cluster;
use crate::refresh::Refresh;
use crate::writer::Writer;

/// An open API server or directory: its states, and its writer.
#[derive(Debug, Clone)]
pub struct Source {
    /// The latest state.
    pub cluster: watch::Receiver<Arc<Cluster>>,
    /// Writer of status and events.
    pub writer: Writer,
    /// Requests for a new list of all objects.
    pub refresh: Refresh,
    pub(crate) failures: Arc<AtomicU64>,
    /// The cluster's identity; `None`: the source is a directory, or the component does not need it.
    pub(crate) cluster_id: Option<watch::Receiver<Option<String>>>,
}

impl Source {
    /// Number of failed reads, which were tried again.
    pub fn failures(&self) -> u64 {
        self.failures.load(Ordering::Relaxed)
    }

    /// A function that returns [`failures`](Self::failures), for metrics.
    pub fn failure_count(&self) -> impl Fn() -> u64 + Send + Sync + use<> {
        let failures = Arc::clone(&self.failures);
        move || failures.load(Ordering::Relaxed)
    }

    /// UID of the namespace kube-system, which tells one cluster from another. Waits until it is known; `None`: the source is a
    /// directory, or not that of a [speaker](crate::Component::Speaker).
    pub async fn cluster_id(&self) -> Option<String> {
        let mut id = self.cluster_id.clone()?;
        // The sender is dropped only when the process ends.
        id.wait_for(Option::is_some).await.ok()?.clone()
    }

    /// Waits for the first state that has been read.
    pub async fn read(&mut self) {
        // The sender is dropped only when the process ends.
        drop(self.cluster.wait_for(|cluster| !cluster.reading).await);
    }
}

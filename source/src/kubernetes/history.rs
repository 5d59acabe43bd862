//! Detection of an API server that was restored from a backup.
//!
//! After a restore, resource versions continue from those of the backup. A watch from a later version is accepted, but stays
//! silent until the API server has reached that version (kubernetes/kubernetes#107457). Versions of one kind can be compared
//! (Kubernetes' KEP-5504).

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use k8s_openapi::api::core::v1::Node;
use kube::api::{ListParams, ObjectMeta};
use kube::{Api, Client};
use tokio::sync::Notify;
use tokio_util::sync::CancellationToken;

use super::retry::jittered;
use crate::refresh::Refresh;

/// Pause after an interruption, and after each failed request.
const CHECK_DELAY: Duration = Duration::from_secs(5);

/// The highest `resourceVersion` seen of any Node. Nodes change at least every five minutes.
#[derive(Debug, Default)]
pub(super) struct History {
    latest: AtomicU64,
    interruption: Notify,
}

// === impl History ===

impl History {
    /// Records the version of a Node, or of its `NodeSummary`.
    pub(super) fn observe(&self, node: &ObjectMeta) {
        self.latest.fetch_max(version(node.resource_version.as_deref()), Ordering::Relaxed);
    }

    /// Records a failed watch: the API server may have been stopped.
    pub(super) fn interrupted(&self) {
        self.interruption.notify_one();
    }

    /// Compares versions after each interruption until shutdown, and requests a relist of everything if they went backwards.
    pub(super) async fn check(self: Arc<Self>, client: Client, refresh: Refresh, shutdown: CancellationToken) {
        let nodes = Api::<Node>::all(client);
        let check = async {
            loop {
                self.interruption.notified().await;
                let now = loop {
                    tokio::time::sleep(jittered(CHECK_DELAY)).await;
                    if let Ok(list) = nodes.list_metadata(&ListParams::default().limit(1)).await {
                        break version(list.metadata.resource_version.as_deref());
                    }
                };
                if now < self.latest.load(Ordering::Relaxed) {
                    tracing::warn!("the API server was restored from a backup; reading everything again");
                    self.latest.store(now, Ordering::Relaxed);
                    refresh.request();
                }
            }
        };
        shutdown.run_until_cancelled(check).await;
    }
}

/// Parses a `resourceVersion`; 0 if it is missing or not a number.
fn version(text: Option<&str>) -> u64 {
    text.and_then(|text| text.parse().ok()).unwrap_or_default()
}

//! One entry of one Secret. It is no part of the [`Cluster`](crate::Cluster), which is recorded and shown.

use futures::StreamExt;
use k8s_openapi::api::core::v1::Secret;
use kube::runtime::{WatchStreamExt, watcher};
use kube::{Api, Client};
use tokio::sync::watch;
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;

use super::reflector::Request;

/// Watches the entry `key` of a Secret until `shutdown`. The channel holds `None` until the entry exists, and keeps the last content
/// when the entry or the Secret is deleted.
pub fn follow_secret(
    client: &Client,
    namespace: &str,
    name: &str,
    key: String,
    tasks: &TaskTracker,
    shutdown: CancellationToken,
) -> watch::Receiver<Option<Vec<u8>>> {
    let secrets = Api::<Secret>::namespaced(client.clone(), namespace);
    let config = Request::List.config().fields(&format!("metadata.name={name}"));
    let (sender, receiver) = watch::channel(None);

    tasks.spawn(shutdown.run_until_cancelled_owned(async move {
        let mut versions = std::pin::pin!(watcher(secrets, config).default_backoff().applied_objects());
        while let Some(version) = versions.next().await {
            match version {
                Ok(secret) => {
                    if let Some(content) = secret.data.unwrap_or_default().remove(&key) {
                        sender.send_replace(Some(content.0));
                    }
                }
                // The reflector of all Secrets fails in the same way, and reports that.
                Err(error) => tracing::debug!(%error, "watch of a Secret failed"),
            }
        }
    }));
    receiver
}

//! Identity of the cluster: the UID of the namespace kube-system, which exists as long as the cluster.

use std::time::Duration;

use k8s_openapi::api::core::v1::Namespace;
use kube::{Api, Client};
use tokio::sync::watch;
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;

/// Timeout of a call, after which it is retried.
const CALL_TIMEOUT: Duration = Duration::from_secs(5);
/// Initial backoff after a failure; doubles up to [`MAX_BACKOFF`].
const INITIAL_BACKOFF: Duration = Duration::from_millis(200);
const MAX_BACKOFF: Duration = Duration::from_secs(5);

/// Fetches the UID in the background. The channel holds `None` until the UID is known.
pub(super) fn find(
    client: Client,
    tasks: &TaskTracker,
    shutdown: CancellationToken,
) -> watch::Receiver<Option<String>> {
    let (sender, receiver) = watch::channel(None);
    tasks.spawn(async move {
        tokio::select! {
            biased;
            () = shutdown.cancelled() => {}
            uid = uid(client) => {
                sender.send_replace(Some(uid));
            }
        }
    });
    receiver
}

async fn uid(client: Client) -> String {
    let namespaces = Api::<Namespace>::all(client);
    let mut pause = INITIAL_BACKOFF;
    loop {
        let error = match tokio::time::timeout(CALL_TIMEOUT, namespaces.get_metadata("kube-system")).await {
            Ok(Ok(namespace)) => match namespace.metadata.uid {
                Some(uid) => return uid,
                None => "it has no UID".to_owned(),
            },
            Ok(Err(error)) => error.to_string(),
            Err(_elapsed) => format!("no answer within {CALL_TIMEOUT:?}"),
        };
        tracing::warn!(error, "cannot read the namespace kube-system, whose UID identifies the cluster; retrying");
        tokio::time::sleep(pause).await;
        pause = (pause * 2).min(MAX_BACKOFF);
    }
}

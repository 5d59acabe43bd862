//! Watches of `NodeSummary`. Each kubelet changes its Node every five minutes, and every watcher of Nodes receives that, also one of
//! their metadata. A summary changes only with the fields that speakers use.

use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use ferrolb_api::v1alpha1::NodeSummary;
use ferrolb_config::Kind;
use kube::Api;
use tokio::sync::{mpsc, watch};
use tokio::time::Instant;
use tokio_util::task::TaskTracker;

use super::QUEUE_CAPACITY;
use super::node_watch::{Cache, NodeWatch, Summary};
use super::reflector::{Reflector, Request};
use super::retry::{jittered, retrying};
use super::store::Change;
use super::transform::Object;
use crate::object::Node;

/// Longest time for which summaries may be outdated before a speaker falls back to watching all Nodes. Half of it is enough for a
/// leader change.
const GRACE: Duration = Duration::from_secs(60);

/// The changes of NodeSummaries.
type Changes = mpsc::Receiver<(Kind, Change<Summary>)>;

/// Reflects the summaries until shutdown. One that cannot be read counts as missing.
pub(super) fn reflect(reflector: &Reflector, tasks: &TaskTracker) -> Changes {
    let (sender, changes) = mpsc::channel(QUEUE_CAPACITY);
    let api = Api::<NodeSummary>::namespaced(retrying(&reflector.client), &reflector.namespace);
    let history = Arc::clone(&reflector.history);
    let read = move |summary: NodeSummary| {
        history.observe(&summary.metadata);
        let node: Option<Node> = serde_json::from_str(&summary.spec.node).ok()?;
        Some(node.map(|node| Object::Node(Arc::new(node))))
    };
    tasks.spawn(reflector.with_changes(sender).run(Kind::NodeSummary, api, Request::config, read));
    changes
}

/// The summaries as the API server has them, for the controller.
pub(super) fn cache(reflector: &Reflector, tasks: &TaskTracker) -> watch::Receiver<Cache<Summary>> {
    let mut changes = reflect(reflector, tasks);
    let (sender, cache) = watch::channel(Cache::default());
    tasks.spawn(async move {
        while let Some((_, change)) = changes.recv().await {
            sender.send_if_modified(|cache| cache.apply(change));
        }
    });
    cache
}

/// Reflects Nodes for the speaker of the node `own` until shutdown, from the summaries where they can be used.
pub(super) async fn follow(reflector: Reflector, own: String, mut summaries: Changes) {
    let mut state = NodeWatch::new(&own);
    loop {
        let all = state.watches_all();
        if !all {
            tracing::info!("other nodes are read from their NodeSummaries");
        }
        let (sender, mut nodes) = mpsc::channel(QUEUE_CAPACITY);
        let mut watch = pin!(reflector.with_changes(sender).reflect_nodes((!all).then_some(own.as_str())));
        let mut deadline = None;
        while state.watches_all() == all {
            deadline = state.differs().then(|| deadline.unwrap_or_else(|| Instant::now() + jittered(GRACE)));
            let changes = tokio::select! {
                () = &mut watch => return,
                Some((_, change)) = nodes.recv() => state.handle_node(change),
                Some((_, change)) = summaries.recv() => state.handle_summary(change),
                () = tokio::time::sleep_until(deadline.unwrap_or_else(Instant::now)), if deadline.is_some() => {
                    tracing::warn!("NodeSummaries are outdated, so all Nodes are watched; check the controller");
                    state.watch_all();
                    Vec::new()
                }
            };
            for change in changes {
                if reflector.changes.send((Kind::Node, change)).await.is_err() {
                    return;
                }
            }
        }
    }
}

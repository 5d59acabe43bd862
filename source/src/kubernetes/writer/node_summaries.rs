//! `NodeSummary`: the leading controller keeps one for each Node. They have no owner, so that they outlive its pod.

use std::sync::Arc;
use std::time::Duration;

use ferrolb_api::v1alpha1::{NodeSummary, NodeSummarySpec};
use futures::future::try_join_all;
use k8s_openapi::api::core::v1 as core;
use kube::Api;
use kube::api::{DeleteParams, ListParams, Patch, PatchParams};
use rand::seq::SliceRandom;
use serde_json::json;

use super::{CallError, KubernetesWriter, with_timeout};
use crate::cluster::Cluster;
use crate::kubernetes::node_watch::{Cache, Summary};
use crate::kubernetes::transform::Object;

/// Interval in which the watched summaries are compared with the watched Nodes, which takes no request.
const INTERVAL: Duration = Duration::from_millis(500);
/// Pause after a failed write.
const RETRY: Duration = Duration::from_secs(5);
/// Maximum number of writes in flight.
const CONCURRENCY: usize = 8;

impl KubernetesWriter {
    pub(crate) async fn keep_node_summaries(&self, is_leader: impl Fn() -> bool) {
        let Some(summaries) = &self.summaries else { return };
        loop {
            tokio::time::sleep(INTERVAL).await;
            if !is_leader() {
                continue;
            }
            let cluster = Arc::clone(&self.cluster.borrow());
            let mut names = outdated(&cluster, &summaries.borrow());
            // Shuffle, so that a summary that is always refused does not block the same others each time.
            names.shuffle(&mut rand::rng());
            for names in names.chunks(CONCURRENCY) {
                if !is_leader() {
                    break;
                }
                let writes: Vec<_> = names.iter().map(|name| self.write_node_summary(name)).collect();
                if let Err(error) = try_join_all(writes).await {
                    let error = error.of("a NodeSummary".to_owned());
                    tracing::error!(error = &error as &dyn std::error::Error, "speakers may miss changes of nodes");
                    tokio::time::sleep(error.retry_after.unwrap_or(RETRY)).await;
                    break;
                }
            }
        }
    }

    /// Writes the summary of a Node. The summary of a deleted Node is first marked as deleted, then deleted.
    async fn write_node_summary(&self, name: &str) -> Result<(), CallError> {
        let node = self.cluster.borrow().nodes.get(name).cloned();
        if node.is_none() {
            // Speakers would remove the routes to the node's pods, so confirm the deletion: the watch may lag.
            let nodes = Api::<core::Node>::all(self.client.clone());
            let named = ListParams::default().fields(&format!("metadata.name={name}"));
            if !with_timeout(nodes.list_metadata(&named)).await?.items.is_empty() {
                return Ok(());
            }
        }
        let api = Api::<NodeSummary>::namespaced(self.client.clone(), &self.namespace);
        let summary = NodeSummary::new(name, NodeSummarySpec { node: json!(node.as_deref()).to_string() });
        let params = PatchParams::apply(&self.identity.component).force();
        with_timeout(api.patch(name, &params, &Patch::Apply(&summary))).await?;
        if node.is_none() {
            with_timeout(api.delete(name, &DeleteParams::default())).await?;
        }
        Ok(())
    }
}

/// Names of the summaries to write or delete; none before both kinds are listed.
fn outdated(cluster: &Cluster, summaries: &Cache<Summary>) -> Vec<String> {
    let Some(summaries) = summaries.objects.as_ref().filter(|_| !cluster.nodes.is_empty()) else { return Vec::new() };
    let changed = cluster.nodes.iter().filter(
        |(name, node)| !matches!(summaries.get(name.as_str()), Some(Some(Object::Node(written))) if written == *node),
    );
    let deleted = summaries.keys().map(|name| &**name).filter(|name| !cluster.nodes.contains_key(*name));
    changed.map(|(name, _)| name.as_str()).chain(deleted).map(str::to_owned).collect()
}

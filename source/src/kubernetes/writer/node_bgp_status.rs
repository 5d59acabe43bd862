//! `NodeBGPStatus`: one object of a node in place of a `ServiceBGPStatus` for each Service.
//!
//! A new Service changes the object of every node, and etcd keeps each version until its next compaction. So both the size of the
//! objects and the rate of all nodes' writes are bounded.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use ferrolb_api::v1alpha1::{NodeBGPStatusStatus, ServiceGroup};
use ferrolb_config::Kind;
use serde_json::json;
use tokio_util::sync::CancellationToken;

use super::KubernetesWriter;
use crate::event::WriteError;
use crate::kubernetes::retry::{MAX_SERVER_BACKOFF, jittered};
use crate::object::ObjectKey;
use crate::status_objects::{fitting, node_label};

/// Maximum number of bytes of names in one object.
const MAX_NAME_BYTES: usize = 32 * 1024;
/// Time for which changes are batched into one write.
const BATCH_DELAY: Duration = Duration::from_secs(1);
/// Additional batching time for each node of the cluster.
const BATCH_DELAY_PER_NODE: Duration = Duration::from_millis(50);

/// The Services of a node, by the names of the peers that receive them.
#[derive(Debug, Default)]
pub(super) struct ServicesByPeers(BTreeMap<Vec<String>, BTreeSet<ObjectKey>>);

// === impl ServicesByPeers ===

impl ServicesByPeers {
    pub(super) fn insert(&mut self, service: &ObjectKey, peers: &[String]) {
        self.remove(service);
        self.0.entry(peers.to_vec()).or_default().insert(service.clone());
    }

    pub(super) fn remove(&mut self, service: &ObjectKey) {
        self.0.retain(|_, services| {
            services.remove(service);
            !services.is_empty()
        });
    }

    fn status(&self) -> NodeBGPStatusStatus {
        // With its quotes and a comma.
        let bytes = |name: &String| name.len() + 3;
        let (mut status, mut size) = (NodeBGPStatusStatus::default(), 0);
        for (peers, keys) in &self.0 {
            size += peers.iter().map(bytes).sum::<usize>();
            let mut services = Vec::new();
            for name in keys.iter().map(ToString::to_string) {
                size += bytes(&name);
                status.services += 1;
                if size <= MAX_NAME_BYTES {
                    services.push(name);
                } else {
                    status.omitted += 1;
                }
            }
            if !services.is_empty() {
                status.groups.push(ServiceGroup { peers: peers.clone(), services });
            }
        }
        status
    }
}

// === impl KubernetesWriter ===

impl KubernetesWriter {
    /// Writes the object after each change until shutdown, if the component has one.
    pub(crate) async fn keep_node_bgp_status(self: Arc<Self>, shutdown: CancellationToken) {
        if !self.identity.no_service_bgp_status {
            return;
        }
        let mut advertised = self.advertised.subscribe();
        // An earlier process in the same pod may have left an object.
        advertised.mark_changed();
        let keep = async {
            while advertised.changed().await.is_ok() {
                let nodes = u32::try_from(self.cluster.borrow().nodes.len()).unwrap_or(u32::MAX);
                tokio::time::sleep(jittered(BATCH_DELAY + BATCH_DELAY_PER_NODE * nodes)).await;
                let status = advertised.borrow_and_update().status();
                if let Err(error) = self.write_node_bgp_status(&status).await {
                    tracing::error!(error = &error as &dyn std::error::Error, "status could not be written");
                    tokio::time::sleep(MAX_SERVER_BACKOFF).await;
                    advertised.mark_changed();
                }
            }
        };
        shutdown.run_until_cancelled(Box::pin(keep)).await;
    }

    async fn write_node_bgp_status(&self, status: &NodeBGPStatusStatus) -> Result<(), WriteError> {
        let (kind, node) = (Kind::NodeBgpStatus, self.identity.node.as_str());
        let labels = fitting([(node_label(kind), node)]);
        let written = self.apply(kind, (&*self.namespace, node), &self.identity.component, labels, |_| json!(status));
        written.await.map_err(|error| error.of(format!("NodeBGPStatus {node}")))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_service_stands_with_its_latest_peers_only() {
        let (mut services, web) = (ServicesByPeers::default(), ObjectKey::new("shop", "web"));
        services.insert(&web, &["a".to_owned()]);
        services.insert(&web, &["b".to_owned()]);
        assert_eq!(json!(services.status().groups), json!([{ "peers": ["b"], "services": ["shop/web"] }]));
        services.remove(&web);
        assert_eq!(services.status(), NodeBGPStatusStatus::default());
    }

    #[test]
    fn names_beyond_the_limit_are_counted() {
        let mut services = ServicesByPeers::default();
        for number in 0..10_000 {
            services.insert(&ObjectKey::new("n".repeat(63), format!("{number:063}")), &["tor".to_owned()]);
        }
        let status = services.status();
        assert_eq!((status.services, status.groups[0].services.len(), status.omitted), (10_000, 252, 9748));
        assert!(json!(status).to_string().len() < MAX_NAME_BYTES + 100);
    }
}

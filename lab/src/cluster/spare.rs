//! The spare node: a node that joins a running cluster, and leaves it again.

use serde_json::Value;

use super::{Cluster, node_object};
use crate::error::Error;
use crate::layout::Host;
use crate::protocol::Request;

/// A node that has joined a running cluster. Dropping it removes its machine, its Node and its pods.
#[derive(Debug)]
pub struct SpareNode<'a> {
    cluster: &'a Cluster,
    /// The node's name and addresses.
    pub host: Host,
}

impl Cluster {
    /// Creates a Node with these taints, and starts a new machine for it. Does not wait until the node is ready.
    ///
    /// # Errors
    /// When the spare node has joined already, or the API server refuses a taint.
    pub fn join(&self, taints: &[Value]) -> Result<SpareNode<'_>, Error> {
        let host = self.lab().layout().spare_node();
        self.kubectl_with(&["create", "--filename", "-"], &node_object(&host, taints).to_string())?;

        let node = SpareNode { cluster: self, host };
        self.lab().done(&Request::AddSpareNode)?;
        Ok(node)
    }
}

impl Drop for SpareNode<'_> {
    fn drop(&mut self) {
        // Each step is tried, whatever became of the one before: the cluster may be gone.
        self.cluster.lab().done(&Request::RemoveSpareNode).ok();
        self.cluster.kubectl(&["delete", "node", &self.host.name]).ok();

        // Kubernetes collects the pods of a deleted Node only after about a minute.
        let on_node = format!("--field-selector=spec.nodeName={}", self.host.name);
        self.cluster.kubectl(&["delete", "pods", "--all-namespaces", &on_node, "--force", "--grace-period=0"]).ok();
    }
}

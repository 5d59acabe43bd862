//! The leader among the controllers: the node that it runs on, and when it has seen enough Lease renewals to fail nodes
//! (`nodeFailure.failEndpoints`).

use serde_json::Value;

use super::{Cluster, NAMESPACE};
use crate::error::Error;

/// Renewals of all node Leases, one every 10 s, that a new controller has to see before it fails a node.
const RENEWALS: usize = 3;

impl Cluster {
    /// Deletes the leader's pod until another node has the leader.
    ///
    /// # Errors
    /// [`Error::TimedOut`] when no controller elsewhere takes over.
    pub fn move_leader_off(&self, node: &str) -> Result<(), Error> {
        self.wait_for(&format!("the leader is not on {node}"), |cluster| {
            let (holder, place) = cluster.leader()?;
            if place != node {
                return Some(());
            }
            // The next leader may be on the same node again.
            cluster.kubectl(&["delete", "pod", &holder, "--namespace", NAMESPACE]).ok();
            None
        })
    }

    /// The node of the leader.
    ///
    /// # Errors
    /// [`Error::TimedOut`] when there is no leader.
    pub fn leader_node(&self) -> Result<String, Error> {
        self.wait_for("a controller is the leader", |cluster| cluster.leader().map(|(_pod, node)| node))
    }

    /// The leader's pod and its node.
    fn leader(&self) -> Option<(String, String)> {
        let lease = self.get(&["lease", "ferrolb-controller", "--namespace", NAMESPACE]).ok()?;
        let holder = lease.pointer("/spec/holderIdentity")?.as_str().filter(|holder| !holder.is_empty())?;
        let pod = self.get(&["pod", holder, "--namespace", NAMESPACE]).ok()?;
        Some((holder.to_owned(), pod.pointer("/spec/nodeName")?.as_str()?.to_owned()))
    }

    /// Waits until all running controllers have seen enough renewals of every node's Lease to fail nodes.
    ///
    /// # Errors
    /// [`Error::TimedOut`] when a kubelet is silent.
    pub fn wait_for_node_leases(&self) -> Result<(), Error> {
        (0..RENEWALS).try_for_each(|_| self.wait_for_lease_renewal())
    }

    /// Waits until every kubelet has renewed its node's Lease.
    ///
    /// # Errors
    /// [`Error::TimedOut`] when one does not.
    pub fn wait_for_lease_renewal(&self) -> Result<(), Error> {
        let renewed = |cluster: &Self| -> Option<Vec<Value>> {
            cluster.lab().layout().nodes().map(|node| cluster.lease_renewed(&node.name)).collect()
        };
        let before = self.wait_for("every node has a Lease", renewed)?;
        self.wait_for("the Leases are renewed", |cluster| {
            renewed(cluster)?.iter().zip(&before).all(|(now, before)| now != before).then_some(())
        })
    }

    /// The time at which a node's kubelet has last renewed its Lease.
    pub(crate) fn lease_renewed(&self, node: &str) -> Option<Value> {
        let lease = self.get(&["lease", node, "--namespace", "kube-node-lease"]).ok()?;
        lease.pointer("/spec/renewTime").cloned()
    }
}

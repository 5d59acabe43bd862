//! The stand-in for a network plugin: static routes on every node to the pods of the others.
//!
//! It is on from the start where speakers distribute no routes: in a lab without `--routes`, and in a cluster with MetalLB and
//! without Flannel. Tests turn it on for installations of ferrolb without `routeDistribution`.

use std::sync::atomic::Ordering;

use super::{Supervisor, topology};
use crate::error::Error;
use crate::layout::Host;

impl Supervisor {
    /// Adds the routes on all nodes, unless speakers or Flannel make them.
    pub(super) async fn start_network_plugin(&self) -> Result<(), Error> {
        let has_flannel = self.setup.cluster.as_ref().is_some_and(|cluster| cluster.flannel.is_some());
        self.set_network_plugin(!has_flannel && !self.layout.has_learned_routes()).await
    }

    /// Adds the routes on all nodes, or removes them.
    pub(super) async fn set_network_plugin(&self, enabled: bool) -> Result<(), Error> {
        let _one_at_a_time = self.one_fault.lock().await;
        if self.network_plugin.load(Ordering::Relaxed) == enabled {
            return Ok(());
        }

        let verb = if enabled { "replace" } else { "delete" };
        let layout = self.current_layout();
        for node in layout.machines() {
            self.runner.ip_batch(&node.name, &topology::static_pod_routes(verb, node, &layout)).await?;
        }
        self.network_plugin.store(enabled, Ordering::Relaxed);
        Ok(())
    }

    /// Adds the routes of a node that has booted or whose interface was down, if the plugin is on.
    pub(super) async fn restore_network_plugin(&self, host: &Host) -> Result<(), Error> {
        if host.pod.is_none() || !self.network_plugin.load(Ordering::Relaxed) {
            return Ok(());
        }
        self.runner.ip_batch(&host.name, &topology::static_pod_routes("replace", host, &self.current_layout())).await
    }
}

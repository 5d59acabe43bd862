//! The steps of the main loop in a speaker that announces the address of the API server.

use std::net::IpAddr;

use super::args::RunError;
use super::clock::now;
use super::control_plane::{Endpoint, Handles};
use super::speaker::Speaker;
use crate::control_plane::ControlPlane;
use crate::node::Observation;

impl Speaker {
    pub(super) async fn start_endpoint(
        &self,
        control_plane: ControlPlane,
        own: Vec<IpAddr>,
        cluster_id: String,
    ) -> Result<Endpoint, RunError> {
        let handles = Handles {
            keys: self.keys.clone(),
            view: self.gossip.view.clone(),
            links: self.links.clone(),
            tables: self.tables.clone(),
            io: self.io.clone(),
        };
        Ok(Endpoint::start(self.args.control_plane.clone(), handles, control_plane, own, cluster_id).await?)
    }

    pub(super) async fn deliver_addresses(&mut self) -> Result<(), RunError> {
        let Some(endpoint) = &mut self.endpoint else { return Ok(()) };
        Ok(endpoint.deliver(&self.node).await?)
    }

    /// Passes the findings to the kernel, the node and gossip.
    pub(super) async fn observe_control_plane(&mut self) -> Result<(), RunError> {
        let Some(endpoint) = &mut self.endpoint else { return Ok(()) };
        endpoint.deliver(&self.node).await?;
        let state = endpoint.state(&self.node.snapshot().view);
        self.node.observe(now(), Observation::ControlPlane(state));

        let snapshot = self.node.snapshot();
        let mut seeds = endpoint.seeds(&snapshot.view);
        seeds.extend(self.args.seeds(&snapshot.cluster, self.address));
        self.set_seeds(seeds.into_iter().collect()).await
    }

    /// Follows the node's addresses, and fails if only a restart helps.
    pub(super) async fn check_control_plane_links(&mut self) -> Result<(), RunError> {
        let Some(endpoint) = &mut self.endpoint else { return Ok(()) };
        let before = self.address.ip();
        match endpoint.follow_links(self.node.links().all())? {
            Some(now) if now != before => Err(RunError::Renumbered { before, now }),
            Some(_) => self.deliver_addresses().await,
            None => Ok(()),
        }
    }
}

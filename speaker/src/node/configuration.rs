//! The configuration in force on a node, which follows the resources of the source.

use std::net::IpAddr;
use std::sync::Arc;

use ferrolb_config::Problem;
use ferrolb_source::{Cluster, ObjectKey};

use super::Node;
use crate::plan::Snapshot;

impl Node {
    /// Applies a new state of the source. Its configuration comes into force if it is valid and keeps the addresses in use.
    pub(super) fn configure(&mut self, cluster: Arc<Cluster>) {
        let me = self.snapshot.me.as_str();
        let before = &self.snapshot.cluster.nodes;
        let have_nodes_changed = before.len() != cluster.nodes.len() || before.get(me) != cluster.nodes.get(me);
        let config = self.snapshot.config.as_ref().map(Arc::as_ptr);

        self.snapshot.cluster = cluster;
        let changed = self.offer_configuration();
        if self.address_without_pool().is_none() {
            self.configuration.commit();
        }
        if changed {
            self.configuration.commit_routing();
        }
        self.follow_configuration();

        let has_changed = have_nodes_changed || config != self.snapshot.config.as_ref().map(Arc::as_ptr);
        if has_changed && !self.links.all().is_empty() {
            self.follow_uplinks();
            self.follow_witnesses();
            self.follow_links();
        }
    }

    /// Offers the resources of the source. Returns whether they have changed.
    pub(super) fn offer_configuration(&mut self) -> bool {
        let Snapshot { me, cluster, .. } = &self.snapshot;
        let labels = cluster.nodes.get(me.as_str()).map_or_default(|node| node.labels.clone());
        let forbids = |problem: &Problem| problem.forbids_announcement(&labels);
        self.configuration.offer(&cluster.resources, &cluster.problems, forbids)
    }

    /// An address of a Service that the pools in force have, and those of the candidate lack. Clients use it until the controller's grace
    /// period ends, and every node must be able to take it over.
    pub(crate) fn address_without_pool(&self) -> Option<(&ObjectKey, IpAddr)> {
        let (in_force, candidate) = (self.configuration.config()?, self.configuration.candidate()?);
        let Snapshot { cluster, options, .. } = &self.snapshot;
        let ours = cluster.services.iter().filter(|(_, service)| service.is_ours(options.class.as_deref()));
        let mut addresses = ours.flat_map(|(key, service)| service.ingress.iter().map(move |ip| (key, *ip)));
        addresses.find(|(_, ip)| candidate.pool_of(&[*ip]).is_none() && in_force.pool_of(&[*ip]).is_some())
    }

    /// Gives the snapshot the configuration in force. The controller already assigns the addresses of a candidate that waits.
    pub(super) fn follow_configuration(&mut self) {
        self.snapshot.routing_only = self.configuration.routing_only().cloned();
        let (Some(in_force), Some(candidate)) = (self.configuration.config(), self.configuration.candidate()) else {
            self.snapshot.config = self.configuration.config().cloned();
            return;
        };

        let config = in_force.with_new_addresses(candidate);
        if self.snapshot.config.as_deref() != Some(&config) {
            self.snapshot.config = Some(Arc::new(config));
        }
    }
}

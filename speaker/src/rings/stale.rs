//! The entries of conntrack that a node gives up when an address has left it.
//!
//! The ring brings a session's packets to the node that has its entry. Where they cannot be served there, that would hold the session on a
//! dead end. Without the entry, the node that announces the address takes the session up.

use std::collections::BTreeSet;
use std::net::IpAddr;

use ferrolb_gossip::NodeName;
use ferrolb_netfilter::connection::Connection;
use ferrolb_source::{Cluster, TrafficPolicy};

use super::spec::Spec;
use crate::plan::FailedProofs;

/// The test for such entries.
#[derive(Debug)]
pub struct StaleEntries {
    announced: BTreeSet<IpAddr>,
    me: NodeName,
    failed_proofs: FailedProofs,
    /// The addresses of Services with the policy `Local`, each with an endpoint that is on another node.
    remote_endpoints: BTreeSet<(IpAddr, IpAddr)>,
}

impl StaleEntries {
    /// The stale entries of a node.
    pub fn new(spec: &Spec, cluster: &Cluster) -> Self {
        let me = spec.view.me.name.as_str();
        let mut remote_endpoints = BTreeSet::new();
        for (key, service) in cluster.services.iter().filter(|(_, it)| it.traffic_policy == TrafficPolicy::Local) {
            // While a virtual machine migrates, both of its pods have its address.
            let (mut own, mut remote) = (BTreeSet::new(), BTreeSet::new());
            for endpoint in cluster.endpoints_of(key).iter().filter(|endpoint| endpoint.usable) {
                match endpoint.node.as_deref() {
                    Some(node) if node == me => own.extend(endpoint.address),
                    Some(_) => remote.extend(endpoint.address),
                    None => {}
                }
            }
            for endpoint in remote.difference(&own) {
                remote_endpoints.extend(service.ingress.iter().map(|address| (*address, *endpoint)));
            }
        }
        Self {
            announced: spec.announced.clone(),
            me: spec.view.me.name.clone(),
            failed_proofs: spec.failed_proofs.clone(),
            remote_endpoints,
        }
    }

    /// Whether the entry of a connection that this node carries is stale.
    pub fn contains(&self, connection: &Connection) -> bool {
        let destination = connection.destination;
        if self.announced.contains(&destination.ip()) {
            return false;
        }

        // The endpoint has moved with its address. Its replies leave by its new node, which does not translate them back.
        if let Some(endpoint) = connection.endpoint
            && connection.masqueraded.is_none()
            && self.remote_endpoints.contains(&(destination.ip(), endpoint))
        {
            return true;
        }

        // A TCP client notices a dead end by itself, and connects again from another port.
        !connection.is_tcp && self.failed_proofs.include(&self.me, destination)
    }
}

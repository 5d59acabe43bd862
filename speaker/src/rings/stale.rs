//! The entries of conntrack that a node gives up when an address has left it.
//!
//! The ring brings a session's packets to the node that has its entry. Where they cannot be served there, that would hold the session on a
//! dead end. Without the entry, the node that announces the address takes the session up.

use std::collections::BTreeSet;
use std::net::IpAddr;

use ferrolb_gossip::Scope;
use ferrolb_netfilter::connection::Connection;
use ferrolb_source::{Cluster, TrafficPolicy};

use super::spec::Spec;

/// The test for such entries.
#[derive(Debug)]
pub struct StaleEntries {
    announced: BTreeSet<IpAddr>,
    failed_proofs: Vec<Scope>,
    /// The addresses of Services with the policy `Local`, each with an endpoint that is on another node.
    remote_endpoints: BTreeSet<(IpAddr, IpAddr)>,
}

impl StaleEntries {
    /// The stale entries of a node that fails proofs in these scopes.
    pub fn new(spec: &Spec, cluster: &Cluster, failed_proofs: &[Scope]) -> Self {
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
        Self { announced: spec.announced.clone(), failed_proofs: failed_proofs.to_vec(), remote_endpoints }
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
        !connection.is_tcp
            && self.failed_proofs.iter().any(|scope| match *scope {
                Scope::All | Scope::Prefix(_) => scope.contains(destination.ip()),
                Scope::Udp(address, port) => destination == (address, port).into(),
                Scope::Tcp(..) => false,
            })
    }
}

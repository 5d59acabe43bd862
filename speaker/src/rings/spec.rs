//! What the rings need to know of the speaker.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::sync::Arc;

use ferrolb_gossip::{ImpairmentCause, NodeName, View};
use ferrolb_netfilter::connection::Connection;
use ferrolb_source::{Cluster, Protocol};
use ipnet::IpNet;

use crate::network::{LocalNode, is_outnumbered};
use crate::plan::{Destinations, FailedProofs, NodePlan};

/// The part of the speaker's knowledge that rings depend on.
#[derive(Debug, Clone)]
pub struct Spec {
    /// Members and facts, from gossip.
    pub view: Arc<View>,
    /// The InternalIPs of all Nodes.
    pub nodes: BTreeMap<NodeName, Vec<IpAddr>>,
    /// Whether this node may be cut off: gossip has lost at least half of the nodes, not counting those that Kubernetes has given up.
    pub is_in_minority: bool,
    /// The destinations whose connections are kept.
    pub kept_connections: Arc<Destinations>,
    /// The nodes that have given up their UDP flows.
    pub failed_proofs: FailedProofs,
    /// The node that announces each address in layer 2.
    pub owners: BTreeMap<IpAddr, NodeName>,
    /// The addresses that this node announces, by any protocol.
    pub announced: BTreeSet<IpAddr>,
    /// The addresses that this node announces by BGP.
    pub routed: BTreeSet<IpAddr>,
    /// Number of established sessions with routers.
    pub routers: usize,
    /// The addresses of this node and of its pods.
    pub local_clients: Vec<IpNet>,
    /// The links of this node.
    pub local: LocalNode,
}

impl Spec {
    /// The spec of a speaker with this plan.
    pub fn new(view: Arc<View>, cluster: &Cluster, plan: &NodePlan, local: LocalNode) -> Self {
        let mut owners = BTreeMap::new();
        let mut announced = BTreeSet::new();
        let mut routed = BTreeSet::new();
        for verdict in &plan.verdicts {
            owners.extend(verdict.owner.clone().map(|owner| (verdict.address, owner)));
            if verdict.announce {
                announced.insert(verdict.address);
                routed.extend((verdict.protocol == Protocol::Bgp).then_some(verdict.address));
            }
        }

        let mut local_clients: Vec<IpNet> = local.addresses.iter().copied().map(IpNet::from).collect();
        local_clients.extend(cluster.nodes.get(view.me.name.as_str()).iter().flat_map(|node| &node.pod_cidrs));
        Self {
            is_in_minority: is_outnumbered(&view, cluster, view.lost.keys()),
            nodes: cluster.nodes.iter().map(|(name, node)| (name.as_str().into(), node.internal_ips.clone())).collect(),
            kept_connections: Arc::clone(&plan.kept_connections),
            failed_proofs: plan.failed_proofs.clone(),
            routers: view.facts.get(&view.me.name).map_or(0, |facts| facts.established.len()),
            view,
            owners,
            announced,
            routed,
            local_clients,
            local,
        }
    }

    /// The number that separates installations on the same nodes: their gossip port.
    pub fn instance(&self) -> u16 {
        self.view.me.addr.port()
    }

    /// Whether gossip has lost all other members.
    pub(super) fn is_alone(&self) -> bool {
        self.view.members.len() <= 1 && !self.view.lost.is_empty()
    }

    /// Whether this node has no carrier, or no neighbour answers it.
    pub(super) fn is_cut_off(&self) -> bool {
        let own = self.view.facts.get(&self.view.me.name).and_then(|facts| facts.impairments.as_ref());
        self.local.has_lost_link || own.into_iter().flatten().any(|found| found.cause == ImpairmentCause::LINK_DEAD)
    }

    /// Whether a connection depends on a ring. Those of the node's own pods never pass another node.
    pub fn counts(&self, connection: &Connection) -> bool {
        self.kept_connections.is_carried(connection, &self.local_clients)
    }
}

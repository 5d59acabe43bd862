//! Addresses that would not work for a Service: those of the nodes, and special addresses of their subnets.

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

use ferrolb_api::{CONTROL_PLANE_LABEL, EventReason};
use ferrolb_source::{Cluster, EventType, Node, NodeNetwork};
use ipnet::IpNet;

use super::entry::ServiceRef;
use super::event::Outcome;
use super::{Assignments, Pass};
use crate::allocator::Unusable;

/// Time after an assignment in which it is revoked if the address turns out to be the API server's. Where the control plane's hosts are no
/// Nodes, speakers find that out only once a Service has the address.
const REVOCABLE_FOR: Duration = Duration::from_secs(300);

/// The nodes and their networks, by name.
#[derive(Debug, Clone, Default)]
pub(super) struct Nodes {
    objects: BTreeMap<String, Arc<Node>>,
    networks: BTreeMap<String, Arc<NodeNetwork>>,
    /// Whether there are nodes of the control plane, and none has reported. Only they know the address of the API server.
    awaits_control_plane: bool,
}

// === impl Assignments ===

impl Assignments {
    /// Updates the unusable addresses of the allocator, if nodes, networks, pools or vanished Services have changed.
    pub(super) fn withhold_unusable(&mut self, cluster: &Cluster, pools_changed: bool, pass: &mut Pass) {
        let expired = self.recent.partition_point(|(at, _)| *at + REVOCABLE_FOR <= pass.now);
        self.recent.drain(..expired);

        let (nodes, networks) = (&cluster.nodes, &cluster.node_networks);
        let are_nodes_same = is_same(&self.nodes.objects, nodes) && is_same(&self.nodes.networks, networks);
        if !pools_changed && are_nodes_same && self.vanished == cluster.vanished {
            return;
        }
        let is_first_report = self.nodes.networks.is_empty() && !networks.is_empty();
        self.nodes = Nodes::of(cluster);
        self.vanished.clone_from(&cluster.vanished);
        let vanished = self.vanished.iter().map(|(ip, key)| (*ip, Unusable::Vanished(key.clone())));
        pass.freed |= self.allocator.set_unusable(vanished.chain(self.nodes.unusable()).collect());
        if is_first_report {
            self.revoke_unusable(pass, |_| true);
        }
        for (_, ip) in &self.recent {
            if matches!(self.allocator.unusable().get(ip), Some(Unusable::ControlPlane(_))) {
                self.unchecked.extend(self.allocator.holders(*ip).iter().cloned());
            }
        }
        self.revoke_unusable(pass, |why| matches!(why, Unusable::ControlPlane(_)));
        if self.nodes.is_reported() {
            self.unchecked.clear();
        }
        let held = self.allocator.unusable().keys().flat_map(|ip| self.allocator.holders(*ip));
        let held: Vec<ServiceRef> = held.filter_map(|key| self.service_ref(key)).collect();
        pass.dirty.extend(held);
    }

    /// Revokes unusable addresses that were assigned before the speakers had reported them, as right after an
    /// installation. No speaker has announced them yet.
    fn revoke_unusable(&mut self, pass: &mut Pass, is_revoked: fn(&Unusable) -> bool) {
        for key in self.unchecked.clone() {
            let Some(entry) = self.statuses.get(&key) else { continue };
            let mut desired = entry.desired.clone();
            let mut outcome = Outcome::new(entry.fingerprints.clone());
            for ip in entry.desired.ips.iter().filter(|ip| self.allocator.unusable().get(ip).is_some_and(is_revoked)) {
                let Err(error) = self.allocator.check_usable([ip]) else { continue };
                let message = || format!("{error}, will attempt for new IP assignment");
                outcome.report(EventType::Normal, EventReason::ClearAssignment, &error, message);
                desired.ips.retain(|other| other != ip);
            }
            if desired == entry.desired {
                continue;
            }

            outcome.fingerprints.clone_from(&entry.fingerprints);
            self.statuses.change(&key, |entry| entry.assign(desired, outcome, pass.now));
            self.keep(&key, pass);
            pass.dirty.extend(self.service_ref(&key));
        }
    }
}

/// Whether two maps have the same keys and share their values by pointer. Equal copies count as different.
fn is_same<T>(before: &BTreeMap<String, Arc<T>>, now: &BTreeMap<String, Arc<T>>) -> bool {
    before.len() == now.len() && before.iter().zip(now).all(|(a, b)| a.0 == b.0 && Arc::ptr_eq(a.1, b.1))
}

// === impl Nodes ===

impl Nodes {
    fn of(Cluster { nodes, node_networks, .. }: &Cluster) -> Self {
        let mut control_plane =
            nodes.iter().filter(|(_, node)| node.labels.contains_key(CONTROL_PLANE_LABEL)).peekable();
        let awaits_control_plane =
            control_plane.peek().is_some() && control_plane.all(|(name, _)| !node_networks.contains_key(name));
        Self { objects: nodes.clone(), networks: node_networks.clone(), awaits_control_plane }
    }

    /// Whether speakers have reported the networks of their nodes.
    pub(super) fn is_reported(&self) -> bool {
        !self.networks.is_empty() && !self.awaits_control_plane
    }

    /// The unusable addresses. If several reasons apply, the most harmful one wins: being the address of a node.
    fn unusable(&self) -> BTreeMap<IpAddr, Unusable> {
        let of_node = if self.objects.len() == 1 { Unusable::OnlyNodeAddress } else { Unusable::NodeAddress };
        // With a directory as source, the networks of a deleted node remain.
        let known =
            |(name, _): &(&String, &Arc<NodeNetwork>)| self.objects.is_empty() || self.objects.contains_key(*name);
        let networks = || self.networks.iter().filter(known);
        let mut unusable: BTreeMap<IpAddr, Unusable> = BTreeMap::new();
        unusable.extend(networks().flat_map(|(_, network)| &network.addresses).flat_map(of_network));
        for (name, network) in networks() {
            unusable.extend(network.gateways.iter().map(|ip| (*ip, Unusable::Gateway(name.clone()))));
        }
        for (name, network) in networks() {
            for net in &network.addresses {
                // Speakers report no other address without a subnet.
                let reason = if net.prefix_len() == net.max_prefix_len() { Unusable::ControlPlane } else { of_node };
                unusable.insert(net.addr(), reason(name.clone()));
            }
        }
        for (name, node) in &self.objects {
            unusable.extend(node.addresses().map(|ip| (ip, of_node(name.clone()))));
        }
        unusable
    }
}

/// The addresses of a subnet that no host can have. Subnets of two addresses have none (RFC 3021, RFC 6164).
fn of_network(net: &IpNet) -> Vec<(IpAddr, Unusable)> {
    let net = net.trunc();
    match net {
        _ if net.max_prefix_len() - net.prefix_len() < 2 => Vec::new(),
        IpNet::V4(v4) => vec![
            (v4.network().into(), Unusable::NetworkAddress(net)),
            (v4.broadcast().into(), Unusable::BroadcastAddress(net)),
        ],
        IpNet::V6(v6) => vec![(v6.network().into(), Unusable::SubnetRouterAnycast(net))],
    }
}

//! The filters that follow from `BGPPeerOptions`. They come before those of any source, so a route has to pass both.

use std::collections::BTreeSet;
use std::sync::Arc;

use ferrolb_bgp::policy::{Action, Condition, Filter, Networks, Rule};
use ferrolb_bgp::rib::Import;
use ipnet::IpNet;

use super::Router;

/// Reason why a pod network is not advertised to a peer with `advertisePodNetworks: false`.
pub(in crate::plan) const WITHHELD: &str = "the peer's BGPPeerOptions have advertisePodNetworks: false";
/// The same for a router that has not asked for it.
pub(in crate::plan) const NOT_REQUESTED: &str =
    "no Node is known to lie behind a router, and the peer's BGPPeerOptions lack advertisePodNetworks: true";
/// Reason why the node's own address is advertised only to other routers.
pub(in crate::plan) const NO_NODE_ADDRESS: &str = "the peer's BGPPeerOptions lack advertiseNodeAddress: true";

// === impl Router ===

impl Router<'_> {
    /// Limits the import from each neighbour with `allowedPrefixes` to these, less the networks that no router may take.
    pub(super) fn limit_imports(&mut self, me: &str) {
        if !self.installs_routes || self.neighbors().all(|neighbor| neighbor.allowed.is_empty()) {
            return;
        }
        let mut adjacent: BTreeSet<Arc<str>> = self.neighbors().filter_map(|neighbor| neighbor.node.clone()).collect();
        adjacent.insert(me.into());

        for neighbor in self.neighbors.values_mut() {
            let Some(allowed) = neighbor.allowed.first() else { continue };
            let (by_source, is_open) = match &neighbor.policy.import {
                Import::Filtered(Filter(lists)) => (lists.clone(), true),
                Import::Everything => (vec![accept_all()], true),
                Import::Nothing => (vec![accept_all()], false),
                // A node of the mesh, which may advertise less than any router.
                Import::Within(_) | Import::Owned(_) => continue,
            };

            let mut pods = Vec::new();
            for pod in &self.pod_networks {
                let node = pod.node.unwrap_or_default();
                // A source that opens the import by itself leaves it to neighbours to pass on the routes to pods: a node those of any
                // node, a router those of the nodes that have no session with this one, as in another rack.
                let passes_on = is_open && node != me && (neighbor.node.is_some() || !adjacent.contains(node));
                if !passes_on {
                    pods.push(pod.network);
                }
            }

            let mut rules = Vec::new();
            for networks in &neighbor.allowed {
                let outside = Condition::NotWithin(networks.iter().copied().collect());
                rules.push(Rule::reject([outside], "it is not within allowedPrefixes"));
            }
            let local = Condition::Within(overlapping(&self.local_networks, allowed));
            rules.push(Rule::reject([local], "it is within a pool, or a connected network of this node"));
            rules.push(Rule::reject([Condition::Within(overlapping(&pods, allowed))], "it is within a pod network"));

            let mut lists = vec![Arc::from(rules)];
            lists.extend(by_source);
            neighbor.policy.import = Import::Filtered(Filter(lists));
        }
    }

    /// Keeps the networks of pods, own or learned, from each neighbour with `advertisePodNetworks: false`.
    pub(super) fn withhold_pod_networks(&mut self) {
        // One list for all, so that neighbours that were equal stay in one update group at no cost.
        let mut reject: Option<Arc<[Rule]>> = None;
        for neighbor in self.neighbors.values_mut() {
            if !neighbor.peer.options.withholds_pod_networks() || !neighbor.policy.readvertise {
                continue;
            }
            let reject = reject.get_or_insert_with(|| {
                let pods = self.pod_networks.iter().map(|pod| pod.network).collect();
                Arc::from([Rule::reject([Condition::Within(pods)], WITHHELD)])
            });
            let filter = neighbor.policy.export.get_or_insert_with(|| Filter(vec![accept_all()]));
            filter.0.insert(0, Arc::clone(reject));
        }
    }
}

fn accept_all() -> Arc<[Rule]> {
    Arc::from([Rule::new([], Action::Accept)])
}

/// The networks that overlap one of `allowed`. The others are left out because each change of a filter checks all routes of its peer again.
fn overlapping(networks: &[IpNet], allowed: &[IpNet]) -> Networks {
    let mut found = Vec::new();
    for network in networks {
        if allowed.iter().any(|allowed| allowed.contains(network) || network.contains(allowed)) {
            found.push(*network);
        }
    }
    found.into_iter().collect()
}

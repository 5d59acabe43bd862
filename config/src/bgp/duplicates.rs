//! Duplicate peers: a node would open two sessions to one address and port, of which a router keeps only one.

use std::collections::BTreeMap;
use std::sync::Arc;

use ferrolb_api::v1beta2::BGPPeerSpec;

use super::conflicts::{overlap, selected_nodes};
use super::peers::{Peer, PeerEndpoint};
use crate::problem::Problem;
use crate::resource::Resource;
use crate::selectors::Labels;

/// Refuses peers with the same address (or interface), port and VRF that select a common node. Such peers on disjoint nodes are
/// valid: they give these nodes different parameters.
pub(crate) fn check(
    peers: &BTreeMap<String, Arc<Peer>>,
    resources: &[Resource<BGPPeerSpec>],
    nodes: &BTreeMap<String, Labels>,
    problems: &mut Vec<Problem>,
) {
    let mut known: BTreeMap<(String, u16, Option<&str>), Vec<&Peer>> = BTreeMap::new();
    for peer in peers.values() {
        let same = known.entry((peer.endpoint.to_string(), peer.port, peer.vrf.as_deref())).or_default();
        let nodes_here = selected_nodes(&peer.node_selectors, nodes);
        let other = same
            .iter()
            .find(|other| overlap(selected_nodes(&other.node_selectors, nodes).as_ref(), nodes_here.as_ref()));
        let resource = resources.iter().find(|resource| resource.name == peer.name);
        if let (Some(other), Some(resource)) = (other, resource) {
            let field = match peer.endpoint {
                PeerEndpoint::Address(_) => "peerAddress",
                PeerEndpoint::Interface(_) => "interface",
            };
            let vrf = peer.vrf.as_ref().map_or_else(String::new, |vrf| format!(" in VRF {vrf:?}"));
            let message = format!(
                "peer {} already exists: BGPPeers {:?} and {:?} are both the router at {} port {}{vrf} for the same nodes; \
                 delete one, or give them different ports, VRFs or nodeSelectors",
                peer.name, other.name, peer.name, peer.endpoint, peer.port
            );
            let problem = resource.origin.problem(field, peer.endpoint.to_string(), message);
            problems.push(problem.on_nodes(peer.node_selectors.clone()));
        }
        same.push(peer);
    }
}

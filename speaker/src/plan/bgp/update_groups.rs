//! Update groups: neighbours that receive the same routes, which are computed once for the group.

use ferrolb_bgp::policy::Filter;
use ferrolb_config::OriginAttributes;

use crate::plan::router::{AddressFamilies, Exports, Neighbor, Router};

/// Neighbours with equal [`ExportPolicy`].
#[derive(Debug)]
pub(super) struct UpdateGroup<'r> {
    pub(super) policy: ExportPolicy<'r>,
    pub(super) neighbors: Vec<&'r Neighbor>,
}

/// Everything of a neighbour that decides which routes of this node it receives.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct ExportPolicy<'r> {
    /// The address families that the session carries.
    pub(super) families: AddressFamilies,
    pub(super) exports: &'r Exports,
    pub(super) withholds_pod_networks: bool,
    pub(super) pod_network_attributes: &'r OriginAttributes,
    /// The attributes of the node's own address; `None`: the neighbour does not ask for it.
    pub(super) node_address: Option<&'r OriginAttributes>,
    /// The local AS number of an eBGP session with a filter, which sees it in the AS_PATH.
    pub(super) external_asn: Option<u32>,
    pub(super) filter: Option<&'r Filter>,
}

/// The update groups of a router. A mesh is one group for each family.
pub(super) fn update_groups<'r>(router: &'r Router<'_>) -> Vec<UpdateGroup<'r>> {
    let mut groups: Vec<UpdateGroup<'r>> = Vec::new();
    for neighbor in router.neighbors() {
        let policy = ExportPolicy::of(neighbor);
        match groups.iter_mut().find(|group| group.policy == policy) {
            Some(group) => group.neighbors.push(neighbor),
            None => groups.push(UpdateGroup { policy, neighbors: vec![neighbor] }),
        }
    }
    groups
}

// === impl ExportPolicy ===

impl<'r> ExportPolicy<'r> {
    fn of(neighbor: &'r Neighbor) -> Self {
        let peer = &neighbor.peer;
        let filter = neighbor.policy.export.as_ref();
        let sees_asn = filter.is_some() && !peer.is_internal();
        Self {
            families: AddressFamilies::of_session(peer),
            exports: &neighbor.exports,
            withholds_pod_networks: peer.options.withholds_pod_networks(),
            pod_network_attributes: &peer.options.pod_network_attributes,
            node_address: peer.options.advertise_node_address.then_some(&peer.options.node_address_attributes),
            external_asn: sees_asn.then_some(peer.local_asn.unwrap_or(peer.my_asn)),
            filter,
        }
    }
}

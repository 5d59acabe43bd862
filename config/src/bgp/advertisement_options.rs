//! `BGPAdvertisementOptions`: attributes of routes that `BGPAdvertisement` has no field for.

use std::collections::BTreeSet;

use ferrolb_api::v1alpha1::{BGPAdvertisementOptionsSpec, LinkBandwidth};

use super::extended::{ExtendedCommunity, ExtendedCommunityError};
use crate::problem::Problem;
use crate::resource::Resource;
use crate::selection::without_duplicates;

/// A checked `BGPAdvertisementOptions`, as part of an advertisement.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct AdvertisementOptions {
    /// MULTI_EXIT_DISC (RFC 4271 section 5.1.4); none: it is not sent.
    pub med: Option<u32>,
    /// Extended communities of the routes.
    pub extended_communities: BTreeSet<ExtendedCommunity>,
    /// Form of the link bandwidth community that carries the number of a node's endpoints; `None`: there is none.
    pub link_bandwidth: Option<LinkBandwidth>,
    /// Whether nodes without endpoints advertise the routes while no node with endpoints has a session with a router.
    pub fallback_to_all_nodes: bool,
}

/// Checks one `BGPAdvertisementOptions` by itself.
pub(super) fn parse(
    resource: &Resource<BGPAdvertisementOptionsSpec>,
    problems: &mut Vec<Problem>,
) -> AdvertisementOptions {
    let (origin, spec) = (&resource.origin, &resource.spec);
    let listed = spec.extended_communities.as_deref().unwrap_or_default();
    let mut extended_communities = BTreeSet::new();
    for (index, text) in without_duplicates(origin, "extendedCommunities", listed, problems) {
        match text.parse() {
            Ok(community) => {
                extended_communities.insert(community);
            }
            Err(error) => {
                let error: ExtendedCommunityError = error;
                problems.push(origin.problem(&format!("extendedCommunities[{index}]"), text, error.to_string()));
            }
        }
    }
    AdvertisementOptions {
        med: spec.med,
        extended_communities,
        link_bandwidth: spec.link_bandwidth,
        fallback_to_all_nodes: spec.fallback_to_all_nodes,
    }
}

//! Conditions for advertising a Service that are the same for this node and for others.

use ferrolb_config::Config;
use ferrolb_source::Endpoint;

use crate::plan::Reason;
use crate::plan::router::Advertisements;

/// The first attribute in which two of the advertisements of a Service differ for the same route.
pub(super) fn conflict(config: &Config, pool: &str, advertisements: &Advertisements) -> Option<Reason> {
    let pool = config.pools.get(pool)?;
    let all: Vec<_> = advertisements.iter().filter_map(|ad| config.bgp_advertisements.get(*ad)).collect();
    let mut pairs =
        all.iter().enumerate().flat_map(|(index, second)| all.iter().take(index).map(move |first| (*first, *second)));
    pairs.find_map(|(first, second)| {
        let conflict = first.conflict(second, pool)?;
        let advertisements = Box::new([first.name.clone(), second.name.clone()]);
        Some(Reason::ConflictingAdvertisements { conflict, advertisements })
    })
}

/// The endpoints that can serve. Unlike L2, BGP counts only those with an address.
pub(super) fn usable(endpoints: &[Endpoint]) -> impl Iterator<Item = &Endpoint> {
    endpoints.iter().filter(|endpoint| endpoint.usable && endpoint.family.is_some())
}

/// Whether all endpoints on a node are terminating; `None`: the node has none.
pub(super) fn is_terminating(endpoints: &[Endpoint], node: &str) -> Option<bool> {
    usable(endpoints).filter(|endpoint| endpoint.node.as_deref() == Some(node)).map(|it| it.terminating).min()
}

//! The export: one pass over the origins of the router for each update group. It gives the routes that the group receives and the reasons
//! for those that it does not, so what is shown cannot differ from what is sent.

use std::borrow::Cow;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use ferrolb_bgp::policy::{Filter, Subject};
use ferrolb_bgp::rib::{Route, RouteSet};
use ferrolb_bgp::wire::{AsPath, AsSegment, Attributes, NextHop, SegmentKind};
use ferrolb_source::ObjectKey;
use ipnet::IpNet;

use super::covering::{CoveringRoutes, Reach};
use super::routes::Merger;
use super::update_groups::{ExportPolicy, UpdateGroup, update_groups};
use super::{AdvertisedService, BgpPlan, Rejections};
use crate::plan::Session;
use crate::plan::router::{
    AddressFamilies, Advertisements, InactivePeer, Inactivity, NO_NODE_ADDRESS, NOT_REQUESTED, Network, OriginCause,
    Router, WITHHELD,
};

/// The sessions of a router, with the routes that each receives.
pub(in crate::plan) fn export(router: &Router<'_>) -> BgpPlan {
    let groups = update_groups(router);
    let mut merger = Merger::new(router);
    let mut plan = BgpPlan {
        identity: router.identity.clone(),
        next_hop_interfaces: router.next_hop_interfaces.clone(),
        networks: CoveringRoutes::new(router.service_ranges.clone()),
        ..BgpPlan::default()
    };

    for InactivePeer { peer, cause } in &router.inactive {
        if *cause == Inactivity::Disabled {
            plan.disabled.insert(peer.name.clone());
        }
    }

    for group in &groups {
        let (routes, rejected) = export_to(group, router, &mut merger, &mut plan.networks);
        let routes = Arc::new(routes);
        let mut peers = Vec::new();
        for neighbor in &group.neighbors {
            let name: Arc<str> = Arc::from(neighbor.peer.name.as_str());
            let session = Session {
                peer: Arc::clone(&neighbor.peer),
                routes: Arc::clone(&routes),
                node: neighbor.node.clone(),
                peer_type: neighbor.peer_type,
                policy: neighbor.policy.clone(),
            };
            plan.sessions.insert(Arc::clone(&name), session);
            peers.push(name);
        }
        if !rejected.is_empty() {
            plan.rejections.push(Rejections { peers, routes: rejected });
        }
    }

    // Thousands of Services share a few lists of peers.
    let mut known: BTreeMap<(&Advertisements, AddressFamilies), Arc<[Arc<str>]>> = BTreeMap::new();
    let mut services: Vec<(ObjectKey, AdvertisedService)> = Vec::with_capacity(router.services.len());
    for service in &router.services {
        let families = AddressFamilies::of(service.addresses);
        let peers = known.entry((&service.advertisements, families));
        let peers = peers.or_insert_with(|| receivers(&groups, &service.advertisements, families));
        // A Service comes once for each of its pools.
        if let Some((_, advertised)) = services.last_mut().filter(|(key, _)| key == service.key) {
            let all: BTreeSet<&Arc<str>> = advertised.peers.iter().chain(&**peers).collect();
            advertised.peers = all.into_iter().cloned().collect();
            advertised.addresses.extend(service.addresses);
            continue;
        }
        let advertised = AdvertisedService { addresses: service.addresses.clone(), peers: Arc::clone(peers) };
        services.push((service.key.clone(), advertised));
    }
    plan.services = services.into_iter().collect();
    let prefixes = router.origins.iter().filter(|origin| origin.service().is_some()).map(|origin| origin.prefix);
    plan.aggregates = prefixes.filter(|prefix| prefix.prefix_len() < prefix.max_prefix_len()).collect();

    plan.conflicts = merger.conflicts();
    plan.attributes = merger.attributes();
    plan
}

/// The routes that a group receives, and the rejected ones with their reasons. Notes in `networks` whom each of those reaches.
fn export_to(
    group: &UpdateGroup<'_>,
    router: &Router<'_>,
    merger: &mut Merger<'_>,
    networks: &mut CoveringRoutes,
) -> (RouteSet, Vec<(IpNet, Arc<str>)>) {
    let policy = &group.policy;
    let has_router = group.neighbors.iter().any(|neighbor| neighbor.node.is_none());
    let reach = if has_router { Reach::Routers } else { Reach::Nodes };
    if has_router {
        networks.offer(policy.exports.networks);
    }

    let mut filter = GroupFilter::new(policy);
    let mut routes = Vec::new();
    let mut rejected = Vec::new();

    for origins in router.origins.chunk_by(|a, b| a.prefix == b.prefix) {
        let Some(prefix) = origins.first().map(|origin| origin.prefix) else { continue };
        if !policy.families.contains(prefix.addr()) {
            continue;
        }

        let mut route = merger.service_route(prefix, origins, policy.exports);
        let mut rejection = None;
        for origin in origins {
            let result = match (&origin.cause, &mut filter) {
                (OriginCause::PodNetwork, _) if policy.withholds_pod_networks => Err(WITHHELD.into()),
                (OriginCause::PodNetwork, _) if policy.exports.pod_networks => {
                    Ok(merger.own_route(policy.pod_network_attributes))
                }
                (OriginCause::PodNetwork, _) if policy.exports.advertisements.is_some() => Err(NOT_REQUESTED.into()),
                (OriginCause::NodeAddress, _) if has_router => match policy.node_address {
                    Some(attributes) => Ok(merger.own_route(attributes)),
                    None => Err(NO_NODE_ADDRESS.into()),
                },
                (OriginCause::Network(network), Some(filter)) if policy.exports.networks.contains(prefix.addr()) => {
                    let result = filter.apply(prefix, network);
                    networks.add(prefix, network.kind, if result.is_ok() { reach } else { Reach::Nobody });
                    result
                }
                (
                    OriginCause::Service(_)
                    | OriginCause::PodNetwork
                    | OriginCause::NodeAddress
                    | OriginCause::Network(_),
                    _,
                ) => continue,
            };
            match result {
                Ok(accepted) => route = route.or(Some(accepted)),
                Err(reason) => rejection = Some(reason),
            }
        }

        match (route, rejection) {
            (Some(route), _) => routes.push((prefix, route)),
            (None, Some(reason)) => rejected.push((prefix, reason)),
            (None, None) => {}
        }
    }
    (routes.into_iter().collect(), rejected)
}

/// The names of the peers that receive a Service with these advertisements and address families, in order.
fn receivers(
    groups: &[UpdateGroup<'_>],
    advertisements: &Advertisements,
    families: AddressFamilies,
) -> Arc<[Arc<str>]> {
    let mut names: Vec<Arc<str>> = Vec::new();
    for UpdateGroup { policy, neighbors } in groups {
        if policy.families.intersects(families) && policy.exports.has_any(advertisements) {
            names.extend(neighbors.iter().map(|neighbor| Arc::from(neighbor.peer.name.as_str())));
        }
    }
    names.sort_unstable();
    names.into()
}

/// The export filter of an update group.
struct GroupFilter<'r> {
    filter: &'r Filter,
    external_asn: Option<u32>,
    /// By LOCAL_PREF: the attributes that the filter sees, and the route that results if it changes none.
    unchanged: BTreeMap<u32, (Attributes, Arc<Route>)>,
}

// === impl GroupFilter ===

impl<'r> GroupFilter<'r> {
    fn new(policy: &ExportPolicy<'r>) -> Option<Self> {
        Some(Self { filter: policy.filter?, external_asn: policy.external_asn, unchanged: BTreeMap::new() })
    }

    /// The route to a network, or the reason why the filter rejects it.
    fn apply(&mut self, prefix: IpNet, network: &Network<'_>) -> Result<Arc<Route>, Arc<str>> {
        let external_asn = self.external_asn;
        let external = external_asn.is_some();
        let (attributes, unchanged) = self.unchanged.entry(network.local_pref).or_insert_with(|| {
            let attributes = Attributes {
                // The AS_PATH already has the local AS number, as in BIRD.
                as_path: AsPath(vec![AsSegment { kind: SegmentKind::Sequence, asns: Vec::from_iter(external_asn) }]),
                local_pref: Some(network.local_pref),
                // No rule reads the next hop.
                ..Attributes::new(NextHop::Address(prefix.addr()))
            };
            (attributes.clone(), local_route(attributes, external))
        });

        let subject = Subject { prefix, learned: false, external, interface: network.interface };
        match self.filter.decide(&subject, attributes) {
            Ok(Cow::Borrowed(_)) => Ok(Arc::clone(unchanged)),
            Ok(Cow::Owned(changed)) => Ok(local_route(changed, external)),
            Err(reason) => Err(reason.cloned().unwrap_or_else(|| "the export filter rejects it".into())),
        }
    }
}

/// The route with the attributes that a filter has accepted.
fn local_route(attributes: Attributes, external: bool) -> Arc<Route> {
    let mut as_path_prefix: Vec<u32> = attributes.as_path.0.into_iter().flat_map(|segment| segment.asns).collect();
    if external {
        // The RIB adds the local AS number again.
        as_path_prefix.pop();
    }
    Arc::new(Route {
        local_pref: attributes.local_pref,
        as_path_prefix,
        communities: attributes.communities,
        large_communities: attributes.large_communities,
        ..Route::default()
    })
}

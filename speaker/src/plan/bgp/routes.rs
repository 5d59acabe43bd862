//! Merges the routes of Services into one route per prefix. Several Services may need the same prefix because they share an address or an
//! aggregate. The route carries the communities of all of them, and the most preferred value of every other attribute.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::sync::Arc;

use ferrolb_api::v1alpha1::LinkBandwidth;
use ferrolb_bgp::rib::{Route, RouteBandwidth};
use ferrolb_bgp::wire;
use ferrolb_config::{BgpAdvertisement, Community, Conflict, ExtendedCommunity, OriginAttributes};
use ferrolb_source::ObjectKey;
use ipnet::IpNet;
use serde::{Deserialize, Serialize};

use crate::plan::router::{Advertisements, Exports, Origin, Router, ServiceRoute};

/// The path attributes of a route as `ferrolb plan` and records show them. ORIGIN, AS_PATH and NEXT_HOP follow from the session.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct RouteAttributes {
    /// COMMUNITIES and LARGE_COMMUNITY.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub communities: BTreeSet<Community>,
    /// LOCAL_PREF, sent to internal peers only; `None`: 100.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub local_pref: Option<u32>,
    /// Number of AS_PATH prepends: how often the own AS number is repeated.
    #[serde(default, skip_serializing_if = "is_zero")]
    pub as_path_prepend: u8,
    /// MULTI_EXIT_DISC; `None`: not sent.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub med: Option<u32>,
    /// EXTENDED COMMUNITIES without that of `weight`.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub extended_communities: BTreeSet<ExtendedCommunity>,
    /// This node's share of the traffic; `None`: no link bandwidth is sent.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub weight: Option<Weight>,
    /// The node is draining, and other nodes advertise the route too: the community GRACEFUL_SHUTDOWN is added, and LOCAL_PREF 0
    /// sent in place of `local_pref` (RFC 8326 section 4).
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub graceful_shutdown: bool,
}

/// A link bandwidth that stands for a number of endpoints (RFC 10005).
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Weight {
    /// The endpoints behind this node, of all Services that need the route.
    pub endpoints: u16,
    /// The form of the extended community.
    pub link_bandwidth: LinkBandwidth,
}

#[expect(clippy::trivially_copy_pass_by_ref, reason = "serde passes a reference")]
fn is_zero(count: &u8) -> bool {
    *count == 0
}

/// An attribute for which two Services have different values in the same route.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct RouteConflict {
    /// The first route with this conflict.
    pub prefix: IpNet,
    /// The attribute.
    pub attribute: Conflict,
    /// The value that is advertised.
    pub used: AttributeValue,
    /// The value that is not advertised.
    pub overruled: AttributeValue,
}

/// The value of an attribute, and where it comes from.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct AttributeValue {
    /// The value; 0 where the BGPAdvertisement has none.
    pub value: u32,
    /// The name of the BGPAdvertisement.
    pub advertisement: String,
    /// A Service that the BGPAdvertisement advertises.
    pub service: ObjectKey,
}

impl fmt::Display for RouteConflict {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { prefix, attribute, used, overruled } = self;
        write!(
            f,
            "route {prefix}: {attribute} {} of BGPAdvertisement {:?} (service {}) overrules {} of {:?} (service {}); give \
             both the same value, or let them differ in addresses or peers",
            used.value, used.advertisement, used.service, overruled.value, overruled.advertisement, overruled.service
        )
    }
}

/// Inputs of a merged route: its advertisements, whether all its Services are draining, and the number of endpoints.
type MergeKey = (Advertisements, bool, u16);

/// A route of at least one prefix.
#[derive(Debug)]
struct MergedRoute {
    route: Arc<Route>,
    attributes: Arc<RouteAttributes>,
    first: IpNet,
}

/// Attributes of each distinct route. Routes with GRACEFUL_SHUTDOWN are keyed by prefix as well: all have LOCAL_PREF 0, whatever their
/// advertisements specify.
pub(crate) type AttributesByRoute = BTreeMap<(Arc<Route>, Option<IpNet>), Arc<RouteAttributes>>;

/// Merges the origins of Services into routes, which all update groups share.
#[derive(Debug)]
pub(super) struct Merger<'a> {
    router: &'a Router<'a>,
    merged: BTreeMap<MergeKey, MergedRoute>,
    attributes: AttributesByRoute,
}

// === impl Merger ===

impl<'a> Merger<'a> {
    pub(super) const fn new(router: &'a Router<'a>) -> Self {
        Self { router, merged: BTreeMap::new(), attributes: BTreeMap::new() }
    }

    /// The route to the pods or to the address of this node.
    pub(super) fn own_route(&mut self, origin: &OriginAttributes) -> Arc<Route> {
        let OriginAttributes { communities, as_path_prepend } = origin.clone();
        let attributes = RouteAttributes { communities, as_path_prepend, ..RouteAttributes::default() };
        let route = Arc::new(Route::from(&attributes));
        self.attributes.entry((Arc::clone(&route), None)).or_insert_with(|| Arc::new(attributes));
        route
    }

    /// The route that the Services among the origins of a prefix need towards a neighbour; `None`: none needs one.
    pub(super) fn service_route(
        &mut self,
        prefix: IpNet,
        origins: &[Origin<'_>],
        exports: &Exports,
    ) -> Option<Arc<Route>> {
        let services = origins.iter().filter_map(Origin::service).filter(|route| exports.has(route.advertisement));
        // The host route of a `Local` Service takes the attributes of an aggregate only if no advertisement is more specific.
        let length = |route: &ServiceRoute| {
            Some(self.router.advertisements.get(route.advertisement)?.route(prefix.addr()).prefix_len())
        };
        let longest = services.clone().filter_map(length).max();
        let key = merge_key(services.filter(|route| length(route) == longest))?;
        let merged = self.merged.entry(key).or_insert_with_key(|key| {
            let attributes = Arc::new(merge(self.router.advertisements, key));
            let route = Arc::new(Route::from(&*attributes));
            self.attributes.insert((Arc::clone(&route), None), Arc::clone(&attributes));
            MergedRoute { route, attributes, first: prefix }
        });
        merged.first = merged.first.min(prefix);

        if merged.attributes.graceful_shutdown {
            self.attributes.insert((Arc::clone(&merged.route), Some(prefix)), Arc::clone(&merged.attributes));
        }
        Some(Arc::clone(&merged.route))
    }

    /// The conflicts in all merged routes, sorted.
    pub(super) fn conflicts(&self) -> Vec<RouteConflict> {
        let Router { advertisements: all, origins, services, .. } = self.router;
        let mut found: BTreeMap<(Conflict, usize, usize), IpNet> = BTreeMap::new();
        for ((advertisements, ..), MergedRoute { first: prefix, .. }) in &self.merged {
            for attribute in [Conflict::LocalPref, Conflict::AsPathPrepend, Conflict::Med] {
                let value = |ad: &usize| Some((*ad, all.get(*ad)?.value(attribute)?));
                let values: Vec<(usize, u32)> = advertisements.iter().filter_map(value).collect();
                let each = values.iter().map(|(_, value)| *value);
                let best = if attribute == Conflict::LocalPref { each.max() } else { each.min() };
                let Some((used, _)) = values.iter().find(|(_, value)| Some(*value) == best) else { continue };
                for (overruled, _) in values.iter().filter(|(_, value)| Some(*value) != best) {
                    let first = found.entry((attribute, *used, *overruled)).or_insert(*prefix);
                    *first = (*first).min(*prefix);
                }
            }
        }
        let value = |attribute: Conflict, prefix: IpNet, advertisement: usize| {
            let from = origins.get(origins.partition_point(|origin| origin.prefix < prefix)..)?;
            let route = from.iter().filter_map(Origin::service).find(|route| route.advertisement == advertisement)?;
            let advertisement = all.get(advertisement)?;
            Some(AttributeValue {
                value: advertisement.value(attribute)?,
                advertisement: advertisement.name.clone(),
                service: services.get(route.service)?.key.clone(),
            })
        };
        let conflict = |((attribute, used, overruled), prefix)| {
            let (used, overruled) = (value(attribute, prefix, used)?, value(attribute, prefix, overruled)?);
            Some(RouteConflict { prefix, attribute, used, overruled })
        };
        let mut conflicts: Vec<RouteConflict> = found.into_iter().filter_map(conflict).collect();
        conflicts.sort_unstable();
        conflicts
    }

    /// The attributes of all routes that were merged.
    pub(super) fn attributes(self) -> AttributesByRoute {
        self.attributes
    }
}

/// The inputs of the route of a prefix; `None`: no Service needs the route.
fn merge_key<'a>(contributions: impl Iterator<Item = &'a ServiceRoute>) -> Option<MergeKey> {
    // The route is draining only if all its Services are.
    let (mut advertisements, mut draining) = (Advertisements::new(), true);
    let mut endpoints: BTreeMap<usize, u16> = BTreeMap::new();
    for contribution in contributions {
        draining &= contribution.draining;
        if advertisements.last() != Some(&contribution.advertisement) {
            advertisements.push(contribution.advertisement);
        }
        // Each Service counts once, whatever number of advertisements it has.
        if contribution.endpoints > 0 {
            endpoints.insert(contribution.service, contribution.endpoints);
        }
    }
    let endpoints = endpoints.into_values().fold(0, u16::saturating_add);
    (!advertisements.is_empty()).then_some((advertisements, draining, endpoints))
}

/// Merges the attributes of several advertisements. Only those of different Services may differ; then the most preferred value wins.
fn merge(all: &[BgpAdvertisement], (advertisements, draining, endpoints): &MergeKey) -> RouteAttributes {
    let ads = || advertisements.iter().filter_map(|ad| all.get(*ad));
    let link_bandwidth = ads().filter_map(|ad| ad.options.link_bandwidth).max();
    RouteAttributes {
        communities: ads().flat_map(|ad| ad.communities.iter().copied()).collect(),
        local_pref: ads().filter_map(|ad| ad.local_pref).max(),
        as_path_prepend: ads().map(|ad| ad.as_path_prepend.unwrap_or(0)).min().unwrap_or(0),
        med: ads().filter_map(|ad| ad.options.med).min(),
        extended_communities: ads().flat_map(|ad| ad.options.extended_communities.iter().copied()).collect(),
        weight: link_bandwidth.map(|link_bandwidth| Weight { endpoints: *endpoints, link_bandwidth }),
        graceful_shutdown: *draining,
    }
}

impl From<&RouteAttributes> for Route {
    fn from(attributes: &RouteAttributes) -> Self {
        let extended = attributes.extended_communities.iter();
        let mut route = Self {
            local_pref: attributes.local_pref,
            prepend: attributes.as_path_prepend,
            med: attributes.med,
            extended_communities: extended.map(|community| wire::ExtendedCommunity(community.octets())).collect(),
            // 1 Mbit/s for each endpoint, as FRR gives each path (`set extcommunity bandwidth num-multipaths`).
            bandwidth: attributes.weight.map(|weight| RouteBandwidth {
                megabits: weight.endpoints,
                transitive: weight.link_bandwidth == LinkBandwidth::Transitive,
            }),
            ..Self::default()
        };
        for community in &attributes.communities {
            match *community {
                Community::Standard(high, low) => {
                    route.communities.push(wire::Community::new(high, low));
                }
                Community::Large(global, local1, local2) => {
                    route.large_communities.push(wire::LargeCommunity { global, local1, local2 });
                }
            }
        }
        if attributes.graceful_shutdown {
            if !route.communities.contains(&wire::Community::GRACEFUL_SHUTDOWN) {
                route.communities.push(wire::Community::GRACEFUL_SHUTDOWN);
            }
            route.local_pref = Some(0);
        }
        route
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_route_carries_every_attribute_of_its_advertisements() {
        let attributes = RouteAttributes {
            communities: BTreeSet::from([Community::Standard(64512, 7), Community::Large(1, 2, 3)]),
            local_pref: Some(200),
            as_path_prepend: 2,
            med: Some(50),
            extended_communities: ["rt:64512:7".parse().unwrap()].into(),
            weight: Some(Weight { endpoints: 3, link_bandwidth: LinkBandwidth::Transitive }),
            graceful_shutdown: false,
        };
        let route = Route::from(&attributes);
        assert_eq!((route.local_pref, route.prepend, route.med), (Some(200), 2, Some(50)));
        assert_eq!(route.communities, [wire::Community((64512 << 16) | 7)]);
        assert_eq!(route.large_communities, [wire::LargeCommunity { global: 1, local1: 2, local2: 3 }]);
        assert_eq!(route.extended_communities, [wire::ExtendedCommunity([0, 2, 0xfc, 0, 0, 0, 0, 7])]);
        assert_eq!(route.bandwidth, Some(RouteBandwidth { megabits: 3, transitive: true }));
    }

    #[test]
    fn a_route_of_a_draining_node_carries_graceful_shutdown_once_and_the_lowest_local_pref() {
        let draining = RouteAttributes { graceful_shutdown: true, local_pref: Some(200), ..RouteAttributes::default() };
        let route = Route::from(&draining);
        assert_eq!((route.communities, route.local_pref), (vec![wire::Community(0xffff_0000)], Some(0)));
        let configured = RouteAttributes { communities: [Community::Standard(65535, 0)].into(), ..draining };
        assert_eq!(Route::from(&configured).communities.len(), 1);
    }
}

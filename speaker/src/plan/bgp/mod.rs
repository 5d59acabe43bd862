//! Adj-RIB-Out of this node: the prefixes that it advertises to each BGP peer, with their attributes, and reasons for the others. [`export`]
//! makes it from the [`Router`](super::router::Router).

mod covering;
mod explain;
mod export;
mod routes;
mod update_groups;

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::sync::Arc;

use ferrolb_bgp::policy::Filter;
use ferrolb_bgp::rib::{Import, Interfaces, Route, RouteSet};
use ferrolb_source::{Addresses, ObjectKey};
use ipnet::IpNet;

pub(crate) use explain::explain;
pub use explain::{BgpExplanation, PeerSession, PeerVerdict, WithheldRoute, withheld_routes};
pub(super) use export::export;
pub use routes::{AttributeValue, RouteAttributes, RouteConflict, Weight};

use self::covering::CoveringRoutes;
pub(super) use self::covering::Receivers;
use self::routes::AttributesByRoute;
use super::{Demotion, DrainPhase, Identity, Reason, Session, Wait};

/// The BGP sessions of this node, and the Adj-RIB-Out of each.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct BgpPlan {
    /// AS number, BGP Identifier and listeners of this node.
    pub identity: Identity,
    /// The interfaces that lead to next hops, for filters that match on them.
    pub next_hop_interfaces: Interfaces,
    /// Sessions by name of the peer: one for each peer whose node selectors allow this node and whose references exist, with or
    /// without routes for it.
    pub sessions: BTreeMap<Arc<str>, Session>,
    /// The names of the peers of this node that are disabled.
    pub disabled: BTreeSet<String>,
    /// The sessions that are left to another BGP daemon on this node.
    pub waits: BTreeSet<Wait>,
    /// The Services that this node advertises.
    pub services: BTreeMap<ObjectKey, AdvertisedService>,
    /// The routes of those Services that are no host routes.
    pub(crate) aggregates: BTreeSet<IpNet>,
    /// Routes for which Services have conflicting attributes, sorted.
    pub conflicts: Vec<RouteConflict>,
    /// While this node is draining: the Services that other nodes advertise too, with the phase of their withdrawal.
    pub draining: BTreeMap<ObjectKey, DrainPhase>,
    /// The Services that this node would leave to others if that ended no sessions, with the reason.
    pub staying: BTreeMap<ObjectKey, Demotion>,
    /// Attributes of the routes, for output.
    pub(crate) attributes: AttributesByRoute,
    /// The routes of this node that are kept from peers, by update group.
    pub(crate) rejections: Vec<Rejections>,
    /// The networks that this node originates without a BGPAdvertisement.
    pub(crate) networks: CoveringRoutes,
}

/// The routes of this node that the peers of an update group do not receive.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Rejections {
    peers: Vec<Arc<str>>,
    /// Each prefix with the reason, in order.
    routes: Vec<(IpNet, Arc<str>)>,
}

/// A Service that this node advertises.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct AdvertisedService {
    /// The addresses of the Service.
    pub addresses: Addresses,
    /// Sorted names of the peers that receive the Service, as in `ServiceBGPStatus`; empty if no session carries it.
    pub peers: Arc<[Arc<str>]>,
}

// === impl BgpPlan ===

impl BgpPlan {
    /// Shares the route sets and filters that are unchanged since `before`, instead of keeping copies. Comparing the two plans then costs
    /// no more for a thousand peers than for one.
    pub(crate) fn share(&mut self, before: &Self) {
        let mut routes = Sharing(Vec::new());
        let mut rules = Sharing(Vec::new());
        let mut owners = Sharing(Vec::new());
        for (name, session) in &mut self.sessions {
            let old = before.sessions.get(name);
            routes.share(&mut session.routes, old.map(|old| &old.routes));

            if let Import::Owned(new) = &mut session.policy.import
                && let Some(Import::Owned(old)) = old.map(|old| &old.policy.import)
            {
                owners.share(new, Some(old));
            }

            let old_lists = old.and_then(|old| old.policy.export.as_ref());
            if let Some(Filter(lists)) = &mut session.policy.export {
                for (index, list) in lists.iter_mut().enumerate() {
                    rules.share(list, old_lists.and_then(|old| old.0.get(index)));
                }
            }
        }
    }

    /// The reason why this node advertises an address of a Service or not, given that of its BGPAdvertisements; `None`: BGP has nothing to
    /// do with the address.
    pub(super) fn reason(&self, key: &ObjectKey, address: IpAddr, by_advertisement: Option<&Reason>) -> Option<Reason> {
        let Some(by_advertisement) = by_advertisement else { return self.networks.reason(address) };
        match self.networks.reason(address) {
            Some(covered @ Reason::Covered(_)) if self.services.get(key).is_none_or(|it| it.peers.is_empty()) => {
                Some(covered)
            }
            Some(_) | None => Some(by_advertisement.clone()),
        }
    }

    /// The routes of this node that are kept from a peer, each with the reason, in order.
    pub fn rejected(&self, peer: &str) -> &[(IpNet, Arc<str>)] {
        let group = self.rejections.iter().find(|group| group.peers.iter().any(|name| **name == *peer));
        group.map_or_default(|group| group.routes.as_slice())
    }

    /// The prefixes that are advertised for Services.
    pub(crate) fn service_prefixes(&self) -> BTreeSet<IpNet> {
        let addresses = self.services.values().flat_map(|service| &service.addresses);
        addresses.copied().map(IpNet::from).chain(self.aggregates.iter().copied()).collect()
    }

    /// Each distinct route set, with the first of its peers.
    pub(crate) fn distinct(&self) -> impl Iterator<Item = (&Arc<str>, &Arc<RouteSet>)> {
        let mut seen: Vec<&Arc<RouteSet>> = Vec::new();
        self.sessions.iter().filter_map(move |(peer, Session { routes, .. })| {
            let new = !seen.iter().any(|known| Arc::ptr_eq(known, routes));
            new.then(|| {
                seen.push(routes);
                (peer, routes)
            })
        })
    }

    /// The routes of a set with their attributes, in order of prefix.
    pub(crate) fn describe<'a>(
        &'a self,
        routes: &'a RouteSet,
    ) -> impl Iterator<Item = (IpNet, &'a Arc<RouteAttributes>)> {
        let of = |route: &Arc<Route>, prefix| self.attributes.get(&(Arc::clone(route), prefix));
        routes
            .iter()
            .filter_map(move |(prefix, route)| Some((prefix, of(route, Some(prefix)).or_else(|| of(route, None))?)))
    }

    /// Every route with the peer that it is advertised to, in order.
    pub fn advertised(&self) -> impl Iterator<Item = (&str, IpNet, &Arc<RouteAttributes>)> {
        self.sessions.iter().flat_map(move |(peer, session)| {
            self.describe(&session.routes).map(move |(prefix, attributes)| (&**peer, prefix, attributes))
        })
    }
}

/// Values of a new plan, each with the one that replaces it: the equal value of the plan before, or itself.
struct Sharing<T: ?Sized>(Vec<(Arc<T>, Arc<T>)>);

// === impl Sharing ===

impl<T: ?Sized + PartialEq> Sharing<T> {
    /// Replaces `new` by `old` if both are equal. What was one value in the new plan stays one, and is compared once.
    fn share(&mut self, new: &mut Arc<T>, old: Option<&Arc<T>>) {
        if let Some((_, shared)) = self.0.iter().find(|(seen, _)| Arc::ptr_eq(seen, new)) {
            *new = Arc::clone(shared);
            return;
        }
        // A value of one session is not met again, and a route reflector has thousands of them.
        let seen = (Arc::strong_count(new) > 1).then(|| Arc::clone(new));
        if let Some(old) = old
            && *old == *new
        {
            *new = Arc::clone(old);
        }
        self.0.extend(seen.map(|seen| (seen, Arc::clone(new))));
    }
}

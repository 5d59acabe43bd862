//! Adj-RIB-Out of this node: the prefixes that it advertises to each BGP peer, with their attributes, and reasons for the others.
//!
//! There is no election: every eligible node advertises, and routers spread traffic over all of them (ECMP). So membership and gossip
//! matter in only two cases: a draining node withdraws the routes that other nodes advertise too, and with `fallbackToAllNodes` a node
//! advertises as a fallback for nodes whose routes reach no router.

mod explain;
mod other_nodes;
mod routes;
mod update_groups;

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::sync::Arc;

use ferrolb_bgp::rib::{Route, RouteSet};
use ferrolb_config::{BgpAdvertisement, Config, Peer};
use ferrolb_source::{Addresses, Endpoint, Family, Node, ObjectKey, Service, TrafficPolicy};
use ipnet::IpNet;

pub(crate) use explain::explain;
pub use explain::{BgpExplanation, PeerSession, PeerVerdict};
pub use routes::{AttributeValue, RouteAttributes, RouteConflict, Weight};

pub(super) use self::other_nodes::OtherNodes;
use self::routes::{AttributesByRoute, Contribution, Merger};
use self::update_groups::{AddressFamilies, Advertisements, UpdateGroups};
use super::session::{PeerType, Session};
use super::{PodNetworks, Reason, Snapshot, Strategy, UndefinedCommunity, calico, pod_routes};

/// The BGP sessions of this node, and the Adj-RIB-Out of each.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct BgpPlan {
    /// Sessions by name of the peer: one for each peer whose node selectors allow this node and whose references exist, with or
    /// without routes for it.
    pub sessions: BTreeMap<Arc<str>, Session>,
    /// The Services that this node advertises.
    pub services: BTreeMap<ObjectKey, AdvertisedService>,
    /// Routes for which Services have conflicting attributes, sorted.
    pub conflicts: Vec<RouteConflict>,
    /// While this node is draining: the Services that other nodes advertise too, with the phase of their withdrawal.
    pub draining: BTreeMap<ObjectKey, DrainPhase>,
    /// Attributes of the routes, for output.
    pub(crate) attributes: AttributesByRoute,
}

/// A Service that this node advertises.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct AdvertisedService {
    /// The addresses of the Service.
    pub addresses: Addresses,
    /// Sorted names of the peers that receive the Service, as in `ServiceBGPStatus`; empty if no session carries it.
    pub peers: Arc<[Arc<str>]>,
}

/// Progress of a draining node that withdraws a Service, which other nodes advertise too.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum DrainPhase {
    /// Advertised with GRACEFUL_SHUTDOWN, so that routers prefer other nodes (RFC 8326).
    GracefulShutdown,
    /// Withdrawn.
    Withdrawn,
}

/// Evaluates one Service after the other, then builds the [`BgpPlan`].
#[derive(Debug)]
pub(super) struct Advertiser<'a> {
    snapshot: &'a Snapshot,
    config: &'a Config,
    /// Reason why this node advertises no Service at all.
    excluded: Option<Reason>,
    /// The nodes that can replace this one; `None`: it is not draining.
    replacements: Option<OtherNodes<'a>>,
    /// The nodes for which this node is a fallback; `None`: no advertisement has `fallbackToAllNodes`, or this node is not eligible.
    fallback_for: Option<OtherNodes<'a>>,
    groups: UpdateGroups,
    /// The advertisements on this node, by pool. Pools that are advertised from other nodes only have none.
    pools: BTreeMap<&'a str, Advertisements>,
    /// Conflicts between advertisements of a pool.
    conflicts: BTreeMap<(&'a str, Advertisements), Option<Reason>>,
    peers: BTreeMap<(Advertisements, AddressFamilies), Arc<[Arc<str>]>>,
    contributions: Vec<Contribution>,
    services: Vec<(&'a ObjectKey, AdvertisedService)>,
    draining: BTreeMap<ObjectKey, DrainPhase>,
}

// === impl Advertiser ===

impl<'a> Advertiser<'a> {
    pub(super) fn new(snapshot: &'a Snapshot, config: &'a Config) -> Self {
        let me = snapshot.node(&snapshot.me);
        let covers = |ad: &BgpAdvertisement| me.is_some_and(|me| ad.covers_node(&me.labels));
        let mut pools: BTreeMap<&str, Advertisements> = BTreeMap::new();
        for (index, ad) in config.bgp_advertisements.iter().enumerate() {
            for pool in &ad.pools {
                let of_pool = pools.entry(pool).or_default();
                if covers(ad) {
                    of_pool.push(index);
                }
            }
        }
        let draining = me.is_some_and(|me| me.drained) && snapshot.options.strategy == Strategy::Balanced;
        let replacements = || OtherNodes::new(snapshot, config, |name, node| !snapshot.is_draining(name, node));
        Self {
            excluded: exclusion(snapshot, me),
            replacements: draining.then(replacements),
            fallback_for: may_be_fallback(snapshot, config).then(|| OtherNodes::new(snapshot, config, |_, _| true)),
            groups: UpdateGroups::new(snapshot, config),
            snapshot,
            config,
            pools,
            conflicts: BTreeMap::new(),
            peers: BTreeMap::new(),
            contributions: Vec::new(),
            services: Vec::new(),
            draining: BTreeMap::new(),
        }
    }

    /// Evaluates a Service with addresses. Returns why this node advertises it or not; `None`: its pool has no BGPAdvertisement.
    pub(super) fn evaluate(&mut self, key: &'a ObjectKey, service: &'a Service) -> Option<Reason> {
        if self.config.bgp_advertisements.is_empty() {
            return None;
        }
        let Some(pool) = self.config.pool_of(&service.ingress) else { return Some(Reason::IpNotAllowed) };
        let Some(local) = self.pools.get(pool.name.as_str()) else {
            // If there is any L2Advertisement, the L2 verdict reports that the pool is not advertised.
            return self.config.l2_advertisements.is_empty().then_some(Reason::NotOnThisNode);
        };
        let usable = |ad: &&usize| {
            let ad = self.config.bgp_advertisements.get(**ad);
            ad.is_some_and(|ad| ad.is_complete() && ad.matches_service(&service.labels))
        };
        let advertisements: Advertisements = local.iter().filter(usable).copied().collect();
        let blocker = self.blocker(&pool.name, &advertisements, key, service);
        let is_fallback =
            blocker == Some(Reason::NoLocalEndpoints) && self.needs_fallback(&pool.name, &advertisements, key, service);
        if blocker.is_some() && !is_fallback {
            return blocker;
        }
        let families = AddressFamilies::of(&service.ingress);
        let phase = self.drain(&pool.name, key, service, self.groups.families(&advertisements).intersection(families));
        if phase == Some(DrainPhase::Withdrawn) {
            return Some(Reason::Drained);
        }
        self.advertise(key, service, &advertisements, phase.is_some());
        Some(match (phase, is_fallback) {
            (Some(_), _) => Reason::Draining,
            (None, true) => Reason::StandingIn,
            (None, false) => Reason::Eligible,
        })
    }

    fn advertise(&mut self, key: &'a ObjectKey, service: &Service, advertisements: &Advertisements, draining: bool) {
        let all = &self.config.bgp_advertisements;
        let weighted =
            advertisements.iter().any(|ad| all.get(*ad).is_some_and(|ad| ad.options.link_bandwidth.is_some()));
        for address in &service.ingress {
            let endpoints = if weighted { self.endpoints_behind(key, service, *address) } else { 0 };
            for advertisement in advertisements {
                let Some(prefix) = all.get(*advertisement).map(|ad| ad.route(*address)) else { continue };
                let (advertisement, service) = (*advertisement, self.services.len());
                self.contributions.push(Contribution { prefix, advertisement, service, draining, endpoints });
            }
        }
        let families = AddressFamilies::of(&service.ingress);
        let peers = self.peers.entry((advertisements.clone(), families));
        let peers = peers.or_insert_with(|| self.groups.peers(advertisements, families));
        let advertised = AdvertisedService { addresses: service.ingress.clone(), peers: Arc::clone(peers) };
        self.services.push((key, advertised));
    }

    /// The drain phase of a Service in these address families; `None`: this node is not draining, or no other node advertises the Service.
    fn drain(
        &mut self,
        pool: &'a str,
        key: &ObjectKey,
        service: &Service,
        families: AddressFamilies,
    ) -> Option<DrainPhase> {
        let others = self.replacements.as_mut().filter(|_| families != AddressFamilies::default())?;
        if !others.advertised(pool, key, service).is_superset(families) {
            return None;
        }
        let due = self.snapshot.timers.withdrawn.contains(key);
        let phase = if due { DrainPhase::Withdrawn } else { DrainPhase::GracefulShutdown };
        self.draining.insert(key.clone(), phase);
        Some(phase)
    }

    /// Whether this node must advertise a Service without a local endpoint, because no node with an endpoint advertises it to a router.
    fn needs_fallback(
        &mut self,
        pool: &'a str,
        advertisements: &Advertisements,
        key: &ObjectKey,
        service: &Service,
    ) -> bool {
        let mut all = advertisements.iter().filter_map(|ad| self.config.bgp_advertisements.get(*ad));
        let enabled = all.any(|ad| ad.options.fallback_to_all_nodes);
        let Some(others) = self.fallback_for.as_mut().filter(|_| enabled) else { return false };
        let served = usable(self.snapshot.cluster.endpoints_of(key)).next().is_some();
        served && !others.advertised(pool, key, service).intersects(AddressFamilies::of(&service.ingress))
    }

    /// Number of ready endpoints that receive the traffic that reaches this node for an address. With `externalTrafficPolicy: Cluster` each
    /// node forwards to all endpoints, so every node counts as 1.
    fn endpoints_behind(&self, key: &ObjectKey, service: &Service, address: IpAddr) -> u16 {
        if service.traffic_policy == TrafficPolicy::Cluster {
            return 1;
        }
        // kube-proxy uses terminating endpoints only where none is ready.
        let serves = |endpoint: &&Endpoint| {
            endpoint.node.as_deref() == Some(self.snapshot.me.as_str())
                && endpoint.family == Some(Family::of(address))
                && !endpoint.terminating
        };
        let count = usable(self.snapshot.cluster.endpoints_of(key)).filter(serves).count();
        u16::try_from(count).unwrap_or(u16::MAX).max(1)
    }

    /// Reason why this node does not advertise a Service of a pool, checked in MetalLB's order.
    fn blocker(
        &mut self,
        pool: &'a str,
        advertisements: &Advertisements,
        key: &ObjectKey,
        service: &Service,
    ) -> Option<Reason> {
        if let Some(reason @ (Reason::NotAMember | Reason::NodeUnknown)) = &self.excluded {
            return Some(reason.clone());
        }
        let local = self.pools.get(pool).filter(|local| !local.is_empty());
        let Some(local) = local else { return Some(Reason::NotOnThisNode) };
        if advertisements.is_empty() {
            return Some(unmatched(self.config, local, service));
        }
        if advertisements.len() > 1 {
            let known = self.conflicts.entry((pool, advertisements.clone()));
            if let Some(reason) = known.or_insert_with(|| conflict(self.config, pool, advertisements)) {
                return Some(reason.clone());
            }
        }
        self.excluded.clone().or_else(|| {
            let mut usable = usable(self.snapshot.cluster.endpoints_of(key));
            match service.traffic_policy {
                TrafficPolicy::Cluster => usable.next().is_none().then_some(Reason::NoEndpoints),
                TrafficPolicy::Local => {
                    let local = usable.any(|endpoint| endpoint.node.as_deref() == Some(self.snapshot.me.as_str()));
                    (!local).then_some(Reason::NoLocalEndpoints)
                }
            }
        })
    }

    /// Builds the plan for all evaluated Services.
    pub(super) fn finish(self, pods: &PodNetworks) -> BgpPlan {
        let Self { snapshot, config, contributions, services, draining, groups, .. } = self;
        let networks = pods.own();
        let mut merger = Merger::new(&config.bgp_advertisements, contributions, networks);
        // Kept apart from the sessions of BGPPeers, which must never be united with each other.
        let mut for_pods = match &config.calico {
            Some(calico) => calico::sessions(snapshot, calico),
            None => pod_routes::mesh(snapshot, config, pods),
        };
        let mut sessions = BTreeMap::new();
        for (group, peers) in &groups.0 {
            let routes = Arc::new(merger.routes(group));
            for peer in peers {
                let session = Session {
                    peer: Arc::clone(peer),
                    routes: Arc::clone(&routes),
                    node: None,
                    peer_type: if peer.node_selectors.is_empty() { PeerType::GlobalPeer } else { PeerType::NodePeer },
                    policy: pod_routes::policy_of_router(peer, config, networks),
                };
                let session = match take_same_neighbor(&mut for_pods, peer) {
                    Some(other) => calico::unite(&session, &other),
                    None => session,
                };
                sessions.insert(Arc::from(peer.name.as_str()), session);
            }
        }
        for (name, session) in for_pods {
            insert_under_free_name(&mut sessions, name, session);
        }

        let conflicts = merger.conflicts(|service| services.get(service).map(|(key, _)| *key));
        let services = services.into_iter().map(|(key, service)| (key.clone(), service)).collect();
        BgpPlan { sessions, services, conflicts, draining, attributes: merger.attributes() }
    }
}

/// Removes and returns the session that has the address, port and VRF of `peer`.
fn take_same_neighbor(sessions: &mut BTreeMap<Arc<str>, Session>, peer: &Peer) -> Option<Session> {
    let (name, _) = sessions.iter().find(|(_, session)| {
        session.peer.endpoint == peer.endpoint && session.peer.port == peer.port && session.peer.vrf == peer.vrf
    })?;
    let name = Arc::clone(name);
    sessions.remove(&name)
}

/// Adds a session that is named by its address. A BGPPeer for another neighbour may have that name, such as `192.0.2.1`; the session is
/// then named by address and port, which no BGPPeer can be.
fn insert_under_free_name(sessions: &mut BTreeMap<Arc<str>, Session>, mut name: Arc<str>, mut session: Session) {
    if sessions.contains_key(&name) {
        let peer = Arc::make_mut(&mut session.peer);
        peer.name = format!("{name}:{}", peer.port);
        name = Arc::from(peer.name.as_str());
    }
    sessions.insert(name, session);
}

/// Whether this node may advertise as a fallback for other nodes (`fallbackToAllNodes`).
fn may_be_fallback(snapshot: &Snapshot, config: &Config) -> bool {
    let enabled = config.bgp_advertisements.iter().any(|ad| ad.options.fallback_to_all_nodes);
    // Before gossip is ready, nothing is known of the other nodes' sessions.
    let has_gossip = snapshot.is_ready() && !snapshot.links.gossip_address_gone;
    enabled && has_gossip && snapshot.node(&snapshot.me).is_some_and(|me| !snapshot.is_draining(&snapshot.me, me))
}

/// Reason why a node advertises no Service at all.
fn exclusion(snapshot: &Snapshot, me: Option<&Node>) -> Option<Reason> {
    // A running speaker is always a member of its own view, but `ferrolb plan` also plans for nodes that are down.
    if !snapshot.view.members.contains_key(&snapshot.me) {
        return Some(Reason::NotAMember);
    }
    let Some(me) = me else { return Some(Reason::NodeUnknown) };
    if me.network_unavailable {
        return Some(Reason::NodeNetworkUnavailable);
    }
    snapshot.is_excluded(me).then_some(Reason::NodeLabeledExcludeBalancers)
}

/// Reason why none of the advertisements of a pool on this node can be used for a Service.
fn unmatched(config: &Config, local: &Advertisements, service: &Service) -> Reason {
    let mut local = local.iter().filter_map(|ad| config.bgp_advertisements.get(*ad));
    let incomplete = local.find(|ad| !ad.is_complete() && ad.matches_service(&service.labels));
    incomplete.map_or(Reason::NoMatchingBgpAdvertisement, |ad| {
        let (advertisement, communities) = (ad.name.clone(), ad.undefined.iter().cloned().collect());
        Reason::UndefinedCommunity(Box::new(UndefinedCommunity { advertisement, communities }))
    })
}

/// The first attribute in which two of the advertisements of a Service differ for the same route.
fn conflict(config: &Config, pool: &str, advertisements: &Advertisements) -> Option<Reason> {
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
fn usable(endpoints: &[Endpoint]) -> impl Iterator<Item = &Endpoint> {
    endpoints.iter().filter(|endpoint| endpoint.usable && endpoint.family.is_some())
}

// === impl BgpPlan ===

impl BgpPlan {
    /// Shares each route set that is unchanged since `before`, instead of keeping a copy.
    pub(crate) fn share(&mut self, before: &Self) {
        let mut seen: Vec<(Arc<RouteSet>, Arc<RouteSet>)> = Vec::new();
        for (name, session) in &mut self.sessions {
            let known = seen.iter().find(|(new, _)| Arc::ptr_eq(new, &session.routes)).map(|(_, old)| Arc::clone(old));
            let shared = known.unwrap_or_else(|| {
                let old = before.sessions.get(name).map(|old| &old.routes).filter(|old| **old == session.routes);
                let shared = Arc::clone(old.unwrap_or(&session.routes));
                seen.push((Arc::clone(&session.routes), Arc::clone(&shared)));
                shared
            });
            session.routes = shared;
        }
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

//! The Services that this node advertises by BGPAdvertisements, and reasons for the others.
//!
//! There is no election: every eligible node advertises, and routers spread traffic over all of them (ECMP). So membership and gossip
//! matter in only three cases: a node that drains, is impaired or has only dead or terminating pods withdraws the routes that better nodes
//! advertise too; a node waits for its kube-proxy to know its first endpoint while others serve; and with `fallbackToAllNodes` a node advertises as a fallback for
//! nodes whose routes reach no router.

use std::cell::OnceCell;
use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;

use ferrolb_config::{BgpAdvertisement, Config};
use ferrolb_gossip::ImpairmentCause;
use ferrolb_source::{Endpoint, Family, ObjectKey, Service, TrafficPolicy};
use ipnet::IpNet;

use super::conditions::{conflict, is_terminating, usable};
use super::other_nodes::{OtherNodes, Replacement};
use crate::control_plane::CONFLICTING_HOST;
use crate::plan::kept_connections::addresses_that_reset;
use crate::plan::living_choices::LivingChoices;
use crate::plan::priority::{Priority, priority};
use crate::plan::router::{AddressFamilies, Advertisements, Origin, OriginCause, RoutedService, Router, ServiceRoute};
use crate::plan::scopes::Scopes;
use crate::plan::subnets::ServiceSubnets;
use crate::plan::{Demotion, DrainPhase, Reason, Snapshot, Strategy, UndefinedCommunity, awaits_felix};

/// Evaluates one Service after the other, and adds their origins to a router.
#[derive(Debug)]
pub(super) struct Advertiser<'a, 'r> {
    router: &'r mut Router<'a>,
    snapshot: &'a Snapshot,
    config: &'a Config,
    /// Reason why this node advertises no Service at all.
    excluded: Option<Reason>,
    scopes: Scopes,
    choices: OnceCell<LivingChoices>,
    /// Cache of [`replacements`], by its last arguments.
    replacements: BTreeMap<(Scopes, bool), Option<(Priority, OtherNodes<'a>)>>,
    /// The nodes for which this node is a fallback; `None`: no advertisement has `fallbackToAllNodes`, or this node is not eligible.
    fallback_for: Option<OtherNodes<'a>>,
    /// The advertisements on this node, by pool. Pools that are advertised from other nodes only have none.
    pools: BTreeMap<&'a str, Advertisements>,
    /// Conflicts between advertisements of a pool.
    conflicts: BTreeMap<(&'a str, Advertisements), Option<Reason>>,
    /// The addresses of all Services.
    addresses: OnceCell<BTreeSet<IpAddr>>,
    /// Cache of [`addresses_that_reset`].
    resetting: OnceCell<BTreeSet<IpAddr>>,
    pub(super) draining: BTreeMap<ObjectKey, DrainPhase>,
    pub(super) staying: BTreeMap<ObjectKey, Demotion>,
}

// === impl Advertiser ===

impl<'a, 'r> Advertiser<'a, 'r> {
    pub(super) fn new(snapshot: &'a Snapshot, config: &'a Config, router: &'r mut Router<'a>) -> Self {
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
        Self {
            excluded: exclusion(snapshot),
            scopes: Scopes::of_members(snapshot),
            choices: OnceCell::new(),
            replacements: BTreeMap::new(),
            fallback_for: may_be_fallback(snapshot, config).then(|| OtherNodes::new(snapshot, config)),
            router,
            snapshot,
            config,
            pools,
            conflicts: BTreeMap::new(),
            addresses: OnceCell::new(),
            resetting: OnceCell::new(),
            draining: BTreeMap::new(),
            staying: BTreeMap::new(),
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
        if self.snapshot.timers.new_services.contains(key)
            || self.snapshot.awaits_proxy(self.snapshot.me.as_str(), key)
                && OtherNodes::new(self.snapshot, self.config).serve(&pool.name, key, service)
        {
            return Some(Reason::WaitingForProxy);
        }

        // An isolated node cannot know whether another one advertises the Service, so it never withdraws. Its request to be avoided
        // may arrive only after a short silence has ended, so it makes none where that would end sessions.
        let is_isolated =
            self.snapshot.host.is_isolated && (self.snapshot.options.move_after.is_zero() || !self.resets(service));
        let isolated = (Demotion::Impaired(ImpairmentCause::LINK_DEAD), DrainPhase::GracefulShutdown);
        let drain = self.drain(&pool.name, &advertisements, key, service);
        let drain = drain.or(is_isolated.then_some(isolated));
        if !matches!(drain, Some((_, DrainPhase::Withdrawn))) {
            self.advertise(key, service, advertisements, drain.is_some());
        }
        Some(match drain {
            Some((Demotion::Impaired(cause), phase)) => Reason::Impaired(cause, phase),
            Some((Demotion::Terminating, phase)) => Reason::Terminating(phase),
            Some((Demotion::NoLivingEndpoint, _)) => Reason::NoLivingEndpoint,
            Some((_, DrainPhase::GracefulShutdown)) => Reason::Draining,
            Some((_, DrainPhase::Withdrawn)) => Reason::Drained,
            None if is_fallback => Reason::StandingIn,
            None => Reason::Eligible,
        })
    }

    fn advertise(&mut self, key: &'a ObjectKey, service: &'a Service, advertisements: Advertisements, draining: bool) {
        let all = &self.config.bgp_advertisements;
        let weighted =
            advertisements.iter().any(|ad| all.get(*ad).is_some_and(|ad| ad.options.link_bandwidth.is_some()));
        for address in &service.ingress {
            let endpoints = if weighted { self.endpoints_behind(key, service, *address) } else { 0 };
            for advertisement in &advertisements {
                let Some(prefix) = all.get(*advertisement).map(|ad| ad.route(*address)) else { continue };
                let index = self.router.services.len();
                let route = ServiceRoute { advertisement: *advertisement, service: index, draining, endpoints };
                let cause = OriginCause::Service(route);
                self.router.origins.push(Origin { prefix, cause });

                // Nodes without a pod of this Service may advertise the aggregate for another one.
                let host = IpNet::from(*address);
                if service.traffic_policy == TrafficPolicy::Local && prefix != host && self.is_shared(prefix) {
                    self.router.origins.push(Origin { prefix: host, cause });
                }
            }
        }
        self.router.services.push(RoutedService { key, addresses: &service.ingress, advertisements });
    }

    /// Whether an aggregate covers several addresses of Services.
    fn is_shared(&self, aggregate: IpNet) -> bool {
        let services = self.snapshot.cluster.services.values();
        let addresses = self.addresses.get_or_init(|| services.flat_map(|service| &service.ingress).copied().collect());
        addresses.range(aggregate.network()..=aggregate.broadcast()).nth(1).is_some()
    }

    /// Whether a move of a Service from this node would end sessions.
    fn resets(&self, service: &Service) -> bool {
        let Self { snapshot, config, .. } = self;
        let resetting = self.resetting.get_or_init(|| addresses_that_reset(config, &snapshot.cluster));
        service.ingress.iter().any(|address| resetting.contains(address))
            || !snapshot.keeps_connections(snapshot.me.as_str(), AddressFamilies::of(&service.ingress))
    }

    /// The cause and phase of draining a Service; `None`: no better node advertises the Service in the same families, or a
    /// withdrawal would end sessions without need.
    fn drain(
        &mut self,
        pool: &'a str,
        advertisements: &Advertisements,
        key: &ObjectKey,
        service: &Service,
    ) -> Option<(Demotion, DrainPhase)> {
        let snapshot = self.snapshot;
        let endpoints = snapshot.cluster.endpoints_of(key);
        let terminating = service.traffic_policy == TrafficPolicy::Local
            && snapshot.options.strategy == Strategy::Balanced
            && is_terminating(endpoints, snapshot.me.as_str()) == Some(true);

        let resets = self.resets(service);
        let choices = self.choices.get_or_init(|| LivingChoices::new(snapshot));
        let scopes = self.scopes.of_service(snapshot, choices, service, endpoints);
        let cached = self.replacements.entry((scopes, terminating));
        let (own, others) = cached
            .or_insert_with_key(|(scopes, _)| replacements(snapshot, self.config, scopes, terminating))
            .as_mut()?;

        let mut carried = AddressFamilies::default();
        for neighbor in self.router.neighbors().filter(|neighbor| neighbor.exports.has_any(advertisements)) {
            carried = carried.union(AddressFamilies::of_session(&neighbor.peer));
        }
        let families = carried.intersection(AddressFamilies::of(&service.ingress));
        let Replacement { demotion, now, if_harmless } =
            others.replace(Priority { resets, ..*own }, pool, key, service)?;
        if families == AddressFamilies::default() || !if_harmless.is_superset(families) {
            return None;
        }
        if !now.is_superset(families) {
            self.staying.insert(key.clone(), demotion);
            return None;
        }
        // Some routers ignore GRACEFUL_SHUTDOWN, and every client that they send to dead pods is lost.
        let due = self.snapshot.timers.withdrawn.contains(key) || demotion == Demotion::NoLivingEndpoint;
        let phase = if due { DrainPhase::Withdrawn } else { DrainPhase::GracefulShutdown };
        self.draining.insert(key.clone(), phase);
        // The pods of a draining node may end before a drain would.
        let hurries = terminating && !resets && demotion == Demotion::Draining;
        Some((if hurries { Demotion::Terminating } else { demotion }, phase))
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
        if service.ingress.iter().any(|address| self.snapshot.host.control_plane_addresses.contains(address)) {
            return Some(Reason::InUse { by: CONFLICTING_HOST.into() });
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
}

/// The priority of this node for the Services in some scopes, and the other nodes; `None`: no node can be better.
fn replacements<'a>(
    snapshot: &'a Snapshot,
    config: &'a Config,
    scopes: &Scopes,
    terminating: bool,
) -> Option<(Priority, OtherNodes<'a>)> {
    let mut own = priority(snapshot, &snapshot.me, &ServiceSubnets::default(), scopes).ok()?;
    // After an uncordon, the routes do not wait for this node's own fact to come back from gossip.
    own.draining &= snapshot.is_drained();
    own.terminating = terminating;

    own.yields_to(Priority::default())?;
    Some((own, OtherNodes::in_scopes(snapshot, config, scopes)))
}

/// Whether this node may advertise as a fallback for other nodes (`fallbackToAllNodes`).
fn may_be_fallback(snapshot: &Snapshot, config: &Config) -> bool {
    let enabled = config.bgp_advertisements.iter().any(|ad| ad.options.fallback_to_all_nodes);
    // Before gossip is ready, nothing is known of the other nodes' sessions.
    let has_gossip = snapshot.is_ready() && !snapshot.host.gossip_address_gone;
    enabled && has_gossip && snapshot.node(&snapshot.me).is_some_and(|me| !snapshot.is_draining(&snapshot.me, me))
}

/// Reason why a node advertises no Service at all.
fn exclusion(snapshot: &Snapshot) -> Option<Reason> {
    // A running speaker is always a member of its own view, but `ferrolb plan` also plans for nodes that are down.
    if !snapshot.view.members.contains_key(&snapshot.me) {
        return Some(Reason::NotAMember);
    }
    match priority(snapshot, &snapshot.me, &ServiceSubnets::default(), &Scopes::default()) {
        Ok(_) | Err(Reason::NodeLabeledExcludeBalancers) if awaits_felix(snapshot) => Some(Reason::WaitingForFelix),
        verdict => verdict.err(),
    }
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

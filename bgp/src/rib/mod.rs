//! The Routing Information Base (RFC 4271 section 3.2): the routes that each peer advertises, the best path to each prefix, and the routes
//! that are advertised to each peer.
//!
//! Advertising is state, not a queue: each peer has a desired set of routes ([`RouteSet`]) and an advertised set, and [`Rib::pull`] writes
//! the next part of the difference when the peer's socket accepts it. So a burst of changes collapses, and a peer that reads slowly does
//! not make memory grow. Peers with equal sets and equal sessions are an update group: what is encoded for one of them is written to all.
//!
//! Pure: no clock, no socket. Take the outputs with [`Rib::poll`] after every call that changes something.

mod adj_in;
mod adj_out;
mod attribute_cache;
mod best_path;
mod deferral;
mod delta;
mod export;
mod import;
mod learned;
mod learned_out;
mod loc_rib;
mod owned_prefixes;
mod peer;
mod route;
mod route_set;
mod summary;
mod transition;

use std::collections::{BTreeMap, BTreeSet};
use std::net::{IpAddr, Ipv4Addr};
use std::sync::Arc;
use std::time::Instant;

use bytes::BytesMut;
use ipnet::IpNet;

pub use adj_in::{ReceivedRoute, TooManyPrefixes};
pub use adj_out::AdvertisedRoute;
pub use best_path::BestPath;
pub use export::ExportRejection;
pub use import::ImportRejection;
pub use learned::{LearnedRoute, WeightedNextHop};
pub use owned_prefixes::OwnedPrefixes;
pub use peer::{
    Import, LocalAddresses, NextHopMode, PeerFailure, PeerId, PeerName, Policy, PrefixLimit, Retention, Session,
};
pub use route::{Route, RouteBandwidth};
pub use route_set::RouteSet;
pub use summary::{PrefixCount, Summary};

use crate::policy::Subject;
use crate::wire::{Attributes, Family, PerFamily, Update};
use adj_in::AdjRibIn;
use adj_out::AdjRibsOut;
use attribute_cache::AttributeCache;
use deferral::Deferral;
use learned_out::LearnedRibsOut;
use loc_rib::LocRib;

/// Names of interfaces, by the networks of the next hops that they lead to.
pub type Interfaces = BTreeMap<IpNet, Arc<str>>;

/// Properties of this router that import and export policy refer to.
#[derive(Debug, Default)]
struct LocalRouter {
    interfaces: Interfaces,
    /// The BGP Identifiers and cluster IDs of all sessions so far: peers may be configured with different ones.
    identifiers: BTreeSet<Ipv4Addr>,
}

/// The routes of all peers.
#[derive(Debug, Default)]
#[expect(clippy::struct_field_names, reason = "Loc-RIB is the name of RFC 4271")]
pub struct Rib {
    last_id: u32,
    local: LocalRouter,
    adj_in: BTreeMap<PeerId, AdjRibIn>,
    attributes: AttributeCache,
    loc_rib: LocRib,
    /// Prefixes whose best path selection is pending.
    unselected: Vec<IpNet>,
    adj_out: AdjRibsOut,
    learned_out: LearnedRibsOut,
    /// Whether the initial updates of the peers are complete.
    deferral: Deferral,
    /// Outputs: peers with messages to send.
    pending: BTreeSet<PeerId>,
    /// Outputs: numbers of stale routes that were removed.
    swept: BTreeMap<(PeerId, Family), usize>,
}

/// Number of prefixes in one round of best path selection, which takes about 10 ms in release builds. So the loss of a peer with 1,000,000
/// routes delays no KEEPALIVE.
const SELECTION_BATCH: usize = 10_000;

/// Work for the owner of the RIB, and events for the log.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Output {
    /// The peer has messages to send: call `pull` when its socket is writable.
    Pending(PeerId),
    /// Stale routes of a peer were removed, or became long-lived stale.
    Swept {
        /// The peer.
        peer: PeerId,
        /// Address family of the routes.
        family: Family,
        /// Number of routes.
        routes: usize,
    },
}

// === impl Rib ===

impl Rib {
    /// A RIB without peers.
    pub fn new() -> Self {
        Self::default()
    }

    /// Adds a peer whose session is down and which has no routes to advertise.
    pub fn add(&mut self, policy: Policy) -> PeerId {
        // To its peers, a speaker that takes over another daemon's sessions has restarted, however long it has been running.
        if policy.readvertise && !self.adj_in.values().any(|adj_in| adj_in.policy.readvertise) {
            self.deferral = Deferral::Waiting;
        }

        self.last_id = self.last_id.saturating_add(1);
        let peer = PeerId(self.last_id);
        self.adj_out.add(peer, policy.graceful_shutdown);
        self.adj_in.insert(peer, AdjRibIn::new(policy));
        peer
    }

    /// Removes a peer and its routes.
    pub fn remove(&mut self, peer: PeerId) {
        self.adj_out.remove(peer);
        self.learned_out.down(peer);
        self.pending.remove(&peer);
        if let Some(adj_in) = self.adj_in.remove(&peer) {
            let prefixes = adj_in.paths().map(|(prefix, _)| prefix).collect();
            self.select(prefixes);
        }
    }

    /// Changes the policy of a peer, which takes effect at once. A limit holds from the peer's next UPDATE on.
    ///
    /// Returns whether a ROUTE-REFRESH must be sent to the peer: routes that it advertised while the import was closed were not kept.
    pub fn set_policy(&mut self, peer: PeerId, policy: Policy) -> bool {
        self.adj_out.set_graceful_shutdown(peer, policy.graceful_shutdown);
        self.check_pending(peer);
        let Some(adj_in) = self.adj_in.get_mut(&peer) else { return false };
        let needs_refresh = !adj_in.policy.import.is_open() && policy.import.is_open();
        // The checks for loops and the first AS run on receipt only, so a change of their settings needs a refresh.
        let checks = |policy: &Policy| (policy.cluster_id, policy.allowed_local_asns, policy.any_first_as);
        let needs_refresh = needs_refresh || (policy.import.is_open() && checks(&adj_in.policy) != checks(&policy));
        let (exports_differ, readvertises) = (!adj_in.policy.has_same_export(&policy), policy.readvertise);
        let ranks_differently = adj_in.policy.graceful_shutdown != policy.graceful_shutdown;
        let (mut changed, up) = (adj_in.set_policy(policy, &mut self.attributes, &self.local), adj_in.up);
        if ranks_differently {
            changed.extend(adj_in.paths().map(|(prefix, _)| prefix));
        }
        self.select(changed);
        if up && readvertises && !self.learned_out.contains(peer) {
            self.start_readvertising(peer);
        }
        if exports_differ {
            self.learned_out.changed(&self.loc_rib.prefixes().collect::<Vec<_>>());
            self.pending.extend(self.learned_out.peers());
        }
        needs_refresh && up
    }

    /// Begins to re-advertise learned routes in an established session.
    fn start_readvertising(&mut self, peer: PeerId) {
        let Some(session) = self.adj_in.get(&peer).and_then(|adj_in| adj_in.session.as_ref()) else { return };
        let [end_of_rib, refresh] = self.adj_out.enable_readvertisement(peer);
        self.learned_out.begin(peer, session, self.loc_rib.prefixes(), end_of_rib);
        for family in Family::ALL.into_iter().filter(|family| *refresh.get(*family)) {
            self.learned_out.refresh(peer, family);
        }
    }

    /// Sets the names of the interfaces that lead to next hops, for filters that match on them.
    pub fn set_interfaces(&mut self, interfaces: Interfaces) {
        if self.local.interfaces == interfaces {
            return;
        }
        self.local.interfaces = interfaces;
        let mut changed = Vec::new();
        for adj_in in self.adj_in.values_mut().filter(|adj_in| matches!(adj_in.policy.import, Import::Filtered(_))) {
            changed.extend(adj_in.filter_again(&mut self.attributes, &self.local));
        }
        self.select(changed);
        self.learned_out.changed(&self.loc_rib.prefixes().collect::<Vec<_>>());
        self.pending.extend(self.learned_out.peers());
    }

    /// Sets the next hops to which the kernel has no route: any other path is better. Returns whether the set changed.
    pub fn set_unresolvable(&mut self, next_hops: BTreeSet<IpAddr>) -> bool {
        let changed = &self.loc_rib.unresolvable ^ &next_hops;
        if changed.is_empty() {
            return false;
        }
        self.loc_rib.unresolvable = next_hops;
        let mut prefixes = Vec::new();
        for adj_in in self.adj_in.values() {
            let next_hop = |path: &adj_in::Path| peer::next_hop(&path.attributes, adj_in.session.as_deref()).0;
            prefixes
                .extend(adj_in.paths().filter(|(_, path)| changed.contains(&next_hop(path))).map(|(prefix, _)| prefix));
        }
        self.select(prefixes);
        true
    }

    /// Replaces the routes to advertise to a peer. Peers that are given the same set, or equal ones, share its memory.
    pub fn set_routes(&mut self, peer: PeerId, routes: Arc<RouteSet>) {
        self.adj_out.set_routes(peer, routes);
        self.check_pending(peer);
    }

    /// Begins a session: the peer has none of the routes yet.
    pub fn established(&mut self, now: Instant, peer: PeerId, session: Session) {
        let policy = self.adj_in.get(&peer).map(|adj_in| &adj_in.policy);
        let readvertises = policy.is_some_and(|policy| policy.readvertise);
        let cluster_id = policy.and_then(|policy| policy.cluster_id);
        self.local.identifiers.extend([Some(session.router_id), cluster_id].into_iter().flatten());
        self.adj_out.established(peer, &session, readvertises);
        self.learned_out.down(peer);
        if readvertises {
            self.learned_out.begin(peer, &session, self.loc_rib.prefixes(), session.parameters.families);
        }
        self.deferral.start(now);
        self.check_pending(peer);
        if let Some(adj_in) = self.adj_in.get_mut(&peer) {
            let removed = adj_in.established(now, Arc::new(session));
            self.check_deferral();
            self.select(removed);
        }
    }

    /// Changes the local addresses of an established session. Routes whose next hop changes are advertised again, and routes left without
    /// one are withdrawn.
    pub fn set_addresses(&mut self, peer: PeerId, addresses: LocalAddresses) {
        let Some(adj_in) = self.adj_in.get_mut(&peer).filter(|adj_in| adj_in.up) else { return };
        let Some(session) = &mut adj_in.session else { return };
        Arc::make_mut(session).addresses = addresses;
        self.adj_out.set_next_hops(peer, session);
        if self.learned_out.contains(peer) {
            self.learned_out.changed(&self.loc_rib.prefixes().collect::<Vec<_>>());
            self.pending.extend(self.learned_out.peers());
        }
        self.check_pending(peer);
    }

    /// Ends a session.
    pub fn down(&mut self, now: Instant, peer: PeerId, retention: PerFamily<Retention>) {
        self.adj_out.down(peer);
        self.learned_out.down(peer);
        self.pending.remove(&peer);
        if let Some(adj_in) = self.adj_in.get_mut(&peer) {
            let removed = adj_in.down(now, retention);
            if adj_in.policy.reflector_client {
                self.deferral.restart_without_clients(now, &self.adj_in);
            }
            self.select(removed);
        }
    }

    /// Sets or clears the failure of a peer. Its paths leave every ECMP set that has a path of a working peer, or return there.
    pub fn set_failure(&mut self, peer: PeerId, failure: Option<PeerFailure>) {
        if let Some(adj_in) = self.adj_in.get_mut(&peer) {
            let changed = adj_in.set_failure(failure);
            self.select(changed);
        }
    }

    /// Applies an UPDATE of a peer. Returns the families whose number of prefixes has just reached the warning or, if the limit only warns,
    /// exceeded it.
    ///
    /// # Errors
    ///
    /// The peer advertises more prefixes than allowed, and that closes its session. The UPDATE is applied even so; the end of the session
    /// removes its routes.
    pub fn receive(&mut self, peer: PeerId, update: &Update<'_>) -> Result<PerFamily<bool>, TooManyPrefixes> {
        let Some(adj_in) = self.adj_in.get_mut(&peer).filter(|adj_in| adj_in.up) else {
            return Ok(PerFamily::default());
        };
        if let Some(family) = update.end_of_rib() {
            adj_in.end_of_rib(family);
            self.refresh_ends(peer, family);
            self.check_deferral();
            return Ok(PerFamily::default());
        }
        let mut changed = Vec::new();
        let result = adj_in.receive(update, &mut self.attributes, &self.local, &mut changed);
        self.select(changed);
        result
    }

    /// Sends a peer all routes of a family again, at its request (ROUTE-REFRESH, subtype 0).
    pub fn refresh(&mut self, peer: PeerId, family: Family) {
        self.adj_out.refresh(peer, family);
        self.learned_out.refresh(peer, family);
        self.check_pending(peer);
    }

    /// Handles BoRR (RFC 7313): marks the peer's routes of a family as stale.
    pub fn refresh_begins(&mut self, now: Instant, peer: PeerId, family: Family) {
        if let Some(adj_in) = self.adj_in.get_mut(&peer) {
            adj_in.refresh_begins(now, family);
        }
    }

    /// Handles EoRR or End-of-RIB: removes the peer's routes of a family that are still stale.
    pub fn refresh_ends(&mut self, peer: PeerId, family: Family) {
        if let Some(adj_in) = self.adj_in.get_mut(&peer) {
            let removed = adj_in.sweep(family);
            self.sweep(peer, family, removed);
        }
    }

    /// Appends the next whole messages for a peer: up to `at_most` octets, but at least one message. Returns whether more are pending, even
    /// if up to one message's length of `at_most` is unused.
    pub fn pull(&mut self, peer: PeerId, out: &mut BytesMut, at_most: usize) -> bool {
        if self.adj_out.pull(peer, out, at_most) {
            return true;
        }
        self.learned_out.replaced(peer, self.adj_out.take_changed(peer));
        let Self { adj_in, adj_out, attributes, loc_rib, learned_out, deferral, local, .. } = self;
        let desired = |prefix: &IpNet| {
            let readvertises = adj_in.get(&peer).is_some_and(|adj_in| adj_in.policy.readvertise);
            if !readvertises || adj_out.advertises(peer, prefix) {
                return None;
            }
            export_to(adj_in, loc_rib, local, prefix, peer).ok().map(|route| attributes.intern(route))
        };
        let mut updates = 0;
        let more = learned_out.pull(peer, out, &mut updates, deferral.is_over_for(adj_in.get(&peer)), desired);
        adj_out.count_updates(peer, updates);
        more
    }

    /// Whether `pull` would write something.
    pub fn pending(&self, peer: PeerId) -> bool {
        self.adj_out.pending(peer) || self.learned_out.pending(peer, self.deferral.is_over_for(self.adj_in.get(&peer)))
    }

    /// When [`handle_deadline`](Self::handle_deadline) is due.
    pub fn next_deadline(&self) -> Option<Instant> {
        // The deferral matters only if routes are re-advertised to some peer.
        let deferral = self.deferral.deadline().filter(|_| self.learned_out.peers().next().is_some());
        self.adj_in.values().filter_map(AdjRibIn::next_deadline).chain(deferral).min()
    }

    /// Removes stale routes whose timer has expired.
    pub fn handle_deadline(&mut self, now: Instant) {
        let mut changed = Vec::new();
        for (peer, adj_in) in &mut self.adj_in {
            changed.extend(adj_in.handle_deadline(now).into_iter().map(|(family, removed)| (*peer, family, removed)));
        }
        for (peer, family, removed) in changed {
            self.sweep(peer, family, removed);
        }
        if self.deferral.deadline().is_some_and(|until| until <= now) {
            self.deferral = Deferral::Over;
            self.pending.extend(self.learned_out.peers());
        }
    }

    /// The next output; `None` when there is none left.
    pub fn poll(&mut self) -> Option<Output> {
        if let Some(peer) = self.pending.pop_first() {
            return Some(Output::Pending(peer));
        }
        if let Some(((peer, family), routes)) = self.swept.pop_first() {
            return Some(Output::Swept { peer, family, routes });
        }
        None
    }

    /// Marks all routes as changed, so that [`changed_routes`](Self::changed_routes) returns them again.
    pub fn mark_all_changed(&mut self) {
        self.loc_rib.mark_all_changed();
    }

    /// Whether [`changed_routes`](Self::changed_routes) would return a route.
    pub fn has_changed_routes(&self) -> bool {
        !self.loc_rib.changed.is_empty()
    }

    /// Takes up to `at_most` learned routes whose best path or multipaths changed since the last call. A route that changed several times
    /// is returned once.
    pub fn changed_routes(&mut self, at_most: usize) -> Vec<LearnedRoute> {
        let changed = self.loc_rib.changed.take(at_most);
        let route = |prefix| {
            let best = self.loc_rib.get(&prefix);
            LearnedRoute {
                prefix,
                next_hops: best.map_or_default(|best| learned::next_hops(best, &self.adj_in)),
                local_pref: best.and_then(|best| best.attributes.local_pref).unwrap_or_default(),
            }
        };
        changed.into_iter().map(route).collect()
    }

    /// The next prefix whose best path changed.
    #[cfg(test)]
    fn next_changed(&mut self) -> Option<IpNet> {
        self.loc_rib.changed.take(1).pop()
    }

    /// Route counts of a peer.
    pub fn summary(&self, peer: PeerId) -> Summary {
        let mut summary = Summary::default();
        if let Some(adj_in) = self.adj_in.get(&peer) {
            adj_in.summarize(&mut summary);
        }
        self.adj_out.summarize(peer, &mut summary);
        let readvertised = self.learned_out.sent(peer);
        for family in Family::ALL {
            for count in [summary.sent.get_mut(family), summary.desired.get_mut(family)] {
                *count = count.saturating_add(*readvertised.get(family));
            }
        }
        summary
    }

    /// The routes advertised to a peer (Adj-RIB-Out), by prefix.
    pub fn advertised(&self, peer: PeerId) -> Vec<AdvertisedRoute> {
        let mut routes = self.adj_out.advertised(peer);
        routes.extend(self.learned_out.advertised(peer));
        routes.sort_by_key(|route| route.prefix);
        routes
    }

    /// The routes received from a peer (Adj-RIB-In), by prefix; empty while the import is closed.
    pub fn received(&self, peer: PeerId) -> Vec<ReceivedRoute> {
        let paths = self.adj_in.get(&peer).into_iter().flat_map(AdjRibIn::paths);
        paths.map(|(prefix, path)| self.received_route(peer, prefix, path)).collect()
    }

    /// The routes to exactly this prefix received from a peer.
    pub fn received_to(&self, peer: PeerId, prefix: &IpNet) -> Vec<ReceivedRoute> {
        let paths = self.adj_in.get(&peer).into_iter().flat_map(|adj_in| adj_in.paths_to(prefix));
        let lost_by = |id| best_path::lost_by(self.loc_rib.candidates(prefix, &self.adj_in), peer, id);
        let route = |path: &adj_in::Path| ReceivedRoute {
            lost_by: lost_by(path.id).filter(|_| path.rejected.is_none()),
            ..self.received_route(peer, *prefix, path)
        };
        paths.map(route).collect()
    }

    fn received_route(&self, peer: PeerId, prefix: IpNet, path: &adj_in::Path) -> ReceivedRoute {
        ReceivedRoute {
            prefix,
            path_id: path.id,
            attributes: Arc::clone(&path.attributes),
            rejected: path.rejected,
            rule: self.adj_in.get(&peer).and_then(|adj_in| rejecting_rule(adj_in, prefix, path, &self.local)),
            stale: path.stale,
            failure: self.adj_in.get(&peer).and_then(|adj_in| adj_in.failure),
            best: self.loc_rib.get(&prefix).is_some_and(|best| best.peer == peer && best.path_id == path.id),
            lost_by: None,
        }
    }

    /// The best path to a prefix (Loc-RIB). Local routes are not among the candidates.
    pub fn best_path(&self, prefix: &IpNet) -> Option<&BestPath> {
        self.loc_rib.get(prefix)
    }

    /// The best path to a prefix with the attributes that it has, or would have, towards a peer.
    ///
    /// # Errors
    ///
    /// The reason why the route is not advertised to the peer.
    pub fn export(&self, prefix: &IpNet, to: PeerId) -> Result<Attributes, ExportRejection> {
        export_to(&self.adj_in, &self.loc_rib, &self.local, prefix, to)
    }

    /// Whether [`select_next`](Self::select_next) has something to do.
    pub fn is_selecting(&self) -> bool {
        !self.unselected.is_empty()
    }

    /// Selects the best paths of the next batch of prefixes.
    pub fn select_next(&mut self) {
        let rest = self.unselected.len().saturating_sub(SELECTION_BATCH);
        let next = self.unselected.split_off(rest);
        self.unselected.shrink_to_fit();
        self.select_now(next);
    }

    /// Selects the best paths of these prefixes again: at once where they are few, else with [`select_next`](Self::select_next).
    pub(crate) fn select(&mut self, mut prefixes: Vec<IpNet>) {
        if prefixes.len() > SELECTION_BATCH {
            self.unselected.append(&mut prefixes);
        } else {
            self.select_now(prefixes);
        }
    }

    /// Selects the best paths of these prefixes, and marks the changed ones for re-advertisement.
    fn select_now(&mut self, prefixes: Vec<IpNet>) {
        let changed = self.loc_rib.select(prefixes, &self.adj_in);
        if !changed.is_empty() {
            self.learned_out.changed(&changed);
            self.pending.extend(self.learned_out.peers());
        }
    }

    fn check_deferral(&mut self) {
        if self.deferral.advance(&self.adj_in) {
            self.pending.extend(self.learned_out.peers());
        }
    }

    fn check_pending(&mut self, peer: PeerId) {
        if self.pending(peer) {
            self.pending.insert(peer);
        }
    }

    /// Counts stale routes that were removed or changed, and selects their best paths again.
    fn sweep(&mut self, peer: PeerId, family: Family, removed: Vec<IpNet>) {
        if !removed.is_empty() {
            let swept = self.swept.entry((peer, family)).or_default();
            *swept = swept.saturating_add(removed.len());
        }
        self.select(removed);
    }
}

fn export_to(
    adj_in: &BTreeMap<PeerId, AdjRibIn>,
    loc_rib: &LocRib,
    local: &LocalRouter,
    prefix: &IpNet,
    to: PeerId,
) -> Result<Attributes, ExportRejection> {
    let best = loc_rib.get(prefix).ok_or(ExportRejection::NoRoute)?;
    if best.peer == to {
        return Err(ExportRejection::Source);
    }
    let from = adj_in.get(&best.peer).ok_or(ExportRejection::NoRoute)?;
    if from.policy.no_advertise {
        return Err(ExportRejection::NoAdvertise);
    }
    let to = adj_in.get(&to).filter(|to| to.up).ok_or(ExportRejection::NoRoute)?;
    let (Some(source), Some(session)) = (&from.session, &to.session) else { return Err(ExportRejection::NoRoute) };
    if !session.parameters.families.get(Family::of(prefix)) {
        return Err(ExportRejection::NotNegotiated);
    }
    let reflects = from.policy.reflector_client || to.policy.reflector_client;
    let cluster_id = reflects.then_some(to.policy.cluster_id.unwrap_or(session.router_id));
    let interface = adj_in::interface_to(&best.attributes.next_hop, &local.interfaces);
    let subject = Subject { prefix: *prefix, learned: true, external: session.parameters.external, interface };
    export::learned(&best.attributes, &subject, source, session, cluster_id, &to.policy)
}

#[cfg(test)]
mod tests;

/// The reason of the filter's rule that has rejected a path. It is found again on request, so that no path has to store it.
fn rejecting_rule(adj_in: &AdjRibIn, prefix: IpNet, path: &adj_in::Path, local: &LocalRouter) -> Option<Arc<str>> {
    let (Import::Filtered(filter), Some(ImportRejection::Policy)) = (&adj_in.policy.import, path.rejected) else {
        return None;
    };
    let subject = Subject {
        prefix,
        learned: true,
        external: adj_in.session.as_ref()?.parameters.external,
        interface: adj_in::interface_to(&path.attributes.next_hop, &local.interfaces),
    };
    filter.decide(&subject, &path.attributes).err()?.cloned()
}

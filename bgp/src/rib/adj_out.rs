//! Adj-RIB-Out of all peers (RFC 4271 section 3.2), by update groups.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Weak};

use bytes::BytesMut;
use ipnet::IpNet;

use super::delta::Delta;
use super::export::Export;
use super::transition::{Kind, SentCounts, Transition};
use super::{PeerId, Route, RouteSet, Session, Summary};
use crate::wire::{Attributes, Family, PerFamily};

/// A route that was advertised to a peer.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct AdvertisedRoute {
    /// The prefix.
    pub prefix: IpNet,
    /// Path identifier, 0 without ADD-PATH.
    pub path_id: u32,
    /// The attributes as sent.
    pub attributes: Arc<Attributes>,
}

/// The routes that are advertised to each peer.
#[derive(Debug, Default)]
pub(super) struct AdjRibsOut {
    /// The empty set, shared by all peers whose session has just come up, so that they join the same transition.
    empty: Arc<RouteSet>,
    peers: BTreeMap<PeerId, AdjRibOut>,
    groups: BTreeMap<u64, UpdateGroup>,
    /// Interned route sets.
    sets: Vec<Weak<RouteSet>>,
    /// The last ID given to a group or a transition.
    last_id: u64,
}

/// The routes that are advertised to one peer.
#[derive(Debug, Default)]
struct AdjRibOut {
    /// The routes from [`Rib::set_routes`](super::Rib::set_routes).
    routes: Arc<RouteSet>,
    /// Whether to advertise the routes with GRACEFUL_SHUTDOWN.
    graceful_shutdown: bool,
    /// The routes to advertise: `routes` with `graceful_shutdown` applied.
    desired: Arc<RouteSet>,
    /// The update group; `None` while the session is down. The fields below are state of the session.
    group: Option<u64>,
    /// The routes that were advertised to the peer; during a transition, its base set.
    advertised: Arc<RouteSet>,
    /// The peer's transition in progress.
    transition: Option<u64>,
    /// Families whose End-of-RIB is due: the initial update is not complete.
    end_of_rib: PerFamily<bool>,
    /// Families with a pending ROUTE-REFRESH request.
    refresh: PerFamily<bool>,
    /// Prefixes whose local route was advertised or withdrawn. Tracked only if learned routes are re-advertised to the peer.
    changed: Vec<IpNet>,
    sent: SentCounts,
}

/// Peers whose sessions advertise routes in the same way.
#[derive(Debug)]
struct UpdateGroup {
    export: Export,
    members: BTreeSet<PeerId>,
    transitions: BTreeMap<u64, Transition>,
}

// === impl AdjRibsOut ===

impl AdjRibsOut {
    pub(super) fn add(&mut self, peer: PeerId, graceful_shutdown: bool) {
        let (routes, desired) = (Arc::clone(&self.empty), Arc::clone(&self.empty));
        self.peers.insert(peer, AdjRibOut { routes, graceful_shutdown, desired, ..AdjRibOut::default() });
    }

    pub(super) fn remove(&mut self, peer: PeerId) {
        self.down(peer);
        self.peers.remove(&peer);
    }

    pub(super) fn set_routes(&mut self, peer: PeerId, routes: Arc<RouteSet>) {
        let routes = self.intern(routes);
        if let Some(adj_out) = self.peers.get_mut(&peer) {
            adj_out.routes = routes;
            self.update_desired(peer);
        }
    }

    pub(super) fn set_graceful_shutdown(&mut self, peer: PeerId, graceful_shutdown: bool) {
        if let Some(adj_out) = self.peers.get_mut(&peer)
            && adj_out.graceful_shutdown != graceful_shutdown
        {
            adj_out.graceful_shutdown = graceful_shutdown;
            self.update_desired(peer);
        }
    }

    /// Begins a session; `readvertises`: learned routes are advertised after the local ones.
    pub(super) fn established(&mut self, peer: PeerId, session: &Session, readvertises: bool) {
        self.down(peer);
        let Some(adj_out) = self.peers.get_mut(&peer) else { return };
        let export = Export::new(session, readvertises);
        adj_out.advertised = Arc::clone(&self.empty);
        adj_out.end_of_rib = export.parameters.families;
        self.join_group(peer, export);
    }

    /// Enables the re-advertisement of learned routes in an established session. Returns the families with a pending End-of-RIB, and those
    /// with a pending refresh.
    pub(super) fn enable_readvertisement(&mut self, peer: PeerId) -> [PerFamily<bool>; 2] {
        let Some(export) = self.leave_group(peer) else { return <_>::default() };
        self.join_group(peer, export.with_learned_routes());
        self.peers.get(&peer).map_or_default(|adj_out| [adj_out.end_of_rib, adj_out.refresh])
    }

    /// Replaces the advertised next hops after the local addresses of `session` have changed.
    pub(super) fn set_next_hops(&mut self, peer: PeerId, session: &Session) {
        let group = self.peers.get(&peer).and_then(|adj_out| self.groups.get(&adj_out.group?));
        let Some(readvertises) = group.map(|group| group.export.readvertises) else { return };
        let export = Export::new(session, readvertises);
        if group.is_some_and(|group| group.export == export) {
            return;
        }
        let Some(old) = self.leave_group(peer) else { return };
        let Some(advertised) = self.peers.get(&peer).map(|adj_out| Arc::clone(&adj_out.advertised)) else { return };
        let advertised = self.intern(Arc::new(old.pin_next_hops(&advertised, &export)));
        if let Some(adj_out) = self.peers.get_mut(&peer) {
            adj_out.advertised = advertised;
        }
        self.join_group(peer, export);
    }

    /// Takes a peer out of its update group in the middle of a session. A refresh in progress restarts. Returns the export parameters of
    /// the group; `None`: the session is down.
    fn leave_group(&mut self, peer: PeerId) -> Option<Export> {
        self.interrupt(peer);
        let adj_out = self.peers.get_mut(&peer)?;
        let number = adj_out.group.take()?;
        let group = self.groups.get_mut(&number)?;
        if let Some(transition) = adj_out.transition.and_then(|number| group.transitions.get(&number))
            && let Kind::Refresh(family) = transition.kind
        {
            *adj_out.refresh.get_mut(family) = true;
        }
        group.leave(peer, adj_out.transition.take());
        group.members.remove(&peer);
        let export = group.export.clone();
        if group.members.is_empty() {
            self.groups.remove(&number);
        }
        Some(export)
    }

    fn join_group(&mut self, peer: PeerId, export: Export) {
        let known = self.groups.iter().find(|(_, group)| group.export == export).map(|(number, _)| *number);
        let number = known.unwrap_or_else(|| {
            self.last_id = self.last_id.wrapping_add(1);
            self.last_id
        });
        if let Some(adj_out) = self.peers.get_mut(&peer) {
            adj_out.group = Some(number);
        }
        let group = self.groups.entry(number).or_insert_with(|| UpdateGroup {
            export,
            members: BTreeSet::new(),
            transitions: BTreeMap::new(),
        });
        group.members.insert(peer);
    }

    pub(super) fn down(&mut self, peer: PeerId) {
        let Some(adj_out) = self.peers.get_mut(&peer) else { return };
        let (number, transition) = (adj_out.group.take(), adj_out.transition.take());
        adj_out.advertised = Arc::clone(&self.empty);
        adj_out.end_of_rib = PerFamily::default();
        adj_out.refresh = PerFamily::default();
        adj_out.changed = Vec::new();
        adj_out.sent.prefixes = PerFamily::default();
        let Some((number, group)) = number.and_then(|number| Some((number, self.groups.get_mut(&number)?))) else {
            return;
        };
        group.members.remove(&peer);
        group.leave(peer, transition);
        if group.members.is_empty() {
            self.groups.remove(&number);
        }
    }

    pub(super) fn refresh(&mut self, peer: PeerId, family: Family) {
        let Some(adj_out) = self.peers.get_mut(&peer) else { return };
        let group = adj_out.group.and_then(|number| self.groups.get(&number));
        if group.is_some_and(|group| group.export.carries(family)) {
            *adj_out.refresh.get_mut(family) = true;
        }
    }

    /// Whether a local route to a prefix is advertised to a peer.
    pub(super) fn advertises(&self, peer: PeerId, prefix: &IpNet) -> bool {
        self.peers.get(&peer).is_some_and(|adj_out| {
            let group = adj_out.group.and_then(|number| self.groups.get(&number));
            let route = adj_out.desired.get(prefix);
            group.zip(route).is_some_and(|(group, route)| group.export.check(route, Family::of(prefix)).is_ok())
        })
    }

    pub(super) fn pending(&self, peer: PeerId) -> bool {
        self.peers.get(&peer).is_some_and(|adj_out| adj_out.transition.is_some() || adj_out.next().is_some())
    }

    /// Takes the prefixes whose local route was advertised or withdrawn, if learned routes are re-advertised to the peer.
    pub(super) fn take_changed(&mut self, peer: PeerId) -> Vec<IpNet> {
        self.peers.get_mut(&peer).map_or_default(|adj_out| std::mem::take(&mut adj_out.changed))
    }

    pub(super) fn pull(&mut self, peer: PeerId, out: &mut BytesMut, at_most: usize) -> bool {
        let begin = out.len();
        while let Some(number) = self.transition(peer) {
            let Some(adj_out) = self.peers.get_mut(&peer) else { return false };
            let Some(group) = adj_out.group.and_then(|number| self.groups.get_mut(&number)) else { return false };
            let Some(transition) = group.transitions.get_mut(&number) else { return false };
            if !transition.pull(peer, &group.export, out, (begin, at_most), &mut adj_out.sent) {
                return true;
            }
            if let Kind::Update(_) = transition.kind {
                adj_out.set_advertised(Arc::clone(&transition.next), &group.export);
                adj_out.end_of_rib = PerFamily::default();
            }
            adj_out.transition = None;
            group.leave(peer, Some(number));
        }
        false
    }

    /// Counts UPDATE messages with learned routes as sent to a peer.
    pub(super) fn count_updates(&mut self, peer: PeerId, updates: u64) {
        if let Some(adj_out) = self.peers.get_mut(&peer) {
            adj_out.sent.updates = adj_out.sent.updates.saturating_add(updates);
        }
    }

    pub(super) fn summarize(&self, peer: PeerId, summary: &mut Summary) {
        let Some(adj_out) = self.peers.get(&peer) else { return };
        let desired = &adj_out.desired;
        summary.desired = PerFamily::from_fn(|family| desired.count(family));
        summary.sent = adj_out.sent.prefixes;
        summary.updates_sent = adj_out.sent.updates;
        summary.pending = self.pending(peer);
        let Some(group) = adj_out.group.and_then(|number| self.groups.get(&number)) else { return };
        // The routes of both families are in one list. The prefixes are scanned only if some route cannot be advertised.
        summary.unsent = PerFamily::from_fn(|family| {
            let rejected = |route: &Arc<Route>| group.export.check(route, family).err();
            if desired.count(family) == 0 || desired.routes().iter().all(|route| rejected(route).is_none()) {
                return None;
            }
            (0..desired.count(family))
                .filter_map(|index| desired.at(family, index).and_then(|(_, number)| desired.route(number)))
                .find_map(rejected)
        });
    }

    /// The routes that were advertised to a peer, by prefix.
    pub(super) fn advertised(&self, peer: PeerId) -> Vec<AdvertisedRoute> {
        let Some(adj_out) = self.peers.get(&peer) else { return Vec::new() };
        let Some(group) = adj_out.group.and_then(|number| self.groups.get(&number)) else { return Vec::new() };
        let transition = adj_out.transition.and_then(|number| group.transitions.get(&number));
        let advertised = match transition {
            Some(transition) if matches!(transition.kind, Kind::Update(_)) => transition.advertised(peer),
            _ => Arc::clone(&adj_out.advertised),
        };
        let mut known = BTreeMap::<(Family, *const Route), Option<Arc<Attributes>>>::new();
        let mut routes = Vec::new();
        for (prefix, route) in advertised.iter() {
            let family = Family::of(&prefix);
            let attributes = known.entry((family, Arc::as_ptr(route))).or_insert_with(|| {
                group.export.check(route, family).ok()?;
                group.export.attributes(route, family).ok().map(Arc::new)
            });
            if let Some(attributes) = attributes {
                let (path_id, attributes) = (group.export.path_id(family), Arc::clone(attributes));
                routes.push(AdvertisedRoute { prefix, path_id, attributes });
            }
        }
        routes
    }

    /// The peer's transition in progress. If there is none, begins the next one that is due.
    fn transition(&mut self, peer: PeerId) -> Option<u64> {
        let adj_out = self.peers.get(&peer)?;
        if adj_out.transition.is_some() {
            return adj_out.transition;
        }
        let kind = adj_out.next()?;
        let (base, next) = (Arc::clone(&adj_out.advertised), Arc::clone(&adj_out.desired));
        let group = self.groups.get_mut(&adj_out.group?)?;
        let is_same = |transition: &Transition| {
            transition.kind == kind && Arc::ptr_eq(&transition.base, &base) && Arc::ptr_eq(&transition.next, &next)
        };
        let known = group.transitions.iter().find(|(_, transition)| is_same(transition)).map(|(number, _)| *number);
        if let Some(number) = known {
            self.join(peer, number, kind);
            return Some(number);
        }
        let transition = Transition::new(Arc::clone(&base), Arc::clone(&next), kind, &group.export);
        self.last_id = self.last_id.wrapping_add(1);
        let number = self.last_id;
        group.transitions.insert(number, transition);
        // Members with the same sets join the same transition, so that it is encoded once.
        let members = group.members.clone();
        for member in members {
            let Some(other) = self.peers.get(&member) else { continue };
            let alike = other.transition.is_none()
                && Arc::ptr_eq(&other.advertised, &base)
                && Arc::ptr_eq(&other.desired, &next)
                && other.next() == Some(kind);
            if member == peer || alike {
                self.join(member, number, kind);
            }
        }
        Some(number)
    }

    fn join(&mut self, peer: PeerId, number: u64, kind: Kind) {
        let Some(adj_out) = self.peers.get_mut(&peer) else { return };
        let Some(group) = adj_out.group.and_then(|number| self.groups.get_mut(&number)) else { return };
        let Some(transition) = group.transitions.get_mut(&number) else { return };
        transition.join(peer);
        adj_out.transition = Some(number);
        if let Kind::Refresh(family) = kind {
            *adj_out.refresh.get_mut(family) = false;
        }
    }

    /// Recomputes the desired routes of a peer after its routes or graceful shutdown changed.
    fn update_desired(&mut self, peer: PeerId) {
        let Some(adj_out) = self.peers.get(&peer) else { return };
        let desired = if adj_out.graceful_shutdown {
            let marked = Arc::new(adj_out.routes.graceful_shutdown());
            self.intern(marked)
        } else {
            Arc::clone(&adj_out.routes)
        };
        let Some(adj_out) = self.peers.get_mut(&peer) else { return };
        if Arc::ptr_eq(&adj_out.desired, &desired) {
            return;
        }
        adj_out.desired = desired;
        self.interrupt(peer);
    }

    /// Ends a peer's transition at its current position, because its target is out of date.
    fn interrupt(&mut self, peer: PeerId) {
        let Some(adj_out) = self.peers.get_mut(&peer) else { return };
        // A refresh always runs to its end: the peer may drop every route that the refresh does not repeat.
        let Some(group) = adj_out.group.and_then(|number| self.groups.get_mut(&number)) else { return };
        let Some(transition) = adj_out.transition.and_then(|number| group.transitions.get_mut(&number)) else { return };
        if matches!(transition.kind, Kind::Refresh(_)) {
            return;
        }
        let (advertised, ended) = transition.interrupt(peer);
        for family in Family::ALL {
            if *ended.get(family) {
                *adj_out.end_of_rib.get_mut(family) = false;
            }
        }
        adj_out.set_advertised(advertised, &group.export);
        group.leave(peer, adj_out.transition.take());
    }

    /// Numbers of groups, of sets in use, and of transitions in progress.
    #[cfg(test)]
    pub(super) fn usage(&self) -> (usize, usize, usize) {
        let sets = self.sets.iter().filter(|set| set.strong_count() > 0).count();
        (self.groups.len(), sets, self.groups.values().map(|group| group.transitions.len()).sum())
    }

    /// Returns the interned set that equals `routes`, and interns `routes` if there is none.
    fn intern(&mut self, routes: Arc<RouteSet>) -> Arc<RouteSet> {
        if routes.is_empty() {
            return Arc::clone(&self.empty);
        }
        self.sets.retain(|set| set.strong_count() > 0);
        if let Some(known) = self.sets.iter().filter_map(Weak::upgrade).find(|known| *known == routes) {
            return known;
        }
        self.sets.push(Arc::downgrade(&routes));
        routes
    }
}

// === impl AdjRibOut ===

impl AdjRibOut {
    fn set_advertised(&mut self, routes: Arc<RouteSet>, export: &Export) {
        if export.readvertises {
            let delta = Delta::between(&self.advertised, &routes, export);
            self.changed.extend(delta.prefixes(&self.advertised, &routes));
        }
        self.advertised = routes;
    }

    /// Kind of the next transition that is due. Changes take precedence over a refresh.
    fn next(&self) -> Option<Kind> {
        self.group?;
        if !Arc::ptr_eq(&self.advertised, &self.desired) || self.end_of_rib != PerFamily::default() {
            return Some(Kind::Update(self.end_of_rib));
        }
        Family::ALL.into_iter().find(|family| *self.refresh.get(*family)).map(Kind::Refresh)
    }
}

// === impl UpdateGroup ===

impl UpdateGroup {
    fn leave(&mut self, peer: PeerId, transition: Option<u64>) {
        let Some(number) = transition else { return };
        let Some(transition) = self.transitions.get_mut(&number) else { return };
        transition.leave(peer);
        if transition.is_empty() {
            self.transitions.remove(&number);
        }
    }
}

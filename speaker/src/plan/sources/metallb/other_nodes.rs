//! The routes that other nodes advertise to their routers, derived from gossip by the same rules that those nodes apply.

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::sync::Arc;

use ferrolb_config::{Config, Peer};
use ferrolb_gossip::NodeName;
use ferrolb_netfilter::ring::MAX_MEMBERS;
use ferrolb_source::{Node, ObjectKey, Service, TrafficPolicy};

use super::conditions::{conflict, is_terminating};
use crate::plan::common_hints::common_hints;
use crate::plan::kept_connections::port_that_resets;
use crate::plan::priority::{Failures, Priority, priority};
use crate::plan::router::{AddressFamilies, Advertisements};
use crate::plan::scopes::Scopes;
use crate::plan::subnets::ServiceSubnets;
use crate::plan::{Demotion, Snapshot};

/// The other live nodes that may advertise, with their advertised address families.
#[derive(Debug)]
pub(in crate::plan) struct OtherNodes<'a> {
    snapshot: &'a Snapshot,
    config: &'a Config,
    nodes: Vec<(&'a NodeName, &'a Node, Priority)>,
    /// Cache by pool and advertisements.
    cache: BTreeMap<(&'a str, Advertisements), Advertising<'a>>,
}

/// Nodes that advertise a Service, with the address families in which routers receive it, and their priorities.
type Advertising<'a> = Arc<[(&'a str, AddressFamilies, Priority)]>;

/// The nodes that are better than this one for a Service.
#[derive(Debug)]
pub(super) struct Replacement {
    /// The reason why they are better.
    pub(super) demotion: Demotion,
    /// The families that are advertised by nodes to which this one yields.
    pub(super) now: AddressFamilies,
    /// The same if a move ended no sessions.
    pub(super) if_harmless: AddressFamilies,
}

// === impl OtherNodes ===

impl<'a> OtherNodes<'a> {
    /// The eligible nodes.
    pub(in crate::plan) fn new(snapshot: &'a Snapshot, config: &'a Config) -> Self {
        Self::in_scopes(snapshot, config, &Scopes::default())
    }

    /// The eligible nodes, with their priorities in these scopes.
    pub(super) fn in_scopes(snapshot: &'a Snapshot, config: &'a Config, scopes: &Scopes) -> Self {
        let mut nodes = Vec::new();
        for name in snapshot.view.members.keys().filter(|name| **name != snapshot.me) {
            if let Ok(priority) = priority(snapshot, name, &ServiceSubnets::default(), scopes) {
                nodes.extend(snapshot.node(name).map(|node| (name, node, priority)));
            }
        }
        Self { snapshot, config, nodes, cache: BTreeMap::new() }
    }

    /// The address families in which routers receive a Service of a pool from these nodes.
    pub(super) fn advertised(&mut self, pool: &'a str, key: &ObjectKey, service: &Service) -> AddressFamilies {
        let eligible = self.eligible(pool, key, service);
        eligible.iter().fold(AddressFamilies::default(), |all, (_, families, _)| all.union(*families))
    }

    /// Whether one of these nodes has served a Service in all its families for some time.
    pub(super) fn serve(&mut self, pool: &'a str, key: &ObjectKey, service: &Service) -> bool {
        self.eligible(pool, key, service).iter().any(|(node, families, _)| {
            families.is_superset(AddressFamilies::of(&service.ingress)) && !self.snapshot.awaits_proxy(node, key)
        })
    }

    /// Those of these nodes that are better for a Service than one with the priority `own`; `None`: that one is flawless.
    pub(super) fn replace(
        &mut self,
        own: Priority,
        pool: &'a str,
        key: &ObjectKey,
        service: &Service,
    ) -> Option<Replacement> {
        let eligible = self.eligible(pool, key, service);
        let common = common_hints(&eligible.iter().map(|(.., priority)| *priority).chain([own]));
        // Routers may send a connection to any of the nodes. The facts of a member that has just joined may be missing.
        let Snapshot { view, timers, .. } = self.snapshot;
        let families = AddressFamilies::of(&service.ingress);
        let is_unsuitable =
            |node: &str| view.facts.contains_key(node) && !self.snapshot.keeps_connections(node, families);
        let own = Priority {
            resets: own.resets
                || eligible.len() >= MAX_MEMBERS
                || eligible.iter().any(|(node, ..)| is_unsuitable(node)),
            // Advertising a withdrawn route again would be the move that ends sessions.
            avoids_resets: own.avoids_resets && !timers.withdrawn.contains(key),
            ..own.without(common)
        };
        // The hints of other nodes undo no drain.
        let has_begun = own.draining && timers.draining.contains(key);

        let (mut now, mut if_harmless) = (AddressFamilies::default(), AddressFamilies::default());
        for (_, advertised, other) in eligible.iter() {
            let other = if has_begun { Priority { hints: Failures::default(), ..*other } } else { *other };
            if own.yields_to(other.without(common)).is_some() {
                now = now.union(*advertised);
            }
            if own.would_yield_to(other.without(common)).is_some() {
                if_harmless = if_harmless.union(*advertised);
            }
        }
        // The reason is what separates this node from a flawless one.
        Some(Replacement { demotion: own.would_yield_to(Priority::default())?, now, if_harmless })
    }

    /// The nodes that may advertise a Service. With `externalTrafficPolicy: Local` only those with endpoints count.
    fn eligible(&mut self, pool: &'a str, key: &ObjectKey, service: &Service) -> Advertising<'a> {
        let advertising = self.advertising(pool, service);
        if service.traffic_policy == TrafficPolicy::Cluster {
            return advertising;
        }

        let endpoints = self.snapshot.cluster.endpoints_of(key);
        let mut eligible = Vec::new();
        for &(node, families, priority) in advertising.iter() {
            if let Some(terminating) = is_terminating(endpoints, node) {
                eligible.push((node, families, Priority { terminating, ..priority }));
            }
        }
        eligible.into()
    }

    /// Whether a router receives one address of a Service from these nodes.
    pub(in crate::plan) fn advertise(
        &mut self,
        pool: &'a str,
        key: &ObjectKey,
        service: &Service,
        address: IpAddr,
    ) -> bool {
        self.advertised(pool, key, service).intersects(AddressFamilies::of(&[address]))
    }

    /// The peers that receive a Service from the snapshot's own node, as far as gossip shows that. Each has its address families.
    pub(in crate::plan) fn own_receivers(
        &mut self,
        pool: &'a str,
        key: &ObjectKey,
        service: &Service,
    ) -> Vec<(&'a str, AddressFamilies)> {
        let Snapshot { me, .. } = self.snapshot;
        let own = priority(self.snapshot, me, &ServiceSubnets::default(), &Scopes::default());
        let (Some(node), Ok(own)) = (self.snapshot.node(me), own) else { return Vec::new() };

        let families = AddressFamilies::of(&service.ingress);
        let resets =
            port_that_resets(self.config, service).is_some() || !self.snapshot.keeps_connections(me.as_str(), families);
        let is_withdrawn = own.draining
            && self
                .replace(Priority { resets, ..own }, pool, key, service)
                .is_some_and(|by| by.now.is_superset(families));
        if is_withdrawn { Vec::new() } else { self.receivers_of(me, node, pool, &self.matching(pool, service)) }
    }

    fn matching(&self, pool: &str, service: &Service) -> Advertisements {
        let all = self.config.bgp_advertisements.iter().enumerate();
        let matching = all.filter(|(_, ad)| ad.pools.contains(pool) && ad.matches_service(&service.labels));
        matching.map(|(index, _)| index).collect()
    }

    fn advertising(&mut self, pool: &'a str, service: &Service) -> Advertising<'a> {
        let key = (pool, self.matching(pool, service));
        if let Some(cached) = self.cache.get(&key) {
            return Arc::clone(cached);
        }
        let families = |(name, node, priority): &(&'a NodeName, &Node, Priority)| {
            Some((name.as_str(), self.families_of(name, node, pool, &key.1)?, *priority))
        };
        let found: Advertising<'a> = self.nodes.iter().filter_map(families).collect();
        self.cache.insert(key, Arc::clone(&found));
        found
    }

    /// The address families in which the peers of another node receive a Service with some of these advertisements, over sessions
    /// that the node reports as established; `None`: it has no such peer.
    fn families_of(
        &self,
        name: &NodeName,
        node: &Node,
        pool: &str,
        advertisements: &Advertisements,
    ) -> Option<AddressFamilies> {
        let receivers = self.receivers_of(name, node, pool, advertisements);
        receivers.into_iter().map(|(_, families)| families).reduce(AddressFamilies::union)
    }

    /// The same for each of those peers.
    fn receivers_of(
        &self,
        name: &NodeName,
        node: &Node,
        pool: &str,
        advertisements: &Advertisements,
    ) -> Vec<(&'a str, AddressFamilies)> {
        let all = &self.config.bgp_advertisements;
        // A speaker that was running when an object went missing keeps its sessions and routes.
        let facts = self.snapshot.view.facts.get(name);
        let keeps = facts.is_some_and(|facts| facts.keeps_advertisement);
        let covers =
            |ad: &&usize| all.get(**ad).is_some_and(|ad| ad.covers_node(&node.labels) && (keeps || ad.is_complete()));
        let on_node: Advertisements = advertisements.iter().filter(covers).copied().collect();
        if conflict(self.config, pool, &on_node).is_some() {
            return Vec::new();
        }
        let receives =
            |peer: &&Arc<Peer>| on_node.iter().any(|ad| all.get(*ad).is_some_and(|ad| ad.peers.contains(&peer.name)));
        let peers = self.config.peers.values();
        let peers = peers.filter(|peer| peer.covers_node(&node.labels) && (facts.is_some() || peer.is_complete()));
        let families = |peer: &Arc<Peer>| {
            let reported = facts.map(|facts| facts.established.get(&peer.name).copied().unwrap_or_default());
            // The facts of a member that has just joined may be missing.
            let established =
                reported.map_or(AddressFamilies::ALL, |on| AddressFamilies { ipv4: on.ipv4, ipv6: on.ipv6 });
            AddressFamilies::of_session(peer).intersection(established)
        };
        peers.filter(receives).map(|peer| (peer.name.as_str(), families(peer))).collect()
    }
}

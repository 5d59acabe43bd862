//! The endpoints that connections avoid or give up, from the outages of their nodes.
//!
//! Each Service is judged by its own EndpointSlices, since those of another may name any address.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;

use ferrolb_gossip::NodeName;
use ferrolb_netfilter::connection::Connection;
use ferrolb_source::{Cluster, Endpoint, Family, ObjectKey, TrafficPolicy};

use super::outage::Outage;
use super::{AvoidanceScope, Options};

/// The endpoints of the nodes that have an outage.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Avoidance {
    /// All these endpoints, each with its node and the outage.
    pub endpoints: BTreeMap<IpAddr, (NodeName, Outage)>,
    /// Those that new connections avoid: their Service has another.
    pub avoided: BTreeSet<IpAddr>,
    /// The exceptions: the address of a Service, and an avoided endpoint that lives by its slices, or is all that it has.
    pub spared: BTreeSet<(IpAddr, IpAddr)>,
    /// The endpoints of each Service, with their nodes.
    pub by_service: BTreeMap<ObjectKey, BTreeMap<IpAddr, NodeName>>,
    /// The connections that have another endpoint to go to, by destination (`None`: any) and endpoint.
    replaceable: BTreeSet<(Option<IpAddr>, IpAddr)>,
    /// The addresses of their Services; `None`: connections to any address are concerned.
    pub addresses: Option<BTreeSet<IpAddr>>,
}

/// The prospects of an endpoint, in ascending order. One is avoided only for a better one.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Health {
    Dead,
    Sick,
    Healthy,
}

impl Health {
    const fn of(outage: Option<&Outage>) -> Self {
        match outage {
            None => Self::Healthy,
            Some(Outage::Lossy | Outage::Sick(_)) => Self::Sick,
            Some(Outage::Suspected | Outage::Silent | Outage::Abandoned | Outage::Booting) => Self::Dead,
        }
    }
}

impl Avoidance {
    /// The avoidance in a cluster with these outages.
    ///
    /// An endpoint still counts if it is no longer ready, or only known from `before`: kube-proxy may learn of that later than the
    /// speaker, and leaves its connections.
    pub fn new(options: &Options, cluster: &Cluster, outages: &BTreeMap<NodeName, Outage>, before: &Self) -> Self {
        let mut avoidance = Self::default();
        if outages.is_empty() {
            return avoidance;
        }

        let is_for_all = options.avoid_endpoints == AvoidanceScope::All;
        let mut addresses = BTreeSet::new();
        let mut by_own_slices = BTreeMap::new();
        for (key, ingress, endpoints) in Self::services(options, cluster) {
            let dead = dead_endpoints(cluster, outages, endpoints, before.by_service.get(key));
            if dead.is_empty() {
                continue;
            }

            let mut best = BTreeMap::new();
            for address in endpoints.iter().filter(|endpoint| endpoint.usable).filter_map(|endpoint| endpoint.address) {
                let health = Health::of(dead.get(&address).and_then(|node| outages.get(node)));
                let best = best.entry(Family::of(address)).or_insert(health);
                *best = health.max(*best);
            }

            let mut replaceable = BTreeSet::new();
            for (&address, node) in &dead {
                let Some(outage) = outages.get(node) else { continue };
                avoidance.endpoints.insert(address, (node.clone(), *outage));
                if best.get(&Family::of(address)) > Some(&Health::of(Some(outage))) {
                    replaceable.insert(address);
                    avoidance.replaceable.extend(ingress.iter().map(|own| (Some(*own), address)));
                    avoidance.replaceable.extend(is_for_all.then_some((None, address)));
                }
            }
            avoidance.avoided.extend(&replaceable);
            by_own_slices.insert(key, replaceable);
            addresses.extend(ingress);
            avoidance.by_service.insert(key.clone(), dead);
        }

        for (key, ingress, endpoints) in Self::services(options, cluster) {
            for endpoint in endpoints.iter().filter_map(|it| it.address).filter(|it| avoidance.avoided.contains(it)) {
                if by_own_slices.get(key).is_none_or(|replaceable| !replaceable.contains(&endpoint)) {
                    avoidance.replaceable.remove(&(None, endpoint));
                }
                for &address in ingress.iter().filter(|address| address.is_ipv4() == endpoint.is_ipv4()) {
                    if !avoidance.replaceable.contains(&(Some(address), endpoint)) {
                        avoidance.spared.insert((address, endpoint));
                    }
                }
            }
        }

        avoidance.addresses = (!is_for_all).then_some(addresses);
        avoidance
    }

    /// The Services whose connections avoid dead endpoints, with their load balancer's addresses and all their endpoints. A speaker has
    /// the slices of all Services, but only the objects of LoadBalancers.
    pub(crate) fn services<'a>(
        options: &Options,
        cluster: &'a Cluster,
    ) -> impl Iterator<Item = (&'a ObjectKey, &'a [IpAddr], &'a [Endpoint])> {
        cluster.endpoints.iter().filter_map(move |(key, endpoints)| {
            let service = cluster.services.get(key);
            let is_covered = match options.avoid_endpoints {
                AvoidanceScope::None => false,
                // With the policy `Local`, a node chooses among its own pods.
                AvoidanceScope::External => {
                    service?.is_ours(options.class.as_deref()) && service?.traffic_policy == TrafficPolicy::Cluster
                }
                AvoidanceScope::All => true,
            };
            is_covered.then_some((key, service.map_or(&[][..], |service| &service.ingress), endpoints.as_slice()))
        })
    }

    /// The avoided endpoints whose nodes answer no probe.
    pub fn silent(&self) -> impl Iterator<Item = IpAddr> {
        let is_silent = |endpoint: &IpAddr| matches!(self.outage(*endpoint), Some(Outage::Silent | Outage::Abandoned));
        self.avoided.iter().copied().filter(is_silent)
    }

    /// The endpoints whose connections are reset.
    pub fn abandoned(&self) -> impl Iterator<Item = IpAddr> {
        let endpoints = self.replaceable.iter().map(|(_, endpoint)| *endpoint);
        endpoints.filter(|endpoint| self.outage(*endpoint) == Some(Outage::Abandoned))
    }

    fn outage(&self, endpoint: IpAddr) -> Option<Outage> {
        self.endpoints.get(&endpoint).map(|(_, outage)| *outage)
    }

    /// The number of avoided endpoints on each node.
    pub fn nodes(&self) -> BTreeMap<&NodeName, usize> {
        let mut nodes = BTreeMap::new();
        for (node, _) in self.avoided.iter().filter_map(|address| self.endpoints.get(address)) {
            *nodes.entry(node).or_default() += 1;
        }
        nodes
    }

    /// Whether [`ends`](Self::ends) may hold for connections for which it did not hold `before`.
    pub fn ends_more_than(&self, before: &Self) -> bool {
        self.replaceable.iter().any(|connections @ (_, endpoint)| {
            let outage = self.outage(*endpoint);
            let is_new = outage != before.outage(*endpoint) || !before.replaceable.contains(connections);
            is_new && matches!(outage, Some(Outage::Silent | Outage::Abandoned))
        })
    }

    /// Whether the entry of a connection is deleted, so that kube-proxy chooses again at its next packet.
    pub fn ends(&self, connection: &Connection) -> bool {
        let Some(endpoint) = connection.endpoint else { return false };
        if [Some(connection.destination.ip()), None].iter().all(|to| !self.replaceable.contains(&(*to, endpoint))) {
            return false;
        }

        match self.outage(endpoint) {
            Some(Outage::Abandoned) => true,
            // The client has nothing to lose yet.
            Some(Outage::Silent) => !connection.has_reply,
            Some(Outage::Suspected | Outage::Booting | Outage::Lossy | Outage::Sick(_)) | None => false,
        }
    }
}

/// The endpoints of one Service whose nodes have an outage. Pod CIDRs would not do, since Calico's IPAM ignores them.
fn dead_endpoints(
    cluster: &Cluster,
    outages: &BTreeMap<NodeName, Outage>,
    endpoints: &[Endpoint],
    before: Option<&BTreeMap<IpAddr, NodeName>>,
) -> BTreeMap<IpAddr, NodeName> {
    let mut dead = before.cloned().unwrap_or_default();
    let mut living = Vec::new();
    for endpoint in endpoints {
        let Some(address) = endpoint.address else { continue };
        let has_address = |name: &&NodeName| {
            cluster.nodes.get(name.as_str()).is_some_and(|node| node.internal_ips.contains(&address))
        };
        let node = match endpoint.node.as_deref() {
            Some(name) => outages.get_key_value(name).map(|(name, _)| name),
            // The endpoints of API servers name no node.
            None => outages.keys().find(has_address),
        };
        match node {
            Some(node) => drop(dead.insert(address, node.clone())),
            None => living.push(address),
        }
    }

    // A pod on a living node may have got the address since.
    for address in living {
        dead.remove(&address);
    }
    dead.retain(|&address, node| match outages.get(node) {
        Some(Outage::Sick(family)) => {
            family.is_none_or(|family| family == Family::of(address)) && !cluster.is_address_of(node.as_str(), address)
        }
        outage => outage.is_some(),
    });
    dead
}

//! The endpoints that connections avoid or give up, from the outages of their nodes.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;

use ferrolb_gossip::NodeName;
use ferrolb_netfilter::connection::Connection;
use ferrolb_source::{Cluster, Endpoint, Family, ObjectKey, Service, TrafficPolicy};

use super::{AvoidanceScope, Options};
use crate::reachability::Outage;

/// The endpoints of the nodes that have an outage.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Avoidance {
    /// All these endpoints, each with its node and the outage.
    pub endpoints: BTreeMap<IpAddr, (NodeName, Outage)>,
    /// Those that new connections avoid: their Service has another.
    pub avoided: BTreeSet<IpAddr>,
    /// The addresses of their Services; `None`: connections to any address are concerned.
    pub addresses: Option<BTreeSet<IpAddr>>,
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

        let affected = addresses_with_outage(cluster, outages, before);
        let outage_of = |endpoint: &Endpoint| affected.get_key_value(&endpoint.address?);
        let mut addresses = before.addresses.clone().unwrap_or_default();
        for (_, service, endpoints) in Self::services(options, cluster) {
            let living = endpoints.iter().filter(|endpoint| endpoint.usable && outage_of(endpoint).is_none());
            let families: BTreeSet<Family> = living.filter_map(|endpoint| endpoint.family).collect();

            for (&address, &(node, outage)) in endpoints.iter().filter_map(outage_of) {
                avoidance.endpoints.insert(address, (node.clone(), *outage));
                addresses.extend(service.ingress.iter().copied());
                if families.contains(&Family::of(address)) {
                    avoidance.avoided.insert(address);
                }
            }
        }

        for (&address, &(node, outage)) in &affected {
            if before.endpoints.contains_key(&address) && !avoidance.endpoints.contains_key(&address) {
                avoidance.endpoints.insert(address, (node.clone(), *outage));
                avoidance.avoided.extend(before.avoided.get(&address));
            }
        }

        avoidance.addresses = (options.avoid_endpoints != AvoidanceScope::All).then_some(addresses);
        avoidance
    }

    /// The Services whose connections avoid dead endpoints, with all their endpoints.
    pub(crate) fn services<'a>(
        options: &Options,
        cluster: &'a Cluster,
    ) -> impl Iterator<Item = (&'a ObjectKey, &'a Service, &'a [Endpoint])> {
        cluster.services.iter().filter_map(move |(key, service)| {
            let is_covered = match options.avoid_endpoints {
                AvoidanceScope::None => false,
                // With the policy `Local`, a node chooses among its own pods.
                AvoidanceScope::External => {
                    service.is_ours(options.class.as_deref()) && service.traffic_policy == TrafficPolicy::Cluster
                }
                AvoidanceScope::All => true,
            };
            if !is_covered {
                return None;
            }
            Some((key, &**service, cluster.endpoints.get(key)?.as_slice()))
        })
    }

    /// The endpoints with this outage.
    pub fn with_outage(&self, outage: Outage) -> impl Iterator<Item = IpAddr> {
        self.endpoints.iter().filter(move |(_, (_, own))| *own == outage).map(|(address, _)| *address)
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
        let mut endpoints = self.with_outage(Outage::Silent).chain(self.with_outage(Outage::Abandoned));
        endpoints.any(|address| {
            self.endpoints.get(&address) != before.endpoints.get(&address)
                || (self.avoided.contains(&address) && !before.avoided.contains(&address))
        })
    }

    /// Whether the entry of a connection is deleted, so that kube-proxy chooses again at its next packet.
    pub fn ends(&self, connection: &Connection) -> bool {
        let Some(endpoint) = connection.endpoint else { return false };
        if self.addresses.as_ref().is_some_and(|addresses| !addresses.contains(&connection.destination.ip())) {
            return false;
        }

        match self.endpoints.get(&endpoint) {
            Some((_, Outage::Abandoned)) => true,
            // The client has nothing to lose yet.
            Some((_, Outage::Silent)) => !connection.has_reply && self.avoided.contains(&endpoint),
            Some((_, Outage::Suspected | Outage::Booting)) | None => false,
        }
    }
}

/// The addresses of the nodes with an outage, and of their endpoints. Pod CIDRs would not do, since Calico's IPAM ignores them.
fn addresses_with_outage<'a>(
    cluster: &Cluster,
    outages: &'a BTreeMap<NodeName, Outage>,
    before: &Avoidance,
) -> BTreeMap<IpAddr, (&'a NodeName, &'a Outage)> {
    let mut addresses = BTreeMap::new();
    for (address, (name, _)) in &before.endpoints {
        addresses.extend(outages.get_key_value(name).map(|outage| (*address, outage)));
    }

    // The endpoints of API servers name no node.
    for (name, outage) in outages {
        let Some(node) = cluster.nodes.get(name.as_str()) else { continue };
        addresses.extend(node.internal_ips.iter().map(|address| (*address, (name, outage))));
    }

    let endpoints = || cluster.endpoints.values().flat_map(|endpoints| endpoints.iter());
    for endpoint in endpoints() {
        let outage = endpoint.node.as_deref().and_then(|name| outages.get_key_value(name));
        addresses.extend(endpoint.address.zip(outage));
    }

    // A pod on a living node may have got the address since.
    for endpoint in endpoints() {
        if let (Some(address), Some(name)) = (endpoint.address, endpoint.node.as_deref())
            && !outages.contains_key(name)
        {
            addresses.remove(&address);
        }
    }
    addresses
}

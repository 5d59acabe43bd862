//! The endpoints that connections avoid or give up, from the outages of their nodes.
//!
//! Each Service is judged by its own EndpointSlices, since those of another may name any address. Only an endpoint that this node's
//! kube-proxy chooses replaces another. The choices are always those of the policy `Cluster`: with `Local`, only the connections of pods
//! and nodes reach other nodes, and kube-proxy treats those so.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::time::Instant;

use ferrolb_gossip::NodeName;
use ferrolb_netfilter::connection::Connection;
use ferrolb_source::{Choices, Cluster, Endpoint, Family, KubeProxy, ObjectKey, TrafficPolicy};

use super::outage::Outage;
use super::resets::{AffectedService, Choice, Clients, ResetTimers, reset_after};
use super::{AvoidanceScope, Options};

/// The endpoints of the nodes that have an outage.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Avoidance {
    /// All these endpoints, each with its node and the outage.
    pub endpoints: BTreeMap<IpAddr, (NodeName, Outage)>,
    /// Those that new connections avoid: kube-proxy has a better choice for their Service.
    pub avoided: BTreeSet<IpAddr>,
    /// The exceptions: the address of a Service, and an avoided endpoint that lives by its slices, or is all that it has.
    pub spared: BTreeSet<(IpAddr, IpAddr)>,
    /// The endpoints of each Service, with their nodes.
    pub by_service: BTreeMap<ObjectKey, BTreeMap<IpAddr, NodeName>>,
    /// The connections that have another endpoint to go to.
    replaceable: BTreeSet<Choice>,
    /// Those of them that are reset.
    resets: BTreeMap<Choice, Clients>,
    timers: ResetTimers,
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
            Some(Outage::Lossy | Outage::Sick(_) | Outage::Unrouted(_)) => Self::Sick,
            Some(Outage::Suspected | Outage::Silent | Outage::Abandoned | Outage::GivenUp | Outage::Booting) => {
                Self::Dead
            }
        }
    }
}

impl Avoidance {
    /// The avoidance on the node `me`, in a cluster with these outages.
    ///
    /// An endpoint still counts if it is no longer ready, or only known from `before`: kube-proxy may learn of that later than the
    /// speaker, and leaves its connections.
    pub fn new(
        now: Instant,
        me: &NodeName,
        options: &Options,
        cluster: &Cluster,
        outages: &BTreeMap<NodeName, Outage>,
        before: &Self,
    ) -> Self {
        let mut avoidance = Self::default();
        if outages.is_empty() {
            return avoidance;
        }

        let is_for_all = options.avoid_endpoints == AvoidanceScope::All;
        let proxy = KubeProxy::on(cluster, me.as_str());
        let mut addresses = BTreeSet::new();
        let mut by_own_slices = BTreeMap::new();
        for (key, ingress, endpoints) in Self::services(options, cluster) {
            let dead = dead_endpoints(cluster, outages, endpoints, before.by_service.get(key));
            if dead.is_empty() {
                continue;
            }

            let choices = proxy.choices(endpoints, TrafficPolicy::Cluster);
            let best = best_by_port(&choices, |address| Health::of(dead.get(&address).and_then(|it| outages.get(it))));
            let listed: BTreeMap<IpAddr, &Endpoint> =
                endpoints.iter().filter_map(|endpoint| Some((endpoint.address?, endpoint))).collect();

            let mut replaceable = BTreeSet::new();
            for (&address, node) in &dead {
                let Some(outage) = outages.get(node) else { continue };
                avoidance.endpoints.insert(address, (node.clone(), outage.clone()));

                // The rules know no ports, so one port with a better choice is enough. At the others, kube-proxy's choice stands in the end.
                let listed = listed.get(&address).filter(|endpoint| !endpoint.ports.is_empty());
                let has_port = |port: &str| listed.is_none_or(|endpoint| endpoint.ports.iter().any(|own| own == port));
                if best.iter().any(|&(family, port, best)| {
                    family == Family::of(address) && has_port(port) && best > Health::of(Some(outage))
                }) {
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
        avoidance.add_resets(now, proxy, options, cluster, outages, &before.timers);
        avoidance
    }

    /// Finds the connections that are reset. Where Services share an address or an endpoint, the most patient one decides.
    fn add_resets(
        &mut self,
        now: Instant,
        proxy: KubeProxy<'_>,
        options: &Options,
        cluster: &Cluster,
        outages: &BTreeMap<NodeName, Outage>,
        before: &ResetTimers,
    ) {
        let Some(delay) = reset_after(options.reset_after) else { return };
        let mut resets: BTreeMap<Choice, Option<Clients>> = BTreeMap::new();
        for (key, ingress, endpoints) in Self::services(options, cluster) {
            let Some(dead) = self.by_service.get(key) else { continue };
            let has_session_affinity = cluster.services.get(key).is_some_and(|service| service.has_session_affinity);
            let choices = proxy.choices(endpoints, TrafficPolicy::Cluster);
            let service = AffectedService { key, endpoints, choices, dead, has_session_affinity };
            self.timers.follow(before, &service, now + delay);

            let due = self.timers.clients(now, &service, outages);
            for &endpoint in dead.keys() {
                let own = due.get(&endpoint).copied();
                let addresses = ingress.iter().copied().filter(|address| address.is_ipv4() == endpoint.is_ipv4());
                for destination in addresses.map(Some).chain([None]) {
                    let clients = resets.entry((destination, endpoint)).or_insert(own);
                    *clients = own.min(*clients);
                }
            }
        }

        for (choice, clients) in resets {
            if let Some(clients) = clients.filter(|_| self.replaceable.contains(&choice)) {
                self.resets.insert(choice, clients);
            }
        }
    }

    /// The time after `now` at which more connections may be reset, although no input has changed.
    pub fn next_deadline(&self, now: Instant) -> Option<Instant> {
        self.timers.next_deadline(now)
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
        self.avoided.iter().copied().filter(|endpoint| self.is_silent(*endpoint))
    }

    /// The connections that are reset when their client sends, by destination (`None`: any) and endpoint.
    pub fn abandoned(&self) -> impl Iterator<Item = (Option<IpAddr>, IpAddr)> {
        self.resets.keys().copied()
    }

    fn is_silent(&self, endpoint: IpAddr) -> bool {
        matches!(self.endpoints.get(&endpoint), Some((_, Outage::Silent | Outage::Abandoned | Outage::GivenUp)))
    }

    /// The number of avoided endpoints on each node, apart from some `exceptions`.
    pub fn nodes(&self, exceptions: &BTreeSet<IpAddr>) -> BTreeMap<&NodeName, usize> {
        let mut nodes = BTreeMap::new();
        for (node, _) in self.avoided.difference(exceptions).filter_map(|address| self.endpoints.get(address)) {
            *nodes.entry(node).or_default() += 1;
        }
        nodes
    }

    /// Whether [`ends`](Self::ends) may hold for connections for which it did not hold `before`.
    pub fn ends_more_than(&self, before: &Self) -> bool {
        let is_newly_silent = |choice @ &(_, endpoint): &Choice| {
            self.is_silent(endpoint) && !(before.is_silent(endpoint) && before.replaceable.contains(choice))
        };
        self.replaceable.iter().any(is_newly_silent)
            || self.resets.iter().any(|(choice, clients)| before.resets.get(choice) < Some(clients))
    }

    /// Whether the entry of a connection is deleted at once, so that kube-proxy chooses again at its next packet.
    pub fn ends(&self, connection: &Connection) -> bool {
        choices(connection).any(|choice @ (_, endpoint)| {
            // Without a reply, the client has nothing to lose yet.
            let is_unanswered = !connection.has_reply && self.is_silent(endpoint) && self.replaceable.contains(&choice);
            is_unanswered || self.resets.get(&choice) == Some(&Clients::All)
        })
    }

    /// Whether a connection ends when its client sends.
    pub fn ends_if_sending(&self, connection: &Connection) -> bool {
        choices(connection).any(|choice| self.resets.contains_key(&choice))
    }
}

/// The best health among the choices of each family and port.
fn best_by_port<'a>(choices: &Choices<'a>, health: impl Fn(IpAddr) -> Health) -> Vec<(Family, &'a str, Health)> {
    let mut best = Vec::new();
    for (&(family, port), endpoints) in choices {
        let addresses = endpoints.iter().filter_map(|endpoint| endpoint.address);
        best.extend(addresses.map(&health).max().map(|health| (family, port, health)));
    }
    best
}

/// The keys under which a connection may be listed.
fn choices(connection: &Connection) -> impl Iterator<Item = Choice> {
    let destination = connection.destination.ip();
    connection.endpoint.into_iter().flat_map(move |endpoint| [(Some(destination), endpoint), (None, endpoint)])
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
        Some(Outage::Unrouted(pods)) => pods.contains(&address),
        outage => outage.is_some(),
    });
    dead
}

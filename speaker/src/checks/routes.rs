//! The check of the routes to pods and to distant clients. It sends no packet, so it works on every data plane.
//!
//! In some networks the routers know the pods, and some have no router. So a route is missed only if another member has it. Pods are found
//! by podCIDRs and by endpoints, since some network plugins ignore the former.

use std::collections::{BTreeMap, BTreeSet};
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};
use std::sync::Arc;

use ferrolb_fib::links::Links;
use ferrolb_fib::routes::MatchedRoute;
use ferrolb_gossip::{Facts, ImpairmentCause, Scope, View};
use ferrolb_source::Cluster;
use ipnet::IpNet;

use super::report::{Report, other_facts};

/// Addresses whose routes stand for those to distant clients (AS112, RFC 7534). No list of bogons has them, and nothing is sent to them.
const FAR: [IpAddr; 2] =
    [IpAddr::V4(Ipv4Addr::new(192, 175, 48, 1)), IpAddr::V6(Ipv6Addr::new(0x2620, 0x4f, 0x8000, 0, 0, 0, 0, 1))];
/// Host bits of a block of endpoints, for which one of them stands. That is the size of Calico's blocks.
const BLOCK_BITS: u8 = 6;
/// Samples of each kind that are looked up in a round.
const LOOKUPS: usize = 2;

/// The state machine.
#[derive(Debug, Default)]
pub(super) struct Routes {
    /// In order, each with its route.
    samples: Vec<(Sample, Route)>,
    pod_cidrs: BTreeSet<IpNet>,
    /// The first address of each Node.
    node_addresses: BTreeMap<String, IpAddr>,
    rounds: usize,
}

/// An address of the pods of another node.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
struct Sample {
    family: Scope,
    is_endpoint: bool,
    node: Arc<str>,
    address: IpAddr,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Route {
    /// A route that was made for pods.
    ToPods(IpNet),
    /// The route to a network of hosts, or to this node's own containers. An EndpointSlice may name any address.
    Other,
    /// No route, or the default route.
    Missing,
}

/// The kernel's choice of a route.
pub(super) type LookUp<'a> = &'a dyn Fn(IpAddr) -> Option<MatchedRoute>;

impl Routes {
    /// Follows the Nodes and endpoints.
    pub(super) fn set_cluster(&mut self, me: &str, cluster: &Cluster, links: &Links, look_up: LookUp<'_>) {
        self.pod_cidrs = cluster.nodes.values().flat_map(|node| &node.pod_cidrs).copied().collect();
        self.node_addresses.clear();
        let mut blocks = BTreeMap::new();
        for (name, node) in &cluster.nodes {
            if let Some(address) = node.addresses().next() {
                self.node_addresses.insert(name.clone(), address);
            }
            for network in &node.pod_cidrs {
                blocks.extend(network.hosts().nth(1).map(|address| ((false, name.as_str(), *network), address)));
            }
        }
        for endpoint in cluster.endpoints.values().flat_map(|all| all.iter()).filter(|endpoint| endpoint.usable) {
            let (Some(name), Some(address)) = (endpoint.node.as_deref(), endpoint.address) else { continue };
            if cluster.nodes.get(name).is_some_and(|node| node.addresses().all(|own| own != address)) {
                let block = IpNet::new_assert(address, IpNet::from(address).prefix_len() - BLOCK_BITS).trunc();
                blocks.insert((true, name, block), address);
            }
        }

        let known: BTreeMap<Sample, Route> = self.samples.drain(..).collect();
        for ((is_endpoint, node, _), address) in blocks.into_iter().filter(|((_, node, _), _)| *node != me) {
            let sample = Sample { family: Scope::family_of(address), is_endpoint, node: node.into(), address };
            let route = known.get(&sample).copied().unwrap_or_else(|| sample.route(cluster, links, look_up));
            self.samples.push((sample, route));
        }
        self.samples.sort_by(|one, other| one.0.cmp(&other.0));
    }

    /// Looks up some samples in turn, and all if one has changed.
    pub(super) fn refresh(&mut self, cluster: &Cluster, links: &Links, look_up: LookUp<'_>) {
        self.rounds = self.rounds.wrapping_add(LOOKUPS);
        let kinds = self.samples.chunk_by(|(a, _), (b, _)| (a.family, a.is_endpoint) == (b.family, b.is_endpoint));
        let mut turns = kinds.flat_map(|kind| kind.iter().cycle().skip(self.rounds % kind.len()).take(LOOKUPS));
        if turns.any(|(sample, route)| sample.route(cluster, links, look_up) != *route) {
            for (sample, route) in &mut self.samples {
                *route = sample.route(cluster, links, look_up);
            }
        }
    }

    /// The routes to the pods of each node. Where one leads to its podCIDR, endpoints add none.
    pub(super) fn to_pods(&self, family: Scope) -> BTreeMap<&str, Vec<IpNet>> {
        let mut routes = BTreeMap::<&str, Vec<IpNet>>::new();
        let mut with_pod_cidr = BTreeSet::new();
        for (sample, route) in self.samples.iter().filter(|(sample, _)| sample.family == family) {
            let Route::ToPods(prefix) = route else { continue };
            if !sample.is_endpoint && self.pod_cidrs.contains(prefix) {
                with_pod_cidr.insert(&sample.node);
            } else if !sample.is_endpoint || with_pod_cidr.contains(&sample.node) {
                continue;
            }
            routes.entry(&sample.node).or_default().push(*prefix);
        }
        routes
    }

    /// Adds the results in these families.
    pub(super) fn report(&self, families: &BTreeSet<Scope>, view: &View, look_up: LookUp<'_>, report: &mut Report) {
        for far in FAR {
            let family = Scope::family_of(far);
            if families.contains(&family) {
                report.compare((ImpairmentCause::NO_DEFAULT_ROUTE, family), look_up(far).is_some(), view);
                self.report_pods(family, view, report);
            }
        }
    }

    fn report_pods(&self, family: Scope, view: &View, report: &mut Report) {
        let check = (ImpairmentCause::NO_POD_ROUTES, family);
        let of_others = other_facts(view).flat_map(|facts| &facts.pod_routes);
        let of_others: BTreeSet<&IpNet> = of_others.filter(|prefix| family.contains(prefix.addr())).collect();
        // A tenant may write endpoints. They prove nothing where the network plugin follows the podCIDRs.
        let has_pod_cidrs = !of_others.is_empty() && of_others.iter().all(|prefix| self.pod_cidrs.contains(prefix));

        let mut samples = self.samples.iter().filter(|(sample, _)| sample.family == family);
        let mut routed = BTreeMap::new();
        for (sample, route) in samples.clone().filter(|(sample, _)| !(has_pod_cidrs && sample.is_endpoint)) {
            if let Route::ToPods(prefix) = route {
                routed.entry(&sample.node).or_insert(*prefix);
            }
        }

        if !routed.is_empty() {
            // Of two, one leads to a third node for every reader.
            report.pod_routes.extend(routed.values().take(2));
            report.passes.insert(check);
            for (sample, _) in samples.filter(|(sample, route)| sample.is_endpoint && *route == Route::Missing) {
                if !routed.contains_key(&sample.node) {
                    report.unrouted_nodes.insert(Arc::clone(&sample.node));
                }
            }
            return;
        }

        if of_others.is_empty() {
            return;
        }

        // A route that all nodes lack is the fault of the pods' node. Two members have no third that could tell.
        let is_missed = samples.any(|(sample, route)| {
            let is_of_only_peer =
                view.members.len() == 2 && view.facts.get(&*sample.node).is_some_and(|it| !it.draining);
            other_facts(view).any(|facts| self.shows_route(facts, sample, view.me.name.as_str()))
                || is_of_only_peer && sample.is_endpoint && *route == Route::Missing
        });
        let results = if is_missed { &mut report.failures } else { &mut report.passes };
        results.insert(check);
    }

    /// Whether a member has a route to a sample that this node needs too. A route within another subnet shows nothing, since this node's
    /// router may know the pods.
    fn shows_route(&self, facts: &Facts, sample: &Sample, me: &str) -> bool {
        if !facts.pod_routes.iter().any(|prefix| prefix.contains(&sample.address)) {
            return false;
        }

        let (Some(own), Some(other)) = (self.node_addresses.get(me), self.node_addresses.get(&*sample.node)) else {
            return true;
        };
        !facts.subnets.iter().flatten().any(|subnet| subnet.contains(other) && !subnet.contains(own))
    }
}

impl Sample {
    fn route(&self, cluster: &Cluster, links: &Links, look_up: LookUp<'_>) -> Route {
        let Some(route) = look_up(self.address).filter(|route| route.prefix.prefix_len() > 0) else {
            return Route::Missing;
        };

        let node = cluster.nodes.get(&*self.node);
        let covers_node = node.is_some_and(|node| node.addresses().any(|own| route.prefix.contains(&own)));
        let is_on_link =
            !route.has_gateway && route.links.iter().filter_map(|index| links.get(*index)).any(|it| it.arp);
        if covers_node || self.is_endpoint && is_on_link { Route::Other } else { Route::ToPods(route.prefix) }
    }
}

#[cfg(test)]
#[path = "routes_tests.rs"]
mod tests;

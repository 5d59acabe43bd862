//! The check of the routes to pods and to distant clients. It sends no packet, so it works on every data plane.
//!
//! A node needs no routes to pods if its router has them, and no default route if all clients are on its links. So the lack of a route is a
//! failure only if another member has that route. The check looks up *samples*: an address of each podCIDR, and some endpoints, since
//! some network plugins ignore podCIDRs.

use std::collections::{BTreeMap, BTreeSet};
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};
use std::sync::Arc;

use ferrolb_fib::links::Links;
use ferrolb_gossip::{Facts, ImpairmentCause, Scope, View};
use ferrolb_source::Cluster;
use ipnet::IpNet;

use super::inputs::LookUp;
use super::report::{CheckReport, other_facts};

/// Addresses whose routes stand for those to distant clients (AS112, RFC 7534). No list of bogons has them, and nothing is sent to them.
const FAR: [IpAddr; 2] =
    [IpAddr::V4(Ipv4Addr::new(192, 175, 48, 1)), IpAddr::V6(Ipv6Addr::new(0x2620, 0x4f, 0x8000, 0, 0, 0, 0, 1))];
/// Host bits of a block, which is the size that Calico uses. One endpoint is the sample for all endpoints in its block.
const BLOCK_BITS: u8 = 6;
/// Samples of each kind that are looked up in a round.
const LOOKUPS: usize = 2;

/// The last known routes to the pods of the other nodes.
#[derive(Debug, Default)]
pub(super) struct Routes {
    /// The samples in order, each with its route.
    samples: Vec<(Sample, Route)>,
    pod_cidrs: BTreeSet<IpNet>,
    /// The first address of each Node.
    node_addresses: BTreeMap<String, IpAddr>,
    /// Chooses the samples of the next round.
    turn: usize,
}

/// An address of the pods of another node.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
struct Sample {
    family: Scope,
    /// Whether the address is that of an endpoint. Otherwise it is of a podCIDR.
    is_endpoint: bool,
    node: Arc<str>,
    address: IpAddr,
}

/// The kind of route that leads to a sample.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Route {
    /// A route that was made for pods.
    ToPods(IpNet),
    /// The route to a network of hosts, or to this node's own containers. An EndpointSlice may name any address.
    Other,
    /// No route, or the default route.
    Missing,
}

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
        self.turn = self.turn.wrapping_add(LOOKUPS);
        let kinds = self.samples.chunk_by(|(a, _), (b, _)| (a.family, a.is_endpoint) == (b.family, b.is_endpoint));
        let mut turns = kinds.flat_map(|kind| kind.iter().cycle().skip(self.turn % kind.len()).take(LOOKUPS));
        if turns.any(|(sample, route)| sample.route(cluster, links, look_up) != *route) {
            for (sample, route) in &mut self.samples {
                *route = sample.route(cluster, links, look_up);
            }
        }
    }

    /// The routes to the pods of each node. The routes to its endpoints count only if no route leads to its podCIDR.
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
    pub(super) fn report(
        &self,
        families: &BTreeSet<Scope>,
        view: &View,
        look_up: LookUp<'_>,
        report: &mut CheckReport,
    ) {
        for far in FAR {
            let family = Scope::family_of(far);
            if families.contains(&family) {
                report.compare((ImpairmentCause::NO_DEFAULT_ROUTE, family), look_up(far).is_some(), view);
                self.report_pods(family, view, report);
            }
        }
    }

    fn report_pods(&self, family: Scope, view: &View, report: &mut CheckReport) {
        let check = (ImpairmentCause::NO_POD_ROUTES, family);
        let of_others = other_facts(view).flat_map(|facts| &facts.pod_routes);
        let of_others: BTreeSet<&IpNet> = of_others.filter(|prefix| family.contains(prefix.addr())).collect();
        // A tenant may write any address into its endpoints. So they are ignored where the others' routes show that podCIDRs are in use.
        let has_pod_cidrs = !of_others.is_empty() && of_others.iter().all(|prefix| self.pod_cidrs.contains(prefix));

        let mut samples = self.samples.iter().filter(|(sample, _)| sample.family == family);
        let mut routed = BTreeMap::new();
        for (sample, route) in samples.clone().filter(|(sample, _)| !(has_pod_cidrs && sample.is_endpoint)) {
            if let Route::ToPods(prefix) = route {
                routed.entry(&sample.node).or_insert(*prefix);
            }
        }

        if !routed.is_empty() {
            // Publish two routes, so that each other node finds one that does not lead to its own pods.
            report.pod_routes.extend(routed.values().take(2));
            report.passes.insert(check);
            for (sample, _) in samples.filter(|(sample, route)| sample.is_endpoint && *route == Route::Missing) {
                if !routed.contains_key(&sample.node) {
                    report.unrouted_nodes.insert(Arc::clone(&sample.node));
                }
            }
            return;
        }

        // No node has routes to pods, so the routers know them.
        if of_others.is_empty() {
            return;
        }

        // This node has no route to any pod. It fails if another member has a route that this node lacks: if all members lack a route,
        // the node with those pods is at fault. With two members there is no third one to compare with, so the missing route suffices.
        let is_missed = samples.any(|(sample, route)| {
            let is_of_only_peer =
                view.members.len() == 2 && view.facts.get(&*sample.node).is_some_and(|it| !it.draining);
            other_facts(view).any(|facts| self.shows_route(facts, sample, view.me.name.as_str()))
                || is_of_only_peer && sample.is_endpoint && *route == Route::Missing
        });
        let results = if is_missed { &mut report.failures } else { &mut report.passes };
        results.insert(check);
    }

    /// Whether a member has a route to a sample that this node needs too. A route between two nodes of another subnet does not count,
    /// since this node may reach those pods through its router.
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

//! The check of the routes to pods and to distant clients. It sends no packet, so it works on every data plane.
//!
//! A node needs no routes to pods if its router has them, and no default route if all clients are on its links. So the lack of a route is a
//! failure only if another member has that route.

use std::collections::{BTreeMap, BTreeSet};
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};
use std::sync::Arc;

use ferrolb_fib::links::Link;
use ferrolb_gossip::{Facts, ImpairmentCause, Scope, View};
use ipnet::IpNet;

use super::inputs::RoundInputs;
use super::report::{CheckReport, PodsByNode, other_facts};
use super::route_samples::{Route, RouteSamples, Sample, SampleKind};

/// Addresses whose routes stand for those to distant clients (AS112, RFC 7534). No list of bogons has them, and nothing is sent to them.
const FAR: [IpAddr; 2] =
    [IpAddr::V4(Ipv4Addr::new(192, 175, 48, 1)), IpAddr::V6(Ipv6Addr::new(0x2620, 0x4f, 0x8000, 0, 0, 0, 0, 1))];

/// The last known routes to the pods of the other nodes.
#[derive(Debug, Default)]
pub(super) struct Routes {
    samples: RouteSamples,
    pod_cidrs: BTreeSet<IpNet>,
    /// The first address of each Node.
    node_addresses: BTreeMap<String, IpAddr>,
}

impl Routes {
    /// Follows the Nodes and endpoints.
    pub(super) fn set_cluster(&mut self, inputs: RoundInputs<'_>) {
        let nodes = &inputs.cluster.nodes;
        self.pod_cidrs = nodes.values().flat_map(|node| &node.pod_cidrs).copied().collect();
        self.node_addresses =
            nodes.iter().filter_map(|(name, node)| Some((name.clone(), node.addresses().next()?))).collect();
        self.samples.follow(inputs);
    }

    /// Follows the routes and the members' tunnel addresses.
    pub(super) fn refresh(&mut self, inputs: RoundInputs<'_>) {
        self.samples.refresh(inputs);
    }

    /// The routes to the pods of each node. The other samples count only if no route leads to its podCIDR.
    pub(super) fn to_pods(&self, family: Scope) -> BTreeMap<&str, Vec<IpNet>> {
        let mut routes = BTreeMap::<&str, Vec<IpNet>>::new();
        let mut with_pod_cidr = BTreeSet::new();
        for (sample, route) in self.samples.of(family) {
            let Route::ToPods { prefix, .. } = route else { continue };
            let is_of_pod_cidr = sample.kind == SampleKind::PodCidr;
            if is_of_pod_cidr && self.pod_cidrs.contains(prefix) {
                with_pod_cidr.insert(&sample.node);
            } else if is_of_pod_cidr || with_pod_cidr.contains(&sample.node) {
                continue;
            }
            routes.entry(&sample.node).or_default().push(*prefix);
        }
        routes
    }

    /// The nodes for whose pods this node has a route to a router.
    pub(super) fn via_router(&self, family: Scope) -> BTreeSet<&str> {
        let routed =
            self.samples.of(family).filter(|(_, route)| matches!(route, Route::ToPods { via_router: true, .. }));
        routed.map(|(sample, _)| &*sample.node).collect()
    }

    /// The nodes whose endpoints only routers can deliver, each with the routes to its pods. Those are none in a cluster without tunnels
    /// that leaves all pods of other subnets to the default route.
    pub(super) fn behind_routers(&self, family: Scope, inputs: RoundInputs<'_>) -> BTreeMap<&str, Vec<IpNet>> {
        let mut routed = self.to_pods(family);
        let has_tunnels = inputs.view.facts.values().any(|facts| !facts.tunnel_addresses.is_empty());
        let uses_default = !has_tunnels && routed.keys().all(|name| self.is_neighbour(name, inputs));

        let mut found = BTreeMap::new();
        for (sample, route) in self.samples.of(family).filter(|(sample, _)| sample.kind == SampleKind::Endpoint) {
            let name = &*sample.node;
            match route {
                Route::ToPods { via_router: true, .. } => found.extend(routed.remove_entry(name)),
                Route::Missing if uses_default && !self.is_neighbour(name, inputs) => {
                    found.insert(name, Vec::new());
                }
                Route::ToPods { .. } | Route::Missing | Route::Other => {}
            }
        }
        found
    }

    fn is_neighbour(&self, name: &str, inputs: RoundInputs<'_>) -> bool {
        self.node_addresses.get(name).is_some_and(|address| inputs.links.to_neighbour(*address).is_some())
    }

    /// The tunnels that lead to pods, each with this node's address in it. Flannel and Calico give a tunnel a single address, and an
    /// uplink has the Node's address or a subnet.
    pub(super) fn tunnels<'a>(&self, family: Scope, inputs: RoundInputs<'a>) -> Vec<(&'a Link, IpAddr)> {
        let mut indexes = BTreeSet::new();
        for (_, route) in self.samples.of(family) {
            if let Route::ToPods { link: Some(index), .. } = route {
                indexes.insert(*index);
            }
        }

        let me = inputs.view.me.name.as_str();
        let mut tunnels = Vec::new();
        for link in indexes.into_iter().filter_map(|index| inputs.links.get(index)) {
            if link.subnets().next().is_none()
                && !link.addresses.iter().any(|own| inputs.cluster.is_address_of(me, own.addr()))
            {
                let single = link
                    .addresses
                    .iter()
                    .find(|own| own.prefix_len() == own.max_prefix_len() && family.contains(own.addr()));
                tunnels.extend(single.map(|own| (link, own.addr())));
            }
        }
        tunnels
    }

    /// The nodes whose tunnel addresses have no route. Their pods may answer, but they get no answer from the pods of this node.
    pub(super) fn without_way_back(&self, family: Scope) -> BTreeSet<&str> {
        let tunnels = self.samples.of(family).filter(|(sample, _)| sample.kind == SampleKind::TunnelAddress);
        tunnels.filter(|(_, route)| **route == Route::Missing).map(|(sample, _)| &*sample.node).collect()
    }

    /// The pods that have no route although they should, by namespace.
    ///
    /// The cluster must use routes to pods. Those of a node in another subnet may be left to the routers, unless this node has such routes
    /// into other subnets too.
    pub(super) fn unrouted(
        &self,
        families: &BTreeSet<Scope>,
        inputs: RoundInputs<'_>,
    ) -> BTreeMap<Arc<str>, PodsByNode> {
        let mut found = BTreeMap::<_, PodsByNode>::new();
        for &family in families.iter().filter(|_| self.samples.unrouted().next().is_some()) {
            let routed = self.to_pods(family);
            let of_others = routes_of_others(family, inputs.view);
            if routed.is_empty() && of_others.is_empty() {
                continue;
            }
            let is_neighbour = |name: &str| self.is_neighbour(name, inputs);
            let crosses_routers = routed.keys().any(|name| !is_neighbour(name));
            let has_pod_cidrs = self.are_pod_cidrs(&of_others);

            for (namespace, name, pod) in self.samples.unrouted().filter(|(.., pod)| family.contains(*pod)) {
                let pod_cidrs = inputs.cluster.nodes.get(name).map_or_default(|node| &node.pod_cidrs[..]);
                let is_plausible = !has_pod_cidrs || pod_cidrs.iter().any(|network| network.contains(&pod));
                if is_plausible && (crosses_routers || is_neighbour(name)) {
                    found.entry(Arc::clone(namespace)).or_default().entry(name.into()).or_default().insert(pod);
                }
            }
        }
        found
    }

    /// Whether some routes show that podCIDRs are in use. A tenant may write any address into its endpoints, which then count less.
    fn are_pod_cidrs(&self, routes: &BTreeSet<&IpNet>) -> bool {
        !routes.is_empty() && routes.iter().all(|prefix| self.pod_cidrs.contains(prefix))
    }

    /// Adds the results in these families.
    pub(super) fn report(&self, families: &BTreeSet<Scope>, inputs: RoundInputs<'_>, report: &mut CheckReport) {
        let RoundInputs { view, look_up, .. } = inputs;
        for far in FAR {
            let family = Scope::family_of(far);
            if families.contains(&family) {
                let has_default_route = look_up(far).is_some();
                report.compare((ImpairmentCause::NO_DEFAULT_ROUTE, family), has_default_route, view);
                report.tunnel_addresses.extend(self.tunnels(family, inputs).into_iter().map(|(_, address)| address));

                // A node's own block leads to its pods' bridge, or into a blackhole.
                let is_own_block = |block: &IpNet| match look_up(block.addr()) {
                    Some(route) => !route.has_gateway && block.contains(&route.prefix),
                    None => has_default_route,
                };
                self.report_pods(family, view, is_own_block, report);
            }
        }
    }

    fn report_pods(&self, family: Scope, view: &View, is_own_block: impl Fn(&IpNet) -> bool, report: &mut CheckReport) {
        let check = (ImpairmentCause::NO_POD_ROUTES, family);
        let of_others = routes_of_others(family, view);
        let has_pod_cidrs = self.are_pod_cidrs(&of_others);
        let is_endpoint = |sample: &Sample| sample.kind == SampleKind::Endpoint;

        let mut samples = self.samples.of(family);
        let mut routed = BTreeMap::new();
        for (sample, route) in samples.clone().filter(|(sample, _)| !(has_pod_cidrs && is_endpoint(sample))) {
            if let Route::ToPods { prefix, .. } = route {
                routed.entry(&sample.node).or_insert(*prefix);
            }
        }

        if !routed.is_empty() {
            // Publish two routes, so that each other node finds one that does not lead to its own pods.
            report.pod_routes.extend(routed.values().take(2));
            report.passes.insert(check);
            for (sample, _) in samples.filter(|(sample, route)| is_endpoint(sample) && **route == Route::Missing) {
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
        // A route to this node's own block shows nothing, although other nodes may have borrowed addresses from it.
        let own_blocks: Vec<&IpNet> = of_others.into_iter().filter(|prefix| is_own_block(prefix)).collect();
        let is_missed = samples.any(|(sample, route)| {
            let is_of_only_peer =
                view.members.len() == 2 && view.facts.get(&*sample.node).is_some_and(|it| !it.draining);
            let is_lent = own_blocks.iter().any(|block| block.contains(&sample.address));
            !is_lent && other_facts(view).any(|facts| self.shows_route(facts, sample, view.me.name.as_str()))
                || is_of_only_peer && is_endpoint(sample) && *route == Route::Missing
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

/// The routes to pods that the other members publish in a family.
fn routes_of_others(family: Scope, view: &View) -> BTreeSet<&IpNet> {
    other_facts(view).flat_map(|facts| &facts.pod_routes).filter(|prefix| family.contains(prefix.addr())).collect()
}

#[cfg(test)]
#[path = "routes_tests.rs"]
mod tests;

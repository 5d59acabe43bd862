//! The kernel's routes to the pods of the other nodes, as far as *samples* show them: an address of each podCIDR, the tunnel addresses
//! that the members publish, and an endpoint behind each route. Calico ignores podCIDRs. It gives a node several blocks, and lends it single
//! addresses of other nodes' blocks.
//!
//! A cluster may have 100,000 endpoints that change all the time. So the samples follow only the differences: each counts the endpoints
//! that it stands for, and goes with the last of them.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::sync::Arc;

use ferrolb_gossip::{Scope, View};
use ferrolb_source::{Endpoint, Endpoints, Node, ObjectKey, endpoint_changes};
use ipnet::IpNet;

use super::inputs::RoundInputs;

/// Host bits of a block, which is the size that Calico uses.
const BLOCK_BITS: u8 = 6;
/// Samples of each kind that are looked up in a round.
const LOOKUPS: usize = 2;
/// Number of the endpoints without a route that are samples themselves. Beyond it, one stands for its block: where only routers know the
/// pods, no endpoint has a route.
const MAX_UNROUTED: usize = 1_024;

/// The samples, with their last known routes.
#[derive(Debug, Default)]
pub(super) struct RouteSamples {
    samples: BTreeMap<Sample, Route>,
    /// The Nodes and endpoints that the samples are chosen from.
    nodes: BTreeMap<String, Arc<Node>>,
    endpoints: Endpoints,
    /// The samples that are endpoints, by their node and the prefix that each stands for.
    groups: BTreeMap<(Arc<str>, IpNet), Group>,
    /// The lengths of those prefixes.
    prefix_lengths: BTreeSet<u8>,
    /// The endpoints among the samples that have no route, by node. Each has the namespace of every Service that lists it.
    unrouted: BTreeMap<(Arc<str>, IpAddr), Vec<Arc<str>>>,
    /// Whether there was no room for one of those.
    has_more_unrouted: bool,
    /// Chooses the samples of the next round.
    turn: usize,
}

/// The endpoints of a node within one prefix.
#[derive(Debug)]
struct Group {
    /// The address of the sample. It stays after its own endpoint has gone, since it still shows the route.
    address: IpAddr,
    /// The number of times that Services list the endpoints.
    listings: usize,
}

/// An address in the pod network of another node.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Sample {
    family: Scope,
    pub(super) kind: SampleKind,
    pub(super) node: Arc<str>,
    pub(super) address: IpAddr,
}

/// The origin of a sample.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum SampleKind {
    PodCidr,
    Endpoint,
    TunnelAddress,
}

/// The kind of route that leads to a sample.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Route {
    /// A route that was made for pods, with the index of its first link. `via_router`: packets go to a router, without a tunnel.
    ToPods { prefix: IpNet, link: Option<u32>, via_router: bool },
    /// The route to a network of hosts, or to this node's own containers. An EndpointSlice may name any address.
    Other,
    /// No route, or the default route.
    Missing,
}

impl RouteSamples {
    /// The samples of a family in order, each with its route.
    pub(super) fn of(&self, family: Scope) -> impl Iterator<Item = (&Sample, &Route)> + Clone {
        self.samples.iter().filter(move |(sample, _)| sample.family == family)
    }

    /// The endpoints among the samples that have no route, each with a namespace that lists it, and its node.
    pub(super) fn unrouted(&self) -> impl Iterator<Item = (&Arc<str>, &str, IpAddr)> {
        self.unrouted.iter().flat_map(|((node, pod), all)| all.iter().map(move |namespace| (namespace, &**node, *pod)))
    }

    /// Follows the Nodes and endpoints, and looks up the new samples.
    pub(super) fn follow(&mut self, inputs: RoundInputs<'_>) {
        if self.nodes != inputs.cluster.nodes {
            return self.choose(inputs);
        }

        let before = std::mem::replace(&mut self.endpoints, inputs.cluster.endpoints.clone());
        for change in endpoint_changes(&before, &inputs.cluster.endpoints) {
            // The new endpoints come first, so that those that stay keep their samples.
            for pod in change.after.into_iter().flat_map(|endpoints| pods(endpoints, inputs)) {
                self.add(change.service, pod, |sample| sample.route(inputs));
            }
            for pod in change.before.into_iter().flat_map(|endpoints| pods(endpoints, inputs)) {
                self.remove(change.service, pod);
            }
        }
        if self.has_more_unrouted && self.unrouted.len() < MAX_UNROUTED / 2 {
            self.choose(inputs);
        }
    }

    /// Chooses all samples again, and looks up the new ones.
    fn choose(&mut self, inputs: RoundInputs<'_>) {
        let RoundInputs { cluster, view, .. } = inputs;
        let (nodes, endpoints) = (cluster.nodes.clone(), cluster.endpoints.clone());
        let known = std::mem::replace(self, Self { nodes, endpoints, turn: self.turn, ..Self::default() }).samples;
        let route = |sample: &Sample| known.get(sample).copied().unwrap_or_else(|| sample.route(inputs));

        let mut samples = Vec::new();
        for (name, node) in cluster.nodes.iter().filter(|(name, _)| *name != view.me.name.as_str()) {
            for address in node.pod_cidrs.iter().filter_map(|network| network.hosts().nth(1)) {
                samples.push(Sample::new(SampleKind::PodCidr, name.as_str().into(), address));
            }
        }
        for (name, address) in tunnel_addresses(view) {
            samples.push(Sample::new(SampleKind::TunnelAddress, name.into(), address));
        }
        self.samples = samples.into_iter().map(|sample| (sample.clone(), route(&sample))).collect();

        for (service, endpoints) in &cluster.endpoints {
            for pod in pods(endpoints, inputs) {
                self.add(service, pod, route);
            }
        }
    }

    /// Counts an endpoint. It becomes a sample unless one stands for it.
    fn add(&mut self, service: &ObjectKey, (node, address): (&Arc<str>, IpAddr), route: impl Fn(&Sample) -> Route) {
        if let Some(group) = self.group_of(node, address).and_then(|key| self.groups.get_mut(&key)) {
            group.listings += 1;
            if let Some(namespaces) = self.unrouted.get_mut(&(Arc::clone(node), address)) {
                namespaces.push(Arc::clone(&service.namespace));
            }
            return;
        }

        let sample = Sample::new(SampleKind::Endpoint, Arc::clone(node), address);
        let route = route(&sample);
        let prefix = match route {
            Route::ToPods { prefix, .. } => prefix,
            Route::Missing if self.unrouted.len() < MAX_UNROUTED => {
                self.unrouted.insert((Arc::clone(node), address), vec![Arc::clone(&service.namespace)]);
                address.into()
            }
            Route::Missing | Route::Other => {
                self.has_more_unrouted |= route == Route::Missing;
                block_of(address)
            }
        };
        self.samples.insert(sample, route);
        self.prefix_lengths.insert(prefix.prefix_len());
        self.groups.insert((Arc::clone(node), prefix), Group { address, listings: 1 });
    }

    fn remove(&mut self, service: &ObjectKey, (node, address): (&Arc<str>, IpAddr)) {
        let Some(key) = self.group_of(node, address) else { return };
        let Some(group) = self.groups.get_mut(&key) else { return };
        group.listings -= 1;

        let pod = (Arc::clone(node), address);
        if group.listings == 0 {
            self.samples.remove(&Sample::new(SampleKind::Endpoint, Arc::clone(node), group.address));
            self.groups.remove(&key);
            self.unrouted.remove(&pod);
        } else if let Some(namespaces) = self.unrouted.get_mut(&pod)
            && let Some(position) = namespaces.iter().position(|namespace| *namespace == service.namespace)
        {
            namespaces.swap_remove(position);
        }
    }

    /// The key of the group with the longest prefix that has an endpoint. It stays the same while the endpoint is listed: a new group
    /// has an address outside all others, so it lies within none of them.
    fn group_of(&self, node: &Arc<str>, address: IpAddr) -> Option<(Arc<str>, IpNet)> {
        let prefixes = self.prefix_lengths.iter().rev().filter_map(|len| IpNet::new(address, *len).ok());
        prefixes.map(|prefix| (Arc::clone(node), prefix.trunc())).find(|key| self.groups.contains_key(key))
    }

    /// Looks up some samples in turn, and chooses all again if one has changed. Those without a route take turns among themselves, so that
    /// a repair shows soon.
    pub(super) fn refresh(&mut self, inputs: RoundInputs<'_>) {
        self.turn = self.turn.wrapping_add(LOOKUPS);
        let mut kinds: Vec<(_, Vec<_>)> = Vec::new();
        for entry @ (sample, route) in &self.samples {
            let kind = (sample.kind, *route == Route::Missing, sample.address.is_ipv4());
            match kinds.iter_mut().find(|(known, _)| *known == kind) {
                Some((_, entries)) => entries.push(entry),
                None => kinds.push((kind, vec![entry])),
            }
        }
        let mut turns = kinds.iter().flat_map(|(_, all)| all.iter().cycle().skip(self.turn % all.len()).take(LOOKUPS));
        let has_changed = turns.any(|(sample, route)| sample.route(inputs) != **route);

        let tunnels = self.samples.keys().filter(|sample| sample.kind == SampleKind::TunnelAddress);
        let tunnels: BTreeSet<(&str, IpAddr)> = tunnels.map(|sample| (&*sample.node, sample.address)).collect();
        if has_changed {
            self.samples.clear();
        } else if tunnels.into_iter().eq(tunnel_addresses(inputs.view)) {
            return;
        }
        self.choose(inputs);
    }
}

/// The usable endpoints that are on other nodes and outside the host's network, each with its node.
fn pods<'a>(endpoints: &'a [Endpoint], inputs: RoundInputs<'a>) -> impl Iterator<Item = (&'a Arc<str>, IpAddr)> {
    endpoints.iter().filter(|endpoint| endpoint.usable).filter_map(move |endpoint| {
        let (name, address) = (endpoint.node.as_ref()?, endpoint.address?);
        let node = inputs.cluster.nodes.get(&**name).filter(|_| **name != *inputs.view.me.name.as_str())?;
        node.addresses().all(|own| own != address).then_some((name, address))
    })
}

impl Sample {
    fn new(kind: SampleKind, node: Arc<str>, address: IpAddr) -> Self {
        Self { family: Scope::family_of(address), kind, node, address }
    }

    fn route(&self, RoundInputs { cluster, links, look_up, .. }: RoundInputs<'_>) -> Route {
        let Some(route) = look_up(self.address).filter(|route| route.prefix.prefix_len() > 0) else {
            return Route::Missing;
        };

        let node = cluster.nodes.get(&*self.node);
        let covers_node = node.is_some_and(|node| node.addresses().any(|own| route.prefix.contains(&own)));
        let is_on_link =
            !route.has_gateway && route.links.iter().filter_map(|index| links.get(*index)).any(|it| it.arp);
        if covers_node || self.kind != SampleKind::PodCidr && is_on_link {
            return Route::Other;
        }

        let own = node.and_then(|node| node.addresses().min_by_key(|own| !self.family.contains(*own)));
        let to_node = own.filter(|own| route.has_gateway && links.to_neighbour(*own).is_none()).and_then(look_up);
        let via_router =
            to_node.is_some_and(|it| it.has_gateway && it.links.iter().any(|link| route.links.contains(link)));
        Route::ToPods { prefix: route.prefix, link: route.links.first().copied(), via_router }
    }
}

/// The tunnel addresses of the other members, in order.
fn tunnel_addresses(view: &View) -> impl Iterator<Item = (&str, IpAddr)> {
    let others = view.facts.iter().filter(|(name, _)| **name != view.me.name);
    others.flat_map(|(name, facts)| facts.tunnel_addresses.iter().map(|address| (name.as_str(), *address)))
}

/// The block that has an address.
pub(super) fn block_of(address: IpAddr) -> IpNet {
    IpNet::new_assert(address, IpNet::from(address).prefix_len() - BLOCK_BITS).trunc()
}

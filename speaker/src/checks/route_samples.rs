//! The kernel's routes to the pods of the other nodes, as far as *samples* show them: an address of each podCIDR, the tunnel addresses
//! that the members publish, and an endpoint behind each route. Calico ignores podCIDRs. It gives a node several blocks, and lends it single
//! addresses of other nodes' blocks.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::sync::Arc;

use ferrolb_gossip::{Scope, View};
use ipnet::IpNet;

use super::inputs::RoundInputs;
use super::report::PodsByNode;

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
    /// The samples in order, each with its route.
    samples: Vec<(Sample, Route)>,
    /// The endpoints among the samples that have no route, by namespace.
    pub(super) unrouted: BTreeMap<Arc<str>, PodsByNode>,
    /// Chooses the samples of the next round.
    turn: usize,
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
    pub(super) fn of(&self, family: Scope) -> impl Iterator<Item = &(Sample, Route)> + Clone {
        self.samples.iter().filter(move |(sample, _)| sample.family == family)
    }

    /// Chooses the samples again, and looks up the new ones.
    pub(super) fn choose(&mut self, inputs: RoundInputs<'_>) {
        let RoundInputs { cluster, view, .. } = inputs;
        let me = view.me.name.as_str();
        let known: BTreeMap<Sample, Route> = self.samples.drain(..).collect();
        let mut add = |kind, node: &str, address| {
            let sample = Sample { family: Scope::family_of(address), kind, node: node.into(), address };
            let route = known.get(&sample).copied().unwrap_or_else(|| sample.route(inputs));
            self.samples.push((sample, route));
            route
        };

        for (name, node) in cluster.nodes.iter().filter(|(name, _)| *name != me) {
            for address in node.pod_cidrs.iter().filter_map(|network| network.hosts().nth(1)) {
                add(SampleKind::PodCidr, name, address);
            }
        }
        for (name, address) in tunnel_addresses(view) {
            add(SampleKind::TunnelAddress, name, address);
        }

        let mut pods: Vec<(IpAddr, &str, &Arc<str>)> = Vec::new();
        for (key, endpoints) in cluster.endpoints.iter() {
            for endpoint in endpoints.iter().filter(|endpoint| endpoint.usable) {
                let (Some(name), Some(address)) = (endpoint.node.as_deref(), endpoint.address) else { continue };
                if name != me && cluster.nodes.get(name).is_some_and(|it| it.addresses().all(|own| own != address)) {
                    pods.push((address, name, &key.namespace));
                }
            }
        }
        pods.sort_unstable_by_key(|&(address, name, _)| (name, address));

        self.unrouted.clear();
        let mut unrouted = 0;
        let mut covered: Option<(&str, IpNet)> = None;
        for listings in pods.chunk_by(|one, other| (one.0, one.1) == (other.0, other.1)) {
            let Some(&(address, name, _)) = listings.first() else { continue };
            if covered.is_some_and(|(node, prefix)| node == name && prefix.contains(&address)) {
                continue;
            }
            covered = match add(SampleKind::Endpoint, name, address) {
                Route::ToPods { prefix, .. } => Some((name, prefix)),
                Route::Missing if unrouted < MAX_UNROUTED => {
                    unrouted += 1;
                    for (.., namespace) in listings {
                        let by_node = self.unrouted.entry(Arc::clone(namespace)).or_default();
                        by_node.entry(name.into()).or_default().insert(address);
                    }
                    None
                }
                Route::Missing | Route::Other => Some((name, block_of(address))),
            };
        }
        self.samples.sort_by(|one, other| one.0.cmp(&other.0));
    }

    /// Looks up some samples in turn, and chooses all again if one has changed. Those without a route take turns among themselves, so that
    /// a repair shows soon.
    pub(super) fn refresh(&mut self, inputs: RoundInputs<'_>) {
        self.turn = self.turn.wrapping_add(LOOKUPS);
        let mut kinds = BTreeMap::<_, Vec<_>>::new();
        for entry @ (sample, route) in &self.samples {
            kinds.entry((sample.family, sample.kind, *route == Route::Missing)).or_default().push(entry);
        }
        let mut turns = kinds.values().flat_map(|kind| kind.iter().cycle().skip(self.turn % kind.len()).take(LOOKUPS));
        let has_changed = turns.any(|(sample, route)| sample.route(inputs) != *route);

        let tunnels = self.samples.iter().filter(|(sample, _)| sample.kind == SampleKind::TunnelAddress);
        let tunnels: BTreeSet<(&str, IpAddr)> = tunnels.map(|(sample, _)| (&*sample.node, sample.address)).collect();
        if has_changed {
            self.samples.clear();
        } else if tunnels.into_iter().eq(tunnel_addresses(inputs.view)) {
            return;
        }
        self.choose(inputs);
    }
}

impl Sample {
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

//! The uplinks of a node: the links at which packets of clients and of other nodes arrive.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;

use ferrolb_config::calico::Remote;
use ferrolb_config::{AddressRange, Config, Interfaces, Labels, PeerEndpoint};
use ferrolb_fib::links::{Exclusion, LinkEligibility, Links, announcing};
use ferrolb_gossip::Scope;
use ipnet::IpNet;

use super::HostLinks;
use crate::plan::Snapshot;

/// Number of the pools' ranges on one link above which its failure concerns all addresses.
const MAX_SCOPES: usize = 8;

/// The links by which clients and the other nodes are reached.
#[derive(Debug, Default)]
pub(crate) struct Uplinks {
    /// The names of all: those that could announce, that of gossip, and those to routers. Members of a VRF are left out.
    pub(crate) names: BTreeSet<String>,
    /// The names of those that lead to a gateway or a BGP peer.
    pub(crate) to_routers: BTreeSet<String>,
    /// The indexes of the links to BGP peers.
    pub(crate) to_peers: BTreeSet<u32>,
    /// The links that the node cannot do without, by index, each with the addresses whose clients use it.
    pub(crate) scopes: BTreeMap<u32, BTreeSet<Scope>>,
    /// Index of the link with the gossip address.
    pub(crate) gossip: Option<u32>,
    /// The routers with the indexes of their links: gateways of the return path, then those of default routes, then BGP peers.
    pub(crate) routers: Vec<(u32, IpAddr)>,
}

impl Uplinks {
    pub(super) fn new(snapshot: &Snapshot, host: &HostLinks) -> Self {
        let HostLinks { links, gateways, .. } = host;
        let own = snapshot.view.me.addr.ip();
        let gossip = links.iter().find(|link| link.addresses.iter().any(|address| address.addr() == own));
        let mut uplinks = Self { gossip: gossip.map(|link| link.index), ..Self::default() };
        uplinks.scopes.extend(uplinks.gossip.map(|index| (index, BTreeSet::new())));

        let return_path = snapshot.config.as_ref().and_then(|config| config.return_path.as_ref());
        for (gateway, name) in return_path.iter().flat_map(|path| &path.spec.gateways) {
            let link = name.as_ref().map_or_else(|| links.to_neighbour(*gateway), |name| links.by_name(name));
            uplinks.routers.extend(link.map(|link| (link.index, *gateway)));
        }
        uplinks.routers.extend(gateways.iter().map(|gateway| (gateway.index, gateway.address)));

        uplinks.add_peers(snapshot, host);
        uplinks.add_names(host);

        if let Some((config, node)) = snapshot.config.as_ref().zip(snapshot.node(&snapshot.me)) {
            uplinks.add_pools(config, &node.labels, links);
        }
        for address in snapshot.options.control_plane.iter().flat_map(|control_plane| &control_plane.addresses) {
            uplinks.scopes.extend(links.to_neighbour(*address).map(|link| (link.index, [Scope::All].into())));
        }

        let is_only_link = uplinks.scopes.values().filter(|scopes| !scopes.is_empty()).count() == 1;
        for scopes in uplinks.scopes.values_mut().filter(|scopes| !scopes.is_empty()) {
            if is_only_link || scopes.len() > MAX_SCOPES {
                *scopes = [Scope::All].into();
            }
        }
        uplinks
    }

    fn add_peers(&mut self, snapshot: &Snapshot, host: &HostLinks) {
        self.to_peers.clone_from(&host.to_distant_peers);
        for peer in peers(snapshot) {
            let leading_there = host.links.iter().filter(|link| match &peer {
                PeerEndpoint::Address(address) => link.is_on_link(*address),
                PeerEndpoint::Interface(name) => *name == link.name,
            });
            self.to_peers.extend(leading_there.map(|link| link.index));
        }
    }

    fn add_names(&mut self, host: &HostLinks) {
        for LinkEligibility { link, exclusion } in announcing(&host.links, |name| host.excluded.contains(name)) {
            let leads_to_router = self.to_peers.contains(&link.index)
                || self.routers.iter().any(|(index, _)| *index == link.index)
                || link.default_metric().is_some();
            // A macvlan has clients if it is listed, or leads to its siblings. One with a subnet must not make `rp_filter` an obstacle unasked.
            let has_clients = matches!(exclusion, Some(Exclusion::SharesSegment { .. }))
                && (self.scopes.contains_key(&link.index) || link.is_own_macvlan() && link.subnets().next().is_none());
            let is_uplink = matches!(exclusion, None | Some(Exclusion::Down | Exclusion::NoCarrier))
                || has_clients
                || self.gossip == Some(link.index)
                || leads_to_router;
            // A member of a ring could not reply in the VRF that a packet came from.
            if is_uplink && !link.loopback && host.links.vrf_of(link).is_none() {
                self.names.insert(link.name.clone());
                self.to_routers.extend(leads_to_router.then(|| link.name.clone()));
            }
        }
    }

    fn add_pools(&mut self, config: &Config, labels: &Labels, links: &Links) {
        let mut to_routers = BTreeSet::new();
        for peer in config.peers.values().filter(|peer| peer.covers_node(labels)) {
            match &peer.endpoint {
                PeerEndpoint::Address(address) => {
                    let index = links.to_neighbour(*address).map(|link| link.index);
                    self.routers.extend(index.map(|index| (index, *address)));
                    to_routers.extend(index.or(self.gossip));
                }
                PeerEndpoint::Interface(name) => to_routers.extend(links.by_name(name).map(|link| link.index)),
            }
        }

        // With several links to routers, the node serves as long as one of them works.
        let to_router = to_routers.first().copied().filter(|_| to_routers.len() == 1);
        let ranges = |pools: &BTreeSet<String>| -> Vec<&AddressRange> {
            pools.iter().filter_map(|name| config.pools.get(name)).flat_map(|pool| &pool.ranges).collect()
        };
        for advertisement in config.bgp_advertisements.iter().filter(|ad| ad.covers_node(labels)) {
            for range in ranges(&advertisement.pools) {
                self.add(to_router, range);
            }
        }

        for advertisement in config.l2_advertisements.iter().filter(|ad| ad.covers_node(labels)) {
            for range in ranges(&advertisement.pools) {
                match (&advertisement.interfaces, links.to_neighbour(range.first())) {
                    (Interfaces::Named(names), link) if link.is_none_or(|link| !names.contains(&link.name)) => {
                        for name in names.iter() {
                            self.add(links.by_name(name).map(|link| link.index), range);
                        }
                    }
                    (_, link) => self.add(link.map(|link| link.index).or(self.gossip), range),
                }
            }
        }
    }

    fn add(&mut self, index: Option<u32>, range: &AddressRange) {
        let mut prefixes = std::iter::successors(Some(IpNet::from(range.first())), IpNet::supernet);
        if let Some(index) = index {
            self.scopes
                .entry(index)
                .or_default()
                .extend(prefixes.find(|prefix| prefix.contains(&range.last())).map(Scope::Prefix));
        }
    }
}

/// The routers that are BGP peers of this node, by MetalLB's resources or Calico's. A pod may be a peer too, and is no router.
pub(crate) fn peers(snapshot: &Snapshot) -> Vec<PeerEndpoint> {
    let (Some(config), Some(node)) = (snapshot.routing(), snapshot.node(&snapshot.me)) else { return Vec::new() };
    let own = config.peers.values().filter(|peer| peer.covers_node(&node.labels));
    let mut peers: Vec<PeerEndpoint> = own.map(|peer| peer.endpoint.clone()).collect();
    let mut pods: Vec<IpNet> = snapshot.cluster.nodes.values().flat_map(|node| &node.pod_cidrs).copied().collect();

    if let Some(calico) = &config.calico {
        pods.extend(calico.pools.iter().map(|pool| pool.network));
        for peer in calico.peers.iter().filter(|peer| peer.covers(snapshot.me.as_str(), &node.labels)) {
            if let Remote::Address { address, .. } = peer.remote {
                peers.push(PeerEndpoint::Address(address));
            }
        }
    }

    let is_pod = |address| pods.iter().any(|network| network.contains(&address));
    peers.retain(|peer| !matches!(peer, PeerEndpoint::Address(address) if is_pod(*address)));
    peers
}

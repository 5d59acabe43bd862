//! The links on which this node depends, and the witnesses that show whether they work.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::time::Duration;

use ferrolb_config::{AddressRange, Config, Interfaces, Labels, PeerEndpoint};
use ferrolb_fib::links::{Link, Links};
use ferrolb_fib::routes::Gateway;
use ferrolb_gossip::{Facts, ImpairmentCause, Scope};
use ferrolb_l2::CheckedLink;
use ipnet::IpNet;

use crate::plan::Snapshot;

/// Number of nodes that are witnesses on one link.
const WITNESSES: usize = 3;
/// Requests a second to one gateway: from all speakers of Services, and from all those of the control plane. Routers police ARP.
const GATEWAY_RATES: (u32, u32) = (7, 3);

/// The links by which clients and the other nodes are reached.
#[derive(Debug, Default)]
pub(super) struct Uplinks {
    /// The addresses whose clients use each link, by its index.
    pub(super) scopes: BTreeMap<u32, BTreeSet<Scope>>,
    /// Index of the link with the gossip address.
    pub(super) gossip: Option<u32>,
    /// The routers with the indexes of their links: gateways of the return path, then those of default routes, then BGP peers.
    routers: Vec<(u32, IpAddr)>,
}

impl Uplinks {
    pub(super) fn new(snapshot: &Snapshot, links: &Links, gateways: &[Gateway]) -> Self {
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

        if let Some((config, node)) = snapshot.config.as_ref().zip(snapshot.node(&snapshot.me)) {
            uplinks.add_pools(config, &node.labels, links);
        }
        for address in snapshot.options.control_plane.iter().flat_map(|control_plane| &control_plane.addresses) {
            uplinks.scopes.extend(links.to_neighbour(*address).map(|link| (link.index, [Scope::All].into())));
        }

        let is_only_link = uplinks.scopes.values().filter(|scopes| !scopes.is_empty()).count() == 1;
        for scopes in uplinks.scopes.values_mut().filter(|scopes| !scopes.is_empty()) {
            if is_only_link || scopes.len() > Facts::MAX_IMPAIRMENTS / 2 {
                *scopes = [Scope::All].into();
            }
        }
        uplinks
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

    /// The check of a link, by ARP if that has a gateway to ask or NDP has none; `None`: the link has no witness.
    pub(super) fn check(&self, link: &Link, snapshot: &Snapshot) -> Option<CheckedLink> {
        let checks = own_addresses(link, snapshot).into_iter().map(|source| self.check_from(source, link, snapshot));
        let checks = checks.filter(|check| check.gateway.is_some() || !check.nodes.is_empty());
        checks.min_by_key(|check| check.gateway.is_none())
    }

    fn check_from(&self, source: IpAddr, link: &Link, snapshot: &Snapshot) -> CheckedLink {
        let Snapshot { me, view, .. } = snapshot;
        let is_neighbour = |address: &IpAddr| {
            let is_link_local = matches!(address, IpAddr::V6(address) if address.is_unicast_link_local());
            address.is_ipv4() == source.is_ipv4()
                && (is_link_local || link.is_on_link(*address))
                && link.addresses.iter().all(|own| own.addr() != *address)
        };

        let mut members = Vec::new();
        let mut lossy_nodes = BTreeSet::new();
        for (name, member) in view.members.iter().filter(|(name, _)| *name != me) {
            let published = view.facts.get(name).into_iter().flat_map(|facts| facts.addresses.iter().copied());
            let Some(address) = published.chain([member.addr.ip()]).find(is_neighbour) else { continue };
            let has = |cause| snapshot.impairments(name).iter().any(|found| found.is_confirmed && found.cause == cause);
            lossy_nodes.extend(has(ImpairmentCause::LINK_LOSSY).then_some(address));
            members.push((has(ImpairmentCause::LINK_DEAD), name < me, address));
        }
        // Each node asks those that follow it by name, so none is asked by many.
        members.sort_by_key(|(is_dead, precedes, _)| (*is_dead, *precedes));
        let mut nodes: Vec<IpAddr> = members.into_iter().map(|(.., address)| address).collect();

        // A node that has lost all members finds out whether only their gossip is missing.
        let lost = view.lost.values().filter_map(|lost| lost.facts.addresses.iter().copied().find(is_neighbour));
        let mut askers = nodes.len() + lost.clone().count() + 1;
        if view.members.len() <= 1 {
            askers = askers.max(snapshot.cluster.nodes.len());
            nodes.extend(lost.filter(|_| self.gossip == Some(link.index)));
        }

        let routers = self.routers.iter().filter(|(index, _)| *index == link.index);
        let gateway = routers.map(|(_, address)| *address).find(is_neighbour);
        let rate = if snapshot.options.control_plane.is_some() { GATEWAY_RATES.1 } else { GATEWAY_RATES.0 };
        CheckedLink {
            source,
            mtu: link.mtu,
            gateway,
            gateway_interval: Duration::from_secs(askers as u64) / rate,
            nodes: nodes.into_iter().filter(|node| Some(*node) != gateway).take(WITNESSES).collect(),
            lossy_nodes,
        }
    }
}

/// One address of the node on a link for each family, IPv4 first.
pub(super) fn own_addresses(link: &Link, snapshot: &Snapshot) -> Vec<IpAddr> {
    let internal = snapshot.node(&snapshot.me).map(|node| node.internal_ips.as_slice()).unwrap_or_default();
    let mut addresses: Vec<IpAddr> = link.subnets().map(|subnet| subnet.addr()).collect();
    addresses.sort_by_key(|address| {
        (address.is_ipv6(), *address != snapshot.view.me.addr.ip(), !internal.contains(address))
    });
    addresses.dedup_by_key(|address| address.is_ipv6());
    addresses
}

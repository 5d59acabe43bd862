//! The routes that cover addresses of Services without a BGPAdvertisement, as the export has left them.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;

use ipnet::IpNet;

use crate::plan::router::{AddressFamilies, ServiceRanges};
use crate::plan::{CoveringRoute, DrainPhase, NetworkKind, Reason};

/// The networks that this node originates without a BGPAdvertisement, and the peers that they reach.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct CoveringRoutes {
    by_prefix: BTreeMap<IpNet, (NetworkKind, Reach)>,
    /// The lengths of these prefixes.
    lengths: BTreeSet<u8>,
    ranges: ServiceRanges,
    /// The families in which a router of this node is offered networks.
    offered: AddressFamilies,
}

/// The peers that receive a route, in ascending order.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(in crate::plan) enum Reach {
    Nobody,
    /// Other nodes only.
    Nodes,
    /// At least one router.
    Routers,
}

/// The routers that get a route to an address from any node, without a BGPAdvertisement.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(in crate::plan) enum Receivers {
    None,
    /// Routers of this node, from this node or from others.
    OwnRouters,
    /// Possibly routers of other nodes, whose filters and sessions this node does not know.
    Unknown,
}

// === impl CoveringRoutes ===

impl CoveringRoutes {
    pub(super) fn new(ranges: ServiceRanges) -> Self {
        Self { ranges, ..Self::default() }
    }

    /// Notes that a router is offered the networks of these families.
    pub(super) fn offer(&mut self, families: AddressFamilies) {
        self.offered = self.offered.union(families);
    }

    /// Notes the peers that a network reaches in one update group.
    pub(super) fn add(&mut self, prefix: IpNet, kind: NetworkKind, reach: Reach) {
        self.lengths.insert(prefix.prefix_len());
        let (_, known) = self.by_prefix.entry(prefix).or_insert((kind, reach));
        *known = reach.max(*known);
    }

    /// The networks that cover an address, the most specific first.
    pub(in crate::plan) fn covering(&self, address: IpAddr) -> impl Iterator<Item = (CoveringRoute, Reach)> {
        self.lengths.iter().rev().filter_map(move |length| {
            let prefix = IpNet::new(address, *length).ok()?.trunc();
            let (kind, reach) = *self.by_prefix.get(&prefix)?;
            Some((CoveringRoute { prefix, kind }, reach))
        })
    }

    /// The most specific service range that covers an address. Other networks that do, such as the default route, are not meant for routers:
    /// their rejection explains nothing.
    pub(in crate::plan) fn service_range(&self, address: IpAddr) -> Option<CoveringRoute> {
        self.covering(address).map(|(route, _)| route).find(|route| route.kind == NetworkKind::ServiceRange)
    }

    /// The verdict of an address that no BGPAdvertisement brings to a peer; `None`: no network concerns the address.
    pub(in crate::plan) fn reason(&self, address: IpAddr) -> Option<Reason> {
        if let Some((route, _)) = self.covering(address).find(|(_, reach)| *reach != Reach::Nobody) {
            return Some(Reason::Covered(Box::new(route)));
        }
        let mut prefixes = std::iter::successors(Some(IpNet::from(address)), IpNet::supernet);
        if !self.ranges.withdrawn.is_empty()
            && let Some(cause) = prefixes.find_map(|prefix| self.ranges.withdrawn.get(&prefix))
        {
            return Some(Reason::Impaired(*cause, DrainPhase::Withdrawn));
        }
        self.is_in_range(address).then_some(if self.ranges.has_bird { Reason::LeftToBird } else { Reason::NotCovered })
    }

    /// The routers that get a route to an address.
    pub(in crate::plan) fn receivers(&self, address: IpAddr) -> Receivers {
        if self.is_in_range(address) && self.ranges.has_other_routers {
            return Receivers::Unknown;
        }
        if self.covering(address).any(|(_, reach)| reach == Reach::Routers) {
            return Receivers::OwnRouters;
        }

        // Only other nodes originate the route, such as those with an endpoint of a `Local` Service.
        if self.is_in_range(address) && self.service_range(address).is_none() && self.offered.contains(address) {
            return Receivers::OwnRouters;
        }
        Receivers::None
    }

    /// Whether an address is in a range that all nodes advertise.
    pub(in crate::plan) fn is_in_range(&self, address: IpAddr) -> bool {
        self.ranges.networks.iter().any(|network| network.contains(&address))
    }
}

//! The links of this node: interfaces that can announce, the gossip address, and what the kernel routes to them.

use std::collections::BTreeSet;
use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::sync::Arc;

use ferrolb_fib::links::Links;
use ferrolb_fib::routes::{Gateway, OtherRoute};
use ferrolb_l2::Interface;
use ferrolb_l2::driver::ObservedState as Layer2Status;
use ferrolb_source::NodeNetwork;

use super::interfaces::{self, NodeInterface};
use super::observation::Observation;
use crate::excluded_interfaces::ExcludedInterfaces;
use crate::plan::{ForeignOrigin, ForeignRoute, LinkState};

/// The observed state of the links of this node.
#[derive(Debug)]
pub struct LocalLinks {
    /// The interfaces that do not announce.
    pub(super) excluded: ExcludedInterfaces,
    /// The gossip address.
    pub(super) address: SocketAddr,
    links: Arc<Links>,
    interfaces: Vec<NodeInterface>,
    gateways: Arc<Vec<Gateway>>,
    other_routes: Arc<BTreeSet<OtherRoute>>,
    layer2: Arc<Layer2Status>,
    /// Whether the thread of ARP and NDP hangs.
    hangs: bool,
    /// Number of the last stall of ARP and NDP.
    stall: u64,
}

// === impl LocalLinks ===

impl Default for LocalLinks {
    fn default() -> Self {
        Self {
            excluded: ExcludedInterfaces::default(),
            address: (Ipv4Addr::UNSPECIFIED, 0).into(),
            links: Arc::default(),
            interfaces: Vec::new(),
            gateways: Arc::default(),
            other_routes: Arc::default(),
            layer2: Arc::default(),
            hangs: false,
            stall: 0,
        }
    }
}

impl LocalLinks {
    /// Applies an observation. Returns whether it concerns links.
    pub(super) fn observe(&mut self, observation: &Observation) -> bool {
        match observation {
            Observation::Links(links) => {
                self.links = Arc::clone(links);
                self.interfaces = interfaces::interfaces(links, &self.excluded);
            }
            Observation::Gateways(gateways) => self.gateways = Arc::clone(gateways),
            Observation::OtherRoutes(routes) => self.other_routes = Arc::clone(routes),
            Observation::Layer2(status) => self.layer2 = Arc::clone(status),
            Observation::Layer2Hangs(hangs) => self.hangs = *hangs,
            Observation::KernelSettings(_)
            | Observation::AddressSeen(_)
            | Observation::Bgp(_)
            | Observation::Bfd(_)
            | Observation::SessionStatuses(_)
            | Observation::Unreachable(_)
            | Observation::StaleRoutes(_)
            | Observation::Unwritten(_) => return false,
        }
        true
    }

    /// The link state that follows `before`. Interfaces are known once each usable one was tried; none works while the ARP and NDP thread
    /// hangs.
    pub(super) fn state(&self, before: &LinkState) -> LinkState {
        let status = |interface: &Interface| self.layer2.interfaces.get(&interface.name);
        let tried = |interface| status(interface).is_some_and(|status| status.open || status.error.is_some());
        let works = |interface: &&Interface| {
            !self.hangs && status(interface).is_some_and(|status| status.open && status.error.is_none())
        };
        let known = !self.links.is_empty() && self.usable().all(tried);
        let working = self.usable().filter(works).map(|interface| interface.name.clone()).collect();
        LinkState {
            interfaces: (known || before.interfaces.is_some()).then_some(working),
            gossip_address_gone: self.is_gone(self.address.ip()),
            macs: self.usable().map(|interface| (interface.name.clone(), interface.mac.octets())).collect(),
            pods_unreachable: before.pods_unreachable,
            foreign_routes: self.foreign_routes(),
        }
    }

    /// The number of a new stall of ARP and NDP; each is returned once.
    pub(super) fn next_stall(&mut self) -> Option<u64> {
        let Layer2Status { stalled, stalls, .. } = *self.layer2;
        (stalled && std::mem::replace(&mut self.stall, stalls) != stalls).then_some(stalls)
    }

    /// The interfaces that could announce.
    pub fn usable(&self) -> impl Iterator<Item = &Interface> {
        self.interfaces.iter().filter_map(|interface| interface.usable.as_ref().ok())
    }

    /// All Ethernet interfaces.
    pub fn interfaces(&self) -> &[NodeInterface] {
        &self.interfaces
    }

    /// The status of ARP and NDP.
    pub const fn layer2(&self) -> &Arc<Layer2Status> {
        &self.layer2
    }

    /// Whether an address is on no link of this node. False while the links are not known.
    pub fn is_gone(&self, address: IpAddr) -> bool {
        interfaces::is_gone(&self.links, address)
    }

    /// The networks of this node, from which the controller detects addresses that would be unreachable.
    pub(super) fn network(&self) -> NodeNetwork {
        interfaces::network(&self.links, &self.interfaces, &self.gateways)
    }

    /// The kernel routes that ferrolb did not install, on known links.
    fn foreign_routes(&self) -> Vec<ForeignRoute> {
        let route = |route: &OtherRoute| {
            let OtherRoute { prefix, interface, metric, connected } = *route;
            let origin = if connected { ForeignOrigin::Connected } else { ForeignOrigin::Kernel { metric } };
            Some(ForeignRoute { prefix, interface: self.links.get(interface)?.name.clone(), origin })
        };
        self.other_routes.iter().filter_map(route).collect()
    }
}

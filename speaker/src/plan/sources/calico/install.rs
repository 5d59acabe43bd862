//! The routes that ferrolb installs in the kernel beside Calico's own agent.

use std::collections::BTreeSet;
use std::net::IpAddr;

use ferrolb_config::calico::{CalicoPool, Encapsulation, InstalledPools, ServiceNetworks, local_pref};
use ferrolb_fib::links::Links;
use ferrolb_source::{CalicoNode, Family};
use ipnet::IpNet;

use super::{Local, address};

/// The interface of IP-in-IP.
pub(crate) const IPIP_INTERFACE: &str = "tunl0";

/// The encapsulation of a route.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Tunnel {
    /// No encapsulation.
    None,
    /// Through the IP-in-IP device.
    Ipip,
}

/// The rules by which learned routes are installed.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct InstallRules {
    /// Networks of Services, which kube-proxy handles.
    services: Vec<IpNet>,
    pools: Vec<CalicoPool>,
    installs: InstalledPools,
    /// BGP addresses of the nodes that Calico's agent routes to over WireGuard, which both sides have enabled.
    tunneled: BTreeSet<IpAddr>,
    /// The BGP addresses of this node, with the networks that it is in.
    subnets: Vec<IpNet>,
}

/// The pool that a prefix is in.
fn pool<'a>(pools: &'a [CalicoPool], prefix: &IpNet) -> Option<&'a CalicoPool> {
    pools.iter().find(|pool| pool.network.contains(prefix))
}

/// Whether ferrolb installs the routes of the pool that a prefix is in.
pub(super) fn is_ours(pools: &[CalicoPool], installs: InstalledPools, prefix: &IpNet) -> bool {
    pool(pools, prefix).is_none_or(|pool| match pool.encapsulation {
        Encapsulation::None => installs.unencapsulated,
        Encapsulation::Ipip { .. } => installs.ipip,
        Encapsulation::Vxlan => false,
    })
}

// === impl InstallRules ===

impl InstallRules {
    pub(super) fn new(local: &Local<'_>) -> Self {
        let ServiceNetworks { cluster, external, load_balancer, .. } = &local.calico.services;
        let nodes = local.snapshot.cluster.nodes.values().filter_map(|node| node.calico.as_deref());
        let by_wireguard = |node: &CalicoNode| {
            let families = node.wireguard.iter().filter(|family| local.bgp.wireguard.contains(family));
            families.filter_map(|family| address(node, *family == Family::V4)).collect::<Vec<_>>()
        };
        Self {
            services: [cluster, external, load_balancer].into_iter().flatten().copied().collect(),
            pools: local.calico.pools.clone(),
            installs: local.calico.installs,
            tunneled: nodes.flat_map(by_wireguard).collect(),
            subnets: [local.bgp.ipv4, local.bgp.ipv6].into_iter().flatten().collect(),
        }
    }

    /// The interface with this node's BGP address: routers send packets to it.
    pub fn interface<'l>(&self, links: &'l Links) -> Option<&'l str> {
        let own = |address: &IpNet| self.subnets.iter().any(|subnet| subnet.addr() == address.addr());
        links.iter().find(|link| link.addresses.iter().any(own)).map(|link| &*link.name)
    }

    /// The networks of Services.
    pub fn service_networks(&self) -> &[IpNet] {
        &self.services
    }

    /// Metric and tunnel of a learned route in the kernel; `None`: ferrolb does not install the route.
    pub fn installation(&self, prefix: &IpNet, next_hops: &[IpAddr], preference: u32) -> Option<(u32, Tunnel)> {
        let is_service = self.services.iter().any(|network| network.contains(prefix));
        let is_tunneled = next_hops.iter().any(|hop| self.tunneled.contains(hop));
        if is_service || is_tunneled || !is_ours(&self.pools, self.installs, prefix) {
            return None;
        }
        let is_on_link = |hop: &IpAddr| self.subnets.iter().any(|subnet| subnet.contains(hop));
        let tunnel = match pool(&self.pools, prefix).map(|pool| pool.encapsulation) {
            Some(Encapsulation::Ipip { cross_subnet }) if !cross_subnet || !next_hops.iter().all(is_on_link) => {
                Tunnel::Ipip
            }
            Some(Encapsulation::None | Encapsulation::Ipip { .. } | Encapsulation::Vxlan) | None => Tunnel::None,
        };
        Some((local_pref(preference), tunnel))
    }
}

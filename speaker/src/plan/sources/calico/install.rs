//! The routes that ferrolb installs in the kernel beside Calico's own agent.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;

use ferrolb_config::calico::{Calico, CalicoPool, Encapsulation, InstalledPools, ServiceNetworks, local_pref};
use ferrolb_fib::plan::{InstallRules, KernelPlan, LoopPrevention, Owner, PoolRoutes, StaticRoute};
use ferrolb_source::Family;
use ipnet::IpNet;

use super::{Local, address, has_bird, origins, peering};
use crate::plan::{PodNetworks, Snapshot};

/// The plan for the kernel with Calico's resources.
pub(in crate::plan) fn kernel_plan(snapshot: &Snapshot, calico: &Calico, pods: &PodNetworks) -> KernelPlan {
    let Some(local) = Local::new(snapshot, calico) else {
        return KernelPlan { owner: owner_without_bgp(snapshot), ..KernelPlan::default() };
    };

    let ServiceNetworks { cluster, external, load_balancer, .. } = &calico.services;
    let services: Vec<IpNet> = [cluster, external, load_balancer].into_iter().flatten().copied().collect();
    let subnets: Vec<IpNet> = [local.bgp.ipv4, local.bgp.ipv6].into_iter().flatten().collect();
    let addresses = subnets.iter().map(IpNet::addr).collect();
    KernelPlan {
        owner: Owner::Ferrolb,
        static_routes: static_routes(&local),
        expected_routes: pods.others().flat_map(|(_, node)| &node.networks).copied().collect(),
        loop_prevention: Some(LoopPrevention { addresses, networks: services.clone() }),
        install_rules: Some(InstallRules {
            services,
            pools: calico.pools.iter().map(|pool| (pool.network, pool_routes(pool, calico.installs))).collect(),
            tunneled: tunneled(&local),
            subnets,
            preference_and_metric: local_pref(0),
        }),
        take_over_from_bird: true,
    }
}

/// The owner of the routes on a node where ferrolb speaks no BGP for Calico.
fn owner_without_bgp(snapshot: &Snapshot) -> Owner {
    if has_bird(snapshot) {
        Owner::Bird
    } else if snapshot.node(&snapshot.me).is_some() {
        Owner::Nobody
    } else {
        // A Node object may be deleted and made again while its pods run.
        Owner::Unknown
    }
}

/// The routes to this node's blocks, and to peers behind a gateway.
fn static_routes(local: &Local<'_>) -> BTreeMap<IpNet, StaticRoute> {
    let mut routes = BTreeMap::new();
    for (peer, gateway) in peering::gateways(local) {
        routes.insert(IpNet::from(peer), StaticRoute::Gateway(gateway));
    }
    for (block, _) in origins::blocks(local) {
        if is_ours(&local.calico.pools, local.calico.installs, &block) {
            routes.insert(block, StaticRoute::Blackhole);
        }
    }
    routes
}

/// Whether ferrolb installs the routes of the pool that a prefix is in.
pub(super) fn is_ours(pools: &[CalicoPool], installs: InstalledPools, prefix: &IpNet) -> bool {
    let pool = pools.iter().find(|pool| pool.network.contains(prefix));
    pool.is_none_or(|pool| pool_routes(pool, installs) != PoolRoutes::OfAgent)
}

const fn pool_routes(pool: &CalicoPool, installs: InstalledPools) -> PoolRoutes {
    match pool.encapsulation {
        Encapsulation::None if installs.unencapsulated => PoolRoutes::Plain,
        Encapsulation::Ipip { cross_subnet: false } if installs.ipip => PoolRoutes::Ipip,
        Encapsulation::Ipip { cross_subnet: true } if installs.ipip => PoolRoutes::IpipAcrossSubnets,
        Encapsulation::None | Encapsulation::Ipip { .. } | Encapsulation::Vxlan => PoolRoutes::OfAgent,
    }
}

/// BGP addresses of the nodes that Calico's agent routes to over WireGuard, which both sides have enabled.
fn tunneled(local: &Local<'_>) -> BTreeSet<IpAddr> {
    let mut addresses = BTreeSet::new();
    for node in local.snapshot.cluster.nodes.values().filter_map(|node| node.calico.as_deref()) {
        for family in node.wireguard.iter().filter(|family| local.bgp.wireguard.contains(family)) {
            addresses.extend(address(node, *family == Family::V4));
        }
    }
    addresses
}

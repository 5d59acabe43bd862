//! The routes that ferrolb installs in the kernel beside Calico's own agent.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;

use ferrolb_config::calico::{Calico, CalicoPool, Encapsulation, InstalledPools, ServiceNetworks, local_pref};
use ferrolb_fib::plan::{IPIP_INTERFACE, InstallRules, KernelPlan, LoopPrevention, Owner, PoolRoutes, StaticRoute};
use ferrolb_source::Family;
use ipnet::IpNet;

use super::{Local, address, has_bird, origins, peering};
use crate::plan::{ForeignOrigin, PodNetworks, Snapshot};

/// The plan for the kernel with Calico's resources.
pub(in crate::plan) fn kernel_plan(snapshot: &Snapshot, calico: &Calico, pods: &PodNetworks) -> KernelPlan {
    let Some(local) = Local::new(snapshot, calico) else {
        return KernelPlan { owner: owner_without_bgp(snapshot, calico), ..KernelPlan::default() };
    };

    let ServiceNetworks { cluster, external, load_balancer, .. } = &calico.services;
    let services: Vec<IpNet> = [cluster, external, load_balancer].into_iter().flatten().copied().collect();
    let subnets: Vec<IpNet> = [local.bgp.ipv4, local.bgp.ipv6].into_iter().flatten().collect();
    let addresses = subnets.iter().map(IpNet::addr).collect();
    let routed_by_agent = routed_by_agent(&local);
    let blocks = pods.others().flat_map(|(_, node)| &node.networks);
    KernelPlan {
        owner: Owner::Ferrolb,
        static_routes: static_routes(&local),
        expected_routes: blocks.filter(|block| !routed_by_agent.contains(block)).copied().collect(),
        loop_prevention: Some(LoopPrevention { addresses, networks: services.clone() }),
        install_rules: Some(InstallRules {
            services,
            pools: pools(&local, &routed_by_agent),
            tunneled: tunneled(&local),
            subnets,
            routed_by_agent,
            preference_and_metric: if calico.release().has_priorities { local_pref(0) } else { 0 },
        }),
        take_over_from_bird: true,
        ..KernelPlan::default()
    }
}

/// The owner of the routes on a node where ferrolb speaks no BGP for Calico.
fn owner_without_bgp(snapshot: &Snapshot, calico: &Calico) -> Owner {
    if has_bird(snapshot, calico) {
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

/// The prefixes that Felix routes to other nodes: in its own pools, and through the IP-in-IP device, which `FelixConfiguration` can ask for.
fn routed_by_agent(local: &Local<'_>) -> BTreeSet<IpNet> {
    let Calico { pools, installs, .. } = local.calico;
    let mut prefixes = BTreeSet::new();
    for route in &local.snapshot.host.foreign_routes {
        let is_local = route.origin == ForeignOrigin::Connected || route.interface.starts_with("cali");
        if !is_local && (route.interface == IPIP_INTERFACE || !is_ours(pools, *installs, &route.prefix)) {
            prefixes.insert(route.prefix);
        }
    }
    prefixes
}

/// How the routes into each pool are installed on this node.
///
/// The first agent of an upgrade changes Calico's version for all nodes. So a pool that only the new version's default gives to Felix stays
/// ferrolb's until the Felix of this node has a route into it. A plan from manifests has no kernel, and shows the state after that.
fn pools(local: &Local<'_>, routed_by_agent: &BTreeSet<IpNet>) -> Vec<(IpNet, PoolRoutes)> {
    let calico = local.calico;
    let awaits_felix = local.snapshot.host.interfaces.is_some() && calico.installs == calico.release().installs;
    let mut pools = Vec::new();
    for pool in &calico.pools {
        let has_begun = routed_by_agent.iter().any(|prefix| pool.network.contains(prefix));
        let installs = if awaits_felix && !has_begun { InstalledPools::BOTH } else { calico.installs };
        pools.push((pool.network, pool_routes(pool, installs)));
    }
    pools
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
    if local.calico.release().installs_beside_wireguard {
        return addresses;
    }
    for node in local.snapshot.cluster.nodes.values().filter_map(|node| node.calico.as_deref()) {
        for family in node.wireguard.iter().filter(|family| local.bgp.wireguard.contains(family)) {
            addresses.extend(address(node, *family == Family::V4));
        }
    }
    addresses
}

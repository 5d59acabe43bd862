//! The faults of pools, owners and gateways that are outside their subnets, and of BGP pools that are inside.

use std::collections::BTreeSet;

use ferrolb_api::labels::{ANNOUNCED_BY, ON_LINK};
use ferrolb_config::{AddressRange, Config, Interfaces, L2Advertisement, Pool};
use ferrolb_fib::links::same_segment;
use ferrolb_source::Protocol;
use ipnet::IpNet;

use crate::admin::{Fault, FaultCode};
use crate::node::Node;
use crate::plan::{Snapshot, subnets};

pub(super) fn check(node: &Node, faults: &mut Vec<Fault>) {
    lost_subnets(node, faults);
    for (service, message) in &node.plan().outside_subnet {
        faults.push(Fault::new(FaultCode::OutsideSubnet, "Service", service, message));
    }

    let Some(config) = &node.snapshot().config else { return };
    pools_outside_subnets(node, config, faults);
    bgp_pools_in_subnets(node, config, faults);
    if let Some(subnets) = subnets::of_members(&node.snapshot().view) {
        faults.extend(config.unused_gateways(subnets.iter()).iter().map(Fault::from));
    }
}

/// Finds the subnets of announced addresses that this node still publishes, although its own address there is gone.
fn lost_subnets(node: &Node, faults: &mut Vec<Fault>) {
    let Snapshot { me, view, host, .. } = node.snapshot();
    for subnet in view.facts.get(me).iter().flat_map(|facts| facts.subnets.iter().flatten()) {
        let is_used = node.plan().l2.iter().any(|announcement| subnet.contains(&announcement.vip));
        if is_used && host.subnets.iter().all(|(_, present)| present != subnet) {
            let message = format!(
                "its address in {subnet} is gone; it keeps the Services there for 30 s, and they may not answer"
            );
            faults.push(Fault::new(FaultCode::OutsideSubnet, "Node", me, message));
        }
    }
}

/// Finds the pools with an address that this node advertises by BGP, that its neighbours ask for by ARP or NDP, and that has no owner.
fn bgp_pools_in_subnets(node: &Node, config: &Config, faults: &mut Vec<Fault>) {
    let verdicts = &node.plan().verdicts;
    let owned: BTreeSet<_> =
        verdicts.iter().filter(|verdict| verdict.owner.is_some()).map(|verdict| verdict.address).collect();

    let mut found = BTreeSet::new();
    for verdict in verdicts.iter().filter(|verdict| verdict.announce && verdict.protocol == Protocol::Bgp) {
        if let Some((_, subnet)) =
            node.snapshot().host.subnets.iter().find(|(_, subnet)| subnet.contains(&verdict.address))
            && !owned.contains(&verdict.address)
            && let Some(pool) = config.pool_of(&[verdict.address])
            && !pool.labels.contains_key(ANNOUNCED_BY)
        {
            found.insert((&pool.name, subnet));
        }
    }

    for (pool, subnet) in found {
        let message = format!(
            "only BGP announces addresses of this pool in the nodes' subnet {subnet}, so clients in that subnet get no answer to \
             ARP or NDP; select the pool and its Services in an L2Advertisement"
        );
        faults.push(Fault::new(FaultCode::BgpPoolInSubnet, "IPAddressPool", pool, message));
    }
}

/// Finds layer 2 pools for which no host sends ARP or NDP requests to this node.
fn pools_outside_subnets(node: &Node, config: &Config, faults: &mut Vec<Fault>) {
    let snapshot = node.snapshot();
    let of_members = subnets::in_elections(snapshot);
    let is_ranked = |ad: &L2Advertisement| {
        subnets::count_for(ad) && snapshot.node(&snapshot.me).is_none_or(|me| ad.weight(&me.labels) == 0)
    };

    for pool in config.pools.values() {
        // Routers learn such a pool by BGP, wherever it is.
        if config.bgp_advertisements.iter().any(|ad| ad.pools.contains(&pool.name))
            || pool.labels.get(ON_LINK) == Some("true")
        {
            continue;
        }
        let Some(mut subnets) = subnets_for(pool, node, config) else { continue };
        // The nodes inside are elected, or the owner reports why not.
        if config.l2_advertisements.iter().filter(|ad| ad.pools.contains(&pool.name)).all(is_ranked) {
            subnets.extend(&of_members);
        }

        for range in &pool.ranges {
            if !subnets.iter().any(|subnet| subnet.contains(&range.first()) && subnet.contains(&range.last())) {
                faults.extend(range_outside(node, pool, range, &subnets));
            }
        }
    }
}

/// Judges a range outside the `subnets` by the requests for its addresses. `None`: only its owners can tell, and this node is none.
fn range_outside(node: &Node, pool: &Pool, range: &AddressRange, subnets: &[IpNet]) -> Option<Fault> {
    let Snapshot { me, view, .. } = node.snapshot();
    let is_outside = |address| range.contains(address) && !subnets.iter().any(|subnet| subnet.contains(&address));

    let mut own = node.links().layer2().vips.iter().filter(|(address, _)| is_outside(**address)).peekable();
    let is_owner = own.peek().is_some();
    if own.any(|(_, vip)| vip.counters.requests_received > 0) {
        let message = format!("{range} is outside the nodes' subnets, and is reached by an on-link route");
        return Some(Fault::new(FaultCode::OnLinkPool, "IPAddressPool", &pool.name, message));
    }

    // If other nodes are in the subnet, their requests say nothing about this node.
    let mut known = view.facts.values().flat_map(|facts| facts.subnets.iter().flatten());
    let mut owned =
        node.plan().verdicts.iter().filter(|verdict| verdict.owner.as_ref().is_some_and(|owner| owner != me));
    if !is_owner
        && !known.any(|subnet| subnet.contains(&range.first()))
        && owned.any(|verdict| is_outside(verdict.address))
    {
        return None;
    }

    let message = format!(
        "{range} is not within a subnet of the interfaces that announce it, so clients do not ask for it by ARP or NDP; use addresses \
         of the nodes' subnet, or give the router an on-link route and the pool the label {ON_LINK}=true"
    );
    Some(Fault::new(FaultCode::PoolOutsideSubnet, "IPAddressPool", &pool.name, message))
}

/// The subnets of the interfaces on which this node may announce a pool; `None`: there is no such interface.
fn subnets_for(pool: &Pool, node: &Node, config: &Config) -> Option<Vec<IpNet>> {
    let snapshot = node.snapshot();
    let me = snapshot.node(&snapshot.me).filter(|me| !snapshot.is_excluded(me))?;
    let links = node.links().all();

    let mut subnets: Option<Vec<IpNet>> = None;
    for ad in &config.l2_advertisements {
        if !ad.pools.contains(&pool.name) || !ad.covers_node(&me.labels) {
            continue;
        }
        for link in node.links().usable().filter_map(|interface| links.get(interface.index)) {
            let is_allowed = match &ad.interfaces {
                Interfaces::Named(names) => names.contains(&link.name),
                Interfaces::All | Interfaces::AllAnd(_) => links.vrf_of(link).is_none(),
            };
            if !is_allowed {
                continue;
            }
            // A macvlan often has a single address, and its clients are in the subnets of its parent.
            for link in [link].into_iter().chain(same_segment(links, link)) {
                subnets
                    .get_or_insert_default()
                    .extend(link.addresses.iter().copied().chain(link.on_link().into_keys()));
            }
        }
    }
    subnets
}

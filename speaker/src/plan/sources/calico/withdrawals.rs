//! The routes to LoadBalancer addresses that an impaired node leaves to better nodes.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;

use ferrolb_config::calico::{CalicoPeer, Remote};
use ferrolb_gossip::{ImpairmentCause, NodeName};
use ipnet::IpNet;

use super::{Local, origins};
use crate::plan::Demotion;
use crate::plan::priority::{Scopes, priority};
use crate::plan::subnets::ServiceSubnets;

/// Those of this node's `prefixes` that a better node advertises to a router too, each with the failed check.
pub(super) fn withdrawals(local: &Local<'_>, prefixes: &BTreeSet<IpNet>) -> BTreeMap<IpNet, ImpairmentCause> {
    let snapshot = local.snapshot;
    let mut withdrawn = BTreeMap::new();
    if !snapshot.impairments(&snapshot.me).iter().any(|impairment| impairment.is_confirmed) {
        return withdrawn;
    }

    let all_scopes = Scopes::of_members(snapshot);
    let mut successors = BTreeMap::new();
    let mut services = BTreeMap::<IpAddr, Vec<_>>::new();
    for (key, service) in snapshot.cluster.services.iter() {
        for address in &service.ingress {
            services.entry(*address).or_default().push((key, service));
        }
    }

    for prefix in prefixes {
        let covered = services.range(prefix.network()..=prefix.broadcast());
        let addresses: Vec<IpAddr> = covered.map(|(address, _)| *address).collect();
        let cached = successors.entry((all_scopes.containing(&addresses), prefix.addr().is_ipv4()));
        let better = cached.or_insert_with_key(|(scopes, ipv4)| better_nodes(local, scopes, *ipv4));

        // Every node advertises a range, but a host route may need an endpoint.
        let of_host = services.get(&prefix.addr()).filter(|_| prefix.prefix_len() == prefix.max_prefix_len());
        for (node, cause) in better {
            let mut of_host = of_host.into_iter().flatten();
            if of_host.all(|(key, service)| origins::is_host_route(local, node, key, service, prefix.addr())) {
                withdrawn.insert(*prefix, *cause);
                break;
            }
        }
    }
    withdrawn
}

/// The nodes that reach a router in a family, and pass a check that this node fails.
fn better_nodes<'a>(local: &Local<'a>, scopes: &Scopes, ipv4: bool) -> Vec<(&'a str, ImpairmentCause)> {
    let snapshot = local.snapshot;
    let subnets = ServiceSubnets::default();
    let mut nodes = Vec::new();
    let Ok(own) = priority(snapshot, &snapshot.me, &subnets, scopes) else { return nodes };

    for name in snapshot.view.members.keys() {
        // A draining node may wait for Felix, and advertises nothing then.
        if let Ok(other) = priority(snapshot, name, &subnets, scopes)
            && !other.draining
            && let Some(Demotion::Impaired(cause)) = own.yields_to(other)
            && reaches_router(local, name, ipv4)
        {
            nodes.push((name.as_str(), cause));
        }
    }
    nodes
}

/// Whether another node has a session with a router, through no other BGPFilters than this node.
fn reaches_router(local: &Local<'_>, name: &NodeName, ipv4: bool) -> bool {
    let Some(node) = local.snapshot.node(name).filter(|node| !origins::is_excluded(node)) else { return false };
    let Some(facts) = local.snapshot.view.facts.get(name) else { return false };
    let router = |peer: &CalicoPeer| match peer.remote {
        Remote::Address { address, .. } if address.is_ipv4() == ipv4 => Some(address),
        Remote::Address { .. } | Remote::Selected(_) => None,
    };

    let peers = local.calico.peers.iter();
    let own = peers.clone().filter(|peer| router(peer).is_some() && peer.covers(local.name(), &local.node.labels));
    for peer in peers.filter(|peer| peer.covers(name.as_str(), &node.labels)) {
        let is_established = router(peer).is_some_and(|address| facts.established.contains_key(&address.to_string()));
        if is_established && (peer.filters.is_empty() || own.clone().all(|own| own.filters == peer.filters)) {
            return true;
        }
    }
    false
}

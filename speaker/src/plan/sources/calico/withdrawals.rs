//! The routes to LoadBalancer addresses that an impaired node leaves to better nodes.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;

use ferrolb_config::calico::{CalicoPeer, Remote};
use ferrolb_gossip::{ImpairmentCause, NodeName};
use ferrolb_netfilter::ring::MAX_MEMBERS;
use ipnet::IpNet;

use super::{Local, origins};
use crate::plan::common_hints::common_hints;
use crate::plan::kept_connections::addresses_that_reset;
use crate::plan::priority::{Priority, priority};
use crate::plan::scopes::Scopes;
use crate::plan::subnets::ServiceSubnets;
use crate::plan::{AddressFamilies, Demotion};

/// Those of this node's `prefixes` that a better node advertises to a router too, each with the failed check.
pub(super) fn withdrawals(local: &Local<'_>, prefixes: &BTreeSet<IpNet>) -> BTreeMap<IpNet, ImpairmentCause> {
    let snapshot = local.snapshot;
    let mut withdrawn = BTreeMap::new();
    if !snapshot.impairments(&snapshot.me).iter().any(|impairment| impairment.is_confirmed) {
        return withdrawn;
    }

    let all_scopes = Scopes::of_members(snapshot);
    let resetting = snapshot.config.iter().flat_map(|config| addresses_that_reset(config, &snapshot.cluster));
    let resetting: BTreeSet<IpAddr> = resetting.collect();
    let mut successors = BTreeMap::new();
    let mut services = BTreeMap::<IpAddr, Vec<_>>::new();
    for (key, service) in snapshot.cluster.services.iter() {
        for address in &service.ingress {
            services.entry(*address).or_default().push((key, service));
        }
    }

    for prefix in prefixes {
        let covered = services.range(prefix.network()..=prefix.broadcast());
        let addresses: Vec<IpAddr> = covered.clone().map(|(address, _)| *address).collect();
        let namespaces: BTreeSet<_> = covered.flat_map(|(_, all)| all).map(|(key, _)| &key.namespace).collect();
        let is_host = prefix.prefix_len() == prefix.max_prefix_len();

        let mut scopes = all_scopes.containing(&addresses);
        if !is_host && namespaces.len() > 1 {
            scopes.remove_ports();
        }
        let Ok(own) = priority(snapshot, &snapshot.me, &ServiceSubnets::default(), &scopes) else { continue };
        let cached = successors.entry((scopes, prefix.addr().is_ipv4()));
        let others = cached.or_insert_with_key(|(scopes, ipv4)| other_nodes(local, scopes, *ipv4));

        // Every node advertises a range, but a host route may need an endpoint.
        let of_host = services.get(&prefix.addr()).filter(|_| is_host);
        let is_unsuitable = |node: &str| !snapshot.keeps_connections(node, AddressFamilies::of(&[prefix.addr()]));
        let mut resets =
            is_unsuitable(snapshot.me.as_str()) || addresses.iter().any(|address| resetting.contains(address));
        let mut eligible = vec![own];
        for (node, priority) in others {
            let mut of_host = of_host.into_iter().flatten();
            if of_host.all(|(key, service)| origins::is_host_route(local, node, key, service, prefix.addr())) {
                eligible.push(*priority);
                resets |= is_unsuitable(node);
            }
        }
        let own = Priority { resets: resets || eligible.len() > MAX_MEMBERS, ..own };

        // A draining node may wait for Felix, and advertises nothing then.
        let common = common_hints(&eligible.iter().copied());
        for other in eligible.iter().filter(|other| !other.draining) {
            if let Some(Demotion::Impaired(cause)) = own.without(common).yields_to(other.without(common)) {
                withdrawn.insert(*prefix, cause);
                break;
            }
        }
    }
    withdrawn
}

/// The other nodes that reach a router in a family, with their priorities.
fn other_nodes<'a>(local: &Local<'a>, scopes: &Scopes, ipv4: bool) -> Vec<(&'a str, Priority)> {
    let snapshot = local.snapshot;
    let mut nodes = Vec::new();
    for name in snapshot.view.members.keys().filter(|name| **name != snapshot.me) {
        if let Ok(priority) = priority(snapshot, name, &ServiceSubnets::default(), scopes)
            && reaches_router(local, name, ipv4)
        {
            nodes.push((name.as_str(), priority));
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

//! Calico's default export rules, which apply after the BGPFilters of a peer.

use std::collections::BTreeMap;
use std::sync::Arc;

use ferrolb_bgp::policy::{Action, Condition, InterfacePattern, PrefixRange, Rule, Subject};
use ferrolb_bgp::rib::{Route, RouteSet};
use ferrolb_bgp::wire::{AsPath, AsSegment, Attributes, NextHop, SegmentKind};
use ferrolb_config::calico::local_pref;
use ferrolb_fib::plan::IPIP_INTERFACE;
use ipnet::IpNet;

use super::Local;
use super::origins::{self, Origin};
use crate::plan::Session;

/// The rules for all peers, in Calico's order.
pub(super) fn rules(local: &Local<'_>) -> Arc<[Rule]> {
    let calico = local.calico;
    let within = |network: &IpNet| Condition::Prefix(PrefixRange::within(*network));
    let accept = |network: &IpNet| Rule::new([within(network)], Action::Accept);
    let interface = |pattern: &str| Condition::Interface(InterfacePattern(pattern.into()));
    let mut rules = Vec::new();
    let hidden = calico.pools.iter().filter(|pool| !pool.exported);
    rules.extend(hidden.map(|pool| Rule::reject([within(&pool.network)], "its IPPool has disableBGPExport")));
    // Routes that Calico's agent derived from those of other nodes do not originate here.
    let tunnels = ["*.cali", "*.calico", IPIP_INTERFACE].into_iter();
    let tunnels = tunnels.filter(|name| *name != IPIP_INTERFACE || !calico.installs.ipip);
    let reason = "routes through Calico's tunnels are not advertised over iBGP";
    rules.extend(tunnels.map(|name| Rule::reject([Condition::External(false), interface(name)], reason)));
    rules.push(Rule::reject([interface("bpf*.cali")], "routes of Calico's eBPF interfaces stay on the node"));
    rules.extend_from_slice(calico.communities(local.name()));
    // A block aggregates its Pods, except those whose route has a better than normal priority: they are migrating.
    for (block, _) in origins::blocks(local).filter(|(_, kept)| *kept) {
        let usual = local_pref(calico.normal_priority(block.addr().is_ipv4()));
        let better = Condition::LocalPref(usual.saturating_add(1)..=u32::MAX);
        rules.push(Rule::new([Condition::Prefix(PrefixRange::exactly(block))], Action::Accept));
        rules.push(Rule::new([within(&block), better], Action::Accept));
        rules.push(Rule::reject([within(&block)], format!("it is aggregated into the block {block}")));
    }
    rules.extend(origins::services(local).iter().map(accept));
    if local.bgp.cluster_id.is_some() {
        // A route reflector passes on the host routes that other nodes advertise for Services.
        rules.extend(calico.services.load_balancer.iter().chain(&calico.services.external).map(accept));
    }
    rules.extend(calico.pools.iter().filter(|pool| pool.exported).map(|pool| accept(&pool.network)));
    rules.push(Rule::reject([], "it is in no IPPool or advertised service range, and no BGPFilter accepts it"));
    rules.into()
}

/// A route of this node as input to the export filter of a session. The AS_PATH already has the local AS number, as in BIRD.
pub(super) fn unfiltered<'a>(prefix: &IpNet, origin: &Origin<'a>, session: &Session) -> (Subject<'a>, Attributes) {
    let external = !session.peer.is_internal();
    let asns = if external { vec![session.peer.my_asn] } else { Vec::new() };
    let attributes = Attributes {
        as_path: AsPath(vec![AsSegment { kind: SegmentKind::Sequence, asns }]),
        local_pref: Some(local_pref(origin.priority)),
        ..Attributes::new(NextHop::Address(prefix.addr()))
    };
    (Subject { prefix: *prefix, learned: false, external, interface: origin.interface }, attributes)
}

/// The routes of this node that a peer receives.
pub(super) fn routes(origins: &BTreeMap<IpNet, Origin<'_>>, session: &Session) -> RouteSet {
    let Some(filter) = &session.policy.export else { return RouteSet::default() };
    let mut known = BTreeMap::<Route, Arc<Route>>::new();
    let route = |(prefix, origin): (&IpNet, &Origin<'_>)| {
        let carried = if prefix.addr().is_ipv4() { session.peer.carries_ipv4() } else { session.peer.carries_ipv6() };
        if !carried {
            return None;
        }
        let (subject, attributes) = unfiltered(prefix, origin, session);
        let attributes = filter.apply(&subject, &attributes)?.into_owned();
        let mut as_path_prefix: Vec<u32> = attributes.as_path.0.into_iter().flat_map(|segment| segment.asns).collect();
        // The RIB adds the local AS number again.
        as_path_prefix.truncate(as_path_prefix.len().saturating_sub(usize::from(subject.external)));
        let route = Route {
            local_pref: attributes.local_pref,
            as_path_prefix,
            communities: attributes.communities,
            large_communities: attributes.large_communities,
            ..Route::default()
        };
        Some((*prefix, Arc::clone(known.entry(route).or_insert_with_key(|route| Arc::new(route.clone())))))
    };
    origins.iter().filter_map(route).collect()
}

//! Services and addresses that no node announces over any protocol.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;

use ferrolb_config::Config;
use ferrolb_gossip::BgpFamilies;
use ferrolb_source::{ObjectKey, Protocol, Service, TrafficPolicy};

use super::bgp::Receivers;
use super::eligibility::{Eligibility, EligibilityCache};
use super::sources::OtherNodes;
use super::{BgpPlan, NodePlan, Reason, ServiceParts, Snapshot, Verdict};

/// Maximum number of nodes that a message names.
const MAX_NAMED: usize = 3;

/// An address that no node announces at present.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct UnannouncedAddress {
    /// The Service.
    pub service: ObjectKey,
    /// The address.
    pub address: IpAddr,
    /// Whether the Service has an endpoint that can serve. One that is scaled to zero has none, and is not announced on purpose.
    pub has_endpoints: bool,
    /// Whether the address is announced for another Service that shares it.
    pub is_announced_for_other: bool,
    /// The reason, as a sentence.
    pub reason: String,
}

/// The addresses that have no owner, and that no established BGP session of any member carries. `established` lists the sessions of
/// this node; gossip has those of the others.
pub fn unannounced_addresses(
    snapshot: &Snapshot,
    plan: &NodePlan,
    established: &BTreeMap<String, BgpFamilies>,
) -> Vec<UnannouncedAddress> {
    let Some(config) = &snapshot.config else { return Vec::new() };
    let mut other_nodes = OtherNodes::new(snapshot, config);
    let mut eligibility = EligibilityCache::new(snapshot, config);

    let mut found = Vec::new();
    for verdicts in plan.verdicts.chunk_by(|a, b| a.address == b.address && a.service == b.service) {
        let Some(Verdict { service: key, address, .. }) = verdicts.first() else { continue };
        let Some(service) = snapshot.cluster.services.get(key) else { continue };
        if is_sent(plan, established, key, *address) {
            continue;
        }
        let parts = ServiceParts::of(config, [(key, &**service)]);
        let Some(service) = parts.get(key, service).iter().find(|part| part.ingress.contains(address)) else {
            continue;
        };
        if verdicts.iter().any(|verdict| verdict.owner.is_some()) && eligibility.assess(key, service).has_announcer() {
            continue;
        }
        let has_endpoints = snapshot.cluster.endpoints_of(key).iter().any(|endpoint| endpoint.usable);
        let pool = config.pool_of(&service.ingress).map(|pool| pool.name.as_str());
        if has_endpoints && pool.is_some_and(|pool| other_nodes.advertise(pool, key, service, *address)) {
            continue;
        }
        let receivers = plan.bgp.networks.receivers(*address);
        if is_sent_in_network(snapshot, &plan.bgp, established, *address, receivers) {
            continue;
        }

        let reason = match pool {
            _ if receivers != Receivers::None => no_session(*address),
            None => Reason::IpNotAllowed.to_string(),
            Some(pool) if !has_advertisement(config, pool) => no_advertisement(pool),
            Some(_) if !has_endpoints => Reason::NoEndpoints.to_string(),
            Some(_) => protocol_reasons(snapshot, plan, &mut eligibility, service, verdicts),
        };
        let reason = reason + &stranded_route(&plan.bgp, *address);
        found.push(UnannouncedAddress {
            service: key.clone(),
            address: *address,
            has_endpoints,
            is_announced_for_other: false,
            reason,
        });
    }

    if found.is_empty() {
        return found;
    }

    let unannounced: BTreeSet<_> = found.iter().map(|each| (each.address, &each.service)).collect();
    let announced = plan.verdicts.iter().filter(|verdict| !unannounced.contains(&(verdict.address, &verdict.service)));
    let announced: BTreeSet<IpAddr> = announced.map(|verdict| verdict.address).collect();
    for each in &mut found {
        each.is_announced_for_other = announced.contains(&each.address);
    }
    found
}

/// Whether this node advertises an address over an established session.
fn is_sent(plan: &NodePlan, established: &BTreeMap<String, BgpFamilies>, key: &ObjectKey, address: IpAddr) -> bool {
    let Some(advertised) = plan.bgp.services.get(key).filter(|it| it.addresses.contains(&address)) else {
        return false;
    };
    advertised.peers.iter().filter_map(|peer| established.get(&**peer)).any(|families| carries(*families, address))
}

/// Whether a network that covers an address may be advertised over an established session with a router, of this node or of another.
fn is_sent_in_network(
    snapshot: &Snapshot,
    plan: &BgpPlan,
    established: &BTreeMap<String, BgpFamilies>,
    address: IpAddr,
    receivers: Receivers,
) -> bool {
    if receivers != Receivers::OwnRouters {
        return receivers == Receivers::Unknown;
    }
    for (peer, families) in established {
        let Some(session) = plan.sessions.get(peer.as_str()) else { continue };
        let mut covering = plan.networks.covering(address);
        if carries(*families, address) && covering.any(|(route, _)| session.routes.get(&route.prefix).is_some()) {
            return true;
        }
    }

    if !plan.networks.is_in_range(address) {
        return false;
    }
    for member in snapshot.view.members.keys().filter(|member| **member != snapshot.me) {
        // The facts of a member that has just joined may be missing.
        let Some(facts) = snapshot.view.facts.get(member) else { return true };
        if facts.established.values().any(|families| carries(*families, address)) {
            return true;
        }
    }
    false
}

const fn carries(families: BgpFamilies, address: IpAddr) -> bool {
    if address.is_ipv4() { families.ipv4 } else { families.ipv6 }
}

fn no_session(address: IpAddr) -> String {
    let family = if address.is_ipv4() { "IPv4" } else { "IPv6" };
    format!("no established BGP session carries {family} for it")
}

/// A clause about a route that covers an address and reaches no router; empty: there is none.
fn stranded_route(plan: &BgpPlan, address: IpAddr) -> String {
    match plan.networks.service_range(address).filter(|_| plan.networks.receivers(address) == Receivers::None) {
        Some(route) => format!("; {route} reaches no router: add a BGPPeer for one, or check its export filters"),
        None => String::new(),
    }
}

fn has_advertisement(config: &Config, pool: &str) -> bool {
    config.l2_advertisements.iter().any(|ad| ad.pools.contains(pool))
        || config.bgp_advertisements.iter().any(|ad| ad.pools.contains(pool))
}

fn no_advertisement(pool: &str) -> String {
    format!("no L2Advertisement and no BGPAdvertisement selects pool {pool:?}")
}

/// The reason why each protocol of the verdicts does not announce their address.
fn protocol_reasons(
    snapshot: &Snapshot,
    plan: &NodePlan,
    eligibility: &mut EligibilityCache<'_>,
    service: &Service,
    verdicts: &[Verdict],
) -> String {
    let mut reasons = Vec::new();
    for verdict in verdicts {
        if verdict.protocol == Protocol::Bgp {
            reasons.extend(incomplete_peer(snapshot));
            reasons.push(bgp_reason(snapshot, plan, verdict));
            continue;
        }
        let eligibility = eligibility.assess(&verdict.service, service);
        let of_nodes = match (eligibility.eligible.is_empty(), service.traffic_policy) {
            (false, _) => None,
            (true, TrafficPolicy::Local) => endpoint_reason(snapshot, &eligibility, &verdict.service),
            (true, TrafficPolicy::Cluster) => node_reasons(&eligibility),
        };
        reasons.push(of_nodes.unwrap_or_else(|| verdict.reason.to_string()));
        if let Some(Err(Reason::NoUsableInterface { .. })) = eligibility.nodes.get(&snapshot.me) {
            let names: Vec<&str> = snapshot.host.interfaces.iter().flatten().map(String::as_str).collect();
            reasons.push(format!(
                "{} can announce on: {}",
                snapshot.me,
                if names.is_empty() { "none".to_owned() } else { names.join(", ") }
            ));
        }
    }
    reasons.join("; ")
}

/// The reason of the first node with an endpoint, for a Service that only such nodes may announce.
fn endpoint_reason(snapshot: &Snapshot, eligibility: &Eligibility, key: &ObjectKey) -> Option<String> {
    let usable = snapshot.cluster.endpoints_of(key).iter().filter(|endpoint| endpoint.usable);
    let node = usable.filter_map(|endpoint| endpoint.node.as_deref()).min()?;
    let reason = eligibility.nowhere.clone().or_else(|| eligibility.blocker(&node.into()))?;
    Some(format!("externalTrafficPolicy is Local, and no node with an endpoint may announce; {node}: {reason}"))
}

/// A clause about the first peer that waits for a Secret or BFDProfile.
fn incomplete_peer(snapshot: &Snapshot) -> Option<String> {
    for peer in snapshot.config.as_ref()?.peers.values() {
        if let Some((kind, name)) = peer.missing_object() {
            return Some(format!("BGPPeer {} waits for the {kind} {name:?}", peer.name));
        }
    }
    None
}

fn bgp_reason(snapshot: &Snapshot, plan: &NodePlan, verdict: &Verdict) -> String {
    let family = if verdict.address.is_ipv4() { "IPv4" } else { "IPv6" };
    if let Some(config) = &snapshot.config
        && let Some(pool) = config.pool_of(&[verdict.address])
        && let Some(uncarried) = config.uncarried_family(pool)
        && uncarried.contains(verdict.address)
    {
        return uncarried.to_string();
    }

    match plan.bgp.services.get(&verdict.service) {
        Some(advertised) if advertised.peers.is_empty() => format!(
            "{} has no peer for it; a valid BGPPeer of metallb.io must select the node, carry {family}, and be among the peers of the \
             BGPAdvertisement",
            snapshot.me
        ),
        Some(_) => no_session(verdict.address),
        None if verdict.reason == Reason::NoLocalEndpoints => {
            format!("no node with an endpoint has an established BGP session that carries {family} for it")
        }
        None => format!("{}: {}", snapshot.me, verdict.reason),
    }
}

/// The reasons of the individual nodes; `None`: no node has one.
fn node_reasons(eligibility: &Eligibility) -> Option<String> {
    let errors = || eligibility.nodes.iter().filter_map(|(node, verdict)| Some((node, verdict.as_ref().err()?)));
    let named: Vec<String> = errors().take(MAX_NAMED).map(|(node, reason)| format!("{node}: {reason}")).collect();
    let more = errors().count().saturating_sub(MAX_NAMED);
    let more = if more > 0 { format!("; and {more} more nodes") } else { String::new() };
    (!named.is_empty()).then(|| format!("{}{more}", named.join("; ")))
}

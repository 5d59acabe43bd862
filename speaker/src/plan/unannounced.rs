//! Services and addresses that no node announces over any protocol.

use std::collections::BTreeMap;
use std::net::IpAddr;

use ferrolb_config::{BgpAdvertisement, Config};
use ferrolb_gossip::BgpFamilies;
use ferrolb_source::{Node, ObjectKey, Protocol, Service, TrafficPolicy};

use super::eligibility::{Eligibility, EligibilityCache};
use super::sources::OtherNodes;
use super::{Candidate, NodePlan, Reason, Snapshot, Verdict};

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
    let mut other_nodes = OtherNodes::new(snapshot, config, |_, _| true);
    let mut eligibility = EligibilityCache::new(snapshot, config);

    let mut found = Vec::new();
    for verdicts in plan.verdicts.chunk_by(|a, b| a.address == b.address && a.service == b.service) {
        let Some(Verdict { service: key, address, .. }) = verdicts.first() else { continue };
        let Some(service) = snapshot.cluster.services.get(key) else { continue };
        if is_sent(plan, established, key, *address) {
            continue;
        }
        if verdicts.iter().any(|verdict| verdict.owner.is_some()) && eligibility.assess(key, service).has_announcer() {
            continue;
        }
        let has_endpoints = snapshot.cluster.endpoints_of(key).iter().any(|endpoint| endpoint.usable);
        let pool = config.pool_of(&service.ingress).map(|pool| pool.name.as_str());
        if has_endpoints && pool.is_some_and(|pool| other_nodes.advertise(pool, key, service, *address)) {
            continue;
        }
        // Calico's resources advertise these networks without an advertisement, and so without a verdict.
        let mut by_calico = config.calico.iter().flat_map(|calico| &calico.services.load_balancer);
        if by_calico.any(|network| network.contains(address)) {
            continue;
        }

        let reason = match pool {
            None => Reason::IpNotAllowed.to_string(),
            Some(pool) if !has_advertisement(config, pool) => no_advertisement(pool),
            Some(_) if !has_endpoints => Reason::NoEndpoints.to_string(),
            Some(_) => protocol_reasons(snapshot, plan, &mut eligibility, service, verdicts),
        };
        found.push(UnannouncedAddress { service: key.clone(), address: *address, has_endpoints, reason });
    }
    found
}

/// Whether this node advertises an address over an established session.
fn is_sent(plan: &NodePlan, established: &BTreeMap<String, BgpFamilies>, key: &ObjectKey, address: IpAddr) -> bool {
    let Some(advertised) = plan.bgp.services.get(key) else { return false };
    let mut sessions = advertised.peers.iter().filter_map(|peer| established.get(&**peer));
    sessions.any(|families| if address.is_ipv4() { families.ipv4 } else { families.ipv6 })
}

fn has_advertisement(config: &Config, pool: &str) -> bool {
    config.l2_advertisements.iter().any(|ad| ad.pools.contains(pool))
        || config.bgp_advertisements.iter().any(|ad| ad.pools.contains(pool))
}

fn no_advertisement(pool: &str) -> String {
    format!("no L2Advertisement and no BGPAdvertisement is for pool {pool:?}")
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

fn bgp_reason(snapshot: &Snapshot, plan: &NodePlan, verdict: &Verdict) -> String {
    let family = if verdict.address.is_ipv4() { "IPv4" } else { "IPv6" };
    match plan.bgp.services.get(&verdict.service) {
        Some(advertised) if advertised.peers.is_empty() => {
            format!("no BGPPeer of {} is for its BGPAdvertisement and for {family}", snapshot.me)
        }
        Some(_) => format!("no established BGP session carries {family} for it"),
        None if verdict.reason == Reason::NoLocalEndpoints => {
            format!("no node with an endpoint has an established BGP session that carries {family} for it")
        }
        None => format!("{}: {}", snapshot.me, verdict.reason),
    }
}

/// The lasting reason why no node announces a Service, for its event; `None`: a node may announce it, or another event gives the reason. The first
/// member by name reports for all.
pub(super) fn unannounced(snapshot: &Snapshot, config: &Config, candidate: &Candidate<'_>) -> Option<String> {
    let members = &snapshot.view.members;
    let is_alone = members.len() <= 1 && snapshot.cluster.nodes.len() > 1;
    let reports = snapshot.is_ready() && !is_alone && members.keys().next() == Some(&snapshot.me);
    if !reports || snapshot.cluster.awaits_bgp || !candidate.eligibility.eligible.is_empty() {
        return None;
    }
    let (labels, pool) = (&candidate.service.labels, config.pool_of(&candidate.service.ingress)?);
    let mut of_pool = config.bgp_advertisements.iter().filter(|ad| ad.pools.contains(&pool.name)).peekable();
    let has_bgp = of_pool.peek().is_some();
    let may_advertise = |ad: &BgpAdvertisement| {
        // Routers may be peers by Calico's resources, too.
        let has_peer = |node: &Node| {
            let mut peers = config.peers.values().filter(|peer| ad.peers.contains(&peer.name) && peer.is_complete());
            config.calico.is_some() || peers.any(|peer| peer.covers_node(&node.labels))
        };
        let covers = |node: &Node| !snapshot.is_excluded(node) && ad.covers_node(&node.labels) && has_peer(node);
        members.keys().filter_map(|name| snapshot.node(name)).any(covers)
    };
    if of_pool.any(|ad| ad.matches_service(labels) && may_advertise(ad)) {
        return None;
    }
    match &candidate.eligibility.nowhere {
        Some(Reason::NotAdvertised { pool }) if has_bgp => {
            let what = "the service and a node that may announce and has a BGPPeer";
            Some(format!("no BGPAdvertisement of pool {pool:?} selects {what}"))
        }
        Some(Reason::NotAdvertised { pool }) => Some(no_advertisement(pool)),
        // Without endpoints there is nothing to reach, and the controller reports the other two.
        Some(Reason::NoEndpoints | Reason::IpNotAllowed | Reason::SharedIpWithServiceSelector) => None,
        Some(reason) => Some(reason.to_string()),
        None if is_exempt(&candidate.eligibility) => None,
        None => node_reasons(&candidate.eligibility),
    }
}

/// Whether the reason of a node is temporary, or has an event of its own.
fn is_exempt(eligibility: &Eligibility) -> bool {
    let mut verdicts = eligibility.nodes.iter();
    verdicts.any(|(_, verdict)| matches!(verdict, Err(Reason::PodsUnreachable | Reason::NoUsableInterface { .. })))
}

/// The reasons of the individual nodes; `None`: no node has one.
fn node_reasons(eligibility: &Eligibility) -> Option<String> {
    let errors = || eligibility.nodes.iter().filter_map(|(node, verdict)| Some((node, verdict.as_ref().err()?)));
    let named: Vec<String> = errors().take(MAX_NAMED).map(|(node, reason)| format!("{node}: {reason}")).collect();
    let more = errors().count().saturating_sub(MAX_NAMED);
    let more = if more > 0 { format!("; and {more} more nodes") } else { String::new() };
    (!named.is_empty()).then(|| format!("{}{more}", named.join("; ")))
}

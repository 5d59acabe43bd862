//! Services that no node announces over any protocol, for a reason that does not resolve by itself.

use ferrolb_config::{BgpAdvertisement, Config};
use ferrolb_source::Node;

use super::eligibility::Eligibility;
use super::{Candidate, Reason, Snapshot};

/// Maximum number of nodes that a message names.
const MAX_NAMED: usize = 3;

/// The reason why no node announces a Service, as a sentence; `None`: a node may announce it, or another event gives the reason. The first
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
        Some(Reason::NotAdvertised { pool }) => {
            Some(format!("no L2Advertisement and no BGPAdvertisement is for pool {pool:?}"))
        }
        // Without endpoints there is nothing to reach, and the controller reports the other two.
        Some(Reason::NoEndpoints | Reason::IpNotAllowed | Reason::SharedIpWithServiceSelector) => None,
        Some(reason) => Some(reason.to_string()),
        None => node_reasons(&candidate.eligibility),
    }
}

/// The reasons of the individual nodes; `None`: one of them is temporary, or has an event of its own.
fn node_reasons(eligibility: &Eligibility) -> Option<String> {
    let errors = || eligibility.nodes.iter().filter_map(|(node, verdict)| Some((node, verdict.as_ref().err()?)));
    let is_exempt = |reason: &Reason| matches!(reason, Reason::PodsUnreachable | Reason::NoUsableInterface { .. });
    if errors().any(|(_, reason)| is_exempt(reason)) {
        return None;
    }
    let named: Vec<String> = errors().take(MAX_NAMED).map(|(node, reason)| format!("{node}: {reason}")).collect();
    let more = errors().count().saturating_sub(MAX_NAMED);
    let more = if more > 0 { format!("; and {more} more nodes") } else { String::new() };
    (!named.is_empty()).then(|| format!("{}{more}", named.join("; ")))
}

//! What a move of an address would do to its sessions, for `ferrolb explain`.

use std::collections::BTreeSet;
use std::net::IpAddr;

use ferrolb_netfilter::ring::MAX_MEMBERS;
use serde::{Deserialize, Serialize};

use super::connections::listed;
use crate::network::Obstacle;
use crate::plan::{AddressFamilies, Demotion, Explanation, NodePlan, NotKept, Snapshot, port_that_resets};
use crate::rings::{Reach, Status};

/// The effect of a move of one address.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct MoveEffect {
    /// The address.
    pub address: IpAddr,
    /// Whether a move would end sessions.
    pub ends_sessions: bool,
    /// The reasons why a move would end sessions.
    pub causes: Vec<SessionLoss>,
    /// Seconds for which a silent owner is awaited. Unless this is 0, cordons, hints and rebalancing do not move the address either.
    pub move_after_seconds: u64,
    /// The nodes that would give the address up if a move were harmless.
    pub stays_on: Vec<StayingNode>,
}

/// A reason why a move would end sessions.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct SessionLoss {
    /// The reason as one word.
    pub code: String,
    /// The reason as a sentence.
    pub message: String,
    /// The change that makes a move harmless; `None`: there is none.
    pub remedy: Option<String>,
}

/// A node that keeps an address for the sake of its sessions.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct StayingNode {
    /// The node.
    pub node: String,
    /// The reason to leave the node as one word: `draining`, `impaired` or `terminating`.
    pub code: String,
    /// The same as a clause.
    pub message: String,
}

// === impl MoveEffect ===

impl MoveEffect {
    /// The effects for the addresses of an explained Service. `rings` is the state of this node's rings.
    pub fn of_service(
        snapshot: &Snapshot,
        plan: &NodePlan,
        rings: Result<&Status, &Obstacle>,
        explanation: &Explanation,
    ) -> Vec<Self> {
        if explanation.pool.is_none() {
            return Vec::new();
        }

        // The addresses of a Service move together, so a cause at one holds for all.
        let mut causes = port_causes(snapshot, &explanation.addresses);
        causes.extend(node_cause(snapshot, rings, explanation));
        let ends_sessions = !causes.is_empty();

        let mut effects = Vec::new();
        for &address in &explanation.addresses {
            let mut stays_on = BTreeSet::new();
            for stay in plan.stays.iter().filter(|stay| stay.address == address) {
                stays_on.insert(StayingNode::new(stay.node.to_string(), stay.despite));
            }
            effects.push(Self {
                address,
                ends_sessions,
                causes: causes.clone(),
                move_after_seconds: if ends_sessions { snapshot.options.move_after.as_secs() } else { 0 },
                stays_on: stays_on.into_iter().collect(),
            });
        }
        effects
    }
}

/// The ports whose sessions no ring carries, of all Services that have one of the addresses.
fn port_causes(snapshot: &Snapshot, addresses: &[IpAddr]) -> Vec<SessionLoss> {
    const ANNOTATE: &str = "annotate the Service with ferrolb.io/keep-udp-flows: \"true\"";
    let Some(config) = &snapshot.config else { return Vec::new() };

    let mut causes = Vec::new();
    for (key, service) in snapshot.cluster.services.iter() {
        if !service.ingress.iter().any(|address| addresses.contains(address)) {
            continue;
        }
        let Some((port, reason)) = port_that_resets(config, service) else { continue };
        let (code, why, remedy) = match reason {
            NotKept::Sctp => ("sctp", "SCTP associations are never kept", None),
            NotKept::Annotation => {
                ("keepUdpFlowsFalse", "ferrolb.io/keep-udp-flows is \"false\"", Some("set that annotation to \"true\""))
            }
            NotKept::Bgp => ("udpWithBgp", "with BGP, UDP flows are kept only on request", Some(ANNOTATE)),
            NotKept::Dns => continue,
        };
        causes.push(SessionLoss::new(code, format!("{key} has the port {port}, and {why}"), remedy));
    }
    causes
}

/// The obstacle on the nodes that a move would involve. A node knows only its own in detail.
fn node_cause(
    snapshot: &Snapshot,
    rings: Result<&Status, &Obstacle>,
    explanation: &Explanation,
) -> Option<SessionLoss> {
    let addresses = &explanation.addresses;
    let is_routed = explanation.bgp.is_some();
    let is_too_large =
        |status: &Status| addresses.iter().filter_map(|it| status.members.get(it)).any(|it| it.is_too_large);
    if rings.is_ok_and(is_too_large) {
        let message = format!("an address of more than {MAX_MEMBERS} nodes has no ring");
        return Some(SessionLoss::new("tooManyNodes", message, Some("select fewer nodes in the BGPAdvertisement")));
    }

    let nodes: Vec<&str> = if is_routed {
        snapshot.view.members.keys().map(ferrolb_gossip::NodeName::as_str).collect()
    } else {
        explanation.nodes.iter().filter(|verdict| verdict.eligible).map(|verdict| &*verdict.node).collect()
    };
    let (suitable, unsuitable): (Vec<&str>, Vec<&str>) =
        nodes.into_iter().partition(|node| snapshot.keeps_connections(node, AddressFamilies::of(addresses)));

    // In layer 2, it is enough that the owner and one other node keep connections.
    let is_owner_suitable = explanation.owner.as_deref().is_none_or(|owner| suitable.contains(&owner));
    if unsuitable.is_empty() || (!is_routed && is_owner_suitable && suitable.len() > 1) {
        return None;
    }

    if unsuitable.contains(&snapshot.me.as_str())
        && let Some(cause) = own_cause(rings, addresses)
    {
        return Some(SessionLoss { message: format!("on {}, {}", snapshot.me, cause.message), ..cause });
    }
    let message = format!("connections are not kept on {}", listed(&unsuitable));
    Some(SessionLoss::new("otherNodes", message, Some("see the remark connectionsLimited in the status there")))
}

/// The reason why this node does not keep the connections to these addresses.
fn own_cause(rings: Result<&Status, &Obstacle>, addresses: &[IpAddr]) -> Option<SessionLoss> {
    const USE_KUBE_PROXY: Option<&str> = Some("let kube-proxy serve Services, in its mode nftables or iptables");
    const USE_TUNNEL: Option<&str> = Some("set speaker.tunnel.enabled to true");

    let status = match rings {
        Ok(status) => status,
        Err(obstacle) => {
            // The sentences of the other obstacles contain their remedies.
            let (code, remedy) = match obstacle {
                Obstacle::TurnedOff => ("keepConnectionsFalse", Some("set it to true")),
                Obstacle::Ipvs => ("ipvs", USE_KUBE_PROXY),
                Obstacle::Ebpf(_) | Obstacle::PerhapsEbpf(_) => ("ebpf", USE_KUBE_PROXY),
                Obstacle::OtherProxy { .. } | Obstacle::UnknownDataPlane => ("otherDataPlane", USE_KUBE_PROXY),
                Obstacle::NoCapability => ("noCapability", Some("grant it")),
                Obstacle::ReversePath(_) => ("reversePath", None),
                Obstacle::NoDuplication | Obstacle::NoRewriting | Obstacle::Failed(..) => ("kernel", None),
                Obstacle::Starting => return None,
            };
            return Some(SessionLoss::new(code, obstacle.to_string(), remedy));
        }
    };

    let own = &status.facts.addresses;
    if let Some(address) = addresses.iter().find(|address| own.iter().all(|own| own.is_ipv4() != address.is_ipv4())) {
        let family = if address.is_ipv4() { "IPv4" } else { "IPv6" };
        let message = format!("the link of the gossip address has no {family} address");
        return Some(SessionLoss::new("addressFamily", message, Some("add one")));
    }

    let (node, reach) = status.unusable.iter().next()?;
    let (code, why, remedy) = match reach {
        Reach::Filtered | Reach::UnknownSender => {
            ("sourceFilter", "a source filter, a firewall or a smaller MTU drops or changes them", USE_TUNNEL)
        }
        Reach::OffLink => ("noCommonSubnet", "the nodes share no subnet", USE_TUNNEL),
        Reach::Silent => ("probesUnanswered", "probes get no answer", Some("allow ICMP echo between the nodes")),
        Reach::TwoWay(_) | Reach::OneWay(_) | Reach::NoRules => return None,
    };
    Some(SessionLoss::new(code, format!("packets cannot be passed to {node}: {why}"), remedy))
}

impl SessionLoss {
    fn new(code: &str, message: String, remedy: Option<&str>) -> Self {
        Self { code: code.to_owned(), message, remedy: remedy.map(str::to_owned) }
    }
}

impl StayingNode {
    fn new(node: String, despite: Demotion) -> Self {
        let code = match despite {
            Demotion::Draining => "draining",
            Demotion::Terminating => "terminating",
            Demotion::NoLivingEndpoint => "noLivingEndpoint",
            Demotion::Impaired(_) | Demotion::HeldDown(_) | Demotion::OutsideSubnet | Demotion::Flapping => "impaired",
        };
        Self { node, code: code.to_owned(), message: despite.to_string() }
    }
}

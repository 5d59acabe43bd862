//! Explains where a Service is announced and why, by the same facts and functions as the plan.

use std::collections::BTreeMap;
use std::net::IpAddr;

use ferrolb_gossip::NodeName;
use ferrolb_source::{Endpoint, ObjectKey, Protocol};
use serde::{Deserialize, Serialize};

use super::bgp::{self, BgpExplanation};
use super::eligibility::{Eligibility, EligibilityCache};
use super::kept_connections::addresses_that_reset;
use super::living_choices::BestChoice;
use super::{Cause, Demotion, NodePlan, Preemption, Reason, ServiceParts, Snapshot, Strategy, control_plane, plan};

/// The role of one node in announcing a Service by L2.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct NodeVerdict {
    /// The node.
    pub node: String,
    /// Whether the node may announce.
    pub eligible: bool,
    /// The role of the node, as a sentence.
    pub reason: String,
}

/// Nodes that announce a Service, with reasons.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Explanation {
    /// `namespace/name`.
    pub service: String,
    /// The addresses of the Service.
    pub addresses: Vec<IpAddr>,
    /// The pool of the addresses.
    pub pool: Option<String>,
    /// The L2Advertisements of the Service.
    pub advertisements: Vec<String>,
    /// Number of pods that can serve, and of all pods.
    pub endpoints: (usize, usize),
    /// The node that has all endpoints that can serve, in a cluster of several nodes.
    #[serde(default, rename = "onlyNode", skip_serializing_if = "Option::is_none")]
    pub only_node: Option<String>,
    /// The node that announces the Service by L2.
    pub owner: Option<String>,
    /// Epoch of the claim: how often the address has changed hands; 0: never claimed.
    pub epoch: u64,
    /// The result in one sentence.
    pub summary: String,
    /// The reason that the summary gives why the Service is not announced.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub cause: Option<String>,
    /// Whether the Service waits for the controller to assign it an address.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub pending: bool,
    /// Every node, in order of name.
    pub nodes: Vec<NodeVerdict>,
    /// Whether and how this node advertises the Service over BGP; `None`: no BGPAdvertisement is for the pool.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub bgp: Option<BgpExplanation>,
    /// The other Services that have one of the addresses.
    #[serde(default, rename = "sharedWith", skip_serializing_if = "Vec::is_empty")]
    pub shared_with: Vec<String>,
    /// Faults of the Service or its pool that harm clients although the address is announced, as sentences.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub warnings: Vec<String>,
    /// The addresses that no node announces, as this speaker sees the cluster, with the reasons.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub unannounced: BTreeMap<IpAddr, String>,
}

impl Explanation {
    /// The [`summary`](Self::summary) of a Service without an address, to which the command line adds the reason.
    pub const PENDING: &str = "the controller has not assigned it an address";

    /// Sets the summary of a Service that no node announces at present.
    pub(crate) fn set_unannounced(&mut self, reason: String) {
        self.summary = format!("not announced from any node right now: {reason}");
        self.cause = Some(reason);
    }
}

/// The warning for a Service with `sessionAffinity: ClientIP` and BGP.
const SESSION_AFFINITY: &str = "each node keeps its own sessionAffinity, so a client can reach several pods if the router's ECMP hash \
    includes ports; let the router hash addresses only";

/// Explains a Service; `None`: it does not exist.
pub fn explain(snapshot: &Snapshot, key: &ObjectKey) -> Option<Explanation> {
    let service = snapshot.cluster.services.get(key)?;
    let endpoints = snapshot.cluster.endpoints_of(key);
    let usable = endpoints.iter().filter(|endpoint| endpoint.usable);
    let mut explanation = Explanation {
        service: key.to_string(),
        addresses: service.ingress.to_vec(),
        endpoints: (Endpoint::count_pods(usable.clone()), Endpoint::count_pods(endpoints.iter())),
        ..Explanation::default()
    };
    let mut nodes = usable.map(|endpoint| endpoint.node.as_deref());
    if let Some(first) = nodes.next()
        && nodes.all(|node| node == first)
        && snapshot.expects_members()
    {
        explanation.only_node = first.map(str::to_owned);
    }
    for (port, name) in service.ports.iter().zip(service.port_names.iter()) {
        if explanation.endpoints.0 > 0 && !endpoints.iter().any(|endpoint| endpoint.serves(name)) {
            explanation
                .warnings
                .push(format!("port {port} has no endpoint; check that the pods declare its targetPort"));
        }
    }
    for (other, of_other) in snapshot.cluster.services.iter() {
        if other != key && of_other.ingress.iter().any(|address| service.ingress.contains(address)) {
            explanation.shared_with.push(other.to_string());
        }
    }
    explanation.summary = match &snapshot.config {
        _ if !service.load_balancer => "it is not of type LoadBalancer".to_owned(),
        _ if !service.is_ours(snapshot.options.class.as_deref()) => {
            format!(
                "its loadBalancerClass is {:?}, which this speaker does not serve",
                service.class.as_deref().unwrap_or_default()
            )
        }
        _ if service.ingress.is_empty() => {
            explanation.pending = true;
            Explanation::PENDING.to_owned()
        }
        None => "this speaker has no active configuration".to_owned(),
        Some(config) => {
            let mut pools: Vec<&str> =
                service.ingress.iter().filter_map(|ip| Some(&*config.pool_of(&[*ip])?.name)).collect();
            pools.dedup();
            explanation.pool = (!pools.is_empty()).then(|| pools.join(","));
            let ads = config.l2_advertisements.iter().filter(|ad| ad.matches_service(&service.labels));
            let ads = ads.filter(|ad| pools.iter().any(|pool| ad.pools.contains(*pool)));
            explanation.advertisements = ads.map(|ad| ad.name.clone()).collect();
            let plan = plan(snapshot);
            explanation.bgp = bgp::explain(snapshot, config, &plan, key, service);
            if service.has_session_affinity && explanation.bgp.is_some() {
                explanation.warnings.push(SESSION_AFFINITY.to_owned());
            }
            match &explanation.bgp {
                Some(over_bgp) if explanation.advertisements.is_empty() => {
                    explanation.cause = (!over_bgp.announce).then(|| over_bgp.reason.clone());
                    over_bgp.summary.clone()
                }
                _ => {
                    let mut cache = EligibilityCache::new(snapshot, config);
                    let parts = ServiceParts::of(config, [(key, &**service)]);
                    let all = parts.get(key, service).iter().map(|part| cache.assess(key, part));
                    let eligibility = all.min_by_key(|eligibility| eligibility.nowhere.is_some())?;
                    over_l2(snapshot, &plan, key, &eligibility, &mut explanation)
                }
            }
        }
    };
    Some(explanation)
}

/// Explains the address of the API server; `None`: this speaker announces Services.
pub fn explain_control_plane(snapshot: &Snapshot) -> Option<Explanation> {
    let set = control_plane::address_set(snapshot)?;
    let service = set.key.to_string();
    let mut explanation = Explanation { service, addresses: set.addresses.to_vec(), ..Explanation::default() };
    explanation.summary = over_l2(snapshot, &plan(snapshot), set.key, &set.eligibility, &mut explanation);
    Some(explanation)
}

/// Fills in the L2 fields of the explanation; returns the summary.
fn over_l2(
    snapshot: &Snapshot,
    plan: &NodePlan,
    key: &ObjectKey,
    eligibility: &Eligibility,
    explanation: &mut Explanation,
) -> String {
    if let Some(reason) = &eligibility.nowhere {
        explanation.cause = Some(reason.to_string());
        return format!("not announced from any node: {reason}");
    }
    let mine = plan.verdicts.iter().find(|v| v.protocol == Protocol::Layer2 && v.service == *key);
    let owner = mine.and_then(|verdict| verdict.owner.as_ref()).filter(|_| eligibility.has_announcer());
    explanation.owner = owner.map(ToString::to_string);
    let claim = explanation.addresses.iter().find_map(|vip| snapshot.view.claims.get(vip));
    explanation.epoch = claim.map_or(0, |held| held.claim.epoch);
    let known = snapshot.cluster.nodes.keys().map(|name| NodeName::from(name.as_str()));
    let mut names: Vec<NodeName> = known.chain(snapshot.view.members.keys().cloned()).collect();
    names.sort_unstable();
    names.dedup();
    explanation.nodes = names.iter().map(|node| verdict(snapshot, node, eligibility, owner)).collect();
    let Some(verdict) = mine else {
        explanation.cause = Some(Reason::NoEligibleNode.to_string());
        return format!("not announced from any node: {}", Reason::NoEligibleNode);
    };
    match owner {
        Some(owner) if *owner != snapshot.me || verdict.announce => {
            let preemption = explanation.addresses.first().and_then(|first| plan.preemptions.get(first));
            let until = match (preemption, snapshot.options.strategy) {
                (Some(Preemption { to, cause: Cause::Preference(_) }), _) => {
                    format!("it moves to {to}, which is preferred, once nothing has changed for a minute")
                }
                (Some(Preemption { to, cause: Cause::Balance }), _) => {
                    format!("it moves to {to}, which owns fewer addresses, once the cluster is stable")
                }
                (None, _) if snapshot.options.control_plane.is_some() => {
                    "it stays there until the node or its API server fails".to_owned()
                }
                (None, Strategy::Balanced) if avoids_moves(snapshot, explanation, eligibility, owner) => {
                    "it moves if the node fails, leaves or becomes ineligible, or to a preferred node".to_owned()
                }
                (None, Strategy::Balanced) => {
                    let balance = if snapshot.options.rebalance { "for balance" } else { "when a node joins" };
                    format!(
                        "it moves if the node fails, leaves, is drained or impaired, or becomes ineligible, and may move {balance}"
                    )
                }
                (None, Strategy::Metallb) => "it stays there while no better ranked node is alive".to_owned(),
            };
            format!("announced from {owner} ({}); {until}", choice(snapshot, eligibility, owner))
        }
        None if verdict.announce => format!("announced from here: {}", verdict.reason),
        Some(_) | None => {
            explanation.set_unannounced(verdict.reason.to_string());
            explanation.summary.clone()
        }
    }
}

/// The reason why the owner has the address, and no other node.
fn choice(snapshot: &Snapshot, eligibility: &Eligibility, owner: &NodeName) -> &'static str {
    let own = eligibility.eligible.get(owner).map(|own| own.ranking());
    let others = eligibility.eligible.iter().filter(|(node, _)| *node != owner);
    match (own, others.map(|(_, other)| other.ranking()).min()) {
        (None, _) => "its last owner",
        (Some(_), None) => "the only eligible node",
        (Some(own), Some(best)) if own < best => "the other nodes have a lower priority",
        (Some(_), Some(_)) if snapshot.options.strategy == Strategy::Metallb => "first by MetalLB's hash",
        (Some(_), Some(_)) => "first by load and hash when the address was free",
    }
}

/// Whether an owner keeps its addresses through cordons and hints. The ports of Services that share them count too.
fn avoids_moves(snapshot: &Snapshot, explanation: &Explanation, eligibility: &Eligibility, owner: &NodeName) -> bool {
    let (Some(config), Some(own)) = (&snapshot.config, eligibility.eligible.get(owner)) else { return false };
    let with_port = addresses_that_reset(config, &snapshot.cluster);
    own.avoids_resets && (own.resets || explanation.addresses.iter().any(|address| with_port.contains(address)))
}

fn verdict(snapshot: &Snapshot, node: &NodeName, eligibility: &Eligibility, owner: Option<&NodeName>) -> NodeVerdict {
    let reason = match eligibility.nodes.get(node) {
        None => Reason::NotAMember.to_string(),
        Some(Err(reason)) => reason.to_string(),
        Some(Ok(priority)) if owner == Some(node) => match (priority.impaired().gravest(), priority.choice) {
            (Some(cause), _) => format!("announces it; {cause}"),
            (None, BestChoice::Dead) => format!("announces it; {}", Demotion::NoLivingEndpoint),
            (None, BestChoice::Living | BestChoice::Doubtful) => "announces it".to_owned(),
        },
        Some(Ok(_)) => {
            standby(snapshot, node, eligibility, eligibility.eligible.get(node).and_then(|it| it.demotion()))
        }
    };
    NodeVerdict { node: node.to_string(), eligible: eligibility.blocker(node).is_none(), reason }
}

/// The role of an eligible node that is not the owner.
fn standby(snapshot: &Snapshot, node: &NodeName, eligibility: &Eligibility, demotion: Option<Demotion>) -> String {
    match demotion {
        None => "stands by".to_owned(),
        Some(Demotion::OutsideSubnet) => {
            let missing = eligibility.subnets.missing_at(&snapshot.view, node);
            let missing: Vec<String> = missing.map(|subnet| subnet.to_string()).collect();
            format!("stands by: has no address in {}", missing.join(" or "))
        }
        Some(cause) => format!("stands by with lower priority: {cause}"),
    }
}

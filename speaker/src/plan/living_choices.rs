//! The nodes whose kube-proxy can choose no living pod for an address, while that of another node can. That happens with topology hints,
//! when the last pod of a zone dies, and when a node has lost the route to all pods of a Service.
//!
//! Every member must come to the same result. Each probes a lost node itself, so the pods of a silent node count as dead everywhere.
//! The pods of a member may be out of reach for only some nodes, so each node publishes which of them it avoids.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;

use ferrolb_gossip::{Impairment, NodeName};
use ferrolb_source::{Cluster, Endpoint, KubeProxy, Node, TrafficPolicy};
use ipnet::IpNet;

use super::{POD_CAUSES, Snapshot, Strategy};

/// The best that a node's kube-proxy can choose for an address, in the order of successors.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum BestChoice {
    /// A living pod for every port, or else no node has one.
    #[default]
    Living,
    /// Only pods that are dead or out of reach, for some port.
    Dead,
    /// A living pod, on a node that fails a check of its way to pods. Such a node may serve only its own pods, so it attracts no address.
    Doubtful,
}

/// The members without a living choice, by address. Most addresses have no entry.
#[derive(Debug, Default)]
pub(super) struct LivingChoices(BTreeMap<IpAddr, BTreeSet<NodeName>>);

impl BestChoice {
    /// That of a member, for an address for which the members `without_choice` have no living one.
    pub(super) fn of(snapshot: &Snapshot, name: &NodeName, without_choice: &BTreeSet<NodeName>) -> Self {
        if without_choice.contains(name) {
            Self::Dead
        } else if !without_choice.is_empty() && snapshot.impairments(name).iter().any(concerns_pods) {
            Self::Doubtful
        } else {
            Self::Living
        }
    }
}

impl LivingChoices {
    pub(super) fn new(snapshot: &Snapshot) -> Self {
        let Snapshot { options, cluster, view, host, .. } = snapshot;
        let mut choices = Self::default();
        let unreachable = unreachable_pods(snapshot);
        let avoided: BTreeSet<IpNet> = unreachable.values().flatten().copied().collect();
        let may_move = options.checks.is_move() && options.strategy == Strategy::Balanced;
        if !may_move || host.silent_nodes.is_empty() && avoided.is_empty() {
            return choices;
        }

        let is_silent = |pod: &Endpoint| pod.node.as_deref().is_some_and(|node| host.silent_nodes.contains(node));
        let is_lost_somewhere = |pod: &Endpoint| is_silent(pod) || is_among(cluster, pod, &avoided);
        for (key, service) in cluster.services.iter() {
            let endpoints = cluster.endpoints_of(key);
            if !service.is_ours(options.class.as_deref()) || service.traffic_policy == TrafficPolicy::Local {
                continue;
            }

            // Without hints all nodes have the same choices, so they can differ only in what they reach.
            let may_differ = if endpoints.iter().any(|pod| pod.hints.is_some()) {
                endpoints.iter().any(is_lost_somewhere)
            } else {
                !avoided.is_empty() && lacks_choice(cluster, &snapshot.me, endpoints, is_lost_somewhere)
            };
            if !may_differ {
                continue;
            }

            let mut without_choice = BTreeSet::new();
            for name in view.members.keys() {
                let is_avoided = |pod: &Endpoint| {
                    pod.node.as_deref() != Some(name.as_str())
                        && unreachable.get(name).is_some_and(|prefixes| is_among(cluster, pod, prefixes))
                };
                if lacks_choice(cluster, name, endpoints, |pod| is_silent(pod) || is_avoided(pod)) {
                    without_choice.insert(name.clone());
                }
            }

            // A Service that no node can serve must not hide the others that share its address.
            if without_choice.len() < view.members.len() {
                for address in &service.ingress {
                    choices.0.entry(*address).or_default().extend(without_choice.iter().cloned());
                }
            }
        }
        choices
    }

    /// The members that lack a living choice for one of these addresses.
    pub(super) fn without_choice(&self, addresses: &[IpAddr]) -> BTreeSet<NodeName> {
        addresses.iter().filter_map(|address| self.0.get(address)).flatten().cloned().collect()
    }
}

fn concerns_pods(found: &Impairment) -> bool {
    POD_CAUSES.contains(&found.cause) && !found.scope.is_port()
}

/// The pods that each member avoids although their nodes run, for the members that avoid any.
///
/// The members learn of a sick node's recovery one after the other. The first one would seem to have the only living choice, and attract
/// the addresses. So what a member says about a sick node counts only while that node still reports an impairment.
fn unreachable_pods(snapshot: &Snapshot) -> BTreeMap<&NodeName, BTreeSet<IpNet>> {
    let Snapshot { me, view, host, .. } = snapshot;
    let mut impaired = BTreeSet::new();
    for name in view.members.keys().filter(|name| snapshot.impairments(name).iter().any(concerns_pods)) {
        impaired.extend(snapshot.node(name).into_iter().flat_map(Node::addresses).map(IpNet::from));
    }

    let mut by_member = BTreeMap::new();
    for name in view.members.keys() {
        let (all, sick) = match view.facts.get(name) {
            _ if name == me => (&host.unreachable_pods, &host.sick_nodes),
            Some(facts) => (&facts.unreachable_pods, &facts.sick_nodes),
            None => continue,
        };
        if !all.is_empty() {
            by_member.insert(name, all - &(sick - &impaired));
        }
    }
    by_member
}

/// Whether the kube-proxy of a node chooses only lost endpoints for some port.
fn lacks_choice(
    cluster: &Cluster,
    node: &NodeName,
    endpoints: &[Endpoint],
    is_lost: impl Fn(&Endpoint) -> bool,
) -> bool {
    let choices = KubeProxy::on(cluster, node.as_str()).choices(endpoints, TrafficPolicy::Cluster);
    choices.values().any(|of_port| of_port.iter().all(|endpoint| is_lost(endpoint)))
}

/// Whether an endpoint is among some [unreachable pods](ferrolb_gossip::Facts::unreachable_pods).
fn is_among(cluster: &Cluster, endpoint: &Endpoint, prefixes: &BTreeSet<IpNet>) -> bool {
    let (Some(address), Some(name)) = (endpoint.address, endpoint.node.as_deref()) else { return false };
    let Some(node) = cluster.nodes.get(name).filter(|_| !cluster.is_address_of(name, address)) else { return false };
    prefixes.iter().any(|prefix| prefix.contains(&address))
        || node.addresses().any(|own| own.is_ipv4() == address.is_ipv4() && prefixes.contains(&own.into()))
}

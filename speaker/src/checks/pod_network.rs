//! The probe through the pod network, in one address family.
//!
//! A large echo request with TTL 1 goes to a pod on each of three other nodes. It takes the real route and tunnel, and that node's kernel
//! answers "time exceeded". So no pod receives it, and no NetworkPolicy applies. One answer is a pass.
//!
//! Silence may be a firewall's doing. After a miss, three more requests tell the causes apart:
//!
//! | answered | conclusion |
//! |---|---|
//! | a ping to the pod | only the probe is filtered: no result |
//! | a small probe | the MTU is too small |
//! | only a ping to the node | the pod network is broken, if probes are known to work in this cluster, and none reaches this node |

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::time::{Duration, Instant};

use ferrolb_gossip::{Check, ImpairmentCause, NodeName, Scope};
use ferrolb_netfilter::echo::{Echo, EchoResult};
use ferrolb_source::Cluster;
use ipnet::IpNet;

use super::dry_run::FILTER_INTERVAL;
use super::inputs::RoundInputs;
use super::pods::pods_of;
use super::report::{Report, passes_elsewhere};
use super::routes::Routes;
use crate::plan::PROBE_CAUSES;

/// Number of the nodes that are asked.
const PROBED_NODES: usize = 3;
/// Interval of the probes after a miss. Linux sends one such answer a second to each host (`icmp_ratelimit` in `icmp(7)`).
pub(super) const INTERVAL: Duration = Duration::from_secs(1);
const REST_INTERVAL: Duration = Duration::from_secs(3);
/// Misses in a row that end a pass, and those that are a failure.
const UNKNOWN_AFTER: usize = 2;
const BAD_AFTER: usize = 5;

/// The impairments that explain the silence of a member.
const SILENCING: [ImpairmentCause; 3] =
    [ImpairmentCause::FORWARDING_OFF, ImpairmentCause::NO_POD_ROUTES, ImpairmentCause::LINK_LOSSY];

/// The requests of a round, with their results.
pub type Echoes = BTreeMap<Echo, EchoResult>;

/// The state machine.
#[derive(Debug, Default)]
pub(super) struct PodProbe {
    due: Option<Instant>,
    /// The probed of the running round.
    probed: Vec<ProbedNode>,
    /// The destinations that were answered at the last pass.
    answered: BTreeSet<IpAddr>,
    /// Their nodes, which learn from this that the pod network reaches them.
    reached: Vec<Check>,
    /// Rounds since the last pass.
    misses: usize,
    /// Those that point to a defect, and the rounds since the last of these.
    failures: usize,
    inconclusive: usize,
    /// The last defect, with the nodes whose pods were not reached in those rounds.
    defect: Option<(ImpairmentCause, BTreeSet<NodeName>)>,
    /// Whether a node has answered in the last round, and its pod has not.
    has_silent_pod: bool,
    /// Chooses among the pods of a other. It advances with each miss, since an EndpointSlice may name any address.
    turn: usize,
}

#[derive(Debug)]
struct ProbedNode {
    name: NodeName,
    address: IpAddr,
    destination: IpAddr,
    /// Whether the destination is a pod. The node may route an unused address of its podCIDR to a blackhole.
    is_pod: bool,
    /// The sources of its answers. Any other is a router.
    sources: Vec<IpNet>,
}

impl PodProbe {
    /// The requests that are due, in the order of sending.
    pub(super) fn begin(&mut self, now: Instant, family: Scope, node: RoundInputs<'_>, routes: &Routes) -> Vec<Echo> {
        if Some(now) < self.due {
            return Vec::new();
        }
        self.probed = choose_nodes(family, node, routes, self.turn);
        if self.probed.is_empty() {
            *self = Self::default();
        }
        self.due = Some(now + INTERVAL);

        let mut requests = Vec::new();
        for other in &self.probed {
            requests.extend(other.requests().into_iter().take(if self.misses == 0 { 1 } else { usize::MAX }));
        }
        requests
    }

    /// Handles the results of a round. With `may_be_stale`, the pods may be gone.
    pub(super) fn handle(&mut self, family: Scope, node: RoundInputs<'_>, echoes: &Echoes, may_be_stale: bool) {
        let RoundInputs { cluster, view, .. } = node;
        let probed = std::mem::take(&mut self.probed);
        let Some(due) = self.due.filter(|_| !probed.is_empty()) else { return };

        let answering = probed.iter().filter(|other| other.is_source_of(other.results(echoes)[0]));
        let answered: BTreeSet<IpAddr> = answering.clone().map(|other| other.destination).collect();
        if !answered.is_empty() {
            let due = Some(due + REST_INTERVAL.saturating_sub(INTERVAL));
            let reached = answering.filter_map(|other| reaches(cluster, &other.name, family)).collect();
            *self = Self { due, answered, reached, turn: self.turn, ..Self::default() };
            return;
        }

        self.misses = self.misses.saturating_add(1);
        self.turn = self.turn.wrapping_add(1);
        let is_known_to_work =
            !self.answered.is_empty() || passes_elsewhere(view, (ImpairmentCause::POD_NETWORK, family));
        // By the last miss, the other members have probed again.
        let is_reached = self.misses >= BAD_AFTER
            && reaches(cluster, &view.me.name, family).is_some_and(|check| passes_elsewhere(view, check));
        let is_silence_explained = may_be_stale || is_reached;

        let defect = self.diagnose(&probed, echoes, is_known_to_work);
        if let Some((cause, mut nodes)) =
            defect.filter(|(cause, _)| !is_silence_explained || *cause == ImpairmentCause::SMALL_MTU)
        {
            // A wrong destination leaves a other out of one round.
            nodes.extend(self.defect.take().into_iter().flat_map(|(_, nodes)| nodes));
            self.defect = Some((cause, nodes));
            self.failures = self.failures.saturating_add(1);
            self.inconclusive = 0;
            return;
        }

        self.inconclusive = self.inconclusive.saturating_add(1);
        if self.inconclusive >= BAD_AFTER {
            self.failures = 0;
            self.defect = None;
            // Longer with each round, since a firewall may log what it drops.
            let rounds = u32::try_from(self.inconclusive - BAD_AFTER).unwrap_or(u32::MAX);
            self.due = Some(due + INTERVAL.saturating_mul(2_u32.saturating_pow(rounds)).min(FILTER_INTERVAL));
        }
    }

    /// The defect that a round without a pass points to.
    fn diagnose(
        &mut self,
        probed: &[ProbedNode],
        echoes: &Echoes,
        is_known_to_work: bool,
    ) -> Option<(ImpairmentCause, BTreeSet<NodeName>)> {
        self.has_silent_pod = false;
        if probed.iter().any(|other| other.results(echoes)[2] == Some(EchoResult::Reply)) {
            return None;
        }

        let mut cause = ImpairmentCause::POD_NETWORK;
        let mut nodes = BTreeSet::new();
        for other in probed {
            let [Some(EchoResult::Timeout), small, _, of_node] = other.results(echoes) else { continue };
            if other.is_source_of(small) {
                cause = ImpairmentCause::SMALL_MTU;
                nodes.insert(other.name.clone());
            } else if small == Some(EchoResult::Timeout) && of_node == Some(EchoResult::Reply) {
                self.has_silent_pod |= other.is_pod;
                if other.is_pod && is_known_to_work || self.answered.contains(&other.destination) {
                    nodes.insert(other.name.clone());
                }
            }
        }
        (!nodes.is_empty()).then_some((cause, nodes))
    }

    pub(super) fn report(&self, family: Scope, report: &mut Report) {
        if !self.answered.is_empty() && self.misses < UNKNOWN_AFTER {
            report.passes.extend(PROBE_CAUSES.map(|cause| (cause, family)));
            report.passes.extend(&self.reached);
        }
        report.is_probe_unanswered |= self.has_silent_pod && self.inconclusive >= BAD_AFTER;

        // The first miss has no diagnosis.
        if let Some((cause, nodes)) = self.defect.as_ref().filter(|_| self.failures >= BAD_AFTER - 1) {
            report.unreached_nodes.entry(*cause).or_default().extend(nodes.iter().cloned());
            // With one other, the defect may be on either side.
            if nodes.len() > 1 {
                report.failures.insert((*cause, family));
            }
        }
    }
}

impl ProbedNode {
    /// The probe, a small one, and pings to the pod and the node. If the node limits its answers, the first has the best chance.
    const fn requests(&self) -> [Echo; 4] {
        let probe = Echo { destination: self.destination, expires: true, is_large: true };
        let to_node = Echo { destination: self.address, expires: false, is_large: false };
        [probe, Echo { is_large: false, ..probe }, Echo { expires: false, ..probe }, to_node]
    }

    fn results(&self, echoes: &Echoes) -> [Option<EchoResult>; 4] {
        self.requests().map(|request| echoes.get(&request).copied())
    }

    fn is_source_of(&self, result: Option<EchoResult>) -> bool {
        match result {
            Some(EchoResult::TimeExceeded(source)) => self.sources.iter().any(|prefix| prefix.contains(&source)),
            // The destination is an address of the node itself.
            Some(EchoResult::Reply) => true,
            Some(EchoResult::Timeout | EchoResult::SendError) | None => false,
        }
    }
}

/// The pass of a probe to one node.
fn reaches(cluster: &Cluster, name: &NodeName, family: Scope) -> Option<Check> {
    let address = cluster.nodes.get(name.as_str())?.addresses().find(|address| family.contains(*address))?;
    Some((ImpairmentCause::POD_NETWORK, Scope::Prefix(address.into())))
}

/// The members that follow this node by name, and whose pods have a route. Those that fail the probe themselves come last.
fn choose_nodes(family: Scope, node: RoundInputs<'_>, routes: &Routes, turn: usize) -> Vec<ProbedNode> {
    let RoundInputs { cluster, view, .. } = node;
    let mut members = Vec::new();
    for (name, mut prefixes) in routes.to_pods(family) {
        let (Some(member), Some(facts)) = (view.members.get(name), view.facts.get(name)) else { continue };
        let has = |causes: &[_]| facts.impairments.iter().flatten().any(|found| causes.contains(&found.cause));
        if !facts.awaits_felix && !has(&SILENCING) {
            prefixes.extend(facts.addresses.iter().copied().map(IpNet::from));
            members.push(((has(&PROBE_CAUSES), member.name < view.me.name), member, prefixes));
        }
    }
    members.sort_by_key(|(rank, ..)| *rank);

    let mut probed = Vec::new();
    for (_, member, mut sources) in members.into_iter().take(PROBED_NODES) {
        let Some(object) = cluster.nodes.get(member.name.as_str()) else { continue };
        let pods = pods_of(cluster, member.name.as_str(), |pod| sources.iter().any(|prefix| prefix.contains(&pod)));
        let pod = pods.get(turn % pods.len().max(1)).copied();
        // The last address is the last that a pod gets.
        let unused = object.pod_cidrs.iter().find(|it| sources.contains(it)).and_then(|it| it.hosts().next_back());
        let Some(destination) = pod.or(unused) else { continue };

        sources.extend(object.addresses().map(IpNet::from));
        let name = member.name.clone();
        probed.push(ProbedNode { name, address: member.addr.ip(), destination, is_pod: pod.is_some(), sources });
    }
    probed
}

#[cfg(test)]
#[path = "pod_network_tests.rs"]
mod tests;

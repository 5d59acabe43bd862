//! The probe through the pod network, in one address family. It finds a closed VXLAN port, for example, or an MTU that is too small.
//!
//! A large echo request with TTL 1 goes to a pod on each of three other nodes. It takes the real route and tunnel, and that node's kernel
//! answers "time exceeded". So no pod receives it, and no NetworkPolicy applies. One answer is a pass. An attempt without any is a *miss*.
//! A node without pods is probed at an unused address of its podCIDR, or else at its tunnel address.
//!
//! A miss may be the doing of a firewall that drops only ICMP. So the following attempts add three requests that tell the causes apart:
//!
//! | answered | conclusion |
//! |---|---|
//! | a ping to the pod | only the probe is filtered: no result |
//! | a small probe | `SMALL_MTU` |
//! | only a ping to the node | `POD_NETWORK`, if probes are known to work in this cluster, and no other node's probe reaches this one |
//! | nothing | the other node is out of reach altogether, or drops all pings: no result |
//!
//! Host policies may drop all ICMP from the pod network. So after a miss, the nodes that answer other members are probed first. If those
//! that stay silent answer no member, and this node's tunnel still receives packets, there is no result either.
//!
//! Attempts are 3 s apart at rest and during a lasting defect, and otherwise 1 s. The check fails after a first miss and four more that
//! show a defect, if at least two other nodes are not reached. So a node also fails if the defect is on all nodes that it probes.

use std::collections::BTreeSet;
use std::net::IpAddr;
use std::time::{Duration, Instant};

use ferrolb_gossip::{Check, Facts, ImpairmentCause, NodeName, Scope};
use ferrolb_netfilter::echo::{Echo, EchoResult};
use ferrolb_source::{Cluster, Node};
use ipnet::IpNet;

use super::inputs::{FILTER_INTERVAL, RoundInputs};
use super::pods::{ECHO_INTERVAL, Echoes, pods_of};
use super::report::{CheckReport, passes_elsewhere};
use super::routes::Routes;
use crate::plan::PROBE_CAUSES;

/// Number of the nodes that are probed in an attempt.
pub(super) const PROBED_NODES: usize = 3;
/// Interval of the probes while they are answered.
pub(super) const REST_INTERVAL: Duration = Duration::from_secs(3);
/// Misses in a row that end a pass.
const UNKNOWN_AFTER: u32 = 2;
/// Misses that are a failure if they show a defect, with no pass between them. The first miss shows none: it lacks the further requests.
const FAILED_AFTER: u32 = 4;
/// Misses after which the other members have probed again too. So many in a row without a defect end the diagnosis.
const SETTLED_AFTER: u32 = 5;
/// Misses with a defect after which its failure is confirmed, and attempts slow down. A firewall may log each request.
const LASTING_AFTER: u32 = 10;
/// The impairments that explain why a member answers no probe.
const SILENCING: [ImpairmentCause; 3] =
    [ImpairmentCause::FORWARDING_OFF, ImpairmentCause::NO_POD_ROUTES, ImpairmentCause::LINK_LOSSY];

/// The probe of one family.
#[derive(Debug, Default)]
pub(super) struct PodProbe {
    state: State,
    /// Time of the next attempt; `None`: at once.
    due: Option<Instant>,
    /// The nodes of the running attempt.
    probed: Vec<ProbedNode>,
    /// The destinations that were answered at the last pass.
    answered: BTreeSet<IpAddr>,
    /// A pass for the node of each. Such a node learns from gossip that the pod network works both ways.
    reached: Vec<Check>,
    /// One of those nodes, which is probed again although others come before it.
    witness: Option<NodeName>,
    /// Number of the packets that the tunnels had received at the first miss; `None`: there is no tunnel.
    received: Option<u64>,
    /// Chooses among the pods of a node. It advances with each miss, since an EndpointSlice may name a wrong address.
    turn: usize,
}

/// The state of the probe.
#[derive(Debug, Default)]
enum State {
    /// The last attempt has passed, or none has ended yet.
    #[default]
    AtRest,
    /// Probes get no answer, and each attempt looks for the cause.
    Diagnosing {
        /// Number of the attempts since the last pass.
        misses: u32,
        /// The defect that some of them have shown.
        defect: Option<Defect>,
        /// Number of the latest attempts that have shown none.
        inconclusive: u32,
    },
    /// Several attempts in a row have shown no defect. There is no result, and attempts become rarer, since a firewall may log them.
    Inconclusive {
        /// Number of the attempts in this state, each of which doubles the interval.
        attempts: u32,
        /// Whether a destination that is in use has answered nothing in the last attempt. `status` remarks on that.
        has_silent_pod: bool,
    },
}

/// A defect of the pod network.
#[derive(Debug)]
struct Defect {
    cause: ImpairmentCause,
    /// The nodes whose pods were not reached.
    nodes: BTreeSet<NodeName>,
    /// Number of the attempts that have shown a defect.
    attempts: u32,
}

/// Another node that is probed.
#[derive(Debug)]
struct ProbedNode {
    name: NodeName,
    address: IpAddr,
    /// A pod of the node, an unused address of its podCIDR, or its tunnel address.
    destination: IpAddr,
    /// Whether the destination is in use. Silence at an unused address proves less, since the node may route that to a blackhole.
    is_in_use: bool,
    /// The addresses from which the node may answer. An answer from any other is a router's.
    sources: Vec<IpNet>,
}

/// The results of the requests to one node; `None`: the request was not sent.
#[derive(Debug, Clone, Copy)]
struct Answers {
    probe: Option<EchoResult>,
    small_probe: Option<EchoResult>,
    pod: Option<EchoResult>,
    node: Option<EchoResult>,
}

// === impl PodProbe ===

impl PodProbe {
    /// The requests that are due, in the order of sending.
    pub(super) fn begin(&mut self, now: Instant, family: Scope, inputs: RoundInputs<'_>, routes: &Routes) -> Vec<Echo> {
        if self.due.is_some_and(|due| now < due) {
            return Vec::new();
        }
        let is_preferred = |name: &NodeName| match self.state {
            State::AtRest => self.witness.as_ref() == Some(name),
            State::Diagnosing { .. } | State::Inconclusive { .. } => is_reached_by_others(name, family, inputs),
        };
        self.probed = choose_nodes(family, inputs, routes, self.turn, is_preferred);
        if self.probed.is_empty() {
            *self = Self::default();
        }
        self.due = Some(now + ECHO_INTERVAL);

        let mut requests = Vec::new();
        for other in &self.probed {
            let [probe, further @ ..] = other.requests();
            requests.push(probe);
            if !matches!(self.state, State::AtRest) {
                requests.extend(further);
            }
        }
        requests
    }

    /// Handles the results of an attempt. With `may_be_stale`, the pods may be gone without the speaker's knowledge.
    pub(super) fn handle(
        &mut self,
        family: Scope,
        inputs: RoundInputs<'_>,
        routes: &Routes,
        echoes: &Echoes,
        may_be_stale: bool,
    ) {
        let RoundInputs { cluster, view, .. } = inputs;
        let probed = std::mem::take(&mut self.probed);
        let Some(due) = self.due else { return };
        if probed.is_empty() {
            return;
        }

        let answering: Vec<_> = probed.iter().filter(|other| other.is_answer(other.answers(echoes).probe)).collect();
        if !answering.is_empty() {
            self.state = State::AtRest;
            self.due = Some(due + REST_INTERVAL.saturating_sub(ECHO_INTERVAL));
            self.answered = answering.iter().map(|other| other.destination).collect();
            let without_way_back = routes.without_way_back(family);
            let both_ways = answering.iter().filter(|other| !without_way_back.contains(other.name.as_str()));
            self.reached = both_ways.filter_map(|other| reaches(cluster, &other.name, family)).collect();
            self.witness = answering.first().map(|other| other.name.clone());
            return;
        }

        self.turn = self.turn.wrapping_add(1);
        let misses = self.state.misses().saturating_add(1);
        let is_known_to_work =
            !self.answered.is_empty() || passes_elsewhere(view, (ImpairmentCause::POD_NETWORK, family));
        let (mut defect, has_silent_pod) = self.diagnose(&probed, echoes, is_known_to_work);

        // If the probes of another member get their answers from this node, the pod network works both ways, and only this node's own
        // answers are filtered. That pass is fresh only once the other members have had time to probe again.
        let is_reached = misses >= SETTLED_AFTER && is_reached_by_others(&view.me.name, family, inputs);
        if may_be_stale || is_reached {
            defect.take_if(|defect| defect.cause == ImpairmentCause::POD_NETWORK);
        }

        let tunnels = routes.tunnels(family, inputs);
        let received =
            tunnels.iter().filter_map(|(link, _)| (inputs.received_packets)(link.index)).reduce(u64::wrapping_add);
        if misses == 1 {
            self.received = received;
        }
        // An open tunnel and nodes that answer no member mean a filter for ICMP. The attempts so far have rested on outdated passes.
        let is_filtered = |defect: &mut Defect| {
            defect.cause == ImpairmentCause::POD_NETWORK
                && received > self.received
                && !defect.nodes.iter().any(|name| is_reached_by_others(name, family, inputs))
        };
        if defect.take_if(is_filtered).is_some()
            && let State::Diagnosing { defect: earlier, .. } = &mut self.state
        {
            *earlier = None;
        }

        self.state = std::mem::take(&mut self.state).after_miss(misses, defect, has_silent_pod);
        match &self.state {
            State::Inconclusive { attempts, .. } => {
                self.due =
                    Some(due + ECHO_INTERVAL.saturating_mul(2_u32.saturating_pow(*attempts)).min(FILTER_INTERVAL));
            }
            State::Diagnosing { defect: Some(defect), .. } if defect.attempts >= LASTING_AFTER => {
                self.due = Some(due + REST_INTERVAL.saturating_sub(ECHO_INTERVAL));
            }
            State::AtRest | State::Diagnosing { .. } => {}
        }
    }

    /// The defect that a miss shows by the table above, and whether a destination that is in use has answered nothing.
    fn diagnose(&self, probed: &[ProbedNode], echoes: &Echoes, is_known_to_work: bool) -> (Option<Defect>, bool) {
        let mut defect = Defect { cause: ImpairmentCause::POD_NETWORK, nodes: BTreeSet::new(), attempts: 1 };
        let mut has_silent_pod = false;
        for other in probed {
            let Answers { probe, small_probe, pod, node } = other.answers(echoes);
            if pod == Some(EchoResult::Reply) {
                return (None, false);
            }
            if probe != Some(EchoResult::Timeout) {
                continue;
            }

            has_silent_pod |= other.is_in_use && small_probe == Some(EchoResult::Timeout);
            if other.is_answer(small_probe) {
                defect.cause = ImpairmentCause::SMALL_MTU;
                defect.nodes.insert(other.name.clone());
            } else if small_probe == Some(EchoResult::Timeout)
                && node == Some(EchoResult::Reply)
                && (other.is_in_use && is_known_to_work || self.answered.contains(&other.destination))
            {
                defect.nodes.insert(other.name.clone());
            }
        }
        ((!defect.nodes.is_empty()).then_some(defect), has_silent_pod)
    }

    /// Adds the result to a report.
    pub(super) fn report(&self, family: Scope, report: &mut CheckReport) {
        if !self.answered.is_empty() && self.state.misses() < UNKNOWN_AFTER {
            report.passes.extend(PROBE_CAUSES.map(|cause| (cause, family)));
            report.passes.extend(&self.reached);
        }

        match &self.state {
            State::Diagnosing { defect: Some(defect), .. } if defect.attempts >= FAILED_AFTER => {
                report.unreached_nodes.entry(defect.cause).or_default().extend(defect.nodes.iter().cloned());
                // If only one node is out of reach, the defect may be on that node.
                if defect.nodes.len() > 1 {
                    report.failures.insert((defect.cause, family));
                }
            }
            State::Inconclusive { has_silent_pod, .. } => report.is_probe_unanswered |= has_silent_pod,
            State::AtRest | State::Diagnosing { .. } => {}
        }
    }
}

// === impl State ===

impl State {
    /// Number of the attempts since the last pass, as far as it matters.
    const fn misses(&self) -> u32 {
        match self {
            Self::AtRest => 0,
            Self::Diagnosing { misses, .. } => *misses,
            Self::Inconclusive { .. } => SETTLED_AFTER,
        }
    }

    /// The state after a miss that has shown the defect `found`, or none.
    fn after_miss(self, misses: u32, found: Option<Defect>, has_silent_pod: bool) -> Self {
        match (self, found) {
            (Self::Diagnosing { defect: Some(mut defect), .. }, Some(found)) => {
                // The nodes add up, since a wrong destination leaves a node out of one attempt.
                defect.nodes.extend(found.nodes);
                defect.cause = found.cause;
                defect.attempts = defect.attempts.saturating_add(1);
                Self::Diagnosing { misses, defect: Some(defect), inconclusive: 0 }
            }
            (_, Some(found)) => Self::Diagnosing { misses, defect: Some(found), inconclusive: 0 },
            (Self::AtRest, None) => Self::Diagnosing { misses, defect: None, inconclusive: 1 },
            (Self::Diagnosing { defect, inconclusive, .. }, None) if inconclusive + 1 < SETTLED_AFTER => {
                Self::Diagnosing { misses, defect, inconclusive: inconclusive + 1 }
            }
            (Self::Diagnosing { .. }, None) => Self::Inconclusive { attempts: 0, has_silent_pod },
            (Self::Inconclusive { attempts, .. }, None) => {
                Self::Inconclusive { attempts: attempts.saturating_add(1), has_silent_pod }
            }
        }
    }
}

// === impl ProbedNode ===

impl ProbedNode {
    /// The requests in the order of [`Answers`]. The probe comes first, since the node may limit the rate of its answers.
    const fn requests(&self) -> [Echo; 4] {
        let probe = Echo { destination: self.destination, ttl: Some(1), is_large: true };
        let to_node = Echo { destination: self.address, ttl: None, is_large: false };
        [probe, Echo { is_large: false, ..probe }, Echo { ttl: None, ..probe }, to_node]
    }

    fn answers(&self, echoes: &Echoes) -> Answers {
        // An error of a router on the way says no more about the other node than silence does.
        let [probe, small_probe, pod, node] = self.requests().map(|request| match echoes.get(&request) {
            Some(EchoResult::Unreachable(_)) => Some(EchoResult::Timeout),
            result => result.copied(),
        });
        Answers { probe, small_probe, pod, node }
    }

    /// Whether the result of a probe is an answer of this node.
    fn is_answer(&self, result: Option<EchoResult>) -> bool {
        match result {
            Some(EchoResult::TimeExceeded(source)) => self.sources.iter().any(|prefix| prefix.contains(&source)),
            // The destination is an address of the node itself.
            Some(EchoResult::Reply) => true,
            Some(EchoResult::Timeout | EchoResult::Unreachable(_) | EchoResult::SendError) | None => false,
        }
    }
}

/// The pass that says that a probe has reached one node. Its scope is no Service's address here: it names that node.
fn reaches(cluster: &Cluster, name: &NodeName, family: Scope) -> Option<Check> {
    let address = cluster.nodes.get(name.as_str())?.addresses().find(|address| family.contains(*address))?;
    Some((ImpairmentCause::POD_NETWORK, Scope::Prefix(address.into())))
}

/// Whether the probes of another member get answers from a node.
pub(super) fn is_reached_by_others(name: &NodeName, family: Scope, inputs: RoundInputs<'_>) -> bool {
    reaches(inputs.cluster, name, family).is_some_and(|check| passes_elsewhere(inputs.view, check))
}

/// Whether a member has no impairment that explains its silence.
pub(super) fn may_answer(facts: &Facts) -> bool {
    !facts.awaits_felix && facts.impairments.iter().flatten().all(|found| !SILENCING.contains(&found.cause))
}

/// The addresses of a member itself.
pub(super) fn own_addresses(facts: &Facts, object: &Node) -> impl Iterator<Item = IpNet> {
    facts.addresses.iter().chain(&facts.tunnel_addresses).copied().chain(object.addresses()).map(IpNet::from)
}

/// The members that follow this node by name, and whose pods have a route that passes no router. The preferred ones come first, and members that fail the probe
/// themselves last.
fn choose_nodes(
    family: Scope,
    inputs: RoundInputs<'_>,
    routes: &Routes,
    turn: usize,
    is_preferred: impl Fn(&NodeName) -> bool,
) -> Vec<ProbedNode> {
    let RoundInputs { cluster, view, .. } = inputs;
    let via_router = routes.via_router(family);
    let mut members = Vec::new();
    for (name, prefixes) in routes.to_pods(family) {
        let (Some(member), Some(facts)) = (view.members.get(name), view.facts.get(name)) else { continue };
        if may_answer(facts) && !via_router.contains(name) {
            let fails = facts.impairments.iter().flatten().any(|found| PROBE_CAUSES.contains(&found.cause));
            let rank = (fails, !is_preferred(&member.name), member.name < view.me.name);
            members.push((rank, member, facts, prefixes));
        }
    }
    members.sort_by_key(|(rank, ..)| *rank);

    let mut probed = Vec::new();
    for (_, member, facts, mut sources) in members.into_iter().take(PROBED_NODES) {
        let Some(object) = cluster.nodes.get(member.name.as_str()) else { continue };
        let is_routed = |address: IpAddr| sources.iter().any(|prefix| prefix.contains(&address));
        let pods = pods_of(cluster, member.name.as_str(), is_routed);
        let pod = pods.get(turn % pods.len().max(1)).copied();
        // Pods get their addresses in ascending order, so the last address is most likely unused.
        let unused = object.pod_cidrs.iter().find(|it| sources.contains(it)).and_then(|it| it.hosts().next_back());
        let in_tunnel = facts.tunnel_addresses.iter().copied().find(|address| is_routed(*address));
        let Some(destination) = pod.or(unused).or(in_tunnel) else { continue };

        sources.extend(own_addresses(facts, object));
        let is_in_use = pod.is_some() || unused.is_none();
        probed.push(ProbedNode {
            name: member.name.clone(),
            address: member.addr.ip(),
            destination,
            is_in_use,
            sources,
        });
    }
    probed
}

#[cfg(test)]
#[path = "pod_network_tests.rs"]
mod tests;

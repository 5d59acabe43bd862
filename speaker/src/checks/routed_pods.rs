//! The probe across routers, in one address family. It finds pods that a router has no route to, as after a wrong import filter or the
//! end of their node's session.
//!
//! An attempt traces the way to one pod, as `traceroute` does, and pings its node. Any answer of the pod or of its node is a pass, so no
//! NetworkPolicy hides one. At rest, only the request that was answered is repeated. Attempts without a pass take the pods of different
//! namespaces in turn, since an EndpointSlice may name a wrong address.
//!
//! Pods are lost if their node answers its ping, errors of routers get back, and one of these holds:
//!
//! - the node has no session with a router. Only then are its pods avoided;
//! - a router has answered "unreachable", or the packet has looped. That is rare: switches discard silently, and Linux sends no such
//!   error to a host whose other packets lack a route too;
//! - the node is known to answer such probes.
//!
//! Otherwise a filter may drop only ICMP, and there is no result.

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::ops::RangeInclusive;
use std::time::Instant;

use ferrolb_gossip::{ImpairmentCause, NodeName, Scope};
use ferrolb_netfilter::echo::{Echo, EchoResult};
use ipnet::IpNet;

use super::inputs::{FILTER_INTERVAL, RoundInputs};
use super::pod_network::{PROBED_NODES, REST_INTERVAL, is_reached_by_others, may_answer, own_addresses};
use super::pods::{ECHO_INTERVAL, Echoes, PODS, pods_of};
use super::report::{CheckReport, Loss, other_facts};
use super::routes::Routes;

/// The TTLs of a trace. The first hop is a router, and a Clos network of five stages has five of them.
const TTLS: RangeInclusive<u8> = 1..=8;
/// Attempts without a pass that give a result. Each pod has been traced by then.
const FAILED_AFTER: usize = PODS;
/// Number of the nodes that are probed on suspicion, in addition to the usual ones.
const MAX_SUSPECTS: usize = 16;

/// The probe of one family.
#[derive(Debug, Default)]
pub(super) struct RoutedProbe {
    targets: BTreeMap<NodeName, Target>,
    /// Time at which the targets are chosen again; `None`: at once.
    due: Option<Instant>,
}

/// A member whose pods are behind routers.
#[derive(Debug)]
struct Target {
    address: IpAddr,
    /// The routes to its pods; none: they take the default route.
    routes: Vec<IpNet>,
    /// The addresses from which the node or its pods answer.
    sources: Vec<IpNet>,
    /// Whether it has no session with a router, while other members have.
    lacks_session: bool,
    has_passed: bool,
    state: State,
    /// Time of the next attempt; `None`: at once.
    due: Option<Instant>,
    /// The requests of the running attempt, apart from the ping to the node.
    requests: Vec<Echo>,
}

#[derive(Debug)]
enum State {
    /// This request has passed.
    AtRest(Echo),
    /// Each attempt is a trace.
    Tracing(Misses),
}

/// The attempts since the last pass.
#[derive(Debug, Default)]
struct Misses {
    /// Number of all, and of those in which the node has answered its ping.
    all: usize,
    with_node: usize,
    /// Whether a router has shown that it has no route.
    lacks_route: bool,
    /// Whether errors of routers get through the firewall of this node.
    has_errors: bool,
}

// === impl RoutedProbe ===

impl RoutedProbe {
    /// The requests that are due.
    pub(super) fn begin(&mut self, now: Instant, family: Scope, inputs: RoundInputs<'_>, routes: &Routes) -> Vec<Echo> {
        if self.due.is_none_or(|due| due <= now) {
            self.due = Some(now + REST_INTERVAL);
            self.choose_targets(family, inputs, routes);
        }

        let mut requests = Vec::new();
        for (name, target) in self.targets.iter_mut().filter(|(_, target)| target.due.is_none_or(|due| due <= now)) {
            target.due = Some(now + ECHO_INTERVAL);
            match &target.state {
                State::AtRest(request) => target.requests = vec![*request],
                State::Tracing(misses) => {
                    let is_routed = |pod| target.routes.iter().any(|prefix| prefix.contains(&pod));
                    let is_wanted = |pod| is_routed(pod) || target.routes.is_empty() && family.contains(pod);
                    let pods = pods_of(inputs.cluster, name.as_str(), is_wanted);
                    let Some(&destination) = pods.get(misses.all % pods.len().max(1)) else {
                        target.state = State::Tracing(Misses::default());
                        target.due = Some(now + REST_INTERVAL);
                        continue;
                    };
                    let ttls = TTLS.map(Some).chain([None]);
                    target.requests = ttls.map(|ttl| Echo { destination, ttl, is_large: false }).collect();
                    requests.push(target.ping());
                }
            }
            requests.extend(&target.requests);
        }
        requests
    }

    /// Chooses the members that have failed here or elsewhere, those without a session, and three that this node's rank selects.
    fn choose_targets(&mut self, family: Scope, inputs: RoundInputs<'_>, routes: &Routes) {
        let RoundInputs { cluster, view, .. } = inputs;
        let mut before = std::mem::take(&mut self.targets);
        let mut routed: Vec<_> = routes.behind_routers(family, inputs).into_iter().collect();
        routed.retain(|(name, _)| view.facts.get(*name).is_some_and(|facts| may_answer(facts)));
        let rank = view.members.keys().filter(|name| **name < view.me.name).count() % routed.len().max(1);
        routed.rotate_left(rank);

        let has_routers = view.facts.values().any(|facts| !facts.established.is_empty());
        let lost_elsewhere: Vec<IpNet> = other_facts(view).flat_map(|facts| &facts.unreachable_pods).copied().collect();
        let (mut usual, mut suspects) = (0, 0);
        for (name, routes) in routed {
            let (Some(member), Some(facts)) = (view.members.get(name), view.facts.get(name)) else { continue };
            let Some(object) = cluster.nodes.get(name) else { continue };
            let known = before.remove(name);
            let lacks_session = has_routers && facts.established.is_empty();
            let is_suspect = lacks_session
                || known.as_ref().is_some_and(|target| target.loss(false).is_some())
                || object.addresses().any(|address| lost_elsewhere.contains(&address.into()));
            let (count, limit) = if is_suspect { (&mut suspects, MAX_SUSPECTS) } else { (&mut usual, PROBED_NODES) };
            if *count == limit {
                continue;
            }
            *count += 1;

            let mut target = Target {
                address: member.addr.ip(),
                sources: routes.iter().copied().chain(own_addresses(facts, object)).collect(),
                routes,
                lacks_session,
                has_passed: false,
                state: State::Tracing(Misses::default()),
                due: None,
                requests: Vec::new(),
            };
            if let Some(known) = known {
                target.has_passed = known.has_passed;
                // What has been seen with a session says nothing about the time without it.
                if known.lacks_session || !lacks_session || known.loss(false).is_some() {
                    (target.state, target.due) = (known.state, known.due);
                }
            }
            self.targets.insert(member.name.clone(), target);
        }
    }

    /// Handles the results of a round. With `may_be_stale`, the pods may be gone without the speaker's knowledge.
    pub(super) fn handle(
        &mut self,
        now: Instant,
        family: Scope,
        inputs: RoundInputs<'_>,
        echoes: &Echoes,
        may_be_stale: bool,
    ) {
        for (name, target) in &mut self.targets {
            if !target.requests.is_empty() {
                let is_other_node =
                    |source| inputs.view.members.values().any(|it| it.addr.ip() == source && it.name != *name);
                target.handle(echoes, may_be_stale, is_other_node);
                let is_lost = || target.loss(is_reached_by_others(name, family, inputs)).is_some();
                match &target.state {
                    State::Tracing(misses)
                        if misses.with_node < 2 * FAILED_AFTER && misses.all < PODS * FAILED_AFTER => {}
                    // A firewall may log each request.
                    State::Tracing(_) if !is_lost() => target.due = Some(now + FILTER_INTERVAL),
                    State::Tracing(_) | State::AtRest(_) => target.due = Some(now + REST_INTERVAL),
                }
            }
        }
    }

    /// Adds the results to a report that has those of this node's routes.
    pub(super) fn report(&self, family: Scope, inputs: RoundInputs<'_>, report: &mut CheckReport) {
        if report.failures.contains(&(ImpairmentCause::NO_POD_ROUTES, family)) {
            return;
        }
        for (name, target) in self.targets.iter().filter(|(name, _)| inputs.view.members.contains_key(*name)) {
            if let Some(loss) = target.loss(is_reached_by_others(name, family, inputs)) {
                report.lost_at_routers.entry(name.clone()).or_default().insert(family, loss);
            } else if matches!(&target.state, State::Tracing(misses) if misses.with_node >= 2 * FAILED_AFTER) {
                report.silent_behind_routers.insert(name.clone());
            }
        }
    }
}

// === impl Target ===

impl Target {
    const fn ping(&self) -> Echo {
        Echo { destination: self.address, ttl: None, is_large: false }
    }

    fn handle(&mut self, echoes: &Echoes, may_be_stale: bool, is_other_node: impl Fn(IpAddr) -> bool) {
        let requests = std::mem::take(&mut self.requests);
        let results = requests.iter().filter_map(|request| Some((*request, *echoes.get(request)?)));
        let is_own = |source: IpAddr| self.sources.iter().any(|prefix| prefix.contains(&source));
        let passed = results.clone().find(|(_, result)| match *result {
            EchoResult::Reply => true,
            EchoResult::TimeExceeded(source) | EchoResult::Unreachable(source) => is_own(source),
            EchoResult::Timeout | EchoResult::SendError => false,
        });
        // The pod is on another node than its EndpointSlice says, and shows nothing about this one.
        let is_elsewhere =
            results.clone().any(|(_, it)| matches!(it, EchoResult::TimeExceeded(source) if is_other_node(source)));
        if let Some((request, _)) = passed.filter(|_| !is_elsewhere) {
            self.state = State::AtRest(request);
            self.has_passed = true;
            return;
        }

        let is_node_reached = echoes.get(&self.ping()) == Some(&EchoResult::Reply);
        let State::Tracing(misses) = &mut self.state else {
            self.state = State::Tracing(Misses::default());
            return;
        };
        misses.all += 1;
        if is_elsewhere {
            return;
        }
        if !is_node_reached || may_be_stale {
            // One lost ping ends no result.
            misses.with_node = misses.with_node.min(2 * FAILED_AFTER).saturating_sub(2);
            return;
        }

        misses.with_node += 1;
        for (request, result) in results {
            match (request.ttl, result) {
                (_, EchoResult::Unreachable(_)) | (None, EchoResult::TimeExceeded(_)) => misses.lacks_route = true,
                (Some(_), EchoResult::TimeExceeded(_)) => misses.has_errors = true,
                (_, EchoResult::Reply | EchoResult::Timeout | EchoResult::SendError) => {}
            }
        }
    }

    /// The conclusion from the misses. `is_reached_by_others`: the node answers the probes of its neighbours.
    fn loss(&self, is_reached_by_others: bool) -> Option<Loss> {
        let State::Tracing(misses) = &self.state else { return None };
        if misses.with_node < FAILED_AFTER || !misses.has_errors && !misses.lacks_route {
            None
        } else if self.lacks_session {
            Some(Loss::NoSession)
        } else {
            (misses.lacks_route || self.has_passed || is_reached_by_others).then_some(Loss::NoRoute)
        }
    }
}

#[cfg(test)]
#[path = "routed_pods_tests.rs"]
mod tests;

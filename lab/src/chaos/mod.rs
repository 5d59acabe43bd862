//! Chaos tests: injects random faults and checks invariants from outside after each.
//!
//! The same seed injects the same faults into the same nodes, in the same order. After each fault the run waits for convergence
//! and then checks:
//!
//! - exactly one node answers for each address, on either side of a partition, and it is one that is alive, connected and
//!   not drained while others are;
//! - the client's router sends each address that is announced by BGP to all such nodes, and to no other;
//! - the client has got answers again within a bound, and a planned move lost no connection;
//! - a node dies with its endpoints, which stay ready, and new connections stop failing within a bound all the same;
//! - an established connection breaks only if a node that carries it is down, cut off from the client, or loses its link or address; a
//!   silence of up to 4 s breaks none;
//! - a node that another has replaced leaves every member list, and no fault names it;
//! - no healthy node has a fault, beside the [ordinary](crate::ordinary) Services.
//!
//! The rules have these exceptions:
//!
//! - while frames are dropped on purpose, gaps have no bound and a planned move may lose connections;
//! - the gap of a routed address has no bound when a node returns, since its kube-proxy may still have old endpoints;
//! - the end of a partition of over 40 s may break established connections.
//!
//! The run observes its [`Target`] from outside only: by ARP and NDP, by the router's kernel, by `status`, and by connections. Lost
//! connections are no violation when the kernel reports that a process of the target waited too long for a processor.

mod blame;
pub mod compare;
mod fault;
mod hosts;
mod in_cluster;
mod in_lab;
mod model;
mod report;
mod starvation;
mod survival;
mod target;

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::time::{Duration, Instant};

use rand::SeedableRng;
use rand::rngs::StdRng;

use self::blame::Blame;
pub use self::blame::Status;
pub use self::fault::{Addresses, Fault};
pub use self::hosts::draw_hosts;
pub use self::in_cluster::ClusterTarget;
pub use self::in_lab::LabTarget;
use self::model::Model;
pub use self::model::Vantage;
pub use self::report::{Outcome, Report};
use self::survival::Survival;
pub use self::target::{Measurement, Target};
use crate::clock;
use crate::defect::Defect;
use crate::error::Error;
use crate::report::millis;

/// For how long connections must have succeeded before a fault, and after it.
const STEADY_BEFORE: Duration = Duration::from_millis(300);
const STEADY_AFTER: Duration = Duration::from_secs(1);
/// Timeout for the target to converge; only a hang reaches it.
const CONVERGENCE_TIMEOUT: Duration = Duration::from_secs(30);
/// Longest stall that gossip tolerates with the default profile. A speaker that gets no processor for longer may be declared
/// down.
const TOLERATED: Duration = Duration::from_millis(250);
/// Longest time from the first failed connection to the last when a node dies, in layer 2: gossip's bound of 0.8 s, a successor that fails to
/// claim, and tolerated stalls.
const DEATH_BOUND: Duration = Duration::from_secs(2);
/// The end of a longer partition may reset connections, since a majority awaits lost nodes for only 50 s. The rest is for the fault's start.
const LONG_PARTITION: Duration = Duration::from_secs(40);
/// Speakers reset connections after a silence of this length. A busy machine can stretch a drawn one so far.
const LONG_SILENCE: Duration = Duration::from_secs(5);
/// Number of equal checks in a row after which the target has converged.
const STABLE_CHECKS: u32 = 2;

/// The condition that ends a run.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Limit {
    /// After so many faults.
    Faults(usize),
    /// After that time; the current fault is completed first.
    Time(Duration),
}

/// Plan of a run.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Plan {
    /// Seed of the sequence of faults.
    pub seed: u64,
    /// End of the run.
    pub limit: Limit,
    /// Kinds of faults ([`Fault::kind`]) to leave out. Default: none. Other faults are drawn in their place, so a seed
    /// reproduces a run only with the same set.
    pub without: BTreeSet<String>,
}

/// Hosts that answered for each address.
type Answerers = BTreeMap<IpAddr, BTreeSet<String>>;

/// What is seen of a target from outside.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
struct Observation {
    /// Hosts that answer in layer 2, for each side of a partition; the client's side is the first.
    sides: Vec<Answerers>,
    /// The router's next hops for each address that is announced by BGP.
    next_hops: Answerers,
}

/// State of a run.
struct Run<'a, T> {
    target: &'a T,
    model: Model,
    addresses: Vec<IpAddr>,
    /// The observation with which the target last converged.
    converged: Observation,
    /// `None`: the target keeps no connections.
    survival: Option<Survival>,
    /// The sum of the connections that each fault had to leave intact.
    survived: usize,
    blame: Blame,
    /// Start of the last partition.
    partitioned: Instant,
}

/// Injects faults into `target` until the plan's limit is reached or an invariant is violated. `progress` receives a line for
/// every fault before it is injected, and one for its result.
///
/// # Errors
/// When faults cannot be injected or the target cannot be observed. A violation is no error: it is in the report.
pub fn run<T: Target>(
    target: &T,
    plan: &Plan,
    mut progress: impl FnMut(&str) -> Result<(), Error>,
) -> Result<Report, Error> {
    let Plan { seed, limit, ref without } = *plan;
    let mut rng = StdRng::seed_from_u64(seed);
    let mut report = Report { seed, ..Report::default() };
    let addresses = target.addresses()?;
    let nodes = target.nodes();
    target.serve_from(&nodes)?;
    let mut run = Run {
        target,
        model: Model::new(nodes),
        addresses,
        converged: Observation::default(),
        survival: None,
        survived: 0,
        blame: Blame::default(),
        partitioned: clock::now(),
    };
    run.model.has_second_network = target.has_second_network();
    run.model.replaces_nodes = target.replaces_nodes() && !without.contains("replace");
    if !without.contains("impair") {
        run.model.defects = target.defects();
    }
    if let Err(violation) = run.wait_for_convergence()? {
        report.violation = Some(format!("before any fault: {violation}"));
        return Ok(report);
    }
    if let Err(violation) = run.wait_until_none_is_blamed() {
        report.violation = Some(format!("before any fault: {violation}"));
        return Ok(report);
    }
    let all_addresses = run.addresses.iter().chain(run.converged.next_hops.keys()).copied();
    run.survival = target.flows()?.map(|flows| Survival::new(flows, all_addresses));

    let began = clock::now();
    loop {
        let number = report.outcomes.len();
        let over = match limit {
            Limit::Faults(count) => number >= count,
            Limit::Time(time) => began.elapsed() >= time,
        };
        if over {
            return Ok(report);
        }
        let fault = run.model.draw(&mut rng, without);
        progress(&format!("{:>4}  {fault}", number + 1))?;
        match run.step(&fault, number)? {
            Ok(outcome) => {
                progress(&line(&outcome))?;
                report.outcomes.push(outcome);
                report.survived = run.survived;
            }
            Err(violation) => {
                let text = format!("fault {} of seed {seed}, {fault}: {violation}\n{}", number + 1, target.evidence());
                report.violation = Some(text);
                return Ok(report);
            }
        }
    }
}

fn line(outcome: &Outcome) -> String {
    let pause = if outcome.pause > Duration::from_millis(100) {
        format!(", the client stalled for {}", millis(outcome.pause))
    } else {
        String::new()
    };
    let starved = if outcome.starved > TOLERATED {
        format!(", a process waited {} for a processor", millis(outcome.starved))
    } else {
        String::new()
    };
    let (gap, rest) = (millis(outcome.gap), millis(outcome.rest));
    let Outcome { address, lost, attempts, failures, connections, owners: [before, after], .. } = outcome;
    let kinds = if *lost == 0 { String::new() } else { format!(" {failures:?}") };
    format!(
        "      {address}: gap {gap}, {lost} of {attempts} connections lost{kinds}, {connections}, at rest after {rest}, {before} -> {after}{pause}{starved}"
    )
}

// === impl Run ===

impl<T: Target> Run<'_, T> {
    /// Injects one fault and waits for convergence; the inner error is the violation.
    fn step(&mut self, fault: &Fault, number: usize) -> Result<Result<Outcome, String>, Error> {
        let alive = self.model.backends(fault);
        // A kernel that can keep connections can also avoid endpoints.
        let dying = self.model.dying_backend(fault).filter(|_| self.survival.is_some());
        self.target.serve_from(&[&alive, dying.as_slice()].concat())?;
        if let Some(survival) = &mut self.survival {
            let is_awaited = *fault != Fault::Reunite || self.partitioned.elapsed() < LONG_PARTITION;
            survival.prepare(number, if is_awaited { &alive } else { &[] })?;
        }
        if matches!(fault, Fault::Partition(..)) {
            self.partitioned = clock::now();
        }
        let address = self.watched(fault, number);
        let routed = self.converged.next_hops.contains_key(&address);
        let before = self.owner(&address);
        let measurement = self.target.measure(address)?;
        measurement.wait_until_steady(STEADY_BEFORE)?;
        let mut lossy = self.model.is_lossy();
        let alone = self.is_alone();
        self.model.apply(fault);
        lossy |= self.model.is_lossy();
        let began = clock::now();
        match self.target.inject(fault) {
            // For example, a speaker that does not come back.
            Err(error @ Error::TimedOut { .. }) => return Ok(Err(error.to_string())),
            injected => injected?,
        }
        if let (Fault::Silence(..), Some(survival)) = (fault, &mut self.survival)
            && began.elapsed() > LONG_SILENCE
        {
            survival.close_others(&[])?;
        }
        if let Fault::Impair(node, Defect::StaleProxy) = fault {
            // The other nodes get a new endpoint, and the old ones go.
            self.target.serve_from(std::slice::from_ref(node))?;
        }
        if let Err(violation) = self.wait_for_convergence()? {
            return Ok(Err(violation));
        }
        let rest = began.elapsed();
        // The other next hops or endpoints answer while one is dead.
        let fails_in_part = routed || dying.is_some();
        let mut recovered = measurement.wait_until_steady(STEADY_AFTER);
        if recovered.is_ok() && fails_in_part && !self.model.is_lossy() {
            recovered = measurement.wait_until_none_fails();
        }
        if let Err(error) = recovered {
            return Ok(Err(format!("{address}: {error}")));
        }
        let (seen, starved) = measurement.finish()?;
        if let Some(survival) = &mut self.survival {
            match survival.check(lossy)? {
                Ok(count) => self.survived += count,
                Err(violation) => return Ok(Err(violation)),
            }
        }
        let connections = seen.connections();
        // Lost frames make failures that are no outage.
        let mut outage = seen.outage.filter(|_| fails_in_part && !lossy).map_or_default(|outage| outage.duration);
        if dying.is_some() && !lossy && starved.max(seen.longest_pause) <= TOLERATED {
            outage = seen.failing_for();
            if !routed && outage > DEATH_BOUND {
                return Ok(Err(format!("connections to {address} failed for {}", millis(outage))));
            }
        }
        let outcome = Outcome {
            fault: fault.clone(),
            address,
            routed,
            gap: seen.longest_gap().max(outage),
            lost: seen.failures,
            failures: seen.failures_by_kind,
            attempts: seen.attempts,
            connections,
            rest,
            pause: seen.longest_pause,
            starved,
            lossy,
            alone,
            owners: [before, self.owner(&address)],
        };
        Ok(violation_of(&outcome).or_else(|| self.false_fault(fault)).map_or(Ok(outcome), Err))
    }

    /// Samples the speakers' faults after a step, and returns one of a healthy node.
    fn false_fault(&mut self, fault: &Fault) -> Option<String> {
        let healthy = self.model.healthy();
        for node in self.target.nodes() {
            if !healthy.contains(&node) || fault.node() == Some(&node) || matches!(fault, Fault::Rolling(_)) {
                self.blame.suspects.insert(node);
            }
        }
        self.blame.sample(&self.statuses())
    }

    /// Waits until all speakers answer, and none has a fault. The error is the last sample.
    fn wait_until_none_is_blamed(&self) -> Result<(), String> {
        let mut statuses = Vec::new();
        // Some faults stay for a minute.
        let waited = clock::eventually("no node has a fault", 4 * CONVERGENCE_TIMEOUT, || {
            statuses = self.statuses();
            let is_complete = statuses.len() == self.target.nodes().len();
            (is_complete && statuses.iter().all(|(_, status)| status.is_clean())).then_some(())
        });
        waited.map_err(|error| format!("{error}: {statuses:?}"))
    }

    fn statuses(&self) -> Vec<(String, Status)> {
        self.model.healthy().into_iter().filter_map(|node| Some((node.clone(), self.target.status(&node)?))).collect()
    }

    /// Whether at most one node can serve the client.
    fn is_alone(&self) -> bool {
        self.model.sides().first().is_none_or(|client| client.candidates.len() <= 1)
    }

    /// The nodes that got the client's connections to the address when the target had last converged.
    fn owner(&self, address: &IpAddr) -> String {
        let in_layer_2 = self.converged.sides.first().and_then(|client| client.get(address));
        in_layer_2.or(self.converged.next_hops.get(address)).map_or_default(names)
    }

    /// The address to probe: one that the faulty node owns, if any; otherwise all addresses in turn. Every second fault is
    /// watched through the router, unless that has no second next hop: a route is gone while its only speaker restarts.
    fn watched(&self, fault: &Fault, number: usize) -> IpAddr {
        let none = Answerers::new();
        let client = self.converged.sides.first().unwrap_or(&none);
        let router = &self.converged.next_hops;
        let (owners, turn) = if router.is_empty() {
            (client, number)
        } else if number % 2 == 1 && self.model.required_next_hops().len() > 1 {
            (router, number / 2)
        } else {
            (client, number / 2)
        };

        let mut choice = Vec::new();
        for (address, nodes) in owners {
            if fault.node().is_some_and(|node| nodes.contains(node)) {
                choice.push(*address);
            }
        }
        if choice.is_empty() {
            choice.extend(owners.keys());
        }

        let place = turn.checked_rem(choice.len()).unwrap_or_default();
        choice.get(place).copied().unwrap_or(IpAddr::from([0, 0, 0, 0]))
    }

    /// Waits until exactly the expected nodes answer; the inner error is the difference.
    fn wait_for_convergence(&mut self) -> Result<Result<(), String>, Error> {
        let began = clock::now();
        let mut seen: Option<(Observation, u32)> = None;
        loop {
            let observed = self.observe()?;
            let wrong = self.wrong(&observed);
            if let Some(wrong) = wrong {
                seen = None;
                if is_over(began) {
                    return Ok(Err(wrong));
                }
                continue;
            }
            let checks = seen.take().filter(|(before, _)| *before == observed).map_or(1, |(_, checks)| checks + 1);
            if checks >= STABLE_CHECKS {
                self.converged = observed;
                return Ok(Ok(()));
            }
            if is_over(began) {
                return Ok(Err(format!("the owners change again and again: {observed:?}")));
            }
            seen = Some((observed, checks));
        }
    }

    /// Asks who answers on each side of a partition, and reads the router's routes.
    fn observe(&self) -> Result<Observation, Error> {
        let mut sides = Vec::new();
        for side in self.model.sides() {
            sides.push(self.target.answerers(side.vantage, &self.addresses)?);
        }
        Ok(Observation { sides, next_hops: self.target.next_hops()? })
    }

    /// Describes the addresses with unexpected answers on any side, or with unexpected routes; `None` if there are none.
    fn wrong(&self, observed: &Observation) -> Option<String> {
        let mut wrong = Vec::new();
        let sides = self.model.sides();
        for (side, answerers) in sides.iter().zip(&observed.sides) {
            for (address, who) in answerers {
                let count = usize::from(!side.candidates.is_empty());
                if who.len() != count || !who.is_subset(&side.candidates) {
                    let (who, candidates) = (names(who), names(&side.candidates));
                    let from = side.vantage;
                    wrong.push(format!("{who} answers the {from} for {address}, one of {candidates} should"));
                }
            }
        }

        let required = self.model.required_next_hops();
        let allowed = sides.into_iter().next().map_or_default(|client| client.candidates);
        for (address, hops) in &observed.next_hops {
            if hops.is_empty() || !hops.is_superset(&required) || !hops.is_subset(&allowed) {
                let expected = if required.is_empty() { &allowed } else { &required };
                wrong.push(format!("the router sends {address} to {}, not to {}", names(hops), names(expected)));
            }
        }
        (!wrong.is_empty()).then(|| wrong.join("; "))
    }
}

fn names(nodes: &BTreeSet<String>) -> String {
    if nodes.is_empty() { "nobody".to_owned() } else { nodes.iter().cloned().collect::<Vec<_>>().join(", ") }
}

fn is_over(began: Instant) -> bool {
    began.elapsed() > CONVERGENCE_TIMEOUT
}

/// Checks the gap and the failed connections of a client; returns the violation.
fn violation_of(outcome: &Outcome) -> Option<String> {
    // Pauses of the client and of ferrolb's processes, which the machine has caused, extend the bound.
    let mut bound = outcome.fault.bound() + (outcome.pause + outcome.starved) * 2;
    // No other node can serve while the only one has no address.
    if let (Fault::LoseAddress(_, away) | Fault::UnplugSecond(_, away), true) = (&outcome.fault, outcome.alone) {
        bound += *away;
    }
    let seen = format!("{} was out of reach for {}", outcome.address, millis(outcome.gap));
    // A node that is back gets its share from the router at once, also while its kube-proxy still has the endpoints of before.
    let waits_for_proxy = outcome.routed && matches!(outcome.fault, Fault::Heal(_));
    if !outcome.lossy && !waits_for_proxy && outcome.gap > bound {
        return Some(format!("{seen}, the bound is {}", millis(bound)));
    }
    let planned = outcome.fault.is_planned() && !outcome.alone;
    if !outcome.lossy && outcome.starved <= TOLERATED && planned && outcome.lost > 0 {
        let (lost, failures) = (outcome.lost, &outcome.failures);
        return Some(format!("a planned move lost {lost} connections ({failures:?}); {seen}"));
    }
    None
}

#[cfg(test)]
mod tests;

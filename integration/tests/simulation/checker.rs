//! Invariants of the simulated cluster. Some hold at every moment; the others once the cluster has had time to converge
//! after a fault. [`Invariant`] lists them.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::net::IpAddr;
use std::time::{Duration, Instant};

use super::cluster::Change;
use super::limits::{HAND_OVER_WITHIN, Limits, READY_ALONE, SKIP, STALL_TOLERANCE};
use super::{Node, Simulation};

/// Factor of the time to converge while some link carries datagrams in one direction only: repair then depends on which
/// of two members sends a request first.
const ONE_WAY_FACTOR: u32 = 3;

/// Time until a node notices that another one, which gossip does not reach, has given up an address.
const PROBED_AGAIN: Duration = Duration::from_secs(2);

/// Time for which two nodes may answer for an address if gossip does not reach one of them and probes get lost: each then
/// declares the other down now and then. They notice each other by address defences, at most one in 10 s.
const TIE: Duration = Duration::from_secs(15);

/// Longest gap that counts as none: a neighbour may take that long to answer anyway.
const UNNOTICED: Duration = Duration::from_millis(1);

/// Violation of an invariant.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Violation {
    /// Virtual time since the start.
    pub(crate) at: Duration,
    /// The invariant.
    pub(crate) invariant: Invariant,
    /// Nodes and addresses that violated the invariant, in a sentence.
    pub(crate) what: String,
}

/// Invariant of the cluster. A connected group is a set of nodes that get each other's frames.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Invariant {
    /// In a connected group, at most one node answers for an address.
    AtMostOne,
    /// In a connected group, some node answers for every address that one of its nodes may announce.
    AtLeastOne,
    /// Only eligible nodes that are neither drained nor impaired answer for an address, unless there are none.
    OnlyEligible,
    /// An address stays with its owner unless a fault or a change concerns the owner. No other node answers for it, not even
    /// one that joins again.
    NoMoveWithoutCause,
    /// No running node is declared down in a network without loss.
    NoFalsePositive,
    /// All nodes agree on members and claims once all faults are repaired.
    Agreement,
    /// The router reaches every address for which an able node has a BGP session.
    Routed,
    /// Every node has a BGP session with the router while it reaches that, and none while BFD says that it does not.
    Session,
    /// After a stall, a node announces no address for which another node answers.
    Confirmed,
    /// The Services that a node announces have its status, and no others.
    Reported,
    /// Some node answers at every moment while an address is handed over.
    MakeBeforeBreak,
    /// The kernel has the desired nftables tables, or an error says that it refuses them.
    Tables,
    /// A machine that has stopped answering counts as dead, and none does because of lost probes.
    Machines,
    /// The cluster converges.
    Rest,
    /// Between two live nodes, pods reach pods.
    PodsReachPods,
    /// A speaker names exactly the Nodes to whose pods its kernel has no working route.
    Named,
    /// `enabled: false` leaves no route in the kernel.
    Removed,
    /// The verdict on a Service names a peer exactly if that peer was sent a route that covers an address of the Service.
    Verdict,
}

/// Cause for which a node may lose its addresses.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Disturbance {
    /// The node hands over: it shuts down, or may no longer announce.
    Planned,
    /// The node crashed, restarted, stalled, was partitioned or was declared down.
    Broken,
}

/// Checks the invariants of a [`Simulation`].
#[derive(Debug)]
pub(crate) struct Checker {
    limits: Limits,
    lossless: bool,
    /// For each address, the nodes that answered when the cluster had last converged: one in each connected group.
    owners: BTreeMap<IpAddr, BTreeSet<Node>>,
    /// Nodes that may lose their addresses, with the cause and the time until which they may.
    disturbed: BTreeMap<Node, (Disturbance, Instant)>,
    /// Nodes that are no longer eligible for an address, with the time until which it may move.
    ineligible: BTreeMap<(Node, IpAddr), Instant>,
    /// Addresses for which some node must answer at every moment.
    gapless: BTreeSet<IpAddr>,
    /// Addresses of `gapless` for which no node answers, and since when.
    silent: BTreeMap<IpAddr, Instant>,
    /// Addresses for which several nodes answer, and since when.
    ties: BTreeMap<IpAddr, Instant>,
    /// Deadline by which the cluster must have converged.
    convergence_deadline: Instant,
    /// Number of running nodes that were declared down by mistake.
    pub(crate) false_deaths: u32,
}

// === impl Checker ===

impl Checker {
    /// Returns a checker for a simulation that has just begun.
    pub(crate) fn new(simulation: &Simulation) -> Self {
        let mut checker = Self {
            limits: Limits::at(simulation.network.loss),
            lossless: simulation.network.loss <= 0.0,
            owners: BTreeMap::new(),
            disturbed: BTreeMap::new(),
            ineligible: BTreeMap::new(),
            gapless: BTreeSet::new(),
            silent: BTreeMap::new(),
            ties: BTreeMap::new(),
            convergence_deadline: simulation.now(),
            false_deaths: 0,
        };
        checker.extend_deadline(simulation, checker.limits.repair);
        checker
    }

    /// Deadline by which the cluster must have converged.
    pub(crate) const fn convergence_deadline(&self) -> Instant {
        self.convergence_deadline
    }

    /// Whether some node may lose its addresses at present.
    pub(crate) fn is_disturbed(&self) -> bool {
        !self.disturbed.is_empty() || !self.ineligible.is_empty()
    }

    /// Permits a node to lose its addresses. Call this before the fault or change.
    pub(crate) fn touch(&mut self, simulation: &Simulation, node: Node, touch: Disturbance) {
        let first = self.disturbed.is_empty() && self.ineligible.is_empty();
        let addresses = simulation.answered_by(node);
        let touch = self.disturbed.get(&node).map_or(touch, |(known, _)| (*known).max(touch));
        self.disturbed.insert(node, (touch, simulation.now()));
        self.expect_no_gap(simulation, first && touch == Disturbance::Planned, node, &addresses);
        self.expect_detection(simulation);
        self.disturbed.insert(node, (touch, self.convergence_deadline));
    }

    /// Permits a node to lose these addresses. Call this before the node ceases to be eligible for them.
    pub(crate) fn touch_for(&mut self, simulation: &Simulation, node: Node, addresses: &BTreeSet<IpAddr>) {
        let first = self.disturbed.is_empty() && self.ineligible.is_empty();
        self.ineligible.extend(addresses.iter().map(|address| ((node, *address), simulation.now())));
        self.expect_no_gap(simulation, first, node, addresses);
        self.expect_detection(simulation);
        self.ineligible.extend(addresses.iter().map(|address| ((node, *address), self.convergence_deadline)));
    }

    /// Gives the cluster time to converge after a node, a link or a label has come back.
    pub(crate) fn returns(&mut self, simulation: &Simulation) {
        self.gapless.clear();
        self.silent.clear();
        self.extend_deadline(simulation, self.limits.repair);
    }

    /// Permits a node to hand over its addresses. Call this before its speaker gets SIGTERM: it answers for up to
    /// `HAND_OVER_WITHIN` while no other node takes over.
    pub(crate) fn leaves(&mut self, simulation: &Simulation, node: Node) {
        self.extend_deadline(simulation, HAND_OVER_WITHIN.saturating_add(self.limits.detection));
        self.touch(simulation, node, Disturbance::Planned);
    }

    /// Gives the cluster time to converge after a process was paused for `time`. The addresses stay during a short pause, and
    /// no node answers for them.
    pub(crate) fn stopped(&mut self, simulation: &Simulation, time: Duration) {
        self.gapless.clear();
        self.silent.clear();
        self.extend_deadline(simulation, time.min(STALL_TOLERANCE).saturating_add(self.limits.detection));
    }

    /// Gives the cluster time to converge after a hold-down that begins now.
    pub(crate) fn holds_down(&mut self, simulation: &Simulation, time: Duration) {
        self.extend_deadline(simulation, time.saturating_add(self.limits.detection));
    }

    /// Selects the addresses that must be handed over without a gap: those that another ready node may announce.
    fn expect_no_gap(&mut self, simulation: &Simulation, planned: bool, node: Node, addresses: &BTreeSet<IpAddr>) {
        self.gapless.clear();
        self.silent.clear();
        if !planned {
            return;
        }
        let able = |other: &Node| {
            *other != node && simulation.network.is_whole() && simulation.view(*other).is_some_and(|view| view.ready)
        };
        let working = simulation.working();
        for (address, eligible) in simulation.kubernetes.addresses() {
            let known = addresses.contains(&address) && simulation.answers(node, address);
            if known && eligible.intersection(&working).any(able) {
                self.gapless.insert(address);
            }
        }
    }

    /// Gives the cluster time to detect that nodes are down, and to pass over successors that are among them.
    fn expect_detection(&mut self, simulation: &Simulation) {
        let nodes: BTreeSet<Node> =
            self.disturbed.keys().copied().chain(self.ineligible.keys().map(|(node, _)| *node)).collect();
        let others = u32::try_from(nodes.len().saturating_sub(1)).unwrap_or(u32::MAX);
        self.extend_deadline(simulation, self.limits.detection.saturating_add(SKIP.saturating_mul(others)));
    }

    /// Moves the deadline to `within` from now, unless it is later already.
    fn extend_deadline(&mut self, simulation: &Simulation, within: Duration) {
        let within =
            if simulation.network.has_one_way_links() { within.saturating_mul(ONE_WAY_FACTOR) } else { within };
        let any_blocked = !simulation.network.port_blocked().is_empty();
        let within = if any_blocked { within.saturating_add(PROBED_AGAIN) } else { within };
        self.convergence_deadline =
            self.convergence_deadline.max(simulation.now().checked_add(within).unwrap_or(simulation.now()));
    }

    /// Records the owners of all addresses in a cluster that has converged, and removes the causes whose time is over.
    pub(crate) fn at_rest(&mut self, simulation: &Simulation) {
        self.disturbed.retain(|_, (_, until)| *until > simulation.now());
        self.ineligible.retain(|_, until| *until > simulation.now());
        self.gapless.clear();
        self.silent.clear();
        self.owners =
            simulation.kubernetes.addresses().map(|(address, _)| (address, simulation.answering(address))).collect();
    }

    /// Checks the invariants after changes of the cluster.
    ///
    /// # Errors
    /// The violated invariant.
    pub(crate) fn observe(&mut self, simulation: &Simulation, changes: &[Change]) -> Result<(), Violation> {
        for change in changes {
            match change {
                Change::Lost { by, lost } => self.declared_down(simulation, *by, *lost)?,
                Change::Ready(node) => self.readiness(simulation, *node),
                Change::Resumed(_) => self.returns(simulation),
                Change::Released(node, addresses) => self.touch_for(simulation, *node, addresses),
                Change::Confirmed(node) => self.confirmed(simulation, *node)?,
                Change::View(_) | Change::Answers(_) | Change::Left(_) | Change::Routing(_) => {}
            }
        }
        self.disturb_one_way(simulation);
        if self.may_tie(simulation) {
            let tied = |address: &IpAddr| simulation.answering(*address).len() > 1;
            self.ties.retain(|address, _| tied(address));
            let addresses = simulation.kubernetes.addresses().map(|(address, _)| address);
            let now = simulation.now();
            for address in addresses.filter(tied) {
                self.ties.entry(address).or_insert(now);
            }
        } else {
            self.ties.clear();
            self.check_owners(simulation)?;
        }
        if simulation.now() >= self.convergence_deadline { self.check_converged(simulation) } else { Ok(()) }
    }

    /// Checks [`Invariant::Confirmed`].
    fn confirmed(&self, simulation: &Simulation, node: Node) -> Result<(), Violation> {
        if !self.lossless || !simulation.network.is_whole() {
            return Ok(());
        }
        for address in simulation.answered_by(node) {
            if let Some(other) = simulation.answering(address).iter().find(|other| **other != node) {
                let what = format!("{node} announces {address} again, for which {other} answers");
                return Err(violation(simulation, Invariant::Confirmed, what));
            }
        }
        Ok(())
    }

    /// Whether two nodes may answer for an address for a while, see [`TIE`].
    fn may_tie(&self, simulation: &Simulation) -> bool {
        !self.lossless && !simulation.network.port_blocked().is_empty()
    }

    /// Gives a node time to claim addresses. A node without contact to others waits for [`READY_ALONE`] first.
    pub(crate) fn readiness(&mut self, simulation: &Simulation, node: Node) {
        let working = simulation.working();
        let alone = simulation.network.groups(&working).iter().any(|group| group.len() == 1 && group.contains(&node));
        let ready = simulation.view(node).is_some_and(|view| view.ready);
        let wait = if alone && !ready { READY_ALONE } else { Duration::ZERO };
        self.extend_deadline(simulation, wait.saturating_add(self.limits.detection));
    }

    /// Gives a node that is connected again time to listen for others before it claims addresses.
    pub(crate) fn listens(&mut self, simulation: &Simulation) {
        self.extend_deadline(simulation, READY_ALONE.saturating_add(self.limits.detection));
    }

    /// Permits nodes with one-way links to lose their addresses: they join the others and are declared down in turn.
    fn disturb_one_way(&mut self, simulation: &Simulation) {
        if simulation.network.is_whole() {
            return;
        }
        let running = simulation.running();
        let checked: BTreeSet<Node> = simulation.network.segments(&running).into_iter().flatten().collect();
        self.disturbed
            .extend(running.difference(&checked).map(|node| (*node, (Disturbance::Broken, self.convergence_deadline))));
    }

    /// Handles that `by` declared `lost` down. For a running node that is a violation in a network without loss; with loss,
    /// it is a cause for which addresses may move.
    fn declared_down(&mut self, simulation: &Simulation, by: Node, lost: Node) -> Result<(), Violation> {
        // A paused process counts as running: it must not be declared down after a stall that gossip tolerates.
        let groups = simulation.network.groups(&simulation.processes());
        let together = groups.iter().any(|group| group.contains(&by) && group.contains(&lost));
        if !together || self.disturbed.contains_key(&by) || self.disturbed.contains_key(&lost) {
            return Ok(());
        }
        if self.lossless {
            return Err(violation(
                simulation,
                Invariant::NoFalsePositive,
                format!("{by} declared {lost} down, which runs"),
            ));
        }
        self.false_deaths = self.false_deaths.saturating_add(1);
        self.touch(simulation, lost, Disturbance::Broken);
        self.returns(simulation);
        Ok(())
    }

    /// Checks [`Invariant::NoMoveWithoutCause`] and [`Invariant::MakeBeforeBreak`].
    fn check_owners(&mut self, simulation: &Simulation) -> Result<(), Violation> {
        let groups = simulation.network.segments(&simulation.running());
        let eligible: BTreeMap<IpAddr, BTreeSet<Node>> = simulation.kubernetes.addresses().collect();
        for (address, owners) in &mut self.owners {
            // A node that may not announce an address answers for it only until another one can.
            owners.retain(|owner| eligible.get(address).is_some_and(|eligible| eligible.contains(owner)));
            for owner in &*owners {
                if self.disturbed.contains_key(owner) || self.ineligible.contains_key(&(*owner, *address)) {
                    continue;
                }
                if !simulation.answers(*owner, *address) {
                    if simulation.running().contains(owner) {
                        let what = format!("{owner} stopped answering for {address}");
                        return Err(violation(simulation, Invariant::NoMoveWithoutCause, what));
                    }
                    continue;
                }
                let Some(group) = groups.iter().find(|group| group.contains(owner)) else { continue };
                let other =
                    simulation.answering(*address).into_iter().find(|node| node != owner && group.contains(node));
                if let Some(other) = other {
                    let what = format!("{other} answers for {address} beside {owner}");
                    return Err(violation(simulation, Invariant::NoMoveWithoutCause, what));
                }
            }
        }
        // Where the message of a leaving node is lost, its successor probes it by ARP, which takes some milliseconds.
        for address in self.gapless.iter().filter(|_| self.lossless) {
            if !simulation.answering(*address).is_empty() {
                self.silent.remove(address);
                continue;
            }
            let since = *self.silent.entry(*address).or_insert(simulation.now());
            if simulation.now().saturating_duration_since(since) >= UNNOTICED {
                let what = format!("no node answers for {address}");
                return Err(violation(simulation, Invariant::MakeBeforeBreak, what));
            }
        }
        Ok(())
    }

    /// Checks the invariants that hold once the cluster has converged.
    ///
    /// # Errors
    /// The violated invariant.
    pub(crate) fn check_converged(&self, simulation: &Simulation) -> Result<(), Violation> {
        let running = simulation.running();
        let working = simulation.working();
        for group in simulation.network.segments(&running) {
            let mut ready = &group & &working;
            ready.retain(|node| simulation.has_address(*node) && simulation.view(*node).is_some_and(|view| view.ready));
            // A minority of the control plane is silent on purpose unless it has a ready API server.
            let is_minority = simulation.kubernetes.control_plane.is_some()
                && ((&ready - simulation.network.port_blocked()).len() * 2 <= simulation.kubernetes.nodes().len());
            let served = simulation.kubernetes.served_by(&ready);

            for (address, eligible) in simulation.kubernetes.addresses() {
                let answering: BTreeSet<Node> = simulation.answering(address).intersection(&group).copied().collect();
                let able = &eligible & &ready;
                if answering.is_empty() && able.is_empty() && served.contains(&address) && !is_minority {
                    let what = format!("{address} has lost its last owner, since all are drained or impaired");
                    return Err(violation(simulation, Invariant::AtLeastOne, what));
                }

                let tied_since = self.ties.get(&address).filter(|_| self.may_tie(simulation));
                if tied_since.is_none_or(|since| simulation.now().saturating_duration_since(*since) > TIE) {
                    check(simulation, address, &answering, &able)?;
                }
            }
        }
        // An impaired node has withdrawn its routes, and cannot advertise them again while its speaker is stopped.
        let mut connected = simulation.connected();
        connected.retain(|node| running.contains(node) || !simulation.kubernetes.impaired.contains_key(node));
        let missing = simulation.kubernetes.served_by(&connected);
        if let Some(address) = missing.difference(&simulation.routed()).next() {
            return Err(violation(simulation, Invariant::Routed, format!("the router has no route to {address}")));
        }
        if let Some(node) = simulation.wrongly_connected().first() {
            let state = if simulation.connected().contains(node) { "has a BGP session" } else { "has no BGP session" };
            return Err(violation(simulation, Invariant::Session, format!("{node} {state}")));
        }
        if let Some(node) = simulation.wrongly_reported().first() {
            let what = format!("{node} announces other Services than have its status");
            return Err(violation(simulation, Invariant::Reported, what));
        }
        if simulation.network.is_whole() && simulation.processes() == working { agreement(simulation) } else { Ok(()) }
    }
}

/// Checks the answering nodes of an address in a connected group; `able` are the ready nodes that may announce it.
fn check(
    simulation: &Simulation,
    address: IpAddr,
    answering: &BTreeSet<Node>,
    able: &BTreeSet<Node>,
) -> Result<(), Violation> {
    if answering.len() > 1 {
        return Err(violation(simulation, Invariant::AtMostOne, format!("{} answer for {address}", list(answering))));
    }
    if answering.is_empty() && !able.is_empty() {
        let what = format!("no node answers for {address}; {} could", list(able));
        return Err(violation(simulation, Invariant::AtLeastOne, what));
    }
    // A draining node cannot hand over to one that gossip does not reach.
    let reachable = simulation.network.port_blocked().is_empty();
    if reachable && !able.is_empty() && answering.intersection(able).next().is_none() {
        let what = format!("{} answers for {address}; {} should", list(answering), list(able));
        return Err(violation(simulation, Invariant::OnlyEligible, what));
    }
    Ok(())
}

/// Checks [`Invariant::Agreement`]: all nodes have the same members with the same boot stamps, and the same owner of each
/// address.
pub(crate) fn agreement(simulation: &Simulation) -> Result<(), Violation> {
    let views: BTreeMap<Node, _> =
        simulation.processes().into_iter().filter_map(|node| Some((node, simulation.view(node)?))).collect();
    let alive: BTreeMap<_, _> = views.values().map(|view| (view.me.name.clone(), view.me.clone())).collect();
    for (node, view) in &views {
        if view.members != alive {
            let what = format!("{node} sees {:?}, alive are {:?}", view.members.values(), alive.values());
            return Err(violation(simulation, Invariant::Agreement, what));
        }
        if !view.ready {
            return Err(violation(simulation, Invariant::Agreement, format!("{node} is not ready")));
        }
    }
    for (address, _) in simulation.kubernetes.addresses() {
        let owners: BTreeSet<_> = views.values().map(|view| view.owner(address)).collect();
        if owners.len() > 1 {
            return Err(violation(simulation, Invariant::Agreement, format!("{address} belongs to {owners:?}")));
        }
    }
    Ok(())
}

pub(crate) fn list(nodes: &BTreeSet<Node>) -> String {
    nodes.iter().map(ToString::to_string).collect::<Vec<_>>().join(", ")
}

pub(crate) fn violation(simulation: &Simulation, invariant: Invariant, what: String) -> Violation {
    Violation { at: simulation.elapsed(), invariant, what }
}

impl fmt::Display for Violation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:?} at {:.4} s: {}", self.invariant, self.at.as_secs_f64(), self.what)
    }
}

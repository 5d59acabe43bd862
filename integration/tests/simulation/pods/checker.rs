//! The promise of route distribution: between two live nodes pods reach pods, and a speaker names the Nodes for which that is not so.
//!
//! The checker runs after every change of a kernel, a speaker or the world, and when one of the [`bounds`] expires.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Instant;

use ferrolb_bgp::driver::PORT;
use ferrolb_bgp::wire::Family;
use ferrolb_fib::routes::PROTOCOL;
use ferrolb_speaker::node::Cause;

use super::bounds::{OLD_SESSION, REACTION, RESTART_TIME, RETURN, SESSION};
use super::forwarding::{describe, leads_to_pod};
use crate::checker::{Invariant, Violation, violation};
use crate::network::KUBELET_PORT;
use crate::process::Process;
use crate::{Node, Simulation};

/// Checks the routes of a [`Simulation`].
#[derive(Debug)]
pub(super) struct Checker {
    paths: Vec<Path>,
    /// What a speaker has got wrong, and since when. It has [`REACTION`] to put that right.
    mistakes: BTreeMap<(Invariant, String), Instant>,
    /// The next time at which a bound expires.
    next_deadline: Option<Instant>,
    /// The last line of the log about each node's routes.
    logged: BTreeMap<Node, String>,
}

/// The way from one node to the pods of another, in one family.
#[derive(Debug)]
struct Path {
    from: Node,
    to: Node,
    family: Family,
    /// Whether only BGP can give the route.
    needs_bgp: bool,
    /// Whether the tables led to the pods at the last check.
    works: bool,
    /// The causes for which the route may be missing, each with the time at which it was last seen.
    excuses: BTreeMap<Excuse, Instant>,
    /// Time since which nothing keeps `from` from installing the route.
    possible_since: Option<Instant>,
    /// Time since which the speaker of `from` runs and reaches the machine of `to`.
    in_reach_since: Option<Instant>,
    /// Whether the machine of `to` was out of reach so recently that a speaker may still count it as dead.
    was_out_of_reach: bool,
    /// With Calico's resources, while BGP is interrupted: the time at which the peer's routes may go.
    stale_until: Option<Instant>,
}

/// A cause for which a route may be missing.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Excuse {
    /// The kernel is fresh, was flushed, or was emptied for `enabled: false`.
    EmptyKernel,
    /// The other node was out of reach, and the speaker counts it as dead.
    Dead,
    /// With Calico's resources: graceful restart is over.
    RestartTime,
}

// === impl Checker ===

impl Checker {
    /// A checker for a simulation in which no machine runs yet.
    pub(super) fn new(simulation: &Simulation) -> Self {
        let kubernetes = &simulation.kubernetes;
        let distribution = kubernetes.distribution.as_ref().unwrap();
        let mut paths = Vec::new();
        for from in kubernetes.nodes() {
            for to in kubernetes.nodes().iter().filter(|to| *to != from) {
                for family in kubernetes.families() {
                    paths.push(Path {
                        from: *from,
                        to: *to,
                        family: *family,
                        needs_bgp: distribution.calico.is_some() || !distribution.has_internal_ip(*to, *family),
                        works: false,
                        excuses: [(Excuse::EmptyKernel, simulation.now())].into(),
                        possible_since: None,
                        in_reach_since: None,
                        was_out_of_reach: false,
                        stale_until: None,
                    });
                }
            }
        }
        Self { paths, mistakes: BTreeMap::new(), next_deadline: None, logged: BTreeMap::new() }
    }

    /// Permits the routes of a family to be missing from a kernel that another program is about to flush.
    pub(super) fn flushed(&mut self, now: Instant, node: Node, family: Family) {
        for path in self.paths.iter_mut().filter(|path| path.from == node && path.family == family) {
            path.excuses.insert(Excuse::EmptyKernel, now);
        }
    }

    /// The next time at which a bound expires.
    pub(super) const fn next_deadline(&self) -> Option<Instant> {
        self.next_deadline
    }

    /// Checks the present state.
    ///
    /// # Errors
    /// The violated invariant.
    pub(super) fn check(&mut self, simulation: &mut Simulation) -> Result<(), Violation> {
        self.log(simulation);
        let sessions = possible_sessions(simulation);
        for path in &mut self.paths {
            path.update(simulation, &sessions);
            if !path.works && path.excuses.is_empty() && simulation.are_connected(path.from, path.to) {
                let Path { from, to, family, .. } = *path;
                let what = format!("{from} does not reach the {family} pods of {to}; {}", describe(simulation, from));
                return Err(violation(simulation, Invariant::PodsReachPods, what));
            }
        }

        let now = simulation.now();
        let before = std::mem::take(&mut self.mistakes);
        for mistake in self.find_mistakes(simulation) {
            let since = before.get(&mistake).copied().unwrap_or(now);
            if since + REACTION <= now {
                return Err(violation(simulation, mistake.0, mistake.1));
            }
            self.mistakes.insert(mistake, since);
        }

        let mistakes = self.mistakes.values().map(|since| *since + REACTION);
        self.next_deadline = mistakes.chain(self.paths.iter().flat_map(Path::deadlines)).filter(|at| *at > now).min();
        Ok(())
    }

    /// Looks at [`Invariant::Named`] and [`Invariant::Removed`].
    fn find_mistakes(&self, simulation: &Simulation) -> Vec<(Invariant, String)> {
        let mut mistakes = Vec::new();
        for (node, process) in &simulation.processes {
            let mut routes = simulation.machines[node].kernel.routes();
            if is_working(process) && is_disabled(process) && routes.any(|route| route.protocol == PROTOCOL) {
                mistakes.push((Invariant::Removed, format!("{node} keeps routes")));
            }
            if !installs_routes(simulation, *node) {
                continue;
            }

            let named = process.nodes_without_route();
            for other in simulation.kubernetes.nodes().iter().filter(|other| *other != node) {
                let mut paths = self.paths.iter().filter(|path| path.from == *node && path.to == *other);
                let works = paths.clone().all(|path| path.works);
                let Some(cause) = named.get(other) else {
                    if !works {
                        mistakes
                            .push((Invariant::Named, format!("{node} has no route to {other}, and does not say so")));
                    }
                    continue;
                };

                // Two causes are about the other end, and hold whatever the kernel here has.
                let is_member = process.view().members.contains_key(&other.name());
                let is_ready = process.distribution().is_some_and(|objects| !objects.not_ready.contains(other));
                let is_true = match cause {
                    Cause::NodeDown => !is_member && (!is_ready || paths.any(|path| path.was_out_of_reach)),
                    Cause::NoSpeaker => !is_member,
                    Cause::NodeObject | Cause::NextHop | Cause::Kernel | Cause::NotLearned => false,
                };
                if works && !is_true && simulation.are_connected(*node, *other) {
                    mistakes
                        .push((Invariant::Named, format!("{node} names {other} for {cause:?}, and reaches its pods")));
                }
            }
        }
        mistakes
    }

    fn log(&mut self, simulation: &mut Simulation) {
        if !simulation.log.is_enabled() {
            return;
        }
        for node in simulation.kubernetes.nodes().clone() {
            let mut line = describe(simulation, node);
            if let Some(process) = simulation.processes.get(&node) {
                line = format!("{line}, dead: {:?}, named: {:?}", process.dead_nodes(), process.nodes_without_route());
            }
            if self.logged.insert(node, line.clone()).is_none_or(|before| before != line) {
                simulation.log_of(node, || line);
            }
        }
    }
}

// === impl Path ===

impl Path {
    fn update(&mut self, simulation: &Simulation, sessions: &BTreeSet<(Node, Node)>) {
        let Self { from, to, .. } = *self;
        let now = simulation.now();
        let process = simulation.processes.get(&from);
        let answers = answers_probes(simulation, from, to);
        let counts_as_dead = process.is_some_and(|process| process.dead_nodes().contains(&to));

        let installs = installs_routes(simulation, from);
        let in_reach = answers && process.is_some_and(is_working);
        let has_source = if self.needs_bgp {
            has_bgp_path(simulation, sessions, from, to)
        } else {
            installs && simulation.are_connected(from, to)
        };
        let possible = has_source && (answers || !counts_as_dead);
        self.in_reach_since = in_reach.then(|| self.in_reach_since.unwrap_or(now));
        self.possible_since = possible.then(|| self.possible_since.unwrap_or(now));

        // A speaker that starts knows no dead node.
        let is_over = process.is_none() || self.in_reach_since.is_some_and(|since| since + RETURN <= now);
        self.was_out_of_reach = !answers || (self.was_out_of_reach && !is_over);

        self.works = simulation.machines.contains_key(&from) && leads_to_pod(simulation, from, to, self.family);
        if self.works {
            self.excuses.clear();
        }
        for (excuse, seen) in self.excuses.clone() {
            if self.expiry(excuse, seen).is_some_and(|at| at <= now) {
                self.excuses.remove(&excuse);
            }
        }

        if !simulation.machines.contains_key(&from) || process.is_some_and(is_disabled) {
            self.excuses.insert(Excuse::EmptyKernel, now);
        }
        if self.was_out_of_reach && counts_as_dead {
            self.excuses.insert(Excuse::Dead, now);
        }
        if simulation.kubernetes.distribution.as_ref().is_some_and(|objects| objects.calico.is_some()) {
            self.follow_graceful_restart(simulation);
        }
    }

    /// Applies BIRD's rules: routes outlive their session for the restart time, but not a reboot of the peer.
    fn follow_graceful_restart(&mut self, simulation: &Simulation) {
        let now = simulation.now();
        if !simulation.machines.contains_key(&self.to) {
            self.stale_until = Some(now);
        }
        match self.possible_since {
            None => self.stale_until = self.stale_until.or(Some(now + RESTART_TIME)),
            Some(since) if since + SESSION <= now => self.stale_until = None,
            Some(_) => {}
        }

        // No route goes before another program has one: a speaker that has handed over to BIRD removes none.
        let objects = simulation.processes.get(&self.from).and_then(Process::distribution);
        let has_daemon =
            runs_bird(simulation, self.from) || objects.is_some_and(|objects| !objects.has_bird(self.from));
        if has_daemon && self.stale_until.is_some_and(|until| until <= now) {
            self.excuses.insert(Excuse::RestartTime, now);
        }
    }

    /// The time at which an excuse expires; `None`: the route cannot be installed yet.
    fn expiry(&self, excuse: Excuse, seen: Instant) -> Option<Instant> {
        let mut bound = if excuse == Excuse::Dead { RETURN } else { REACTION };
        if self.needs_bgp {
            bound = bound.max(SESSION);
        }
        Some((self.possible_since? + bound).max(seen + REACTION))
    }

    /// The times at which the verdict on this path may change although nothing happens.
    fn deadlines(&self) -> impl Iterator<Item = Instant> {
        let excuses = self.excuses.iter().filter_map(|(excuse, seen)| self.expiry(*excuse, *seen));
        let returned = self.in_reach_since.filter(|_| self.was_out_of_reach).map(|since| since + RETURN);
        let restarted = self.stale_until.and(self.possible_since).map(|since| since + SESSION);
        excuses.chain(returned).chain(restarted)
    }
}

/// Whether a machine can be told from a dead one: it runs, and a firewall lets at least one of a speaker's probes through.
fn answers_probes(simulation: &Simulation, from: Node, to: Node) -> bool {
    if !simulation.network.blocks(to, KUBELET_PORT) {
        return simulation.are_connected(from, to);
    }
    simulation.answering_ports(from).iter().any(|(node, _)| *node == to)
}

/// Whether a process runs and is not shutting down.
pub(super) fn is_working(process: &Process) -> bool {
    !process.is_paused() && !process.is_ending()
}

fn is_disabled(process: &Process) -> bool {
    process.values().is_some_and(|values| !values.enabled)
}

fn runs_bird(simulation: &Simulation, node: Node) -> bool {
    simulation.machines.get(&node).is_some_and(|machine| machine.bird.is_some())
}

/// Whether a speaker works on a node, and has been told to distribute routes.
pub(super) fn installs_routes(simulation: &Simulation, node: Node) -> bool {
    let Some(process) = simulation.processes.get(&node).filter(|process| is_working(process)) else { return false };
    let enabled = process.values().is_some_and(|values| values.enabled);
    enabled && process.distribution().is_some_and(|objects| !objects.has_bird(node))
}

/// The settings on which two daemons must agree to have a session.
#[derive(Debug, PartialEq, Eq)]
struct MeshSettings<'a> {
    password: Option<u8>,
    reflectors: &'a BTreeSet<Node>,
}

/// The settings of the one daemon that speaks BGP with other nodes; `None`: there is none, there are two, or its password is missing.
fn mesh_settings(simulation: &Simulation, node: Node) -> Option<MeshSettings<'_>> {
    let process = simulation.processes.get(&node);
    if runs_bird(simulation, node) {
        let alone = process.and_then(Process::distribution).is_none_or(|objects| objects.has_bird(node));
        let reflectors = &simulation.kubernetes.distribution.as_ref()?.reflectors;
        return alone.then_some(MeshSettings { password: None, reflectors });
    }

    let (objects, values) = (process?.distribution()?, process?.values()?);
    let has_password = match &objects.calico {
        Some(calico) => calico.password,
        None if values.host_gateway => return None,
        None => values.password,
    };
    let password = if has_password { Some(objects.secret?) } else { None };
    installs_routes(simulation, node).then_some(MeshSettings { password, reflectors: &objects.reflectors })
}

/// The pairs of nodes that nothing keeps from having a session, if they are configured to.
fn possible_sessions(simulation: &Simulation) -> BTreeSet<(Node, Node)> {
    let mut settings = BTreeMap::new();
    for node in simulation.machines.keys() {
        settings.extend(mesh_settings(simulation, *node).map(|of_node| (*node, of_node)));
    }

    let mut sessions = BTreeSet::new();
    for (one, of_one) in &settings {
        for (other, of_other) in settings.range(..*one) {
            // Either side may connect. A connection that has lost segments goes on only when TCP sends them again.
            let connects = simulation.connects(*one, *other, PORT) || simulation.connects(*other, *one, PORT);
            let waits = simulation.tcp.is_retransmitting(*one, *other)
                || awaits_replacement(simulation, *one, *other)
                || awaits_replacement(simulation, *other, *one);
            if of_one == of_other && connects && !waits {
                sessions.extend([(*one, *other), (*other, *one)]);
            }
        }
    }
    sessions
}

/// Whether a peer still holds on to the session from before a node's boot, and that node cannot replace it: the session is too young, or
/// the peer is BIRD, which learns of no boot, and its port is closed.
fn awaits_replacement(simulation: &Simulation, booted: Node, peer: Node) -> bool {
    let is_young = simulation.machines[&booted].uptime(simulation.now()) < OLD_SESSION;
    let is_closed_bird = runs_bird(simulation, peer) && !simulation.connects(booted, peer, PORT);
    (is_young || is_closed_bird) && simulation.tcp.is_half_open(peer, booted)
}

/// Whether BGP can carry the routes of one node to another: directly, or through a reflector.
fn has_bgp_path(simulation: &Simulation, sessions: &BTreeSet<(Node, Node)>, from: Node, to: Node) -> bool {
    let Some(MeshSettings { reflectors, .. }) = mesh_settings(simulation, from) else { return false };
    if reflectors.is_empty() || reflectors.contains(&from) || reflectors.contains(&to) {
        return sessions.contains(&(from, to));
    }
    let reflects = |reflector: &Node| sessions.contains(&(from, *reflector)) && sessions.contains(&(*reflector, to));
    simulation.are_connected(from, to) && reflectors.iter().any(reflects)
}

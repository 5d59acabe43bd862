//! One run: a random cluster, random faults, and the checker. All of it follows from the seed.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use ferrolb_gossip::KeyRing;
use ferrolb_source::Family;
use rand::RngExt;

use super::checker::{Checker, Disturbance, Invariant, Violation};
use super::fault::{Fault, ms, victim};
use super::kubernetes::Defect;
use super::limits::{API_SERVER_HOLD, CONFIRM_AFTER, FORWARDING_HOLD, STALL_TOLERANCE};
use super::log::{Line, Log};
use super::{KubernetesState, Node, Simulation};

/// Time after which a cluster that has not converged is taken to be stuck.
const CONVERGENCE_TIMEOUT: Duration = Duration::from_secs(120);

/// Time for which the invariants must hold until the cluster counts as converged.
const STABLE_FOR: Duration = Duration::from_millis(300);

/// Interval of the checks.
const CHECK_INTERVAL: Duration = Duration::from_millis(50);

/// One seed in so many runs the speakers of a control plane.
const CONTROL_PLANE_EVERY: u64 = 5;

/// Times at which the nodes notice a common fault, in milliseconds.
const SKEW_MS: std::ops::Range<u64> = 0..2_000;

/// Result of a run.
#[derive(Debug)]
pub(crate) struct Report {
    /// The seed.
    pub(crate) seed: u64,
    /// Size and loss of the cluster, as text.
    pub(crate) cluster: String,
    /// Faults and repairs, in order.
    pub(crate) faults: Vec<String>,
    /// Number of running nodes that were declared down by mistake; always 0 without loss.
    pub(crate) false_deaths: u32,
    /// Virtual time that passed.
    pub(crate) time: Duration,
    /// The violated invariant.
    pub(crate) violation: Option<Violation>,
    /// The log, if it was to be kept.
    pub(crate) log: Vec<Line>,
}

struct Run {
    simulation: Simulation,
    checker: Checker,
    schedule: BTreeMap<(Instant, u32), Fault>,
    planned: u32,
    /// Time at which the last paused process resumes.
    stopped_until: Instant,
    faults: Vec<Fault>,
}

/// Runs a seed; `log`: whether a log is kept.
pub(crate) fn run(seed: u64, log: bool) -> Report {
    let mut simulation = Simulation::new(seed, Log::new(log), |rng| {
        if seed.is_multiple_of(CONTROL_PLANE_EVERY) {
            let nodes = rng.random_range(2..=5);
            return KubernetesState::of_control_plane(rng, nodes);
        }
        let nodes = rng.random_range(2..=9);
        let services = rng.random_range(1..=8);
        KubernetesState::random(rng, nodes, services)
    });
    simulation.network.loss = match simulation.rng().random_range(0..10_u32) {
        0..6 => 0.0,
        6 => 0.01,
        7..9 => 0.05,
        _ => 0.2,
    };
    let cluster = format!(
        "{}{} nodes, {} addresses, {} % loss",
        if simulation.kubernetes.control_plane.is_some() { "control plane, " } else { "" },
        simulation.kubernetes.nodes().len(),
        simulation.kubernetes.addresses().count(),
        simulation.network.loss * 100.0
    );
    simulation.say(|| cluster.clone());
    let checker = Checker::new(&simulation);
    let stopped_until = simulation.now();
    let mut run = Run { simulation, checker, schedule: BTreeMap::new(), planned: 0, stopped_until, faults: Vec::new() };
    let violation = run.play().err();
    Report {
        seed,
        cluster,
        faults: run.faults.iter().map(ToString::to_string).collect(),
        false_deaths: run.checker.false_deaths,
        time: run.simulation.elapsed(),
        violation,
        log: run.simulation.log.lines().to_vec(),
    }
}

// === impl Run ===

impl Run {
    fn play(&mut self) -> Result<(), Violation> {
        // Mostly all nodes start together; otherwise spread out, as after a power loss.
        let within = if self.simulation.rng().random_bool(0.8) { 200 } else { 10_000 };
        for node in self.simulation.kubernetes.nodes().clone() {
            let delay = ms(self.simulation.rng(), 0..within);
            self.plan(delay, Fault::Start(node));
        }
        self.converge()?;
        if self.simulation.rng().random_bool(0.01) {
            self.replace_keys()?;
        }

        // Hold-downs take long, so a run with impairments has fewer other faults.
        let share = if self.simulation.kubernetes.control_plane.is_some() { 0.7 } else { 0.2 };
        if self.simulation.rng().random_bool(share) {
            return self.impair();
        }
        for _ in 0..self.simulation.rng().random_range(2..=3_u32) {
            self.inject_faults()?;
            self.repair()?;
        }
        Ok(())
    }

    /// Draws a defect, and gives it to some nodes or to all.
    fn impair(&mut self) -> Result<(), Violation> {
        let is_usual = self.simulation.rng().random_bool(0.7);
        let (defect, hold) = match (&self.simulation.kubernetes.control_plane, is_usual) {
            (Some(_), true) => (Defect::ApiServerUnready, API_SERVER_HOLD),
            (Some(_), false) => (Defect::ApiServerStopped, API_SERVER_HOLD),
            (None, true) => (Defect::ForwardingOff(Family::V4), FORWARDING_HOLD),
            (None, false) => (Defect::ForwardingOff(Family::V6), FORWARDING_HOLD),
        };

        // Until then, the start of the nodes would excuse any move.
        self.advance(self.checker.convergence_deadline())?;
        self.converge()?;

        if defect != Defect::ApiServerStopped && self.simulation.rng().random_bool(0.3) {
            self.impair_all(defect, hold)
        } else {
            self.impair_some(defect, hold)
        }
    }

    /// Lets all nodes fail and recover, each at a time of its own. The checker permits no move.
    fn impair_all(&mut self, defect: Defect, hold: Duration) -> Result<(), Violation> {
        let lasts = CONFIRM_AFTER + ms(self.simulation.rng(), 0..4_000);
        for node in self.simulation.kubernetes.nodes().clone() {
            let begin = ms(self.simulation.rng(), SKEW_MS);
            let end = lasts + ms(self.simulation.rng(), SKEW_MS);
            self.plan(begin, Fault::Check(node, Some(defect)));
            self.plan(end, Fault::Check(node, None));
        }
        self.converge()?;
        self.advance(self.after(hold))
    }

    /// Lets some nodes fail, which keep their addresses until that is confirmed. Other faults follow before the nodes recover.
    fn impair_some(&mut self, defect: Defect, hold: Duration) -> Result<(), Violation> {
        let working = self.simulation.working();
        let mut nodes = working.clone();
        nodes.retain(|_| self.simulation.rng().random_bool(0.3));
        nodes.extend(victim(&mut self.simulation, &working));

        for node in &nodes {
            self.inject(Fault::Check(*node, Some(defect)))?;
        }
        if defect != Defect::ApiServerStopped {
            self.advance(self.after(CONFIRM_AFTER))?;
        }
        for node in &nodes {
            self.simulation.kubernetes.impaired.insert(*node, defect);
            let addresses = self.simulation.kubernetes.addresses().filter(|(_, eligible)| !eligible.contains(node));
            self.checker.touch_for(&self.simulation, *node, &addresses.map(|(address, _)| address).collect());
        }
        self.converge()?;

        // Sometimes the routes are withdrawn by the next fault.
        if self.simulation.rng().random_bool(0.3) {
            self.advance(self.after(Duration::from_secs(10)))?;
        }
        self.inject_faults()?;
        self.repair()?;

        self.checker.holds_down(&self.simulation, hold);
        self.simulation.kubernetes.impaired.clear();
        for node in nodes {
            self.inject(Fault::Check(node, None))?;
        }
        self.converge()
    }

    /// Replaces the gossip key of all nodes in one step, as it happens when a Secret is replaced: each kubelet takes its time. Nothing else
    /// happens until no node accepts the old key any more.
    fn replace_keys(&mut self) -> Result<(), Violation> {
        for node in self.simulation.kubernetes.nodes().clone() {
            let delay = ms(self.simulation.rng(), 0..60_000);
            self.plan(delay, Fault::Key(node, 1));
        }
        self.converge()?;
        self.advance(self.after(KeyRing::STEP.saturating_mul(2)))?;
        self.converge()
    }

    /// Injects one fault, or two close together.
    fn inject_faults(&mut self) -> Result<(), Violation> {
        self.disturb_hosts();
        if let Some(fault) = Fault::draw(&mut self.simulation) {
            self.inject(fault)?;
        }
        if self.simulation.rng().random_bool(0.4) {
            let rng = self.simulation.rng();
            let gap = match rng.random_range(0..3_u32) {
                0 => ms(rng, 0..2),
                1 => ms(rng, 0..100),
                _ => ms(rng, 200..1_000),
            };
            let later = self.after(gap);
            self.advance(later)?;
            if let Some(fault) = Fault::draw(&mut self.simulation) {
                self.inject(fault)?;
            }
        }
        self.converge()
    }

    /// Plans faults of tables and probes for the time of the next fault. They excuse no move.
    fn disturb_hosts(&mut self) {
        let working = self.simulation.working();
        let Some(node) = victim(&mut self.simulation, &working) else { return };
        let rng = self.simulation.rng();
        let faults = [
            (0.4, Fault::FlushTables(node)),
            (0.3, Fault::RefuseTables(node, true)),
            (0.4, Fault::LoseProbes(rng.random_range(0..=2))),
        ];
        for (share, fault) in faults {
            if self.simulation.rng().random_bool(share) {
                let delay = ms(self.simulation.rng(), 0..300);
                self.plan(delay, fault);
            }
        }
    }

    /// Repairs the network, and most other faults, in any order.
    fn repair(&mut self) -> Result<(), Violation> {
        if self.simulation.network.is_cut() {
            let delay = ms(self.simulation.rng(), 0..300);
            self.plan(delay, Fault::Heal);
        }
        for node in self.simulation.network.port_blocked().clone() {
            let delay = ms(self.simulation.rng(), 0..300);
            // A port mostly stays blocked during the next faults, too.
            if self.simulation.rng().random_bool(0.4) {
                self.plan(delay, Fault::Port(node, false));
            }
        }
        let processes = self.simulation.processes();
        for node in self.simulation.kubernetes.nodes().clone() {
            let delay = ms(self.simulation.rng(), 0..300);
            if !processes.contains(&node) && self.simulation.rng().random_bool(0.8) {
                self.plan(delay, Fault::Start(node));
            }
            if self.simulation.kubernetes.excluded().contains(&node) && self.simulation.rng().random_bool(0.7) {
                self.plan(delay, Fault::Exclude(node, false));
            }
            if self.simulation.kubernetes.drained().contains(&node) && self.simulation.rng().random_bool(0.7) {
                self.plan(delay, Fault::Drain(node, false));
            }
            if self.simulation.rng().random_bool(0.2) {
                self.plan(delay, Fault::Endpoints(node, true));
            }
        }
        self.converge()
    }

    fn plan(&mut self, after: Duration, fault: Fault) {
        self.planned = self.planned.saturating_add(1);
        let at = self.after(after);
        self.schedule.insert((at, self.planned), fault);
    }

    fn after(&self, time: Duration) -> Instant {
        self.simulation.now().checked_add(time).unwrap_or(self.simulation.now())
    }

    /// Notifies the checker of a fault, then injects it.
    fn inject(&mut self, fault: Fault) -> Result<(), Violation> {
        self.simulation.say(|| fault.to_string());
        match &fault {
            Fault::Crash(node) => {
                self.crash(*node);
            }
            Fault::Restart(node, down) => {
                self.crash(*node);
                self.plan(*down, Fault::Start(*node));
            }
            Fault::Start(node) => self.start(*node),
            Fault::Pause(node, time) => {
                // A refutation that has to make a detour may come too late.
                if *time >= STALL_TOLERANCE || !self.simulation.network.is_whole() {
                    self.checker.touch(&self.simulation, *node, Disturbance::Broken);
                }
                self.simulation.pause(*node, *time);
                self.checker.stopped(&self.simulation, *time);
                self.stopped_until = self.stopped_until.max(self.after(*time));
            }
            Fault::Leave(node) => {
                self.checker.leaves(&self.simulation, *node);
                self.simulation.leave(*node);
            }
            Fault::Split(apart) => {
                self.checker.returns(&self.simulation);
                self.simulation.network.split(apart);
            }
            Fault::OneWay(from, to) => {
                self.checker.returns(&self.simulation);
                self.simulation.network.cut(*from, *to);
            }
            Fault::Mute(node) => self.silence(*node, |simulation, node, other| simulation.network.cut(node, other)),
            Fault::Deaf(node) => {
                // The others still receive its datagrams until it concludes that it is alone.
                self.checker.returns(&self.simulation);
                self.silence(*node, |simulation, node, other| simulation.network.cut(other, node));
            }
            Fault::Port(node, true) => self.block_port(*node),
            Fault::Port(node, false) => {
                self.reunite();
                self.simulation.network.block_port(*node, false);
            }
            Fault::Key(node, byte) => self.simulation.replace_key(*node, *byte),
            Fault::AddressGone(node, time) => {
                self.checker.touch(&self.simulation, *node, Disturbance::Broken);
                self.simulation.set_address(*node, false);
                self.plan(*time, Fault::AddressBack(*node));
            }
            Fault::AddressBack(node) => self.return_address(*node),
            Fault::Heal => {
                if self.simulation.network.is_cut() {
                    self.reunite();
                    self.simulation.network.heal();
                }
            }
            Fault::Exclude(node, excluded) => self.mark(*node, *excluded, |kubernetes| {
                kubernetes.exclude(*node, *excluded);
            }),
            Fault::Drain(node, drained) => self.mark(*node, *drained, |kubernetes| kubernetes.drain(*node, *drained)),
            Fault::RouterLost(node) => self.lose_router(*node),
            Fault::FlushTables(node) => self.simulation.disturb_tables(*node, crate::tables::MemoryTables::flush),
            Fault::RefuseTables(node, refuses) => self.refuse_tables(*node, *refuses),
            Fault::LoseProbes(losses) => self.simulation.lose_probes(*losses),
            Fault::Check(node, defect) => self.simulation.set_defect(*node, *defect),
            Fault::Endpoints(node, present) => {
                let concerned = self.simulation.kubernetes.endpoints(*node, *present);
                if *present {
                    self.checker.returns(&self.simulation);
                } else {
                    self.checker.touch_for(&self.simulation, *node, &concerned);
                }
                self.simulation.publish();
            }
        }
        self.faults.push(fault);
        let changes = self.simulation.changes();
        self.checker.observe(&self.simulation, &changes)
    }

    /// Starts the process of a node.
    fn start(&mut self, node: Node) {
        if !self.simulation.network.is_whole() {
            // It may connect others that did not reach each other.
            self.reunite();
        }
        self.checker.touch(&self.simulation, node, Disturbance::Broken);
        self.checker.returns(&self.simulation);
        self.simulation.start_process(node, 0);
        if self.simulation.kubernetes.control_plane.is_some() {
            self.checker.holds_down(&self.simulation, API_SERVER_HOLD);
        }
        self.checker.readiness(&self.simulation, node);
    }

    /// Takes the router from a node for a while.
    fn lose_router(&mut self, node: Node) {
        // A node that has withdrawn its routes has to learn that they are needed again.
        if !self.simulation.kubernetes.impaired.is_empty() {
            self.checker.returns(&self.simulation);
        }
        self.simulation.lose_router(node);
    }

    fn refuse_tables(&mut self, node: Node, refuses: bool) {
        self.simulation.disturb_tables(node, |tables| tables.refuses = refuses);
        if refuses {
            let lasts = ms(self.simulation.rng(), 100..2_000);
            self.plan(lasts, Fault::RefuseTables(node, false));
        }
    }

    /// Kills a process without a leave message. A node that was just starting may be alone now.
    fn crash(&mut self, node: Node) {
        // A node whose port was blocked a moment ago may claim an address before it misses the node that has taken it over.
        if !self.simulation.network.port_blocked().is_empty()
            && self.checker.convergence_deadline() > self.simulation.now()
        {
            self.reunite();
        }
        self.checker.touch(&self.simulation, node, Disturbance::Broken);
        self.simulation.crash(node);
        for other in self.simulation.working() {
            if self.simulation.view(other).is_some_and(|view| !view.ready) {
                self.checker.readiness(&self.simulation, other);
            }
        }
    }

    /// Permits all nodes to lose their addresses, as when a partition heals: both sides may own the same address.
    fn reunite(&mut self) {
        for node in self.simulation.processes() {
            self.checker.touch(&self.simulation, node, Disturbance::Broken);
        }
        self.checker.returns(&self.simulation);
    }

    /// Changes a Node object so that the node may not announce any more (`away`), or may again.
    fn mark(&mut self, node: Node, away: bool, change: impl FnOnce(&mut KubernetesState)) {
        if away {
            self.checker.touch(&self.simulation, node, Disturbance::Planned);
        } else {
            self.checker.returns(&self.simulation);
        }
        change(&mut self.simulation.kubernetes);
        self.simulation.publish();
    }

    /// Blocks the gossip port of a node.
    fn block_port(&mut self, node: Node) {
        // Two nodes may announce an address for a while where probes are lost, or where it is claimed before the others are missed.
        if self.simulation.network.loss > 0.0 || self.checker.is_disturbed() {
            self.reunite();
        }
        self.checker.returns(&self.simulation);
        self.simulation.network.block_port(node, true);
        self.checker.returns(&self.simulation);
    }

    /// Gives a node its address back.
    fn return_address(&mut self, node: Node) {
        self.checker.touch(&self.simulation, node, Disturbance::Broken);
        let mut others = self.simulation.running();
        others.remove(&node);
        // If no more than half of the cluster is left, neither side can conclude from its size that it was the one serving.
        if others.len().saturating_mul(2) <= self.simulation.kubernetes.nodes().len() {
            for other in others {
                self.checker.touch(&self.simulation, other, Disturbance::Broken);
            }
        }
        self.checker.returns(&self.simulation);
        self.simulation.set_address(node, true);
        self.checker.listens(&self.simulation);
    }

    /// Cuts one direction between `node` and all others.
    fn silence(&mut self, node: Node, cut: impl Fn(&mut Simulation, Node, Node)) {
        self.checker.touch(&self.simulation, node, Disturbance::Broken);
        for paused in self.simulation.processes().difference(&self.simulation.running()) {
            // A refutation that has to make a detour may come too late.
            self.checker.touch(&self.simulation, *paused, Disturbance::Broken);
        }
        for other in self.simulation.kubernetes.nodes().clone().into_iter().filter(|other| *other != node) {
            cut(&mut self.simulation, node, other);
        }
    }

    /// Lets time pass until the cluster has converged, which must happen in time. In a third of the cases, waits for the whole
    /// time that it may take.
    fn converge(&mut self) -> Result<(), Violation> {
        let end = self.after(CONVERGENCE_TIMEOUT);
        let to_the_end = self.simulation.rng().random_bool(0.3);
        let mut converged_since = None;
        loop {
            let busy_until = self.schedule.keys().next_back().map_or(self.stopped_until, |(at, _)| *at);
            let busy = busy_until.max(self.stopped_until) >= self.simulation.now();
            if !busy && self.checker.convergence_deadline() <= self.simulation.now() {
                break;
            }
            let converged = !busy && !to_the_end && self.checker.check_converged(&self.simulation).is_ok();
            let since = *converged_since.get_or_insert(self.simulation.now());
            if !converged {
                converged_since = None;
            } else if self.simulation.now().saturating_duration_since(since) >= STABLE_FOR {
                break;
            }
            if self.simulation.now() > end {
                let what = "the cluster does not converge".to_owned();
                return Err(Violation { at: self.simulation.elapsed(), invariant: Invariant::Rest, what });
            }
            self.advance(self.after(CHECK_INTERVAL))?;
        }
        self.checker.check_converged(&self.simulation)?;
        self.checker.at_rest(&self.simulation);
        let more = ms(self.simulation.rng(), 50..500);
        let later = self.after(more);
        self.advance(later)
    }

    /// Lets time pass, and injects the faults that are due.
    fn advance(&mut self, until: Instant) -> Result<(), Violation> {
        loop {
            let next = self.simulation.next().filter(|at| *at <= until);
            let schedule = self.schedule.first_key_value().map(|((at, _), _)| *at).filter(|at| *at <= until);
            let check =
                Some(self.checker.convergence_deadline()).filter(|at| *at <= until && *at > self.simulation.now());
            let Some(first) = [next, schedule, check].into_iter().flatten().min() else { break };
            if schedule == Some(first) {
                self.simulation.wait_until(first);
                if let Some((_, fault)) = self.schedule.pop_first() {
                    self.inject(fault)?;
                }
            } else if next == Some(first) {
                self.simulation.step();
                let changes = self.simulation.changes();
                if !changes.is_empty() {
                    self.checker.observe(&self.simulation, &changes)?;
                }
            } else {
                self.simulation.wait_until(first);
                self.checker.check_converged(&self.simulation)?;
            }
        }
        self.simulation.wait_until(until);
        self.simulation.check_speakers()
    }
}

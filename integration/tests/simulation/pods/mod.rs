//! One run of a cluster that distributes routes: a random configuration, random faults that overlap, and the checker. All of it follows from
//! the seed.
//!
//! The state of the world is a function of the faults that last at the moment, so that faults may begin and end in any order.
//!
//! These runs have no random packet loss, and no route reflectors with Calico's resources.

mod bounds;
mod checker;
mod fault;
mod forwarding;
mod routers;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::{Duration, Instant};

use ferrolb_bgp::wire::Family;
use ferrolb_fib::routes::PROTOCOL;
use rand::RngExt;

use self::checker::Checker;
use self::fault::Fault;
use self::routers::Verdicts;
use crate::checker::Violation;
use crate::cluster::Change;
use crate::distribution::Distribution;
use crate::fault::ms;
use crate::log::Log;
use crate::run::Report;
use crate::{KubernetesState, Network, Node, Simulation};

/// In one of so many runs, gossip sends every heartbeat.
const WITH_ALL_GOSSIP: u64 = 100;

/// Longest fault of such a run.
const LONGEST_WITH_ALL_GOSSIP: Duration = Duration::from_secs(130);

/// Time after which Kubernetes marks the Node of a silent kubelet: `--node-monitor-grace-period`.
const NOT_READY_AFTER: Duration = Duration::from_secs(40);

struct Run {
    simulation: Simulation,
    checker: Checker,
    verdicts: BTreeMap<Node, Verdicts>,
    /// The objects as they are without a lasting fault.
    distribution: Distribution,
    schedule: BTreeMap<(Instant, u32), Step>,
    planned: u32,
    /// The faults that last at the moment.
    faults: Vec<Fault>,
    skips_idle_gossip: bool,
    /// The last time at which a paused speaker went on.
    resumed_at: Option<Instant>,
    history: Vec<String>,
}

enum Step {
    Begin(Fault, Duration),
    End(Fault),
}

/// Runs a seed; `log`: whether a log is kept.
pub(crate) fn run(seed: u64, log: bool) -> Report {
    let mut simulation = Simulation::new(seed, Log::new(log), |rng| {
        let nodes = rng.random_range(2..=5);
        let services = rng.random_range(1..=2);
        KubernetesState::random(rng, nodes, services).with_distribution(rng)
    });
    let distribution = Distribution::clone(simulation.kubernetes.distribution.as_ref().unwrap());
    simulation.say(|| format!("{distribution:?}"));
    let cluster = format!("{} nodes, {distribution}", simulation.kubernetes.nodes().len());

    let mut run = Run {
        checker: Checker::new(&simulation),
        verdicts: BTreeMap::new(),
        simulation,
        distribution,
        schedule: BTreeMap::new(),
        planned: 0,
        faults: Vec::new(),
        skips_idle_gossip: seed % WITH_ALL_GOSSIP != WITH_ALL_GOSSIP - 1,
        resumed_at: None,
        history: Vec::new(),
    };
    let violation = run.play().err();
    Report {
        seed,
        cluster,
        faults: run.history,
        false_deaths: 0,
        time: run.simulation.elapsed(),
        violation,
        log: run.simulation.log.lines().to_vec(),
    }
}

// === impl Run ===

impl Run {
    fn play(&mut self) -> Result<(), Violation> {
        // The first installation, on machines that have run for long.
        for node in self.nodes() {
            self.simulation.boot(node, Duration::from_hours(24));
            self.begin_booting(node, 0..2_000);
        }
        if self.simulation.rng().random_bool(0.8) {
            self.follow_schedule()?;
        }

        for _ in 0..self.simulation.rng().random_range(2..=3_u32) {
            self.plan_faults();
            self.follow_schedule()?;
        }
        Ok(())
    }

    fn nodes(&self) -> BTreeSet<Node> {
        self.simulation.kubernetes.nodes().clone()
    }

    /// Plans a fault, and up to two more while it lasts. Many faults show only when a speaker starts, so the later ones often restart one.
    fn plan_faults(&mut self) {
        let nodes = self.nodes();
        let first = Fault::random(self.simulation.rng(), &nodes, &self.distribution);
        let duration = self.draw_duration(&first);
        self.plan(Duration::ZERO, Step::Begin(first, duration));

        for _ in 0..self.simulation.rng().random_range(0..=2_u32) {
            let rng = self.simulation.rng();
            let delay =
                if rng.random_bool(0.2) { ms(rng, 0..100) } else { duration.mul_f64(rng.random_range(0.0..1.1)) };
            let fault = if rng.random_bool(0.5) {
                Fault::of_speakers(rng, &nodes, &self.distribution)
            } else {
                Fault::random(rng, &nodes, &self.distribution)
            };
            let duration = self.draw_duration(&fault);
            self.plan(delay, Step::Begin(fault, duration));
        }
    }

    fn draw_duration(&mut self, fault: &Fault) -> Duration {
        let duration = fault.duration(self.simulation.rng());
        if self.skips_idle_gossip { duration } else { duration.min(LONGEST_WITH_ALL_GOSSIP) }
    }

    fn plan(&mut self, delay: Duration, step: Step) {
        self.planned += 1;
        self.schedule.insert((self.simulation.now() + delay, self.planned), step);
    }

    /// Takes the planned steps, and then waits until every bound has passed.
    fn follow_schedule(&mut self) -> Result<(), Violation> {
        while let Some(((at, _), step)) = self.schedule.pop_first() {
            self.advance(at)?;
            match step {
                Step::Begin(fault, duration) => self.begin(fault, duration),
                Step::End(fault) => self.end(&fault),
            }
            self.apply();
            self.checker.check(&mut self.simulation)?;
        }

        self.advance(self.simulation.now() + bounds::ROUTER_SESSION)?;
        while let Some(deadline) = self.checker.next_deadline() {
            self.advance(deadline)?;
        }
        Ok(())
    }

    /// Lets time pass without a new fault.
    fn advance(&mut self, until: Instant) -> Result<(), Violation> {
        let began = self.simulation.now();
        loop {
            let deadline = self.checker.next_deadline().filter(|at| *at <= until);
            if self.simulation.next().is_some_and(|at| at <= deadline.unwrap_or(until)) {
                self.simulation.step();
                self.handle_changes()?;
            } else if let Some(deadline) = deadline {
                self.simulation.wait_until(deadline);
                self.checker.check(&mut self.simulation)?;
            } else {
                break;
            }
        }
        self.simulation.wait_until(until);

        // A pause ends by itself, just before the step that says so.
        let settled = began.max(self.resumed_at.unwrap_or(began)) + bounds::ROUTER_SESSION <= until;
        if settled { routers::check_settled(&self.simulation) } else { Ok(()) }
    }

    fn handle_changes(&mut self) -> Result<(), Violation> {
        let mut check = false;
        for change in self.simulation.changes() {
            match change {
                Change::Routing(node) => self.verdicts.entry(node).or_default().check(&self.simulation, node)?,
                // The kubelet may start the next speaker.
                Change::Left(_) => self.apply(),
                Change::Resumed(_) => self.resumed_at = Some(self.simulation.now()),
                Change::View(_)
                | Change::Answers(_)
                | Change::Lost { .. }
                | Change::Ready(_)
                | Change::Confirmed(_)
                | Change::Released(..) => continue,
            }
            check = true;
        }
        if self.skips_idle_gossip {
            self.simulation.skip_idle_gossip();
        }
        if check { self.checker.check(&mut self.simulation) } else { Ok(()) }
    }

    fn begin(&mut self, fault: Fault, duration: Duration) {
        let text = format!("{fault} for {:.3} s", duration.as_secs_f64());
        if !matches!(fault, Fault::Booting(_) | Fault::NotReady(_)) {
            self.history.push(format!("at {:.3} s {text}", self.simulation.elapsed().as_secs_f64()));
        }
        self.simulation.say(|| text);

        self.change_for_good(&fault);
        if let Fault::Paused(nodes) = &fault {
            for node in nodes {
                self.simulation.pause(*node, duration);
            }
        }
        if let Fault::Flush(node, family) = fault {
            self.checker.flushed(self.simulation.now(), node, family);
            self.simulation.flush(node, |route| route.protocol == PROTOCOL && Family::of(&route.prefix) == family);
        }
        // Unless the control plane is away for all, it notices the kubelets that are silent.
        if let Fault::PowerOff(nodes) | Fault::Split(nodes) | Fault::WithoutApi(nodes) = &fault
            && *nodes != self.nodes()
            && let Some(rest) = duration.checked_sub(NOT_READY_AFTER)
        {
            for node in nodes {
                let until_status = ms(self.simulation.rng(), 0..10_000);
                self.plan(NOT_READY_AFTER, Step::Begin(Fault::NotReady(*node), rest + until_status));
            }
        }

        self.faults.push(fault.clone());
        self.plan(duration, Step::End(fault));
    }

    fn begin_booting(&mut self, node: Node, milliseconds: std::ops::Range<u64>) {
        let duration = ms(self.simulation.rng(), milliseconds);
        self.begin(Fault::Booting(node), duration);
    }

    fn end(&mut self, fault: &Fault) {
        self.simulation.say(|| format!("over: {fault}"));
        let position = self.faults.iter().position(|lasting| lasting == fault).unwrap();
        self.faults.remove(position);
        if let Fault::PowerOff(nodes) = fault {
            for node in nodes {
                self.begin_booting(*node, 100..20_000);
            }
        }
    }

    #[expect(clippy::wildcard_enum_match_arm, reason = "the other faults end")]
    fn change_for_good(&mut self, fault: &Fault) {
        let Distribution { values: Some(values), secret: Some(secret), reflectors, calico, .. } =
            &mut self.distribution
        else {
            return;
        };
        match fault {
            Fault::NewPassword => *secret += 1,
            Fault::TogglePassword => values.password = !values.password,
            Fault::ToggleMode => values.host_gateway = !values.host_gateway,
            Fault::Reflectors(nodes) => reflectors.clone_from(nodes),
            Fault::HandOver(node) => {
                let with_bird = calico.as_mut().and_then(|calico| calico.with_bird.as_mut()).unwrap();
                if !with_bird.remove(node) {
                    with_bird.insert(*node);
                }
            }
            _ => {}
        }
    }

    /// Brings network, objects, machines and processes into the state that the lasting faults give.
    #[expect(clippy::wildcard_enum_match_arm, reason = "the other faults are of single nodes, or do not last")]
    fn apply(&mut self) {
        let mut network = Network::default();
        let mut without_api = BTreeSet::new();
        let mut objects = self.distribution.clone();
        for fault in &self.faults {
            match fault {
                Fault::Split(nodes) => {
                    network.split(nodes);
                    without_api.extend(nodes);
                }
                Fault::OneWay(from, to) => network.cut(*from, *to),
                Fault::WithoutApi(nodes) => without_api.extend(nodes),
                Fault::GossipBlocked(nodes) => nodes.iter().for_each(|node| network.block_port(*node, true)),
                Fault::TcpBlocked(nodes, port) => nodes.iter().for_each(|node| network.block_tcp(*node, *port)),
                Fault::NotReady(node) => drop(objects.not_ready.insert(*node)),
                Fault::Invalid(object) => drop(objects.invalid.insert(*object)),
                Fault::SecretMissing => objects.secret = None,
                Fault::ValuesMissing => objects.values = None,
                Fault::Disabled => objects.values.iter_mut().for_each(|values| values.enabled = false),
                Fault::Stale(node) => objects.stale = Some(*node),
                _ => {}
            }
        }

        let simulation = &mut self.simulation;
        simulation.network = network;
        simulation.continue_gossip();
        let watches_resume = !simulation.without_api.is_subset(&without_api);
        simulation.without_api = without_api;
        if watches_resume || simulation.kubernetes.distribution.as_deref() != Some(&objects) {
            simulation.kubernetes.distribution = Some(Arc::new(objects));
            simulation.publish();
        }

        for node in self.nodes() {
            self.apply_to(node);
        }
    }

    fn apply_to(&mut self, node: Node) {
        let Self { simulation, faults, .. } = self;
        if faults.iter().any(|fault| matches!(fault, Fault::PowerOff(nodes) if nodes.contains(&node))) {
            return simulation.crash(node);
        }
        simulation.boot(node, Duration::ZERO);

        // A speaker that starts does nothing before it has read the objects, and neither does the program that configures BIRD.
        let starts_pods = !faults.contains(&Fault::Booting(node)) && !simulation.without_api.contains(&node);
        if faults.iter().any(|fault| matches!(fault, Fault::Killed(nodes) if nodes.contains(&node))) {
            simulation.kill(node);
        } else if faults.iter().any(|fault| matches!(fault, Fault::Stopped(nodes) if nodes.contains(&node))) {
            if simulation.processes.get(&node).is_some_and(|process| !process.is_ending()) {
                simulation.leave(node);
            }
        } else if starts_pods {
            simulation.start_process(node, 0);
        }

        if starts_pods && !faults.contains(&Fault::HandOver(node)) {
            simulation.set_bird(node, self.distribution.has_bird(node));
        }
    }
}

//! The simulated cluster: an event queue in virtual time, the processes, the network between them, and their faults.

mod frames;
mod idle_gossip;
mod machines;
mod rings;

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet, BinaryHeap};
use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;
use std::time::{Duration, Instant};

use ferrolb_gossip::{Config, Gossip, Input, Key, View};
use ferrolb_speaker::node::Phase;
use ferrolb_speaker::plan::{AvoidanceScope, CheckMode, Options};
use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};

use self::idle_gossip::GossipClock;
use super::bgp::Bgp;
use super::kubernetes::{Connections, Defect};
use super::log::Log;
use super::machine::Machine;
use super::process::{CheckThread, Process, RingThread, ThreadOutput};
use super::router::Routers;
use super::tcp::{Daemon, Socket, Tcp};
use super::{KubernetesState, Network, Node};

/// 2023-11-14 in milliseconds: what the clocks of the nodes show at the start.
const EPOCH_MS: u64 = 1_700_000_000_000;

/// Delay between the gossip thread and the task of one process, in microseconds: less than the latency of the network.
const HOP_US: std::ops::Range<u64> = 5..50;

/// Delay to a task that is busy or gets no processor time, in microseconds. Other nodes answer the thread meanwhile, and the
/// task never sees some views.
const BUSY_US: std::ops::Range<u64> = 50..5_000;

/// One in this many wake-ups finds the task busy.
const BUSY: u32 = 20;

/// Time until the router is reachable for a node that was started or lost it, in microseconds.
const ROUTER_US: std::ops::Range<u64> = 1_000..2_000_000;

/// Time until a change of the resources reaches a node through its watches, in microseconds.
const WATCH_US: std::ops::Range<u64> = 500..20_000;

/// The default of `--move-after`.
const MOVE_AFTER: Duration = Duration::from_secs(5);

/// A change that the checker has to look at.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Change {
    /// The view of a node has changed.
    View(Node),
    /// The addresses for which a node answers have changed.
    Answers(Node),
    /// A node has declared another one down, or has received that it is down.
    Lost {
        /// The node that declares the other one down.
        by: Node,
        /// The node that is declared down.
        lost: Node,
    },
    /// A node has become ready to claim addresses, or ceases to be.
    Ready(Node),
    /// A paused process has resumed.
    Resumed(Node),
    /// A node announces again after a stall.
    Confirmed(Node),
    /// A process has ended after an orderly shutdown.
    Left(Node),
    /// A node releases addresses for balance.
    Released(Node, BTreeSet<IpAddr>),
    /// The routes in a node's kernel, its sessions, or what its speaker knows may have changed.
    Routing(Node),
}

/// A simulated cluster in virtual time.
pub(crate) struct Simulation {
    now: Instant,
    start: Instant,
    rng: StdRng,
    /// The network between the nodes.
    pub(crate) network: Network,
    /// The resources in Kubernetes.
    pub(crate) kubernetes: KubernetesState,
    /// The log.
    pub(crate) log: Log,
    pub(crate) processes: BTreeMap<Node, Process>,
    /// The machines that have power.
    pub(crate) machines: BTreeMap<Node, Machine>,
    pub(crate) tcp: Tcp,
    /// The nodes that do not reach the API server.
    pub(crate) without_api: BTreeSet<Node>,
    /// The nodes whose sessions the router refuses.
    pub(crate) without_session: BTreeSet<Node>,
    /// The gateway's neighbour entries, which never expire.
    pub(crate) neighbours: BTreeMap<IpAddr, Node>,
    gossip_clock: GossipClock,
    queue: BinaryHeap<Reverse<(Instant, u64, Event)>>,
    events: u64,
    starts: u32,
    /// Byte of which the gossip key of a node consists, if it is not 0.
    keys: BTreeMap<Node, u8>,
    /// The defects of machines, which outlast a reboot.
    defects: BTreeMap<Node, Vec<Defect>>,
    changes: Vec<Change>,
}

#[derive(Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Event {
    Datagram { to: Node, from: SocketAddr, bytes: Vec<u8> },
    Thread { node: Node, start_number: u32 },
    Task { node: Node, start_number: u32 },
    Frame { to: Node, bytes: Arc<[u8]> },
    Announcer { node: Node, start_number: u32 },
    Resources { node: Node, start_number: u32 },
    Resume { node: Node, start_number: u32 },
    Segments(Socket),
    Bird(Node),
}

// === impl Simulation ===

impl Simulation {
    /// A simulation in which nothing runs yet. Everything that will happen follows from `seed` and from what is done to it.
    #[expect(clippy::disallowed_methods, reason = "an arbitrary origin of virtual time; only differences are used")]
    pub(crate) fn new(seed: u64, log: Log, kubernetes: impl FnOnce(&mut StdRng) -> KubernetesState) -> Self {
        let mut rng = StdRng::seed_from_u64(seed);
        let start = Instant::now();
        Self {
            now: start,
            start,
            network: Network::default(),
            kubernetes: kubernetes(&mut rng),
            rng,
            log,
            processes: BTreeMap::new(),
            machines: BTreeMap::new(),
            tcp: Tcp::default(),
            without_api: BTreeSet::new(),
            without_session: BTreeSet::new(),
            neighbours: BTreeMap::new(),
            gossip_clock: GossipClock::new(start),
            queue: BinaryHeap::new(),
            events: 0,
            starts: 0,
            keys: BTreeMap::new(),
            defects: BTreeMap::new(),
            changes: Vec::new(),
        }
    }

    /// The current virtual time.
    pub(crate) const fn now(&self) -> Instant {
        self.now
    }

    /// Virtual time since the start.
    pub(crate) fn elapsed(&self) -> Duration {
        self.now.saturating_duration_since(self.start)
    }

    /// Source of everything random.
    pub(crate) const fn rng(&mut self) -> &mut StdRng {
        &mut self.rng
    }

    /// Logs a line about the whole cluster.
    pub(crate) fn say(&mut self, what: impl FnOnce() -> String) {
        self.log.add(self.now.saturating_duration_since(self.start), None, what);
    }

    /// Logs a line about a node.
    pub(crate) fn log_of(&mut self, node: Node, what: impl FnOnce() -> String) {
        self.log.add(self.now.saturating_duration_since(self.start), Some(node), what);
    }

    /// Returns the changes since the last call.
    pub(crate) fn changes(&mut self) -> Vec<Change> {
        std::mem::take(&mut self.changes)
    }

    /// Starts the process of a node that has none. Its clock is off by `skew_ms`.
    pub(crate) fn start_process(&mut self, node: Node, skew_ms: i64) {
        if self.processes.contains_key(&node) {
            return;
        }
        self.boot(node, Duration::ZERO);
        self.continue_gossip();
        let elapsed = u64::try_from(self.elapsed().as_millis()).unwrap_or_default();
        let config = Config {
            name: node.name(),
            advertise: self.kubernetes.gossip_address(node),
            profile: self.kubernetes.profile.clone(),
            cluster_id: "simulation".to_owned(),
            keys: Key::from_bytes([self.keys.get(&node).copied().unwrap_or_default(); Key::LEN]).into(),
            boot: EPOCH_MS.saturating_add(elapsed).saturating_add_signed(skew_ms),
            session: self.rng.random(),
            seed: self.rng.random(),
        };
        self.starts = self.starts.saturating_add(1);
        let start_number = self.starts;
        self.log_of(node, || format!("starts, boot {}", config.boot));
        let (seed, delay) = (self.rng.random(), self.rng.random_range(ROUTER_US));
        let reachable_from = self.after(Duration::from_micros(delay));
        let refused_for = Duration::from_hours(self.without_session.contains(&node).into());
        let routers = Routers::new(self.kubernetes.router(), reachable_from + refused_for);
        let gossip = Gossip::new(config, self.gossip_clock.read(self.now));

        let machine = &self.machines[&node];
        let labelled_nodes_only = self.kubernetes.distribution.as_ref().is_some_and(|objects| objects.is_migrating());
        let control_plane = self.kubernetes.control_plane.clone();
        // Runs with routes to pods skip minutes in which nothing happens.
        let is_off = self.kubernetes.distribution.is_some();
        let checks = if is_off { CheckMode::Off } else { CheckMode::Move };
        let makes_dry_runs = self.kubernetes.has_data_plane && !is_off;
        let avoid_endpoints = if makes_dry_runs { AvoidanceScope::External } else { AvoidanceScope::None };
        let options = Options {
            labelled_nodes_only,
            checks,
            avoid_endpoints,
            keep_connections: makes_dry_runs && self.kubernetes.connections != Connections::TurnedOff,
            move_after: if makes_dry_runs { MOVE_AFTER } else { Duration::ZERO },
            ping: control_plane.is_none(),
            control_plane,
            ..Options::default()
        };
        let state = ferrolb_speaker::Node::new(node.name(), options, gossip.view())
            .with_address(self.kubernetes.gossip_address(node))
            .with_boot_id(Some(machine.boot_id))
            .with_uptime(Some(machine.uptime(self.now)));
        let bgp = Bgp::new(seed, machine.had_session);
        let mut process = Process::new(start_number, gossip, state, node.mac(), bgp, routers);
        if makes_dry_runs {
            process.check_thread = Some(CheckThread::new(self.now, seed));
            process.ring_thread = (self.kubernetes.connections == Connections::Kept).then(RingThread::default);
        }
        process.check(self.defects.entry(node).or_default(), &self.kubernetes);
        self.processes.insert(node, process);
        if !self.network.has_address(node) {
            self.set_address(node, false);
        }
        self.supply(node);
    }

    /// The router refuses a node's session from now on.
    pub(crate) fn end_session(&mut self, node: Node) {
        self.without_session.insert(node);
        let now = self.now();
        if let Some(process) = self.processes.get_mut(&node) {
            process.lose_router(now, Duration::from_hours(1));
        }
    }

    /// A node does not reach the router for a while.
    pub(crate) fn lose_router(&mut self, node: Node) {
        let time = Duration::from_micros(self.rng.random_range(ROUTER_US));
        let now = self.now;
        if let Some(process) = self.processes.get_mut(&node) {
            process.lose_router(now, time);
            self.log_of(node, || format!("does not reach the router for {} ms", time.as_millis()));
            self.wake_task(node);
        }
    }

    /// Stops the process for a while (SIGSTOP, SIGCONT).
    pub(crate) fn pause(&mut self, node: Node, time: Duration) {
        let until = self.after(time);
        let Some(process) = self.processes.get_mut(&node).filter(|process| !process.is_paused()) else { return };
        process.pause(self.now);
        let start_number = process.start_number;
        self.log_of(node, || format!("stops for {} ms", time.as_millis()));
        self.changes.push(Change::Answers(node));
        self.schedule(until, Event::Resume { node, start_number });
    }

    /// Gives a node another gossip key.
    pub(crate) fn replace_key(&mut self, node: Node, byte: u8) {
        self.keys.insert(node, byte);
        if let Some(process) = self.processes.get_mut(&node) {
            process.command(Input::Keys(Key::from_bytes([byte; Key::LEN]).into()));
            self.wake_thread(node);
        }
    }

    /// Whether a node has its gossip address.
    pub(crate) fn has_address(&self, node: Node) -> bool {
        self.processes.get(&node).is_none_or(Process::has_address)
    }

    /// Asks the process of a node to shut down (SIGTERM).
    pub(crate) fn leave(&mut self, node: Node) {
        let Some(process) = self.processes.get_mut(&node) else { return };
        process.end();
        self.log_of(node, || "gets SIGTERM".to_owned());
        self.wake_task(node);
    }

    /// Publishes the present resources. Each node receives them after a delay of its own.
    pub(crate) fn publish(&mut self) {
        for (_, machine) in self.machines.iter_mut().filter(|(node, _)| !self.without_api.contains(node)) {
            machine.data_plane.follow(self.now, self.kubernetes.cluster());
        }
        for node in self.processes() {
            let delay = self.rng.random_range(WATCH_US);
            let at = self.after(Duration::from_micros(delay));
            let Some(start_number) = self.processes.get(&node).map(|process| process.start_number) else { continue };
            self.schedule(at, Event::Resources { node, start_number });
        }
    }

    fn supply(&mut self, node: Node) {
        if let Some(process) = self.processes.get_mut(&node) {
            process.supply(&self.kubernetes);
            self.wake_task(node);
        }
    }

    // --- how time passes

    /// Time of the next event.
    pub(crate) fn next(&self) -> Option<Instant> {
        self.queue.peek().map(|Reverse((at, ..))| *at)
    }

    /// Advances the clock to a time before the next event.
    pub(crate) fn wait_until(&mut self, at: Instant) {
        self.now = self.now.max(at);
    }

    /// Advances the clock to the next event and handles it.
    pub(crate) fn step(&mut self) {
        let Some(Reverse((at, _, event))) = self.queue.pop() else { return };
        self.now = self.now.max(at);
        match event {
            Event::Datagram { to, from, bytes } => {
                let Some(process) = self.processes.get_mut(&to) else { return };
                process.receive(from, bytes);
                self.run_thread(to);
            }
            Event::Thread { node, start_number } => {
                // Ignore a run that an earlier one has replaced.
                let Some(process) = self.process_of(node, start_number).filter(|process| process.thread_at == Some(at))
                else {
                    return;
                };
                process.thread_at = None;
                self.run_thread(node);
            }
            Event::Task { node, start_number } => {
                let Some(process) = self.process_of(node, start_number).filter(|process| process.task_at == Some(at))
                else {
                    return;
                };
                process.task_at = None;
                self.run_task(node);
            }
            Event::Frame { to, bytes } => {
                let now = self.now;
                let Some(process) = self.processes.get_mut(&to).filter(|process| !process.is_paused()) else { return };
                process.receive_frame(now, &bytes);
                self.run_announcer(to);
            }
            Event::Announcer { node, start_number } => {
                let due = |process: &&mut Process| process.announcer_at == Some(at);
                let Some(process) = self.process_of(node, start_number).filter(due) else { return };
                process.announcer_at = None;
                self.run_announcer(node);
            }
            Event::Resources { node, start_number } => {
                if self.process_of(node, start_number).is_some() && !self.without_api.contains(&node) {
                    self.supply(node);
                }
            }
            Event::Resume { node, start_number } => {
                let now = self.now;
                let Some(process) = self.process_of(node, start_number) else { return };
                process.resume(now);
                self.log_of(node, || "goes on".to_owned());
                self.changes.push(Change::Resumed(node));
                // The kernel may run either of the two first.
                self.wake_thread(node);
                self.wake_task(node);
                self.plan_announcer(node);
            }
            Event::Segments(socket) => self.transmit(socket),
            Event::Bird(node) => {
                let bird = self.machines.get_mut(&node).and_then(|machine| machine.bird.as_mut());
                let Some(bird) = bird.filter(|bird| bird.runs_at == Some(at)) else { return };
                bird.runs_at = None;
                self.run_bird(node);
            }
        }
    }

    fn process_of(&mut self, node: Node, start_number: u32) -> Option<&mut Process> {
        self.processes.get_mut(&node).filter(|process| process.start_number == start_number)
    }

    fn run_thread(&mut self, node: Node) {
        let now = self.gossip_clock.read(self.now);
        let Some(process) = self.processes.get_mut(&node).filter(|process| !process.is_paused()) else { return };
        let before = process.view();
        let ThreadOutput { datagrams, views } = process.run_thread(now);
        for (to, bytes) in datagrams {
            let Some(target) = Node::at(to.ip()) else { continue };
            if let Some(latency) = self.network.carry(&mut self.rng, node, target) {
                let at = self.after(latency);
                self.schedule(at, Event::Datagram { to: target, from: self.kubernetes.gossip_address(node), bytes });
            }
        }
        if !views.is_empty() {
            self.continue_gossip();
            let mut before = before;
            for view in views {
                self.compare(node, &before, &view);
                before = view;
            }
            self.wake_task(node);
        }
        self.plan_thread_run(node);
    }

    fn run_task(&mut self, node: Node) {
        let now = self.now;
        let others = self.kubernetes.nodes().iter().filter(|other| **other != node);
        let seeds: Vec<SocketAddr> = others.map(|other| self.kubernetes.gossip_address(*other)).collect();
        let probes = self.processes.get(&node).is_some_and(Process::is_probing);
        let answering = if probes { self.answering_ports(node) } else { BTreeSet::new() };
        let Some(process) = self.processes.get_mut(&node).filter(|process| !process.is_paused()) else { return };
        if let Some(thread) = &mut process.check_thread {
            thread.exchange_echoes(node, &self.machines, &self.network);
        }
        let machine = self.machines.get_mut(&node).unwrap();
        let writes = machine.kernel.writes();
        let commands = process.run_task(now, machine, &seeds, &answering);
        let decided = process.take_decided() || machine.kernel.writes() != writes;
        if decided && self.kubernetes.distribution.is_some() {
            self.changes.push(Change::Routing(node));
        }
        let calls = process.take_calls();
        let (phase, confirmed) = (process.phase(), process.take_confirmed());
        let released = |command: &Input<'_>| {
            let Input::Release(claims) = command else { return None };
            Some(Change::Released(node, process.announced_by(claims)))
        };
        self.changes.extend(commands.iter().filter_map(released));
        for command in &commands {
            self.log_of(node, || {
                if let Input::Claim { vips, .. } = command {
                    return format!("claims {vips:?}");
                }
                format!("commands {command:?}")
            });
        }
        self.execute(node, Daemon::Speaker, calls);
        self.run_announcer(node);
        if confirmed {
            self.log_of(node, || "announces again after a stall".to_owned());
            self.changes.push(Change::Confirmed(node));
        }
        if phase == Phase::Finished {
            // Run the thread once more, so that it sends its leave message.
            self.run_thread(node);
            self.processes.remove(&node);
            self.execute(node, Daemon::Speaker, self.tcp.exit(node, Daemon::Speaker));
            self.log_of(node, || "has left".to_owned());
            self.changes.push(Change::Left(node));
            return;
        }
        if !commands.is_empty() {
            self.wake_thread(node);
        }
        self.run_rings(node);
        self.plan_runs(node);
    }

    /// Records the differences between two views of a node.
    fn compare(&mut self, node: Node, before: &View, after: &View) {
        self.changes.push(Change::View(node));
        if before.me != after.me {
            self.log_of(node, || format!("is now boot {} rejoins {}", after.me.boot, after.me.rejoins));
        }
        if before.ready != after.ready {
            self.log_of(node, || (if after.ready { "is ready" } else { "is not ready" }).to_owned());
            self.changes.push(Change::Ready(node));
        }
        for lost in before.members.keys().filter(|name| !after.members.contains_key(*name)) {
            self.log_of(node, || format!("lost {lost}"));
            if let Some(lost) = Node::named(lost) {
                self.changes.push(Change::Lost { by: node, lost });
            }
        }
        for (name, id) in &after.members {
            match before.members.get(name) {
                Some(known) if known == id => {}
                Some(_) => self.log_of(node, || format!("sees {name} as boot {} rejoins {}", id.boot, id.rejoins)),
                None => self.log_of(node, || format!("found {name} boot {} rejoins {}", id.boot, id.rejoins)),
            }
        }
        for (vip, held) in &after.claims {
            if before.claims.get(vip).map(|held| &held.claim) != Some(&held.claim) {
                let claim = &held.claim;
                self.log_of(node, || {
                    format!("takes {vip} to be {}'s, epoch {} boot {}", claim.owner, claim.epoch, claim.boot)
                });
            }
        }
    }

    /// Schedules the next runs of thread and task by their own deadlines.
    fn plan_runs(&mut self, node: Node) {
        self.plan_thread_run(node);
        if let Some(at) = self.processes.get(&node).and_then(Process::task_due) {
            self.plan_task(node, at);
        }
    }

    fn plan_thread_run(&mut self, node: Node) {
        let due = self.processes.get(&node).and_then(Process::thread_due);
        if let Some(at) = due.and_then(|at| self.gossip_clock.true_time(at)) {
            self.plan_thread(node, at);
        }
    }

    fn wake_thread(&mut self, node: Node) {
        self.continue_gossip();
        let hop = self.rng.random_range(HOP_US);
        let at = self.after(Duration::from_micros(hop));
        self.plan_thread(node, at);
    }

    fn wake_task(&mut self, node: Node) {
        let busy = self.rng.random_ratio(1, BUSY);
        let hop = self.rng.random_range(if busy { BUSY_US } else { HOP_US });
        let at = self.after(Duration::from_micros(hop));
        if let Some(process) = self.processes.get_mut(&node).filter(|_| busy) {
            process.busy_until = Some(at);
        }
        self.plan_task(node, at);
    }

    fn plan_thread(&mut self, node: Node, at: Instant) {
        let at = at.max(self.now);
        let Some(process) = self.processes.get_mut(&node) else { return };
        if process.thread_at.is_none_or(|planned| at < planned) {
            process.thread_at = Some(at);
            let start_number = process.start_number;
            self.schedule(at, Event::Thread { node, start_number });
        }
    }

    fn plan_task(&mut self, node: Node, at: Instant) {
        let Some(process) = self.processes.get_mut(&node) else { return };
        let at = process.busy_until.map_or(at, |until| at.max(until)).max(self.now);
        if process.task_at.is_none_or(|planned| at < planned) {
            process.task_at = Some(at);
            let start_number = process.start_number;
            self.schedule(at, Event::Task { node, start_number });
        }
    }

    fn after(&self, time: Duration) -> Instant {
        self.now.checked_add(time).unwrap_or(self.now)
    }

    fn schedule(&mut self, at: Instant, event: Event) {
        self.events = self.events.saturating_add(1);
        self.queue.push(Reverse((at, self.events, event)));
    }
}

impl std::fmt::Debug for Simulation {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Simulation")
            .field("elapsed", &self.elapsed())
            .field("running", &self.running())
            .finish_non_exhaustive()
    }
}

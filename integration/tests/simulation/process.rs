//! One speaker: the gossip thread and the speaker task, connected as the real program connects them.
//!
//! The thread drains its socket before it takes commands, and takes commands before deadlines. It publishes views, of which the
//! task sees the newest only. The task hands its decisions to the thread as commands. Each hand-over takes time, so either side
//! may act on state that the other has changed already.

mod check_thread;
mod checks;
mod ring_thread;

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;
use std::time::{Duration, Instant};

use ferrolb_fib::memory::MemoryKernel;
use ferrolb_fib::reconciler::{Input as ReconcilerInput, Reconciler};
use ferrolb_gossip::{Gossip, Input, Output, View};
use ferrolb_l2::driver::ObservedState;
use ferrolb_l2::{self as l2, AddressClaim, Announcer, MacAddr};
use ferrolb_source::Cluster;
use ferrolb_speaker::LearnedRoutes;

use ferrolb_speaker::node::{BgpCommand, Cause, Input as NodeInput, Node, Observation, Output as NodeOutput, Phase};
use ferrolb_speaker::plan::{Announcement, Avoidance, l2_peers};

pub(crate) use self::check_thread::CheckThread;
pub(crate) use self::ring_thread::RingThread;
use super::bgp::Bgp;
use super::checker::Invariant;
use super::distribution::{Distribution, Values};
use super::kubernetes::{KubernetesState, is_router};
use super::limits::STALL_TOLERANCE;
use super::machine::{INTERFACE, Machine};
use super::probes::Probes;
use super::router::Routers;
use super::statuses::Statuses;
use super::tables::TableThread;
use super::tcp::{Call, Socket, SocketEvent};

/// Number of datagrams that fit into a socket's receive buffer, with the usual limit of 212,992 bytes and the overhead for each
/// datagram.
const SOCKET: usize = 256;

/// A running speaker.
#[expect(clippy::struct_excessive_bools, reason = "independent facts")]
pub(crate) struct Process {
    /// Distinguishes the events of this process from those of the node's earlier ones.
    pub(crate) start_number: u32,
    gossip: Gossip,
    node: Node,
    /// Time at which the process was stopped; `None`: it runs.
    paused: Option<Instant>,
    socket: VecDeque<(SocketAddr, Vec<u8>)>,
    /// Inputs for gossip from the task.
    commands: VecDeque<Input<'static>>,
    /// The newest view, while the task has not seen it.
    pending_view: Option<Arc<View>>,
    /// The newest resources, while the task has not seen them.
    resources: Option<(Arc<Cluster>, Option<Arc<Distribution>>)>,
    /// The objects of route distribution that the task has seen last, and the last values among them.
    distribution: Option<Arc<Distribution>>,
    values: Option<Values>,
    reconciler: Reconciler,
    pub(crate) probes: Probes,
    tables: TableThread,
    /// The first rule that the tables or the verdicts on machines have broken.
    pub(crate) violation: Option<(Invariant, String)>,
    /// Whether the node may have decided anything about routes since the last call of `take_decided`.
    decided: bool,
    /// Whether the node has its gossip address.
    has_address: bool,
    /// Whether the task has not seen the newest state of the links.
    links_changed: bool,
    /// The newest result of the checks, while the task has not seen it.
    checks: Vec<Observation>,
    pub(crate) check_thread: Option<CheckThread>,
    pub(crate) ring_thread: Option<RingThread>,
    pub(crate) avoidance: Avoidance,
    /// The avoidances whose connections have not been ended yet.
    pub(crate) endings: Vec<Avoidance>,
    bgp: Bgp,
    routers: Routers,
    /// Events of BGP's sockets, while the process has not seen them.
    socket_events: VecDeque<(Socket, SocketEvent)>,
    /// System calls of BGP that the kernel has not executed yet.
    calls: Vec<Call>,
    statuses: Statuses,
    /// The process got SIGTERM, and the task has not seen it.
    ends: bool,
    /// Number of stalls, and whether the task has not seen the last one.
    stalls: (u64, bool),
    /// Number of confirmations after a stall since the last call of `take_confirmed`.
    confirmed: u32,
    announcer: Announcer,
    /// Addresses that other hosts use, while the task has not seen them.
    seen: VecDeque<AddressClaim>,
    /// Time at which the thread runs next.
    pub(crate) thread_at: Option<Instant>,
    /// Time at which the task runs next.
    pub(crate) task_at: Option<Instant>,
    /// Time until which the task is busy.
    pub(crate) busy_until: Option<Instant>,
    /// Time at which the announcer runs next.
    pub(crate) announcer_at: Option<Instant>,
}

/// Output of one run of the gossip thread.
#[derive(Default)]
pub(crate) struct ThreadOutput {
    pub(crate) datagrams: Vec<(SocketAddr, Vec<u8>)>,
    /// The views that were published, oldest first.
    pub(crate) views: Vec<Arc<View>>,
}

// === impl Process ===

impl Process {
    pub(crate) fn new(start_number: u32, gossip: Gossip, node: Node, mac: MacAddr, bgp: Bgp, routers: Routers) -> Self {
        Self {
            node,
            start_number,
            gossip,
            paused: None,
            socket: VecDeque::new(),
            commands: VecDeque::new(),
            pending_view: None,
            resources: None,
            distribution: None,
            values: None,
            reconciler: Reconciler::default(),
            probes: Probes::default(),
            tables: TableThread::default(),
            violation: None,
            decided: false,
            has_address: true,
            links_changed: true,
            checks: Vec::new(),
            check_thread: None,
            ring_thread: None,
            avoidance: Avoidance::default(),
            endings: Vec::new(),
            bgp,
            routers,
            socket_events: VecDeque::new(),
            calls: Vec::new(),
            statuses: Statuses::default(),
            ends: false,
            stalls: (0, false),
            confirmed: 0,
            announcer: Announcer::new(l2::Config { seed: u64::from(mac.5), ..l2::Config::default() }),
            seen: VecDeque::new(),
            thread_at: None,
            task_at: None,
            busy_until: None,
            announcer_at: None,
        }
    }

    /// The newest view that was published.
    pub(crate) fn view(&self) -> Arc<View> {
        self.gossip.view()
    }

    /// Whether the process is stopped.
    pub(crate) const fn is_paused(&self) -> bool {
        self.paused.is_some()
    }

    /// Pauses the process.
    pub(crate) const fn pause(&mut self, now: Instant) {
        self.paused = Some(now);
    }

    /// Resumes the process. After a long pause the announcer is silent until the claims are confirmed, as with its real driver.
    pub(crate) fn resume(&mut self, now: Instant) {
        let Some(since) = self.paused.take() else { return };
        if now.saturating_duration_since(since) > STALL_TOLERANCE && !self.node.plan().l2.is_empty() {
            self.stalls = (self.stalls.0.saturating_add(1), true);
            self.announcer.handle(now, l2::Input::Stalled);
        }
    }

    /// Whether the announcer's claims were confirmed after a stall since the last call.
    pub(crate) const fn take_confirmed(&mut self) -> bool {
        std::mem::replace(&mut self.confirmed, 0) > 0
    }

    /// The phase of the process: running or shutting down.
    pub(crate) fn phase(&self) -> Phase {
        self.node.phase()
    }

    /// A datagram arrives; what the socket cannot hold is lost.
    pub(crate) fn receive(&mut self, from: SocketAddr, bytes: Vec<u8>) {
        if self.socket.len() < SOCKET {
            self.socket.push_back((from, bytes));
        }
    }

    /// Delivers resources from the source; the task sees the newest only.
    pub(crate) fn supply(&mut self, kubernetes: &KubernetesState) {
        self.resources = Some((kubernetes.cluster(), kubernetes.distribution.clone()));
    }

    /// The task has an input for gossip.
    pub(crate) fn command(&mut self, input: Input<'static>) {
        self.commands.push_back(input);
    }

    /// The gossip address goes or comes back.
    pub(crate) const fn set_address(&mut self, present: bool) {
        (self.has_address, self.links_changed) = (present, true);
    }

    /// The state machine of the node.
    pub(crate) const fn node(&self) -> &Node {
        &self.node
    }

    /// The objects of route distribution that the task has seen last.
    pub(crate) fn distribution(&self) -> Option<&Distribution> {
        self.distribution.as_deref()
    }

    /// The last values of `routeDistribution` that the task has seen, also if they were removed since.
    pub(crate) const fn values(&self) -> Option<Values> {
        self.values
    }

    /// Whether a probe waits for its answer.
    pub(crate) fn is_probing(&self) -> bool {
        self.probes.next_deadline().is_some()
    }

    /// The nodes whose machines have not answered the probes of this speaker.
    pub(crate) fn dead_nodes(&self) -> BTreeSet<super::Node> {
        self.node.machines().unreachable().keys().filter_map(super::Node::named).collect()
    }

    /// The nodes that the speaker names as having no working route, with the causes.
    pub(crate) fn nodes_without_route(&self) -> BTreeMap<super::Node, Cause> {
        let mut nodes = BTreeMap::new();
        for named in self.node.nodes_without_route() {
            nodes.extend(super::Node::named(&named.node.as_str().into()).map(|node| (node, named.cause)));
        }
        nodes
    }

    /// Whether the node may have decided anything about routes since the last call.
    pub(crate) const fn take_decided(&mut self) -> bool {
        std::mem::replace(&mut self.decided, false)
    }

    /// Whether the process has got SIGTERM.
    pub(crate) fn is_ending(&self) -> bool {
        self.ends || self.phase() != Phase::Working
    }

    /// Whether the node has reported what it announces.
    pub(crate) fn reports_truly(&self, now: Instant) -> bool {
        self.statuses.are_true(now, self.node.plan())
    }

    /// BGP.
    pub(crate) const fn bgp(&self) -> &Bgp {
        &self.bgp
    }

    /// The routers' side of the sessions.
    pub(crate) const fn routers(&self) -> &Routers {
        &self.routers
    }

    /// The router is out of reach for this time.
    pub(crate) fn lose_router(&mut self, now: Instant, time: Duration) {
        for socket in self.routers.lose(now, time) {
            self.bgp.handle(now, socket, SocketEvent::Closed(None));
        }
    }

    /// An event arrives at a socket of BGP.
    pub(crate) fn receive_event(&mut self, socket: Socket, event: SocketEvent) {
        self.socket_events.push_back((socket, event));
    }

    /// Takes the system calls of BGP.
    pub(crate) fn take_calls(&mut self) -> Vec<Call> {
        std::mem::take(&mut self.calls)
    }

    /// Whether the node has its gossip address.
    pub(crate) const fn has_address(&self) -> bool {
        self.has_address
    }

    /// A frame arrives.
    pub(crate) fn receive_frame(&mut self, now: Instant, bytes: &[u8]) {
        self.announcer.handle(now, l2::Input::Frame { index: INTERFACE, bytes });
    }

    /// The announcer's next deadline.
    pub(crate) fn announcer_due(&self) -> Option<Instant> {
        self.announcer.next_deadline()
    }

    /// The announcer runs; returns the frames that it sends.
    pub(crate) fn run_announcer(&mut self, now: Instant) -> Vec<Vec<u8>> {
        self.announcer.handle_deadline(now);
        let mut frames = Vec::new();
        while let Some(output) = self.announcer.poll() {
            match output {
                l2::Output::Filter { index, family, .. } => {
                    self.announcer.handle(now, l2::Input::Socket { index, family, event: l2::SocketEvent::Open });
                }
                l2::Output::Send(transmit) => {
                    self.announcer.handle(now, l2::Input::Sent(&transmit));
                    frames.push(transmit.frame);
                }
                l2::Output::Claim(claim) => self.seen.push_back(claim),
                l2::Output::Groups { .. } | l2::Output::Close { .. } => {}
            }
        }
        frames
    }

    /// Whether the task has not seen all that other hosts announce.
    pub(crate) fn has_seen_addresses(&self) -> bool {
        !self.seen.is_empty()
    }

    /// Whether the announcer has sent frames that the journal waits for.
    pub(crate) fn has_sent_first_frames(&mut self) -> bool {
        let unsent = self.node.journal().unsent();
        if unsent.is_empty() || self.phase() != Phase::Working {
            return false;
        }
        self.announcer.status().iter().any(|(vip, status)| unsent.contains(vip) && status.first_frame.is_some())
    }

    /// Whether the node answers for an address.
    pub(crate) fn answers(&self, address: IpAddr) -> bool {
        self.announcer.announces(INTERFACE, address)
    }

    /// The addresses that the node announces by these claims.
    pub(crate) fn announced_by(&self, claims: &[IpAddr]) -> BTreeSet<IpAddr> {
        let by = |announcement: &&Announcement| claims.contains(&announcement.claim);
        self.node.plan().l2.iter().filter(by).map(|announcement| announcement.vip).collect()
    }

    /// The addresses for which the node answers.
    pub(crate) fn answered(&self) -> BTreeSet<IpAddr> {
        self.node.plan().l2.iter().map(|announcement| announcement.vip).filter(|vip| self.answers(*vip)).collect()
    }

    /// The thread's next deadline.
    pub(crate) fn thread_due(&self) -> Option<Instant> {
        self.gossip.next_deadline()
    }

    /// The task's next deadline.
    pub(crate) fn task_due(&self) -> Option<Instant> {
        let mut deadlines = vec![self.node.next_deadline(), self.bgp.next_deadline(), self.routers.next_deadline()];
        if let Some(thread) = &self.check_thread {
            if thread.report.is_none() {
                return Some(thread.due);
            }
            deadlines.push(Some(thread.due));
        }
        if self.phase() == Phase::Working {
            deadlines.extend([
                self.reconciler.next_deadline(),
                self.tables.next_deadline(),
                self.probes.next_deadline(),
                self.node.next_probe(),
                self.ring_thread.as_ref().and_then(RingThread::next_deadline),
            ]);
        }
        deadlines.into_iter().flatten().min()
    }

    /// The thread runs: socket, commands, deadlines, then it sends and publishes.
    pub(crate) fn run_thread(&mut self, now: Instant) -> ThreadOutput {
        while let Some((from, bytes)) = self.socket.pop_front() {
            self.gossip.handle(now, Input::Datagram { from, bytes: &bytes });
        }
        while let Some(command) = self.commands.pop_front() {
            self.gossip.handle(now, command);
        }
        if self.gossip.next_deadline().is_some_and(|due| due <= now) {
            self.gossip.handle_deadline(now);
        }
        let mut sent = ThreadOutput::default();
        while let Some(output) = self.gossip.poll() {
            match output {
                Output::Send { to, bytes } => sent.datagrams.push((to, bytes)),
                Output::View(view) => {
                    self.pending_view = Some(Arc::clone(&view));
                    sent.views.push(view);
                }
            }
        }
        sent
    }

    /// The task runs, and with it BGP, the probes and the reconciler; returns its inputs for gossip. `answering` are the ports that answer
    /// a probe.
    pub(crate) fn run_task(
        &mut self,
        now: Instant,
        machine: &mut Machine,
        seeds: &[SocketAddr],
        answering: &BTreeSet<(super::Node, u16)>,
    ) -> Vec<Input<'static>> {
        if self.run_checks(now, machine) {
            self.commands.push_back(Input::Seeds(seeds.to_vec()));
            return vec![Input::Seeds(seeds.to_vec())];
        }

        let mut commands = Vec::new();
        // One thing after the other, as the select! of the real task takes them.
        if std::mem::take(&mut self.ends) {
            self.handle(now, NodeInput::Shutdown, &mut commands);
        }
        if let Some(view) = self.pending_view.take() {
            self.announcer.handle(now, l2::Input::Peers(l2_peers(&view)));
            self.handle(now, NodeInput::View(view), &mut commands);
        }
        if self.node.next_deadline().is_some_and(|due| due <= now) {
            self.node.handle_deadline(now);
            self.decided = true;
            self.act(now, &mut commands);
        }
        if std::mem::take(&mut self.links_changed) {
            self.observe_machine(now, machine, &mut commands);
        }
        if self.has_new_link_health() {
            self.checks.push(Observation::Layer2(Arc::new(self.layer2())));
        }
        for checks in std::mem::take(&mut self.checks) {
            self.observe(now, checks, &mut commands);
        }
        if std::mem::take(&mut self.stalls.1) {
            let stalled = ObservedState { stalled: true, stalls: self.stalls.0, ..self.layer2() };
            self.observe(now, Observation::Layer2(Arc::new(stalled)), &mut commands);
        }
        if self.has_sent_first_frames() {
            let status = ObservedState { vips: self.announcer.status(), ..self.layer2() };
            self.observe(now, Observation::Layer2(Arc::new(status)), &mut commands);
            // The driver would publish again when an address is withdrawn.
            self.observe(now, Observation::Layer2(Arc::new(self.layer2())), &mut commands);
        }
        if let Some((resources, distribution)) = self.resources.take() {
            self.values = distribution.as_ref().and_then(|distribution| distribution.values).or(self.values);
            self.distribution = distribution;
            commands.push(Input::Seeds(seeds.to_vec()));
            self.handle(now, NodeInput::Cluster(resources), &mut commands);
        }
        while let Some(seen) = self.seen.pop_front() {
            self.observe(now, Observation::AddressSeen(seen), &mut commands);
        }
        if self.phase() == Phase::Working {
            let of_probes = self.probes.run(now, &mut self.node, answering).map(|what| (Invariant::Machines, what));
            self.decided |= self.node.outputs().len() > 0;
            self.act(now, &mut commands);
            let of_tables = self.tables.run(now, &self.node, &mut machine.tables).map(|what| (Invariant::Tables, what));
            self.violation = self.violation.take().or(of_probes).or(of_tables);
        }
        while let Some(observation) = self.run_drivers(now, &mut machine.kernel) {
            self.observe(now, observation, &mut commands);
        }
        if self.check_thread.is_some() {
            self.run_avoidance(now);
        }
        machine.had_session |= self.bgp.established().next().is_some();
        if let Some(unwritten) = self.statuses.take_unwritten() {
            self.observe(now, Observation::Unwritten(unwritten), &mut commands);
        }
        self.commands.extend(commands.iter().cloned());
        commands
    }

    fn observe_machine(&mut self, now: Instant, machine: &Machine, commands: &mut Vec<Input<'static>>) {
        let links = machine.kernel.links();
        self.reconciler.handle(now, ReconcilerInput::Links(Arc::clone(links)));
        self.observe(now, Observation::Links(Arc::clone(links)), commands);
        self.observe(now, Observation::Layer2(Arc::new(self.layer2())), commands);

        self.observe(now, Observation::Gateways(Arc::new(machine.gateways())), commands);
        let Some((_, Some(distribution))) = self.resources.clone() else { return };
        if distribution.calico.is_some() {
            self.observe(now, Observation::OtherRoutes(Arc::new(machine.other_routes())), commands);
        }
    }

    /// Runs BGP and the reconciler. Returns the next observation of either.
    fn run_drivers(&mut self, now: Instant, kernel: &mut MemoryKernel) -> Option<Observation> {
        let of_bgp = self.run_bgp(now);
        // A speaker that shuts down leaves the kernel alone, and observes nothing.
        if self.phase() != Phase::Working {
            return None;
        }

        if self.bgp.rib().has_changed_routes() {
            self.reconciler.handle(now, ReconcilerInput::RibChanged);
        }
        while self.reconciler.step(now, kernel, &mut LearnedRoutes(self.bgp.rib())) {}
        if of_bgp.is_some() {
            return of_bgp;
        }
        if let Some(report) = self.reconciler.report()
            && self.node.kernel_report().is_none_or(|known| !Arc::ptr_eq(known, report))
        {
            return Some(Observation::KernelRoutes(Arc::clone(report)));
        }
        None
    }

    /// Runs BGP: sockets, then timers. Returns the next observation of BGP or BFD.
    fn run_bgp(&mut self, now: Instant) -> Option<Observation> {
        while let Some((socket, event)) = self.socket_events.pop_front() {
            self.bgp.handle(now, socket, event);
        }
        self.bgp.handle_deadline(now);

        while let Some(call) = self.bgp.poll() {
            match call.socket() {
                Some(socket) if is_router(socket.remote.ip()) => {
                    if let Some(event) = self.routers.answer(now, call) {
                        self.bgp.handle(now, socket, event);
                    }
                }
                Some(_) | None => self.calls.push(call),
            }
        }
        self.routers.poll(now).or_else(|| self.bgp.take_status().map(Observation::Bgp))
    }

    fn change_bgp(&mut self, now: Instant, command: BgpCommand) {
        match command {
            BgpCommand::Configure(config) => self.bgp.configure(now, &config),
            BgpCommand::SetBfd(sessions) => self.routers.set_bfd(now, sessions),
            BgpCommand::Bfd(peer, bfd) => self.bgp.bfd(now, &peer, bfd),
            BgpCommand::End(stop) => self.bgp.end(now, &stop),
        }
    }

    fn handle(&mut self, now: Instant, input: NodeInput, commands: &mut Vec<Input<'static>>) {
        self.decided = true;
        self.node.handle(now, input);
        self.act(now, commands);
    }

    fn observe(&mut self, now: Instant, observation: Observation, commands: &mut Vec<Input<'static>>) {
        // Most changes of BGP's status are attempts to connect.
        self.decided |= !matches!(observation, Observation::Bgp(_)) || self.bgp.take_transition();
        self.node.observe(now, observation);
        self.act(now, commands);
    }

    fn act(&mut self, now: Instant, commands: &mut Vec<Input<'static>>) {
        while let Some(output) = self.node.poll() {
            match output {
                NodeOutput::Gossip(input) => commands.push(self.in_own_version(input)),
                NodeOutput::Plan(plan) => {
                    self.announcer.handle(now, l2::Input::Announce(plan.announcements()));
                    self.announcer.handle(now, l2::Input::Watch(Arc::clone(&plan.watched)));
                }
                NodeOutput::Confirmed(stall) => {
                    if stall == self.stalls.0 {
                        self.confirmed = self.confirmed.saturating_add(1);
                        self.announcer.handle(now, l2::Input::Confirmed);
                    }
                }
                NodeOutput::Bgp(command) => self.change_bgp(now, command),
                NodeOutput::KernelRoutes(desired) => {
                    self.reconciler.handle(now, ReconcilerInput::Desired(desired));
                }
                NodeOutput::Interfaces(interfaces) => self.announcer.handle(now, l2::Input::Interfaces(interfaces)),
                NodeOutput::Report(report) => self.statuses.write(now, report),
                NodeOutput::LinkChecks(checks) => self.announcer.handle(now, l2::Input::Checks(checks)),
                NodeOutput::Moved(_) => {}
                NodeOutput::Handle(input) => self.node.handle(now, input),
            }
        }
    }

    /// Asks the process to shut down, as SIGTERM does.
    pub(crate) const fn end(&mut self) {
        self.ends = true;
    }
}

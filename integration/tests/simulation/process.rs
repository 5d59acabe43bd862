//! One speaker: the gossip thread and the speaker task, connected as the real program connects them.
//!
//! The thread drains its socket before it takes commands, and takes commands before deadlines. It publishes views, of which the
//! task sees the newest only. The task hands its decisions to the thread as commands. Each hand-over takes time, so either side
//! may act on state that the other has changed already.

use std::collections::{BTreeSet, VecDeque};
use std::net::{IpAddr, Ipv6Addr, SocketAddr};
use std::sync::Arc;
use std::time::{Duration, Instant};

use ferrolb_fib::links::{Change, Link, Links};
use ferrolb_gossip::{Gossip, Input, Output, View};
use ferrolb_l2::driver::{InterfaceStatus, ObservedState};
use ferrolb_l2::{self as l2, AddressClaim, Announcer, InterfaceCounters, MacAddr, SocketEvent};
use ferrolb_source::Cluster;
use ferrolb_speaker::node::{Input as NodeInput, Node, Observation, Output as NodeOutput, Phase};
use ferrolb_speaker::plan::{Announcement, Options, l2_peers};
use ipnet::IpNet;

use super::limits::STALL_TOLERANCE;
use super::router::RouterSessions;
use super::statuses::Statuses;

/// Number of datagrams that fit into a socket's receive buffer, with the usual limit of 212,992 bytes and the overhead for each
/// datagram.
const SOCKET: usize = 256;

/// Index of the only interface of a node.
const INTERFACE: u32 = 1;

/// Name of that interface.
const INTERFACE_NAME: &str = "eth0";

/// A running speaker.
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
    resources: Option<Arc<Cluster>>,
    /// Hardware address of the interface, and the gossip address.
    mac: MacAddr,
    address: IpAddr,
    /// Whether the node has its gossip address.
    has_address: bool,
    /// Whether the task has not seen the newest state of the links.
    links_changed: bool,
    router: RouterSessions,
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
    pub(crate) fn new(start_number: u32, gossip: Gossip, mac: MacAddr, router: RouterSessions) -> Self {
        let view = gossip.view();
        let address = view.me.addr;
        Self {
            node: Node::new(view.me.name.clone(), Options::default(), view).with_address(address),
            start_number,
            gossip,
            paused: None,
            socket: VecDeque::new(),
            commands: VecDeque::new(),
            pending_view: None,
            resources: None,
            mac,
            address: address.ip(),
            has_address: true,
            links_changed: true,
            router,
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
    pub(crate) fn supply(&mut self, resources: Arc<Cluster>) {
        self.resources = Some(resources);
    }

    /// The task has an input for gossip.
    pub(crate) fn command(&mut self, input: Input<'static>) {
        self.commands.push_back(input);
    }

    /// The gossip address goes or comes back.
    pub(crate) const fn set_address(&mut self, present: bool) {
        (self.has_address, self.links_changed) = (present, true);
    }

    /// The links of the node as its kernel has them.
    fn links(&self) -> Links {
        let mut links = Links::default();
        let mac = Some(self.mac.octets());
        links.apply(Change::Link(Link { mac, ..Link::ethernet(INTERFACE, INTERFACE_NAME) }));
        let link_local = Ipv6Addr::new(0xfe80, 0, 0, 0, 0, 0, 0, u16::from(self.mac.5).saturating_add(1));
        let gossip = IpNet::new(self.address, 24).ok().filter(|_| self.has_address);
        for address in gossip.into_iter().chain(IpNet::new(link_local.into(), 64).ok()) {
            links.apply(Change::Address { index: INTERFACE, address });
        }
        links
    }

    /// Whether the node has reported what it announces.
    pub(crate) fn reports_truly(&self, now: Instant) -> bool {
        self.statuses.are_true(now, self.node.plan())
    }

    /// The BGP and BFD sessions with the router.
    pub(crate) const fn router(&self) -> &RouterSessions {
        &self.router
    }

    /// The router is out of reach for this time.
    pub(crate) fn lose_router(&mut self, now: Instant, time: Duration) {
        self.router.lose_router(now, time);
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
                    self.announcer.handle(now, l2::Input::Socket { index, family, event: SocketEvent::Open });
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
        self.node.next_deadline().into_iter().chain(self.router.next_deadline()).min()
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

    /// The task runs; returns its inputs for gossip.
    pub(crate) fn run_task(&mut self, now: Instant, seeds: &[SocketAddr]) -> Vec<Input<'static>> {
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
            self.act(now, &mut commands);
        }
        if std::mem::take(&mut self.links_changed) {
            self.observe(now, Observation::Links(Arc::new(self.links())), &mut commands);
            self.observe(now, Observation::Layer2(Arc::new(layer2())), &mut commands);
        }
        if std::mem::take(&mut self.stalls.1) {
            let stalled = ObservedState { stalled: true, stalls: self.stalls.0, ..layer2() };
            self.observe(now, Observation::Layer2(Arc::new(stalled)), &mut commands);
        }
        if let Some(resources) = self.resources.take() {
            commands.push(Input::Seeds(seeds.to_vec()));
            self.handle(now, NodeInput::Cluster(resources), &mut commands);
        }
        while let Some(seen) = self.seen.pop_front() {
            self.observe(now, Observation::AddressSeen(seen), &mut commands);
        }
        while let Some(observation) = self.router.poll(now) {
            self.observe(now, observation, &mut commands);
        }
        if let Some(unwritten) = self.statuses.take_unwritten() {
            self.observe(now, Observation::Unwritten(unwritten), &mut commands);
        }
        self.commands.extend(commands.iter().cloned());
        commands
    }

    fn handle(&mut self, now: Instant, input: NodeInput, commands: &mut Vec<Input<'static>>) {
        self.node.handle(now, input);
        self.act(now, commands);
    }

    fn observe(&mut self, now: Instant, observation: Observation, commands: &mut Vec<Input<'static>>) {
        self.node.observe(now, observation);
        self.act(now, commands);
    }

    fn act(&mut self, now: Instant, commands: &mut Vec<Input<'static>>) {
        while let Some(output) = self.node.poll() {
            match output {
                NodeOutput::Gossip(input) => commands.push(input),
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
                NodeOutput::Bgp(command) => self.router.handle(now, command),
                NodeOutput::KernelRoutes(_) => {}
                NodeOutput::Interfaces(interfaces) => self.announcer.handle(now, l2::Input::Interfaces(interfaces)),
                NodeOutput::Report(report) => self.statuses.write(now, report),
                NodeOutput::Handle(input) => self.node.handle(now, input),
            }
        }
    }

    /// Asks the process to shut down, as SIGTERM does.
    pub(crate) const fn end(&mut self) {
        self.ends = true;
    }
}

/// The status of ARP and NDP as their driver has it.
fn layer2() -> ObservedState {
    let interface =
        InterfaceStatus { index: INTERFACE, open: true, error: None, counters: InterfaceCounters::default() };
    ObservedState { interfaces: [(INTERFACE_NAME.to_owned(), interface)].into(), ..ObservedState::default() }
}

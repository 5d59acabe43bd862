//! The state machine of a node: handles inputs, plans after each change, and reports its next deadline. It uses no clock and no sockets, so
//! that simulations and replays run it in virtual time.

mod checkpoint;
mod checks;
mod configuration;
mod conflicts;
mod disputes;
mod facts;
mod first_endpoints;
mod former_nodes;
mod former_sessions;
mod hand_over;
mod hold_down;
mod interfaces;
mod journal;
mod kernel;
mod links;
mod machines;
mod mesh;
mod new_services;
mod observation;
mod other_daemon;
mod outages;
mod recent_claims;
mod reconnections;
mod references;
mod reports;
mod sessions;
mod silent_nodes;
mod subnets;
mod time;
mod timers;
mod without_route;

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;
use std::time::{Duration, Instant};

use ferrolb_config::{InForce, Problem};
use ferrolb_fib::plan::Desired;
use ferrolb_fib::return_path::Gateways;
use ferrolb_gossip::{self as gossip, BgpFamilies, Departure, Facts, NodeName, RingFacts, View};
use ferrolb_l2::Interface;
use ferrolb_source::{Cluster, KernelSetting};

use crate::checks::reachability::Prober;
use crate::control_plane::LocalState;
use crate::excluded_interfaces::ExcludedInterfaces;
use crate::network::Network;
use crate::plan::{HostState, NodePlan, Options, Ranks, Snapshot, TimerState, l2_peers, replan};
pub use checkpoint::Checkpoint;
use checks::LocalChecks;
use conflicts::Conflicts;
use former_sessions::FormerSessions;
pub(crate) use former_sessions::Retention;
pub use hand_over::Phase;
pub use interfaces::NodeInterface;
pub use journal::{Journal, JournalEntry, MAX_MOVES, MoveCause, MoveDetails};
use kernel::KernelRoutes;
pub use links::LocalLinks;
use mesh::Mesh;
pub use observation::Observation;
use observation::PendingChanges;
use other_daemon::OtherDaemon;
use outages::LostPods;
pub(crate) use reports::COMPONENT;
use reports::Reports;
pub use reports::{Key, Report, SessionStatuses};
pub use sessions::{BgpCommand, BgpConfig, SessionError, Sessions, uptime};
pub use time::Time;
pub use timers::Timers;
pub(crate) use without_route::PodsAt;
pub use without_route::{Cause, NodeWithoutRoute};

/// An event that the node handles.
#[derive(Debug, Clone)]
#[expect(clippy::large_enum_variant, reason = "inputs are handled one at a time")]
pub enum Input {
    /// The state of the source.
    Cluster(Arc<Cluster>),
    /// Members and claims, from gossip.
    View(Arc<View>),
    /// The state of the host. Until this input arrives, any interface may announce.
    Host(HostState),
    /// Another host announces an address of this node.
    AddressSeen {
        /// The address.
        vip: IpAddr,
        /// Hardware address of the host.
        mac: [u8; 6],
    },
    /// The BGP peers with an Established session, and the address families in which each receives routes.
    Established(BTreeMap<String, BgpFamilies>),
    /// Whether the kernel still lacks the routes to the pods of other nodes.
    PodsUnreachable(bool),
    /// ARP and NDP have stopped announcing after the process stall with this number.
    Stalled(u64),
    /// The departures of the last view, in the time of this node.
    Departures(BTreeMap<NodeName, Departure<Time>>),
    /// The first gratuitous frames of addresses that this node has taken over.
    FirstFrames(BTreeMap<IpAddr, Time>),
    /// The process is shutting down.
    Shutdown,
}

/// An action for the drivers to carry out.
#[derive(Debug, Clone)]
pub enum Output {
    /// Send this input to gossip.
    Gossip(gossip::Input<'static>),
    /// Announce the addresses of this plan.
    Plan(Arc<NodePlan>),
    /// Resume ARP and NDP after the stall with this number: the claims are confirmed.
    Confirmed(u64),
    /// Change BGP or BFD.
    Bgp(BgpCommand),
    /// Install these routes.
    KernelRoutes(Desired),
    /// Announce by ARP and NDP on these interfaces.
    Interfaces(Vec<Interface>),
    /// Check these links.
    LinkChecks(ferrolb_l2::Checks),
    /// Write this status object or event.
    Report(Report),
    /// Count this move.
    Moved(Arc<JournalEntry>),
    /// Pass this input, derived from an [`Observation`], back to the node. Records contain inputs, not observations.
    Handle(Input),
}

/// The state machine.
#[derive(Debug)]
pub struct Node {
    snapshot: Snapshot,
    plan: Arc<NodePlan>,
    ranks: Ranks,
    /// `None` before the first input.
    timers: Option<Timers>,
    /// Time of the first input.
    origin: Option<Instant>,
    /// The time of the last decision.
    decided: Option<Time>,
    configuration: InForce,
    boot_id: Option<u32>,
    phase: Phase,
    /// The last values sent to gossip: whether this node is connected, the names of the Nodes, and its facts.
    connected: Option<bool>,
    known_nodes: Option<BTreeSet<NodeName>>,
    facts: Option<Facts>,
    established: BTreeMap<String, BgpFamilies>,
    ring: Option<RingFacts>,
    /// Number of times that the other members were asked to confirm the claims of this node.
    requests: u64,
    /// While the claims are unconfirmed after a stall: the number of the confirmation request, and that of the stall.
    stalled: Option<(u64, u64)>,
    /// The boot stamp of this node at the last decision.
    boot: Option<u64>,
    links: LocalLinks,
    network: Arc<Network>,
    checks: LocalChecks,
    sessions: Sessions,
    kernel: KernelRoutes,
    mesh: Mesh,
    prober: Prober,
    has_probed_unknown: bool,
    /// The nodes that were dead when they were last probed, each with the time of its last contact. Probes end after a minute.
    deaths: BTreeMap<NodeName, Instant>,
    former_sessions: BTreeMap<NodeName, FormerSessions>,
    lost_pods: LostPods,
    other_daemon: OtherDaemon,
    journal: Journal,
    conflicts: Conflicts,
    reports: Reports,
    unreported: PendingChanges,
    outputs: VecDeque<Output>,
}

// === impl Node ===

impl Node {
    /// A node without any configuration.
    pub fn new(me: NodeName, options: Options, view: Arc<View>) -> Self {
        Self::of(Snapshot {
            me,
            options,
            config: None,
            routing_only: None,
            return_gateways: Gateways::new(),
            cluster: Arc::default(),
            view,
            host: HostState::default(),
            timers: TimerState::default(),
        })
    }

    /// Sets the host's uptime at the start of the process; `None`: unknown.
    #[must_use]
    pub fn with_uptime(mut self, uptime: Option<Duration>) -> Self {
        self.sessions.set_uptime(uptime);
        self
    }

    /// Sets the [boot ID](Facts::boot_id) of the machine; `None`: unknown.
    #[must_use]
    pub const fn with_boot_id(mut self, boot_id: Option<u32>) -> Self {
        self.boot_id = boot_id;
        self
    }

    /// Sets the gossip address.
    #[must_use]
    pub const fn with_address(mut self, address: SocketAddr) -> Self {
        self.links.address = address;
        self
    }

    /// Sets the interfaces that do not announce.
    #[must_use]
    pub(crate) fn with_excluded_interfaces(mut self, excluded: ExcludedInterfaces) -> Self {
        self.links.host.excluded = excluded;
        self
    }

    /// Marks the status objects as shared: on an API server other clients may change them.
    #[must_use]
    pub fn with_shared_statuses(mut self) -> Self {
        self.reports.share_statuses();
        self
    }

    fn of(snapshot: Snapshot) -> Self {
        let mut links = LocalLinks::default();
        // An API server is not ready before its first check.
        links.control_plane = snapshot.options.control_plane.as_ref().map(|_| LocalState::default());

        Self {
            links,
            network: Arc::default(),
            sessions: Sessions::new(snapshot.me.as_str()),
            checks: LocalChecks::default(),
            kernel: KernelRoutes::default(),
            mesh: Mesh::default(),
            prober: Prober::default(),
            has_probed_unknown: false,
            deaths: BTreeMap::new(),
            former_sessions: BTreeMap::new(),
            lost_pods: LostPods::default(),
            other_daemon: OtherDaemon::default(),
            journal: Journal::default(),
            conflicts: Conflicts::default(),
            reports: Reports::new(snapshot.me.as_str()),
            unreported: PendingChanges::default(),
            // Facts without any would take a node that restarts out of all rings.
            ring: snapshot.options.keep_connections.then(|| RingFacts { reaches_all: true, ..RingFacts::default() }),
            snapshot,
            plan: Arc::default(),
            ranks: Ranks::default(),
            timers: None,
            origin: None,
            decided: None,
            configuration: InForce::default(),
            phase: Phase::default(),
            connected: None,
            known_nodes: None,
            facts: None,
            established: BTreeMap::new(),
            boot_id: None,
            requests: 0,
            stalled: None,
            boot: None,
            outputs: VecDeque::new(),
        }
    }

    /// Handles an input and plans again.
    pub fn handle(&mut self, instant: Instant, input: Input) {
        let now = self.begin(instant);
        if self.phase != Phase::Working {
            return self.hand_over(now, input);
        }
        self.expire_former_sessions(now);
        let timers = self.timers.get_or_insert_with(|| Timers::new(now));
        match input {
            Input::Cluster(cluster) if cluster.differs_only_in_unknown_services(&self.snapshot.cluster) => {
                // Only the checks and the avoidance of endpoints read those.
                self.snapshot.cluster = cluster;
                return;
            }
            Input::Cluster(cluster) => {
                timers.first_endpoints.follow(now, &self.snapshot.cluster, &cluster);
                timers.new_services.follow(now, &self.snapshot, &cluster);
                self.unreported.cluster = true;
                self.configure(cluster);
                self.publish_node_names();
            }
            Input::View(view) => {
                timers.members(now, &self.snapshot, &self.plan, &view);
                self.sessions.connect_to_new_members(&self.snapshot.view, &view);
                self.prober.members(instant, &view);
                self.follow_departures(&view);
                self.follow_former_sessions(now, &view);
                self.snapshot.view = view;
                if !self.links.all().is_empty() && self.follow_witnesses() {
                    self.follow_links();
                }
            }
            Input::Host(host) => {
                let number = self.requests.max(self.snapshot.view.confirmed) + 1;
                let needs_confirmation = timers.follow_host(now, &self.snapshot, &host, number);
                timers.new_services.served(&host.newly_translated);
                // `pods_unreachable` is a separate input, which may be newer than `host`.
                let pods_unreachable = self.snapshot.host.pods_unreachable;
                self.snapshot.host = HostState { pods_unreachable, ..host };
                if needs_confirmation {
                    self.request_confirmation();
                }
            }
            Input::AddressSeen { vip, mac } => {
                let announced = self.plan.l2.iter().find(|announcement| announcement.vip == vip);
                let by = |node: &NodeName| self.snapshot.may_have_mac(node, mac);
                if !announced.is_some_and(|announcement| timers.announced(announcement.claim, by)) {
                    return;
                }
            }
            Input::Established(peers) => {
                self.established = peers;
                return self.publish();
            }
            Input::PodsUnreachable(unreachable) => self.snapshot.host.pods_unreachable = unreachable,
            Input::Stalled(number) => {
                self.request_confirmation();
                self.stalled = Some((self.requests, number));
                return;
            }
            Input::Departures(departures) => {
                timers.silent.set_departures(&departures, self.snapshot.options.move_after);
                return self.journal.set_departures(departures);
            }
            Input::FirstFrames(frames) => return self.complete_moves(frames),
            Input::Shutdown => return self.shut_down(now),
        }
        self.decide(now);
        self.probe_unknown_nodes(instant);
        self.follow_verdicts();
    }

    /// Handles the expiry of [`Node::next_deadline`] and plans again.
    pub fn handle_deadline(&mut self, now: Instant) {
        let now = self.begin(now);
        if self.sessions.next_deadline().is_some_and(|at| at <= now) {
            self.sessions.expire(now);
            self.outputs.extend(self.sessions.take_outputs());
        }
        match self.phase {
            Phase::Working => {
                self.log_expired_waits(now);
                self.timers.get_or_insert_with(|| Timers::new(now)).expire(now);
                self.decide(now);
                if self.reports.next_deadline().is_some_and(|at| at <= now) {
                    self.reports.expire(now);
                }
            }
            Phase::HandingOver { until } if until <= now => self.phase = Phase::Finished,
            Phase::HandingOver { .. } | Phase::Finished => {}
        }
    }

    /// Time at which to call [`Node::handle_deadline`].
    pub fn next_deadline(&self) -> Option<Instant> {
        let reports = self.reports.next_deadline().filter(|_| self.phase == Phase::Working);
        let kernel = self.kernel.next_deadline().filter(|_| self.phase == Phase::Working);
        let next = [self.next_time(), self.sessions.next_deadline(), kernel, reports].into_iter().flatten().min();
        Some(self.origin? + next?.elapsed())
    }

    /// The next planning deadline, in the time of this node. Records contain this deadline.
    pub fn next_time(&self) -> Option<Time> {
        match self.phase {
            Phase::Working => self.timers.as_ref()?.next_deadline(self.decided?),
            Phase::HandingOver { until } => Some(until),
            Phase::Finished => None,
        }
    }

    /// The phase of this node: working, handing over or finished.
    pub fn phase(&self) -> Phase {
        match (self.phase, self.sessions.ends_at()) {
            (Phase::Finished, Some(until)) => Phase::HandingOver { until },
            (phase, _) => phase,
        }
    }

    /// The links of this node.
    pub const fn links(&self) -> &LocalLinks {
        &self.links
    }

    /// The network of this node.
    pub const fn network(&self) -> &Arc<Network> {
        &self.network
    }

    /// Kernel settings that prevent or misdirect traffic.
    pub fn kernel_settings(&self) -> &[KernelSetting] {
        self.reports.kernel_settings()
    }

    /// Another host that answers for an address of this node, or has recently announced it.
    pub fn conflicting_host(&self, now: Time, vip: IpAddr) -> Option<ferrolb_l2::MacAddr> {
        let answering = self.links.layer2().in_use.iter().find(|other| other.vip == vip);
        if let Some(other) = answering {
            return Some(other.mac);
        }

        // Gossip has resolved the conflict with a node that has rejoined.
        let mac = self.conflicts.current(now, vip)?;
        (!l2_peers(&self.snapshot.view).members.contains(&mac)).then_some(mac)
    }

    /// The moves to this node.
    pub const fn journal(&self) -> &Journal {
        &self.journal
    }

    /// The BGP and BFD sessions.
    pub const fn sessions(&self) -> &Sessions {
        &self.sessions
    }

    /// `now` in the time of this node.
    pub fn time(&self, now: Instant) -> Time {
        Time::of(now, self.origin.unwrap_or(now))
    }

    /// The instant at which the time of this node begins; `None` before the first input.
    pub const fn origin(&self) -> Option<Instant> {
        self.origin
    }

    fn begin(&mut self, now: Instant) -> Time {
        Time::of(now, *self.origin.get_or_insert(now))
    }

    /// The next output to carry out. Reports come last.
    pub fn poll(&mut self) -> Option<Output> {
        self.outputs.pop_front().or_else(|| self.poll_report())
    }

    /// The queued outputs in the order of [`Node::poll`], without reports.
    pub fn outputs(&self) -> impl ExactSizeIterator<Item = &Output> {
        self.outputs.iter()
    }

    /// Everything that this node knows.
    pub fn snapshot(&self) -> &Snapshot {
        &self.snapshot
    }

    /// The last plan.
    pub fn plan(&self) -> &Arc<NodePlan> {
        &self.plan
    }

    /// The BGP peers with an Established session.
    pub fn established(&self) -> &BTreeMap<String, BgpFamilies> {
        &self.established
    }

    /// The problems of the newest configuration.
    pub fn problems(&self) -> &[Problem] {
        self.configuration.problems().unwrap_or_default()
    }

    /// The thing that this node waits for before it announces; `None`: it is ready.
    pub fn waits_for(&self) -> Option<&'static str> {
        if self.snapshot.config.is_none() {
            Some("a valid configuration")
        } else if self.snapshot.host.gossip_address_gone {
            Some("its gossip address, which is on no interface of the node")
        } else if self.snapshot.is_ready() {
            None
        } else {
            Some("other speakers to report which addresses they own")
        }
    }

    /// Whether the newest configuration is not in force.
    pub fn is_stale(&self) -> bool {
        self.configuration.is_stale()
    }

    fn decide(&mut self, now: Time) {
        self.suspend_waits_while_unplugged(now);
        let timers = self.timers.get_or_insert_with(|| Timers::new(now));
        timers.hold_down.update(now, &self.snapshot);
        self.snapshot.timers = timers.state(now);
        self.decided = Some(now);
        self.follow_impairments(now);
        self.publish();

        let timers = self.timers.get_or_insert_with(|| Timers::new(now));
        let mut next = replan(&self.snapshot, &mut self.ranks);
        // Gossip takes a new boot stamp after a stall in which the others have declared this node down.
        let boot = self.snapshot.view.me.boot;
        let stalled = self.stalled.is_some() || self.boot.replace(boot).is_some_and(|before| before != boot);
        if timers.update(now, &self.snapshot, (&self.plan, &next), stalled) {
            self.snapshot.timers = timers.state(now);
            // Free the first plan: with thousands of Services it takes a large part of the memory.
            drop(next);
            next = replan(&self.snapshot, &mut self.ranks);
        }
        timers.claimed(now, &self.snapshot, &next);
        next.bgp.share(&self.plan.bgp);
        if let Some(path) = &next.kernel.return_path {
            self.snapshot.return_gateways.clone_from(&path.earlier);
        }
        // Announcing comes first, so that conflicts with other hosts are detected while the claim is made.
        if *self.plan != next {
            self.journal.follow_plan(now, &self.snapshot, &self.plan, &next);
            self.plan = Arc::new(next);
            self.unreported.plan = true;
            self.outputs.push_back(Output::Plan(Arc::clone(&self.plan)));
        }
        self.sessions.plan(now, &self.snapshot, &self.plan);
        // Before the sessions change: their learned routes must stay in the kernel if another program takes over.
        self.update_kernel(now);
        self.outputs.extend(self.sessions.take_outputs());
        self.follow_mesh();
        let NodePlan { claims, releases, .. } = &*self.plan;
        if !claims.is_empty() {
            self.outputs.push_back(Output::Gossip(gossip::Input::Claim {
                vips: claims.clone(),
                view: Some(Arc::clone(&self.snapshot.view)),
            }));
        }
        if !releases.is_empty() {
            self.outputs.push_back(Output::Gossip(gossip::Input::Release(releases.clone())));
        }
        let confirmed = |request: u64| self.snapshot.is_ready() && self.snapshot.view.confirmed >= request;
        if let Some((_, stall)) = self.stalled.take_if(|(request, _)| confirmed(*request)) {
            self.outputs.push_back(Output::Confirmed(stall));
        }
        self.follow_first_frames();
    }

    fn complete_moves(&mut self, first_frames: BTreeMap<IpAddr, Time>) {
        for (address, at) in first_frames {
            if let Some(entry) = self.journal.complete(address, at) {
                self.outputs.push_back(Output::Moved(Arc::clone(&entry)));
                self.unreported.moves.push(entry);
            }
        }
    }

    fn request_confirmation(&mut self) {
        self.requests = self.requests.max(self.snapshot.view.confirmed) + 1;
        self.outputs.push_back(Output::Gossip(gossip::Input::Confirm(self.requests)));
    }
}

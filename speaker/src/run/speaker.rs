//! The main loop: passes events to the [`Node`](crate::Node), and carries out its outputs.

use std::collections::{BTreeMap, BTreeSet};
use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::{Duration, Instant};

use ferrolb_daemon::{Readiness, Watchdog};
use ferrolb_fib::links::Links;
use ferrolb_fib::plan::{Desired, Owner};
use ferrolb_fib::routes::{Gateway, OtherRoute, RouteCounts};
use ferrolb_gossip::{self as gossip, Handle as Gossip};
use ferrolb_l2::AddressClaim;
use ferrolb_l2::driver::{Handle as L2, ObservedState};
use ferrolb_source::Source;
use jiff::Timestamp;
use tokio::sync::{mpsc, watch};
use tokio::task::{JoinHandle, JoinSet};
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;

use super::args::{RunError, SpeakerArgs};
use super::avoidance::{self, AvoidanceThread};
use super::bgp::BgpSpeaker;
use super::check_thread::CheckThread;
use super::clock::{WallClock, now, sleep_until};
use super::control_plane::{self, Endpoint};
use super::daemon_set::DaemonSet;
use super::keys::Keys;
use super::leftovers::Leftovers;
use super::other_speakers::Registration;
use super::pod_network::PodNetworkThread;
use super::reachability;
use super::reports::Queue;
use super::rings::{RingInputs, RingThread};
use super::routes::Routes;
use super::stall;
use super::tables::TableThread;
use super::ticker::Ticker;
use crate::admin::PendingRequest;
use crate::checks::reachability::{Probe, ProbeResult};
use crate::faults::{FaultList, awaited_compat};
use crate::metrics::Metrics;
use crate::node::{Input, Node, Observation, Output, Phase};
use crate::plan::{NodePlan, TablePlan, l2_peers};
use crate::record::Recorder;

/// Update interval of metrics and faults. Also the longest time between two iterations of the main loop, on which the watchdog relies.
const TICK_INTERVAL: Duration = Duration::from_secs(1);
/// Interval in which free memory is returned. Announcements and writes free theirs long after their plan.
const TRIM_INTERVAL: Duration = Duration::from_secs(10);

/// The node and everything that it is connected to.
pub(super) struct Speaker {
    pub(super) args: SpeakerArgs,
    /// Tasks that run until addresses and routes are handed over.
    pub(super) io: TaskTracker,
    pub(super) node: Node,
    /// `None` without `--record`.
    pub(super) recorder: Option<Recorder>,
    pub(super) source: Source,
    pub(super) links: watch::Receiver<Arc<Links>>,
    pub(super) gateways: watch::Receiver<Arc<Vec<Gateway>>>,
    pub(super) gossip: Gossip,
    /// The gossip address of this node.
    pub(super) address: SocketAddr,
    pub(super) keys: watch::Receiver<Keys>,
    pub(super) l2: L2,
    pub(super) l2_status: watch::Receiver<Arc<ObservedState>>,
    /// Announcements of other hosts for addresses of this node.
    pub(super) addresses_seen: mpsc::Receiver<AddressClaim>,
    pub(super) bgp: BgpSpeaker,
    /// The task that closes the BGP sessions; `None` before the node orders that.
    pub(super) bgp_end: Option<JoinHandle<()>>,
    pub(super) routes: Routes,
    pub(super) avoidance: AvoidanceThread,
    pub(super) check_thread: CheckThread,
    /// The reason why the API server is not reached.
    pub(super) api_server_failure: watch::Receiver<Option<String>>,
    /// `None` with `--checks=off`.
    pub(super) registration: Option<Registration>,
    pub(super) rings: RingThread,
    pub(super) tables: TableThread,
    pub(super) leftovers: Leftovers,
    /// `None` without `--daemon-set`.
    pub(super) daemon_set: Option<DaemonSet>,
    /// `None` without `--cni-conf-dir`.
    pub(super) pod_network: Option<PodNetworkThread>,
    /// `None` unless this speaker announces the addresses of the API server.
    pub(super) endpoint: Option<Endpoint>,
    /// Those addresses, if another speaker on this node does.
    pub(super) api_addresses: watch::Receiver<Vec<IpAddr>>,
    /// Kernel routes that ferrolb did not install; `None` without `--compat`.
    pub(super) other_routes: Option<watch::Receiver<Arc<BTreeSet<OtherRoute>>>>,
    /// Whether the rules of Calico's Felix have been seen; `None` without `--compat`.
    pub(super) felix_rules: Option<watch::Receiver<bool>>,
    pub(super) requests: mpsc::Receiver<PendingRequest>,
    pub(super) reports: Queue,
    /// The running probes of other machines.
    pub(super) probes: JoinSet<(ProbeResult, Probe)>,
    pub(super) faults: FaultList,
    pub(super) metrics: Metrics,
    pub(super) ready: Readiness,
    pub(super) watchdog: Watchdog,
    pub(super) last: LastValues,
}

/// Values that were computed or sent last, to detect changes.
#[derive(Default)]
pub(super) struct LastValues {
    pub(super) clock: WallClock,
    /// Number of plans so far.
    pub(super) plans: u64,
    /// Gossip addresses of other nodes.
    seeds: Vec<SocketAddr>,
    /// Time from which the next tick updates the faults.
    pub(super) faults_due: Option<Instant>,
    /// The routes that this node installs besides the learned ones.
    pub(super) routes: Desired,
    tables: Option<Arc<TablePlan>>,
    pub(super) sockets: SocketReading,
    /// Time of the next update of each `CalicoNodeStatus`, by name.
    pub(super) answers: BTreeMap<String, Instant>,
}

/// The last reading of the sockets of other processes.
#[derive(Default)]
pub(super) struct SocketReading {
    pub(super) pause_until: Option<Instant>,
    pub(super) error: Option<std::io::Error>,
}

// === impl Speaker ===

impl Speaker {
    /// Runs the main loop until `shutdown`.
    pub(super) async fn run(&mut self, shutdown: &CancellationToken) -> Result<(), RunError> {
        let ticks = Ticker::new(TICK_INTERVAL).map_err(RunError::Thread)?;
        let trims = Ticker::new(TRIM_INTERVAL).map_err(RunError::Thread)?;
        let seeds = self.args.seeds(&self.source.cluster.borrow(), self.address);
        self.set_seeds(seeds).await?;
        self.update_checks();
        self.check_thread.first_result().await;

        let turns = stall::watch(&self.watchdog, &self.gossip, &self.l2, self.endpoint.is_some());
        self.begin().await?;
        self.tick();
        self.carry_out().await?;
        loop {
            turns.fetch_add(1, Ordering::Relaxed);
            self.set_avoidance();
            self.set_rings();
            self.check_thread.set_awaited(self.node.awaited_services());
            self.tables.set_network(self.node.network());
            let deadline = self.node.next_deadline();
            let next_probe = self.node.next_probe();
            tokio::select! {
                biased;
                () = shutdown.cancelled() => return Ok(()),
                changed = self.gossip.view.changed() => {
                    changed.map_err(|_closed| RunError::Ended("gossip"))?;
                    self.view_changed();
                }
                () = sleep_until(deadline), if deadline.is_some() => self.handle(None),
                changed = self.links.changed() => {
                    changed.map_err(|_closed| RunError::Ended("following links"))?;
                    self.observe_links();
                    self.check_control_plane_links().await?;
                }
                Ok(()) = self.gateways.changed() => self.observe_gateways(),
                changed = self.l2_status.changed() => {
                    changed.map_err(|_closed| RunError::Ended("ARP and NDP"))?;
                    self.observe_layer2();
                    self.deliver_addresses().await?;
                }
                () = control_plane::changed(&mut self.endpoint) => self.observe_control_plane().await?,
                Ok(()) = self.check_thread.report.changed() => self.observe_check_report(),
                Ok(()) = self.api_server_failure.changed() => self.observe_api_server(),
                Ok(()) = self.api_addresses.changed() => self.observe_api_addresses(),
                observed = self.bgp.changed() => self.sessions_changed(observed.map_err(RunError::Ended)?),
                Some(address) = self.rings.answers.recv() => self.node.ring_answered(now(), address),
                Some(Ok((result, probe))) = self.probes.join_next() => {
                    tracing::debug!(node = %probe.node, ip = %probe.address.ip(), ?result, "probed");
                    self.node.probed(now(), &probe, result);
                }
                () = sleep_until(next_probe), if next_probe.is_some() => self.send_probes(),
                Some(_) = next(&mut self.felix_rules) => self.observe_felix(),
                Some(routes) = next(&mut self.other_routes) => {
                    self.node.observe(now(), Observation::OtherRoutes(routes));
                }
                Ok(()) = self.routes.report.changed() => self.observe_routes(),
                changed = self.source.cluster.changed() => {
                    changed.map_err(|_closed| RunError::Ended("the source"))?;
                    self.cluster_changed().await?;
                }
                Ok(()) = self.keys.changed() => {
                    let keys = self.keys.borrow_and_update().clone();
                    if let Keys { ring: Some(keys), error: None } = keys {
                        self.send(gossip::Input::Keys(keys)).await?;
                    }
                }
                seen = self.addresses_seen.recv() => {
                    let seen = seen.ok_or(RunError::Ended("ARP and NDP"))?;
                    self.node.observe(now(), Observation::AddressSeen(seen));
                }
                Ok(()) = self.rings.state.changed() => self.observe_rings(),
                reports = self.reports.unwritten() => self.node.observe(now(), Observation::Unwritten(reports)),
                () = ticks.tick() => self.tick(),
                () = trims.tick() => ferrolb_daemon::trim_memory(),
                request = self.requests.recv() => {
                    let Some(request) = request else { return Ok(()) };
                    self.reply(request).await;
                }
            }
            self.carry_out().await?;
        }
    }

    /// Makes the first plan.
    async fn begin(&mut self) -> Result<(), RunError> {
        self.observe_check_report();
        self.observe_felix();
        self.observe_links();
        self.observe_layer2();
        self.observe_api_addresses();
        self.update_faults(false);
        self.carry_out().await?;

        // The members that have answered by now may serve better.
        self.view_changed();
        self.cluster_changed().await
    }

    /// Updates metrics, the state of the announcer's thread, the sockets of other daemons, `CalicoNodeStatus` objects, and faults.
    fn tick(&mut self) {
        self.last.clock.adjust();
        self.metrics.gossip(&self.gossip.counters());
        self.metrics.update_errors.inc_by(self.reports.lost());
        if let Some(report) = self.node.kernel_report().filter(|report| report.plan.owner != Owner::Unknown) {
            let RouteCounts { installed, stale, refused } = report.counts;
            let counts = [("installed", installed), ("stale", stale), ("refused", refused)];
            self.metrics.routes(counts, self.node.mesh_sessions());
            self.metrics.nodes_without_route(&self.node.nodes_without_route());
        }
        let hangs = self.watchdog.is_stalled(stall::L2_ANNOUNCER);
        self.node.observe(now(), Observation::Layer2Hangs(hangs));
        self.update_checks();
        self.observe_links_to_peers();
        self.observe_macvlans();
        self.poll_other_sockets();
        self.answer_status_requests();
        self.update_faults(false);
    }

    /// Passes an input to the node (`None`: its deadline has expired), through the recorder if there is one.
    pub(super) fn handle(&mut self, input: Option<Input>) {
        match (&mut self.recorder, input) {
            (Some(recorder), input) => recorder.handle(&mut self.node, now(), input, Timestamp::now),
            (None, Some(input)) => self.node.handle(now(), input),
            (None, None) => self.node.handle_deadline(now()),
        }
    }

    async fn send(&self, input: gossip::Input<'static>) -> Result<(), RunError> {
        self.gossip.send(input).await.map_err(|_stopped| RunError::Ended("gossip"))
    }

    /// Carries out the outputs of the node; those for BGP even if gossip has stopped. Status comes last.
    pub(super) async fn carry_out(&mut self) -> Result<(), RunError> {
        let (mut latest, mut gossip) = (None, Ok(()));
        while let Some(output) = self.node.poll() {
            match output {
                Output::Plan(plan) => {
                    self.deliver_addresses().await?;
                    self.l2.announce(plan.announcements());
                    self.leftovers.set(&plan);
                    latest = Some(plan);
                }
                Output::Gossip(input) => {
                    if let gossip::Input::Claim { vips, .. } = &input {
                        let first = vips.first().map(tracing::field::display);
                        tracing::info!(addresses = vips.len(), first, "claiming addresses");
                        tracing::debug!(?vips, "claiming addresses");
                    }
                    gossip = gossip.and(self.send(input).await);
                }
                Output::Confirmed(stall) => {
                    tracing::info!(stall, "claims confirmed after a stall of the process");
                    self.l2.confirm(stall);
                }
                Output::Bgp(command) => self.change_bgp(command)?,
                Output::KernelRoutes(routes) => {
                    self.last.routes = routes;
                    self.set_routes();
                }
                Output::Interfaces(interfaces) => self.l2.interfaces(interfaces),
                Output::LinkChecks(checks) => self.l2.checks(checks),
                Output::Report(report) => self.reports.push(report),
                Output::Moved(entry) => self.metrics.moved(&entry),
                Output::Handle(input) => self.handle(Some(input)),
            }
        }
        gossip?;
        if self.node.phase() != Phase::Working {
            return Ok(());
        }
        if let Some(plan) = latest {
            self.plan_changed(&plan);
        }
        match self.awaited() {
            Some(awaited) => self.ready.wait_for(&awaited),
            None => self.ready.set(true),
        }
        self.check_address()
    }

    /// What the speaker waits for before it is ready.
    fn awaited(&self) -> Option<String> {
        if let Keys { ring: None, error: Some(error) } = &*self.keys.borrow() {
            return Some(format!("the gossip encryption key: {error}"));
        }
        let compat = awaited_compat(self.node.snapshot(), self.args.compat.is_some());
        let awaited = self.node.waits_for().or(compat).or_else(|| self.awaited_felix());
        awaited.map(str::to_owned).or_else(|| self.node.awaited_reference()).or_else(|| self.node.awaited_sessions())
    }

    /// Fails if the node was renumbered. A speaker cannot change its gossip address: if it is isolated there and other members look for it
    /// at the node's new address, only a restart helps. If the node has no new address, the old one may come back.
    fn check_address(&self) -> Result<(), RunError> {
        let snapshot = self.node.snapshot();
        let alone = snapshot.view.members.len() <= 1 && snapshot.cluster.nodes.len() > 1;
        if !alone && !snapshot.host.gossip_address_gone {
            return Ok(());
        }
        let (before, now) = (self.address, self.args.gossip_address(&snapshot.cluster).unwrap_or(self.address));
        let (before, now) = (before.ip(), now.ip());
        let usable = before.is_ipv4() == now.is_ipv4() && !self.node.links().is_gone(now);
        if now != before && usable { Err(RunError::Renumbered { before, now }) } else { Ok(()) }
    }

    fn set_avoidance(&self) {
        self.avoidance.set(avoidance::AvoidanceInputs {
            is_ready: self.node.snapshot().view.ready,
            outages: self.node.outages(),
            cluster: Arc::clone(&self.node.snapshot().cluster),
            tables: Arc::clone(&self.node.plan().tables),
            network: Arc::clone(self.node.network()),
        });
    }

    fn set_rings(&self) {
        let snapshot = self.node.snapshot();
        self.rings.set(RingInputs {
            view: Arc::clone(&snapshot.view),
            cluster: Arc::clone(&snapshot.cluster),
            plan: Arc::clone(self.node.plan()),
            network: Arc::clone(self.node.network()),
        });
    }

    fn observe_api_addresses(&mut self) {
        let addresses = self.api_addresses.borrow_and_update().clone();
        self.node.observe(now(), Observation::ControlPlaneAddresses(addresses));
    }

    fn observe_routes(&mut self) {
        if let Some(report) = self.routes.report.borrow_and_update().clone() {
            self.node.observe(now(), Observation::KernelRoutes(report));
        }
    }

    fn observe_rings(&mut self) {
        let mut facts = self.rings.state.borrow_and_update().as_ref().ok().map(|status| status.facts.clone());
        if let Some(facts) = &mut facts {
            facts.reaches_all &= self.rings.certain_state().is_ok();
        }
        self.node.observe(now(), Observation::Rings(facts));
    }

    fn plan_changed(&mut self, plan: &NodePlan) {
        self.last.plans += 1;
        if let Some(pod_network) = &self.pod_network {
            pod_network.set(&plan.pod_network);
        }
        if self.last.tables.replace(Arc::clone(&plan.tables)).as_ref() != Some(&plan.tables) {
            let mut tables = Arc::clone(&plan.tables);
            if self.leftovers.spares(tables.return_path.as_ref()) {
                Arc::make_mut(&mut tables).return_path = None;
            }
            self.tables.set(tables);
        }

        self.l2.watch(plan.on_link(&self.node.snapshot().host));
        self.set_plan_metrics();
    }

    fn set_plan_metrics(&self) {
        let Self { node, metrics, args, .. } = self;
        metrics.plan(&args.node_name, node.plan(), node.snapshot().config.is_some(), node.is_stale());
    }

    fn send_probes(&mut self) {
        for probe in self.node.poll_probes(now()) {
            self.probes.spawn(async move { (reachability::probe(&probe).await, probe) });
        }
    }

    fn view_changed(&mut self) {
        let view = Arc::clone(&self.gossip.view.borrow_and_update());
        self.metrics.view(&view);
        self.l2.peers(l2_peers(&view));
        self.handle(Some(Input::View(view)));
        // Before the addresses of a lost member are announced.
        self.set_avoidance();
    }

    async fn cluster_changed(&mut self) -> Result<(), RunError> {
        let cluster = self.args.allowed_part(&self.source.cluster.borrow_and_update());
        self.metrics.updates.inc();
        let seeds = self.args.seeds(&cluster, self.address);
        // Another daemon has to be known before the first attempt to connect.
        if cluster.resources != self.node.snapshot().cluster.resources {
            self.observe_other_sockets(&cluster);
            self.carry_out().await?;
        }
        self.handle(Some(Input::Cluster(cluster)));
        // Announcements do not wait for the rest.
        self.carry_out().await?;
        self.set_plan_metrics();
        self.set_seeds(seeds).await
    }

    pub(super) async fn set_seeds(&mut self, seeds: Vec<SocketAddr>) -> Result<(), RunError> {
        if self.last.seeds != seeds {
            self.send(gossip::Input::Seeds(seeds.clone())).await?;
            self.last.seeds = seeds;
        }
        Ok(())
    }
}

/// The next value; `None`: there are no more.
async fn next<T: Clone>(values: &mut Option<watch::Receiver<T>>) -> Option<T> {
    let values = values.as_mut()?;
    values.changed().await.ok()?;
    Some(values.borrow_and_update().clone())
}

//! The thread that runs [`Rings`] on the kernel.

use std::collections::BTreeMap;
use std::convert::Infallible;
use std::future::pending;
use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;
use std::time::{Duration, Instant};

use ferrolb_fib::links::Links;
use ferrolb_fib::routes::Gateway;
use ferrolb_gossip::View;
use ferrolb_netfilter::driver::Conntrack;
use ferrolb_source::{Cluster, Location};
use tokio::sync::{oneshot, watch};

use super::data_plane::DataPlane;
use super::kernel::{Event, Kernel, failed};
use crate::excluded_interfaces::ExcludedInterfaces;
use crate::metrics::RingMetrics;
use crate::plan::NodePlan;
use crate::rings::{Input, LocalNode, Obstacle, Output, Rings, Spec, Status};
use crate::run::host::has_net_admin;
use crate::run::{SpeakerArgs, now, sleep_until};

/// Interval in which data plane and tunnel are checked and the counters are read; also the pause after an obstacle.
const CHECK_INTERVAL: Duration = Duration::from_secs(5);
/// Least time between two repairs, so that a program that keeps deleting the tables takes no processor.
const REPAIR_PAUSE: Duration = Duration::from_millis(100);

/// The state of the rings, or the reason why there are none.
pub(in crate::run) type State = Result<Arc<Status>, Obstacle>;

/// What does not change while the speaker runs.
#[derive(Debug)]
pub(in crate::run) struct Settings {
    is_enabled: bool,
    is_plain_host: bool,
    gossip: SocketAddr,
    tunnel_port: Option<u16>,
    excluded: ExcludedInterfaces,
    metrics: RingMetrics,
}

/// What the speaker knows. The thread derives the [`Spec`] itself, since that takes time.
#[derive(Debug, Clone)]
pub(in crate::run) struct Knowledge {
    pub(in crate::run) view: Arc<View>,
    pub(in crate::run) cluster: Arc<Cluster>,
    pub(in crate::run) plan: Arc<NodePlan>,
    pub(in crate::run) links: Arc<Links>,
    pub(in crate::run) gateways: Arc<Vec<Gateway>>,
}

/// The state of the thread.
pub(super) struct Worker {
    settings: Settings,
    knowledge: watch::Receiver<Option<Knowledge>>,
    state: watch::Sender<State>,
    links: Arc<Links>,
    /// The last one that had the gossip address.
    local: Option<LocalNode>,
    data_plane: DataPlane,
}

/// A running reading of conntrack.
struct Reading {
    conntrack: Conntrack,
    counts: BTreeMap<IpAddr, u64>,
    began: Instant,
}

// === impl Settings ===

impl Settings {
    pub(in crate::run) fn new(
        args: &SpeakerArgs,
        gossip: SocketAddr,
        excluded: ExcludedInterfaces,
        metrics: RingMetrics,
    ) -> Self {
        let is_plain_host = !matches!(args.source.parse(), Ok(Location::Kubernetes));
        Self {
            is_enabled: args.keep_connections,
            is_plain_host,
            gossip,
            tunnel_port: args.tunnel_port,
            excluded,
            metrics,
        }
    }
}

// === impl Knowledge ===

impl Knowledge {
    /// Whether the spec is the same. A change of the cluster matters only through the plan.
    pub(super) fn is_same(&self, other: &Self) -> bool {
        Arc::ptr_eq(&self.view, &other.view)
            && Arc::ptr_eq(&self.plan, &other.plan)
            && Arc::ptr_eq(&self.links, &other.links)
            && Arc::ptr_eq(&self.gateways, &other.gateways)
    }
}

// === impl Worker ===

impl Worker {
    pub(super) fn new(
        settings: Settings,
        knowledge: watch::Receiver<Option<Knowledge>>,
        state: watch::Sender<State>,
    ) -> Self {
        let data_plane = DataPlane::new(settings.is_plain_host);
        Self { settings, knowledge, state, links: Arc::default(), local: None, data_plane }
    }

    /// Runs until the speaker asks for the removal of the rules, or drops its handle.
    pub(super) async fn run(mut self, removal: oneshot::Receiver<()>) {
        tokio::select! {
            () = self.keep_connections() => {}
            asked = removal => if asked.is_err() { return },
        }
        self.clear();
    }

    /// Runs the rings whenever nothing is in the way. Returns if something always will be.
    async fn keep_connections(&mut self) {
        if !self.settings.is_enabled {
            self.publish(Err(Obstacle::TurnedOff));
            // Only a speaker that has got the gossip port may remove rules. They may be those of one that runs.
            self.next_spec().await;
            return;
        }
        if !has_net_admin() {
            self.publish(Err(Obstacle::NoCapability));
            return;
        }

        loop {
            let Err(obstacle) = self.run_rings().await;
            self.publish(Err(obstacle));
            self.clear();
            tokio::time::sleep(CHECK_INTERVAL).await;
            self.knowledge.mark_changed();
        }
    }

    async fn run_rings(&mut self) -> Result<Infallible, Obstacle> {
        let spec = self.next_spec().await;
        self.data_plane.check(&self.links, &spec.local)?;
        let mut kernel = Kernel::open(spec.instance())?;
        // Before any rule is written, or a kernel that cannot list its connections would get and lose them again and again.
        Reading::start()?.read_slice(&spec)?;

        let mut rings = Rings::new(now(), spec, kernel.has_rules());
        let mut reading = None;
        let mut next_check = now() + CHECK_INTERVAL;
        let mut next_repair = now();
        let mut needs_repair = false;
        loop {
            while let Some(output) = rings.poll() {
                match output {
                    Output::Kernel(rules, tunnel) => kernel.set(rules, tunnel)?,
                    Output::Probe(source, next_hop) => kernel.send_probe(source, next_hop, rings.spec().local.link_mtu),
                    Output::ReadConntrack => reading = Some(Reading::start()?),
                    Output::Status(status) => self.publish(Ok(status)),
                }
            }

            // Answers come before deadlines, so that a busy machine takes no node for silent.
            tokio::select! {
                biased;
                event = kernel.event() => match event {
                    Event::Answer(next_hop, answer) => rings.handle(now(), Input::Answer(next_hop, answer)),
                    Event::TableChanged => {
                        tracing::warn!("another program has changed the speaker's nftables tables; restoring them");
                        needs_repair = true;
                    }
                },
                () = sleep_until(Some(next_repair)), if needs_repair => {
                    kernel.write_all()?;
                    needs_repair = false;
                    next_repair = now() + REPAIR_PAUSE;
                }
                () = sleep_until(Some(rings.next_deadline())) => rings.handle_deadline(now()),
                () = sleep_until(Some(next_check)) => {
                    self.data_plane.check(&self.links, &rings.spec().local)?;
                    kernel.refresh_tunnel();
                    self.settings.metrics.passed.inc_by(kernel.take_packets());
                    next_check = now() + CHECK_INTERVAL;
                }
                spec = self.next_spec() => {
                    needs_repair |= kernel.lacks_device(&self.links);
                    rings.handle(now(), Input::Spec(Box::new(spec)));
                }
                () = tokio::task::yield_now(), if reading.is_some() => {}
            }

            if let Some(mut running) = reading.take() {
                if running.read_slice(rings.spec())? {
                    reading = Some(running);
                } else {
                    rings.handle(now(), Input::Connections(running.counts, now() - running.began));
                }
            }
        }
    }

    /// Waits for the next spec. May be cancelled.
    async fn next_spec(&mut self) -> Spec {
        while self.knowledge.changed().await.is_ok() {
            let knowledge = self.knowledge.borrow_and_update().clone();
            let Some(Knowledge { view, cluster, plan, links, gateways }) = knowledge else { continue };

            let Settings { gossip, tunnel_port, ref excluded, .. } = self.settings;
            let internal_ips = cluster.nodes.get(view.me.name.as_str()).map_or(&[][..], |node| &node.internal_ips);
            if let Some(local) =
                LocalNode::new(gossip.ip(), internal_ips, &links, &gateways, |name| excluded.contains(name))
            {
                self.local = Some(LocalNode { tunnel_port, ..local });
            }
            self.links = links;
            if let Some(local) = self.local.clone() {
                return Spec::new(view, &cluster, &plan, local);
            }
        }
        pending().await
    }

    fn publish(&self, state: State) {
        if *self.state.borrow() == state {
            return;
        }
        match &state {
            Err(Obstacle::TurnedOff) => {}
            // At a boot, kube-proxy may only be later than the speaker.
            Err(reason @ Obstacle::UnknownDataPlane) => tracing::info!(%reason, "connections are not kept"),
            Err(reason) => tracing::warn!(%reason, "connections are reset when an address moves"),
            Ok(_) if self.state.borrow().is_err() => tracing::info!("connections are kept when an address moves"),
            Ok(_) => {}
        }
        self.settings.metrics.set(state.as_deref().ok());
        self.state.send_modify(|published| *published = state);
    }

    fn clear(&self) {
        if has_net_admin()
            && let Err(error) = Kernel::clear(self.settings.gossip.port())
        {
            tracing::debug!(%error, "packet rules could not be removed");
        }
    }
}

// === impl Reading ===

impl Reading {
    fn start() -> Result<Self, Obstacle> {
        let began = now();
        Ok(Self { conntrack: Conntrack::dump().map_err(failed("read conntrack"))?, counts: BTreeMap::new(), began })
    }

    /// Counts the next entries. Returns whether more follow.
    fn read_slice(&mut self, spec: &Spec) -> Result<bool, Obstacle> {
        let has_more = self.conntrack.read_slice(|connection| {
            if spec.counts(&connection) {
                *self.counts.entry(connection.destination).or_default() += 1;
            }
        });
        has_more.map_err(failed("read conntrack (module nf_conntrack_netlink)"))
    }
}

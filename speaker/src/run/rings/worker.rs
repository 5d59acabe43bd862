//! The thread that runs [`Rings`] on the kernel.

use std::convert::Infallible;
use std::future::pending;
use std::net::IpAddr;
use std::pin::pin;
use std::sync::Arc;
use std::task::{Context, Poll, Waker};
use std::time::Duration;

use ferrolb_fib::driver::neighbour_mac;
use ferrolb_fib::links::Links;
use ferrolb_gossip::View;
use ferrolb_netfilter::probe::Answer;
use ferrolb_netfilter::ring::NextHop;
use ferrolb_source::{Cluster, Location};
use tokio::sync::{mpsc, watch};

use super::kernel::{Kernel, Writers};
use super::reading::Reading;
use crate::metrics::RingMetrics;
use crate::network::{LocalNode, Network, Obstacle};
use crate::plan::NodePlan;
use crate::rings::{Input, Output, Rings, Spec, StaleEntries, Status};
use crate::run::args::SpeakerArgs;
use crate::run::clock::{now, sleep_until};
use crate::run::data_plane::{DataPlaneState, check_reverse_path, permits_rules};
use crate::run::host::has_net_admin;

/// Interval in which data plane and tunnel are checked and the counters are read; also the pause after an obstacle.
const CHECK_INTERVAL: Duration = Duration::from_secs(5);
/// Time until a deleted device is made again, so that a program that keeps deleting it takes no processor.
const REPAIR_PAUSE: Duration = Duration::from_millis(100);

/// The state of the rings, or the reason why there are none.
pub(in crate::run) type State = Result<Arc<Status>, Obstacle>;

/// What does not change while the speaker runs.
#[derive(Debug)]
pub(in crate::run) struct Settings {
    is_enabled: bool,
    is_plain_host: bool,
    tunnel_port: Option<u16>,
    pub(super) data_plane: DataPlaneState,
    metrics: RingMetrics,
}

/// What the speaker knows. The thread derives the [`Spec`] itself, since that takes time.
#[derive(Debug, Clone)]
pub(in crate::run) struct RingInputs {
    pub(in crate::run) view: Arc<View>,
    pub(in crate::run) cluster: Arc<Cluster>,
    pub(in crate::run) plan: Arc<NodePlan>,
    pub(in crate::run) network: Arc<Network>,
}

/// The state of the thread.
pub(super) struct Worker {
    settings: Settings,
    inputs: watch::Receiver<Option<RingInputs>>,
    writers: Writers,
    answers: mpsc::Sender<IpAddr>,
    pub(super) state: watch::Sender<State>,
    pub(super) failure: watch::Sender<Option<Obstacle>>,
    links: Arc<Links>,
}

// === impl Settings ===

impl Settings {
    pub(in crate::run) fn new(args: &SpeakerArgs, data_plane: DataPlaneState, metrics: RingMetrics) -> Self {
        let is_plain_host = !matches!(args.source.parse(), Ok(Location::Kubernetes));
        Self { is_enabled: args.keep_connections, is_plain_host, tunnel_port: args.tunnel_port, data_plane, metrics }
    }
}

// === impl RingInputs ===

impl RingInputs {
    /// Whether the spec is the same. A change of the cluster matters only through the plan, unless half of the nodes are lost
    /// or a Node is deleted.
    pub(super) fn is_same(&self, other: &Self) -> bool {
        Arc::ptr_eq(&self.view, &other.view)
            && (self.view.lost.len() < self.view.members.len() || Arc::ptr_eq(&self.cluster, &other.cluster))
            && self.cluster.nodes.len() == other.cluster.nodes.len()
            && Arc::ptr_eq(&self.plan, &other.plan)
            && Arc::ptr_eq(&self.network, &other.network)
    }
}

// === impl Worker ===

impl Worker {
    pub(super) fn new(
        settings: Settings,
        writers: Writers,
        inputs: watch::Receiver<Option<RingInputs>>,
        answers: mpsc::Sender<IpAddr>,
    ) -> Self {
        Self {
            settings,
            writers,
            answers,
            inputs,
            state: watch::Sender::new(Err(Obstacle::Starting)),
            failure: watch::Sender::new(None),
            links: Arc::default(),
        }
    }

    /// Runs the rings whenever nothing is in the way. Returns if something always will be.
    pub(super) async fn run(mut self) {
        if !self.settings.is_enabled {
            self.publish(Err(Obstacle::TurnedOff));
            // Only a speaker that has got the gossip port may remove rules. They may be those of one that runs.
            self.next_spec().await;
            self.writers.clear().await.ok();
            return;
        }
        if !has_net_admin() {
            return self.publish(Err(Obstacle::NoCapability));
        }

        self.writers.write(None).await.ok();
        self.settings.data_plane.wait_for(|found| *found != Err(Obstacle::Starting)).await.ok();
        loop {
            let Err(obstacle) = self.run_rings().await;
            // Only rules that do harm are removed. After an error, those of an earlier process still serve.
            let is_failure = matches!(obstacle, Obstacle::Failed(..));
            self.publish(Err(obstacle));
            self.failure.send_replace(None);
            if is_failure {
                self.writers.write(None).await.ok();
            } else {
                self.writers.clear().await.ok();
            }

            tokio::time::sleep(CHECK_INTERVAL).await;
            self.inputs.mark_changed();
        }
    }

    async fn run_rings(&mut self) -> Result<Infallible, Obstacle> {
        let spec = self.next_spec().await;
        self.suits_rings(&spec.local)?;
        let mut kernel = Kernel::open(spec.instance(), self.writers.clone())?;

        let mut has_rules = kernel.has_rules();
        let mut rings = Rings::new(now(), spec, has_rules);
        // A kernel that cannot list its connections is reported before the first move.
        let mut reading = self.read(&rings).and_then(|mut first| first.read_slice(rings.spec())).map(|()| None);
        let mut next_check = now() + CHECK_INTERVAL;
        loop {
            while let Some(output) = rings.poll() {
                match output {
                    Output::Kernel(rules, tunnel) => {
                        kernel.set(rules, tunnel).await;
                        if let Some(failure) = kernel.failure.take_if(|_| !has_rules) {
                            return Err(failure);
                        }
                        has_rules = true;
                    }
                    Output::Probe(source, next_hop) => kernel.send_probe(source, next_hop, rings.spec().local.link_mtu),
                    Output::ReadConntrack => reading = self.read(&rings).map(Some),
                    Output::Status(status) => self.publish(Ok(status)),
                }
            }
            let taken_port = kernel.taken_port.as_ref().map(|(_, obstacle)| obstacle);
            self.failure.send_replace(kernel.failure.as_ref().or(taken_port).or(reading.as_ref().err()).cloned());

            // With a node that publishes no port, all nodes use the direct paths.
            let tunnel_port = self.settings.tunnel_port.filter(|_| taken_port.is_none());
            if tunnel_port != rings.spec().local.tunnel_port {
                self.inputs.mark_changed();
            }

            // Answers come before deadlines, so that a busy machine takes no node for silent.
            let deadline = rings.next_deadline();
            tokio::select! {
                biased;
                (next_hop, answer) = kernel.probes.receive() => {
                    self.answered(&mut rings, next_hop, answer);
                    // Each answer may change all rings, so those that wait share one transaction.
                    while let Poll::Ready((next_hop, answer)) = poll_once(kernel.probes.receive()) {
                        self.answered(&mut rings, next_hop, answer);
                    }
                }
                () = sleep_until(deadline), if deadline.is_some() => rings.handle_deadline(now()),
                () = sleep_until(Some(next_check)) => {
                    self.suits_rings(&rings.spec().local)?;
                    kernel.repair().await;
                    reading = reading.or_else(|_| self.read(&rings).map(Some));
                    kernel.count_packets(&self.settings.metrics);
                    next_check = now() + CHECK_INTERVAL;
                }
                mut spec = self.next_spec() => {
                    spec.local.tunnel_port = tunnel_port;
                    if kernel.lacks_device(&self.links) {
                        next_check = next_check.min(now() + REPAIR_PAUSE);
                    }
                    rings.handle(now(), Input::Spec(Box::new(spec)));
                }
                () = tokio::task::yield_now(), if matches!(reading, Ok(Some(_))) => {}
            }

            if let Ok(Some(running)) = reading {
                reading = running.advance(&mut rings);
            }
        }
    }

    /// Starts a reading of conntrack. The endpoints may be newer than the spec, which does not depend on them.
    fn read(&self, rings: &Rings) -> Result<Reading, Obstacle> {
        let cluster = self.inputs.borrow().as_ref().map_or_default(|inputs| Arc::clone(&inputs.cluster));
        Reading::start(StaleEntries::new(rings.spec(), &cluster))
    }

    fn suits_rings(&self, local: &LocalNode) -> Result<(), Obstacle> {
        match permits_rules(&self.settings.data_plane.borrow()) {
            Err(obstacle) if obstacle != Obstacle::UnknownDataPlane || !self.settings.is_plain_host => Err(obstacle),
            Ok(()) | Err(_) => check_reverse_path(&self.links, local),
        }
    }

    fn answered(&self, rings: &mut Rings, next_hop: NextHop, answer: Answer) {
        if rings.spec().view.members.values().all(|member| member.addr.ip() != next_hop.address) {
            self.answers.try_send(next_hop.address).ok();
        }
        rings.handle(now(), Input::Answer(next_hop, answer));

        if !next_hop.in_tunnel
            && let Some(mac) = neighbour_mac(rings.spec().local.index, next_hop.address)
        {
            rings.handle(now(), Input::Neighbour(next_hop, mac));
        }
    }

    /// Waits for the next spec. May be cancelled.
    async fn next_spec(&mut self) -> Spec {
        while self.inputs.changed().await.is_ok() {
            let inputs = self.inputs.borrow_and_update().clone();
            let Some(RingInputs { view, cluster, plan, network }) = inputs else { continue };
            self.links = Arc::clone(&network.links);
            if let Some(local) = network.local.clone() {
                let local = LocalNode { tunnel_port: self.settings.tunnel_port, ..local };
                return Spec::new(view, &cluster, &plan, local);
            }
        }
        pending().await
    }

    fn publish(&self, state: State) {
        if *self.state.borrow() == state {
            return;
        }
        // The list of faults logs the obstacles.
        if state.is_ok() && self.state.borrow().is_err() {
            tracing::info!("connections are kept when an address moves");
        }
        self.settings.metrics.set(state.as_deref().ok());
        self.state.send_modify(|published| *published = state);
    }
}

fn poll_once<T>(future: impl Future<Output = T>) -> Poll<T> {
    pin!(future).poll(&mut Context::from_waker(Waker::noop()))
}

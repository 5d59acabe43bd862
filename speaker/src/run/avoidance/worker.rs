//! The thread that carries out an [`Avoidance`] on the kernel.

use std::collections::BTreeMap;
use std::io;
use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;
use std::time::{Duration, Instant};

use ferrolb_gossip::NodeName;
use ferrolb_netfilter::dead_endpoints::{ARRIVED_CHAIN, RESET_CHAIN, Rules, SENT_CHAIN, TABLE};
use ferrolb_netfilter::reconciler::{Desired, Lifetime};
use ferrolb_netfilter::table::{Family, Tables};
use ferrolb_source::{Cluster, Location};
use socket2::{Domain, Socket, Type};
use tokio::sync::watch;
use tokio::task::{AbortHandle, JoinSet};

use super::repeater::{self, Redirector};
use super::repeats::Repeats;
use super::udp_flows;
use crate::faults::AvoidanceState;
use crate::metrics::AvoidanceMetrics;
use crate::network::{Network, Obstacle};
use crate::plan::{Avoidance, AvoidanceScope, Options, Outage, TablePlan, table_name};
use crate::run::args::SpeakerArgs;
use crate::run::clock::{now, sleep_until};
use crate::run::veth_pair::{VethPair, VethState};

use crate::run::resets::{self, Cause, Resets};
use crate::run::tables::{ChainCounter, TableThread};

/// Interval in which modules and routes are checked.
const CHECK_INTERVAL: Duration = Duration::from_secs(5);
/// Interval in which the counters are read during an outage.
const COUNT_INTERVAL: Duration = Duration::from_millis(100);
/// Time for the first probes, during which the table of a killed process stays.
const FIRST_PROBES: Duration = Duration::from_secs(2);

/// What the speaker knows. The thread finds the endpoints itself, so that no takeover waits for that.
#[derive(Debug, Clone, Default)]
pub(in crate::run) struct AvoidanceInputs {
    pub(in crate::run) is_ready: bool,
    pub(in crate::run) outages: BTreeMap<NodeName, Outage>,
    pub(in crate::run) cluster: Arc<Cluster>,
    pub(in crate::run) tables: Arc<TablePlan>,
    pub(in crate::run) network: Arc<Network>,
}

/// The state of the thread.
pub(super) struct Worker {
    me: NodeName,
    options: Options,
    is_plain_host: bool,
    gossip: SocketAddr,
    tables: TableThread,
    metrics: AvoidanceMetrics,
    pub(super) resets: Resets,
    pub(super) state: watch::Sender<AvoidanceState>,
    veth: watch::Receiver<VethState>,
    pair: Result<VethPair, Obstacle>,
    repeater: Result<Redirector, Obstacle>,
    /// The interfaces at which packets can be repeated.
    interfaces: BTreeMap<u32, String>,
    /// The last check of those.
    checked: Instant,
    ready_since: Option<Instant>,
    /// `None`: the kernel may have the tables of an earlier process.
    written: Option<Arc<Tables>>,
    /// For each family: the sent and the arrived packets, and what follows from them.
    repeats: BTreeMap<Family, (ChainCounter, ChainCounter, Repeats)>,
    /// For each family: the segments that the table has answered with a reset.
    reset_segments: BTreeMap<Family, ChainCounter>,
    /// The tasks that end connections.
    endings: JoinSet<io::Result<()>>,
    /// The one of them that waits for UDP clients to send.
    udp_flows: Option<AbortHandle>,
}

impl Worker {
    pub(super) fn new(
        args: &SpeakerArgs,
        gossip: SocketAddr,
        tables: TableThread,
        metrics: AvoidanceMetrics,
        veth: watch::Receiver<VethState>,
    ) -> Self {
        let repeats = || (ChainCounter::new(SENT_CHAIN), ChainCounter::new(ARRIVED_CHAIN), Repeats::default());
        let state = AvoidanceState { is_requested: args.avoid_endpoints.is_some(), ..AvoidanceState::default() };
        Self {
            me: args.node_name.as_str().into(),
            options: args.options(),
            is_plain_host: !matches!(args.source.parse(), Ok(Location::Kubernetes)),
            resets: Resets::new(gossip.port(), tables.clone(), metrics.reset.clone()),
            gossip,
            tables,
            metrics,
            state: watch::Sender::new(state),
            veth,
            pair: Err(Obstacle::Starting),
            repeater: Err(Obstacle::Starting),
            interfaces: BTreeMap::new(),
            checked: now(),
            ready_since: None,
            written: None,
            repeats: Family::ALL.map(|family| (family, repeats())).into(),
            reset_segments: BTreeMap::new(),
            endings: JoinSet::new(),
            udp_flows: None,
        }
    }

    /// Runs until the speaker drops its handle.
    pub(super) async fn run(mut self, mut inputs: watch::Receiver<AvoidanceInputs>) {
        self.resets.clear().await.ok();
        let mut is_running = self.options.avoid_endpoints != AvoidanceScope::None
            && inputs.wait_for(|known| !known.network.links.is_empty()).await.is_ok();
        while is_running {
            let known = inputs.borrow_and_update().clone();
            // The check may restore filters. A packet that then arrives must not hide the loss, so the counters are read first.
            self.count();
            self.check(&known);
            let began = now();
            self.apply(known).await;
            let next_check = now() + CHECK_INTERVAL;
            let next_reset = self.state.borrow().avoidance.next_deadline(began).unwrap_or(next_check);
            is_running = self.wait(&mut inputs, next_check.min(next_reset)).await;
        }

        self.write(Tables::new()).await.ok();
    }

    /// Waits until the table may have to change. Returns `false` if the speaker has ended.
    async fn wait(&mut self, inputs: &mut watch::Receiver<AvoidanceInputs>, next_check: Instant) -> bool {
        loop {
            let has_table = self.written.as_ref().is_some_and(|tables| !tables.is_empty());
            tokio::select! {
                changed = inputs.changed() => return changed.is_ok(),
                Ok(()) = self.veth.changed() => return true,
                () = sleep_until(Some(next_check)) => return true,
                () = tokio::time::sleep(COUNT_INTERVAL), if has_table => if self.count() { return true },
                Some(Ok(result)) = self.endings.join_next() => {
                    self.state.send_modify(|state| state.reset_error = result.err().map(|error| error.to_string()));
                }
            }
        }
    }

    /// Follows the veth pair and the interfaces.
    fn check(&mut self, known: &AvoidanceInputs) {
        if known.is_ready {
            self.ready_since.get_or_insert_with(now);
        }

        let pair = self.veth.borrow_and_update().for_services();
        if self.pair != pair || self.repeater.is_err() && self.checked + CHECK_INTERVAL <= now() {
            self.repeater = pair.clone().and_then(Redirector::open);
            self.pair = pair;
            self.checked = now();
        }

        self.interfaces = repeater::interfaces(self.options.avoid_endpoints, &known.network, self.gossip.port());
        if let Ok(repeater) = &mut self.repeater
            && let Err(obstacle) = repeater.redirect_to(self.interfaces.keys().copied())
        {
            self.repeater = Err(obstacle);
        }
    }

    /// Writes the table, ends connections, and publishes the state.
    async fn apply(&mut self, known: AvoidanceInputs) {
        let before = Arc::clone(&self.state.borrow().avoidance);
        let mut avoidance = Avoidance::default();
        if self.repeater.is_ok() {
            avoidance = Avoidance::new(now(), &self.me, &self.options, &known.cluster, &known.outages, &before);
        }
        for (family, _) in self.repeats.iter().filter(|(_, (.., repeats))| repeats.is_suspended(now())) {
            avoidance.avoided.retain(|address| Family::of(*address) != *family);
        }

        let rules = self.rules(&known, &avoidance);
        let tables = self.repeater.as_ref().map_or_default(|it| rules.tables(&it.repeater));
        let has_probed = self.ready_since.is_some_and(|since| since + FIRST_PROBES <= now());
        // A refused table is a fault of its own.
        if (has_probed || self.written.is_some() || !tables.is_empty()) && self.write(tables).await.is_err() {
            avoidance.avoided.clear();
        }

        let avoidance = Arc::new(avoidance);
        let ends_more = avoidance.ends_more_than(&before);
        let has_resets = avoidance.abandoned().next().is_some();
        if ends_more {
            let mask = rules.return_path.map_or(0, |(mask, _)| mask);
            self.endings.spawn(end_connections(self.resets.clone(), Arc::clone(&avoidance), mask));
        }
        if has_resets && before.abandoned().next().is_none() {
            tracing::info!("resetting the clients that send to the endpoints of a dead node");
        }
        if avoidance.avoided.is_empty() && !before.avoided.is_empty() {
            tracing::info!("no endpoint is avoided any more");
        }
        self.publish(avoidance);
        if ends_more && has_resets {
            let task = self.endings.spawn(udp_flows::move_when_sending(self.resets.clone(), self.state.subscribe()));
            if let Some(earlier) = self.udp_flows.replace(task) {
                earlier.abort();
            }
        }
    }

    fn rules(&self, known: &AvoidanceInputs, avoidance: &Avoidance) -> Rules {
        let links = &known.network.links;
        let return_path = known.tables.return_path.as_ref().filter(|path| !path.gateways.is_empty());
        Rules {
            avoided: avoidance.avoided.clone(),
            silent: avoidance.silent().collect(),
            abandoned: avoidance.abandoned().collect(),
            spared: avoidance.spared.clone(),
            interfaces: self.interfaces.clone(),
            addresses: avoidance.addresses.clone(),
            return_path: return_path
                .map(|path| (path.mask, path.routes(links).0.iter().map(|route| route.mark).collect())),
        }
    }

    async fn write(&mut self, tables: Tables) -> io::Result<()> {
        let name = table_name(TABLE, self.gossip.port());
        for (family, (sent, arrived, repeats)) in &mut self.repeats {
            if tables.get(family).is_none_or(|table| !table.chains.contains_key(SENT_CHAIN)) {
                *sent = ChainCounter::new(SENT_CHAIN);
                *arrived = ChainCounter::new(ARRIVED_CHAIN);
                repeats.rest();
            }
        }

        for (family, table) in &tables {
            if table.chains.contains_key(RESET_CHAIN) {
                self.reset_segments.entry(*family).or_insert(ChainCounter::new(RESET_CHAIN));
            }
        }
        self.reset_segments
            .retain(|family, _| tables.get(family).is_some_and(|it| it.chains.contains_key(RESET_CHAIN)));

        self.written = Some(Arc::new(tables));
        self.tables.write(Desired { name, lifetime: Lifetime::Process, tables: self.written.clone() }).await
    }

    /// Reads the counters. Returns whether the speaker has to stand back in a family.
    fn count(&mut self) -> bool {
        let name = table_name(TABLE, self.gossip.port());
        let mut is_lost = false;
        for (&family, (sent, arrived, repeats)) in &mut self.repeats {
            // The arrivals are read first. Otherwise a packet between the two readings would count as sent after it has arrived, and
            // as lost if no other follows.
            if self.written.as_ref().is_some_and(|tables| tables.contains_key(&family))
                && let (Ok(arrived), Ok(sent)) = (arrived.take(&[family], &name), sent.take(&[family], &name))
            {
                self.metrics.sent.inc_by(sent);
                self.metrics.arrived.inc_by(arrived);
                is_lost |= repeats.counted(now(), sent, arrived);
            }
        }

        for (&family, counter) in &mut self.reset_segments {
            self.metrics.reset.inc_by(counter.take(&[family], &name).unwrap_or_default());
        }

        // Another program may have removed the filters, so the next check writes them again.
        if is_lost {
            self.pair = Err(Obstacle::Starting);
        }
        is_lost
    }

    fn publish(&self, avoidance: Arc<Avoidance>) {
        // Without kube-proxy, a plain host chooses no endpoints.
        let obstacle = self.repeater.as_ref().err();
        let is_needed = !self.is_plain_host || obstacle != Some(&Obstacle::UnknownDataPlane);
        let obstacle = obstacle.cloned().or(self.veth.borrow().data_plane.clone().err());
        let lost = self.repeats.iter().filter(|(_, (.., repeats))| repeats.were_lost(now()));
        let without_route = avoidance.avoided.iter().copied().filter(|address| !has_route(*address)).collect();

        self.metrics.avoided.set(avoidance.avoided.len().try_into().unwrap_or(i64::MAX));
        self.state.send_modify(|state| {
            state.obstacle = obstacle.filter(|_| is_needed);
            state.lost = lost.map(|(family, _)| *family).collect();
            state.without_route = without_route;
            state.avoidance = avoidance;
        });
    }
}

async fn end_connections(resets: Resets, avoidance: Arc<Avoidance>, mask: u32) -> io::Result<()> {
    let connections = resets::find(|connection| avoidance.ends(connection)).await?;
    resets.end(connections, mask, Cause::DeadEndpoint).await
}

/// Whether the kernel would route a packet. Connecting a UDP socket sends none.
fn has_route(address: IpAddr) -> bool {
    let address = SocketAddr::new(address, 9);
    let Ok(socket) = Socket::new(Domain::for_address(address), Type::DGRAM, None) else { return true };
    socket.connect(&address.into()).is_ok()
}

//! The thread that makes the [dry runs](crate::dry_run), and keeps their veth pair.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::net::IpAddr;
use std::sync::Arc;
use std::time::{Duration, Instant};

use ferrolb_fib::driver::{look_up_route, route_to_veth};
use ferrolb_fib::links::Links;
use ferrolb_fib::routes::MatchedRoute;
use ferrolb_gossip::{Handle, ImpairmentCause, Scope, View};
use ferrolb_netfilter::driver::DryRunSocket;
use ferrolb_netfilter::dry_run::{Stage, TABLE, client, table};
use ferrolb_netfilter::reconciler::{Desired, Lifetime};
use ferrolb_netfilter::table::{Family, Tables};
use ferrolb_source::{Cluster, Source};
use ipnet::IpNet;
use tokio::sync::watch;

use super::clock::now;
use super::data_plane::has_network_policies;
use super::host::spawn_thread;
use super::rings::failed;
use super::tables::TableThread;
use super::veth_pair::{VethKeeper, VethPair, VethState};
use crate::dry_run::targets::{self, Targets};
use crate::dry_run::{BATCHES, Circumstances, DryRuns, INTERVAL, Report, Routes};
use crate::network::Obstacle;
use crate::plan::{CheckMode, Options, table_name};

/// Time for the watches to resume after the API server has returned, without that in which a failure is confirmed.
const WATCHES_WITHIN: Duration = Duration::from_secs(3);
/// Longest time that the first plan waits for the first result.
const FIRST_RESULT_WITHIN: Duration = Duration::from_secs(2);

/// Unseen rounds after which the node counts as not checked. A table or device that another program removes is back sooner.
const BLIND_AFTER: u32 = 4;

/// What only the main loop knows.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(super) struct Knowledge {
    /// The targets other than Services.
    pub(super) targets: Targets,
    pub(super) lacks_api_server: bool,
}

/// The parts of a speaker that the thread uses.
pub(super) struct Handles {
    cluster: watch::Receiver<Arc<Cluster>>,
    view: watch::Receiver<Arc<View>>,
    links: watch::Receiver<Arc<Links>>,
    pub(super) tables: TableThread,
}

/// A handle of the thread.
pub(super) struct DryRunThread {
    knowledge: watch::Sender<Option<Knowledge>>,
    /// `None` before the first result, and with `--checks=off`.
    pub(super) report: watch::Receiver<Option<Arc<Report>>>,
    is_on: bool,
}

struct Worker {
    options: Options,
    handles: Handles,
    veth: watch::Receiver<VethState>,
    runs: DryRuns,
    routes: Routes,
    /// The families of all addresses, tried or not.
    announced: BTreeSet<Scope>,
    /// The pair, with the families that have a table, and the socket.
    open: Option<(VethPair, BTreeSet<Family>, DryRunSocket)>,
    families: BTreeSet<Family>,
    /// For each family, the rounds in a row whose packets the table has not seen.
    unseen: BTreeMap<Family, u32>,
    /// Whether Services were tried in the last round.
    had_services: bool,
    /// Whether no result was compared with the other members' since the speaker or kube-proxy has started.
    is_first: bool,
    stale_until: Instant,
    has_policies: bool,
}

impl Handles {
    pub(super) fn new(
        source: &Source,
        gossip: &Handle,
        links: &watch::Receiver<Arc<Links>>,
        tables: &TableThread,
    ) -> Self {
        Self {
            cluster: source.cluster.clone(),
            view: gossip.view.clone(),
            links: links.clone(),
            tables: tables.clone(),
        }
    }
}

impl DryRunThread {
    /// Starts the thread. The speaker must have the gossip port: before that, table and devices may be those of one that runs.
    pub(super) fn spawn(options: Options, handles: Handles, veth: VethKeeper) -> io::Result<Self> {
        let (knowledge, known) = watch::channel(None);
        let (published, report) = watch::channel(None);
        let is_on = options.checks != CheckMode::Off;
        let links = handles.links.clone();
        let worker = Worker {
            options,
            handles,
            veth: veth.state.subscribe(),
            runs: DryRuns::default(),
            routes: Routes::default(),
            announced: BTreeSet::new(),
            open: None,
            families: BTreeSet::new(),
            unseen: BTreeMap::new(),
            had_services: false,
            is_first: true,
            stale_until: now(),
            has_policies: false,
        };

        spawn_thread("dry-run", async move {
            tokio::join!(veth.run(links), worker.run(known, &published));
        })?;
        Ok(Self { knowledge, report, is_on })
    }

    pub(super) fn set(&self, next: Knowledge) {
        self.knowledge.send_if_modified(|last| last.replace(next.clone()) != Some(next));
    }

    /// Waits for the first result, so that a node that cannot serve draws no traffic.
    pub(super) async fn first_result(&mut self) {
        if self.is_on {
            tokio::time::timeout(FIRST_RESULT_WITHIN, self.report.changed()).await.ok();
        }
    }

    /// Ends the thread, which removes the veth pair once the avoidance has ended too.
    pub(super) async fn end(mut self) {
        drop(self.knowledge);
        while self.report.changed().await.is_ok() {}
    }
}

impl Worker {
    async fn run(
        mut self,
        mut knowledge: watch::Receiver<Option<Knowledge>>,
        published: &watch::Sender<Option<Arc<Report>>>,
    ) {
        if self.options.checks == CheckMode::Off {
            self.write(Tables::new()).await.ok();
            return;
        }
        self.veth.wait_for(|state| state.pair != Err(Obstacle::Starting)).await.ok();
        knowledge.wait_for(Option::is_some).await.ok();

        self.has_policies = has_network_policies();

        let mut last = None;
        loop {
            let known = knowledge.borrow_and_update().clone().unwrap_or_default();
            let veth = self.veth.borrow().clone();
            let has_changed = last.replace(known.clone()).as_ref() != Some(&known);
            self.follow_targets(&known, veth.data_plane.is_ok() && veth.pair.is_ok(), has_changed);

            if known.lacks_api_server {
                self.stale_until = now() + WATCHES_WITHIN;
            }
            let obstacle = self.round(&veth).await.err().or_else(|| self.blindness());
            if published.borrow().is_none() && self.handles.cluster.borrow().nodes.len() > 1 {
                // The first result depends on those of the other members.
                tokio::time::timeout(INTERVAL, self.handles.view.wait_for(|view| view.ready)).await.ok();
            }

            let view = Arc::clone(&self.handles.view.borrow());
            let report = Arc::new(self.report(&view, veth.data_plane, obstacle));
            self.is_first &= !view.ready;
            published.send_if_modified(|before| before.replace(Arc::clone(&report)) != Some(report));

            if tokio::time::timeout(INTERVAL, knowledge.wait_for(|_| false)).await.is_ok() {
                return;
            }
        }
    }

    fn follow_targets(&mut self, known: &Knowledge, has_services: bool, has_changed: bool) {
        let Handles { cluster, view, links, .. } = &mut self.handles;
        if std::mem::replace(&mut self.had_services, has_services) != has_services {
            self.runs = DryRuns::default();
            self.is_first |= has_services;
        } else if !has_changed && !cluster.has_changed().unwrap_or_default() && !links.has_changed().unwrap_or_default()
        {
            return;
        }

        let cluster = Arc::clone(&cluster.borrow_and_update());
        let links = Arc::clone(&links.borrow_and_update());
        let local: BTreeSet<IpAddr> = links.iter().flat_map(|link| &link.addresses).map(IpNet::addr).collect();
        let me = view.borrow().me.name.clone();

        let mut targets = Targets::new();
        if has_services {
            targets = targets::of_services(&cluster, self.options.class.as_deref(), me.as_str());
            // A plain host serves the addresses on its interfaces itself.
            targets.retain(|packet, _| !local.contains(&packet.destination));
        }
        targets.extend(known.targets.clone());
        self.families.extend(targets.keys().map(|packet| Family::of(packet.destination)));
        self.runs.set_targets(now(), targets);

        let services = cluster.services.values().filter(|service| service.is_ours(self.options.class.as_deref()));
        let of_control_plane = self.options.control_plane.iter().flat_map(|own| &own.addresses);
        let addresses = services.flat_map(|service| &service.ingress).chain(of_control_plane);
        self.announced = addresses.copied().map(Scope::family_of).collect();
        self.routes.set_cluster(me.as_str(), &cluster, &links, &route);
    }

    async fn round(&mut self, veth: &VethState) -> Result<(), Obstacle> {
        self.open(veth.pair.clone()?).await?;
        let Some((pair, families, socket)) = &mut self.open else { return Ok(()) };

        let view = Arc::clone(&self.handles.view.borrow());
        self.runs.begin_round(now(), &view);
        let mut is_seen = BTreeMap::new();
        for _ in 0..BATCHES {
            let packets = self.runs.batch(self.has_policies);
            if packets.is_empty() {
                break;
            }

            let traces = socket.run(&packets).await.unwrap_or_else(|_| vec![None; packets.len()]);
            let traces: Vec<_> = packets.into_iter().zip(traces).collect();
            is_seen.extend(traces.iter().map(|(packet, trace)| (Family::of(packet.destination), trace.is_some())));
            if traces.iter().any(|(packet, trace)| trace.is_some_and(|trace| trace.stage < packet.last_stage)) {
                add_routes(pair, families);
            }
            if traces.iter().flat_map(|(_, trace)| trace).any(|it| matches!(it.stage, Stage::Arrived | Stage::Routed)) {
                self.has_policies = self.has_policies || has_network_policies();
            }

            let known = Circumstances { has_policies: self.has_policies, may_be_stale: now() < self.stale_until };
            self.runs.handle(now(), &traces, known);
        }

        for (family, is_seen) in is_seen {
            let rounds = self.unseen.entry(family).or_default();
            *rounds = if is_seen { 0 } else { rounds.saturating_add(1) };
        }
        Ok(())
    }

    /// All results. Dry runs that have met an `obstacle` have none.
    fn report(&mut self, view: &View, data_plane: Result<(), Obstacle>, obstacle: Option<Obstacle>) -> Report {
        let mut report = Report::default();
        if self.had_services || data_plane == Err(Obstacle::UnknownDataPlane) {
            report.compare((ImpairmentCause::NO_PROXY, Scope::All), self.had_services, view);
        }

        let cluster = Arc::clone(&self.handles.cluster.borrow());
        let links = Arc::clone(&self.handles.links.borrow());
        self.routes.refresh(&cluster, &links, &route);
        self.routes.report(&self.announced, view, &route, &mut report);
        if obstacle.is_none() {
            self.runs.report(now(), view, &mut report);
        }
        Report { obstacle: data_plane.err().or(obstacle), is_first: self.is_first, ..report }
    }

    /// The obstacle of a node whose packets vanish before the first rule. It must not look as if they had passed.
    fn blindness(&self) -> Option<Obstacle> {
        let (family, _) = self.unseen.iter().find(|(_, rounds)| **rounds >= BLIND_AFTER)?;
        let (pair, ..) = self.open.as_ref()?;
        let family = family.select("IPv4", "IPv6");
        let cause = format!("{family} is disabled on {}, or a filter there drops them", pair.input);
        Some(Obstacle::Failed("see its own packets", cause))
    }

    /// Writes the tables and routes, and opens the socket, unless they suit the pair and the targets.
    async fn open(&mut self, pair: VethPair) -> Result<(), Obstacle> {
        if self.open.as_ref().is_some_and(|(known, families, _)| *known == pair && *families == self.families) {
            return Ok(());
        }

        let tables = self.families.iter().map(|&family| (family, table(family, &pair.input))).collect();
        self.write(tables).await.map_err(failed("write the table for dry runs"))?;
        add_routes(&pair, &self.families);

        let socket = DryRunSocket::open(&pair.output, self.table_name()).map_err(failed("open a packet socket"))?;
        self.open = Some((pair, self.families.clone(), socket));
        Ok(())
    }

    async fn write(&self, tables: Tables) -> io::Result<()> {
        let desired = Desired { name: self.table_name(), lifetime: Lifetime::Process, tables: Some(Arc::new(tables)) };
        self.handles.tables.write(desired).await
    }

    fn table_name(&self) -> String {
        table_name(TABLE, self.handles.view.borrow().me.addr.port())
    }
}

fn add_routes(pair: &VethPair, families: &BTreeSet<Family>) {
    for family in families {
        // A device without IPv6 takes no such route, and no packet of that family either.
        route_to_veth(client(*family), &pair.input).ok();
    }
}

fn route(address: IpAddr) -> Option<MatchedRoute> {
    look_up_route(address).ok()?
}

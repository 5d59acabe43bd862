//! The thread that sends the packets of the [`Rounds`], and keeps the veth pair of the dry runs.

use std::collections::BTreeSet;
use std::io;
use std::sync::Arc;
use std::time::Duration;

use ferrolb_fib::driver::{NetlinkKernel, received_packets};
use ferrolb_fib::links::Links;
use ferrolb_gossip::{Handle, View};
use ferrolb_netfilter::driver::send_echo;
use ferrolb_netfilter::dry_run::Stage;
use ferrolb_netfilter::table::Tables;
use ferrolb_source::{Cluster, ObjectKey, Source};
use parking_lot::Mutex;
use tokio::sync::watch;
use tokio::task::JoinSet;

use super::clock::now;
use super::data_plane::{self, has_network_policies};
use super::dry_runner::{DryRunner, has_not_passed};
use super::host::spawn_thread_with;
use super::tables::TableThread;
use super::ticker::{Ticker, last_beat};
use super::veth_pair::{VethKeeper, VethState};
use crate::checks::dry_run::targets::Targets;
use crate::checks::{CheckReport, ROUND_INTERVAL, RoundInputs, Rounds};
use crate::network::Obstacle;
use crate::plan::{CheckMode, Options};

/// Longest time that the first plan waits for the first result.
const FIRST_RESULT_WITHIN: Duration = Duration::from_secs(2);
/// Least pause between two dry runs for the awaited Services, and its least ratio to their duration.
const AWAITED_PAUSE: Duration = Duration::from_millis(20);
const PAUSE_RATIO: u32 = 4;

/// What only the main loop knows.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(super) struct CheckInputs {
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
    routes: Mutex<NetlinkKernel>,
}

/// A handle of the thread.
pub(super) struct CheckThread {
    inputs: watch::Sender<Option<CheckInputs>>,
    awaited: watch::Sender<BTreeSet<ObjectKey>>,
    /// `None` before the first result, and with `--checks=off`.
    pub(super) report: watch::Receiver<Option<Arc<CheckReport>>>,
    is_on: bool,
}

struct Worker {
    options: Options,
    handles: Handles,
    veth: watch::Receiver<VethState>,
    awaited: watch::Receiver<BTreeSet<ObjectKey>>,
    published: watch::Sender<Option<Arc<CheckReport>>>,
    rounds: Rounds,
    /// Whether Services are tried, and the other targets, as the rounds last got them.
    targets: Option<(bool, Targets)>,
    dry_runner: DryRunner,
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
            routes: Mutex::default(),
        }
    }

    fn have_changed(&self) -> bool {
        self.cluster.has_changed().unwrap_or_default() || self.links.has_changed().unwrap_or_default()
    }

    /// Lends the present state, without holding the locks of its channels.
    fn read<T>(&self, reader: impl FnOnce(RoundInputs<'_>) -> T) -> T {
        let cluster = Arc::clone(&self.cluster.borrow());
        let links = Arc::clone(&self.links.borrow());
        let view = Arc::clone(&self.view.borrow());
        reader(RoundInputs {
            cluster: &cluster,
            links: &links,
            view: &view,
            look_up: &|address| self.routes.lock().look_up_route(address).ok()?,
            received_packets: &received_packets,
        })
    }
}

impl CheckThread {
    /// Starts the thread. The speaker must have the gossip port: before that, table and devices may be those of one that runs.
    pub(super) fn spawn(options: Options, handles: Handles, veth: VethKeeper) -> io::Result<Self> {
        let (inputs, known) = watch::channel(None);
        let (published, report) = watch::channel(None);
        let awaited = watch::Sender::default();
        let is_on = options.checks != CheckMode::Off;
        let links = handles.links.clone();
        let dry_runner = DryRunner::new(handles.view.borrow().me.addr.port(), handles.tables.clone());
        let worker = Worker {
            options,
            handles,
            veth: veth.state.subscribe(),
            awaited: awaited.subscribe(),
            published: published.clone(),
            rounds: Rounds::default(),
            targets: None,
            dry_runner,
            has_policies: false,
        };

        spawn_thread_with("checks", || {
            let (veth_checks, rounds) = (Ticker::new(data_plane::INTERVAL)?, Ticker::new(ROUND_INTERVAL)?);
            Ok(async move {
                tokio::join!(veth.run(links, veth_checks), worker.run(known, rounds));
                // The handle waits for the last sender, and the pair must be gone by then.
                drop(published);
            })
        })?;
        Ok(Self { inputs, awaited, report, is_on })
    }

    pub(super) fn set(&self, next: CheckInputs) {
        self.inputs.send_if_modified(|last| last.replace(next.clone()) != Some(next));
    }

    /// Sets the Services for which the node waits until kube-proxy serves them.
    pub(super) fn set_awaited(&self, next: BTreeSet<ObjectKey>) {
        self.awaited.send_if_modified(|last| std::mem::replace(last, next) != *last);
    }

    /// Waits for the first result, so that a node that cannot serve draws no traffic.
    pub(super) async fn first_result(&mut self) {
        if self.is_on {
            tokio::time::timeout(FIRST_RESULT_WITHIN, self.report.changed()).await.ok();
        }
    }

    /// Ends the thread, which removes the veth pair once the avoidance has ended too.
    pub(super) async fn end(mut self) {
        drop(self.inputs);
        while self.report.changed().await.is_ok() {}
    }
}

impl Worker {
    async fn run(mut self, mut inputs: watch::Receiver<Option<CheckInputs>>, rounds: Ticker) {
        if self.options.checks == CheckMode::Off {
            self.dry_runner.write(Tables::new()).await.ok();
            return;
        }
        self.veth.wait_for(|state| state.pair != Err(Obstacle::Starting)).await.ok();
        inputs.wait_for(Option::is_some).await.ok();

        self.has_policies = has_network_policies();

        loop {
            let known = inputs.borrow_and_update().clone().unwrap_or_default();
            let veth = self.veth.borrow().clone();
            self.follow_targets(&veth, &known.targets);

            let view = Arc::clone(&self.handles.view.borrow());
            self.rounds.begin(last_beat(), &view, known.lacks_api_server);
            let obstacle = self.send_dry_runs(&veth).await.err().or_else(|| self.blindness(&veth));
            if self.published.borrow().is_none() && self.handles.cluster.borrow().nodes.len() > 1 {
                // The first result depends on those of the other members.
                tokio::time::timeout(ROUND_INTERVAL, self.handles.view.wait_for(|view| view.ready)).await.ok();
            }

            let report =
                self.handles.read(|node| self.rounds.report(last_beat(), node, veth.data_plane.clone(), obstacle));
            self.publish(report.clone());

            let mut echoes = JoinSet::new();
            for echo in self.handles.read(|node| self.rounds.echoes(last_beat(), node)) {
                let result = send_echo(echo, ROUND_INTERVAL);
                echoes.spawn(async move { (echo, result.await) });
            }
            rounds.start_at(last_beat() + ROUND_INTERVAL);
            tokio::select! {
                _ = inputs.wait_for(|_| false) => return,
                () = self.try_awaited_services(&rounds, &veth, &known.targets, report) => {}
            }

            let echoes = echoes.join_all().await.into_iter().collect();
            self.handles.read(|node| self.rounds.handle_echoes(last_beat(), node, &echoes));
        }
    }

    /// Waits for the next round. Meanwhile it tries the awaited Services again and again, since their first clients wait too.
    async fn try_awaited_services(
        &mut self,
        rounds: &Ticker,
        veth: &VethState,
        others: &Targets,
        mut report: CheckReport,
    ) {
        loop {
            let is_unserved = |awaited: &BTreeSet<ObjectKey>| !awaited.is_subset(&report.newly_translated);
            tokio::select! {
                biased;
                () = rounds.tick() => return,
                true = async { self.awaited.wait_for(is_unserved).await.is_ok() } => {}
            }

            let began = now();
            self.follow_targets(veth, others);
            self.rounds.begin_for_awaited();
            // The next round reports an obstacle.
            self.send_dry_runs(veth).await.ok();
            report.newly_translated = self.handles.read(|node| self.rounds.newly_translated(node));
            self.publish(report.clone());

            let pause = AWAITED_PAUSE.max((now() - began) * PAUSE_RATIO);
            if tokio::time::timeout(pause, rounds.tick()).await.is_ok() {
                return;
            }
        }
    }

    fn publish(&self, report: CheckReport) {
        let report = Arc::new(report);
        self.published.send_if_modified(|before| before.replace(Arc::clone(&report)) != Some(report));
    }

    /// Gives the rounds the awaited Services, and the targets if they may have changed.
    fn follow_targets(&mut self, veth: &VethState, others: &Targets) {
        // These are read first, so that the cluster is at least as new as the one that the node has seen.
        self.rounds.set_awaited(self.awaited.borrow_and_update().clone());

        let tries_services = veth.data_plane.is_ok() && veth.pair.is_ok();
        let wanted = Some((tries_services, others.clone()));
        if self.targets != wanted || self.handles.have_changed() {
            self.targets = wanted;
            self.handles.cluster.mark_unchanged();
            self.handles.links.mark_unchanged();
            self.handles
                .read(|node| self.rounds.set_targets(last_beat(), &self.options, node, tries_services, others.clone()));
        }
    }

    /// Sends the packets of the dry runs that have begun.
    async fn send_dry_runs(&mut self, veth: &VethState) -> Result<(), Obstacle> {
        let pair = match &veth.pair {
            Ok(pair) => pair,
            Err(obstacle) => {
                self.dry_runner.close().await;
                return Err(obstacle.clone());
            }
        };
        let families = self.rounds.families().clone();
        self.dry_runner.prepare(pair, &families).await?;

        while let Some(packets) = self.rounds.batch(self.has_policies) {
            let mut traces = self.dry_runner.run(pair, &families, packets).await;
            if traces.iter().flat_map(|(_, trace)| trace).any(|it| matches!(it.stage, Stage::Arrived | Stage::Routed)) {
                self.has_policies = self.has_policies || has_network_policies();
            }

            if self.has_policies {
                // No filter is judged, so none sees the packet twice. The next batch repeats it, up to the translation.
                traces.retain(|traced| !has_not_passed(traced));
            } else {
                self.dry_runner.locate_drops(pair, &families, &mut traces).await?;
            }
            self.rounds.handle(last_beat(), &traces, self.has_policies);
        }
        Ok(())
    }

    fn blindness(&self, veth: &VethState) -> Option<Obstacle> {
        let family = self.rounds.unseen_family()?.select("IPv4", "IPv6");
        let cause = format!("{family} is disabled on {}, or a filter there drops them", veth.pair.as_ref().ok()?.input);
        Some(Obstacle::Failed("see its own packets", cause))
    }
}

//! The thread that runs the [`Reconciler`] of nftables on the kernel. No other thread writes a table.

use std::collections::BTreeMap;
use std::io;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use ferrolb_netfilter::driver::{Nftables, translation};
use ferrolb_netfilter::reconciler::{Desired, Reconciler};
use ferrolb_netfilter::table::Family;
use tokio::sync::{mpsc, oneshot, watch};

use super::clock::{now, sleep_until};
use super::data_plane::{DataPlaneState, has_proxy};
use super::host::{has_net_admin, spawn_thread_with};
use super::ping;
use super::ticker::Ticker;
use crate::network::Network;
use crate::plan::TablePlan;

/// Requests that may wait for the thread. Each sender waits for its answer, and for a free place before that.
const REQUESTS: usize = 4;
/// Interval in which the thread looks for changes by other programs. It also limits the rate of repairs.
const POLL_INTERVAL: Duration = Duration::from_millis(400);

/// A handle of the thread.
#[derive(Debug, Clone)]
pub(super) struct TableThread {
    plan: watch::Sender<Arc<TablePlan>>,
    network: watch::Sender<Arc<Network>>,
    requests: mpsc::Sender<Request>,
    /// The tables that the kernel refuses, with its errors.
    pub(super) refused: watch::Receiver<BTreeMap<String, String>>,
}

enum Request {
    /// The sender is dropped when the kernel has answered.
    Write(Desired, oneshot::Sender<()>),
    List(oneshot::Sender<BTreeMap<String, Vec<String>>>),
    End(Vec<&'static str>),
}

/// The state of the thread.
struct Worker {
    instance: u16,
    data_plane: DataPlaneState,
    plan: watch::Receiver<Arc<TablePlan>>,
    network: watch::Receiver<Arc<Network>>,
    requests: mpsc::Receiver<Request>,
    refused: watch::Sender<BTreeMap<String, String>>,
}

/// The packet counters of a chain.
#[derive(Debug)]
pub(super) struct ChainCounter {
    chain: &'static str,
    last: u64,
}

// === impl ChainCounter ===

impl ChainCounter {
    pub(super) const fn new(chain: &'static str) -> Self {
        Self { chain, last: 0 }
    }

    /// The number of packets since the last call. The counters start again when a table is replaced.
    pub(super) fn take(&mut self, families: &[Family], table: &str) -> io::Result<u64> {
        let packets = Nftables::default().packets(families, table, self.chain)?;
        let before = std::mem::replace(&mut self.last, packets);
        Ok(packets.checked_sub(before).unwrap_or(packets))
    }
}

// === impl TableThread ===

impl TableThread {
    /// Starts the thread of the installation with this gossip port.
    pub(super) fn spawn(instance: u16, data_plane: DataPlaneState) -> io::Result<Self> {
        let plan = watch::Sender::default();
        let network = watch::Sender::default();
        let (requests, requests_rx) = mpsc::channel(REQUESTS);
        let (refused_tx, refused) = watch::channel(BTreeMap::new());

        let worker = Worker {
            instance,
            data_plane,
            plan: plan.subscribe(),
            network: network.subscribe(),
            requests: requests_rx,
            refused: refused_tx,
        };
        let replies = ping::answer(plan.subscribe());
        spawn_thread_with("tables", || {
            let polls = Ticker::new(POLL_INTERVAL)?;
            Ok(async {
                tokio::select! {
                    () = worker.run(polls) => {}
                    () = replies => {}
                }
            })
        })?;
        Ok(Self { plan, network, requests, refused })
    }

    /// Sets the tables of the plan. Without `NET_ADMIN` there are none.
    pub(super) fn set(&self, plan: Arc<TablePlan>) {
        if has_net_admin() {
            self.plan.send_replace(plan);
        }
    }

    pub(super) fn set_network(&self, network: &Arc<Network>) {
        self.network.send_if_modified(|known| !Arc::ptr_eq(&std::mem::replace(known, Arc::clone(network)), network));
    }

    /// Sets a table that must precede something else, and waits until the kernel has accepted or refused it.
    pub(super) async fn write(&self, desired: Desired) -> io::Result<()> {
        let name = desired.name.clone();
        let (done, is_done) = oneshot::channel();
        self.requests.send(Request::Write(desired, done)).await.map_err(|_ended| io::ErrorKind::BrokenPipe)?;
        is_done.await.ok();
        self.refused.borrow().get(&name).map_or(Ok(()), |error| Err(io::Error::other(error.clone())))
    }

    /// The tables as text, by name; none if the thread has ended.
    pub(super) async fn list(&self) -> BTreeMap<String, Vec<String>> {
        let (sender, tables) = oneshot::channel();
        self.requests.send(Request::List(sender)).await.ok();
        tables.await.unwrap_or_default()
    }

    /// Ends the thread, which removes the tables of the process and those of the `uninstalled` features.
    pub(super) async fn end(self, uninstalled: Vec<&'static str>) {
        self.requests.send(Request::End(uninstalled)).await.ok();
        self.requests.closed().await;
    }
}

// === impl Worker ===

impl Worker {
    async fn run(mut self, polls: Ticker) {
        let mut reconciler = Reconciler::default();
        let mut kernel = Nftables::default();
        let supported = OnceLock::new();
        // The first plan comes when the speaker has the gossip port. Before that, the tables may be those of one that runs.
        let mut has_plan = false;
        loop {
            let deadline = reconciler.next_deadline();
            let mut waiting = None;
            tokio::select! {
                request = self.requests.recv() => match request {
                    Some(Request::Write(desired, done)) => {
                        reconciler.set(now(), desired);
                        waiting = Some(done);
                    }
                    Some(Request::List(sender)) => drop(sender.send(reconciler.list(&mut kernel))),
                    Some(Request::End(uninstalled)) => return reconciler.end(now(), &uninstalled, &mut kernel),
                    None => return reconciler.end(now(), &[], &mut kernel),
                },
                Ok(()) = self.network.changed(), if has_plan => self.plan.mark_changed(),
                Ok(()) = self.data_plane.changed(), if has_plan => self.plan.mark_changed(),
                Ok(()) = self.plan.changed() => {
                    has_plan = true;
                    let plan = Arc::clone(&self.plan.borrow_and_update());
                    let network = Arc::clone(&self.network.borrow_and_update());
                    let Some(has_proxy) = has_proxy(&self.data_plane.borrow_and_update()) else { continue };
                    if network.links.is_empty() {
                        continue;
                    }
                    let uplinks = &network.uplinks.to_routers;
                    let translation = || *supported.get_or_init(translation);
                    for desired in plan.tables(self.instance, &network.links, uplinks, has_proxy, translation) {
                        reconciler.set(now(), desired);
                    }
                }
                () = changed(&polls, &mut kernel) => for table in reconciler.verify(now(), &mut kernel) {
                    tracing::warn!("another program has changed the table {table}; restoring it");
                },
                () = sleep_until(deadline), if deadline.is_some() => {}
            }

            reconciler.step(now(), &mut kernel);
            let refused = reconciler.errors().map(|(name, error)| (name.to_owned(), error.to_string()));
            self.refused.send_replace(refused.collect());
            drop(waiting);
        }
    }
}

/// Waits until another program has changed any table; for ever before the first transaction. May be cancelled.
async fn changed(polls: &Ticker, kernel: &mut Nftables) {
    if !kernel.has_written() {
        return std::future::pending().await;
    }
    loop {
        polls.tick().await;
        if kernel.has_changed() {
            return;
        }
    }
}

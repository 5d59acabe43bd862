//! Connects the speaker to the thread that avoids the endpoints of dead nodes.
//!
//! ```text
//! outages, endpoints ──> Avoidance ─┬─> the table, while its repeats arrive
//!                                   └─> the connections to end
//! ```

mod repeats;
mod worker;

use std::collections::BTreeMap;
use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use ferrolb_fib::links::Links;
use ferrolb_fib::routes::Gateway;
use ferrolb_gossip::NodeName;
use ferrolb_source::Cluster;
use tokio::sync::watch;

use self::worker::Worker;
use super::args::SpeakerArgs;
use super::host::spawn_thread;
use super::resets::Resets;
use super::speaker::Speaker;
use super::tables::TableThread;
use crate::excluded_interfaces::ExcludedInterfaces;
use crate::faults::AvoidanceState;
use crate::metrics::AvoidanceMetrics;
use crate::plan::TablePlan;
use crate::reachability::Outage;

/// A handle of the thread.
#[derive(Debug)]
pub(super) struct AvoidanceThread {
    knowledge: watch::Sender<Knowledge>,
    pub(super) state: watch::Receiver<AvoidanceState>,
    pub(super) resets: Resets,
}

/// What the speaker knows. The thread finds the endpoints itself, so that no takeover waits for that.
#[derive(Debug, Clone, Default)]
struct Knowledge {
    is_ready: bool,
    outages: BTreeMap<NodeName, Outage>,
    cluster: Arc<Cluster>,
    tables: Arc<TablePlan>,
    links: Arc<Links>,
    gateways: Arc<Vec<Gateway>>,
}

// === impl AvoidanceThread ===

impl AvoidanceThread {
    /// Starts the thread. The speaker must have the gossip port: before that, table and devices may be those of one that runs.
    pub(super) fn spawn(
        args: &SpeakerArgs,
        gossip: SocketAddr,
        excluded: ExcludedInterfaces,
        tables: TableThread,
        metrics: AvoidanceMetrics,
    ) -> io::Result<Self> {
        let knowledge = watch::Sender::default();
        let worker = Worker::new(args, gossip, excluded, tables, metrics);
        let state = worker.state.subscribe();
        let resets = worker.resets.clone();

        spawn_thread("avoidance", worker.run(knowledge.subscribe()))?;
        Ok(Self { knowledge, state, resets })
    }

    /// Ends the thread, which removes its table and its devices.
    pub(super) async fn end(mut self) {
        drop(self.knowledge);
        while self.state.changed().await.is_ok() {}
    }
}

// === impl Speaker ===

impl Speaker {
    /// Passes on what the speaker knows. Without an outage, changes of the cluster do not wake the thread.
    pub(super) fn set_avoidance(&self) {
        let reset_after = Some(Duration::from_secs(self.args.reset_after)).filter(|time| !time.is_zero());
        let next = Knowledge {
            is_ready: self.node.snapshot().view.ready,
            outages: self.node.outages(reset_after),
            cluster: Arc::clone(&self.node.snapshot().cluster),
            tables: Arc::clone(&self.node.plan().tables),
            links: Arc::clone(&self.links.borrow()),
            gateways: Arc::clone(&self.gateways.borrow()),
        };

        self.avoidance.knowledge.send_if_modified(|last| {
            let is_same = last.is_ready == next.is_ready
                && last.outages == next.outages
                && Arc::ptr_eq(&last.links, &next.links)
                && (next.outages.is_empty() || Arc::ptr_eq(&last.cluster, &next.cluster));
            *last = next;
            !is_same
        });
    }
}

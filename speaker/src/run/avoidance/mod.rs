//! Connects the speaker to the thread that avoids the endpoints of dead nodes.
//!
//! ```text
//! outages, endpoints ──> Avoidance ─┬─> the table, while its repeats arrive
//!                                   └─> the connections to end
//! ```

mod repeater;
mod repeats;
mod udp_flows;
mod worker;

use std::io;
use std::net::SocketAddr;
use std::sync::Arc;

use tokio::sync::watch;

pub(super) use self::worker::AvoidanceInputs;
use self::worker::Worker;
use super::args::SpeakerArgs;
use super::host::spawn_thread;
use super::resets::Resets;
use super::tables::TableThread;
use super::veth_pair::VethState;
use crate::faults::AvoidanceState;
use crate::metrics::AvoidanceMetrics;

/// A handle of the thread.
#[derive(Debug)]
pub(super) struct AvoidanceThread {
    inputs: watch::Sender<AvoidanceInputs>,
    pub(super) state: watch::Receiver<AvoidanceState>,
    pub(super) resets: Resets,
}

impl AvoidanceThread {
    /// Starts the thread. The speaker must have the gossip port: before that, the table may be that of one that runs.
    pub(super) fn spawn(
        args: &SpeakerArgs,
        gossip: SocketAddr,
        tables: TableThread,
        metrics: AvoidanceMetrics,
        veth: watch::Receiver<VethState>,
    ) -> io::Result<Self> {
        let inputs = watch::Sender::default();
        let worker = Worker::new(args, gossip, tables, metrics, veth);
        let state = worker.state.subscribe();
        let resets = worker.resets.clone();

        spawn_thread("avoidance", worker.run(inputs.subscribe()))?;
        Ok(Self { inputs, state, resets })
    }

    /// Passes on what the speaker knows. Without an outage, changes of the cluster do not wake the thread.
    pub(super) fn set(&self, next: AvoidanceInputs) {
        self.inputs.send_if_modified(|last| {
            let is_same = last.is_ready == next.is_ready
                && last.outages == next.outages
                && Arc::ptr_eq(&last.network, &next.network)
                && (next.outages.is_empty() || Arc::ptr_eq(&last.cluster, &next.cluster));
            *last = next;
            !is_same
        });
    }

    /// Ends the thread, which removes its table.
    pub(super) async fn end(mut self) {
        drop(self.inputs);
        while self.state.changed().await.is_ok() {}
    }
}

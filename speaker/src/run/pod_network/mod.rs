//! Connects the speaker to the thread of `routeDistribution.podNetwork`. The thread's end removes nothing: pods start and are
//! masqueraded while a speaker restarts.

mod bridge;
mod checks;
mod firewall;
mod folder;
mod marker;
mod ports;
mod worker;

use std::io;
use std::sync::Arc;

use ferrolb_fib::links::Links;
use ferrolb_source::{NetworkCondition, Source};
use tokio::sync::watch;
use tokio_util::task::TaskTracker;

use self::worker::{State, Worker};
use super::args::SpeakerArgs;
use super::host::spawn_thread;
use super::tables::TableThread;
use crate::plan::PodNetworkPlan;

/// A handle of the thread.
pub(super) struct PodNetworkThread {
    desired: watch::Sender<PodNetworkPlan>,
    state: watch::Receiver<State>,
    /// The error of the last write of the condition.
    write_error: watch::Receiver<Option<String>>,
}

impl PodNetworkThread {
    /// Starts the thread; `None` without `--cni-conf-dir`.
    pub(super) fn spawn(
        args: &SpeakerArgs,
        source: &Source,
        links: watch::Receiver<Arc<Links>>,
        tables: &TableThread,
        tasks: &TaskTracker,
    ) -> io::Result<Option<Self>> {
        let Some(folder) = &args.cni_conf_dir else { return Ok(None) };
        let (desired, desired_rx) = watch::channel(PodNetworkPlan::Unknown);
        let (state_tx, state) = watch::channel(State::default());
        let (error_tx, write_error) = watch::channel(None);

        let run =
            Worker::new(folder.clone(), args.cni_bin_dir.clone(), links, tables.clone()).run(desired_rx, state_tx);
        spawn_thread("pod-network", run)?;
        tasks.spawn(keep_condition(args.node_name.clone(), source.clone(), state.clone(), error_tx));
        Ok(Some(Self { desired, state, write_error }))
    }

    /// What pods lack on this node.
    pub(super) fn problems(&self) -> Vec<String> {
        self.state.borrow().problems.iter().chain(&*self.write_error.borrow()).cloned().collect()
    }

    pub(super) fn has_cni_file(&self) -> bool {
        self.state.borrow().condition == Some(NetworkCondition::Available)
    }

    pub(super) fn set(&self, plan: &PodNetworkPlan) {
        self.desired.send_if_modified(|before| std::mem::replace(before, plan.clone()) != *before);
    }
}

/// Writes the condition after each round of the thread, if it has changed or another program has overwritten it.
async fn keep_condition(
    node: String,
    source: Source,
    mut state: watch::Receiver<State>,
    error: watch::Sender<Option<String>>,
) {
    let mut written = None;
    while state.changed().await.is_ok() {
        let is_unavailable = source.cluster.borrow().nodes.get(&node).is_some_and(|node| node.network_unavailable);
        let Some(condition) = state.borrow().condition.clone() else {
            written = None;
            continue;
        };
        let is_due = match &condition {
            NetworkCondition::Available => is_unavailable || written.as_ref() != Some(&condition),
            NetworkCondition::Unavailable(_) => !is_unavailable || written.as_ref() != Some(&condition),
            // A condition of another program stays.
            NetworkCondition::Absent => written.as_ref().is_some_and(|written| *written != condition),
        };
        if !is_due {
            continue;
        }

        let result = source.writer.network_condition(&node, &condition).await;
        let failure = result.err().map(|failure| ferrolb_daemon::error_chain(&failure));
        if failure.is_none() {
            written = Some(condition);
        }
        error.send_replace(failure);
    }
}

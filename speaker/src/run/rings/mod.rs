//! Connects the speaker to the thread of its [rings](crate::rings). The thread's end removes no rule: the kernel passes packets on while a
//! speaker restarts.

mod kernel;
mod reading;
mod worker;

use std::io;
use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;
use std::time::Duration;

use ferrolb_fib::links::Links;
use ferrolb_fib::tunnel::TunnelRoutes;
use ferrolb_gossip::{Identity, View};
use ferrolb_source::Cluster;
use tokio::sync::{mpsc, watch};
use tokio_util::sync::{CancellationToken, DropGuard};

pub(super) use self::kernel::{Writers, failed, tunnel_device};
use self::worker::Worker;
pub(super) use self::worker::{RingInputs, Settings, State};
use super::args::SpeakerArgs;
use super::data_plane::DataPlaneState;
use super::host::spawn_thread;
use crate::excluded_interfaces::ExcludedInterfaces;
use crate::network::{HostLinks, Network, Obstacle};
use crate::plan::{NodePlan, Snapshot};

/// Longest wait for the first rules. The kernel may have to load modules.
const START_TIMEOUT: Duration = Duration::from_secs(2);
/// Answers that wait for the main loop. Further ones are dropped: the node has probes of its own.
const ANSWERS: usize = 64;

/// A handle of the thread.
#[derive(Debug)]
pub(super) struct RingThread {
    inputs: watch::Sender<Option<RingInputs>>,
    pub(super) state: watch::Receiver<State>,
    /// What fails while the rings go on with their last rules.
    pub(super) failure: watch::Receiver<Option<Obstacle>>,
    /// The addresses that have answered a probe, and are those of no member.
    pub(super) answers: mpsc::Receiver<IpAddr>,
    data_plane: DataPlaneState,
    writers: Writers,
    end: DropGuard,
}

impl RingThread {
    /// Starts the thread.
    ///
    /// # Errors
    /// The thread cannot be created.
    pub(super) fn spawn(settings: Settings, writers: Writers) -> io::Result<Self> {
        let inputs = watch::Sender::new(None);
        let (answered, answers) = mpsc::channel(ANSWERS);
        let data_plane = settings.data_plane.clone();
        let worker = Worker::new(settings, writers.clone(), inputs.subscribe(), answered);
        let state = worker.state.subscribe();
        let failure = worker.failure.subscribe();

        let end = CancellationToken::new();
        let run = end.clone().run_until_cancelled_owned(worker.run());
        spawn_thread("rings", async { run.await.unwrap_or_default() })?;
        Ok(Self { inputs, state, failure, answers, data_plane, writers, end: end.drop_guard() })
    }

    /// Waits for the first rules, before gossip and BGP start. Without them the node would reset every connection that moves to it.
    pub(super) async fn load(
        &self,
        args: &SpeakerArgs,
        gossip: SocketAddr,
        cluster: Arc<Cluster>,
        excluded: ExcludedInterfaces,
        mut links: watch::Receiver<Arc<Links>>,
    ) {
        if !args.keep_connections {
            return;
        }
        let load = async {
            let Ok(links) = links.wait_for(|links| !links.is_empty()).await.map(|links| Arc::clone(&links)) else {
                return;
            };
            let view = Arc::new(View::new(Identity::new(args.node_name.as_str(), gossip, 0)));
            let plan = Arc::new(NodePlan::without_config(&args.options(), &cluster));
            let offline = Snapshot::offline(view.me.name.clone(), args.options(), Arc::default(), cluster, &[]);
            let snapshot = Snapshot { view, ..offline };
            let host = HostLinks { links, excluded, ..HostLinks::default() };
            let network = Arc::new(Network::new(&snapshot, &host, &Network::default()));
            self.set(RingInputs { view: snapshot.view, cluster: snapshot.cluster, plan, network });
            self.state.clone().wait_for(|state| *state != Err(Obstacle::Starting)).await.ok();
        };
        tokio::time::timeout(START_TIMEOUT, load).await.ok();
    }

    /// The state for `status`, which claims nothing of rules that clients may bypass.
    pub(super) fn certain_state(&self) -> State {
        let status = self.state.borrow().clone()?;
        match &*self.data_plane.borrow() {
            Err(doubt @ Obstacle::PerhapsEbpf(_)) => Err(doubt.clone()),
            Ok(()) | Err(_) => Ok(status),
        }
    }

    /// Passes on what the speaker knows.
    pub(super) fn set(&self, inputs: RingInputs) {
        self.inputs.send_if_modified(|before| {
            let is_same = before.as_ref().is_some_and(|before| before.is_same(&inputs));
            *before = Some(inputs);
            !is_same
        });
    }

    /// Ends the thread and removes the tunnel's device. Returns what removes its policy rules.
    pub(super) async fn uninstall(self) -> Option<TunnelRoutes> {
        drop(self.end);
        self.inputs.closed().await;
        self.writers.remove_tunnel().ok()
    }
}

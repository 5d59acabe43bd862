//! Two controller replicas, of which one holds the Lease, and the faults that are injected into them.

use std::fs;
use std::path::PathBuf;
use std::time::Duration;

use futures::StreamExt;
use k8s_openapi::api::coordination::v1::Lease;
use kube::runtime::watcher;
use kube::{Api, Client};
use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;
use tokio::time::{sleep, timeout};

use super::NAMESPACE;
use crate::apiserver::{ControlPlane, Process};
use crate::binaries::{self, Binaries};
use crate::error::{Error, system};

/// A Lease is taken over 15 s after its holder died; a busy machine may need longer.
const TAKE_OVER: Duration = Duration::from_secs(90);
/// A controller ends within this after SIGTERM.
const END: Duration = Duration::from_secs(30);
/// Delay before a broken watch is reopened.
const RETRY_DELAY: Duration = Duration::from_millis(100);
const LEASE: &str = "ferrolb-controller";
/// Pod names of the replicas (`--pod-name`).
const PODS: [&str; 2] = ["controller-a", "controller-b"];

/// The two controller processes.
pub(super) struct Controllers {
    program: PathBuf,
    arguments: Vec<String>,
    folder: PathBuf,
    leases: Api<Lease>,
    running: [Option<Process>; 2],
}

// === impl Controllers ===

impl Controllers {
    /// Starts both controllers.
    pub(super) async fn start(cluster: &ControlPlane) -> Result<Self, Error> {
        let lab = binaries::lab()?;
        let program = Binaries::in_folder(lab.parent().unwrap_or(&lab))?.controller;
        let arguments = vec![
            "--port=0".to_owned(),
            "--health-probe-port=0".to_owned(),
            "--webhook-mode=disabled".to_owned(),
            format!("--namespace={NAMESPACE}"),
            format!("--kubeconfig={}", cluster.admin_kubeconfig().display()),
        ];
        let client: Client = cluster.client().await?;
        let folder = cluster.folder().to_owned();
        let leases = Api::namespaced(client, NAMESPACE);
        let mut controllers = Self { program, arguments, folder, leases, running: [None, None] };
        controllers.start_missing()?;
        Ok(controllers)
    }

    /// Starts the controllers that do not run.
    pub(super) fn start_missing(&mut self) -> Result<(), Error> {
        for (pod, slot) in PODS.into_iter().zip(&mut self.running) {
            if slot.is_none() {
                let mut arguments = self.arguments.clone();
                // With the same pod name as before, a controller resumes a Lease that it holds.
                arguments.push(format!("--pod-name={pod}"));
                *slot = Some(Process::start(pod, &self.program, &arguments, &[], &self.folder)?);
            }
        }
        Ok(())
    }

    /// Kills the holder of the Lease with SIGKILL.
    pub(super) async fn kill_holder(&mut self) -> Result<(), Error> {
        if let Some(holder) = self.holder(|_| true).await? {
            holder.kill()?;
        }
        Ok(())
    }

    /// Kills the holder of the Lease and waits until the other one has taken it over.
    pub(super) async fn take_over(&mut self) -> Result<(), Error> {
        self.kill_holder().await?;
        self.other_takes_over().await
    }

    /// Ends the holder of the Lease with SIGTERM and waits until the other one has taken it over.
    pub(super) async fn hand_over(&mut self) -> Result<(), Error> {
        if let Some(holder) = self.holder(|_| true).await? {
            holder.terminate(END).await?;
        }
        self.other_takes_over().await
    }

    /// Freezes the holder of the Lease (SIGSTOP) until the other one has taken the Lease over, then resumes it.
    pub(super) async fn freeze(&mut self) -> Result<(), Error> {
        let Some(holder) = self.holder(|_| true).await? else { return Ok(()) };
        let pid = Pid::from_raw(i32::try_from(holder.pid()).unwrap_or_default());
        let signal = |signal| kill(pid, signal).map_err(system(format!("send {signal} to a controller")));
        signal(Signal::SIGSTOP)?;
        let taken_over = self.other_takes_over().await;
        signal(Signal::SIGCONT)?;
        taken_over?;
        if let Some(slot) = self.running.iter_mut().find(|slot| slot.is_none()) {
            *slot = Some(holder);
        }
        Ok(())
    }

    async fn other_takes_over(&mut self) -> Result<(), Error> {
        let running = self.running.each_ref().map(Option::is_some);
        let alive = move |index: usize| running.get(index).copied().unwrap_or_default();
        match self.holder(alive).await? {
            Some(holder) => {
                if let Some(slot) = self.running.iter_mut().zip(running).find(|(_, was)| *was).map(|(slot, _)| slot) {
                    *slot = Some(holder);
                }
                Ok(())
            }
            None => Err(self.no_leader()),
        }
    }

    /// Waits until a controller whose index `matches` holds the Lease, and takes its process out of `running`.
    async fn holder(&mut self, matches: impl Fn(usize) -> bool) -> Result<Option<Process>, Error> {
        let held = async {
            let mut events = std::pin::pin!(watcher::watch_object(self.leases.clone(), LEASE));
            while let Some(event) = events.next().await {
                // An API server that has just restarted may end a watch; the watcher reconnects by itself.
                if event.is_err() {
                    sleep(RETRY_DELAY).await;
                }
                let holder = event.ok().flatten().and_then(|lease| lease.spec?.holder_identity);
                let index = PODS.iter().position(|pod| Some(*pod) == holder.as_deref());
                if let Some(index) = index.filter(|index| matches(*index)) {
                    return Some(index);
                }
            }
            None
        };
        let index = timeout(TAKE_OVER, held).await.map_err(|_elapsed| self.no_leader())?;
        Ok(index.and_then(|index| self.running.get_mut(index)?.take()))
    }

    fn no_leader(&self) -> Error {
        let logs: Vec<String> = self.running.iter().flatten().map(Process::log_tail).collect();
        let what = format!("a controller takes the Lease over; the ends of their logs:\n{}", logs.join("\n\n"));
        Error::TimedOut { what, after: TAKE_OVER }
    }

    /// Lines of the controllers' logs that mention the leader or one of `words`.
    pub(super) fn log_lines(&self, words: &[String]) -> String {
        let mut found = Vec::new();
        for pod in PODS {
            let text = fs::read(self.folder.join(format!("{pod}.log"))).unwrap_or_default();
            let text = String::from_utf8_lossy(&text);
            let concerned =
                |line: &&str| line.contains("leader") || words.iter().any(|word| line.contains(word.as_str()));
            found.extend(text.lines().filter(concerned).map(|line| format!("  {pod}: {line}")));
        }
        found.join("\n")
    }
}

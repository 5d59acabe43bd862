//! The long-running processes of a lab: started on their host, monitored, stopped, started again.
//!
//! Each has a name, a place and a log. A process that exits unexpectedly is reported by an event, not restarted: that is up to
//! the user of the lab.
//!
//! The log of a speaker goes through a pipe and another process into its file, as a container runtime has it.

use std::collections::BTreeMap;
use std::fs::{self, OpenOptions};
use std::io;
use std::os::fd::OwnedFd;
use std::path::{Path, PathBuf};
use std::process::{ExitStatus, Stdio};
use std::sync::Arc;
use std::time::Duration;

use nix::sys::signal::{Signal, kill};
use nix::sys::wait::{Id, WaitPidFlag, WaitStatus, waitid};
use nix::unistd::Pid;
use parking_lot::Mutex;
use tokio::process::Command;
use tokio::sync::watch;
use tokio::time::timeout;
use tokio_util::task::TaskTracker;

use super::command::Runner;
use super::events::Events;
use crate::error::{Error, system};
use crate::namespaces::{LOG_FOLDER, netns};
use crate::protocol::{Event, ProcessState};

/// Timeout of an orderly shutdown, far above any daemon's own deadline; only a hang reaches it.
const END_DEADLINE: Duration = Duration::from_secs(30);
/// Time for the rest of a log after the end of its process.
const LOG_DEADLINE: Duration = Duration::from_secs(1);
/// Interval at which processes are checked until a signal has taken effect.
const SIGNAL_POLL: Duration = Duration::from_millis(1);

/// The beginning of the name of a speaker's process.
pub(super) const SPEAKER: &str = "speaker-";

/// Specification of a process.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Spec {
    /// Name of the process and of its log.
    pub(super) name: String,
    /// The host that it runs on.
    pub(super) place: String,
    /// Program and arguments.
    pub(super) command: Vec<String>,
}

/// Phase of a process.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum Phase {
    /// The process runs.
    Running {
        /// Process ID inside the lab.
        pid: u32,
    },
    /// The process has exited.
    Ended {
        /// Exit status.
        status: ExitStatus,
    },
}

/// Whether a process is expected to run or to exit.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Expectation {
    Runs,
    AskedToEnd,
}

/// A supervised process.
#[derive(Debug)]
struct Entry {
    spec: Spec,
    phase: watch::Receiver<Phase>,
    expectation: Expectation,
    /// Stopped by SIGSTOP.
    paused: bool,
}

/// The supervised processes of a lab.
#[derive(Debug)]
pub(super) struct Processes {
    runner: Runner,
    events: Arc<Events>,
    table: Arc<Mutex<BTreeMap<String, Entry>>>,
    /// One task per running process, which awaits its end.
    watchers: TaskTracker,
}

// === impl Processes ===

impl Processes {
    pub(super) fn new(runner: Runner, events: Arc<Events>) -> Self {
        Self { runner, events, table: Arc::default(), watchers: TaskTracker::new() }
    }

    /// Starts a process, or starts it again.
    ///
    /// # Errors
    /// [`Error::Refused`] when it runs already.
    pub(super) async fn start(&self, spec: Spec) -> Result<(), Error> {
        let name = spec.name.clone();
        if self.phase(&name).is_some_and(|phase| matches!(phase, Phase::Running { .. })) {
            return Err(Error::Refused { reason: format!("{name} runs already") });
        }
        let file = OpenOptions::new().create(true).append(true).open(log_path(&name)).map(OwnedFd::from);
        let mut reader = None;
        let log = file.and_then(|file| {
            let file = if name.starts_with(SPEAKER) {
                let (output, input) = io::pipe()?;
                reader = Some(Command::new("cat").stdin(output).stdout(file).spawn()?);
                input.into()
            } else {
                file
            };
            Ok((file.try_clone()?, file))
        });
        let log = log.map_err(system(format!("open the log of {name}")))?;
        let mut child = self
            .runner
            .command_in(&spec.place)
            .args(&spec.command)
            .stdin(Stdio::null())
            .stdout(log.0)
            .stderr(log.1)
            .spawn()
            .map_err(system(format!("start {name}")))?;
        let pid = child.id().unwrap_or_default();
        let (sender, phase) = watch::channel(Phase::Running { pid });
        self.table.lock().insert(name.clone(), Entry { spec, phase, expectation: Expectation::Runs, paused: false });
        self.events.emit(Event::Started { process: name.clone(), pid }).await;

        let (table, events) = (Arc::clone(&self.table), Arc::clone(&self.events));
        // This task owns the child and reaps it.
        self.watchers.spawn(async move {
            let Ok(status) = child.wait().await else { return };
            if let Some(mut reader) = reader {
                // Complete the log before the exit is reported, unless a fault has stopped the reader.
                timeout(LOG_DEADLINE, reader.wait()).await.ok();
            }
            let asked = table.lock().get(&name).is_some_and(|entry| entry.expectation == Expectation::AskedToEnd);
            sender.send_replace(Phase::Ended { status });
            events.emit(Event::Ended { process: name, status: status.to_string(), asked }).await;
        });
        Ok(())
    }

    /// Sends a signal that is meant to end a process, and waits until it has.
    pub(super) async fn end(&self, name: &str, signal: Signal) -> Result<ExitStatus, Error> {
        match self.expect_end(name) {
            Some(Phase::Running { pid }) => {
                send(pid, signal)?;
                // A paused process receives the signal when it resumes.
                send(pid, Signal::SIGCONT)?;
            }
            Some(Phase::Ended { .. }) => return Err(Error::Refused { reason: format!("{name} does not run") }),
            None => return Err(Error::Refused { reason: format!("there is no process {name}") }),
        }
        timeout(END_DEADLINE, self.ended(name))
            .await
            .map_err(|_elapsed| Error::TimedOut { what: format!("{name} ends after {signal}"), after: END_DEADLINE })?
    }

    /// Freezes (SIGSTOP) or resumes (SIGCONT) a running process. Both are idempotent. Returns when a frozen process has stopped.
    pub(super) async fn set_paused(&self, name: &str, paused: bool) -> Result<(), Error> {
        let pid = {
            let mut table = self.table.lock();
            let Some(entry) = table.get_mut(name) else {
                return Err(Error::Refused { reason: format!("there is no process {name}") });
            };
            let Phase::Running { pid } = *entry.phase.borrow() else {
                return Err(Error::Refused { reason: format!("{name} does not run") });
            };
            send(pid, if paused { Signal::SIGSTOP } else { Signal::SIGCONT })?;
            entry.paused = paused;
            pid
        };
        let stopped = async {
            while paused && is_running(pid) {
                tokio::time::sleep(SIGNAL_POLL).await;
            }
        };
        timeout(END_DEADLINE, stopped)
            .await
            .map_err(|_elapsed| Error::TimedOut { what: format!("{name} stops after SIGSTOP"), after: END_DEADLINE })
    }

    /// Whether the process `name` was stopped by [`Processes::set_paused`].
    pub(super) fn is_paused(&self, name: &str) -> bool {
        self.table.lock().get(name).is_some_and(|entry| entry.paused)
    }

    /// Kills every process in the network namespace of `place` and waits for the end of what the lab
    /// itself runs there.
    pub(super) async fn kill_all_in(&self, place: &str) -> Result<(), Error> {
        let names: Vec<String> = self.in_place(place).into_iter().map(|spec| spec.name).collect();
        for name in &names {
            self.expect_end(name);
        }
        let namespace = fs::metadata(netns(place)).map_err(system(format!("stat the namespace of {place}")))?;
        // A process may fork between the scan and the signal, so repeat until none is left.
        while kill_members(&namespace) > 0 {
            tokio::time::sleep(SIGNAL_POLL).await;
        }
        for name in &names {
            self.ended(name).await?;
        }
        Ok(())
    }

    /// Specifications of the processes of `place`.
    pub(super) fn in_place(&self, place: &str) -> Vec<Spec> {
        self.table.lock().values().filter(|entry| entry.spec.place == place).map(|entry| entry.spec.clone()).collect()
    }

    /// Specification of the process `name`.
    pub(super) fn spec(&self, name: &str) -> Option<Spec> {
        self.table.lock().get(name).map(|entry| entry.spec.clone())
    }

    /// Replaces the specification from which a process is started the next time.
    pub(super) fn redefine(&self, spec: Spec) {
        if let Some(entry) = self.table.lock().get_mut(&spec.name) {
            entry.spec = spec;
        }
    }

    /// Phase of the process `name`.
    pub(super) fn phase(&self, name: &str) -> Option<Phase> {
        self.table.lock().get(name).map(|entry| entry.phase.borrow().clone())
    }

    /// The states of all processes, for display.
    pub(super) fn states(&self) -> Vec<ProcessState> {
        let table = self.table.lock();
        let state = |entry: &Entry| {
            let (pid, phase) = match &*entry.phase.borrow() {
                Phase::Running { pid } if entry.paused => (Some(*pid), "paused".to_owned()),
                Phase::Running { pid } => (Some(*pid), "running".to_owned()),
                Phase::Ended { status } => (None, format!("ended ({status})")),
            };
            ProcessState { name: entry.spec.name.clone(), place: entry.spec.place.clone(), pid, phase }
        };
        table.values().map(state).collect()
    }

    /// Output of a process; `None` when there is no such process.
    pub(super) fn log(&self, name: &str) -> Result<Option<String>, Error> {
        if self.spec(name).is_none() {
            return Ok(None);
        }
        read_log(name).map(Some)
    }

    fn expect_end(&self, name: &str) -> Option<Phase> {
        let mut table = self.table.lock();
        let entry = table.get_mut(name)?;
        entry.expectation = Expectation::AskedToEnd;
        Some(entry.phase.borrow().clone())
    }

    async fn ended(&self, name: &str) -> Result<ExitStatus, Error> {
        let phase = self.table.lock().get(name).map(|entry| entry.phase.clone());
        let gone = || Error::Refused { reason: format!("{name} cannot be watched any more") };
        let mut phase = phase.ok_or_else(gone)?;
        let ended = phase.wait_for(|phase| matches!(phase, Phase::Ended { .. })).await;
        match ended.map_err(|_closed| gone())?.clone() {
            Phase::Ended { status } => Ok(status),
            Phase::Running { .. } => Err(gone()),
        }
    }
}

/// Log of the process `name`.
pub(super) fn read_log(name: &str) -> Result<String, Error> {
    let bytes = fs::read(log_path(name)).map_err(system(format!("read the log of {name}")))?;
    Ok(String::from_utf8_lossy(&bytes).into_owned())
}

fn log_path(name: &str) -> PathBuf {
    Path::new(LOG_FOLDER).join(format!("{name}.log"))
}

/// Sends SIGKILL to every process in a network namespace; returns how many were still alive.
fn kill_members(namespace: &fs::Metadata) -> usize {
    use std::os::unix::fs::MetadataExt;
    let Ok(processes) = fs::read_dir("/proc") else { return 0 };
    let mut alive = 0;
    for process in processes.flatten() {
        let Some(pid) = process.file_name().to_str().and_then(|name| name.parse::<u32>().ok()) else { continue };
        // A process that has ended, reaped or not, has no namespace any more.
        let Ok(its) = fs::metadata(process.path().join("ns/net")) else { continue };
        if (its.dev(), its.ino()) == (namespace.dev(), namespace.ino()) && send(pid, Signal::SIGKILL).is_ok() {
            alive += 1;
        }
    }
    alive
}

/// Whether a child has neither stopped nor ended (waitid(2)). The child stays waitable.
fn is_running(pid: u32) -> bool {
    let flags = WaitPidFlag::WSTOPPED | WaitPidFlag::WEXITED | WaitPidFlag::WNOHANG | WaitPidFlag::WNOWAIT;
    waitid(Id::Pid(Pid::from_raw(pid.cast_signed())), flags) == Ok(WaitStatus::StillAlive)
}

fn send(pid: u32, signal: Signal) -> Result<(), Error> {
    let pid = i32::try_from(pid).map_err(|error| system("signal a process")(io::Error::other(error)))?;
    kill(Pid::from_raw(pid), signal).map_err(system(format!("signal process {pid}")))
}

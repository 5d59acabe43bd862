//! Processes that die with the test process, however that ends.
//!
//! A child can have the kernel kill it when its parent dies (`PR_SET_PDEATHSIG`, prctl(2)), but "parent" is the thread that
//! started it, and a test's thread ends with the test. So one thread, which lives as long as the process, spawns all children.
//! The hidden subcommand `lab tethered` sets the signal and then executes the program.

use std::ffi::{OsStr, OsString};
use std::fs::{self, OpenOptions};
use std::io;
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, ExitStatus, Stdio};
use std::sync::OnceLock;
use std::sync::mpsc::{Receiver, SyncSender, sync_channel};
use std::time::Duration;

use nix::sys::prctl::set_pdeathsig;
use nix::sys::signal::{Signal, kill};
use nix::unistd::{Pid, getppid};

use crate::binaries;
use crate::error::{Error, system};

/// Number of log lines that an error shows.
const TAIL_LINES: usize = 40;
/// Interval of the checks whether a process has exited.
const END_POLL: Duration = Duration::from_millis(10);

/// A program that runs until it is stopped, or the test process ends. Dropping it kills it.
#[derive(Debug)]
pub struct Process {
    name: String,
    child: Child,
    log: PathBuf,
}

// === impl Process ===

impl Process {
    /// Starts `program` with `arguments` in `folder`, with `environment` added to the inherited variables. Its output is
    /// appended to `NAME.log` there.
    ///
    /// # Errors
    /// [`Error::Missing`] without the binary `lab`, [`Error::System`] when it cannot be started.
    pub fn start(
        name: &str,
        program: &Path,
        arguments: impl IntoIterator<Item = impl AsRef<OsStr>>,
        environment: &[(&str, &str)],
        folder: &Path,
    ) -> Result<Self, Error> {
        let log = folder.join(format!("{name}.log"));
        let file = OpenOptions::new()
            .create(true)
            .append(true)
            .open(&log)
            .and_then(|file| Ok((file.try_clone()?, file)))
            .map_err(system(format!("open the log of {name}")))?;
        let mut command = Command::new(binaries::lab()?);
        command
            .args(["tethered", "--parent"])
            .arg(std::process::id().to_string())
            .arg("--")
            .arg(program)
            .args(arguments)
            .envs(environment.iter().copied())
            .current_dir(folder)
            .stdin(Stdio::null())
            .stdout(file.0)
            .stderr(file.1);
        let child = spawn_on_lasting_thread(command).map_err(system(format!("start {name}")))?;
        Ok(Self { name: name.to_owned(), child, log })
    }

    /// The process ID.
    pub fn pid(&self) -> u32 {
        self.child.id()
    }

    /// Path of the process's log.
    pub fn log(&self) -> &Path {
        &self.log
    }

    /// The last lines of the process's log.
    pub fn log_tail(&self) -> String {
        let text = fs::read(&self.log).unwrap_or_default();
        let text = String::from_utf8_lossy(&text);
        let lines: Vec<&str> = text.lines().collect();
        lines.get(lines.len().saturating_sub(TAIL_LINES)..).unwrap_or_default().join("\n")
    }

    /// Exit status, if the process has ended.
    ///
    /// # Errors
    /// [`Error::System`] when `waitpid` fails.
    pub fn ended(&mut self) -> Result<Option<ExitStatus>, Error> {
        self.child.try_wait().map_err(system(format!("get the exit status of {}", self.name)))
    }

    /// Fails if the process has exited.
    pub(super) fn must_run(&mut self) -> Result<(), Error> {
        match self.ended()? {
            Some(status) => Err(Error::Exited { process: self.name.clone(), status, log: self.log_tail() }),
            None => Ok(()),
        }
    }

    /// Sends SIGKILL and waits for the exit.
    ///
    /// # Errors
    /// [`Error::System`] when the kernel refuses.
    pub fn kill(mut self) -> Result<ExitStatus, Error> {
        self.child.kill().and_then(|()| self.child.wait()).map_err(system(format!("kill {}", self.name)))
    }

    /// Sends SIGTERM and waits at most `deadline` for the exit.
    ///
    /// # Errors
    /// [`Error::TimedOut`] when the process keeps running; it is killed then.
    pub async fn terminate(mut self, deadline: Duration) -> Result<ExitStatus, Error> {
        let pid = i32::try_from(self.pid()).map_err(|error| system("name a process")(io::Error::other(error)))?;
        kill(Pid::from_raw(pid), Signal::SIGTERM).map_err(system(format!("send SIGTERM to {}", self.name)))?;
        let ended = tokio::time::timeout(deadline, async {
            loop {
                if let Some(status) = self.ended()? {
                    return Ok(status);
                }
                tokio::time::sleep(END_POLL).await;
            }
        });
        match ended.await {
            Ok(ended) => ended,
            Err(_elapsed) => {
                let what = format!(
                    "{} ends after SIGTERM; the end of its log:
{}",
                    self.name,
                    self.log_tail()
                );
                Err(Error::TimedOut { what, after: deadline })
            }
        }
    }
}

impl Drop for Process {
    fn drop(&mut self) {
        // It may have ended already.
        self.child.kill().ok();
        self.child.wait().ok();
    }
}

/// A request to start a process.
struct SpawnRequest {
    command: Command,
    answer: SyncSender<io::Result<Child>>,
}

/// Starts a command on the thread that lives as long as the process.
fn spawn_on_lasting_thread(command: Command) -> io::Result<Child> {
    static SPAWNER: OnceLock<SyncSender<SpawnRequest>> = OnceLock::new();
    // A caller waits for its reply, so a capacity of one is enough for both channels.
    let spawner = SPAWNER.get_or_init(|| {
        let (requests, inbox) = sync_channel(1);
        std::thread::spawn(move || serve_spawn_requests(&inbox));
        requests
    });
    let (answer, started) = sync_channel(1);
    let gone = || io::Error::other("the thread that starts processes is gone");
    spawner.send(SpawnRequest { command, answer }).map_err(|_order| gone())?;
    started.recv().map_err(|_closed| gone())?
}

fn serve_spawn_requests(inbox: &Receiver<SpawnRequest>) {
    for mut request in inbox {
        // The caller is waiting for the reply.
        request.answer.send(request.command.spawn()).ok();
    }
}

/// The hidden subcommand `tethered`: sets the parent-death signal, then executes `command`. Returns only on failure.
pub(crate) fn become_tethered(parent: u32, command: &[OsString]) -> Result<u8, Error> {
    set_pdeathsig(Signal::SIGKILL).map_err(system("ask to die with the parent"))?;
    // The parent may have died before the signal was set; then the process has been reparented.
    if u32::try_from(getppid().as_raw()) != Ok(parent) {
        return Ok(1);
    }
    let Some((program, arguments)) = command.split_first() else {
        return Err(Error::Refused { reason: "no command given".to_owned() });
    };
    let error = Command::new(program).args(arguments).exec();
    Err(system(format!("run {}", program.to_string_lossy()))(error))
}

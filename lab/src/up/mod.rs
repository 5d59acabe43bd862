//! `lab up`: the process in the foreground that a lab lives as long as.
//!
//! It makes the control socket in the caller's network namespace, starts the process that makes the lab's namespaces (see
//! `namespaces`), writes its user ids, prints events, and takes the lab down when it is stopped. It writes nothing to disk.

mod output;

use std::io;
use std::os::fd::OwnedFd;
use std::os::linux::net::SocketAddrExt;
use std::os::unix::net::{SocketAddr, UnixListener};
use std::path::{Path, PathBuf};
use std::process::{ExitStatus, Stdio};
use std::time::Duration;

use nix::unistd::geteuid;
use tokio::io::{AsyncBufReadExt, AsyncReadExt, AsyncWriteExt, BufReader};
use tokio::process::{Child, Command};
use tokio::signal::unix::{SignalKind, signal};
use tokio::time::timeout;

use self::output::EventPrinter;
use crate::apiserver;
use crate::binaries::{self, Binaries};
use crate::cleanup::Cleanup;
use crate::cluster;
use crate::error::{Error, chain, system};
use crate::missing::Missing;
use crate::namespaces;
use crate::options::{Api, Options};
use crate::protocol::{Event, Setup};
use crate::requirements::{missing_for, missing_rewriting};

/// Timeout of an orderly end, after which the lab is killed.
const GRACE: Duration = Duration::from_secs(5);

/// Arguments of `lab up`.
#[derive(Debug)]
pub(crate) struct UpOptions {
    pub(crate) name: String,
    pub(crate) options: Options,
    /// A Kubernetes cluster on the hosts, in the place of daemons.
    pub(crate) cluster: Option<cluster::Options>,
    /// Driven by a program: events as JSON lines, ended also by the end of standard input.
    pub(crate) managed: bool,
}

/// The address of a lab's control socket: abstract, so it leaves no file; one namespace of names per user.
pub(crate) fn control_address(name: &str) -> io::Result<SocketAddr> {
    SocketAddr::from_abstract_name(format!("ferrolb-lab/{}/{name}", geteuid()))
}

/// Runs a lab until it ends or is stopped. A program receives a failure as an event.
pub(crate) fn up(options: &UpOptions) -> Result<u8, Error> {
    match run(options) {
        Err(error) if options.managed => {
            let failed = Event::Failed { reason: chain(&error) };
            EventPrinter::new(options).event(&failed)?;
            Ok(1)
        }
        result => result,
    }
}

fn run(up: &UpOptions) -> Result<u8, Error> {
    let options = &up.options;
    options.check().map_err(|reason| Error::Refused { reason })?;
    let mut missing = missing_for(options);
    if up.cluster.is_some() {
        missing.extend(cluster::missing_requirements());
    }
    if let Some(missing) = missing.into_iter().next() {
        return Err(missing.into());
    }
    let lab = binaries::lab()?;
    let address = control_address(&up.name).map_err(system("name the control socket"))?;
    let listener = UnixListener::bind_addr(&address).map_err(|source| {
        if source.kind() == io::ErrorKind::AddrInUse {
            Error::AlreadyUp { name: up.name.clone() }
        } else {
            system("make the control socket")(source)
        }
    })?;
    let folder = options.binaries.as_deref().or(lab.parent()).unwrap_or(Path::new("."));
    let binaries = if options.no_daemons { None } else { Some(Binaries::in_folder(folder)?) };
    let kubernetes = match options.api {
        Api::Directory => None,
        Api::Kube => Some(apiserver::available()?.ok_or(Missing::Kubernetes)?),
    };
    let metallb = if options.metallb { Some(apiserver::metallb()?.ok_or(Missing::Kubernetes)?) } else { None };
    let cluster = up.cluster.as_ref().map(|requested| cluster_setup(&up.name, requested, folder)).transpose()?;
    cluster::sweep(&up.name);
    // Dropped last: it waits until the control groups are gone.
    let _cleanup = cluster.as_ref().map(|cluster| Cleanup::start("remove-cgroups", &cluster.cgroup)).transpose()?;
    let setup = Setup {
        name: up.name.clone(),
        options: with_quick_moves(options),
        kubernetes,
        cluster,
        metallb_speaker: metallb.map(|folder| folder.join("speaker")),
        lab: lab.clone(),
        binaries,
        holder_pid: std::process::id(),
    };
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .build()
        .map_err(system("start the asynchronous runtime"))?;
    runtime.block_on(follow(listener, lab, setup, up))
}

/// The options with `--move-after=0` where this machine lets no speaker keep connections. Every move ends sessions there, so the
/// speakers would await a crashed node, and ignore cordons. Other programs than the lab's own may lack the flag.
fn with_quick_moves(options: &Options) -> Options {
    let mut options = options.clone();
    let is_set = options.speaker_flags.iter().any(|flag| flag.starts_with("--move-after"));
    if !is_set && options.binaries.is_none() && missing_rewriting().is_some() {
        options.speaker_flags.push("--move-after=0".to_owned());
    }
    options
}

fn cluster_setup(name: &str, requested: &cluster::Options, folder: &Path) -> Result<cluster::Setup, Error> {
    let image =
        requested.image.as_ref().map(|image| image.canonicalize().map_err(system(format!("find {}", image.display()))));
    let programs = apiserver::cluster_programs()?.ok_or(Missing::Cluster)?;
    let has_frr = requested.metallb == Some(cluster::MetalLbMode::FrrK8s);
    Ok(cluster::Setup {
        minor_version: apiserver::minor_version(&programs)?,
        programs,
        helm: apiserver::helm()?.ok_or(Missing::Cluster)?,
        proxy: requested.proxy,
        cgroup: cluster::unique_name(name),
        image: image.transpose()?,
        binaries: Binaries::in_folder(folder)?,
        metallb: if requested.metallb.is_some() { Some(apiserver::metallb()?.ok_or(Missing::Cluster)?) } else { None },
        frr_k8s: if has_frr { Some(apiserver::frr_k8s_image()?.ok_or(Missing::Cluster)?) } else { None },
        flannel: if requested.flannel { Some(apiserver::flannel()?.ok_or(Missing::Cluster)?) } else { None },
        kind: requested.kind.map(cluster::kind::Kind::get).transpose()?,
    })
}

/// Starts the lab and prints its events until its end.
async fn follow(listener: UnixListener, lab: PathBuf, setup: Setup, up: &UpOptions) -> Result<u8, Error> {
    let mut shutdown = Shutdown::new(up.managed)?;
    let mut printer = EventPrinter::new(up);
    printer.event(&Event::Progress { text: "making namespaces".to_owned() })?;
    let (mut process, stream) = start_namespaces(listener, &lab)?;
    let (reader, mut writer) = stream.into_split();
    let line = serde_json::to_string(&setup)? + "\n";
    writer.write_all(line.as_bytes()).await.map_err(system("send the setup to the supervisor"))?;

    let mut lines = BufReader::new(reader).lines();
    let mut failure = None;
    let asked_to_end = loop {
        tokio::select! {
            biased;
            () = shutdown.requested() => break true,
            line = lines.next_line() => match line {
                Ok(Some(line)) => {
                    let event = serde_json::from_str(&line)?;
                    printer.event(&event)?;
                    if let Event::Failed { reason } = event {
                        failure = Some(reason);
                    }
                }
                Ok(None) | Err(_) => break false,
            }
        }
    };
    // Closing the stream makes the supervisor exit.
    drop(writer);
    drop(lines);
    let status = end_of(&mut process).await?;
    match failure {
        Some(reason) => Err(Error::Ended { reason }),
        None if asked_to_end || status.success() => {
            printer.down()?;
            Ok(0)
        }
        None => Err(Error::Ended { reason: format!("its supervisor ended with {status}") }),
    }
}

/// Starts the process that makes the lab's namespaces and writes its user IDs. Blocks briefly, while nothing else runs yet.
/// Must be called in the runtime's context and on the main thread, whose exit triggers that process's parent-death signal.
fn start_namespaces(listener: UnixListener, lab: &Path) -> Result<(Child, tokio::net::UnixStream), Error> {
    let (command, mut ours) = namespaces::maker(lab)?;
    let process = Command::from(command)
        .arg(lab)
        .arg("init")
        // Ctrl-C reaches this process alone, which then ends the lab.
        .process_group(0)
        .stdin(Stdio::from(OwnedFd::from(listener)))
        .kill_on_drop(true)
        .spawn()
        .map_err(system("start the lab's first process"))?;
    // `Command` held the other copies of both descriptors; they are closed by now.
    let pid = process.id().ok_or_else(|| Error::Ended { reason: "its first process ended at once".to_owned() })?;
    namespaces::give_ids(pid, &mut ours)?;
    ours.set_nonblocking(true).map_err(system("prepare the stream to the supervisor"))?;
    let stream = tokio::net::UnixStream::from_std(ours).map_err(system("prepare the stream to the supervisor"))?;
    Ok((process, stream))
}

/// Waits until the whole lab is gone; kills it when it does not go by itself.
async fn end_of(process: &mut Child) -> Result<ExitStatus, Error> {
    if let Ok(status) = timeout(GRACE, process.wait()).await {
        return status.map_err(system("wait for the lab's end"));
    }
    process.kill().await.map_err(system("kill the lab"))?;
    process.wait().await.map_err(system("wait for the lab's end"))
}

/// The ways to end `lab up`: signals, and for a program the end of standard input.
struct Shutdown {
    interrupt: tokio::signal::unix::Signal,
    terminate: tokio::signal::unix::Signal,
    hangup: tokio::signal::unix::Signal,
    stdin: Option<tokio::net::unix::pipe::Receiver>,
}

impl Shutdown {
    fn new(managed: bool) -> Result<Self, Error> {
        let on = |kind| signal(kind).map_err(system("listen for signals"));
        let stdin = if managed { Some(stdin_pipe()?) } else { None };
        Ok(Self {
            interrupt: on(SignalKind::interrupt())?,
            terminate: on(SignalKind::terminate())?,
            hangup: on(SignalKind::hangup())?,
            stdin,
        })
    }

    /// Returns when a shutdown is requested. Cancel-safe: each source is a state, not a message.
    async fn requested(&mut self) {
        let closed = async {
            match &mut self.stdin {
                Some(stdin) => while stdin.read(&mut [0; 64]).await.is_ok_and(|count| count > 0) {},
                None => std::future::pending().await,
            }
        };
        tokio::select! {
            _ = self.interrupt.recv() => {}
            _ = self.terminate.recv() => {}
            _ = self.hangup.recv() => {}
            () = closed => {}
        }
    }
}

/// Standard input as a pipe that can be awaited.
pub(crate) fn stdin_pipe() -> Result<tokio::net::unix::pipe::Receiver, Error> {
    use std::os::fd::AsFd;
    let fd = io::stdin().as_fd().try_clone_to_owned().map_err(system("take over standard input"))?;
    tokio::net::unix::pipe::Receiver::from_owned_fd(fd).map_err(system("watch standard input, which must be a pipe"))
}

//! The namespaces of a lab, and how processes get into them.
//!
//! ```text
//! lab up ──> lab make-namespaces ──> lab init (pid 1) ──> lab supervise (pid 2) ──> everything else
//!            unshares              mounts, reaps         runs the lab
//! ```
//!
//! Each of the first three dies when its parent dies (`PR_SET_PDEATHSIG`), and the end of pid 1 is the end of every
//! process in its pid namespace: nothing survives a SIGKILL of any of them. The supervisor also watches its stream to
//! `lab up`, which covers a parent that died before the child could ask for the signal.
//!
//! Standard input of all three is the listening control socket, made by `lab up` in its own network namespace so that
//! it can be reached from there; standard output is the stream to `lab up`. See namespaces(7), `pid_namespaces`(7),
//! `user_namespaces`(7).

use std::env;
use std::fs::{self, File};
use std::io::{self, Read, Write};
use std::os::fd::{AsFd, OwnedFd};
use std::os::unix::fs::chroot;
use std::os::unix::net::UnixStream;
use std::os::unix::process::{CommandExt, ExitStatusExt};
use std::path::{Path, PathBuf};
use std::process::{Command, ExitStatus};
use std::time::Duration;

use nix::mount::{MntFlags, MsFlags, mount, umount2};
use nix::sched::{CloneFlags, setns, unshare};
use nix::sys::prctl::set_pdeathsig;
use nix::sys::signal::{SigSet, Signal};
use nix::sys::wait::{WaitStatus, wait};
use nix::unistd::{Pid, fchdir, geteuid, getppid};

use crate::binaries::search_path;
use crate::error::{Error, system};
use crate::layout::SWITCH;
use crate::{id_map, privileges};

/// Folder in which `ip` keeps named network namespaces; inside a lab this is on the lab's own tmpfs.
pub(crate) const NETNS_FOLDER: &str = "/run/netns";
/// Everything else of a lab, on the same tmpfs.
pub(crate) const LAB_FOLDER: &str = "/run/lab";
/// The directory of manifests.
pub(crate) const SOURCE_FOLDER: &str = "/run/lab/source";
/// Logs of the processes.
pub(crate) const LOG_FOLDER: &str = "/run/lab/logs";
/// The mount point of each daemon's root.
pub(crate) const IMAGE_ROOT: &str = "/run/lab/image";
/// The administrator's kubeconfig, in a lab that has an API server.
pub const KUBECONFIG: &str = "/run/lab/kubeconfig";
/// Path of kubectl in a lab that has an API server.
pub const KUBECTL: &str = "/run/lab/kubectl";
/// Path of the kubectl plugin in a cluster.
pub(crate) const PLUGIN: &str = "/run/lab/kubectl-ferrolb";
/// Path of helm in a cluster.
pub(crate) const HELM: &str = "/run/lab/helm";
/// File with the number of the client's source ports that were used.
pub(crate) const PORT_LEDGER: &str = "/run/lab/client-ports";
/// File whose presence makes the client an unprivileged host.
pub(crate) const UNPRIVILEGED_CLIENT: &str = "/run/lab/unprivileged-client";

/// The byte for "the namespaces are made", and that for "the user ids are written".
const HANDSHAKE: [u8; 1] = *b"n";
/// Timeout for the creation of the namespaces.
const DEADLINE: Duration = Duration::from_secs(60);

/// The file that is the network namespace of `place`.
pub(crate) fn netns(place: &str) -> PathBuf {
    Path::new(NETNS_FOLDER).join(place)
}

/// The stream to `lab up`, which is this process's standard output.
pub(crate) fn stream_to_lab_up() -> Result<UnixStream, Error> {
    let fd = io::stdout().as_fd().try_clone_to_owned().map_err(system("take over the stream to `lab up`"))?;
    Ok(UnixStream::from(fd))
}

/// Signals to `lab up` that the namespaces exist, and waits until it has written the ID maps.
pub(crate) fn shake_hands_first(stream: &mut UnixStream) -> io::Result<()> {
    stream.write_all(&HANDSHAKE)?;
    stream.read_exact(&mut [0])
}

/// The command that makes the namespaces of a lab, and the stream to its process. The caller adds the command line of pid 1, starts the
/// command, drops it, and calls [`give_ids`].
pub(crate) fn maker(lab: &Path) -> Result<(Command, UnixStream), Error> {
    let (ours, theirs) = UnixStream::pair().map_err(system("make the stream to the lab"))?;
    let mut command = Command::new(lab);
    command.args(["make-namespaces", "--"]).env("PATH", search_path()).stdout(OwnedFd::from(theirs));
    Ok((command, ours))
}

/// The other half of [`shake_hands_first`]: waits for the namespaces of the process `pid`, writes their ID maps, and lets it go on.
pub(crate) fn give_ids(pid: u32, stream: &mut UnixStream) -> Result<(), Error> {
    stream.set_read_timeout(Some(DEADLINE)).map_err(system("set a deadline for the namespaces"))?;
    stream.read_exact(&mut [0]).map_err(system("wait for the lab's namespaces"))?;
    if needs_user_namespace() {
        id_map::give_ids(pid)?;
    }
    stream.write_all(&HANDSHAKE).map_err(system("let the lab's first process go on"))
}

fn needs_user_namespace() -> bool {
    !geteuid().is_root()
}

/// The hidden verb `make-namespaces`: moves into new namespaces, waits for its user ids, starts pid 1 and waits for its end.
pub(crate) fn make(program: &Path, arguments: &[String]) -> Result<u8, Error> {
    let mut flags = CloneFlags::CLONE_NEWNS | CloneFlags::CLONE_NEWPID | CloneFlags::CLONE_NEWNET;
    if needs_user_namespace() {
        flags |= CloneFlags::CLONE_NEWUSER;
    }
    unshare(flags).map_err(system("make the lab's namespaces"))?;
    // After unshare: a change of credentials clears the setting.
    die_with_parent()?;
    shake_hands_first(&mut stream_to_lab_up()?).map_err(system("complete the handshake with `lab up`"))?;
    let status = Command::new(program).args(arguments).status().map_err(system("start the lab's first process"))?;
    Ok(exit_code(status))
}

/// The hidden verb `init`: pid 1. Makes the mounts, starts the supervisor, and reaps until that ends.
pub(crate) fn init() -> Result<u8, Error> {
    die_with_parent()?;
    // /proc is still that of `lab up`: it knows this process by the id that it has outside.
    let outside = fs::read_link("/proc/self").map_err(system("read the process id outside"))?;
    make_mounts()?;
    let mut supervisor = own_command()?;
    let supervisor = supervisor
        .arg("supervise")
        .arg("--init-pid")
        .arg(outside)
        // Temporary files of whatever the lab runs are in the lab and end with it.
        .env("TMPDIR", LAB_FOLDER)
        .spawn()
        .map_err(system("start the lab's supervisor"))?;
    let supervisor = i32::try_from(supervisor.id()).map(Pid::from_raw).ok();
    loop {
        match wait() {
            Ok(WaitStatus::Exited(pid, code)) if Some(pid) == supervisor => {
                return Ok(u8::try_from(code).unwrap_or(1));
            }
            Ok(WaitStatus::Signaled(pid, ..)) if Some(pid) == supervisor => return Ok(1),
            Ok(_orphan) => {}
            Err(nix::errno::Errno::EINTR) => {}
            Err(error) => return Err(system("wait for the lab's processes")(error)),
        }
    }
}

/// A private view of the mounts, this pid namespace's /proc, and a tmpfs over /run for everything a lab writes.
fn make_mounts() -> Result<(), Error> {
    const NONE: Option<&str> = None;
    mount(NONE, "/", NONE, MsFlags::MS_REC | MsFlags::MS_PRIVATE, NONE).map_err(system("make the mounts private"))?;
    let plain = MsFlags::MS_NOSUID | MsFlags::MS_NODEV | MsFlags::MS_NOEXEC;
    mount(Some("proc"), "/proc", Some("proc"), plain, NONE).map_err(system("mount the lab's /proc"))?;
    mount(Some("lab"), "/run", Some("tmpfs"), MsFlags::MS_NOSUID | MsFlags::MS_NODEV, Some("mode=755,size=1g"))
        .map_err(system("mount the lab's /run"))?;
    for folder in [NETNS_FOLDER, LAB_FOLDER, SOURCE_FOLDER, LOG_FOLDER, IMAGE_ROOT] {
        fs::create_dir_all(folder).map_err(system(format!("make {folder}")))?;
    }
    name_netns(SWITCH)
}

/// Gives the calling thread's network namespace a name, the way `ip netns` does.
pub(crate) fn name_netns(place: &str) -> Result<(), Error> {
    let path = netns(place);
    File::create(&path).map_err(system(format!("make {}", path.display())))?;
    mount(Some("/proc/thread-self/ns/net"), &path, None::<&str>, MsFlags::MS_BIND, None::<&str>)
        .map_err(system(format!("name the network namespace {place}")))
}

/// Makes a network namespace called `place`, applying `prepare` inside it.
///
/// Runs on a thread of its own, which keeps the caller's namespace as it is.
pub(crate) fn create_netns(place: &str, prepare: impl FnOnce() -> Result<(), Error> + Send) -> Result<(), Error> {
    std::thread::scope(|scope| {
        let thread = scope.spawn(|| {
            unshare(CloneFlags::CLONE_NEWNET).map_err(system(format!("make the network namespace {place}")))?;
            name_netns(place)?;
            prepare()
        });
        thread.join().unwrap_or_else(|_panic| {
            Err(Error::Ended { reason: format!("the thread that makes the namespace {place} panicked") })
        })
    })
}

/// Removes the name of the network namespace `place`; the namespace ends with its last process.
pub(crate) fn remove_netns(place: &str) -> Result<(), Error> {
    let path = netns(place);
    umount2(&path, MntFlags::MNT_DETACH).map_err(system(format!("unmount the network namespace {place}")))?;
    // This also detaches the copies of the mount that other mount namespaces have (mount_namespaces(7)).
    fs::remove_file(&path).map_err(system(format!("remove {}", path.display())))
}

/// The hidden verb `inside`: becomes `command` in the network namespace of `place`. Returns only when that fails.
pub(crate) fn inside(place: &str, die_with_parent: bool, command: &[String]) -> Result<u8, Error> {
    if die_with_parent {
        set_pdeathsig(Signal::SIGKILL).map_err(system("ask to die with the parent"))?;
        // An orphan in a pid namespace belongs to pid 1: the parent died before the parent-death signal was set.
        if getppid() == Pid::from_raw(1) {
            return Ok(1);
        }
    }
    enter(place)?;
    SigSet::empty().thread_set_mask().map_err(system("let all signals through"))?;
    let Some((program, arguments)) = command.split_first() else {
        return Err(Error::Refused { reason: "no command given".to_owned() });
    };
    Err(system(format!("run {program}"))(Command::new(program).args(arguments).exec()))
}

/// Moves this process into the network namespace of `place`, with the rights of that place. The process must have one thread.
pub(crate) fn enter(place: &str) -> Result<(), Error> {
    let file = File::open(netns(place)).map_err(system(format!("open the network namespace {place}")))?;
    setns(file, CloneFlags::CLONE_NEWNET).map_err(system(format!("enter the network namespace {place}")))?;

    if place == "client" && Path::new(UNPRIVILEGED_CLIENT).exists() {
        privileges::drop_all_but_network()?;
    }
    Ok(())
}

/// Runs `command` in `place` of the lab whose first process is `init_pid`, on this process's terminal, and returns its
/// exit code. Called from outside the lab, on a process with one thread.
pub(crate) fn enter_and_run(init_pid: u32, place: &str, command: &[String]) -> Result<u8, Error> {
    // Found before entering: there, /proc knows only processes of the lab.
    let pids = open_namespace(init_pid, "pid")?;
    let mut inside = own_command()?;
    // No proxy can be reached from a lab.
    inside.env("PATH", search_path()).env("no_proxy", "*").env("NO_PROXY", "*");
    enter_mounts(init_pid)?;
    setns(pids, CloneFlags::CLONE_NEWPID).map_err(system("enter the lab's pid namespace"))?;
    // Ctrl-C goes to the command, and this process exits with it. The mask is inherited: `inside` clears it.
    let mut interactive = SigSet::empty();
    interactive.add(Signal::SIGINT);
    interactive.add(Signal::SIGQUIT);
    interactive.thread_block().map_err(system("leave Ctrl-C to the command"))?;
    let status = inside
        .args(["inside", "--die-with-parent", "--place", place, "--"])
        .args(command)
        .status()
        .map_err(system("run a command in the lab"))?;
    Ok(exit_code(status))
}

/// Gives this process the files of the lab whose first process is `init_pid`. The process must have one thread.
pub(crate) fn enter_mounts(init_pid: u32) -> Result<(), Error> {
    let mounts = open_namespace(init_pid, "mnt")?;
    let root = File::open(format!("/proc/{init_pid}/root")).map_err(system("open the lab's root"))?;
    let working_folder = env::current_dir();
    if fs::read_link("/proc/self/ns/user").ok() != fs::read_link(format!("/proc/{init_pid}/ns/user")).ok() {
        setns(open_namespace(init_pid, "user")?, CloneFlags::CLONE_NEWUSER)
            .map_err(system("enter the lab's user namespace"))?;
    }
    setns(mounts, CloneFlags::CLONE_NEWNS).map_err(system("enter the lab's mount namespace"))?;

    // Entering a mount namespace moves to its root, which is not that of a lab in a chroot.
    fchdir(root).map_err(system("go to the lab's root"))?;
    chroot(".").map_err(system("enter the lab's root"))?;
    if let Ok(folder) = working_folder {
        env::set_current_dir(folder).or_else(|_covered| env::set_current_dir("/")).map_err(system("change folder"))?;
    }
    Ok(())
}

fn open_namespace(pid: u32, name: &str) -> Result<File, Error> {
    File::open(format!("/proc/{pid}/ns/{name}")).map_err(system(format!("open the lab's {name} namespace")))
}

/// The exit code as a shell reports it: 128 plus the number of a fatal signal.
pub(crate) fn exit_code(status: ExitStatus) -> u8 {
    let code = status.code().or_else(|| status.signal().map(|signal| signal.saturating_add(128)));
    code.and_then(|code| u8::try_from(code).ok()).unwrap_or(1)
}

fn die_with_parent() -> Result<(), Error> {
    set_pdeathsig(Signal::SIGKILL).map_err(system("ask to die with the parent"))
}

fn own_command() -> Result<Command, Error> {
    let own = env::current_exe().map_err(system("find the lab's own executable"))?;
    Ok(Command::new(own))
}

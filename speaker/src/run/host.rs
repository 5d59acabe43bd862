//! What the drivers share.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::fs::File;
use std::io;
use std::os::unix::fs::FileExt as _;
use std::os::unix::net::UnixDatagram;
use std::time::Duration;

use nix::sys::socket::getsockopt;
use nix::{getsockopt_impl, libc, sockopt_impl};
use rustix::thread::{CapabilitySet, capabilities};

use crate::faults::Sysctls;

/// Runs a future on a thread of its own.
pub(super) fn spawn_thread(name: &str, run: impl Future<Output = ()> + Send + 'static) -> io::Result<()> {
    spawn_thread_with(name, || Ok(run))
}

/// The same for a future that `prepare` makes within the thread's runtime.
pub(super) fn spawn_thread_with<F>(name: &str, prepare: impl FnOnce() -> io::Result<F>) -> io::Result<()>
where
    F: Future<Output = ()> + Send + 'static,
{
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    let entered = runtime.enter();
    let run = prepare();
    drop(entered);
    match run {
        Ok(run) => std::thread::Builder::new().name(name.to_owned()).spawn(move || runtime.block_on(run)).map(drop),
        Err(error) => {
            // An ordinary drop would block within the caller's runtime.
            runtime.shutdown_background();
            Err(error)
        }
    }
}

pub(super) fn has_net_admin() -> bool {
    capabilities(None).is_ok_and(|sets| sets.effective.contains(CapabilitySet::NET_ADMIN))
}

/// Whether the process has `SYS_NICE`, by which a user asks for real-time priority.
pub(super) fn has_sys_nice() -> bool {
    capabilities(None).is_ok_and(|sets| sets.effective.contains(CapabilitySet::SYS_NICE))
}

/// Reads the sysctls of some interfaces. The files stay open for the thread's next call, since opening takes most of the time.
pub(super) fn read_sysctls<'a>(interfaces: impl IntoIterator<Item = &'a str>) -> Sysctls {
    thread_local!(static FILES: RefCell<BTreeMap<String, File>> = RefCell::default());

    let before = RefCell::new(FILES.take());
    Sysctls::read(interfaces, |path| {
        // The file of an interface that was deleted or renamed cannot be read any more.
        let known = before.borrow_mut().remove(path).and_then(read_value);
        let (file, value) = known.or_else(|| read_value(File::open(format!("/proc/sys/net/{path}")).ok()?))?;
        FILES.with_borrow_mut(|files| files.insert(path.to_owned(), file));
        Some(value)
    })
}

fn read_value(file: File) -> Option<(File, String)> {
    let mut value = [0; 32];
    let length = file.read_at(&mut value, 0).ok()?;
    Some((file, String::from_utf8_lossy(value.get(..length)?).into_owned()))
}

/// The time since the host has booted.
pub(super) fn uptime() -> Option<Duration> {
    crate::node::uptime(&std::fs::read_to_string("/proc/uptime").ok()?)
}

sockopt_impl!(
    /// The number of a socket's network namespace, which no other gets until the next boot. Linux has it since 5.14.
    NetnsCookie,
    GetOnly,
    libc::SOL_SOCKET,
    libc::SO_NETNS_COOKIE,
    u64
);

/// A digest of the kernel's boot ID and of the network namespace: a node that is a container boots without its kernel.
pub(super) fn boot_id() -> Option<u32> {
    let mut id = std::fs::read("/proc/sys/kernel/random/boot_id").ok()?;
    let socket = UnixDatagram::unbound().ok()?;
    id.extend(getsockopt(&socket, NetnsCookie).unwrap_or(0).to_be_bytes());
    Some(crc32fast::hash(&id))
}

/// Seed of the random jitter, different on each node.
pub(super) fn seed(node: &str) -> u64 {
    node.bytes().fold(0u64, |seed, byte| seed.wrapping_mul(31).wrapping_add(u64::from(byte)))
}

//! What the drivers share.

use std::io;
use std::os::unix::net::UnixDatagram;
use std::time::Duration;

use nix::sys::socket::getsockopt;
use nix::{getsockopt_impl, libc, sockopt_impl};
use rustix::thread::{CapabilitySet, capabilities};

use crate::faults::Sysctls;

/// Runs a future on a thread of its own.
pub(super) fn spawn_thread(name: &str, run: impl Future<Output = ()> + Send + 'static) -> io::Result<()> {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    std::thread::Builder::new().name(name.to_owned()).spawn(move || runtime.block_on(run)).map(drop)
}

pub(super) fn has_net_admin() -> bool {
    capabilities(None).is_ok_and(|sets| sets.effective.contains(CapabilitySet::NET_ADMIN))
}

pub(super) fn read_sysctls<'a>(interfaces: impl IntoIterator<Item = &'a str>) -> Sysctls {
    Sysctls::read(interfaces, |path| std::fs::read_to_string(format!("/proc/sys/net/{path}")).ok())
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

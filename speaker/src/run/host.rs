//! What the drivers share.

use std::io;
use std::time::Duration;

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

/// Seed of the random jitter, different on each node.
pub(super) fn seed(node: &str) -> u64 {
    node.bytes().fold(0u64, |seed, byte| seed.wrapping_mul(31).wrapping_add(u64::from(byte)))
}

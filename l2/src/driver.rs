//! Sockets, clock and thread around an [`Announcer`](crate::Announcer): an `AF_PACKET` socket per interface and family, with
//! a filter in the kernel so that only frames about addresses of this cluster wake the process.
//!
//! All of it runs on one operating system thread with an event loop of its own, so that a busy speaker cannot delay an
//! answer. Desired and observed state are passed as the latest value, never as a queue:
//!
//! ```text
//!   Handle ──desired──> worker ──ObservedState─> any number of readers
//!                         │ └────AddressClaim──> one receiver, bounded
//!                         v
//!                 Announcer <──> packet sockets
//! ```
//!
//! Needs `CAP_NET_RAW` in the network namespace of the thread that calls [`spawn`].

mod error;
mod groups;
mod handle;
mod observed;
mod packet_socket;
mod stall;
mod sys;
mod timer;
mod worker;

use std::collections::BTreeSet;
use std::{fs, thread};

use tokio::runtime;
use tokio::sync::{mpsc, watch};
use tokio_util::sync::CancellationToken;

pub use self::error::{SocketError, SpawnError};
pub use self::handle::Handle;
pub use self::observed::{InterfaceStatus, ObservedState};

use self::handle::Spec;
use self::timer::Timer;
use self::worker::Worker;
use crate::announcer::{AddressClaim, Config};
use crate::interface::Interface;
use crate::sysctl::SysctlWarning;
use crate::wire::Family;

/// Capacity of the queue of claims. A node that takes over 1,000 addresses sends 2,000 in the first second. When the
/// queue is full, the newest are dropped and counted in [`ObservedState::claims_dropped`].
pub const CLAIM_CAPACITY: usize = 4096;

/// Starts an announcer without interfaces and addresses. The receiver gets the claims of other hosts to addresses that are
/// announced or watched.
///
/// # Errors
/// [`SpawnError`] if the thread or its event loop cannot be created; nothing was started then.
pub fn spawn(config: Config) -> Result<(Handle, mpsc::Receiver<AddressClaim>), SpawnError> {
    let runtime = runtime::Builder::new_current_thread().enable_io().build().map_err(SpawnError::Runtime)?;
    let cancel = CancellationToken::new();
    let (desired, desired_rx) = watch::channel(Spec::default());
    let (observed_tx, observed) = watch::channel(std::sync::Arc::default());
    let (claims_tx, claims) = mpsc::channel(CLAIM_CAPACITY);
    let timer = {
        let _context = runtime.enter();
        Timer::new().map_err(SpawnError::Runtime)?
    };
    let worker = Worker::new(timer, config, desired_rx, observed_tx, claims_tx, cancel.clone());
    let turns = worker.turns();
    thread::Builder::new()
        .name("l2".to_owned())
        .spawn(move || runtime.block_on(worker.run()))
        .map_err(SpawnError::Thread)?;
    Ok((Handle::new(desired, observed, turns, cancel), claims))
}

/// [`sysctl_warnings`](crate::sysctl_warnings) for the settings of this network namespace. Reads about ten small files
/// of `/proc` per interface, which is too much for an event loop to do all the time.
pub fn sysctl_warnings(interfaces: &[Interface], families: &BTreeSet<Family>) -> Vec<SysctlWarning> {
    crate::sysctl::sysctl_warnings(interfaces, families, |path| {
        fs::read_to_string(format!("/proc/sys/net/{path}")).ok()
    })
}

//! Sockets, clock and tasks around [`session`](crate::session) and [`rib`](crate::rib).
//!
//! Everything runs on one operating system thread with an event loop of its own, so that a busy speaker delays no keepalive:
//!
//! ```text
//!   Handle ──Spec──> Worker ──PeerSpec, commands, connections──> a task for each peer <──> its sockets
//!     ^                │                                           │
//!     └─────Status─────┴─── SharedState: RIB, status of peers <────┘
//! ```
//!
//! A peer's task owns its state machine and its connections. It decodes messages in place, and pulls the next batch of UPDATEs from the RIB
//! only when the socket has accepted the previous one: a peer that does not read delays no other and costs one buffer.
//!
//! Needs `CAP_NET_BIND_SERVICE` to listen on port 179 and `CAP_NET_RAW` for unnumbered peers (and, before Linux 5.7, to bind to a device),
//! in the network namespace of the thread that calls [`spawn`]. TCP MD5 passwords need no capability.

mod config;
mod connection;
mod discovery;
mod handle;
mod interface;
mod listener;
mod peer;
mod record;
mod shared;
mod socket;
mod status;
mod sys;
mod transport;
mod worker;

use std::sync::Arc;
use std::thread;
use std::time::Instant;

use tokio::runtime;
use tokio::sync::{mpsc, watch};
use tokio_util::sync::CancellationToken;

pub use self::config::{Bfd, Config, PeerConfig, Removal};
pub use self::handle::{CommandError, Handle, RibHandle};
pub use self::interface::Interface;
pub use self::record::{Direction, MessageRecord};
pub use self::status::{ListenerStatus, MalformedAttributes, NeighborStatus, PeerStatus, Problem, Status};
pub use self::transport::{PORT, Password, PasswordLengthError, Remote, Transport, Ttl};

use self::config::Spec;
use self::shared::SharedState;
use self::worker::Worker;

/// Reason why the driver could not be started.
#[derive(Debug, thiserror::Error)]
pub enum SpawnError {
    /// The tokio runtime cannot be created.
    #[error("cannot create the runtime of the BGP thread")]
    Runtime(#[source] std::io::Error),
    /// The thread cannot be created.
    #[error("the BGP thread cannot be started")]
    Thread(#[source] std::io::Error),
}

/// Starts a driver without peers, which neither connects nor listens.
///
/// # Errors
/// The runtime or the thread cannot be created; nothing was started then.
pub fn spawn(config: Config) -> Result<Handle, SpawnError> {
    let runtime = runtime::Builder::new_current_thread().enable_all().build().map_err(SpawnError::Runtime)?;
    let stop = CancellationToken::new();
    let shared = Arc::new(SharedState::default());
    let (spec, spec_rx) = watch::channel(Spec::default());
    let (status_tx, status) = watch::channel(Arc::default());
    let (commands, commands_rx) = mpsc::channel(handle::COMMANDS);
    let worker = Worker::new(config, Arc::clone(&shared), spec_rx, status_tx, commands_rx, stop.clone());
    thread::Builder::new()
        .name("bgp".to_owned())
        .spawn(move || runtime.block_on(worker.run()))
        .map_err(SpawnError::Thread)?;
    Ok(Handle { spec, status, commands, shared, stop: stop.drop_guard() })
}

fn now() -> Instant {
    #[expect(clippy::disallowed_methods, reason = "the driver is where the clock is read")]
    Instant::now()
}

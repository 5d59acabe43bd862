//! The start of the driver's thread.

use std::thread;

use tokio::runtime;
use tokio::sync::{mpsc, watch};
use tokio_util::sync::CancellationToken;

use super::error::SpawnError;
use super::handle::{Handle, Spec};
use super::timer::Timer;
use super::worker::Worker;
use crate::announcer::{AddressClaim, Config};

/// Capacity of the queue of claims. A node that takes over 1,000 addresses sends 2,000 in the first second. When the
/// queue is full, the newest are dropped and counted in [`ObservedState::claims_dropped`](super::ObservedState::claims_dropped).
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

//! Handle of a running BFD driver.

use std::collections::BTreeMap;
use std::sync::Arc;

use nix::sys::eventfd::EventFd;
use tokio::sync::watch;

use super::observed::ObservedState;
use super::peer::{Parameters, Peer};

/// Desired state of the driver: its sessions, and whether it should stop.
#[derive(Debug, Clone, Default)]
pub(super) struct Spec {
    pub(super) sessions: Arc<BTreeMap<Peer, Parameters>>,
    pub(super) stop: bool,
}

/// Handle of a running BFD driver. Dropping it stops the driver as [`shutdown`](Self::shutdown) does, without waiting.
#[derive(Debug)]
pub struct Handle {
    desired: watch::Sender<Spec>,
    observed: watch::Receiver<Arc<ObservedState>>,
    waker: Arc<EventFd>,
}

impl Handle {
    pub(super) fn new(
        desired: watch::Sender<Spec>,
        observed: watch::Receiver<Arc<ObservedState>>,
        waker: Arc<EventFd>,
    ) -> Self {
        Self { desired, observed, waker }
    }

    /// Sets the desired sessions and returns at once. Changed parameters apply to a running session without a flap. A session
    /// that is no longer desired ends in AdminDown, which is signalled to the peer so that it detects no failure.
    pub fn set(&self, sessions: BTreeMap<Peer, Parameters>) {
        self.desired.send_modify(|desired| desired.sessions = Arc::new(sessions));
        self.wake();
    }

    /// Observed state. Changes of state are published at once, counters every second while packets flow. The sender is gone
    /// once the driver has ended.
    pub fn observed(&self) -> watch::Receiver<Arc<ObservedState>> {
        self.observed.clone()
    }

    /// Waits until the driver has ended. An end that [`shutdown`](Self::shutdown) did not request is a bug.
    pub async fn closed(&self) {
        self.desired.closed().await;
    }

    /// Ends every session in AdminDown, then the driver's thread. Waits until each peer has confirmed AdminDown or its
    /// detection time is over, at most 3 s.
    pub async fn shutdown(self) {
        self.stop();
        self.desired.closed().await;
    }

    fn stop(&self) {
        self.desired.send_modify(|desired| desired.stop = true);
        self.wake();
    }

    fn wake(&self) {
        // The write fails only if the counter of the eventfd is full, and then the driver wakes anyway.
        let _full = self.waker.write(1);
    }
}

impl Drop for Handle {
    fn drop(&mut self) {
        self.stop();
    }
}

//! Handle of a running announcer.

use std::collections::BTreeSet;
use std::net::IpAddr;
use std::sync::atomic::AtomicU64;
use std::sync::{Arc, Weak};

use tokio::sync::watch;
use tokio_util::sync::{CancellationToken, DropGuard};

use super::observed::ObservedState;
use crate::announcer::{Announcement, Checks, Peers};
use crate::interface::{Gateway, Interface};

/// Desired state. Parts are shared so that the worker can tell which changed without comparing them.
#[derive(Debug, Clone, Default)]
pub(super) struct Spec {
    pub(super) interfaces: Arc<Vec<Interface>>,
    pub(super) announcements: Arc<Vec<Announcement>>,
    pub(super) watched: Arc<BTreeSet<IpAddr>>,
    pub(super) peers: Arc<Peers>,
    pub(super) checks: Arc<Checks>,
    pub(super) gateways: Arc<Vec<Gateway>>,
    /// Number of the last stall after which ownership was confirmed.
    pub(super) confirmed: u64,
    /// Number of calls of [`Handle::silencer`]'s function.
    pub(super) silenced: u64,
}

/// Handle of a running announcer. Dropping it stops the announcer as [`shutdown`](Self::shutdown) does, without waiting.
///
/// Every setter replaces the whole of its part and returns at once; of several calls in quick succession only the last may
/// have an effect. Once the announcer has ended they have none.
#[derive(Debug)]
pub struct Handle {
    desired: watch::Sender<Spec>,
    observed: watch::Receiver<Arc<ObservedState>>,
    turns: Weak<AtomicU64>,
    stop: DropGuard,
}

impl Handle {
    pub(super) fn new(
        desired: watch::Sender<Spec>,
        observed: watch::Receiver<Arc<ObservedState>>,
        turns: Weak<AtomicU64>,
        cancel: CancellationToken,
    ) -> Self {
        Self { desired, observed, turns, stop: cancel.drop_guard() }
    }

    /// Sets the interfaces; see [`Input::Interfaces`](crate::Input::Interfaces).
    pub fn interfaces(&self, interfaces: Vec<Interface>) {
        self.desired.send_modify(|desired| desired.interfaces = Arc::new(interfaces));
    }

    /// Sets the addresses to announce; see [`Input::Announce`](crate::Input::Announce).
    pub fn announce(&self, announcements: Vec<Announcement>) {
        self.desired.send_modify(|desired| desired.announcements = Arc::new(announcements));
    }

    /// Sets the watched addresses; see [`Input::Watch`](crate::Input::Watch).
    pub fn watch(&self, addresses: impl Into<Arc<BTreeSet<IpAddr>>>) {
        let addresses = addresses.into();
        self.desired.send_if_modified(|desired| {
            let changed = desired.watched != addresses;
            if changed {
                desired.watched = addresses;
            }
            changed
        });
    }

    /// Sets the other announcers of this cluster; see [`Input::Peers`](crate::Input::Peers).
    pub fn peers(&self, peers: Peers) {
        self.desired.send_if_modified(|desired| {
            let changed = *desired.peers != peers;
            if changed {
                desired.peers = Arc::new(peers);
            }
            changed
        });
    }

    /// Sets the links to check.
    pub fn checks(&self, checks: Checks) {
        self.desired.send_modify(|desired| desired.checks = Arc::new(checks));
    }

    /// Sets the routers that get a frame of their own in each round; see [`Input::Gateways`](crate::Input::Gateways).
    pub fn gateways(&self, gateways: Vec<Gateway>) {
        self.desired.send_modify(|desired| desired.gateways = Arc::new(gateways));
    }

    /// Confirms that this node still owns the addresses to announce after stall number `stalls` of
    /// [`ObservedState::stalls`], so that they are announced again. Call it after [`announce`](Self::announce), and
    /// only after contact with other members: the caller stalled too, and its earlier view is out of date.
    pub fn confirm(&self, stalls: u64) {
        self.desired.send_modify(|desired| desired.confirmed = desired.confirmed.max(stalls));
    }

    /// Returns a function that suspends all announcements as after a stall, until [`confirm`](Self::confirm). Any
    /// thread can call it when the task that holds this handle hangs, or gossip does.
    pub fn silencer(&self) -> impl Fn() + Send + 'static {
        let desired = self.desired.clone();
        move || desired.send_modify(|desired| desired.silenced += 1)
    }

    /// Iteration count of the announcer's loop. Rises every second unless its thread hangs; dropped when the thread
    /// ends.
    pub fn turns(&self) -> Weak<AtomicU64> {
        Weak::clone(&self.turns)
    }

    /// Observed state. The sender is gone once the announcer has ended.
    pub fn observed(&self) -> watch::Receiver<Arc<ObservedState>> {
        self.observed.clone()
    }

    /// Waits until the announcer has ended. Without [`shutdown`](Self::shutdown) that is a bug.
    pub async fn closed(&self) {
        self.desired.closed().await;
    }

    /// Stops the announcer. On return all sockets are closed, and nothing is announced or answered any more.
    pub async fn shutdown(self) {
        let Self { desired, stop, .. } = self;
        drop(stop);
        desired.closed().await;
    }
}

//! The RIB and the status of each peer, shared by all tasks and the handle.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Instant;

use parking_lot::Mutex;
use smallvec::SmallVec;
use tokio::sync::Notify;

use super::status::PeerStatus;
use super::transport::Remote;
use crate::rib::{self, PeerId, PeerName, Rib};
use crate::session;

/// The RIB and the status of each peer. Both locks are held briefly, and together only in [`peers`](Self::peers).
#[derive(Debug, Default)]
pub(super) struct SharedState {
    rib: Mutex<Rib>,
    peers: Mutex<BTreeMap<PeerId, Entry>>,
    /// Wakes the worker when the status changed.
    pub(super) changed: Notify,
    /// Wakes the reader of learned routes.
    learned: Notify,
    /// Wakes the worker while best path selection is pending.
    selecting: Notify,
}

/// The state of a peer that its task shares with others.
#[derive(Debug)]
struct Entry {
    name: PeerName,
    /// The last status of the peer's task. The route counts are filled in on reading.
    status: PeerStatus,
    /// Wakes the peer's task when the RIB has messages for the peer.
    pending: Arc<Notify>,
    /// The peer is not configured any more; its task is ending the session.
    deleted: bool,
}

// === impl SharedState ===

impl SharedState {
    /// Adds a peer. Returns its ID and the notifier that wakes its task when the RIB has messages for it.
    pub(super) fn add(&self, name: &PeerName, policy: rib::Policy, remote: Remote) -> (PeerId, Arc<Notify>) {
        let id = self.rib.lock().add(policy);
        let pending = Arc::new(Notify::new());
        let status = PeerStatus::new(remote, None);
        let entry = Entry { name: name.clone(), status, pending: Arc::clone(&pending), deleted: false };
        self.peers.lock().insert(id, entry);
        self.changed.notify_one();
        (id, pending)
    }

    /// Hides a peer from the status while its task ends the session.
    pub(super) fn delete(&self, id: PeerId) {
        if let Some(entry) = self.peers.lock().get_mut(&id) {
            entry.deleted = true;
        }
        self.changed.notify_one();
    }

    /// Removes a peer whose task has ended.
    pub(super) fn remove(&self, id: PeerId) {
        self.with_rib(|rib| rib.remove(id));
        self.peers.lock().remove(&id);
        self.changed.notify_one();
    }

    /// Calls `action` with the RIB, and handles the outputs.
    pub(super) fn with_rib<T>(&self, action: impl FnOnce(&mut Rib) -> T) -> T {
        let mut outputs = SmallVec::<rib::Output, 4>::new();
        let result = {
            let mut rib = self.rib.lock();
            let result = action(&mut rib);
            outputs.extend(std::iter::from_fn(|| rib.poll()));
            if rib.has_changed_routes() {
                self.learned.notify_one();
            }
            if rib.is_selecting() {
                self.selecting.notify_one();
            }
            result
        };
        if !outputs.is_empty() {
            let peers = self.peers.lock();
            for output in outputs {
                match output {
                    rib::Output::Pending(peer) => {
                        if let Some(entry) = peers.get(&peer) {
                            entry.pending.notify_one();
                        }
                    }
                    rib::Output::Swept { peer, family, routes } => {
                        let peer = peers.get(&peer).map(|entry| entry.name.as_str());
                        tracing::info!(peer, %family, routes, "stale routes removed");
                    }
                }
            }
            self.changed.notify_one();
        }
        result
    }

    /// Waits until best path selection is pending.
    pub(super) async fn selecting(&self) {
        self.selecting.notified().await;
    }

    /// Waits until learned routes have changed.
    pub(super) async fn learned(&self) {
        self.learned.notified().await;
    }

    /// Takes up to `at_most` changed learned routes.
    pub(super) fn changed_routes(&self, at_most: usize) -> Vec<rib::LearnedRoute> {
        self.rib.lock().changed_routes(at_most)
    }

    pub(super) fn set_status(&self, id: PeerId, status: PeerStatus) {
        if let Some(entry) = self.peers.lock().get_mut(&id) {
            entry.status = status;
        }
        self.changed.notify_one();
    }

    /// Whether the session of a peer is up, by its last status.
    pub(super) fn is_up(&self, id: PeerId) -> bool {
        self.peers.lock().get(&id).is_some_and(|entry| entry.status.session.state == session::State::Established)
    }

    pub(super) fn next_deadline(&self) -> Option<Instant> {
        self.rib.lock().next_deadline()
    }

    pub(super) fn id(&self, name: &PeerName) -> Option<PeerId> {
        let peers = self.peers.lock();
        peers.iter().find(|(_, entry)| entry.name == *name && !entry.deleted).map(|(id, _)| *id)
    }

    pub(super) fn rib_of<T>(&self, name: &PeerName, action: impl FnOnce(&Rib, PeerId) -> T) -> Option<T> {
        let id = self.id(name)?;
        Some(action(&self.rib.lock(), id))
    }

    /// Status of all configured peers.
    pub(super) fn peers(&self) -> BTreeMap<PeerName, PeerStatus> {
        let (peers, rib) = (self.peers.lock(), self.rib.lock());
        let configured = peers.iter().filter(|(_, entry)| !entry.deleted);
        let status = |(id, entry): (&PeerId, &Entry)| {
            (entry.name.clone(), PeerStatus { routes: rib.summary(*id), ..entry.status.clone() })
        };
        configured.map(status).collect()
    }
}

//! Publishes the status: at once after a change, but at most ten times a second.

use std::sync::Arc;
use std::time::{Duration, Instant};

use super::Worker;
use crate::driver::status::{ListenerStatus, Problem, Status};
use crate::rib::PeerName;
use crate::session::{Mode, State};

/// Minimum time between two publications.
const INTERVAL: Duration = Duration::from_millis(100);

// === impl Worker ===

impl Worker {
    /// Publishes the status if it changed and enough time has passed.
    pub(super) fn publish_status(&mut self, now: Instant) {
        if self.changed && self.next_status.is_none_or(|next| next <= now) {
            self.changed = false;
            self.next_status = now.checked_add(INTERVAL);
            self.status.send_replace(Arc::new(self.current_status()));
        }
    }

    fn current_status(&self) -> Status {
        let mut peers = self.shared.peers();
        peers.extend(self.invalid.clone());
        let listeners = self.listeners.status();
        for (name, peer) in &mut peers {
            if peer.problem.is_none() && peer.session.state != State::Established {
                peer.problem = self.listen_problem(name, &listeners);
            }
        }
        Status { peers, listeners, neighbors: self.discovery.status(), unknown_sources: self.unknown_sources }
    }

    /// Why a passive peer cannot connect.
    fn listen_problem(&self, name: &PeerName, listeners: &[ListenerStatus]) -> Option<Problem> {
        let config = Arc::clone(&self.peers.get(name)?.spec.borrow().config);
        let of_peer = |listener: &&ListenerStatus| listener.device == config.transport.device;
        let listener = listeners.iter().filter(|_| config.session.mode == Mode::Passive).find(of_peer)?;
        let error = listener.error.as_ref()?.to_string();
        Some(Problem::NotListening { port: listener.port, error })
    }
}

//! Writing: queued messages go to the socket, and the next batch of UPDATEs is pulled from the RIB when the queue has room.

use super::Task;
use crate::session::{ConnectionId, Input};

/// Size in octets of a batch of UPDATEs from the RIB.
const BATCH_SIZE: usize = 65_536;

/// Number of batches that are written before the task yields.
const MAX_BATCHES: usize = 8;

impl Task {
    /// Writes as much as the sockets take.
    pub(super) fn write(&mut self) {
        let connections: Vec<ConnectionId> = self.connections.keys().copied().collect();
        for id in connections {
            let mut batches = 0;
            loop {
                self.pull_routes(id);
                let Some(connection) = self.connections.get_mut(&id) else { break };
                let octets = match connection.write() {
                    Ok(octets) => octets,
                    Err(error) => {
                        // A NOTIFICATION that the peer sent before it closed its side is more informative than the write error.
                        self.read(id);
                        self.input(Input::Closed { connection: id, error: Some(error.to_string()) });
                        break;
                    }
                };
                let blocked = connection.is_blocked();
                let before = std::mem::replace(&mut connection.pending, blocked);
                match (before, blocked) {
                    (false, true) => self.input(Input::Pending { connection: id }),
                    (true, pending) if octets > 0 => self.input(Input::Progress { connection: id, pending }),
                    _ => {}
                }
                batches += 1;
                if blocked || !self.has_routes || self.session_of(id).is_none() {
                    break;
                }
                if batches == MAX_BATCHES {
                    // Yield to other tasks, and wake this one again.
                    self.pending.notify_one();
                    break;
                }
            }
        }
    }

    /// Pulls the next batch of UPDATEs, if the session runs over this connection and the previous batch is written.
    fn pull_routes(&mut self, id: ConnectionId) {
        if !self.has_routes || self.session_of(id).is_none() {
            return;
        }
        let Some(routes) = self.connections.get_mut(&id).and_then(|connection| connection.routes()) else { return };
        self.has_routes = self.shared.with_rib(|rib| rib.pull(self.id, routes, BATCH_SIZE));
        if !self.recorders.is_empty() {
            let routes = routes.clone();
            self.record_all(id, &routes);
        }
    }
}

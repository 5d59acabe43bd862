//! Connection slots of a server, and the choice of the connection that is closed when all are taken.
//!
//! Idle connections cannot keep new clients out. Connections without a successful response are closed before the others, and among
//! them the one that has been idle for longest.

use std::collections::BTreeMap;
use std::sync::Arc;

use parking_lot::Mutex;
use tokio::sync::Notify;
use tokio_util::sync::CancellationToken;

/// Slots for all connections of a server; cheap to clone.
#[derive(Clone)]
pub(super) struct Slots {
    limit: usize,
    occupancy: Arc<Mutex<Occupancy>>,
    /// A slot is free, or a connection has become idle. At most one task waits for it.
    changed: Arc<Notify>,
}

/// The slots that connections occupy.
#[derive(Default)]
struct Occupancy {
    slots: BTreeMap<u64, Connection>,
    /// Logical clock, advanced by each event. It numbers the slots and orders idle connections.
    clock: u64,
}

/// The state that decides when a connection loses its slot.
struct Connection {
    state: State,
    /// Whether a request had a successful response.
    succeeded: bool,
    /// Value of the clock when the connection became idle.
    idle_since: u64,
    close: CancellationToken,
}

/// The state of a connection.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum State {
    Idle,
    Busy,
    /// Another client needs the slot.
    Closing,
}

/// The slot of a connection, which is free again when this is dropped.
pub(super) struct Slot {
    slots: Slots,
    number: u64,
    /// Cancelled when another client needs the slot.
    pub(super) close: CancellationToken,
}

// === impl Slots ===

impl Slots {
    pub(super) fn new(limit: usize) -> Self {
        Self { limit: limit.max(1), occupancy: Arc::default(), changed: Arc::default() }
    }

    /// Waits for a slot, and closes an idle connection for it if all are taken. Cancel-safe: a connection that was asked to close
    /// closes, and its slot goes to the next caller.
    pub(super) async fn take(&self) -> Slot {
        loop {
            if let Some(slot) = self.try_take() {
                return slot;
            }
            self.changed.notified().await;
        }
    }

    fn try_take(&self) -> Option<Slot> {
        let mut occupancy = self.occupancy.lock();
        if occupancy.slots.len() < self.limit {
            occupancy.clock += 1;
            let (number, close) = (occupancy.clock, CancellationToken::new());
            let connection =
                Connection { state: State::Idle, succeeded: false, idle_since: number, close: close.clone() };
            occupancy.slots.insert(number, connection);
            return Some(Slot { slots: self.clone(), number, close });
        }
        // One at a time: the slot of a closing connection is enough.
        if occupancy.slots.values().all(|connection| connection.state != State::Closing) {
            let idle = occupancy.slots.values_mut().filter(|connection| connection.state == State::Idle);
            if let Some(connection) = idle.min_by_key(|connection| (connection.succeeded, connection.idle_since)) {
                connection.state = State::Closing;
                connection.close.cancel();
            }
        }
        None
    }

    fn change(&self, number: u64, change: impl FnOnce(&mut Connection, u64)) {
        let mut occupancy = self.occupancy.lock();
        occupancy.clock += 1;
        let now = occupancy.clock;
        if let Some(connection) = occupancy.slots.get_mut(&number) {
            change(connection, now);
        }
    }
}

// === impl Slot ===

impl Slot {
    /// Notes that a complete request was received.
    pub(super) fn request_received(&self) {
        self.slots.change(self.number, |connection, _| connection.state = State::Busy);
    }

    /// Notes that the request was answered.
    pub(super) fn response_sent(&self, success: bool) {
        self.slots.change(self.number, |connection, now| {
            connection.succeeded |= success;
            connection.idle_since = now;
            connection.state = if connection.close.is_cancelled() { State::Closing } else { State::Idle };
        });
        self.slots.changed.notify_one();
    }

    /// Whether a request is being handled.
    pub(super) fn is_busy(&self) -> bool {
        self.slots.occupancy.lock().slots.get(&self.number).is_some_and(|connection| connection.state == State::Busy)
    }
}

impl Drop for Slot {
    fn drop(&mut self) {
        self.slots.occupancy.lock().slots.remove(&self.number);
        self.slots.changed.notify_one();
    }
}

#[cfg(test)]
mod tests {
    use futures::FutureExt;

    use super::*;

    fn take(slots: &Slots) -> Slot {
        slots.take().now_or_never().unwrap()
    }

    /// Connections that are closed for new ones, in order.
    fn closed(slots: &Slots, connections: &mut Vec<(&'static str, Slot)>) -> Vec<&'static str> {
        let mut closed = Vec::new();
        while slots.try_take().is_none() {
            let Some(index) = connections.iter().position(|(_, slot)| slot.close.is_cancelled()) else { break };
            closed.push(connections.remove(index).0);
            // Keep the slot taken.
            connections.push(("new", take(slots)));
            connections.last().unwrap().1.request_received();
        }
        closed
    }

    #[tokio::test]
    async fn connections_without_success_are_closed_first_and_the_longest_idle_before_others() {
        let slots = Slots::new(5);
        let names = ["refused", "silent", "busy", "successful, idle for longer", "successful"];
        let mut connections: Vec<_> = names.map(|name| (name, take(&slots))).into();
        for index in [3, 4, 0] {
            let slot = &connections[index].1;
            slot.request_received();
            slot.response_sent(index > 0);
        }
        connections[2].1.request_received();
        let closed = closed(&slots, &mut connections);
        assert_eq!(closed, ["silent", "refused", "successful, idle for longer", "successful"]);
        assert!(slots.try_take().is_none(), "all are busy");
    }

    #[tokio::test]
    async fn a_new_client_waits_while_all_connections_are_busy() {
        let slots = Slots::new(1);
        let first = take(&slots);
        first.request_received();
        let mut next = std::pin::pin!(slots.take());
        assert!(next.as_mut().now_or_never().is_none());
        assert!(first.is_busy() && !first.close.is_cancelled());
        first.response_sent(true);
        assert!(next.as_mut().now_or_never().is_none());
        assert!(first.close.is_cancelled() && !first.is_busy());
        drop(first);
        assert!(next.now_or_never().is_some());
    }
}

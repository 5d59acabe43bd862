//! Ends connections: deletes their entries from conntrack, and makes their clients notice.

use std::collections::BTreeSet;
use std::io;
use std::sync::Arc;
use std::time::Duration;

use ferrolb_netfilter::connection::Connection;
use ferrolb_netfilter::driver::{Conntrack, send_ack};
use ferrolb_netfilter::reconciler::{Desired, Lifetime};
use ferrolb_netfilter::reset;
use ferrolb_netfilter::table::{Family, Tables};
use prometheus::IntCounter;
use tokio::sync::Mutex;
use tokio::task::yield_now;

use super::tables::TableThread;
use crate::plan::table_name;

/// Seconds before each round of ACKs. A ring may drop the answers for 0.7 s, or for 5 s if its speaker has just started.
const PAUSES: [u64; 4] = [0, 1, 1, 4];
/// Connections that are handled before the thread's other tasks run.
const SLICE: usize = 64;

/// The reason to end connections.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Cause {
    /// Their endpoint is on a dead node.
    DeadEndpoint,
    /// `ferrolb wait --reset`.
    Drain,
}

/// The means to end connections.
#[derive(Debug, Clone)]
pub(super) struct Resets {
    tables: TableThread,
    /// The name of the table, locked while that exists.
    table: Arc<Mutex<String>>,
    metric: IntCounter,
}

impl Resets {
    pub(super) fn new(instance: u16, tables: TableThread, metric: IntCounter) -> Self {
        Self { tables, table: Arc::new(Mutex::new(table_name(reset::TABLE, instance))), metric }
    }

    /// Removes the table of a process that was killed.
    pub(super) async fn clear(&self) -> io::Result<()> {
        self.write(&self.table.lock().await, Tables::new()).await
    }

    /// Ends connections, which takes six seconds. `mask` selects the bits of the return path in their marks.
    pub(super) async fn end(&self, mut connections: Vec<Connection>, mask: u32, cause: Cause) -> io::Result<()> {
        for slice in connections.chunks(SLICE) {
            Conntrack::delete(slice)?;
            yield_now().await;
        }

        // The other clients send again by themselves.
        connections.retain(|connection| connection.has_reply);
        if !connections.is_empty() {
            tracing::info!(connections = connections.len(), ?cause, "resetting connections");
            self.metric.inc_by(connections.len() as u64);
        }
        connections.retain(|connection| connection.is_tcp);
        if connections.is_empty() {
            return Ok(());
        }

        let families: BTreeSet<Family> =
            connections.iter().map(|connection| Family::of(connection.source.ip())).collect();
        let name = self.table.lock().await;
        let mut result = self.write(&name, reset::tables(families)).await;
        if result.is_ok() {
            result = send_acks(&connections, mask, cause).await;
        }
        result.and(self.write(&name, Tables::new()).await)
    }

    async fn write(&self, name: &str, tables: Tables) -> io::Result<()> {
        let desired = Desired { name: name.to_owned(), lifetime: Lifetime::Process, tables: Some(Arc::new(tables)) };
        self.tables.write(desired).await
    }
}

/// The connections in conntrack for which `is_selected` holds.
pub(super) async fn find(mut is_selected: impl FnMut(&Connection) -> bool) -> io::Result<Vec<Connection>> {
    let mut conntrack = Conntrack::dump()?;
    let mut found = Vec::new();
    while conntrack.read_slice(|connection| found.extend(is_selected(&connection).then_some(connection)))? {
        yield_now().await;
    }
    Ok(found)
}

async fn send_acks(connections: &[Connection], mask: u32, cause: Cause) -> io::Result<()> {
    for pause in PAUSES {
        tokio::time::sleep(Duration::from_secs(pause)).await;
        for slice in connections.chunks(SLICE) {
            for connection in slice {
                send_ack(connection.destination, connection.source, connection.mark & mask)?;
                // This node resets the pod's answer. A socket left there could capture a later connection that gets the same port.
                if let Some((node, pod)) = connection.masqueraded.filter(|_| cause == Cause::Drain) {
                    send_ack(node, pod, 0)?;
                }
            }
            yield_now().await;
        }
    }
    Ok(())
}

//! The thread that answers ping for Services. No announcement waits for it, and its table ends with the speaker.

use std::collections::{BTreeMap, BTreeSet};
use std::future::pending;
use std::io;
use std::net::IpAddr;
use std::sync::Arc;
use std::time::{Duration, Instant};

use ferrolb_fib::links::Links;
use ferrolb_fib::plan::Ping;
use ferrolb_netfilter::driver::{PingSocket, translation};
use ferrolb_netfilter::ping::{self, LEASE, Reply};
use ferrolb_netfilter::table::Translation;
use ipnet::IpNet;
use tokio::sync::watch;
use tokio::time::sleep;

use super::daemon_set::END_TIMEOUT;
use super::host::{LazyTables, has_net_admin, table_name};
use super::{now, sleep_until};

/// Least time between two writes, so that a program that keeps deleting the table takes no processor.
const WRITE_PAUSE: Duration = Duration::from_millis(20);
/// Least time between two replies, so that a flood takes none either.
const REPLY_PAUSE: Duration = Duration::from_millis(1);
const RETRY: Duration = Duration::from_secs(1);

/// A handle of the thread.
pub(super) struct PingThread {
    desired: watch::Sender<Ping>,
    /// The error of the last write.
    pub(super) error: watch::Receiver<Option<String>>,
}

/// The state of the thread.
struct Worker {
    desired: watch::Receiver<Ping>,
    links: watch::Receiver<Arc<Links>>,
    error: watch::Sender<Option<String>>,
    tables: LazyTables,
    translation: Translation,
    socket: Option<PingSocket>,
    /// The addresses in the table.
    addresses: BTreeSet<IpAddr>,
    renewals: u64,
    next_renewal: Option<Instant>,
}

// === impl PingThread ===

impl PingThread {
    /// Starts the thread of the installation with this gossip port, if the process may write rules.
    pub(super) fn spawn(instance: u16, links: watch::Receiver<Arc<Links>>) -> io::Result<Self> {
        let (desired, desired_rx) = watch::channel(Ping::default());
        let (error_tx, error) = watch::channel(None);
        let worker = Worker {
            desired: desired_rx,
            links,
            error: error_tx,
            tables: LazyTables::new(&table_name(ping::TABLE, instance)),
            translation: Translation::Stateless,
            socket: None,
            addresses: BTreeSet::new(),
            renewals: 0,
            next_renewal: None,
        };

        if has_net_admin() {
            let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
            std::thread::Builder::new().name("ping".to_owned()).spawn(move || runtime.block_on(worker.run()))?;
        }
        Ok(Self { desired, error })
    }

    pub(super) fn set(&self, desired: &Ping) {
        self.desired.send_if_modified(|before| std::mem::replace(before, desired.clone()) != *before);
    }

    /// Ends the thread, which removes the table.
    pub(super) async fn end(mut self) {
        drop(self.desired);
        let ended = async { while self.error.changed().await.is_ok() {} };
        tokio::time::timeout(END_TIMEOUT, ended).await.ok();
    }
}

// === impl Worker ===

impl Worker {
    async fn run(mut self) {
        loop {
            // Without addresses, this only removes the table of an earlier process. That needs no kernel with nftables.
            let error = self.write().err().filter(|_| !self.addresses.is_empty());
            if error.is_some() {
                self.next_renewal = Some(now() + RETRY);
            } else if !self.addresses.is_empty() {
                self.next_renewal.get_or_insert(now() + LEASE / 3);
            }
            self.error.send_replace(error.map(|error| error.to_string()));

            sleep(WRITE_PAUSE).await;
            if !self.answer_until_change().await {
                break;
            }
        }
        self.tables.write(BTreeMap::new()).ok();
    }

    /// Answers requests until the table has to be written. Returns false if the speaker ends.
    async fn answer_until_change(&mut self) -> bool {
        loop {
            tokio::select! {
                changed = self.desired.changed() => return changed.is_ok(),
                Ok(()) = self.links.changed() => return true,
                () = self.tables.changed(), if !self.addresses.is_empty() => return true,
                () = sleep_until(self.next_renewal), if self.next_renewal.is_some() => {
                    self.renewals += 1;
                    self.next_renewal = None;
                    return true;
                }
                reply = next_reply(self.socket.as_ref()) => {
                    if let Some(reply) = reply.filter(|reply| self.addresses.contains(&reply.source.into())) {
                        PingSocket::send(&reply).ok();
                    }
                    sleep(REPLY_PAUSE).await;
                }
            }
        }
    }

    fn write(&mut self) -> io::Result<()> {
        let Ping { addresses, mut node_addresses } = self.desired.borrow_and_update().clone();
        let links = Arc::clone(&self.links.borrow_and_update());
        let local: BTreeSet<IpAddr> = links.iter().flat_map(|link| &link.addresses).map(IpNet::addr).collect();
        node_addresses.retain(|address| local.contains(address));
        // The kernel answers for an address on an interface, as on plain hosts and with IPVS.
        self.addresses = addresses.difference(&local).copied().collect();

        if self.socket.is_none() && !self.addresses.is_empty() {
            self.socket = Some(PingSocket::open()?);
            self.translation = translation();
        }
        self.tables.write(ping::tables(&self.addresses, &node_addresses, self.translation, self.renewals))
    }
}

async fn next_reply(socket: Option<&PingSocket>) -> Option<Reply> {
    let Some(socket) = socket else { return pending().await };
    socket.receive().await
}

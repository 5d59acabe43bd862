//! Follows a table of the kernel.
//!
//! ```text
//!   connect ──> dump ──> apply notifications ──┐
//!      ^         ^                             │
//!      │         └── notification without details, or a minute passed
//!      └── backoff <── notifications lost, dump failed, socket ended
//! ```
//!
//! The socket subscribes before the dump, so that no change is missed in between. Notifications that come while a dump
//! runs are applied after it, which at worst repeats what the dump said. After a loss a new socket takes over: what
//! still waits on the old one has a gap.

use std::error::Error;
use std::io;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use futures::{FutureExt as _, StreamExt as _};
use rtnetlink::packet_core::NetlinkPayload;
use rtnetlink::packet_route::RouteNetlinkMessage;
use rtnetlink::proto::NetlinkUnsolicitedStream;
use rtnetlink::sys::AsyncSocket as _;
use rtnetlink::{Handle, MulticastGroup, new_multicast_connection};
use tokio::sync::watch;
use tokio::time;
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;

use super::route_filter::RouteFilter;

/// Receive buffer that is asked for, in bytes; the kernel grants at most `net.core.rmem_max`. When the buffer is full, the
/// kernel drops notifications and reports the loss.
const RECEIVE_BUFFER: usize = 1 << 20;

/// Interval of dumps without a known loss. A safety net for changes that the kernel does not notify of, and for
/// notifications that cannot be decoded.
const RESYNC: Duration = Duration::from_secs(60);

/// Longest duration of a dump; milliseconds are usual.
const DUMP_TIMEOUT: Duration = Duration::from_secs(10);

/// Time until the next socket is opened; doubled each time up to [`BACKOFF_MAX`], until a dump succeeds.
const BACKOFF_MIN: Duration = Duration::from_millis(100);
const BACKOFF_MAX: Duration = Duration::from_secs(10);

/// The kernel's rtnetlink notifications.
type Notifications = NetlinkUnsolicitedStream<RouteNetlinkMessage>;

/// A table of the kernel, or the part of one that is of interest.
pub(super) trait Table: Clone + Default + PartialEq + Send + Sync + 'static {
    /// Name in log messages.
    const NAME: &'static str;
    /// Multicast groups that notify of changes.
    const GROUPS: &'static [MulticastGroup];
    /// The routes of interest, where the groups notify of routes.
    const ROUTES: RouteFilter<'static> = RouteFilter::Default;

    /// The table as the kernel has it now.
    fn dump(handle: &Handle) -> impl Future<Output = io::Result<Self>> + Send;

    /// Applies a notification. Returns whether a dump is needed to know what changed.
    fn apply(&mut self, notification: RouteNetlinkMessage) -> bool;
}

/// Reason why a socket is replaced. The table keeps its last state until the next dump.
#[derive(Debug, thiserror::Error)]
enum FollowError {
    #[error("cannot open a netlink socket")]
    Connect(#[source] io::Error),
    #[error("the dump failed")]
    Dump(#[source] io::Error),
    #[error("the dump took more than {DUMP_TIMEOUT:?}")]
    DumpTimeout,
    #[error("the kernel dropped notifications because the receive buffer was full")]
    Overrun,
    #[error("the netlink socket was closed")]
    Ended,
}

/// Follows a table in the network namespace of the thread that runs the task, until `cancel`.
pub(super) fn follow<T: Table>(tracker: &TaskTracker, cancel: CancellationToken) -> watch::Receiver<Arc<T>> {
    let (publish, table) = watch::channel(Arc::default());
    tracker.spawn(async move {
        cancel.run_until_cancelled(run::<T>(&publish)).await;
    });
    table
}

async fn run<T: Table>(publish: &watch::Sender<Arc<T>>) {
    let mut backoff = BACKOFF_MIN;
    loop {
        let mut dumped = false;
        let error = connect(publish, &mut dumped).await;
        if dumped {
            backoff = BACKOFF_MIN;
        }
        tracing::warn!(
            table = T::NAME,
            error = &error as &dyn Error,
            source = error.source(),
            retry = ?backoff,
            "netlink connection lost, its table may be out of date until the next dump"
        );
        time::sleep(backoff).await;
        backoff = (backoff * 2).min(BACKOFF_MAX);
    }
}

/// Follows the table on one socket. `dumped` is set when a dump has succeeded.
async fn connect<T: Table>(publish: &watch::Sender<Arc<T>>, dumped: &mut bool) -> FollowError {
    let (connection, handle, notifications) = match new_multicast_connection(T::GROUPS) {
        Ok(connected) => connected,
        Err(error) => return FollowError::Connect(error),
    };
    if let Err(error) = connection.socket_ref().socket_ref().set_rx_buf_sz(RECEIVE_BUFFER) {
        tracing::debug!(error = &error as &dyn Error, "cannot resize the receive buffer");
    }
    if let Err(error) = T::ROUTES.attach(connection.socket_ref().socket_ref()) {
        tracing::debug!(error = &error as &dyn Error, "notifications of all routes are received");
    }
    let synced = pin!(sync(&handle, notifications, publish, dumped));
    tokio::select! {
        // In this order, so that the entries of a long dump are taken as they arrive instead of piling up.
        biased;
        error = synced => error,
        _ = connection => FollowError::Ended,
    }
}

/// Dumps, applies notifications, and dumps again when they do not say enough or [`RESYNC`] has passed.
async fn sync<T: Table>(
    handle: &Handle,
    mut notifications: Notifications,
    publish: &watch::Sender<Arc<T>>,
    dumped: &mut bool,
) -> FollowError {
    loop {
        let mut table = match time::timeout(DUMP_TIMEOUT, T::dump(handle)).await {
            Ok(Ok(table)) => table,
            Ok(Err(error)) => return FollowError::Dump(error),
            Err(_) => return FollowError::DumpTimeout,
        };
        *dumped = true;
        let mut resync = pin!(time::sleep(RESYNC));
        let mut incomplete = false;
        while !incomplete {
            publish_if_changed(publish, &table);
            let mut next = tokio::select! {
                biased;
                notification = notifications.next() => Some(notification),
                () = &mut resync => break,
            };
            // All that waits is applied before the table is published.
            while let Some(notification) = next {
                let Some(Ok((message, _))) = notification else { return FollowError::Ended };
                if let NetlinkPayload::Overrun(_) = message.payload {
                    return FollowError::Overrun;
                }
                if let NetlinkPayload::InnerMessage(notification) = message.payload {
                    incomplete |= table.apply(notification);
                }
                next = notifications.next().now_or_never();
            }
        }
    }
}

fn publish_if_changed<T: Table>(publish: &watch::Sender<Arc<T>>, table: &T) {
    publish.send_if_modified(|published| {
        let changed = **published != *table;
        if changed {
            *published = Arc::new(table.clone());
        }
        changed
    });
}

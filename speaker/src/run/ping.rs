//! Sends the IPv4 replies to ping for Services, which the kernel does not send from an address that is not local.

use std::sync::Arc;
use std::time::Duration;

use ferrolb_netfilter::driver::PingSocket;
use tokio::sync::watch;
use tokio::time::sleep;

use crate::plan::TablePlan;

/// Least time between two replies, so that a flood takes no processor.
const REPLY_PAUSE: Duration = Duration::from_millis(1);
const RETRY: Duration = Duration::from_secs(10);

pub(super) async fn answer(mut plan: watch::Receiver<Arc<TablePlan>>) {
    plan.wait_for(|plan| !plan.ping.addresses.is_empty()).await.ok();
    let socket = loop {
        match PingSocket::open() {
            Ok(socket) => break socket,
            Err(error) => tracing::warn!(%error, "cannot open the socket that answers ping for Services"),
        }
        sleep(RETRY).await;
    };

    loop {
        if let Some(reply) = socket.receive().await
            && plan.borrow().ping.addresses.contains(&reply.source.into())
        {
            PingSocket::send(&reply).ok();
        }
        sleep(REPLY_PAUSE).await;
    }
}

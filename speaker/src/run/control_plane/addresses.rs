//! Asks the control plane's speaker on this node for its addresses, so that the controller gives them to no Service.

use std::io;
use std::net::{IpAddr, Ipv4Addr};
use std::sync::Arc;
use std::time::Duration;

use ferrolb_api::CONTROL_PLANE_LABEL;
use ferrolb_source::Cluster;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::TcpStream;
use tokio::sync::watch;
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;

use crate::control_plane::HEALTH_PORT;
use crate::run::clock::now;

const INTERVAL: Duration = Duration::from_secs(5);
const TIMEOUT: Duration = Duration::from_secs(1);
/// Time for which the last answer counts. The other speaker may only be restarting.
const VALID: Duration = Duration::from_secs(300);
const MAX_RESPONSE: u64 = 4096;

/// Follows the addresses. The first value is an answer already, so that the first `NodeNetwork` has them.
pub(in crate::run) async fn follow_addresses(
    node: &str,
    cluster: watch::Receiver<Arc<Cluster>>,
    tasks: &TaskTracker,
    shutdown: CancellationToken,
) -> watch::Receiver<Vec<IpAddr>> {
    let node = node.to_owned();
    let (sender, receiver) = watch::channel(ask(&node, &cluster).await.unwrap_or_default());
    tasks.spawn(shutdown.run_until_cancelled_owned(async move {
        let mut answered = now();
        loop {
            tokio::time::sleep(INTERVAL).await;
            let answer = ask(&node, &cluster).await;
            if answer.is_ok() || answered + VALID <= now() {
                answered = now();
                let addresses = answer.unwrap_or_default();
                sender.send_if_modified(|before| std::mem::replace(before, addresses) != *before);
            }
        }
    }));
    receiver
}

async fn ask(node: &str, cluster: &watch::Receiver<Arc<Cluster>>) -> io::Result<Vec<IpAddr>> {
    if !cluster.borrow().nodes.get(node).is_some_and(|node| node.labels.contains_key(CONTROL_PLANE_LABEL)) {
        return Ok(Vec::new());
    }

    let mut response = String::new();
    let exchange = async {
        let mut stream = TcpStream::connect((Ipv4Addr::LOCALHOST, HEALTH_PORT)).await?;
        stream.write_all(b"GET /addresses HTTP/1.0\r\n\r\n").await?;
        stream.take(MAX_RESPONSE).read_to_string(&mut response).await
    };
    tokio::time::timeout(TIMEOUT, exchange).await??;
    // No line of a header is an address.
    Ok(response.lines().filter_map(|line| line.parse().ok()).take(2).collect())
}

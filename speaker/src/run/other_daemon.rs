//! Reads the sockets and routes of another BGP daemon from the kernel.

use std::collections::BTreeSet;
use std::io;
use std::sync::Arc;
use std::time::Duration;

use ferrolb_bgp::driver::PORT;
use ferrolb_fib::driver::{TcpSocket, other_sockets, read_fib};
use ferrolb_fib::routes::BIRD;
use ferrolb_source::Cluster;
use tokio::sync::oneshot;

use super::clock::now;
use super::responses::{json, send};
use super::speaker::{SocketReading, Speaker};
use crate::admin::Reply;
use crate::node::Observation;
use crate::plan::OtherSocket;
use crate::takeover::Comparison;

/// Least ratio of the pause after a reading to its duration. The kernel walks through the connections of all pods.
const PAUSE_RATIO: u32 = 20;
/// Pause after a reading has failed. The kernel may run `modprobe` for each attempt.
const RETRY_AFTER: Duration = Duration::from_secs(60);

/// Reads the sockets once. The kernel loads its modules for that at the first request, which the main loop must not wait for.
pub(super) async fn load_modules() {
    // An error is reported when the sockets are needed.
    drop(tokio::task::spawn_blocking(|| other_sockets(&[PORT].into())).await);
}

// === impl Speaker ===

impl Speaker {
    /// Passes on the sockets of other processes on the ports that the resources of `cluster` name.
    pub(super) fn observe_other_sockets(&mut self, cluster: &Cluster) {
        let began = now();
        let (sockets, error) = match read(&cluster.resources.bgp_ports()) {
            Ok(sockets) => (sockets, None),
            Err(error) => (BTreeSet::new(), Some(error)),
        };
        let pause = if error.is_some() { RETRY_AFTER } else { now().duration_since(began) * PAUSE_RATIO };
        self.last.sockets = SocketReading { pause_until: Some(began + pause), error };
        self.node.observe(now(), Observation::OtherSockets(sockets));
    }

    /// Reads the sockets again if they may change the plan. The kernel does not report their changes.
    pub(super) fn poll_other_sockets(&mut self) {
        let SocketReading { pause_until, error } = &self.last.sockets;
        if (self.node.watches_other_sockets() || error.is_some()) && *pause_until <= Some(now()) {
            let cluster = Arc::clone(&self.node.snapshot().cluster);
            self.observe_other_sockets(&cluster);
        }
    }

    /// Compares BIRD with the speaker's plan in the background, and replies.
    pub(super) fn reply_with_takeover(&self, client: oneshot::Sender<Reply>) {
        let comparison = Comparison::new(&self.node);
        let table = self.main_table();
        let takeover = async move {
            let table = table.await?;
            let compare = move || {
                let sockets = read(&comparison.ports())?;
                io::Result::Ok(comparison.run(&sockets, &read_fib(BIRD)?, &table.own, &table.links))
            };
            tokio::task::spawn_blocking(compare).await?
        };
        self.io.spawn(async move {
            let takeover =
                takeover.await.map_err(|error| format!("cannot read the kernel's routes and sockets: {error}"));
            send(client, takeover.and_then(json));
        });
    }
}

fn read(ports: &BTreeSet<u16>) -> io::Result<BTreeSet<OtherSocket>> {
    let mut sockets = BTreeSet::new();
    if ports.is_empty() {
        return Ok(sockets);
    }

    for TcpSocket { local, remote } in other_sockets(ports)? {
        sockets.insert(match remote {
            None => OtherSocket::Listener(local),
            // A router that runs on this node has the other end of the speaker's own connection.
            Some(remote) if remote.ip() == local.ip() || remote.ip().is_loopback() => continue,
            Some(remote) => {
                let port = Some(remote.port()).filter(|port| ports.contains(port));
                OtherSocket::Connection { local: local.ip(), remote: remote.ip(), port }
            }
        });
    }
    Ok(sockets)
}

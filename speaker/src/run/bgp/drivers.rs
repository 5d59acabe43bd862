//! Starts, configures and ends the drivers of BGP and BFD.

use std::collections::BTreeMap;
use std::fs;
use std::future::pending;
use std::net::IpAddr;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Instant;

use ferrolb_bfd::driver::{self as bfd_driver, ObservedState as BfdStatus, Parameters, Peer as BfdPeer};
use ferrolb_bgp::driver::{self as bgp_driver, Bfd, PeerConfig, Remote, RibHandle, Status};
use ferrolb_bgp::rib::PeerName;
use ferrolb_bgp::session::{State, Stop};
use jiff::Timestamp;
use tokio::sync::watch;

use crate::node::{BgpConfig, Observation};
use crate::run::host::has_sys_nice;

/// The running BGP and BFD of this node.
#[derive(Debug)]
pub(in crate::run) struct BgpSpeaker {
    pub(super) node: String,
    /// Path of a file that exists if an earlier speaker process had a session.
    marker: PathBuf,
    bgp: Option<(bgp_driver::Handle, watch::Receiver<Arc<Status>>)>,
    bfd: Option<(bfd_driver::Handle, watch::Receiver<Arc<BfdStatus>>)>,
    /// The RIB; `None`: there were no peers yet.
    pub(super) rib: Option<Arc<RibHandle>>,
    pub(super) state_changes: BTreeMap<PeerName, StateChange>,
}

/// The last change of state of a session.
#[derive(Debug, Clone, Copy)]
pub(super) struct StateChange {
    pub(super) state: &'static str,
    /// Time at which the session was Established, by the monotonic clock.
    pub(super) established: Option<Instant>,
    /// The time of the change, to the second. Stored because the system clock may be adjusted.
    pub(super) at: Timestamp,
}

// === impl BgpSpeaker ===

impl BgpSpeaker {
    /// A speaker without peers. Its marker is kept beside the admin socket.
    pub(in crate::run) fn new(node: &str, admin_socket: &Path) -> Self {
        Self {
            node: node.to_owned(),
            marker: admin_socket.with_extension("bgp"),
            bgp: None,
            bfd: None,
            rib: None,
            state_changes: BTreeMap::new(),
        }
    }

    /// Sets peers and routes.
    pub(in crate::run) fn configure(&mut self, config: &BgpConfig) -> Result<(), bgp_driver::SpawnError> {
        let (handle, _) = match &mut self.bgp {
            Some(running) => running,
            none => {
                let (restarted, seed) = (self.marker.exists(), crate::run::host::seed(&self.node));
                let (listen_port, listen_addresses) = (config.listen_port, config.listen_addresses.clone());
                let config = bgp_driver::Config { listen_port, listen_addresses, restarted, seed };
                let handle = bgp_driver::spawn(config)?;
                self.rib = Some(Arc::new(handle.rib()));
                let status = handle.status();
                none.insert((handle, status))
            }
        };
        handle.set_interfaces(config.interfaces.clone());
        handle.set_next_hop_interfaces(config.next_hop_interfaces.clone());
        handle.listen(config.listen_port, config.listen_addresses.clone());
        handle.set_removal(config.removal);
        handle.set(config.peers.clone(), config.routes.clone());
        Ok(())
    }

    /// Sets the BFD sessions.
    pub(in crate::run) fn set_bfd(&mut self, sessions: BTreeMap<BfdPeer, Parameters>) {
        if self.bfd.is_none() && !sessions.is_empty() {
            match bfd_driver::spawn(bfd_driver::Options { realtime: has_sys_nice() }) {
                Ok(handle) => {
                    let status = handle.observed();
                    self.bfd = Some((handle, status));
                }
                Err(error) => {
                    let error = ferrolb_daemon::error_chain(&error);
                    tracing::error!(error, "BFD cannot be started; failures are detected by hold timers only");
                }
            }
        }
        if let Some((handle, _)) = &self.bfd {
            handle.set(sessions);
        }
    }

    /// Informs BGP of the state of a peer's BFD session.
    pub(in crate::run) fn bfd(&self, peer: &PeerName, bfd: Bfd) {
        if let Some((handle, _)) = &self.bgp {
            handle.bfd(peer, bfd);
        }
    }

    /// Waits for a change of status; never returns while there are no peers. An error names a driver that has exited, which is a bug.
    pub(in crate::run) async fn changed(&mut self) -> Result<Observation, &'static str> {
        async fn next<T>(status: Option<&mut watch::Receiver<Arc<T>>>) -> Option<Arc<T>> {
            match status {
                Some(status) => status.changed().await.ok().map(|()| Arc::clone(&status.borrow_and_update())),
                None => pending().await,
            }
        }
        tokio::select! {
            biased;
            status = next(self.bfd.as_mut().map(|(_, status)| status)) => status.map(Observation::Bfd).ok_or("BFD"),
            status = next(self.bgp.as_mut().map(|(_, status)| status)) => status.map(Observation::Bgp).ok_or("BGP"),
        }
    }

    /// The RIB; `None` while there were no peers.
    pub(in crate::run) fn rib(&self) -> Option<Arc<RibHandle>> {
        self.rib.clone()
    }

    pub(super) fn handle(&self) -> Option<&bgp_driver::Handle> {
        self.bgp.as_ref().map(|(handle, _)| handle)
    }

    /// Creates the marker for the next speaker once a session is Established.
    pub(in crate::run) fn mark(&self, status: &Status) {
        let up = status.peers.values().any(|peer| peer.session.state == State::Established);
        if up && !self.marker.exists() {
            // Without the marker, the next speaker does not set the Restart State bit, which is harmless.
            fs::write(&self.marker, "").ok();
        }
    }

    /// Closes all sessions. The future completes when the peers are notified.
    pub(in crate::run) fn end(&mut self, stop: Stop) -> impl Future<Output = ()> + Send + 'static {
        let (bgp, bfd) = (self.bgp.take(), self.bfd.take());
        async move {
            if let Some((handle, _)) = bgp {
                handle.shutdown(stop).await;
            }
            // BFD last, since a peer would treat the end of the BFD session as a failure.
            if let Some((handle, _)) = bfd {
                handle.shutdown().await;
            }
        }
    }
}

/// A peer in metrics and tables: `ADDRESS:PORT`, or `INTERFACE:PORT` if it is unnumbered.
pub(in crate::run) fn label(peer: &PeerConfig) -> String {
    let port = peer.transport.port;
    match &peer.transport.remote {
        Remote::Address(IpAddr::V6(address)) => format!("[{address}]:{port}"),
        remote @ (Remote::Address(_) | Remote::LinkLocal { .. } | Remote::Interface(_)) => format!("{remote}:{port}"),
    }
}

//! Handle that controls a running driver.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::sync::Arc;

use ipnet::IpNet;
use tokio::sync::{mpsc, watch};
use tokio_util::sync::DropGuard;

use super::config::{Bfd, PeerConfig, Removal, Spec};
use super::interface::Interface;
use super::peer::Command;
use super::record::MessageRecord;
use super::shared::SharedState;
use super::status::Status;
use crate::rib::{AdvertisedRoute, Interfaces, LearnedRoute, PeerName, ReceivedRoute, Rib, RouteSet};
use crate::session::Stop;
use crate::wire::Family;

/// Capacity of the driver's command queue; a caller waits while it is full.
pub(super) const COMMANDS: usize = 64;

/// Reason why a command did not reach the driver.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum CommandError {
    /// The driver has ended.
    #[error("the BGP driver has stopped")]
    Ended,
    /// There is no such peer.
    #[error("no BGP peer has this name")]
    NoPeer,
}

/// Controls a running driver. Dropping it closes all connections without a NOTIFICATION, as a crash would: peers with graceful restart keep
/// the routes.
///
/// The desired state ([`set`](Self::set), [`set_interfaces`](Self::set_interfaces), [`bfd`](Self::bfd)) is that of the last call; the
/// driver may skip earlier calls in a quick series.
#[derive(Debug)]
pub struct Handle {
    pub(super) spec: watch::Sender<Spec>,
    pub(super) status: watch::Receiver<Arc<Status>>,
    pub(super) commands: mpsc::Sender<(PeerName, Command)>,
    pub(super) shared: Arc<SharedState>,
    pub(super) stop: DropGuard,
}

/// Access to the RIB from other threads. One reader takes the changes of best paths; only the newest state of each prefix is kept, so that
/// reader may be slow.
#[derive(Debug)]
pub struct RibHandle(pub(super) Arc<SharedState>);

// === impl RibHandle ===

impl RibHandle {
    /// The routes advertised to a peer (Adj-RIB-Out), by prefix; `None`: there is no such peer.
    pub fn advertised(&self, peer: &PeerName) -> Option<Vec<AdvertisedRoute>> {
        self.0.rib_of(peer, Rib::advertised)
    }

    /// The routes received from a peer (Adj-RIB-In), by prefix; `None`: there is no such peer.
    pub fn received(&self, peer: &PeerName) -> Option<Vec<ReceivedRoute>> {
        self.0.rib_of(peer, Rib::received)
    }

    /// The routes to exactly this prefix received from a peer; `None`: there is no such peer.
    pub fn received_to(&self, peer: &PeerName, prefix: &IpNet) -> Option<Vec<ReceivedRoute>> {
        self.0.rib_of(peer, |rib, id| rib.received_to(id, prefix))
    }

    /// Waits until routes may have changed. Cancel-safe.
    pub async fn changed(&self) {
        self.0.learned().await;
    }

    /// Marks all routes as changed, so that [`take`](Self::take) returns them again.
    pub fn mark_all_changed(&self) {
        self.0.with_rib(Rib::mark_all_changed);
    }

    /// Sets the next hops to which the kernel has no route ([`Rib::set_unresolvable`]). Returns whether the set changed.
    pub fn set_unresolvable(&self, next_hops: BTreeSet<IpAddr>) -> bool {
        self.0.with_rib(|rib| rib.set_unresolvable(next_hops))
    }

    /// Takes up to `at_most` changed routes. A shorter result means that none is left.
    pub fn take(&self, at_most: usize) -> Vec<LearnedRoute> {
        self.0.changed_routes(at_most)
    }
}

// === impl Handle ===

impl Handle {
    /// Replaces the peers and the routes to advertise to each. A peer without an entry in `routes` is sent no routes. If two peers have the
    /// same name, the last one wins.
    ///
    /// A session stays up unless its configuration changes as [`session::Config::change`](crate::session::Config::change) and
    /// [`Transport`](super::Transport) describe. Only changed routes are sent.
    pub fn set(&self, peers: Vec<PeerConfig>, routes: BTreeMap<PeerName, Arc<RouteSet>>) {
        self.spec.send_modify(|spec| {
            if *spec.peers != peers {
                spec.bfd.retain(|name, _| peers.iter().any(|peer| peer.name == *name));
                spec.peers = Arc::new(peers);
            }
            spec.routes = Arc::new(routes);
        });
    }

    /// Sets whether peers that [`set`](Self::set) removes from now on keep the routes of this node.
    pub fn set_removal(&self, removal: Removal) {
        self.spec.send_if_modified(|spec| std::mem::replace(&mut spec.removal, removal) != removal);
    }

    /// Sets the interfaces of this node: all of them, before the first peer and again at each change. The driver reads none from the
    /// kernel. It uses them to find the link-local address for an unnumbered peer and the interface of a session. The addresses of that
    /// interface are the next hops that the session advertises, and rejects in received routes.
    ///
    /// When a session gains or loses a next hop for an address family, the routes of that family are advertised or withdrawn.
    pub fn set_interfaces(&self, interfaces: Vec<Interface>) {
        self.spec.send_if_modified(|spec| {
            let changed = *spec.interfaces != *interfaces;
            if changed {
                spec.interfaces = interfaces.into();
            }
            changed
        });
    }

    /// Sets the interfaces that lead to next hops, for filters that match on the interface of a learned route.
    pub fn set_next_hop_interfaces(&self, interfaces: Interfaces) {
        self.spec.send_if_modified(|spec| {
            std::mem::replace(&mut spec.next_hop_interfaces, interfaces) != spec.next_hop_interfaces
        });
    }

    /// Sets the port and the addresses to listen on; no addresses: all. Sessions that are up stay up.
    pub fn listen(&self, port: u16, addresses: Vec<IpAddr>) {
        self.spec.send_if_modified(|spec| spec.listen.replace((port, addresses)) != spec.listen);
    }

    /// Reports a change of a peer's BFD session. A peer without reports is not affected by BFD.
    pub fn bfd(&self, peer: &PeerName, bfd: Bfd) {
        self.spec.send_modify(|spec| spec.bfd.entry(peer.clone()).or_default().update(bfd));
    }

    /// Subscribes to the status, which changes at most ten times a second. The channel closes when the driver stops; without a call of
    /// [`shutdown`](Self::shutdown) that is a bug.
    pub fn status(&self) -> watch::Receiver<Arc<Status>> {
        self.status.clone()
    }

    /// A handle of the RIB.
    pub fn rib(&self) -> RibHandle {
        RibHandle(Arc::clone(&self.shared))
    }

    /// Resets the session of a peer (Cease 6/4); `text` is the Shutdown Communication (RFC 9003).
    ///
    /// # Errors
    /// There is no such peer, or the driver has ended.
    pub async fn reset(&self, peer: &PeerName, text: &str) -> Result<(), CommandError> {
        self.command(peer, Command::Reset(text.to_owned())).await
    }

    /// Advertises all routes to a peer again, and asks for its routes. The session stays up.
    ///
    /// # Errors
    /// There is no such peer, or the driver has ended.
    pub async fn soft_reset(&self, peer: &PeerName) -> Result<(), CommandError> {
        self.command(peer, Command::SoftReset).await
    }

    /// Asks a peer for its routes again (ROUTE-REFRESH, RFC 2918).
    ///
    /// # Errors
    /// There is no such peer, or the driver has ended.
    pub async fn refresh(&self, peer: &PeerName, family: Family) -> Result<(), CommandError> {
        self.command(peer, Command::Refresh(family)).await
    }

    /// Sends a copy of each message from or to a peer to `to`, until its receiver is dropped. Messages are left out and counted
    /// ([`MessageRecord::missed`]) while it is full: a recording delays no session. A peer has at most eight recordings at a time; the
    /// sender of a ninth is dropped.
    ///
    /// # Errors
    /// There is no such peer, or the driver has ended.
    pub async fn record(&self, peer: &PeerName, to: mpsc::Sender<MessageRecord>) -> Result<(), CommandError> {
        self.command(peer, Command::Record(to)).await
    }

    /// Ends all sessions for this reason. Returns when the sessions are closed, after 3 s at the latest.
    pub async fn shutdown(self, stop: Stop) {
        self.spec.send_modify(|spec| spec.stop = Some(stop));
        self.spec.closed().await;
        drop(self.stop);
    }

    async fn command(&self, peer: &PeerName, command: Command) -> Result<(), CommandError> {
        if self.shared.id(peer).is_none() {
            return Err(CommandError::NoPeer);
        }
        self.commands.send((peer.clone(), command)).await.map_err(|_ended| CommandError::Ended)
    }
}

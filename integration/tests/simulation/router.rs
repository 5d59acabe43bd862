//! The routers as one node sees them: they accept BGP connections, refuse them, or are out of reach for a while. The node may have a BFD
//! session with them.

use std::collections::{BTreeMap, BTreeSet};
use std::net::Ipv4Addr;
use std::sync::Arc;
use std::time::{Duration, Instant};

use ferrolb_bfd::driver::{ObservedState, Parameters, Peer as BfdPeer, SessionStatus};
use ferrolb_bfd::{Counters, Diagnostic, State};
use ferrolb_bgp::wire::{self, Capability, Family, Message, Open};
use ferrolb_speaker::node::Observation;
use tokio_util::bytes::BytesMut;

use super::kubernetes::{ROUTER_ADDRESS, ROUTER_ASN, RouterOptions};
use super::tcp::{Call, Socket, SocketEvent};

/// Time in which a BFD session comes up on a working path.
const BFD_COMES_UP: Duration = Duration::from_millis(300);
/// Time after which a failure of BFD must have ended the BGP session.
const BFD_ENDS_SESSION: Duration = Duration::from_millis(50);

/// The routers' side of the sessions with one node.
pub(crate) struct Routers {
    options: RouterOptions,
    /// Time from which the routers answer.
    reachable_from: Instant,
    /// The node's sockets that are connected to a router.
    connections: BTreeSet<Socket>,
    bfd: Option<BfdSession>,
    /// Whether the node has not seen the state of BFD yet.
    bfd_changed: bool,
}

struct BfdSession {
    peer: BfdPeer,
    up: bool,
    since: Instant,
    failures: u64,
}

// === impl Routers ===

impl Routers {
    /// Routers that answer from `reachable_from` on.
    pub(crate) const fn new(options: RouterOptions, reachable_from: Instant) -> Self {
        Self { options, reachable_from, connections: BTreeSet::new(), bfd: None, bfd_changed: false }
    }

    /// Sets the node's BFD sessions.
    pub(crate) fn set_bfd(&mut self, now: Instant, sessions: BTreeMap<BfdPeer, Parameters>) {
        let peer = sessions.into_keys().next();
        if self.bfd.as_ref().map(|session| &session.peer) != peer.as_ref() {
            self.bfd = peer.map(|peer| BfdSession { peer, up: false, since: now, failures: 0 });
        }
    }

    /// Answers a system call of the node at once.
    pub(crate) fn answer(&mut self, now: Instant, call: Call) -> Option<SocketEvent> {
        match call {
            Call::Connect(socket, _) => {
                let waits_for_bfd = self.options.strict && self.bfd.as_ref().is_none_or(|session| !session.up);
                if now < self.reachable_from || waits_for_bfd {
                    return Some(SocketEvent::ConnectFailed("connection refused"));
                }
                self.connections.insert(socket);
                Some(SocketEvent::Connected)
            }
            Call::Send(_, bytes) => reply(&bytes).map(SocketEvent::Data),
            Call::Close(socket) => {
                self.connections.remove(&socket);
                None
            }
            Call::Listen(_) | Call::SetKey(..) => None,
        }
    }

    /// Lets time pass. Returns the state of BFD if it has changed.
    pub(crate) fn poll(&mut self, now: Instant) -> Option<Observation> {
        if self.next_deadline().is_some_and(|at| at <= now)
            && let Some(session) = &mut self.bfd
        {
            (session.up, session.since) = (true, now);
            self.bfd_changed = true;
        }
        if std::mem::take(&mut self.bfd_changed) { self.bfd_status() } else { None }
    }

    /// Time at which the BFD session comes up.
    pub(crate) fn next_deadline(&self) -> Option<Instant> {
        let session = self.bfd.as_ref().filter(|session| !session.up)?;
        session.since.max(self.reachable_from).checked_add(BFD_COMES_UP)
    }

    fn bfd_status(&self) -> Option<Observation> {
        let BfdSession { peer, up, since, failures } = self.bfd.as_ref()?;
        let status = ferrolb_bfd::Status {
            state: if *up { State::Up } else { State::Down },
            since: *since,
            diagnostic: Diagnostic::None,
            cause: None,
            remote_state: None,
            remote_diagnostic: Diagnostic::None,
            remote_control_plane_independent: false,
            echo: ferrolb_bfd::EchoState::Unused,
            remote_echo: ferrolb_bfd::EchoState::Unused,
            discriminator: 1,
            remote_discriminator: 1,
            negotiated: None,
            counters: Counters { failures: *failures, ..Counters::default() },
        };
        let sessions = [(Arc::new(peer.clone()), SessionStatus { status, multihop: false, problem: None })].into();
        Some(Observation::Bfd(Arc::new(ObservedState { sessions, ..ObservedState::default() })))
    }

    /// The routers are out of reach for this time. BFD detects that, where there is a session. Otherwise the connections break, and are
    /// returned.
    pub(crate) fn lose(&mut self, now: Instant, time: Duration) -> BTreeSet<Socket> {
        self.reachable_from = now.checked_add(time).unwrap_or(now);
        if let Some(session) = self.bfd.as_mut().filter(|session| session.up) {
            (session.up, session.since) = (false, now);
            session.failures = session.failures.saturating_add(1);
            self.bfd_changed = true;
            return BTreeSet::new();
        }
        std::mem::take(&mut self.connections)
    }

    /// Whether BFD has detected a failure that lasts, and that must have ended the BGP session by now.
    pub(crate) fn has_failed(&self, now: Instant) -> bool {
        let failed = self.bfd.as_ref().filter(|session| !session.up && self.reachable_from > now);
        failed.is_some_and(|session| now.saturating_duration_since(session.since) > BFD_ENDS_SESSION)
    }

    /// Time from which the router has answered.
    pub(crate) const fn reachable_from(&self) -> Instant {
        self.reachable_from
    }
}

/// A router's reply to a message: its OPEN to an OPEN, and to a KEEPALIVE its own, followed by End-of-RIB.
fn reply(message: &[u8]) -> Option<Vec<u8>> {
    let mut reply = BytesMut::new();
    match wire::decode(message, &wire::Parameters::default()).ok()?? {
        (Message::Open(_), _) => open().encode(&mut reply).unwrap(),
        (Message::KeepAlive, _) => {
            wire::encode_keepalive(&mut reply);
            for family in Family::ALL {
                wire::encode_end_of_rib(family, &mut reply);
            }
        }
        (Message::Update(_) | Message::Notification(_) | Message::RouteRefresh(_), _) => return None,
    }
    Some(reply.to_vec())
}

/// The OPEN of the router.
fn open() -> Open {
    let families = [Family::Ipv4, Family::Ipv6].map(|family| Capability::MultiProtocol(family.afi_safi()));
    let capabilities = families.into_iter().chain([Capability::FourOctetAs(ROUTER_ASN)]).collect();
    Open { asn: ROUTER_ASN, hold_time: 90, router_id: Ipv4Addr::from(ROUTER_ADDRESS), capabilities }
}

//! BGP and BFD between a node and the router: the node's real state machine of the session, and a router that accepts connections, refuses
//! them, or is out of reach for a while.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::sync::Arc;
use std::time::{Duration, Instant};

use ferrolb_bfd::driver::{ObservedState, Peer as BfdPeer, SessionStatus};
use ferrolb_bfd::{Counters, Diagnostic, State};
use ferrolb_bgp::driver::{Bfd, PeerConfig, PeerStatus, Status};
use ferrolb_bgp::rib;
use ferrolb_bgp::session::{Endpoints, Input, Message, Output, Peer};
use ferrolb_bgp::wire::{Capability, Family, Open};
use ferrolb_speaker::node::{BgpCommand, BgpConfig, Observation};
use ipnet::IpNet;

use super::kubernetes::{ROUTER, ROUTER_ADDRESS, ROUTER_ASN, RouterOptions};

/// Time in which a BFD session comes up on a working path.
const BFD_COMES_UP: Duration = Duration::from_millis(300);
/// Time after which a failure of BFD must have ended the BGP session.
const BFD_ENDS_SESSION: Duration = Duration::from_millis(50);

/// The sessions of a node with the router.
pub(crate) struct RouterSessions {
    options: RouterOptions,
    seed: u64,
    /// Time from which the router answers.
    reachable_from: Instant,
    peer: Option<(PeerConfig, Peer)>,
    advertised: BTreeSet<IpAddr>,
    bfd: Option<BfdSession>,
    /// Observations that the node has not seen yet.
    observations: VecDeque<Observation>,
}

struct BfdSession {
    peer: BfdPeer,
    up: bool,
    since: Instant,
    failures: u64,
}

// === impl RouterSessions ===

impl RouterSessions {
    /// Sessions with a router that answers from `reachable_from` on.
    pub(crate) const fn new(options: RouterOptions, seed: u64, reachable_from: Instant) -> Self {
        Self {
            options,
            seed,
            reachable_from,
            peer: None,
            advertised: BTreeSet::new(),
            bfd: None,
            observations: VecDeque::new(),
        }
    }

    /// Executes a command of the node.
    pub(crate) fn handle(&mut self, now: Instant, command: BgpCommand) {
        match command {
            BgpCommand::Configure(config) => self.configure(now, &config),
            BgpCommand::SetBfd(sessions) => {
                let peer = sessions.into_keys().next();
                if self.bfd.as_ref().map(|session| &session.peer) != peer.as_ref() {
                    self.bfd = peer.map(|peer| BfdSession { peer, up: false, since: now, failures: 0 });
                }
            }
            BgpCommand::Bfd(_, bfd) => {
                let input = match bfd {
                    Bfd::Up => Input::BfdUp,
                    Bfd::Down(failure) => Input::BfdDown(failure),
                };
                self.input(now, input);
            }
            BgpCommand::End(stop) => self.input(now, Input::Stop(stop)),
        }
    }

    fn configure(&mut self, now: Instant, config: &BgpConfig) {
        let routes = config.routes.iter().find(|(peer, _)| peer.as_str() == ROUTER);
        let routes = routes.into_iter().flat_map(|(_, routes)| routes.iter());
        self.advertised = routes.map(|(prefix, _): (IpNet, _)| prefix.addr()).collect();
        let desired = config.peers.iter().find(|peer| peer.name.as_str() == ROUTER);
        match (&mut self.peer, desired) {
            (Some((known, _)), Some(desired)) => {
                known.clone_from(desired);
                self.input(now, Input::Configure(Arc::clone(&desired.session)));
            }
            (None, Some(desired)) => {
                let Ok(peer) = Peer::new(Arc::clone(&desired.session), self.seed, false) else { return };
                self.peer = Some((desired.clone(), peer));
                self.input(now, Input::Start);
            }
            (_, None) => self.peer = None,
        }
    }

    /// Gives the session an input, and answers as the router does.
    fn input(&mut self, now: Instant, input: Input) {
        let Some((_, peer)) = &mut self.peer else { return };
        peer.handle(now, input);
        self.answer(now);
    }

    fn answer(&mut self, now: Instant) {
        let accepts =
            self.reachable_from <= now && (!self.options.strict || self.bfd.as_ref().is_some_and(|session| session.up));
        let Some((config, peer)) = &mut self.peer else { return };
        let mut changed = false;
        while let Some(output) = peer.poll() {
            match output {
                Output::Connect { connection } if accepts => {
                    let at = |address: IpAddr| SocketAddr::new(address, 179);
                    let endpoints = Endpoints { local: at([10, 0, 0, 1].into()), remote: at(ROUTER_ADDRESS.into()) };
                    peer.handle(now, Input::Connected { connection, endpoints });
                }
                Output::Connect { connection } => {
                    let error = "connection refused".to_owned();
                    peer.handle(now, Input::ConnectFailed { connection, error });
                }
                Output::Send { connection, message: Message::Open(_) } => {
                    peer.handle(now, Input::Message { connection, message: Message::Open(open()) });
                    peer.handle(now, Input::Message { connection, message: Message::Keepalive });
                }
                Output::Established { .. } | Output::Down { .. } | Output::State { .. } => changed = true,
                Output::Send { .. }
                | Output::Close { .. }
                | Output::Failure(_)
                | Output::Refresh { .. }
                | Output::Log(_) => {}
            }
        }
        if changed {
            let status = PeerStatus {
                remote: config.transport.remote.clone(),
                session: peer.summary(),
                routes: rib::Summary { complete: peer.is_established(), ..rib::Summary::default() },
                malformed: ferrolb_bgp::driver::MalformedAttributes::default(),
                problem: None,
            };
            let peers = BTreeMap::from([(config.name.clone(), status)]);
            self.observations.push_back(Observation::Bgp(Arc::new(Status { peers, ..Status::default() })));
        }
    }

    /// Lets time pass. Returns the next observation for the node.
    pub(crate) fn poll(&mut self, now: Instant) -> Option<Observation> {
        if self.next_deadline().is_some_and(|at| at <= now) {
            if self.bfd_deadline().is_some_and(|at| at <= now)
                && let Some(session) = &mut self.bfd
            {
                (session.up, session.since) = (true, now);
                self.report_bfd();
            }
            if let Some((_, peer)) = &mut self.peer {
                peer.handle_deadline(now);
                if peer.is_established()
                    && let Some((connection, _)) = peer.established()
                {
                    // The router sends its KEEPALIVEs.
                    peer.handle(now, Input::Message { connection, message: Message::Keepalive });
                }
            }
            self.answer(now);
        }
        self.observations.pop_front()
    }

    /// Time at which to call [`poll`](Self::poll).
    pub(crate) fn next_deadline(&self) -> Option<Instant> {
        let peer = self.peer.as_ref().and_then(|(_, peer)| peer.next_deadline());
        self.bfd_deadline().into_iter().chain(peer).min()
    }

    /// Time at which the BFD session comes up.
    fn bfd_deadline(&self) -> Option<Instant> {
        let session = self.bfd.as_ref().filter(|session| !session.up)?;
        session.since.max(self.reachable_from).checked_add(BFD_COMES_UP)
    }

    fn report_bfd(&mut self) {
        let Some(BfdSession { peer, up, since, failures }) = &self.bfd else { return };
        let status = ferrolb_bfd::Status {
            state: if *up { State::Up } else { State::Down },
            since: *since,
            diagnostic: Diagnostic::None,
            cause: None,
            remote_state: None,
            remote_diagnostic: Diagnostic::None,
            remote_control_plane_independent: false,
            discriminator: 1,
            remote_discriminator: 1,
            negotiated: None,
            counters: Counters { failures: *failures, ..Counters::default() },
        };
        let sessions = [(Arc::new(peer.clone()), SessionStatus { status, multihop: false, problem: None })].into();
        self.observations.push_back(Observation::Bfd(Arc::new(ObservedState { sessions, ..ObservedState::default() })));
    }

    /// The router is out of reach for this time. BFD detects that, where there is a session; otherwise the connection breaks.
    pub(crate) fn lose_router(&mut self, now: Instant, time: Duration) {
        self.reachable_from = now.checked_add(time).unwrap_or(now);
        if let Some(session) = self.bfd.as_mut().filter(|session| session.up) {
            (session.up, session.since) = (false, now);
            session.failures = session.failures.saturating_add(1);
            return self.report_bfd();
        }
        let established = self.peer.as_ref().and_then(|(_, peer)| peer.established());
        if let Some((connection, _)) = established {
            self.input(now, Input::Closed { connection, error: None });
        }
    }

    /// Whether the BGP session is Established.
    pub(crate) fn is_established(&self) -> bool {
        self.peer.as_ref().is_some_and(|(_, peer)| peer.is_established())
    }

    /// Whether the BGP session outlives a failure that BFD has detected, and that lasts.
    pub(crate) fn outlives_failure(&self, now: Instant) -> bool {
        let failed = self.bfd.as_ref().filter(|session| !session.up && self.reachable_from > now);
        let late = failed.is_some_and(|session| now.saturating_duration_since(session.since) > BFD_ENDS_SESSION);
        late && self.is_established()
    }

    /// Time from which the router has answered.
    pub(crate) const fn reachable_from(&self) -> Instant {
        self.reachable_from
    }

    /// The addresses that the router can reach through this node.
    pub(crate) fn routed(&self) -> impl Iterator<Item = IpAddr> {
        self.advertised.iter().copied().filter(|_| self.is_established())
    }
}

/// The OPEN of the router.
fn open() -> Open {
    let families = [Family::Ipv4, Family::Ipv6].map(|family| Capability::MultiProtocol(family.afi_safi()));
    let capabilities = families.into_iter().chain([Capability::FourOctetAs(ROUTER_ASN)]).collect();
    Open { asn: ROUTER_ASN, hold_time: 90, router_id: Ipv4Addr::from(ROUTER_ADDRESS), capabilities }
}

//! BGP of one daemon: the real state machines of its sessions and the real RIB, connected as `ferrolb_bgp::driver` connects them. System
//! calls come out, and the events of sockets go in.

use std::collections::{BTreeMap, VecDeque};
use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;
use std::time::Instant;

use ferrolb_bgp::driver::{
    Bfd, Interface, MalformedAttributes, PeerConfig, PeerStatus, Remote, Removal, Sources, Status,
};
use ferrolb_bgp::rib::{self, LocalAddresses, PeerId, PeerName, Rib, RouteSet};
use ferrolb_bgp::session::{Change, ConnectionId, Endpoints, Input, Message, Mode, Output, Peer, Refresh, Stop};
use ferrolb_bgp::wire::{self, Family, Parameters, PerFamily};
use ferrolb_speaker::node::BgpConfig;
use ipnet::IpNet;
use tokio_util::bytes::BytesMut;

use super::tcp::{Call, Listener, Socket, SocketEvent};

/// The source ports of outgoing connections: Linux's `ip_local_port_range`.
const SOURCE_PORTS: std::ops::Range<u16> = 32_768..61_000;

/// The sessions and the RIB of a daemon.
pub(crate) struct Bgp {
    neighbors: BTreeMap<PeerName, Neighbor>,
    shared: Shared,
    listener: Option<Listener>,
    /// Seed of the next session's jitter.
    seed: u64,
    /// Whether the daemon replaces an earlier one that had a session.
    restarted: bool,
}

/// The state that all neighbours use.
struct Shared {
    rib: Rib,
    /// The only interface of the node.
    interface: Option<Interface>,
    source_port: u16,
    calls: VecDeque<Call>,
    /// Whether the status has changed since it was taken.
    changed: bool,
    /// Whether a session has come up or ended since that was asked.
    transition: bool,
}

/// A configured peer.
struct Neighbor {
    id: PeerId,
    config: PeerConfig,
    routes: Arc<RouteSet>,
    machine: Peer,
    connections: BTreeMap<Socket, ConnectionId>,
}

// === impl Bgp ===

impl Bgp {
    /// A daemon without peers.
    pub(crate) fn new(seed: u64, restarted: bool) -> Self {
        let offset = u16::try_from(seed % SOURCE_PORTS.len() as u64).unwrap();
        let shared = Shared {
            rib: Rib::new(),
            interface: None,
            source_port: SOURCE_PORTS.start + offset,
            calls: VecDeque::new(),
            changed: false,
            transition: false,
        };
        Self { neighbors: BTreeMap::new(), shared, listener: None, seed, restarted }
    }

    /// Sets peers and routes.
    pub(crate) fn configure(&mut self, now: Instant, config: &BgpConfig) {
        self.shared.interface = config.interfaces.first().cloned();
        self.shared.rib.set_interfaces(config.next_hop_interfaces.clone());
        self.shared.changed = true;

        let stop = match config.removal {
            Removal::Deleted => Stop::Deleted,
            Removal::Disabled => Stop::Disabled { text: String::new() },
            Removal::TakenOver => Stop::Shutdown { text: String::new() },
        };
        for (name, mut neighbor) in std::mem::take(&mut self.neighbors) {
            if config.peers.iter().any(|peer| peer.name == name) {
                self.neighbors.insert(name, neighbor);
            } else {
                neighbor.input(now, Input::Stop(stop.clone()), &mut self.shared);
                self.shared.rib.remove(neighbor.id);
            }
        }

        for peer in &config.peers {
            let routes = config.routes.get(&peer.name).cloned().unwrap_or_default();
            if let Some(neighbor) = self.neighbors.get_mut(&peer.name) {
                neighbor.configure(now, peer, &mut self.shared);
                neighbor.set_routes(routes, &mut self.shared);
                continue;
            }
            let mut neighbor = Neighbor {
                id: self.shared.rib.add(peer.policy.clone()),
                config: peer.clone(),
                routes: Arc::default(),
                machine: Peer::new(Arc::clone(&peer.session), self.seed, self.restarted).unwrap(),
                connections: BTreeMap::new(),
            };
            self.seed = self.seed.wrapping_add(1);
            neighbor.set_routes(routes, &mut self.shared);
            neighbor.input(now, Input::Start, &mut self.shared);
            self.neighbors.insert(peer.name.clone(), neighbor);
        }
        self.listen(config.listen_port);
    }

    /// Listens while some peer may connect.
    fn listen(&mut self, port: u16) {
        let mut listener = None;
        for neighbor in self.neighbors.values().filter(|neighbor| neighbor.accepts()) {
            let listener = listener.get_or_insert_with(|| Listener { port, keys: BTreeMap::new() });
            if let Some(key) = &neighbor.config.transport.password {
                listener.keys.entry(neighbor.address()).or_insert_with(|| key.clone());
            }
        }
        if self.listener != listener {
            self.listener.clone_from(&listener);
            self.shared.calls.push_back(Call::Listen(listener));
        }
    }

    /// Reports the state of a peer's BFD session, or of the check in its place.
    pub(crate) fn bfd(&mut self, now: Instant, peer: &PeerName, bfd: Bfd) {
        let Some(neighbor) = self.neighbors.get_mut(peer) else { return };
        match bfd {
            Bfd::Up => neighbor.input(now, Input::BfdUp, &mut self.shared),
            Bfd::Down(failure) => {
                if failure.is_of_path() && !neighbor.machine.is_established() {
                    self.shared.rib.down(now, neighbor.id, PerFamily::default());
                }
                neighbor.input(now, Input::BfdDown(failure), &mut self.shared);
            }
        }
    }

    /// Ends all sessions.
    pub(crate) fn end(&mut self, now: Instant, stop: &Stop) {
        self.shared.calls.push_back(Call::Listen(None));
        for neighbor in self.neighbors.values_mut() {
            neighbor.input(now, Input::Stop(stop.clone()), &mut self.shared);
        }
    }

    /// Handles an event of a socket.
    pub(crate) fn handle(&mut self, now: Instant, socket: Socket, event: SocketEvent) {
        let is_its = |neighbor: &&mut Neighbor| match event {
            SocketEvent::Accepted => neighbor.accepts() && neighbor.address() == socket.remote.ip(),
            SocketEvent::Connected | SocketEvent::ConnectFailed(_) | SocketEvent::Data(_) | SocketEvent::Closed(_) => {
                neighbor.connections.contains_key(&socket)
            }
        };
        match self.neighbors.values_mut().find(is_its) {
            Some(neighbor) => neighbor.handle(now, socket, event, &mut self.shared),
            None if matches!(event, SocketEvent::Accepted) => self.shared.calls.push_back(Call::Close(socket)),
            None => {}
        }
    }

    /// Handles the timers that have expired.
    pub(crate) fn handle_deadline(&mut self, now: Instant) {
        for neighbor in self.neighbors.values_mut() {
            if neighbor.machine.next_deadline().is_some_and(|at| at <= now) {
                neighbor.machine.handle_deadline(now);
                neighbor.carry_out(now, &mut self.shared);
            }
        }
        if self.shared.rib.next_deadline().is_some_and(|at| at <= now) {
            self.shared.rib.handle_deadline(now);
        }
    }

    /// Time at which to call [`handle_deadline`](Self::handle_deadline).
    pub(crate) fn next_deadline(&self) -> Option<Instant> {
        let sessions = self.neighbors.values().filter_map(|neighbor| neighbor.machine.next_deadline());
        sessions.chain(self.shared.rib.next_deadline()).min()
    }

    /// The next system call.
    pub(crate) fn poll(&mut self) -> Option<Call> {
        while let Some(output) = self.shared.rib.poll() {
            self.shared.changed = true;
            if let rib::Output::Pending(id) = output
                && let Some(neighbor) = self.neighbors.values().find(|neighbor| neighbor.id == id)
            {
                neighbor.advertise(&mut self.shared);
            }
        }
        self.shared.calls.pop_front()
    }

    /// The status, if it has changed since the last call.
    pub(crate) fn take_status(&mut self) -> Option<Arc<Status>> {
        if !std::mem::take(&mut self.shared.changed) {
            return None;
        }
        let mut status = Status::default();
        for (name, neighbor) in &self.neighbors {
            let peer = PeerStatus {
                remote: neighbor.config.transport.remote.clone(),
                session: neighbor.machine.summary(),
                routes: self.shared.rib.summary(neighbor.id),
                malformed: MalformedAttributes::default(),
                sources: Sources::default(),
                problem: None,
            };
            status.peers.insert(name.clone(), peer);
        }
        Some(Arc::new(status))
    }

    /// Whether a session has come up or ended since the last call.
    pub(crate) const fn take_transition(&mut self) -> bool {
        std::mem::replace(&mut self.shared.transition, false)
    }

    /// The RIB.
    pub(crate) const fn rib(&mut self) -> &mut Rib {
        &mut self.shared.rib
    }

    /// The peers with an Established session.
    pub(crate) fn established(&self) -> impl Iterator<Item = &PeerConfig> {
        self.neighbors.values().filter(|neighbor| neighbor.machine.is_established()).map(|neighbor| &neighbor.config)
    }

    /// The prefixes that this daemon originates and has advertised to a peer.
    pub(crate) fn advertised(&self, peer: &PeerName) -> Vec<IpNet> {
        let Some(neighbor) = self.neighbors.get(peer) else { return Vec::new() };
        let prefixes = self.shared.rib.advertised(neighbor.id).into_iter().map(|route| route.prefix);
        prefixes.filter(|prefix| neighbor.routes.get(prefix).is_some()).collect()
    }

    /// Whether every peer has sent End-of-RIB.
    pub(crate) fn is_complete(&self) -> bool {
        self.neighbors.values().all(|neighbor| self.shared.rib.summary(neighbor.id).complete)
    }
}

// === impl Shared ===

impl Shared {
    /// The address of the interface in a family; never a link-local one.
    fn address(&self, family: Family) -> Option<IpAddr> {
        let addresses = self.interface.iter().flat_map(|interface| &interface.addresses);
        addresses.copied().find(|address| match address {
            IpAddr::V4(_) => family == Family::Ipv4,
            IpAddr::V6(address) => family == Family::Ipv6 && !address.is_unicast_link_local(),
        })
    }

    /// The next hops of a session from this local address.
    fn next_hops(&self, local: IpAddr) -> LocalAddresses {
        let interface = self.interface.as_ref().map(|interface| interface.index);
        let mut addresses = LocalAddresses { local, ipv4: None, ipv6: None, link_local: None, interface };
        for address in std::iter::once(local).chain(Family::ALL.into_iter().filter_map(|family| self.address(family))) {
            match address {
                IpAddr::V4(address) => addresses.ipv4 = addresses.ipv4.or(Some(address)),
                IpAddr::V6(address) => addresses.ipv6 = addresses.ipv6.or(Some(address)),
            }
        }
        addresses
    }

    fn next_source_port(&mut self) -> u16 {
        self.source_port += 1;
        if !SOURCE_PORTS.contains(&self.source_port) {
            self.source_port = SOURCE_PORTS.start;
        }
        self.source_port
    }
}

// === impl Neighbor ===

impl Neighbor {
    fn address(&self) -> IpAddr {
        let Remote::Address(address) = self.config.transport.remote else { panic!("no link is unnumbered here") };
        address
    }

    fn accepts(&self) -> bool {
        self.config.session.mode != Mode::Active
    }

    fn socket(&self, connection: ConnectionId) -> Option<Socket> {
        self.connections.iter().find(|(_, id)| **id == connection).map(|(socket, _)| *socket)
    }

    fn configure(&mut self, now: Instant, new: &PeerConfig, shared: &mut Shared) {
        let old = std::mem::replace(&mut self.config, new.clone());
        if old.policy != new.policy && shared.rib.set_policy(self.id, new.policy.clone()) {
            for family in Family::ALL {
                self.input(now, Input::Refresh { family }, shared);
            }
        }

        let resets = old.session.change(&new.session) == Change::Reset;
        if old.session != new.session {
            self.input(now, Input::Configure(Arc::clone(&new.session)), shared);
        }

        let local = self.machine.established().map(|(_, session)| session.endpoints.local.ip());
        if !old.transport.is_compatible(&new.transport, local) {
            if !resets {
                self.input(now, Input::Stop(Stop::Reconfigured), shared);
            }
        } else if old.transport.password != new.transport.password
            && let Some(key) = &new.transport.password
        {
            shared.calls.extend(self.connections.keys().map(|socket| Call::SetKey(*socket, key.clone())));
        }
    }

    fn set_routes(&mut self, routes: Arc<RouteSet>, shared: &mut Shared) {
        if !Arc::ptr_eq(&self.routes, &routes) {
            self.routes = Arc::clone(&routes);
            shared.rib.set_routes(self.id, routes);
        }
    }

    fn handle(&mut self, now: Instant, socket: Socket, event: SocketEvent, shared: &mut Shared) {
        let connection = *self.connections.entry(socket).or_insert_with(|| self.machine.next_connection());
        let endpoints = Endpoints { local: socket.local, remote: socket.remote };
        let input = match event {
            SocketEvent::Connected => Input::Connected { connection, endpoints },
            SocketEvent::Accepted => Input::Accepted { connection, endpoints },
            SocketEvent::ConnectFailed(error) => Input::ConnectFailed { connection, error: error.to_owned() },
            SocketEvent::Closed(error) => Input::Closed { connection, error: error.map(str::to_owned) },
            SocketEvent::Data(bytes) => return self.read(now, connection, &bytes, shared),
        };
        self.input(now, input, shared);
    }

    /// Handles whole messages. Each may change the parameters of the next ones, or end the connection.
    fn read(&mut self, now: Instant, connection: ConnectionId, mut bytes: &[u8], shared: &mut Shared) {
        while !bytes.is_empty() && self.socket(connection).is_some() {
            let session = self.machine.established().filter(|(id, _)| *id == connection);
            let parameters = session.map_or_else(Arc::<Parameters>::default, |(_, of)| Arc::clone(&of.parameters));
            let (message, length) = wire::decode(bytes, &parameters).unwrap().unwrap();
            bytes = &bytes[length..];

            let message = match message {
                wire::Message::Open(open) => Message::Open(open),
                wire::Message::Notification(notification) => Message::Notification(notification),
                wire::Message::KeepAlive => Message::Keepalive,
                wire::Message::RouteRefresh(refresh) => Message::RouteRefresh(refresh),
                wire::Message::Update(update) => {
                    self.input(now, Input::Update { connection }, shared);
                    if self.machine.established().is_some_and(|(id, _)| id == connection) {
                        shared.rib.receive(self.id, &update).unwrap();
                        shared.changed = true;
                    }
                    continue;
                }
            };
            self.input(now, Input::Message { connection, message }, shared);
        }
    }

    fn input(&mut self, now: Instant, input: Input, shared: &mut Shared) {
        self.machine.handle(now, input);
        self.carry_out(now, shared);
    }

    fn carry_out(&mut self, now: Instant, shared: &mut Shared) {
        while let Some(output) = self.machine.poll() {
            match output {
                Output::Connect { connection } => self.connect(connection, shared),
                Output::Send { connection, message } => {
                    let mut bytes = BytesMut::new();
                    message.encode(&mut bytes).unwrap();
                    shared.calls.extend(self.socket(connection).map(|socket| Call::Send(socket, bytes.to_vec())));
                }
                Output::Close { connection, .. } => {
                    shared.calls.extend(self.socket(connection).map(Call::Close));
                    self.connections.retain(|_, id| *id != connection);
                }
                Output::Established { session, .. } => {
                    let next_hops = shared.next_hops(session.endpoints.local.ip());
                    shared.rib.established(now, self.id, session.for_rib(next_hops));
                    (shared.changed, shared.transition) = (true, true);
                }
                Output::Down { keep, .. } => {
                    shared.rib.down(now, self.id, keep);
                    (shared.changed, shared.transition) = (true, true);
                }
                Output::Refresh { family, refresh: Refresh::Request } => shared.rib.refresh(self.id, family),
                Output::Refresh { family, refresh: Refresh::Begin } => shared.rib.refresh_begins(now, self.id, family),
                Output::Refresh { family, refresh: Refresh::End } => shared.rib.refresh_ends(self.id, family),
                Output::Failure(failure) => shared.rib.set_failure(self.id, failure),
                Output::State { .. } => shared.changed = true,
                Output::Log(_) => {}
            }
        }
    }

    fn connect(&mut self, connection: ConnectionId, shared: &mut Shared) {
        let transport = &self.config.transport;
        let remote = SocketAddr::new(self.address(), transport.port);
        let source = transport.source.or_else(|| shared.address(Family::of(&remote.ip().into())));
        // The router is in reach of a node that has lost its address, too.
        let source = source.unwrap_or_else(|| IpAddr::from([192, 0, 2, 1]));

        let socket = Socket { local: SocketAddr::new(source, shared.next_source_port()), remote };
        self.connections.insert(socket, connection);
        shared.calls.push_back(Call::Connect(socket, transport.password.clone()));
    }

    /// Sends the UPDATEs that the RIB has for the peer.
    fn advertise(&self, shared: &mut Shared) {
        let Some(socket) = self.machine.established().and_then(|(connection, _)| self.socket(connection)) else {
            return;
        };
        let mut bytes = BytesMut::new();
        while shared.rib.pull(self.id, &mut bytes, wire::MAX_EXTENDED_MESSAGE) {}
        if !bytes.is_empty() {
            shared.calls.push_back(Call::Send(socket, bytes.to_vec()));
        }
    }
}

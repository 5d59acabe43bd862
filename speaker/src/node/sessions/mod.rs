//! The BGP sessions of a node, and the BFD sessions that watch them.
//!
//! ```text
//! NodePlan, Links ──> configuration of BGP and BFD
//! status of BGP ──> BFD sessions to start, routers that receive routes
//! status of BFD, unreachable nodes ──> failures for BGP
//! ```

mod bfd;
mod config;
mod error;
mod resets;
mod shutdown;

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

use ferrolb_bfd::driver::{ObservedState as BfdStatus, Parameters, Peer as BfdPeer, SessionStatus};
use ferrolb_bgp::driver::{self as bgp, Bfd, Interface, PeerConfig, PeerStatus, Removal, Status};
use ferrolb_bgp::rib::{Interfaces, PeerName, RouteSet};
use ferrolb_bgp::session::{BfdFailure, DownReason, State, Stop};
use ferrolb_fib::links::{Link, Links};
use ferrolb_fib::plan::Owner;
use ferrolb_gossip::{BgpFamilies, NodeName, View};
use ipnet::IpNet;

use self::config::LocalNode;
pub use self::config::uptime;
pub use self::error::SessionError;
use self::resets::Resets;
use super::observation::Observation;
use super::time::Time;
use super::{Input, Output};
use crate::plan::{Identity, NodePlan, PeerType, Session, Snapshot};

/// A change of BGP or BFD.
#[derive(Debug, Clone)]
pub enum BgpCommand {
    /// Set peers and routes.
    Configure(Arc<BgpConfig>),
    /// Set the BFD sessions.
    SetBfd(BTreeMap<BfdPeer, Parameters>),
    /// Inform BGP of the state of a peer's BFD session, or of the reachability of its machine.
    Bfd(PeerName, Bfd),
    /// End all BGP sessions for this reason, and the BFD sessions after them.
    End(Stop),
}

/// The desired state of BGP.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct BgpConfig {
    /// The port to listen on.
    pub listen_port: u16,
    /// The addresses to listen on; empty: all.
    pub listen_addresses: Vec<IpAddr>,
    /// The interfaces of this node.
    pub interfaces: Vec<Interface>,
    /// The interfaces that lead to next hops.
    pub next_hop_interfaces: Interfaces,
    /// The peers.
    pub peers: Vec<PeerConfig>,
    /// The routes to advertise to each peer.
    pub routes: BTreeMap<PeerName, Arc<RouteSet>>,
    /// How the sessions with removed peers end, which decides whether those peers keep the routes.
    pub removal: Removal,
}

/// The BFD session of a BGP peer.
#[derive(Debug, Clone, PartialEq, Eq)]
struct BfdSession {
    peer: BfdPeer,
    /// The last state reported to BGP.
    up: bool,
    /// Number of failures reported to BGP.
    failures: u64,
}

/// The BGP and BFD sessions of a node.
#[derive(Debug)]
pub struct Sessions {
    node: LocalNode,
    identity: Identity,
    next_hop_interfaces: Interfaces,
    links: Arc<Links>,
    /// Sessions of the plan by name of the peer.
    planned: BTreeMap<Arc<str>, Session>,
    /// The names of the peers that the plan disables.
    disabled: BTreeSet<String>,
    peers: Vec<PeerConfig>,
    resets: Resets,
    /// The routers with a session, as the node last got them.
    established: BTreeMap<String, BgpFamilies>,
    status: Arc<Status>,
    /// `None`: there are no BFD sessions yet.
    bfd_status: Option<Arc<BfdStatus>>,
    bfd: BTreeMap<PeerName, BfdSession>,
    bfd_parameters: BTreeMap<BfdPeer, Parameters>,
    /// Peers whose BFD session waits for BGP, with the time at which it starts regardless.
    bfd_due: BTreeMap<PeerName, Time>,
    /// The BFD sessions of removed peers, with the time at which they end.
    bfd_ending: BTreeMap<BfdPeer, Time>,
    /// Peers that are unreachable nodes.
    unreachable: BTreeSet<PeerName>,
    /// How the sessions with removed peers end.
    removal: Removal,
    /// Time at which the sessions end, and the reason.
    ends: Option<(Time, Stop)>,
    outputs: Vec<Output>,
}

// === impl Sessions ===

impl Sessions {
    /// Creates the state of the named node, without sessions.
    pub(super) fn new(node: &str) -> Self {
        Self {
            node: LocalNode { name: node.to_owned(), internal_ips: Vec::new(), uptime: None, router_id: None },
            identity: Identity::default(),
            next_hop_interfaces: Interfaces::new(),
            links: Arc::default(),
            planned: BTreeMap::new(),
            peers: Vec::new(),
            disabled: BTreeSet::new(),
            resets: Resets::default(),
            established: BTreeMap::new(),
            bfd_ending: BTreeMap::new(),
            status: Arc::default(),
            bfd_status: None,
            bfd: BTreeMap::new(),
            bfd_parameters: BTreeMap::new(),
            bfd_due: BTreeMap::new(),
            unreachable: BTreeSet::new(),
            removal: Removal::Deleted,
            ends: None,
            outputs: Vec::new(),
        }
    }

    /// Sets the uptime of the node at the start of this process.
    pub(super) const fn set_uptime(&mut self, uptime: Option<Duration>) {
        self.node.uptime = uptime;
    }

    /// Takes the pending outputs.
    pub(super) fn take_outputs(&mut self) -> Vec<Output> {
        std::mem::take(&mut self.outputs)
    }

    /// Time at which to call [`expire`](Self::expire).
    pub(super) fn next_deadline(&self) -> Option<Time> {
        self.bfd_due
            .values()
            .chain(self.bfd_ending.values())
            .copied()
            .chain(self.ends_at())
            .chain(self.resets.next_deadline())
            .min()
    }

    /// Acts on deadlines that have passed.
    pub(super) fn expire(&mut self, now: Time) {
        if let Some((_, stop)) = self.ends.take_if(|(at, _)| *at <= now) {
            return self.outputs.push(Output::Bgp(BgpCommand::End(stop)));
        }
        self.follow_resets(now);
        self.set_bfd(now);
    }

    /// Applies a new plan or a change of the Node object.
    pub(super) fn plan(&mut self, now: Time, snapshot: &Snapshot, plan: &NodePlan) {
        let node = snapshot.cluster.nodes.get(snapshot.me.as_str());
        let internal_ips = node.map_or_default(|node| node.internal_ips.clone());
        let same = self.node.internal_ips == internal_ips
            && self.identity == plan.bgp.identity
            && self.disabled == plan.bgp.disabled
            && self.next_hop_interfaces == plan.bgp.next_hop_interfaces;
        let changed = !same || !self.is_planned(&plan.bgp.sessions);
        self.removal = if plan.kernel.owner == Owner::Bird {
            Removal::TakenOver
        } else if plan.bgp.disabled.iter().any(|name| self.planned.contains_key(name.as_str())) {
            Removal::Disabled
        } else {
            Removal::Deleted
        };
        if changed {
            self.node.internal_ips = internal_ips;
            self.identity.clone_from(&plan.bgp.identity);
            self.disabled.clone_from(&plan.bgp.disabled);
            self.next_hop_interfaces.clone_from(&plan.bgp.next_hop_interfaces);
            self.planned.clone_from(&plan.bgp.sessions);
            self.configure(now);
        }
    }

    /// Whether these are the sessions of the last plan. Successive plans share what has not changed.
    fn is_planned(&self, sessions: &BTreeMap<Arc<str>, Session>) -> bool {
        let same = |(before, after): (&Session, &Session)| {
            let Session { peer, routes, node, peer_type, policy } = before;
            Arc::ptr_eq(routes, &after.routes)
                && *peer == after.peer
                && *node == after.node
                && *peer_type == after.peer_type
                && *policy == after.policy
        };
        self.planned.keys().eq(sessions.keys()) && self.planned.values().zip(sessions.values()).all(same)
    }

    /// Handles an observation.
    pub(super) fn observe(&mut self, now: Time, observation: &Observation) {
        match observation {
            Observation::Links(links) => {
                self.links = Arc::clone(links);
                self.configure(now);
            }
            Observation::Bgp(status) => self.bgp(now, Arc::clone(status)),
            Observation::Bfd(status) => {
                self.bfd_status = Some(Arc::clone(status));
                self.inform_bgp();
            }
            Observation::Gateways(_)
            | Observation::KernelRoutes(_)
            | Observation::Rings(_)
            | Observation::ControlPlane(_)
            | Observation::ControlPlaneAddresses(_)
            | Observation::OtherRoutes(_)
            | Observation::OtherSockets(_)
            | Observation::LinksToPeers(_)
            | Observation::Macvlans(_)
            | Observation::FelixRules(_)
            | Observation::ForwardingOff(_)
            | Observation::CheckReport(_)
            | Observation::ApiServerFailure(_)
            | Observation::FailedSettings(_)
            | Observation::OtherSpeakers(_)
            | Observation::KernelSettings(_)
            | Observation::Layer2(_)
            | Observation::Layer2Hangs(_)
            | Observation::AddressSeen(_)
            | Observation::SessionStatuses(_)
            | Observation::Unwritten(_) => {}
        }
    }

    fn bgp(&mut self, now: Time, status: Arc<Status>) {
        let was_established = |status: &Status| {
            let was_established = status.peers.iter().filter(|(_, peer)| peer.session.established > 0);
            was_established.map(|(name, _)| name.clone()).collect::<BTreeSet<_>>()
        };
        let first = was_established(&self.status) != was_established(&status);
        let awaited_password = self.about_to_be_reset();
        self.status = status;
        if first || self.about_to_be_reset() != awaited_password {
            // After the first session, the forwarding state outlives a broken connection.
            self.configure(now);
        } else {
            self.follow_resets(now);
            // An unnumbered peer may have a new neighbour.
            self.set_bfd(now);
        }
        let established = self.established();
        if established != self.established {
            self.established.clone_from(&established);
            self.outputs.push(Output::Handle(Input::Established(established)));
        }
    }

    /// Sets peers and routes.
    fn configure(&mut self, now: Time) {
        // Source addresses are not known before the links are.
        if self.links.is_empty() || (self.planned.is_empty() && self.peers.is_empty()) {
            return;
        }
        let router_id = self.identity.router_id.in_use(self.node.router_id, &self.links, &self.node.internal_ips);
        self.node.router_id = Some(router_id);
        self.peers = self.next_peers(now);
        self.push_config();
        self.set_bfd(now);
    }

    /// Lets the next reset begin, if it is due.
    fn follow_resets(&mut self, now: Time) {
        if !self.resets.is_active() {
            return;
        }
        let peers = self.next_peers(now);
        if peers != self.peers {
            self.peers = peers;
            self.push_config();
        }
    }

    /// The peers of the plan, apart from the changes whose reset has to wait.
    fn next_peers(&mut self, now: Time) -> Vec<PeerConfig> {
        let about_to_be_reset = self.about_to_be_reset();
        let peer = |session: &Session| {
            let mut peer = config::peer(&session.peer, &self.node, &self.links);
            peer.policy = config::policy(&session.peer, &session.policy);
            peer.policy.graceful_shutdown |= about_to_be_reset.contains(&peer.name);
            // Gossip notices the reboot of a node. BFD notices that of a router, but not that the router has another password.
            peer.tcp_keepalive = session.node.is_none();
            // RFC 4724 section 4.2: after the first session the forwarding state is preserved, whatever the uptime of the node.
            let was_established = self.status.peers.get(&peer.name).is_some_and(|peer| peer.session.established > 0);
            // Another node has no second path to these pods: with the bit clear, it would only lose its route until the first UPDATE.
            let preserved = was_established || session.node.is_some();
            if preserved && let Some(graceful) = &mut Arc::make_mut(&mut peer.session).graceful_restart {
                graceful.forwarding = true;
            }
            peer
        };
        let mut peers: Vec<PeerConfig> = self.planned.values().map(peer).collect();
        let routers = peers.iter_mut().filter(|peer| self.is_router(&peer.name)).collect();
        self.resets.delay(now, routers, &self.disabled, &self.peers, &self.status);
        peers
    }

    /// The routers that still have a former password, if another router can carry their traffic. They may reset the session when they
    /// get the new one, so they are drained until then.
    fn about_to_be_reset(&self) -> BTreeSet<PeerName> {
        let up = self.status.peers.iter().filter(|(name, peer)| peer.session.session.is_some() && self.is_router(name));
        let (former, others): (Vec<_>, Vec<_>) =
            up.partition(|(_, peer)| peer.problem == Some(bgp::Problem::FormerPassword));
        if others.iter().all(|(name, _)| self.is_drained(name)) {
            return BTreeSet::new();
        }
        former.into_iter().map(|(name, _)| name.clone()).collect()
    }

    fn push_config(&mut self) {
        let routes =
            |(peer, session): (&Arc<str>, &Session)| (PeerName::from(peer.as_ref()), Arc::clone(&session.routes));
        self.outputs.push(Output::Bgp(BgpCommand::Configure(Arc::new(BgpConfig {
            listen_port: self.identity.listen_port.unwrap_or(bgp::PORT),
            listen_addresses: self.identity.listen_addresses.clone(),
            interfaces: self.links.iter().map(interface).collect(),
            next_hop_interfaces: self.next_hop_interfaces.clone(),
            peers: self.peers.clone(),
            routes: self.planned.iter().map(routes).collect(),
            removal: self.removal,
        }))));
    }

    /// Connects at once to the nodes that have joined gossip, have rejoined it, or have a new speaker.
    pub(super) fn connect_to_new_members(&mut self, before: &View, after: &View) {
        for (name, session) in &self.planned {
            let Some(node) = session.node.as_deref() else { continue };
            let member = after.members.get(node);
            if member.is_some() && member != before.members.get(node) {
                self.outputs.push(Output::Bgp(BgpCommand::Bfd(PeerName::from(name.as_ref()), Bfd::Up)));
            }
        }
    }

    /// Sets the unreachable nodes, and drops the routes through them at once. A node that has only lost its speaker still forwards, and
    /// still answers probes.
    pub(super) fn set_unreachable(&mut self, nodes: &BTreeSet<NodeName>) {
        let unreachable = |session: &&Session| session.node.as_deref().is_some_and(|node| nodes.contains(node));
        let now: BTreeSet<PeerName> = self
            .planned
            .values()
            .filter(unreachable)
            .map(|session| PeerName::from(session.peer.name.as_str()))
            .collect();
        for peer in now.difference(&self.unreachable) {
            tracing::info!(%peer, "node unreachable; removing the routes to its pods");
            let failure = Bfd::Down(BfdFailure::Unreachable);
            self.outputs.push(Output::Bgp(BgpCommand::Bfd(peer.clone(), failure)));
        }
        for peer in self.unreachable.difference(&now) {
            self.outputs.push(Output::Bgp(BgpCommand::Bfd(peer.clone(), Bfd::Up)));
        }
        self.unreachable = now;
    }

    /// Whether every peer whose routes are imported has sent all of them. Considers routers, and the nodes for which `counts` holds. There
    /// are no sessions while the links are unknown.
    pub(super) fn is_complete(&self, counts: impl Fn(&str) -> bool) -> bool {
        let complete = |name: &Arc<str>| {
            let peer = self.status.peers.get(&PeerName::from(name.as_ref()));
            peer.is_some_and(|peer| peer.routes.complete)
        };
        let counts = |session: &Session| session.node.as_deref().is_none_or(&counts);
        let mut sessions =
            self.planned.iter().filter(|(_, session)| session.policy.import.is_open() && counts(session));
        sessions.all(|(name, _)| complete(name))
    }

    /// The routers with an Established session, and the address families in which they receive routes.
    pub fn established(&self) -> BTreeMap<String, BgpFamilies> {
        let families = |(name, peer): (&PeerName, &PeerStatus)| {
            let up = peer.session.state == State::Established;
            let carried = peer.session.session.as_ref().filter(|_| up)?.parameters.families;
            // A family may be negotiated without a next hop for it.
            let unsent = &peer.routes.unsent;
            let (ipv4, ipv6) = (carried.ipv4 && unsent.ipv4.is_none(), carried.ipv6 && unsent.ipv6.is_none());
            Some((name.to_string(), BgpFamilies { ipv4, ipv6 }))
        };
        self.status.peers.iter().filter(|(name, _)| self.is_router(name)).filter_map(families).collect()
    }

    /// The name of the node behind a peer; `None`: the peer is a router.
    pub fn node_of(&self, peer: &PeerName) -> Option<&Arc<str>> {
        self.planned.get(peer.as_str())?.node.as_ref()
    }

    /// The type of a peer: mesh, node-specific or global.
    pub fn type_of(&self, peer: &PeerName) -> Option<PeerType> {
        self.planned.get(peer.as_str()).map(|session| session.peer_type)
    }

    /// Whether the BGPPeerOptions of a peer disable it.
    pub fn is_disabled(&self, peer: &str) -> bool {
        self.disabled.contains(peer)
    }

    /// The reason why a drained peer still carries traffic; `None`: other routers have all that it has.
    pub fn drain_obstacle(&self, peer: &PeerName) -> Option<String> {
        let drained = self.planned.get(peer.as_str()).filter(|session| session.peer.options.drain)?;
        let others = self.established.keys().filter_map(|name| self.planned.get(name.as_str()));
        let others: Vec<&Session> = others.filter(|other| !other.peer.options.drain).collect();
        if others.is_empty() {
            return Some("all other routers are down or drained".to_owned());
        }
        if drained.policy.import.is_open() && !others.iter().any(|other| other.policy.import.is_open()) {
            return Some("no other router has allowedPrefixes".to_owned());
        }
        let (prefix, _) =
            drained.routes.iter().find(|(it, _)| others.iter().all(|other| other.routes.get(it).is_none()))?;
        Some(format!("no other router receives {prefix}"))
    }

    /// Whether the BGPPeerOptions of a peer drain it.
    pub fn is_drained(&self, peer: &PeerName) -> bool {
        self.planned.get(peer.as_str()).is_some_and(|session| session.peer.options.drain)
    }

    /// The peer whose session must be back before a change resets that of `peer`.
    pub fn awaited_by(&self, peer: &PeerName) -> Option<&PeerName> {
        self.resets.awaited_by(peer)
    }

    /// Whether a peer is a router rather than a node of the cluster.
    fn is_router(&self, peer: &PeerName) -> bool {
        self.planned.get(peer.as_str()).is_some_and(|session| session.node.is_none())
    }

    /// The configured peers.
    pub fn peers(&self) -> &[PeerConfig] {
        &self.peers
    }

    /// The configured peers that are routers.
    pub fn routers(&self) -> impl Iterator<Item = &PeerConfig> {
        self.peers.iter().filter(|peer| self.is_router(&peer.name))
    }

    /// The last error of a peer's session, with the source addresses towards a router, and the remedy where the error does not name it.
    pub fn last_error(&self, peer: &PeerConfig) -> Option<SessionError> {
        let status = self.status.peers.get(&peer.name)?;
        let reason = &status.session.last_error.as_ref()?.reason;
        let mut clauses = vec![reason.to_string()];

        if matches!(reason, DownReason::ConnectFailed(_)) && config::needs_multi_hop(peer, &self.links) {
            let cause = "the router is on no link of this node, and its BGPPeer does not set ebgpMultiHop: \
                the TTL expires at the first hop";
            clauses.push(cause.to_owned());
        }
        clauses.extend(config::remedy(&peer.session, reason));

        let mut sources = Vec::new();
        if self.is_router(&peer.name) && status.session.session.is_none() {
            sources.extend(status.sources.candidates.iter().copied());
        }
        Some(SessionError { cause: clauses.join("; "), sources })
    }

    /// Number of other nodes that are peers, and of those with an Established session.
    pub fn mesh(&self) -> (usize, usize) {
        let up = |name| self.status.peers.get(name).is_some_and(|peer| peer.session.state == State::Established);
        let nodes = self.peers.iter().filter(|peer| !self.is_router(&peer.name));
        nodes.fold((0, 0), |(all, established), peer| (all + 1, established + usize::from(up(&peer.name))))
    }

    /// The last status of BGP.
    pub const fn status(&self) -> &Arc<Status> {
        &self.status
    }

    /// The last status of BFD; `None`: there are no BFD sessions yet.
    pub const fn bfd_status(&self) -> Option<&Arc<BfdStatus>> {
        self.bfd_status.as_ref()
    }

    /// The BFD session of a peer.
    pub fn bfd_session(&self, peer: &PeerName) -> Option<&BfdPeer> {
        self.bfd.get(peer).map(|session| &session.peer)
    }

    /// The status of a peer's BFD session.
    pub fn bfd_status_of(&self, peer: &PeerName) -> Option<&SessionStatus> {
        self.bfd_status.as_ref()?.sessions.get(self.bfd_session(peer)?)
    }
}

/// Whether a peer keeps routes when the session ends, for at least one address family.
fn keeps_routes(peer: &PeerStatus) -> bool {
    let session = peer.session.session.as_ref();
    session.is_some_and(|session| session.peer_helps.iter().any(|(_, helps)| *helps))
}

/// Converts a link to an interface of the BGP driver.
fn interface(link: &Link) -> Interface {
    let addresses = link.addresses.iter().map(IpNet::addr).collect();
    Interface { name: link.name.clone(), index: link.index, up: link.up, carrier: link.up && link.carrier, addresses }
}

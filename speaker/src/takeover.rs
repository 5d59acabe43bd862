//! Compares the sessions and routes of Calico's BIRD with the plan that the speaker would follow in its place.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::sync::Arc;

use ferrolb_bgp::driver::Status;
use ferrolb_bgp::rib::PeerName;
use ferrolb_bgp::session::{GracefulRestart, State};
use ferrolb_config::{PeerEndpoint, Problem, RemoteAsn};
use ferrolb_fib::Fib;
use ferrolb_fib::links::Links;
use ferrolb_fib::plan::{IPIP_INTERFACE, KernelPlan, Owner, StaticRoute, Tunnel};
use ferrolb_fib::routes::{BgpNextHop, BgpRoute, Installation, Route};
use ferrolb_source::TrafficPolicy;
use ipnet::IpNet;

use crate::admin::{Daemon, Takeover, TakeoverPeer, TakeoverRoute};
use crate::node::Node;
use crate::plan::{self, Liveness, NodePlan, OtherSocket, Session, Snapshot};

/// `EHOSTUNREACH` in the text of an error.
const HOST_UNREACHABLE: &str = "(os error 113)";

/// What a comparison needs of the node, so that it can run on another thread.
pub(crate) struct Comparison {
    /// The node without BIRD.
    snapshot: Snapshot,
    plan: NodePlan,
    status: Arc<Status>,
    problems: Vec<String>,
    lacks_only_secrets: bool,
    is_speaking: bool,
}

// === impl Comparison ===

impl Comparison {
    pub(crate) fn new(node: &Node) -> Self {
        let snapshot = plan::without_bird(node.snapshot().clone());
        let mut problems = Vec::new();
        problems.extend(node.waits_for().map(|awaited| format!("the speaker waits for {awaited}")));
        problems.extend(node.problems().iter().filter(|problem| problem.is_error()).map(Problem::to_string));
        problems.extend(plan::unused_source(&snapshot));
        problems.extend(plan::assumed_release(&snapshot));
        if !snapshot.cluster.resources.calico {
            problems.push("the speaker does not follow Calico's resources yet".to_owned());
        }

        let secrets = node.problems().iter().filter(|problem| problem.is_error() && problem.is_missing_password());
        let lacks_only_secrets = !problems.is_empty() && secrets.count() == problems.len();

        let status = Arc::clone(node.sessions().status());
        let kernel = &node.plan().kernel;
        let is_speaking = kernel.owner == Owner::Ferrolb && kernel.take_over_from_bird;
        Self { plan: plan::plan(&snapshot), snapshot, status, problems, lacks_only_secrets, is_speaking }
    }

    /// The ports on which this node and its peers speak BGP.
    pub(crate) fn ports(&self) -> BTreeSet<u16> {
        let of_peers = self.plan.bgp.sessions.values().map(|session| session.peer.port);
        of_peers.chain(self.snapshot.cluster.resources.bgp_ports()).collect()
    }

    /// Compares the plan with the sockets of other processes, and with the kernel's routes of BIRD and of the speaker.
    pub(crate) fn run(&self, sockets: &BTreeSet<OtherSocket>, bird: &Fib, own: &Fib, links: &Links) -> Takeover {
        let mut connected = BTreeSet::new();
        let mut listens = false;
        for socket in sockets {
            match socket {
                OtherSocket::Listener(local) => listens |= self.plan.bgp.identity.listen_port == Some(local.port()),
                OtherSocket::Connection { remote, .. } => drop(connected.insert(*remote)),
            }
        }

        let peers = self.peers(&connected);
        let has_calico_peers = self.plan.bgp.sessions.values().any(|session| session.policy.readvertise);
        let daemon = if self.is_speaking {
            Daemon::Ferrolb
        } else if listens || !has_calico_peers {
            Daemon::Bird
        } else {
            Daemon::None
        };
        let mut takeover = Takeover {
            daemon,
            problems: self.problems.clone(),
            lacks_only_secrets: self.lacks_only_secrets,
            notes: Vec::new(),
            peers,
            routes: self.routes(bird, own),
            down: self.down(),
            unready: self.unready(),
        };

        // Without a valid plan, everything would differ.
        if daemon == Daemon::Bird && takeover.problems.is_empty() {
            compare_sessions(&connected, &mut takeover);
            compare_routes(&self.plan.kernel, bird, links, &mut takeover);
        }
        takeover
    }

    /// Calico v3.31.0 to v3.31.6, v3.32.0 and v3.32.1 advertise these addresses all the same (`confd/pkg/backends/calico/routes.go`).
    fn unready(&self) -> BTreeMap<IpNet, String> {
        let Snapshot { me, cluster, .. } = &self.snapshot;
        let mut unready = BTreeMap::new();
        for (key, service) in cluster.services.iter() {
            let is_local = service.traffic_policy == TrafficPolicy::Local;
            let mut endpoints = cluster
                .endpoints_of(key)
                .iter()
                .filter(|endpoint| !is_local || endpoint.node.as_deref() == Some(me.as_str()))
                .peekable();
            if endpoints.peek().is_some() && endpoints.all(|endpoint| !endpoint.usable || endpoint.terminating) {
                let addresses = service.cluster_ips.iter().chain(&service.external_ips).chain(&service.ingress);
                unready.extend(addresses.map(|address| (IpNet::from(*address), key.to_string())));
            }
        }
        unready
    }

    fn peers(&self, connected: &BTreeSet<IpAddr>) -> BTreeMap<IpAddr, TakeoverPeer> {
        let mut nodes = BTreeMap::new();
        for (name, node) in &self.snapshot.cluster.nodes {
            for network in node.calico.iter().flat_map(|bgp| [bgp.ipv4, bgp.ipv6]).flatten() {
                nodes.insert(network.addr(), name);
            }
        }

        let mut peers = BTreeMap::new();
        for session in self.plan.bgp.sessions.values().filter(|session| session.peer.vrf.is_none()) {
            let PeerEndpoint::Address(address) = session.peer.endpoint else { continue };
            let mut peer = self.peer(session, nodes.get(&address).copied());
            peer.up |= !self.is_speaking && connected.contains(&address);
            peers.insert(address, peer);
        }
        peers
    }

    fn peer(&self, session: &Session, node: Option<&String>) -> TakeoverPeer {
        let restart_time = session.peer.options.graceful_restart_time;
        let mut peer = TakeoverPeer {
            node: node.cloned(),
            asn: if let RemoteAsn::Fixed(asn) = session.peer.remote_asn { Some(asn) } else { None },
            restart_time: restart_time.unwrap_or(GracefulRestart::default().restart_time).as_secs(),
            ..TakeoverPeer::default()
        };
        if node.is_none() {
            peer.prefixes = session.routes.iter().map(|(prefix, _)| prefix).collect();
        }

        if let Some(status) = self.status.peers.get(&PeerName::from(session.peer.name.as_str())) {
            let is_established = status.session.state == State::Established;
            peer.up = is_established && !status.routes.pending;
            peer.last_error = status.session.last_error.as_ref().map(|error| error.reason.to_string());
            peer.unreachable = !is_established && peer.last_error.iter().any(|error| error.contains(HOST_UNREACHABLE));
        }
        peer
    }

    fn routes(&self, bird: &Fib, own: &Fib) -> BTreeMap<IpNet, TakeoverRoute> {
        let mut routes = BTreeMap::new();
        let of_bird = bird.iter().map(|(prefix, route, _)| (prefix, route, self.is_speaking));
        let installed = own.iter().filter(|(.., state)| !matches!(state, Installation::Refused(_)));
        let of_speaker = installed.map(|(prefix, route, state)| (prefix, route, state == Installation::Stale));
        for (prefix, route, stale) in of_bird.chain(of_speaker) {
            if let Some(next_hop) = route.next_hops().first() {
                routes.insert(prefix, TakeoverRoute { node: None, gateway: Some(next_hop.gateway), stale });
            }
        }
        for prefix in self.plan.kernel.install_rules.iter().flat_map(|rules| &rules.routed_by_agent) {
            routes.insert(*prefix, TakeoverRoute::default());
        }

        for (node, block) in plan::all_blocks(&self.snapshot) {
            if let Some(route) = routes.get_mut(&block) {
                route.node = Some(node.clone());
            }
        }
        routes
    }

    fn down(&self) -> BTreeMap<String, Vec<IpNet>> {
        let mut down = BTreeMap::new();
        for name in self.snapshot.cluster.nodes.keys() {
            if self.snapshot.is_dead(name) || self.snapshot.liveness(name) == Liveness::NotReady {
                down.insert(name.clone(), Vec::new());
            }
        }
        for (node, block) in plan::all_blocks(&self.snapshot) {
            if let Some(blocks) = down.get_mut(node) {
                blocks.push(block);
            }
        }
        down
    }
}

fn compare_sessions(connected: &BTreeSet<IpAddr>, takeover: &mut Takeover) {
    for address in connected.iter().filter(|address| !takeover.peers.contains_key(address)) {
        takeover.problems.push(format!(
            "BIRD has a session with {address}, and the speaker would have none; add a BGPPeer for it, or end the session"
        ));
    }
    for (address, _) in takeover.peers.iter().filter(|(_, peer)| !peer.up) {
        takeover.notes.push(format!("BIRD has no session with {address}, so the move does not wait for one"));
    }
}

fn compare_routes(plan: &KernelPlan, bird: &Fib, links: &Links, takeover: &mut Takeover) {
    for (prefix, route, _) in bird.iter() {
        let is_felixs = plan.install_rules.as_ref().is_some_and(|rules| rules.routed_by_agent.contains(&prefix));
        if is_felixs || matches!(plan.static_routes.get(&prefix), Some(StaticRoute::Gateway(_))) {
            continue;
        }

        if !route.next_hops().is_empty() {
            takeover.problems.extend(difference(plan, &prefix, route, links));
        } else if !plan.static_routes.contains_key(&prefix) {
            takeover.notes.push(format!("BIRD drops packets to {prefix}, and the speaker would have no such route"));
        }
    }
    for prefix in plan.expected_routes.iter().filter(|prefix| !takeover.routes.contains_key(prefix)) {
        takeover.notes.push(format!("BIRD has no route to the block {prefix}, so the move does not wait for one"));
    }
}

/// How the speaker would install a route of BIRD differently.
fn difference(plan: &KernelPlan, prefix: &IpNet, route: &Route, links: &Links) -> Option<String> {
    let next_hop = route.next_hops().first()?;
    let interface = links.name(next_hop.interface);
    let learned = BgpRoute {
        next_hops: vec![BgpNextHop { address: next_hop.gateway, interface: None, weight: 1 }],
        local_pref: 0,
    };

    let instead = match plan.installation(prefix, &learned) {
        Err(_) => "would install no route; check programClusterRoutes, the IPPool and the service ranges",
        Ok((_, Tunnel::Ipip)) if interface != IPIP_INTERFACE => "would use IP-in-IP; check ipipMode of the IPPool",
        Ok((_, Tunnel::None)) if interface == IPIP_INTERFACE => "would not use IP-in-IP; check ipipMode of the IPPool",
        Ok((metric, _)) if plan.expected_routes.contains(prefix) && (metric == 0) != (route.metric == 0) => {
            "would use the metric and LOCAL_PREF of another version; finish Calico's upgrade first"
        }
        Ok(_) => return None,
    };
    Some(format!(
        "BIRD has {prefix} via {} dev {interface} metric {}, and the speaker {instead}",
        next_hop.gateway, route.metric
    ))
}

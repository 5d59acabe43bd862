//! Routes to pods in clusters of any shape: the plan of each node makes its sessions, and a RIB carries them out. Nodes become route reflectors and
//! stop being some, links fail, speakers restart, routers come and go. At rest each kernel has exactly the routes that follow from the
//! graph of sessions, and no packet loops.

use std::collections::{BTreeMap, BTreeSet};
use std::net::{IpAddr, Ipv4Addr};
use std::sync::Arc;
use std::time::{Duration, Instant};

use bytes::BytesMut;
use ferrolb_bgp::rib::{Import, ImportRejection, LocalAddresses, PeerId, Policy, Retention, Rib, RouteSet, Session};
use ferrolb_bgp::wire::{Message, Parameters, PerFamily, decode};
use ferrolb_config::{Labels, legacy, parse};
use ferrolb_gossip::Identity;
use ipnet::IpNet;
use proptest::prelude::*;
use proptest::sample::Index;
use proptest::test_runner::RngSeed;

use crate::world::{World, name, start};

/// Number of routers. They are the first speakers, and peers of all nodes.
const ROUTERS: usize = 2;
/// A network that all routers advertise, beside one of their own.
const BEHIND_ROUTERS: &str = "172.16.0.0/24";
const REFLECTOR: &str = "ferrolb.io/route-reflector";
/// Graceful restart and the deferral of End-of-RIB are over after this time.
const LONG: Duration = Duration::from_secs(1000);

#[derive(Debug, Clone)]
enum Step {
    /// One message of one session.
    Message(Index),
    /// A link between two nodes fails, with their session, or works again.
    Link(Index, Index, bool),
    /// A speaker restarts: it has nothing, and the others keep its routes for a time.
    Restart(Index),
    /// A node becomes a route reflector, or stops being one.
    Reflector(Index, bool),
    /// All links of a router fail, or work again.
    Router(usize, bool),
    Pass(u8),
}

fn step() -> impl Strategy<Value = Step> {
    let node = any::<Index>;
    prop_oneof![
        12 => node().prop_map(Step::Message),
        4 => (node(), node(), any::<bool>()).prop_map(|(one, other, works)| Step::Link(one, other, works)),
        1 => node().prop_map(Step::Restart),
        1 => (node(), any::<bool>()).prop_map(|(node, reflects)| Step::Reflector(node, reflects)),
        1 => (0..ROUTERS, any::<bool>()).prop_map(|(router, works)| Step::Router(router, works)),
        1 => any::<u8>().prop_map(Step::Pass),
    ]
}

fn address(node: usize) -> Ipv4Addr {
    Ipv4Addr::new(192, 0, 2, u8::try_from(node + 1).unwrap())
}

fn network(node: usize) -> IpNet {
    format!("{}.{}.0/24", if node < ROUTERS { "172.16" } else { "10.244" }, node + 1).parse().unwrap()
}

fn asn(node: usize) -> u32 {
    if node < ROUTERS { 64_600 + u32::try_from(node).unwrap() } else { 64_512 }
}

/// A node or a router: its RIB, its peers, and the routes in its kernel.
#[derive(Default)]
struct Speaker {
    rib: Rib,
    peers: BTreeMap<usize, PeerId>,
    kernel: BTreeMap<IpNet, Vec<IpAddr>>,
}

struct Graph {
    world: World,
    speakers: Vec<Speaker>,
    reflectors: BTreeSet<usize>,
    /// Pairs of nodes, the lower one first, whose link is down, and those with a session.
    cut: BTreeSet<(usize, usize)>,
    sessions: BTreeSet<(usize, usize)>,
    now: Instant,
}

fn pair(one: usize, other: usize) -> (usize, usize) {
    (one.min(other), one.max(other))
}

// === impl Graph ===

impl Graph {
    fn new(nodes: usize, reflectors: usize) -> Self {
        let mut world = World::new();
        let names: Vec<String> = (0..ROUTERS).map(|router| format!("router-{router}")).collect();
        let peer = |(router, name)| serde_json::json!({ "name": name, "myASN": asn(ROUTERS), "peerASN": asn(router), "peerAddress": address(router) });
        let values = serde_json::json!({
            "routeDistribution": { "enabled": true },
            "bgpPeers": names.iter().enumerate().map(peer).collect::<Vec<_>>(),
            "bgpPeerOptions": [{ "name": "all", "peers": names, "allowedPrefixes": ["172.16.0.0/16"], "advertisePodNetworks": true }],
        });
        world.cluster.resources = legacy::from_values(&values, "values.yaml").unwrap().into();
        world.config = Arc::new(parse(&world.cluster.resources).config);
        world.cluster.services.clear();
        world.cluster.nodes.clear();
        // Only a member of gossip has sessions with routers.
        let member = |node| Identity::new(name(&format!("node-{node}")), (address(node), 7946).into(), 1);
        world.view.members =
            (ROUTERS..ROUTERS + nodes).map(member).map(|member| (member.name.clone(), member)).collect();
        let speakers = (0..ROUTERS + nodes).map(|_| Speaker::default()).collect();
        let (cut, sessions) = (BTreeSet::new(), BTreeSet::new());
        let mut graph = Self {
            world,
            speakers,
            reflectors: (ROUTERS..ROUTERS + reflectors).collect(),
            cut,
            sessions,
            now: start(),
        };
        graph.replan();
        graph
    }

    /// Gives each RIB the peers of its node's plan.
    fn replan(&mut self) {
        for node in ROUTERS..self.speakers.len() {
            let labels = self.reflectors.contains(&node).then(|| (REFLECTOR.to_owned(), String::new()));
            let object = ferrolb_source::Node {
                labels: labels.into_iter().collect::<Labels>(),
                internal_ips: vec![address(node).into()],
                pod_cidrs: vec![network(node)],
                ..ferrolb_source::Node::default()
            };
            self.world.cluster.nodes.insert(format!("node-{node}"), Arc::new(object));
        }
        (0..self.speakers.len()).for_each(|node| self.configure(node));
        let ended = self.sessions.iter().filter(|(one, other)| !self.are_peers(*one, *other)).copied();
        for (one, other) in ended.collect::<Vec<_>>() {
            self.end(one, other, false);
        }
    }

    /// Policy and routes towards each peer: those of a node's plan; a router accepts everything and passes it on.
    fn peers_of(&self, node: usize) -> BTreeMap<usize, (Policy, Arc<RouteSet>)> {
        if node < ROUTERS {
            let routes = [network(node), BEHIND_ROUTERS.parse().unwrap()].map(|prefix| (prefix, Arc::default()));
            let routes = Arc::new(routes.into_iter().collect());
            let policy = Policy { import: Import::Everything, readvertise: true, ..Policy::default() };
            return (ROUTERS..self.speakers.len()).map(|peer| (peer, (policy.clone(), Arc::clone(&routes)))).collect();
        }
        let plan = self.world.plan(&format!("node-{node}"));
        let peers = plan.bgp.sessions.iter().map(|(name, session)| {
            let (_, number) = session.node.as_ref().unwrap_or(name).split_once('-').unwrap();
            (number.parse().unwrap(), (session.policy.clone(), Arc::clone(&session.routes)))
        });
        peers.collect()
    }

    fn configure(&mut self, node: usize) {
        let desired = self.peers_of(node);
        let Speaker { rib, peers, .. } = &mut self.speakers[node];
        let gone: Vec<usize> = peers.keys().filter(|peer| !desired.contains_key(peer)).copied().collect();
        for peer in gone {
            rib.remove(peers.remove(&peer).unwrap());
        }
        for (peer, (policy, routes)) in desired {
            let id = *peers.entry(peer).or_insert_with(|| rib.add(policy.clone()));
            rib.set_policy(id, policy);
            rib.set_routes(id, routes);
        }
    }

    fn are_peers(&self, one: usize, other: usize) -> bool {
        let knows = |one: usize, other: usize| self.speakers[one].peers.contains_key(&other);
        knows(one, other) && knows(other, one)
    }

    /// Begins all sessions that can be there.
    fn connect(&mut self) {
        for one in 0..self.speakers.len() {
            for other in one + 1..self.speakers.len() {
                let able = self.are_peers(one, other) && !self.cut.contains(&(one, other));
                if !able || !self.sessions.insert((one, other)) {
                    continue;
                }
                for (here, there) in [(one, other), (other, one)] {
                    let speaker = &mut self.speakers[here];
                    speaker.rib.established(self.now, speaker.peers[&there], session(here, there));
                }
            }
        }
    }

    /// Ends a session; `keeps`: the routes stay for the restart time.
    fn end(&mut self, one: usize, other: usize, keeps: bool) {
        if self.sessions.remove(&pair(one, other)) {
            let stale = Retention::Stale { restart_time: Duration::from_secs(120), long_lived: Duration::ZERO };
            let retention = PerFamily::from_fn(|_| if keeps { stale } else { Retention::Drop });
            for (here, there) in [(one, other), (other, one)] {
                let speaker = &mut self.speakers[here];
                if let Some(peer) = speaker.peers.get(&there) {
                    speaker.rib.down(self.now, *peer, retention);
                }
            }
        }
    }

    fn step(&mut self, step: &Step) {
        let count = self.speakers.len();
        match step {
            Step::Message(index) => {
                if !self.sessions.is_empty() {
                    let (one, other) = *self.sessions.iter().nth(index.index(self.sessions.len())).unwrap();
                    self.deliver(one, other);
                    self.deliver(other, one);
                }
            }
            Step::Link(one, other, works) => {
                let (one, other) = (one.index(count), other.index(count));
                if *works {
                    self.cut.remove(&pair(one, other));
                    self.connect();
                } else if one != other {
                    self.cut.insert(pair(one, other));
                    self.end(one, other, false);
                }
            }
            Step::Restart(node) => {
                let node = node.index(count);
                (0..count).for_each(|other| self.end(node, other, true));
                self.speakers[node] = Speaker::default();
                self.configure(node);
                self.connect();
            }
            Step::Reflector(node, reflects) => {
                let node = ROUTERS + node.index(count - ROUTERS);
                let changed = if *reflects { self.reflectors.insert(node) } else { self.reflectors.remove(&node) };
                if changed {
                    self.replan();
                    self.connect();
                }
            }
            Step::Router(router, true) => {
                self.cut.retain(|(one, _)| one != router);
                self.connect();
            }
            Step::Router(router, false) => {
                for node in ROUTERS..count {
                    self.cut.insert(pair(*router, node));
                    self.end(*router, node, false);
                }
            }
            Step::Pass(seconds) => self.pass(Duration::from_secs((*seconds).into())),
        }
    }

    fn pass(&mut self, time: Duration) {
        self.now += time;
        for speaker in &mut self.speakers {
            while let Some(due) = speaker.rib.next_deadline().filter(|due| *due <= self.now) {
                speaker.rib.handle_deadline(due);
            }
        }
    }

    /// Delivers what one node has for another, some messages at most. Returns whether there was any.
    fn deliver(&mut self, from: usize, to: usize) -> bool {
        let mut octets = BytesMut::new();
        let sender = &mut self.speakers[from];
        sender.rib.pull(sender.peers[&to], &mut octets, 1);
        let receiver = &mut self.speakers[to];
        let (peer, parameters) = (receiver.peers[&from], session(to, from).parameters);
        let mut rest = &octets[..];
        while !rest.is_empty() {
            let (message, length) = decode(rest, &parameters).unwrap().unwrap();
            let Message::Update(update) = message else { panic!("{message:?}") };
            assert!(update.errors().is_empty());
            receiver.rib.receive(peer, &update).unwrap();
            rest = &rest[length..];
        }
        !octets.is_empty()
    }

    /// Delivers everything, lets all timers end, and checks each kernel.
    fn settle(&mut self) {
        self.connect();
        for _ in 0..2 {
            let mut busy = true;
            while busy {
                busy = false;
                for (one, other) in self.sessions.clone() {
                    busy |= self.deliver(one, other) | self.deliver(other, one);
                }
            }
            self.pass(LONG);
        }
        let count = self.speakers.len();
        for (node, speaker) in self.speakers.iter_mut().enumerate() {
            for route in speaker.rib.changed_routes(usize::MAX) {
                let next_hops = route.next_hops.iter().map(|next_hop| next_hop.address).collect::<Vec<_>>();
                if next_hops.is_empty() {
                    speaker.kernel.remove(&route.prefix);
                } else {
                    speaker.kernel.insert(route.prefix, next_hops);
                }
            }
            let sessions = &self.sessions;
            let has_session = |one: usize, other: usize| sessions.contains(&pair(one, other));
            // A route reflector passes on what comes from a client or goes to one; two of them only from a client to a client.
            let is_client = |node: usize| !self.reflectors.contains(&node);
            let reflected = |other: usize| {
                self.reflectors.iter().filter(|first| has_session(node, **first)).any(|first| {
                    let second = || {
                        self.reflectors.iter().any(|second| has_session(*first, *second) && has_session(*second, other))
                    };
                    (has_session(*first, other) && (is_client(node) || is_client(other)))
                        || (is_client(node) && is_client(other) && second())
                })
            };
            let mut expected: BTreeMap<IpNet, Vec<IpAddr>> = (0..count)
                .filter(|other| {
                    *other != node && (has_session(node, *other) || (node.min(*other) >= ROUTERS && reflected(*other)))
                })
                .map(|other| (network(other), vec![address(other).into()]))
                .collect();
            for router in (0..ROUTERS).filter(|router| has_session(node, *router)) {
                expected.entry(BEHIND_ROUTERS.parse().unwrap()).or_default().push(address(router).into());
            }
            assert_eq!(speaker.kernel, expected, "node-{node}, reflectors {:?}", self.reflectors);
            // Rejected routes count towards the prefix limit, too.
            for (other, peer) in speaker.peers.range(ROUTERS..).filter(|_| node >= ROUTERS) {
                let by_policy =
                    [ImportRejection::Policy, ImportRejection::NoOwner, ImportRejection::NotViaOwner].map(Some);
                let rejected = speaker
                    .rib
                    .received(*peer)
                    .into_iter()
                    .find(|route| by_policy.contains(&route.rejected) && route.prefix != network(node));
                assert_eq!(rejected, None, "node-{node} from node-{other}");
            }
        }
        self.assert_no_loop();
    }

    /// Forwards a packet from each kernel along each next hop, until it reaches an origin or a kernel without a route.
    fn assert_no_loop(&self) {
        let number = |hop: &IpAddr| (0..self.speakers.len()).find(|node| *hop == address(*node)).unwrap();
        for (node, speaker) in self.speakers.iter().enumerate() {
            for prefix in speaker.kernel.keys() {
                let mut paths = vec![vec![node]];
                while let Some(path) = paths.pop() {
                    let next_hops = self.speakers[*path.last().unwrap()].kernel.get(prefix);
                    for next in next_hops.into_iter().flatten().map(number) {
                        assert!(!path.contains(&next), "{prefix} loops: {path:?}");
                        paths.push([&path[..], &[next]].concat());
                    }
                }
            }
        }
    }
}

fn session(here: usize, there: usize) -> Session {
    Session {
        parameters: Parameters {
            four_octet_as: true,
            external: asn(here) != asn(there),
            families: PerFamily { ipv4: true, ipv6: false },
            ..Parameters::default()
        },
        enhanced_refresh: false,
        asn: asn(here),
        router_asn: asn(here),
        router_id: address(here),
        peer_asn: asn(there),
        peer_router_id: address(there),
        peer_address: address(there).into(),
        role: None,
        addresses: LocalAddresses {
            local: address(here).into(),
            ipv4: Some(address(here)),
            ipv6: None,
            link_local: None,
            interface: None,
        },
        keeps_stale: PerFamily::from_fn(|_| true),
        notification_restart: true,
    }
}

fn cases() -> ProptestConfig {
    let cases = std::env::var("CASES").map_or(48, |cases| cases.parse().unwrap());
    let rng_seed = RngSeed::Fixed(20_261_222);
    ProptestConfig { cases, rng_seed, failure_persistence: None, ..ProptestConfig::default() }
}

/// Numbers of nodes: mostly few, or what `NODES` says.
fn nodes() -> BoxedStrategy<usize> {
    match std::env::var("NODES") {
        Ok(nodes) => Just(nodes.parse().unwrap()).boxed(),
        Err(_) => prop_oneof![8 => 2..8_usize, 1 => 8..=50_usize].boxed(),
    }
}

proptest! {
    #![proptest_config(cases())]

    #[test]
    fn each_kernel_has_the_routes_that_follow_from_the_graph_of_sessions(
        nodes in nodes(),
        reflectors in 0..4_usize,
        steps in prop::collection::vec(step(), 0..120),
        rest in prop::collection::vec(step(), 0..20),
    ) {
        let mut graph = Graph::new(nodes, reflectors.min(nodes));
        graph.connect();
        prop_assert!((ROUTERS..ROUTERS + nodes).all(|node| (0..ROUTERS).all(|router| graph.sessions.contains(&(router, node)))));
        for steps in [steps, rest] {
            for step in &steps {
                graph.step(step);
            }
            graph.settle();
        }
    }
}

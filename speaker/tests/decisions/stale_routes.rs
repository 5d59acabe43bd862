//! The fault of an address that a router may still route to a failed node.

use std::sync::Arc;
use std::time::{Duration, Instant};

use ferrolb_gossip::{BgpFamilies, Departure, Facts, LostMember, RingFacts};
use ferrolb_speaker::admin::{BfdSession, Bgp, BgpPeer, BgpSession};
use ferrolb_speaker::checks::reachability::ProbeResult;
use ferrolb_speaker::faults::{self, DriverState};
use ferrolb_speaker::node::{Input, Node};
use serde_json::{Value, json};

use crate::sources::{calico_tor, cluster};
use crate::world::{World, name, start, web};

/// A cluster in which each node has a session with the router `tor`, as node-a sees it.
struct Scene {
    world: World,
    node: Node,
    drivers: DriverState,
    now: Instant,
    /// Whether the kernel of node-c answers.
    runs: bool,
}

/// A world whose BGPPeer has these further fields.
fn peering(mut peer: Value) -> World {
    for (key, value) in [("name", json!("tor")), ("myASN", json!(1)), ("peerASN", json!(2))] {
        peer[key] = value;
    }
    peer["peerAddress"] = json!("198.51.100.1");
    let mut world = World::new();
    world.values(&json!({
        "ipAddressPools": [{ "name": "default", "addresses": ["10.0.0.0/24"] }],
        "bgpAdvertisements": [{ "name": "all" }],
        "bfdProfiles": [{ "name": "fast" }],
        "bgpPeers": [peer],
    }));
    world
}

impl Scene {
    fn new(mut world: World) -> Self {
        world.cluster.nodes.values_mut().for_each(|node| {
            let address = world.view.me.addr.ip();
            if node.addresses().all(|own| own != address) {
                Arc::make_mut(node).internal_ips.push(address);
            }
        });
        let established = [("tor".to_owned(), BgpFamilies { ipv4: true, ipv6: false })].into();
        let ring = Some(RingFacts { reaches_all: true, ..RingFacts::default() });
        let facts = Arc::new(Facts { established, ring, ..Facts::default() });
        world.view.facts = world.view.members.keys().map(|node| (node.clone(), Arc::clone(&facts))).collect();

        let now = start();
        let (mut node, _) = world.machine("node-a", now);
        world.send_view(&mut node, now);
        let mut scene = Self { world, node, drivers: DriverState::default(), now, runs: true };
        assert_eq!(scene.run(30), None);
        scene
    }

    /// Removes node-c from gossip, half a second after the last contact.
    fn stop_speaker(&mut self, left: bool) {
        let view = &mut self.world.view;
        view.members.remove("node-c");
        let facts = view.facts.remove("node-c").unwrap();
        if !left {
            view.lost.insert(name("node-c"), LostMember { boot: 1, facts });
        }
        let last_contact = Some(self.now);
        self.now += Duration::from_millis(500);
        view.departures.insert(name("node-c"), Departure { boot: 1, left, last_contact, down: self.now });
        self.world.send_view(&mut self.node, self.now);
    }

    fn crash(mut self) -> Self {
        self.runs = false;
        self.stop_speaker(false);
        self
    }

    /// Lets seconds pass, and returns the message of the fault.
    fn run(&mut self, seconds: u32) -> Option<String> {
        for _ in 0..seconds * 10 {
            self.now += Duration::from_millis(100);
            for probe in self.node.poll_probes(self.now) {
                let answers = self.runs || probe.node.as_str() != "node-c";
                self.node.probed(self.now, &probe, if answers { ProbeResult::Answered } else { ProbeResult::Silent });
            }
        }
        let found = faults::of_node(self.node.time(self.now), &self.node, &self.drivers);
        found.into_iter().find(|fault| fault.code.to_string() == "staleRoute").map(|fault| fault.message)
    }

    /// Checks that the fault lasts for so many seconds from now.
    fn has_fault_for(&mut self, seconds: u32) {
        assert_eq!([2, seconds - 3, 2].map(|seconds| self.run(seconds).is_some()), [true, true, false]);
    }
}

#[test]
fn a_crash_is_a_fault_until_the_hold_time_and_the_restart_time_have_ended() {
    let mut scene = Scene::new(peering(json!({}))).crash();
    let message = "router tor may still route 10.0.0.1 to the failed node-c, for up to 90 s after the failure";
    assert_eq!(scene.run(0).unwrap(), message);
    scene.has_fault_for(90);

    Scene::new(peering(json!({ "holdTime": "9s" }))).crash().has_fault_for(9);
    Scene::new(peering(json!({ "enableGracefulRestart": true }))).crash().has_fault_for(210);
    assert!(
        Scene::new(peering(json!({ "holdTime": "0s" }))).crash().run(1_000).unwrap().ends_with("without a time limit")
    );
}

#[test]
fn the_own_session_shows_what_the_router_negotiates_and_whether_its_bfd_works() {
    let with_bfd = |state: Option<&str>| {
        let mut scene = Scene::new(peering(json!({ "bfdProfile": "fast" })));
        let peers = state.map(|state| BgpPeer {
            name: "tor".to_owned(),
            session: Some(BgpSession { hold_time: 9, ..BgpSession::default() }),
            bfd: Some(BfdSession { state: state.to_owned(), ..BfdSession::default() }),
            ..BgpPeer::default()
        });
        scene.drivers.bgp = Bgp { peers: peers.into_iter().collect(), ..Bgp::default() };
        scene.crash()
    };
    assert_eq!((with_bfd(None).run(2), with_bfd(Some("Up")).run(2)), (None, None));
    with_bfd(Some("Down")).has_fault_for(9);
}

#[test]
fn a_closed_session_leaves_a_route_only_by_graceful_restart() {
    for left in [true, false] {
        for is_graceful in [true, false] {
            let mut scene = Scene::new(peering(json!({ "enableGracefulRestart": is_graceful })));
            scene.stop_speaker(left);
            assert_eq!(scene.run(10), None, "the node still forwards");
            scene.runs = false;
            assert_eq!([10, 99, 2].map(|seconds| scene.run(seconds).is_some()), [is_graceful, is_graceful, false]);
        }
    }
}

#[test]
fn only_the_addresses_that_the_node_advertised_have_the_fault() {
    let mut local = peering(json!({}));
    local.edit("externalTrafficPolicy: Local");
    let mut scene = Scene::new(local).crash();
    scene.world.cluster.endpoints.remove(&web());
    scene.node.handle(scene.now, Input::Cluster(Arc::new(scene.world.cluster.clone())));
    assert!(scene.run(2).is_some(), "the router does not learn that the pod is gone");

    let mut elsewhere = peering(json!({}));
    elsewhere.edit("externalTrafficPolicy: Local");
    let pods = crate::world::endpoints("[{addresses: [10.244.0.1], nodeName: node-b}]");
    elsewhere.cluster.endpoints.insert(web(), Arc::new(pods));
    let mut drained = peering(json!({}));
    drained.node("node-c", |node| node.drained = true);
    for world in [elsewhere, drained, World::new()] {
        assert_eq!(Scene::new(world).crash().run(2), None);
    }

    let ranges = ("BGPConfiguration", "default", json!({ "serviceLoadBalancerIPs": [{ "cidr": "10.0.0.0/22" }] }));
    assert!(Scene::new(cluster(&json!({}), &[calico_tor(&[]), ranges])).crash().run(2).is_some());
}

#[test]
fn a_node_is_down_since_its_last_sign_of_life() {
    let since = |scene: &Scene| scene.node.down_nodes().next().unwrap().1;
    let scene = Scene::new(World::new());
    let crashed = scene.now;
    let mut scene = scene.crash();
    scene.run(5);
    assert_eq!(since(&scene), crashed);

    let mut scene = Scene::new(World::new());
    scene.stop_speaker(false);
    scene.run(20);
    scene.runs = false;
    let crashed = scene.now;
    scene.run(10);
    assert!(since(&scene) <= crashed && crashed <= since(&scene) + Duration::from_secs(6));
}

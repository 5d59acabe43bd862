//! What clients lose in the documented steps and in their rollback, beside MetalLB's own restart. The figures of docs/migration.md are
//! those that these tests print with `FERROLB_SOAK=1`.

use std::net::{IpAddr, SocketAddr};
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use ferrolb_lab::cluster::{Cluster, MetalLbMode, Options, ProxyMode, web};
use ferrolb_lab::{Family, Flow, Router, Traffic, apiserver};

use super::{NAMESPACE, helm, migrate, now, prepare, preserved_state};
use crate::common::{Stage, can_run, heavy_load, is_soak, say};

/// Open connections to each address: half are idle, and half are busy.
const OPEN: usize = 10;
/// The longest time without an ARP reply that the plan's note allows for, on a slow machine.
const LONGEST_SILENCE: Duration = Duration::from_secs(45);
const LAYER_2: &str = "\
{apiVersion: metallb.io/v1beta1, kind: IPAddressPool, metadata: {name: lan, namespace: metallb-system},
 spec: {addresses: [10.10.52.0/24]}}
---
{apiVersion: metallb.io/v1beta1, kind: L2Advertisement, metadata: {name: lan, namespace: metallb-system}, spec: {ipAddressPools: [lan]}}
";
const BGP: &str = "\
{apiVersion: metallb.io/v1beta1, kind: IPAddressPool, metadata: {name: routed, namespace: metallb-system},
 spec: {addresses: [10.20.0.0/24]}}
---
{apiVersion: metallb.io/v1beta1, kind: BGPAdvertisement, metadata: {name: routed, namespace: metallb-system},
 spec: {ipAddressPools: [routed]}}
---
{apiVersion: metallb.io/v1beta2, kind: BGPPeer, metadata: {name: tor, namespace: metallb-system},
 spec: {myASN: 64512, peerASN: 64601, peerAddress: 10.10.0.4}}
";
/// With a higher multiplier than usual, since all nodes share the machine's processors.
const BFD: &str = "\
{apiVersion: metallb.io/v1beta1, kind: BFDProfile, metadata: {name: tor, namespace: metallb-system}, spec: {detectMultiplier: 10}}
";

/// A cluster with MetalLB, and Services that share the pods of `web`.
struct Scene {
    stage: Stage,
    name: &'static str,
    mode: MetalLbMode,
    in_layer_2: Vec<IpAddr>,
    routed: Vec<IpAddr>,
}

/// What the clients of some addresses have lost.
#[derive(Debug, Default)]
struct Loss {
    /// The most new connections that failed at one address; it gets 20 a second.
    failed: u64,
    broken: usize,
}

/// The result of one event.
#[derive(Debug)]
struct Seen {
    in_layer_2: Loss,
    routed: Loss,
    /// The most changes of its node that one address had.
    moves: usize,
    /// The longest time in which a new client got no ARP reply.
    silence: Duration,
}

impl Loss {
    fn of(flows: &[Flow], addresses: &[IpAddr]) -> Self {
        let mut loss = Self::default();
        for flow in flows.iter().filter(|flow| addresses.contains(&flow.target.ip())) {
            if flow.traffic == Traffic::NewConnections {
                loss.failed = loss.failed.max(flow.failures);
            } else if !flow.works() {
                loss.broken += 1;
            }
        }
        loss
    }
}

impl Scene {
    fn up(name: &'static str, options: Options, in_layer_2: usize, routed: usize) -> Option<Self> {
        let mode = options.metallb?;
        if !can_run() || apiserver::metallb().unwrap().is_none() {
            return None;
        }
        if mode == MetalLbMode::FrrK8s {
            apiserver::frr_k8s_image().unwrap()?;
        }
        let options = Options { family: Family::Ipv4, routers: vec![Router::Frr], ..options };
        let stage = Stage::new(Cluster::up(&options).unwrap());
        let cluster = &stage.cluster;

        let mut resources = vec![LAYER_2.to_owned()];
        if routed > 0 && mode == MetalLbMode::FrrK8s {
            resources.extend([BFD.to_owned(), BGP.replace("10.10.0.4}", "10.10.0.4, bfdProfile: tor}")]);
        } else if routed > 0 {
            resources.push(BGP.to_owned());
        }
        cluster.install_metallb(mode, &resources.join("---\n")).unwrap();
        cluster.apply(&web("web", "", "").replace("type: LoadBalancer", "type: ClusterIP")).unwrap();
        stage.web_on(&stage.nodes());

        let service = |pool: &str, index: usize| {
            let metadata = format!("{{name: {pool}-{index}, annotations: {{metallb.io/address-pool: {pool}}}}}");
            let policy = ["Cluster", "Local"][index % 2];
            let spec = format!(
                "externalTrafficPolicy: {policy}, selector: {{app: web}}, ports: [{{port: 80, targetPort: 8080}}]"
            );
            let service = format!(
                "{{apiVersion: v1, kind: Service, metadata: {metadata}, spec: {{type: LoadBalancer, {spec}}}}}"
            );
            cluster.apply(&service).unwrap();
            let address = stage.address(&format!("default/{pool}-{index}"));
            cluster.proxies_have(address).unwrap();
            address
        };
        let in_layer_2 = (0..in_layer_2).map(|index| service("lan", index)).collect();
        let routed = (0..routed).map(|index| service("routed", index)).collect();
        Some(Self { stage, name, mode, in_layer_2, routed })
    }

    fn kubectl(&self, line: &str) -> String {
        self.stage.cluster.kubectl(&line.split(' ').chain(["--namespace", NAMESPACE]).collect::<Vec<_>>()).unwrap()
    }

    /// Waits until each address has one owner, or paths through all workers.
    fn settle(&self) {
        let cluster = &self.stage.cluster;
        for daemon_set in cluster.get(&["daemonsets", "--namespace", NAMESPACE]).unwrap()["items"].as_array().unwrap() {
            if daemon_set["spec"]["updateStrategy"]["type"] == "RollingUpdate" {
                let name = daemon_set["metadata"]["name"].as_str().unwrap();
                self.kubectl(&format!("rollout status daemonset/{name} --timeout=10m"));
            }
        }
        for address in &self.routed {
            let has_paths = |cluster: &Cluster| {
                let paths = cluster.lab().next_hops("tor-1", *address).ok()?;
                self.stage.nodes().iter().all(|node| paths.contains(node)).then_some(())
            };
            cluster.wait_for("the router has all paths", has_paths).unwrap();
        }
        let have_owners = |cluster: &Cluster| {
            let answerers = cluster.lab().answerers("client", &self.in_layer_2).ok()?;
            answerers.values().all(|nodes| nodes.len() == 1).then_some(())
        };
        cluster.wait_for("one node answers for each address", have_owners).unwrap();
    }

    /// The longest time without an ARP reply for the first address; each request takes a quarter of a second.
    fn silence(&self, is_over: &AtomicBool) -> Duration {
        let (mut answered, mut longest) = (now(), Duration::ZERO);
        while !is_over.load(Ordering::Relaxed) && !self.in_layer_2.is_empty() {
            if self.stage.cluster.lab().owner(self.in_layer_2[0]).unwrap().is_some() {
                longest = longest.max(answered.elapsed());
                answered = now();
            }
        }
        longest
    }

    /// Makes a change under traffic, and prints what clients have lost.
    fn observe(&self, event: &str, change: impl FnOnce() + Send) -> Seen {
        self.settle();
        let lab = self.stage.cluster.lab();
        let owners: Vec<_> = self.in_layer_2.iter().map(|address| lab.mac_of(&self.stage.owner(*address))).collect();
        let capture = lab.capture("client", false).unwrap();
        let targets: Vec<SocketAddr> = self.in_layer_2.iter().chain(&self.routed).map(|ip| (*ip, 80).into()).collect();
        let mut flows = lab.flows().unwrap();
        flows
            .open(&targets, &[[Traffic::Idle, Traffic::Busy].repeat(OPEN / 2), vec![Traffic::NewConnections]].concat())
            .unwrap();
        let before = flows.check().unwrap();
        assert!(before.iter().all(Flow::works), "{before:#?}");

        let is_over = AtomicBool::new(false);
        let silence = std::thread::scope(|scope| {
            let newcomer = scope.spawn(|| self.silence(&is_over));
            let changed = scope.spawn(|| {
                change();
                self.settle();
            });
            let result = changed.join();
            is_over.store(true, Ordering::Relaxed);
            assert!(result.is_ok(), "{event} has failed");
            newcomer.join().unwrap()
        });

        let mut moves = 0;
        for (address, owner) in self.in_layer_2.iter().zip(owners) {
            let mut nodes = vec![owner];
            nodes.extend(capture.seen().iter().filter(|seen| seen.address == *address).map(|seen| Some(seen.mac)));
            nodes.dedup();
            moves = moves.max(nodes.len() - 1);
        }
        let flows = flows.check().unwrap();
        let (in_layer_2, routed) = (Loss::of(&flows, &self.in_layer_2), Loss::of(&flows, &self.routed));
        let seen = Seen { in_layer_2, routed, moves, silence };
        let open = [&self.in_layer_2, &self.routed].map(|addresses| addresses.len() * OPEN);
        say(&format!("{}, {event}: {seen:?} of {open:?} open connections", self.name));
        seen
    }

    /// Migrates and rolls back, each as docs/migration.md has it.
    fn migrate_and_roll_back(&self) {
        let stage = &self.stage;
        let services: Vec<String> =
            self.kubectl("get services --all-namespaces --output=name").lines().map(str::to_owned).collect();
        let state = preserved_state(&stage.cluster);
        let check = |seen: Seen| {
            assert!(seen.moves <= 1 && seen.silence < LONGEST_SILENCE, "{seen:?}");
            // A router that changes a next hop breaks the handshakes under way. A time without any path would fail far more.
            assert!(seen.routed.failed < 10, "{seen:?}");
            assert_eq!(preserved_state(&stage.cluster), state);
        };

        check(self.observe("migration", || {
            migrate(stage, &[]);
            prepare(stage);
            migrate(stage, &[]);
            migrate(stage, &["--apply"]);
        }));
        assert_eq!(migrate(stage, &[]), [""; 0]);

        check(self.observe("rollback", || {
            migrate(stage, &["--rollback", "--apply"]);
            let pods = || self.kubectl("get pods --selector=app.kubernetes.io/component=speaker --output=name");
            let returned = pods();
            helm(&stage.cluster, &["uninstall", "ferrolb", "--wait"], "");
            migrate(stage, &["--rollback", "--apply"]);
            self.settle();
            assert_eq!(pods(), returned, "MetalLB's speakers start only once");
        }));
        for node in stage.cluster.speaker_nodes() {
            let tables = stage.cluster.lab().exec(&node, &["nft", "list", "tables"]).unwrap();
            assert!(!String::from_utf8_lossy(&tables.stdout).contains("ferrolb"), "{node}: {tables:?}");
        }
        assert_eq!(self.kubectl("get services --all-namespaces --output=name").lines().collect::<Vec<_>>(), services);
    }

    fn run(&self) {
        if is_soak() {
            self.observe("MetalLB's own restart", || {
                self.kubectl("rollout restart daemonsets");
            });
        }
        for _ in 0..if is_soak() { 5 } else { 1 } {
            self.migrate_and_roll_back();
        }
        if self.mode == MetalLbMode::FrrK8s {
            self.remove_metallb();
        }
    }

    /// All steps, after which no pod of MetalLB or FRR-K8s is left, and `status` has no fault.
    fn remove_metallb(&self) {
        prepare(&self.stage);
        migrate(&self.stage, &["--apply"]);
        let seen = self.observe("MetalLB's removal", || drop(migrate(&self.stage, &["--uninstall", "--apply"])));
        assert_eq!((seen.in_layer_2.broken, seen.routed.broken, seen.moves), (0, 0, 0), "{seen:?}");

        let is_alone =
            |_: &Cluster| self.kubectl("get pods --output=name").lines().all(|pod| pod.starts_with("pod/ferrolb-"));
        self.stage.cluster.wait_for("only ferrolb has pods", |cluster| is_alone(cluster).then_some(())).unwrap();
        let is_healthy =
            |cluster: &Cluster| cluster.ferrolb(&["status", "--check"]).ok()?.status.success().then_some(());
        let healthy = self.stage.cluster.wait_for("status has no fault", is_healthy);
        assert!(healthy.is_ok(), "{:?}", self.stage.cluster.ferrolb(&["status"]));
    }
}

fn run(name: &'static str, options: Options, in_layer_2: usize, routed: usize) {
    let _load = heavy_load();
    if let Some(scene) = Scene::up(name, options, in_layer_2, routed) {
        scene.run();
    }
}

fn with_frr_k8s() -> Options {
    Options { metallb: Some(MetalLbMode::FrrK8s), ..Options::default() }
}

#[test]
fn in_layer_2_an_address_changes_its_node_at_most_once() {
    run("layer 2", with_frr_k8s(), 4, 0);
}

#[test]
fn with_frr_k8s_and_bfd_the_router_always_has_a_path() {
    run("BGP", with_frr_k8s(), 0, 2);
}

#[test]
fn with_both_the_nodes_without_an_address_move_first() {
    run("both", with_frr_k8s(), 2, 2);
}

#[test]
fn with_both_and_an_address_on_each_node_the_nodes_move_in_groups() {
    run("both, crowded", with_frr_k8s(), 8, 2);
}

#[test]
fn the_native_mode_moves_with_both_beside_nftables() {
    let options =
        Options { nodes: 2, proxy: ProxyMode::Nftables, metallb: Some(MetalLbMode::Native), ..Options::default() };
    run("both, native", options, 1, 1);
}

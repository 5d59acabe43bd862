//! Established connections survive every planned event, on a cluster of their own with kube-proxy in either mode. Moves in layer 2
//! also run on the shared cluster.

#![expect(clippy::unwrap_used, reason = "a helper of tests may fail the test")]

use std::collections::BTreeSet;
use std::net::{IpAddr, SocketAddr};

use ferrolb_lab::cluster::{Cluster, Options, ProxyMode, web};
use ferrolb_lab::releases::Release;
use ferrolb_lab::{Family, Flow, Flows, Router, Traffic};

use crate::common::{NAMESPACE, Stage, VALUES, WEB, can_run, say, stage};

/// Name, pool and traffic policy of each Service.
const SERVICES: [(&str, &str, &str); 4] = [
    ("web", "default", "Cluster"),
    ("shop", "default", "Local"),
    ("api", "routed", "Cluster"),
    ("db", "routed", "Local"),
];
pub(crate) const BGP: &str = "
ipAddressPools: [{name: routed, addresses: [10.20.0.0/24, 'fd00:10:20::/112']}]
bgpAdvertisements: [{name: routed, ipAddressPools: [routed]}]
bgpPeers:
- {name: v4, myASN: 64512, peerASN: 64601, peerAddress: 10.10.0.4, holdTime: 9s}
- {name: v6, myASN: 64512, peerASN: 64601, peerAddress: 'fd00:10:10::4', holdTime: 9s}
";
pub(crate) const EXCLUDED: &str = "node.kubernetes.io/exclude-from-external-load-balancers";

/// A cluster with the Services, and a client.
struct Scene {
    flows: Flows,
    stage: Stage,
}

impl Scene {
    fn up(proxy: ProxyMode) -> Option<Self> {
        let options = Options { family: Family::Dual, routers: vec![Router::Frr], proxy, ..Options::default() };
        let cluster = can_run().then(|| Cluster::up(&options).unwrap())?;
        cluster.network_plugin(true).unwrap();
        for (name, pool, policy) in SERVICES {
            let spec = format!("  ipFamilyPolicy: RequireDualStack\n  externalTrafficPolicy: {policy}\n");
            cluster.apply(&web(name, &format!("metallb.io/address-pool: {pool}"), &spec)).unwrap();
        }

        let stage = Stage::new(cluster);
        stage.cluster.serve_from(&SERVICES.map(|(name, ..)| name), &stage.nodes()).unwrap();
        Some(Self { flows: stage.cluster.lab().flows().unwrap(), stage })
    }

    fn install(&self, flags: &[&str]) {
        let flags = [&["--set=routeDistribution.enabled=false,speaker.keepConnections=true"], flags].concat();
        self.stage.cluster.install(&[VALUES, BGP].concat(), &flags).unwrap();
        self.stage.speakers_are_whole();
        self.routed_to(&self.stage.nodes());
    }

    fn kubectl(&self, line: &str) {
        self.stage.cluster.kubectl(&line.split(' ').collect::<Vec<_>>()).unwrap();
    }

    fn addresses(&self, service: &str) -> Vec<IpAddr> {
        self.stage.addresses(&format!("default/{service}"))
    }

    fn routed_to(&self, nodes: &[String]) {
        let expected = BTreeSet::from_iter(nodes.to_vec());
        for address in ["api", "db"].map(|service| self.addresses(service)).concat() {
            let is_routed =
                |cluster: &Cluster| (cluster.lab().next_hops("tor-1", address).ok()? == expected).then_some(());
            self.stage.cluster.wait_for(&format!("{address} is routed to {nodes:?}"), is_routed).unwrap();
        }
    }

    /// Replaces all connections with one of each kind to each address.
    fn open(&mut self) {
        let before = self.flows.check_within(std::time::Duration::ZERO).unwrap();
        self.flows.close(&before).unwrap();
        self.add();
    }

    fn add(&mut self) {
        let addresses = SERVICES.map(|(name, ..)| self.addresses(name)).concat();
        for address in &addresses {
            self.stage.cluster.proxies_have(*address).unwrap();
        }
        let targets: Vec<SocketAddr> = addresses.iter().map(|address| (*address, 80).into()).collect();
        self.flows.open(&targets, &Traffic::TCP).unwrap();
        let flows = self.flows.check().unwrap();
        assert!(flows.iter().all(Flow::works), "{flows:#?}");
    }

    fn broken(&mut self, event: &str) -> Vec<Flow> {
        let mut flows = self.flows.check().unwrap();
        let count = flows.len();
        flows.retain(|flow| !flow.works());
        say(&format!("{event}: {} of {count} connections broken", flows.len()));
        flows
    }

    #[track_caller]
    fn none_is_broken(&mut self, event: &str) {
        assert_eq!(self.broken(event), [], "{event}");
    }

    /// Crashes a node and brings it back. No connection breaks that the node did not carry.
    fn crash(&mut self, node: &str) {
        self.open();
        self.stage.cluster.lab().kill(node).unwrap();
        self.routed_to(&self.stage.others(node));
        let broken = self.broken("a crash");
        assert!(!broken.is_empty());
        for flow in &broken {
            assert!(self.flows.carriers(flow).unwrap().iter().any(|carrier| carrier == node), "{flow:?}");
        }

        self.stage.cluster.lab().heal_all().unwrap();
        self.stage.speakers_are_whole();
    }

    fn kernels_are_clean(&self) {
        for node in self.stage.cluster.speaker_nodes() {
            let listed = self
                .stage
                .cluster
                .lab()
                .exec(&node, &["sh", "-ec", "nft list tables; ip link; ip rule; ip -6 rule"])
                .unwrap();
            let text = String::from_utf8_lossy(&listed.stdout);
            assert!(listed.status.success() && !text.contains("ferrolb"), "{node}: {text}");
        }
    }
}

fn planned_events(proxy: ProxyMode) {
    let Some(mut scene) = Scene::up(proxy) else { return };
    scene.install(&[]);
    let [web, shop] = ["default/web", "default/shop"].map(|service| scene.stage.address(service));

    for number in 1..=3 {
        scene.add();
        let owner = scene.stage.owner(web);
        scene.kubectl(&format!("label node {owner} {EXCLUDED}="));
        scene.stage.owner_beside(web, &owner);
        scene.routed_to(&scene.stage.others(&owner));
        scene.none_is_broken(&format!("move {number}, and {owner} leaves ECMP"));
        scene.kubectl(&format!("label node {owner} {EXCLUDED}-"));
        scene.routed_to(&scene.stage.nodes());
    }

    scene.open();
    let owner = scene.stage.owner(web);
    scene.kubectl(&format!("cordon {owner}"));
    scene.routed_to(&scene.stage.others(&owner));
    scene.none_is_broken("cordon");
    scene.open();
    scene.kubectl(&format!("uncordon {owner}"));
    scene.routed_to(&scene.stage.nodes());
    scene.none_is_broken("a node joins ECMP");

    let owner = scene.stage.owner(web);
    scene.stage.cluster.signal_speaker(&owner, "STOP").unwrap();
    scene.stage.owner_beside(web, &owner);
    scene.none_is_broken("the owner's speaker stalls");
    scene.stage.cluster.signal_speaker(&owner, "CONT").unwrap();
    scene.stage.speakers_are_whole();
    scene.none_is_broken("the speaker goes on");

    scene.install(&["--set=speaker.podAnnotations.round=second"]);
    scene.none_is_broken("helm upgrade");
    scene.install(&["--set=speaker.tunnel.enabled=true"]);
    scene.none_is_broken("helm upgrade that turns the tunnel on");

    scene.open();
    let owner = scene.stage.owner(shop);
    scene.kubectl(&format!("label pods --selector=app=shop --field-selector=spec.nodeName!={owner} serves=yes"));
    scene.kubectl(r#"patch service shop --patch={"spec":{"selector":{"serves":"yes"}}}"#);
    scene.stage.owner_beside(shop, &owner);
    scene.none_is_broken("the owner's pod leaves the endpoints");

    scene.install(&[]);
    scene.crash(&scene.stage.owner(web));

    scene.install(&["--set=speaker.keepConnections=false"]);
    scene.kernels_are_clean();
}

/// Moves the addresses of [`WEB`] twice, so that connections of two former owners are open, and fails if one breaks.
pub(crate) fn survive_moves(stage: &Stage) {
    let addresses = stage.addresses(WEB);
    let targets: Vec<SocketAddr> = addresses.iter().map(|address| (*address, 80).into()).collect();
    for address in &addresses {
        stage.cluster.proxies_have(*address).unwrap();
    }

    let mut flows = stage.cluster.lab().flows().unwrap();
    let mut broken = Vec::new();
    for _ in 0..2 {
        let owner = stage.owner(stage.address(WEB));
        flows.open(&targets, &Traffic::TCP).unwrap();
        broken.extend(flows.check().unwrap().into_iter().filter(|flow| !flow.works()));

        stage.cluster.kubectl(&["label", "node", &owner, &format!("{EXCLUDED}=")]).unwrap();
        for address in &addresses {
            stage.owner_beside(*address, &owner);
        }
        broken.extend(flows.check().unwrap().into_iter().filter(|flow| !flow.works()));
    }

    // Before the assertion: other tests share the cluster.
    for node in stage.nodes() {
        stage.cluster.kubectl(&["label", "node", &node, &format!("{EXCLUDED}-")]).unwrap();
    }
    assert_eq!(broken, []);
}

#[test]
fn connections_survive_two_moves_of_their_address() {
    let Some(stage) = stage() else { return };
    survive_moves(&stage);
}

#[test]
#[ignore = "takes minutes: make soak"]
fn planned_events_break_no_connection_with_iptables() {
    planned_events(ProxyMode::Iptables);
}

#[test]
#[ignore = "takes minutes: make soak"]
fn planned_events_break_no_connection_with_nftables() {
    planned_events(ProxyMode::Nftables);
}

#[test]
#[ignore = "takes minutes: make soak"]
fn an_upgrade_and_its_rollback_break_no_connection_and_uninstallation_leaves_no_rule() {
    let Some(release) = Release::previous() else { return };
    let Some(mut scene) = Scene::up(ProxyMode::Iptables) else { return };
    let cluster = &scene.stage.cluster;
    cluster.load_image(&release.image).unwrap();
    cluster.install_chart(release.chart.to_str().unwrap(), &[VALUES, BGP].concat(), &[]).unwrap();
    scene.stage.speakers_are_whole();
    scene.routed_to(&scene.stage.nodes());

    scene.open();
    scene.install(&[]);
    scene.none_is_broken("the upgrade from a release");

    scene.stage.cluster.helm(&["rollback", "ferrolb", "1", "--namespace", NAMESPACE, "--wait"], "").unwrap();
    scene.stage.speakers_are_whole();
    scene.none_is_broken("the rollback");

    scene.install(&["--set=speaker.tunnel.enabled=true"]);
    scene.stage.cluster.uninstall().unwrap();
    scene.kernels_are_clean();
}

//! Every way to a Service while a node is cut off and the API server is frozen, with kube-proxy in either mode.

#![expect(clippy::unwrap_used, clippy::indexing_slicing, reason = "a helper of tests may fail the test")]

use std::net::SocketAddr;

use ferrolb_lab::Traffic::{Busy, Datagrams, Idle};
use ferrolb_lab::cluster::{Cluster, Options, ProxyMode, web};
use ferrolb_lab::{Family, Flow, Flows, Router};

use crate::cni::POD_NETWORK;
use crate::common::{Stage, VALUES, WEB, can_run, say};
use crate::connections::{BGP, EXCLUDED};
use crate::failover::{FLOWS, crash_and_boot, failures};
use crate::pods::in_pod;
use crate::routes::shell;

/// Name, annotations and further spec of each Service.
const SERVICES: [(&str, &str, &str); 8] = [
    ("plain", "", "selector: {app: web}"),
    ("routed", "metallb.io/address-pool: routed", "selector: {app: web}"),
    ("ring", "ferrolb.io/keep-udp-flows: 'true'", "selector: {app: web}"),
    ("local", "", "selector: {app: web}, externalTrafficPolicy: Local"),
    ("sticky", "", "selector: {app: web}, sessionAffinity: ClientIP"),
    ("closed", "", "selector: {app: web}, loadBalancerSourceRanges: [192.0.2.0/24, '2001:db8::/64']"),
    ("single", "", "selector: {single: 'yes'}"),
    ("host", "", "selector: {app: hosted}"),
];
/// Rules with which a node looks dead while its pods serve.
const SILENCE: &str = "nft 'table inet silence { chain input { type filter hook input priority -300
    icmp type echo-request drop; icmpv6 type echo-request drop; udp dport 7946 drop; tcp dport { 179, 10250 } drop; }; }'";
/// A policy that denies a pod's connections by its interface, as Calico's rules do.
const POLICY: &str = "nft 'table inet egress { chain forward { type filter hook forward priority 0
    iifname cni0 ct state new drop; }; }'";

struct Scene {
    stage: Stage,
}

impl Scene {
    fn up(proxy: ProxyMode) -> Option<Self> {
        let options = Options { family: Family::Dual, routers: vec![Router::Frr], proxy, ..Options::default() };
        let cluster = can_run().then(|| Cluster::up(&options).unwrap())?;
        cluster.network_plugin(true).unwrap();
        let named_port = "ports: [{name: http, containerPort: 8080}]\n        env:";
        cluster.apply(&web("web", "", "").replace("env:", named_port)).unwrap();
        let hosted = web("hosted", "", "").replace("env:", named_port);
        cluster.apply(&hosted.replace("containers:", "hostNetwork: true\n      containers:")).unwrap();

        let ports = "[{name: tcp, port: 80, targetPort: http}, {name: udp, port: 80, targetPort: 8080, protocol: UDP}]";
        for (name, annotations, spec) in SERVICES {
            let metadata = format!("{{name: {name}, annotations: {{{annotations}}}}}");
            let spec = format!("{{type: LoadBalancer, ipFamilyPolicy: RequireDualStack, ports: {ports}, {spec}}}");
            cluster.apply(&format!("apiVersion: v1\nkind: Service\nmetadata: {metadata}\nspec: {spec}")).unwrap();
        }

        let scene = Self { stage: Stage::new(cluster) };
        scene.install("null");
        scene.stage.cluster.serve_from(&["web", "hosted"], &scene.stage.nodes()).unwrap();
        for (name, ..) in SERVICES.iter().filter(|(name, ..)| *name != "single") {
            for target in scene.external(name) {
                scene.stage.cluster.proxies_have(target.ip()).unwrap();
            }
        }
        Some(scene)
    }

    fn install(&self, scope: &str) {
        let values = format!("{VALUES}{BGP}nodeFailure: {{avoidEndpoints: {scope}, resetAfterSeconds: 10}}\n")
            .replace("9s", "3s");
        self.stage.cluster.install(&values, &["--set=routeDistribution.enabled=false"]).unwrap();
        self.stage.speakers_are_whole();
    }

    fn external(&self, service: &str) -> Vec<SocketAddr> {
        self.stage.addresses(&format!("default/{service}")).into_iter().map(|address| (address, 80).into()).collect()
    }

    fn internal(&self, service: &str) -> Vec<SocketAddr> {
        let service = self.stage.cluster.get(&["service", service]).unwrap();
        let addresses = service["spec"]["clusterIPs"].as_array().unwrap();
        addresses.iter().map(|address| SocketAddr::new(address.as_str().unwrap().parse().unwrap(), 80)).collect()
    }

    fn node_ports(&self, node: &str) -> Vec<SocketAddr> {
        let service = self.stage.cluster.get(&["service", "plain"]).unwrap();
        let port = service["spec"]["ports"][0]["nodePort"].as_u64().unwrap().try_into().unwrap();
        let host = self.stage.cluster.lab().layout().node(node).unwrap();
        host.addresses.iter().map(|address| SocketAddr::new(*address, port)).collect()
    }

    fn client(&self) -> Flows {
        self.stage.cluster.lab().flows().unwrap()
    }

    fn pod(&self, node: &str) -> Flows {
        self.stage.cluster.lab().flows_from(node, &in_pod(&self.stage, node).each_ref().map(String::as_str)).unwrap()
    }

    /// Waits until the other nodes avoid this one, and the router does.
    fn wait_until_avoided(&self, dead: &str, routed: &[SocketAddr]) {
        let is_avoided = |cluster: &Cluster| {
            let has_table = |node: &String| shell(&self.stage, node, "nft list tables").contains("ip6 ferrolb-dead");
            let is_used = |target: &SocketAddr| cluster.lab().next_hops("tor-1", target.ip()).unwrap().contains(dead);
            (self.stage.others(dead).iter().all(has_table) && !routed.iter().any(is_used)).then_some(())
        };
        self.stage.cluster.wait_for("the node is avoided", is_avoided).unwrap();
    }

    /// Runs `action` while a node is cut off and the API server is frozen.
    fn during_cut(&self, node: &str, action: impl FnOnce()) {
        let cluster = &self.stage.cluster;
        let routed = self.external("routed");
        let cut = || {
            cluster.lab().cut(node).unwrap();
            self.wait_until_avoided(node, &routed);
            action();
            cluster.lab().uncut(node).unwrap();
        };
        cluster.without_api_server(cut).unwrap();
        self.stage.heal();
        self.stage.speakers_are_whole();
        cluster.serve_from(&["web", "hosted"], &self.stage.nodes()).unwrap();
    }

    fn with_default_values(&self) {
        let dead = self.stage.owner(self.stage.address("default/plain"));
        let mut open = self.client();
        open.open(&self.external("plain"), &[Busy; FLOWS / 2]).unwrap();
        assert!(open.check().unwrap().iter().all(Flow::works));

        let rows = [("plain", Idle), ("plain", Datagrams), ("routed", Idle), ("routed", Datagrams)];
        let rows = [rows, [("ring", Datagrams), ("local", Idle), ("host", Idle), ("closed", Idle)]].concat();
        let targets: Vec<_> = rows.iter().map(|(service, _)| self.external(service)).collect();
        let (pod, internal) = (self.pod(&self.stage.others(&dead)[0]), self.internal("plain"));
        self.during_cut(&dead, || {
            for ((service, traffic), targets) in rows.into_iter().zip(targets) {
                let expected = if service == "closed" { 2 * FLOWS } else { 0 };
                assert_eq!(failures(self.client(), &targets, traffic), expected, "{service}, {traffic:?}");
            }
            let failed = failures(pod, &internal, Idle);
            say(&format!("a pod is left alone by default: {failed} of {} failed", 2 * FLOWS));
            assert!(failed > 0);
            assert!(open.check().unwrap().iter().all(|flow| flow.error.is_some()), "the dead owner's connections");
        });
    }

    fn with_all_connections(&self) {
        let owner = self.stage.owner(self.stage.address("default/plain"));
        let dead = &self.stage.others(&owner)[0];
        let internal = self.internal("plain");
        let mut open = [(self.client(), self.external("plain")), (self.pod(&owner), internal.clone())];
        for (flows, targets) in &mut open {
            flows.open(targets, &[[Idle, Busy, Datagrams]; 8].concat()).unwrap();
            assert!(flows.check().unwrap().iter().all(Flow::works));
        }

        self.during_cut(dead, || ());
        for (flows, _) in &mut open {
            assert!(flows.check().unwrap().iter().all(Flow::works), "a short outage breaks nothing");
        }

        let rows = [
            ("NodePort", self.client(), self.node_ports(&owner), Idle),
            ("pod, TCP", self.pod(&owner), internal.clone(), Idle),
            ("pod, UDP", self.pod(&owner), internal.clone(), Datagrams),
            ("pod to the hosts' network", self.pod(&owner), self.internal("host"), Idle),
        ];
        let denied = self.pod(&owner);
        self.during_cut(dead, || {
            for (name, flows, targets, traffic) in rows {
                assert_eq!(failures(flows, &targets, traffic), 0, "{name}");
            }
            // At most one in 81 of these stays with the dead pod, and a third would without ferrolb.
            let of_host = self.stage.cluster.lab().flows_from(&owner, &[]).unwrap();
            assert!(failures(of_host, &internal, Idle) <= FLOWS / 3, "host, TCP");
            for flow in open.iter_mut().flat_map(|(flows, _)| flows.check().unwrap()) {
                let has_lost_pod = flow.backend.as_ref().unwrap().0 == *dead;
                assert_eq!((flow.error.is_some(), flow.is_stalled), (has_lost_pod, false), "{flow:?}");
            }
            // `send` would fail with EPERM if a rule dropped the host's own datagram.
            shell(
                &self.stage,
                &owner,
                &format!("bash -ec 'for _ in {{1..60}}; do echo >/dev/udp/{}/80; done'", internal[0].ip()),
            );

            shell(&self.stage, &owner, POLICY);
            assert_eq!(failures(denied, &internal, Idle), 2 * FLOWS, "a denied pod");
            shell(&self.stage, &owner, "nft delete table inet egress");
        });
    }

    fn with_a_false_verdict(&self) {
        let cluster = &self.stage.cluster;
        // A client whose affinity leads to another node than that which chooses.
        let sticky = self.stage.nodes().into_iter().find_map(|node| {
            let mut flows = self.pod(&node);
            flows.open(&self.internal("sticky"), &[Idle]).unwrap();
            let mut backends = flows.check().unwrap().into_iter().map(|flow| flow.backend.unwrap().0);
            backends.find(|backend| *backend != node).map(|backend| (node, backend))
        });
        let (node, silent) = sticky.unwrap();
        let on_node = format!("--field-selector=spec.nodeName={silent}");
        cluster.kubectl(&["label", "pods", "--selector=app=web", &on_node, "single=yes"]).unwrap();
        let single = self.external("single");
        cluster.wait_for("the pod answers", |_| (failures(self.client(), &single, Idle) == 0).then_some(())).unwrap();

        shell(&self.stage, &silent, SILENCE);
        cluster.signal_speaker(&silent, "STOP").unwrap();
        self.wait_until_avoided(&silent, &[]);
        assert_eq!(failures(self.pod(&node), &self.internal("sticky"), Idle), 0, "affinity");
        assert_eq!(failures(self.client(), &single, Idle), 0, "the only endpoint");

        cluster.lab().cut(&silent).unwrap();
        assert_eq!(failures(self.client(), &single, Idle), 2 * FLOWS, "the only endpoint is dead");
        assert!(failures(self.pod(&node), &self.internal("sticky"), Idle) >= FLOWS, "affinity needs failEndpoints");
    }
}

fn every_way(proxy: ProxyMode) {
    let Some(scene) = Scene::up(proxy) else { return };
    scene.with_default_values();
    scene.install("all");
    scene.with_all_connections();
    scene.with_a_false_verdict();
}

#[test]
#[ignore = "takes minutes: make soak"]
fn dead_endpoints_are_avoided_with_iptables() {
    every_way(ProxyMode::Iptables);
}

#[test]
#[ignore = "takes minutes: make soak"]
fn dead_endpoints_are_avoided_with_nftables() {
    every_way(ProxyMode::Nftables);
}

/// Drains the owner of [`WEB`], and lets `kubectl ferrolb wait` end its connections.
fn wait_for_drained_owner(stage: &Stage, targets: &[SocketAddr]) {
    let cluster = &stage.cluster;
    let owner = stage.owner(stage.address(WEB));
    let says = |flags: &[&str], code, text: &str| {
        let output = cluster.ferrolb(&[&["wait", &owner], flags].concat()).unwrap();
        assert!(output.status.code() == Some(code) && format!("{output:?}").contains(text), "{output:?}");
    };

    stage.web_on(&stage.others(&owner));
    let mut flows = cluster.lab().flows().unwrap();
    flows.open(targets, &[Idle, Busy]).unwrap();
    assert!(flows.check().unwrap().iter().all(Flow::works));
    says(&["--timeout=0"], 1, "is not cordoned");

    cluster.kubectl(&["cordon", &owner]).unwrap();
    cluster.kubectl(&["label", "node", &owner, &format!("{EXCLUDED}=")]).unwrap();
    stage.owner_beside(stage.address(WEB), &owner);
    says(&["--timeout=15s", "--ignore-endpoints"], 1, "2 active, 2 idle");
    says(&["--timeout=1s", "--ignore-endpoints", "--reset"], 0, "has reset its connections");
    assert!(flows.check().unwrap().iter().all(|flow| flow.error.is_some()));
    says(&[], 0, "carries no connections");

    cluster.kubectl(&["uncordon", &owner]).unwrap();
    cluster.kubectl(&["label", "node", &owner, &format!("{EXCLUDED}-")]).unwrap();
}

#[test]
#[ignore = "takes minutes: make soak"]
fn with_the_own_pod_network_a_drained_node_is_awaited_and_a_crashed_one_avoided() {
    if !can_run() {
        return;
    }
    let stage = Stage::new(Cluster::up(&Options { family: Family::Dual, ..Options::default() }).unwrap());
    for node in stage.cluster.speaker_nodes() {
        shell(&stage, &node, &format!("rm {}/10-lab.conflist", Cluster::cni_folder(&node).display()));
    }
    stage.cluster.install(&[VALUES, POD_NETWORK].concat(), &[]).unwrap();
    stage.speakers_are_whole();
    stage.cluster.apply(&web("web", "", "  ipFamilyPolicy: RequireDualStack\n")).unwrap();
    stage.web_on(&stage.nodes());

    let targets: Vec<SocketAddr> = stage.addresses(WEB).into_iter().map(|address| (address, 80).into()).collect();
    for target in &targets {
        stage.cluster.proxies_have(target.ip()).unwrap();
    }
    wait_for_drained_owner(&stage, &targets);
    crash_and_boot(&stage);
}
